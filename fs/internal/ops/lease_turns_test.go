package ops_test

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"lcfs/fs/internal/filedata"
	"lcfs/fs/internal/ops"
	"lcfs/fs/internal/ops/opstest"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
)

// describeTree describes everything that a mount sees.
func (m *mount) describeTree(t testing.TB) map[string]string {
	t.Helper()
	out := map[string]string{}
	var walk func(path string, ino lcfs.Ino)
	walk = func(path string, ino lcfs.Ino) {
		a := m.attr(t, ino)
		names, err := m.ListXattr(bg, ino)
		must(t, err)
		slices.Sort(names)
		text := fmt.Sprintf("%d %o %d bytes, %d links, version %d, mtime %d", a.Ino, a.Mode, a.Size, a.Nlink, a.V,
			a.Mtime)
		for _, name := range names {
			v, err := m.GetXattr(bg, ino, name)
			must(t, err)
			text += fmt.Sprintf(", %s=%s", name, v)
		}
		if a.IsFile() {
			extents, _, err := m.store.Extents(bg, ino, lcfs.Range{Len: a.Size})
			must(t, err)
			text += fmt.Sprint(extents)
		}
		out[path] = text
		if !a.IsDir() {
			return
		}
		list, _, err := m.List(bg, ino)
		must(t, err)
		for _, e := range list {
			walk(path+"/"+e.Name, e.Ino)
		}
	}
	walk("", lcfs.RootIno)
	return out
}

func checkSameTree(t testing.TB, what string, got, want map[string]string) {
	t.Helper()
	if maps.Equal(got, want) {
		return
	}
	for path := range want {
		if got[path] != want[path] {
			t.Errorf("%s: %q is %q, want %q", what, path, got[path], want[path])
		}
	}
	for path := range got {
		if _, ok := want[path]; !ok {
			t.Errorf("%s: %q should not be there", what, path)
		}
	}
}

// TestTurns gives and takes the lease while operations go on; whenever it is taken,
// another mount sees all of them.
func TestTurns(t *testing.T) {
	t.Log("seed", *seed)
	w := newWorld(t).withData(t)
	m, other := w.mount(t, true), w.mount(t, true)
	var running sync.WaitGroup
	var workers []*opstest.Worker
	for i := range 3 {
		random := opstest.New(*seed, i, []lcfs.Ino{lcfs.RootIno}, m.Volume)
		workers = append(workers, random)
		running.Go(func() {
			for i := range 1500 {
				if err := random.Step(); err != nil {
					t.Errorf("%s step %d: %v", random.Prefix, i, err)
					return
				}
			}
		})
	}
	stop := make(chan struct{})
	go func() {
		running.Wait()
		close(stop)
	}()
	for turning := true; turning; {
		select {
		case <-stop:
			turning = false
		default:
		}
		m.grantVolumeLease()
		a, err := m.Create(bg, lcfs.RootIno, "turn", meta.TypeFile, 0, ops.Caller{})
		must(t, err)
		m.recallVolumeLease(t)
		must(t, m.data.WriteOutIf(bg, matchAll))
		if got, err := other.Lookup(bg, lcfs.RootIno, "turn"); err != nil || got.Ino != a.Ino {
			t.Errorf("the other mount finds %d, %v, want %d", got.Ino, err, a.Ino)
		}
		must(t, other.Unlink(bg, lcfs.RootIno, "turn"))
	}
	for _, random := range workers {
		must(t, random.Check(m.Volume))
		must(t, random.Check(other.Volume))
	}
	checkSameTree(t, "the other mount", other.describeTree(t), m.describeTree(t))
}

