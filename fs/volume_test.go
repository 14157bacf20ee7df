package fs

import (
	"context"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"sync"
	"testing"
	"time"

	"lcfs/embedded"
	"lcfs/fs/internal/ops"
	"lcfs/fs/internal/ops/opstest"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/test/harness"
	"lcfs/test/harness/memnet"
)

var (
	seed  = flag.Uint64("seed", uint64(time.Now().UnixNano()), "of random workloads")
	steps = flag.Int("steps", 400, "of each random workload")
)

var bg = context.Background()

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// newConfig starts a cluster and makes a volume on it.
func newConfig(t testing.TB) Config {
	t.Helper()
	cfg := newCluster(t)
	must(t, Format(bg, cfg, func(*keys.Identity) error { return nil }))
	return cfg
}

// newCluster starts a cluster without a volume.
func newCluster(t testing.TB) Config {
	t.Helper()
	return clusterIn(t, t.TempDir())
}

// clusterIn starts the cluster whose data a directory has.
func clusterIn(t testing.TB, dir string) Config {
	t.Helper()
	return startCluster(t, dir)()
}

// startCluster is clusterIn for several machines: each call of enrol gives a new certificate.
func startCluster(t testing.TB, dir string) (enrol func() Config) {
	t.Helper()
	log := slog.New(slog.DiscardHandler)
	if testing.Verbose() {
		out := &output{w: t.Output()}
		t.Cleanup(out.end)
		log = slog.New(slog.NewTextHandler(out, nil))
	}
	cluster, err := embedded.Start(bg, embedded.Config{Dir: dir, Replicas: 1, Log: log, Network: memnet.Of(t)})
	must(t, err)
	t.Cleanup(func() { must(t, cluster.Stop()) })
	return func() Config {
		token, err := cluster.ClientToken()
		must(t, err)
		identity, _, err := memnet.Of(t).Enrol(bg, token, lcfs.RoleClient, "", "", "")
		must(t, err)
		key, err := keys.NewIdentity()
		must(t, err)
		return Config{Masters: []string{cluster.Addr()}, Network: cluster.Network(), Identity: identity, Keys: key,
			Log: log}
	}
}

// output is a test's, until it ends. Volumes that the test has not closed may go on for a moment.
type output struct {
	mu sync.Mutex
	w  io.Writer
}

func (o *output) Write(b []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.w.Write(b)
}

func (o *output) end() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.w = io.Discard
}

func openVolume(t testing.TB, cfg Config) *Volume {
	t.Helper()
	v, err := Open(bg, cfg)
	must(t, err)
	return v
}

// waitFor returns when the volume works alone, or with others.
func waitFor(t testing.TB, v *Volume, alone bool) {
	t.Helper()
	harness.Await(t, fmt.Sprint("working alone to be ", alone), func() bool { return v.db.Alone() == alone })
}

// hasOneKey reports whether a volume has retired all keys but the newest.
func hasOneKey(v *Volume) bool {
	write, oldest := v.Keyring().Epochs()
	return write == oldest
}

// TestRandom runs the random workload on real masters and a real chunkserver: on a volume
// that is open once, while others come and go, and on several at once. At the end a fresh
// one has to find the same.
func TestRandom(t *testing.T) { memnet.Run(t, testRandom) }

func testRandom(t *testing.T) {
	t.Log("seed", *seed)
	cfg := newConfig(t)
	first := openVolume(t, cfg)
	waitFor(t, first, true)
	var workers []*opstest.Worker
	var running sync.WaitGroup
	run := func(vols ...*Volume) {
		var list []*ops.Volume
		for _, v := range vols {
			list = append(list, v.ops)
		}
		w := opstest.New(*seed, len(workers), []lcfs.Ino{lcfs.RootIno}, list...)
		workers = append(workers, w)
		running.Go(func() {
			for i := range *steps {
				if err := w.Step(); err != nil {
					t.Errorf("%s step %d: %v", w.Prefix, i, err)
					return
				}
			}
		})
	}
	run(first)
	run(first)
	running.Wait()
	run(first)
	second := openVolume(t, cfg) // recalls the lease
	run(first, second)
	run(second)
	running.Wait()
	must(t, second.Close(bg))
	waitFor(t, first, true)
	run(first)
	running.Wait()
	for _, w := range workers {
		must(t, w.Check(first.ops))
	}
	must(t, first.Close(bg))
	fresh := openVolume(t, cfg)
	for _, w := range workers {
		must(t, w.Check(fresh.ops))
	}
	must(t, fresh.Close(bg))
}

// TestWrongCluster opens a volume with the credentials of another cluster: that is said at
// once, and not tried for ever.
func TestWrongCluster(t *testing.T) { memnet.Run(t, testWrongCluster) }

func testWrongCluster(t *testing.T) {
	cfg, other := newConfig(t), newConfig(t)
	cfg.Masters = other.Masters
	ctx, cancel := context.WithTimeout(bg, time.Minute)
	defer cancel()
	if _, err := Open(ctx, cfg); lcfs.KindOf(err) != lcfs.Unauthenticated {
		t.Errorf("got %v", err)
	}
}

// TestOpenRemoved opens a file under the lease, has another mount come and remove it, and goes on
// using it.
func TestOpenRemoved(t *testing.T) { memnet.Run(t, testOpenRemoved) }

func testOpenRemoved(t *testing.T) {
	cfg := newConfig(t)
	first := openVolume(t, cfg)
	waitFor(t, first, true)
	a, err := first.ops.Create(bg, lcfs.RootIno, "f", meta.TypeFile|0o644, 0, ops.Caller{})
	must(t, err)
	f, err := first.ops.Open(bg, a.Ino, false)
	must(t, err)
	must(t, first.ops.Write(bg, f, 0, []byte("still ")))
	second := openVolume(t, cfg)
	must(t, second.ops.Unlink(bg, lcfs.RootIno, "f"))
	must(t, second.Close(bg))
	waitFor(t, first, true) // the masters have had time to free what nobody holds
	must(t, first.ops.Write(bg, f, 6, []byte("here")))
	must(t, first.ops.FsyncFile(bg, f))
	b := make([]byte, 20)
	if n, err := first.ops.Read(bg, f, 0, b); err != nil || string(b[:n]) != "still here" {
		t.Errorf("read %q, %v", b[:n], err)
	}
	first.ops.Release(a.Ino)
	must(t, first.Close(bg))
}

func TestAmongThem(t *testing.T) {
	for kib, want := range map[int64]string{0: "", 3: ", up to 3 KiB of data among them"} {
		if got := describeUnsentData(kib); got != want {
			t.Errorf("%d KiB are %q, want %q", kib, got, want)
		}
	}
}
