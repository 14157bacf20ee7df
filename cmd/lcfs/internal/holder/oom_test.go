package holder

import (
	"fmt"
	"os"
	"testing"
	"time"
)

func (r *rig) oomScore(pid int) (n int) {
	r.Helper()
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/oom_score_adj", pid))
	r.must(err)
	_, err = fmt.Sscan(string(text), &n)
	r.must(err)
	return n
}

// TestWorkerIsVictim checks what the OOM killer is told about a holder and its workers.
func TestWorkerIsVictim(t *testing.T) {
	r := newRig(t)
	ours := r.oomScore(os.Getpid())
	if ours == exemptScore || ours == highestScore {
		t.Skip("the test's own oom_score_adj leaves no choice")
	}
	r.giveOrders("mount first", "serve")
	r.kill()
	if got := r.oomScore(r.last.PID); got != highestScore {
		t.Errorf("a successor starts with %d", got)
	}
	r.giveOrders("serve")
	if worker, holder := r.oomScore(r.last.PID), r.oomScore(r.last.HolderPID); worker != ours+1 || holder > ours {
		t.Errorf("the worker has %d, the holder %d, and their parent %d", worker, holder, ours)
	}
}

// TestPaceWithoutMemory has the OOM killer end workers for an hour.
func TestPaceWithoutMemory(t *testing.T) {
	var p restartBackoff
	var wait time.Duration
	now := time.Now()
	for end := now.Add(time.Hour); now.Before(end); now = now.Add(wait) {
		p.delayAfterExit(now, time.Time{}, false, false)
		wait = p.delayAfterOOMKill(now, time.Time{})
	}
	if wait != longestWait {
		t.Errorf("the holder waits for %v", wait)
	}
	if _, again := p.delayAfterExit(now, time.Time{}, true, false); !again {
		t.Error("the time without memory has used up the holder's patience")
	}
	if wait := p.delayAfterOOMKill(now, now.Add(-fedAfter)); wait != 0 {
		t.Errorf("after a worker that has served, the holder waits for %v", wait)
	}
}
