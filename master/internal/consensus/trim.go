package consensus

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"time"

	"lcfs/pkg/disk"
	"lcfs/pkg/lcfs"
)

const (
	ballastName  = "ballast"
	ballastShare = 4         // of a segment
	sinkRoom     = 256 << 10 // for a snapshot's other files, and for rows that come after the rehearsal
	worthShare   = 4         // a snapshot must free one part in so many of the state, or of the free bytes
	trimPause    = 3 * time.Second
	trimShare    = 5 // snapshots for room take at most one part in so many of the time
)

// Trimmable is a Machine that shares its disk with the log. The node shortens the log of such a
// machine when that disk is short of room. The methods are safe for concurrent use.
type Trimmable interface {
	// Size returns the bytes of the state, as two parts.
	Size() (stored, unsaved int64)
	// IsFull reports whether the machine lacks room.
	IsFull() bool
	// SavedIndex returns the AppliedIndex that the machine would have after a crash.
	SavedIndex() uint64
	// Rehearse writes about as many bytes as a snapshot would have now.
	Rehearse(w io.Writer) error
}

// trimmer gives the room of the log back while the disk is short; see the package comment.
type trimmer struct {
	n       *Node
	machine Trimmable
	disk    disk.Room
	next    time.Time // no snapshot is tried before this time
}

// SegmentSize returns the size of a file of the log. The log needs two of them.
func (n *Node) SegmentSize() int64 { return n.cfg.SegmentSize }

func (t *trimmer) freeBytes() (free int64, known bool) {
	st := t.disk.Of(t.n.cfg.Dir)
	return disk.SpaceOf(st).Free, st.Blocks > 0
}

// isShort reports whether the disk could soon lack the room for a segment or a snapshot.
func (t *trimmer) isShort() bool {
	free, known := t.freeBytes()
	stored, _ := t.machine.Size()
	return known && free < 2*t.n.cfg.SegmentSize+stored
}

// runRound trims the log if the disk is short. It then gives the spare's room to a full state, or
// renews the ballast.
func (t *trimmer) runRound() error {
	if t.isShort() {
		if err := t.trimLog(); err != nil {
			return err
		}
	}
	log := t.n.log
	log.RetrySpare()
	switch sealed, full := log.SealedBytesFrom(0), t.machine.IsFull(); {
	case full && sealed >= t.n.cfg.SegmentSize && log.HasReserveLeft():
		return log.DropSpare() // the state must save its changes before the log can drop them
	case !full && sealed > 0:
		return t.growBallast()
	}
	return nil
}

func (t *trimmer) trimLog() error {
	if err := t.keepOnlyNewest(); err != nil || !t.isShort() {
		return err
	}
	newest, _, _ := t.n.snapshots.nthNewest(0)
	gain := t.n.log.SealedBytesFrom(newest)
	free, _ := t.freeBytes()
	stored, _ := t.machine.Size()
	if gain <= min(free, stored)/worthShare || time.Now().Before(t.next) {
		return nil
	}
	began := time.Now()
	defer func() { t.next = time.Now().Add(max(trimPause, (trimShare-1)*time.Since(began))) }()
	// The spare may go if the trimming will leave a segment to take its place.
	var spare int64
	if gain >= t.n.cfg.SegmentSize {
		spare = t.n.log.SpareBytes()
	}
	ballast := t.ballastBytes()
	rehearsal := &boundedWriter{left: free + ballast + spare - sinkRoom}
	if t.machine.Rehearse(stoppableWriter{rehearsal, t.n.ctx.Done()}) != nil {
		return nil // until a deletion has made the state smaller
	}
	if rehearsal.left < spare {
		if err := t.n.log.DropSpare(); err != nil {
			return err
		}
	}
	if ballast > 0 && rehearsal.left < ballast+spare {
		if err := os.Remove(t.ballastPath()); err != nil {
			return err
		}
	}
	if err := t.n.Snapshot(); err != nil {
		return err
	}
	return t.keepOnlyNewest()
}

// keepOnlyNewest removes the older snapshot, and the segments that neither a follower of the newest
// snapshot nor a restart needs. A restart that had to restore the state would need much room.
func (t *trimmer) keepOnlyNewest() error {
	list, err := t.n.snapshots.FileSnapshotStore.List()
	if err != nil || len(list) == 0 {
		return err
	}
	for _, older := range list[1:] {
		dir := filepath.Join(t.n.snapshots.dir, older.ID)
		// without meta.json, the rest counts as garbage after a crash
		err := os.Remove(filepath.Join(dir, "meta.json"))
		if err == nil {
			err = errors.Join(disk.SyncDir(dir), os.RemoveAll(dir))
		}
		if err != nil {
			return err
		}
	}
	return t.n.log.DropSegmentsBefore(t.machine.SavedIndex())
}

func (t *trimmer) ballastPath() string { return filepath.Join(t.n.cfg.Dir, ballastName) }

func (t *trimmer) ballastBytes() int64 {
	info, err := os.Stat(t.ballastPath())
	if err != nil {
		return 0
	}
	return info.Size()
}

// growBallast brings the ballast as near to its size as the disk allows.
func (t *trimmer) growBallast() error {
	free, _ := t.freeBytes()
	has := t.ballastBytes()
	size := min(t.n.cfg.SegmentSize/ballastShare, has+free-sinkRoom)
	if size <= has {
		return nil
	}
	f, err := disk.OS{}.OpenFile(t.ballastPath(), os.O_RDWR|os.O_CREATE, 0o600)
	if err == nil {
		err = errors.Join(f.Preallocate(size), f.Close())
	}
	if lcfs.KindOf(err) == lcfs.NoSpace {
		return nil
	}
	return err
}

// boundedWriter discards bytes, and fails beyond a number of them.
type boundedWriter struct{ left int64 }

func (w *boundedWriter) Write(p []byte) (int, error) {
	if w.left -= int64(len(p)); w.left < 0 {
		return 0, lcfs.NoSpace
	}
	return len(p), nil
}
