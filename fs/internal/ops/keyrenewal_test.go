package ops_test

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"lcfs/fs/internal/filedata"
	"lcfs/fs/internal/keyrenewal"
	"lcfs/fs/internal/metadata"
	"lcfs/fs/internal/ops"
	"lcfs/fs/internal/ops/opstest"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/seal"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
)

// unlockKeyring opens a keyring of the world.
func (w *world) unlockKeyring(t testing.TB, k *keys.Keyring, err error) *keys.Ring {
	t.Helper()
	must(t, err)
	ring, err := k.Unlock(w.id)
	must(t, err)
	w.keyring = k
	return ring
}

// changeKeyring gives all mounts a new keyring, made from the last.
func (w *world) changeKeyring(t testing.TB, next func(*keys.Keyring) (*keys.Keyring, error)) {
	t.Helper()
	w.changing.Lock()
	defer w.changing.Unlock()
	k, err := next(w.keyring)
	w.ring.Renew(w.unlockKeyring(t, k, err))
}

// rotateKey begins an epoch on all mounts.
func (w *world) rotateKey(t testing.TB) {
	t.Helper()
	w.changeKeyring(t, func(k *keys.Keyring) (*keys.Keyring, error) { return k.Rotate(w.id) })
}

func (w *world) epoch() uint32 { return w.ring.Write(0) }

// withPresentKeysOnly returns a mount for somebody who has only the keys that there are now.
func (w *world) withPresentKeysOnly(t testing.TB) func(*metadata.Config) {
	t.Helper()
	ring := w.unlockKeyring(t, w.keyring, nil)
	return func(c *metadata.Config) { c.Ring = ring }
}

// newRenewalWorker returns the worker that seals everything again on m.
func (w *world) newRenewalWorker(m *mount) *keyrenewal.Worker {
	return keyrenewal.New(keyrenewal.Config{Older: m.conn.InodesBeforeEpoch, Renew: m.names.ResealInode,
		Small: m.names.RenewSmall, Epoch: w.epoch, Log: slog.New(slog.DiscardHandler)})
}

// finishRenewal has all mounts refuse what is from before an epoch.
func (w *world) finishRenewal(t testing.TB, epoch uint32) {
	t.Helper()
	w.changeKeyring(t, func(k *keys.Keyring) (*keys.Keyring, error) { return k.RetireEpochs(w.id, epoch) })
}

func (m *mount) wantNames(t testing.TB, dir lcfs.Ino, want ...string) {
	t.Helper()
	list, _, err := m.List(bg, dir)
	must(t, err)
	var got []string
	for _, e := range list {
		got = append(got, e.Name)
		a, err := m.Lookup(bg, dir, e.Name)
		if must(t, err); a.Ino != e.Ino {
			t.Errorf("%q is inode %d in the listing, %d in a look-up", e.Name, e.Ino, a.Ino)
		}
	}
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		t.Errorf("directory %d has %q, want %q", dir, got, want)
	}
}

// TestTwoKeys changes names of a directory that began under an older key, on two mounts that have
// looked for some of them before.
func TestTwoKeys(t *testing.T) {
	for _, alone := range []bool{false, true} {
		t.Run(fmt.Sprint("alone=", alone), inVirtualTime(func(t *testing.T) {
			w := newWorld(t)
			a, b := w.mount(t, false), w.mount(t, false)
			if alone {
				b = a
				a.grantVolumeLease()
			}
			d := a.create(t, root, "d", meta.TypeDir|0o755)
			for _, name := range []string{"stays", "goes", "moves", "returns", "is replaced"} {
				a.create(t, d, name, meta.TypeFile|0o644)
			}
			for _, name := range []string{"new", "goes", "linked"} {
				_, _ = b.Lookup(bg, d, name)
			}
			must(t, a.Unlink(bg, d, "returns"))
			w.rotateKey(t)

			b.create(t, d, "new", meta.TypeFile|0o644)
			b.create(t, d, "returns", meta.TypeFile|0o644)
			_, err := a.Create(bg, d, "stays", meta.TypeFile|0o644, 0, ops.Caller{})
			wantKind(t, "make a name that is there under the old key", err, lcfs.Exist)
			_, err = a.Create(bg, d, "new", meta.TypeFile|0o644, 0, ops.Caller{})
			wantKind(t, "make a name that is there under the new key", err, lcfs.Exist)
			must(t, a.Unlink(bg, d, "goes"))
			must(t, b.Rename(bg, d, "moves", d, "moved", 0))
			must(t, a.Rename(bg, d, "moved", d, "moves", 0))
			must(t, b.Rename(bg, d, "new", d, "is replaced", 0))
			stays, err := a.Lookup(bg, d, "stays")
			must(t, err)
			_, err = b.Link(bg, stays.Ino, d, "linked")
			must(t, err)
			must(t, a.SyncAll(bg))
			for _, m := range []*mount{a, b, w.mount(t, false)} {
				m.wantNames(t, d, "stays", "moves", "returns", "is replaced", "linked")
			}
		}))
	}
}

