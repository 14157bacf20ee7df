package main

import (
	"maps"
	"path/filepath"
	"reflect"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// pieceSize is the number of bytes under one checksum.
const pieceSize = 1 << 20

// entry describes an inode.
type entry struct {
	Ino    uint64
	Mode   uint16
	Links  uint32            `json:",omitempty"` // not of a directory
	Size   int64             `json:",omitempty"` // of a regular file
	Sums   []uint32          `json:",omitempty"`
	Target string            `json:",omitempty"`
	Xattrs map[string]string `json:",omitempty"`
	Mtime  int64             `json:",omitempty"` // in a model, 0 unless the worker has set the time
}

func (e *entry) isKind(kind uint16) bool { return e.Mode&unix.S_IFMT == kind }

// readEntry reads all that an entry has.
func (w *worker) readEntry(path string) entry {
	st := w.stat(unix.AT_FDCWD, path)
	e := entry{Ino: st.Ino, Mode: st.Mode, Links: st.Nlink, Mtime: st.Mtime.Sec*1e9 + int64(st.Mtime.Nsec)}
	b := make([]byte, 4096)
	text := func(what string, get func() (int, error)) string {
		var n int
		w.mustCall(what+" "+path, func() (err error) { n, err = get(); return err })
		return string(b[:n])
	}
	switch {
	case e.isKind(unix.S_IFLNK):
		e.Target = text("readlink", func() (int, error) { return unix.Readlink(path, b) })
		return e
	case e.isKind(unix.S_IFDIR):
		e.Links = 0
	default:
		e.Size = int64(st.Size)
		fd := w.open(path, unix.O_RDONLY)
		for at := int64(0); at < e.Size; at += pieceSize {
			e.Sums = append(e.Sums, checksum(w.readUncached(fd, at, int(min(pieceSize, e.Size-at+1)))))
		}
		w.close(fd)
	}
	list := text("listxattr", func() (int, error) { return unix.Listxattr(path, b) })
	for name := range strings.FieldsFuncSeq(list, func(r rune) bool { return r == 0 }) {
		if e.Xattrs == nil {
			e.Xattrs = map[string]string{}
		}
		e.Xattrs[name] = text("getxattr", func() (int, error) { return unix.Getxattr(path, name, b) })
	}
	return e
}

func (w *worker) expectEntry(path string, want entry) {
	got := w.readEntry(path)
	if want.Mtime == 0 {
		got.Mtime = 0
	}
	if len(want.Xattrs) == 0 {
		want.Xattrs = nil
	}
	if !reflect.DeepEqual(got, want) {
		w.fail("%s is\n\t%+v, want\n\t%+v", path, got, want)
	}
}

// listPaths returns the sorted paths in a directory, without the files of the neighbour.
func (w *worker) listPaths(dir string) (paths []string) {
	fd := w.open(dir, unix.O_RDONLY|unix.O_DIRECTORY)
	defer w.close(fd)
	for more := true; more; {
		var names []string
		names, more = w.readNames(fd, 8192)
		for _, name := range names {
			if name != neighbourFile {
				paths = append(paths, filepath.Join(dir, name))
			}
		}
	}
	slices.Sort(paths)
	return paths
}

// expectNames compares the names in a directory with a model of the tree, and returns them.
func (w *worker) expectNames(dir string, tree map[string]*entry) []string {
	want := slices.DeleteFunc(slices.Sorted(maps.Keys(tree)), func(p string) bool { return filepath.Dir(p) != dir })
	if got := w.listPaths(dir); !slices.Equal(got, want) {
		w.fail("directory %s has\n\t%q, want\n\t%q", dir, got, want)
	}
	return want
}

func (w *worker) expectTree(dir string, tree map[string]*entry) {
	for _, path := range w.expectNames(dir, tree) {
		w.expectEntry(path, *tree[path])
		if tree[path].isKind(unix.S_IFDIR) {
			w.expectTree(path, tree)
		}
	}
}

// checkTree compares a worker's directory with the model that the worker has saved.
func checkTree(w *worker) {
	var tree map[string]*entry
	loadState(w.name, &tree)
	w.enterDir(w.name, false)
	w.expectTree(".", tree)
}

// fileEntry describes a file with one name and the mode of worker.create.
func fileEntry(ino uint64, size int64, content func(at int64, n int) []byte) *entry {
	e := &entry{Ino: ino, Mode: unix.S_IFREG | 0o644, Links: 1, Size: size}
	for at := int64(0); at < size; at += pieceSize {
		e.Sums = append(e.Sums, checksum(content(at, int(min(pieceSize, size-at)))))
	}
	return e
}