// TestRefused refuses commits now and then, and ends the session: changes are lost, and reported,
// but what the mount believes afterwards is what is there.
func TestRefused(t *testing.T) {
	t.Log("seed", *seed)
	for _, alone := range []bool{true, false} {
		for _, kind := range []lcfs.Kind{lcfs.Conflict, lcfs.NoSpace, lcfs.Fenced} {
			t.Run(fmt.Sprintf("%v, alone %v", kind, alone), func(t *testing.T) {
				w := newWorld(t).withData(t)
				m := w.mount(t, true)
				if alone {
					m.grantVolumeLease()
				}
				rnd := rand.New(rand.NewPCG(*seed, 9))
				var calm atomic.Bool
				chunks := w.Refuse
				w.Refuse = func(c *meta.Commit) lcfs.Kind {
					if calm.Load() || kind == lcfs.Fenced || rnd.IntN(8) != 0 {
						return chunks(c)
					}
					if kind == lcfs.Conflict {
						chunks(c) // their part stands
					}
					return kind
				}
				for round := range 20 {
					random := opstest.New(*seed, round, []lcfs.Ino{lcfs.RootIno}, m.Volume)
					for range 100 {
						_ = random.Step() // what it knows is wrong after a loss
					}
					if kind == lcfs.Fenced {
						m.conn.Fence()
						_ = random.Step()
						m.data.LoseDirty(lcfs.Fenced)
						m.names.Reset(lcfs.Fenced, m.conn.Renew)
						if alone {
							m.grantVolumeLease()
						}
					}
				}
				calm.Store(true)
				for m.SyncAll(bg) != nil { // each reports one of the files that have lost something
				}
				checkSameTree(t, "the mount", m.describeTree(t), w.mount(t, false).describeTree(t))
			})
		}
	}
}

// TestLoss refuses changes that two applications were told have been made: the next fsync of each
// says so, once. If there was no room for them, later changes fail at once.
func TestLoss(t *testing.T) { harness.RunInVirtualTime(t, testLoss) }

func testLoss(t *testing.T) {
	w := newWorld(t)
	m := w.mount(t, false)
	m.grantVolumeLease()
	refuse := atomic.Int32{}
	w.Refuse = func(*meta.Commit) lcfs.Kind { return lcfs.Kind(refuse.Load()) }
	other := m.create(t, root, "other", meta.TypeDir)
	must(t, m.SyncNames(bg, root))
	refuse.Store(int32(lcfs.NoSpace))
	m.conn.Hold()
	m.create(t, root, "b", meta.TypeFile)
	m.create(t, other, "c", meta.TypeFile)
	m.conn.Resume()
	wantKind(t, "fsync", m.SyncNames(bg, root), lcfs.NoSpace)
	wantKind(t, "the other's fsync", m.SyncNames(bg, other), lcfs.NoSpace)
	_, err := m.Create(bg, root, "b", meta.TypeFile, 0, ops.Caller{})
	wantKind(t, "create while there is no room", err, lcfs.NoSpace)
	refuse.Store(0)
	must(t, m.SyncNames(bg, root))
	must(t, m.SyncNames(bg, other))
	_, err = m.Lookup(bg, root, "b")
	wantKind(t, "lookup", err, lcfs.NotFound)

	must(t, m.Rmdir(bg, root, "other")) // the masters take deletions without room, too
	refuse.Store(int32(lcfs.NoSpace))
	_, err = m.Create(bg, root, "b", meta.TypeFile, 0, ops.Caller{})
	wantKind(t, "create after a deletion", err, lcfs.NoSpace)
	refuse.Store(0)
	w.Scarce = true
	m.create(t, root, "b", meta.TypeFile)
	must(t, m.SyncNames(bg, root))
	refuse.Store(int32(lcfs.NoSpace))
	_, err = m.Create(bg, root, "c", meta.TypeFile, 0, ops.Caller{})
	wantKind(t, "create after the masters' warning", err, lcfs.NoSpace)

	refuse.Store(0)
	w.Scarce = false
	m.create(t, root, "c", meta.TypeFile)
	must(t, m.SyncNames(bg, root))
	refuse.Store(int32(lcfs.NoSpace))
	m.conn.Warned.Store(true)
	_, err = m.Create(bg, root, "d", meta.TypeFile, 0, ops.Caller{})
	wantKind(t, "create after a warning to the idle mount", err, lcfs.NoSpace)
}

// TestLargeDirectory lists more names than one answer has, while another mount changes the
// directory all the time: what stays is in every listing, once.
func TestLargeDirectory(t *testing.T) { harness.RunInVirtualTime(t, testLargeDirectory) }

