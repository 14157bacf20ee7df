package master

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"lcfs/internal/status"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wait"
	"lcfs/pkg/wire"
)

// A copy of a master's directory has the certificate and the raft name of the original. If both
// took part, one voter would vote twice, and one process would confirm entries that the other lacks
// when it votes. So only the process at the master's address in the state takes part, as long as
// that process answers. Any other process is a duplicate: it closes its log and its ports, and only
// tells the masters that it exists. It never takes over by itself, since its data is old.
//
// A process asks for an original
//
//   - before it opens its log, if its own state has another address for it;
//   - before it registers its address with the leader;
//   - after its start, and while it knows no leader or the state has another address for it. This
//     finds the process whose place a copy has taken while it was stopped or cut off.
//
// Two processes that no master reaches both cannot find each other. The masters may then part, as
// they may when a directory comes back with old data (diverged.go).

const (
	originalEvery = 2 * time.Second
	standByEvery  = 3 * time.Second
)

// duplicateCheck finds out whether this process is a duplicate.
type duplicateCheck struct {
	m        *Master
	question *wire.FindOriginalRequest // for keepReportingDuplicate, when the state is closed
	original atomic.Pointer[wire.FindOriginalReply]
	end      func() // ends the run; set before the master serves
}

// stopIfOriginalFound reports whether an answer names an original. If so, it ends the run. r may be
// nil.
func (d *duplicateCheck) stopIfOriginalFound(r *wire.FindOriginalReply) bool {
	if r.GetAddr() == "" {
		return false
	}
	if d.original.CompareAndSwap(nil, r) {
		if d.question = d.m.self.OriginalQuestion(); d.end != nil {
			d.end()
		}
	}
	return true
}

// askMasters asks the masters at addrs for an original, and heeds their answers.
func (d *duplicateCheck) askMasters(ctx context.Context, addrs ...string) bool {
	return d.stopIfOriginalFound(d.m.self.AskForOriginal(ctx, d.m.self.OriginalQuestion(), addrs...))
}

// askOverConn returns nil if the master at conn finds no original.
func (d *duplicateCheck) askOverConn(ctx context.Context, conn grpc.ClientConnInterface) error {
	r, err := wire.NewAdminClient(conn).FindOriginal(ctx, d.m.self.OriginalQuestion())
	if d.stopIfOriginalFound(r) {
		return d.duplicateError(r)
	}
	return wire.FromStatus(err)
}

func (d *duplicateCheck) duplicateError(original *wire.FindOriginalReply) error {
	return lcfs.Errorf("run master", lcfs.Fenced, "%s runs already on %s", d.m.self.ID,
		status.Where(original.Host, original.Addr))
}

// askAtRecordedAddr reports whether this process is a duplicate whose state has the original's
// address.
func (d *duplicateCheck) askAtRecordedAddr(ctx context.Context) bool {
	self := d.m.self
	if !self.HasMoved() || self.Private {
		return false
	}
	return d.askMasters(ctx, append([]string{self.MasterAddr(self.ID)}, self.OtherMasters()...)...)
}

// watch asks for an original until ctx ends. It does not ask at an old address of this master: that
// could end both processes.
func (d *duplicateCheck) watch(ctx context.Context) {
	self := d.m.self
	if self.Private {
		return
	}
	first := self.OtherMasters()
	if d.m.cfg.Advertise != "" { // the setting may have been copied, too
		first = append([]string{self.Addr}, first...)
	}
	d.askMasters(ctx, first...)
	for wait.Sleep(ctx, originalEvery) == nil {
		if leader, _, _ := self.Node.Leader(); leader == "" || self.HasMoved() {
			d.askMasters(ctx, self.OtherMasters()...)
		}
	}
}

// keepReportingDuplicate repeats the question until ctx ends, so that the status names this
// duplicate. Call it after the run has ended.
func (d *duplicateCheck) keepReportingDuplicate(ctx context.Context) {
	m, original := d.m, d.original.Load()
	why := d.duplicateError(original)
	m.log.Error("this master stays out, as its directory is a copy or was copied; "+
		"if it should take the other's place, stop the other and start this one again", "err", why)
	if m.cfg.KeptOut != nil {
		m.cfg.KeptOut(why)
	}
	for {
		addrs := append([]string{original.Addr}, original.Masters...)
		slices.Sort(addrs)
		if found := m.self.AskForOriginal(ctx, d.question, slices.Compact(addrs)...); found != nil {
			original = found
		}
		if wait.Sleep(ctx, standByEvery) != nil {
			return
		}
	}
}
