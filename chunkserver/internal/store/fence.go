package store

import (
	"cmp"
	"encoding/binary"
	"errors"
	"io/fs"
	"math"
	"math/rand/v2"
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

// isBefore reports whether l has led before other.
func (l Leader) isBefore(other Leader) bool {
	return cmp.Or(cmp.Compare(l.Incarnation, other.Incarnation), cmp.Compare(l.Term, other.Term)) < 0
}

// bootsPerSecond spreads the numbers of the starts in one second, so that two are hardly equal.
const bootsPerSecond = 1 << 20

// fence keeps past leaders from giving orders.
type fence struct {
	// mu is held while the file is written: a leader must be recorded before its order is obeyed.
	mu     sync.Mutex
	newest Leader // guarded by mu
	boot   uint64
}

// openFence takes the newest leader that any disk has recorded, and numbers this start. A damaged
// file counts only if no disk has a whole one.
func (s *Store) openFence() error {
	contents, damage := s.readNotes(fenceFile)
	var leaders []Leader
	lastBoot := uint64(max(time.Now().Unix(), 0)) * bootsPerSecond
	for _, b := range contents {
		l, boot, err := parseFence(b)
		if err != nil {
			damage = cmp.Or(damage, err)
			continue
		}
		leaders, lastBoot = append(leaders, l), max(lastBoot, boot)
	}
	if len(leaders) == 0 && damage != nil {
		return lcfs.WithRemedy(damage, "if no newer lcfs has run on these disks, delete their file %q", fenceFile)
	}
	s.fence.boot = lastBoot + 1 + rand.Uint64N(bootsPerSecond)
	return s.saveFence(chooseNewestLeader(leaders))
}

// chooseNewestLeader returns the newest of the leaders that the disks name. A proof belongs to one
// leader. If disks name several with one proof, a file has rotted, and only a majority counts.
func chooseNewestLeader(leaders []Leader) (newest Leader) {
	votes, proofs := map[Leader]int{}, map[[16]byte]int{}
	for _, l := range leaders {
		votes[l]++
		proofs[l.Proof]++
	}
	for _, l := range leaders {
		isSound := l.Proof == [16]byte{} || 2*votes[l] > proofs[l.Proof]
		isBetter := newest.isBefore(l) || (!l.isBefore(newest) && votes[l] > votes[newest])
		if isSound && isBetter {
			newest = l
		}
	}
	return newest
}

// RanAs reports whether the last store on these disks ran as this user and could read every file
// that it tried. Each start rewrites the fence files, so their owner is the last user.
func RanAs(disks []string, uid int) bool {
	hasRun := false
	for _, dir := range disks {
		if _, err := os.Lstat(filepath.Join(dir, foreignFile)); !errors.Is(err, fs.ErrNotExist) {
			return false
		}
		var st unix.Stat_t
		if unix.Lstat(filepath.Join(dir, fenceFile), &st) != nil {
			continue
		}
		if int(st.Uid) != uid {
			return false
		}
		hasRun = true
	}
	return hasRun
}

// saveFence records a leader. If no disk takes writes, the replicas must stay readable, so the
// fence is then kept in memory.
func (s *Store) saveFence(newest Leader) error {
	err := s.SaveNote(fenceFile, appendFence(nil, newest, s.fence.boot))
	if err != nil && !errors.Is(err, errNoWrites) {
		return err
	}
	s.fence.newest = newest
	return nil
}

// Boot returns the number of this start of the server. It is larger than that of every earlier
// start with one of these disks, and differs from those with other disks.
func (s *Store) Boot() uint64 { return s.fence.boot }

// AcceptLeader refuses the orders of past leaders (Kind Fenced) and remembers the newest leader.
func (s *Store) AcceptLeader(l Leader) error {
	s.fence.mu.Lock()
	defer s.fence.mu.Unlock()
	if err := l.CheckAfter(s.fence.newest); err != nil || l == s.fence.newest {
		return err
	}
	return s.saveFence(l)
}

// CheckAfter returns the error of AcceptLeader for a store whose newest leader is newest.
func (l Leader) CheckAfter(newest Leader) error {
	switch {
	case l.Incarnation > math.MaxUint16:
		return lcfs.Errorf("obey", lcfs.Invalid, "there is no incarnation %d", l.Incarnation)
	case l.isBefore(newest):
		return lcfs.Errorf("obey", lcfs.Fenced, "order of term %d, the newest is %d", l.Term, newest.Term)
	}
	return nil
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
	hasLength := len(b) == 32 || len(b) == 48
	if !hasLength || string(b[:8]) != fenceMagic {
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
