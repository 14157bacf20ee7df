package opstest

import (
	"context"
	"encoding/binary"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"

	"lcfs/fs/internal/metadata"
	"lcfs/fs/internal/ops"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

const cell = 4096 // bytes of a file that the model looks at together

// node is an inode of the model.
type node struct {
	ino    lcfs.Ino
	mode   uint32
	links  int
	size   int64
	target string
	xattrs map[string]string
	// stamps of the writes, by offset; an offset without a stamp reads as zeros
	cells    map[int64]uint32
	parent   *node            // of a directory
	children map[string]*node // of a directory
}

func (n *node) isDir() bool  { return n.mode&meta.TypeMask == meta.TypeDir }
func (n *node) isFile() bool { return n.mode&meta.TypeMask == meta.TypeFile }

func (n *node) isBelow(top *node) bool {
	for ; n != nil; n = n.parent {
		if n == top {
			return true
		}
	}
	return false
}

// Worker runs random operations and compares the results with its model. It uses names of its own,
// in directories that other workers may share.
type Worker struct {
	rnd    *rand.Rand
	Prefix string        // of its names
	dirs   []*node       // all that exist; the first ones are shared and never removed
	stamp  uint32        // of the last write
	vols   []*ops.Volume // each operation picks one
	at     *ops.Volume   // the volume of the current operation
}

// New returns a Worker. id must be unique among concurrent workers. tops are directories that are
// never removed. Each operation picks one of vols.
func New(seed uint64, id int, tops []lcfs.Ino, vols ...*ops.Volume) *Worker {
	w := &Worker{rnd: rand.New(rand.NewPCG(seed, uint64(id))), Prefix: fmt.Sprintf("w%d-", id), vols: vols}
	for _, ino := range tops {
		w.dirs = append(w.dirs, &node{ino: ino, mode: meta.TypeDir, children: map[string]*node{}})
	}
	return w
}

// pickName returns a directory and a name in it, which may or may not exist. With several volumes,
// it first looks both up from the top, as a kernel does: only such a lookup reveals inodes that
// another mount created under its lease.
func (w *Worker) pickName() (*node, string) {
	dir, name := w.dirs[w.rnd.IntN(len(w.dirs))], fmt.Sprintf("%s%d", w.Prefix, w.rnd.IntN(6))
	if len(w.vols) > 1 {
		w.lookUpPath(dir)
		_, _ = w.at.Lookup(context.Background(), dir.ino, name)
	}
	return dir, name
}

func (w *Worker) lookUpPath(dir *node) {
	if dir.parent == nil {
		return
	}
	w.lookUpPath(dir.parent)
	for name, n := range dir.parent.children {
		if n == dir {
			_, _ = w.at.Lookup(context.Background(), dir.parent.ino, name)
		}
	}
}

// Step does one operation and compares its outcome with the model's.
func (w *Worker) Step() error {
	w.at = w.vols[w.rnd.IntN(len(w.vols))]
	dir, name := w.pickName()
	old := dir.children[name]
	kinds := []func(*node, string, *node) (string, lcfs.Kind, error){
		w.create, w.create, w.create, w.link, w.remove, w.remove, w.rename, w.rename, w.changeXattr, w.truncate,
		w.write, w.write, w.copy, w.chmod, w.checkName}
	what, want, err := kinds[w.rnd.IntN(len(kinds))](dir, name, old)
	if lcfs.KindOf(err) != want || (err == nil) != (want == 0) {
		return fmt.Errorf("%s of %q in %d: %v, want %q", what, name, dir.ino, err, want)
	}
	return nil
}

func (w *Worker) create(dir *node, name string, old *node) (string, lcfs.Kind, error) {
	n := &node{mode: []uint32{meta.TypeFile, meta.TypeFile, meta.TypeDir, meta.TypeSymlink}[w.rnd.IntN(4)], links: 1,
		xattrs: map[string]string{}, cells: map[int64]uint32{}}
	var a ops.Attr
	var err error
	if n.mode == meta.TypeSymlink {
		n.target = strings.Repeat("t", 1+w.rnd.IntN(100))
		n.size = int64(len(n.target))
		n.mode |= 0o777
		a, err = w.at.Symlink(context.Background(), dir.ino, name, n.target, ops.Caller{})
	} else {
		n.mode |= 0o600
		a, err = w.at.Create(context.Background(), dir.ino, name, n.mode, 0, ops.Caller{})
	}
	if old != nil {
		return "create", lcfs.Exist, err
	}
	n.ino = a.Ino
	dir.children[name] = n
	if n.isDir() {
		n.parent, n.children = dir, map[string]*node{}
		w.dirs = append(w.dirs, n)
	}
	return "create", 0, err
}

func (w *Worker) link(dir *node, name string, old *node) (string, lcfs.Kind, error) {
	from, other := w.pickName()
	n := from.children[other]
	if n == nil || n.isDir() {
		return "", 0, nil
	}
	_, err := w.at.Link(context.Background(), n.ino, dir.ino, name)
	if old != nil {
		return "link", lcfs.Exist, err
	}
	n.links++
	dir.children[name] = n
	return "link", 0, err
}

func (w *Worker) dropLink(n *node) {
	n.links--
	w.dirs = slices.DeleteFunc(w.dirs, func(d *node) bool { return d == n })
}

func (w *Worker) remove(dir *node, name string, old *node) (string, lcfs.Kind, error) {
	if w.rnd.IntN(3) == 0 {
		err := w.at.Rmdir(context.Background(), dir.ino, name)
		switch {
		case old == nil:
			return "rmdir", lcfs.NotFound, err
		case !old.isDir():
			return "rmdir", lcfs.NotDir, err
		case len(old.children) > 0:
			return "rmdir", lcfs.NotEmpty, err
		}
		delete(dir.children, name)
		w.dropLink(old)
		return "rmdir", 0, err
	}
	err := w.at.Unlink(context.Background(), dir.ino, name)
	switch {
	case old == nil:
		return "unlink", lcfs.NotFound, err
	case old.isDir():
		return "unlink", lcfs.IsDir, err
	}
	delete(dir.children, name)
	w.dropLink(old)
	return "unlink", 0, err
}

func (w *Worker) rename(dst *node, newName string, old *node) (string, lcfs.Kind, error) {
	src, name := w.pickName()
	n := src.children[name]
	flags := []uint32{0, ops.RenameWhiteout, ops.RenameNoReplace, ops.RenameExchange}[w.rnd.IntN(4)]
	what := fmt.Sprintf("rename (flags %d) of %q in %d", flags, name, src.ino)
	err := w.at.Rename(context.Background(), src.ino, name, dst.ino, newName, flags)
	exchange := flags == ops.RenameExchange
	switch {
	case n == nil || old == nil && exchange:
		return what, lcfs.NotFound, err
	case old != nil && flags == ops.RenameNoReplace:
		return what, lcfs.Exist, err
	case old == n:
		return what, 0, err
	case !exchange && old != nil && n.isDir() && !old.isDir():
		return what, lcfs.NotDir, err
	case !exchange && old != nil && !n.isDir() && old.isDir():
		return what, lcfs.IsDir, err
	case !exchange && old != nil && old.isDir() && len(old.children) > 0:
		return what, lcfs.NotEmpty, err
	case n.isDir() && dst.isBelow(n) || exchange && old.isDir() && src.isBelow(old):
		return what, lcfs.Invalid, err
	}
	delete(src.children, name)
	dst.children[newName] = n
	if n.isDir() {
		n.parent = dst
	}
	if exchange {
		src.children[name] = old
		if old.isDir() {
			old.parent = src
		}
	} else if old != nil {
		w.dropLink(old)
	}
	if flags == ops.RenameWhiteout && err == nil {
		var a ops.Attr
		a, err = w.at.Lookup(context.Background(), src.ino, name)
		src.children[name] = &node{ino: a.Ino, mode: meta.TypeChar, links: 1, xattrs: map[string]string{},
			cells: map[int64]uint32{}}
	}
	return what, 0, err
}

func (w *Worker) changeXattr(_ *node, _ string, n *node) (string, lcfs.Kind, error) {
	if n == nil {
		return "", 0, nil
	}
	name := fmt.Sprintf("user.%d", w.rnd.IntN(3))
	_, exists := n.xattrs[name]
	if w.rnd.IntN(3) == 0 {
		err := w.at.SetXattr(context.Background(), n.ino, name, nil, 0)
		if !exists {
			return "removexattr", lcfs.NoAttr, err
		}
		delete(n.xattrs, name)
		return "removexattr", 0, err
	}
	value, flags := strings.Repeat("v", w.rnd.IntN(300)), uint32(w.rnd.IntN(3))
	err := w.at.SetXattr(context.Background(), n.ino, name, []byte(value), flags)
	switch {
	case flags == ops.XattrCreate && exists:
		return "setxattr", lcfs.Exist, err
	case flags == ops.XattrReplace && !exists:
		return "setxattr", lcfs.NoAttr, err
	}
	n.xattrs[name] = value
	return "setxattr", 0, err
}

// randomOffset returns a random offset: mostly in the first windows, sometimes far beyond.
func (w *Worker) randomOffset() int64 {
	window := []int64{0, 0, 0, 1, 1, 2, 700, 1 << 31}[w.rnd.IntN(8)]
	return window*lcfs.WindowSize + int64(w.rnd.IntN(40))*cell
}

func (w *Worker) truncate(_ *node, _ string, n *node) (string, lcfs.Kind, error) {
	if n == nil || !n.isFile() {
		return "", 0, nil
	}
	n.size = w.randomOffset()
	maps.DeleteFunc(n.cells, func(off int64, _ uint32) bool { return off >= n.size })
	a, err := w.at.SetAttr(context.Background(), n.ino, ops.Change{Size: &n.size})
	if err == nil && a.Size != n.size {
		err = fmt.Errorf("size %d", a.Size)
	}
	return "truncate", 0, err
}

func (w *Worker) chmod(_ *node, _ string, n *node) (string, lcfs.Kind, error) {
	if n == nil {
		return "", 0, nil
	}
	n.mode = n.mode&^0o777 | uint32(w.rnd.IntN(0o1000))
	_, err := w.at.SetAttr(context.Background(), n.ino, ops.Change{Mode: &n.mode})
	return "chmod", 0, err
}

func (w *Worker) write(_ *node, _ string, n *node) (string, lcfs.Kind, error) {
	if n == nil || !n.isFile() {
		return "", 0, nil
	}
	f, err := w.at.Open(context.Background(), n.ino, false)
	if err != nil {
		return "open", 0, err
	}
	defer w.at.Release(n.ino)
	for range 3 {
		w.stamp++
		off, p := w.randomOffset(), make([]byte, cell*(1+w.rnd.IntN(8)))
		for i := int64(0); i < int64(len(p)); i += cell {
			binary.BigEndian.PutUint32(p[i:], w.stamp)
			n.cells[off+i] = w.stamp
		}
		n.size = max(n.size, off+int64(len(p)))
		if err := w.at.Write(context.Background(), f, off, p); err != nil {
			return "write", 0, err
		}
	}
	if w.rnd.IntN(8) == 0 {
		return "fsync", 0, w.at.FsyncFile(context.Background(), f)
	}
	return "close", 0, w.at.FlushFile(context.Background(), f)
}

func (w *Worker) checkName(dir *node, name string, n *node) (string, lcfs.Kind, error) {
	a, err := w.at.Lookup(context.Background(), dir.ino, name)
	if n == nil {
		return "lookup", lcfs.NotFound, err
	}
	if err == nil {
		err = n.compareAttr(a)
	}
	return "lookup", 0, err
}

func (n *node) compareAttr(a ops.Attr) error {
	if a.Ino != n.ino || a.Mode != n.mode || !n.isDir() && (a.Size != n.size || int(a.Nlink) != n.links) {
		return fmt.Errorf("inode %d, mode %o, size %d, %d links; want %d, %o, %d, %d",
			a.Ino, a.Mode, a.Size, a.Nlink, n.ino, n.mode, n.size, n.links)
	}
	return nil
}

// Check compares the worker's model with the files that a mount sees.
func (w *Worker) Check(v *ops.Volume) error {
	for _, d := range w.dirs {
		list, _, err := v.List(context.Background(), d.ino)
		if err != nil {
			return err
		}
		list = slices.DeleteFunc(list, func(e metadata.Entry) bool { return !strings.HasPrefix(e.Name, w.Prefix) })
		if len(list) != len(d.children) {
			return fmt.Errorf("directory %d has %v, want %v", d.ino, list, slices.Sorted(maps.Keys(d.children)))
		}
		for _, e := range list {
			n := d.children[e.Name]
			if n == nil || n.ino != e.Ino || uint32(e.Type) != n.mode>>12 {
				return fmt.Errorf("directory %d has %+v", d.ino, e)
			}
			if err := n.checkAgainst(v, d, e.Name); err != nil {
				return fmt.Errorf("%q in %d: %w", e.Name, d.ino, err)
			}
		}
	}
	return nil
}

func (n *node) checkAgainst(v *ops.Volume, dir *node, name string) error {
	a, err := v.Lookup(context.Background(), dir.ino, name)
	if err == nil {
		err = n.compareAttr(a)
	}
	if err != nil {
		return err
	}
	attrs, err := v.ListXattr(context.Background(), n.ino)
	if err != nil || len(attrs) != len(n.xattrs) {
		return fmt.Errorf("attributes %v, %w", attrs, err)
	}
	for name, want := range n.xattrs {
		if got, err := v.GetXattr(context.Background(), n.ino, name); err != nil || string(got) != want {
			return fmt.Errorf("attribute %q is %q, %w", name, got, err)
		}
	}
	if n.target != "" {
		if got, err := v.Readlink(context.Background(), n.ino); err != nil || string(got) != n.target {
			return fmt.Errorf("target %q, %w", got, err)
		}
	}
	if n.isFile() {
		return n.checkCells(v)
	}
	return nil
}

func (n *node) checkCells(v *ops.Volume) error {
	f, err := v.Open(context.Background(), n.ino, false)
	if err != nil {
		return err
	}
	defer v.Release(n.ino)
	look := map[int64]bool{0: true}
	for off := range n.cells {
		look[off], look[off+cell] = true, true
	}
	var p [4]byte
	for off := range look {
		if off >= n.size {
			continue
		}
		got, err := v.Read(context.Background(), f, off, p[:])
		if err != nil || got != len(p) || binary.BigEndian.Uint32(p[:]) != n.cells[off] {
			return fmt.Errorf("at %d it reads %d bytes, %x, %w, want %x", off, got, p, err, n.cells[off])
		}
	}
	return nil
}
