package logstore

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/hashicorp/raft"

	"lcfs/pkg/disk"
	"lcfs/pkg/lcfs"
)

const segmentSuffix = ".log"

// segment is one file of the log. Store.mu guards its fields. file needs no lock, as only
// detached segments are closed.
type segment struct {
	header
	path string
	file disk.File
	size int64 // of the file
	end  int64 // where the next frame goes
	// where the last batch begins, as found when the log was opened; 0 if there is none
	batch   int64
	offsets []uint32 // of the frames of entries first, first+1, …
	sealed  bool     // takes no more frames: intact but void ones may follow end
}

func segmentName(number uint64) string { return fmt.Sprintf("%016x%s", number, segmentSuffix) }

func parseSegmentName(name string) (number uint64, ok bool) {
	digits, ok := strings.CutSuffix(name, segmentSuffix)
	if !ok || len(digits) != 16 {
		return 0, false
	}
	number, err := strconv.ParseUint(digits, 16, 64)
	return number, err == nil
}

// lastIndex returns the index of the last entry, first-1 if there is none.
func (s *segment) lastIndex() uint64 { return s.first + uint64(len(s.offsets)) - 1 }

// dropFrom drops the entries from index on. Their frames on disk become void as soon as a later
// segment begins at index.
func (s *segment) dropFrom(index uint64) {
	if index <= s.lastIndex() {
		s.offsets = s.offsets[:max(index, s.first)-s.first]
		s.sealed = true
	}
}

// readEntry reads the entry at index. The caller owns its Data.
func (s *segment) readEntry(index uint64, e *raft.Log) error {
	i := int(index - s.first)
	from, to := int64(s.offsets[i]), s.end
	if i+1 < len(s.offsets) {
		to = int64(s.offsets[i+1])
	}
	p := make([]byte, to-from)
	if _, err := s.file.ReadAt(p, from); err != nil {
		return lcfs.E("read log", lcfs.IO, err)
	}
	if _, ok := decodeFrame(p, s.generation, e); !ok || e.Index != index {
		return damageError(s.path, from, index, "it was intact when it was written")
	}
	return nil
}

func damageError(path string, off int64, index uint64, why string) error {
	return lcfs.Errorf("open log", lcfs.Corrupt,
		"%s is damaged at offset %d, where entry %d should be (%s)", path, off, index, why).WithRemedy(RejoinRemedy)
}

// RejoinRemedy is the remedy for a master that has lost part of its log or votes.
const RejoinRemedy = "take this master out with 'lcfs drain' on another one and let it join anew in an empty directory, under another name; if there is " +
	"no other, restore a backup"

// openSegment reads a segment and checks every frame of it. configs are the indexes of the
// membership entries in it.
func openSegment(fs disk.FS, dir string, number uint64) (s *segment, configs []uint64, err error) {
	s = &segment{path: filepath.Join(dir, segmentName(number)), end: segmentHeader}
	if s.file, err = fs.OpenFile(s.path, os.O_RDWR, 0); err != nil {
		return nil, nil, lcfs.E("open log", lcfs.IO, err)
	}
	if s.size, err = s.file.Size(); err != nil {
		return nil, nil, errors.Join(lcfs.E("open log", lcfs.IO, err), s.file.Close())
	}
	if configs, err = s.scanFrames(number); err != nil {
		return nil, nil, errors.Join(err, s.file.Close())
	}
	return s, configs, nil
}

func (s *segment) scanFrames(number uint64) (configs []uint64, err error) {
	w := blockReader{file: s.file, size: s.size}
	p, err := w.readAt(0, segmentHeader)
	if err != nil {
		return nil, err
	}
	h, version := decodeHeader(p)
	switch {
	case version == 0 || version == segmentVersion && (h.number != number || h.first == 0) || s.size > math.MaxUint32:
		return nil, damageError(s.path, 0, 0, "its header is unreadable")
	case version != segmentVersion:
		return nil, lcfs.Errorf("open log", lcfs.VersionMismatch, "%s has format %d, this lcfs knows %d", s.path,
			version, segmentVersion).WithRemedy("use a newer one")
	}
	s.header = h
	for {
		var e raft.Log
		var batch uint32
		n, ok, err := w.readFrame(s.end, s.generation, &e, &batch)
		if err != nil || !ok || e.Index != s.lastIndex()+1 {
			return configs, err
		}
		s.batch = int64(batch)
		if e.Type == raft.LogConfiguration {
			configs = append(configs, e.Index)
		}
		s.offsets = append(s.offsets, uint32(s.end))
		s.end += int64(n)
	}
}

