package session

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// TestSlowCommand has a master take its time for the first command: the mount sends no more than
// may be without an answer.
func TestSlowCommand(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T, m *masters, _ *eventLog, cfg Config) {
		s, p := m.openSession(cfg)
		var answered sync.WaitGroup
		for range 3 * lcfs.MaxOutstanding {
			answered.Add(1)
			s.Submit(newCommandBuilder(1), func(*wire.Result, error) { answered.Done() })
		}
		answer := func(id uint64) { p.sendDown(&wire.Down{Id: id, Body: &wire.Down_Result{Result: &wire.Result{}}}) }
		go func() {
			var slow uint64
			for up := p.next(); up != nil; up = p.next() {
				switch c := up.GetCommand(); {
				case c == nil:
					p.answerKeepAlive(up)
					answer(slow)
				case c.Seq == 1:
					slow = up.Id
				case c.Seq > c.Acked+lcfs.MaxOutstanding:
					t.Errorf("command %d came when %d was the last acknowledged", c.Seq, c.Acked)
					fallthrough
				default:
					answer(up.Id)
				}
			}
		}()
		answered.Wait()
		s.abandon()
	})
}

// TestSleep has a mount sleep with the master that it listens to, as on one machine, while another
// one leads. When they wake up, the old one still answers.
func TestSleep(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T, m *masters, _ *eventLog, cfg Config) {
		var slept atomic.Int64
		awake := cfg.Clock
		cfg.Clock = func() time.Duration { return awake() + time.Duration(slept.Load()) }
		s, p := m.openSession(cfg)
		got := make(chan string, 1)
		go func() {
			rows, err := s.Get(bg, &wire.Get{})
			if err != nil {
				t.Error(err)
			}
			got <- string(rows.GetDentries()[0])
		}()
		answer := func(p *peer, asked *wire.Up, row string) error {
			return p.Send(&wire.Down{Id: asked.Id,
				Body: &wire.Down_Rows{Rows: &wire.Rows{Dentries: [][]byte{[]byte(row)}}}})
		}
		asked := p.nextRequest()
		slept.Store(int64(time.Minute))
		_ = answer(p, asked, "old") // the mount may have given up the stream already
		go func() {
			p, _ := m.welcomeNextStream(false)
			if err := answer(p, p.nextRequest(), "new"); err != nil {
				t.Error(err)
			}
			p.serve()
		}()
		if row := <-got; row != "new" {
			t.Fatalf("it reads the %s row", row)
		}
		closeNow(t, s)
	})
}

// TestLostWelcome: the leader may have ended leases to read of a mount that was away, and its
// answer, which says so, may be lost. It says so only once, so the mount gives them up by itself,
// before its next hello and behind the welcome.
func TestLostWelcome(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T, m *masters, h *eventLog, cfg Config) {
		s, p := m.openSession(cfg)
		for _, away := range []struct {
			time time.Duration
			want []string
		}{{deadAfter + time.Second, nil}, {2*trustFor + time.Second, []string{"slept", "slept"}}} {
			p.hangUp()
			time.Sleep(away.time) // hellos get no answers meanwhile
			p, _ = m.welcomeNextStream(false)
			h.want(t, away.want...)
		}
		go p.serve()
		closeNow(t, s)
	})
}
