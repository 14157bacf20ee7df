package histories

import (
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"
)

// Plan describes how to produce a history.
type Plan struct {
	Rand   *rand.Rand
	Dirs   [dirs]uint64           // inode numbers of the directories
	Mounts int                    // number of mounts; some have two programs
	System func(mount int) System // returns the system calls for one program
	Calls  int                    // calls of each program
	Pause  func(*rand.Rand)       // runs before each call

	// Strike, if not nil, is called once, in the middle of the run. It injects a fault and ends the
	// fault. The mount Victim (-1: none) may then have lost its unsynced changes. gone reports that
	// this mount has ended.
	Strike func() (gone bool)
	Victim int

	// Snapshot, if not nil, is called once, at any time, to take a snapshot. look opens the
	// snapshot in a mount, and is nil if the snapshot may not exist. whole reports that all mounts
	// had flushed their changes into the snapshot.
	Snapshot func() (look func(mount int) (Past, error), whole bool)
}

const lookEvery = 300 * time.Millisecond

// Run runs the programs of a plan and returns their history.
func Run(p *Plan) *History {
	h := &History{start: time.Now(), lossy: map[int]bool{}}
	for i, ino := range p.Dirs {
		h.first.dirs[i] = id(ino)
	}
	h.first = initialState(h.first.dirs)
	clients := make([]*client, p.Mounts+p.Rand.IntN(3))
	for i := range clients {
		c := &client{History: h, sys: p.System(i % p.Mounts), number: i, writes: i < p.Mounts,
			mortal: i%p.Mounts == p.Victim,
			rnd:    rand.New(rand.NewPCG(p.Rand.Uint64(), 0))}
		clients[i], h.lossy[i] = c, c.mortal
	}
	var working sync.WaitGroup
	var calls atomic.Int64
	var struck atomic.Bool
	moment := 1 + p.Rand.Int64N(int64(len(clients)*p.Calls/2))
	taking := 1 + p.Rand.Int64N(int64(len(clients)*p.Calls))
	var taken *snapshot
	for _, c := range clients {
		working.Go(func() {
			for i := 0; i < p.Calls && !c.dead; i++ {
				p.Pause(c.rnd)
				c.step()
				made := calls.Add(1)
				if made == taking && p.Snapshot != nil {
					working.Go(func() { taken = h.takeSnapshot(p, len(clients)+1, p.survivingMount(0)) })
				}
				if made == moment && p.Strike != nil {
					struck.Store(true)
					working.Go(func() {
						defer struck.Store(false)
						h.noteLostLocks(p, clients)
					})
				}
				for c.mortal && struck.Load() && !c.dead { // it goes on with what it has in memory
					time.Sleep(lookEvery)
					c.stat(c.randomSlot())
				}
			}
		})
	}
	working.Wait()
	for _, c := range clients {
		if c.file != nil {
			c.useFile(toClose)
		}
	}
	for _, c := range clients {
		if c.writes && !(c.mortal && h.back == forever) {
			c.readFinalState()
		}
	}
	if taken != nil {
		h.recordSnapshot(taken, p.survivingMount(1))
	}
	return h
}

// survivingMount returns one of the mounts that are not struck, another one for each number.
func (p *Plan) survivingMount(number int) int {
	if p.Victim < 0 {
		return number % p.Mounts
	}
	return (p.Victim + 1 + number%(p.Mounts-1)) % p.Mounts
}

// noteLostLocks notes that the victim's programs may have lost their locks. The locks may also come
// back. The model lets the victim's calls fail either way; TestSimLocks in package sim knows which
// calls must fail.
func (h *History) noteLostLocks(p *Plan, clients []*client) {
	h.struck = h.now()
	if gone := p.Strike(); gone {
		h.back = forever
	} else {
		h.back = h.now()
	}
	for _, c := range clients {
		if c.mortal {
			h.add(event{client: len(clients), began: h.struck, ended: h.back, text: "the end of locks",
				ops: markUncertain([]op{{verb: unlock, by: c.number}})})
		}
	}
}