func testLargeDirectory(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	const many = 5000
	w := newWorld(t)
	m, other := w.mount(t, false), w.mount(t, true)
	m.grantVolumeLease()
	for i := range many {
		m.create(t, root, fmt.Sprint("file", i), meta.TypeFile)
	}
	m.recallVolumeLease(t)
	stop, stopped := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(stopped)
		for {
			select {
			case <-stop:
				return
			default:
			}
			if _, err := other.Create(bg, root, "passing", meta.TypeFile, 0, ops.Caller{}); err != nil {
				t.Error(err)
				return
			}
			if err := other.Unlink(bg, root, "passing"); err != nil {
				t.Error(err)
				return
			}
		}
	}()
	check := func(m *mount) {
		list, _, err := m.List(bg, root)
		must(t, err)
		seen := map[string]bool{}
		for _, e := range list {
			if seen[e.Name] {
				t.Errorf("%s is there twice", e.Name)
			}
			seen[e.Name] = true
		}
		delete(seen, "passing")
		if len(seen) != many {
			t.Errorf("%d names, want %d", len(seen), many)
		}
	}
	for range 5 {
		check(m)
		if _, err := m.Lookup(bg, root, "file7"); err != nil {
			t.Error(err)
		}
		_, err := m.Lookup(bg, root, "absent")
		wantKind(t, "lookup", err, lcfs.NotFound)
	}
	close(stop)
	<-stopped
	check(m)
	check(w.mount(t, false))
}

// TestOpenElsewhere removes a file that another mount reads: it is there for as long as that goes
// on.
func TestOpenElsewhere(t *testing.T) { harness.RunInVirtualTime(t, testOpenElsewhere) }

func testOpenElsewhere(t *testing.T) {
	w := newWorld(t).withData(t)
	m, other := w.mount(t, false), w.mount(t, false)
	ino := m.create(t, root, "f", meta.TypeFile|0o644)
	f := m.openFile(t, ino)
	must(t, m.Write(bg, f, 0, []byte("still here")))
	must(t, m.Flush(bg, ino))
	must(t, other.Unlink(bg, root, "f"))
	if got := m.read(t, f); string(got) != "still here" {
		t.Errorf("read %q", got)
	}
	_, err := other.Open(bg, ino, false)
	if err == nil {
		other.Release(ino)
	}
	m.Release(ino)
	m.conn.AwaitReleases()
	other.conn.AwaitReleases()
	if _, err := m.GetAttr(bg, ino); lcfs.KindOf(err) != lcfs.Stale {
		t.Errorf("after the last close: %v", err)
	}
	_, err = m.Open(bg, ino, false)
	wantKind(t, "open", err, lcfs.Stale)
}

// TestCreateOpen makes a file, which another mount removes at once: the masters have known from the
// beginning that it is open. If they heard of it later, it could be gone by then, and the kernel
// would make a second file.
func TestCreateOpen(t *testing.T) { harness.RunInVirtualTime(t, testCreateOpen) }

func testCreateOpen(t *testing.T) {
	w := newWorld(t)
	m, other := w.mount(t, false), w.mount(t, false)
	a, _, err := m.CreateFile(bg, root, "f", meta.TypeFile|0o644, ops.Caller{}, false)
	must(t, err)
	must(t, other.Unlink(bg, root, "f"))
	_, err = m.GetAttr(bg, a.Ino)
	must(t, err)
	m.Release(a.Ino)
	m.conn.AwaitReleases()
	_, err = m.GetAttr(bg, a.Ino)
	wantKind(t, "after the last close", err, lcfs.Stale)
}

// TestReadAppended reads through a handle for appending what another mount has written since it was
// opened. The kernel does not ask for the attributes before such a read.
func TestReadAppended(t *testing.T) { harness.RunInVirtualTime(t, testReadAppended) }

func testReadAppended(t *testing.T) {
	w := newWorld(t).withData(t)
	m, other := w.mount(t, false), w.mount(t, false)
	ino := m.create(t, root, "f", meta.TypeFile|0o644)
	f, err := m.Open(bg, ino, true)
	must(t, err)
	g := other.openFile(t, ino)
	for _, want := range []string{"a", "ab", "abc"} {
		must(t, other.Write(bg, g, 0, []byte(want)))
		must(t, other.Flush(bg, ino))
		if got := m.read(t, f); string(got) != want {
			t.Errorf("read %q, want %q", got, want)
		}
	}
}

// TestLateData has a session end with data that is not written yet, and another mount write to the
// same file: the old data does not come after the new, and its writer hears of the loss.
func TestLateData(t *testing.T) { harness.RunInVirtualTime(t, testLateData) }

