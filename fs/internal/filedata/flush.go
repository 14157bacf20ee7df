package filedata

import (
	"context"

	"lcfs/fs/internal/chunkio"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/ranges"
)

var everything = lcfs.Range{Len: lcfs.MaxFileSize}

// Flush is WriteOut that fails if data of one of the files was lost, now or earlier, and
// nobody has heard of it yet. The kind says why: NoSpace, Quota, Fenced. It takes nothing
// from those who have to hear of it.
func (d *Data) Flush(ctx context.Context, inos ...lcfs.Ino) error {
	if len(inos) == 0 {
		files := d.pinAll()
		defer putAll(files)
		for _, f := range files {
			inos = append(inos, f.ino)
		}
	}
	if err := d.WriteOut(ctx, inos...); err != nil {
		return err
	}
	for _, ino := range inos {
		if err := d.cfg.Losses.Untold(ino); err != nil {
			return err
		}
	}
	return nil
}

// WriteOut returns when what was written to these files before the call is durable and committed;
// without any, to all files. What cannot be is gone then, and so is what else was dirty in its
// file: Config.Losses has that. If ctx ends first (Interrupted), nothing is lost.
func (d *Data) WriteOut(ctx context.Context, inos ...lcfs.Ino) error {
	if len(inos) == 0 {
		return d.WriteOutIf(ctx, func(lcfs.Ino) bool { return true })
	}
	var files []*file
	for _, ino := range inos {
		if f := d.get(ino, false); f != nil {
			files = append(files, f)
		}
	}
	defer putAll(files)
	return d.flush(ctx, files)
}

// WriteOutIf is WriteOut for the files that which chooses.
func (d *Data) WriteOutIf(ctx context.Context, which func(lcfs.Ino) bool) error {
	all := d.pinAll()
	defer putAll(all)
	files := make([]*file, 0, len(all))
	for _, f := range all {
		if which(f.ino) {
			files = append(files, f)
		}
	}
	return d.flush(ctx, files)
}

// Lose drops all dirty data that is not under way, as the session has ended; err says why.
func (d *Data) Lose(err error) {
	d.writer.Retire()
	files := d.pinAll()
	defer putAll(files)
	for _, f := range files {
		f.mu.Lock()
		if f.dirty.Len() > 0 {
			f.lose(err)
		} else {
			f.keep(err)
		}
		f.mu.Unlock()
	}
}

// Rekeyed has what is written from now on sealed with the newest key.
func (d *Data) Rekeyed() { d.writer.Rekeyed() }

func putAll(files []*file) {
	for _, f := range files {
		f.d.put(f)
	}
}

// flush waits until what is dirty in these files now is committed or lost.
func (d *Data) flush(ctx context.Context, files []*file) error {
	// What the first round must leave, because an older version of the same bytes is under
	// way, the second can take.
	for left, round := true, 0; left && round < 2; round++ {
		left = false
		var wait []*job
		for _, f := range files {
			f.mu.Lock()
			left = f.take(everything, chunkio.Job{Wait: true, Attend: true}) || left
			wait = f.under(wait, 0)
			f.mu.Unlock()
		}
		if err := d.await(ctx, wait); err != nil {
			return err
		}
	}
	return nil
}

// under appends the jobs under way that reach beyond offset from. The caller holds mu.
func (f *file) under(jobs []*job, from int64) []*job {
	for j := range f.jobs {
		if rangeOf(&j.Runs[len(j.Runs)-1]).End() > from {
			jobs = append(jobs, j)
		}
	}
	return jobs
}

// await waits for the outcome of jobs.
func (d *Data) await(ctx context.Context, jobs []*job) error {
	if len(jobs) > 0 {
		ctx.Done() // tells package fusefs that this waits, which Attend may do
		d.writer.Attend()
	}
	for _, j := range jobs {
		if j.Later {
			d.writer.Hurry()
			break
		}
	}
	for _, j := range jobs {
		select {
		case <-j.done:
		case <-ctx.Done():
			return lcfs.E("flush", lcfs.Interrupted, ctx.Err())
		}
	}
	return nil
}

