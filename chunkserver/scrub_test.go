package chunkserver

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"lcfs/chunkserver/internal/store"
	"lcfs/pkg/lcfs"
)

// TestScrubRate counts, in virtual time, what a scrub reads: never more than the stated bandwidth
// allows, or than is needed to read new chunks back in time.
func TestScrubRate(t *testing.T) {
	c := newCluster(t, 1)
	var total int64
	for range 3 {
		w := c.openForWriting()
		check(t, w.append(5<<20))
		_, err := w.chain.Sync(t.Context(), uint32(len(w.bytes)), w.root(len(w.bytes)))
		check(t, err)
		w.chain.Close()
		h := w.row.Header
		length := uint32(len(w.bytes))
		check(t, c.servers[0].store.Finalize(store.Final{Chunk: lcfs.ChunkID(w.row.Id), Salt: lcfs.Salt(saltOf(h[:])),
			Epoch: 7, Length: length,
			Root: w.root(len(w.bytes))}))
		total += int64(length)
	}
	for _, test := range []struct {
		readBack time.Duration
		rate     int64 // bytes per second, as it should be
	}{
		{0, 1 << 20},
		{time.Hour, 1 << 20}, // there is time enough
		{20 * time.Second, total / 5},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := &Server{cfg: Config{ReadBack: test.readBack, ScrubPeriod: time.Nanosecond, ScrubRate: 1 << 20},
				store: c.servers[0].store,
				log:   slog.New(slog.DiscardHandler)}
			c.servers[0].store.Distrust()
			began, ended := time.Now(), make(chan struct{})
			go func() {
				s.scrubRound(t.Context())
				close(ended)
			}()
			const step = 1 << 20 // bytes read at once
			for over := false; !over; {
				select {
				case <-ended:
					over = true
				case <-time.After(100 * time.Millisecond):
				}
				if n, may := s.counts.checked.Load(),
					int64(time.Since(began).Seconds()*float64(test.rate)); n > may+step {
					t.Fatalf("%d bytes read after %v, at %d a second", n, time.Since(began), test.rate)
				}
			}
			if n := s.counts.checked.Load(); n != total {
				t.Errorf("%d of %d bytes were read", n, total)
			}
		})
	}
}
