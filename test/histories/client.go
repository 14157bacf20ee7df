package histories

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// client is one program in one mount. It makes one system call after another and notes what each
// did or saw.
type client struct {
	*History
	sys    System
	number int
	writes bool // it reads and writes files; one client of each mount does, see doc.go
	mortal bool // its mount may lose what it has not synced
	dead   bool // its mount has gone
	rnd    *rand.Rand
	file   File // that it holds open, nil if none
	ino    id   // of that file
	end    bool // it was opened for appending
	locked bool
}

const (
	maxCells = 4 // bytes of a file
	toClose  = 4 // has useFile close it
)

// step makes one system call, or a write and what makes others see it.
func (c *client) step() {
	switch do := c.rnd.IntN(20); {
	case c.file != nil && do < 12:
		c.useFile(do)
	case c.file == nil && do < 5:
		c.open(c.randomSlot())
	case do < 8:
		c.stat(c.randomSlot())
	case do < 10:
		c.list(c.rnd.IntN(dirs))
	case do < 11:
		c.mkdir(c.randomSlot())
	case do < 12:
		c.rmdir(c.randomDirSlot())
	case do < 14:
		c.unlink(c.randomSlot())
	case do < 16:
		c.link(c.randomSlot(), c.randomSlot())
	default:
		c.rename()
	}
}

func (c *client) randomSlot() slot { return slot(c.rnd.IntN(slots)) }

// randomDirSlot draws a name of which a directory may be taken away. In the first directory only
// one client does that: a kernel marks the directory as removed that it last saw under the name,
// and would refuse to make anything in it ever after.
func (c *client) randomDirSlot() slot {
	at := c.randomSlot()
	if at.dir() == 0 && c.number > 0 {
		at += perDir
	}
	return at
}

// recordCall adds what a call that began at a moment has done or seen.
func (c *client) recordCall(began int64, text string, ops ...op) {
	c.add(event{client: c.number, began: began, ended: c.now(), text: text, ops: ops})
}

// reasons say for each error what must have been so at some moment of the call.
type reasons map[unix.Errno][]op

// recordError records an error. An error that no state of the tree explains becomes an op that
// never fits. The exception is a mount that may have lost changes. Then the ops in did may or may
// not have taken effect, at any time after the call's start.
func (c *client) recordError(began int64, err error, text string, at, to slot, why reasons, did ...op) {
	errno := err.(unix.Errno)
	text += " = " + unix.ErrnoName(errno)
	ops := why[errno]
	switch {
	case ops != nil:
	case c.mortal:
		c.dead = errno == unix.ENOTCONN
		c.add(event{client: c.number, began: began, ended: forever, text: text, ops: markUncertain(did)})
		return
	case errno == unix.EINTR: // without any effect
	case errno == unix.ESTALE:
		ops = []op{{verb: isStale, at: at, to: to}}
	default:
		ops = []op{{verb: never}}
	}
	c.recordCall(began, text, ops...)
}

// changeNames makes a call that changes names.
func (c *client) changeNames(text string, did op, call func() error, why reasons) {
	began := c.now()
	if err := call(); err == unix.EINTR {
		c.recordCall(began, text+" = EINTR") // without any effect
	} else if err != nil {
		c.recordError(began, err, text, did.at, did.to, why, did)
	} else {
		c.recordCall(began, text, did)
	}
}

func (c *client) open(at slot) {
	flags, how := unix.O_RDWR, "open"
	if c.rnd.IntN(2) == 0 {
		flags, how = flags|unix.O_CREAT, how+" CREAT"
		if c.rnd.IntN(2) == 0 {
			flags, how = flags|unix.O_EXCL, how+" EXCL"
		}
	}
	c.end = c.rnd.IntN(3) == 0
	if c.end {
		flags, how = flags|unix.O_APPEND, how+" APPEND"
	}
	empties := c.writes && !c.mortal && flags&unix.O_EXCL == 0 && c.rnd.IntN(4) == 0
	if empties {
		flags, how = flags|unix.O_TRUNC, how+" TRUNC"
	}
	began, text := c.now(), fmt.Sprint(how, " ", at)
	file, ino, err := c.sys.Open(at.dir(), at.name(), flags)
	if err != nil {
		why := reasons{unix.ENOENT: {{verb: saw, at: at}}, unix.EISDIR: {{verb: isDir, at: at}}}
		if flags&unix.O_CREAT != 0 {
			why[unix.ENOENT] = []op{{verb: isStale, at: at, to: at}}
			why[unix.ESTALE] = []op{{verb: isRaced, at: at, to: at}}
		}
		if flags&unix.O_EXCL != 0 {
			why = reasons{unix.ENOENT: why[unix.ENOENT], unix.EEXIST: {{verb: isTaken, at: at}}}
		}
		var did []op
		if flags&unix.O_CREAT != 0 && err != unix.EINTR {
			did = []op{{verb: create, at: at, number: c.newID()}}
		}
		c.recordError(began, err, text, at, at, why, did...)
		return
	}
	c.file, c.ino = file, id(ino)
	seen := []op{{verb: saw, at: at, ino: c.ino}}
	if flags&unix.O_EXCL != 0 {
		seen[0].verb = create
	} else if flags&unix.O_CREAT != 0 {
		seen[0].verb = ensure
	}
	if empties {
		seen = append(seen, op{verb: truncate, ino: c.ino})
	}
	c.recordCall(began, fmt.Sprint(text, " = ", c.ino), seen...)
}

