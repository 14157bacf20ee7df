package local

import (
	"cmp"
	"context"
	"slices"
	"time"

	"lcfs/internal/wait"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// lineageTimeout covers a handshake over a far line, with a lost packet. A master whose address
// drops all packets delays a new term by this time.
const lineageTimeout = 3 * time.Second

// worksFor is how long masters without a leader still count as working. It covers an election, in
// which the chunkservers try all addresses.
const worksFor = 15 * time.Second

// Successor is a restored master that has replaced this one.
type Successor struct {
	ID       lcfs.ServerID
	Addr     string
	Restored int64 // Unix nanoseconds
}

// Lineage returns the lineage of this master's state.
func (m *Master) Lineage() (l state.Lineage) {
	m.State.View(func(v *state.View) { l = v.Lineage() })
	return l
}

// AnswerLineage answers FindSuccessor and FindWorkingPredecessor of another master.
func (m *Master) AnswerLineage(q *wire.LineageRequest) *wire.LineageReply {
	own := m.Lineage()
	leader, _, _ := m.Node.Leader()
	works := leader != "" || time.Since(m.LastLed()) < worksFor
	return &wire.LineageReply{Restored: own.Restored, Succeeded: own.Succeeded,
		WorksWithAddr: works && slices.Contains(m.OtherMasters(), q.Addr)}
}

// askLineage returns nil if no master of 0.6 or later answers at addr.
func (m *Master) askLineage(ctx context.Context, addr string) (*wire.LineageReply, lcfs.ServerID) {
	ctx, cancel := wait.WithTimeout(ctx, lineageTimeout) // unlike callAdmin's limit, it counts no stalls
	defer cancel()
	r, id, _ := callAdmin(ctx, m, addr, time.Hour, wire.AdminClient.GetLineage, &wire.LineageRequest{Addr: m.Addr})
	return r, id
}

// FindWorkingPredecessor returns the address of an earlier master that still works, and that this
// restored master would stop with its first chunkserver. It returns "" if none answers.
func (m *Master) FindWorkingPredecessor(ctx context.Context) string {
	own := m.Lineage()
	if m.Private || own.Succeeded == own.Restored {
		return ""
	}
	var addrs []string
	for _, row := range m.Servers() {
		if row.Role == lcfs.RoleMaster && row.Addr != "" && row.Addr != m.Addr {
			addrs = append(addrs, row.Addr)
		}
	}
	return cmp.Or(callAll(addrs, func(addr string) string {
		if r, _ := m.askLineage(ctx, addr); r.GetWorksWithAddr() && r.Restored < own.Restored {
			return addr
		}
		return ""
	})...)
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
	r, id := m.askLineage(ctx, addr)
	own := m.Lineage() // without an answer, r has the lineage of a master that was never restored
	m.restoredAt.Store(row.ID, r.GetRestored() > own.Restored)
	if !own.IsReplacedBy(r.GetSucceeded()) {
		return nil
	}
	return &Successor{ID: id, Addr: addr, Restored: r.Succeeded}
}

// hasFoundRestored reports whether a restored master has last answered in the place of a master.
func (m *Master) hasFoundRestored(id lcfs.ServerID) bool {
	isRestored, _ := m.restoredAt.Load(id)
	return isRestored == true && !m.Node.HasLatelyMet(id)
}
