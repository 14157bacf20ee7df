package diskcache

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"lcfs/pkg/client"
)

var (
	bg  = context.Background()
	far = client.Line{RoundTrip: 20 * time.Millisecond, Rate: 12 << 20}
	lan = client.Line{RoundTrip: 500 * time.Microsecond, Rate: 120 << 20}
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// rig is a cache in front of a server with one chunk. It runs in virtual time.
type rig struct {
	*testing.T
	*Cache
	store    store
	line     client.Line
	service  time.Duration // of the servers
	chunk    []byte
	delay    atomic.Int64 // of each request to the disk
	requests atomic.Int64
	failure  atomic.Pointer[error] // of each request to the disk
	log      bytes.Buffer
}

func runRig(t *testing.T, test func(*rig)) {
	synctest.Test(t, func(t *testing.T) {
		r := &rig{T: t, store: store{dir: t.TempDir(), size: 64 << 20}, line: far, chunk: make([]byte, 1<<20)}
		rand.Read(r.chunk)
		r.openCache()
		defer time.Sleep(100 * time.Hour) // for the requests that hang
		defer func() { r.Close() }()
		test(r)
	})
}

func (r *rig) openCache() {
	r.Cache = newCache(Config{Size: r.store.size, Memory: 2 << 20, Line: func() client.Line { return r.line },
		Log: slog.New(slog.NewTextHandler(&r.log, nil))}, r)
}

func (r *rig) close() {}

func (r *rig) perform(q request, p []byte) error {
	r.requests.Add(1)
	time.Sleep(time.Duration(r.delay.Load()))
	if err := r.failure.Load(); err != nil {
		return *err
	}
	return r.store.perform(q, p)
}

// wantRequests counts the requests to the disk that an action causes.
func (r *rig) wantRequests(what string, want int64, act func()) {
	r.Helper()
	before := r.requests.Load()
	act()
	if synctest.Wait(); r.requests.Load()-before != want {
		r.Errorf("%s causes %d requests to the disk, want %d", what, r.requests.Load()-before, want)
	}
}

func (r *rig) path(name string) string { return filepath.Join(ownPath(r.store.dir), name) }

// read reads a range, and "opens" it in place by filling it with p.
func (r *rig) read(off, n int) (dst []byte, fetched int) {
	r.Helper()
	read := r.newRead(off, n, &fetched)
	must(r.T, r.Read(bg, read))
	synctest.Wait()
	return read.Dst, fetched
}

func (r *rig) newRead(off, n int, fetched *int) Read {
	return Read{Off: uint32(off), Dst: make([]byte, n),
		Accept: func(p []byte) error {
			defer copy(p, bytes.Repeat([]byte("p"), n))
			if !bytes.Equal(p, r.chunk[off:off+n]) {
				return errors.New("a server is blamed")
			}
			return nil
		},
		Fetch: func(off uint32, dst []byte, accept func([]byte) error) error {
			time.Sleep(r.line.RoundTrip + r.service)
			*fetched += copy(dst, r.chunk[off:])
			return accept(dst)
		}}
}

// wantFetched allows a little more, as ciphertext beside a gap may be zero.
func (r *rig) wantFetched(off, n, want int) {
	r.Helper()
	if _, got := r.read(off, n); got < want || got > want+min(want, 8) {
		r.Errorf("a read of %d bytes at %d has fetched %d, want %d", n, off, got, want)
	}
}

func TestOtherBoundsHit(t *testing.T) {
	runRig(t, func(r *rig) {
		r.wantFetched(100, 50_000, 50_000)
		r.wantFetched(50_100, 30_000, 30_000)
		r.Store(Name{}, 80_125, r.chunk[80_125:200_000])
		r.Close()
		r.openCache()
		r.wantFetched(40_000, 20_000, 0)
		r.wantFetched(100, 199_900, 25)
		r.wantFetched(100, 299_900, 100_000)
		r.Truncate(Name{}, 250_000)
		synctest.Wait()
		r.wantFetched(100, 299_900, 50_000)

		r.wantRequests("a miss", 1, func() { r.wantFetched(500_000, 1000, 1000) }) // the store
	})
}

func TestDamageIsAMiss(t *testing.T) {
	file := Name{}.fileName()
	for name, damage := range map[string]func(*rig) error{
		"other bytes":           func(r *rig) error { return os.WriteFile(r.path(file), r.chunk[1:], 0) },
		"other bytes and a gap": func(r *rig) error { return os.WriteFile(r.path(file), r.chunk[1:50_000], 0) },
		"deleted":               func(r *rig) error { return os.RemoveAll(r.store.dir) },
	} {
		runRig(t, func(r *rig) {
			r.read(0, 100_000)
			must(r.T, damage(r))
			if _, fetched := r.read(0, 100_000); fetched < 100_000 {
				r.Errorf("%s: only %d bytes were fetched", name, fetched)
			}
			if r.wantFetched(0, 100_000, 0); r.Counts().Queued != 0 {
				r.Errorf("%s: %d bytes stay reserved", name, r.Counts().Queued)
			}
		})
	}
}

// TestRequestsOfARead counts the surveys, touches, reads and stores.
func TestRequestsOfARead(t *testing.T) {
	runRig(t, func(r *rig) {
		upkeep := func(off, n int) {
			read := r.newRead(off, n, new(int))
			read.Upkeep = true
			must(r.T, r.Read(bg, read))
		}
		r.wantRequests("an empty read", 0, func() { upkeep(0, 0) })
		r.wantRequests("the first miss", 2, func() { r.read(0, 1000) })
		r.wantRequests("a hit", 1, func() { r.read(0, 1000) })
		saved := r.pace.saved
		if r.wantRequests("a miss of upkeep", 0, func() { upkeep(100_000, 1000) }); r.pace.saved != saved {
			r.Error("the disk earns credit without a request")
		}
		time.Sleep(surveyLife + 1)
		r.wantRequests("a late hit of upkeep", 2, func() { upkeep(0, 1000) })

		must(r.T, r.store.perform(request{opWrite, Name{}, 0}, r.chunk)) // as another mount would
		time.Sleep(surveyLife + 1)
		r.wantRequests("a late hit", 3, func() { r.wantFetched(100_000, 1000, 0) })

		for i := range 2 * maxSurveys {
			r.surveys.isWorthReading(Name{byte(i), byte(i >> 8)}, 0, 1)
		}
		if len(r.surveys.chunks) > maxSurveys {
			r.Errorf("the cache keeps %d surveys", len(r.surveys.chunks))
		}
	})
}

func TestFailingDisk(t *testing.T) {
	runRig(t, func(r *rig) {
		wantWarnings := func(want int) {
			r.Helper()
			if strings.Count(r.log.String(), "WARN") != want {
				r.Errorf("want %d warnings in %q", want, &r.log)
			}
		}
		store, hit := func() { r.Store(Name{}, 0, r.chunk[:1000]) }, func() { r.read(0, 1000) }
		hit()
		wantWarnings(0)
		r.failure.Store(&errClosed)
		if r.wantRequests("a store", 1, store); r.Problem() != nil {
			r.Errorf("a closed helper is a problem: %v", r.Problem())
		}
		r.failure.Store(new(error(unix.EROFS)))
		if r.Touch(bg, Name{}) == nil || r.Problem() != nil {
			r.Errorf("a failed touch is no error, or is a problem: %v", r.Problem())
		}
		for range 2 {
			time.Sleep(errorPause)
			r.wantRequests("a read that fails, and its store,", 2, hit)
			r.wantRequests("a read in the pause", 0, hit)
			wantWarnings(2) // for reads and for stores
		}
		if r.failure.Store(nil); r.Problem() == nil {
			r.Error("the failure is no problem")
		}
		_, err := r.Warm(bg, r.newRead(100_000, 1000, new(int)))
		must(r.T, err)
		r.wantRequests("a store after a success", 1, store)
	})
}

// TestHangingStores has no read that waits for the disk.
func TestHangingStores(t *testing.T) {
	runRig(t, func(r *rig) {
		r.cfg.Memory = 1 << 30
		r.delay.Store(int64(time.Hour))
		for range maxQueued {
			r.Store(Name{}, 0, r.chunk[:1])
		}
		if n := len(r.queue.changes); n > maxQueued/2 {
			r.Errorf("%d stores leave no room for other changes", n)
		}
		time.Sleep(stuckAfter / 2)
		early := r.Problem()
		if time.Sleep(stuckAfter); early != nil || r.Problem() != errSilent {
			r.Errorf("the problem is %v, and later %v", early, r.Problem())
		}
	})
}

// TestDefaultSizeStoresLess drops stores beside a slow disk or a fast line, unless the user has
// chosen a size.
func TestDefaultSizeStoresLess(t *testing.T) {
	for _, size := range []int64{0, 64 << 20} {
		runRig(t, func(r *rig) {
			r.cfg.Size = size
			store, want := func() { r.Store(Name{}, 0, r.chunk[:1000]) }, min(size, 1)
			r.wantRequests("a store", 1, store)
			r.queue.exceedsDefaultRate(defaultRate)
			r.wantRequests("a store above the rate", want, store)
			time.Sleep(time.Second)
			r.pace.resumeAt = time.Now().Add(slowPause)
			r.wantRequests("a store beside a slow disk", want, store)
		})
	}
}

func TestPace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p pace
		read := func(line client.Line, took time.Duration) {
			network, _ := p.beginRead(line, 1000)
			p.endRead(1000, 1000, network, took)
		}
		if read(client.Line{}, maxDelay-1); p.isPaused() {
			t.Error("an unknown network counts as faster than the disk")
		}
		p.beginRead(far, 1000)
		for range 2 { // each shares its wait with the other read
			read(client.Line{}, maxDelay)
		}
		if !p.isPaused() {
			t.Error("a silent disk causes no pause")
		}
		if p.endRead(1000, 1000, far.RoundTrip, maxDelay/2); p.saved != 0 {
			t.Errorf("a read from before the pause changes the account by %v", p.saved)
		}
		if p.noteFetch(far, smallRead+1, time.Second); p.service != 0 {
			t.Errorf("a large read changes the servers' time to %v", p.service)
		}
	})
}

