package events

import (
	"time"

	"lcfs/master/internal/state"
	"lcfs/master/internal/term"
)

const (
	lookEvery  = 2 * time.Second
	againAfter = 20 * time.Second // something could not be noted, or a master is older
	replayed   = 1000             // events that a new leader reads
	idleEvery  = 5 * time.Minute  // there is a sample at least; disks of idle machines should rest
)

// Cluster is what a Keeper looks at.
type Cluster interface {
	// See returns how all is now.
	See() *ClusterView
	// Work returns what programs have done since it was last called.
	Work() Work
}

// Config of a Keeper.
type Config struct {
	Term    *term.Term
	Cluster Cluster
	// Understood reports whether the log may have a command, and asks the other masters if need be.
	Understood func(state.Command) bool
}

// Keeper notes events and samples while this master leads.
type Recorder struct {
	Config
	book  *book     // nil: yet to be read from the state
	later time.Time // nothing is noted until then
	saw   time.Time // Seen.Looked of the last round of this book
	at    time.Time // when the last minute ended, or the term began
	last  Minute    // that was kept
}

// New returns a Keeper that has yet to be started.
func New(c Config) *Recorder { return &Recorder{Config: c} }

// Start looks at the cluster until the term ends.
func (k *Recorder) Start() {
	k.at = time.Now()
	k.Term.Go(func() {
		tick := time.NewTicker(lookEvery)
		defer tick.Stop()
		for {
			select {
			case <-k.Term.Done():
				return
			case <-tick.C:
			}
			if now := time.Now(); now.After(k.later) && k.may(now) {
				k.round(now)
			}
		}
	})
}

// may reports whether all masters know of events.
func (k *Recorder) may(now time.Time) (yes bool) {
	note := &state.RecordEvents{}
	k.Term.View(func(v *state.View) { yes = v.SupportsCommand(note) })
	if !yes {
		yes = k.Understood(note)
	}
	if !yes {
		k.later = now.Add(againAfter)
	}
	return yes
}

// round notes what is new. What cannot be noted is found again by a later round, but for how often
// it happened.
func (k *Recorder) round(now time.Time) {
	if k.book == nil {
		k.saw = time.Time{}
		k.Term.View(func(v *state.View) {
			last := state.LastEvent(v)
			k.book = newBook(state.AllTold(v), state.Events(v, last-min(last, replayed), replayed))
		})
	}
	seen := k.Cluster.See()
	seen.told, k.saw = !k.saw.IsZero() && k.saw.Equal(seen.Looked), seen.Looked
	all := notes(k.book.read(seen.facts(k.book.known, now), now))
	if m := k.minute(now, seen.Room); m != nil {
		all = append(all, &state.RecordEvents{Sample: m.sample()})
	}
	for _, note := range all {
		if err := k.note(note); err != nil {
			if !k.Term.Over() {
				k.Term.Log.Warn("events not noted", "err", err)
			}
			k.book, k.later = nil, now.Add(againAfter)
			return
		}
	}
}

// minute returns what there is to keep of one that has just ended, if anything.
func (k *Recorder) minute(now time.Time, room Room) *Minute {
	if !now.Truncate(state.SampleEvery).After(k.at) {
		return nil
	}
	k.at = now
	m := Minute{At: now, Work: k.Cluster.Work(), Room: room}
	if m.Work == (Work{}) && m.Room == k.last.Room && !now.Truncate(idleEvery).After(k.last.At) {
		return nil
	}
	k.last = m
	return &m
}

// note puts some into the log, unless its disk is nearly full: what is left is for others.
func (k *Recorder) note(n *state.RecordEvents) error {
	entry, err := state.Encode(time.Now().UnixNano(), n)
	if err != nil {
		return err
	}
	answer, err := k.Term.Node.Propose(k.Term.Context(), entry)
	if err != nil {
		return err
	}
	return answer.(*state.Result).Err()
}
