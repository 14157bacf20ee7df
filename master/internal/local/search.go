package local

import (
	"context"
	"strings"
	"sync"
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

const (
	searchEvery   = time.Second
	searchTimeout = 1500 * time.Millisecond // for the answers of one round
	// A call or an answer counts for this long, which covers the time between two rounds.
	searchCounts = 4 * time.Second
	missedAfter  = 2 // rounds in a row without a master's answer
)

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

// SearchLeader calls the other masters every second while raft names no leader, until ctx ends.
func (m *Master) SearchLeader(ctx context.Context) {
	tick := time.NewTicker(searchEvery)
	defer tick.Stop()
	for {
		if id, _, _ := m.Node.Leader(); id != "" {
			m.search.noteLeader()
		} else {
			m.search.noteRound(m.callOthers(ctx, func(*wire.UnderstandsReply) bool { return false }))
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// FindLeader asks the other masters, and returns the address of the one that leads, or "". Raft
// names no leader on a master to which the leader cannot connect.
func (m *Master) FindLeader(ctx context.Context) string {
	for addr, r := range m.callOthers(ctx, (*wire.UnderstandsReply).GetLeads) {
		if r.GetLeads() {
			return addr
		}
	}
	return ""
}

// callOthers returns the answers of the other masters by address, nil for a master that gave none.
// It stops waiting once an answer is enough.
func (m *Master) callOthers(ctx context.Context,
	enough func(*wire.UnderstandsReply) bool) map[string]*wire.UnderstandsReply {
	ctx, cancel := context.WithTimeout(ctx, searchTimeout)
	defer cancel()
	addrs := m.OtherMasters()
	replies := callAll(addrs, func(addr string) *wire.UnderstandsReply {
		q := &wire.UnderstandsRequest{Searches: true}
		r, err := callAdmin(ctx, m, addr, AskTimeout, wire.AdminClient.Understands, q)
		if err == nil && enough(r) {
			cancel()
		}
		m.search.noteRefusal(wire.FromStatus(err))
		return r
	})
	answers := map[string]*wire.UnderstandsReply{}
	for i, addr := range addrs {
		answers[addr] = replies[i]
	}
	return answers
}

// AnswerSearch returns this master's reply to a master that knows no leader.
func (m *Master) AnswerSearch(caller lcfs.ServerID) *wire.UnderstandsReply {
	r, addr, s := m.Answer(), m.MasterAddr(caller), &m.search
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

func (s *search) noteRound(answers map[string]*wire.UnderstandsReply) {
	s.mu.Lock()
	defer s.mu.Unlock()
	silent := map[string]int{}
	for addr, r := range answers {
		if r == nil {
			silent[addr] = s.silent[addr] + 1
		}
		if r.GetMissesCaller() {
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
