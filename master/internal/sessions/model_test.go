package sessions

import (
	"flag"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"lcfs/pkg/lcfs"
)

var seed = flag.Uint64("seed", uint64(time.Now().UnixNano()), "of the model of mounts")

// world is a leader with the real table, and mounts that follow the rules of package metadata
// (model_mount_test.go). Each directory is a number that every change raises by one. Messages are
// under way for a random time, in their order.
type world struct {
	t       *testing.T
	run     uint64
	rnd     *rand.Rand
	now     time.Time
	table   *Table
	mounts  []*node
	applied map[lcfs.Ino]int // what the masters have
	told    map[lcfs.Ino]int // the newest that some program was told of
	visits  []visit          // requests that the leader works on
	turns   []*modelTurn
	counts  *coverage

	slow      int  // how long the leader works on requests, about
	apart     int  // how seldom mounts work in the same directory
	isClosing bool // programs begin no further operation

	wanted map[[2]uint64]time.Time // since when a lease is to go back: mount and directory
}

// coverage counts how often the runs of a test have reached the interesting cases.
type coverage struct {
	local       int // operations that needed no request
	alone       int // local operations under the volume lease
	kept        int // local changes under a recalled lease
	besideOpen  int // local changes beside another mount's open file
	firm        int // firm turns that have begun
	blocked     int // refused commits that a return waited for
	rested      int // resting notes that have ended leases
	restedOwing int // resting notes that have ended recalled leases
	overlapped  int // hellos that came before the log had finished with an earlier one
}

func newWorld(t *testing.T, run uint64, mounts int, counts *coverage) *world {
	w := &world{t: t, run: run, rnd: rand.New(rand.NewPCG(*seed, run)), now: time.Unix(1000, 0), counts: counts,
		applied: map[lcfs.Ino]int{}, told: map[lcfs.Ino]int{}, wanted: map[[2]uint64]time.Time{}}
	w.table = New(w.now, 1, nil)
	for i := range mounts {
		w.mounts = append(w.mounts, &node{sid: lcfs.SessionID{byte(i + 1)}, makesSeries: w.rnd.IntN(4) != 0,
			leases: map[lcfs.Ino]bool{}, known: map[lcfs.Ino]int{}, begun: map[lcfs.Ino]int{},
			grantOf: map[lcfs.Ino]int{}, elsewhere: map[lcfs.Ino][]lcfs.Ino{}})
	}
	return w
}

func (w *world) failf(format string, args ...any) {
	w.t.Helper()
	w.t.Fatalf("run %d: "+format, append([]any{w.run}, args...)...)
}

// pass lets time go by, but not for mounts that would rightly be taken for dead: messages
// get through in time here.
func (w *world) pass(d time.Duration) {
	for _, since := range w.wanted {
		if w.now.Sub(since) > SilentLimit/2 {
			return
		}
	}
	w.now = w.now.Add(d)
}

type visit struct {
	*Access
	from *node
	ask  message
	rows message // of a get, which reads them first
}

type message struct {
	// up: get, turn, free, commit, journal, data, returned, release, close, unused, upgrade,
	// rest, wake; down: rows, busy, done, leased, stale, grant, recall
	kind   string
	op     *operation // that waits for the answer; nil for a journal's batch
	dirs   []lcfs.Ino // of the request or the leases; a request reads or changes the first one
	value  int        // of the directory; for a commit the one that it makes
	floor  int        // what the answer must show at least
	begun  int        // when it was asked
	write  bool       // of a grant; of a turn: a commit follows
	firm   bool
	series bool
	number uint64        // of the volume lease, a turn or a hello
	grants int           // sent before the rows were read
	hold   time.Duration // of a recall
	open   []lcfs.Ino    // of a grant, a return, a close, a hello, or a get that opens a file
	turn   *Turn         // in which the request is answered
}

func (d message) isCommit() bool {
	return d.kind == "commit" || d.kind == "journal" || d.kind == "data"
}

// tell carries out the table's decisions after an event.
func (w *world) tell(actions []Action) {
	for _, a := range append(actions, w.table.AdvanceQueues(w.now)...) {
		switch m := w.mounts[a.SID[0]-1]; a.Kind {
		case BeginTurn:
			w.beginTurn(m, a)
		case TurnOver:
			w.turns = slices.DeleteFunc(w.turns, func(u *modelTurn) bool { return u.Turn == a.Turn })
		case Sleep:
			w.writeNote(m, 0)
		case Grant:
			if m.hasSaidRest {
				w.failf("a resting session gets leases on %v", a.Dirs)
			}
			m.given++
			m.down = append(m.down, message{kind: "grant", dirs: a.Dirs, write: a.Write, number: a.Number, open: a.Open})
		case Recall:
			m.down = append(m.down, message{kind: "recall", dirs: a.Dirs, hold: a.Length})
			for _, dir := range a.Dirs {
				if lease := [2]uint64{uint64(m.sid[0]), uint64(dir)}; w.wanted[lease].IsZero() {
					w.wanted[lease] = w.now
				}
			}
		default:
			w.failf("%+v", a)
		}
	}
}

