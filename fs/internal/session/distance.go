package session

import (
	"net/netip"
	"strings"
	"time"

	"lcfs/pkg/wire"
)

const (
	// A leader is near if a round trip takes less than this: requests then cost processor time, and
	// no waiting.
	nearTrip = 300 * time.Microsecond
	// On loopback, only a tunnel makes a leader far. A shorter delay comes from a busy processor.
	nearLoopbackTrip = 5 * time.Millisecond
	// A round trip counts for at least this long, and at most twice as long.
	tripMemory = time.Minute
)

// tripMeter finds the least recent round trip of a stream. Longer ones include queues and work.
type tripMeter struct {
	near          time.Duration
	least, before time.Duration // in this period and the previous one; 0: none
	began         time.Duration // when this period began
}

func newTripMeter(addr string) tripMeter {
	if a, err := netip.ParseAddrPort(addr); err == nil && a.Addr().IsLoopback() || strings.HasPrefix(addr, "localhost:") {
		return tripMeter{near: nearLoopbackTrip}
	}
	return tripMeter{near: nearTrip}
}

// addTrip records an answer, and returns the value for Session.RoundTrip.
func (m *tripMeter) addTrip(sent, now time.Duration) time.Duration {
	trip := max(now-sent, 1)
	if m.least == 0 || now-m.began > tripMemory {
		m.before, m.least, m.began = m.least, trip, now
	}
	m.least = min(m.least, trip)
	if trip = m.least; m.before != 0 {
		trip = min(trip, m.before)
	}
	if trip < m.near {
		return 0
	}
	return trip
}

// RoundTrip returns the least recent round trip to the leader, or 0 if the leader is so near that
// prefetches gain nothing. It takes no lock.
func (s *Session) RoundTrip() time.Duration { return time.Duration(s.trip.Load()) }

// Grants returns the number of grants that this process has received, including one that
// Events.Granted is handling. In the answers of Get, Rows.Grants counts in the same way. Grants
// takes no lock.
func (s *Session) Grants() uint64 { return s.grants.Load() }

// renumberGrants makes Rows.Grants count the grants of all streams, as Grants does.
func (s *Session) renumberGrants(st *stream, rows *wire.Rows) {
	if rows.GetGrants() != 0 {
		rows.Grants = min(st.earlierGrants+rows.Grants, s.Grants())
	}
	for _, l := range rows.GetTree() {
		s.renumberGrants(st, l.Rows)
	}
}