// TestLateQuestion has a mount ask for a name with the old key only, and the masters answer when
// another has made it under the new one.
func TestLateQuestion(t *testing.T) { harness.RunInVirtualTime(t, testLateQuestion) }

func testLateQuestion(t *testing.T) {
	w := newWorld(t)
	a, b := w.mount(t, false), w.mount(t, false)
	d := a.create(t, root, "d", meta.TypeDir|0o755)
	b.attr(t, d)
	again := w.Connect(false)
	defer again.Close()
	var once sync.Once
	w.Answer = func(g *wire.Get, r *wire.Rows) {
		if len(g.Names) > 0 && lcfs.Ino(g.Names[0].Parent) == d {
			once.Do(func() {
				w.Answer = nil
				w.rotateKey(t)
				a.create(t, d, "x", meta.TypeFile|0o644)
				now, _ := again.Get(bg, g)
				r.Inodes, r.Dentries = now.Inodes, now.Dentries
			})
		}
	}
	_, err := b.Lookup(bg, d, "x")
	must(t, err)
}

// TestNewKeyAtOnce writes to an existing directory, link and file after a member was removed from
// the volume. That member can decrypt none of the new rows, even if the masters show them.
func TestNewKeyAtOnce(t *testing.T) { harness.RunInVirtualTime(t, testNewKeyAtOnce) }

func testNewKeyAtOnce(t *testing.T) {
	w := newWorld(t)
	m := w.mount(t, false)
	d := m.create(t, root, "d", meta.TypeDir|0o755)
	m.create(t, d, "old", meta.TypeFile|0o644)
	f := m.create(t, root, "f", meta.TypeFile|0o644)
	must(t, m.SetXattr(bg, f, "user.a", []byte("old"), 0))
	for i := range int64(3) {
		m.commitCell(t, f, i*lcfs.WindowSize, lcfs.ChunkID(1+i))
	}
	removed := w.mount(t, false, w.withPresentKeysOnly(t))
	removed.wantNames(t, d, "old")
	w.rotateKey(t)
	m.create(t, d, "new", meta.TypeFile|0o644)
	must(t, m.SetXattr(bg, f, "user.a", []byte("new"), 0))
	m.commitCell(t, f, lcfs.WindowSize, 9)
	a, err := m.Symlink(bg, d, "link", "target", ops.Caller{})
	must(t, err)

	_, err = removed.Lookup(bg, d, "new")
	wantKind(t, "look up a new name with the old key", err, lcfs.Corrupt)
	_, _, err = removed.List(bg, d)
	wantKind(t, "list new names with the old key", err, lcfs.Corrupt)
	_, err = removed.GetXattr(bg, f, "user.a")
	wantKind(t, "read a new attribute with the old key", err, lcfs.Corrupt)
	_, _, err = removed.store.Extents(bg, f, lcfs.Range{Len: 3 * lcfs.WindowSize})
	wantKind(t, "read a new window with the old key", err, lcfs.Corrupt)
	_, err = removed.Readlink(bg, a.Ino)
	wantKind(t, "read a new link with the old key", err, lcfs.Corrupt)

	for _, m := range []*mount{m, w.mount(t, false)} {
		m.wantNames(t, d, "old", "new", "link")
		if v, err := m.GetXattr(bg, f, "user.a"); err != nil || string(v) != "new" {
			t.Errorf("the attribute is %q, %v", v, err)
		}
		extents, _, err := m.store.Extents(bg, f, lcfs.Range{Len: 3 * lcfs.WindowSize})
		if must(t, err); len(extents) != 3 || extents[1].Chunk != 9 {
			t.Errorf("extents %v", extents)
		}
	}
}

