package session

import (
	"testing"
	"time"

	"lcfs/pkg/tally"
)

// TestTally has keep-alives tell what programs have done: now and then, each time only what is new,
// and nothing while they rest.
func TestTally(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T, m *masters, _ *eventLog, cfg Config) {
		cfg.Tally = new(tally.Counter)
		s, p := m.openSession(cfg)
		told := func(during time.Duration, read int) (all tally.Sum, times int) {
			t.Helper()
			for start := time.Now(); time.Since(start) < during; {
				up := p.next()
				if up == nil {
					t.Fatal("the stream has ended")
				}
				p.answerKeepAlive(up)
				if sum := up.GetKeepAlive().GetTally(); sum != nil {
					all.Add(sum.Sum())
					times++
				}
				for range read {
					cfg.Tally.Add(tally.Read, time.Millisecond)
				}
			}
			return all, times
		}
		got, times := told(time.Minute, 1)
		if n := got.Count(tally.Read); n < 20 || n > 31 || times < 5 || times > 7 {
			t.Errorf("in a minute with a read every 2 s it told of %d in %d messages", n, times)
		}
		p.hangUp()
		p, _ = m.welcomeNextStream(false)
		late, _ := told(12*time.Second, 0)
		if n := got.Count() + late.Count(); n != cfg.Tally.Sum().Count() {
			t.Errorf("two masters were told of %d operations, of %d", n, cfg.Tally.Sum().Count())
		}
		if _, times := told(time.Minute, 0); times > 0 {
			t.Errorf("it told something %d times while programs did nothing", times)
		}
		go p.serve()
		s.abandon()
	})
}
