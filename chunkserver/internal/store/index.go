package store

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"lcfs/pkg/lcfs"
)

const (
	indexPace  = 15 * time.Second       // between the updates of two folders' indexes
	indexEntry = 8 + 8 + leavesHeadSize // of a whole replica; that of a shard is longer
	indexID    = 8 + 8 + 56 + 16        // offset of the chunk's id in an entry
	maxIndex   = 64 << 20
	// how long after a change the next change is sure to give the file another ctime; the clocks of
	// filesystems are coarse
	quiet = 2 * time.Second
)

// index caches the heads of the .leaves and .shardleaves files in a folder, so that a start need
// not read each file.
// An entry is used only if its file still has the same inode number and ctime, which no program can
// set. In every other case the file itself is read. Replicas that are being written are never
// indexed.
type index struct {
	d       *disk
	n       uint8
	dir     *os.File             // the folder
	before  time.Time            // a file changed later is not indexed: it could change again with the same ctime
	old     []byte               // the entries of the index file
	at      map[lcfs.ChunkID]int // offsets in old
	entries []byte               // the current entries
	changed bool
	read    int // .leaves files that had to be read
}

func (d *disk) indexFile(n uint8) string { return d.path("index", fmt.Sprintf("%02x", n)) }

// openIndex opens a folder and its index. An unreadable index counts as empty.
func (d *disk) openIndex(n uint8, before time.Time) (*index, error) {
	dir, err := os.Open(d.folderPath(n))
	if err != nil {
		return nil, err
	}
	x := &index{d: d, n: n, dir: dir, before: before}
	if f, err := os.Open(d.indexFile(n)); err == nil {
		x.old, _ = io.ReadAll(io.LimitReader(f, maxIndex))
		f.Close()
	}
	x.at = make(map[lcfs.ChunkID]int, len(x.old)/indexEntry)
	for i := 0; i+indexEntry <= len(x.old); i += len(x.entryAt(i)) {
		x.at[lcfs.ChunkID(binary.BigEndian.Uint64(x.old[i+indexID:]))] = i
	}
	return x, nil
}

// entryAt returns the entry of the index file at an offset. The file may end within it.
func (x *index) entryAt(i int) []byte { return x.old[i:min(i+16+headSize(x.old[i+16:]), len(x.old))] }

// stat returns the attributes of a file in the folder, without resolving the folder's path again.
func (x *index) stat(id lcfs.ChunkID, ext string) (st unix.Stat_t, err error) {
	for err = unix.EINTR; err == unix.EINTR; {
		err = unix.Fstatat(int(x.dir.Fd()), id.String()+ext, &st, 0)
	}
	return st, err
}

// inodeAndCtime returns a file's inode number and ctime, which no program can give to another file.
func inodeAndCtime(st *unix.Stat_t) (s [16]byte) {
	binary.BigEndian.PutUint64(s[:], st.Ino)
	binary.BigEndian.PutUint64(s[8:], uint64(st.Ctim.Nano()))
	return s
}

// readLeavesHead returns the fixed part of a .leaves or .shardleaves file and its modification
// time. Kinds Corrupt, VersionMismatch and those of the operating system.
func (x *index) readLeavesHead(id lcfs.ChunkID, ext string) (h leavesHead, checked time.Time, err error) {
	st, err := x.stat(id, ext)
	if err != nil {
		return h, checked, err
	}
	checked = time.Unix(st.Mtim.Unix())
	if i, ok := x.at[id]; ok && [16]byte(x.old[i:]) == inodeAndCtime(&st) {
		if h, err = parseLeavesHead(x.entryAt(i)[16:]); err == nil {
			x.entries = append(x.entries, x.entryAt(i)...)
			return h, checked, nil
		}
	}
	x.read++
	f, err := os.Open(x.d.filePath(id, ext))
	if err != nil {
		return h, checked, err
	}
	defer f.Close()
	if err := unix.Fstat(int(f.Fd()), &st); err != nil { // the file may have been replaced by now
		return h, checked, err
	}
	b := make([]byte, 16+shardHeadSize)
	n, err := io.ReadAtLeast(f, b[16:], leavesHeadSize)
	if err != nil {
		return h, checked, err
	}
	b = b[:16+min(n, headSize(b[16:]))]
	if h, err = parseLeavesHead(b[16:]); err != nil {
		return h, checked, err
	}
	changed := time.Unix(st.Ctim.Unix())
	if h.State == Good && changed.Before(x.before) && changed.Nanosecond() != 0 {
		s := inodeAndCtime(&st)
		copy(b, s[:])
		x.entries, x.changed = append(x.entries, b...), true
	}
	return h, time.Unix(st.Mtim.Unix()), nil
}

// saveIfChanged writes the index if it has changed, unless the disk is full or has failed.
func (x *index) saveIfChanged(log *slog.Logger) {
	if !x.changed && len(x.entries) == len(x.old) || x.d.failed.Load() || x.d.isFull() {
		return
	}
	if err := x.write(); err != nil {
		log.Warn("cannot write the index of replicas: the next start takes longer", "disk", x.d.dir, "err", err)
	}
}

// write writes the index without a sync: after a power cut, an entry is either intact or invalid.
func (x *index) write() error {
	if err := os.Mkdir(x.d.path("index"), 0o700); err != nil && !errors.Is(err, os.ErrExist) {
		return err
	}
	temporary := x.d.path("tmp", fmt.Sprintf("index-%02x", x.n))
	err := os.WriteFile(temporary, x.entries, 0o600)
	if err == nil {
		err = os.Rename(temporary, x.d.indexFile(x.n))
	}
	if err != nil {
		os.Remove(temporary)
	}
	return err
}

// updateDiskIndex brings the index of a disk up to date, one folder after another, until Close.
func updateDiskIndex(s *Store, d *disk) {
	tick := s.cfg.Loops.NewTicker(indexPace)
	defer tick.Stop()
	for n := uint8(math.MaxUint8); ; { // the first round wraps to 0
		select {
		case <-tick.C:
		case <-s.stop:
			return
		}
		if s.cfg.Loops.IsResting() { // the index only speeds up the next start
			continue
		}
		n++
		if d.failed.Load() || d.checkIdentity() != nil {
			continue
		}
		// Ignore errors: a missing folder needs no index, and other checks find an unreadable one.
		if x, err := d.openIndex(n, time.Now().Add(-quiet)); err == nil {
			_ = x.indexAllFiles()
			x.saveIfChanged(s.cfg.Log)
			x.dir.Close()
		}
	}
}

// indexAllFiles indexes all .leaves and .shardleaves files in the folder.
func (x *index) indexAllFiles() error {
	files, err := x.dir.ReadDir(-1)
	for _, f := range files {
		if id, ext := parseName(f.Name()); (ext == leavesExt || ext == shardLeavesExt) && uint8(id) == x.n {
			_, _, _ = x.readLeavesHead(id, ext) // an unreadable file stays out of the index
		}
	}
	return err
}
