package store

import (
	"cmp"
	"errors"
	"io/fs"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/wait"
)

// verdict says what an error of the operating system means for a disk.
type verdict uint8

const (
	// no meaning by itself; if it repeats, the disk rests: see failureStreak
	unclear   verdict = iota
	transient         // this machine lacked a resource; a retry may work
	full              // the disk is full, which Usage reports anyway
	// for a read, the file is damaged at that place; for any other operation, the disk has failed
	spot
	sick // the disk has failed
)

// verdicts lists all errors that have a meaning for a disk, the worst first. No other code
// classifies them.
var verdicts = []struct {
	errno unix.Errno
	verdict
}{
	{unix.EUCLEAN, sick},   // ext4, xfs and others: the filesystem's metadata is corrupt
	{unix.EBADMSG, sick},   // the same, found by a checksum
	{unix.EROFS, sick},     // mounted read-only, perhaps by the kernel after an error
	{unix.ENODEV, sick},    // the device was removed
	{unix.ENXIO, sick},     // the same
	{unix.ENOMEDIUM, sick}, // the same, for a drive without a medium
	{unix.ESHUTDOWN, sick}, // the filesystem was shut down after an error
	{unix.ESTALE, sick},    // a network filesystem has lost its export
	{unix.ENOTCONN, sick},  // the process of a FUSE filesystem has ended
	{unix.ETIMEDOUT, sick}, // the device does not answer, and the kernel has given up
	{unix.ENOLINK, sick},   // the link to the device is down
	{unix.EREMOTEIO, sick}, // the device rejects the request
	{unix.ENOTDIR, sick},   // a file has replaced a folder
	{unix.EIO, spot},
	{unix.ENODATA, spot}, // direct reads of a bad sector
	{unix.EILSEQ, spot},  // the same, if the device has checksums
	{unix.ENOSPC, full},
	{unix.EMFILE, transient},
	{unix.ENFILE, transient},
	{unix.ENOMEM, transient},
	{unix.EAGAIN, transient},
	{unix.EINTR, transient},
}

func classifyDiskError(err error) verdict {
	for _, v := range verdicts {
		if errors.Is(err, v.errno) {
			return v.verdict
		}
	}
	return unclear
}

// isTransient reports whether an error only means that this machine lacked a resource, which says
// nothing about a disk.
func isTransient(err error) bool { return classifyDiskError(err) == transient }

// noteWriteResult updates a disk's health with the result of a write, and returns that result. It
// may fail the disk.
func (s *Store) noteWriteResult(d *disk, err error) error {
	switch v := classifyDiskError(err); {
	case err == nil:
	case v >= spot:
		s.failDisk(d, err)
	case v == full && d.isFull():
	default:
		s.countFailure(d, &d.writing, err)
		wait.Wake(d.checkNow)
	}
	return err
}

// noteReadError updates a disk's health with an error from reading a replica. Damaged bytes count
// against the disk only if such errors repeat. An I/O error outside the read itself, as in open,
// fails the disk at once.
func (s *Store) noteReadError(d *disk, err error) {
	var p *fs.PathError
	if v := classifyDiskError(err); v == sick || v == spot && errors.As(err, &p) && p.Op != "read" {
		s.failDisk(d, err)
	} else {
		s.countFailure(d, &d.reading, err)
	}
}

const (
	manyFailures  = 5 // in a row
	shortestPause = 10 * time.Second
	longestPause  = 10 * time.Minute
)

// failureStreak counts consecutive failures of a disk, whatever their cause. After manyFailures the
// disk rests: it gets no new replica that another disk can take. Then the disk is tried again, and
// rests twice as long if it fails again. A success ends the streak.
type failureStreak struct {
	mu       sync.Mutex
	failures int       // guarded by mu
	pauses   int       // guarded by mu
	until    time.Time // guarded by mu
	why      error     // the last failure; guarded by mu
}

func (s *Store) countFailure(d *disk, t *failureStreak, why error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	t.failures, t.why = t.failures+1, why
	if t.failures < manyFailures || now.Before(t.until) { // concurrent operations fail together
		return
	}
	rest := min(shortestPause<<min(t.pauses, 10), longestPause)
	t.pauses++
	t.until = now.Add(rest)
	s.cfg.Log.Error("disk fails again and again: it gets nothing new for a while", "disk", d.dir, "pause", rest, "err",
		why)
}

func (t *failureStreak) reset() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.failures, t.pauses, t.until, t.why = 0, 0, time.Time{}, nil
}

// failureWhileResting returns the last failure while the disk rests, and otherwise nil.
func (t *failureStreak) failureWhileResting() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if time.Now().Before(t.until) {
		return t.why
	}
	return nil
}

// Sick describes a disk that gets no new replicas.
type Sick struct {
	Dir     string
	Failed  bool // true: until it is repaired; false: it hangs or rests
	Missing bool // Failed, because the disk was not there at the start
	Why     string
}

// HasFailed reports whether an error in opening a disk shows that the disk has failed. ENOTDIR may
// only mean that the operator gave a wrong path.
func HasFailed(err error) bool {
	return classifyDiskError(err) >= spot && !errors.Is(err, unix.ENOTDIR)
}

// DescribeFailure describes a disk that has failed with err.
func DescribeFailure(dir string, err error) Sick {
	return Sick{Dir: dir, Failed: true, Why: describeCause(err)}
}

// describeProblem describes the disk's problem, or returns "".
func (d *disk) describeProblem() (why string) {
	if d.failed.Load() {
		return *d.why.Load()
	}
	if d.isHanging() {
		return errHangs.Error()
	}
	if err := cmp.Or(d.writing.failureWhileResting(), d.reading.failureWhileResting()); err != nil {
		return "it fails again and again: " + describeCause(err)
	}
	return ""
}

// describeCause returns the reason for an error, on one line and without file names.
func describeCause(err error) string {
	if errno, ok := errors.AsType[unix.Errno](err); ok {
		return errno.Error()
	}
	var e *lcfs.Error
	for errors.As(err, &e) && e.Err != nil {
		err = e.Err
	}
	return strings.ReplaceAll(err.Error(), "\n", ", ")
}
