package ops_test

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lcfs/fs/internal/metadata"
	"lcfs/fs/internal/ops"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
)

// TestChangeOfRemovedInode changes inodes that have lost their last name and handle. The masters
// may have freed them, so no such change may get into a batch with the changes of other programs.
func TestChangeOfRemovedInode(t *testing.T) { harness.RunInVirtualTime(t, testChangeOfRemovedInode) }

func testChangeOfRemovedInode(t *testing.T) {
	w := newWorld(t)
	m := w.mount(t, false)
	m.grantVolumeLease()
	file, dir := m.create(t, lcfs.RootIno, "f", meta.TypeFile), m.create(t, lcfs.RootIno, "d", meta.TypeDir)
	unnamed, _, err := m.Tmpfile(bg, lcfs.RootIno, meta.TypeFile, ops.Caller{}, false)
	must(t, err)
	must(t, m.names.Flush(bg))
	must(t, m.Unlink(bg, lcfs.RootIno, "f"))
	must(t, m.Rmdir(bg, lcfs.RootIno, "d"))
	m.Release(unnamed.Ino)
	must(t, m.names.Flush(bg))

	for _, ino := range []lcfs.Ino{file, dir, unnamed.Ino} {
		_, err := m.SetAttr(bg, ino, ops.Change{Mode: new(uint32)})
		wantKind(t, "chmod", err, lcfs.Stale)
		wantKind(t, "setxattr", m.SetXattr(bg, ino, "user.a", []byte("b"), 0), lcfs.Stale)
	}
	_, err = m.Link(bg, unnamed.Ino, lcfs.RootIno, "linked")
	wantKind(t, "link", err, lcfs.Stale)
	m.create(t, lcfs.RootIno, "other", meta.TypeDir)
	must(t, m.names.Flush(bg))
}

// TestFreedInodeIsLeftOut has the masters free a file that the mount believes to be open. Only the
// changes of that file are lost, and its descriptor reports the loss.
func TestFreedInodeIsLeftOut(t *testing.T) { harness.RunInVirtualTime(t, testFreedInodeIsLeftOut) }

func testFreedInodeIsLeftOut(t *testing.T) {
	w := newWorld(t)
	m := w.mount(t, false)
	m.grantVolumeLease()
	a, f, err := m.Tmpfile(bg, lcfs.RootIno, meta.TypeFile, ops.Caller{}, false)
	must(t, err)
	must(t, m.names.Flush(bg))
	m.conn.Release(a.Ino)
	m.conn.AwaitReleases()

	m.conn.Hold()
	must(t, m.SetXattr(bg, a.Ino, "user.a", []byte("b"), 0))
	m.create(t, lcfs.RootIno, "other", meta.TypeDir)
	m.conn.Resume()
	must(t, m.names.Flush(bg))
	_, err = w.mount(t, false).Lookup(bg, lcfs.RootIno, "other")
	must(t, err)
	wantKind(t, "fsync", m.FsyncDir(bg, f), lcfs.Stale)
	_, err = m.GetAttr(bg, a.Ino)
	wantKind(t, "fstat", err, lcfs.Stale)
}

// TestRefusalKeepsOrder has the masters refuse a batch. The changes behind it share no inode with
// it: one is in flight, and one is unsent. Neither may become durable. The mount then goes on.
func TestRefusalKeepsOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		m := w.mount(t, false)
		m.grantVolumeLease()
		var dirs []ops.File
		for _, name := range []string{"refused", "in flight", "unsent"} {
			dirs = append(dirs, m.OpenDir(m.create(t, lcfs.RootIno, name, meta.TypeDir)))
		}
		must(t, m.names.Flush(bg))
		refuseNext(w, m, lcfs.Quota)
		for _, dir := range dirs {
			_ = m.names.SendJournal(t.Context()) // no file is written, so it does not wait
			m.create(t, dir.Ino, "lost", meta.TypeDir)
		}
		m.conn.Resume()

		other := w.mount(t, false)
		for _, dir := range dirs {
			m.create(t, dir.Ino, "later", meta.TypeDir)
			wantKind(t, "fsync", m.FsyncDir(bg, dir), lcfs.Quota)
			if list, _, err := other.List(bg, dir.Ino); err != nil || len(list) != 1 || list[0].Name != "later" {
				t.Errorf("directory %d has %v, %v", dir.Ino, list, err)
			}
		}
	})
}

