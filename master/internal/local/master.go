package local

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc"

	"lcfs/internal/status"
	"lcfs/internal/synclog"
	"lcfs/master/internal/consensus"
	"lcfs/master/internal/datadir"
	"lcfs/master/internal/state"
	"lcfs/pkg/client"
	"lcfs/pkg/disk"
	"lcfs/pkg/lcfs"
)

// Master is the master in this process. Package master fills the fields while it starts, before it
// serves a request.
type Master struct {
	ID      lcfs.ServerID
	Addr    string   // under which other processes reach this master
	Told    []string // further addresses at which masters may be
	Version string   // of lcfs
	Zone    string   // "": that of the chunkserver on this machine
	Standby bool
	Dir     *datadir.Dir
	Process uint64 // random: tells this process from another with the same ID
	State   *state.Machine
	Node    *consensus.Node
	Network client.Network
	Log     *slog.Logger
	Private bool                 // the cluster belongs to one mount, on one machine
	SyncLog *synclog.Log         // nil unless Private
	Parted  func() status.Parted // describes this master's changes that the others lack

	Copied   atomic.Uint64 // bytes of replicas that were copied and verified since the start
	BackedUp atomic.Int64  // Unix time of the last backup since the start; 0: none

	room       disk.Room // of Dir
	duplicates duplicates
	search     search
	book       book
	restoredAt sync.Map // for each master's id: see hasFoundRestored
	heard      heardPredecessor
}

// CID returns the cluster's id.
func (m *Master) CID() lcfs.ClusterID { return m.Dir.Identity.CID }

// FreeBytes returns the free space of the master's disk, or 0 if that is unknown.
func (m *Master) FreeBytes() int64 { return disk.SpaceOf(m.room.Of(m.Dir.Path)).Free }

// CaptureState returns the state for a backup or an offsite copy, with all confirmed writes of a
// local volume. The caller releases it.
func (m *Master) CaptureState(ctx context.Context) (consensus.Snapshot, error) {
	release, err := m.SyncLog.Hold(ctx)
	if err != nil {
		return nil, err
	}
	defer release()
	return m.State.Snapshot()
}

// Servers returns the rows of all servers. The caller must not change them.
func (m *Master) Servers() (rows []state.Server) {
	m.State.View(func(v *state.View) { rows = v.Servers() })
	return rows
}

// Server returns the row of a server, and whether the state has one.
func (m *Master) Server(id lcfs.ServerID) (row state.Server, ok bool) {
	m.State.View(func(v *state.View) { row, ok = v.Server(id) })
	return row, ok
}

// IsMember reports whether a master takes part in the consensus, with or without a vote.
func (m *Master) IsMember(id lcfs.ServerID) bool {
	return slices.ContainsFunc(m.Node.Members(), func(m consensus.Member) bool { return m.ID == id })
}

// Votes reports whether the master with this raft name has a vote.
func (m *Master) Votes(peer string) bool {
	return slices.ContainsFunc(m.Node.Members(), func(m consensus.Member) bool { return m.Peer == peer && m.Voter })
}

// Voters counts the masters that have a vote.
func (m *Master) Voters() (n int) {
	for _, member := range m.Node.Members() {
		if member.Voter {
			n++
		}
	}
	return n
}

// AwaitsThird reports whether a master must not become the second voter by itself. Two voters stop
// when either fails, so the master gets its vote together with a third. A token of
// lcfs.RoleMachine marks the masters that it admits in this way.
func (m *Master) AwaitsThird(id lcfs.ServerID) (marked bool) {
	m.State.View(func(v *state.View) { marked = v.Option(state.PairPrefix+string(id)) != "" })
	return marked && m.Voters() == 1
}

// MasterAddr returns the address of a master, or "" if it has none. That is the address in the
// state, unless the search has found the master elsewhere.
func (m *Master) MasterAddr(id lcfs.ServerID) string {
	if row, ok := m.Server(id); ok && row.Role == lcfs.RoleMaster {
		return m.book.findAddr(row)
	}
	return ""
}

// LeaderAddr returns the leader's address. It returns "" if this master leads or knows no leader.
func (m *Master) LeaderAddr() string {
	id, self, _ := m.Node.Leader()
	if id == "" || self {
		return ""
	}
	return m.MasterAddr(id)
}

// OtherMasters returns the addresses of the other masters. Until the state has any, it returns the
// addresses from the time when this master joined.
func (m *Master) OtherMasters() (addrs []string) {
	for _, row := range m.Servers() {
		isOther := row.Role == lcfs.RoleMaster && row.ID != m.ID
		if isOther && row.State != state.ServerLeft && row.Addr != "" {
			addrs = append(addrs, m.book.findAddr(row))
		}
	}
	if len(addrs) == 0 {
		return m.Dir.Masters
	}
	return addrs
}

// Masters returns the addresses of all masters, this master's first.
func (m *Master) Masters() []string { return append([]string{m.Addr}, m.OtherMasters()...) }

// Dial returns a gRPC connection to another master. The caller closes it.
func (m *Master) Dial(addr string) (*grpc.ClientConn, error) {
	return m.Network.DialMaster(addr, m.Dir.Identity)
}
