package master

import (
	"context"
	"fmt"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"lcfs/master/internal/mounts"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
)

// create is a commit that puts a file into the root directory, whose record is root.
func create(root meta.Inode, ino lcfs.Ino, name string) *meta.Commit {
	root.V++
	fid := lcfs.NewFID()
	return &meta.Commit{
		Inodes: []meta.Inode{root, {Ino: ino, FID: fid, Mode: meta.TypeFile | 0o644, V: 1, Parent: lcfs.RootIno,
			ParentFID: root.FID, Auth: []byte("a")}},
		Dentries: []meta.Dentry{{Parent: lcfs.RootIno, Name: []byte(name), Ino: ino, FID: fid,
			Type: meta.TypeFile >> 12, Tag: []byte("t")}},
	}
}

func TestCommandsTakeEffectOnce(t *testing.T) { inVirtualTime(t, testCommandsTakeEffectOnce) }

func testCommandsTakeEffectOnce(t *testing.T) {
	m, _ := startNew(t, testConfig(t))
	f := newMount(t, m)
	f.connect(&wire.Hello{})
	f.format()
	ino := f.newRange()
	root, _ := f.inode(lcfs.RootIno)
	c := commit(create(root, ino, "name"))
	first := f.do(c)
	if first.Kind != 0 {
		t.Fatal(first)
	}
	again := f.repeat(c)
	f.connect(&wire.Hello{Acked: f.seq - 1})
	third := f.repeat(c)
	for _, d := range []*wire.Down{again, third} {
		if d.Kind != 0 || !proto.Equal(d.GetResult(), first.GetResult()) {
			t.Errorf("repeated: %v, at first %v", d, first)
		}
	}
	rows := f.get(&wire.Get{Names: []*wire.Name{{Parent: 1, Name: []byte("name")}},
		List: &wire.List{Ino: 1, Inodes: true}})
	if len(rows.Inodes) != 2 || len(rows.Dentries) != 2 || rows.More {
		t.Errorf("%d inodes, %d names", len(rows.Inodes), len(rows.Dentries))
	}

	if d := f.do(commit(create(root, ino+1, "other"))); d.Kind != uint32(lcfs.Conflict) ||
		len(d.GetResult().GetRows().GetInodes()) != 1 {
		t.Errorf("a commit from old rows: %v", d)
	} else if now, err := meta.ParseInode(d.GetResult().Rows.Inodes[0]); err != nil || now.V != 2 {
		t.Errorf("the conflict shows %+v, %v", now, err)
	}

	other := commit(create(root, ino+2, "different"))
	other.Seq, other.Acked = f.seq, f.seq-1
	if d := f.repeat(other); d.Kind != uint32(lcfs.Fenced) {
		t.Errorf("another command under the same number: %v", d)
	}
	if d := f.connect(&wire.Hello{}); d.Kind != uint32(lcfs.Fenced) {
		t.Errorf("an ended session goes on: %v", d)
	}
}

// TestAnswersAreLost has a mount hear nothing of its commands until another master leads: repeated
// there, each gets the answer to what it did the first time.
func TestAnswersAreLost(t *testing.T) { inVirtualTime(t, testAnswersAreLost) }

func testAnswersAreLost(t *testing.T) {
	m, stop, masters := startThree(t, nil)
	f := newMount(t, m)
	f.connect(&wire.Hello{})
	f.deaf = true
	owner := f.format()
	f.helloWith(owner, &wire.Hello{Projects: true})
	one, two := newServer(t, m, "cs-1", 1), newServer(t, m, "cs-2", 1)
	harness.Await(t, "both servers to be told", func() bool { return len(f.servers.Load().ids) == 2 })
	ino := f.newRange()
	root, _ := f.inode(lcfs.RootIno)
	write(t, f, ino, "synced", one, two)
	write(t, f, ino+1, "redo")
	f.do(commit(create(root, ino+2, "from an old record")))
	project, _ := projectMount{f, owner}.project(lcfs.RootIno, 10)
	f.must(reserveFiles(project, 0, 1))
	f.must(deleteProjectCommand(project))
	stop()
	f.addr = nextLeader(t, masters).Addr()
	f.helloWith(owner, &wire.Hello{Projects: true})
	seen := map[string]bool{}
	for _, was := range f.did {
		again := f.repeat(was.command)
		a, b := again.GetResult(), was.answer.GetResult()
		if a.Reservation != nil && b.Reservation != nil { // the leader adds what is left now
			a.Reservation.MetadataLeft, b.Reservation.MetadataLeft = nil, nil
		}
		if again.Kind != was.answer.Kind || a.V != b.V || a.First != b.First ||
			!proto.Equal(a.Reservation, b.Reservation) ||
			was.command.GetOpenChunk() != nil && a.Rows.Chunks[0].Id != b.Rows.Chunks[0].Id {
			t.Errorf("%T: %v, at first %v", was.command.Body, again, was.answer)
		}
		seen[fmt.Sprintf("%T", was.command.Body)] = true
	}
	end := &wire.Command{Body: &wire.Command_EndSession{EndSession: &wire.EndSession{}}}
	f.must(end)
	if d := f.connect(&wire.Hello{}); d.Kind != uint32(lcfs.Fenced) {
		// which is what a mount wants to hear
		t.Errorf("the session goes on: %v", d)
	}
	if kinds := (&wire.Command{}).ProtoReflect().Descriptor().Oneofs().Get(0).Fields().Len(); len(seen)+1 != kinds {
		t.Errorf("%d of %d kinds of commands were repeated", len(seen)+1, kinds)
	}
}

