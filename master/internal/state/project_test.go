package state

import (
	"fmt"
	"maps"
	"math"
	"reflect"
	"slices"
	"testing"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/test/harness"
)

// tenants drives a machine with the commands of several sessions in projects. It predicts each
// verdict from a census, and takes the next census after each command.
type tenants struct {
	*workload
	now      *census
	sessions []*tenant
	begun    byte // sessions so far
	chunk    lcfs.ChunkID
	created  lcfs.ProjectID // the last number
	seen     map[string]int // commands by name and verdict
}

type tenant struct {
	sid  lcfs.SessionID
	seq  uint64
	next lcfs.Ino
}

// plantedNumber is in inodes from before the first project. No project gets it.
const plantedNumber = 1 << 40

// keeper is the inode that keeps the only chunk alive.
const keeper = RangeUnit

func newTenants(t *testing.T, seed uint64, seen map[string]int) *tenants {
	w := &tenants{workload: newWorkload(t, seed), begun: 'A', seen: seen}
	w.m.tx.step = 7
	w.chunk = w.mustApply(w.sessionCommand(&OpenChunk{Servers: fourServers[:1]})).Chunk
	w.now = takeCensus(w.m)
	w.sessions = []*tenant{{sid: sidOf("A"), seq: w.seq, next: keeper}, w.beginSession(), w.beginSession()}
	c := &meta.Commit{Chunks: []meta.ChunkCommit{{Chunk: w.chunk, Length: 1000, RedoOff: 64, Redo: make([]byte, 936)}}}
	if _, exists := w.now.inodes[lcfs.RootIno]; !exists { // the workload makes some versions wrong
		c.Inodes = append(c.Inodes, rootAt(1))
	}
	w.putExtent(c, w.addInode(c, w.sessions[0], 0, meta.TypeFile, 0), 0, 1)
	w.send("first", w.sessions[0], 0, &Commit{Rows: c.Append(nil)})
	c = &meta.Commit{}
	w.addName(c, lcfs.RootIno, w.addInode(c, w.sessions[0], lcfs.RootIno, meta.TypeDir, plantedNumber))
	w.send("first", w.sessions[0], 0, &Commit{Rows: c.Append(nil)})
	for w.mustApply(&Sweep{}).More {
	}
	return w
}

func (w *tenants) beginSession() *tenant {
	w.begun++
	s := &tenant{sid: lcfs.SessionID{w.begun}}
	w.applyLeaderCommand(&BeginSession{Session{SID: s.sid}})
	s.next = w.send("range", s, 0, &NewRange{1}).First
	return s
}

// applyLeaderCommand applies a command of the leader.
func (w *tenants) applyLeaderCommand(cmd Command) *Result {
	r := w.mustApply(cmd)
	w.recount(cmd)
	return r
}

func (w *tenants) recount(cmd any) (before *census) {
	before, w.now = w.now, takeCensus(w.m)
	w.now.check(w.t)
	if w.now.checkStep(w.t, before, crossingInodes(cmd)); w.t.Failed() {
		w.t.Fatalf("after entry %d: %T", len(w.log), cmd)
	}
	return before
}

// anyKind stands for a verdict that the test does not predict.
const anyKind = lcfs.Kind(math.MaxUint8)

// send applies a command of a session, twice.
func (w *tenants) send(what string, s *tenant, want lcfs.Kind, body Command) *Result {
	s.seq++
	cmd := &SessionCommand{SID: s.sid, Seq: s.seq, Acked: s.seq - 1, Body: body}
	r, again := w.apply(cmd), w.apply(cmd)
	if want != anyKind && r.Kind != want || describeResult(r) != describeResult(again) {
		w.t.Fatalf("entry %d, %s: %s, then %s; want kind %d", len(w.log), what, describeResult(r), describeResult(again), want)
	}
	w.seen[fmt.Sprint(what, " ", uint8(r.Kind))]++
	before := w.recount(body)
	if r.Kind != 0 && !reflect.DeepEqual(before, w.now) {
		w.t.Fatalf("entry %d, %s: %s, but rows have changed", len(w.log), what, describeResult(r))
	}
	for _, old := range before.reservations {
		if old.Session != s.sid && w.now.rulingProject(old.Project) != 0 &&
			w.now.reservedBy(old.Project, old.Session) != old.Held {
			w.t.Fatalf("entry %d, %s of another session has changed %s", len(w.log), what, describeReservation(old))
		}
	}
	return r
}