// TestRenewedWhileEmpty has another mount reseal a large file that begins with a hole. Data written
// into the hole afterwards can be read, even if nothing else shows that the file has a new key.
func TestRenewedWhileEmpty(t *testing.T) { harness.RunInVirtualTime(t, testRenewedWhileEmpty) }

func testRenewedWhileEmpty(t *testing.T) {
	for _, rest := range []bool{false, true} {
		w := newWorld(t)
		m, other := w.mount(t, false), w.mount(t, false)
		f := m.create(t, root, "f", meta.TypeFile|0o644)
		m.commitCell(t, f, 0, 1)
		m.commitCell(t, f, lcfs.WindowSize, 2)
		must(t, m.names.Change(bg, func(tx *metadata.Tx) error {
			n, err := tx.Inode(f)
			if err == nil {
				_, err = tx.Extents(n, lcfs.Range{Len: lcfs.WindowSize})
			}
			if err != nil {
				return err
			}
			return tx.CutExtents(n, lcfs.Range{Len: lcfs.WindowSize})
		}))
		w.rotateKey(t)
		if rest {
			m.commitCell(t, f, lcfs.WindowSize, 3)
		}
		must(t, other.names.ResealInode(bg, f, w.epoch()))
		m.attr(t, f)
		_, _, err := m.store.Extents(bg, f, lcfs.Range{Off: lcfs.WindowSize, Len: lcfs.WindowSize})
		must(t, err)
		m.commitCell(t, f, 0, 4)
		for _, m := range []*mount{m, w.mount(t, false)} {
			extents, _, err := m.store.Extents(bg, f, lcfs.Range{Len: 2 * lcfs.WindowSize})
			if must(t, err); len(extents) != 2 || extents[0].Chunk != 4 {
				t.Errorf("extents %v", extents)
			}
		}
	}
}

// mountSeveral returns that many mounts, one of which works alone.
func (w *world) mountSeveral(t *testing.T, count int) (mounts []*mount, vols []*ops.Volume) {
	t.Helper()
	for range count {
		mounts = append(mounts, w.mount(t, true))
		vols = append(vols, mounts[len(mounts)-1].Volume)
	}
	if count == 1 {
		mounts[0].grantVolumeLease()
	}
	return mounts, vols
}

// TestKeyChanges runs workers on mounts, alone and together, while the volume's key changes now and
// then.
func TestKeyChanges(t *testing.T) {
	for _, count := range []int{1, 3} {
		t.Run(fmt.Sprint("mounts=", count), func(t *testing.T) {
			t.Log("seed", *seed)
			w := newWorld(t).withData(t)
			w.MaxExtents = 20
			mounts, vols := w.mountSeveral(t, count)
			shared := []lcfs.Ino{lcfs.RootIno, mounts[0].create(t, lcfs.RootIno, "a", meta.TypeDir)}
			var workers []*opstest.Worker
			var running sync.WaitGroup
			for i := range 4 {
				random := opstest.New(*seed, i, shared, vols...)
				workers = append(workers, random)
				running.Go(func() {
					for step := range 800 {
						if i == 0 && step%200 == 199 {
							w.rotateKey(t)
						}
						if err := random.Step(); err != nil {
							t.Errorf("%sstep %d: %v", random.Prefix, step, err)
							return
						}
					}
				})
			}
			running.Wait()
			must(t, mounts[0].SyncAll(bg))
			vols = append(vols, w.mount(t, false).Volume)
			for _, random := range workers {
				for _, v := range vols {
					if err := random.Check(v); err != nil {
						t.Errorf("%s %v", random.Prefix, err)
					}
				}
			}
		})
	}
}

// TestRenewAll seals everything again while programs work, on their mount or on another one, and
// the key changes once more. Afterwards no row is left that needs an old key.
func TestRenewAll(t *testing.T) {
	for _, count := range []int{1, 3} {
		t.Run(fmt.Sprint("mounts=", count), func(t *testing.T) {
			t.Log("seed", *seed)
			w := newWorld(t).withData(t)
			w.MaxExtents = 20
			mounts, vols := w.mountSeveral(t, count)
			random := opstest.New(*seed, 1, []lcfs.Ino{lcfs.RootIno}, vols...)
			steps := func(n int) {
				for i := range n {
					if err := random.Step(); err != nil {
						t.Fatalf("step %d: %v", i, err)
					}
				}
			}
			steps(2000)
			w.rotateKey(t)
			ctx, cancel := context.WithCancel(bg)
			var running sync.WaitGroup
			t.Cleanup(running.Wait) // if a step fails
			t.Cleanup(cancel)
			worker := w.newRenewalWorker(mounts[count-1])
			running.Go(func() {
				if err := worker.Run(ctx); err != nil {
					t.Error(err)
					return
				}
				w.finishRenewal(t, worker.Progress().Epoch)
			})
			steps(500)
			w.rotateKey(t)
			steps(500)
			running.Wait()
			must(t, mounts[0].SyncAll(bg))
			must(t, worker.Run(bg))
			if p := worker.Progress(); p.Epoch != 3 || p.Failed != 0 || p.Renewed == 0 ||
				p.Looked != uint64(w.Count()) {
				t.Errorf("%+v with %d inodes", p, w.Count())
			}
			vols = append(vols, w.mount(t, false).Volume)
			for _, v := range vols {
				must(t, random.Check(v))
			}
		})
	}
}