func TestRestartKeepsState(t *testing.T) { inVirtualTime(t, testRestartKeepsState) }

func testRestartKeepsState(t *testing.T) {
	c := testConfig(t)
	m, stop := startNew(t, c)
	f := newMount(t, m)
	f.connect(&wire.Hello{})
	f.format()
	stop()
	start(t, c)
	if d := f.connect(&wire.Hello{Acked: f.seq}); d.GetWelcome() == nil {
		t.Fatal(d)
	}
	if _, ok := f.inode(lcfs.RootIno); !ok {
		t.Error("the root is gone")
	}
}

func TestPipelinedCommandsKeepTheirOrder(t *testing.T) {
	inVirtualTime(t, testPipelinedCommandsKeepTheirOrder)
}

func testPipelinedCommandsKeepTheirOrder(t *testing.T) {
	m, _ := startNew(t, testConfig(t))
	f := newMount(t, m)
	f.connect(&wire.Hello{})
	f.format()
	ino := f.newRange()
	root, _ := f.inode(lcfs.RootIno)
	const many = 500
	for i := range many { // each is made from what the one before leaves
		f.seq++
		c := commit(create(root, ino+lcfs.Ino(i), string(rune('a'+i))))
		c.Seq, c.Acked = f.seq, f.seq-uint64(i)-1
		f.say(&wire.Up{Body: &wire.Up_Command{Command: c}})
		root.V++
	}
	for range many {
		if d := f.next(); d.Kind != 0 {
			t.Fatal(d)
		}
	}
}

func TestLeaseMovesBetweenMounts(t *testing.T) { inVirtualTime(t, testLeaseMovesBetweenMounts) }

func testLeaseMovesBetweenMounts(t *testing.T) {
	m, _ := startNew(t, testConfig(t))
	a, b := newMount(t, m), newMount(t, m)
	a.connect(&wire.Hello{})
	grant := a.awaitUnasked().GetGrant()
	if grant == nil {
		t.Fatal("a lone mount got no lease")
	}
	if w := a.connect(&wire.Hello{Lease: grant.Number}).GetWelcome(); !w.GetLease() {
		t.Error("the lease did not survive a new stream")
	}
	b.connect(&wire.Hello{})
	waits := b.say(&wire.Up{Body: &wire.Up_Get{Get: &wire.Get{Inodes: []uint64{1}}}})
	if r := a.awaitUnasked().GetRecall(); r == nil || r.Number != grant.Number {
		t.Fatalf("recalled: %v", r)
	}
	a.format() // what it had not settled
	select {
	case d := <-b.answers:
		t.Fatalf("answered while another mount holds the lease: %v", d)
	default:
	}
	a.say(&wire.Up{Body: &wire.Up_Returned{Returned: &wire.Returned{Number: grant.Number}}})
	if d := b.next(); d.Id != waits || len(d.GetRows().GetInodes()) != 1 {
		t.Fatalf("after the return: %v", d)
	}
	if _, ok := a.inode(1); !ok {
		t.Error("a is not served beside b")
	}
	if d := a.do(&wire.Command{Body: &wire.Command_EndSession{EndSession: &wire.EndSession{}}}); d.Kind != 0 {
		t.Fatal(d)
	}
	if b.awaitUnasked().GetGrant() == nil {
		t.Error("the last mount got no lease")
	}
}

func TestLastNameOfAnOpenFile(t *testing.T) { inVirtualTime(t, testLastNameOfAnOpenFile) }

