package conformance

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// idmappedMount returns an idmapped mount of dir, as a runtime makes it for a pod: the stored ids 0
// to 999 appear as 100000 and above. The mount is attached nowhere.
func idmappedMount(t *testing.T, dir string) (tree *os.File) {
	t.Helper()
	needRoot(t)
	ids := []syscall.SysProcIDMap{{ContainerID: 0, HostID: 100000, Size: 1000}}
	pod := exec.Command("sleep", "600")
	pod.SysProcAttr = &syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWUSER, UidMappings: ids, GidMappings: ids}
	if err := pod.Start(); err != nil {
		t.Skip("no user namespace can be made: ", err)
	}
	defer func() { _, _ = pod.Process.Kill(), pod.Wait() }()
	users, err := os.Open(fmt.Sprintf("/proc/%d/ns/user", pod.Process.Pid))
	must(t, err)
	defer users.Close()
	fd, err := unix.OpenTree(unix.AT_FDCWD, dir, unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC)
	must(t, err)
	tree = os.NewFile(uintptr(fd), dir)
	t.Cleanup(func() { tree.Close() })
	err = unix.MountSetattr(fd, "", unix.AT_EMPTY_PATH,
		&unix.MountAttr{Attr_set: unix.MOUNT_ATTR_IDMAP, Userns_fd: uint64(users.Fd())})
	var major, minor int
	release, _ := os.ReadFile("/proc/sys/kernel/osrelease")
	if _, _ = fmt.Sscanf(string(release), "%d.%d", &major, &minor); err != nil && major*100+minor < 612 {
		t.Skip("needs Linux 6.12")
	}
	must(t, err)
	return tree
}

// TestShiftedOwners works through an idmapped mount, as the root of a pod and as one of its users.
func TestShiftedOwners(t *testing.T) {
	dir := newCheckDir(t)
	must(t, os.Chmod(dir, 0o777))
	tree := idmappedMount(t, dir)
	inPod := func(uid uint32, script string) string {
		t.Helper()
		cmd := exec.Command("sh", "-ec", "cd /proc/self/fd/3; "+script)
		cmd.ExtraFiles = []*os.File{tree}
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 100000 + uid, Gid: 100000 + uid}}
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v: %s", script, err, out)
		}
		return strings.TrimSpace(string(out))
	}
	shown := inPod(7, "echo x >file; mkdir dir; ln -s file link; mkfifo pipe; stat -c %u:%g file dir link pipe | uniq")
	for _, name := range []string{"file", "dir", "link", "pipe"} {
		if st := mustStat(t, dir+"/"+name); st.Uid != 7 || st.Gid != 7 || shown != "100007:100007" {
			t.Errorf("%s is stored with the owner %d:%d, and the pod sees %q", name, st.Uid, st.Gid, shown)
		}
	}
	inPod(7, "chmod 600 file")
	inPod(8, "! cat file")

	// A pod's root creates files with the uid 0, but is not root.
	writeFile(t, dir+"/program", "x")
	for _, change := range []string{"echo y >>program", "fallocate -l 9 program", "cp /dev/null program",
		"echo y >source; cp source program"} {
		must(t, unix.Chmod(dir+"/program", 0o6777))
		inPod(0, change)
		wantMode(t, dir+"/program", 0o777)
	}

	// This process's uid has no place in the mapping, so it can own no file there.
	for name, flags := range map[string]int{"new": unix.O_CREAT, ".": unix.O_TMPFILE} {
		fd, err := unix.Openat(int(tree.Fd()), name, flags|unix.O_WRONLY, 0o600)
		if wantErr(t, "create "+name+" without an owner", err, unix.EOVERFLOW); err == nil {
			unix.Close(fd)
		}
	}
}

// TestSetIDAfterRangeCalls: only root's fallocate and copy_file_range leave a program its rights.
// The kernel says neither who calls nor whether the rights may stay.
func TestSetIDAfterRangeCalls(t *testing.T) {
	needRoot(t)
	dir := newCheckDir(t)
	writeFile(t, dir+"/source", "y")
	writeFile(t, dir+"/program", "x")
	for uid, want := range map[uint32]uint32{0: 0o6777, nobody: 0o777} {
		// cat uses copy_file_range, and <> does not truncate
		for _, change := range []string{"fallocate -l 9 program", "cat source 1<>program"} {
			must(t, unix.Chmod(dir+"/program", 0o6777))
			must(t, runAsUser(t, uid, dir, change))
			t.Logf("after %q by the user %d", change, uid)
			wantMode(t, dir+"/program", want)
		}
	}
}
