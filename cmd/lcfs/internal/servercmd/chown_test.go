package servercmd

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/spf13/cobra"
)

// TestGive changes the owner of all that is in a directory, and of nothing that a link there leads
// to.
func TestGive(t *testing.T) {
	if os.Geteuid() != 0 && os.Getenv("CI") != "true" {
		t.Skip("only root can give files away")
	}
	const uid, gid = 4711, 4712
	top := t.TempDir()
	dir := filepath.Join(top, "dir")
	for _, err := range []error{
		os.MkdirAll(dir+"/chunks/00", 0o700), os.Mkdir(dir+"/lost+found", 0o700),
		os.WriteFile(dir+"/chunks/00/a", nil, 0o600),
		os.WriteFile(top+"/linked", nil, 0o600), os.WriteFile(top+"/pointed-at", nil, 0o600),
		os.Link(top+"/linked", dir+"/link"), os.Symlink("../pointed-at", dir+"/pointer"), os.Symlink("..", dir+"/out"),
		chownTree(dir, uid, gid, false),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
	for name, want := range map[string]uint32{"dir": uid, "dir/chunks": uid, "dir/chunks/00": uid, "dir/chunks/00/a": uid,
		"dir/lost+found": 0, "dir/link": 0, "linked": 0, "pointed-at": 0, ".": 0} {
		var is syscall.Stat_t
		if err := syscall.Lstat(filepath.Join(top, name), &is); err != nil || is.Uid != want {
			t.Errorf("%s belongs to %d, want %d (%v)", name, is.Uid, want, err)
		}
	}
}

// TestGiveAgain looks at folders of chunks that were given before, and not at their files.
func TestGiveAgain(t *testing.T) {
	if os.Geteuid() != 0 && os.Getenv("CI") != "true" {
		t.Skip("only root can give files away")
	}
	const uid, gid = 4711, 4712
	dir := t.TempDir()
	for _, err := range []error{
		os.MkdirAll(dir+"/chunks/00", 0o700), os.MkdirAll(dir+"/chunks/01", 0o700), chownTree(dir, uid, gid, false),
		os.WriteFile(dir+"/chunks/00/a", nil, 0o600), os.WriteFile(dir+"/chunks/01/a", nil, 0o600),
		os.WriteFile(dir+"/a", nil, 0o600), os.Chown(dir+"/chunks/01", 0, 0), chownTree(dir, uid, gid, true),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
	for name, want := range map[string]uint32{"chunks/00/a": 0, "chunks/01/a": uid, "a": uid} {
		var is syscall.Stat_t
		if err := syscall.Lstat(filepath.Join(dir, name), &is); err != nil || is.Uid != want {
			t.Errorf("%s belongs to %d, want %d (%v)", name, is.Uid, want, err)
		}
	}
}

// TestHandOver leaves directories alone that are neither a server's nor a new disk, as a wrong line
// in the settings may name any.
func TestHandOver(t *testing.T) {
	if os.Geteuid() != 0 && os.Getenv("CI") != "true" {
		t.Skip("only root can give files away")
	}
	server, empty, others, missing := t.TempDir(), t.TempDir(), t.TempDir(), filepath.Join(t.TempDir(), "missing")
	if err := os.WriteFile(others+"/letter", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	h := ownerChange{to: "nobody", used: func(dir string) bool { return dir == server }}
	if err := h.chownDirs(nil, false, server, empty, others, missing); err != nil {
		t.Fatal(err)
	}
	for dir, given := range map[string]bool{server: true, empty: false, others: false, others + "/letter": false} {
		var is syscall.Stat_t
		if err := syscall.Lstat(dir, &is); err != nil || (is.Uid != 0) != given {
			t.Errorf("%s belongs to %d (%v)", dir, is.Uid, err)
		}
	}
	cmd, said := &cobra.Command{Use: "master"}, &strings.Builder{}
	cmd.SetErr(said)
	want := "Nothing was given to nobody: no data of a master is in " + missing + "\n"
	if err := h.chownDirs(cmd, false, missing); err != nil || said.String() != want {
		t.Errorf("without data: %v, and it says %q", err, said)
	}
	if _, err := os.Stat(missing); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("a disk that is not there was made: %v", err)
	}
}

// TestHandOverBesideFailedDisk: the unit runs --hand-to before each start, and a chunkserver can
// start without any of its disks.
func TestHandOverBesideFailedDisk(t *testing.T) {
	if os.Geteuid() != 0 && os.Getenv("CI") != "true" {
		t.Skip("only root can give files away")
	}
	first, failed := t.TempDir(), t.TempDir()
	if err := syscall.Mount("tmpfs", failed, "tmpfs", syscall.MS_RDONLY, "size=1m"); err != nil {
		t.Skip("cannot mount a disk: ", err)
	}
	t.Cleanup(func() { _ = syscall.Unmount(failed, syscall.MNT_DETACH) })
	h := ownerChange{to: "nobody", used: func(string) bool { return true }}
	cmd, said := &cobra.Command{Use: "chunkserver"}, &strings.Builder{}
	cmd.SetErr(said)
	for _, dirs := range [][]string{{first, failed}, {failed, first}} {
		said.Reset()
		if err := h.chownDirs(cmd, false, dirs...); err != nil || !strings.Contains(said.String(), failed) {
			t.Errorf("%v, and it says %q", err, said)
		}
	}
	if h.chownDirs(cmd, false, failed) == nil || h.chownDirs(cmd, true, first, failed) == nil {
		t.Error("a failed disk is accepted as the only one, or for a new server")
	}
}

// TestServiceSettings has options that the service would not know put into words for lcfs.toml.
func TestServiceSettings(t *testing.T) {
	t.Setenv("LCFS_CONFIG", filepath.Join(t.TempDir(), "lcfs.toml"))
	if err := os.WriteFile(os.Getenv("LCFS_CONFIG"), []byte("zone = 'one'\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	cmd, said := chunkserverCommand(), &strings.Builder{}
	cmd.SetErr(said)
	if err := cmd.ParseFlags([]string{"--listen=[::]:9510", "--disk=/one,/two", "--master=[::1]", "--zone=one"}); err != nil {
		t.Fatal(err)
	}
	(&ownerChange{to: "lcfs"}).printNextSteps(cmd)
	const want = `
  lcfs-chunkserver.disk = "/one,/two"
  lcfs-chunkserver.listen = "[::]:9510"
  lcfs-chunkserver.master = "[::1]:9400"
All is ready`
	if !strings.Contains(said.String(), want) {
		t.Errorf("it says %s", said)
	}
}
