package master

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"lcfs/master/internal/state"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/pki"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
	"lcfs/test/harness/memnet"
)

// household is the creator of a volume, with one of everything in it. All its rows have mark.
type household struct {
	projectMount
	m                 *Master
	volume            lcfs.VolumeNumber
	mark              []byte
	ring              *keys.Keyring
	projectID, chunk  uint64
	dir, file, orphan lcfs.Ino
}

// newHousehold formats and fills a new further volume, or the first one if name is "".
func newHousehold(t *testing.T, m *Master, name string) *household {
	t.Helper()
	h := &household{m: m, mark: fmt.Appendf(nil, "%-16.16s", "secret of "+name)}
	h.fakeMount = newMount(t, m)
	if name != "" {
		made := mustGet(m.newAdminService(true).CreateVolume(t.Context(), &wire.CreateVolumeRequest{Name: name}))
		var err error
		h.identity, _, err = memnet.Of(t).Enrol(t.Context(), mustGet(pki.ParseToken(made.Token)),
			lcfs.RoleClient, "", "", "")
		if h.volume = lcfs.VolumeNumber(made.Number); err != nil {
			t.Fatal(err)
		}
	}
	h.id = mustGet(keys.NewIdentity())
	h.ring = mustGet(keys.Format(h.id, keys.DefaultParams()))
	h.greet(&wire.Hello{})
	h.must(putKeyring(h.ring))
	h.greet(&wire.Hello{})
	h.fill()
	return h
}