// lead has the leader take the next message of a mount, or finish a request.
func (w *world) lead(m *node) {
	if len(w.visits) > 0 && w.rnd.IntN(w.slow) == 0 {
		w.finish(w.rnd.IntN(len(w.visits)))
		return
	}
	if len(m.log) > 0 && w.rnd.IntN(w.slow) == 0 {
		w.applyNote(m)
		return
	}
	if len(m.up) == 0 {
		return
	}
	ask := m.up[0]
	m.up = m.up[1:]
	switch ask.kind {
	case "returned":
		w.takeBack(m, ask)
	case "rest", "wake":
		w.handleHello(m, ask)
	case "close":
		w.table.Opens.Remove(m.sid, uint64(ask.open[0]))
	case "release":
		w.tell(w.table.ReleaseTurn(w.now, m.sid, ask.number))
	case "turn":
		w.queueTurn(m, ask)
	case "unused", "upgrade", "free":
		w.prefetch(m, ask)
	case "get":
		w.beginGet(m, ask)
	default:
		w.beginCommit(m, ask)
	}
}

func (w *world) takeBack(m *node, back message) {
	w.noteOpen(m, back.open)
	w.table.ReturnLeases(w.now, m.sid, back.number, back.dirs)
	for _, dir := range back.dirs {
		delete(w.wanted, [2]uint64{uint64(m.sid[0]), uint64(dir)})
	}
	w.tell(nil)
}

func (w *world) noteOpen(m *node, files []lcfs.Ino) {
	for _, ino := range files {
		w.table.Opens.Add(m.sid, Opened{Ino: ino, Dir: homeOf(ino)})
	}
}

func (w *world) beginGet(m *node, ask message) {
	v, recalls := w.table.BeginAccess(w.now, m.sid, ask.write, ask.dirs)
	if w.tell(recalls); v == nil {
		if ask.turn != nil && !ask.turn.ended {
			w.failf("a running turn waits for a lease")
		}
		w.queueTurn(m, ask)
		return
	}
	w.tell(w.table.GiveLeases(w.now, v))
	w.noteOpen(m, ask.open)
	rows := message{value: w.applied[ask.dirs[0]], grants: m.given}
	w.visits = append(w.visits, visit{Access: v, from: m, ask: ask, rows: rows})
}

func (w *world) beginCommit(m *node, ask message) {
	c := commitOn(ask.dirs[0], ask.dirs[0])
	if ask.op != nil {
		c.Inodes = nil
		for _, ino := range ask.op.inodes() {
			c.Inodes = append(c.Inodes, commitOn(ino, homeOf(ino)).Inodes...)
		}
	}
	v, recalls := w.table.BeginCommit(w.now, m.sid, w.rnd.Uint64(), c, ask.dirs)
	switch w.tell(recalls); {
	case v != nil:
		if ask.series {
			v.ContinueSeries()
		}
		w.visits = append(w.visits, visit{Access: v, from: m, ask: ask})
	case ask.kind == "journal":
		w.failf("a change made under a lease is refused")
	default:
		m.down = append(m.down, message{kind: "leased", op: ask.op})
	}
}

func (w *world) finish(i int) {
	if v := w.visits[i]; v.ask.isCommit() { // a mount's changes are made in their order
		i = slices.IndexFunc(w.visits, func(o visit) bool { return o.from == v.from && o.ask.isCommit() })
	}
	v := w.visits[i]
	w.visits = slices.Delete(w.visits, i, i+1)
	answer := message{kind: "rows", op: v.ask.op, value: v.rows.value, grants: v.rows.grants}
	if v.ask.isCommit() {
		answer.kind, answer.value = w.apply(v), v.ask.value
	}
	w.tell(w.table.EndAccess(w.now, v.Access, answer.kind != "stale"))
	v.from.down = append(v.from.down, answer)
	if v.ask.turn != nil && !v.ask.firm {
		w.tell(w.table.EndTurn(w.now, v.ask.turn))
	}
}

// apply applies a commit unless it was made from old rows, and returns the kind of the answer.
func (w *world) apply(v visit) string {
	switch dir := v.ask.dirs[0]; {
	case v.ask.kind == "data":
	case v.ask.value == w.applied[dir]+1:
		w.applied[dir]++
	case v.ask.kind == "journal":
		w.failf("a change made under a lease is made from old rows")
	default:
		return "stale"
	}
	w.checkTurnsHold(v)
	return "done"
}

