package sim

import (
	"fmt"
	"testing"
	"time"

	"lcfs/fs"
	"lcfs/pkg/meta"
	"lcfs/test/harness"
)

// farPair is a near and a far mount beside a tree that neither has used. The tree has eight
// branches with one leaf each. In virtual time, a call takes time only if it needs a request; so
// the tests see which rows and leases a mount has.
type farPair struct {
	*simulation
	near, far *mount
	top       *treeDir
	created   int
}

func withFarPair(t *testing.T, test func(*farPair)) {
	disk := newDisk(t)
	harness.RunInVirtualTime(t, func(t *testing.T) {
		s := newSimulation(newCluster(t, disk, 1, 1, 1, 1), 1, 0)
		p := &farPair{simulation: s, near: s.mountBehindLine(0, 0), far: s.mountBehindLine(1, farRoundTrip)}
		maker := s.mountBehindLine(2, 0)
		p.top = s.makeTree(maker, "top", 8, 1)
		must(t, maker.volume.Close(bg))
		test(p)
		must(t, p.near.volume.Close(bg))
		must(t, p.far.volume.Close(bg))
		s.stop()
	})
}

func (p *farPair) branch(i int) *treeDir { return p.top.subdirs[i] }
func (p *farPair) leaf(i int) *treeDir   { return p.branch(i).subdirs[0] }

func (p *farPair) listDir(m *mount, d *treeDir) (waited bool) {
	began := time.Now()
	_, _, err := m.files.List(bg, d.ino)
	must(p.T, err)
	return time.Since(began) > 0
}

func (p *farPair) changeDir(m *mount, d *treeDir) (waited bool) {
	began := time.Now()
	p.created++
	_, err := m.files.Create(bg, d.ino, fmt.Sprint("new", p.created), meta.TypeFile|0o644, 0, fs.Caller{})
	must(p.T, err)
	return time.Since(began) > 0
}

// beginWalk has the far mount prefetch the tree.
func (p *farPair) beginWalk() {
	p.listDir(p.far, p.top)
	p.listDir(p.far, p.branch(0))
	time.Sleep(time.Second)
	if p.listDir(p.far, p.leaf(1)) {
		p.Fatal("the far mount prefetches nothing")
	}
}

// beginRewrite has the far mount take write leases ahead.
func (p *farPair) beginRewrite() {
	p.beginWalk()
	for i := range 3 {
		p.changeDir(p.far, p.branch(i))
	}
	time.Sleep(2 * time.Second)
	if p.changeDir(p.far, p.branch(3)) {
		p.Fatal("the far mount takes no write lease ahead")
	}
}

func TestPrefetchLeavesWritersAlone(t *testing.T) {
	withFarPair(t, func(p *farPair) {
		p.changeDir(p.near, p.leaf(5))
		p.beginRewrite()
		if p.changeDir(p.near, p.leaf(5)) {
			p.Error("the writer has lost its lease")
		}
		if list, _, err := p.far.files.List(bg, p.leaf(5).ino); len(list) != len(treeTrips)+2 {
			p.Errorf("a program finds %v, %v", list, err)
		}
	})
}

// TestPrefetchEndsNoSession has a mount fall asleep with a pending change, and with a read lease
// that the far mount's prefetch recalls.
func TestPrefetchEndsNoSession(t *testing.T) {
	for _, asleep := range []time.Duration{0, 20 * time.Second} {
		withFarPair(t, func(p *farPair) {
			p.listDir(p.near, p.leaf(6))
			p.changeDir(p.near, p.leaf(5))
			p.cutOff(p.near.ip)
			p.changeDir(p.near, p.leaf(5))
			time.Sleep(asleep)
			began := time.Now()
			p.beginRewrite()
			if took := time.Since(began); took > 8*time.Second {
				p.Errorf("the walk takes %v", took)
			}
			for range 30 { // the leader ends sessions only while other mounts work
				p.changeDir(p.far, p.branch(0))
				time.Sleep(time.Second)
			}
			p.net.EndCuts()
			must(p.T, p.near.volume.Sync(bg))
			_, err := p.far.files.Lookup(bg, p.leaf(5).ino, "new2")
			must(p.T, err)
		})
	}
}

func TestPrefetchedRowsEndWithTheirLease(t *testing.T) {
	withFarPair(t, func(p *farPair) {
		p.beginWalk()
		file, size := p.leaf(5).of[0].file, int64(7)
		_, err := p.near.files.SetAttr(bg, file, fs.Change{Size: &size})
		must(p.T, err)
		for p.listDir(p.far, p.leaf(5)) { // until the far mount has a new lease
			time.Sleep(time.Second)
		}
		if a, err := p.far.files.GetAttr(bg, file); a.Size != size {
			p.Errorf("after another mount's change, the size is %d, %v", a.Size, err)
		}
	})
}

func TestPrefetchedLeasesGoBack(t *testing.T) {
	withFarPair(t, func(p *farPair) {
		p.beginWalk()
		time.Sleep(20 * time.Second)
		if p.listDir(p.far, p.leaf(1)) {
			p.Error("a lease that a program has used is gone")
		}
		if !p.listDir(p.far, p.leaf(5)) {
			p.Error("an unused lease stays")
		}
	})
}

func TestPrefetchedWriteLeasesGoBack(t *testing.T) {
	withFarPair(t, func(p *farPair) {
		p.listDir(p.near, p.branch(3))
		p.beginRewrite()
		p.listDir(p.far, p.branch(5))
		time.Sleep(20 * time.Second)
		if p.changeDir(p.far, p.branch(3)) {
			p.Error("a write lease that a program has used is gone")
		}
		if !p.changeDir(p.far, p.branch(5)) {
			p.Error("a write lease stays under which programs have only read")
		}
	})
}

// TestPrefetchSparesOpenFiles opens a file under a read lease, so the leader learns of it only when
// that lease comes back.
func TestPrefetchSparesOpenFiles(t *testing.T) {
	withFarPair(t, func(p *farPair) {
		p.listDir(p.near, p.branch(5))
		f, err := p.near.files.Open(bg, p.branch(5).of[0].file, false)
		must(p.T, err)
		defer p.near.files.Release(f.Ino)
		p.beginRewrite()
		if !p.changeDir(p.far, p.branch(5)) {
			p.Error("the far mount has a write lease on another mount's open file")
		}
	})
}

// TestRenameSparesAncestors moves a directory, which only reads the ancestors of its new parent.
func TestRenameSparesAncestors(t *testing.T) {
	withFarPair(t, func(p *farPair) {
		p.listDir(p.near, p.top)
		p.beginWalk()
		p.listDir(p.far, p.branch(1))
		p.changeDir(p.far, p.leaf(1))
		_, err := p.far.files.Create(bg, p.branch(1).ino, "moved", meta.TypeDir|0o755, 0, fs.Caller{})
		must(p.T, err)
		must(p.T, p.far.files.Rename(bg, p.branch(1).ino, "moved", p.leaf(1).ino, "moved", 0))
		if p.listDir(p.near, p.top) {
			p.Error("a reader has lost its lease on an ancestor")
		}
	})
}
