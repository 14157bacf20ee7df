package transfer

import (
	"bytes"
	"cmp"
	"io"
	"time"
)

var zeros [pieceSize]byte

// A draftWriter fills an open draft. resume.go has its checkpoints.
type draftWriter struct {
	*copier
	draft
	out     draftFile
	source  *watchedFile // nil for a stream
	written int64        // the size of out, which lacks a hole at the end

	stored  checkpoint
	begun   int64 // the size in the last checkpoint, also while its sync runs
	begunAt time.Time
	synced  chan syncResult // nil while no sync runs
}

func (c *copier) newWriter(d draft, out draftFile, source *watchedFile) *draftWriter {
	if source != nil {
		d.modified = source.before.ModTime()
	}
	return &draftWriter{copier: c, draft: d, out: out, source: source, begunAt: time.Now()}
}

// copyBytes leaves a hole for each whole piece of zeros.
func (w *draftWriter) copyBytes(in io.Reader, buffer []byte) error {
	for {
		if err := w.ctx.Err(); err != nil {
			return err
		}
		n, end := in.Read(buffer)
		if n > 0 && !bytes.Equal(buffer[:n], zeros[:]) {
			if _, err := w.out.WriteAt(buffer[:n], w.size); err != nil {
				return err
			}
			w.written = w.size + int64(n)
		}
		w.size += int64(n)
		w.Counts.Read.Add(int64(n))
		if end == io.EOF { // an error that only wraps io.EOF is a broken connection
			return w.extendOverHole()
		}
		if end == nil {
			end = w.advanceCheckpoint()
		}
		if end != nil {
			return end
		}
	}
}

func (w *draftWriter) extendOverHole() error {
	if w.written == w.size {
		return nil
	}
	w.written = w.size
	return w.out.Truncate(w.size)
}

// finish closes the draft, and hands it over unless its copy has failed.
func (w *draftWriter) finish(failure error) error {
	haveWritesWorked := failure == nil || failure == w.ctx.Err()
	if failure != nil && w.out.Truncate(w.begun) != nil { // Close need not send the rest
		haveWritesWorked = false
	}
	err := cmp.Or(failure, w.awaitSync(haveWritesWorked), w.out.Close())
	if err == nil {
		err = w.skipRefusal(w.to.Chtimes(w.path, time.Time{}, w.modified))
	}
	if err != nil {
		w.giveUpDraft(w.draft, err)
		return err
	}
	w.handOver(w.draft)
	return nil
}
