package filedata

import (
	"context"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"lcfs/fs/internal/chunkio"
	"lcfs/fs/internal/chunkio/chunktest"
	"lcfs/fs/internal/shares"
	"lcfs/pkg/client"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
)

// uploader is a Data behind a line. Each step at the servers takes a round trip.
type uploader struct {
	*testing.T
	chunktest.Data
	d     *Data
	rules Rules
	ino   lcfs.Ino

	mu     sync.Mutex
	rate   float64   // bytes per second
	freeAt time.Time // when the line has sent all appends, or its outage ends
}

const (
	mbit         = 1e6 / 8
	uploadMemory = 16 << 20 // for dirty data
)

func runUploader(t *testing.T, name string, rate float64, trip time.Duration, test func(*uploader)) {
	t.Run(name, func(t *testing.T) {
		harness.RunInVirtualTime(t, func(t *testing.T) {
			c := chunktest.New(t.Errorf)
			c.Trust, c.Discard = true, true
			c.Fail = func(op chunktest.Op, _ lcfs.ChunkID) error {
				if op != chunktest.OpAppend && op != chunktest.OpDone {
					time.Sleep(trip)
				}
				return nil
			}
			u, cfg := &uploader{T: t, Data: chunktest.Data{Cluster: c}, rate: rate}, newConfig(c, 2*uploadMemory)
			cfg.Chunks.Servers, cfg.Line = u, func() client.Line { return client.Line{RoundTrip: trip} }
			u.d = New(cfg)
			ctx, stop := context.WithCancel(t.Context())
			var running sync.WaitGroup
			running.Go(func() { _ = u.d.Run(ctx) })
			defer running.Wait()
			defer stop()
			test(u)
			u.flush()
		})
	})
}

type lineChain struct {
	chunkio.Chain
	u *uploader
}

func (u *uploader) Open(ctx context.Context, row *wire.ChunkRow) (chunkio.Chain, error) {
	c, err := u.Data.Open(ctx, row)
	return lineChain{c, u}, err
}

func (c lineChain) AppendHashed(off uint32, p []byte, root lcfs.Hash) error {
	time.Sleep(c.u.occupyLine(len(p), 0))
	return c.Chain.AppendHashed(off, p, root)
}

// occupyLine returns how long the line is busy, after it has got n more bytes and a pause.
func (u *uploader) occupyLine(n int, pause time.Duration) time.Duration {
	u.mu.Lock()
	defer u.mu.Unlock()
	busy := max(time.Until(u.freeAt), 0) + time.Duration(float64(n)/u.rate*1e9) + pause
	u.freeAt = time.Now().Add(busy)
	return busy
}

func (u *uploader) setRate(rate float64) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.rate = rate
}

// write writes a new file as cp does, and returns the time that it took.
func (u *uploader) write(ctx context.Context, size int) time.Duration {
	u.ino++
	began, p := time.Now(), make([]byte, min(size, 128<<10))
	if !u.rules.Compress {
		fillRandomly(rand.New(rand.NewPCG(1, 1)), p)
	}
	for off := 0; off < size; off += len(p) {
		if err := u.d.Write(ctx, u.ino, fid, u.rules, int64(off), p, 1); err != nil {
			u.Fatal(err)
		}
	}
	return time.Since(began)
}

func (u *uploader) flush() time.Duration {
	began := time.Now()
	if err := u.d.Flush(u.Context()); err != nil {
		u.Fatal(err)
	}
	return time.Since(began)
}

// upload writes a file, and checks how long a recall would wait then, and the use of the line.
func (u *uploader) upload(size int, wait time.Duration, share float64) {
	u.Helper()
	wrote, waited := u.write(u.Context(), size), u.flush()
	if got := float64(size) / u.rate / (wrote + waited).Seconds(); waited > wait || got < share {
		u.Errorf("the flush takes %v, and the upload fills %.2f of the line; want %v and %.2f", waited, got, wait, share)
	}
}

func (u *uploader) wantLimit(least, most int64) {
	u.Helper()
	if got := u.d.UnsentLimit(); got < least || got > most {
		u.Errorf("the limit is %d bytes, want %d to %d", got, least, most)
	}
}

