package holder

import (
	"context"
	"fmt"
	"os"
	"runtime/debug"
	"strconv"
	"strings"
	"time"

	"lcfs/pkg/wait"
)

// The OOM killer takes the process with the most memory, to which it adds oom_score_adj thousandths
// of all memory. A worker's death costs nothing, but the holder's loses the unwritten data.
const exemptScore, highestScore = -1000, 1000

// exemptFromOOMKiller shields this process from the OOM killer, if it has CAP_SYS_RESOURCE. It
// returns the oom_score_adj for workers that serve: one more than this process had. Workers of a
// process that was exempt stay so.
func exemptFromOOMKiller() (workerScore int) {
	text, _ := os.ReadFile("/proc/self/oom_score_adj")
	had, _ := strconv.Atoi(strings.TrimSpace(string(text))) // 0 is the default
	if had == exemptScore {
		return had
	}
	_ = os.WriteFile("/proc/self/oom_score_adj", []byte(strconv.Itoa(exemptScore)), 0)
	return min(had+1, highestScore)
}

// setOOMScore sets the oom_score_adj of a worker. A successor is smaller than the holder until it
// serves, so it gets the highest score for that time.
func (h *holder) setOOMScore(s *worker) {
	score := h.workerScore
	if s.successor && s.served.IsZero() && score != exemptScore {
		score = highestScore
	}
	// fails if the worker has just ended
	_ = os.WriteFile(fmt.Sprintf("/proc/%d/oom_score_adj", s.process.Pid), []byte(strconv.Itoa(score)), 0)
}

// awaitFreeMemory waits until the control groups have room to start a worker, or ctx ends. With
// less room, the OOM killer may strike before setOOMScore has run, and take the holder.
func (h *holder) awaitFreeMemory(ctx context.Context) {
	const startRoom = 8 << 20
	for told := false; h.cfg.Room != nil && h.cfg.Room() < startRoom; told = true {
		if !told {
			h.cfg.Log.Warn("the mount waits for memory; raise the limit of its control group")
		}
		debug.FreeOSMemory() // the holder's own garbage must not use up the rest
		if wait.Sleep(ctx, time.Second) != nil {
			return
		}
	}
}

// countOOMKills returns how many processes the OOM killer has ended on this machine, also for the
// limits of control groups. It returns 0 if the kernel does not say.
func countOOMKills() (n uint64) {
	text, _ := os.ReadFile("/proc/vmstat")
	_, rest, _ := strings.Cut(string(text), "\noom_kill ")
	_, _ = fmt.Sscan(rest, &n)
	return n
}
