package fs

import (
	"cmp"
	"context"
	"slices"
	"time"

	"lcfs/fs/internal/metadata"
	"lcfs/fs/internal/ops"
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
	GuardStoppedMappings(lostAt int64, guard func(lcfs.Ino) (end func())) (endAll func())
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
// then ends the guard. The mappings of programs with a lost lock keep theirs until all lost locks
// are released. If the volume closes first, the guard stays.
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
	if _, err := ops.AwaitLockVerdict(ctx, v.ops); err != nil {
		return err
	}
	endStopped := kernel.GuardStoppedMappings(since, func(ino lcfs.Ino) func() {
		return v.data.GuardStores([]lcfs.Ino{ino}, since)
	})
	hasLostLocks := ops.HasLostLocks(v.ops)
	err := kernel.WriteBack(ctx)
	if err != nil {
		return err
	}
	end()
	if hasLostLocks {
		for err == nil && ops.HasLostLocks(v.ops) {
			err = wait.Sleep(ctx, releasePause)
		}
		err = cmp.Or(err, kernel.WriteBack(ctx))
	}
	if err == nil {
		endStopped()
	}
	return err
}
