package sim

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"lcfs/fs"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// projects is a simulation in which mounts work near the quotas of nested projects. It keeps a
// model of all files, and judges each call by it.
type projects struct {
	*simulation
	manager *mount // changes and lists the projects; no fault aims at it
	tenants []*tenant

	// model guards the fields below, and all projects, folders and documents. A goroutine holds it
	// except while it waits.
	model     sync.Mutex
	all       []*project // also the deleted ones
	folders   []*folder
	documents []*document
	doubts    []*doubt
	// between these times, faults may delay changes
	shaken, steady time.Time
	moving         bool      // a call moves a project
	moved          time.Time // when the last such call returned
	named          int
	seen           map[string]int // outcomes of calls
}

// project is the model of a project. nil is the volume.
type project struct {
	id    lcfs.ProjectID
	top   lcfs.Ino
	at    name // of the top
	outer *project
	quota lcfs.Amount // unlimited: no limit
	// deleting and deleted: the call that deletes the project has begun, and has returned
	deleting, deleted bool
	changing          bool      // a call changes the quota
	changed           time.Time // when the last such call returned
	ceiling           lcfs.Amount
}

var unlimited = lcfs.Amount{Bytes: math.MaxInt64, Files: math.MaxInt64}

type folder struct {
	ino   lcfs.Ino
	in    *project
	owner *tenant // nil: all mounts use it
}

// document is a regular file. Only its owner changes it.
type document struct {
	ino     lcfs.Ino
	in      *project
	owner   *tenant
	names   []name
	content []byte   // 0 in holes, and nowhere else
	open    *fs.File // nil: closed

	// replaced is the time of a rename after which the mount holds the file for replacedDelay. The
	// mount holds an open file only if the rename has crossed a border.
	replaced time.Time
}

// doubt is use that the masters or a mount may count, although the model does not: the growth of a
// call that is under way, or the shrinking that a call has just made.
type doubt struct {
	lcfs.Amount
	in    *project
	by    *mount
	of    *tenant       // nil: the manager
	ended time.Time     // zero: the call is under way
	lasts time.Duration // after the call, for other tenants
	held  bool          // it lasts also for the own tenant
}

const (
	// journalDelay is more than a mount needs to tell the masters of a change, if nothing fails.
	journalDelay = 300 * time.Millisecond
	// replacedDelay is the same for a file that a rename has replaced.
	replacedDelay = 2*time.Second + journalDelay
	// recovery is more than mounts need to catch up after a fault.
	recovery = 12 * time.Second
	// roomPatience is how long a call waits for the room of a mount that does not answer.
	roomPatience = 15 * time.Second
)

func countNonZero(content []byte) (n int64) {
	for _, b := range content {
		if b != 0 {
			n++
		}
	}
	return n
}

func (p *project) isWithin(outer *project) bool {
	for p != nil && p != outer {
		p = p.outer
	}
	return p == outer
}

// possibleBorders returns the projects that may be the innermost border around p.
func (p *project) possibleBorders() (list []*project) {
	for ; p != nil && p.deleting; p = p.outer {
		if !p.deleted {
			list = append(list, p)
		}
	}
	return append(list, p)
}

// usageOf returns the use of a project in the model.
func (s *projects) usageOf(p *project) (sum lcfs.Amount) {
	for _, f := range s.folders {
		if f.in.isWithin(p) {
			sum.Files++
		}
	}
	for _, d := range s.documents {
		if d.in.isWithin(p) {
			sum = sum.Add(lcfs.Amount{Bytes: countNonZero(d.content), Files: 1})
		}
	}
	return sum
}

// peakUsage returns the greatest use that a call of a tenant may have met since it began.
func (s *projects) peakUsage(p *project, t *tenant, began time.Time) lcfs.Amount {
	sum, shaken := s.usageOf(p), began.Before(s.steady)
	if shaken && s.shaken.Before(began) {
		began = s.shaken
	}
	for _, d := range s.doubts {
		known := d.ended.Add(d.lasts).Before(began) || d.of == t && !d.held && !shaken
		over := !d.ended.IsZero() && d.by.canFlush() && known
		if !over && d.in.isWithin(p) {
			sum = sum.Add(d.Amount)
		}
	}
	return sum
}

