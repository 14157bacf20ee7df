package cli

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"testing"

	"golang.org/x/sys/unix"
)

// TestPrivilegesFromElsewhere gives a program a capability on one mount, and the right to run as
// its owner, while a user has it open for writing on another. Once he has changed it, it has
// neither, as on a local disk.
func TestPrivilegesFromElsewhere(t *testing.T) {
	h := newHome(t)
	must(t, os.Chmod(h.dir, 0o711))
	here, there := h.mount(t, "here"), h.mount(t, "there")
	must(t, os.WriteFile(here+"/program", nil, 0o755))
	must(t, os.Chown(here+"/program", nobody, nobody))
	id := fmt.Sprint(nobody)
	user := exec.Command("setpriv", "--reuid", id, "--regid", id, "--clear-groups", "sh", "-c",
		`exec 3>"$1" && printf good >&3 && printf good >&3 && echo open && read line && printf evil >&3 && echo changed`,
		"sh", here+"/program")
	in, err := user.StdinPipe()
	must(t, err)
	out, err := user.StdoutPipe()
	must(t, err)
	must(t, user.Start())
	t.Cleanup(func() { _, _ = in.Close(), user.Wait() })
	said := bufio.NewReader(out)
	if line, err := said.ReadString('\n'); line != "open\n" {
		t.Fatalf("he cannot write: %q, %v", line, err)
	}
	// cap_net_raw, as linux/capability.h has it
	capability := append([]byte{1, 0, 0, 2, 0, 32}, make([]byte, 14)...)
	must(t, os.Chmod(there+"/program", 0o755|os.ModeSetuid|os.ModeSetgid))
	must(t, unix.Setxattr(there+"/program", "security.capability", capability, 0))
	_, err = in.Write([]byte("\n"))
	must(t, err)
	if line, err := said.ReadString('\n'); line != "changed\n" {
		t.Fatalf("he cannot go on to write: %q, %v", line, err)
	}
	_, _ = in.Close(), user.Wait()
	wantContent(t, there+"/program", "goodgoodevil")
	for _, path := range []string{here, there} {
		if _, err := unix.Getxattr(path+"/program", "security.capability", nil); err != unix.ENODATA {
			t.Errorf("%s: a program that was changed keeps its capability: %v", path, err)
		}
		is, err := os.Stat(path + "/program")
		must(t, err)
		if is.Mode() != 0o755 {
			t.Errorf("%s: a program that was changed has the mode %v", path, is.Mode())
		}
	}
	h.run(t, "umount", here)
	h.run(t, "umount", there)
}
