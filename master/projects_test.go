package master

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"lcfs/internal/status"
	"lcfs/master/internal/sessions"
	"lcfs/master/internal/state"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
)

// projectMount is a fakeMount of a member that knows projects.
type projectMount struct {
	*fakeMount
	id *keys.Identity
}

func newProjectMount(t *testing.T, m *Master, id *keys.Identity) projectMount {
	t.Helper()
	f := projectMount{newMount(t, m), id}
	f.rejoin(m)
	return f
}

func (f projectMount) rejoin(m *Master) {
	f.t.Helper()
	f.addr = m.Addr()
	if d := f.helloWith(f.id, &wire.Hello{Projects: true}); d.Kind != 0 {
		f.t.Fatal(d)
	}
}

func createProjectCommand() *wire.Command {
	return &wire.Command{Body: &wire.Command_CreateProject{CreateProject: &wire.CreateProject{}}}
}

func setProjectCommand(s *wire.SetProject) *wire.Command {
	return &wire.Command{Body: &wire.Command_SetProject{SetProject: s}}
}

func deleteProjectCommand(id uint64) *wire.Command {
	return &wire.Command{Body: &wire.Command_DeleteProject{DeleteProject: &wire.DeleteProject{Project: id}}}
}

// reserveFiles asks for exactly so many files.
func reserveFiles(id uint64, keep, need int64) *wire.Command {
	return &wire.Command{Body: &wire.Command_ReserveRoom{ReserveRoom: &wire.ReserveRoom{Project: id,
		Keep: &wire.Amount{Files: keep}, Need: &wire.Amount{Files: need}, Want: &wire.Amount{Files: need}}}}
}

// newDir returns the commit that creates a directory with a project's number.
func (f projectMount) newDir(in lcfs.Ino, project uint64) *meta.Commit {
	f.t.Helper()
	f.get(&wire.Get{Inodes: []uint64{uint64(in)}, Alone: true})
	dir, _ := f.inode(in)
	dir.V++
	n := meta.Inode{Ino: f.newRange(), FID: lcfs.NewFID(), Mode: meta.TypeDir | 0o755, V: 1, Parent: in,
		ParentFID: dir.FID, Quota: lcfs.Ino(project), Auth: []byte("a")}
	return &meta.Commit{Inodes: []meta.Inode{dir, n}, Dentries: []meta.Dentry{{Parent: in, Name: n.FID[:], Ino: n.Ino,
		FID: n.FID, Type: meta.TypeDir >> 12, Tag: []byte("t")}}}
}

// project creates a project with a quota of files, of which its directory takes one.
func (f projectMount) project(in lcfs.Ino, files int64) (id uint64, top lcfs.Ino) {
	f.t.Helper()
	id = f.must(createProjectCommand()).First
	f.must(setProjectCommand(&wire.SetProject{Project: id, Files: &files}))
	c := f.newDir(in, id)
	f.must(commit(c))
	return id, c.Inodes[1].Ino
}

func (f projectMount) request(up *wire.Up) *wire.Down {
	f.t.Helper()
	f.say(up)
	return f.next()
}

func (f projectMount) list() (list []status.Project) {
	f.t.Helper()
	page := f.request(&wire.Up{Body: &wire.Up_ListProjects{ListProjects: &wire.ListProjects{}}}).GetProjects()
	if err := json.Unmarshal(page.GetJson(), &list); err != nil {
		f.t.Fatal(err)
	}
	return list
}

func (f projectMount) makeRoom(id uint64) (again bool) {
	f.t.Helper()
	d := f.request(&wire.Up{Body: &wire.Up_MakeRoom{MakeRoom: &wire.MakeRoom{Project: id}}})
	if d.GetRoomMade() == nil {
		f.t.Fatal(d)
	}
	return d.GetRoomMade().Again
}

// unaskedSoFar returns the unasked messages that the leader has queued so far.
func (f projectMount) unaskedSoFar() (list []*wire.Down) {
	f.list() // its answer passes through the same queue
	for len(f.unasked) > 0 {
		list = append(list, <-f.unasked)
	}
	return list
}

