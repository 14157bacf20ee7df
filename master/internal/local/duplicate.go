package local

import (
	"context"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"lcfs/internal/status"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

const (
	// originalTimeout is the time that a master has to say that it runs. The master at an old
	// address may be gone without a trace, so this also delays a master that has moved.
	originalTimeout = 2 * time.Second
	duplicateLife   = 15 * time.Second // a duplicate asks again every few seconds
)

// duplicates holds the processes that have lately asked for their original, and found it.
type duplicates struct {
	mu   sync.Mutex
	byID map[lcfs.ServerID]sighting
}

type sighting struct {
	status.Duplicate
	at time.Time
}

// Duplicate returns the second process that runs with the identity of a master, or nil.
func (m *Master) Duplicate(id lcfs.ServerID) *status.Duplicate {
	m.duplicates.mu.Lock()
	defer m.duplicates.mu.Unlock()
	if s := m.duplicates.byID[id]; time.Since(s.at) < duplicateLife {
		return &s.Duplicate
	}
	return nil
}

// OriginalQuestion returns the question whether another process has this master's identity.
func (m *Master) OriginalQuestion() *wire.FindOriginalRequest {
	q := &wire.FindOriginalRequest{Id: string(m.ID), Process: m.Process, Addr: m.Addr, Host: status.ThisHost(),
		Incarnation: m.incarnation()}
	if q.Incarnation != 0 {
		q.Restored = new(m.Lineage().Restored)
	}
	return q
}

// isOriginalOf reports whether the asking process runs on a copy of this master's directory. A
// restore makes no copy, even under the same name.
func (m *Master) isOriginalOf(q *wire.FindOriginalRequest) bool {
	hasSameLineage := q.Restored == nil || *q.Restored == m.Lineage().Restored
	return hasSameLineage && q.Process != m.Process && q.Incarnation <= m.incarnation()
}

func (m *Master) incarnation() uint32 {
	var c state.Cluster
	m.State.View(func(v *state.View) { c, _ = v.Cluster() })
	return uint32(c.Incarnation)
}

// FindOriginal answers OriginalQuestion of another process, or of this one. The original is the
// process that answers at MasterAddr of the asking master.
func (m *Master) FindOriginal(ctx context.Context, q *wire.FindOriginalRequest) *wire.FindOriginalReply {
	id, r := lcfs.ServerID(q.Id), &wire.FindOriginalReply{Masters: m.Masters()}
	switch addr := m.MasterAddr(id); {
	case id == m.ID && m.isOriginalOf(q):
		r.Addr, r.Host = m.Addr, status.ThisHost()
	case id != m.ID && addr != "" && !q.PassedOn:
		next := proto.CloneOf(q)
		next.PassedOn = true
		found := m.askForOriginal(ctx, addr, next, originalTimeout)
		r.Addr, r.Host = found.GetAddr(), found.GetHost()
	}
	if r.Addr != "" {
		m.duplicates.mu.Lock()
		defer m.duplicates.mu.Unlock()
		if m.duplicates.byID == nil {
			m.duplicates.byID = map[lcfs.ServerID]sighting{}
		}
		m.duplicates.byID[id] = sighting{status.Duplicate{Addr: state.CleanText(q.Addr),
			Host: status.CleanHost(q.Host)},
			time.Now()}
	}
	return r
}

// AskForOriginal puts q to the masters at addrs, all at once. It returns an answer that names an
// original, or nil. It does not use the state.
func (m *Master) AskForOriginal(ctx context.Context, q *wire.FindOriginalRequest,
	addrs ...string) *wire.FindOriginalReply {
	answers := callAll(addrs, func(addr string) *wire.FindOriginalReply {
		return m.askForOriginal(ctx, addr, q, originalTimeout+time.Second)
	})
	for _, r := range answers {
		if r.GetAddr() != "" {
			return r
		}
	}
	return nil
}

// askForOriginal returns nil if the master does not answer.
func (m *Master) askForOriginal(ctx context.Context, addr string, q *wire.FindOriginalRequest,
	timeout time.Duration) *wire.FindOriginalReply {
	r, _, _ := callAdmin(ctx, m, addr, timeout, wire.AdminClient.FindOriginal, q)
	return r
}
