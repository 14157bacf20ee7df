package unsent

import (
	"maps"
	"slices"
	"time"

	"lcfs/fs/internal/filedata"
	"lcfs/fs/internal/metadata"
	"lcfs/pkg/fields"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// Incident holds changes that become one directory in lost+found.
type Incident struct {
	*metadata.LostChanges
	Lost map[lcfs.Ino][]*filedata.Lost // the bytes of the inodes, oldest first
	At   time.Time                     // by the masters' clock
}

func (w *pieceWriter) writeU64(v uint64) { w.write(be.AppendUint64(nil, v)) }
func (w *pieceWriter) writeCount(n int)  { w.write(be.AppendUint32(nil, uint32(n))) }

func (w *pieceWriter) writeBytes(p []byte) {
	w.writeCount(len(p))
	w.write(p)
}

// writeFlags writes a byte, with the first flag in the lowest bit.
func (w *pieceWriter) writeFlags(flags ...bool) {
	var b [1]byte
	for i, set := range flags {
		if set {
			b[0] |= 1 << i
		}
	}
	w.write(b[:])
}

func writeList[T any](w *pieceWriter, list []T, writeItem func(T)) {
	w.writeCount(len(list))
	for _, item := range list {
		writeItem(item)
	}
}

func (w *pieceWriter) writeIncident(in Incident) {
	w.writeU64(uint64(in.At.UnixNano()))
	writeList(w, in.Inodes, func(s metadata.Seen) {
		w.writeInode(&s)
		writeList(w, in.Lost[s.Rec.Ino], w.writeLost)
	})
	writeList(w, in.Names, func(r metadata.Renamed) {
		w.writeU64(uint64(r.Ino))
		writeList(w, r.Old, w.writePlace)
		writeList(w, r.New, w.writePlace)
	})
	writeList(w, slices.Sorted(maps.Keys(in.Dirs)), func(path string) {
		rec := in.Dirs[path]
		w.writeBytes([]byte(path))
		w.writeBytes(rec.Append(nil))
	})
}

func (w *pieceWriter) writeInode(s *metadata.Seen) {
	w.writeBytes(s.Rec.Append(nil))
	w.writeU64(s.Told)
	w.writeFlags(s.SetXattrs, s.Copied)
	w.writeFlags(s.Listed)
	writeList(w, s.Names, w.writePlace)
	writeList(w, slices.Sorted(maps.Keys(s.Xattrs)), func(name string) {
		w.writeBytes([]byte(name))
		w.writeBytes(s.Xattrs[name])
	})
	writeList(w, slices.Sorted(maps.Keys(s.Windows)), func(i uint32) {
		w.writeCount(int(i))
		writeList(w, s.Windows[i], func(e meta.Extent) { w.writeBytes(e.Append(nil)) })
	})
	writeList(w, s.Unread, func(i uint32) { w.writeCount(int(i)) })
}

func (w *pieceWriter) writePlace(p metadata.Place) {
	w.writeU64(uint64(p.Dir))
	w.writeBytes([]byte(p.Name))
	w.writeBytes([]byte(p.Path))
}

func (w *pieceWriter) writeLost(l *filedata.Lost) {
	w.write(l.FID[:])
	w.writeU64(uint64(l.Mtime))
	w.writeU64(uint64(l.Size))
	w.writeFlags(l.Over, l.Overtaken)
	writeList(w, l.Parts, func(p filedata.Part) {
		w.writeU64(uint64(p.Off))
		w.writeBytes(p.Bytes)
	})
}

// contentReader reads the content of a file. Its results share the content's memory.
type contentReader struct{ fields.Reader }

// parseIncidents reads the content of a file. Kind Corrupt.
func parseIncidents(content []byte) ([]Incident, error) {
	r := &contentReader{fields.Read(content)}
	list := readList(r, r.readIncident)
	if !r.Done() {
		return nil, errDamaged
	}
	return list, nil
}

func (r *contentReader) readBytes() []byte { return r.Take(r.Count(1)) }

// repeat reads a count, and calls readItem so many times.
func (r *contentReader) repeat(readItem func()) {
	for n := r.Count(1); n > 0 && !r.Failed(); n-- {
		readItem()
	}
}

func readList[T any](r *contentReader, readItem func() T) (list []T) {
	r.repeat(func() { list = append(list, readItem()) })
	return list
}

func readRow[T any](r *contentReader, parse func([]byte) (T, error)) T {
	row, err := parse(r.readBytes())
	if err != nil {
		r.Fail()
	}
	return row
}

func (r *contentReader) readIncident() Incident {
	in := Incident{At: time.Unix(0, int64(r.U64())).UTC(), Lost: map[lcfs.Ino][]*filedata.Lost{},
		LostChanges: &metadata.LostChanges{Ended: true, Dirs: map[string]meta.Inode{}}}
	in.Inodes = readList(r, func() metadata.Seen {
		s := r.readInode()
		r.repeat(func() { in.Lost[s.Rec.Ino] = append(in.Lost[s.Rec.Ino], r.readLost(s.Rec.Ino)) })
		return s
	})
	in.Names = readList(r, func() metadata.Renamed {
		return metadata.Renamed{Ino: lcfs.Ino(r.U64()), Old: readList(r, r.readPlace), New: readList(r, r.readPlace)}
	})
	r.repeat(func() {
		path := string(r.readBytes())
		in.Dirs[path] = readRow(r, meta.ParseInode)
	})
	return in
}

func (r *contentReader) readInode() metadata.Seen {
	rec, told, flags := readRow(r, meta.ParseInode), r.U64(), r.U8()
	s := metadata.Seen{Rec: rec, Told: told, SetXattrs: flags&1 != 0, Copied: flags&2 != 0, Listed: r.U8() != 0,
		Names: readList(r, r.readPlace), Xattrs: map[string][]byte{}, Windows: map[uint32][]meta.Extent{}}
	r.repeat(func() {
		name := string(r.readBytes())
		s.Xattrs[name] = r.readBytes()
	})
	r.repeat(func() {
		i := r.U32()
		s.Windows[i] = readList(r, func() meta.Extent { return readRow(r, meta.ParseExtent) })
	})
	s.Unread = readList(r, r.U32)
	return s
}

func (r *contentReader) readPlace() metadata.Place {
	return metadata.Place{Dir: lcfs.Ino(r.U64()), Name: string(r.readBytes()), Path: string(r.readBytes())}
}

func (r *contentReader) readLost(ino lcfs.Ino) *filedata.Lost {
	l := &filedata.Lost{Ino: ino}
	r.Fixed(l.FID[:])
	l.Mtime, l.Size = int64(r.U64()), int64(r.U64())
	flags := r.U8()
	l.Over, l.Overtaken = flags&1 != 0, flags&2 != 0
	var end int64
	l.Parts = readList(r, func() filedata.Part {
		p := filedata.Part{Off: int64(r.U64()), Bytes: r.readBytes()}
		if p.Off < end || p.Off > lcfs.MaxFileSize-int64(len(p.Bytes)) {
			r.Fail()
		}
		end = p.Range().End()
		return p
	})
	return l
}
