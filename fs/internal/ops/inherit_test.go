package ops_test

import (
	"cmp"
	"context"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"lcfs/fs/internal/chunkio"
	"lcfs/fs/internal/chunkio/chunktest"
	"lcfs/fs/internal/fakemaster"
	"lcfs/fs/internal/filedata"
	"lcfs/fs/internal/losses"
	"lcfs/fs/internal/metadata"
	"lcfs/fs/internal/ops"
	"lcfs/fs/internal/ops/opstest"
	"lcfs/fs/internal/salvage"
	"lcfs/internal/handover"
	"lcfs/internal/handover/handovertest"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/locks"
	"lcfs/pkg/meta"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
)

// process is one of the processes behind a mount. They share the connection to the masters.
type process struct {
	*fakemaster.Conn
	vol    *ops.Volume
	names  *metadata.DB
	data   *filedata.Data
	keeper *salvage.Salvager
	memory handovertest.Memory
	stop   func()

	dying  bool // commands are built, but not sent; guarded by the lock of names
	flying sync.WaitGroup

	dead chan struct{} // if not nil, closing it fails the unsent commands, so that their goroutines end
}

func (p *process) Submit(build func(lcfs.SessionID, uint64) *wire.Command, done func(*wire.Result, error)) {
	if p.dying {
		build(lcfs.SessionID{1}, 1<<32)
		if p.dead != nil {
			go func() {
				<-p.dead
				done(nil, lcfs.Fenced)
			}()
		}
		return
	}
	p.flying.Add(1)
	p.Conn.Submit(build, func(r *wire.Result, err error) {
		defer p.flying.Done()
		done(r, err)
	})
}

func (p *process) Queue(build func(lcfs.SessionID, uint64) *wire.Command, done func(*wire.Result, error)) {
	p.Submit(build, done)
}

func (w *world) startProcess(t *testing.T, conn *fakemaster.Conn, memory handovertest.Memory,
	change ...func(*metadata.Config)) *process {
	p, lost, log := &process{Conn: conn, memory: memory}, losses.New(), slog.New(slog.DiscardHandler)
	p.keeper = salvage.New(salvage.Config{Host: "host", Losses: lost, Log: log})
	cfg := metadata.Config{Ring: w.ring, Root: w.root, Losses: lost, Shared: memory.Memory, Keep: p.keeper, Log: log}
	for _, f := range change {
		f(&cfg)
	}
	p.names = metadata.New(cfg, p)
	written, fragmented := &ops.WriteTimes{}, ops.NewFragmented()
	p.data = filedata.New(filedata.Config{Losses: lost, Shared: memory.Memory, Keep: p.keeper.AddLostBytes,
		Now:    conn.Now,
		Meta:   ops.ExtentStore{Names: p.names, BlockSize: lcfs.BlockSize, Written: written, Fragmented: fragmented},
		Chunks: chunkio.Config{Master: w.cluster, Servers: chunktest.Data{Cluster: w.cluster}, Keys: w.cluster.Keys}})
	p.vol = ops.New(p.names, p.data, master{w.locker, &w.isFull}, written, fragmented, lost, log)
	p.vol.ShareLocks(memory.Memory)
	p.keeper.Connect(p.names, p.data)
	must(t, p.data.Inherit())
	_, err := p.names.Inherit(func(cmd *wire.Command, done func(*wire.Result, error)) {
		p.Submit(func(lcfs.SessionID, uint64) *wire.Command { return cmd }, done)
	})
	must(t, err)
	p.stop = func() {
		p.data.Close()
		must(t, lost.Sync())
	}
	return p
}

// withNamesLocked runs do with the lock of names held.
func (p *process) withNamesLocked(do func()) {
	_ = p.names.Peek(bg, func(*metadata.Tx) error { do(); return nil })
}

// dieAndRestart ends the process and returns the next one. With built, the pending changes are a
// command.
func (p *process) dieAndRestart(t *testing.T, w *world, built bool) *process {
	if writes, _, _ := p.data.Memory(); writes > 0 { // package filedata tests the takeover of data
		must(t, p.vol.Persist(bg))
	}
	if settled := p.vol.Settled(); settled != nil {
		<-settled
	}
	p.withNamesLocked(func() { p.dying = true })
	p.flying.Wait()
	if built {
		over, cancel := context.WithCancel(bg)
		cancel()
		_ = p.names.Flush(over)
	}
	var memory handovertest.Memory
	p.withNamesLocked(func() { memory = p.memory.Heir(t) })
	p.stop()
	p.memory.Close()
	return w.startProcess(t, p.Conn, memory)
}

