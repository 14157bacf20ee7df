package sessions

import (
	"cmp"
	"flag"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"lcfs/pkg/lcfs"
)

var seed = flag.Uint64("seed", uint64(time.Now().UnixNano()), "of the model of mounts")

// world is a leader with the real table, and mounts that follow the rules of package names, in
// little: each directory is a number that every change raises by one. Messages are under way for as
// long as chance wants, in their order.
type world struct {
	t       *testing.T
	rnd     *rand.Rand
	now     time.Time
	table   *Table
	mounts  []*node
	applied map[lcfs.Ino]int // what the masters have
	told    map[lcfs.Ino]int // the newest that some program was told of
	visits  []visit          // requests that the leader works on
	local   int              // operations that needed no request
	alone   int              // those of them under the lease on the whole volume
	slow    int              // how long the leader works on requests, about
	apart   int              // how seldom mounts work in the same directory

	turns map[*Turn]*modelTurn
	firm  int // firm turns that have begun

	wanted map[[2]uint64]time.Time // since when a lease is to go back: mount and directory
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

type node struct {
	sid        lcfs.SessionID
	there      bool   // it has a session
	number     uint64 // of the lease on the whole volume
	up, down   []message
	leases     map[lcfs.Ino]bool // true: to write
	begun      map[lcfs.Ino]int  // counts the leases on each directory
	known      map[lcfs.Ino]int  // asked for since the last one began, or changed by this mount
	journal    []message         // sent, without an answer
	returning  []lcfs.Ino        // leases that go back when the journal is empty
	asked      *message          // by a program that waits
	retry      lcfs.Ino          // the directory of a change that was refused
	given, got int               // grants that were sent, and received
	grantOf    map[lcfs.Ino]int  // the one with which each lease began
}

type message struct {
	// up: get, alone, turn, free, commit, journal, returned, unused, upgrade; down: rows, busy,
	// done, leased, stale, grant, recall
	kind   string
	dir    lcfs.Ino
	value  int // of the directory; for a commit the one that it makes
	floor  int // what the answer must show at least
	begun  int // when it was asked
	write  bool
	leases []lcfs.Ino
	number uint64
	grants int   // sent before the rows were read
	turn   *Turn // in which the request is answered
}

func (w *world) tell(actions []Action) {
	for _, a := range append(actions, w.table.AdvanceQueues(w.now)...) {
		for _, m := range w.mounts {
			if m.sid != a.SID {
				continue
			}
			switch {
			case a.Kind == End:
				w.t.Fatalf("%+v", a)
			case a.Kind == BeginTurn:
				w.beginTurn(m, a)
			case a.Kind == TurnOver:
				delete(w.turns, a.Turn)
			case a.Kind == Grant:
				m.given++
				m.down = append(m.down, message{kind: "grant", leases: a.Dirs, write: a.Write, number: a.Number})
			default:
				m.down = append(m.down, message{kind: "recall", leases: a.Dirs})
				for _, dir := range a.Dirs {
					if lease := [2]uint64{uint64(m.sid[0]), uint64(dir)}; w.wanted[lease].IsZero() {
						w.wanted[lease] = w.now
					}
				}
			}
		}
	}
}

// lead has the leader take the next message of a mount, or finish something.
func (w *world) lead(m *node) {
	if len(w.visits) > 0 && w.rnd.IntN(w.slow) == 0 {
		w.finish(w.rnd.IntN(len(w.visits)))
		return
	}
	if len(m.up) == 0 {
		return
	}
	ask := m.up[0]
	m.up = m.up[1:]
	if ask.kind == "returned" {
		w.table.ReturnLeases(w.now, m.sid, ask.number, ask.leases)
		defer w.tell(nil)
		for _, dir := range ask.leases {
			delete(w.wanted, [2]uint64{uint64(m.sid[0]), uint64(dir)})
		}
		return
	}
	if w.leadAtDistance(m, &ask) {
		return
	}
	switch v := w.beginAccess(m, ask); {
	case v != nil:
		w.visits = append(w.visits, visit{v, m, ask, message{value: w.applied[ask.dir], grants: m.given}})
	case w.turns[ask.turn] != nil:
		w.t.Fatalf("a turn waits for a lease")
	case ask.kind == "journal":
		w.t.Fatalf("a change made under a lease is refused")
	case ask.kind == "commit":
		m.down = append(m.down, message{kind: "leased", dir: ask.dir})
	default: // waits, and lets others pass
		m.up = append(m.up, ask)
	}
}

func (w *world) beginAccess(m *node, ask message) *Access {
	dirs := []lcfs.Ino{ask.dir}
	if ask.kind == "commit" || ask.kind == "journal" {
		v, actions := w.table.BeginCommit(w.now, m.sid, w.rnd.Uint64(), commitOn(ask.dir, ask.dir), dirs)
		if w.tell(actions); v != nil && w.rnd.IntN(4) == 0 {
			v.ContinueSeries()
		}
		return v
	}
	v, actions := w.table.BeginAccess(w.now, m.sid, ask.kind == "alone", dirs)
	if w.tell(actions); v != nil {
		w.tell(w.table.GiveLeases(w.now, v))
	}
	return v
}

func (w *world) finish(i int) {
	if v := w.visits[i]; v.write { // a mount's changes are made in their order
		i = slices.IndexFunc(w.visits, func(o visit) bool { return o.from == v.from && o.write })
	}
	v := w.visits[i]
	w.visits = slices.Delete(w.visits, i, i+1)
	answer, ok := message{kind: "rows", dir: v.ask.dir}, true
	if v.ask.kind == "commit" || v.ask.kind == "journal" {
		if answer.kind, ok = "done", v.ask.value == w.applied[v.ask.dir]+1; ok {
			w.applied[v.ask.dir]++
			w.checkTurnsHold(v)
		} else if answer.kind = "stale"; v.ask.kind == "journal" {
			w.t.Fatalf("a change made under a lease is made from old rows")
		}
	}
	answer.value = w.applied[v.ask.dir]
	if v.ask.kind == "get" {
		answer.value, answer.grants = v.rows.value, v.rows.grants
	}
	v.from.down = append(v.from.down, answer)
	w.tell(w.table.EndAccess(w.now, v.Access, ok))
}

// hear has a mount take its next message.
func (w *world) hear(m *node) {
	if len(m.down) == 0 {
		return
	}
	d := m.down[0]
	m.down = m.down[1:]
	switch d.kind {
	case "grant":
		m.got++
		if m.number = d.number; m.number != 0 {
			m.begin()
		}
		for _, dir := range d.leases {
			if _, had := m.leases[dir]; !had {
				delete(m.known, dir)
				m.begun[dir]++
				m.grantOf[dir] = m.got
			}
			m.leases[dir] = d.write
		}
	case "recall":
		for _, dir := range d.leases {
			if m.leases[dir] {
				m.returning = append(m.returning, dir)
			} else {
				m.up = append(m.up, message{kind: "returned", leases: []lcfs.Ino{dir}})
			}
			delete(m.leases, dir)
		}
	default:
		w.answered(m, d)
	}
	if len(m.returning) > 0 && len(m.journal) == 0 {
		back := message{kind: "returned", leases: m.returning}
		if slices.Contains(m.returning, lcfs.WholeVolume) {
			back.number = m.number
		}
		m.up, m.returning = append(m.up, back), nil
	}
}

// begin forgets all leases, and what was known under them but for what it has changed since.
func (m *node) begin() {
	clear(m.leases)
	for dir := range lcfs.Ino(4) {
		if !slices.ContainsFunc(m.journal, func(c message) bool { return c.dir == dir }) {
			delete(m.known, dir)
		}
		m.begun[dir]++
		m.grantOf[dir] = m.got
	}
}

// comeAndGo begins the session of a mount, or ends it if nothing of it is under way.
func (w *world) comeAndGo(m *node) {
	switch {
	case !m.there:
		w.table.Hello(w.now, m.sid, 0)
		w.table.BeginWake(m.sid)
		w.table.Claim(w.now, m.sid, nil)
		m.there = true
	case m.asked == nil && m.retry == 0 && len(m.up)+len(m.down)+len(m.journal)+len(m.returning) == 0 &&
		!slices.ContainsFunc(w.visits, func(v visit) bool { return v.from == m }):
		w.table.ForgetSession(m.sid)
		w.endTurns(func(u *Turn) bool { return u.session.sid == m.sid })
		m.begin()
		m.there = false
		for lease := range w.wanted {
			if lease[0] == uint64(m.sid[0]) {
				delete(w.wanted, lease)
			}
		}
	}
}

func (w *world) answered(m *node, d message) {
	if len(m.journal) > 0 && d.kind == "done" && m.journal[0].dir == d.dir {
		m.journal = m.journal[1:]
		return
	}
	ask := *m.asked
	if m.asked = nil; d.kind == "leased" || d.kind == "stale" {
		m.retry = d.dir
	}
	switch {
	case d.kind == "rows" && d.value < ask.floor:
		w.t.Fatalf("a request shows %d of directory %d, after somebody was told of %d", d.value, d.dir, ask.floor)
	case d.kind == "rows": // maybe before the one who has made the change hears of it
		w.told[d.dir] = max(w.told[d.dir], d.value)
	case d.kind == "done":
		w.told[d.dir] = max(w.told[d.dir], ask.value)
	}
	if (d.kind == "rows" || d.kind == "done") && ask.begun == m.begun[d.dir] || d.grants >= max(1, m.grantOf[d.dir]) {
		m.known[d.dir] = d.value
	}
}

// work has a program of a mount do something.
func (w *world) work(m *node) {
	if m.asked != nil {
		return
	}
	dir := lcfs.Ino(1 + w.rnd.IntN(3))
	if w.rnd.IntN(w.apart) != 0 {
		dir = lcfs.Ino(m.sid[0]) // mostly its own
	}
	dir = cmp.Or(m.retry, dir)
	value, known := m.known[dir]
	write, leased := m.leases[dir]
	_, alone := m.leases[lcfs.WholeVolume]
	if alone {
		write, leased = true, true
	}
	ask := message{kind: "get", dir: dir, floor: w.told[dir], begun: m.begun[dir]}
	switch change := w.rnd.IntN(3) == 0; {
	case len(m.journal) > 0 && (slices.Contains(m.returning, dir) || slices.Contains(m.returning, lcfs.WholeVolume)):
		return // waits for what is pending
	case m.retry != 0:
		ask.kind, ask.write, m.retry = "turn", true, 0
	case w.rnd.IntN(20) == 0:
		m.up = append(m.up, message{kind: []string{"unused", "upgrade"}[w.rnd.IntN(2)], dir: dir})
		return
	case !leased && w.rnd.IntN(10) == 0:
		ask.kind = []string{"free", "turn"}[w.rnd.IntN(2)]
	case leased && known && value != w.told[dir]:
		w.t.Fatalf("a mount believes %d of directory %d, after somebody was told of %d", value, dir, w.told[dir])
	case leased && known && !change:
		w.local++
		if alone {
			w.alone++
		}
		return
	case known && change && write:
		w.local++
		m.known[dir]++
		w.told[dir] = m.known[dir]
		ask.kind, ask.value = "journal", m.known[dir]
		m.journal = append(m.journal, ask)
		m.up = append(m.up, ask)
		return
	case known && change:
		ask.kind, ask.value = "commit", value+1
	}
	m.asked = &ask
	m.up = append(m.up, ask)
}

// TestMountsSeeOneTruth lets mounts work at random under the decisions of the table. They come and
// go, so that at times one is alone.
func TestMountsSeeOneTruth(t *testing.T) {
	t.Log("seed", *seed)
	local, alone, firm := 0, 0, 0
	for run := range uint64(1000) {
		w := &world{t: t, rnd: rand.New(rand.NewPCG(*seed, run)), now: time.Unix(1000, 0), applied: map[lcfs.Ino]int{},
			told: map[lcfs.Ino]int{}, turns: map[*Turn]*modelTurn{},
			slow: 1 + int(run%20), apart: 1 + int(run%7), wanted: map[[2]uint64]time.Time{}}
		w.table = New(w.now, 1, nil)
		for i := range 3 {
			m := &node{sid: lcfs.SessionID{byte(i + 1)}, leases: map[lcfs.Ino]bool{}, known: map[lcfs.Ino]int{},
				begun: map[lcfs.Ino]int{}, grantOf: map[lcfs.Ino]int{}}
			w.mounts = append(w.mounts, m)
		}
		for range 2000 {
			m := w.mounts[w.rnd.IntN(len(w.mounts))]
			if !m.there || w.rnd.IntN(100) == 0 {
				if w.rnd.IntN(50) == 0 || m.there {
					w.comeAndGo(m)
				}
				continue
			}
			[]func(*node){w.lead, w.lead, w.hear, w.hear, w.work}[w.rnd.IntN(5)](m)
			w.pass(time.Duration(w.rnd.IntN(100)) * time.Millisecond)
			for _, m := range w.mounts {
				w.table.RecordKeepAlive(w.now, m.sid, false)
			}
			w.tell(w.table.Decide(w.now))
			w.expireTurns()
		}
		local, alone, firm = local+w.local, alone+w.alone, firm+w.firm
	}
	if local < 10_000 || alone < 100 || firm < 1000 {
		t.Errorf("only %d operations under leases, %d of them alone; %d firm turns", local, alone, firm)
	}
}
