package main

import (
	"fmt"
	"io"
	"time"

	"golang.org/x/sys/unix"
)

// window is the part of a file whose extents the masters keep in one row.
const window = 64 << 20

// dataFile is an open file and its model. The bytes before base are a hole.
type dataFile struct {
	name    string
	named   bool
	fd      int
	ino     uint64
	base    int64
	content []byte // from base on
	mtime   int64  // 0 unless the worker has set the time after the last change
}

// span is how far behind its base a change of a dataFile may begin.
const span = 4 << 20

func (f *dataFile) size() int64 { return f.base + int64(len(f.content)) }

func (f *dataFile) resize(n int) {
	f.content = append(f.content[:min(n, len(f.content))], make([]byte, max(0, n-len(f.content)))...)
	f.mtime = 0
}

func (f *dataFile) writeModelAt(b []byte, at int) {
	f.resize(max(len(f.content), at+len(b)))
	copy(f.content[at:], b)
}

func (f *dataFile) bytesAt(at int64, n int) []byte {
	b := make([]byte, n)
	if at+int64(n) > f.base {
		copy(b[max(0, f.base-at):], f.content[max(0, at-f.base):])
	}
	return b
}

// changeData changes the content of files that stay open, two of which have no name.
func changeData(w *worker) {
	w.enterDir(w.name, false)
	files := []*dataFile{{name: "a", named: true}, {name: "b", named: true},
		{name: "across-windows", named: true, base: window - span/2}, {name: "unlinked"}, {name: "tmpfile"}}
	for _, f := range files {
		if f.name == "tmpfile" {
			f.fd = w.open(".", unix.O_RDWR|unix.O_TMPFILE)
		} else if f.fd = w.create(f.name); !f.named {
			w.unlink(f.name)
		}
		f.ino = w.stat(f.fd, "").Ino
		w.truncate(f, 0)
	}
	w.repeatRounds(10*time.Millisecond, func(int) {
		for range 4 {
			w.changeFile(files[w.IntN(len(files))], files[w.IntN(len(files))])
		}
		f := files[w.IntN(len(files))]
		at := w.IntN(len(f.content) + 1)
		w.expectFile(f, at, min(w.randomLength(22), len(f.content)-at))
	})
	tree := map[string]*entry{}
	for _, f := range files {
		w.expectFile(f, 0, len(f.content))
		w.close(f.fd)
		if f.named {
			tree[f.name] = fileEntry(f.ino, f.size(), f.bytesAt)
			tree[f.name].Mtime = f.mtime
		}
	}
	saveState(w.name, tree)
}

func (w *worker) expectFile(f *dataFile, at, n int) {
	st := w.stat(f.fd, "")
	mtime := st.Mtime.Sec*1e9 + int64(st.Mtime.Nsec)
	if int64(st.Size) != f.size() || st.Ino != f.ino || (st.Nlink > 0) != f.named || f.mtime != 0 && mtime != f.mtime {
		w.fail("%s (%d) has size %d, inode %d, %d links and time %d; want size %d, inode %d and time %d", f.name, f.fd,
			st.Size, st.Ino, st.Nlink, mtime, f.size(), f.ino, f.mtime)
	}
	w.expectBytes(fmt.Sprintf("%s (%d)", f.name, f.fd), f.fd, f.base+int64(at), f.content[at:at+n])
}

func (w *worker) truncate(f *dataFile, n int) {
	size := f.base + int64(n)
	w.mustCall(fmt.Sprintf("ftruncate %d: %d", f.fd, size), func() error { return unix.Ftruncate(f.fd, size) })
	f.resize(n)
}

// changeFile makes one random change to f.
func (w *worker) changeFile(f, source *dataFile) {
	at := w.IntN(span)
	switch n := w.IntN(100); {
	case n < 70:
		if n < 20 && len(f.content) < span {
			at = len(f.content)
		}
		b := w.randomBytes(w.randomLength(21))
		w.write(f.fd, b, f.base+int64(at))
		f.writeModelAt(b, at)
	case n < 77:
		w.truncate(f, at)
	case n < 83 && at < len(f.content):
		size := min(w.randomLength(20), len(f.content)-at)
		w.mustCall(fmt.Sprintf("fallocate %d: a hole of %d at %d", f.fd, size, f.base+int64(at)), func() error {
			const punch = unix.FALLOC_FL_PUNCH_HOLE | unix.FALLOC_FL_KEEP_SIZE
			return unix.Fallocate(f.fd, punch, f.base+int64(at), int64(size))
		})
		f.writeModelAt(make([]byte, size), at)
	case n < 86 && source != f && len(source.content) > 0:
		w.copyRange(source, f, at)
	case n < 94:
		f.mtime = 1 + w.Int64N(1e18)
		w.setTime(fmt.Sprint("/proc/self/fd/", f.fd), f.mtime)
	case n < 99 && f.named:
		w.close(f.fd)
		f.fd = w.open(f.name, unix.O_RDWR)
	case n == 99:
		w.sync(f.fd)
	}
}

