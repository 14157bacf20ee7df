package twin

import (
	"errors"
	"fmt"

	"golang.org/x/sys/unix"
)

// object describes what a descriptor or the working directory holds on the local side.
type object struct {
	kind  uint32 // such as S_IFDIR; 0 if the slot is empty
	ino   uint64
	flags int // of open
}

func (o object) isOpenFile() bool { return o.kind == unix.S_IFREG && o.flags&unix.O_PATH == 0 }

// statLocal returns the attributes of a target on the local side.
func (t *twin) statLocal(x target) (st unix.Stat_t) {
	t.must(t.local.runAsUser(0, func(s *side) (any, error) {
		dir, path, flags := s.dirPathAndFlags(x)
		return nil, unix.Fstatat(dir, path, &st, flags)
	}).err)
	return st
}

func (t *twin) isDirectory(x target) bool {
	return t.local.runAsUser(0, func(s *side) (any, error) {
		dir, path := s.dirAndPath(x)
		return nil, unix.Faccessat(dir, path+"/.", unix.F_OK, 0)
	}).err == nil
}

func (t *twin) describeLocal(x target, flags int) object {
	st := t.statLocal(x)
	return object{kind: st.Mode & unix.S_IFMT, ino: st.Ino, flags: flags}
}

func descriptorTarget(slot int) target { return target{way: byDescriptor, slot: slot} }

var workingDirectory = target{way: byCwd, name: "."}

// openIntoSlot opens a descriptor in place of the one in a slot. The old one stays open during the
// call.
func (t *twin) openIntoSlot(slot int, what string, flags int, open func(*side) (int, error)) {
	opened := map[*side]int{}
	if !t.compareErrors(fmt.Sprintf("fd%d = %s, flags %#o", slot, what, flags), func(s *side) (err error) {
		opened[s], err = open(s)
		return err
	}) {
		return
	}
	t.releaseSlot(slot)
	t.local.fds[slot], t.mount.fds[slot] = opened[t.local], opened[t.mount]
	t.held[slot] = t.describeLocal(descriptorTarget(slot), flags)
	if flags&unix.O_CREAT != 0 {
		t.readTree()
	}
}

func (t *twin) openTarget(slot int, x target, flags int) {
	mode := pickOne[uint32](t, 0o666, 0o777, 0o600)
	flags |= unix.O_NONBLOCK // for FIFOs
	t.openIntoSlot(slot, fmt.Sprintf("open %v %o", x, mode), flags, func(s *side) (int, error) {
		dir, path := s.dirAndPath(x)
		return unix.Openat(dir, path, flags, mode)
	})
}

func (t *twin) chooseFlags() int {
	return pickOne(t, unix.O_RDWR, unix.O_RDWR, unix.O_RDWR, unix.O_WRONLY) |
		pickOne(t, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, unix.O_APPEND, unix.O_APPEND, unix.O_TRUNC, unix.O_TRUNC, unix.O_DSYNC)
}

func (t *twin) open() {
	x := t.chooseObject()
	flags := pickOne(t, t.chooseFlags(), t.chooseFlags(), t.chooseFlags(), unix.O_RDONLY, unix.O_RDONLY, unix.O_PATH)
	if x.name != "" && t.oneIn(2) { // otherwise it would be the link in /proc that is opened
		flags |= unix.O_NOFOLLOW
	}
	t.openTarget(t.IntN(slots), x, flags)
}

func (t *twin) create() {
	t.openTarget(t.IntN(slots), t.chooseName(len(t.tree) >= maxEntries),
		unix.O_CREAT|t.chooseFlags()|pickOne(t, 0, 0, unix.O_EXCL))
}

func (t *twin) createUnnamed() {
	x := workingDirectory
	if slot, ok := t.chooseSlot(unix.S_IFDIR); ok && t.oneIn(2) {
		x = target{way: byDirectory, slot: slot, name: "."}
	}
	t.openTarget(t.IntN(slots), t.refreshPermissions(x),
		unix.O_TMPFILE|t.chooseFlags()|pickOne(t, 0, 0, 0, unix.O_EXCL))
}

// keepOnlyPath closes a descriptor, and keeps its object through one with O_PATH.
func (t *twin) keepOnlyPath() {
	if slot, ok := t.chooseSlot(0); ok {
		t.openTarget(slot, descriptorTarget(slot), unix.O_PATH)
	}
}

func (t *twin) close() { t.releaseSlot(t.IntN(slots)) }

func (t *twin) releaseSlot(slot int) {
	if t.held[slot].kind == 0 {
		return
	}
	if len(t.pairs) > 1 && t.held[slot].isOpenFile() {
		t.unlock(slot) // another mount may see a lock for a second after close
	}
	t.compareErrors(fmt.Sprint("close fd", slot), func(s *side) error { return unix.Close(s.fds[slot]) })
	t.held[slot], t.local.fds[slot], t.mount.fds[slot] = object{}, -1, -1
}

func (t *twin) releaseAll() {
	for i := range t.mappings {
		t.unmap(i)
	}
	for slot := range slots {
		t.releaseSlot(slot)
	}
	t.leaveDirectory()
}

func (t *twin) changeDirectory() {
	x := t.chooseObject()
	// In another mount, ".." may lead to an earlier parent; see docs/reference/semantics.md.
	if len(t.pairs) == 1 && t.oneIn(3) && t.cwd.ino != t.statLocal(target{name: "."}).Ino {
		x = target{way: byCwd, name: ".."}
	}
	t.enterDirectory(x)
}

// leaveDirectory makes the twin's own directory the working directory.
func (t *twin) leaveDirectory() {
	t.becomeRoot()
	t.enterDirectory(target{name: "."})
}

func (t *twin) enterDirectory(x target) {
	if t.compareErrors(fmt.Sprint("chdir ", x), func(s *side) error {
		if x.way == byDescriptor {
			return unix.Fchdir(s.fds[x.slot])
		}
		return unix.Chdir(s.path(x))
	}) {
		t.cwd = t.describeLocal(workingDirectory, unix.O_PATH)
	}
}

// takeHandle gets a file handle, as an NFS server does. The handle keeps nothing in the kernel.
func (t *twin) takeHandle() {
	x := t.chooseName(true)
	t.compareErrors(fmt.Sprint("name_to_handle_at ", x), func(s *side) error {
		dir, path := s.dirAndPath(x)
		handle, _, err := unix.NameToHandleAt(dir, path, 0)
		if err == nil {
			s.handle = &handle
		}
		return err
	})
}

// openHandle opens the last handle if its object still has a name. For other objects, each
// filesystem decides how long their handles work.
func (t *twin) openHandle() {
	if t.local.handle == nil {
		return
	}
	t.becomeRoot()
	fd, err := t.local.openHandle(unix.O_PATH)
	if err != nil {
		return
	}
	var st unix.Stat_t
	t.must(errors.Join(unix.Fstat(fd, &st), unix.Close(fd)))
	if flags := pickOne(t, unix.O_PATH, unix.O_RDONLY, unix.O_RDWR) | unix.O_NONBLOCK; st.Nlink > 0 {
		t.openIntoSlot(t.IntN(slots), "open_by_handle_at", flags, func(s *side) (int, error) { return s.openHandle(flags) })
	}
}

func (s *side) openHandle(flags int) (int, error) {
	root, err := unix.Open(s.root, unix.O_DIRECTORY, 0)
	if err != nil {
		return 0, err
	}
	defer unix.Close(root)
	return unix.OpenByHandleAt(root, *s.handle, flags)
}
