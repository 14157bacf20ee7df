package master

import (
	"crypto/rand"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"lcfs/master/internal/datadir"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/wire"
)

// TestSnapshotWithoutRoom has the disk get full while a snapshot of the state is written. The
// masters go on without it, and another one is whole once there is room.
func TestSnapshotWithoutRoom(t *testing.T) { inVirtualTime(t, testSnapshotWithoutRoom) }

func testSnapshotWithoutRoom(t *testing.T) {
	if os.Geteuid() != 0 && os.Getenv("CI") != "true" {
		t.Skip("making a disk full needs root, to mount one")
	}
	c := testConfig(t)
	m, stop := startNew(t, c)
	f := newMount(t, m)
	f.connect(&wire.Hello{})
	f.format()
	snapshots := filepath.Join(c.Dir, datadir.LogDir, "snapshots")
	if err := unix.Mount("tmpfs", snapshots, "tmpfs", 0, "size=256k"); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		stop()
		if err := unix.Unmount(snapshots, unix.MNT_DETACH); err != nil { // raft leaves failed snapshots open
			t.Error(err)
		}
	})
	again := func(between func() error) {
		t.Helper()
		// nobody need wait for it
		f.must(&wire.Command{Body: &wire.Command_EndSession{EndSession: &wire.EndSession{}}})
		stop()
		if err := between(); err != nil {
			t.Fatal(err)
		}
		m, stop = start(t, c)
		f = newMount(t, m)
		f.connect(&wire.Hello{})
	}
	names := 0
	for _, value := range []int{100, 30_000, 30_000} {
		// the first snapshot fits, none of the others does
		for range 20 {
			f.addName(1, value)
			names++
		}
		if err := m.self.Node.Snapshot(); (value > 100) != (err != nil) {
			t.Fatalf("a snapshot with values of %d bytes: %v", value, err)
		}
		if df := new(unix.Statfs_t); unix.Statfs(snapshots, df) != nil || df.Bfree < df.Blocks/2 {
			t.Fatalf("the failed snapshot keeps its room: %d of %d blocks are free", df.Bfree, df.Blocks)
		}
		again(func() error { return nil })
		f.hasNames(names)
	}
	if err := unix.Mount("", snapshots, "", unix.MS_REMOUNT, "size=64m"); err != nil {
		t.Fatal(err)
	}
	if err := m.self.Node.Snapshot(); err != nil {
		t.Fatal(err)
	}
	again(func() error { return os.Remove(filepath.Join(c.Dir, datadir.StateFile)) })
	f.hasNames(names)
}

// addName puts a file into the root directory that has attributes of so many random bytes each.
func (f *fakeMount) addName(attributes, size int) {
	f.t.Helper()
	root, _ := f.inode(lcfs.RootIno)
	ino := f.newRange()
	c := create(root, ino, rand.Text())
	for i := range attributes {
		b := make([]byte, size)
		_, _ = rand.Read(b) // never fails
		c.Xattrs = append(c.Xattrs, meta.Xattr{Ino: ino, Name: []byte{byte(i)}, Value: b})
	}
	f.must(commit(c))
}

func (f *fakeMount) hasNames(n int) {
	f.t.Helper()
	if got := len(f.get(&wire.Get{List: &wire.List{Ino: uint64(lcfs.RootIno)}}).Dentries); got != n {
		f.t.Errorf("%d names, want %d", got, n)
	}
}
