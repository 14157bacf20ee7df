package ops_test

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"lcfs/fs/internal/chunkio"
	"lcfs/fs/internal/chunkio/chunktest"
	"lcfs/fs/internal/fakemaster"
	"lcfs/fs/internal/filedata"
	"lcfs/fs/internal/losses"
	"lcfs/fs/internal/metadata"
	"lcfs/fs/internal/ops"
	"lcfs/fs/internal/salvage"
	"lcfs/pkg/client"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
)

var bg = context.Background()

// world is a formatted volume on masters that are played.
type world struct {
	mounter ops.Caller // owns the lost+found of new mounts
	*fakemaster.Master
	id       *keys.Identity
	changing sync.Mutex
	keyring  *keys.Keyring // guarded by changing where several change it
	ring     *keys.Ring    // of all mounts
	root     lcfs.FID
	cluster  *chunktest.Cluster // nil: files have no bytes, only extents
	locker   ops.Locker         // nil: nobody locks
	line     client.Line        // as mounts that come later measure it
	memory   int64              // for their file data
	isFull   atomic.Bool        // the chunkservers report no free space
}

func newWorld(t testing.TB) *world {
	t.Helper()
	id, err := keys.NewIdentity()
	if err != nil {
		t.Fatal(err)
	}
	k, err := keys.Format(id, keys.DefaultParams())
	if err != nil {
		t.Fatal(err)
	}
	ring, err := k.Unlock(id)
	if err != nil {
		t.Fatal(err)
	}
	w := &world{Master: fakemaster.New(), id: id, keyring: k, ring: ring, root: k.RootFID()}
	w.format(t)
	return w
}

func (w *world) format(t testing.TB) {
	t.Helper()
	must(t, w.mount(t, false).names.ChangeAndWait(bg, func(tx *metadata.Tx) error {
		tx.NewRoot(meta.Inode{Mode: meta.TypeDir | 0o755})
		return nil
	}))
}

// withData gives the files of mounts that come later a cluster for their bytes.
func (w *world) withData(t testing.TB) *world {
	w.cluster = chunktest.New(t.Errorf)
	w.Refuse = func(c *meta.Commit) lcfs.Kind { return lcfs.KindOf(w.cluster.Commit(bg, nil, c.Chunks)) }
	w.Answer = func(_ *wire.Get, rows *wire.Rows) {
		for i, r := range rows.Chunks {
			rows.Chunks[i], _ = w.cluster.Chunk(bg, lcfs.ChunkID(r.Id), true)
		}
	}
	return w
}

// volume also offers ChangeAndWait under the name that tests written for the first release use.
type volume struct{ *metadata.DB }

func (v volume) Settle(ctx context.Context, fn func(*metadata.Tx) error) error {
	return v.ChangeAndWait(ctx, fn)
}

// mount is one mount of a world.
type mount struct {
	*ops.Volume
	names  volume
	data   *filedata.Data
	keeper *salvage.Salvager
	conn   *fakemaster.Conn
	store  ops.ExtentStore
}

// master answers what operations ask of the session themselves.
type master struct {
	ops.Locker
	areDisksFull *atomic.Bool
}

func (master) Refusal() error { return nil }

func (m master) StatProject(ctx context.Context, _ lcfs.ProjectID) (*wire.StatFSReply, error) {
	return m.StatFS(ctx)
}

func (m master) StatFS(context.Context) (*wire.StatFSReply, error) {
	if m.areDisksFull.Load() {
		return &wire.StatFSReply{Capacity: 1 << 40}, nil
	}
	return &wire.StatFSReply{Free: 1 << 40, Available: 1 << 40, Yields: 1 << 40}, nil
}

// mount returns a mount that knows nothing yet, in through mode. change may alter the
// configuration of its names.
func (w *world) mount(t testing.TB, jitter bool, change ...func(*metadata.Config)) *mount {
	t.Helper()
	log := slog.New(slog.DiscardHandler)
	lost := losses.New()
	m := &mount{conn: w.Connect(jitter),
		keeper: salvage.New(salvage.Config{Host: "host", Losses: lost, Log: log, UID: w.mounter.UID, GID: w.mounter.GID})}
	cfg := metadata.Config{Ring: w.ring, Root: w.root, Losses: lost, Keep: m.keeper, Log: log,
		LogIndex: w.LogIndex}
	for _, f := range change {
		f(&cfg)
	}
	m.names = volume{metadata.New(cfg, m.conn)}
	written, fragmented := &ops.WriteTimes{}, ops.NewFragmented()
	m.store = ops.ExtentStore{Names: m.names.DB, BlockSize: lcfs.BlockSize, Written: written, Fragmented: fragmented}
	data := filedata.Config{Meta: m.store, Losses: cfg.Losses, Chunks: chunkio.Config{Keys: w.ring.Keys},
		Keep: m.keeper.AddLostBytes}
	if w.cluster != nil {
		data.Chunks = chunkio.Config{Master: w.cluster, Servers: chunktest.Data{Cluster: w.cluster},
			Keys: w.cluster.Keys}
	}
	line := w.line
	data.Line, data.MemoryLimit = func() client.Line { return line }, w.memory
	m.data = filedata.New(data)
	m.keeper.Connect(m.names.DB, m.data)
	m.Volume = ops.New(m.names.DB, m.data, master{w.locker, &w.isFull}, written, fragmented, cfg.Losses, cfg.Log)
	ctx, cancel := context.WithCancel(bg)
	var running sync.WaitGroup
	running.Go(func() { _ = m.names.Run(ctx) })
	running.Go(func() { _ = m.data.Run(ctx) })
	running.Go(func() { _ = m.Volume.Run(ctx) })
	t.Cleanup(func() {
		cancel()
		m.conn.Resume() // after a failure
		running.Wait()
		m.conn.Close()
	})
	return m
}

// grantVolumeLease gives the mount the lease on the whole volume.
func (m *mount) grantVolumeLease() {
	m.conn.SetTrust(time.Hour)
	m.names.Grant([]lcfs.Ino{lcfs.WholeVolume}, true, metadata.Terms{})
}

// recallVolumeLease takes the lease on the whole volume back.
func (m *mount) recallVolumeLease(t testing.TB) {
	t.Helper()
	m.names.Recall([]lcfs.Ino{lcfs.WholeVolume}, func(_, _ []lcfs.Ino) {})
	must(t, m.names.Flush(bg))
}

// inVirtualTime makes a subtest run in virtual time. The tests with concurrent or interrupted work
// stay on the real clock, on which the mount's timers fire in the middle of the work.
func inVirtualTime(test func(*testing.T)) func(*testing.T) {
	return func(t *testing.T) { harness.RunInVirtualTime(t, test) }
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantKind(t testing.TB, what string, err error, want lcfs.Kind) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Errorf("%s: %v, want %q", what, err, want)
	}
}

func (m *mount) create(t testing.TB, dir lcfs.Ino, name string, mode uint32) lcfs.Ino {
	t.Helper()
	a, err := m.Create(bg, dir, name, mode, 0, ops.Caller{})
	must(t, err)
	return a.Ino
}

// matchAll is for FlushIf.
func matchAll(lcfs.Ino) bool { return true }
