package replicas

import (
	"sync/atomic"
	"testing"
	"testing/synctest"

	"lcfs/master/internal/chunkservers"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// reading are chunkservers that read until they are released.
type reading struct {
	Servers
	disks   uint32
	now     atomic.Int32 // replicas being read
	release chan struct{}
}

func (r *reading) ListServers() map[lcfs.ServerID]chunkservers.Info {
	return map[lcfs.ServerID]chunkservers.Info{"cs-0": {Usage: &wire.Usage{Disks: r.disks}}}
}

func (r *reading) Prove(*state.Chunk, state.Replica, uint32) error {
	r.now.Add(1)
	<-r.release
	return nil
}

// TestScrubAllDisks: a server with ten times the disks reads ten times as many replicas at once.
func TestScrubAllDisks(t *testing.T) {
	for _, disks := range []uint32{1, 10} {
		synctest.Test(t, func(t *testing.T) {
			r := &reading{disks: disks, release: make(chan struct{})}
			s := newScrubRun(t.Context(), &Manager{servers: r})
			for range 50 {
				s.queueFor("cs-0") <- scrubItem{}
			}
			synctest.Wait()
			if got := r.now.Load(); got != int32(scrubPerDisk*disks) {
				t.Errorf("%d replicas are read at once from %d disks", got, disks)
			}
			close(r.release)
			if s.stopWorkers(); s.read.Load() != 50 {
				t.Errorf("%d of 50 read", s.read.Load())
			}
		})
	}
}
