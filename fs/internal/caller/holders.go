package caller

import (
	"os"
	"slices"
	"strconv"

	"golang.org/x/sys/unix"

	"lcfs/pkg/lcfs"
)

// maxAncestors bounds the walk to the first process, whose steps may race with a reuse of pids.
const maxAncestors = 256

// Files is a set of files on one device.
type Files struct {
	Dev      string
	Contains func(lcfs.Ino) bool
}

// Lineage is what /proc shows of a program and its ancestors.
type Lineage struct {
	HasOpen  bool     // one of them has one of the files open
	IsHidden bool     // /proc hides the descriptors of the program itself
	Hidden   []uint32 // the processes whose descriptors /proc hides, as far as they have a number
}

// InspectLineage finds out whether the program of a thread, or an ancestor, has one of some files
// open. It takes time for each descriptor of these programs.
func InspectLineage(thread uint32, files Files) Lineage {
	found := Lineage{IsHidden: thread == 0}
	pid := int(thread)
	for steps := 0; pid > 0 && steps < maxAncestors; steps++ {
		open, err := files.listOpen(pid)
		if len(open) > 0 {
			return Lineage{HasOpen: true}
		}
		if err != nil {
			found.IsHidden = found.IsHidden || steps == 0
			found.Hidden = append(found.Hidden, uint32(ProgramOf(uint32(pid)).PID))
		}
		pid = parentOf(pid)
	}
	return found
}

// FindHolders returns the programs that have some of the files open, each with these files. It
// omits a program whose parent is one of them, and takes time for each descriptor of the machine.
func FindHolders(files Files) map[Program][]lcfs.Ino {
	entries, _ := os.ReadDir("/proc")
	openBy := map[int][]lcfs.Ino{}
	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if err != nil {
			continue
		}
		if open, _ := files.listOpen(pid); len(open) > 0 {
			openBy[pid] = open
		}
	}
	holders := map[Program][]lcfs.Ino{}
	for pid, open := range openBy {
		inherited := openBy[parentOf(pid)]
		own := slices.DeleteFunc(slices.Clone(open), func(ino lcfs.Ino) bool { return slices.Contains(inherited, ino) })
		if p := ProgramOf(uint32(pid)); len(own) > 0 && p.PID != 0 {
			holders[p] = own
		}
	}
	return holders
}

// listOpen returns the files that a process or a thread has open. It fails if /proc hides them.
func (f Files) listOpen(pid int) (open []lcfs.Ino, err error) {
	dir, err := os.Open("/proc/" + strconv.Itoa(pid) + "/fd")
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	names, err := dir.Readdirnames(-1)
	for _, name := range names {
		var st unix.Statx_t
		failed := unix.Statx(int(dir.Fd()), name, unix.AT_STATX_DONT_SYNC, unix.STATX_INO, &st)
		if failed == nil && DeviceOf(&st) == f.Dev && f.Contains(lcfs.Ino(st.Ino)) {
			open = append(open, lcfs.Ino(st.Ino))
		}
		if failed == unix.EACCES && isLinkHidden(dir, name) {
			return open, failed
		}
	}
	return open, err
}

// isLinkHidden tells why a descriptor has no attributes. Root may list the descriptors of a program
// that it may not trace. But another user's FUSE mount refuses root, too.
func isLinkHidden(dir *os.File, name string) bool {
	_, err := unix.Readlinkat(int(dir.Fd()), name, make([]byte, 1))
	return err == unix.EACCES
}

// parentOf returns the parent of a process or a thread, or 0.
func parentOf(pid int) int {
	parent, _ := strconv.Atoi(statField(pid, 4))
	return parent
}
