package store

import (
	"errors"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/merkle"
	"lcfs/pkg/seal"
)

// TestHangingDisk: while one disk does not return from an operation, chunks are made on the
// other, and no order waits.
func TestHangingDisk(t *testing.T) { t.Parallel(); synctest.Test(t, testHangingDisk) }

func testHangingDisk(t *testing.T) {
	h := newStore(t, t.TempDir(), t.TempDir())
	c, r := h.createReplica(1)
	reached, release := h.faults.Block("store.sync", 1)
	flushed := make(chan error, 1)
	go func() { flushed <- r.Flush() }()
	<-reached
	for h.Hangs(c.Chunk) == nil {
		time.Sleep(time.Second)
	}
	for id := range lcfs.ChunkID(4) {
		if _, other := h.createReplica(id + 10); other.disk() == r.disk() {
			t.Errorf("chunk %s is on the disk that hangs", other.ID)
		}
	}
	wantKind(t, "finalize", h.Finalize(c.finalOrder(lcfs.ChunkHeaderSize, lcfs.ChunkHeaderSize)), lcfs.Unavailable)
	wantKind(t, "erase", h.Erase(c.Chunk, c.Salt, 5), lcfs.Unavailable)
	release()
	check(t, <-flushed)
	check(t, h.Hangs(c.Chunk))
}

// TestReadOnlyDisk: a disk that takes no writes any more has failed, and others can still read what
// it has, also under the next leader.
func TestReadOnlyDisk(t *testing.T) {
	t.Parallel()
	h := newStore(t)
	c, _ := h.createReplica(1)
	check(t, h.Finalize(c.finalOrder(lcfs.ChunkHeaderSize, lcfs.ChunkHeaderSize)))
	d := h.disks[0]
	check(t, d.checkPresent())
	makeReadOnly(t, d.dir)
	if err := d.checkPresent(); !errors.Is(err, unix.EROFS) {
		t.Errorf("the regular look finds %v", err)
	}
	header := seal.Header{Chunk: 2, Suite: 1, Salt: lcfs.NewSalt()}.Append(nil)
	_, err := h.Create([lcfs.ChunkHeaderSize]byte(header), 5, merkle.BLAKE3)
	wantKind(t, "create", err, lcfs.IO)
	if u := h.Usage(); len(u.Sick) != 1 || u.Free != 0 {
		t.Errorf("%d failed disks, %d bytes free", len(u.Sick), u.Free)
	}
	c.checkStored(t, h.Store, lcfs.ChunkHeaderSize)
	check(t, h.AcceptLeader(Leader{Incarnation: 1, Term: 2}))
	wantKind(t, "the leader before", h.AcceptLeader(Leader{Incarnation: 1, Term: 1}), lcfs.Fenced)
}

// makeReadOnly mounts a directory over itself: what is open there stays as it is.
func makeReadOnly(t *testing.T, dir string) {
	if os.Getuid() != 0 {
		t.Skip("needs root to mount a disk read-only")
	}
	if err := unix.Mount(dir, dir, "", unix.MS_BIND, ""); err != nil {
		if os.Getenv("CI") != "" {
			t.Fatal("cannot mount a disk read-only: ", err)
		}
		t.Skip("cannot mount a disk read-only: ", err)
	}
	t.Cleanup(func() { check(t, unix.Unmount(dir, unix.MNT_DETACH)) })
	check(t, unix.Mount("", dir, "", unix.MS_REMOUNT|unix.MS_BIND|unix.MS_RDONLY, ""))
}

// TestStartOnReadOnlyDisk: the replicas of a disk that the kernel has made read-only stay readable.
func TestStartOnReadOnlyDisk(t *testing.T) {
	t.Parallel()
	h := newStore(t)
	c := h.writeChunks(1, 1)[0]
	makeReadOnly(t, h.cfg.Disks[0])
	h.restart()
	c.checkStored(t, h.Store, 1<<20)
	if u := h.Usage(); len(u.Sick) != 1 || u.Damaged != 1 {
		t.Errorf("%d replicas need a repair, and the sick disks are %+v", u.Damaged, u.Sick)
	}
	check(t, h.AcceptLeader(leaderOf(5)))
}

// TestStartBesideFailedDisk starts a store whose fast disk cannot even be locked.
func TestStartBesideFailedDisk(t *testing.T) {
	t.Parallel()
	h := newStore(t, t.TempDir(), t.TempDir())
	h.Close()
	h.Store, h.cfg.FastDisks = nil, h.cfg.Disks[1:]
	check(t, os.Remove(h.cfg.Disks[1]+"/lock"))
	makeReadOnly(t, h.cfg.Disks[1])
	h.start()
	if sick := h.Usage().Sick; len(sick) != 1 || sick[0] != (DescribeFailure(h.cfg.Disks[1], unix.EROFS)) {
		t.Errorf("the sick disks are %+v", sick)
	}
	h.writeChunks(1, 1)[0].checkStored(t, h.Store, 1<<20)
}
