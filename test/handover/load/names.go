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
	w.enterDir(w.name, false)
	n := &namer{worker: w, tree: map[string]*entry{}}
	grow := []func(){n.createFile, n.createFile, n.linkTmpfile, n.makeDir, n.makeSymlink, n.link}
	change := []func(){n.remove, n.remove, n.move, n.move, n.replaceByRename, n.exchange, n.rewrite,
		n.changeMode, n.changeTime,
		n.changeXattr, n.changeXattr}
	w.repeatRounds(10*time.Millisecond, func(round int) {
		for range 6 {
			if w.IntN(120) >= len(n.tree) {
				grow[w.IntN(len(grow))]()
			} else {
				change[w.IntN(len(change))]()
			}
		}
		if path := n.pickPath(anyKind); path != "" {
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

// pickPath returns a random path of a kind, or "" if the tree has none.
func (n *namer) pickPath(kind uint16) string {
	paths := slices.DeleteFunc(slices.Sorted(maps.Keys(n.tree)),
		func(p string) bool { return kind != anyKind && !n.tree[p].isKind(kind) })
	if len(paths) == 0 {
		return ""
	}
	return paths[n.IntN(len(paths))]
}

// freePath returns an unused path in a random directory.
func (n *namer) freePath() string {
	n.made++
	dir := n.pickPath(unix.S_IFDIR)
	if n.IntN(3) == 0 || strings.Count(dir, "/") > 3 {
		dir = ""
	}
	return filepath.Join(dir, fmt.Sprint("n", n.made))
}

// writeRandomContent writes random bytes to an empty file, and notes them in e.
func (n *namer) writeRandomContent(fd int, e *entry) {
	b := n.randomBytes(n.randomLength(17))
	n.write(fd, b, 0)
	e.Size, e.Sums, e.Mtime = int64(len(b)), []uint32{checksum(b)}, 0
}

// addFile puts a new file into the model, and writes it.
func (n *namer) addFile(path string, fd int) {
	n.tree[path] = fileEntry(n.stat(fd, "").Ino, 0, nil)
	n.writeRandomContent(fd, n.tree[path])
}

func (n *namer) createFile() {
	path := n.freePath()
	fd := n.open(path, []int{unix.O_WRONLY, unix.O_RDWR}[n.IntN(2)]|unix.O_CREAT|unix.O_EXCL)
	n.addFile(path, fd)
	if n.IntN(4) == 0 {
		n.linkTo(path)
	}
	n.close(fd)
}

func (n *namer) linkTmpfile() {
	path := n.freePath()
	fd := n.open(filepath.Dir(path), unix.O_WRONLY|unix.O_TMPFILE)
	n.addFile(path, fd)
	n.mustCall(fmt.Sprint("linkat ", fd, " ", path), func() error {
		return unix.Linkat(unix.AT_FDCWD, fmt.Sprint("/proc/self/fd/", fd), unix.AT_FDCWD, path, unix.AT_SYMLINK_FOLLOW)
	})
	n.close(fd)
}

func (n *namer) makeDir() {
	path := n.freePath()
	n.mustCall("mkdir "+path, func() error { return unix.Mkdir(path, 0o750) })
	n.tree[path] = &entry{Ino: n.stat(unix.AT_FDCWD, path).Ino, Mode: unix.S_IFDIR | 0o750}
}

func (n *namer) makeSymlink() {
	path, target := n.freePath(), fmt.Sprintf("%x", n.randomBytes(n.randomLength(8)))
	n.mustCall("symlink "+path, func() error { return unix.Symlink(target, path) })
	n.tree[path] = &entry{Ino: n.stat(unix.AT_FDCWD, path).Ino, Mode: unix.S_IFLNK | 0o777, Links: 1, Target: target}
}

func (n *namer) link() {
	if path := n.pickPath(unix.S_IFREG); path != "" {
		n.linkTo(path)
	}
}

func (n *namer) linkTo(old string) {
	path := n.freePath()
	n.mustCall("link "+old+" "+path, func() error { return unix.Link(old, path) })
	n.tree[path] = n.tree[old]
	n.tree[path].Links++
}

// cutSubtree takes a path and all below it out of the model. The keys of the result lack the path.
func (n *namer) cutSubtree(path string) map[string]*entry {
	part := map[string]*entry{}
	for p, e := range n.tree {
		if isWithin(p, path) {
			part[p[len(path):]] = e
			delete(n.tree, p)
		}
	}
	return part
}

func (n *namer) pasteSubtree(path string, part map[string]*entry) {
	for p, e := range part {
		n.tree[path+p] = e
	}
}

func isWithin(path, dir string) bool { return path == dir || strings.HasPrefix(path, dir+"/") }

func (n *namer) remove() {
	path := n.pickPath(anyKind)
	part := n.cutSubtree(path)
	switch e := part[""]; {
	case !e.isKind(unix.S_IFDIR):
		n.unlink(path)
		e.Links--
	case len(part) == 1:
		n.mustCall("rmdir "+path, func() error { return unix.Rmdir(path) })
	default:
		if err := n.timeCall("rmdir "+path, func() error { return unix.Rmdir(path) }); !errors.Is(err, unix.ENOTEMPTY) {
			n.fail("rmdir %s: %v, want ENOTEMPTY", path, err)
		}
		n.pasteSubtree(path, part)
	}
}

func (n *namer) rename(from, to string, how uint) {
	n.mustCall(fmt.Sprint("rename ", from, " ", to, " ", how), func() error {
		return unix.Renameat2(unix.AT_FDCWD, from, unix.AT_FDCWD, to, how)
	})
}

func (n *namer) move() {
	if from, to := n.pickPath(anyKind), n.freePath(); !isWithin(to, from) {
		n.rename(from, to, unix.RENAME_NOREPLACE)
		n.pasteSubtree(to, n.cutSubtree(from))
	}
}

// replaceByRename writes a new file and renames it over an old one, as editors do.
func (n *namer) replaceByRename() {
	from, to := n.freePath(), n.pickPath(unix.S_IFREG)
	if to == "" {
		return
	}
	fd := n.create(from)
	n.addFile(from, fd)
	n.close(fd)
	n.rename(from, to, 0)
	n.tree[to].Links--
	n.pasteSubtree(to, n.cutSubtree(from))
}

func (n *namer) exchange() {
	if a, b := n.pickPath(anyKind), n.pickPath(anyKind); !isWithin(a, b) && !isWithin(b, a) {
		n.rename(a, b, unix.RENAME_EXCHANGE)
		partA, partB := n.cutSubtree(a), n.cutSubtree(b)
		n.pasteSubtree(a, partB)
		n.pasteSubtree(b, partA)
	}
}

func (n *namer) rewrite() {
	if path := n.pickPath(unix.S_IFREG); path != "" {
		fd := n.open(path, unix.O_WRONLY|unix.O_TRUNC)
		n.writeRandomContent(fd, n.tree[path])
		n.close(fd)
	}
}

func (n *namer) changeMode() {
	if path := n.pickPath(anyKind); !n.tree[path].isKind(unix.S_IFLNK) {
		mode := uint16(0o700 | n.IntN(0o100))
		n.mustCall(fmt.Sprintf("chmod %s %o", path, mode), func() error { return unix.Chmod(path, uint32(mode)) })
		n.tree[path].Mode = n.tree[path].Mode&unix.S_IFMT | mode
	}
}

func (n *namer) changeTime() {
	if path := n.pickPath(unix.S_IFREG); path != "" {
		n.tree[path].Mtime = 1 + n.Int64N(1e18)
		n.setTime(path, n.tree[path].Mtime)
	}
}

func (n *namer) changeXattr() {
	path, name := n.pickPath(anyKind), fmt.Sprint("user.", n.IntN(2))
	e := n.tree[path]
	if _, has := e.Xattrs[name]; has {
		n.mustCall("removexattr "+path+" "+name, func() error { return unix.Removexattr(path, name) })
		delete(e.Xattrs, name)
	} else if !e.isKind(unix.S_IFLNK) {
		value := fmt.Sprintf("%x", n.randomBytes(n.randomLength(7)))
		n.mustCall("setxattr "+path+" "+name, func() error { return unix.Setxattr(path, name, []byte(value), unix.XATTR_CREATE) })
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
	w.enterDir(w.name, false)
	for i := range lasting {
		w.close(w.create(fmt.Sprint("lasting-", i)))
	}
	fd, seen := w.open(".", unix.O_RDONLY|unix.O_DIRECTORY), map[string]bool{}
	w.repeatRounds(20*time.Millisecond, func(round int) {
		w.close(w.create(fmt.Sprint("passing-", round)))
		if round >= 10 {
			w.unlink(fmt.Sprint("passing-", round-10))
		}
		names, more := w.readNames(fd, 256)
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
			w.mustCall("rewinddir", func() error { _, err := unix.Seek(fd, 0, 0); return err })
		} else {
			w.close(fd)
			fd = w.open(".", unix.O_RDONLY|unix.O_DIRECTORY)
		}
	})
}

// readUnchangingDir works in a directory that never changes, and keeps the files there open.
func readUnchangingDir(w *worker) {
	must(unix.Chdir(*frozen))
	tree, open := map[string]*entry{}, map[string]int{}
	for paths := w.listPaths("."); len(paths) > 0; paths = paths[1:] {
		e := w.readEntry(paths[0])
		tree[paths[0]] = &e
		if e.isKind(unix.S_IFDIR) {
			paths = append(paths, w.listPaths(paths[0])...)
		} else if e.Size > 0 {
			open[paths[0]] = w.open(paths[0], unix.O_RDONLY)
		}
	}
	if len(open) == 0 {
		w.fail("%s has no file with content", *frozen)
	}
	w.repeatRounds(50*time.Millisecond, func(int) {
		w.expectTree(".", tree)
		for path, fd := range open {
			if checksum(w.readUncached(fd, 0, pieceSize)) != tree[path].Sums[0] {
				w.fail("the open file %s has changed", path)
			}
		}
	})
}

const neighbourFile = "neighbour"

// breakLeases creates and removes a file in the directories of other workers, through the second
// mount. So the first mount loses its leases there, or gets none.
func breakLeases(w *worker) {
	w.enterDir(".", true)
	dirs := slices.DeleteFunc(w.listPaths("."),
		func(dir string) bool { return !slices.Contains([]string{"data", "names", "mapping", "listing"}, dir) })
	w.repeatRounds(20*time.Millisecond, func(round int) {
		path := filepath.Join(dirs[round%len(dirs)], neighbourFile)
		w.close(w.create(path))
		w.unlink(path)
	})
}
