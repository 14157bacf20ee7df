package fs

import (
	"context"
	"slices"
	"time"

	"lcfs/fs/internal/shares"
	"lcfs/internal/handover"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wait"
)

// releasePause lies between two checks whether programs have released their lost locks.
const releasePause = 100 * time.Millisecond

// The words of a handover.Guard.
const (
	guardSince       = iota
	guardOnlyStopped // only the mappings of stopped programs still need it
)

// pageCache is the kernel, which holds the stores through mappings.
type pageCache interface {
	ListMappable() []lcfs.Ino
	WriteBack(context.Context) error
	GuardStoppedMappings(lostAt int64, guard func(lcfs.Ino) (end func())) map[shares.Party][]func()
}

// guardStoresOfSession implements session.Config.Ending.
func (v *Volume) guardStoresOfSession() (collect func()) {
	v.mu.Lock()
	if v.joined {
		v.data.NoteSessionEnd()
	}
	v.mu.Unlock()
	kernel := v.kernel.Load()
	if kernel == nil {
		return func() {}
	}
	// other mounts have got none of the session's locks before its trust expired
	return v.guardStores(kernel, v.session.Now().Add(min(0, v.session.Trust())).UnixNano())
}

// guardStores keeps the pending stores through mappings from replacing the changes that other
// mounts have made after since. collect has the kernel write its pages back in the background, and
// then ends the guard. The mappings of programs with a lost lock keep theirs until their party has
// released its lost locks. If the volume closes first, the guard stays.
func (v *Volume) guardStores(kernel pageCache, since int64) (collect func()) {
	inos := slices.DeleteFunc(kernel.ListMappable(), func(ino lcfs.Ino) bool {
		return v.db.EndsWithSession(ino)
	})
	record := v.shared.Put(handover.Guard, nil, uint64(since))
	end := v.data.GuardStores(inos, since)
	for _, ino := range inos {
		v.db.ReportVersion(ino) // a later chmod or rename then counts as no change
	}
	return func() {
		v.endGuardInBackground(record, func(ctx context.Context) error {
			_ = v.cfg.Fault.At("stores.collect")
			if err := v.awaitLockVerdict(ctx); err != nil {
				return err
			}
			stopped := v.guardStoppedStores(kernel, since)
			if err := endGuards(ctx, kernel, end); err != nil {
				return err
			}
			record.Set(guardOnlyStopped, 1)
			return v.endGuardsAtRelease(ctx, kernel, stopped)
		})
	}
}

// inheritGuard is like guardStores, for a guard of the previous process.
func (v *Volume) inheritGuard(kernel pageCache, record handover.Record) (collect func()) {
	since := int64(record.Word(guardSince))
	if record.Word(guardOnlyStopped) == 0 {
		defer record.Drop()
		return v.guardStores(kernel, since)
	}
	stopped := v.guardStoppedStores(kernel, since)
	return func() {
		v.endGuardInBackground(record, func(ctx context.Context) error {
			return v.endGuardsAtRelease(ctx, kernel, stopped)
		})
	}
}

// endGuardInBackground drops the record of a guard once end has succeeded.
func (v *Volume) endGuardInBackground(record handover.Record, end func(context.Context) error) {
	if !v.calls.admit() {
		return
	}
	go func() {
		defer v.calls.running.Done()
		if end(v.calls.open) == nil {
			record.Drop()
		}
	}()
}

// awaitLockVerdict waits also while the masters refuse the mount, as they may accept it again.
func (v *Volume) awaitLockVerdict(ctx context.Context) error {
	for {
		if _, err := v.ops.AwaitLockVerdict(ctx); err == nil {
			return nil
		}
		if err := wait.Sleep(ctx, releasePause); err != nil {
			return err
		}
	}
}

// guardStoppedStores guards the mappings of the parties with lost locks, and returns the functions
// that end these guards.
func (v *Volume) guardStoppedStores(kernel pageCache, since int64) map[shares.Party][]func() {
	return kernel.GuardStoppedMappings(since, func(ino lcfs.Ino) func() {
		return v.data.GuardStores([]lcfs.Ino{ino}, since)
	})
}

// endGuardsAtRelease ends the guards of each party when that party has released its lost locks.
func (v *Volume) endGuardsAtRelease(ctx context.Context, kernel pageCache, stopped map[shares.Party][]func()) error {
	for len(stopped) > 0 {
		if err := wait.Sleep(ctx, releasePause); err != nil {
			return err
		}
		for who, guards := range stopped {
			if v.ops.MayHaveLostLock(who) {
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

// outdatePages implements filedata.Config.Overtaken. The kernel may have got the other mount's
// version before the lost stores, and then no later version would replace their pages.
func (v *Volume) outdatePages(ino lcfs.Ino) {
	if kernel := v.kernel.Load(); kernel != nil {
		kernel.OutdatePages(ino)
	}
}
