package master

import (
	"sync"
	"time"

	"google.golang.org/grpc"

	"lcfs/pkg/wire"
)

// electionTime is about the time that the masters need to miss a dead leader and elect another.
// Callers wait that long for the result, since thousands of retries would delay the election.
const electionTime = time.Second

// election lets callers wait together while no master leads. The zero value is ready.
type election struct {
	mu   sync.Mutex
	over chan struct{} // closed after electionTime, or when a new master leads; nil: no caller waits
}

// awaitLeader returns the present term for the caller of a stream. If another master leads, it
// tells the caller that master's address. It waits for an election first if it knows no leader, or
// only the one that the caller reports dead.
func (m *Master) awaitLeader(stream grpc.ServerStream) (*leader, error) {
	l, err := m.currentLeader()
	if old := m.self.LeaderAddr(); err != nil && (old == "" || old == wire.SaidGone(stream)) {
		select {
		case <-m.election.whenDecided(m, old):
		case <-stream.Context().Done():
		}
		l, err = m.currentLeader()
	}
	if err != nil {
		wire.SayLeader(stream, m.self.LeaderAddr())
	}
	return l, err
}

// whenDecided returns a channel that is closed after electionTime, or when a master leads that is
// not at the address old.
func (e *election) whenDecided(m *Master, old string) <-chan struct{} {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.over != nil {
		return e.over
	}
	over := make(chan struct{})
	e.over = over
	m.streams.Go(func() {
		for until := time.Now().Add(electionTime); time.Now().Before(until) && m.leading.Load() == nil; {
			if addr := m.self.LeaderAddr(); addr != "" && addr != old {
				break
			}
			time.Sleep(electionTime / 100)
		}
		e.mu.Lock()
		defer e.mu.Unlock()
		e.over = nil
		close(over)
	})
	return over
}
