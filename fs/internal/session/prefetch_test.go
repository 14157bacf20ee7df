package session

import (
	"testing"
	"testing/synctest"

	"lcfs/pkg/wire"
)

// startGet queues a Get. The returned function waits for the answer.
func startGet(s *Session, g *wire.Get) func() (*wire.Rows, error) {
	var rows *wire.Rows
	done := make(chan error, 1)
	go func() {
		var err error
		rows, err = s.Get(bg, g)
		done <- err
	}()
	synctest.Wait()
	return func() (*wire.Rows, error) {
		err := <-done
		return rows, err
	}
}

func (p *peer) answerNextGet(rows *wire.Rows) {
	p.sendDown(&wire.Down{Id: p.nextRequest().Id, Body: &wire.Down_Rows{Rows: rows}})
}

// TestGrantsCountOverStreams sends three grants on each of two streams. A leader counts only those
// of its own stream.
func TestGrantsCountOverStreams(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T, m *masters, _ *eventLog, cfg Config) {
		s, p := m.openSession(cfg)
		defer s.abandon()
		for stream, numbers := range []map[uint64]uint64{{0: 0, 2: 2, 9: 3}, {0: 0, 1: 4, 3: 6, 9: 6}} {
			for _, g := range []*wire.Grant{{Dirs: []uint64{1, 2}}, {Number: 1}, {Dirs: []uint64{3}, Write: true}} {
				p.sendDown(&wire.Down{Body: &wire.Down_Grant{Grant: g}})
			}
			for sent, want := range numbers {
				await := startGet(s, &wire.Get{})
				p.answerNextGet(&wire.Rows{Grants: sent, Tree: []*wire.Listing{{Rows: &wire.Rows{Grants: sent}}, {}}})
				if rows, err := await(); err != nil || rows.Grants != want || rows.Tree[0].Rows.Grants != want {
					t.Errorf("stream %d, grant %d: %v, %v; want %d", stream, sent, rows, err, want)
				}
			}
			p.hangUp()
			p, _ = m.welcomeNextStream(false)
		}
	})
}