func (f projectMount) wantRecalled(want ...uint64) {
	f.t.Helper()
	var got []uint64
	for _, d := range f.unaskedSoFar() {
		if r := d.GetRecallRoom(); r != nil {
			got = append(got, r.Project)
		}
	}
	slices.Sort(got)
	if slices.Sort(want); !slices.Equal(slices.Compact(got), want) {
		f.t.Errorf("recalled: %x, want %x", got, want)
	}
}

func TestProjectCommands(t *testing.T) { inVirtualTime(t, testProjectCommands) }

func testProjectCommands(t *testing.T) {
	m, _, owner := startWithVolume(t)
	f := newProjectMount(t, m, owner)
	id, top := f.project(lcfs.RootIno, 10)
	f.must(setProjectCommand(&wire.SetProject{Project: id, Bytes: proto.Int64(500), Replicas: proto.Uint32(3),
		NoSnapshots: new(true), Label: new("films")}))
	for _, bad := range []*wire.SetProject{{Replicas: proto.Uint32(256 + 1)}, {Bytes: proto.Int64(-1)},
		{Files: proto.Int64(lcfs.MaxQuota + 1)}, {Label: new(strings.Repeat("x", 1<<16+1))}} {
		if bad.Project = id; f.do(setProjectCommand(bad)).Kind != uint32(lcfs.Invalid) {
			t.Errorf("not refused: %.80v", bad)
		}
	}
	want := status.Project{ID: lcfs.ProjectID(id), Label: "films", Inode: top, Bytes: status.Quota{Limit: 500},
		Files: status.Quota{Used: 1, Limit: 10}, Replicas: 3,
		Metadata: status.Quota{Used: 256, Limit: 4<<20 + 500 + 10<<10}}
	if got := f.list(); len(got) != 1 || got[0] != want {
		t.Errorf("listed: %+v, want %+v", got, want)
	}
	df := f.request(&wire.Up{Body: &wire.Up_StatFs{StatFs: &wire.StatFS{Project: id}}}).GetStatFs()
	if df.GetInodes() != 1 || df.GetFreeInodes() != 9 {
		t.Errorf("df: %v", df)
	}
	if r := f.must(reserveFiles(id, 0, 20)).Reservation; r.GetHeld().GetFiles() != 9 || r.Others || r.Unlimited {
		t.Errorf("reserved: %v", r)
	}
	if d := f.do(reserveFiles(id, -1, 1)); d.Kind != uint32(lcfs.Invalid) {
		t.Errorf("a negative amount: %v", d)
	}
	ruling := func(numbers ...uint64) *wire.Down {
		return f.request(&wire.Up{Body: &wire.Up_FindRuling{FindRuling: &wire.FindRuling{Projects: numbers}}})
	}
	if d := ruling(id, 1<<63); !slices.Equal(d.GetRuling().GetProjects(), []uint64{id, 0}) {
		t.Errorf("ruling: %v", d)
	}
	if d := ruling(make([]uint64, 17)...); d.Kind != uint32(lcfs.Limit) {
		t.Errorf("too many numbers: %v", d)
	}
	f.must(deleteProjectCommand(id))
	if r := f.must(reserveFiles(id, 0, 1)).Reservation; !r.GetUnlimited() || len(f.list()) > 0 {
		t.Errorf("after the deletion: %v, %v", r, f.list())
	}
}

// TestProjectRight gives a connected member the right to manage projects, and takes it away. A
// command whose answer was lost then still gets its first result.
func TestProjectRight(t *testing.T) { inVirtualTime(t, testProjectRight) }

