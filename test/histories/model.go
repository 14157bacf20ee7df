package histories

import (
	"hash/maphash"
	"math/bits"
	"slices"
)

// The tree of a history has three directories: its root, number 0, and two more that start in the
// root as a and b. Each directory has room for the names a, b and c.
const (
	dirs   = 3
	perDir = 3
	slots  = dirs * perDir
)

// slot is a name in one of the directories.
type slot int8

func (s slot) dir() int { return int(s) / perDir }

func (s slot) name() string { return string(rune('a' + int(s)%perDir)) }

func (s slot) String() string { return [dirs]string{"", "A/", "B/"}[s.dir()] + s.name() }

// id is an inode number, or with made set that of the operation that made the inode, until
// somebody has seen its number.
type id uint64

const made id = 1 << 63

// state is the tree at one moment. It is never changed, only replaced.
type state struct {
	names  [slots]id
	dirs   [dirs]id
	inodes []inode // ascending by id; also those without a name, as somebody may hold them open
}

type inode struct {
	id    id
	isDir bool
	data  string // of a file, a byte for each that was written, 0 for holes
	had   uint16 // the slots in which it has ever stood, a bit for each
	owner int    // of the lock on it: its number and 1, 0 if nobody has it
}

// initialState is the tree with its directories and nothing else.
func initialState(dirs [dirs]id) state {
	s := state{dirs: dirs}
	for i := 1; i < len(dirs); i++ {
		at, _ := s.indexOf(dirs[i])
		s.inodes = slices.Insert(s.inodes, at, inode{id: dirs[i], isDir: true})
		s = s.setName(slot(i-1), dirs[i])
	}
	return s
}

// verb returns what an op does or has seen.
type verb uint8

const (
	saw     verb = iota // the name at stands for ino; 0: for nothing
	isFile              // the name at stands for some file
	isDir               // … directory
	isTaken             // … anything
	isFull              // … directory that is not empty
	// the directory of at or to has been removed, a directory there has stood
	// elsewhere, or what stood at is gone
	isStale
	isRaced  // like isStale, or anything stands at
	isLost   // the name at stands for nothing, or the directory of to has been removed
	isGone   // like isLost, or a file stood at, for which no name is left
	counted  // ino has n names and, unless that is -1, size bytes
	listed   // the directory of the name at has exactly these names
	create   // an empty file comes to be at, as ino
	ensure   // like create, or ino stands there already
	mkdir    // an empty directory comes to be at
	unlink   // a file loses the name at
	rmdir    // an empty directory goes
	rename   // what stands at goes to to, over what is there
	link     // the file at gets the name to too
	write    // byte number n of ino becomes value
	appended // value comes to stand behind the last byte of ino
	truncate // ino has n bytes from now on
	read     // byte number n of ino is value; -1: the file ends before it
	lock     // by locks ino
	unlock   // by gives the lock on ino back, if it has it; 0: all locks
	isLocked // another than by has locked ino
	sameTime // all parts were so at one moment
	never    // an answer that no tree explains
)

func (v verb) isChange() bool { return v >= create && v <= truncate || v == lock || v == unlock }

// op is one step of a history: what one system call has done or seen at one moment.
type op struct {
	verb   verb
	at, to slot
	ino    id
	n      int
	size   int
	value  int
	names  [perDir]id
	number id   // of this op
	by     int  // number of the client
	maybe  bool // nobody knows whether it took effect
	synced bool // what its mount did before is durable when it has returned
	meets  bool // of a rename: another one went the opposite way at the same time
	parts  []op // of sameTime
}

// step returns the states in which the tree can be after o, none if o cannot have happened. There
// is more than one where the kernel looked up a name before it told the filesystem; see doc.go.
func (s state) step(o op) []state {
	next := s.apply(o)
	if o.maybe {
		next = append(next, s)
	}
	return next
}

