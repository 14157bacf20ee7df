package sessions

import (
	"cmp"
	"slices"
	"time"

	"lcfs/pkg/lcfs"
)

// This file has the mounts of the model of model_test.go.

// The directories are the inodes 1 to modelDirs. Directory d has the files 10*d and 10*d+1.
const modelDirs = 3

func homeOf(ino lcfs.Ino) lcfs.Ino { return cmp.Or(ino/10, ino) }

type node struct {
	sid         lcfs.SessionID
	there       bool     // it has a session
	makesSeries bool     // false for a mount of 0.6, which also ignores holds
	favorite    lcfs.Ino // if not 0, the directory of all operations on directories
	up, down    []message
	op          *operation // of the program that reads and changes directories
	files       [2]openFile
	turns       uint64 // the number of the last turn
	restState

	number     uint64                  // of the volume lease
	leases     map[lcfs.Ino]bool       // true: to write
	elsewhere  map[lcfs.Ino][]lcfs.Ino // the open files that the last write grant has listed
	kept       []keptLease
	returning  []lcfs.Ino       // write leases that go back after the flush
	journal    int              // batches without an answer
	begun      map[lcfs.Ino]int // counts the leases on each directory
	known      map[lcfs.Ino]int // asked for since the last one began, or changed by this mount
	given, got int              // grants that were sent, and received
	grantOf    map[lcfs.Ino]int // the one with which each lease began
}

// keptLease is a recalled lease whose hold goes on.
type keptLease struct {
	dir   lcfs.Ino
	until time.Time
}

// openFile belongs to a program that writes all the time. So the return of any write lease waits
// for a commit of the file, in whichever directory.
type openFile struct {
	ino          lcfs.Ino // 0: none
	isOpen       bool
	op           *operation // opens or flushes the file
	blocksReturn bool
}

// operation is a program's call, which goes on until it succeeds.
type operation struct {
	dirs      []lcfs.Ino // two for a rename
	file      *openFile  // nil for an operation on directories
	change    bool
	series    bool
	began     time.Time
	asked     *message // the request without an answer
	hasAsked  bool
	isRefused bool   // the next request asks for a turn
	turn      uint64 // to release
}

func (op *operation) inodes() []lcfs.Ino {
	if op.file != nil {
		return []lcfs.Ino{op.file.ino}
	}
	return op.dirs
}

func (m *node) isIdle() bool {
	return !m.hasPendingWork() && !m.isGreeting && len(m.up)+len(m.down)+len(m.log) == 0
}

func (m *node) hasPendingWork() bool {
	hasCalls := m.op != nil || m.files[0].op != nil || m.files[1].op != nil
	return hasCalls || len(m.kept)+len(m.returning)+m.journal > 0
}

func (m *node) findLease(dir lcfs.Ino) (write, leased bool) {
	if m.leases[lcfs.WholeVolume] {
		return true, true
	}
	write, leased = m.leases[dir]
	return write, leased
}

func (m *node) isReturning(dir lcfs.Ino) bool {
	return slices.Contains(m.returning, dir) || slices.Contains(m.returning, lcfs.WholeVolume)
}

// hear has a mount take its next message.
func (w *world) hear(m *node) {
	if len(m.down) == 0 {
		return
	}
	d := m.down[0]
	m.down = m.down[1:]
	switch {
	case d.kind == "grant":
		w.acceptGrant(m, d)
	case d.kind == "recall":
		for _, dir := range d.dirs {
			if d.hold > 0 && m.makesSeries {
				m.kept = append(m.kept, keptLease{dir, w.now.Add(d.hold)})
			} else {
				m.endLease(dir)
			}
		}
	case d.op == nil:
		m.journal--
	default:
		w.acceptAnswer(m, d)
	}
}

func (w *world) acceptGrant(m *node, d message) {
	m.got++
	if m.number = d.number; m.number != 0 {
		m.forgetLeases()
	} else if len(d.open) > 0 && !m.makesSeries {
		w.failf("a mount without series gets a write lease beside the open files %v", d.open)
	}
	for _, dir := range d.dirs {
		if _, had := m.leases[dir]; !had {
			delete(m.known, dir)
			m.begun[dir]++
			m.grantOf[dir] = m.got
		}
		m.leases[dir], m.elsewhere[dir] = d.write, d.open
	}
}

