package mounts

import (
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"lcfs/master/internal/sessions"
	"lcfs/master/internal/state"
	"lcfs/master/internal/term"
	"lcfs/pkg/lane"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/tally"
	"lcfs/pkg/wire"
)

// Volumes has the Mounts of each volume, and the goroutines that they share. It is safe for
// concurrent use.
type Volumes struct {
	cfg       Config
	term      *term.Term
	snapshots Snapshots // set by Start

	flushes  atomic.Uint64 // number of the last Flush
	changes  atomic.Uint64
	creating atomic.Int64 // commands under way that create a project
	hellos   chan func()  // work for handleHellos
	beats    workQueue[pendingKeepAlive]
	begun    workQueue[state.Session]

	mu       sync.Mutex // taken before all other locks
	byNumber map[lcfs.VolumeNumber]*Mounts
	former   tally.Sum // the activity in volumes that are gone
}

// New returns the Volumes with the sessions that the state lists. None has a stream yet.
func New(c Config) (*Volumes, error) {
	vs := &Volumes{cfg: c, term: c.Term, hellos: make(chan func()), byNumber: map[lcfs.VolumeNumber]*Mounts{}}
	vs.beats.run, vs.beats.work = vs.term.Go, vs.answerKeepAlives
	vs.begun.run, vs.begun.work = vs.term.Go, vs.endReplacedSessions
	known := map[lcfs.VolumeNumber][]lcfs.SessionID{lcfs.FirstVolume: nil}
	notes := map[lcfs.VolumeNumber][]state.PutSleepNote{}
	vs.term.View(func(v *state.View) {
		for _, row := range v.Volumes() {
			known[row.Number] = nil
		}
		for _, s := range v.Sessions() {
			known[s.Volume()] = append(known[s.Volume()], s.SID)
		}
		for _, note := range v.SleepNotes() {
			s, _ := v.Session(note.SID)
			notes[s.Volume()] = append(notes[s.Volume()], note)
		}
	})
	for n := range known {
		all := vs.addMounts(n, known[n])
		if err := all.readKeyring(); err != nil {
			return nil, err
		}
		all.loadSleepNotes(time.Now(), notes[n])
	}
	return vs, nil
}

// Start launches the goroutines that check timeouts and handle hellos. It also finishes cleanup
// that the previous leader may have left undone.
func (vs *Volumes) Start(s Snapshots) {
	vs.snapshots = s
	vs.term.Go(vs.watchTimeouts)
	vs.term.Go(vs.freeDestroyedVolumes)
	for range greetings {
		vs.term.Go(vs.handleHellos)
	}
	vs.scheduleReplacedCheck(state.Session{})
	vs.term.Go(func() {
		for _, all := range vs.list() {
			all.evictRemovedMembers()
			all.nameMachines()
		}
	})
}

// Of returns the Mounts of a volume, or nil if the volume is destroyed.
func (vs *Volumes) Of(n lcfs.VolumeNumber) *Mounts {
	exists := false
	if vs.term.View(func(v *state.View) { exists = v.HasVolume(n) }); !exists {
		return nil
	}
	if all := vs.find(n); all != nil {
		return all
	}
	return vs.addMounts(n, nil) // created in this term, so it has neither a session nor a keyring
}

// find returns the Mounts of a volume that may be destroyed, or nil if it has none.
func (vs *Volumes) find(n lcfs.VolumeNumber) *Mounts {
	vs.mu.Lock()
	defer vs.mu.Unlock()
	return vs.byNumber[n]
}

func (vs *Volumes) list() []*Mounts {
	vs.mu.Lock()
	defer vs.mu.Unlock()
	return slices.Collect(maps.Values(vs.byNumber))
}

func (vs *Volumes) readSessions() (rows []state.Session) {
	vs.term.View(func(v *state.View) { rows = v.Sessions() })
	return rows
}

var errDestroyed = lcfs.Errorf("open session", lcfs.Unauthenticated, "the volume is destroyed")

// Serve serves one stream of a mount on the machine member, until the stream or the term ends. It
// reports refusals on the stream.
func (vs *Volumes) Serve(stream grpc.BidiStreamingServer[wire.Up, wire.Down], member string) error {
	up, err := stream.Recv()
	if err != nil {
		return err
	}
	all := vs.Of(lcfs.VolumeOfClient(member))
	if all == nil {
		return stream.Send(errorMessage(up.Id, errDestroyed))
	}
	if refusal := all.holdHello(stream.Context(), up); refusal != nil {
		return stream.Send(refusal)
	}
	return all.serve(stream, up, member)
}

// ServeLane serves the lane, the second connection, of one of a machine's streams until that stream
// ends.
func (vs *Volumes) ServeLane(conn net.Conn, g lane.Greeting, member string) error {
	all := vs.Of(lcfs.VolumeOfClient(member))
	if all == nil {
		return errDestroyed
	}
	return all.serveLane(conn, g, member)
}

// Changes returns a counter that grows whenever a session begins, ends, gets a new stream or
// reports a takeover.
func (vs *Volumes) Changes() uint64 { return vs.changes.Load() }

// TellMasters sends all mounts the addresses of the masters.
func (vs *Volumes) TellMasters() { vs.tellMasters(func(*mountStream) bool { return true }) }

// WakeResting wakes the connected mounts that rest.
func (vs *Volumes) WakeResting() { vs.tellMasters(func(t *mountStream) bool { return t.resting }) }

func (vs *Volumes) tellMasters(isRecipient func(*mountStream) bool) {
	for _, all := range vs.list() {
		for _, t := range all.connectedStreams() {
			if isRecipient(t) {
				t.out.push(&wire.Down{Body: &wire.Down_Welcome{Welcome: &wire.Welcome{Masters: vs.term.Masters()}}})
			}
		}
	}
}

// watchTimeouts checks the timeouts of sessions and of lock leases until the term ends.
func (vs *Volumes) watchTimeouts() {
	tick := vs.term.Loops().NewTicker(decideEvery)
	defer tick.Stop()
	var before, now, confirmedBefore, confirmed time.Time
	for {
		select {
		case <-vs.term.Done():
			return
		case <-tick.C:
		}
		before, now = now, vs.term.Now()
		confirmedBefore, confirmed = confirmed, vs.term.ConfirmedNow()
		for _, all := range vs.list() {
			if all.hasExpiryBetween(before, now) || all.hasExpiryBetween(confirmedBefore, confirmed) {
				vs.term.Go(all.evictRemovedMembers)
			}
			all.updateSessions(func(t *sessions.Table) {
				all.dropLateLockHolders()
				for _, sid := range all.locks.Awaited() {
					t.RecordLockWait(time.Now(), sid)
				}
			})
		}
	}
}

// End is Mounts.End for a session of any volume.
func (vs *Volumes) End(sid lcfs.SessionID, why string) {
	var s state.Session
	vs.term.View(func(v *state.View) { s, _ = v.Session(sid) })
	if all := vs.find(s.Volume()); all != nil {
		all.End(sid, why)
	}
}

// ForgetSession is Mounts.ForgetSession for a session of any volume, after the masters have gone
// back. Files have changed under the session's locks, so its mount regains none.
func (vs *Volumes) ForgetSession(s *state.Session) {
	if all := vs.find(s.Volume()); all != nil {
		all.releaseLocks(s.SID)
		all.ForgetSession(s.SID)
	}
}
