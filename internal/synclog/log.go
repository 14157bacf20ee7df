package synclog

import (
	"cmp"
	"errors"
	"log/slog"
	"sync"
	"time"

	"lcfs/pkg/disk"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wait"
)

const (
	maxEntries = 512 << 10 // bytes of the entries of one record
	// Add leaves this much of the ring free: for the record that collects entries, for the gap at
	// the ring's end, and for the records of checkpoints.
	spareBytes = 4 * maxEntries
)

var errNotWritten = errors.New("an earlier write has failed")

// Log is the sync log of one data directory. It is safe for concurrent use. The methods for the
// master (hold.go) also work on a nil Log.
type Log struct {
	cfg      Config
	wake     chan struct{}   // Run may have work
	requests chan chan error // of Hold, for a checkpoint

	mu     sync.Mutex
	idle   sync.Cond // signals that isBusy has ended
	isBusy bool      // a goroutine uses the disk, the sealer and the buffers below

	isMarked bool
	file     disk.File // nil: the log takes no entries
	isWanted bool      // an fsync has found no file

	floor   uint64 // the oldest record that counts
	written uint64 // the records below it are durable, or have ended
	next    uint64 // the record that collects entries
	// The records from floor on lie between tail and head. These count bytes, and never wrap.
	tail, head int64
	since      time.Time // of the oldest record that counts, at the earliest

	entries, spare  []byte // of the record next, and of the one before
	sealed, sectors []byte // of the last record

	holds     int
	isClaimed bool
	session   lcfs.SessionID // of the owner
	seal      Sealer

	guard     func() bool
	guardedAt time.Time
	isAllowed bool // the guard's last answer
}

// Sealer appends the sealed entries of a record to dst. The Log calls it for one record at a time.
type Sealer func(dst []byte, number uint64, entries []byte) ([]byte, error)