func testLastNameOfAnOpenFile(t *testing.T) {
	m, _ := startNew(t, testConfig(t))
	f := newMount(t, m)
	f.connect(&wire.Hello{})
	f.format()
	ino := f.newRange()
	root, _ := f.inode(lcfs.RootIno)
	made := create(root, ino, "file")
	f.must(commit(made))
	gone := *made
	gone.Inodes = append([]meta.Inode(nil), made.Inodes...)
	gone.Inodes[0].V++
	gone.Inodes[1].V++
	gone.Removed, gone.Dentries = made.Dentries, nil
	c := commit(&gone)
	c.Held = []uint64{uint64(ino)}
	f.must(c)
	m.leading.Load().term.Wake()
	time.Sleep(time.Minute) // in which the leader could free it wrongly
	if _, ok := f.inode(ino); !ok {
		t.Fatal("freed while it was held open")
	}
	f.say(&wire.Up{Body: &wire.Up_Release{Release: &wire.Release{Inodes: []uint64{uint64(ino)}}}})
	harness.Await(t, "the inode to be freed", func() bool { _, ok := f.inode(ino); return !ok })
}

// TestManyWindows: a mount that asks for the same windows again and again does not get them that
// often.
func TestManyWindows(t *testing.T) { inVirtualTime(t, testManyWindows) }

func testManyWindows(t *testing.T) {
	m, _ := startNew(t, testConfig(t))
	f := newMount(t, m)
	f.connect(&wire.Hello{})
	f.format()
	root, _ := f.inode(lcfs.RootIno)
	c := create(root, f.newRange(), "file")
	ino := c.Inodes[1].Ino
	for i := range uint32(2000) {
		c.Windows = append(c.Windows, meta.Window{Ino: ino, Index: i + 1, Auth: []byte("a")})
	}
	f.must(commit(c))
	get := &wire.Get{}
	for range 100 {
		get.WindowLists = append(get.WindowLists, &wire.WindowRef{Ino: uint64(ino)})
	}
	if n := len(f.get(get).Windows); n != 3*len(c.Windows) {
		t.Errorf("%d windows", n)
	}
}

// TestLongLists: a mount may have very many files open when it comes back. The masters refuse an
// even longer list, which would only keep other mounts waiting.
func TestLongLists(t *testing.T) { inVirtualTime(t, testLongLists) }

func testLongLists(t *testing.T) {
	m, _ := startNew(t, testConfig(t))
	f := newMount(t, m)
	f.connect(&wire.Hello{})
	f.format()
	id := f.say(&wire.Up{Body: &wire.Up_Get{Get: &wire.Get{Names: make([]*wire.Name, mounts.MaxAsked+1)}}})
	if d := f.next(); d.Id != id || d.Kind != uint32(lcfs.Limit) {
		t.Errorf("a long get: %v", d)
	}
	list := make([]uint64, mounts.MaxNamed+1)
	for i := range list {
		list[i] = uint64(lcfs.RootIno) + uint64(i)
	}
	if f.connect(&wire.Hello{Open: list}); f.welcome != nil {
		t.Error("too much may be open in a hello")
	}
	if f.connect(&wire.Hello{Open: list[:100_000]}); f.welcome == nil {
		t.Fatal("a mount with much open is refused")
	}
	f.say(&wire.Up{Body: &wire.Up_Returned{Returned: &wire.Returned{Open: list}}})
	for d := f.awaitUnasked(); d.Kind != uint32(lcfs.Limit); d = f.awaitUnasked() {
		if d.Kind != 0 {
			t.Fatalf("told of its end: %v", d)
		}
	}
}

// TestLongAsleep has mounts come back whose sessions the masters no longer know. The leases and
// locks that they claim count no longer.
func TestLongAsleep(t *testing.T) { inVirtualTime(t, testLongAsleep) }

func testLongAsleep(t *testing.T) {
	m, _ := startNew(t, testConfig(t))
	ino := []uint64{uint64(lcfs.RootIno)}
	for _, h := range []*wire.Hello{{Acked: 1}, {Lease: 1}, {Leases: true, Read: ino}, {Leases: true, Write: ino},
		{Locks: []*wire.Lock{{Ino: ino[0], Flock: true}}}} {
		d := newMount(t, m).connect(h)
		if d.Kind != uint32(lcfs.Fenced) {
			t.Errorf("hello with %v: answer %v", h, d)
		}
		if d.GetWelcome() != nil {
			// it would take this for a master that does not lead, and go on believing what it knows
			t.Errorf("hello with %v: refused with a welcome", h)
		}
	}
	if d := newMount(t, m).connect(&wire.Hello{Open: ino}); d.Kind != 0 {
		// the successor of a session that has ended
		t.Errorf("a new session with open files: %v", d)
	}
}

