package ops

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/wait"
)

// syncPatience is for how many seconds SyncFS waits while the servers take nothing.
const syncPatience = 10

// SyncFS implements syncfs(2) and sync(2). The whole machine may wait for it, as before a suspend.
// So unlike Persist, it gives up if the mount's trust has expired or the servers take nothing; the
// changes then stay pending. It also fails after a loss, but leaves the loss for programs and for
// SyncAll to report. Kinds NoSpace, Quota, and IO for all other failures.
func (v *Volume) SyncFS(ctx context.Context, trust func() time.Duration) error {
	ctx, giveUp := context.WithCancelCause(ctx)
	var watching sync.WaitGroup
	defer watching.Wait()
	defer giveUp(nil)
	watching.Go(func() { giveUp(v.awaitStall(ctx, trust)) })
	lost := v.losses.Count()
	err := cmp.Or(v.Persist(ctx), v.losses.AnyUnreported())
	switch kind := lcfs.KindOf(err); {
	case kind == lcfs.NoSpace, kind == lcfs.Quota, err == nil && v.losses.Count() == lost:
		return err
	case kind == lcfs.Interrupted:
		err = cmp.Or(context.Cause(ctx), err)
	case err == nil:
		err = errors.New("changes were lost meanwhile, and a program has got their error")
	}
	return lcfs.Errorf("syncfs", lcfs.IO, "%v", err)
}

// awaitStall returns the reason why SyncFS should wait no longer. It counts its checks, so a stall
// of this process is no wait.
func (v *Volume) awaitStall(ctx context.Context, trust func() time.Duration) error {
	for idle := 0; idle < syncPatience; {
		if trust() <= 0 {
			return errors.New("no master answers")
		}
		before := v.data.Progress()
		if err := wait.Sleep(ctx, time.Second); err != nil {
			return err
		}
		if idle++; v.data.Progress() != before {
			idle = 0
		}
	}
	return errors.New("the servers take none of the changes")
}