func (s state) apply(o op) []state {
	here := s.names[o.at]
	switch o.verb {
	case saw, isFile, isDir, isTaken, isFull, isStale, isRaced, isLost, isGone, counted, listed, read, isLocked,
		sameTime:
		return s.checkObservation(o)
	case ensure:
		if here != 0 {
			return s.checkObservation(op{verb: saw, at: o.at, ino: o.ino})
		}
		return s.addInode(o, false)
	case create:
		return s.addInode(o, false)
	case mkdir:
		return s.addInode(o, true)
	case unlink:
		if here != 0 && !s.inode(here).isDir {
			return []state{s.setName(o.at, 0)}
		}
	case rmdir:
		if here != 0 && s.inode(here).isDir && s.isEmptyDir(here) {
			return []state{s.setName(o.at, 0)}
		}
	case rename:
		return s.rename(o)
	case link:
		return s.link(o)
	case write, appended, truncate:
		return s.changeData(o)
	case lock:
		if i, ok := s.indexOf(o.ino); ok && (s.inodes[i].owner == 0 || s.inodes[i].owner == o.by+1) {
			return []state{s.setLockOwner(o.ino, o.by+1)}
		}
	case unlock:
		for _, n := range s.inodes {
			if n.owner == o.by+1 && (o.ino == 0 || o.ino == n.id) {
				s = s.setLockOwner(n.id, 0)
			}
		}
		return []state{s}
	}
	return nil
}

// setLockOwner notes who has the lock on an inode.
func (s state) setLockOwner(ino id, owner int) state {
	i, _ := s.indexOf(ino)
	s.inodes = slices.Clone(s.inodes)
	s.inodes[i].owner = owner
	return s
}

func (s state) inode(ino id) inode {
	if i, ok := s.indexOf(ino); ok {
		return s.inodes[i]
	}
	return inode{}
}

func (s state) indexOf(ino id) (int, bool) {
	return slices.BinarySearchFunc(s.inodes, ino, func(n inode, ino id) int {
		switch {
		case n.id < ino:
			return -1
		case n.id > ino:
			return 1
		}
		return 0
	})
}

// setName lets a name stand for an inode, 0 for none.
func (s state) setName(at slot, ino id) state {
	s.names[at] = ino
	if i, ok := s.indexOf(ino); ok && s.inodes[i].had&(1<<at) == 0 {
		s.inodes = slices.Clone(s.inodes)
		s.inodes[i].had |= 1 << at
	}
	return s
}

// addInode makes an inode at a free name.
func (s state) addInode(o op, isDir bool) []state {
	ino := o.ino
	if ino == 0 {
		ino = made | o.number
	}
	i, known := s.indexOf(ino)
	if s.names[o.at] != 0 || known || !s.dirExists(o.at.dir()) {
		return nil
	}
	s.inodes = slices.Insert(slices.Clone(s.inodes), i, inode{id: ino, isDir: isDir})
	return []state{s.setName(o.at, ino)}
}

// dirExists reports whether a directory has not been removed. All but the first stand in the first.
func (s state) dirExists(dir int) bool {
	return dir == 0 || slices.Contains(s.names[:perDir], s.dirs[dir])
}

// hasMovedDir reports whether a directory stands at a name that has also stood elsewhere. A kernel
// that knows it from there cannot always take it to its new place at once.
func (s state) hasMovedDir(at slot) bool {
	n := s.inode(s.names[at])
	return n.isDir && bits.OnesCount16(n.had) > 1
}

// hasReplacedInode reports whether an inode that has stood at a name has none any more.
func (s state) hasReplacedInode(at slot) bool {
	return slices.ContainsFunc(s.inodes, func(n inode) bool { return n.had&(1<<at) != 0 && s.linkCount(n.id) == 0 })
}

func (s state) isEmptyDir(ino id) bool {
	i := slices.Index(s.dirs[:], ino)
	return i < 0 || s.names[i*perDir] == 0 && s.names[i*perDir+1] == 0 && s.names[i*perDir+2] == 0
}

func (s state) linkCount(ino id) (n int) {
	for _, other := range s.names {
		if other == ino {
			n++
		}
	}
	return n
}

func (s state) rename(o op) (next []state) {
	from, over := s.names[o.at], s.names[o.to]
	if over != 0 && s.inode(over).had&(1<<o.at) != 0 {
		// the kernel saw one inode under both names, if not at the same moment, and did nothing
		next = append(next, s)
	} else if o.meets && from != 0 && s.inode(from).had&(1<<o.to) != 0 {
		next = append(next, s) // the same, where the new name was looked up first
	}
	if from == 0 || from == over || !s.dirExists(o.to.dir()) {
		return next
	}
	if over != 0 && (s.inode(from).isDir != s.inode(over).isDir || !s.isEmptyDir(over)) {
		return next
	}
	return append(next, s.setName(o.at, 0).setName(o.to, from))
}