func oneOf[T any](w *tenants, list []T) (t T) {
	if len(list) > 0 {
		t = list[w.rnd.IntN(len(list))]
	}
	return t
}

// pickInode returns a random inode that fits, or 0. It prefers inodes in projects.
func (w *tenants) pickInode(fits func(n *meta.Inode) bool) lcfs.Ino {
	var list []lcfs.Ino
	for _, ino := range slices.Sorted(maps.Keys(w.now.inodes)) {
		if n := w.now.inodes[ino]; ino != keeper && fits(&n) {
			list = append(list, slices.Repeat([]lcfs.Ino{ino}, 1+3*len(w.now.projectChain(n.Project())))...)
		}
	}
	return oneOf(w, list)
}

func (w *tenants) pickDir() lcfs.Ino {
	return w.pickInode(func(n *meta.Inode) bool { return n.IsDir() && n.Nlink > 0 })
}

func (w *tenants) pickFile() lcfs.Ino { return w.pickInode((*meta.Inode).IsFile) }

// pickProject returns a random number, which mostly has a row.
func (w *tenants) pickProject() lcfs.ProjectID {
	if len(w.now.projects) == 0 || w.rnd.IntN(10) == 0 {
		return oneOf(w, []lcfs.ProjectID{0, plantedNumber, w.created})
	}
	return oneOf(w, slices.Sorted(maps.Keys(w.now.projects)))
}

// projectSentByMount returns the number that an honest, an old or a hostile mount sends for a new
// inode.
func (w *tenants) projectSentByMount(honest lcfs.ProjectID) lcfs.ProjectID {
	return oneOf(w, []lcfs.ProjectID{honest, honest, 0, w.pickProject()})
}

func (w *tenants) randomAmount(bytes, files int64) lcfs.Amount {
	return lcfs.Amount{Bytes: w.rnd.Int64N(bytes) * w.rnd.Int64N(2), Files: w.rnd.Int64N(files) * w.rnd.Int64N(2)}
}

// recordInCommit returns the record of an inode in a commit, and adds it if it is missing. A mount
// may send any number with an old inode.
func (w *tenants) recordInCommit(c *meta.Commit, ino lcfs.Ino) *meta.Inode {
	at := slices.IndexFunc(c.Inodes, func(n meta.Inode) bool { return n.Ino == ino })
	if at < 0 {
		n := w.now.inodes[ino]
		n.V, n.Quota = n.V+1, lcfs.Ino(w.projectSentByMount(n.Project()))
		at, c.Inodes = len(c.Inodes), append(c.Inodes, n)
	}
	return &c.Inodes[at]
}

// addInode adds a new inode to a commit.
func (w *tenants) addInode(c *meta.Commit, s *tenant, parent lcfs.Ino, kind uint32, id lcfs.ProjectID) lcfs.Ino {
	n := inodeOf(s.next, kind)
	n.V, n.Parent, n.ParentFID, n.Quota = 1, parent, fidOf(parent), lcfs.Ino(id)
	s.next++
	c.Inodes = slices.Insert(c.Inodes, w.rnd.IntN(len(c.Inodes)+1), n)
	return n.Ino
}

func (w *tenants) addName(c *meta.Commit, dir, ino lcfs.Ino) {
	w.recordInCommit(c, dir)
	n := w.recordInCommit(c, ino)
	if n.IsDir() {
		n.Parent, n.ParentFID = dir, fidOf(dir)
	}
	c.Dentries = append(c.Dentries, dentryOf(dir, fmt.Sprint(len(w.log), ".", len(c.Dentries)), ino, n.Mode))
}

func (w *tenants) removeName(c *meta.Commit, d meta.Dentry) {
	w.recordInCommit(c, d.Parent)
	w.recordInCommit(c, d.Ino)
	c.Removed = append(c.Removed, d)
}

// putExtent adds an extent, cuts those that it overlaps, and returns the growth.
func (w *tenants) putExtent(c *meta.Commit, ino lcfs.Ino, off int64, length uint32) (grown int64) {
	w.recordInCommit(c, ino)
	e := w.maybeCompress(meta.Extent{Off: off, Len: length, Chunk: w.chunk, Block: 64, Sealed: length})
	for _, old := range w.now.extents[ino] {
		if old.Range().Intersect(e.Range()).Len > 0 {
			c.Cut = append(c.Cut, meta.ExtentKey{Ino: ino, Off: old.Off})
			grown -= int64(old.Len)
		}
	}
	c.Extents = append(c.Extents, meta.FileExtent{Ino: ino, Extent: e})
	return grown + int64(length)
}

