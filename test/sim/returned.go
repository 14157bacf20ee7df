package sim

import (
	"context"
	"errors"
	"fmt"
	"time"

	"lcfs/master"
)

// rollbacks are faults of one of three masters: it comes back without what it had promised the
// others.
type rollbacks struct{ *simulation }

// maybeRollBack sometimes has a master lose what it has stored.
func (s rollbacks) maybeRollBack(ctx context.Context) {
	if len(s.masters) < 3 || !s.allMastersVote() {
		return
	}
	switch s.rnd.IntN(4) {
	case 0:
		s.rollBackMaster(ctx)
	case 1:
		s.loseSyncedWrites(ctx)
	}
}

// rollBackMaster starts a master from an old copy of its directory, as somebody does who restores
// its machine from a backup. In half of the cases another master is away meanwhile and starts at
// about the same time. The third one runs on and has all that the others have forgotten or never
// had: nothing may be lost.
func (s rollbacks) rollBackMaster(ctx context.Context) {
	order := s.rnd.Perm(len(s.masters))
	back, away, stays := s.masters[order[0]], s.masters[order[1]], s.masters[order[2]]
	old := back.dirOnDisk() + "-old"
	s.addToTrace("%s is copied", back.name)
	s.disk.Clone(back.dirOnDisk(), old, true, 0)
	restart := []*process{back}
	if s.rnd.IntN(2) == 0 {
		sleepUnlessDone(ctx, s.randomDuration(time.Second))
		s.addToTrace("%s is killed", away.name)
		away.kill(true, 0)
		s.awaitEntries(stays) // or nobody may have the newest later
		restart = append(restart, away)
	}
	sleepUnlessDone(ctx, s.randomDuration(8*time.Second))
	s.addToTrace("%s is killed and goes back", back.name)
	back.killAndRevertTo(old, true, 0)
	sleepUnlessDone(ctx, s.randomDuration(2*time.Second))
	s.restart(restart)
	if s.rnd.IntN(2) == 0 { // they have asked the third one, and get nothing from it for a while
		sleepUnlessDone(ctx, 100*time.Millisecond)
		s.isolateFor(ctx, stays.ip, 10*time.Second)
	}
	for _, p := range restart {
		s.awaitServing(p)
	}
	s.awaitEntries(back)
}

// loseSyncedWrites has a master's disk lose what it has called synced, when the power fails: for
// this master, or everywhere. If the master finds that its data is damaged, it gets a copy from
// before.
func (s rollbacks) loseSyncedWrites(ctx context.Context) {
	p := s.masters[s.rnd.IntN(len(s.masters))]
	old := p.dirOnDisk() + "-old"
	s.disk.Clone(p.dirOnDisk(), old, true, 0)
	s.addToTrace("the disk of %s begins to lie", p.name)
	s.disk.Lie(p.dirOnDisk() + "/")
	sleepUnlessDone(ctx, s.randomDuration(8*time.Second))
	s.addToTrace("%s loses its power, and what was synced since", p.name)
	p.kill(false, 0)
	p.lied = true
	if s.rnd.IntN(2) == 0 {
		s.cutAllPower(ctx)
	} else {
		sleepUnlessDone(ctx, s.randomDuration(2*time.Second))
		p.start()
	}
	for _, m := range s.masters {
		s.awaitServing(m)
	}
	p.lied = false
	if hasEnded(p) {
		s.addToTrace("%s has found damage and goes back", p.name)
		p.killAndRevertTo(old, true, 0)
		p.start()
		s.awaitServing(p)
	}
	s.awaitEntries(p)
}

// restart starts processes in any order, one soon after the other.
func (s rollbacks) restart(list []*process) {
	s.rnd.Shuffle(len(list), func(i, j int) { list[i], list[j] = list[j], list[i] })
	for _, p := range list {
		time.Sleep(s.randomDuration(100 * time.Millisecond))
		s.addToTrace("%s starts", p.name)
		p.start()
	}
}

func (s rollbacks) awaitServing(p *process) {
	select {
	case <-p.ready:
	case <-p.ended:
	case <-time.After(patience):
		s.Errorf("%s does not serve after %v", p.name, patience)
	}
}

func hasEnded(p *process) bool {
	select {
	case <-p.ended:
		return true
	default:
		return false
	}
}

// awaitEntries waits until a master has applied all that any has by now, also one that died.
func (s rollbacks) awaitEntries(p *process) {
	newest := uint64(0)
	for _, p := range s.masters {
		index, _ := master.StateSum(p.master)
		newest = max(newest, index)
	}
	for end := time.Now().Add(patience); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
		if index, _ := master.StateSum(p.master); index >= newest {
			return
		}
	}
	s.Errorf("%s has not got entry %d after %v", p.name, newest, patience)
}

// allMastersVote reports whether all masters are members that vote.
func (s rollbacks) allMastersVote() bool {
	r, err := s.status()
	votes := 0
	for _, m := range r.Masters {
		if m.Votes && m.Alive {
			votes++
		}
	}
	return err == nil && votes == len(s.masters)
}

// checkSameState returns an error unless all masters have the same state.
func (s rollbacks) checkSameState() error {
	states, all := map[[2]uint64]bool{}, ""
	for _, p := range s.masters {
		index, sum := master.StateSum(p.master)
		states[[2]uint64{index, sum}] = true
		all += fmt.Sprintf("; %s has entry %d and sum %016x", p.name, index, sum)
	}
	if len(states) > 1 {
		return errors.New("the masters differ" + all)
	}
	return nil
}