// checkQuotaRefusal fails the test unless a quota around p may lack room for need. The quotas
// around from count need already.
func (s *projects) checkQuotaRefusal(what string, p, from *project, need lcfs.Amount, t *tenant, began time.Time) {
	if time.Since(began) >= roomPatience && began.Before(s.steady) || s.moving || !s.moved.Before(began) {
		return
	}
	var around string
	for ; !from.isWithin(p); p = p.outer {
		most := s.peakUsage(p, t, began)
		if p.changing || !p.changed.Before(began) || !p.quota.Sub(most).Max(lcfs.Amount{}).Covers(need) {
			s.seen[what+" at the quota"]++
			return
		}
		around += fmt.Sprintf("; %s uses at most %v of %v", p.id, most, p.quota)
	}
	s.addToTrace("this %s had room", what)
	s.Errorf("%s finds no room for %v after %v%s", what, need, time.Since(began), around)
}

// runUnlocked runs f without the model's lock.
func (s *projects) runUnlocked(f func()) {
	s.model.Unlock()
	defer s.model.Lock()
	f()
}

func (s *projects) newName() string {
	s.named++
	return fmt.Sprint("n", s.named)
}

// pickRandom returns a random element that fits.
func pickRandom[T any](rnd *rand.Rand, list []T, fits func(T) bool) (t T, ok bool) {
	list = slices.DeleteFunc(slices.Clone(list), func(t T) bool { return !fits(t) })
	if len(list) == 0 {
		return t, false
	}
	return list[rnd.IntN(len(list))], true
}

func newProjects(c *cluster, seed uint64, mounts int) *projects {
	c.remains = c.TempDir()
	s := &projects{simulation: newSimulation(c, seed, 0), seen: map[string]int{}}
	s.model.Lock()
	defer s.model.Unlock()
	var err error
	s.manager, err = c.mountAt("10.0.3.50")
	must(c.T, err)
	for i := range mounts {
		w := &worker{ip: fmt.Sprintf("10.0.3.%d", i+1)}
		w.mount, err = c.mountAt(w.ip)
		must(c.T, err)
		s.workers = append(s.workers, w)
	}
	for i, w := range slices.Concat(s.workers[:1], s.workers) { // two tenants share the first mount
		s.tenants = append(s.tenants, &tenant{w, s, rand.New(rand.NewPCG(seed, uint64(100+i)))})
	}
	s.eventually("ready for projects", func() error { // all masters have to answer
		if err := s.manager.volume.DeleteProject(bg, 1); lcfs.KindOf(err) != lcfs.NotFound {
			return fmt.Errorf("no such project is there, but: %w", err)
		}
		return nil
	})
	s.folders = []*folder{{ino: lcfs.RootIno}}
	for range 3 {
		s.createProject()
	}
	return s
}

// randomQuota returns a quota near a use, mostly above it, or none. The change also has other
// rules.
func (s *projects) randomQuota(used lcfs.Amount) (quota lcfs.Amount, change fs.ProjectChange) {
	var bytes, files int64
	if quota = unlimited; s.rnd.IntN(5) > 0 {
		bytes = max(1, used.Bytes+s.rnd.Int64N(2*longestFile)-longestFile/4)
		quota.Bytes = bytes
	}
	if s.rnd.IntN(2) > 0 {
		files = max(1, used.Files+s.rnd.Int64N(12)-1)
		quota.Files = files
	}
	replicas, snapshots := s.rnd.IntN(len(s.servers)+1), s.rnd.IntN(3) > 0
	return quota, fs.ProjectChange{Bytes: &bytes, Files: &files, Replicas: &replicas, Snapshots: &snapshots}
}

// randomFolder returns a directory that a tenant may use, seldom the root.
func (s *projects) randomFolder(rnd *rand.Rand, t *tenant) *folder {
	f, ok := pickRandom(rnd, s.folders, func(f *folder) bool { return (f.owner == nil || f.owner == t) && f.in != nil })
	if !ok || rnd.IntN(10) == 0 {
		return s.folders[0]
	}
	return f
}