// renewPart has a mount that ends soon afterwards seal a part of an inode. It reports whether that
// was all.
func (w *world) renewPart(t *testing.T, ino lcfs.Ino) bool {
	t.Helper()
	ctx, cancel := context.WithCancel(bg)
	defer cancel()
	commits := 0
	w.Refuse = func(*meta.Commit) lcfs.Kind {
		if commits++; commits == 5 {
			cancel()
		}
		return 0
	}
	err := w.mount(t, false).names.ResealInode(ctx, ino, w.epoch())
	w.Refuse = nil
	if err != nil {
		wantKind(t, "renew", err, lcfs.Interrupted)
	}
	return err == nil
}

// TestRenewLarge reseals a directory and a file that take many commands. It breaks off after every
// few commands and has another mount continue. A half-resealed inode is consistent for all mounts,
// even for a mount that changes it meanwhile, and programs notice nothing.
func TestRenewLarge(t *testing.T) { harness.RunInVirtualTime(t, testRenewLarge) }

func testRenewLarge(t *testing.T) {
	w := newWorld(t)
	m, other := w.mount(t, false), w.mount(t, false)
	m.grantVolumeLease()
	d := m.create(t, root, "d", meta.TypeDir|0o755)
	var want []string
	for i := range 2300 { // more than a page
		want = append(want, fmt.Sprint(strings.Repeat("x", i%250), i))
		m.create(t, d, want[i], meta.TypeFile|0o644)
	}
	f := m.create(t, root, "f", meta.TypeFile|0o644)
	const windows = 30
	for i := range int64(windows) {
		m.commitCell(t, f, i*lcfs.WindowSize, lcfs.ChunkID(1+i))
	}
	for i := range 10 {
		must(t, m.SetXattr(bg, f, fmt.Sprint("user.", i), bytes.Repeat([]byte{byte(i)}, lcfs.MaxXattr), 0))
	}
	a, err := m.Lookup(bg, d, want[2000])
	must(t, err)
	before := []ops.Attr{a, m.attr(t, f)}
	m.recallVolumeLease(t)
	w.rotateKey(t)
	runs := 0
	for _, ino := range []lcfs.Ino{root, d, f} {
		for done := false; !done; runs++ {
			if done = w.renewPart(t, ino); ino == d {
				must(t, other.Unlink(bg, d, want[0]))
				want = append(want[1:], fmt.Sprint("new", runs))
				other.create(t, d, want[len(want)-1], meta.TypeFile|0o644)
			} else if _, err := other.GetXattr(bg, f, "user.1"); err != nil {
				t.Error(err)
			}
		}
	}
	if runs < 4 {
		t.Errorf("all was done after %d runs", runs)
	}
	must(t, w.newRenewalWorker(other).Run(bg)) // the small files
	w.finishRenewal(t, w.epoch())
	cold := w.mount(t, false)
	cold.wantNames(t, d, want...)
	extents, _, err := cold.store.Extents(bg, f, lcfs.Range{Len: windows * lcfs.WindowSize})
	if must(t, err); len(extents) != windows {
		t.Errorf("%d extents, want %d", len(extents), windows)
	}
	if list, err := cold.ListXattr(bg, f); err != nil || len(list) != 10 {
		t.Errorf("attributes %q, %v", list, err)
	}
	for _, b := range before {
		if a := cold.attr(t, b.Ino); a.Mtime != b.Mtime || a.Ctime != b.Ctime || a.Size != b.Size ||
			a.Nlink != b.Nlink {
			t.Errorf("it shows: %+v was %+v", a, b)
		}
	}
}

