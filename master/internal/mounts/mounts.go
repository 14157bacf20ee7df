package mounts

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"lcfs/master/internal/placement"
	"lcfs/master/internal/sessions"
	"lcfs/master/internal/state"
	"lcfs/master/internal/term"
	"lcfs/pkg/fault"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/locks"
	"lcfs/pkg/wire"
)

// Config is what the mounts need of the rest of a leader.
type Config struct {
	Term    *term.Term
	Servers Servers
	Chunks  Chunks
	Metrics Metrics
	// Understood reports whether the log may have a command, and asks the other masters if need be.
	Understood func(state.Command) bool
	// ShutOut has the cluster refuse the certificate of a machine, and reports whether it does.
	ShutOut func(machine string) bool
	// CheckMemory refuses a mount that remembers what the masters have forgotten. Kinds: Fenced, it
	// has to begin another session; Unavailable while it may turn out that they have not. nil: the
	// mount remembers nothing, or is older.
	CheckMemory func(context.Context, *wire.LogPosition) error
	Fault       *fault.Set
}

// Servers are the chunkservers.
type Servers interface {
	// Follow tells a session where they are, until stop is called. has is what the mount has of
	// that already. send must not wait.
	Follow(sid lcfs.SessionID, has *wire.KnownServers, send func(*wire.Servers)) (stop func())
	// Refuse has them refuse sessions that have ended.
	Refuse(sessions ...lcfs.SessionID)
}

// Chunks are where the bytes of files go.
type Chunks interface {
	// OpenChunk chooses servers for a new one.
	OpenChunk(o *wire.OpenChunk, d *placement.Doubts) (*state.OpenChunk, error)
	// Complain notes that a chunk failed on servers.
	ReportFailures(chunk lcfs.ChunkID, on []string, d *placement.Doubts)
	// StatFS returns how much there is and how much room.
	StatFS() *wire.StatFSReply
}

// Metrics are told how long things take.
type Metrics interface {
	// Got notes that rows were read for a mount.
	Got(took time.Duration)
	// Did notes that a mount has got the result of a command.
	Did(c *wire.Command, outcome lcfs.Kind, took time.Duration)
}

const decideEvery = 250 * time.Millisecond

// Mounts are those that have a session, and what each has of the volume.
type Mounts struct {
	cfg  Config
	term *term.Term
	log  *slog.Logger

	// held while a note of a silent session, or its end, gets its place in the log; before mu
	noting  sync.Mutex
	ring    atomic.Pointer[keys.Keyring] // nil: there is no volume yet
	ringing sync.Mutex                   // held while it is replaced
	renewal renewal
	flushes atomic.Uint64 // how often all were asked to send what they have
	changes atomic.Uint64
	turns   changeQueues
	hellos  chan func() // for greet
	beats   workQueue[beat]
	begun   workQueue[state.Session]

	mu      sync.Mutex // never held over I/O or while the state is read
	table   *sessions.Table
	opens   *sessions.Opens
	locks   *locks.Table
	recalls map[locks.File]lockRecall
	byID    map[lcfs.SessionID]*mountStream
	tallies tallies
	news    MountEvents
	gate    chan struct{} // closed and replaced when requests that wait should ask again
}

// New returns the sessions that are in the log, none of which has a stream yet.
func New(c Config) (*Mounts, error) {
	all := &Mounts{cfg: c, term: c.Term, log: c.Term.Log, opens: sessions.NewOpens(), locks: locks.New(),
		byID: map[lcfs.SessionID]*mountStream{}, tallies: tallies{of: map[lcfs.SessionID]*Tally{}},
		news:    MountEvents{Ended: map[string]string{}, Undone: map[string]Undone{}},
		recalls: map[locks.File]lockRecall{},
		gate:    make(chan struct{}), turns: changeQueues{of: map[lcfs.Ino]*inodeQueue{}}, hellos: make(chan func())}
	all.beats.run, all.beats.work = all.term.Go, all.answerAlive
	all.begun.run, all.begun.work = all.term.Go, all.endReplaced
	if err := all.readKeyring(); err != nil {
		return nil, err
	}
	var known []lcfs.SessionID
	all.term.View(func(v *state.View) {
		for _, s := range v.Sessions() {
			known = append(known, s.SID)
		}
	})
	now := time.Now()
	all.table, all.locks.Closed = sessions.New(now, all.term.Number, known), true
	all.readNotes(now)
	return all, nil
}

// Start lets time pass for the sessions, and does what the leader before may not have come to.
func (all *Mounts) Start() {
	all.term.Go(all.decideOn)
	for range greetings {
		all.term.Go(func() { greet(all.term, all.hellos) })
	}
	all.began(state.Session{})
	all.term.Go(all.endRemoved)
}

