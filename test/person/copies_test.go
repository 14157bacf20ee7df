package person

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
)

// TestUmountBesideContainer unmounts while another mount namespace has a copy of the mount. The
// command names the process there, and the data is durable even if the mount's process then dies.
func TestUmountBesideContainer(t *testing.T) {
	h := newHome(t)
	point := h.mount(t, "mnt")
	// The namespace drops the mounts of other tests, which would have to wait for it.
	container := exec.Command("unshare", "--mount", "sh", "-c",
		`findmnt -rn -t fuse.lcfs -o TARGET | grep -vxF "$0" | xargs -r umount -cil; echo; read -r _`, point)
	end, err := container.StdinPipe()
	must(t, err)
	defer end.Close()
	ready, err := container.StdoutPipe()
	must(t, err)
	must(t, container.Start())
	_, err = ready.Read(make([]byte, 1))
	must(t, err)
	must(t, os.WriteFile(point+"/last", []byte("words"), 0o644))

	said, err := h.command("umount", point).CombinedOutput()
	want := fmt.Sprintf("%q in the mount namespace of process %d (\"sh\")", point, container.Process.Pid)
	if err != nil || !strings.Contains(string(said), want) {
		t.Errorf("lcfs umount ends with %v and says\n%s\nwant %s", err, said, want)
	}
	if got, err := os.ReadFile(fmt.Sprintf("/proc/%d/root%s/last", container.Process.Pid, point)); string(got) != "words" {
		t.Errorf("the container reads %q, %v", got, err)
	}

	killMounts(t, h)
	end.Close()
	_ = container.Wait() // read fails at the end of its input
	h.mount(t, "mnt")
	if got, err := os.ReadFile(point + "/last"); string(got) != "words" {
		t.Errorf("after the unmount and a crash, the file holds %q, %v", got, err)
	}
}