// TestDeadProcess: who belongs to the same member may report that a session's process
// has died, and nobody else.
func TestDeadProcess(t *testing.T) { inVirtualTime(t, testDeadProcess) }

func testDeadProcess(t *testing.T) {
	m, _ := startNew(t, testConfig(t))
	died, stranger := newMount(t, m), newMount(t, m)
	next := newMount(t, m)
	next.identity = died.identity
	died.connect(&wire.Hello{})
	stranger.connect(&wire.Hello{Dead: [][]byte{died.sid[:], nil}})
	if d := died.connect(&wire.Hello{}); d.Kind != 0 {
		t.Errorf("after a stranger's report: %v", d)
	}
	next.connect(&wire.Hello{Dead: [][]byte{died.sid[:], next.sid[:]}})
	if d := died.connect(&wire.Hello{}); d.Kind != uint32(lcfs.Fenced) {
		t.Errorf("the session of a dead process goes on: %v", d)
	}
	if d := next.connect(&wire.Hello{}); d.Kind != 0 {
		t.Errorf("the new one: %v", d)
	}
}

// TestLargeRequestsWait has a mount ask for what it may not have yet, with long names, until that
// is too much.
func TestLargeRequestsWait(t *testing.T) { inVirtualTime(t, testLargeRequestsWait) }

func testLargeRequestsWait(t *testing.T) {
	m, _ := startNew(t, testConfig(t))
	a, b := newMount(t, m), newMount(t, m)
	a.connect(&wire.Hello{})
	if a.awaitUnasked().GetGrant() == nil {
		t.Fatal("a lone mount got no lease")
	}
	b.connect(&wire.Hello{})
	const size = 4 << 20
	for range mounts.MaxKept/size + 1 {
		b.say(&wire.Up{Body: &wire.Up_Get{Get: &wire.Get{Names: []*wire.Name{{Parent: 1, Name: make([]byte, size)}}}}})
	}
	for d := b.awaitUnasked(); d.Kind != uint32(lcfs.Limit); d = b.awaitUnasked() {
		if d.Kind != 0 {
			t.Fatalf("told of its end: %v", d)
		}
	}
	if d := b.connect(&wire.Hello{}); d.Kind != 0 {
		t.Errorf("the session does not go on: %v", d)
	}
}

// goneStream is that of a mount which has given it up after its hello.
type goneStream struct {
	grpc.BidiStreamingServer[wire.Up, wire.Down]
	hello *wire.Hello
}

func (g *goneStream) Recv() (*wire.Up, error) {
	hello := g.hello
	if g.hello = nil; hello == nil {
		return nil, context.Canceled
	}
	return &wire.Up{Body: &wire.Up_Hello{Hello: hello}}, nil
}
func (g *goneStream) Send(*wire.Down) error { return context.Canceled }
func (g *goneStream) Context() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}

// TestLateHello: a busy master may handle a hello after the mount has sent a newer one. The newer
// hello counts.
func TestLateHello(t *testing.T) { inVirtualTime(t, testLateHello) }

func testLateHello(t *testing.T) {
	m, _ := startNew(t, testConfig(t))
	f := newMount(t, m)
	f.connect(&wire.Hello{})
	for range 30 { // some are not looked at at all
		_ = m.leading.Load().mounts.Serve(&goneStream{hello: &wire.Hello{Sid: f.sid[:]}}, f.identity.ID)
	}
	f.get(&wire.Get{Inodes: []uint64{uint64(lcfs.RootIno)}})
}

// TestLeasedWorkGoesOn has a mount stay away when the master starts again. Another one need not
// wait for it with what it has a lease on.
func TestLeasedWorkGoesOn(t *testing.T) { inVirtualTime(t, testLeasedWorkGoesOn) }

func testLeasedWorkGoesOn(t *testing.T) {
	c := testConfig(t)
	m, stop := startNew(t, c)
	here, away := newMount(t, m), newMount(t, m)
	here.connect(&wire.Hello{})
	here.format()
	away.connect(&wire.Hello{})
	stop()
	m, _ = start(t, c)
	here.addr = m.Addr()
	here.connect(&wire.Hello{Acked: 1, Leases: true, Write: []uint64{uint64(lcfs.RootIno)}})
	n, _ := here.inode(lcfs.RootIno)
	n.V++
	here.must(commit(&meta.Commit{Inodes: []meta.Inode{n}}))
	for _, s := range m.leading.Load().mounts.ListSessions() {
		if s.ID == away.sid.String() {
			return
		}
	}
	t.Error("it was served only after the session of the other one had ended")
}