// TestInheritChanges replaces the process after every few operations. No batch leaves by its age,
// so most changes are pending then.
func TestInheritChanges(t *testing.T) {
	t.Log("seed", *seed)
	w := newWorld(t).withData(t)
	conn := w.Connect(false)
	defer conn.Close()
	conn.SetTrust(time.Hour)
	p := w.startProcess(t, conn, handovertest.New(t))
	p.names.Grant([]lcfs.Ino{lcfs.WholeVolume}, true, metadata.Terms{})
	vols := []*ops.Volume{p.vol}
	random, rnd := opstest.New(*seed, 1, []lcfs.Ino{lcfs.RootIno}, vols...), rand.New(rand.NewPCG(*seed, 0))
	inherited := 0
	for i := range 3000 {
		if err := random.Step(); err != nil {
			t.Fatalf("step %d: %v", i, err)
		}
		if rnd.IntN(8) == 0 {
			p = p.dieAndRestart(t, w, rnd.IntN(3) == 0)
			if vols[0] = p.vol; p.vol.Settled() != nil {
				inherited++
			}
		}
	}
	must(t, p.vol.SyncAll(bg))
	p.stop()
	if !p.names.Alone() || inherited < 50 {
		t.Errorf("the lease is there: %v; %d processes inherited changes", p.names.Alone(), inherited)
	}
	must(t, random.Check(w.mount(t, false).Volume))
	left := p.memory.Heir(t)
	if n := len(left.Inherited(handover.Change)) + len(left.Inherited(handover.Command)); n > 0 {
		t.Errorf("%d records are left after a sync", n)
	}
}

// TestInheritDoubt is TestRemovedWhileAway with a takeover before the mount has looked at the file
// again.
func TestInheritDoubt(t *testing.T) { harness.RunInVirtualTime(t, testInheritDoubt) }

func testInheritDoubt(t *testing.T) {
	w := newWorld(t).withData(t)
	conn, other := w.Connect(false), w.mount(t, false)
	defer conn.Close()
	p := w.startProcess(t, conn, handovertest.New(t))
	f, err := p.vol.Open(bg, other.create(t, root, "f", meta.TypeFile|0o644), false)
	must(t, err)
	p.names.Reset(lcfs.Fenced, func() {})
	must(t, other.Unlink(bg, root, "f")) // the masters keep the file, as if the mount were back already
	p = p.dieAndRestart(t, w, false)
	defer p.stop()
	p.vol.Reopen(&f)
	p.vol.InheritOpens()
	_, err = p.vol.GetAttr(bg, f.Ino)
	wantKind(t, "stat what was removed meanwhile", err, lcfs.Stale)
	p.vol.Release(f.Ino)
	if n := len(p.memory.Heir(t).Inherited(handover.Open)); n > 0 {
		t.Errorf("%d records are left after the close", n)
	}
}

// granting is a Locker that grants every lock, and every second lease.
type granting struct {
	ops.Locker
	*fakemaster.Conn
	leases int
}

func (*granting) Lock(_ context.Context, _ locks.Lock, _ bool, took func(error)) error {
	took(nil)
	return nil
}

func (*granting) Unlock(context.Context, locks.Lock) error { return nil }
func (*granting) ReturnLocks(locks.File, []locks.Lock)     {}
func (g *granting) Trust() time.Duration                   { return g.Conn.Trust() }

func (g *granting) LeaseLocks(_ locks.File, answered func(bool)) {
	g.leases++
	go answered(g.leases%2 == 0)
}

func TestInheritLocks(t *testing.T) {
	t.Log("seed", *seed)
	w := newWorld(t).withData(t)
	conn := w.Connect(false)
	defer conn.Close()
	conn.SetTrust(time.Hour)
	w.locker = &granting{Conn: conn}
	p, rnd := w.startProcess(t, conn, handovertest.New(t)), rand.New(rand.NewPCG(*seed, 0))
	held := func() []locks.Lock {
		return slices.SortedFunc(slices.Values(p.vol.Locks()), func(a, b locks.Lock) int {
			return cmp.Or(cmp.Compare(a.ID, b.ID), cmp.Compare(a.Off, b.Off))
		})
	}
	for round := range 40 {
		for range rnd.IntN(400) {
			l := locks.Lock{Ino: lcfs.RootIno, Owner: locks.Owner{ID: rnd.Uint64N(6)}, Write: rnd.IntN(2) == 0,
				Range: lcfs.Range{Off: rnd.Int64N(100), Len: 1 + rnd.Int64N(10)}}
			if l.PID, l.Flock = uint32(l.ID), l.ID < 2; l.Flock {
				l.Range = lcfs.Range{Len: locks.End}
			}
			if rnd.IntN(3) == 0 {
				must(t, p.vol.Unlock(bg, l))
			} else {
				_ = p.vol.Lock(bg, l, false) // fails on a conflict
			}
		}
		before := held()
		if n := len(p.memory.Heir(t).Inherited(handover.Lock)); n > 1000 {
			t.Fatalf("round %d: %d records for %d locks", round, n, len(before))
		}
		if p = p.dieAndRestart(t, w, false); !slices.Equal(held(), before) {
			t.Fatalf("round %d: the next process has other locks: %d, before %d", round, len(held()), len(before))
		}
	}
	p.stop()
}

// TestInheritLostLocks wants a lost lock to outlast takeovers.
func TestInheritLostLocks(t *testing.T) { harness.RunInVirtualTime(t, testInheritLostLocks) }

func testInheritLostLocks(t *testing.T) {
	w := newWorld(t).withData(t)
	conn := w.Connect(false)
	defer conn.Close()
	w.locker = &granting{Conn: conn}
	p := w.startProcess(t, conn, handovertest.New(t))
	must(t, p.vol.Lock(bg, locks.Lock{Ino: root, Owner: locks.Owner{ID: 1}, Range: lcfs.Range{Len: 1}}, false))
	p.vol.LoseLocks()
	for range 2 {
		if p = p.dieAndRestart(t, w, false); !p.vol.HasLostLocks() {
			t.Error("the new process knows no lost lock")
		}
	}
	p.stop()
}
