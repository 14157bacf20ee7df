package main

import (
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// namer changes a tree below the working directory. The names of one inode share an entry.
type namer struct {
	*worker
	tree map[string]*entry
	made int // names
}

func changeNames(w *worker) {
	w.enter(w.name, false)
	n := &namer{worker: w, tree: map[string]*entry{}}
	grow := []func(){n.createFile, n.createFile, n.linkTmpfile, n.makeDir, n.makeSymlink, n.link}
	change := []func(){n.remove, n.remove, n.move, n.move, n.replace, n.exchange, n.rewrite, n.changeMode, n.changeTime,
		n.changeXattr, n.changeXattr}
	w.repeat(10*time.Millisecond, func(round int) {
		for range 6 {
			if w.IntN(120) >= len(n.tree) {
				grow[w.IntN(len(grow))]()
			} else {
				change[w.IntN(len(change))]()
			}
		}
		if path := n.pick(anyKind); path != "" {
			w.expectEntry(path, *n.tree[path])
			w.expectNames(filepath.Dir(path), n.tree)
		}
		if round%100 == 99 {
			w.expectTree(".", n.tree)
		}
	})
	w.expectTree(".", n.tree)
	saveState(w.name, n.tree)
}

const anyKind = 0

// pick returns a random path of a kind, or "" if the tree has none.
func (n *namer) pick(kind uint16) string {
	paths := slices.DeleteFunc(slices.Sorted(maps.Keys(n.tree)),
		func(p string) bool { return kind != anyKind && !n.tree[p].is(kind) })
	if len(paths) == 0 {
		return ""
	}
	return paths[n.IntN(len(paths))]
}

// freePath returns an unused path in a random directory.
func (n *namer) freePath() string {
	n.made++
	dir := n.pick(unix.S_IFDIR)
	if n.IntN(3) == 0 || strings.Count(dir, "/") > 3 {
		dir = ""
	}
	return filepath.Join(dir, fmt.Sprint("n", n.made))
}

// fill writes random bytes to an empty file, and notes them in e.
func (n *namer) fill(fd int, e *entry) {
	b := n.bytes(n.length(17))
	n.write(fd, b, 0)
	e.Size, e.Sums, e.Mtime = int64(len(b)), []uint32{checksum(b)}, 0
}

// add puts a new file into the model, and writes it.
func (n *namer) add(path string, fd int) {
	n.tree[path] = fileEntry(n.stat(fd, "").Ino, 0, nil)
	n.fill(fd, n.tree[path])
}

func (n *namer) createFile() {
	path := n.freePath()
	fd := n.open(path, []int{unix.O_WRONLY, unix.O_RDWR}[n.IntN(2)]|unix.O_CREAT|unix.O_EXCL)
	n.add(path, fd)
	if n.IntN(4) == 0 {
		n.linkTo(path)
	}
	n.close(fd)
}

func (n *namer) linkTmpfile() {
	path := n.freePath()
	fd := n.open(filepath.Dir(path), unix.O_WRONLY|unix.O_TMPFILE)
	n.add(path, fd)
	n.call(fmt.Sprint("linkat ", fd, " ", path), func() error {
		return unix.Linkat(unix.AT_FDCWD, fmt.Sprint("/proc/self/fd/", fd), unix.AT_FDCWD, path, unix.AT_SYMLINK_FOLLOW)
	})
	n.close(fd)
}

func (n *namer) makeDir() {
	path := n.freePath()
	n.call("mkdir "+path, func() error { return unix.Mkdir(path, 0o750) })
	n.tree[path] = &entry{Ino: n.stat(unix.AT_FDCWD, path).Ino, Mode: unix.S_IFDIR | 0o750}
}

func (n *namer) makeSymlink() {
	path, target := n.freePath(), fmt.Sprintf("%x", n.bytes(n.length(8)))
	n.call("symlink "+path, func() error { return unix.Symlink(target, path) })
	n.tree[path] = &entry{Ino: n.stat(unix.AT_FDCWD, path).Ino, Mode: unix.S_IFLNK | 0o777, Links: 1, Target: target}
}

func (n *namer) link() {
	if path := n.pick(unix.S_IFREG); path != "" {
		n.linkTo(path)
	}
}

func (n *namer) linkTo(old string) {
	path := n.freePath()
	n.call("link "+old+" "+path, func() error { return unix.Link(old, path) })
	n.tree[path] = n.tree[old]
	n.tree[path].Links++
}

// cut takes a path and all below it out of the model. The keys of the result lack the path.
func (n *namer) cut(path string) map[string]*entry {
	part := map[string]*entry{}
	for p, e := range n.tree {
		if within(p, path) {
			part[p[len(path):]] = e
			delete(n.tree, p)
		}
	}
	return part
}

func (n *namer) paste(path string, part map[string]*entry) {
	for p, e := range part {
		n.tree[path+p] = e
	}
}

func within(path, dir string) bool { return path == dir || strings.HasPrefix(path, dir+"/") }

func (n *namer) remove() {
	path := n.pick(anyKind)
	part := n.cut(path)
	switch e := part[""]; {
	case !e.is(unix.S_IFDIR):
		n.unlink(path)
		e.Links--
	case len(part) == 1:
		n.call("rmdir "+path, func() error { return unix.Rmdir(path) })
	default:
		if err := n.try("rmdir "+path, func() error { return unix.Rmdir(path) }); !errors.Is(err, unix.ENOTEMPTY) {
			n.fail("rmdir %s: %v, want ENOTEMPTY", path, err)
		}
		n.paste(path, part)
	}
}

func (n *namer) rename(from, to string, how uint) {
	n.call(fmt.Sprint("rename ", from, " ", to, " ", how), func() error {
		return unix.Renameat2(unix.AT_FDCWD, from, unix.AT_FDCWD, to, how)
	})
}

func (n *namer) move() {
	if from, to := n.pick(anyKind), n.freePath(); !within(to, from) {
		n.rename(from, to, unix.RENAME_NOREPLACE)
		n.paste(to, n.cut(from))
	}
}

// replace writes a new file and renames it over an old one, as editors do.
func (n *namer) replace() {
	from, to := n.freePath(), n.pick(unix.S_IFREG)
	if to == "" {
		return
	}
	fd := n.create(from)
	n.add(from, fd)
	n.close(fd)
	n.rename(from, to, 0)
	n.tree[to].Links--
	n.paste(to, n.cut(from))
}

func (n *namer) exchange() {
	if a, b := n.pick(anyKind), n.pick(anyKind); !within(a, b) && !within(b, a) {
		n.rename(a, b, unix.RENAME_EXCHANGE)
		partA, partB := n.cut(a), n.cut(b)
		n.paste(a, partB)
		n.paste(b, partA)
	}
}

func (n *namer) rewrite() {
	if path := n.pick(unix.S_IFREG); path != "" {
		fd := n.open(path, unix.O_WRONLY|unix.O_TRUNC)
		n.fill(fd, n.tree[path])
		n.close(fd)
	}
}

func (n *namer) changeMode() {
	if path := n.pick(anyKind); !n.tree[path].is(unix.S_IFLNK) {
		mode := uint16(0o700 | n.IntN(0o100))
		n.call(fmt.Sprintf("chmod %s %o", path, mode), func() error { return unix.Chmod(path, uint32(mode)) })
		n.tree[path].Mode = n.tree[path].Mode&unix.S_IFMT | mode
	}
}

func (n *namer) changeTime() {
	if path := n.pick(unix.S_IFREG); path != "" {
		n.tree[path].Mtime = 1 + n.Int64N(1e18)
		n.setTime(path, n.tree[path].Mtime)
	}
}

func (n *namer) changeXattr() {
	path, name := n.pick(anyKind), fmt.Sprint("user.", n.IntN(2))
	e := n.tree[path]
	if _, has := e.Xattrs[name]; has {
		n.call("removexattr "+path+" "+name, func() error { return unix.Removexattr(path, name) })
		delete(e.Xattrs, name)
	} else if !e.is(unix.S_IFLNK) {
		value := fmt.Sprintf("%x", n.bytes(n.length(7)))
		n.call("setxattr "+path+" "+name, func() error { return unix.Setxattr(path, name, []byte(value), unix.XATTR_CREATE) })
		if e.Xattrs == nil {
			e.Xattrs = map[string]string{}
		}
		e.Xattrs[name] = value
	}
}

// listSlowly lists a directory over many rounds, while other names there come and go. Each listing
// must have each lasting name once.
func listSlowly(w *worker) {
	const lasting = 200
	w.enter(w.name, false)
	for i := range lasting {
		w.close(w.create(fmt.Sprint("lasting-", i)))
	}
	fd, seen := w.open(".", unix.O_RDONLY|unix.O_DIRECTORY), map[string]bool{}
	w.repeat(20*time.Millisecond, func(round int) {
		w.close(w.create(fmt.Sprint("passing-", round)))
		if round >= 10 {
			w.unlink(fmt.Sprint("passing-", round-10))
		}
		names, more := w.names(fd, 256)
		for _, name := range names {
			if seen[name] {
				w.fail("the listing has %s twice", name)
			} else if strings.HasPrefix(name, "lasting-") {
				seen[name] = true
			}
		}
		if more {
			return
		}
		if len(seen) != lasting {
			w.fail("the listing has %d of %d lasting names", len(seen), lasting)
		}
		clear(seen)
		if w.IntN(2) == 0 {
			w.call("rewinddir", func() error { _, err := unix.Seek(fd, 0, 0); return err })
		} else {
			w.close(fd)
			fd = w.open(".", unix.O_RDONLY|unix.O_DIRECTORY)
		}
	})
}

// readFrozen works in a directory that never changes, and keeps the files there open.
func readFrozen(w *worker) {
	must(unix.Chdir(*frozen))
	tree, open := map[string]*entry{}, map[string]int{}
	for paths := w.list("."); len(paths) > 0; paths = paths[1:] {
		e := w.describe(paths[0])
		tree[paths[0]] = &e
		if e.is(unix.S_IFDIR) {
			paths = append(paths, w.list(paths[0])...)
		} else if e.Size > 0 {
			open[paths[0]] = w.open(paths[0], unix.O_RDONLY)
		}
	}
	if len(open) == 0 {
		w.fail("%s has no file with content", *frozen)
	}
	w.repeat(50*time.Millisecond, func(int) {
		w.expectTree(".", tree)
		for path, fd := range open {
			if checksum(w.read(fd, 0, pieceSize)) != tree[path].Sums[0] {
				w.fail("the open file %s has changed", path)
			}
		}
	})
}

const neighbourFile = "neighbour"

// disturb creates and removes a file in the directories of other workers, through the second
// mount. So the first mount loses its leases there, or gets none.
func disturb(w *worker) {
	w.enter(".", true)
	dirs := slices.DeleteFunc(w.list("."),
		func(dir string) bool { return !slices.Contains([]string{"data", "names", "mapping", "listing"}, dir) })
	w.repeat(20*time.Millisecond, func(round int) {
		path := filepath.Join(dirs[round%len(dirs)], neighbourFile)
		w.close(w.create(path))
		w.unlink(path)
	})
}