// allowedGrowth returns the growth that the quotas around a number allow. If sid is not nil, its
// reservation counts as free; otherwise all reservations do.
func (w *tenants) allowedGrowth(id lcfs.ProjectID, sid *lcfs.SessionID) lcfs.Amount {
	room := lcfs.Amount{Bytes: math.MaxInt64, Files: math.MaxInt64}
	for _, p := range w.now.projectChain(id) {
		left := p.Quota.Sub(p.Used)
		if sid != nil {
			left = left.Sub(p.Reserved).Add(w.now.reservedBy(id, *sid))
		}
		if p.Quota.Bytes > 0 {
			room.Bytes = min(room.Bytes, left.Bytes)
		}
		if p.Quota.Files > 0 {
			room.Files = min(room.Files, left.Files)
		}
	}
	return room.Max(lcfs.Amount{})
}

// sendGrowth sends a commit that changes the use of one number. Reserved room must always fit.
func (w *tenants) sendGrowth(what string, s *tenant, c *meta.Commit, id lcfs.ProjectID, by lcfs.Amount) bool {
	held, want := w.now.reservedBy(id, s.sid), lcfs.Quota
	left := held
	if w.allowedGrowth(id, &s.sid).Max(held).Covers(by) {
		want, left = 0, held.Sub(by.Max(lcfs.Amount{})).Max(lcfs.Amount{})
	}
	w.send(what, s, want, &Commit{Rows: c.Append(nil)})
	if got := w.now.reservedBy(id, s.sid); got != left {
		w.t.Fatalf("entry %d, %s of %v: the reservation went from %v to %v", len(w.log), what, by, held, got)
	}
	return want == 0
}

// create makes a file or a directory; a file may lack a name. Its number must lie inside the
// directory's border.
func (w *tenants) create(s *tenant) {
	c, dir := &meta.Commit{}, w.pickDir()
	kind, id := oneOf(w, []uint32{meta.TypeFile, meta.TypeFile, meta.TypeDir}), w.now.projectOf(dir)
	sent := w.projectSentByMount(id)
	p, known := w.now.projects[sent]
	if known && p.Top == 0 && kind == meta.TypeDir {
		return // see claim
	}
	if (sent == 0 || p.Top != 0) && w.now.rulingProject(sent) == w.now.rulingProject(id) {
		id = sent
	}
	ino, by := w.addInode(c, s, dir, kind, sent), lcfs.Amount{Files: 1}
	if kind == meta.TypeDir || w.rnd.IntN(5) > 0 {
		w.addName(c, dir, ino)
	}
	if kind == meta.TypeFile && w.rnd.IntN(2) == 0 {
		by.Bytes = w.putExtent(c, ino, 0, w.randomLength(200))
	}
	if w.sendGrowth("create", s, c, id, by) && w.now.rulingProject(w.now.projectOf(ino)) != w.now.rulingProject(id) {
		w.t.Fatalf("inode %d got number %d in a directory of %d", ino, w.now.projectOf(ino), id)
	}
}

// write overwrites, extends or cuts a file. All extents share their bytes, as those of clones do.
func (w *tenants) write(s *tenant) {
	c, ino := &meta.Commit{}, w.pickFile()
	if ino == 0 {
		return
	}
	off, length := w.rnd.Int64N(600), w.randomLength(200)
	if old := oneOf(w, w.now.extents[ino]); old.Len > 0 && w.rnd.IntN(4) == 0 {
		off, length = old.Off, old.Len
	}
	by := lcfs.Amount{Bytes: w.putExtent(c, ino, off, length)}
	if w.rnd.IntN(6) == 0 {
		c.Extents, by.Bytes = nil, by.Bytes-int64(length)
	}
	w.sendGrowth("write", s, c, w.now.projectOf(ino), by)
}