func testProjectRight(t *testing.T) {
	m, k, owner := startWithVolume(t)
	member, k := inviteMember(t, m, k, owner)
	boss, guest := newProjectMount(t, m, owner), newProjectMount(t, m, member)
	id, _ := boss.project(lcfs.RootIno, 10)
	refused := func(f *fakeMount) {
		t.Helper()
		for _, c := range []*wire.Command{createProjectCommand(), setProjectCommand(&wire.SetProject{Project: id}),
			deleteProjectCommand(id)} {
			if d := f.do(c); d.Kind != uint32(lcfs.NotPermitted) || !strings.Contains(d.Error, "key add --projects") {
				t.Errorf("%T: %v", c.Body, d)
			}
		}
	}
	setRight := func(manages bool) {
		t.Helper()
		var err error
		if k, err = k.SetManager(owner, manages, "", member.Recipient(), member.MemberKey()); err != nil {
			t.Fatal(err)
		}
		boss.must(putKeyring(k))
	}
	refused(guest.fakeMount)
	guest.must(reserveFiles(id, 0, 1)) // needs no right
	setRight(true)
	create := createProjectCommand()
	first := guest.must(create).First
	m.self.State.View(func(v *state.View) {
		if p, _ := v.Project(lcfs.ProjectID(first)); p.Creator != k.Slots()[1].Member() {
			t.Errorf("the project is %+v", p)
		}
	})
	setRight(false)
	guest.rejoin(m)
	if d := guest.repeat(create); d.GetResult().GetFirst() != first {
		t.Errorf("repeated: %v, want project %d", d, first)
	}
	refused(guest.fakeMount)
}

// TestMakeRoomRecalls checks that the leader recalls exactly the reservations that compete for a
// quota.
func TestMakeRoomRecalls(t *testing.T) { inVirtualTime(t, testMakeRoomRecalls) }

func testMakeRoomRecalls(t *testing.T) {
	m, _, owner := startWithVolume(t)
	asker, other := newProjectMount(t, m, owner), newProjectMount(t, m, owner)
	_, open := asker.project(lcfs.RootIno, 0)
	outer, top := asker.project(open, 20)
	inner, _ := asker.project(top, 0)
	sibling, _ := asker.project(top, 0)
	apart, _ := asker.project(open, 20) // shares only a project without a quota
	for _, id := range []uint64{inner, sibling, apart} {
		asker.must(reserveFiles(id, 0, 1))
	}
	for _, id := range []uint64{outer, inner, apart} {
		other.must(reserveFiles(id, 0, 1))
	}
	if r := asker.must(reserveFiles(inner, 1, 16)).Reservation; !r.Others || r.Held.Files != 1 {
		t.Errorf("reserved: %v", r)
	}
	if asker.makeRoom(inner) {
		t.Error("the leader has not finished")
	}
	asker.wantRecalled(sibling)
	other.wantRecalled(outer, inner)

	other.must(reserveFiles(outer, 0, 0))
	began := time.Now()
	other.must(reserveFiles(inner, 0, 2)) // a new reservation is recalled at once, but only once
	for range 5 {
		asker.makeRoom(inner)
	}
	if got := other.unaskedSoFar(); len(got) == 0 || len(got) > 1+int(time.Since(began)/time.Second) {
		t.Errorf("recalls: %v", got)
	}
}

// TestMakeRoomFrees checks that a removed file under the same quota no longer counts once MakeRoom
// is answered.
func TestMakeRoomFrees(t *testing.T) { inVirtualTime(t, testMakeRoomFrees) }

func testMakeRoomFrees(t *testing.T) {
	m, _, owner := startWithVolume(t)
	f := newProjectMount(t, m, owner)
	_, outer := f.project(lcfs.RootIno, 4)
	id, _ := f.project(outer, 2)
	sibling, top := f.project(outer, 0)
	for range 10 { // the leader's own rounds free the file, too, but not ten times in time
		c := f.newDir(top, sibling)
		f.must(commit(c))
		c.Inodes[0].V++
		c.Inodes[1].V++
		f.must(commit(&meta.Commit{Inodes: c.Inodes, Removed: c.Dentries}))
		harness.Await(t, "the leader to finish", func() bool { return !f.makeRoom(id) })
		df := f.request(&wire.Up{Body: &wire.Up_StatFs{StatFs: &wire.StatFS{Project: id}}}).GetStatFs()
		if df.GetFreeInodes() != 1 {
			t.Fatalf("df: %v", df)
		}
	}
}

// TestLowerQuota checks that SetProject recalls the reservations that exceed the new quota, and
// that the mount which waits for the answer can return its own.
func TestLowerQuota(t *testing.T) { inVirtualTime(t, testLowerQuota) }

