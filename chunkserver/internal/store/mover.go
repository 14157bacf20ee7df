package store

import (
	"cmp"
	"errors"
	"slices"
	"time"
)

// These are parts of a disk's capacity.
const (
	evictAbove, evictTo = 0.75, 0.70 // in use on a fast disk
	evenAbove           = 0.05       // by which one of the other disks may be fuller than another
)

const (
	moverPace  = 5 * time.Second
	recentRead = 24 * time.Hour // a replica that was read within this time leaves a fast disk last
	// The mover turns to the next disk after so many bytes, or a failure of so many replicas.
	moverBatch, moverFailures = 4 << 30, 3
)

// runMover moves replicas between the disks, one at a time, until Close.
func (s *Store) runMover() {
	s.awaitLoaded()
	for {
		for s.runMoverRound() {
		}
		select {
		case <-s.cfg.Loops.After(moverPace):
		case <-s.stop:
			return
		}
	}
}

// runMoverRound makes room on the fast disks, and then evens out the others. It reports whether it
// has moved a replica.
func (s *Store) runMoverRound() (moved bool) {
	for _, c := range s.listCandidates() {
		if !c.fast {
			continue
		}
		var since int64
		if order := s.listMovable(c.disk); len(order) > 0 {
			since = order[0].written
		}
		c.since.Store(since)
		if c.usedPart() > evictAbove {
			moved = s.moveBatch(c.disk, s.chooseEvictionTarget) || moved
		}
	}
	slow := slices.DeleteFunc(s.listCandidates(), func(c candidate) bool { return c.fast })
	slices.SortFunc(slow, func(a, b candidate) int { return cmp.Compare(b.usedPart(), a.usedPart()) })
	for _, c := range slow { // the fullest disk may hold only other files
		if moved || c.usedPart()-slow[len(slow)-1].usedPart() <= evenAbove {
			break
		}
		moved = s.moveBatch(c.disk, chooseEmptierTarget)
	}
	return moved
}

// targetChooser returns the disk that gets size bytes of from, or nil.
type targetChooser func(from candidate, all []candidate, size int64) *disk

func (s *Store) chooseEvictionTarget(from candidate, all []candidate, _ int64) *disk {
	if from.usedPart() <= evictTo {
		return nil
	}
	return s.takeTurn(all, isSlowWithRoom)
}

// chooseEmptierTarget never makes the target the fuller disk, so no replica comes back.
func chooseEmptierTarget(from candidate, all []candidate, size int64) *disk {
	all = slices.DeleteFunc(all, func(c candidate) bool { return !isSlowWithRoom(c) })
	if len(all) == 0 {
		return nil
	}
	to := slices.MinFunc(all, func(a, b candidate) int { return cmp.Compare(a.usedPart(), b.usedPart()) })
	isUneven := from.usedPart()-to.usedPart() > evenAbove
	if from.free, to.free = from.free+size, to.free-size; !isUneven || from.usedPart() < to.usedPart() {
		return nil
	}
	return to.disk
}

// moveBatch moves replicas off a disk while choose names a target, and reports whether it moved
// one.
func (s *Store) moveBatch(from *disk, choose targetChooser) bool {
	var bytes, failures int64
	for _, m := range s.listMovable(from) {
		all, size := s.listCandidates(), int64(m.Size())
		i := slices.IndexFunc(all, func(c candidate) bool { return c.disk == from && !c.rests })
		if i < 0 || bytes >= moverBatch || failures >= moverFailures || isClosed(s.stop) {
			break
		}
		to := choose(all[i], all, size)
		if to == nil {
			break
		}
		if err := m.moveTo(to); err == nil {
			bytes += size
		} else if m.inUse() && !errors.Is(err, errStopped) {
			s.cfg.Log.Warn("replica stays on its disk", "chunk", m.ID, "disk", from.dir, "to", to.dir, "err", err)
			NoteRead(m.Replica) // so the other replicas go first
			failures++
		}
	}
	return bytes > 0
}

// movable is a replica with the times by which the mover sorts it.
type movable struct {
	*Replica
	written, used int64 // Unix seconds; used is 0 unless it is recent
}

// listMovable returns the closed, intact replicas of a disk: the oldest first, but last those that
// were read recently.
func (s *Store) listMovable(d *disk) (list []movable) {
	recent := time.Now().Add(-recentRead).Unix()
	for _, r := range s.listIntact(d) {
		m := movable{r, r.written.Load(), r.read.Load()}
		if m.used < recent {
			m.used = 0
		}
		list = append(list, m)
	}
	slices.SortFunc(list, func(a, b movable) int {
		return cmp.Or(cmp.Compare(a.used, b.used), cmp.Compare(a.written, b.written), cmp.Compare(a.ID, b.ID))
	})
	return list
}

// NoteRead records that a mount has read r.
func NoteRead(r *Replica) { r.read.Store(time.Now().Unix()) }