// move renames or links, perhaps across a border.
func (w *tenants) move(s *tenant) {
	c, d, to := &meta.Commit{}, oneOf(w, w.now.names), w.pickDir()
	if w.rnd.IntN(2) == 0 {
		d = meta.Dentry{Ino: w.pickFile()}
	} else if top := w.now.projects[w.pickProject()].Top; top != 0 && w.rnd.IntN(3) == 0 {
		d = oneOf(w, slices.DeleteFunc(slices.Clone(w.now.names), func(d meta.Dentry) bool { return d.Ino != top }))
	}
	for up := to; up != 0; up = w.now.inodes[up].Parent {
		if up == d.Ino || d.Ino == 0 {
			return
		}
	}
	if d.Parent != 0 {
		w.removeName(c, d)
	}
	w.addName(c, to, d.Ino)
	what, want := "move", lcfs.Kind(0)
	if w.now.crossesBorder(to, d.Ino) {
		want = lcfs.CrossDomain
	}
	if w.rnd.IntN(4) > 0 {
		if w.markCrossing(c, d.Ino); want != 0 && d.Parent != 0 {
			what, want = "cross", w.now.moveVerdict(d.Ino, to)
		}
		if what == "cross" && w.now.inodes[d.Ino].Mode&meta.TypeMask == meta.TypeDir {
			what = "cross with a directory"
		}
	}
	w.send(what, s, want, &Commit{Rows: c.Append(nil)})
}

// remove removes a name and all names below it.
func (w *tenants) remove(s *tenant) {
	c := &meta.Commit{}
	var below func(d meta.Dentry)
	below = func(d meta.Dentry) {
		w.removeName(c, d)
		for _, e := range w.now.names {
			if e.Parent == d.Ino {
				below(e)
			}
		}
	}
	if len(w.now.names) > 15 {
		below(oneOf(w, w.now.names))
		w.send("remove", s, 0, &Commit{Rows: c.Append(nil)})
	}
}

// sendRandomBatch sends many changes with any numbers and parents in one commit. Only the
// invariants judge the result.
func (w *tenants) sendRandomBatch(s *tenant) {
	c, dirs := &meta.Commit{}, []lcfs.Ino{w.pickDir(), w.pickDir()}
	for range 1 + w.rnd.IntN(5) {
		kind, dir := oneOf(w, []uint32{meta.TypeFile, meta.TypeDir}), oneOf(w, dirs)
		ino := w.addInode(c, s, oneOf(w, []lcfs.Ino{dir, dir, s.next, s.next + 1, w.pickFile(), 1 << 41}),
			kind, w.pickProject())
		for names := w.rnd.IntN(3); names > 0; names-- {
			if w.addName(c, dir, ino); kind == meta.TypeDir {
				dirs = append(dirs, ino)
				break
			}
			dir = oneOf(w, dirs)
		}
	}
	for _, ino := range slices.Compact([]lcfs.Ino{w.pickFile(), w.pickFile()}) {
		if ino != 0 {
			w.putExtent(c, ino, w.rnd.Int64N(600), w.randomLength(100))
		}
	}
	w.send("batch", s, anyKind, &Commit{Rows: c.Append(nil)})
}

// createProject creates a project, and mostly its directory. Only the creating session may claim
// it.
func (w *tenants) createProject(s *tenant) {
	w.created++
	id := w.created
	w.send("number", s, 0, &CreateProject{ID: id})
	if w.rnd.IntN(3) > 0 {
		w.setQuota(s, id)
	}
	if w.rnd.IntN(8) == 0 {
		return
	}
	c, dir, by := &meta.Commit{}, w.pickDir(), oneOf(w, []*tenant{s, s, s, oneOf(w, w.sessions)})
	top, outer := w.addInode(c, by, dir, meta.TypeDir, id), w.now.rulingProject(w.now.projectOf(dir))
	w.addName(c, dir, top)
	want := anyKind
	if by == s && len(w.now.projectChain(outer)) == lcfs.MaxProjectDepth {
		want = lcfs.Limit
	} else if held := w.now.reservedBy(w.now.projectOf(dir), s.sid); by == s &&
		w.allowedGrowth(outer, &s.sid).Max(held).Files > 0 {
		want = 0
	}
	r := w.send("claim", by, want, &Commit{Rows: c.Append(nil)})
	if p := w.now.projects[id]; (p.Top == top && p.Outer == outer) != (r.Kind == 0 && by == s) {
		w.t.Fatalf("entry %d: %s after a claim of directory %d in %d", len(w.log), describeProject(p), top, outer)
	}
}

// verdictForChange returns the verdict for a change of a project.
func (w *tenants) verdictForChange(id lcfs.ProjectID) lcfs.Kind {
	if p, ok := w.now.projects[id]; !ok || p.Deleted {
		return lcfs.NotFound
	}
	return 0
}

// setQuota gives a project a quota near its use, or none.
func (w *tenants) setQuota(s *tenant, id lcfs.ProjectID) {
	quota := w.now.projects[id].Used.Add(w.randomAmount(1500, 12)).Sub(w.randomAmount(100, 2)).Max(lcfs.Amount{})
	w.send("set", s, w.verdictForChange(id), &SetProject{ID: id, Parts: PartBytes | PartFiles, Quota: quota})
}

