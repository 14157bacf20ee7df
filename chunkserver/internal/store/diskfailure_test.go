package store

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/merkle"
	"lcfs/pkg/seal"
)

// tryWriteChunk makes and finalizes a chunk, which may fail.
func (h *harness) tryWriteChunk(id lcfs.ChunkID) error {
	c := &chunk{Header: seal.Header{Chunk: id, Suite: 1, Salt: lcfs.NewSalt()}}
	c.bytes = c.Header.Append(nil)
	if _, err := h.Create([lcfs.ChunkHeaderSize]byte(c.bytes), 5, merkle.BLAKE3); err != nil {
		return err
	}
	return h.Finalize(c.finalOrder(lcfs.ChunkHeaderSize, lcfs.ChunkHeaderSize))
}

// TestVerdicts has making a chunk fail with each error: whether the disk has failed is known at
// once, and then the next chunk is on the other.
func TestVerdicts(t *testing.T) {
	t.Parallel()
	for _, k := range []struct {
		failed bool
		errnos []unix.Errno
	}{
		{true, []unix.Errno{unix.EIO, unix.EUCLEAN, unix.EBADMSG, unix.ENOTDIR, unix.ESTALE, unix.ENODEV, unix.ENXIO,
			unix.EROFS}},
		{false, []unix.Errno{unix.ENOSPC, unix.EDQUOT, unix.EMFILE, unix.ENFILE, unix.ENOMEM, unix.EACCES,
			unix.ENOENT}},
	} {
		for _, errno := range k.errnos {
			h := newStore(t, t.TempDir(), t.TempDir())
			h.faults.Fail("store.create", 1, &fs.PathError{Op: "mkdir", Path: "there", Err: errno})
			if h.tryWriteChunk(1) == nil {
				t.Fatal(errno, ": no error")
			}
			sick := h.Usage().Sick
			if (len(sick) == 1) != k.failed || k.failed && (!sick[0].Failed || sick[0].Why != errno.Error()) {
				t.Errorf("%v: sick are %+v, want a failed disk: %v", errno, sick, k.failed)
			}
			for id := range lcfs.ChunkID(3) {
				if _, r := h.createReplica(id + 10); k.failed && r.disk().dir == sick[0].Dir {
					t.Errorf("%v: the next chunk is on the disk that has failed", errno)
				}
			}
		}
	}
}

// TestDamagedBytes: a bad spot in a chunk is no failed disk, a chunk that the
// filesystem cannot open is.
func TestDamagedBytes(t *testing.T) {
	t.Parallel()
	h := newStore(t)
	d := h.disks[0]
	for _, errno := range []unix.Errno{unix.EIO, unix.ENODATA, unix.EILSEQ} {
		h.noteReadError(d, &fs.PathError{Op: "read", Path: "there", Err: errno})
	}
	if sick := h.Usage().Sick; len(sick) > 0 {
		t.Errorf("after three bad spots: %+v", sick)
	}
	h.noteReadError(d, &fs.PathError{Op: "open", Path: "there", Err: unix.EIO})
	if sick := h.Usage().Sick; len(sick) != 1 || !sick[0].Failed {
		t.Errorf("after a chunk that cannot be opened: %+v", sick)
	}
}

// TestRest has all that is written to a disk fail for a reason that nobody has thought of:
// after some failures it gets nothing more for a while, then for twice as long, and is used
// again once something works.
func TestRest(t *testing.T) {
	first, second := t.TempDir(), t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		h := newStore(t, first, second)
		h.Stop() // the mover would use the disks, too
		id := lcfs.ChunkID(0)
		var bad *disk
		// tries makes chunks, of which those on the bad disk fail, and gives how many did.
		tries := func(n int) (failed int) {
			for range n {
				id++
				h.disks[0].credit, h.disks[1].credit = 0, 0 // so the emptiest disk is next
				d, err := h.chooseDisk(true)
				check(t, err)
				h.disks[0].credit, h.disks[1].credit = 0, 0
				if d == bad {
					h.faults.Fail("store.create", h.faults.Hits("store.create")+1,
						&fs.PathError{Op: "mkdir", Path: "there", Err: unix.EDQUOT})
					failed++
				}
				if err := h.tryWriteChunk(id); (err != nil) != (d == bad) {
					t.Fatal(err)
				}
			}
			return failed
		}
		bad = h.disks[0]
		trash := bad.path("trash", fmt.Sprintf("1-%d", time.Now().Add(100*time.Hour).Unix()))
		check(t, errors.Join(os.WriteFile(trash, nil, 0o600), os.Truncate(trash, 1<<40)))
		h.emptyTrashOf(t.Context(), bad, time.Hour) // with so much to delete it stays the emptiest
		if n := tries(20); n != manyFailures {
			t.Errorf("the disk was used %d times, want %d", n, manyFailures)
		}
		if u := h.Usage(); len(u.Sick) != 1 || u.Sick[0].Failed ||
			!strings.Contains(u.Sick[0].Why, unix.EDQUOT.Error()) || u.Resting == 0 {
			t.Errorf("%+v", u)
		}
		for i := range 8 {
			rest := min(shortestPause<<i, longestPause)
			time.Sleep(rest - time.Second)
			if n := tries(1); n != 0 {
				t.Errorf("pause %d ends before %v", i, rest)
			}
			time.Sleep(2 * time.Second)
			if n := tries(3); n != 1 {
				t.Errorf("after pause %d the disk was tried %d times", i, n)
			}
		}
		bad.writing.reset()
		if sick := h.Usage().Sick; len(sick) > 0 {
			t.Errorf("once something works: %+v", sick)
		}
	})
}