func TestHangingDisk(t *testing.T) {
	runRig(t, func(r *rig) {
		r.read(0, 1<<20)
		for range 100 { // earns credit
			r.read(0, 1000)
		}
		r.delay.Store(int64(time.Hour))
		began := time.Now()
		first, _ := r.read(0, 1000)
		for range 9 {
			r.read(0, 1<<20)
		}
		if lost := time.Since(began) - 10*far.RoundTrip; lost > maxDelay || r.Problem() == nil {
			r.Errorf("ten reads have lost %v; the problem is %v", lost, r.Problem())
		}
		if n := r.Counts(); n.Queued > r.cfg.Memory || n.Dropped == 0 {
			r.Errorf("the queue has no limit: %+v", n)
		}
		r.delay.Store(0)
		if time.Sleep(2 * time.Hour); bytes.Count(first, []byte("p")) != len(first) {
			r.Error("the late answer has changed the reader's buffer")
		}
		r.wantFetched(0, 1000, 0)

		r.delay.Store(int64(time.Hour))
		r.Store(Name{}, 0, r.chunk)
		began = time.Now()
		if r.Close(); time.Since(began) > maxDelay {
			r.Errorf("Close took %v", time.Since(began))
		}
		r.openCache()
	})
}

func TestSlowDiskServesOnlyFarMounts(t *testing.T) {
	const seek = 8 * time.Millisecond
	for _, line := range []client.Line{lan, far} {
		runRig(t, func(r *rig) {
			r.line = line
			r.read(0, 100)
			r.delay.Store(int64(seek))
			began := time.Now()
			for range 500 {
				r.read(0, 100)
			}
			if took, best := time.Since(began), 500*min(seek, line.RoundTrip); took > best+maxDelay {
				r.Errorf("at %v the reads took %v, want about %v", line.RoundTrip, took, best)
			}
		})
	}
}

