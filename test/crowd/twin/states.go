package twin

import (
	"errors"
	"fmt"
	"path"
	"time"

	"golang.org/x/sys/unix"

	"lcfs/test/cluster"
)

// pause lets a mount send its batch. Now and then it lasts until the kernel's attributes have
// expired, and the masters have freed the removed inodes. No result may depend on the time.
func (t *twin) pause() {
	length := 30 * time.Millisecond
	if t.oneIn(20) {
		length = 2100 * time.Millisecond
	}
	t.recordCall(fmt.Sprint("pause ", length), "")
	time.Sleep(length)
}

// dropKernelCaches makes the kernel drop the clean pages of a file, or all names and inodes of the
// mount that no program holds. The kernel does the latter when a mount is configured again, even
// with no change.
func (t *twin) dropKernelCaches() {
	if slot, ok := t.chooseFile(); ok && t.oneIn(2) {
		t.compareErrors(fmt.Sprint("drop the pages of fd", slot), func(s *side) error {
			return unix.Fadvise(s.fds[slot], 0, 0, unix.FADV_DONTNEED)
		})
		return
	}
	t.recordCall("drop the kernel's names and inodes", "")
	fd, err := unix.Fspick(unix.AT_FDCWD, t.point, 0)
	if err == nil {
		err = errors.Join(unix.FsconfigReconfigure(fd), unix.Close(fd))
	}
	t.must(err)
}

func (t *twin) changeMount() { t.switchToMount(pickOne(t, t.pairs...)) }

// switchToMount continues in another mount. Descriptors and the working directory stay in the mount
// that the twin leaves. It does what docs/reference/semantics.md asks of programs that share files
// between mounts.
func (t *twin) switchToMount(next *pair) {
	if next == t.pair {
		return
	}
	t.becomeRoot()
	t.leaveMount()
	t.pair = next
	t.recordCall("go to "+t.point, "")
	t.enterMount()
}

// leaveMount syncs the written bytes. It ends the mappings and closes the FIFOs, as both exist
// within one mount.
func (t *twin) leaveMount() {
	for i, m := range t.mappings {
		if m.writable {
			t.syncMapping(i)
		}
		t.unmap(i)
	}
	for slot, o := range t.held {
		switch {
		case o.kind == unix.S_IFIFO && o.flags&unix.O_PATH == 0:
			t.releaseSlot(slot)
		case o.isOpenFile() && o.flags&unix.O_ACCMODE != unix.O_RDONLY:
			t.syncSlot(slot)
		}
	}
}

// enterMount takes a lock on each open file, after which the file must show the other mount's
// writes. It gives up the other objects that have lost their last name.
func (t *twin) enterMount() {
	for slot, o := range t.held {
		if o.isOpenFile() {
			lock := unix.Flock_t{Type: unix.F_WRLCK, Start: 100, Len: 1} // behind the bytes that lock uses
			if o.flags&unix.O_ACCMODE == unix.O_RDONLY {
				lock.Type = unix.F_RDLCK
			}
			t.lockRange(slot, unix.F_OFD_SETLK, lock)
			if t.oneIn(3) {
				t.seekTo(slot, 0, unix.SEEK_END)
			}
			lock.Type = unix.F_UNLCK
			t.lockRange(slot, unix.F_OFD_SETLK, lock)
		}
	}
	t.releaseRemoved()
}

// releaseRemoved lets go of the objects that have no name, except for open files, if another mount
// may have removed them. Before Linux 6.18, a mount does not keep all that it has removed itself,
// either. docs/reference/semantics.md lists both.
func (t *twin) releaseRemoved() {
	if len(t.pairs) == 1 && !cluster.LinuxBefore(6, 18) {
		return
	}
	t.becomeRoot()
	for slot, o := range t.held {
		if o.kind != 0 && !o.isOpenFile() && t.changeRemoved(descriptorTarget(slot)) {
			t.releaseSlot(slot)
		}
	}
	if t.changeRemoved(workingDirectory) {
		t.leaveDirectory()
	}
}

// refreshPermissions gives the kernel the present mode and owner of a target and of its directory,
// before a call of an ordinary user; see "Several mounts" in docs/reference/semantics.md. It
// returns the target.
func (t *twin) refreshPermissions(x target) target {
	if t.user != 0 {
		t.statIfChangedElsewhere(x)
	}
	return x
}

// statIfChangedElsewhere calls stat in the mount, if another mount may have changed a target or its
// directory.
func (t *twin) statIfChangedElsewhere(x target) {
	if len(t.pairs) > 1 {
		t.statInMount(x)
	}
}

// statInMount calls stat for a target and its directory.
func (t *twin) statInMount(x target) {
	above := x
	if x.name != "" {
		above.name = path.Dir(x.name)
	}
	t.mount.runAsUser(0, func(s *side) (any, error) {
		for _, x := range []target{above, above, x, x} { // the kernel may ignore the first answer
			dir, path, flags := s.dirPathAndFlags(x)
			_ = unix.Fstatat(dir, path, new(unix.Stat_t), flags) // the name need not exist
		}
		return nil, nil
	})
}

// changeRemoved reports whether an object has no name. If so, it gives the object the owner that it
// has. That may fail, but it must do no harm.
func (t *twin) changeRemoved(x target) bool {
	st := t.statLocal(x)
	if st.Nlink > 0 {
		return false
	}
	if st.Mode&(unix.S_ISUID|unix.S_ISGID) != 0 { // chown would clear them on one side only
		return true
	}
	t.compareErrors(fmt.Sprint("chown of the removed ", x), func(s *side) error {
		dir, path, flags := s.dirPathAndFlags(x)
		if err := unix.Fchownat(dir, path, int(st.Uid), int(st.Gid), flags); !isGone(err) {
			return err
		}
		return nil
	})
	return true
}
