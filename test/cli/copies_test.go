package cli

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"lcfs/test/harness"

	"golang.org/x/sys/unix"
)

// TestUmountBesideContainer unmounts while another mount namespace has a copy of the mount. The
// command names the process there, and the data is durable even if the mount's process then dies.
func TestUmountBesideContainer(t *testing.T) {
	h := newHome(t)
	point := h.mount(t, "mnt")
	container := exec.Command("unshare", "--mount", "sh", "-c", harness.DropOtherMounts+"echo; read -r _", point)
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

// TestMappedInBindMount stores through a mapping in a bind mount, as a program in a container does,
// when no path leads through the mount point any more. A snapshot, lcfs sync and a stop keep the
// stores. The file is closed, because a new process would close its copy and so write the pages
// back.
func TestMappedInBindMount(t *testing.T) {
	const size = 1 << 20
	h := newHome(t)
	point, pod := h.path("@/mnt"), h.path("@/pod")
	mount, said := h.mountInForeground(t, point)
	must(t, errors.Join(os.Mkdir(point+"/app", 0o755), os.Mkdir(pod, 0o755)))
	must(t, unix.Mount(point+"/app", pod, "", unix.MS_BIND, ""))
	other := h.mount(t, "other")
	h.run(t, "umount", point)
	f, err := os.Create(pod + "/db")
	must(t, err)
	must(t, errors.Join(f.Truncate(size), f.Sync()))
	memory, err := unix.Mmap(int(f.Fd()), 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	must(t, errors.Join(err, f.Close()))
	defer func() { must(t, unix.Munmap(memory)) }()
	store := func(word string) string {
		copy(memory, bytes.Repeat([]byte(word), size/len(word)))
		return string(memory)
	}

	want := store("snap")
	h.run(t, "snapshot", "create", "one")
	wantContent(t, pod+"/.snapshots/one/db", want)

	want = store("sync")
	h.run(t, "sync", pod)
	wantContent(t, other+"/app/db", want)

	want = store("stop")
	must(t, mount.Process.Signal(unix.SIGTERM))
	if err := mount.Wait(); err != nil {
		t.Errorf("the stop ends with %v, and says %s", err, said)
	}
	h.mount(t, "mnt")
	wantContent(t, point+"/app/db", want)
}