func TestDiskServesBesideSlowServers(t *testing.T) {
	runRig(t, func(r *rig) {
		r.line, r.service = lan, 10*time.Millisecond
		for i := range 20 {
			r.read(i<<15, 1000)
		}
		r.delay.Store(int64(4 * time.Millisecond))
		for range 200 {
			r.wantFetched(0, 1000, 0)
		}
	})
}

func TestSlowStartCausesNoPause(t *testing.T) {
	runRig(t, func(r *rig) {
		r.delay.Store(int64(2 * maxDelay))
		r.read(0, 1000)
		r.delay.Store(0)
		time.Sleep(time.Second)
		r.wantFetched(0, 1000, 0)
	})
}

func TestSharedLimit(t *testing.T) {
	const limit = 2 << 20
	dir, block := t.TempDir(), make([]byte, 60_000)
	rand.Read(block)
	var writers sync.WaitGroup
	for w := range byte(3) {
		writers.Go(func() {
			s := &store{dir: dir, size: limit}
			for i := range byte(40) {
				err := s.perform(request{opWrite, Name{w, i}, 100}, block)
				if used, _ := Measure(dir); err != nil || used > limit {
					t.Errorf("%d bytes are in use, %v", used, err)
				}
				if i == 20 {
					_ = os.WriteFile(filepath.Join(ownPath(dir), counterName), make([]byte, 16), 0)
				}
			}
		})
	}
	writers.Wait()
	if used, err := Measure(dir); err != nil || used < limit*3/4 {
		t.Errorf("only %d bytes are left, %v", used, err)
	}
}

