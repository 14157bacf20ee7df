package replicas

import (
	"sync"
	"sync/atomic"
	"time"

	"lcfs/master/internal/placement"
	"lcfs/master/internal/state"
	"lcfs/pkg/erasure"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wait"
)

const (
	// For each group of so many servers, the leader converts convertAtOnce chunks at a time, and at
	// most convertRate bytes a second: programs come first. With balance=fast it converts twice as
	// many chunks at a time, at any rate.
	groupSize     = 4
	convertAtOnce = 2
	convertRate   = 64 << 20

	maxSteps    = 4 * erasure.MaxShards // of one chunk in one pass
	copyEvery   = 25 * time.Millisecond // between two looks at a copy under way
	copyLate    = 10 * time.Minute      // a pass then leaves the chunk to repair
	outlookLife = time.Second           // how long a pass trusts its outlook
	failedPause = 10 * time.Second      // after a pass in which a conversion has failed
)

// converter takes chunks from whole replicas to shards, and back. A conversion is a row of the
// plan's steps, and each step leaves the chunk safe. So a conversion may stop anywhere, and the
// next pass or the next leader goes on from the chunk's row.
type converter struct {
	m       *Manager
	changed chan struct{} // signals that a setting has changed
	due     chan struct{} // signals that a pass may find work

	census atomic.Pointer[census]
	chunks sync.Map // the ids of the chunks that are being converted
	faults parityFaults
	idle   atomic.Bool // the last pass has found nothing that it could do
	full   atomic.Bool // it has converted no chunk, and the servers lacked room for some
}

func newConverter(m *Manager) *converter {
	v := &converter{m: m, changed: make(chan struct{}, 1), due: make(chan struct{}, 1)}
	v.census.Store(&census{})
	return v
}

// run converts chunks until the term ends.
func (v *converter) run() {
	for {
		select {
		case <-v.m.term.Done():
			return
		case <-v.due:
		}
		if failed := v.convertAll(); failed {
			v.m.term.Sleep(failedPause)
		}
	}
}

// conversionPlanner holds the conditions for conversions at one moment.
type conversionPlanner struct {
	survey
	codingPolicy
	paused bool // a repair, a drain or a change of rules comes first
}

func (v *converter) newPlanner() *conversionPlanner {
	m := v.m
	o := &conversionPlanner{survey: m.recentSurvey()}
	o.codingPolicy = m.currentCodingPolicy(&o.survey)
	m.term.View(func(view *state.View) { o.paused = !view.HeldRangesKnown() })
	o.paused = o.paused || o.leaving != "" || o.changing || m.isRepairing()
	if !o.on {
		return o
	}
	for n, code := range o.codes {
		if !code.Valid() {
			continue
		}
		if what, _ := m.whyCodingIsHeldUp(&o.survey, n); what != "" {
			o.codes[n] = erasure.Code{} // chunks that have shards go on
		}
	}
	for i := range o.Servers { // like compaction, coding frees more than it takes
		o.Servers[i].Free += o.reserves[i] - lcfs.DiskSpare
	}
	return o
}

// nextStep returns the next step for a chunk.
func (o *conversionPlanner) nextStep(c *state.Chunk) placement.Step {
	f := placement.Facts{NeedOnly: true}
	if !c.Coded() && o.whyUncoded(c) == "" {
		f.Code = o.codeFor(c)
	}
	return o.planStep(c, f)
}

// convertAll converts each chunk that needs it, and reports whether a conversion has failed.
func (v *converter) convertAll() bool {
	var running sync.WaitGroup
	var busy atomic.Int64
	var failed, full, converted atomic.Bool
	o, turn := v.newPlanner(), time.Now()
	on, began := o.codingPolicy, false
	v.m.eachConvertibleChunk(&on, func(c *state.Chunk) bool {
		if time.Since(o.at) > outlookLife {
			o = v.newPlanner()
		}
		// A surplus shard may leave the margin as it is, and then repair does not meet the chunk.
		step := o.nextStep(c)
		due := step.Need == placement.Conversion || step.Need == placement.Trimming && c.Coded()
		if step.Full {
			full.Store(true)
		}
		if o.paused || !due || v.faults.has(c.ID) || v.m.Refiller.isClaimed(c.ID) {
			return !o.paused
		}
		if began = true; v.idle.Swap(false) {
			wait.Wake(v.changed) // the figures move from now on
		}
		groups := int64(max(1, o.Present/groupSize))
		if o.fast {
			groups, turn = 2*groups, time.Now()
		}
		for busy.Load() >= groups*convertAtOnce || time.Now().Before(turn) {
			if !v.m.term.Sleep(copyEvery) {
				return false
			}
		}
		// The time that a look at the clock has lost is made up for; a longer pause is not.
		if late := time.Now().Add(-2 * copyEvery); turn.Before(late) {
			turn = late
		}
		turn = turn.Add(time.Duration(c.Length) * time.Second / time.Duration(groups*convertRate))
		busy.Add(1)
		running.Go(func() {
			defer busy.Add(-1)
			if err := v.convertChunk(c.ID); err == nil {
				converted.Store(true) // the room that this has freed may do for the other chunks
				v.full.Store(false)
			} else if !v.m.term.Over() {
				v.m.log.Warn("chunk not converted", "chunk", c.ID, "err", err)
				failed.Store(true)
				full.CompareAndSwap(false, lcfs.KindOf(err) == lcfs.NoSpace)
			}
		})
		return true
	})
	running.Wait()
	v.idle.Store(!began)
	v.full.Store(full.Load() && !converted.Load())
	return failed.Load()
}

