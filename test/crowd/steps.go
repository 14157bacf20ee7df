package crowd

import (
	"os"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
)

// steps are what programs do, and how often. Each is a function of its own, here or in
// namesteps.go.
var steps = []struct {
	weight int
	do     func(*program)
}{
	{20, saveRandomFile},
	{6, createFile},
	{4, createUnnamed},
	{4, rewriteFile},
	{6, appendToFile},
	{10, writeAnywhere},
	{4, resizeFile},
	{4, storeThroughMapping},
	{3, checkHoles},
	{5, holdFileOpen},
	{4, closeOldestFile},
	{8, unlinkFiles},
	{4, linkFile},
	{6, moveFile},
	{4, exchangeNames},
	{2, createTakenName},
	{4, makeDir},
	{5, moveDir},
	{2, replaceDir},
	{3, removeDir},
	{3, makeSymlink},
	{3, changeMode},
	{3, setTime},
	{3, setAttr},
	{4, listRandomDir},
}

// saveByRename replaces a file as editors do: a new one is written and takes the name of the old
// one.
func (p *program) saveByRename(path string) {
	next := p.newPathIn(parentOf(path), file)
	f := p.createAndOpen(next, os.O_WRONLY)
	p.write(f, 0, p.randomSize())
	if p.rnd.IntN(4) == 0 {
		p.must(f.Sync(), "fsync %s", next)
	}
	p.closeUnlessHeld(f)
	if old := p.names[path]; old != nil && p.rnd.IntN(4) == 0 {
		backup := p.newPathIn(parentOf(path), file)
		p.must(os.Link(p.absolutePath(path), p.absolutePath(backup)), "link %s %s", path, backup)
		p.names.add(backup, old)
	}
	p.rename(next, path, 0)
	p.checkPath(path)
	p.checkPath(next)
}

func saveRandomFile(p *program) {
	path := formatName(p.Number, file, 0)
	if p.rnd.IntN(2) == 0 {
		path = p.pickPath(isFile)
	}
	p.saveByRename(path)
}

// randomSize returns the size of a write, mostly a small one.
func (p *program) randomSize() int {
	return wordSize * p.rnd.IntN(1<<(4+p.rnd.IntN(12)))
}

// createAndOpen makes a new file and opens it.
func (p *program) createAndOpen(path string, flags int) *held {
	f, err := os.OpenFile(p.absolutePath(path), flags|os.O_CREATE|os.O_EXCL, 0o644)
	p.must(err, "create %s", path)
	h := p.newFile(f)
	p.names.add(path, h.node)
	return h
}

func (p *program) newFile(f *os.File) *held {
	var st unix.Stat_t
	p.must(unix.Fstat(int(f.Fd()), &st), "fstat %s", f.Name())
	p.files++
	return &held{File: f, mount: p.mount, node: &node{kind: file, ino: st.Ino, mode: 0o644, number: p.files}}
}

// openRandomFile returns a file to change: one that is held open, also if it has no name any
// more, or one that it opens.
func (p *program) openRandomFile(flags int) *held {
	for _, h := range p.held {
		if h.mount == p.mount && !h.stale && p.rnd.IntN(4) == 0 {
			return h
		}
	}
	path := p.pickPath(isFile)
	f, err := os.OpenFile(p.absolutePath(path), flags, 0)
	p.must(err, "open %s", path)
	return &held{File: f, mount: p.mount, node: p.names[path]}
}

func (p *program) closeUnlessHeld(h *held) {
	if slices.Contains(p.held, h) {
		return
	}
	p.must(h.Close(), "close %s", h.Name())
}

// noteContentChanged notes that what others see of a file's content is old now.
func (p *program) noteContentChanged(h *held) {
	h.node.mtime, h.dirty = 0, true
	for _, other := range p.held {
		if other.node == h.node && other.mount != p.mount {
			other.stale = true
		}
	}
}