func TestReadsKeepAChunk(t *testing.T) {
	runRig(t, func(r *rig) {
		r.store.size = 2800 << 10
		for i := range byte(2) {
			must(r.T, r.store.perform(request{opWrite, Name{i}, 0}, r.chunk))
			must(r.T, os.Chtimes(r.path(Name{i}.fileName()), time.Time{}, time.Unix(int64(i)+1, 0)))
		}
		r.wantFetched(0, 1000, 0)
		must(r.T, r.store.perform(request{opWrite, Name{2}, 0}, r.chunk))
		r.wantFetched(0, 1000, 0)
	})
}

func TestForeignFilesStay(t *testing.T) {
	s, other := &store{dir: t.TempDir(), size: 1 << 20}, t.TempDir()
	own, victim := ownPath(s.dir), filepath.Join(other, Name{}.fileName())
	must(t, errors.Join(os.Chmod(other, 0o700), os.WriteFile(victim, []byte("kept"), 0o600)))
	wantRefusal := func(what string, clears bool) {
		t.Helper()
		wrote := s.perform(request{Op: opWrite}, []byte("gone"))
		_, err := Clear(s.dir)
		if got, _ := os.ReadFile(victim); wrote == nil || (err == nil) != clears || string(got) != "kept" {
			t.Errorf("%s: write: %v, clear: %v; the other file has %q", what, wrote, err, got)
		}
	}
	must(t, os.Symlink(other, own))
	wantRefusal("a link as the directory", false)
	must(t, errors.Join(os.Remove(own), os.Mkdir(own, 0), os.Chmod(own, 0o777)))
	wantRefusal("a directory for everybody", false)
	if must(t, os.Chmod(own, 0o700)); os.Geteuid() == 0 {
		must(t, os.Chown(own, 1, 1))
		wantRefusal("another user's directory", false)
		must(t, os.Chown(own, 0, 0))
	}
	must(t, os.WriteFile(own+"/notes"+chunkSuffix, nil, 0o600))
	must(t, os.Symlink(victim, filepath.Join(own, Name{}.fileName())))
	wantRefusal("a link as a chunk", true)
	must(t, unix.Mkfifo(filepath.Join(own, Name{}.fileName()), 0o600))
	wantRefusal("a pipe as a chunk", true)
	if left, _ := os.ReadDir(own); len(left) != 1 {
		t.Errorf("Clear has left %v, want only the notes", left)
	}
}

// TestFileName also shows that the whole header counts, with the salt.
func TestFileName(t *testing.T) {
	if got := NameOf(make([]byte, 65)).fileName(); got != "f5a5fd42d16a20302798ef6ed309979b.sealed" {
		t.Error(got)
	}
}