// reserve checks the promises of ReserveRoom.
func (w *tenants) reserve(s *tenant) {
	k := &ReserveRoom{Project: w.pickProject()}
	old := w.now.reservedBy(k.Project, s.sid)
	k.Keep = w.randomAmount(300, 3).Min(old.Add(w.randomAmount(2, 2)))
	k.Need = k.Keep.Add(w.randomAmount(400, 4))
	k.Want = k.Need.Add(w.randomAmount(1000, 20))
	switch {
	case w.now.rulingProject(k.Project) == 0:
		w.send("reserve", s, lcfs.NotFound, k)
		return
	case w.now.projects[k.Project].Top == 0:
		w.send("reserve", s, lcfs.Invalid, k)
		return
	}
	free, unused := w.allowedGrowth(k.Project, &s.sid), w.allowedGrowth(k.Project, nil)
	r := w.send("reserve", s, 0, k)
	got := r.ReservedRoom()
	if r.More {
		w.seen["others"]++
	}
	if got != w.now.reservedBy(k.Project, s.sid) || !k.Want.Covers(got) || !got.Covers(k.Keep.Min(old)) ||
		free.Covers(k.Need) && (r.More || !got.Covers(k.Need)) ||
		!r.More && !got.Covers(k.Need.Min(unused)) || r.More && free == unused {
		w.t.Fatalf("entry %d: %+v gives %v, more: %v; it had %v, with %v free and %v unused", len(w.log), *k, got,
			r.More, old, free, unused)
	}
}

// randomLeaderCommand gives a command of the leader.
func (w *tenants) randomLeaderCommand() {
	switch n := w.rnd.IntN(40); {
	case n < 20:
		var inos []lcfs.Ino
		for range 4 {
			inos = append(inos, w.pickInode(func(n *meta.Inode) bool { return n.Nlink == 0 }))
		}
		w.applyLeaderCommand(oneOf(w, []Command{&FreeOrphan{inos[0]}, &FreeOrphans{inos}, &FreeOrphans{inos}}))
	case n < 26:
		r, stale := oneOf(w, w.now.reservations), w.rnd.Int64N(2)
		r.Renewed -= stale
		w.applyLeaderCommand(&ExpireReservation{r})
		got := w.now.reservedBy(r.Project, r.Session)
		if stale == 1 && got != r.Held || stale == 0 && got != (lcfs.Amount{}) {
			w.t.Fatalf("entry %d: %s is %v now; stale: %d", len(w.log), describeReservation(r), got, stale)
		}
	case n < 29:
		w.applyLeaderCommand(w.chooseTaking(AllVolumes))
	case n < 32 && w.m.totals.Latest != 0:
		w.applyLeaderCommand(&DropSnapshot{w.m.totals.Latest})
	case n < 36:
		w.freeSnapshots(5)
		w.recount(&FreeSnapshot{})
	case n < 39:
		i := w.rnd.IntN(len(w.sessions))
		w.applyLeaderCommand(&EndSession{w.sessions[i].sid})
		w.sessions[i] = w.beginSession()
	default: // the masters start from a backup
		w.applyLeaderCommand(&BeginIncarnation{Incarnation: inc + uint16(w.begun)})
		w.sessions = []*tenant{w.beginSession(), w.beginSession(), w.beginSession()}
	}
}

func (w *tenants) step() {
	switch s, n := oneOf(w, w.sessions), w.rnd.IntN(100); {
	case n < 16:
		w.create(s)
	case n < 24:
		w.write(s)
	case n < 28:
		w.changeAttributes(s)
	case n < 30:
		w.exchange(s)
	case n < 41:
		w.move(s)
	case n < 45:
		w.remove(s)
	case n < 51:
		w.sendRandomBatch(s)
	case n < 56:
		w.createProject(s)
	case n < 61:
		w.setQuota(s, w.pickProject())
	case n < 63:
		id := w.pickProject()
		w.send("delete", s, w.verdictForChange(id), &DeleteProject{id})
	case n < 80:
		w.reserve(s)
	default:
		w.randomLeaderCommand()
	}
}