// convertChunk takes the steps of one chunk until the chunk is at rest or needs a repair.
func (v *converter) convertChunk(id lcfs.ChunkID) (err error) {
	m := v.m
	v.chunks.Store(id, nil)
	defer m.CheckSoon(id)
	defer v.chunks.Delete(id)
	for range maxSteps {
		c, o := m.readChunk(id), v.newPlanner()
		switch step := o.nextStep(&c); step.Need {
		case placement.Trimming:
			err = m.eraseSurplus(&c, step.Server, &o.survey)
		case placement.Conversion:
			err = v.copyAndAwait(&c, step, o)
		default:
			return nil
		}
		if err != nil && m.readChunk(id).State == state.ChunkClosed { // else its files have been deleted
			return err
		}
	}
	return nil
}

// copyAndAwait makes the replica of a step, and waits until the replica is good.
func (v *converter) copyAndAwait(c *state.Chunk, step placement.Step, o *conversionPlanner) (err error) {
	m, code := v.m, c.Code
	if !c.Coded() {
		if code, err = v.agreeOnParity(c, o); err != nil {
			return err
		}
	}
	if err := m.startCopy(c, step, code, &o.survey); err != nil {
		return err
	}
	stream := o.streams[step.Server]
	for began := time.Now(); v.m.term.Sleep(copyEvery) && time.Since(began) < copyLate && !stream.Ended(); {
		grows := stream.Grows(c.ID) // before the row, which changes first
		row := m.readChunk(c.ID)
		p := row.Replica(step.Server)
		if p != nil && p.State == state.ReplicaGood && p.Shard == step.Shard {
			return nil
		}
		if p == nil || p.State != state.ReplicaCopying && !grows {
			break
		}
	}
	if stream.LackedRoom(c.ID) {
		return lcfs.Errorf("copy", lcfs.NoSpace, "%s has no room for its replica", step.Server)
	}
	return lcfs.Errorf("copy", lcfs.Unavailable, "%s has not made its replica", step.Server)
}

// agreeOnParity has every server with a whole replica compute the roots of the parity shards, and
// returns the code with these roots if all agree. No hash that a mount has committed covers the
// parity, so a server with bad memory would otherwise go unnoticed.
func (v *converter) agreeOnParity(c *state.Chunk, o *conversionPlanner) (agreed state.Code, err error) {
	const op = "compute parity"
	codes, errs := make([]state.Code, len(c.Replicas)), make([]error, len(c.Replicas))
	var asking sync.WaitGroup
	for i, p := range c.Replicas {
		if o.Counts(&p) {
			asking.Go(func() { codes[i], errs[i] = v.m.servers.ParityRoots(c, p, o.codeFor(c)) })
		}
	}
	asking.Wait()
	answers := 0
	for i, code := range codes {
		switch {
		case errs[i] != nil:
			return agreed, errs[i]
		case !code.Valid(): // the server was not asked
		case answers > 0 && code != agreed:
			return agreed, v.noteParityFault(c.ID, lcfs.Errorf(op, lcfs.Corrupt, "its servers compute different parity"))
		default:
			agreed, answers = code, answers+1
		}
	}
	if answers < 2 {
		return agreed, lcfs.Errorf(op, lcfs.Unavailable, "fewer than two servers have the chunk")
	}
	return agreed, nil
}

// noteParityFault leaves a chunk alone for a while if the error shows wrong parity. It returns the
// error.
func (v *converter) noteParityFault(id lcfs.ChunkID, err error) error {
	if lcfs.KindOf(err) == lcfs.Corrupt {
		v.faults.Store(id, time.Now().Add(v.m.cfg.ShardDelay))
	}
	return err
}

// parityFaults maps the chunks whose parity has failed a check to the time of their next try.
type parityFaults struct{ sync.Map }

func (f *parityFaults) has(id lcfs.ChunkID) bool {
	until, ok := f.Load(id)
	return ok && time.Now().Before(until.(time.Time))
}

// firstWaiting returns a chunk that waits for its next try, or 0. It forgets the chunks that are
// due.
func (f *parityFaults) firstWaiting() (least lcfs.ChunkID) {
	for key := range f.Range {
		if id := key.(lcfs.ChunkID); !f.has(id) {
			f.Delete(id)
		} else if least == 0 || id < least {
			least = id
		}
	}
	return least
}
