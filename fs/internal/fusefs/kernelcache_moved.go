package fusefs

import (
	"context"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"lcfs/fs/internal/caller"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wait"
)

// The kernel has a directory in one place only. If a lookup finds it under another parent, because
// another mount has moved it, the kernel moves its own entry. For that it only tries the locks of
// the old parent and of all renames (d_splice_alias). If another program holds one of them, or if
// the call is itself a rename between directories, the lookup fails with ESTALE. The kernel then
// repeats the system call once.
//
// The mount removes the obstacle before that second try. It cannot do so during the lookup, whose
// thread may hold the very locks. It would also harm the usual case in which the kernel succeeds:
// to drop an entry detaches the mounts below it. So the mount acts at the thread's next request,
// when the entry has moved or the call has let go of its locks.

// dirMove is a directory that a lookup has found under another parent.
type dirMove struct {
	ino   lcfs.Ino
	from  place // zero if unknown
	to    place
	start sync.Once
	done  chan struct{} // closed when dropMovedEntry has ended
}

// awaitMovedEntry runs before each request. If an earlier lookup of the thread has met a move, and
// this request may begin the second try, awaitMovedEntry waits for dropMovedEntry. The wait has a
// limit, because the thread may hold a lock after all.
func (fs *filesystem) awaitMovedEntry(r *request) {
	m := fs.places.moveOf(r.thread)
	switch {
	case m == nil:
		return
	case r.opcode != opLookup && r.opcode != opGetattr:
		if r.thread == 0 { // many threads share that number
			return
		}
		fs.places.forgetMove(m) // the call has got past its lookups
	case r.ino() == m.ino && fs.workingDirOf(r) != m.ino:
		fs.places.forgetMove(m) // the thread has reached the directory by its new name
	case r.ino() == m.from.dir && r.opcode == opLookup:
		return // the thread may hold the old parent's lock
	case r.opcode == opLookup && m.to == place{r.ino(), nameAfter[fuse.InHeader](r)} && caller.MayBeRenaming(r.thread):
		// the kernel had another object under the name, and asks again; only in a rename does the
		// thread hold the locks for which dropMovedEntry waits
		return
	case m.from.dir == 0 && !fs.places.mayGuessMove(time.Now()):
		fs.places.forgetMove(m)
	default:
		m.start.Do(func() {
			c := r.conn
			c.running.Go(func() { fs.dropMovedEntry(c, m) })
		})
		late, watch := wait.After(patience)
		defer watch.Stop()
		select {
		case <-m.done:
		case <-r.Done():
		case <-late:
		}
	}
	fs.places.forgetMoveOf(r.thread)
}

// dropMovedEntry makes the kernel drop a directory's old entry, if it is still there. The kernel
// then forgets the directory, unless a program uses it. In that case only a lookup that holds no
// lock can move the entry. Another process makes that lookup, for the reason that syncFiles gives.
func (fs *filesystem) dropMovedEntry(c *conn, m *dirMove) {
	defer close(m.done)
	if m.from.dir != 0 && !fs.places.isTaken(m.from) {
		c.dropEntry(m.from.dir, m.from.name)
	}
	fs.places.forgetMove(m)
	below, point := fs.places.pathOf(c.top, m.ino), fs.syncer.dir
	if !c.kernelHasInode(m.ino) || below == "" || deviceAt(point) != fs.files.handles.dev {
		return
	}
	ctx, cancel := wait.WithTimeout(context.Background(), patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, "/proc/self/exe")
	cmd.Args[0] = lookUpName
	cmd.Stdin = strings.NewReader(filepath.Join(point, below)) // all users can read arguments
	_ = cmd.Run()                                              // after a failure, the program may get ESTALE
}

// lookUpName is the name under which this program does nothing but look up the path on its
// standard input.
const lookUpName = "lcfs-look-up"

// init does the work of the process that dropMovedEntry starts. It tries until it is killed.
func init() {
	if len(os.Args) != 1 || os.Args[0] != lookUpName {
		return
	}
	path, _ := io.ReadAll(io.LimitReader(os.Stdin, unix.PathMax)) // after an error, the lookup fails
	for err := error(unix.ESTALE); err == unix.ESTALE || err == unix.EINTR; {
		err = unix.Lstat(string(path), &unix.Stat_t{})
	}
	os.Exit(0)
}