// TestVanishedFolder: a disk of which a folder was taken away, or replaced by a file, has failed as
// soon as something is to be written there. Brought back, it is used again after a restart.
func TestVanishedFolder(t *testing.T) { t.Parallel(); synctest.Test(t, testVanishedFolder) }

func testVanishedFolder(t *testing.T) {
	for _, folder := range []string{"", "chunks", "tmp"} {
		for _, replaced := range []bool{false, true} {
			h := newStore(t)
			c, _ := h.createReplica(1)
			check(t, h.Finalize(c.finalOrder(lcfs.ChunkHeaderSize, lcfs.ChunkHeaderSize)))
			path := h.disks[0].path(folder)
			check(t, os.Rename(path, path+".away"))
			if replaced {
				check(t, os.WriteFile(path, nil, 0o600))
			}
			end := time.Now().Add(time.Minute)
			for id := lcfs.ChunkID(0x100); len(h.Usage().Sick) == 0 || !h.Usage().Sick[0].Failed; id += 0x101 {
				_ = h.tryWriteChunk(id)
				if time.Now().After(end) {
					t.Fatalf("%q replaced %v: the disk is good", folder, replaced)
				}
				time.Sleep(time.Millisecond)
			}
			h.Store.Close()
			if replaced {
				check(t, os.Remove(path))
			}
			check(t, os.Rename(path+".away", path))
			_ = os.Remove(h.disks[0].path(failedFile)) // as the manual says
			h.start()
			c.checkStored(t, h.Store, lcfs.ChunkHeaderSize)
			h.createReplica(2)
		}
	}
}

// TestVanishedDiskIsNotFull: the leader would drop snapshots for a full disk.
func TestVanishedDiskIsNotFull(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		h := newStore(t)
		dir, before := h.disks[0].dir, h.Usage()
		check(t, os.Rename(dir, dir+".away"))
		if u := h.Usage(); u.Free == 0 {
			t.Errorf("a disk that has not failed yet is full, and had %d bytes free", before.Free)
		}
		time.Sleep(diskPace + time.Second)
		if u := h.Usage(); len(u.Sick) != 1 || u.Free != 0 {
			t.Errorf("%d failed disks, %d bytes free", len(u.Sick), u.Free)
		}
		check(t, os.Rename(dir+".away", dir))
	})
}

// TestQuarantineRemoved: the manual has a person remove the folder once nothing in it is needed,
// which says nothing of the disk.
func TestQuarantineRemoved(t *testing.T) {
	t.Parallel()
	h := newStore(t)
	folder := h.disks[0].path("quarantine")
	check(t, os.Remove(folder))
	check(t, h.disks[0].checkPresent())
	if _, err := os.Stat(folder); err != nil {
		t.Error("it is not made again: ", err)
	}
}

// TestFailedWithoutReason: a disk that is marked as failed stays so, even if the mark cannot be
// read.
func TestFailedWithoutReason(t *testing.T) {
	t.Parallel()
	h := newStore(t)
	check(t, os.WriteFile(h.disks[0].path(failedFile), nil, 0o600))
	h.restart()
	if sick := h.Usage().Sick; len(sick) != 1 || !sick[0].Failed || sick[0].Why == "" {
		t.Errorf("sick are %+v", sick)
	}
}

