package together

import (
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"lcfs/test/harness/line"
)

// useUpLocks takes all locks that one user may have in a project. The next worker and the next
// leader must learn of them all, and the user must still get locks in another project.
func (r *rig) useUpLocks() {
	open := func(mount, area string) *os.File {
		f, err := os.OpenFile(filepath.Join(mount, area, "locked"), os.O_RDWR, 0)
		r.Must(err)
		return f
	}
	lock := func(f *os.File, off int64) error {
		return unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_WRLCK, Start: off, Len: 1})
	}
	r.storeFile(areas[0]+"/locked", 1)
	r.storeFile(areas[1]+"/locked", 1)
	r.settle(func() { // the programs are the same user, and would get no locks
		greedy, other, remote := open(r.Mounts[0], areas[1]), open(r.Mounts[0], areas[0]), open(r.Mounts[1], areas[1])
		defer greedy.Close()
		defer other.Close()
		defer remote.Close()
		r.line.SetShape(line.Shape{}) // each lock may take a round trip
		defer r.line.SetShape(farShape)
		off := int64(0)
		for ; lock(greedy, off) == nil; off += 2 {
		}
		r.lcfs("mount", "--replace", r.Mounts[0])
		r.restartLeader()
		if more, last := lock(greedy, off), lock(remote, off-2); more != unix.ENOLCK || last != unix.EAGAIN {
			r.Fatalf("after %d locks, one more gives %v; the last one gives another mount %v", off/2, more, last)
		}
		r.Must(lock(other, 0))
		r.Must(unix.FcntlFlock(greedy.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_UNLCK}))
	})
}
