package ops

import (
	"cmp"
	"context"
	"sync"

	"lcfs/fs/internal/filedata"
	"lcfs/pkg/lcfs"
)

// HurryStores makes WriteMapped wait no longer for the servers, now and from now on. A mount calls
// it if it has to end, as the kernel's pages are lost then.
func (v *Volume) HurryStores() { v.hurryStores() }

// WriteMapped is like Write, for pages that a program has changed through a mapping. The program
// takes these bytes for accepted, and the kernel does not send them again. So they may overdraw the
// quotas, and wait in memory on a full cluster. WriteMapped reports no earlier loss, and a refusal
// counts as a loss of the file.
func (v *Volume) WriteMapped(ctx context.Context, f File, off int64, p []byte) error {
	v.losses.NoteChange(f.Ino)
	patient := &eitherContext{Context: ctx, other: v.storesMayWait}
	defer patient.release()
	err := v.claimAndWriteMapped(patient, f, off, p)
	if lcfs.KindOf(err) != lcfs.Interrupted || v.storesMayWait.Err() == nil {
		return err
	}
	// The commit decides about room, and the end of the mount keeps the bytes in any case.
	rules := v.rules.findCached(f.Ino, f.project)
	return v.data.WriteMapped(filedata.WithOverdraft(ctx), f.Ino, f.FID, rules, off, p, v.db.Now())
}

// eitherContext also ends with another context. Unlike context.WithCancel, it calls Done only on
// demand, because that call tells package fusefs that a request blocks.
type eitherContext struct {
	context.Context
	other context.Context

	once sync.Once
	done <-chan struct{}
	stop func()
}

func (c *eitherContext) Err() error { return cmp.Or(c.Context.Err(), c.other.Err()) }

func (c *eitherContext) Done() <-chan struct{} {
	c.once.Do(func() {
		both, cancel := context.WithCancel(c.Context)
		forget := context.AfterFunc(c.other, cancel)
		c.done, c.stop = both.Done(), func() { forget(); cancel() }
	})
	return c.done
}

// release frees the resources of Done.
func (c *eitherContext) release() {
	if c.once.Do(func() {}); c.stop != nil {
		c.stop()
	}
}