func (w *worker) setTime(path string, ns int64) {
	t := unix.NsecToTimespec(ns)
	w.mustCall(fmt.Sprint("utimensat ", path, " ", ns), func() error { return unix.UtimesNano(path, []unix.Timespec{t, t}) })
}

func (w *worker) copyRange(source, f *dataFile, at int) {
	begin := w.IntN(len(source.content))
	size := min(w.randomLength(21), len(source.content)-begin)
	from, to := source.base+int64(begin), f.base+int64(at)
	w.mustCall(fmt.Sprintf("copy_file_range %d at %d to %d at %d: %d", source.fd, from, f.fd, to, size), func() (err error) {
		if size, err = unix.CopyFileRange(source.fd, &from, f.fd, &to, size, 0); err == nil && size == 0 {
			return io.ErrShortWrite
		}
		return err
	})
	f.writeModelAt(source.content[begin:begin+size], at)
}

// writeStreams writes files of more than a window from start to end, without a sync. Each whole
// file replaces the previous one, which the worker reads meanwhile.
func writeStreams(w *worker) {
	const size, step = window + 4*pieceSize, pieceSize / 8
	w.enterDir(w.name, false)
	tree := map[string]*entry{}
	var fd int
	w.repeatRounds(25*time.Millisecond, func(int) {
		if tree["new"] == nil {
			fd = w.open("new", unix.O_WRONLY|unix.O_CREAT|unix.O_EXCL)
			tree["new"] = fileEntry(w.stat(fd, "").Ino, 0, nil)
		}
		e, b := tree["new"], w.randomBytes(pieceSize)
		for at := 0; at < len(b); at += step {
			w.write(fd, b[at:at+step], e.Size+int64(at))
		}
		if old := tree["old"]; old != nil {
			in := w.open("old", unix.O_RDONLY)
			if checksum(w.readUncached(in, e.Size, pieceSize)) != old.Sums[len(e.Sums)] {
				w.fail("the previous stream is wrong in the MiB at %d", e.Size)
			}
			w.close(in)
		}
		e.Size, e.Sums = e.Size+pieceSize, append(e.Sums, checksum(b))
		if e.Size == size {
			w.close(fd)
			w.mustCall("rename new old", func() error { return unix.Rename("new", "old") })
			tree = map[string]*entry{"old": e}
		}
	})
	if tree["new"] != nil {
		w.close(fd)
	}
	saveState(w.name, tree)
}

// useMapping stores into a shared mapping. It often drops the pages, so that loads are page faults
// which the mount must answer.
func useMapping(w *worker) {
	const size = 2 << 20
	w.enterDir(w.name, false)
	f := &dataFile{fd: w.create("file")}
	w.truncate(f, size)
	mapped, err := unix.Mmap(f.fd, 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	must(err)
	w.repeatRounds(20*time.Millisecond, func(int) {
		b := w.randomBytes(w.randomLength(16))
		at := w.IntN(size - len(b))
		w.mustCall(fmt.Sprintf("store %d at %d", len(b), at), func() error { copy(mapped[at:], b); return nil })
		f.writeModelAt(b, at)
		switch n := w.IntN(40); {
		case n == 0:
			w.mustCall("msync", func() error { return unix.Msync(mapped, unix.MS_SYNC) })
		case n < 10:
			w.mustCall("madvise", func() error { return unix.Madvise(mapped, unix.MADV_DONTNEED) })
			w.expectBytes("the mapped file", f.fd, int64(at), b)
		}
		at = w.IntN(size - len(b))
		w.mustCall(fmt.Sprintf("load %d at %d", len(b), at), func() error { copy(b, mapped[at:]); return nil })
		w.compareBytes("the mapping", int64(at), b, f.content[at:at+len(b)])
	})
	w.compareBytes("the mapping", 0, mapped, f.content)
	must(unix.Munmap(mapped))
	saveState(w.name, map[string]*entry{"file": fileEntry(w.stat(f.fd, "").Ino, size, f.bytesAt)})
	w.close(f.fd)
}
