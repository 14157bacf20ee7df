package events

import (
	"time"

	"lcfs/master/internal/state"
	"lcfs/master/internal/term"
	"lcfs/pkg/wait"
)

const (
	lookEvery  = 2 * time.Second
	againAfter = 20 * time.Second // after a failed command
	replayed   = 1000             // events that a new leader reads
	idleEvery  = 5 * time.Minute  // at most between two samples, unless the loops rest
)

// Cluster is the source of a Recorder.
type Cluster interface {
	// View returns the present condition of the cluster.
	View() *ClusterView
	// Work returns the work of programs since the last call.
	Work() Work
}

// Config configures a Recorder.
type Config struct {
	Term    *term.Term
	Cluster Cluster
}

// Recorder puts events and samples into the log during one term.
type Recorder struct {
	Config
	loops *wait.Loops
	book  *book     // nil: the next round reads it from the state
	later time.Time // no round runs before this time
	saw   time.Time // ClusterView.MountsListed of this book's last round
	at    time.Time // end of the last minute, or start of the term
	last  Minute    // the last recorded minute
}

// New returns a Recorder that has yet to be started.
func New(c Config) *Recorder { return &Recorder{Config: c} }

// Start watches the cluster until the term ends.
func (r *Recorder) Start() {
	r.at, r.loops = time.Now(), r.Term.Loops()
	r.Term.Go(func() {
		tick := r.loops.NewTicker(lookEvery)
		defer tick.Stop()
		for {
			select {
			case <-r.Term.Done():
				return
			case <-tick.C:
			}
			if now := time.Now(); now.After(r.later) {
				r.recordChanges(now)
			}
		}
	})
}

// recordChanges records the changes since the last round. If a command fails, a later round finds
// the same changes again; only the count of repetitions is lost.
func (r *Recorder) recordChanges(now time.Time) {
	if r.book == nil {
		r.saw = time.Time{}
		r.Term.View(func(v *state.View) {
			last := v.LastEvent()
			r.book = newBook(v.LastReports(), v.Events(last-min(last, replayed), replayed))
		})
	}
	seen := r.Cluster.View()
	seen.sameMounts, r.saw = !r.saw.IsZero() && r.saw.Equal(seen.MountsListed), seen.MountsListed
	all := packIntoCommands(r.book.findChanges(seen.collectFacts(r.book.known, now), now))
	if m := r.sampleEndedMinute(now, seen.Room); m != nil {
		all = append(all, &state.RecordEvents{Sample: m.toSample()})
	}
	for _, note := range all {
		if err := r.proposeEvents(note); err != nil {
			if !r.Term.Over() {
				r.Term.Log.Warn("events not noted", "err", err)
			}
			r.book, r.later = nil, now.Add(againAfter)
			return
		}
	}
}

// sampleEndedMinute returns the sample of a minute that has just ended. It returns nil within a
// minute, for most idle minutes, and for all idle minutes of a rest.
func (r *Recorder) sampleEndedMinute(now time.Time, room Room) *Minute {
	if !now.Truncate(state.SampleEvery).After(r.at) {
		return nil
	}
	r.at = now
	m := Minute{At: now, Work: r.Cluster.Work(), Room: room}
	isNews := m.Room != r.last.Room || now.Truncate(idleEvery).After(r.last.At)
	if m.Work == (Work{}) && (!isNews || r.loops.IsResting()) {
		return nil
	}
	r.last = m
	return &m
}

// proposeEvents proposes a command. The log refuses it if its disk is nearly full, which keeps the
// remaining space for mounts.
func (r *Recorder) proposeEvents(n *state.RecordEvents) error {
	entry, err := state.Encode(time.Now().UnixNano(), n)
	if err != nil {
		return err
	}
	answer, err := r.Term.Node.Propose(r.Term.Context(), entry)
	if err != nil {
		return err
	}
	return answer.(*state.Result).Err()
}
