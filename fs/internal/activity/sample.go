package activity

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"lcfs/fs/internal/caller"
	"lcfs/fs/internal/waits"
	"lcfs/internal/top"
	"lcfs/pkg/lcfs"
)

// Sample has the calls of two seconds. Monitor.mu guards it until it ends; it does not change once
// done is closed.
type Sample struct {
	number       uint64
	began, ended time.Time
	done         chan struct{}

	threads  map[threadKey]*row
	dirs     map[dirKey]*counts
	programs []*row // replaces threads at the end
}

// threadKey has the uid of the request, as a file server changes its user between calls.
type threadKey struct{ thread, uid uint32 }

type dirKey struct {
	ino lcfs.Ino
	uid uint32
}

// row has the calls of a thread or of a program.
type row struct {
	caller.Process
	processes int
	counts
}

type counts struct {
	calls, read, written int64
	waits                waits.Times
}

func (c *counts) add(o *counts) {
	c.calls, c.read, c.written = c.calls+o.calls, c.read+o.read, c.written+o.written
	c.waits.Add(o.waits)
}

func newSample(number uint64) *Sample {
	return &Sample{number: number, began: time.Now(), done: make(chan struct{}), threads: map[threadKey]*row{},
		dirs: map[dirKey]*counts{}}
}

// addThread returns the row of a new thread. Threads without a pid share one for each user.
func (s *Sample) addThread(key threadKey, p caller.Process) *row {
	if len(s.threads) >= 2*maxThreads {
		p = caller.Process{UID: caller.NoID}
	}
	if p.PID == 0 {
		key = threadKey{uid: p.UID}
	}
	if s.threads[key] == nil {
		s.threads[key] = &row{Process: p}
	}
	return s.threads[key]
}

// addCall counts the bytes and the waits of a call. ended is 0 if the call still waits, else 1.
func (s *Sample) addCall(thread *row, c Call, ended int64) {
	more := counts{calls: ended, read: int64(c.Read), written: int64(c.Written)}
	if c.Clock != nil {
		more.waits = c.Clock.Take()
	}
	thread.add(&more)
	key := dirKey{c.Dir, thread.UID}
	dir := s.dirs[key]
	if dir == nil && c.Dir != 0 && len(s.dirs) < maxDirs {
		dir = &counts{}
		s.dirs[key] = dir
	}
	if dir != nil {
		dir.add(&more)
	}
}

// groupByProgram joins the threads of each process, and the ended processes with the same name.
func (s *Sample) groupByProgram() {
	groups, isCounted := map[caller.Process]*row{}, map[caller.Process]bool{}
	for _, thread := range s.threads {
		key := thread.Process
		if now, runs := caller.ProcessOf(key.PID); runs {
			key.Name = now.Name // the first call may have come before execve(2)
		} else {
			key.PID = 0
		}
		group := groups[key]
		if group == nil {
			group = &row{Process: key}
			groups[key] = group
		}
		if process := (caller.Process{PID: thread.PID, UID: key.UID, Name: key.Name}); !isCounted[process] {
			isCounted[process] = true
			group.processes++
		}
		group.PID = max(group.PID, thread.PID)
		group.add(&thread.counts)
	}
	s.programs, s.threads = slices.Collect(maps.Values(groups)), nil
}

// Report returns the busiest programs and directories of one user, or of all users for root. The
// directories have no paths yet.
func (s *Sample) Report(uid uint32) *top.Report {
	r := &top.Report{At: s.ended, Seconds: s.ended.Sub(s.began).Seconds(), AllUsers: uid == 0}
	var total counts
	for _, p := range s.programs {
		if r.AllUsers || p.UID == uid {
			total.add(&p.counts)
			shown := top.Program{Name: p.Name, PID: p.PID, Processes: p.processes, UID: int64(p.UID),
				Load: p.describe(r.Seconds)}
			if p.UID == caller.NoID {
				shown.UID = -1
			}
			r.Programs = append(r.Programs, shown)
		}
	}
	slices.SortFunc(r.Programs, func(a, b top.Program) int {
		return cmp.Or(compareLoads(a.Load, b.Load), cmp.Compare(a.PID, b.PID))
	})
	r.Total, r.Programs = total.describe(r.Seconds), r.Programs[:min(len(r.Programs), top.MaxPrograms)]
	dirs := map[lcfs.Ino]counts{}
	for key, c := range s.dirs {
		if r.AllUsers || key.uid == uid {
			sum := dirs[key.ino]
			sum.add(c)
			dirs[key.ino] = sum
		}
	}
	for ino, c := range dirs {
		r.Dirs = append(r.Dirs, top.Dir{Location: top.Location{Ino: uint64(ino)}, Load: c.describe(r.Seconds)})
	}
	slices.SortFunc(r.Dirs, func(a, b top.Dir) int {
		return cmp.Or(compareLoads(a.Load, b.Load), cmp.Compare(a.Ino, b.Ino))
	})
	r.Dirs = r.Dirs[:min(len(r.Dirs), top.MaxDirs)]
	return r
}

// compareLoads puts the busier load first. It estimates the time that the calls have taken.
func compareLoads(a, b top.Load) int {
	const secondsPerCall, secondsPerByte = 20e-6, 1e-9
	cost := func(l top.Load) float64 { return l.Wait + l.Calls*secondsPerCall + (l.Read+l.Written)*secondsPerByte }
	return cmp.Compare(cost(b), cost(a))
}

var causeNames = [len(waits.Times{})]top.Cause{waits.Masters: top.Masters, waits.Chunkservers: top.Chunkservers,
	waits.Lease: top.Lease, waits.Lock: top.Lock, waits.Space: top.Space}

func (c *counts) describe(seconds float64) top.Load {
	l := top.Load{Calls: float64(c.calls) / seconds, Read: float64(c.read) / seconds,
		Written: float64(c.written) / seconds, Wait: c.waits.Sum().Seconds() / seconds}
	if l.Wait == 0 {
		return l
	}
	l.Cause, l.Waits = causeNames[c.waits.MainCause()], map[top.Cause]float64{}
	for cause, d := range c.waits {
		if d > 0 {
			l.Waits[causeNames[cause]] = d.Seconds() / seconds
		}
	}
	return l
}
