package chunkserver

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"lcfs/chunkserver/internal/store"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/merkle"
	"lcfs/pkg/seal"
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
			s := &Server{cfg: Config{ReadBack: test.readBack, ScrubPeriod: time.Hour, ScrubRate: 1 << 20},
				store: c.servers[0].store,
				log:   slog.New(slog.DiscardHandler)}
			c.servers[0].store.Distrust()
			began, ended := time.Now(), make(chan struct{})
			go func() {
				s.scrubRound(t.Context(), c.servers[0].cfg.Disks[0], began)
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

// TestScrubKeepsUp scrubs two disks that ScrubRate alone would never get through, in virtual time.
func TestScrubKeepsUp(t *testing.T) {
	const day = 24 * time.Hour
	synctest.Test(t, func(t *testing.T) {
		cfg := Default()
		cfg.Disks, cfg.ScrubRate, cfg.ReadBack = []string{t.TempDir(), t.TempDir()}, 1, day
		check(t, errors.Join(store.Format(cfg.Disks[0], store.Owner{}), store.Format(cfg.Disks[1], store.Owner{})))
		st, err := store.Open(store.Config{Disks: cfg.Disks})
		check(t, err)
		defer st.Close()
		st.All() // waits until the disks are loaded
		s := &Server{cfg: cfg, store: st, log: slog.New(slog.DiscardHandler)}
		for id := range lcfs.ChunkID(8) {
			h := seal.Header{Chunk: id + 1, Suite: 1, Salt: lcfs.NewSalt()}
			r, err := s.store.Create([lcfs.ChunkHeaderSize]byte(h.Append(nil)), 1, merkle.BLAKE3)
			check(t, err)
			root, err := r.Reserve(r.Length(), make([]byte, 1<<20))
			check(t, errors.Join(err, r.Append(r.Length(), make([]byte, 1<<20))))
			check(t, s.store.Finalize(store.Final{Chunk: h.Chunk, Salt: h.Salt, Epoch: 1, Length: r.Length(),
				Root: root}))
		}
		s.store.Stop() // its goroutines would make a system call every few virtual seconds
		ctx, stop := context.WithCancel(t.Context())
		s.running.Go(func() { s.scrub(ctx) })
		for n := range 40 {
			time.Sleep(day)
			dir, _ := s.findOverdueDisk()
			if age := time.Since(store.FindOldestCheck(s.store.All())); age > cfg.ScrubPeriod || dir != "" {
				t.Fatalf("on day %d, the oldest check is %v old; %q is overdue", n, age, dir)
			}
		}
		if n := s.counts.checked.Load() >> 20; n > 8*5 {
			t.Errorf("the scrub has read %d MiB", n)
		}
		stop()
		s.running.Wait()
		time.Sleep(16 * day)
		if dir, age := s.findOverdueDisk(); dir == "" || age < 16*day {
			t.Errorf("without a scrub, %q is overdue by %v", dir, age)
		}
	})
}