// createProject creates a project, mostly inside another one.
func (s *projects) createProject() {
	dir := s.randomFolder(s.rnd, nil)
	quota, change := s.randomQuota(lcfs.Amount{Files: 5})
	p, began := &project{at: name{dir.ino, s.newName()}, outer: dir.in, quota: quota, ceiling: quota}, time.Now()
	name := p.at.name
	growth := &doubt{Amount: lcfs.Amount{Files: 1}, in: dir.in, by: s.manager}
	s.doubts = append(s.doubts, growth)
	var err error
	s.runUnlocked(func() {
		if p.id, err = s.manager.volume.CreateProject(bg, dir.ino, name, 0o755, fs.Caller{}, change); err == nil {
			var a fs.Attr
			a, err = s.manager.files.Lookup(bg, dir.ino, name)
			p.top = a.Ino
		}
	})
	growth.ended = time.Now()
	s.addToTrace("project %s is created in directory %d with %v: %v", p.id, dir.ino, quota, err)
	switch lcfs.KindOf(err) {
	case 0:
		growth.Files = 0
		s.all, s.folders = append(s.all, p), append(s.folders, &folder{ino: p.top, in: p})
	case lcfs.Quota:
		s.checkQuotaRefusal("project create", dir.in, nil, oneFile, nil, began)
	case lcfs.Limit: // too deep
	default:
		s.Errorf("create a project: %v", err)
	}
}

// changeProject sets the quota of a project, or deletes the project. From the return of the call
// on, only changes that were accepted before may take the use past the new quota.
func (s *projects) changeProject(p *project, deletes bool) {
	quota, change := s.randomQuota(s.usageOf(p))
	began := time.Now()
	p.changing, p.deleting, p.ceiling = true, deletes, unlimited
	var err error
	s.runUnlocked(func() {
		if deletes {
			quota, err = unlimited, s.manager.volume.DeleteProject(bg, p.id)
		} else {
			err = s.manager.volume.SetProject(bg, p.id, change)
		}
	})
	if err != nil {
		s.Errorf("change project %s: %v", p.id, err)
	}
	s.addToTrace("project %s has the quota %v; deleted: %v", p.id, quota, deletes)
	p.quota, p.deleted, p.changing, p.changed = quota, deletes, false, time.Now()
	if time.Since(began) < 2*time.Second { // otherwise the leader has not waited for all mounts
		p.ceiling = quota.Max(s.peakUsage(p, nil, began))
	}
}

// moveProject renames the top of a project into any directory outside it.
func (s *projects) moveProject(p *project) {
	dir, err := s.randomFolder(s.rnd, nil), error(nil)
	if dir.in.isWithin(p) {
		dir = s.folders[0]
	}
	to := name{dir.ino, s.newName()}
	s.moving = true
	s.runUnlocked(func() { err = s.manager.files.Rename(bg, p.at.dir, p.at.name, to.dir, to.name, 0) })
	s.moving, s.moved = false, time.Now()
	s.addToTrace("project %s moves to directory %d: %v", p.id, dir.ino, err)
	switch lcfs.KindOf(err) {
	case 0:
		p.at, p.outer = to, dir.in
		s.seen["project move"]++
	case lcfs.Quota, lcfs.TooManyLinks:
	default:
		s.Errorf("move project %s: %v", p.id, err)
	}
}

// runManager changes projects and takes snapshots until ctx ends.
func (s *projects) runManager(ctx context.Context) {
	for sleepUnlessDone(ctx, s.randomDuration(2*time.Second)) {
		s.model.Lock()
		p, ok := pickRandom(s.rnd, s.all, func(p *project) bool { return !p.deleted })
		switch n := s.rnd.IntN(12); {
		case n < 1 || !ok:
			s.createProject()
		case n < 7:
			s.changeProject(p, n == 1)
		case n < 9:
			s.moveProject(p)
		default:
			name := s.newName()
			s.runUnlocked(func() {
				s.addToTrace("snapshot %s: %v", name, s.callAdmin(func(ctx context.Context, c wire.AdminClient) error {
					_, err := c.TakeSnapshot(ctx, &wire.TakeSnapshotRequest{Name: name})
					return err
				}))
			})
		}
		if ok && !p.deleted {
			s.runUnlocked(func() { s.changeCompression(ctx, s.manager, p.top) })
		}
		s.model.Unlock()
	}
}

