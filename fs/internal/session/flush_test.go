package session

import (
	"context"
	"errors"
	"testing"

	"lcfs/pkg/wire"
)

// TestFlushForSnapshot has the masters ask for all that programs have changed. They hear when it is
// sent, or why it is not; another leader hears nothing, as it has not asked.
func TestFlushForSnapshot(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T, m *masters, _ *eventLog, cfg Config) {
		sent := make(chan error)
		cfg.Flush = func(ctx context.Context, _ bool) error {
			select {
			case err := <-sent:
				return err
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		s, p := m.openSession(cfg)
		ask := func(number uint64) {
			p.sendDown(&wire.Down{Body: &wire.Down_Flush{Flush: &wire.Flush{Number: number}}})
		}
		for number, err := range []error{nil, errors.New("no room")} {
			ask(uint64(number))
			sent <- err
			r := p.nextRequest().GetFlushed()
			if r == nil || r.Number != uint64(number) || (r.Error == "") != (err == nil) {
				t.Errorf("after %v the masters hear %v", err, r)
			}
		}
		ask(3)
		p.hangUp()
		next, hello := m.welcomeNextStream(false)
		if !hello.Flushes {
			t.Error("the masters do not know that they can ask")
		}
		go func() { _, _ = s.Get(bg, &wire.Get{}) }()
		up := next.nextRequest()
		if up.GetGet() == nil {
			t.Errorf("the next leader hears %v", up)
		}
		next.sendDown(&wire.Down{Id: up.Id, Body: &wire.Down_Rows{Rows: &wire.Rows{}}})
		go next.serve()
		if err := s.Close(bg); err != nil {
			t.Error(err)
		}
	})
}
