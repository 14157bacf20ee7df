package sim

import (
	"bytes"
	"context"
	"fmt"
	"path"
	"sync"
	"sync/atomic"
	"time"

	"lcfs/fs"
	"lcfs/pkg/lcfs"
)

// filling is a project with a quota and an inner project without one, outside the model.
type filling struct {
	*projects
	dirs [2]string
	id   lcfs.ProjectID
}

func (s *projects) newFilling(quota fs.ProjectChange) *filling {
	s.Helper()
	outer := s.newName()
	f := &filling{projects: s, dirs: [2]string{outer, path.Join(outer, "inner")}}
	var err error
	f.id, err = s.manager.volume.CreateProject(bg, lcfs.RootIno, outer, 0o755, fs.Caller{}, quota)
	must(s.T, err)
	top, _, err := s.manager.resolvePath(outer)
	must(s.T, err)
	_, err = s.manager.volume.CreateProject(bg, top, "inner", 0o755, fs.Caller{}, fs.ProjectChange{})
	must(s.T, err)
	return f
}

// fillFromAllMounts repeats a step in each mount until the step fails, which it must do at the
// quota. A master dies meanwhile if outage is set. It returns the sum of the steps' results.
func (f *filling) fillFromAllMounts(outage bool, step func(i int, t *tenant) (int, error)) int64 {
	var sum atomic.Int64
	var all sync.WaitGroup
	for i, t := range f.tenants {
		all.Go(func() {
			for {
				n, err := step(i, t)
				if sum.Add(int64(n)); err != nil {
					if lcfs.KindOf(err) != lcfs.Quota {
						f.Errorf("%s fills a project: %v", t.ip, err)
					}
					return
				}
				time.Sleep(time.Duration(t.rnd.IntN(20)) * time.Millisecond)
			}
		})
	}
	if outage {
		time.Sleep(f.randomDuration(50 * time.Millisecond))
		p := f.masters[f.rnd.IntN(len(f.masters))]
		f.addToTrace("%s loses its power", p.name)
		p.kill(false, 0)
		time.Sleep(time.Second)
		p.start()
		p.awaitServing()
	}
	all.Wait()
	return sum.Load()
}

func (f *filling) open(m *mount, name string, appends bool) *file {
	f.Helper()
	opened, err := m.open(name, true, appends)
	must(f.T, err)
	return opened.(*file)
}

func (f *file) writeSome(off int64, length int) (int, error) {
	return f.m.files.WriteSome(bg, f.open, off, bytes.Repeat([]byte{1}, length))
}

// checkAndRemove checks the use of the project, and removes the project.
func (f *filling) checkAndRemove(want lcfs.Amount) {
	f.Helper()
	for _, t := range f.tenants {
		must(f.T, t.mount.volume.Sync(bg))
	}
	list, err := f.manager.volume.Projects(bg)
	must(f.T, err)
	if got, _ := findFirst(list, func(p fs.Project) bool { return p.ID == f.id }); usedBy(got) != want {
		f.Fatalf("the full project uses %v, want %v", usedBy(got), want)
	}
	found, err := f.manager.Look(f.dirs[0])
	must(f.T, err)
	f.removeNames(f.manager, found)
}

// fillBytes has all mounts write at once, to their own files or to the end of one file. They must
// stop exactly at the quota, and go on soon after a file is removed.
func (s *projects) fillBytes() {
	s.Helper()
	quota, shared := 200_000+s.rnd.Int64N(400_000), s.rnd.IntN(3) == 0
	s.addToTrace("all mounts write %d bytes, to one file: %v", quota, shared)
	f := s.newFilling(fs.ProjectChange{Bytes: &quota})
	const ballast = 50_000
	old := f.open(s.tenants[0].mount, path.Join(f.dirs[0], "old"), false)
	_, err := old.WriteAt(make([]byte, ballast), 0)
	must(s.T, err)
	must(s.T, old.Close())
	files, ends, count := make([]*file, len(s.tenants)), make([]int64, len(s.tenants)), 0
	for i, t := range s.tenants {
		if !shared || i == 0 {
			count++
		}
		files[i] = f.open(t.mount, path.Join(f.dirs[count%2], fmt.Sprint(count)), shared)
	}
	write := func(i int, t *tenant) (int, error) {
		n, err := files[i].writeSome(ends[i], 1+t.rnd.IntN(20_000))
		ends[i] += int64(n)
		return n, err
	}
	if got := f.fillFromAllMounts(s.rnd.IntN(2) == 0, write); got != quota-ballast {
		s.Fatalf("the mounts have accepted %d bytes, with room for %d", got, quota-ballast)
	}
	must(s.T, s.tenants[0].Remove(path.Join(f.dirs[0], "old")))
	time.Sleep(journalDelay)
	if got := f.fillFromAllMounts(false, write); got != ballast {
		s.Fatalf("the mounts have accepted %d bytes, after a file of %d was removed", got, ballast)
	}
	for _, file := range files {
		must(s.T, file.Close())
	}
	f.checkAndRemove(lcfs.Amount{Bytes: quota, Files: int64(2 + count)})
}

