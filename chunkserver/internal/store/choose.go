package store

import (
	"cmp"
	"errors"
	"slices"

	"lcfs/pkg/lcfs"
)

// fastIsFull is the part of a fast disk beyond which new chunks go to the other disks.
const fastIsFull = 0.90

const roomForChunk = lcfs.MaxChunkSize + lcfs.DiskSpare

// candidate is a disk that neither has failed nor hangs.
type candidate struct {
	*disk
	capacity, free int64 // the trash counts as free
	rests          bool
}

func (c candidate) usedPart() float64 { return 1 - float64(c.free)/float64(max(c.capacity, 1)) }

// isReady reports whether the disk works, and has room for a whole chunk.
func (c candidate) isReady() bool { return !c.rests && c.free >= roomForChunk }

func (s *Store) listCandidates() (all []candidate) {
	for _, d := range s.disks {
		if !d.failed.Load() && !d.isHanging() {
			capacity, free := d.capacityAndFree()
			all = append(all, candidate{d, capacity, free + d.trash.Load(), d.describeProblem() != ""})
		}
	}
	return all
}

// These say which disks a replica prefers.
func isFastWithRoom(c candidate) bool { return c.isReady() && c.fast && c.usedPart() < fastIsFull }
func isSlowWithRoom(c candidate) bool { return c.isReady() && !c.fast }

var errHangs = errors.New("the disk does not answer")

// chooseDisk returns the disk for a mount's new chunk if isNew, and otherwise for a copy. A resting
// disk is chosen only if all candidates rest. Kinds: IO if all disks have failed, Unavailable if a
// disk may answer again.
func (s *Store) chooseDisk(isNew bool) (*disk, error) {
	const op = "choose disk"
	all := s.listCandidates()
	wishes := []func(candidate) bool{isFastWithRoom, isSlowWithRoom}
	if !isNew {
		slices.Reverse(wishes)
	}
	for _, wish := range wishes {
		if d := s.takeTurn(all, wish); d != nil {
			return d, nil
		}
	}
	if slices.ContainsFunc(all, func(c candidate) bool { return !c.rests }) {
		all = slices.DeleteFunc(all, func(c candidate) bool { return c.rests })
	}
	switch {
	case len(all) > 0:
		return slices.MaxFunc(all, func(a, b candidate) int { return cmp.Compare(a.free, b.free) }).disk, nil
	case slices.ContainsFunc(s.disks, func(d *disk) bool { return !d.failed.Load() }):
		return nil, lcfs.E(op, lcfs.Unavailable, errHangs)
	}
	return nil, lcfs.Errorf(op, lcfs.IO, "every disk has failed")
}

// takeTurn returns one of the wanted disks, or nil. The disks take turns in proportion to their
// free bytes, so all work at once, and become full together.
func (s *Store) takeTurn(all []candidate, want func(candidate) bool) (next *disk) {
	all = slices.DeleteFunc(slices.Clone(all), func(c candidate) bool { return !want(c) })
	var sum float64
	for _, c := range all {
		sum += float64(c.free)
	}
	s.turns.Lock()
	defer s.turns.Unlock()
	for _, c := range all {
		if c.credit += float64(c.free) / sum; next == nil || c.credit > next.credit {
			next = c.disk
		}
	}
	if next != nil {
		next.credit--
	}
	return next
}
