package ops

import (
	"context"
	"sync/atomic"

	"lcfs/fs/internal/filedata"
	"lcfs/fs/internal/metadata"
	"lcfs/fs/internal/quota"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// quotas finds room for writes to the files of projects. Transactions claim their room themselves,
// with Tx.ClaimRoom.
type quotas struct {
	files        *openFiles
	defragmenter *defragmenter
	rooms        *quota.Rooms // nil: only the masters check quotas
}

// lateProject holds the project of a file that the previous process has opened, once it is known.
type lateProject struct {
	id atomic.Pointer[lcfs.ProjectID]
}

func (q quotas) projectOf(ctx context.Context, f File) (lcfs.ProjectID, error) {
	if f.late == nil {
		return f.project, nil
	}
	if id := f.late.id.Load(); id != nil {
		return *id, nil
	}
	rec, err := ReadRecord(ctx, q.files.db.Peek, f.Ino)
	if err != nil && lcfs.KindOf(err) != lcfs.Stale { // the flush reports a file that is gone
		return 0, err
	}
	id := rec.Project()
	f.late.id.Store(&id)
	return id, nil
}

// claimRoom claims room for a write to r. fits is how many bytes from the start of r have room. The
// caller ends the claim. overdraw is as in quota.Need.
func (q quotas) claimRoom(ctx context.Context, f File, r lcfs.Range, overdraw bool) (c quota.Claim, fits int64,
	err error) {
	id, err := q.projectOf(ctx, f)
	if err != nil || q.rooms == nil {
		return c, r.Len, err
	}
	if id = q.files.db.ProjectOfWrite(f.Ino, id); id == 0 {
		return c, r.Len, nil
	}
	c, ok := q.rooms.TryClaim(id, lcfs.Amount{Bytes: r.Len})
	if ok {
		return c, r.Len, nil
	}
	holes := []lcfs.Range{r}
	if q.rooms.IsNearlyFull(id) {
		if holes, err = q.findHoles(ctx, f, r); err != nil {
			return c, 0, err
		}
	}
	c, ok, err = q.rooms.ClaimFreeRoom(ctx, id, quota.Need{Amount: totalSize(holes), Overdraw: overdraw})
	if ok || err != nil {
		return c, r.Len, err
	}
	// The file may have left the project, and the cache may have lacked its record so far.
	if _, err := ReadRecord(ctx, q.files.db.ViewBytes, f.Ino); err == nil &&
		q.files.db.ProjectOfWrite(f.Ino, id) != id {
		return q.claimRoom(ctx, f, r, overdraw)
	}
	// bytes that replace the file's own dirty data need no room either
	if err = q.files.data.WriteOut(ctx, f.Ino); err == nil {
		holes, err = q.findHoles(ctx, f, r)
	}
	if err == nil {
		c, err = q.rooms.ClaimAfterFlush(ctx, id, quota.Need{Amount: totalSize(holes), Overdraw: overdraw})
	}
	return c, fittingLength(r, holes, c.Bytes), err
}

// expectRoom is like quota.Rooms.ExpectRoom, for any project.
func (q quotas) expectRoom(id lcfs.ProjectID) (released func()) {
	if id == 0 || q.rooms == nil {
		return func() {}
	}
	return q.rooms.ExpectRoom(id)
}

// findHoles returns the parts of r by which a write would grow the file's committed extents.
func (q quotas) findHoles(ctx context.Context, f File, r lcfs.Range) (holes []lcfs.Range, err error) {
	var stored []meta.Extent
	if !f.Append {
		_, stored, err = ReadExtents(ctx, q.files.db.ViewBytes, f.Ino, r)
	}
	return holesIn(r, stored), err
}

// holesIn returns the parts of r outside some ascending extents.
func holesIn(r lcfs.Range, stored []meta.Extent) (holes []lcfs.Range) {
	off := r.Off
	for _, e := range stored {
		if e.Off >= r.End() {
			break
		}
		if e.Off > off {
			holes = append(holes, lcfs.Range{Off: off, Len: e.Off - off})
		}
		off = max(off, e.Range().End())
	}
	if off < r.End() {
		holes = append(holes, lcfs.Range{Off: off, Len: r.End() - off})
	}
	return holes
}

// fittingLength returns the length of the longest start of r whose holes fit into room.
func fittingLength(r lcfs.Range, holes []lcfs.Range, room int64) int64 {
	for _, h := range holes {
		if h.Len > room {
			return h.Off + room - r.Off
		}
		room -= h.Len
	}
	return r.Len
}

func totalSize(holes []lcfs.Range) (size lcfs.Amount) {
	for _, h := range holes {
		size.Bytes += h.Len
	}
	return size
}

// claimAndWriteMapped does the work of WriteMapped, and may wait for room and for memory.
func (v *Volume) claimAndWriteMapped(ctx context.Context, f File, off int64, p []byte) error {
	r := lcfs.Range{Off: off, Len: int64(len(p))}
	claim, fits, err := v.quotas.claimRoom(ctx, f, r, true)
	defer claim.EndWrite(f.Ino)
	switch {
	case lcfs.KindOf(err) == lcfs.NoSpace: // the quota may well have room: the commit decides
	case err != nil:
		return err
	case fits < r.Len:
		err := metadata.ProjectFullError(claim.Project)
		v.data.RefuseMapped(f.Ino, err)
		return err
	}
	v.space.written.Store(true)
	return v.writeMapped(ctx, f, v.rules.findCached(f.Ino, claim.Project), off, p)
}

// writeMapped takes bytes that may wait for room, and notes the version of the file that they
// build on.
func (o *openFiles) writeMapped(ctx context.Context, f File, rules filedata.Rules, off int64, p []byte) error {
	err := o.data.WriteMapped(ctx, f.Ino, f.FID, rules, off, p, o.db.Now())
	if err == nil && !o.db.ReportVersion(f.Ino) {
		_, _ = ReadRecord(ctx, o.db.Peek, f.Ino) // after an error, any later version overtakes the bytes
	}
	return err
}

// preparesMapping reports whether a write is a single zero behind the start of a file. SQLite and
// other programs extend a file in this way before they map it. If the byte were lost, the file
// would shrink, and the kernel would drop the mapped pages.
func preparesMapping(off int64, p []byte) bool { return len(p) == 1 && p[0] == 0 && off > 0 }