// TestProjects runs random commands of honest, old and hostile mounts in nested projects. After
// each command, the totals must equal a full count. Other masters must reach the same rows, and no
// project may outlast its inodes.
func TestProjects(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	const enough = 4 // seeds for every verdict to come up
	seen, first, count := map[string]int{}, harness.Seed(t), harness.EnvNumber(t, "LCFS_TEST_SEEDS", enough)
	for seed := first; seed < first+count; seed++ {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Logf("again with: LCFS_TEST_SEEDS=1 scripts/test --seed %d -run=TestProjects ./master/internal/state", seed)
			w := newTenants(t, seed, seen)
			defer w.m.Close()
			w.applyLeaderCommand(&RaiseClusterVersion{WithOverdrafts})
			var crash string
			for i := range 1000 {
				if w.step(); i == 300*int(seed%3)+50 {
					w.allowSlots(seed)
				}
				if w.upgrade(i, 300*int(seed%3)); i == 500 {
					if err := w.m.flush(); err != nil {
						t.Fatal(err)
					}
					crash = copyState(t, w.m)
				}
			}
			checkState(t, w.m)
			w.checkOtherMasters(crash, nil)
			w.removeEverything()
		})
	}
	for _, verdict := range []string{"others", fmt.Sprint("write ", uint8(lcfs.Quota)), "claim 0", "batch 0",
		fmt.Sprint("move ", uint8(lcfs.CrossDomain)), fmt.Sprint("create ", uint8(lcfs.Quota)), "cross 0",
		fmt.Sprint("cross ", uint8(lcfs.Quota)), "cross with a directory 0", "exchange 0"} {
		if seen[verdict] == 0 && count >= enough && !t.Failed() {
			t.Errorf("no command had the verdict %q: %v", verdict, seen)
		}
	}
	t.Log(seen)
}

// removeEverything removes all inodes and ends all sessions.
func (w *tenants) removeEverything() {
	c := &meta.Commit{}
	for _, d := range w.now.names {
		w.removeName(c, d)
	}
	w.send("remove", w.sessions[0], 0, &Commit{Rows: c.Append(nil)})
	for w.applyLeaderCommand(&FreeOrphans{slices.Sorted(maps.Keys(w.now.inodes))}).More {
	}
	for _, s := range w.sessions {
		w.applyLeaderCommand(&EndSession{s.sid})
	}
	if len(w.now.projects)+len(w.now.reservations) > 0 {
		w.t.Errorf("an empty volume has %v and %v", w.now.projects, w.now.reservations)
	}
}

// TestProjectFreedInSteps frees a project whose last file has more rows than one command may touch.
func TestProjectFreedInSteps(t *testing.T) {
	w := newTenants(t, 1, map[string]int{})
	defer w.m.Close()
	c, s := &meta.Commit{}, w.sessions[0]
	w.send("number", s, 0, &CreateProject{ID: 1})
	top := w.addInode(c, s, lcfs.RootIno, meta.TypeDir, 1)
	w.addName(c, lcfs.RootIno, top)
	file := w.addInode(c, s, top, meta.TypeFile, 1)
	for range 3 {
		for range FreeStep / 2 {
			w.putExtent(c, file, int64(len(w.now.extents[file])+len(c.Extents))*10, 5)
		}
		w.send("write", s, 0, &Commit{Rows: c.Append(nil)})
		c = &meta.Commit{}
	}
	w.applyLeaderCommand(&FreeOrphan{file})
	if p := w.now.projects[1]; p.Used.Files != 2 || p.Used.Bytes == 0 || p.Used.Bytes == 3*FreeStep/2*5 {
		t.Errorf("after the first step: %s", describeProject(p))
	}
	w.removeEverything()
}

// TestProjectInDeletedProject: room that is reserved in a deleted project fits a new top directory.
func TestProjectInDeletedProject(t *testing.T) {
	w := newTenants(t, 1, map[string]int{})
	defer w.m.Close()
	dir, s := lcfs.RootIno, w.sessions[0]
	for id := lcfs.ProjectID(1); id <= 3; id++ {
		if id == 3 {
			one := lcfs.Amount{Files: 1}
			w.send("delete", s, 0, &DeleteProject{2})
			w.send("set", s, 0, &SetProject{ID: 1, Parts: PartFiles, Quota: lcfs.Amount{Files: 3}})
			w.send("reserve", s, 0, &ReserveRoom{Project: 2, Need: one, Want: one})
		}
		c := &meta.Commit{}
		w.send("number", s, 0, &CreateProject{ID: id})
		top := w.addInode(c, s, dir, meta.TypeDir, id)
		w.addName(c, dir, top)
		w.send("claim", s, 0, &Commit{Rows: c.Append(nil)})
		dir = top
	}
}
