package conformance

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"lcfs/test/cluster"
)

// readACL returns the access control list of a file, in short form.
func readACL(t *testing.T, path string) string {
	t.Helper()
	out, err := exec.Command("getfacl", "-cnpE", path).Output()
	must(t, err)
	return strings.Join(strings.Fields(string(out)), " ")
}

func setACL(t *testing.T, args ...string) {
	t.Helper()
	if out, err := exec.Command("setfacl", args...).CombinedOutput(); err != nil {
		t.Fatalf("setfacl %v: %v %s", args, err, out)
	}
}

// TestACL holds that access control lists count, that they and the mode follow one another, and
// that new files get theirs from the directory.
func TestACL(t *testing.T) {
	needRoot(t)
	dir := newCheckDir(t)
	file := filepath.Join(dir, "file")
	writeFile(t, file, "x")
	must(t, os.Chmod(file, 0o600))
	setACL(t, "-m", fmt.Sprintf("u:%d:r", nobody), file)
	must(t, runAsUser(t, nobody, dir, "cat file"))
	if runAsUser(t, nobody, dir, "echo y > file") == nil {
		t.Error("a user who may read wrote")
	}
	wantMode(t, file, 0o640)
	must(t, os.Chmod(file, 0o604))
	if got, want := readACL(t, file), "user::rw- user:65534:r-- group::--- mask::--- other::r--"; got != want {
		t.Errorf("after chmod: %q, want %q", got, want)
	}
	setACL(t, "-b", file)
	if got, want := readACL(t, file), "user::rw- group::--- other::r--"; got != want {
		t.Errorf("without a list: %q, want %q", got, want)
	}

	setACL(t, "-d", "-m", "g:7:rwx,o::-", dir)
	old := unix.Umask(0o077)
	err := os.Mkdir(filepath.Join(dir, "sub"), 0o775)
	writeFile(t, filepath.Join(dir, "new"), "x")
	unix.Umask(old)
	must(t, err)
	entries := "user::rwx group::r-x group:7:rwx mask::rwx other::---"
	if got, want := readACL(t, filepath.Join(dir, "sub")), entries+" default:"+strings.ReplaceAll(entries, " ",
		" default:"); got != want {
		t.Errorf("a new directory has %q, want %q", got, want)
	}
	if got, want := readACL(t, filepath.Join(dir, "new")),
		"user::rw- group::r-x group:7:rwx mask::r-- other::---"; got != want {
		t.Errorf("a new file has %q, want %q", got, want)
	}
}

// An owner outside a directory's group clears its setgid bit with an access list, but not with a
// default list.
func TestACLAndSetgid(t *testing.T) {
	needRoot(t)
	dir := newCheckDir(t)
	must(t, os.Chown(dir, nobody, 7))
	must(t, unix.Chmod(dir, 0o2775))
	must(t, runAsUser(t, nobody, dir, "setfacl -d -m u:8:r . && test -g ."))
	if !cluster.LinuxBefore(5, 13) {
		must(t, runAsUser(t, nobody, dir, "setfacl -m u:8:r . && ! test -g ."))
	}
}

// TestUnnamedFile makes a file without a name and gives it one.
func TestUnnamedFile(t *testing.T) {
	dir := newCheckDir(t)
	fd, err := unix.Open(dir, unix.O_TMPFILE|unix.O_RDWR, 0o644)
	must(t, err)
	f := os.NewFile(uintptr(fd), "unnamed")
	defer f.Close()
	writeAt(t, f, 0, "content")
	if names := listDir(t, dir); len(names) > 0 {
		t.Errorf("there is %q", names)
	}
	path := filepath.Join(dir, "named")
	must(t, unix.Linkat(unix.AT_FDCWD, fmt.Sprintf("/proc/self/fd/%d", fd), unix.AT_FDCWD, path,
		unix.AT_SYMLINK_FOLLOW))
	wantContent(t, path, "content")
	if n := mustStat(t, path).Nlink; n != 1 {
		t.Errorf("%d links", n)
	}
}