// Open opens the log of a directory, and removes its file if no record counts.
func Open(cfg Config) (*Log, error) {
	if cfg.Log == nil {
		cfg.Log = slog.New(slog.DiscardHandler)
	}
	l := &Log{cfg: cfg, wake: make(chan struct{}, 1), requests: make(chan chan error), isMarked: cfg.IsMarked,
		floor: 1, written: 1, next: 1}
	l.idle.L = &l.mu
	if cfg.IsMarked {
		content, err := cfg.readRing()
		if err != nil {
			return nil, err
		}
		if len(content.records) > 0 || content.isDamaged {
			l.next = content.newest + 2 // a damaged file may have no number at all
			return l, nil
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	_ = l.removeFile() // on a full disk the mark stays, with an empty log
	return l, nil
}

// hasRecords reports whether records may count. The caller holds mu.
func (l *Log) hasRecords() bool { return l.floor < l.next || len(l.entries) > 0 }

// Add puts an entry into the next record, and returns the number of that record for Sync. It
// returns 0 if the log takes no such entry now. Add never waits for the disk.
func (l *Log) Add(entry []byte) (number uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.holds > 0 {
		return 0
	}
	if !l.hasRecords() || l.isFilling() {
		wait.Wake(l.wake)
	}
	if !l.hasRecords() {
		l.since = time.Now()
	}
	l.isWanted = l.file == nil
	hasRoom := l.head-l.tail < ringSize-spareBytes && len(l.entries)+len(entry) <= maxEntries
	if l.file == nil || !hasRoom {
		return 0
	}
	l.entries = append(l.entries, entry...)
	return l.next
}

// Sync returns when a record is durable. After an error the record may still count.
func (l *Log) Sync(number uint64) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	for l.isBusy && number >= l.written {
		l.idle.Wait()
	}
	if number < l.written {
		return nil
	}
	return l.writeRecord(l.floor)
}

// Position is a place between two records.
type Position struct {
	number uint64
	offset int64
	time   time.Time
}

// Follows reports whether p lies behind a record.
func (p Position) Follows(number uint64) bool { return number < p.number }

// Cut returns a Position behind all entries so far, and whether any record counts.
func (l *Log) Cut() (p Position, hasRecords bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.awaitIdle()
	if len(l.entries) > 0 {
		_ = l.writeRecord(l.floor) // Sync reports a failure, and Trim then removes the file
	}
	return Position{l.next, l.head, time.Now()}, l.hasRecords()
}

// Trim makes it durable that no record before p counts. The caller has committed their entries.
func (l *Log) Trim(p Position) (err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.awaitIdle()
	endsAll := p.number == l.next && len(l.entries) == 0
	switch {
	case endsAll && l.file == nil:
		err = l.removeFile()
	case endsAll:
		if err = l.writeRecord(p.number + 1); err == nil { // the empty record does not count either
			l.floor, l.tail = l.next, l.head
		} else if l.next == p.number+1 { // no entry has arrived meanwhile
			err = l.removeFile()
		}
	default:
		if err = l.writeRecord(p.number); err == nil {
			l.floor, l.tail = p.number, p.offset
		}
	}
	if err != nil {
		return lcfs.E("empty the sync log", lcfs.KindOf(err), err)
	}
	l.since = p.time
	return nil
}

func (l *Log) awaitIdle() {
	for l.isBusy {
		l.idle.Wait()
	}
}

// useDisk calls do without mu. The caller holds mu, and the log is not busy.
func (l *Log) useDisk(do func() error) error {
	l.isBusy = true
	l.mu.Unlock()
	err := do()
	l.mu.Lock()
	l.isBusy = false
	l.idle.Broadcast()
	return err
}

// writeRecord writes the collected entries, if any. The caller holds mu, and the log is not busy.
func (l *Log) writeRecord(floor uint64) error {
	if l.file == nil {
		return errNotWritten
	}
	number, entries, head := l.next, l.entries, l.head
	l.next, l.entries, l.spare = l.next+1, l.spare[:0], entries
	err := l.useDisk(func() (err error) {
		l.sealed = l.sealed[:0]
		if len(entries) > 0 {
			if l.sealed, err = l.seal(l.sealed, number, entries); err != nil {
				return err
			}
		}
		l.sectors = appendSectors(l.sectors[:0], floor, Record{number, l.sealed})
		if left := ringSize - head%ringSize; int64(len(l.sectors)) > left {
			head += left
		}
		if _, err := l.file.WriteAt(l.sectors, head%ringSize); err != nil {
			return err
		}
		return l.file.Sync()
	})
	if err != nil {
		l.cfg.Log.Warn("a write to the sync log has failed, so fsync makes commits", "err", err)
		l.closeFile()
		return err
	}
	l.written, l.head = number+1, head+int64(len(l.sectors))
	return nil
}

// closeFile makes the log take no more entries, and gives up those that are not written. The caller
// holds mu, and the log is not busy.
func (l *Log) closeFile() {
	if len(l.entries) > 0 {
		l.next, l.entries = l.next+1, l.entries[:0]
	}
	if l.file != nil {
		_ = l.file.Close() // each record was synced
		l.file = nil
	}
}

// removeFile ends all records. The caller holds mu, and the log is not busy.
func (l *Log) removeFile() error {
	l.closeFile()
	isMarked := l.isMarked
	err := l.useDisk(func() error {
		if isMarked {
			if err := l.cfg.Mark(false); err != nil {
				return err
			}
		}
		l.cfg.removeFiles()
		return nil
	})
	if err == nil {
		l.isMarked, l.floor, l.written = false, l.next, l.next
	}
	return err
}

// createFileIfWanted gives the log a file, if an fsync has missed one and no record counts.
func (l *Log) createFileIfWanted() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.awaitIdle()
	if !l.isWanted || l.file != nil || l.hasRecords() {
		return nil
	}
	l.isWanted = false
	if err := l.removeFile(); err != nil {
		return err
	}
	var file disk.File
	l.isMarked = true // also after a failure, when the mark is unknown
	err := l.useDisk(func() (err error) {
		if file, err = l.cfg.createFile(); err != nil {
			return err
		}
		return l.cfg.Mark(true)
	})
	l.file, l.tail, l.head = file, 0, 0
	if err != nil {
		return cmp.Or(l.removeFile(), err)
	}
	return nil
}
