package logrecord

import (
	"encoding/binary"
	"slices"

	"lcfs/pkg/lcfs"
)

const (
	entryVersion = 1
	entryHead    = 1 + 8 + 16 + 8 + 1 + 1 + 4 // version, inode, FID, mtime, replicas, flags, runs
	// RunOverhead is how many bytes a run takes beside those of the file.
	RunOverhead = 8 + 4

	flagCompress = 1
)

var order = binary.BigEndian

// File describes the file of an entry.
type File struct {
	Ino      lcfs.Ino
	FID      lcfs.FID
	Mtime    int64 // of the last write; 0: the file's record has a newer time
	Replicas uint8
	Compress bool
}

// Run is a contiguous piece of a file.
type Run struct {
	Off   int64
	Bytes []byte
}

// Entry is the result of one fsync.
type Entry struct {
	File
	Runs []Run
}

// AppendEntry appends an entry with these ranges of a file to dst. It calls fill for the bytes of
// each range, and stops with false as soon as fill does.
func AppendEntry(dst []byte, f File, runs []lcfs.Range, fill func(off int64, dst []byte) bool) ([]byte, bool) {
	var flags uint8
	if f.Compress {
		flags = flagCompress
	}
	dst = order.AppendUint64(append(dst, entryVersion), uint64(f.Ino))
	dst = order.AppendUint64(append(dst, f.FID[:]...), uint64(f.Mtime))
	dst = order.AppendUint32(append(dst, f.Replicas, flags), uint32(len(runs)))
	for _, r := range runs {
		dst = order.AppendUint32(order.AppendUint64(dst, uint64(r.Off)), uint32(r.Len))
		start := len(dst)
		dst = slices.Grow(dst, int(r.Len))[:start+int(r.Len)]
		if !fill(r.Off, dst[start:]) {
			return dst, false
		}
	}
	return dst, true
}

// ParseEntries decodes the entries of a record. Their runs point into b. Kinds Corrupt,
// VersionMismatch.
func ParseEntries(b []byte) (entries []Entry, err error) {
	const op = "read an entry of the sync log"
	for len(b) > 0 {
		if b[0] != entryVersion {
			return nil, lcfs.Errorf(op, lcfs.VersionMismatch, "it has format %d, this lcfs knows %d", b[0], entryVersion)
		}
		if len(b) < entryHead || b[34] > flagCompress {
			return nil, lcfs.Errorf(op, lcfs.Corrupt, "its head is wrong")
		}
		e := Entry{File: File{Ino: lcfs.Ino(order.Uint64(b[1:])), FID: lcfs.FID(b[9:]),
			Mtime: int64(order.Uint64(b[25:])), Replicas: b[33], Compress: b[34] == flagCompress}}
		count := order.Uint32(b[35:])
		b = b[entryHead:]
		for range count {
			r, ok := parseRun(b)
			if !ok {
				return nil, lcfs.Errorf(op, lcfs.Corrupt, "a run is wrong")
			}
			e.Runs, b = append(e.Runs, r), b[RunOverhead+len(r.Bytes):]
		}
		entries = append(entries, e)
	}
	return entries, nil
}

func parseRun(b []byte) (r Run, ok bool) {
	if len(b) < RunOverhead {
		return r, false
	}
	off, length := int64(order.Uint64(b)), int64(order.Uint32(b[8:]))
	fitsFile := off >= 0 && off <= lcfs.MaxFileSize-length
	if !fitsFile || length > int64(len(b)-RunOverhead) {
		return r, false
	}
	return Run{off, b[RunOverhead:][:length]}, true
}
