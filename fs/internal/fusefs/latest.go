package fusefs

import (
	"fmt"
	"maps"
	"os"
	"strconv"
	"strings"
	"sync"
)

// latest remembers which snapshot each program has seen as "latest", so that a backup which runs
// for hours reads one snapshot.
type latest struct {
	mu       sync.Mutex
	programs map[program]uint64 // number of the snapshot
	room     int                // at this many entries, programs that have exited are dropped
}

// program identifies a process. The pid alone does not, as pids are reused.
type program struct {
	pid   int
	start string // in clock ticks since the machine started
}

// programOf returns the program that a thread belongs to, or zero if /proc does not show it.
func programOf(thread uint32) (p program) {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", thread))
	for line := range strings.Lines(string(status)) {
		if pid, ok := strings.CutPrefix(line, "Tgid:"); ok {
			p.pid, _ = strconv.Atoi(strings.TrimSpace(pid))
			break
		}
	}
	p.start = startOf(p.pid)
	if p.start == "" {
		return program{}
	}
	return p
}

// startOf returns a process's start time: field 22 of its stat file, see proc(5). Field 2 is the
// name in parentheses, which may itself contain parentheses.
func startOf(pid int) string {
	stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	fields := strings.Fields(string(stat[strings.LastIndexByte(string(stat), ')')+1:]))
	if len(fields) < 20 {
		return ""
	}
	return fields[19]
}

// shown returns the number of the snapshot that a program has seen, or 0.
func (l *latest) shown(p program) uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.programs[p]
}

func (l *latest) show(p program, number uint64) {
	if p == (program{}) {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.programs) >= l.room {
		maps.DeleteFunc(l.programs, func(p program, _ uint64) bool { return startOf(p.pid) != p.start })
		l.room = 1000 + 2*len(l.programs)
	}
	if l.programs == nil {
		l.programs = map[program]uint64{}
	}
	l.programs[p] = number
}