// comeAndGo begins the session of a mount, or ends it if nothing of it is under way.
func (w *world) comeAndGo(m *node) {
	switch {
	case !m.there:
		w.table.Hello(w.now, m.sid, 0)
		w.table.BeginWake(m.sid)
		w.table.Claim(w.now, m.sid, nil)
		m.there = true
	case m.isIdle():
		w.table.ForgetSession(m.sid)
		w.table.Opens.Replace(m.sid, nil)
		m.forgetLeases()
		m.there, m.files, m.restState = false, [2]openFile{}, restState{}
	}
	w.tell(nil)
}

// step lets the leader, a mount or one of its programs do one thing.
func (w *world) step(m *node) {
	switch n := w.rnd.IntN(12); {
	case n < 4:
		w.lead(m)
	case m.isGreeting:
		w.awaitWelcome(m)
	case m.isResting:
		m.down = nil // a resting stream carries no return
	case n < 8:
		w.hear(m)
	case n < 10:
		w.work(m)
	case n < 11:
		w.useFile(m, &m.files[w.rnd.IntN(len(m.files))])
	default:
		w.endHolds(m)
	}
	m.returnIfFlushed()
}

// checkNoDeadlock stops the clock, and lets the mounts finish what they have begun. So no timeout
// hides a cycle, or a queue that the table forgets to advance.
func (w *world) checkNoDeadlock() {
	w.isClosing = true
	isBusy := func(m *node) bool { return !m.isIdle() }
	for steps := 0; slices.ContainsFunc(w.mounts, isBusy) || len(w.turns) > 0; steps++ {
		if steps == 100_000 {
			w.failf("deadlock: %d turns wait, %d leases are recalled", len(w.turns), len(w.wanted))
		}
		w.step(w.mounts[w.rnd.IntN(len(w.mounts))])
	}
}

// checkNoStarvation fails if an operation has waited for longer than limit.
func (w *world) checkNoStarvation(m *node, limit time.Duration) {
	for _, op := range [...]*operation{m.op, m.files[0].op, m.files[1].op} {
		if op != nil && w.now.Sub(op.began) > limit {
			w.failf("starvation: mount %d has waited for %v, for inodes %v", m.sid[0], limit, op.inodes())
		}
	}
}

func (w *world) keepAlive() {
	for _, m := range w.mounts {
		w.table.RecordKeepAlive(w.now, m.sid, false)
	}
	w.tell(w.table.Decide(w.now))
}

// TestMountsSeeOneTruth lets slow mounts work at random under the decisions of the table. They
// come, rest and go, so that at times one is alone.
func TestMountsSeeOneTruth(t *testing.T) {
	t.Log("seed", *seed)
	var counts coverage
	for run := range uint64(600) {
		w := newWorld(t, run, 3, &counts)
		w.slow, w.apart = 1+int(run%20), 1+int(run%7)
		for range 2500 {
			m := w.mounts[w.rnd.IntN(len(w.mounts))]
			if !m.there || w.rnd.IntN(100) == 0 {
				if w.rnd.IntN(50) == 0 || m.there {
					w.comeAndGo(m)
				}
				continue
			}
			w.restOrWake(m)
			w.step(m)
			w.pass(time.Duration(w.rnd.IntN(100)) * time.Millisecond)
			w.keepAlive()
			w.expireTurns()
		}
		w.checkNoDeadlock()
	}
	t.Logf("%+v", counts)
	if counts.local < 5000 || min(counts.alone, counts.firm, counts.besideOpen, counts.blocked) < 100 {
		t.Error("the runs miss an interesting case")
	}
	if min(counts.rested, counts.restedOwing, counts.overlapped) < 50 {
		t.Error("the runs miss an interesting case of a rest")
	}
}

// TestNoMountStarves lets five fast mounts compete without a pause. A round trip takes a few
// milliseconds, so a hold has several changes. In half of the runs, two directories rotate each
// between two mounts, and the fifth mount sometimes needs both.
func TestNoMountStarves(t *testing.T) {
	t.Log("seed", *seed)
	var counts coverage
	for run := range uint64(60) {
		w := newWorld(t, run, 5, &counts)
		w.slow, w.apart = 1+int(run%3), 1
		for i, m := range w.mounts {
			w.comeAndGo(m)
			if run%2 == 0 && i > 0 {
				m.favorite, m.makesSeries = lcfs.Ino(1+i%2), true
			}
		}
		for range 40_000 {
			m := w.mounts[w.rnd.IntN(len(w.mounts))]
			w.step(m)
			w.now = w.now.Add(50 * time.Microsecond)
			w.expireTurns()
			w.checkNoStarvation(m, time.Second)
		}
		w.checkNoDeadlock()
	}
	t.Logf("%+v", counts)
	if min(counts.kept, counts.firm, counts.besideOpen, counts.blocked) < 100 {
		t.Error("the runs miss an interesting case")
	}
}