// fillFiles has all mounts create files at once, each in its own directory.
func (s *projects) fillFiles() {
	s.Helper()
	quota := 20 + s.rnd.Int64N(100)
	s.addToTrace("all mounts create %d files", quota)
	f := s.newFilling(fs.ProjectChange{Files: &quota})
	for i, t := range s.tenants {
		must(s.T, t.Mkdir(path.Join(f.dirs[i%2], fmt.Sprint(i))))
	}
	got := f.fillFromAllMounts(s.rnd.IntN(2) == 0, func(i int, t *tenant) (int, error) {
		if err := t.Mkdir(path.Join(f.dirs[i%2], fmt.Sprint(i), fmt.Sprint(t.rnd.Uint64()))); err != nil {
			return 0, err
		}
		return 1, nil
	})
	if room := quota - int64(2+len(s.tenants)); got != room {
		s.Fatalf("the mounts have created %d files, with room for %d", got, room)
	}
	f.checkAndRemove(lcfs.Amount{Files: quota})
}

// fillBesideIsolatedMount cuts off a mount that holds room and goes on writing. Another mount must
// get all room, and the silent mount must accept no byte after that.
func (s *projects) fillBesideIsolatedMount() {
	s.Helper()
	quota := int64(100_000)
	f := s.newFilling(fs.ProjectChange{Bytes: &quota})
	silent, other := s.workers[0].mount, s.workers[1].mount
	slow := f.open(silent, path.Join(f.dirs[s.rnd.IntN(2)], "slow"), false)
	fast := f.open(other, path.Join(f.dirs[0], "fast"), false)
	slow.open.Quiet = false // a write to a quiet file may wait for its commit
	_, err := slow.writeSome(0, 1)
	must(s.T, err)
	must(s.T, slow.Sync())
	_, err = other.Look(f.dirs[0]) // recalls the leases, so that the silent mount keeps its session
	must(s.T, err)
	s.cutOff(silent.ip)
	ctx, cancel := context.WithCancel(bg)
	var writing sync.WaitGroup
	var last time.Time
	writing.Go(func() {
		for sleepUnlessDone(ctx, time.Second) && silent.files.Write(ctx, slow.open, 1, []byte{1}) == nil {
			last = time.Now()
		}
	})
	n := 0
	for some := 0; err == nil; n += some {
		some, err = fast.writeSome(int64(n), int(quota))
	}
	taken := time.Now()
	time.Sleep(3 * time.Second)
	cancel()
	writing.Wait()
	if int64(n) != quota-1 || !last.Before(taken) {
		s.Fatalf("a mount has got %d bytes of %d: %v; the silent mount has accepted a byte %v after that", n, quota-1,
			err, last.Sub(taken))
	}
	must(s.T, fast.Close())
	s.net.EndCuts()
	if err := slow.Sync(); lcfs.KindOf(err) != lcfs.Quota && !last.IsZero() {
		s.Fatalf("the silent mount's byte has no room, but fsync returns: %v", err)
	}
	_ = slow.Close() // it may report the loss again, and so may the first Sync
	_ = silent.volume.Sync(bg)
	f.checkAndRemove(lcfs.Amount{Bytes: quota, Files: 4})
}

// fillAndDie sets a quota while a mount holds spare room. The mount must stop at the quota. Then it
// dies with dirty data, and its room must end with its session.
func (s *projects) fillAndDie() {
	s.Helper()
	quota, w := int64(100_000), s.workers[0]
	f := s.newFilling(fs.ProjectChange{})
	file := f.open(w.mount, path.Join(f.dirs[s.rnd.IntN(2)], "file"), false)
	_, err := file.writeSome(0, 1)
	must(s.T, err)
	must(s.T, file.Sync())
	must(s.T, s.manager.volume.SetProject(bg, f.id, fs.ProjectChange{Bytes: &quota}))
	if n, err := file.writeSome(1, 2*int(quota)); int64(n) != quota-1 {
		s.Fatalf("after the quota was set, a mount has accepted %d bytes, with room for %d: %v", n, quota-1, err)
	}
	s.remount(w)
	s.checkNoReservations()
	content, err := s.manager.Look(f.dirs[0])
	must(s.T, err)
	want := lcfs.Amount{Files: 3}
	for _, p := range content {
		want.Bytes += countNonZero(p)
	}
	f.checkAndRemove(want)
}