func TestLimitFollowsLine(t *testing.T) {
	const near, far = time.Millisecond, 20 * time.Millisecond
	runUploader(t, "fast", 1000*mbit, near, func(u *uploader) {
		u.upload(1<<20, time.Second, 0)
		u.wantLimit(uploadMemory, uploadMemory)
		for range 200 { // they show only the latency
			u.upload(100, time.Second, 0)
		}
		u.wantLimit(uploadMemory, uploadMemory)
	})
	runUploader(t, "fast, with commits that wait", 1000*mbit, near, func(u *uploader) {
		u.upload(1<<20, time.Second, 0)
		for range 3 {
			u.write(u.Context(), 2<<20)
			time.Sleep(10 * time.Second)
		}
		u.wantLimit(uploadMemory, uploadMemory)
	})
	runUploader(t, "slow from the start", 2*mbit, near, func(u *uploader) { u.upload(3<<20, 5*time.Second, 0.95) })
	runUploader(t, "slow and far", 2*mbit, 150*time.Millisecond, func(u *uploader) {
		u.upload(8<<20, 6*time.Second, 0.9)
	})
	runUploader(t, "fast and far", 20*mbit, 300*time.Millisecond, func(u *uploader) {
		u.write(u.Context(), 8<<20)
		u.flush()
		u.upload(32<<20, 6*time.Second, 0.9)
	})
	runUploader(t, "slower, then faster", 1000*mbit, far, func(u *uploader) {
		u.upload(4<<20, time.Second, 0)
		u.setRate(4 * mbit)
		u.upload(20<<20, 5*time.Second, 0.95)
		u.setRate(1000 * mbit)
		u.upload(24<<20, time.Second, 0.1)
		u.wantLimit(uploadMemory*3/4, uploadMemory)
	})
	runUploader(t, "moved while idle", 1000*mbit, near, func(u *uploader) {
		u.upload(2<<20, time.Second, 0)
		for range 7 {
			time.Sleep(10 * time.Second)
			u.upload(100, time.Second, 0)
		}
		u.setRate(2 * mbit)
		u.upload(3<<20, 5*time.Second, 0.95)
	})
}

func TestLimitInOutage(t *testing.T) {
	runUploader(t, "unknown rate", 1000*mbit, time.Millisecond, func(u *uploader) {
		u.occupyLine(0, time.Hour)
		if took := u.write(u.Context(), 8<<20); took > 15*time.Second {
			u.Errorf("the memory takes the writes after %v", took)
		}
		u.flush()
		u.upload(8<<20, time.Second, 0.3)
	})
	runUploader(t, "slow line", 2*mbit, time.Millisecond, func(u *uploader) {
		u.write(u.Context(), 2<<20)
		u.occupyLine(0, time.Hour)
		u.upload(4<<20, 5*time.Second, 0)
	})
}

func TestLimitWithOtherLoads(t *testing.T) {
	runUploader(t, "small files", 2*mbit, time.Millisecond, func(u *uploader) {
		for range 1000 {
			u.write(u.Context(), 2000)
		}
		if took := u.flush(); took > 4*time.Second {
			u.Errorf("the flush takes %v", took)
		}
	})
	runUploader(t, "zeros, then noise", 2*mbit, time.Millisecond, func(u *uploader) {
		u.rules.Compress = true
		u.upload(8<<20, 5*time.Second, 2)
		u.rules.Compress = false
		u.upload(4<<20, 10*time.Second, 0.95)
	})
	runUploader(t, "a recall", 8*mbit, time.Millisecond, func(u *uploader) {
		u.write(u.Context(), 4<<20)
		end := u.d.BeginRecall()
		u.upload(8<<20, time.Second, 0)
		end()
		time.Sleep(3 * time.Second)
		u.wantLimit(2.5e6, 3.5e6)
	})
	runUploader(t, "small writes of the uploader", 2*mbit, time.Millisecond, func(u *uploader) {
		u.write(u.Context(), 3<<20)
		defer u.d.BeginRecall()()
		if took := u.write(u.Context(), 100); took > 0 {
			u.Errorf("the write waits %v", took)
		}
	})
	runUploader(t, "another party", 2*mbit, time.Millisecond, func(u *uploader) {
		u.write(u.Context(), firstLimit)
		other := context.WithValue(u.Context(), shares.Key{}, &shares.Party{Project: 1})
		if took := u.write(other, 100<<10); took > 0 {
			u.Errorf("the other party waits %v", took)
		}
	})
}