// useFile reads, writes, locks or closes the open file.
func (c *client) useFile(do int) {
	began, cell, value := c.now(), c.rnd.IntN(maxCells), c.nextByte()
	var err error
	var text string
	did, why := op{ino: c.ino, n: cell, value: value}, reasons{}
	switch {
	case do < 3 && !c.locked:
		did, text = op{verb: lock, ino: c.ino, by: c.number}, "lock"
		why[unix.EAGAIN] = []op{{verb: isLocked, ino: c.ino, by: c.number}}
		err = c.file.Lock(unix.LOCK_EX | unix.LOCK_NB)
		c.locked = err == nil
	case do <= toClose || !c.writes:
		did, text = op{verb: unlock, ino: c.ino, by: c.number}, "close"
		err = c.close()
	case do < 7:
		p := []byte{0}
		var n int
		n, err = c.file.ReadAt(p, int64(cell))
		did.verb, did.value = read, -1
		if n == 1 {
			did.value = int(p[0])
		}
		text = fmt.Sprintf("read byte %d = %d", cell, did.value)
	case do < 8:
		did.verb, text = truncate, fmt.Sprint("truncate to ", cell)
		err = c.file.Truncate(int64(cell))
	default:
		did.verb, text = write, fmt.Sprint("write ", value, " to byte ", cell, ", fsync")
		if c.end {
			did.verb, text = appended, fmt.Sprint("append ", value, ", fsync")
		}
		if _, err = c.file.WriteAt([]byte{byte(value)}, int64(cell)); err == nil {
			err = c.publishWrites(&did, &text)
		}
	}
	text = fmt.Sprint("file ", c.ino, ": ", text)
	if err != nil {
		c.recordError(began, err, text, 0, 0, why, did)
		return
	}
	c.recordCall(began, text, did)
}

// publishWrites has others see what was written.
func (c *client) publishWrites(did *op, text *string) error {
	if did.synced = c.mortal || c.locked || c.rnd.IntN(2) == 0; did.synced {
		return c.file.Sync()
	}
	*text = strings.Replace(*text, "fsync", "close", 1)
	return c.close()
}

// close gives the lock back first: the kernel would do it a moment after the return.
func (c *client) close() (err error) {
	file, locked := c.file, c.locked
	c.file, c.locked = nil, false
	if locked {
		err = file.Lock(unix.LOCK_UN)
	}
	if e := file.Close(); err == nil {
		err = e
	}
	return err
}

func (c *client) stat(at slot) {
	began, text := c.now(), fmt.Sprint("stat ", at)
	st, err := c.sys.Stat(at.dir(), at.name())
	if err != nil {
		c.recordError(began, err, text, at, at, reasons{unix.ENOENT: {{verb: saw, at: at}}})
		return
	}
	seen := op{verb: saw, at: at, ino: id(st.Ino)}
	if st.Mode&unix.S_IFMT == unix.S_IFDIR {
		c.recordCall(began, fmt.Sprint(text, " = directory ", st.Ino), seen, op{verb: isDir, at: at})
		return
	}
	count := op{verb: counted, ino: id(st.Ino), n: int(st.Nlink), size: -1}
	text = fmt.Sprint(text, " = file ", st.Ino, ", ", st.Nlink, " names")
	if c.writes {
		count.size = int(st.Size)
		text += fmt.Sprint(", ", st.Size, " bytes")
	}
	c.recordCall(began, text, seen, count)
}