func (p *program) write(h *held, off, length int) {
	h.node.turn++
	data := encodeWords(p.Number, h.node.number, off, length, h.node.turn)
	_, err := h.WriteAt(data, int64(off))
	p.must(err, "write %s: %d bytes at %d", h.Name(), length, off)
	if length > 0 {
		h.node.write(off, data)
	}
	p.noteContentChanged(h)
}

func createFile(p *program) {
	h := p.createAndOpen(p.newPath(file), os.O_RDWR)
	p.write(h, 0, p.randomSize())
	p.closeUnlessHeld(h)
}

// createUnnamed makes a file that gets its name once it is whole.
func createUnnamed(p *program) {
	path := p.newPath(file)
	fd, err := unix.Open(p.absolutePath(parentOf(path)), unix.O_TMPFILE|unix.O_RDWR|unix.O_CLOEXEC, 0o644)
	p.must(err, "open a file without a name for %s", path)
	h := p.newFile(os.NewFile(uintptr(fd), path))
	p.write(h, 0, p.randomSize())
	p.checkPath(path)
	from := "/proc/self/fd/" + strconv.Itoa(fd)
	p.must(retryOnEINTR(func() error {
		return unix.Linkat(unix.AT_FDCWD, from, unix.AT_FDCWD, p.absolutePath(path), unix.AT_SYMLINK_FOLLOW)
	}), "name it %s", path)
	p.names.add(path, h.node)
	p.closeUnlessHeld(h)
	p.checkPath(path)
}

// rewriteFile empties a file and writes it anew.
func rewriteFile(p *program) {
	path := p.pickPath(isFile)
	f, err := os.OpenFile(p.absolutePath(path), os.O_WRONLY|os.O_TRUNC, 0)
	p.must(err, "open and empty %s", path)
	h := &held{File: f, mount: p.mount, node: p.names[path]}
	h.node.truncate(0)
	p.noteContentChanged(h)
	p.write(h, 0, p.randomSize())
	p.closeUnlessHeld(h)
	p.checkPath(path)
}

func appendToFile(p *program) {
	path := p.pickPath(isFile)
	f, err := os.OpenFile(p.absolutePath(path), os.O_WRONLY|os.O_APPEND, 0)
	p.must(err, "open %s to append", path)
	h := &held{File: f, mount: p.mount, node: p.names[path]}
	for range 1 + p.rnd.IntN(3) {
		h.node.turn++
		data := encodeWords(p.Number, h.node.number, len(h.node.data), p.randomSize(), h.node.turn)
		_, err := f.Write(data)
		p.must(err, "append %d bytes to %s", len(data), path)
		h.node.write(len(h.node.data), data)
	}
	p.noteContentChanged(h)
	p.closeUnlessHeld(h)
	p.checkPath(path)
}

// writeAnywhere writes anywhere, also behind the end.
func writeAnywhere(p *program) {
	h := p.openRandomFile(os.O_RDWR)
	most := len(h.node.data)/wordSize + 1
	if p.rnd.IntN(4) == 0 {
		most += 1 << p.rnd.IntN(15)
	}
	p.write(h, wordSize*p.rnd.IntN(most), p.randomSize())
	p.closeUnlessHeld(h)
}

func resizeFile(p *program) {
	h := p.openRandomFile(os.O_RDWR)
	size := min(p.randomSize(), 2*len(h.node.data))
	p.must(h.Truncate(int64(size)), "truncate %s to %d bytes", h.Name(), size)
	h.node.truncate(size)
	p.noteContentChanged(h)
	p.closeUnlessHeld(h)
}