func testLateData(t *testing.T) {
	w := newWorld(t).withData(t)
	m, other := w.mount(t, false), w.mount(t, false)
	ino := m.create(t, root, "f", meta.TypeFile|0o644)
	m.grantVolumeLease()
	f := m.openFile(t, ino)
	must(t, m.Write(bg, f, 0, []byte("old")))
	m.conn.Hold()
	g := other.openFile(t, ino)
	must(t, other.Write(bg, g, 0, []byte("new")))
	must(t, other.Flush(bg, ino))
	late := filedata.FileUpdate{Ino: ino, Size: 9, Mtime: m.names.Now(), Session: m.names.Session()}
	m.endSession()
	wantKind(t, "fsync", m.FsyncFile(bg, f), lcfs.Fenced)
	wantKind(t, "a commit that was under way", m.store.Commit(bg, []filedata.FileUpdate{late}, nil), lcfs.IO)
	must(t, m.Fsync(bg, ino))
	for _, got := range []string{string(m.read(t, f)), string(other.read(t, g))} {
		if got != "new" {
			t.Errorf("read %q", got)
		}
	}
	must(t, m.Write(bg, f, 3, []byte("er")))
	must(t, m.Fsync(bg, ino))
	if got := string(other.read(t, g)); got != "newer" {
		t.Errorf("read %q", got)
	}
}

// TestLostFile ends a session before the masters have heard of a new file. Every write to the open
// handle is lost, and each fsync and close reports that.
func TestLostFile(t *testing.T) { harness.RunInVirtualTime(t, testLostFile) }

func testLostFile(t *testing.T) {
	w := newWorld(t).withData(t)
	m := w.mount(t, false)
	m.grantVolumeLease()
	m.create(t, root, "other", meta.TypeFile|0o644) // has numbers for more
	m.conn.Hold()
	ino := m.create(t, root, "f", meta.TypeFile|0o644)
	f := m.openFile(t, ino)
	must(t, m.Write(bg, f, 0, []byte("lost")))
	m.endSession()
	wantKind(t, "the first fsync", m.Fsync(bg, ino), lcfs.Fenced)
	for _, flush := range []func(context.Context, lcfs.Ino) error{m.Flush, m.Fsync, m.Fsync} {
		err := m.Write(bg, f, 0, []byte("lost again"))
		if err == nil {
			err = flush(bg, ino)
		}
		if kind := lcfs.KindOf(err); kind != lcfs.Stale && kind != lcfs.Fenced {
			t.Errorf("data of a file that is gone was flushed: %v", err)
		}
	}
}

// TestLossBelow refuses a change while another one on top of it waits: both are lost,
// and what comes later is not. The clock is virtual, so that the upper change stays unsent.
func TestLossBelow(t *testing.T) { synctest.Test(t, testLossBelow) }

func testLossBelow(t *testing.T) {
	w := newWorld(t)
	m := w.mount(t, false)
	m.grantVolumeLease()
	asked, answer := make(chan struct{}), make(chan lcfs.Kind)
	var once sync.Once
	w.Refuse = func(*meta.Commit) (kind lcfs.Kind) {
		once.Do(func() {
			close(asked)
			kind = <-answer
		})
		return kind
	}
	m.create(t, root, "a", meta.TypeFile)
	synced := make(chan error)
	go func() { synced <- m.SyncNames(bg, root) }()
	<-asked
	m.create(t, root, "b", meta.TypeFile)
	answer <- lcfs.Invalid
	wantKind(t, "fsync", <-synced, lcfs.Invalid)
	// That fsync may have returned before the upper change was refused. The next one reports it
	// then.
	if err := m.SyncNames(bg, root); err != nil {
		wantKind(t, "the next fsync", err, lcfs.Invalid)
	}
	m.create(t, root, "c", meta.TypeFile)
	must(t, m.SyncNames(bg, root))
	checkSameTree(t, "the mount", m.describeTree(t), w.mount(t, false).describeTree(t))
}

// TestOvertaken has others change a directory again and again before a mount does: from the second
// time on it waits for its turn instead of trying at once.
func TestOvertaken(t *testing.T) { harness.RunInVirtualTime(t, testOvertaken) }

func testOvertaken(t *testing.T) {
	w := newWorld(t)
	m := w.mount(t, false)
	m.create(t, root, "first", meta.TypeFile)
	var tries, turns int
	w.Refuse = func(*meta.Commit) lcfs.Kind {
		if tries++; tries <= 5 {
			return lcfs.Conflict
		}
		return 0
	}
	w.Answer = func(g *wire.Get, _ *wire.Rows) {
		if g.Firm != nil {
			turns++
		}
	}
	m.create(t, root, "late", meta.TypeFile)
	if turns != 4 {
		t.Errorf("%d tries, and it waited %d times for its turn", tries, turns)
	}
}
