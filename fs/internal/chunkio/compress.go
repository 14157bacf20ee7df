package chunkio

import (
	"slices"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/slots"
)

// piece is the part of a run that becomes one extent.
type piece struct {
	off         int64
	mayCompress bool
	slots.Piece
}

func (p *piece) blocks() Blocks { return Blocks{Plain: int(lengthOf(p.Parts)), Slot: p.Slot} }

// piece returns piece i of a job. Without compression, each run is one piece.
func (j *Job) piece(i int) piece {
	if j.pieces != nil {
		return j.pieces[i]
	}
	return piece{j.Runs[i].Off, j.Runs[i].Compress != Never, slots.Piece{Parts: j.Runs[i].Parts}}
}

// mayShrink reports whether compressing the job can gain anything.
func (j *Job) mayShrink() bool {
	return slices.ContainsFunc(j.Runs, func(r Run) bool { return r.Compress == Now && lengthOf(r.Parts) > slots.Step })
}

// queueForCompression compresses a job in a new goroutine, which then assigns the job to a chunk.
// It returns false if the job can go to its chunk at once.
//
// The jobs of a file keep their order, plain ones too: their extents then join, and no reader sees
// the end of the file before its middle. Small jobs that are compressed also keep their order, so
// that the files of a directory lie side by side.
func (w *Writer) queueForCompression(j *Job) bool {
	shrinks := j.mayShrink()
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case !shrinks && w.compressing[j.Ino] == nil, w.ctx.Err() != nil:
		return false
	case shrinks && !j.Own:
		w.startCompressing(j, shrinks, j.Ino, 0)
	default:
		w.startCompressing(j, shrinks, j.Ino)
	}
	return true
}

// startCompressing puts a job at the end of some lines. The caller holds mu.
func (w *Writer) startCompressing(j *Job, shrinks bool, lines ...lcfs.Ino) {
	var earlier []chan struct{}
	assigned := make(chan struct{})
	for _, line := range lines {
		if last := w.compressing[line]; last != nil && last != assigned {
			earlier = append(earlier, last)
		}
		w.compressing[line] = assigned
	}
	j.queued, j.hurries, j.Attend = true, w.hurries, false
	w.wg.Go(func() {
		if shrinks {
			w.compressors <- struct{}{}
			w.compressJob(j)
			<-w.compressors
		}
		for _, before := range earlier {
			<-before
		}
		w.assignJobs(j)
		close(assigned)
		w.mu.Lock()
		defer w.mu.Unlock()
		for _, line := range lines {
			if w.compressing[line] == assigned {
				delete(w.compressing, line)
			}
		}
	})
}

// compressJob gives a job its pieces, and counts their memory until the job is done.
func (w *Writer) compressJob(j *Job) {
	var memory int64
	j.size = 0
	for _, r := range j.Runs {
		packed, off := []slots.Piece{{Parts: r.Parts}}, r.Off
		if r.Compress == Now {
			packed = slots.Pack(r.Parts, j.Append) // a commit may split extents, but no append
		}
		for _, content := range packed {
			p := piece{off, r.Compress != Never, content}
			b := p.blocks()
			size := int64(b.StoredSize(w.cfg.BlockSize))
			if p.Slot != 0 {
				memory += size
			}
			j.pieces, j.size, off = append(j.pieces, p), j.size+size, off+int64(b.Plain)
		}
	}
	if done := j.Done; memory > 0 {
		w.cfg.CountMemory(memory)
		j.Done = func(err error) {
			j.pieces = nil
			w.cfg.CountMemory(-memory)
			done(err)
		}
	}
}

// sealSlots seals the slots of a compressed piece with n bytes of plaintext.
func (c *chunk) sealSlots(fid lcfs.FID, p *piece, n int) *failure {
	for _, content := range p.Contents {
		size := min(n, p.Slot)
		if f := c.makeRoom(size); f != nil {
			return f
		}
		slot := c.out[len(c.out)+8 : len(c.out)+8+size] // where its ciphertext will be
		clear(slot[copy(slot, content):])
		c.sealBlock(fid, meta.CodecSlots, slot)
		n -= c.w.cfg.BlockSize
	}
	return nil
}