func (s state) link(o op) (next []state) {
	if s.names[o.to] != 0 || !s.dirExists(o.to.dir()) {
		return nil
	}
	for _, n := range s.inodes {
		if !n.isDir && n.had&(1<<o.at) != 0 && s.linkCount(n.id) > 0 {
			// it need not stand there any more
			next = append(next, s.setName(o.to, n.id))
		}
	}
	return next
}

func (s state) changeData(o op) []state {
	i, ok := s.indexOf(o.ino)
	if !ok {
		return nil
	}
	data := []byte(s.inodes[i].data)
	switch o.verb {
	case truncate:
		data = append(data, make([]byte, max(0, o.n-len(data)))...)[:o.n]
	case appended:
		data = append(data, byte(o.value))
	default:
		data = append(data, make([]byte, max(0, o.n+1-len(data)))...)
		data[o.n] = byte(o.value)
	}
	s.inodes = slices.Clone(s.inodes)
	s.inodes[i].data = string(data)
	return []state{s}
}

// checkObservation checks what was seen. A number that is seen for the first time becomes that of
// its inode.
func (s state) checkObservation(o op) []state {
	here := s.names[o.at]
	n := s.inode(here)
	ok := false
	switch o.verb {
	case saw:
		return s.bindInodeNumber(o.at, o.ino)
	case isFile:
		ok = here != 0 && !n.isDir
	case isDir:
		ok = here != 0 && n.isDir
	case isTaken:
		ok = here != 0
	case isFull:
		ok = here != 0 && n.isDir && !s.isEmptyDir(here)
	case isRaced:
		ok = here != 0 || len(s.checkObservation(op{verb: isStale, at: o.at, to: o.to})) > 0
	case isStale:
		ok = !s.dirExists(o.at.dir()) || !s.dirExists(o.to.dir()) || s.hasMovedDir(o.at) || s.hasMovedDir(o.to) ||
			s.hasReplacedInode(o.at)
	case isLost:
		ok = here == 0 || !s.dirExists(o.to.dir())
	case isGone:
		ok = here == 0 || !s.dirExists(o.to.dir()) || s.hasReplacedInode(o.at)
	case counted:
		i, known := s.indexOf(o.ino)
		ok = known && s.linkCount(o.ino) == o.n && (o.size < 0 || len(s.inodes[i].data) == o.size)
	case read:
		i, known := s.indexOf(o.ino)
		if ok = known && o.value < 0 && len(s.inodes[i].data) <= o.n; !ok {
			ok = known && len(s.inodes[i].data) > o.n && int(s.inodes[i].data[o.n]) == o.value
		}
	case isLocked:
		owner := s.inode(o.ino).owner
		ok = owner != 0 && owner != o.by+1
	case listed:
		next := []state{s}
		for i := 0; i < perDir && len(next) > 0; i++ {
			next = next[0].bindInodeNumber(slot(o.at.dir()*perDir+i), o.names[i])
		}
		return next
	case sameTime:
		next := []state{s}
		for i := 0; i < len(o.parts) && len(next) > 0; i++ {
			next = next[0].checkObservation(o.parts[i])
		}
		return next
	}
	if ok {
		return []state{s}
	}
	return nil
}

func (s state) bindInodeNumber(at slot, ino id) []state {
	here := s.names[at]
	if here == ino {
		return []state{s}
	}
	j, known := s.indexOf(ino)
	if here&made == 0 || ino == 0 || known {
		return nil
	}
	i, _ := s.indexOf(here)
	n := s.inodes[i]
	n.id = ino
	// made ones stand behind all others
	s.inodes = slices.Insert(slices.Delete(slices.Clone(s.inodes), i, i+1), j, n)
	for k := range s.names {
		if s.names[k] == here {
			s.names[k] = ino
		}
	}
	return []state{s}
}

func equalStates(a, b any) bool {
	s, t := a.(state), b.(state)
	return s.names == t.names && slices.Equal(s.inodes, t.inodes)
}

var hashSeed = maphash.MakeSeed()

func hashState(a any) uint64 {
	s := a.(state)
	h := maphash.Comparable(hashSeed, s.names)
	for _, n := range s.inodes {
		h = bits.RotateLeft64(h, 1) ^ maphash.String(hashSeed, n.data)
	}
	return h
}
