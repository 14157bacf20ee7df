package local

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wait"
	"lcfs/pkg/wire"
)

// lineageTimeout covers a handshake over a far line, with a lost packet. A master whose address
// drops all packets delays a new term by this time.
const lineageTimeout = 3 * time.Second

// worksFor is how long masters without a leader still count as working. It covers an election, in
// which the chunkservers try all addresses.
const worksFor = 15 * time.Second

// verifyTimeout limits the wait of a leader for its followers, so that its answer is not lost.
const verifyTimeout = time.Second

// Successor is a restored master that has replaced this one.
type Successor struct {
	ID       lcfs.ServerID
	Addr     string
	Restored int64 // Unix nanoseconds
	// BackupIndex is the last entry of this master's log that the successor has; 0 if that is
	// unknown.
	BackupIndex uint64
}

// Lineage returns the lineage of this master's state.
func (m *Master) Lineage() (l state.Lineage) {
	m.State.View(func(v *state.View) { l = v.Lineage() })
	return l
}

// AnswerLineage answers FindSuccessor and AskForPredecessor of another master, and 'lcfs cluster
// leave' on its machine.
func (m *Master) AnswerLineage(ctx context.Context, q *wire.LineageRequest) *wire.LineageReply {
	// A master that joins has no state yet, and its leader may be the caller. The lineage is read
	// second, so that it is not older than that state.
	mayWork := m.incarnation() != 0 && !m.Predecessor().HasLeader
	own := m.Lineage()
	leader, _, _ := m.Node.Leader()
	works := mayWork && (leader != "" || time.Since(m.LastLed()) < worksFor)
	r := &wire.LineageReply{Restored: own.Restored, Succeeded: own.Succeeded,
		WorksWithAddr: works && slices.Contains(m.OtherMasters(), q.Addr)}
	_, caller, _ := wire.Peer(ctx) // "" on the local socket
	m.State.View(func(v *state.View) {
		r.BackupIndex, r.ReplacedCaller = v.BackupIndexes(), v.IsReplaced(lcfs.ServerID(caller))
	})
	if works && own.Restored < q.Restored {
		r.Works, r.HasLeader = true, m.hasWorkingLeader(ctx)
	}
	return r
}

// hasWorkingLeader waits for a new sign of the leader. Raft names a dead leader for a moment, and
// the steps of a restore may just have stopped that leader.
func (m *Master) hasWorkingLeader(ctx context.Context) bool {
	leader, leads, _ := m.Node.Leader()
	if !leads {
		return leader != "" && m.Node.Hears(ctx, leader)
	}
	ctx, cancel := context.WithTimeout(ctx, verifyTimeout)
	defer cancel()
	return m.Node.Verify(ctx) == nil
}

// askLineage returns nil if no master of 0.6 or later answers at addr. restored is as in the
// request.
func (m *Master) askLineage(ctx context.Context, addr string, restored int64) (*wire.LineageReply, lcfs.ServerID) {
	ctx, cancel := wait.WithTimeout(ctx, lineageTimeout) // unlike callAdmin's limit, it counts no stalls
	defer cancel()
	q := &wire.LineageRequest{Addr: m.Addr, Restored: restored}
	r, id, _ := callAdmin(ctx, m, addr, time.Hour, wire.AdminClient.GetLineage, q)
	return r, id
}

// heardPredecessor is the result of AskForPredecessor.
type heardPredecessor struct {
	mu sync.Mutex
	state.Predecessor
}

// AskForPredecessor asks whether earlier masters work, if this master awaits its succession.
// Silence ends a predecessor without a leader, but none that has had one.
func (m *Master) AskForPredecessor(ctx context.Context) {
	own := m.Lineage()
	if m.Private || !own.AwaitsSuccession() {
		return
	}
	addrs := slices.Clone(m.Told)
	for _, row := range m.Servers() {
		if row.Role == lcfs.RoleMaster && row.Addr != "" && row.Addr != m.Addr {
			addrs = append(addrs, row.Addr)
		}
	}
	answers := callAll(addrs, func(addr string) state.Predecessor {
		r, _ := m.askLineage(ctx, addr, own.Restored)
		if works := r.GetWorks() || r.GetWorksWithAddr(); !works || r.Restored >= own.Restored {
			return state.Predecessor{}
		}
		return state.Predecessor{Addr: addr, HasLeader: r.HasLeader, SharesAddr: r.WorksWithAddr}
	})
	m.heard.mu.Lock()
	defer m.heard.mu.Unlock()
	if m.heard.HasLeader {
		answers = slices.Insert(answers, 0, m.heard.Predecessor)
	}
	m.heard.Predecessor = mergePredecessors(answers...)
}

// Predecessor returns the old master that keeps this one from its succession, or the zero value.
func (m *Master) Predecessor() (p state.Predecessor) {
	m.heard.mu.Lock()
	heard := m.heard.Predecessor
	m.heard.mu.Unlock()
	m.State.View(func(v *state.View) {
		if !m.Private && v.Lineage().AwaitsSuccession() {
			p = mergePredecessors(v.Predecessor(), heard)
		}
	})
	return p
}

// mergePredecessors returns the first address, with all that any of the masters has said.
func mergePredecessors(all ...state.Predecessor) (sum state.Predecessor) {
	for _, p := range all {
		sum.Addr = cmp.Or(sum.Addr, p.Addr)
		sum.HasLeader = sum.HasLeader || p.HasLeader
		sum.SharesAddr = sum.SharesAddr || p.SharesAddr
	}
	return sum
}

// FindSuccessor asks for a successor at the addresses of the masters, and returns nil if none
// answers. It uses no hints, since a trial of a backup may have passed on its own address.
func (m *Master) FindSuccessor(ctx context.Context) *Successor {
	// Raft talks only to a master with its old directory. So a leader's death costs no timeout.
	rows := slices.DeleteFunc(m.listSoughtRows(), func(row state.Server) bool {
		return row.Addr == "" || m.book.findAddr(row) == m.Addr || m.Node.HasLatelyMet(row.ID)
	})
	if m.Private || len(rows) == 0 {
		return nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	return cmp.Or(callAll(rows, func(row state.Server) *Successor {
		found := m.askForSuccessor(ctx, row)
		if found != nil {
			cancel()
		}
		return found
	})...)
}

// askForSuccessor asks at the address of one master, where a successor may have any name.
func (m *Master) askForSuccessor(ctx context.Context, row state.Server) *Successor {
	addr := m.book.findAddr(row)
	r, id := m.askLineage(ctx, addr, 0)
	own := m.Lineage() // without an answer, r has the lineage of a master that was never restored
	m.restoredAt.Store(row.ID, r.GetRestored() > own.Restored)
	if !own.IsReplacedBy(r.GetSucceeded()) {
		return nil
	}
	return &Successor{ID: id, Addr: addr, Restored: r.Succeeded, BackupIndex: r.BackupIndex[own.Restored]}
}

// hasFoundRestored reports whether a restored master has last answered in the place of a master.
func (m *Master) hasFoundRestored(id lcfs.ServerID) bool {
	isRestored, _ := m.restoredAt.Load(id)
	return isRestored == true && !m.Node.HasLatelyMet(id)
}
