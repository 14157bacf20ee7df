package chunkio_test

import (
	"context"
	"testing"
	"testing/synctest"

	"lcfs/fs/internal/chunkio"
	"lcfs/fs/internal/chunkio/chunktest"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/test/harness"
)

// deferrer commits the chunks at once, and leaves the outcome of all updates to the test.
type deferrer struct {
	*chunktest.Cluster
	started chan deferredCommit
}

type deferredCommit struct {
	previous <-chan struct{}
	result   chan error
}

func (d deferrer) Start(ctx context.Context, updates []chunkio.FileUpdate, chunks []meta.ChunkCommit,
	done func(error)) func(bool) {
	c := deferredCommit{chunkio.PreviousCommit(ctx), make(chan error, 1)}
	go func() {
		err := d.Commit(ctx, nil, chunks)
		if err == nil && len(updates) > 0 {
			d.started <- c
			err = chunkio.Deferred{Result: c.result}
		}
		done(err)
	}()
	return func(bool) {}
}

// TestDeferredCommitsKeepOrder ends the second of three commits of a growing file first. The third
// one must still wait for the first one.
func TestDeferredCommitsKeepOrder(t *testing.T) {
	harness.RunInVirtualTime(t, testDeferredCommitsKeepOrder)
}

func testDeferredCommitsKeepOrder(t *testing.T) {
	const ino, size = lcfs.Ino(1), 1000
	c := chunktest.New(t.Errorf)
	c.Trust = true
	d := deferrer{c, make(chan deferredCommit)}
	w := chunkio.NewWriter(chunkio.Config{Master: c, Servers: chunktest.Data{Cluster: c}, Commits: d, Keys: c.Keys})
	defer w.Close()
	var commits [3]deferredCommit
	done := make(chan error, len(commits))
	for i := range commits {
		w.Write(newJob(ino, int64(i)*size, size, done))
		commits[i] = <-d.started
	}
	mayLeave := func(c deferredCommit) bool {
		synctest.Wait()
		select {
		case <-c.previous:
			return true
		default:
			return c.previous == nil
		}
	}
	if !mayLeave(commits[0]) || mayLeave(commits[1]) {
		t.Error("only the first commit may leave at once")
	}
	commits[1].result <- nil
	if mayLeave(commits[2]) {
		t.Error("the third commit may overtake the first one")
	}
	commits[0].result <- nil
	if !mayLeave(commits[2]) {
		t.Error("the third commit still waits")
	}
	commits[2].result <- nil
	for range commits {
		if err := <-done; err != nil {
			t.Error(err)
		}
	}
}