func testLowerQuota(t *testing.T) {
	m, _, owner := startWithVolume(t)
	f, other := newProjectMount(t, m, owner), newProjectMount(t, m, owner)
	outer, top := f.project(lcfs.RootIno, 0)
	inner, _ := f.project(top, 0)
	f.must(reserveFiles(inner, 0, 50))
	f.must(setProjectCommand(&wire.SetProject{Project: outer, Files: proto.Int64(52)}))
	f.wantRecalled()

	began := time.Now()
	lower := setProjectCommand(&wire.SetProject{Project: outer, Files: proto.Int64(51)})
	f.seq++
	lower.Seq, f.deaf = f.seq, true
	f.say(&wire.Up{Body: &wire.Up_Command{Command: lower}})
	for f.awaitUnasked().GetRecallRoom().GetProject() != inner {
	}
	other.list()
	if early := len(f.answers) > 0; early && time.Since(began) < 2*time.Second {
		t.Error("the answer has come before the reservation is back")
	}
	back := reserveFiles(inner, 0, 0)
	back.Seq = f.seq + 1
	f.say(&wire.Up{Body: &wire.Up_Command{Command: back}})
	if a, b := f.next(), f.next(); a.Kind != 0 || b.Kind != 0 {
		t.Errorf("answers: %v, %v", a, b)
	}
}

// TestReservationsExpire has a new leader find five reservations, each of a session of its own. It
// may take only a reservation that is old, and that no mount can trust.
func TestReservationsExpire(t *testing.T) { inVirtualTime(t, testReservationsExpire) }

func testReservationsExpire(t *testing.T) {
	c := testConfig(t)
	m, stop := startNew(t, c)
	f := projectMount{fakeMount: newMount(t, m)}
	f.connect(&wire.Hello{})
	f.id = f.format()
	f.rejoin(m)
	id, top := f.project(lcfs.RootIno, 100)
	nameless := meta.Inode{Ino: f.newRange(), FID: lcfs.NewFID(), Mode: meta.TypeFile, V: 1, Parent: top,
		Auth: []byte("a")}
	open := commit(&meta.Commit{Inodes: []meta.Inode{nameless}})
	open.Held = []uint64{uint64(nameless.Ino)}
	f.must(open)
	leader := m.leading.Load().term
	reserve := func(files int64, age time.Duration, asleep bool) projectMount {
		holder := newProjectMount(t, m, f.id)
		a := lcfs.Amount{Files: files}
		entry, err := state.Encode(time.Now().Add(-age).UnixNano(), &state.SessionCommand{SID: holder.sid, Seq: 1,
			Body: &state.ReserveRoom{Project: lcfs.ProjectID(id), Need: a, Want: a}})
		if err == nil {
			_, err = leader.Node.Submit(entry, false)()
		}
		if note, _ := proto.Marshal(&wire.Hello{Leases: true}); err == nil && asleep {
			_, err = leader.Propose(&state.PutSleepNote{SID: holder.sid, Has: note})
		}
		if err != nil {
			t.Fatal(err)
		}
		return holder
	}
	began := time.Now()
	reserve(1, time.Hour, true)
	reserve(4, 0, true)
	reserve(8, time.Hour, false) // its mount may still be looking for the new leader
	live := reserve(16, time.Hour, false)
	stop()
	m, _ = start(t, c)
	f.rejoin(m)
	live.rejoin(m)
	if !f.makeRoom(id) && time.Since(began) < sessions.SilentLimit {
		t.Error("the leader has finished before it knows all open files")
	}
	var p state.Project
	m.self.State.View(func(v *state.View) { p, _ = v.Project(lcfs.ProjectID(id)) })
	if got := p.Reserved.Files; got&1 != 0 || got != 4+8+16 && time.Since(began) < sessions.SilentLimit {
		t.Errorf("%d files stay reserved, want 28", got)
	}
	if r := f.must(reserveFiles(id, 0, 3)).Reservation; r.Held.Files != 3 {
		t.Errorf("reserved before all sessions have said hello: %v", r)
	}
}