func (c *client) list(dir int) {
	seen := op{verb: listed, at: slot(dir * perDir)}
	began, text := c.now(), fmt.Sprint("list ", []string{"/", "A", "B"}[dir])
	found, err := c.sys.List(dir)
	if err != nil {
		c.recordError(began, err, text, seen.at, seen.at,
			reasons{unix.ENOENT: {{verb: isStale, at: seen.at, to: seen.at}}})
		return
	}
	var names []string
	for name, ino := range found {
		seen.names[name[0]-'a'] = id(ino)
		names = append(names, fmt.Sprint(name, "=", ino))
	}
	slices.Sort(names)
	c.recordCall(began, text+" = "+strings.Join(names, " "), seen)
}

func (c *client) mkdir(at slot) {
	c.changeNames(fmt.Sprint("mkdir ", at), op{verb: mkdir, at: at, to: at, number: c.newID()}, func() error {
		return c.sys.Mkdir(at.dir(), at.name())
	}, reasons{unix.EEXIST: {{verb: isTaken, at: at}}, unix.ENOENT: {{verb: isStale, at: at, to: at}}})
}

func (c *client) unlink(at slot) {
	c.changeNames(fmt.Sprint("unlink ", at), op{verb: unlink, at: at, to: at}, func() error {
		return c.sys.Unlink(at.dir(), at.name())
	}, reasons{unix.ENOENT: {{verb: saw, at: at}}, unix.EISDIR: {{verb: isDir, at: at}}})
}

func (c *client) rmdir(at slot) {
	c.changeNames(fmt.Sprint("rmdir ", at), op{verb: rmdir, at: at, to: at}, func() error {
		return c.sys.Rmdir(at.dir(), at.name())
	}, reasons{unix.ENOENT: {{verb: saw, at: at}}, unix.ENOTDIR: {{verb: isFile, at: at}},
		unix.ENOTEMPTY: {{verb: isFull, at: at}}})
}

// rename moves a name, but nothing that may be A or B into one of them.
func (c *client) rename() {
	at, to := c.randomDirSlot(), c.randomDirSlot()
	if at.dir() == 0 {
		to %= perDir
	}
	c.changeNames(fmt.Sprint("rename ", at, " to ", to), op{verb: rename, at: at, to: to}, func() error {
		return c.sys.Rename(at.dir(), at.name(), to.dir(), to.name())
	}, reasons{
		unix.ENOENT: {{verb: isLost, at: at, to: to}}, unix.ENOTEMPTY: {{verb: isFull, at: to}},
		unix.ENOTDIR: {{verb: isDir, at: at}, {verb: isFile, at: to}},
		unix.EISDIR:  {{verb: isFile, at: at}, {verb: isDir, at: to}},
	})
}

func (c *client) link(at, to slot) {
	c.changeNames(fmt.Sprint("link ", at, " to ", to), op{verb: link, at: at, to: to}, func() error {
		return c.sys.Link(at.dir(), at.name(), to.dir(), to.name())
	}, reasons{
		unix.ENOENT: {{verb: isGone, at: at, to: to}}, unix.EEXIST: {{verb: isTaken, at: to}},
		unix.EPERM: {{verb: isDir, at: at}},
	})
}

// readFinalState looks at everything once the others have finished.
func (c *client) readFinalState() {
	for dir := range dirs {
		c.list(dir)
	}
	for at := range slot(slots) {
		c.stat(at)
		began := c.now()
		file, ino, err := c.sys.Open(at.dir(), at.name(), unix.O_RDONLY)
		if err == unix.ENOENT || err == unix.EISDIR {
			continue // stat has said what there is
		}
		if err != nil {
			c.recordError(began, err, fmt.Sprint("open ", at), at, at, nil)
			continue
		}
		p := make([]byte, 64)
		n, err := file.ReadAt(p, 0)
		_ = file.Close() // read only
		if err == unix.EISDIR {
			continue
		}
		text := fmt.Sprint("read ", at, " = ", p[:max(n, 0)])
		if err != nil {
			c.recordError(began, err, text, at, at, nil)
			continue
		}
		seen := []op{{verb: saw, at: at, ino: id(ino)}, {verb: read, ino: id(ino), n: n, value: -1}}
		for i, b := range p[:n] {
			seen = append(seen, op{verb: read, ino: id(ino), n: i, value: int(b)})
		}
		c.recordCall(began, text, seen...)
	}
}