// storeThroughMapping changes a file in memory.
func storeThroughMapping(p *program) {
	h := p.openRandomFile(os.O_RDWR)
	defer p.closeUnlessHeld(h)
	size := len(h.node.data)
	if size == 0 {
		return
	}
	mem, err := unix.Mmap(int(h.Fd()), 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	p.must(err, "map %s", h.Name())
	off := wordSize * p.rnd.IntN(size/wordSize)
	h.node.turn++
	data := encodeWords(p.Number, h.node.number, off, min(p.randomSize(), size-off), h.node.turn)
	copy(mem[off:], data)
	p.must(unix.Munmap(mem), "store %d bytes at %d, and unmap it", len(data), off)
	h.node.write(off, data)
	p.noteContentChanged(h)
}

// checkHoles holds that there is nothing in what counts as a hole.
func checkHoles(p *program) {
	h := p.openRandomFile(os.O_RDWR)
	defer p.closeUnlessHeld(h)
	size := int64(len(h.node.data))
	for hole := int64(0); hole < size; {
		data, err := unix.Seek(int(h.Fd()), hole, unix.SEEK_DATA)
		if err == unix.ENXIO {
			data, err = size, nil
		}
		p.must(err, "%s: data behind %d is at %d", h.Name(), hole, data)
		if data < hole || data > size || describeDifference(h.node.data[hole:data], make([]byte, data-hole)) != "" {
			p.fail("there is something in the hole from %d to %d of %d", hole, data, size)
		}
		if data == size {
			return
		}
		hole, err = unix.Seek(int(h.Fd()), data, unix.SEEK_HOLE)
		if p.must(err, "%s: a hole behind %d is at %d", h.Name(), data, hole); hole <= data || hole > size {
			p.fail("no hole can be there; the file has %d bytes", size)
		}
	}
}

// holdFileOpen opens a file and keeps it open, and maybe in memory.
func holdFileOpen(p *program) {
	if len(p.held) >= mostHeld {
		closeOldestFile(p)
	}
	path := p.pickPath(isFile)
	f, err := os.OpenFile(p.absolutePath(path), os.O_RDWR, 0)
	p.must(err, "open %s, to hold it", path)
	h := &held{File: f, mount: p.mount, node: p.names[path]}
	if size := len(h.node.data); size > 0 && p.rnd.IntN(2) == 0 {
		h.mem, err = unix.Mmap(int(f.Fd()), 0, size, unix.PROT_READ, unix.MAP_SHARED)
		p.must(err, "map %s", path)
	}
	p.held = append(p.held, h)
}

// closeOldestFile closes the file that was held open for longest.
func closeOldestFile(p *program) {
	if len(p.held) == 0 {
		return
	}
	h := p.held[0]
	p.checkHeldFile(h)
	if h.mem != nil {
		p.must(unix.Munmap(h.mem), "unmap %s", h.Name())
	}
	p.held = p.held[1:]
	p.closeUnlessHeld(h)
}

func changeMode(p *program) {
	path := p.pickPath(func(_ string, n *node) bool { return n.kind != symlink })
	mode := 0o600 | p.rnd.Uint32N(0o200)
	if p.names[path].kind == dir {
		mode |= 0o700
	}
	p.must(retryOnEINTR(func() error { return unix.Chmod(p.absolutePath(path), mode) }), "chmod %o %s", mode, path)
	p.names[path].mode = mode
	p.checkPath(path)
}

// setTime sets a time, which stays until the next change.
func setTime(p *program) {
	path := p.pickPath(isFile)
	when := time.Unix(p.rnd.Int64N(2e9), p.rnd.Int64N(1e9))
	p.must(os.Chtimes(p.absolutePath(path), when, when), "set the times of %s to %v", path, when)
	p.names[path].mtime = when.UnixNano()
	p.checkPath(path)
}

func setAttr(p *program) {
	path := p.pickPath(func(_ string, n *node) bool { return n.kind != symlink })
	n, key := p.names[path], "user."+string(rune('a'+p.rnd.IntN(3)))
	if _, there := n.attrs[key]; there && p.rnd.IntN(2) == 0 {
		p.must(retryOnEINTR(func() error { return unix.Removexattr(p.absolutePath(path), key) }), "removexattr %s %s", path, key)
		delete(n.attrs, key)
	} else {
		value := strconv.Itoa(p.rnd.Int())
		p.must(retryOnEINTR(func() error { return unix.Setxattr(p.absolutePath(path), key, []byte(value), 0) }), "setxattr %s %s %s",
			path, key, value)
		if n.attrs == nil {
			n.attrs = map[string]string{}
		}
		n.attrs[key] = value
	}
	p.checkPath(path)
}
