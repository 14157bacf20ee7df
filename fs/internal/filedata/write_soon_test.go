package filedata

import (
	"context"
	"testing"

	"lcfs/fs/internal/chunkio/chunktest"
	"lcfs/internal/handover/handovertest"
	"lcfs/test/harness"
)

// TestFlushSoonAcrossTakeover lets the process die between FlushSoon and the flush.
func TestFlushSoonAcrossTakeover(t *testing.T) {
	harness.RunInVirtualTime(t, testFlushSoonAcrossTakeover)
}

func testFlushSoonAcrossTakeover(t *testing.T) {
	const ino = 2
	c := chunktest.New(t.Errorf)
	p := startMortal(t, c, handovertest.New(t))
	newModel(t, p.d, c, ino, 1).write(0, 100)
	p.d.FlushSoon(ino)
	p.gate.Lock()
	p = p.dieAndRestart(t, ino)
	ctx, cancel := context.WithTimeout(t.Context(), soonAfter)
	defer cancel()
	_ = p.d.Run(ctx)
	if size, _ := c.Size(ino); size != 100 {
		t.Errorf("%d of 100 bytes are committed", size)
	}
}