// Pending tells what dirty data makes of a file: it is at least size bytes long and was last
// written at mtime, 0 if the record has a newer time. Ask it before the committed record: data may
// be committed in between. dirty is false if there is nothing.
func (d *Data) Pending(ino lcfs.Ino) (size, mtime int64, dirty bool) {
	f := d.get(ino, false)
	if f == nil {
		return 0, 0, false
	}
	defer d.put(f)
	f.mu.RLock()
	defer f.mu.RUnlock()
	if f.dirty.Len() == 0 && f.flushing.Len() == 0 {
		return 0, 0, false
	}
	return max(f.dirty.End(), f.flushing.End()), f.mtime, true
}

// Tell notes that a program has heard when a file was last written to.
func (d *Data) Tell(ino lcfs.Ino) { change(d, ino, func(f *file) { f.told = f.mtime }) }

// Told reports whether a program has heard of the last write.
func (d *Data) Told(ino lcfs.Ino) (told bool) {
	change(d, ino, func(f *file) { told = f.told == f.mtime })
	return told
}

// Dated says that the record of a file has a newer time of change than all that was written so far.
func (d *Data) Dated(ino lcfs.Ino) { change(d, ino, func(f *file) { f.mtime = 0 }) }

// change calls do with a file, locked, if there is anything of it here.
func change(d *Data, ino lcfs.Ino, do func(f *file)) {
	f := d.get(ino, false)
	if f == nil {
		return
	}
	defer d.put(f)
	f.mu.Lock()
	defer f.mu.Unlock()
	do(f)
}

// PendingBytes returns how many bytes of a file are dirty or under way.
func (d *Data) PendingBytes(ino lcfs.Ino) (sum int64) {
	f := d.get(ino, false)
	if f == nil {
		return 0
	}
	defer d.put(f)
	f.mu.RLock()
	defer f.mu.RUnlock()
	for _, m := range [...]*ranges.Map[piece]{&f.dirty, &f.flushing} {
		for _, it := range m.All() {
			sum += it.Len
		}
	}
	return sum
}

// Truncate drops dirty bytes from offset size on, and waits until none is under way any
// more. Cutting what is committed is for the caller, who keeps writes out meanwhile.
// Interrupted if ctx ends first.
func (d *Data) Truncate(ctx context.Context, ino lcfs.Ino, size int64) error {
	f := d.get(ino, false)
	if f == nil {
		return nil
	}
	defer d.put(f)
	f.mu.Lock()
	f.drop(lcfs.Range{Off: size, Len: lcfs.MaxFileSize - size})
	f.run = lcfs.Range{}
	wait := f.under(nil, size)
	f.mu.Unlock()
	return d.await(ctx, wait)
}

// Forget drops the dirty data of an inode that is gone, and what was lost of it.
func (d *Data) Forget(ino lcfs.Ino) {
	change(d, ino, func(f *file) { f.drop(everything) })
	d.cfg.Losses.Forget(ino)
	d.writer.Deleted()
}

// Append writes p behind the end of a file as the masters know it then, and returns when it is
// durable and committed: for files that several mounts append to. p is not kept. After an error of
// Kind Interrupted it may or may not take effect.
func (d *Data) Append(ctx context.Context, ino lcfs.Ino, fid lcfs.FID, p []byte, mtime int64) error {
	if len(p) == 0 {
		return nil
	}
	if len(p) > chunkio.MaxJob {
		return &lcfs.Error{Op: "append", Kind: lcfs.Limit, Ino: ino}
	}
	if err := d.WriteOut(ctx, ino); err != nil {
		return err
	}
	if err := d.mem.wait(ctx, d.pressure); err != nil {
		return err
	}
	b := d.pool.Get(len(p))
	copy(b, p)
	d.mem.add(int64(cap(b)))
	done := make(chan error, 1)
	d.writer.Write(&chunkio.Job{
		Ino: ino, FID: fid, Mtime: mtime, Append: true, Wait: true, Attend: true,
		Runs: []chunkio.Run{{Parts: [][]byte{b}}},
		Done: func(err error) {
			d.mem.add(-int64(cap(b)))
			d.pool.Put(b)
			done <- err
		},
	})
	ctx.Done() // as in await
	d.writer.Attend()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return lcfs.E("append", lcfs.Interrupted, ctx.Err())
	}
}
