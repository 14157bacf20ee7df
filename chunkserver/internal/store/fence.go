package store

import (
	"encoding/binary"
	"errors"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"lcfs/pkg/lcfs"
)

// Leader names a leader of the masters.
type Leader struct {
	Incarnation uint32
	Term        uint64
	Proof       [16]byte // proves this term to masters that do not know of it
}

// fence keeps past leaders from giving orders.
type fence struct {
	// mu is held while the file is written: a leader must be recorded before its order is obeyed.
	mu     sync.Mutex
	disk   *disk
	newest Leader // guarded by mu
	boot   uint64
}

func (f *fence) open(d *disk) error {
	b, err := os.ReadFile(d.path(fenceFile))
	if err == nil {
		f.newest, f.boot, err = parseFence(b)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return lcfs.E("open disk", lcfs.KindOf(err), err)
	}
	f.disk = d
	f.boot++
	return f.save(f.newest)
}

// RanAs reports whether the last store on these disks ran as this user and could read every file
// that it tried. Each start rewrites the fence file, so that file's owner is the last user.
func RanAs(disks []string, uid int) bool {
	for _, dir := range disks {
		if _, err := os.Lstat(filepath.Join(dir, foreignFile)); !errors.Is(err, fs.ErrNotExist) {
			return false
		}
	}
	var st unix.Stat_t
	return unix.Lstat(filepath.Join(disks[0], fenceFile), &st) == nil && int(st.Uid) == uid
}

func (f *fence) save(newest Leader) error {
	err := replaceFile(f.disk.path("tmp"), f.disk.dir, fenceFile, appendFence(nil, newest, f.boot), time.Time{})
	if err != nil {
		return lcfs.E("write fence", lcfs.KindOf(err), err)
	}
	f.newest = newest
	return nil
}

func (f *fence) accept(l Leader) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	switch n := f.newest; {
	case l.Incarnation > math.MaxUint16:
		return lcfs.Errorf("obey", lcfs.Invalid, "there is no incarnation %d", l.Incarnation)
	case l.Incarnation < n.Incarnation || l.Incarnation == n.Incarnation && l.Term < n.Term:
		return lcfs.Errorf("obey", lcfs.Fenced, "order of term %d, the newest is %d", l.Term, n.Term)
	case l == n:
		return nil
	}
	err := f.save(l)
	if err != nil && f.disk.describeProblem() != "" {
		// The replicas must stay readable, so keep the fence in memory until the next start.
		f.newest, err = l, nil
	}
	return err
}

// Boot returns the number of this start of the server. It is larger than that of every earlier
// start.
func (s *Store) Boot() uint64 { return s.fence.boot }

// AcceptLeader refuses the orders of past leaders (Kind Fenced) and remembers the newest leader.
func (s *Store) AcceptLeader(l Leader) error {
	err := s.fence.accept(l)
	if errors.Is(err, lcfs.Fenced) {
		return err
	}
	return s.noteWriteResult(s.fence.disk, err)
}

// NewestLeader returns the newest leader that AcceptLeader has accepted.
func (s *Store) NewestLeader() Leader {
	s.fence.mu.Lock()
	defer s.fence.mu.Unlock()
	return s.fence.newest
}

const fenceMagic = "LCFSFNCE"

func appendFence(b []byte, l Leader, boot uint64) []byte {
	b = append(b, fenceMagic...)
	b = binary.BigEndian.AppendUint32(b, 1) // version
	b = binary.BigEndian.AppendUint16(b, 0) // group of masters
	b = binary.BigEndian.AppendUint16(b, uint16(l.Incarnation))
	b = binary.BigEndian.AppendUint64(b, l.Term)
	b = binary.BigEndian.AppendUint64(b, boot)
	return append(b, l.Proof[:]...)
}

// parseFence parses the fence file, including the older form without a proof.
func parseFence(b []byte) (l Leader, boot uint64, err error) {
	if len(b) != 32 && len(b) != 48 || string(b[:8]) != fenceMagic {
		return l, 0, lcfs.Errorf("read fence", lcfs.Corrupt, "%d bytes are no fence", len(b))
	}
	if v := binary.BigEndian.Uint32(b[8:]); v != 1 {
		return l, 0, lcfs.Errorf("read fence", lcfs.VersionMismatch, "format %d, this lcfs knows 1", v)
	}
	if group := binary.BigEndian.Uint16(b[12:]); group != 0 {
		return l, 0, lcfs.Errorf("read fence", lcfs.VersionMismatch, "it is of the masters' group %d, this lcfs knows one",
			group)
	}
	l.Incarnation, l.Term = uint32(binary.BigEndian.Uint16(b[14:])), binary.BigEndian.Uint64(b[16:])
	copy(l.Proof[:], b[32:])
	return l, binary.BigEndian.Uint64(b[24:]), nil
}
