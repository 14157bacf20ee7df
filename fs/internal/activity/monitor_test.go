package activity

import (
	"os"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"lcfs/fs/internal/caller"
	"lcfs/fs/internal/waits"
	"lcfs/internal/top"
	"lcfs/pkg/lcfs"
)

const unusedPID = 1 << 23 // and all higher ones

func awaitReport(t *testing.T, m *Monitor, ticket top.Ticket, uid uint32) *top.Report {
	t.Helper()
	time.Sleep(ticket.Wait)
	synctest.Wait()
	s, err := m.Await(t.Context(), ticket.Number)
	if err != nil {
		t.Fatal(err)
	}
	return s.Report(uid)
}

func TestSamplesEndByThemselves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := NewMonitor(func() []Call { return nil })
		m.Add(Call{Read: 1000})
		first := m.Request()
		time.Sleep(sampleLength / 4)
		if joined := m.Request(); joined.Number != first.Number || joined.Wait != sampleLength*3/4 {
			t.Errorf("an early viewer gets %+v beside %+v", joined, first)
		}
		time.Sleep(sampleLength / 2)
		late := m.Request()
		time.Sleep(sampleLength / 2)
		m.Add(Call{Read: 10})
		if r := awaitReport(t, m, top.Ticket{Number: first.Number}, 0); r.Total.Calls != 0 {
			t.Errorf("the first sample has %+v", r.Total)
		}
		if r := awaitReport(t, m, late, 0); r.Total.Read != 5 || m.IsSampling() {
			t.Errorf("the second sample has %+v; a third one runs: %v", r.Total, m.IsSampling())
		}
		time.Sleep(keptFor)
		if _, err := m.Await(t.Context(), late.Number); lcfs.KindOf(err) != lcfs.Stale {
			t.Errorf("an old sample gives %v", err)
		}
	})
}

func TestWaitsCountWithinSample(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		self := uint32(os.Getpid())
		ending := Call{Thread: self, UID: 7, Dir: 3, Clock: &waits.Clock{}}
		lasting := Call{UID: 8, Clock: &waits.Clock{}}
		ending.Clock.Start(nil)
		lasting.Clock.Start(nil)
		lasting.Clock.NoteRival()
		time.Sleep(time.Hour)
		var waiting atomic.Pointer[[]Call] // the monitor's timer reads it
		waiting.Store(&[]Call{lasting, ending})
		m := NewMonitor(func() []Call { return *waiting.Load() })
		ticket := m.Request()
		time.Sleep(sampleLength / 4)
		m.Add(ending)
		waiting.Store(&[]Call{lasting})
		r := awaitReport(t, m, ticket, 0)
		if len(r.Programs) != 2 || r.Total.Waits[top.Lease] != 1 || r.Total.Waits[top.Masters] != 0.25 {
			t.Errorf("root sees %+v", r)
		}
		r = awaitReport(t, m, top.Ticket{Number: ticket.Number}, 7)
		if len(r.Programs) != 1 || r.Programs[0].PID != self || r.Total.Wait != 0.25 || r.Dirs[0].Ino != 3 {
			t.Errorf("a user sees %+v", r)
		}
	})
}

func TestFullTablesLoseNoCall(t *testing.T) {
	s := newSample(1)
	const threads = 3 * maxThreads
	for i := range uint32(threads) {
		p := caller.Process{PID: unusedPID + i, UID: 5, Name: "cc"}
		if len(s.threads) >= maxThreads {
			p = caller.Process{UID: i}
		}
		s.addCall(s.addThread(threadKey{unusedPID + i, p.UID}, p), Call{Dir: lcfs.Ino(i + 1)}, 1)
	}
	if len(s.threads) > 2*maxThreads+1 || len(s.dirs) > maxDirs {
		t.Errorf("the sample has %d threads and %d directories", len(s.threads), len(s.dirs))
	}
	s.ended = s.began.Add(time.Second)
	s.groupByProgram()
	r := s.Report(0)
	if r.Total.Calls != threads || len(r.Programs) != top.MaxPrograms || len(r.Dirs) != top.MaxDirs {
		t.Errorf("the report has %v calls, %d programs and %d directories", r.Total.Calls, len(r.Programs), len(r.Dirs))
	}
	if own := s.Report(5).Programs; len(own) != 1 || own[0].Processes != maxThreads {
		t.Errorf("the ended compilers have the rows %+v", own)
	}
}
