package mounts

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"lcfs/internal/status"
	"lcfs/internal/synclog"
	"lcfs/master/internal/placement"
	"lcfs/master/internal/sessions"
	"lcfs/master/internal/state"
	"lcfs/master/internal/term"
	"lcfs/pkg/fault"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/locks"
	"lcfs/pkg/wait"
	"lcfs/pkg/wire"
)

// Config holds the parts of the leader that Mounts needs.
type Config struct {
	Term     *term.Term
	Servers  Servers
	Ports    Ports
	Chunks   Chunks
	Metrics  Metrics
	Capacity Capacity
	// ShutOut makes the cluster refuse a machine's certificate, and reports whether that succeeded.
	ShutOut func(machine string) bool
	// CheckMemory refuses a mount that has seen log entries which the masters have lost. Kinds:
	// Fenced, the mount must begin a new session; Unavailable, the masters may yet turn out to have
	// the entries. The position is nil if the mount has seen nothing.
	CheckMemory func(context.Context, *wire.LogPosition) error
	SyncLog     *synclog.Log // nil unless the volume is local
	Fault       *fault.Set
}

// Capacity shares the masters' disks among the volumes.
type Capacity interface {
	// Judge reports whether a volume must add no metadata, and whether that may soon be so.
	// underWay is the size of the caller's commands that are not applied yet.
	Judge(n lcfs.VolumeNumber, underWay int64) (refused, scarce bool)
	// IsScarce returns a recent second result of Judge, and never waits.
	IsScarce(lcfs.VolumeNumber) bool
}

// Servers is the leader's interface to the chunkservers.
type Servers interface {
	// Follow sends a session the list of chunkservers and its changes, until stop is called. has
	// names the list that the mount already has. send must not block.
	Follow(sid lcfs.SessionID, has *wire.KnownServers, send func(*wire.Servers)) (stop func())
	// Refuse tells the chunkservers to refuse sessions that have ended.
	Refuse(sessions ...lcfs.SessionID)
}

// Ports gathers the results of the mounts' probes (package reach).
type Ports interface {
	// MountRound returns the pause that a mount should leave between two probes of a chunkserver; 0
	// for no probes.
	MountRound() time.Duration
	// ReportUnreached records the chunkservers to which the mount at place cannot connect.
	ReportUnreached(sid lcfs.SessionID, place string, servers []string)
}

// Chunks places new chunks and knows the free space.
type Chunks interface {
	// OpenChunk chooses the servers for a new chunk of a volume.
	OpenChunk(n lcfs.VolumeNumber, o *wire.OpenChunk, d *placement.Doubts) (*state.OpenChunk, error)
	// NoteOpened tells that such a chunk is in the state now.
	NoteOpened(*state.Chunk)
	// ReportFailures records that writing a chunk failed on the given servers.
	ReportFailures(chunk lcfs.ChunkID, on []string, d *placement.Doubts)
	// StatFS returns the volume's used and free space.
	StatFS(project lcfs.ProjectID) *wire.StatFSReply
	// LimitToShare lowers the free space to the room that a volume may still take.
	LimitToShare(n lcfs.VolumeNumber, r *wire.StatFSReply)
}

// Metrics receives the durations of requests.
type Metrics interface {
	// Got records that rows were read for a mount.
	Got(took time.Duration)
	// Did records that a mount got the result of a command.
	Did(c *wire.Command, outcome lcfs.Kind, took time.Duration)
}

const decideEvery = 250 * time.Millisecond

// Mounts holds the leader's knowledge of the sessions of one volume: their streams, leases, locks
// and open inodes.
type Mounts struct {
	cfg  Config
	term *term.Term
	log  *slog.Logger

	volumes *Volumes
	number  lcfs.VolumeNumber
	project lcfs.ProjectID // of the whole volume; 0 in the first one

	// noting is held while a sleep note, or its removal, is submitted to the log. Take it before
	// mu.
	noting  sync.Mutex
	ring    atomic.Pointer[keys.Keyring] // nil while there is no volume
	ringing sync.Mutex                   // held while ring is replaced
	renewal renewalProgress

	suspending wait.Mutex // held by Suspend and Resume; take it before all other locks

	mu      sync.Mutex // never held over I/O or while the state is read
	table   *sessions.Table
	opens   *sessions.Opens
	turns   map[*sessions.Turn]chan<- time.Duration // see queueTurn
	locks   *locks.Table
	recalls map[locks.File]lockRecall
	byID    map[lcfs.SessionID]*mountStream
	resumed chan struct{} // nil unless the volume is suspended; closed by Resume
	tallies tallies
	recent  recallLog
	events  status.MountEvents
	// the last takeover of each session that has reported one; a value never changes
	takeovers map[lcfs.SessionID]*status.Takeover
	versions  map[lcfs.SessionID]string // of lcfs, as of the last hello to this leader
	gate      chan struct{}             // closed and replaced when waiting requests should try again
	// when reservations were last recalled; the keys have no amount
	roomRecalls map[state.Reservation]time.Time
	// for each project with a runFreeRounds: the round that has not begun yet, or nil
	rounds map[lcfs.ProjectID]*freeRound
}

