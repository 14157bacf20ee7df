package filedata

import (
	"context"

	"lcfs/fs/internal/chunkio"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// Reseal seals the bytes of extents again, so that few extents replace them. The extents must be
// contiguous, lie in one window of the file, and have at most chunkio.MaxJob bytes. The first and
// the last may be parts of the file's extents. Reseal changes nothing if the file has other extents
// there by the time of the commit.
//
// Reseal treats all bytes alike; see JoinedForm.
//
// Reseal does not wait for memory: the memory may be full of writes that wait for the very space
// that this compaction frees.
func (d *Data) Reseal(ctx context.Context, ino lcfs.Ino, fid lcfs.FID, rules Rules, extents []meta.Extent) error {
	return d.reseal(ctx, &chunkio.Job{Ino: ino, FID: fid, Class: rules.Class, Instead: extents, Group: chunkio.Joined,
		Runs: []chunkio.Run{{Off: extents[0].Off, Compress: JoinedForm(extents, rules.Compress)}}})
}

// JoinedForm returns the form that Reseal gives to the bytes of extents. It compresses them only if
// the rule is on, and all were written under such a rule. Even compressed bytes need the rule: in
// new blocks they meet new neighbours, and their lengths tell more.
func JoinedForm(extents []meta.Extent, ruleIsOn bool) chunkio.Compress {
	for i := range extents {
		if chunkio.CompressOf(&extents[i]) == chunkio.Never {
			return chunkio.Never
		}
	}
	if ruleIsOn {
		return chunkio.Now
	}
	return chunkio.Later
}

// Move is like Reseal, but each byte keeps its form: the masters have reserved room only for the
// stored bytes, and must not be able to have plain bytes compressed. Compressed blocks also keep
// their borders, because other blocks of the same bytes might shrink less.
func (d *Data) Move(ctx context.Context, ino lcfs.Ino, fid lcfs.FID, rules Rules, extents []meta.Extent,
	group chunkio.Group) error {
	var runs []chunkio.Run
	for i := range extents {
		e, form := &extents[i], chunkio.CompressOf(&extents[i])
		if i == 0 || form == chunkio.Now || form != runs[len(runs)-1].Compress {
			runs = append(runs, chunkio.Run{Off: e.Off, Compress: form})
		}
		if head := d.block - int64(e.Skip)%d.block; form == chunkio.Now && head < min(d.block, int64(e.Len)) {
			runs = append(runs, chunkio.Run{Off: e.Off + head, Compress: form})
		}
	}
	return d.reseal(ctx, &chunkio.Job{Ino: ino, FID: fid, Class: rules.Class, Instead: extents, Group: group,
		Runs: runs})
}

// reseal writes the bytes of j.Instead as the job's runs, which lack their Parts.
func (d *Data) reseal(ctx context.Context, j *chunkio.Job) error {
	ino, fid, extents, runs := j.Ino, j.FID, j.Instead, j.Runs
	r := extents[0].Range()
	r.Len = extents[len(extents)-1].Range().End() - r.Off
	b := d.pool.Get(int(r.Len))
	d.mem.addOwn(int64(cap(b)))
	over := func() {
		d.mem.addOwn(-int64(cap(b)))
		d.pool.Put(b)
	}
	if err := d.readExtents(chunkio.ForUpkeep(ctx), ino, fid, extents, []lcfs.Range{r}, nil, r.Off, b); err != nil {
		over()
		return err
	}
	for i, end := len(runs)-1, r.End(); i >= 0; i, end = i-1, runs[i].Off {
		runs[i].Parts = [][]byte{b[runs[i].Off-r.Off : end-r.Off]}
	}
	done := make(chan error, 1)
	j.Mtime = d.cfg.Now().UnixNano()
	j.Done = func(err error) {
		over()
		done <- err
	}
	d.writer.Write(j)
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return lcfs.E("seal again", lcfs.Interrupted, ctx.Err())
	}
}