// forgetLeases forgets all leases, and the rows under them.
func (m *node) forgetLeases() {
	for dir := range lcfs.Ino(modelDirs + 1) {
		m.begun[dir]++
		m.grantOf[dir] = m.got
	}
	clear(m.leases)
	clear(m.known)
}

// endHolds ends the kept leases whose hold is over. A mount that is closing uses none any more.
func (w *world) endHolds(m *node) {
	m.kept = slices.DeleteFunc(m.kept, func(l keptLease) bool {
		isOver := w.isClosing || !w.now.Before(l.until)
		if isOver {
			m.endLease(l.dir)
		}
		return isOver
	})
}

// endLease returns a read lease, or begins the flush for a write lease.
func (m *node) endLease(dir lcfs.Ino) {
	if m.leases[dir] {
		m.returning = append(m.returning, dir)
		for i := range m.files {
			m.files[i].blocksReturn = m.files[i].isOpen
		}
	} else {
		m.sendReturn([]lcfs.Ino{dir})
	}
	delete(m.leases, dir)
}

func (m *node) returnIfFlushed() {
	if len(m.returning) > 0 && m.journal == 0 && !m.files[0].blocksReturn && !m.files[1].blocksReturn {
		m.sendReturn(m.returning)
		m.returning = nil
	}
}

// sendReturn also reports the open files under the leases.
func (m *node) sendReturn(dirs []lcfs.Ino) {
	back := message{kind: "returned", dirs: dirs}
	if slices.Contains(dirs, lcfs.WholeVolume) {
		back.number = m.number
	}
	for _, f := range m.files {
		if f.isOpen && (back.number != 0 || slices.Contains(dirs, homeOf(f.ino))) {
			back.open = append(back.open, f.ino)
		}
	}
	m.up = append(m.up, back)
}

// ask sends a request of an operation.
func (w *world) ask(m *node, op *operation, ask message) {
	ask.op, ask.dirs = op, op.dirs
	ask.floor, ask.begun = w.told[op.dirs[0]], m.begun[op.dirs[0]]
	if ask.firm {
		m.releaseTurn(op)
		m.turns++
		ask.number, op.turn = m.turns, m.turns
	}
	op.asked, op.hasAsked, op.isRefused = &ask, true, false
	m.up = append(m.up, ask)
}

func (m *node) releaseTurn(op *operation) {
	if op.turn != 0 {
		m.up = append(m.up, message{kind: "release", number: op.turn})
	}
}

func (m *node) endOperation(op *operation) {
	m.releaseTurn(op)
	if f := op.file; f != nil {
		f.op, f.isOpen, f.blocksReturn = nil, true, false
	} else {
		m.op = nil
	}
}

func (w *world) acceptAnswer(m *node, d message) {
	op := d.op
	ask, dir := op.asked, op.dirs[0]
	op.asked, op.isRefused = nil, d.kind == "leased" || d.kind == "stale"
	switch {
	case op.isRefused && op.file != nil && op.file.blocksReturn:
		w.counts.blocked++
	case d.kind == "done", d.kind == "rows" && !op.change:
		m.endOperation(op)
	}
	if op.file != nil || d.kind != "rows" && d.kind != "done" {
		return
	}
	if d.value < ask.floor {
		w.failf("a request shows %d of directory %d, after a program was told of %d", d.value, dir, ask.floor)
	}
	w.told[dir] = max(w.told[dir], d.value) // maybe before the mount that has made the change hears of it
	if ask.begun == m.begun[dir] || d.grants >= max(1, m.grantOf[dir]) {
		m.known[dir] = d.value
	}
}

func (w *world) pickDir(m *node) lcfs.Ino {
	switch {
	case m.favorite != 0:
		return m.favorite
	case w.rnd.IntN(w.apart) != 0:
		return lcfs.Ino(m.sid[0])
	}
	return lcfs.Ino(1 + w.rnd.IntN(modelDirs))
}

// work lets the mount's program begin an operation on directories, or go on with it.
func (w *world) work(m *node) {
	if m.op == nil && !w.isClosing {
		dirs := []lcfs.Ino{w.pickDir(m)}
		if w.rnd.IntN(40) == 0 {
			m.up = append(m.up, message{kind: []string{"unused", "upgrade"}[w.rnd.IntN(2)], dirs: dirs})
			return
		}
		m.op = &operation{dirs: dirs, change: w.rnd.IntN(2) == 0, began: w.now}
		m.op.series = m.op.change && m.makesSeries && w.rnd.IntN(5) != 0
		if m.op.change && m.favorite == 0 && w.rnd.IntN(15) == 0 {
			m.op.dirs = append(dirs, dirs[0]%modelDirs+1)
		}
	}
	if m.op != nil && m.op.asked == nil {
		w.continueOperation(m, m.op)
	}
}

