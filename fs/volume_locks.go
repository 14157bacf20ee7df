package fs

import (
	"context"
	"os"
	"slices"
	"time"

	"lcfs/pkg/locks"
	"lcfs/pkg/wait"
	"lcfs/pkg/wire"
)

// searchEvery lies between two searches for the programs of the same lost locks. A search looks at
// each descriptor of the machine.
const searchEvery = 30 * time.Second

// listDoubtfulLocks implements session.Config.DoubtfulLocks.
func (v *Volume) listDoubtfulLocks() []locks.Lock {
	v.mu.Lock()
	defer v.mu.Unlock()
	if !v.joined {
		return nil
	}
	return v.ops.ListDoubtfulLocks()
}

// regainLocks implements session.Config.Regained.
func (v *Volume) regainLocks(files []locks.File) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.joined {
		v.ops.RegainLocks(files)
		wait.Wake(v.lockVerdicts)
	}
}

// reportStoppedPrograms tells the log and the masters which programs have lost a lock, until ctx
// ends.
func (v *Volume) reportStoppedPrograms(ctx context.Context) {
	tick := wait.LoopsOf(ctx).NewTicker(time.Second)
	defer tick.Stop()
	var reported []*wire.Program
	var searchedAt time.Time
	lostBefore := 0
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		case <-v.lockVerdicts:
			searchedAt = time.Time{}
		}
		lost := v.ops.ListLostLocks()
		isUpToDate := len(lost) == 0 || time.Since(searchedAt) < searchEvery
		if len(lost) == lostBefore && isUpToDate {
			continue
		}
		lostBefore, searchedAt = len(lost), time.Now()
		stopped := v.listStoppedPrograms(lost)
		for _, p := range stopped {
			if !slices.ContainsFunc(reported, func(old *wire.Program) bool { return old.Pid == p.Pid }) {
				v.cfg.Log.Error("a program has lost its lock and gets EIO; restart it", "pid", p.Pid)
			}
		}
		reported = stopped
		v.session.ReportStoppedPrograms(stopped)
	}
}

// listStoppedPrograms returns the first programs that rely on these lost locks.
func (v *Volume) listStoppedPrograms(lost []locks.Lock) []*wire.Program {
	kernel := v.kernel.Load()
	switch {
	case len(lost) == 0:
		return nil
	case kernel == nil:
		return []*wire.Program{{Pid: uint32(os.Getpid())}}
	}
	all := listProgramsBehind(kernel, lost)
	return all[:min(len(all), wire.MaxStoppedPrograms)]
}
