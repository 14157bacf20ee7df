package transfer

import (
	"cmp"
	"errors"
	"io"
	iofs "io/fs"
	"time"

	"github.com/cespare/xxhash/v2"

	"lcfs/fs"
	"lcfs/pkg/lcfs"
)

// A large file gets a checkpoint after each step. On a slow link, checkpointTime ends the step.
const (
	largeFile      = 16 << 20 // also the least bytes in a whole step
	stepsInFile    = 64       // of a file that is larger than so many steps
	checkpointTime = 2 * time.Second
)

// A syncResult ends the sync of a checkpoint.
type syncResult struct {
	checkpoint
	err error
}

// resumeDraft returns a writer behind the checkpoint of the item's old draft, with the source at
// the same offset. errNotResumable means that the copy must begin at the first byte.
func (c *copier) resumeDraft(d draft, source *watchedFile, buffer []byte) (*draftWriter, error) {
	old := d.resumable
	if old.size > source.before.Size() {
		return nil, errNotResumable
	}
	out, err := c.to.adoptDraft(d, source.before.Mode().Perm(), old)
	if err != nil {
		return nil, c.blameDraft()
	}
	w := c.newWriter(d, out, source)
	w.size, w.written, w.begun, w.checkpointPath = old.size, old.size, old.size, old.checkpointPath()
	w.storeCheckpoint(old.checkpoint) // the check can take minutes, and a kill must lose nothing
	c.removeOldDraft(old)
	if err := w.checkStart(buffer); err != nil {
		_ = out.Close() // it has no new bytes
		c.giveUpDraft(w.draft, err)
		return nil, err
	}
	c.Counts.Resumed.Add(w.size)
	return w, nil
}

// blameDraft explains a failed step of a resume. The draft is at fault only if the run could go on.
func (c *copier) blameDraft() error { return cmp.Or(c.ctx.Err(), c.to.checkRun(), errNotResumable) }

// checkStart checks that the source and the draft both begin with the checkpoint's bytes, and cuts
// the draft there. It reads the local file, and knows the one in the volume by its extents.
func (w *draftWriter) checkStart(buffer []byte) error {
	p := w.stored
	extents, err := w.hashExtents(checkpoint{}, p.size)
	if err != nil {
		return w.blameDraft()
	}
	w.stored.extents = extents
	var isIntact bool
	if w.isGet() {
		isIntact = extents == p.extents && w.compareStart(w.out, w.source.hash, buffer) == nil
	} else {
		if err := w.compareStart(w.source.file, w.source.hash, buffer); err != nil {
			return err
		}
		// Compaction moves extents, too. Reading the draft is then cheaper than sending it again.
		isIntact = extents == p.extents || w.compareStart(w.out, xxhash.New(), buffer) == nil
	}
	if !isIntact || w.out.Truncate(p.size) != nil {
		return w.blameDraft()
	}
	_, err = w.source.file.Seek(p.size, io.SeekStart)
	return err
}

// compareStart adds the start of a file to an empty hash, and compares that with the checkpoint.
func (w *draftWriter) compareStart(file io.ReaderAt, hash *xxhash.Digest, buffer []byte) error {
	for off := int64(0); off < w.stored.size; off += pieceSize {
		piece := buffer[:min(pieceSize, w.stored.size-off)]
		n, err := file.ReadAt(piece, off)
		if err == io.EOF { // the hash differs then
			err = nil
		}
		if err = cmp.Or(err, w.ctx.Err()); err != nil {
			return err
		}
		_, _ = hash.Write(piece[:n]) // never fails
	}
	if hash.Sum64() != w.stored.content {
		return errNotResumable
	}
	return nil
}

func (w *draftWriter) isGet() bool {
	_, isInVolume := w.out.(*fs.Handle)
	return !isInVolume
}

// hashExtents extends the hash of an earlier checkpoint up to size. It covers the file that lies in
// the volume. For a get, it also covers the source's times, as the source may have changed after a
// read.
func (w *draftWriter) hashExtents(earlier checkpoint, size int64) (uint64, error) {
	file, sum := any(w.out), earlier.extents
	if w.isGet() {
		file = w.source.file
	}
	if w.isGet() && earlier.size == 0 {
		sum = hashTimes(w.source.before)
	}
	more, err := fs.HashExtents(file.(*fs.Handle), lcfs.Range{Off: earlier.size, Len: size - earlier.size})
	return sum ^ more, err
}

func hashTimes(info iofs.FileInfo) uint64 {
	return xxhash.Sum64String(info.ModTime().UTC().String()) ^ uint64(ctimeInVolume(info))
}

// advanceCheckpoint follows each piece of a large file. One sync at a time runs beside the copy, so
// a kill costs at most two steps.
func (w *draftWriter) advanceCheckpoint() error {
	if w.source == nil || w.source.before.Size() < largeFile {
		return nil
	}
	isFull := w.size-w.begun >= max(largeFile, w.source.before.Size()/stepsInFile)
	if isFull || len(w.synced) > 0 {
		if err := w.awaitSync(true); err != nil {
			return err
		}
	}
	isLate := w.synced == nil && time.Since(w.begunAt) >= checkpointTime
	if isFull || isLate {
		return w.beginSync()
	}
	return nil
}

func (w *draftWriter) beginSync() error {
	if err := w.extendOverHole(); err != nil {
		return err
	}
	earlier, synced := w.stored, make(chan syncResult, 1)
	p := checkpoint{user: w.hashUser(), name: xxhash.Sum64String(w.name), size: w.size, content: w.source.hash.Sum64()}
	w.begun, w.begunAt, w.synced = w.size, time.Now(), synced
	go func() {
		err := w.out.Sync()
		if err == nil {
			p.extents, err = w.hashExtents(earlier, p.size)
		}
		synced <- syncResult{p, err}
	}()
	return nil
}

// awaitSync stores the checkpoint of the running sync, unless a write has failed. That error may
// concern the synced bytes.
func (w *draftWriter) awaitSync(haveWritesWorked bool) error {
	if w.synced == nil {
		return nil
	}
	result := <-w.synced
	w.synced = nil
	if result.err == nil && haveWritesWorked {
		w.storeCheckpoint(result.checkpoint)
	}
	return result.err
}

// storeCheckpoint needs no sync, as a resume checks all that a checkpoint says. After an error, the
// earlier checkpoint is still true.
func (w *draftWriter) storeCheckpoint(p checkpoint) {
	name := w.path + p.String()
	err := iofs.ErrNotExist
	if w.checkpointPath != "" {
		err = w.to.Rename(w.checkpointPath, name)
	}
	if errors.Is(err, iofs.ErrNotExist) {
		err = w.to.WriteFile(name, nil, 0o666)
	}
	w.stored = p
	if err == nil {
		w.checkpointPath = name
		_ = w.to.Chtimes(name, time.Time{}, time.Now()) // otherwise draftLife ends earlier
	}
}