func (w *world) continueOperation(m *node, op *operation) {
	dir := op.dirs[0]
	value, known := m.known[dir]
	write, leased := m.findLease(dir)
	isLocal := leased && known && !op.isRefused && (!op.change || write && len(op.dirs) == 1)
	switch isFirst := !leased && !op.hasAsked; {
	case !isLocal && m.journal > 0: // a request waits for the earlier changes
	case op.isRefused:
		w.ask(m, op, message{kind: "turn", write: true, firm: true, series: op.series})
	case isFirst && op.series && !m.isReturning(dir):
		w.ask(m, op, message{kind: "turn", series: true})
	case isFirst && !op.change && w.rnd.IntN(10) == 0:
		w.ask(m, op, []message{{kind: "free"}, {kind: "turn", firm: true}}[w.rnd.IntN(2)])
	case !known || !leased && !op.change:
		w.ask(m, op, message{kind: "get"})
	case leased && value != w.told[dir]:
		w.failf("a mount believes %d of directory %d, after a program was told of %d", value, dir, w.told[dir])
	case !isLocal:
		w.ask(m, op, message{kind: "commit", value: value + 1, series: op.series})
	default:
		w.answerLocally(m, op)
	}
}

func (w *world) answerLocally(m *node, op *operation) {
	if dir := op.dirs[0]; op.change {
		w.checkOpenFilesAreListed(m, dir)
		m.known[dir]++
		w.told[dir] = m.known[dir]
		m.journal++
		m.up = append(m.up, message{kind: "journal", dirs: op.dirs, value: m.known[dir]})
		if slices.ContainsFunc(m.kept, func(l keptLease) bool { return l.dir == dir }) {
			w.counts.kept++
		}
	}
	if w.counts.local++; m.leases[lcfs.WholeVolume] {
		w.counts.alone++
	}
	m.endOperation(op)
}

// checkOpenFilesAreListed fails if a change under a write lease could drop the bytes of a file that
// another mount has open.
func (w *world) checkOpenFilesAreListed(m *node, dir lcfs.Ino) {
	listed := m.elsewhere[dir]
	if m.leases[lcfs.WholeVolume] { // the other mounts rest
		listed = m.elsewhere[lcfs.WholeVolume]
	}
	for _, other := range w.mounts {
		for _, f := range other.files {
			if other == m || !f.isOpen || homeOf(f.ino) != dir {
				continue
			}
			if w.counts.besideOpen++; !slices.Contains(listed, f.ino) {
				w.failf("the holder of the write lease does not know that file %d is open", f.ino)
			}
		}
	}
}

// useFile opens, flushes or closes a file, or goes on with that.
func (w *world) useFile(m *node, f *openFile) {
	switch {
	case f.op != nil:
	case f.blocksReturn, f.isOpen && !w.isClosing && w.rnd.IntN(20) == 0:
		f.op = &operation{dirs: []lcfs.Ino{homeOf(f.ino)}, file: f, change: true, began: w.now}
	case w.isClosing || w.rnd.IntN(20) != 0:
	case f.isOpen:
		m.up = append(m.up, message{kind: "close", open: []lcfs.Ino{f.ino}})
		*f = openFile{}
	default:
		w.openFile(m, f)
	}
	switch op := f.op; {
	case op == nil || op.asked != nil:
	case op.isRefused:
		w.ask(m, op, message{kind: "turn", write: true, firm: true})
	default:
		w.ask(m, op, message{kind: "data"})
	}
}

// openFile opens a file. Under a lease, the leader learns of it only with the return.
func (w *world) openFile(m *node, f *openFile) {
	dir := lcfs.Ino(1 + w.rnd.IntN(modelDirs))
	if f.ino = 10 * dir; f != &m.files[0] {
		f.ino++
	}
	if _, f.isOpen = m.findLease(dir); !f.isOpen {
		f.op = &operation{dirs: []lcfs.Ino{dir}, file: f, began: w.now}
		w.ask(m, f.op, message{kind: "get", open: []lcfs.Ino{f.ino}})
	}
}
