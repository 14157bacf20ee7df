package fs

import "context"

// Persist makes the changes durable that the volume has accepted so far. Unlike Sync, it leaves
// losses for the next Sync to report, and leaves dirty mappings with the kernel.
func (v *Volume) Persist(ctx context.Context) error { return v.ops.Persist(ctx) }
