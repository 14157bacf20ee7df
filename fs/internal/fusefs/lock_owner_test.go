package fusefs

import (
	"context"
	"os"
	"testing"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"lcfs/fs/internal/caller"
	"lcfs/fs/internal/ops"
	"lcfs/fs/internal/shares"
	"lcfs/pkg/lcfs"
)

// openTwice returns a table of owners with one owner: this process, which has a file open twice.
// The first descriptor is closed.
func openTwice(t *testing.T, drop func(context.Context, lcfs.Ino, uint64) error) (*lockOwners, lcfs.Ino) {
	name := t.TempDir() + "/file"
	var files caller.Descriptors
	for i := range 2 {
		f, err := os.Create(name)
		if err != nil {
			t.Fatal(err)
		}
		files.Numbers = append(files.Numbers, uint32(f.Fd()))
		if t.Cleanup(func() { f.Close() }); i == 0 {
			defer f.Close()
		}
	}
	var st unix.Stat_t
	if err := unix.Stat(name, &st); err != nil {
		t.Fatal(err)
	}
	files.PID, files.File, files.Dev = uint32(os.Getpid()), lcfs.Ino(st.Ino), deviceAt(name)
	table := newLockOwners(newHandles(files.Dev, nil), drop)
	o, _ := table.findOrAdd(1, &openFile{File: ops.File{Ino: files.File}}, 1, false)
	table.setDescriptors(o, files)
	o.releaseTurn()
	return table, files.File
}

// TestDropInterrupted makes requests while locks are being released to unreachable masters. A
// request about that file waits until it is interrupted. No other request waits, and neither does
// the check of the next second.
func TestDropInterrupted(t *testing.T) {
	dropping, reachable, done := make(chan struct{}), make(chan struct{}), make(chan struct{})
	table, ino := openTwice(t, func(context.Context, lcfs.Ino, uint64) error {
		close(dropping)
		<-reachable
		return nil
	})
	go func() {
		table.checkAll(t.Context())
		close(done)
	}()
	<-dropping
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	table.releaseIfOwnerClosed(ctx, ino, 1)
	table.releaseIfOwnerClosed(t.Context(), ino+1, 1)
	table.releaseIfProgramClosed(t.Context(), ino, uint32(os.Getppid())) // another program opens the file
	table.handles.addFile(new(call), ops.File{Ino: ino}, unix.O_WRONLY, false, new(fuse.OpenOut))
	table.handles.removeFile(1)
	table.checkAll(t.Context())
	close(reachable)
	<-done
	if len(table.of)+len(table.watched) != 0 || table.descriptors.Used()+table.handles.pool.Used() != 0 {
		t.Errorf("the owner is still there: %+v", table)
	}
}

// TestChecksOfCrowdedParty: the owners of a party with very many descriptors take turns.
func TestChecksOfCrowdedParty(t *testing.T) {
	dropped := false
	table, _ := openTwice(t, func(context.Context, lcfs.Ino, uint64) error { dropped = true; return nil })
	table.descriptors.Add(shares.Party{}, 9*checksEach)
	rounds := 0
	for ; !dropped && rounds < 100; rounds++ {
		table.checkAll(t.Context())
	}
	if rounds == 1 || rounds > 10 {
		t.Errorf("the check came in round %d", rounds)
	}
}