// watchQuotas checks until ctx ends that the use of no project passes its quota.
func (s *projects) watchQuotas(ctx context.Context) {
	for sleepUnlessDone(ctx, 100*time.Millisecond) {
		began := time.Now()
		list, err := s.manager.volume.Projects(ctx)
		if err != nil {
			continue
		}
		s.model.Lock()
		for _, got := range list {
			p, ok := findFirst(s.all, func(p *project) bool { return p.id == got.ID })
			if ok && p.changed.Before(began) && !p.ceiling.Covers(usedBy(got)) {
				s.Errorf("project %s uses %v, with a quota of %v; at most %v was accepted", p.id, usedBy(got), p.quota,
					p.ceiling)
				p.ceiling = unlimited
			}
		}
		s.model.Unlock()
	}
}

// findFirst returns the first element that fits.
func findFirst[T any](list []T, fits func(T) bool) (t T, ok bool) {
	if i := slices.IndexFunc(list, fits); i >= 0 {
		return list[i], true
	}
	return t, false
}

func usedBy(p fs.Project) lcfs.Amount { return lcfs.Amount{Bytes: p.Bytes.Used, Files: p.Files.Used} }

// runFault runs a fault, and notes the time in which it may delay changes.
func (s *projects) runFault(fault func()) {
	s.model.Lock()
	if time.Now().After(s.steady) {
		s.shaken = time.Now()
	}
	s.steady = time.Now().Add(patience)
	s.model.Unlock()
	fault()
	s.model.Lock()
	defer s.model.Unlock()
	s.steady = time.Now().Add(recovery)
}

// injectFaults breaks one thing after another until ctx ends. Mounts lose changes only if rough is
// set.
func (s *projects) injectFaults(ctx context.Context, rough bool) {
	for sleepUnlessDone(ctx, s.randomDuration(4*time.Second)) {
		master, m := s.masters[s.rnd.IntN(len(s.masters))], s.tenants[s.rnd.IntN(len(s.tenants))].mount
		s.runFault(func() {
			switch n := s.rnd.IntN(10); {
			case n < 3:
				s.crashAndRestart(ctx, master)
			case n < 4:
				s.crashAndRestart(ctx, s.servers[0])
			case n < 6 || !rough || !m.canFlush():
				s.isolateFor(ctx, m.ip, time.Second)
			case n < 8:
				m.doubted.Store(true)
				s.cutOff(m.ip)
				sleepUnlessDone(ctx, 8*time.Second+s.randomDuration(5*time.Second))
				m.stranded.Store(true)
				s.addToTrace("%s is back", m.ip)
				s.net.EndCuts()
			default:
				s.addToTrace("mount %s dies", m.ip)
				m.kill(n == 8)
			}
		})
	}
}

// runRound lets one mount or all mounts work, and then counts.
func (s *projects) runRound(steps int, faults bool) {
	s.Helper()
	ctx, cancel := context.WithCancel(bg)
	var working, others sync.WaitGroup
	busy, rough := s.tenants[:2+s.rnd.IntN(2)*(len(s.tenants)-2)], s.rnd.IntN(3) > 0
	s.addToTrace("%d tenants work", len(busy))
	s.distributeFiles(busy)
	for _, t := range busy {
		working.Go(func() { t.runSteps(steps) })
	}
	others.Go(func() { s.runManager(ctx) })
	others.Go(func() { s.watchQuotas(ctx) })
	if faults {
		others.Go(func() { s.injectFaults(ctx, rough) })
	}
	working.Wait()
	cancel()
	others.Wait()
	if s.Failed() {
		s.FailNow()
	}
	s.settleAfterFaults()
}
