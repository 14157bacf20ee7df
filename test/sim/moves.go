package sim

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"lcfs/pkg/erasure"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/test/harness/lossfs"
)

// These are the disks that a chunkserver may have.
const firstDisk, secondDisk, fastDisk = "first", "second", "fast"

// chooseDisks returns the disks of a seed's chunkservers. The fast disk takes new chunks, and is
// too full to keep them. The second disk passes its share on to the first.
func chooseDisks(disk *lossfs.Disk, seed uint64) []string {
	disk.Fill(firstDisk, 10)
	disk.Fill(secondDisk, 45)
	disk.Fill(fastDisk, 80)
	if seed%4 == 0 {
		return []string{firstDisk, secondDisk, fastDisk}
	}
	return []string{firstDisk, fastDisk}
}

// A move passes movePoint when its bytes are on the other disk, and holds no lock there. Then it
// passes laterMovePoints.
const movePoint = "store.move"

var laterMovePoints = []string{"store.leaves", "store.place", "store.replace", "store.erase"}

// heldMove is a chunkserver's next move, which waits at movePoint.
type heldMove struct {
	reached <-chan struct{}
	release func()
}

// holdMoves makes the next move of each server wait. Otherwise a move takes no virtual time, and
// hardly any fault meets it.
func (c *cluster) holdMoves(servers []*process) {
	for _, p := range servers {
		if !p.dead && p.held == nil {
			reached, release := p.faults.Block(movePoint, p.faults.Hits(movePoint)+1)
			p.held = &heldMove{reached, sync.OnceFunc(release)}
		}
	}
}

func (p *process) releaseMove() {
	if p.held != nil {
		p.held.release()
		p.held = nil
	}
}

func (c *cluster) releaseMoves() {
	for _, p := range c.servers {
		p.releaseMove()
	}
}

func (p *process) isInMove() bool {
	if p.held == nil {
		return false
	}
	select {
	case <-p.held.reached:
		return true
	default:
		return false
	}
}

// endHeldMoves ends the faults of a round: a victim that is still in a move dies there.
func (s *simulation) endHeldMoves() {
	s.killInMove(s.victims[0])
	s.releaseMoves()
}

// killInMove kills a chunkserver, or cuts its power, at a random step of its held move. It does
// nothing, and reports false, if no move waits.
func (s *simulation) killInMove(p *process) bool {
	if !p.isInMove() {
		return false
	}
	before := s.readMovable(p)
	point := laterMovePoints[s.rnd.IntN(len(laterMovePoints))]
	reached, release := s.trapAtPoints([]*process{p}, point)
	defer release()
	p.releaseMove()
	select {
	case <-reached:
		s.cutMoves++
	case <-time.After(time.Second): // the replica was erased or replaced meanwhile
		point = "no step"
	}
	powerStays := s.rnd.IntN(2) == 0
	s.addToTrace("%s is killed at %s of a move, power stays %v", p.name, point, powerStays)
	p.kill(powerStays, s.lossSeed())
	s.checkSurvival(p, before)
	return true
}

// storedReplica is a replica with the bytes of its file.
type storedReplica struct {
	epoch lcfs.Epoch
	ext   string
	bytes []byte
}

// listGoodReplicas returns a chunkserver's good replicas of closed chunks, without their bytes.
func (c *cluster) listGoodReplicas(p *process) map[lcfs.ChunkID]storedReplica {
	all := map[lcfs.ChunkID]storedReplica{}
	for _, k := range c.chunkRows() {
		r := k.Replica(lcfs.ServerID(p.name))
		if k.State != meta.ChunkClosed || r == nil || r.State != meta.ReplicaGood {
			continue
		}
		ext := ".shard"
		if r.Shard == erasure.Whole {
			ext = ".chunk"
		}
		all[k.ID] = storedReplica{epoch: r.Epoch, ext: ext}
	}
	return all
}

// readMovable reads the good replicas that have not reached the first disk yet.
func (c *cluster) readMovable(p *process) map[lcfs.ChunkID]storedReplica {
	movable := map[lcfs.ChunkID]storedReplica{}
	for id, r := range c.listGoodReplicas(p) {
		for _, disk := range c.disks[1:] {
			for _, file := range p.findFiles(disk, id, r.ext) {
				var err error
				if r.bytes, err = os.ReadFile(file); err == nil { // or it was erased meanwhile
					movable[id] = r
				}
			}
		}
	}
	return movable
}

// checkSurvival looks at the disks of a dead chunkserver. They must have each replica of before
// that the masters still count. Programs would not notice a loss, because other servers repair it.
func (c *cluster) checkSurvival(p *process, before map[lcfs.ChunkID]storedReplica) {
	for id, r := range c.listGoodReplicas(p) {
		was, ok := before[id]
		isIntact := func(file string) bool {
			got, err := os.ReadFile(file)
			return err == nil && (c.rots || bytes.Equal(got, was.bytes)) // a power cut may undo rot
		}
		isSame := ok && was.epoch == r.epoch && was.ext == r.ext
		if isSame && !slices.ContainsFunc(p.findFiles("*", id, r.ext), isIntact) {
			c.Errorf("%s has lost chunk %s in a move", p.name, id)
		}
	}
}

// checkFastDisks returns an error while a good replica of a closed chunk lies on a fast disk.
func (c *cluster) checkFastDisks() error {
	for _, p := range c.servers {
		for id, r := range c.listGoodReplicas(p) {
			if left := p.findFiles(fastDisk, id, r.ext); len(left) > 0 {
				return fmt.Errorf("%s still has %s", p.name, filepath.Base(left[0]))
			}
		}
	}
	return nil
}

// countMoves returns how many moves a process has begun, in all its lives.
func (p *process) countMoves() int {
	if p.faults == nil {
		return 0
	}
	return p.earlierMoves + p.faults.Hits(movePoint)
}

// reportMoves fails if no replica has moved, because the simulation would then say nothing of
// moves.
func (s *simulation) reportMoves() {
	s.Helper()
	moves := 0
	for _, p := range slices.Concat(s.servers, s.leaving) {
		moves += p.countMoves()
	}
	if s.Logf("%d moves between disks, %d of them ended by a kill", moves, s.cutMoves); moves == 0 {
		s.Error("no replica has moved")
	}
}
