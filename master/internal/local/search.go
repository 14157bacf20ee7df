package local

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wait"
	"lcfs/pkg/wire"
)

const (
	searchEvery   = time.Second
	searchTimeout = 1500 * time.Millisecond // for the answers of one round
	// A call or an answer counts for this long, which covers the time between two rounds.
	searchCounts = 4 * time.Second
	missedAfter  = 2 // rounds in a row without a master's answer
	slowRounds   = 5 // a master that knows a leader searches only in one of so many rounds
	warnAfter    = 5 // rounds in a row without any answer
)

// AdviceIfMoved names the step that lets masters find each other at new addresses.
const AdviceIfMoved = "if the masters have new addresses, start one of them with --master and the others' addresses: " +
	"see 'Changing addresses' in docs/03-cluster.md"

// search holds the results of the calls that masters without a leader make. The zero value is
// ready.
type search struct {
	mu     sync.Mutex
	led    time.Time                   // when this master last knew a leader
	called map[lcfs.ServerID]time.Time // when each other master last called
	silent map[string]int              // by address: rounds in a row in which that master gave no answer
	missed time.Time                   // when a master last said that its calls do not reach this one
	// refusal says why a call has last failed on this master's certificate, at refused.
	refusal string
	refused time.Time
}

// Search calls the other masters every second while raft names no leader, and less often while this
// master misses another one. It returns when ctx ends.
func (m *Master) Search(ctx context.Context) {
	tick := wait.LoopsOf(ctx).NewTicker(searchEvery)
	defer tick.Stop()
	never := func(*wire.UnderstandsReply) bool { return false }
	alone := 0 // rounds in a row without an answer
	for round := 1; ; round++ {
		if id, _, _ := m.Node.Leader(); id == "" {
			answers := m.callOthers(ctx, never)
			m.search.noteRound(answers)
			alone++
			if slices.ContainsFunc(answers, func(a answer) bool { return a.reply != nil }) {
				alone = 0
			}
			if alone == warnAfter && len(answers) > 0 {
				m.Log.Warn("no other master answers; "+AdviceIfMoved, "tried", m.listHints())
			}
		} else {
			m.search.noteLeader()
			alone = 0
			if round%slowRounds == 0 && m.missesPeer() {
				m.callOthers(ctx, never)
			}
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// missesPeer reports whether another master is not at its address in the state. Only a leader hears
// all masters.
func (m *Master) missesPeer() bool {
	_, leads, _ := m.Node.Leader()
	return slices.ContainsFunc(m.listSoughtRows(), func(row state.Server) bool {
		isSilent := leads && row.ID != m.ID && !m.Node.HasHeard(row.ID)
		return isSilent || m.book.findAddr(row) != row.Addr
	})
}

// FindLeader asks the other masters, and returns the address of the one that leads, or "". Raft
// names no leader on a master to which the leader cannot connect.
func (m *Master) FindLeader(ctx context.Context) string {
	for _, a := range m.callOthers(ctx, (*wire.UnderstandsReply).GetLeads) {
		if a.reply.GetLeads() {
			return a.addr
		}
	}
	return ""
}

// answer is the result of one call of the search.
type answer struct {
	addr  string
	from  lcfs.ServerID
	reply *wire.UnderstandsReply // nil if no other master has answered
}

// callOthers calls all addresses at which a master may be, and updates the book. It stops waiting
// once an answer is enough.
func (m *Master) callOthers(ctx context.Context, enough func(*wire.UnderstandsReply) bool) []answer {
	ctx, cancel := context.WithTimeout(ctx, searchTimeout)
	defer cancel()
	q := &wire.UnderstandsRequest{Searches: true, Hints: m.listOwnHints()}
	answers := callAll(m.listHints(), func(addr string) answer {
		r, from, err := callAdmin(ctx, m, addr, AskTimeout, wire.AdminClient.Understands, q)
		m.search.noteRefusal(wire.FromStatus(err))
		if err != nil || !m.isPeer(from) || m.isOfOtherIncarnation(r) {
			return answer{addr: addr}
		}
		m.book.noteHints(from, r.Hints)
		if enough(r) {
			cancel()
		}
		return answer{addr, from, r}
	})
	if !errors.Is(ctx.Err(), context.Canceled) { // otherwise some master had no time to answer
		m.updateBook(answers)
	}
	return answers
}

// isPeer reports whether a master is another one that has not left. An old state may not know it.
func (m *Master) isPeer(id lcfs.ServerID) bool {
	row, _ := m.Server(id)
	return id != m.ID && (row.State != state.ServerLeft || m.IsMember(id))
}

// isOfOtherIncarnation reports whether a restore lies between this master and the one that has
// answered. Both then have the same authority, and maybe the same names. A new master has no
// incarnation yet.
func (m *Master) isOfOtherIncarnation(r *wire.UnderstandsReply) bool {
	own := m.incarnation()
	differs := r.Incarnation != own || r.Restored != m.Lineage().Restored
	return own != 0 && r.Incarnation != 0 && differs
}

func (m *Master) updateBook(answers []answer) {
	byID := map[lcfs.ServerID][]answer{}
	for _, a := range answers {
		byID[a.from] = append(byID[a.from], a)
	}
	for _, row := range m.listSoughtRows() {
		if found := m.book.noteAnswers(row, byID[row.ID]); found != "" {
			m.Log.Info("a master answers at another address", "server", row.ID, "old", row.Addr, "new", found)
		}
	}
}

// AnswerSearch returns this master's reply to a master that searches, and keeps the caller's hints.
func (m *Master) AnswerSearch(caller lcfs.ServerID, hints []string) *wire.UnderstandsReply {
	r, addr, s := m.Answer(), m.MasterAddr(caller), &m.search
	r.Hints, r.Process, r.Incarnation = m.listOwnHints(), m.Process, m.incarnation()
	r.Restored = m.Lineage().Restored
	if caller == m.ID {
		return r
	}
	m.book.noteHints(caller, hints)
	if len(hints) > 0 {
		addr = hints[0]
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.called == nil {
		s.called = map[lcfs.ServerID]time.Time{}
	}
	if time.Since(s.called[caller]) >= searchCounts { // the caller may have been down until now
		delete(s.silent, addr)
	}
	s.called[caller], r.MissesCaller = time.Now(), s.silent[addr] >= missedAfter
	return r
}

// LastLed returns when this master last knew a leader, or zero if it has known none since its
// start.
func (m *Master) LastLed() time.Time {
	m.search.mu.Lock()
	defer m.search.mu.Unlock()
	return m.search.led
}

// Refusal returns why another master has just refused this master's certificate, or "". A master
// that was taken out while it was down learns of that in no other way.
func (m *Master) Refusal() string {
	m.search.mu.Lock()
	defer m.search.mu.Unlock()
	if time.Since(m.search.refused) >= searchCounts {
		return ""
	}
	return m.search.refusal
}

func (s *search) noteRefusal(err error) {
	if lcfs.KindOf(err) != lcfs.Unauthenticated {
		return
	}
	why, _ := wire.Explain(err)
	// A wrong clock makes every master look like a stranger. Only the text has passed gRPC.
	if wire.IsWrongServer(err) && !strings.Contains(why, "has expired or is not yet valid") {
		return
	}
	why = strings.TrimSpace(why[strings.LastIndex(why, ": ")+1:]) // without a prefix such as "x509: "
	s.mu.Lock()
	defer s.mu.Unlock()
	s.refusal, s.refused = why, time.Now()
}

func (s *search) noteLeader() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.led, s.silent, s.missed = time.Now(), nil, time.Time{}
}

func (s *search) noteRound(answers []answer) {
	s.mu.Lock()
	defer s.mu.Unlock()
	silent := map[string]int{}
	for _, a := range answers {
		if a.reply == nil {
			silent[a.addr] = s.silent[a.addr] + 1
		}
		if a.reply.GetMissesCaller() {
			s.missed = time.Now()
		}
	}
	s.silent = silent
}

// hasCalled reports whether another master has just called, and so runs.
func (s *search) hasCalled(id lcfs.ServerID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return time.Since(s.called[id]) < searchCounts
}

// isUnreachableByPeer reports whether another master has just said that its calls do not reach this
// one.
func (s *search) isUnreachableByPeer() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return time.Since(s.missed) < searchCounts
}