func mustGet[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func (h *household) greet(hello *wire.Hello) *wire.Down {
	hello.Volumes, hello.Projects, hello.Shards, hello.Flushes, hello.BindsKeys = true, true, true, true, true
	return h.helloWith(h.id, hello)
}

func (h *household) newFile(parent lcfs.Ino) meta.Inode {
	return meta.Inode{Ino: h.newRange() + 77, FID: lcfs.NewFID(), Mode: meta.TypeFile, V: 1, Parent: parent,
		Auth: h.mark}
}

func (h *household) nextVersion(ino lcfs.Ino) meta.Inode {
	n, _ := h.inode(ino)
	n.V, n.Auth = n.V+1, h.mark
	return n
}

func (h *household) extentOf(ino lcfs.Ino) []meta.FileExtent {
	return []meta.FileExtent{{Ino: ino,
		Extent: meta.Extent{Len: 1, Sealed: 1, Chunk: lcfs.ChunkID(h.chunk), Block: lcfs.ChunkHeaderSize}}}
}

func (h *household) fill() {
	root := h.volume.Root()
	h.must(commit(&meta.Commit{Inodes: []meta.Inode{{Ino: root, FID: h.ring.RootFID(), Mode: meta.TypeDir, V: 1,
		Parent: root, Auth: h.mark}}}))
	h.projectID, h.dir = h.project(root, 1<<40)
	h.must(setProjectCommand(&wire.SetProject{Project: h.projectID, Label: new(string(h.mark))}))
	h.chunk = h.must(&wire.Command{Body: &wire.Command_OpenChunk{
		OpenChunk: &wire.OpenChunk{Suite: 1, Salt: h.mark, Vid: h.mark}}}).Rows.Chunks[0].Id
	file, orphan, redo := h.newFile(h.dir), h.newFile(h.dir), bytes.Repeat(h.mark, 8)
	h.file, h.orphan = file.Ino, orphan.Ino
	c := commit(&meta.Commit{Inodes: []meta.Inode{h.nextVersion(h.dir), file, orphan},
		Chunks: []meta.ChunkCommit{{Chunk: lcfs.ChunkID(h.chunk), Length: lcfs.ChunkHeaderSize + uint32(len(redo)),
			RedoOff: lcfs.ChunkHeaderSize, Redo: redo}},
		Dentries: []meta.Dentry{{Parent: h.dir, Name: []byte("f"), Ino: h.file, FID: file.FID, Type: meta.TypeFile >> 12,
			Tag: h.mark}},
		Extents: h.extentOf(h.file),
		Windows: []meta.Window{{Ino: h.file, Index: 1, Auth: h.mark}},
		Xattrs:  []meta.Xattr{{Ino: h.file, Name: []byte("x"), Value: h.mark}}})
	c.Held = []uint64{uint64(h.orphan)}
	h.must(c)
	h.must(reserveFiles(h.projectID, 0, 5))
	h.request(h.parseProbe(`set_lock{lock{ino:$FILE length:1 write:true pid:$FILE owner:$FILE}}`, 0))
}

// revealingProbes are the requests that tell a member something of its own volume.
var revealingProbes = []string{
	`get{inodes:$FILE}`, `get{inodes:$ROOT}`, `get{inodes:$ORPHAN open:true}`, `get{names{parent:$DIR name:"f"}}`,
	`get{list{ino:$DIR inodes:true subdirs:true}}`, `get{windows{ino:$FILE}}`, `get{window_lists{ino:$FILE}}`,
	`get{window_lists{ino:$FILE from:1}}`, `get{xattrs:$FILE}`, `get{chunks:$CHUNK}`,
	`get{inodes:$FILE alone:true series:true upkeep:true firm{number:1 millis:1 wide:true}}`,
	`get{since{dir:$DIR version:1 limit:99 index:1} hold_millis:1}`,
	`get{snapshot:$SNAPSHOT inodes:$FILE}`, `get{snapshot:$SNAPSHOT list{ino:$DIR inodes:true}}`,
	`get{snapshot:$SNAPSHOT names{parent:$DIR name:"f"}}`, `get{snapshot:$SNAPSHOT windows{ino:$FILE}}`,
	`get{snapshot:$SNAPSHOT window_lists{ino:$FILE}}`, `get{snapshot:$SNAPSHOT xattrs:$FILE}`,
	`get{snapshot:$SNAPSHOT chunks:$CHUNK}`, `get_redo{chunk:$CHUNK offset:64 length:99}`,
	`older{epoch:9 limit:99}`, `members{}`, `changes{from:$SNAPSHOT}`, `list_projects{}`,
	`find_ruling{projects:$PROJECT}`, `stat_fs{project:$PROJECT}`, `set_lock{what:TEST lock{ino:$FILE length:1}}`,
	`list_snapshots{}`, `list_edits{}`, `list_edits{since:$SNAPSHOT only:$FILE}`, `find_creators{inodes:$FILE}`,
	`list_machines{}`, `find_open{inodes:$ORPHAN}`, `list_locks{ino:$FILE}`,
	`find_names{dirs:$ROOT deep:true limit:99 inodes:$FILE}`,
	`find_names{snapshot:$SNAPSHOT dirs:$DIR limit:99 from:$SNAPSHOT}`,
}

// meddlingProbes would change something in a member's own volume, or tell nothing.
var meddlingProbes = []string{
	`get{if_free:true list{ino:$ROOT tree:true}}`, `get{unused:$DIR upgrade:$DIR}`,
	`get{no_lease:true inodes:$FILE xattrs:$FILE}`,
	`get{no_lease:true names{parent:$DIR name:"f"} list{ino:$DIR inodes:true subdirs:true}}`,
	`set_lock{what:UNLOCK lock{ino:$FILE length:1 owner:$FILE}}`, `set_lock{lock{ino:$DIR length:1 write:true}}`,
	`cancel_lock{}`, `lease_locks{ino:$FILE}`, `make_room{project:$PROJECT}`, `take_temporary{tag:1}`,
	`drop_temporary{tag:1}`, `take_clean_up{}`, `hello{}`, `flush_mounts{}`, `list_recalls{}`,
	`list_edits{named:$FILE}`,
	`command{close_chunk{chunk:$CHUNK}}`, `command{new_range{inodes:1}}`, `command{create_project{}}`,
	`command{set_project{project:$PROJECT files:1}}`, `command{delete_project{project:$PROJECT}}`,
	`command{reserve_room{project:$PROJECT need{files:1} want{files:1}}}`,
	`command{reserve_room{project:$PROJECT need{bytes:1} want{bytes:1} overdraw:true}}`,
	`command{open_chunk{suite:1 salt:"0123456789abcdef" vid:"0123456789abcdef"}}`,
}

// unansweredProbes get no answer that a fakeMount passes on.
var unansweredProbes = []string{
	`keep_alive{}`, `release{inodes:$ORPHAN turn:1}`, `returned{dirs:$DIR open:$FILE}`, `flushed{number:1}`,
	`return_locks{ino:$FILE}`,
}

// parseProbe returns a request with the household's numbers.
func (h *household) parseProbe(text string, snapshot uint64) *wire.Up {
	for name, n := range map[string]any{"$ROOT": h.volume.Root(), "$DIR": h.dir, "$FILE": h.file, "$ORPHAN": h.orphan,
		"$CHUNK": h.chunk, "$PROJECT": h.projectID, "$SNAPSHOT": snapshot} {
		text = strings.ReplaceAll(text, name, fmt.Sprint(n))
	}
	up := &wire.Up{}
	if err := prototext.Unmarshal([]byte(text), up); err != nil {
		h.t.Fatal(text, err)
	}
	return up
}

// isRevealedBy reports whether a message has anything of the household.
func (h *household) isRevealedBy(d *wire.Down) bool {
	member, raw := h.ring.Slots()[0].Member(), mustGet(proto.Marshal(d))
	machine := protowire.AppendFixed64(nil, uint64(state.MachineOf(h.identity.ID)))
	for _, secret := range [][]byte{h.mark, member[:], h.sid[:], machine, protowire.AppendVarint(nil, h.projectID)} {
		if bytes.Contains(raw, secret) {
			return true
		}
	}
	hasLock := d.GetLock() != nil || len(d.GetFileLocks().GetLocks()) > 0
	return hasLock || d.GetStatFs().GetFreeInodes() > 0 || len(d.GetFoundNames().GetNames()) > 0 ||
		slices.Contains(slices.Concat(d.GetOlder().GetInodes(), d.GetChanges().GetInodes()), uint64(h.file))
}

// describeRows reads the household's rows without package mounts.
func (h *household) describeRows() (text string) {
	h.m.self.State.View(func(v *state.View) {
		for _, ino := range []lcfs.Ino{h.volume.Root(), h.dir, h.file, h.orphan} {
			text += fmt.Sprintln(v.Inode(ino)) + fmt.Sprintln(v.List(ino, nil, 9))
		}
		text += fmt.Sprintln(v.Chunk(lcfs.ChunkID(h.chunk))) +
			fmt.Sprintln(v.ProjectChain(lcfs.ProjectID(h.projectID))) +
			fmt.Sprintln(v.In(h.volume).Keyring()) + fmt.Sprintln(v.Session(h.sid))
	})
	return text
}

// forgeCommands returns commands with rows of another household, which the leader must refuse.
func (h *household) forgeCommands(victim *household) []*wire.Command {
	own, theirs := h.newFile(h.dir), victim.nextVersion(victim.file)
	stale := theirs
	stale.V++
	theirs.Parent = h.dir
	late := commit(&meta.Commit{Inodes: []meta.Inode{stale}})
	late.After, late.Held, late.Keep = 1<<40, []uint64{uint64(victim.file)}, []uint64{uint64(victim.dir)}
	return []*wire.Command{late,
		commit(&meta.Commit{Inodes: []meta.Inode{theirs}}),
		commit(&meta.Commit{Inodes: []meta.Inode{stale}}),
		commit(&meta.Commit{Inodes: []meta.Inode{h.newFile(victim.dir)}}),
		commit(&meta.Commit{Inodes: []meta.Inode{own}, Extents: victim.extentOf(own.Ino)}),
		commit(&meta.Commit{Cut: []meta.ExtentKey{{Ino: victim.file}}}),
		commit(&meta.Commit{Chunks: []meta.ChunkCommit{{Chunk: lcfs.ChunkID(victim.chunk), Old: 192, Length: 193,
			RedoOff: 192, Redo: []byte{1}}}}),
		putKeyring(mustGet(victim.ring.Rotate(victim.id))),
	}
}

// intrusion sends requests with the numbers of another volume, and records their fields.
type intrusion struct {
	guest, victim *household
	used          map[protoreflect.FullName]bool
}

func (in *intrusion) noteFields(m protoreflect.Message) {
	for field, value := range m.Range {
		if in.used[field.FullName()] = true; field.Message() != nil && !field.IsList() {
			in.noteFields(value.Message())
		}
	}
}

func (in *intrusion) ask(up *wire.Up) (d *wire.Down) {
	g := in.guest
	switch in.noteFields(up.ProtoReflect()); {
	case up.GetCommand() != nil:
		d = g.do(up.GetCommand())
	case up.GetTakeTemporary() != nil || up.GetTakeCleanUp() != nil || up.GetFlushMounts() != nil:
		for g.say(up); d.GetFlush() == nil; d = g.awaitUnasked() {
		}
		d = g.request(&wire.Up{Body: &wire.Up_Flushed{Flushed: &wire.Flushed{Number: d.GetFlush().Number}}})
	default:
		d = g.request(up)
	}
	if in.victim.isRevealedBy(d) {
		g.t.Errorf("%v gets %v", up, d)
	}
	return d
}

// checkCoverage fails for each kind of request or command, and each field of a Get, that the
// protocol has and the intrusion has not used.
func (in *intrusion) checkCoverage() {
	describe := func(m proto.Message) protoreflect.MessageDescriptor { return m.ProtoReflect().Descriptor() }
	for _, fields := range []protoreflect.FieldDescriptors{describe(&wire.Up{}).Oneofs().ByName("body").Fields(),
		describe(&wire.Command{}).Oneofs().ByName("body").Fields(), describe(&wire.Get{}).Fields()} {
		for i := range fields.Len() {
			if name := fields.Get(i).FullName(); !in.used[name] {
				in.guest.t.Errorf("no probe tries %s in another volume: add one", name)
			}
		}
	}
}

// claimSessionAndLeases says hello with the victim's session, and then with its leases and locks.
func (in *intrusion) claimSessionAndLeases() {
	g, own := in.guest, in.guest.sid
	if g.sid = in.victim.sid; g.greet(&wire.Hello{}).Kind != uint32(lcfs.Unauthenticated) {
		g.t.Error("the guest takes a session of another volume")
	}
	g.sid = own
	hello := in.victim.parseProbe(`hello{leases:true write:$DIR read:$ROOT open:$FILE locks{ino:$DIR length:1}}`, 0).GetHello()
	hello.Dead = [][]byte{in.victim.sid[:]}
	if d := g.greet(hello); d.Kind != 0 || in.victim.isRevealedBy(d) {
		g.t.Fatalf("the hello gets %v", d)
	}
}

// TestGuestStaysInItsVolume has the creator of one volume send every kind of request with the
// numbers of another.
func TestGuestStaysInItsVolume(t *testing.T) {
	t.Parallel()
	for _, names := range [][2]string{{"guest", "hr"}, {"guest", ""}, {"", "hr"}} {
		runCase(t, fmt.Sprintf("%q in %q", names[0], names[1]), func(t *testing.T) {
			m, _ := startNew(t, testConfig(t))
			newServer(t, m, "a", 1)
			newServer(t, m, "b", 1)
			in := &intrusion{newHousehold(t, m, names[0]), newHousehold(t, m, names[1]),
				map[protoreflect.FullName]bool{}}
			in.run(t)
		})
	}
}

func (in *intrusion) run(t *testing.T) {
	guest, victim, leader := in.guest, in.victim, in.guest.m.leading.Load()
	var snapshot uint64
	mustGet(leader.settle(&state.TakeSnapshot{Name: "then"}))
	leader.term.View(func(v *state.View) { snapshot = v.Snapshots()[len(v.Snapshots())-1].Number })
	changed := victim.nextVersion(victim.file)
	changed.Mtime++
	victim.must(commit(&meta.Commit{Inodes: []meta.Inode{changed},
		Windows: []meta.Window{{Ino: victim.file, Index: 1, Auth: victim.mark}}}))
	mustGet(leader.settle(&state.TakeSnapshot{Name: string(victim.mark), Scope: state.OnlyVolume(victim.volume)}))
	before := victim.describeRows()

	in.claimSessionAndLeases()
	for _, text := range slices.Concat(revealingProbes, meddlingProbes) {
		in.ask(victim.parseProbe(text, snapshot))
	}
	for _, text := range unansweredProbes {
		up := victim.parseProbe(text, snapshot)
		in.noteFields(up.ProtoReflect())
		guest.say(up)
	}
	for _, c := range guest.forgeCommands(victim) {
		if in.ask(&wire.Up{Body: &wire.Up_Command{Command: c}}).Kind == 0 {
			t.Errorf("the leader accepts %v", c)
		}
	}
	leader.mounts.FreeOrphans()
	leader.mounts.Compact(&wire.Compact{Chunks: []uint64{guest.chunk},
		Windows: []*wire.WindowRef{{Ino: uint64(guest.file)}}})

	if after := victim.describeRows(); after != before {
		t.Errorf("the rows were\n%s\nand are\n%s", before, after)
	}
	for _, d := range victim.unaskedSoFar() {
		if d.GetRecall() != nil || d.GetRecallRoom() != nil || d.GetCompact() != nil || d.GetFlush() != nil ||
			d.Kind != 0 {
			t.Errorf("the victim gets %v", d)
		}
	}
	if d := victim.request(victim.parseProbe(`set_lock{lock{ino:$DIR length:1 write:true}}`, 0)); d.Kind != 0 {
		t.Errorf("the guest's lock blocks the victim: %v", d)
	}
	for _, text := range revealingProbes {
		if d := victim.request(victim.parseProbe(text, snapshot)); !victim.isRevealedBy(d) {
			t.Errorf("%s reveals nothing even to a member: %v", text, d)
		}
	}
	in.ask(victim.parseProbe(`command{end_session{}}`, 0))
	in.checkCoverage()
}

// TestDestroyedVolumeStaysClosed restarts the master in the middle of a destruction.
func TestDestroyedVolumeStaysClosed(t *testing.T) { inVirtualTime(t, testDestroyedVolumeStaysClosed) }

func testDestroyedVolumeStaysClosed(t *testing.T) {
	c := testConfig(t)
	m, stop := startNew(t, c)
	newServer(t, m, "a", 1)
	newServer(t, m, "b", 1)
	h, other := newHousehold(t, m, "hr"), newHousehold(t, m, "sales")
	mustGet(m.leading.Load().settle(&state.DestroyVolume{Number: other.volume}))
	stop()
	m, _ = start(t, c)
	h.greet(&wire.Hello{})
	mustGet(m.leading.Load().settle(&state.DestroyVolume{Number: h.volume}))
	harness.Await(t, "the volumes to go", func() (gone bool) {
		m.self.State.View(func(v *state.View) { gone = len(v.Volumes()) == 0 && v.Counters().Inodes == 0 })
		return gone
	})
	select {
	case <-h.answers: // closed with the stream
	case <-time.After(patience):
		t.Error("the mount's stream goes on")
	}
	h.sid = lcfs.NewSessionID()
	if d := h.greet(&wire.Hello{}); d.Kind != uint32(lcfs.Unauthenticated) {
		t.Errorf("a former member may format the volume again: %v", d)
	}
}

// TestStatusNamesHarmedVolume loses a chunk of one of two volumes.
func TestStatusNamesHarmedVolume(t *testing.T) { inVirtualTime(t, testStatusNamesHarmedVolume) }

func testStatusNamesHarmedVolume(t *testing.T) {
	m, _ := startNew(t, testConfig(t))
	newServer(t, m, "a", 1)
	newServer(t, m, "b", 1)
	newHousehold(t, m, "hr")
	leader := m.leading.Load()
	for _, id := range []string{"a", "b"} {
		mustGet(m.newAdminService(true).Remove(t.Context(), &wire.RemoveRequest{Name: id, Force: true}))
	}
	newServer(t, m, "c", 1)
	newServer(t, m, "d", 1)
	newHousehold(t, m, "sales")
	harness.Await(t, "the status to name just the harmed volume", func() bool {
		text := fmt.Sprint(leader.reporter.Status().Reasons)
		return strings.Contains(text, "in volume hr, some files cannot") && !strings.Contains(text, "in volume sales")
	})
}
