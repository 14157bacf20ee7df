package treecopy

import (
	"context"
	"crypto/rand"
	"errors"
	"os"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// Draft is a file or directory that has a hidden name until it is complete. Beside it lies an empty
// lock file, the mark. The lock ends with the process, on any machine. If the process is killed,
// the next Draft for the same name finds the mark and removes the leftovers.
type Draft struct {
	Name string // the hidden name, under which the caller creates the draft
	as   string // the final name
	dir  *Dir
	lock *os.File
	mark string // name of the lock file
}

const (
	lockEvery = 100 * time.Millisecond
	sayAfter  = time.Second // the lock of a killed process may linger for a moment
)

// Draft begins a file or directory whose final name is as. If another process has a draft for the
// same name, Draft waits for that process, and calls waiting once. The error is unix.EEXIST if as
// exists.
func (d *Dir) Draft(ctx context.Context, as string, waiting func()) (*Draft, error) {
	n := &Draft{dir: d, as: as, mark: "." + truncateName(as) + markSuffix}
	if rest, err := d.stat(n.mark); err != nil || rest == nil {
		if err := n.refuseExistingName(); err != nil {
			return nil, err
		}
	}
	first, err := n.lockMark(ctx, waiting)
	if err != nil {
		return nil, err
	}
	if !first {
		err = n.removeLeftovers()
	}
	if err == nil {
		err = n.refuseExistingName()
	}
	if err != nil {
		n.unlockMark()
		return nil, err
	}
	n.Name = n.newName()
	return n, nil
}

const markSuffix = ".unfinished"

// DraftFor reports whether name is the mark of a draft, and returns the draft's final name.
func DraftFor(name string) (as string, ok bool) {
	as, marked := strings.CutSuffix(name, markSuffix)
	as, hidden := strings.CutPrefix(as, ".")
	return as, marked && hidden
}

func (n *Draft) newName() string { return n.mark + "-" + rand.Text() }

func (n *Draft) refuseExistingName() error {
	is, err := n.dir.stat(n.as)
	if err == nil && is != nil {
		err = n.dir.pathError("make", n.as, unix.EEXIST)
	}
	return err
}

// lockMark locks the mark. first is true if there was no mark, so no Draft for this name was
// interrupted.
func (n *Draft) lockMark(ctx context.Context, waiting func()) (first bool, err error) {
	for began := time.Now(); ctx.Err() == nil; time.Sleep(lockEvery) {
		first = true
		n.lock, err = n.dir.OpenFile(n.mark, unix.O_RDWR|unix.O_CREAT|unix.O_EXCL, 0o600)
		if errors.Is(err, unix.EEXIST) {
			first = false
			n.lock, err = n.dir.OpenFile(n.mark, unix.O_RDWR|unix.O_NONBLOCK, 0)
			if errors.Is(err, unix.ENOENT) {
				continue // its owner has just ended
			}
		}
		if err != nil {
			return false, err
		}
		err = unix.Flock(int(n.lock.Fd()), unix.LOCK_EX|unix.LOCK_NB)
		if err == nil && n.holdsMark() {
			return first, nil
		}
		n.lock.Close()
		if err != nil && !errors.Is(err, unix.EWOULDBLOCK) && !errors.Is(err, unix.EINTR) {
			return false, n.dir.pathError("lock", n.mark, err)
		}
		if waiting != nil && time.Since(began) > sayAfter {
			waiting()
			waiting = nil
		}
	}
	return false, ctx.Err()
}

// holdsMark reports whether the lock is on the file that has the mark's name now.
func (n *Draft) holdsMark() bool {
	var st unix.Stat_t
	is, err := n.dir.stat(n.mark)
	return err == nil && is != nil && unix.Fstat(int(n.lock.Fd()), &st) == nil && st.Ino == is.Ino
}

// removeLeftovers removes the leftovers of interrupted drafts.
func (n *Draft) removeLeftovers() error {
	names, err := n.dir.Names()
	for _, name := range names {
		if !strings.HasPrefix(name, n.mark+"-") || err != nil {
			continue
		}
		// A process on a machine that was cut off has lost its lock, but may live. Under another
		// name, it cannot publish its draft while the files vanish.
		doomed := n.newName()
		if err = unix.Renameat(n.dir.Fd(), name, n.dir.Fd(), doomed); err == nil {
			err = n.dir.Remove(doomed)
		} else if errors.Is(err, unix.ENOENT) {
			err = nil
		} else {
			err = n.dir.pathError("remove", name, err)
		}
	}
	return err
}

// unlockMark removes the mark, unless it is another process's by now, and releases the lock.
func (n *Draft) unlockMark() {
	if unix.Flock(int(n.lock.Fd()), unix.LOCK_EX|unix.LOCK_NB) == nil && n.holdsMark() {
		_ = unix.Unlinkat(n.dir.Fd(), n.mark, 0)
	}
	n.lock.Close()
}

// Publish gives the draft its final name. The error is unix.EEXIST if that name has been taken
// meanwhile. After any error the caller must call Discard.
func (n *Draft) Publish() error {
	dir := n.dir.Fd()
	err := unix.Renameat2(dir, n.Name, dir, n.as, unix.RENAME_NOREPLACE)
	if err == nil {
		n.unlockMark()
	}
	return n.dir.pathError("make", n.as, err)
}

// Discard removes the draft, complete or not.
func (n *Draft) Discard() error {
	err := n.dir.Remove(n.Name)
	if err == nil {
		n.unlockMark()
	} else {
		n.lock.Close() // keep the mark, so that the next Draft tries again
	}
	return err
}