// connected returns those that have a stream.
func (all *Mounts) connected() []*mountStream {
	all.mu.Lock()
	defer all.mu.Unlock()
	return slices.Collect(maps.Values(all.byID))
}

// Info is what is known of a session.
type Info struct {
	state.Session
	State            string // "live", "late" or "lost"
	Volume           bool   // it has the lease on the whole volume
	Leases, Recalled int    // on directories
	Pending          uint32 // batches of changes that have no answer, as the mount said last
	Oldest           time.Duration
	Tally            Tally
	Forgeable        bool // the mount is connected, and of a release whose extents do not name their key
}

// Look returns what is known of all sessions.
func (all *Mounts) ListSessions() (out []Info) {
	all.term.View(func(v *state.View) {
		for _, s := range v.Sessions() {
			out = append(out, Info{Session: s})
		}
	})
	all.mu.Lock()
	defer all.mu.Unlock()
	now := time.Now()
	for i := range out {
		s := &out[i]
		s.State, s.Volume = all.table.State(now, s.SID), all.table.Writer(lcfs.WholeVolume) == s.SID
		s.Leases, s.Recalled = all.table.Leases(s.SID)
		if done := all.tallies.of[s.SID]; done != nil {
			s.Tally = *done
		}
		if t := all.byID[s.SID]; t != nil {
			told := t.told.Load()
			s.Forgeable = !t.bindsKeys
			s.Pending, s.Oldest = told.GetPending(), time.Duration(told.GetOldest())*time.Millisecond
		}
	}
	return out
}

// Changes is a number that is another one after a session has begun, ended or got a new stream.
func (all *Mounts) Changes() uint64 { return all.changes.Load() }

// TellMasters tells all where the masters are.
func (all *Mounts) TellMasters() {
	for _, t := range all.connected() {
		t.out.push(&wire.Down{Body: &wire.Down_Welcome{Welcome: &wire.Welcome{Masters: all.term.Masters()}}})
	}
}

// decideOn lets time pass for the sessions.
func (all *Mounts) decideOn() {
	tick := time.NewTicker(decideEvery)
	defer tick.Stop()
	for {
		select {
		case <-all.term.Done():
			return
		case <-tick.C:
			notes := false
			all.term.View(func(v *state.View) { notes = v.SupportsCommand(&state.PutSleepNote{}) })
			all.update(func(t *sessions.Table) {
				t.Notes = notes
				endLateLeases(all, time.Now())
				for _, sid := range all.locks.Awaited() {
					t.Locked(time.Now(), sid)
				}
			})
		}
	}
}

// update tells the table of an event, and does what it decides.
func (all *Mounts) update(event func(t *sessions.Table)) {
	all.mu.Lock()
	event(all.table)
	all.decideLocks()
	actions := all.table.Decide(time.Now())
	all.tellLeases(actions)
	if all.table.Retry() {
		close(all.gate)
		all.gate = make(chan struct{})
	}
	all.mu.Unlock()
	for _, a := range actions {
		switch a.Kind {
		case sessions.End:
			all.term.Go(func() { all.End(a.SID, a.Why) })
		case sessions.Sleep:
			all.term.Go(func() { all.noteAsleep(a.SID) })
		}
	}
}

// End ends a session in the log that its mount has not ended.
func (all *Mounts) End(sid lcfs.SessionID, why string) {
	var s state.Session
	all.term.View(func(v *state.View) { s, _ = v.Session(sid) })
	all.log.Warn("ending a session", "session", sid, "mount", s.Place(), "member", s.Client, "why", why)
	all.mu.Lock()
	keep(all.news.Ended, sid.String(), why)
	all.mu.Unlock()
	if _, err := all.term.Propose(&state.EndSession{SID: sid}); err != nil {
		all.log.Warn("session not ended", "session", sid, "err", err)
		return
	}
	all.ForgetSession(sid)
}

// Ended forgets a session that has ended in the log.
func (all *Mounts) ForgetSession(sid lcfs.SessionID) {
	all.mu.Lock()
	all.opens.Replace(sid, nil)
	all.tellLocks(all.locks.Replace(sid, nil))
	t := all.byID[sid]
	delete(all.byID, sid)
	delete(all.tallies.of, sid)
	all.mu.Unlock()
	if t != nil {
		t.tellEnded()
	}
	all.changes.Add(1)
	all.cfg.Servers.Refuse(sid) // after the mount, which then gets no more rows that it could not use
	all.update(func(t *sessions.Table) {
		all.opens.Replace(sid, nil) // requests that were under way may have added some
		t.Ended(sid)
	})
	all.term.Wake()
}
