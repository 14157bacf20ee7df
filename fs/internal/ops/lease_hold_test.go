package ops_test

import (
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"lcfs/fs/internal/metadata"
	"lcfs/fs/internal/ops"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
)

// grantDisputed gives the mount write leases that other mounts compete for.
func (m *mount) grantDisputed(dirs ...lcfs.Ino) {
	m.conn.SetTrust(time.Hour)
	m.names.Grant(dirs, true, metadata.Terms{Disputed: true})
}

// returnLeases recalls write leases, and returns them after their changes and bytes.
func (m *mount) returnLeases(t *testing.T, dirs ...lcfs.Ino) {
	t.Helper()
	r := m.names.Recall(dirs, func(_, _ []lcfs.Ino) {})
	defer r.End()
	must(t, m.names.Flush(bg))
	must(t, m.data.WriteOutIf(bg, matchAll))
	m.names.Return(r, r.Write, func(_, _ []lcfs.Ino) {})
}

// countCommits counts the commits that change inodes, from now on.
func (w *world) countCommits() *atomic.Int64 {
	var commits atomic.Int64
	commitChunks := w.Refuse
	w.Refuse = func(c *meta.Commit) lcfs.Kind {
		if len(c.Inodes) > 0 {
			commits.Add(1)
		}
		return commitChunks(c)
	}
	return &commits
}

func (m *mount) createAndWrite(t *testing.T, name string) ops.File {
	t.Helper()
	_, f, err := m.CreateFile(bg, root, name, meta.TypeFile|0o644, ops.Caller{}, false)
	must(t, err)
	must(t, m.Write(bg, f, 0, []byte("text")))
	return f
}

// TestKeptLeaseGoesBack measures for how long a mount keeps a recalled lease.
func TestKeptLeaseGoesBack(t *testing.T) {
	const hold = 50 * time.Millisecond
	for name, c := range map[string]struct {
		busyFor     time.Duration
		bytes       int // of each write
		least, most time.Duration
	}{
		"idle":         {0, 0, 0, 5 * time.Millisecond},
		"soon idle":    {10 * time.Millisecond, 1, 10 * time.Millisecond, 15 * time.Millisecond},
		"busy":         {2 * hold, 1, hold, hold},
		"large writes": {10 * time.Millisecond, 1 << 20, 0, 5 * time.Millisecond},
	} {
		harness.RunInVirtualTime(t, func(t *testing.T) {
			m := newWorld(t).withData(t).mount(t, false)
			m.conn.SetTrust(time.Hour)
			m.names.Grant([]lcfs.Ino{root}, true, metadata.Terms{})
			f := m.openFile(t, m.create(t, root, "file", meta.TypeFile|0o644))
			began, took := time.Now(), make(chan time.Duration)
			kept, _ := m.names.KeepLeases([]lcfs.Ino{root}, hold)
			m.names.Holdings(func(_, _, _, returning []lcfs.Ino) {
				if len(returning) != 1 {
					t.Error("a hello would not list the kept lease as returning")
				}
			})
			go func() {
				m.names.RecallWhenIdle(kept, func(_, _ []lcfs.Ino) {}).End()
				took <- time.Since(began)
			}()
			for ; time.Since(began) < c.busyFor; time.Sleep(time.Millisecond) {
				must(t, m.Write(bg, f, 0, make([]byte, c.bytes)))
			}
			if d := <-took; d < c.least || d > c.most {
				t.Errorf("%s: the mount keeps the lease for %v", name, d)
			}
		})
	}
}

func TestHoldTakesOneCommit(t *testing.T) { harness.RunInVirtualTime(t, testHoldTakesOneCommit) }

func testHoldTakesOneCommit(t *testing.T) {
	w := newWorld(t).withData(t)
	commits, m := w.countCommits(), w.mount(t, false)
	m.grantDisputed(root)
	for i := range 3 {
		m.Release(m.createAndWrite(t, fmt.Sprint(i)).Ino)
	}
	m.returnLeases(t, root)
	if commits.Load() != 1 {
		t.Errorf("three files take %d commits", commits.Load())
	}
}

// TestCloseAfterFreeze closes a file in a mount that no longer trusts its lease, and has yet to
// hear that other mounts have ended its session.
func TestCloseAfterFreeze(t *testing.T) { harness.RunInVirtualTime(t, testCloseAfterFreeze) }

func testCloseAfterFreeze(t *testing.T) {
	m := newWorld(t).withData(t).mount(t, false)
	m.grantDisputed(root)
	f := m.createAndWrite(t, "file")
	if f.Quiet {
		t.Error("the mount would not hear of the close")
	}
	m.conn.SetTrust(0)
	if m.names.MayCommitLater(f.Ino) {
		t.Error("the close would return at once")
	}
	m.conn.SetTrust(time.Hour)
}

func TestReadAfterRenameNeedsNoCommit(t *testing.T) {
	harness.RunInVirtualTime(t, testReadAfterRenameNeedsNoCommit)
}

func testReadAfterRenameNeedsNoCommit(t *testing.T) {
	w := newWorld(t).withData(t)
	commits, producer, m := w.countCommits(), w.mount(t, false), w.mount(t, false)
	job := producer.createAndWrite(t, "job")
	must(t, producer.FlushFile(bg, job))
	m.grantDisputed(root)
	before := commits.Load()
	must(t, m.Rename(bg, root, "job", root, "mine", 0))
	if got := m.readPart(t, m.openFile(t, job.Ino), 0, 10); string(got) != "text" || commits.Load() != before {
		t.Errorf("the mount reads %q after %d commits", got, commits.Load()-before)
	}
}

func TestSeriesAsksForAllItsLeases(t *testing.T) {
	harness.RunInVirtualTime(t, testSeriesAsksForAllItsLeases)
}

func testSeriesAsksForAllItsLeases(t *testing.T) {
	w := newWorld(t).withData(t)
	var asked atomic.Pointer[wire.Get]
	w.Answer = func(g *wire.Get, _ *wire.Rows) {
		if g.Series {
			asked.CompareAndSwap(nil, g)
		}
	}
	m := w.mount(t, false)
	from, to := m.create(t, root, "from", meta.TypeDir|0o755), m.create(t, root, "to", meta.TypeDir|0o755)
	m.grantDisputed(from, to)
	for i := range 3 {
		m.create(t, from, fmt.Sprint(i), meta.TypeFile|0o644)
		must(t, m.Rename(bg, from, fmt.Sprint(i), to, fmt.Sprint(i), 0))
	}
	m.returnLeases(t, from, to)
	m.create(t, from, "next", meta.TypeFile|0o644)
	if g := asked.Load(); g.GetSince().GetDir() != uint64(from) || !slices.Contains(g.GetInodes(), uint64(to)) {
		t.Errorf("the series asks for %v", g)
	}
}
