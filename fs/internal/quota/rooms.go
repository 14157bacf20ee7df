package quota

import (
	"context"
	"sync"
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/wait"
	"lcfs/pkg/wire"
)

const (
	trustFor  = 8 * time.Second // the masters wait for 10 s
	idleAfter = 5 * time.Second
	// how long a claim waits for other mounts' room: longer than the masters wait for a silent one
	patience = 15 * time.Second
	// bounds of the pause between two tries of such a claim
	firstPause, lastPause = time.Millisecond, 250 * time.Millisecond
	longestRound          = time.Second + lastPause // the leader answers MakeRoom within a second
)

// Beyond its need, a mount asks for firstStep, then for twice as much each time, up to lastStep.
var (
	firstStep = lcfs.Amount{Bytes: 4 << 20, Files: 256}
	lastStep  = lcfs.Amount{Bytes: 128 << 20, Files: 8192}
)

// Master is the part of the session that this package uses. Package session documents the methods.
type Master interface {
	Do(context.Context, *wire.Command) (*wire.Result, error)
	MakeRoom(_ context.Context, _ lcfs.ProjectID, waited time.Duration) (again bool, err error)
	FindRuling(context.Context, ...lcfs.ProjectID) ([]lcfs.ProjectID, error)
	FindClass(context.Context, lcfs.ProjectID) (lcfs.StorageClass, error)
	Clock() time.Duration
}

// Data holds the uncommitted bytes of files. Package filedata documents the methods.
type Data interface {
	PendingBytes(lcfs.Ino) int64
	Memory() (writes, cache, unused int64)
	WriteOut(context.Context, ...lcfs.Ino) error
}

// Rooms holds a mount's room in all projects. It is safe for concurrent use.
type Rooms struct {
	master      Master
	data        Data
	sendJournal func(context.Context) error
	due         chan struct{} // wakes Run

	mu      sync.Mutex
	of      map[lcfs.ProjectID]*room
	rulings map[lcfs.ProjectID]lcfs.ProjectID // see borders.go
	session uint64                            // rises with each Reset
	// the previous process may have left dirty data, of which no room knows
	inherited bool
}

// room is the mount's account in one project.
type room struct {
	id   lcfs.ProjectID
	turn chan struct{} // holds a token during a request

	spare   lcfs.Amount
	claimed lcfs.Amount // by the open claims
	taken   lcfs.Amount // by all claims so far
	step    lcfs.Amount
	low     lowMarks
	written map[lcfs.Ino]*growth

	allowance allowance // lasts as long as the spare room

	class lcfs.StorageClass // as of the last answer: see Class

	// the calls of ExpectRoom so far, and how many of their files are released
	expected, released int

	trusted   time.Duration // the spare room lasts until then
	used      time.Duration // time of the last claim
	users     int           // goroutines that have or await the turn, or will
	holds     bool          // the masters may hold a reservation
	scarce    bool          // the last answer had fewer bytes than the mount wanted
	recalled  bool
	returning bool
}

// New returns the Rooms of a mount. Call Connect before any other method, and start Run.
func New(m Master) *Rooms {
	return &Rooms{master: m, due: make(chan struct{}, 1), of: map[lcfs.ProjectID]*room{},
		rulings: map[lcfs.ProjectID]lcfs.ProjectID{}}
}

// Connect connects the parts that hold pending growth. sendJournal submits the journal's changes.
func (rs *Rooms) Connect(data Data, sendJournal func(context.Context) error) {
	rs.data, rs.sendJournal = data, sendJournal
}

// Inherit says that the dirty data of the previous process is there.
func (rs *Rooms) Inherit() {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	rs.inherited = true
}

// Reset forgets all reservations when the session has ended.
func (rs *Rooms) Reset() {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	rs.session++
	clear(rs.rulings) // the masters may have gone back to a backup
	for _, r := range rs.of {
		r.spare, r.low, r.allowance.credit = lcfs.Amount{}, lowMarks{}, 0
	}
}

// findOrCreate returns the room of a project, and creates it if there is none. mu is held.
func (rs *Rooms) findOrCreate(id lcfs.ProjectID) *room {
	r := rs.of[id]
	if r == nil {
		r = &room{id: id, turn: make(chan struct{}, 1), step: firstStep, written: map[lcfs.Ino]*growth{},
			allowance: allowance{unseen: map[lcfs.Ino]int64{}}}
		rs.of[id] = r
	}
	return r
}

// Recall makes the mount flush its changes in a project and return the rest of its room. It returns
// at once.
func (rs *Rooms) Recall(id lcfs.ProjectID) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if rs.of[id] == nil && len(rs.of) >= lcfs.MaxProjects {
		return
	}
	r := rs.findOrCreate(id) // the reservation may be that of the previous process
	r.recalled, r.holds, r.step, r.low = true, true, lcfs.Amount{}, lowMarks{}
	wait.Wake(rs.due)
}

// RecallAll is Recall for all projects in which the mount has room. It reports whether any room has
// yet to go back.
func (rs *Rooms) RecallAll() (isHolding bool) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	for _, r := range rs.of {
		if r.holds && !r.returning {
			r.recalled = true
			wait.Wake(rs.due)
		}
		isHolding = isHolding || r.holds || r.returning
	}
	return isHolding
}

// Run returns room that is idle or recalled, and tops up room that runs low, until ctx ends.
func (rs *Rooms) Run(ctx context.Context) error {
	var asking sync.WaitGroup
	defer asking.Wait()
	tick := wait.LoopsOf(ctx).NewTicker(time.Second)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		case <-rs.due:
		}
		for _, r := range rs.roomsDueForReturn() {
			asking.Go(func() { rs.returnRoom(ctx, r) })
		}
		for _, r := range rs.roomsDueForTopUp() {
			asking.Go(func() { rs.topUpRoom(ctx, r) })
		}
	}
}

// roomsDueForReturn returns the rooms to give back now, and forgets the rooms that are over.
func (rs *Rooms) roomsDueForReturn() (list []*room) {
	now := rs.master.Clock()
	rs.mu.Lock()
	defer rs.mu.Unlock()
	for id, r := range rs.of {
		idle := now-r.used >= idleAfter && r.users == 0 && r.claimed == lcfs.Amount{}
		switch {
		case r.returning:
		case r.recalled || idle && (r.holds || len(r.written) > 0):
			r.recalled, r.returning = false, true
			list = append(list, r)
		case idle:
			delete(rs.of, id)
		}
	}
	return list
}

// returnRoom returns the spare room at once, and the rest after a flush.
func (rs *Rooms) returnRoom(ctx context.Context, r *room) {
	_, _, err := rs.requestRoom(ctx, r, request{exact: true})
	rs.mu.Lock()
	holds := r.holds
	rs.mu.Unlock()
	if err == nil && holds {
		if err = rs.flushProject(ctx, r); err == nil {
			_, _, err = rs.requestRoom(ctx, r, request{exact: true})
		}
	}
	rs.mu.Lock()
	defer rs.mu.Unlock()
	r.returning = false
	if r.recalled && err == nil { // after an error, the next tick tries again
		wait.Wake(rs.due)
	}
}