// addMounts makes the Mounts of a volume with its known sessions, unless another call is faster.
func (vs *Volumes) addMounts(n lcfs.VolumeNumber, known []lcfs.SessionID) *Mounts {
	all := &Mounts{cfg: vs.cfg, term: vs.term, log: vs.term.Log, volumes: vs, number: n,
		locks: locks.New(),
		byID:  map[lcfs.SessionID]*mountStream{}, tallies: tallies{of: map[lcfs.SessionID]*mountTally{}},
		events:  newMountEvents(),
		recalls: map[locks.File]lockRecall{}, takeovers: map[lcfs.SessionID]*status.Takeover{},
		versions:    map[lcfs.SessionID]string{},
		roomRecalls: map[state.Reservation]time.Time{},
		rounds:      map[lcfs.ProjectID]*freeRound{},
		gate:        make(chan struct{}), turns: map[*sessions.Turn]chan<- time.Duration{}}
	all.table, all.locks.Closed = sessions.New(time.Now(), all.term.Number, known), true
	all.opens, all.table.NoteRecall = all.table.Opens, all.noteRecall
	all.view(func(v *state.View) {
		if row, further := v.Volume(n); further {
			all.project, all.log = row.Project, all.log.With("volume", row.Name)
		}
		if !v.SuspendedSince(n).IsZero() {
			all.pause()
		}
	})
	vs.mu.Lock()
	defer vs.mu.Unlock()
	vs.byNumber[n] = cmp.Or(vs.byNumber[n], all)
	return vs.byNumber[n]
}

// view calls f with the state as far as it is this volume's. All that a mount learns of the state
// must come from here.
func (all *Mounts) view(f func(v *state.View)) {
	all.term.View(func(v *state.View) { f(v.In(all.number)) })
}

// connectedStreams returns the current stream of each connected session.
func (all *Mounts) connectedStreams() []*mountStream {
	all.mu.Lock()
	defer all.mu.Unlock()
	return slices.Collect(maps.Values(all.byID))
}

// updateSessions applies an event to the session table and carries out the table's decisions.
func (all *Mounts) updateSessions(event func(t *sessions.Table)) {
	all.mu.Lock()
	event(all.table)
	all.openLockTableIfSettled()
	now := time.Now()
	all.recordLastStall()
	actions := all.table.Decide(now)
	all.sendLeaseActions(actions)
	if all.table.Retry() {
		all.openGate()
	}
	all.mu.Unlock()
	for _, a := range actions {
		switch a.Kind {
		case sessions.End:
			all.term.Go(func() { all.End(a.SID, a.Why) })
		case sessions.Sleep:
			all.term.Go(func() { all.noteSilentSession(a.SID) })
		}
	}
}

// recordLastStall lets the table judge silences up to now. The caller holds all.mu.
func (all *Mounts) recordLastStall() {
	stall := all.term.LastStall()
	all.table.RecordStall(stall.Began, stall.Ended)
}

// openGate has the waiting requests try again. The caller holds all.mu.
func (all *Mounts) openGate() {
	close(all.gate)
	all.gate = make(chan struct{})
}

// End ends a session in the log without its mount's consent.
func (all *Mounts) End(sid lcfs.SessionID, why string) {
	var s state.Session
	all.view(func(v *state.View) { s, _ = v.Session(sid) })
	all.log.Warn("ending a session", "session", sid, "mount", s.Place(), "member", s.Client, "why", why)
	all.mu.Lock()
	putEvent(all.events.Ended, sid.String(), why)
	all.mu.Unlock()
	if _, err := all.term.Propose(&state.EndSession{SID: sid}); err != nil {
		all.log.Warn("session not ended", "session", sid, "err", err)
		return
	}
	all.ForgetSession(sid)
}

// ForgetSession releases everything that a session held. The session must have ended in the log.
// Its mount may regain the locks.
func (all *Mounts) ForgetSession(sid lcfs.SessionID) {
	all.mu.Lock()
	all.opens.Replace(sid, nil)
	all.sendLockAnswers(all.locks.End(sid))
	t := all.byID[sid]
	delete(all.byID, sid)
	delete(all.tallies.of, sid)
	delete(all.takeovers, sid)
	delete(all.versions, sid)
	all.mu.Unlock()
	if t != nil {
		t.sendSessionEnded()
	}
	all.volumes.changes.Add(1)
	all.cfg.Servers.Refuse(sid) // after the mount is told, so it gets no rows that it cannot use
	all.updateSessions(func(t *sessions.Table) {
		all.opens.Replace(sid, nil) // requests that were under way may have added some
		t.ForgetSession(sid)
	})
	all.term.Wake()
}