// TestRefusalBreaksPromise has the masters refuse a batch while a later link waits for its bytes.
func TestRefusalBreaksPromise(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t).withData(t)
		m := w.mount(t, false)
		m.grantVolumeLease()
		dir := m.create(t, lcfs.RootIno, "d", meta.TypeDir)
		a, f, err := m.Tmpfile(bg, dir, meta.TypeFile, ops.Caller{}, false)
		must(t, err)
		must(t, m.names.Flush(bg))
		refuseNext(w, m, lcfs.Quota)
		m.create(t, lcfs.RootIno, "lost", meta.TypeDir)
		must(t, m.Write(bg, f, 0, []byte("text")))
		_, err = m.Link(bg, a.Ino, dir, "promised")
		must(t, err)
		m.conn.Resume()
		wantKind(t, "fsync", m.FsyncFile(bg, f), lcfs.Quota)
		_, err = w.mount(t, false).Lookup(bg, dir, "promised")
		wantKind(t, "the promised name", err, lcfs.NotFound)
	})
}

// refuseNext holds the commands of m, and has the masters refuse the first commit among them.
func refuseNext(w *world, m *mount, kind lcfs.Kind) {
	m.conn.Hold()
	usual := w.Refuse
	w.Refuse = func(*meta.Commit) lcfs.Kind {
		w.Refuse = usual
		return kind
	}
}

// TestLeasesCoverBatch moves a new file out of a new directory, and removes the directory in the
// same batch. A new leader accepts the batch only if the mount still has the lease on the file.
func TestLeasesCoverBatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newWorld(t).mount(t, false)
		m.conn.SetTrust(time.Hour)
		m.names.Grant([]lcfs.Ino{lcfs.RootIno}, true, metadata.Terms{})
		dir := m.create(t, lcfs.RootIno, "d", meta.TypeDir)
		file := m.create(t, dir, "f", meta.TypeFile)
		must(t, m.Rename(bg, dir, "f", lcfs.RootIno, "f", 0))
		must(t, m.Rmdir(bg, lcfs.RootIno, "d"))
		must(t, m.names.Flush(bg))
		if !m.names.Owns(file) {
			t.Error("no lease has covered the file in its batch")
		}
	})
}

// TestBatchesFit fills batches with the longest changes. The clock stands still meanwhile, so only
// its size ends a batch.
func TestBatchesFit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newWorld(t).mount(t, false)
		m.grantVolumeLease()
		name := func(i int) string { return strings.Repeat("n", lcfs.MaxName-3) + fmt.Sprintf("%03d", i) }
		files := []lcfs.Ino{m.create(t, lcfs.RootIno, "a", meta.TypeFile), m.create(t, lcfs.RootIno, "b", meta.TypeFile)}
		for i := range 600 {
			_, err := m.Link(bg, files[i%2], lcfs.RootIno, name(i))
			must(t, err)
		}
		must(t, m.names.Flush(bg))
		for i := 0; i < 600; i += 2 {
			must(t, m.Rename(bg, lcfs.RootIno, name(i), lcfs.RootIno, name(i+1), ops.RenameExchange))
		}
		must(t, m.SetXattr(bg, files[0], "user.a", make([]byte, lcfs.MaxXattr), 0))
		must(t, m.names.Flush(bg))

		dir := m.create(t, lcfs.RootIno, "d", meta.TypeDir|0o755)
		must(t, m.SetACL(bg, dir, "system.posix_acl_default", longestACL(), false))
		for i := range 10 {
			for _, ino := range files {
				must(t, m.SetXattr(bg, ino, "user.a", make([]byte, lcfs.MaxXattr-rand.IntN(8<<10)), 0))
			}
			m.create(t, dir, name(i), meta.TypeDir|0o755)
			must(t, m.names.Flush(bg))
		}
	})
}