// TestDamagedFilesystem damages what real filesystems know of their own files: of ext4 a
// folder, which shows when the server starts, and of xfs the index of free inodes, so that all
// can be read, and nothing be made. The server runs on the disk that is left, and uses the
// other again when it was repaired.
func TestDamagedFilesystem(t *testing.T) {
	for kind, how := range map[string]struct {
		where  func(image string) []int64 // blocks of 4 KiB
		repair []string
	}{
		"ext4": {func(image string) []int64 { return numbersPrintedBy(t, "debugfs", "-R", "blocks /chunks/01", image) },
			[]string{"e2fsck", "-fy"}},
		"xfs": {func(image string) (blocks []int64) {
			agi := numbersPrintedBy(t, "xfs_db", "-r", "-c", "sb 0", "-c", "print agcount agblocks",
				"-c", "agi 0", "-c",
				"print free_root", image)
			for i := range agi[0] {
				blocks = append(blocks, i*agi[1]+agi[2])
			}
			return blocks
		}, []string{"xfs_repair"}},
	} {
		t.Run(kind, func(t *testing.T) {
			image, dir, small := filepath.Join(t.TempDir(), "image"), t.TempDir(), t.TempDir()
			check(t, os.WriteFile(image, nil, 0o600))
			check(t, os.Truncate(image, 512<<20))
			mount := newMounter(t, dir)
			runProgram(t, "mkfs."+kind, "-q", image)
			mount("-o", "loop", image)
			// so that chunks go to the image
			newMounter(t, small)("-t", "tmpfs", "-o", "size=100m", "none")
			h := newStore(t, small, dir)
			c, r := h.createReplica(1)
			if r.disk().dir != dir {
				t.Fatal("the chunk is not in the image")
			}
			check(t, h.Finalize(c.finalOrder(lcfs.ChunkHeaderSize, lcfs.ChunkHeaderSize)))
			h.Store.Close()
			runProgram(t, "umount", dir)
			f, err := os.OpenFile(image, os.O_WRONLY, 0)
			check(t, err)
			for _, block := range how.where(image) {
				_, err := f.WriteAt([]byte(strings.Repeat("damage..", 512)), block*4096)
				check(t, err)
			}
			check(t, f.Close())
			mount("-o", "loop", image)

			h.start()
			if kind == "xfs" {
				c.checkStored(t, h.Store, lcfs.ChunkHeaderSize)
				h.writeLackingNotes(h.disks[1]) // the start's own write finds the damage, perhaps late
				check(t, h.tryWriteChunk(2))
			}
			if sick := h.Usage().Sick; len(sick) != 1 || !sick[0].Failed || sick[0].Dir != dir {
				t.Errorf("sick are %+v", sick)
			}
			if _, r := h.createReplica(3); r.disk().dir != small {
				t.Error("the next chunk is on the damaged disk")
			}
			h.Store.Close()

			runProgram(t, "umount", dir)
			// its status says that there was damage
			_ = exec.Command(how.repair[0], append(how.repair[1:], image)...).Run()
			mount("-o", "loop", image)
			_ = os.Remove(filepath.Join(dir, failedFile))
			h.start()
			if _, r := h.createReplica(4); r.disk().dir != dir || len(h.Usage().Sick) > 0 {
				t.Errorf("the next chunk is on %s, sick are %+v", r.disk().dir, h.Usage().Sick)
			}
		})
	}
}

// newMounter returns a function that mounts something at dir, until the test ends.
func newMounter(t *testing.T, dir string) (mount func(args ...string)) {
	if _, err := os.Stat("/dev/loop-control"); os.Getuid() != 0 || err != nil {
		if os.Getenv("CI") != "" {
			t.Fatal("cannot mount an image: ", err)
		}
		t.Skip("mounting an image needs root and loop devices")
	}
	// the test may have failed between two mounts
	t.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) })
	return func(args ...string) { runProgram(t, "mount", append(args, dir)...) }
}

func runProgram(t *testing.T, name string, args ...string) string {
	t.Helper()
	out, err := exec.Command(name, args...).Output()
	if err != nil {
		t.Fatalf("%s %v: %v", name, args, err)
	}
	return string(out)
}

// numbersPrintedBy returns those that a program prints.
func numbersPrintedBy(t *testing.T, name string, args ...string) (all []int64) {
	t.Helper()
	for word := range strings.FieldsSeq(runProgram(t, name, args...)) {
		if n, err := strconv.ParseInt(word, 10, 64); err == nil {
			all = append(all, n)
		}
	}
	return all
}