// clearTornTail examines the bytes after the last entry of the last segment. A clean stop leaves
// nothing there. A crash leaves at most one batch that was never acknowledged; clearTornTail clears
// it, so that none of its frames can follow a new entry. Frames of a later batch prove that the
// entry at end was once synced, so the segment is damaged.
func (s *segment) clearTornTail() error {
	w := blockReader{file: s.file, size: s.size}
	left := s.end
	for off := s.end; ; off += 8 {
		var e raft.Log
		var batch uint32
		var err error
		if off, err = w.findFrame(off, s.generation); err != nil {
			return err
		}
		if off < 0 {
			break
		}
		n, ok, err := w.readFrame(off, s.generation, &e, &batch)
		if err != nil {
			return err
		}
		if ok && int64(batch) > s.end {
			return damageError(s.path, s.end, s.lastIndex()+1, fmt.Sprintf("entry %d behind it is intact", e.Index))
		}
		if ok {
			left = off + int64(n)
		}
	}
	return s.rewriteLastBatch(left)
}

// rewriteLastBatch writes the last batch to the disk again, and zeroes the bytes from there up to
// left. The batch may be only in the page cache: a process was killed before its sync, or its sync
// failed, after which the system treats the pages as written. From now on other masters count on
// these entries.
func (s *segment) rewriteLastBatch(left int64) error {
	from := s.end
	if s.batch >= segmentHeader && s.batch < s.end {
		from = s.batch
	}
	w := blockReader{file: s.file, size: s.size}
	old, err := w.readAt(from, int(left-from))
	if err == nil {
		p := slices.Clone(old)
		clear(p[s.end-from:])
		_, err = s.file.WriteAt(p, from)
	}
	if err == nil {
		if err = s.file.Sync(); err != nil {
			_, _ = s.file.WriteAt(old, from) // so that the next process sees the frames to clear
		}
	}
	if err != nil {
		return lcfs.E("open log", lcfs.IO, err)
	}
	return nil
}

// blockReader reads a file in large blocks.
type blockReader struct {
	file disk.File
	size int64
	off  int64
	buf  []byte
}

const readBlockSize = 1 << 20

// readAt returns the n bytes at off, fewer at the end of the file; they are valid until the next
// call.
func (w *blockReader) readAt(off int64, n int) ([]byte, error) {
	n = int(min(int64(n), w.size-off))
	if n <= 0 {
		return nil, nil
	}
	if off < w.off || off+int64(n) > w.off+int64(len(w.buf)) {
		want := int(min(int64(max(n, readBlockSize)), w.size-off))
		if cap(w.buf) < want {
			w.buf = make([]byte, want)
		}
		w.buf, w.off = w.buf[:want], off
		if _, err := w.file.ReadAt(w.buf, off); err != nil && err != io.EOF {
			return nil, lcfs.E("read log", lcfs.IO, err)
		}
	}
	return w.buf[off-w.off:][:n], nil
}

// readFrame reads the frame at off and returns its size. ok is false if there is no valid frame.
func (w *blockReader) readFrame(off int64, generation uint64, e *raft.Log,
	batch *uint32) (size int, ok bool, err error) {
	p, err := w.readAt(off, frameHeader)
	if err != nil {
		return 0, false, err
	}
	n, ok := dataLength(p, generation)
	if !ok || off+int64(frameSize(n)) > w.size {
		return 0, false, nil
	}
	if p, err = w.readAt(off, frameHeader+n); err != nil {
		return 0, false, err
	}
	b, ok := decodeFrame(p, generation, e)
	*batch = b
	return frameSize(n), ok, nil
}

// findFrame returns the first offset from off on at which a frame of that generation may
// begin, -1 if there is none.
func (w *blockReader) findFrame(off int64, generation uint64) (int64, error) {
	for off+frameHeader <= w.size {
		p, err := w.readAt(off, readBlockSize)
		if err != nil {
			return 0, err
		}
		for i := 0; i+frameHeader <= len(p); i += 8 {
			if binary.BigEndian.Uint64(p[i+8:]) == generation {
				return off + int64(i), nil
			}
		}
		off += int64(len(p)-frameHeader)&^7 + 8
	}
	return -1, nil
}
