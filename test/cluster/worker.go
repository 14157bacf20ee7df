package cluster

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// workerPID returns the process that does the work of the process with this id: the worker if that
// is the holder of a mount, and otherwise the process itself.
func workerPID(pid int) int {
	if name, _ := os.ReadFile(fmt.Sprintf("/proc/%d/comm", pid)); string(name) != "lcfs-holder\n" {
		return pid
	}
	lists, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", pid))
	for _, list := range lists {
		children, _ := os.ReadFile(list)
		if _, err := fmt.Sscan(string(children), &pid); err == nil {
			break
		}
	}
	return pid
}

// Worker returns the id of the named process; for a mount, that of its worker.
func (c *Cluster) Worker(t testing.TB, name string) int {
	t.Helper()
	return workerPID(c.pidOf(t, name))
}

// KillProcess sends SIGKILL to a process of lcfs. If that is the holder of a mount, its worker gets
// the signal too, as when their machine dies. wait returns when both have closed their files.
func KillProcess(pid int) (wait func(testing.TB)) {
	both := []int{pid, workerPID(pid)}
	starts := []string{startOf(both[0]), startOf(both[1])}
	for _, pid := range both {
		_ = syscall.Kill(pid, syscall.SIGKILL) // it may have ended
	}
	return func(t testing.TB) {
		t.Helper()
		Wait(t, fmt.Sprint("processes ", both, " to end"), func() error {
			return errors.Join(checkThreadsEnded(both[0], starts[0]), checkThreadsEnded(both[1], starts[1]))
		})
	}
}

// startOf returns when a process began, in the kernel's ticks, or "" if there is none.
func startOf(pid int) string {
	stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if fields := strings.Fields(string(stat[strings.LastIndexByte(string(stat), ')')+1:])); len(fields) > 19 {
		return fields[19]
	}
	return ""
}

// checkThreadsEnded fails until all threads of the process with that start have ended. A later
// process, even the next worker, may get the same id.
func checkThreadsEnded(pid int, start string) error {
	if now := startOf(pid); now != "" && now != start {
		return nil
	}
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", pid))
	for _, thread := range threads {
		if stat, err := os.ReadFile(thread); err == nil && !strings.Contains(string(stat), ") Z ") {
			return errors.New("it is still there")
		}
	}
	return nil
}
