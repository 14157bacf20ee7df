package fusefs

import (
	"context"
	"testing"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"lcfs/fs/internal/metadata"
	"lcfs/fs/internal/ops"
	"lcfs/fs/internal/shares"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/locks"
)

// TestSharesOfHandles: files, directories and lock owners count together, and come back.
func TestSharesOfHandles(t *testing.T) {
	h := newHandles("", nil)
	h.pool = shares.NewPool(8)
	table := newLockOwners(h, func(context.Context, lcfs.Ino, uint64) error { return nil })
	admit := func(uid uint32, want error) *call {
		t.Helper()
		in := fuse.InHeader{Caller: fuse.Caller{Owner: fuse.Owner{Uid: uid}}}
		r := &request{in: bytesOf(&in), call: &call{conn: &conn{}}}
		if err := h.admitOpen(r, 1); err != want {
			t.Fatalf("user %d, beside %d handles: %v, want %v", uid, h.pool.Used(), err, want)
		}
		return r.call
	}
	lock := func(id uint64) error {
		return table.noteRequest(t.Context(), 1, locks.Lock{Owner: locks.Owner{ID: id}}, 0)
	}
	h.addFile(admit(1, nil), ops.File{Ino: 7}, unix.O_WRONLY, false, new(fuse.OpenOut))
	dir, _ := h.addDir(admit(1, nil), ops.File{Ino: 8}, cachedListing{})
	for id, want := range []error{nil, nil, unix.ENOLCK} {
		if err := lock(uint64(id)); err != want {
			t.Fatalf("owner %d: %v, want %v", id, err, want)
		}
	}
	admit(1, unix.ENFILE)
	admit(2, nil)
	h.removeDir(dir)
	h.removeFile(1)
	if err := table.removeAll(t.Context(), 1); err != nil || h.pool.Used() != 0 {
		t.Errorf("%d handles are left; %v", h.pool.Used(), err)
	}
}

// TestSharesOfListings: beyond its party's share, an open directory keeps no names.
func TestSharesOfListings(t *testing.T) {
	d := &dirs{handles: newHandles("", nil)}
	d.handles.names = shares.NewPool(400)
	for i, c := range []struct {
		project lcfs.ProjectID
		kept    int
	}{{1, 100}, {1, 100}, {1, 0}, {2, 100}} {
		fh, _ := d.handles.addDir(&call{party: shares.Party{Project: c.project}}, ops.File{Ino: 8}, cachedListing{})
		h := d.handles.dir(fh)
		h.read.Page = make([]metadata.Entry, 100)
		if d.chargePage(h); len(h.read.Page) != c.kept {
			t.Errorf("handle %d keeps %d names, want %d", i, len(h.read.Page), c.kept)
		}
	}
	for fh := range d.handles.last {
		d.handles.removeDir(fh + 1)
	}
	if n := d.handles.names.Used(); n != 0 {
		t.Errorf("%d names are left", n)
	}
}