func longestACL() []byte {
	const owner, user, group, mask, other = 0x01, 0x02, 0x04, 0x10, 0x20
	list := binary.LittleEndian.AppendUint32(nil, 2)
	add := func(tag uint64) { list = binary.LittleEndian.AppendUint64(list, uint64(len(list))<<32|7<<16|tag) }
	for add(owner); len(list)+4*8 <= lcfs.MaxXattr; {
		add(user)
	}
	add(group)
	add(mask)
	add(other)
	return list
}

// TestRefusedRemovalKeepsData has the kernel forget a file with unwritten data while the masters
// have yet to refuse its removal.
func TestRefusedRemovalKeepsData(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t).withData(t)
		m := w.mount(t, false)
		ino := m.create(t, lcfs.RootIno, "f", meta.TypeFile)
		must(t, m.Write(bg, m.openFile(t, ino), 0, []byte("text")))
		refuseNext(w, m, lcfs.NoSpace)
		go func() { wantKind(t, "unlink", m.Unlink(ops.ForKernel(bg), lcfs.RootIno, "f"), lcfs.NoSpace) }()
		synctest.Wait()
		m.Release(ino)
		m.Volume.ReleaseForKernel(ino)
		m.conn.Resume()
		synctest.Wait()
		m.Volume.ReviewKernelHolds(func(lcfs.Ino, bool) bool { return true })
		m.names.Holdings(func(open, _, _, _ []lcfs.Ino) {
			if len(open) > 0 {
				t.Errorf("the mount still holds %v", open)
			}
		})
		if got := string(m.read(t, m.openFile(t, ino))); got != "text" {
			t.Errorf("the file has %q", got)
		}
	})
}

// TestOpenAfterRefusedRemoval opens a file whose removal the masters have refused. They must hear
// of that handle, or another mount could remove the file under it.
func TestOpenAfterRefusedRemoval(t *testing.T) {
	harness.RunInVirtualTime(t, testOpenAfterRefusedRemoval)
}

func testOpenAfterRefusedRemoval(t *testing.T) {
	w := newWorld(t)
	m := w.mount(t, false)
	ino := m.create(t, lcfs.RootIno, "f", meta.TypeFile)
	refuseNext(w, m, lcfs.NoSpace)
	m.conn.Resume()
	wantKind(t, "unlink", m.Unlink(ops.ForKernel(bg), lcfs.RootIno, "f"), lcfs.NoSpace)
	told := false
	w.Answer = func(g *wire.Get, _ *wire.Rows) { told = told || g.Open }
	if m.openFile(t, ino); !told {
		t.Error("the masters have not heard of the handle")
	}
}

// TestTruncationWithoutRoom has masters that take deletions, but no change of a record alone. A
// call that has emptied its file must not fail for the times, which the cut has set already.
func TestTruncationWithoutRoom(t *testing.T) { harness.RunInVirtualTime(t, testTruncationWithoutRoom) }

func testTruncationWithoutRoom(t *testing.T) {
	for name, c := range map[string]struct {
		mode uint32
		ops.Change
		fails bool
	}{
		"open":           {0o644, ops.Change{DropPrivileges: true}, false},
		"ftruncate":      {0o644, ops.Change{Mtime: new(ops.Now)}, false},
		"a set-ID bit":   {0o4644, ops.Change{DropPrivileges: true}, true},
		"with a mode":    {0o644, ops.Change{Mode: new(uint32)}, true},
		"with some time": {0o644, ops.Change{Mtime: new(int64(7))}, true},
	} {
		w := newWorld(t).withData(t)
		m := w.mount(t, false)
		ino := m.create(t, root, "file", meta.TypeFile|c.mode)
		m.write(t, ino, 0, "0123456789")
		must(t, m.SyncAll(bg))
		w.Refuse = func(k *meta.Commit) lcfs.Kind {
			if len(k.Cut) == 0 {
				return lcfs.NoSpace
			}
			return 0
		}
		c.Size = new(int64)
		a, err := m.SetAttr(bg, ino, c.Change)
		if (err != nil) != c.fails || err == nil && (a.Ino != ino || a.Size != 0) {
			t.Errorf("%s: the call returns the size %d, and %v", name, a.Size, err)
		}
	}
}