// TestLateName has a mount send a name that is sealed with the old key just before another one has
// sealed the directory again.
func TestLateName(t *testing.T) { harness.RunInVirtualTime(t, testLateName) }

func testLateName(t *testing.T) {
	w := newWorld(t)
	a, b := w.mount(t, false), w.mount(t, false)
	d := a.create(t, root, "d", meta.TypeDir|0o755)
	a.create(t, d, "x", meta.TypeFile|0o644)
	sealed, goOn := make(chan struct{}), make(chan struct{})
	var first atomic.Bool
	w.Refuse = func(c *meta.Commit) lcfs.Kind {
		if first.CompareAndSwap(false, true) {
			close(sealed)
			<-goOn
		}
		return 0
	}
	made := make(chan error)
	go func() {
		_, err := b.Create(bg, d, "late", meta.TypeFile|0o644, 0, ops.Caller{})
		made <- err
	}()
	<-sealed
	w.rotateKey(t)
	var listed atomic.Bool
	w.Answer = func(g *wire.Get, r *wire.Rows) {
		if g.List != nil && len(g.Names) == 0 && listed.CompareAndSwap(false, true) {
			// a has its last page
			close(goOn)
			must(t, <-made)
		}
	}
	must(t, a.names.ResealInode(bg, d, w.epoch()))
	w.Answer = nil
	w.mount(t, false).wantNames(t, d, "x", "late")
}

// TestForgedWithOldKey has somebody who was removed make a record with the key that he still
// has, and the masters show it: a mount that knows the file does not take it, nor does any
// once all is sealed again.
func TestForgedWithOldKey(t *testing.T) { harness.RunInVirtualTime(t, testForgedWithOldKey) }

func testForgedWithOldKey(t *testing.T) {
	w := newWorld(t)
	old, err := w.ring.Keys(0, 1)
	must(t, err)
	m := w.mount(t, false)
	f := m.create(t, root, "f", meta.TypeFile|0o600)
	w.rotateKey(t)
	must(t, w.newRenewalWorker(m).Run(bg))
	size := m.attr(t, f).Size
	w.Answer = func(_ *wire.Get, r *wire.Rows) {
		for i, b := range r.Inodes {
			if n, _ := meta.ParseInode(b); n.Ino == f {
				n.E, n.V, n.Mode = 1, n.V+1, meta.TypeFile|0o666
				n.Auth = old.Authenticate(n.Fields(nil), seal.Sums{})
				r.Inodes[i] = n.Append(nil)
			}
		}
	}
	_, err = m.GetAttr(bg, f)
	wantKind(t, "read a record that was forged", err, lcfs.Corrupt)
	w.finishRenewal(t, w.epoch())
	_, err = w.mount(t, false).GetAttr(bg, f)
	wantKind(t, "read it on a mount that knows nothing", err, lcfs.Corrupt)
	w.Answer = nil
	if a := m.attr(t, f); a.Size != size || a.Mode != meta.TypeFile|0o600 {
		t.Errorf("afterwards it is %+v", a)
	}
}

// TestKeyChangesAmidExtents changes the volume's key while a mount puts many extents into a window
// that has another one: the digest is that of all of them.
func TestKeyChangesAmidExtents(t *testing.T) { harness.RunInVirtualTime(t, testKeyChangesAmidExtents) }

func testKeyChangesAmidExtents(t *testing.T) {
	w := newWorld(t)
	m := w.mount(t, false)
	f := m.create(t, root, "f", meta.TypeFile|0o644)
	m.commitCell(t, f, lcfs.WindowSize, 1)
	update := filedata.FileUpdate{Ino: f, Mtime: 1}
	for i := range int64(300) {
		update.Extents = append(update.Extents, meta.Extent{Off: lcfs.WindowSize + (2+2*i)*cell, Len: cell,
			Sealed: cell, Chunk: 1, Block: lcfs.ChunkHeaderSize})
	}
	for range 20 {
		var changing atomic.Bool
		changing.Store(true)
		go func() {
			w.rotateKey(t)
			changing.Store(false)
		}()
		for changing.Load() {
			must(t, m.store.Commit(bg, []filedata.FileUpdate{update}, nil))
		}
		_, _, err := w.mount(t, false).store.Extents(bg, f, lcfs.Range{Off: lcfs.WindowSize, Len: lcfs.WindowSize})
		must(t, err)
	}
}
