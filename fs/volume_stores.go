package fs

import (
	"context"
	"slices"
	"time"

	"lcfs/fs/internal/metadata"
	"lcfs/fs/internal/ops"
	"lcfs/fs/internal/shares"
	"lcfs/internal/handover"
	"lcfs/internal/wait"
	"lcfs/pkg/lcfs"
)

// releasePause lies between two checks whether programs have released their lost locks.
const releasePause = 100 * time.Millisecond

// pageCache is the kernel, which holds the stores through mappings.
type pageCache interface {
	ListMappable() []lcfs.Ino
	WriteBack(context.Context) error
	GuardStoppedMappings(lostAt int64, guard func(lcfs.Ino) (end func())) map[shares.Party][]func()
}

// guardStoresOfSession implements session.Config.Ending.
func (v *Volume) guardStoresOfSession() (collect func()) {
	kernel := v.kernel.Load()
	if kernel == nil {
		return func() {}
	}
	v.data.NoteSessionEnd()
	// other mounts have got none of the session's locks before its trust expired
	return v.guardStores(kernel, v.session.Now().Add(min(0, v.session.Trust())).UnixNano())
}

// guardStores keeps the pending stores through mappings from replacing the changes that other
// mounts have made after since. collect has the kernel write its pages back in the background, and
// then ends the guard. The mappings of programs with a lost lock keep theirs until their party has
// released its lost locks. If the volume closes first, the guard stays.
func (v *Volume) guardStores(kernel pageCache, since int64) (collect func()) {
	inos := slices.DeleteFunc(kernel.ListMappable(), func(ino lcfs.Ino) bool {
		return metadata.EndsWithSession(v.db, ino)
	})
	record := v.shared.Put(handover.Guard, nil, uint64(since))
	end := v.data.GuardStores(inos, since)
	for _, ino := range inos {
		v.db.ReportVersion(ino) // a later chmod or rename then counts as no change
	}
	return func() {
		if !v.calls.admit() {
			return
		}
		go func() {
			defer v.calls.running.Done()
			_ = v.cfg.Fault.At("stores.collect")
			if v.collectStores(kernel, since, end) == nil {
				record.Drop()
			}
		}()
	}
}

// collectStores does the work of collect in guardStores. end ends the guard of all files.
func (v *Volume) collectStores(kernel pageCache, since int64, end func()) error {
	ctx := v.calls.open
	for {
		if _, err := ops.AwaitLockVerdict(ctx, v.ops); err == nil {
			break
		}
		if err := wait.Sleep(ctx, releasePause); err != nil { // the masters may accept the mount again
			return err
		}
	}
	stopped := kernel.GuardStoppedMappings(since, func(ino lcfs.Ino) func() {
		return v.data.GuardStores([]lcfs.Ino{ino}, since)
	})
	if err := endGuards(ctx, kernel, end); err != nil {
		return err
	}
	for len(stopped) > 0 {
		if err := wait.Sleep(ctx, releasePause); err != nil {
			return err
		}
		for who, guards := range stopped {
			if ops.MayHaveLostLock(v.ops, who) {
				continue
			}
			if err := endGuards(ctx, kernel, guards...); err != nil {
				return err
			}
			delete(stopped, who)
		}
	}
	return nil
}

// endGuards has the kernel write back the stores that some guards cover, and ends these guards.
func endGuards(ctx context.Context, kernel pageCache, guards ...func()) error {
	if err := kernel.WriteBack(ctx); err != nil {
		return err
	}
	for _, end := range guards {
		end()
	}
	return nil
}
