package fs

import (
	"context"
	"errors"
	"fmt"
	"time"

	"lcfs/pkg/lcfs"
)

// farewell is how long Close waits for the masters to confirm the end of the session.
const farewell = 5 * time.Second

// Close makes all changes durable and ends the session. If ctx ends first, or the cluster is full,
// Close leaves the remaining changes in Config.UnsentDir, and its error has an *UnsentError. Close
// interrupts the calls of all Roots.
func (v *Volume) Close(ctx context.Context) error {
	defer v.loops.Hold()()
	v.endRootCalls(ctx)
	if err := v.flushOrKeep(ctx); err != nil {
		return errors.Join(err, v.shutDown(ctx))
	}
	v.unsent.awaitEarlierFiles(ctx) // otherwise the next mount saves them again
	// all changes are durable, so do not wait long for masters that may be gone
	brief, cancel := context.WithTimeout(ctx, farewell)
	defer cancel()
	if err := v.shutDown(brief); err != nil {
		v.cfg.Log.Warn("the masters have not heard that the session is over; they find out", "err", err)
	}
	return nil
}

// flushAndSalvage sends all changes to the servers, and saves the lost ones in lost+found.
func (v *Volume) flushAndSalvage(ctx context.Context) error {
	err := v.ops.Leave(ctx)
	if err != nil && ctx.Err() != nil {
		err = lcfs.Errorf("flush", lcfs.Unavailable,
			"the servers have not taken the last changes in time%s", describeUnsentData(v.unsentKiB()))
	}
	return errors.Join(err, v.runSalvager(ctx))
}

// unsentKiB returns how many KiB of data the servers do not have yet, at most.
func (v *Volume) unsentKiB() int64 {
	return (v.UnsentBytes() + 1023) >> 10
}

// UnsentBytes returns how many written bytes the servers do not have yet, at most.
func (v *Volume) UnsentBytes() int64 {
	left, _, _ := v.data.Memory()
	return left
}

// describeUnsentData names the unsent data among some changes. Changes of names and attributes have
// none.
func describeUnsentData(kib int64) string {
	if kib == 0 {
		return ""
	}
	return fmt.Sprintf(", up to %d KiB of data among them", kib)
}

// runSalvager saves lost changes in lost+found until ctx ends. Volume.shutDown stops any work
// that remains.
func (v *Volume) runSalvager(ctx context.Context) error {
	if ctx.Err() != nil {
		return nil // flushOrKeep finds the changes that remain
	}
	done := make(chan error, 1)
	v.running.Go(func() { done <- v.salvager.Finish(ctx) })
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return lcfs.E("keep what was undone", lcfs.Interrupted, ctx.Err())
	}
}

func (v *Volume) shutDown(ctx context.Context) error {
	v.cfg.Metrics.noteEnded(v)
	v.stop()
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		v.running.Wait()
	}()
	select {
	case <-ended:
	case <-ctx.Done():
		// the parts may wait for a master that never returns; closing the session makes them give
		// up
	}
	err := v.session.Close(ctx)
	<-ended
	kept := make(chan struct{})
	go func() {
		defer close(kept)
		v.keeping.Wait()
	}()
	select {
	case <-kept:
	case <-ctx.Done():
	}
	v.prober.Close()
	v.servers.Close()
	v.cache.close()
	v.endHandover()
	v.releaseSyncLog()
	return err
}
