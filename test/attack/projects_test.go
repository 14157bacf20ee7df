package attack

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"google.golang.org/grpc"

	"lcfs/fs"
	"lcfs/pkg/client"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/version"
	"lcfs/pkg/wire"
	"lcfs/test/cluster"
	"lcfs/test/harness"
)

// rawMount is a member's session that follows no rule of a mount. It accepts no leases.
type rawMount struct {
	t      *testing.T
	stream grpc.BidiStreamingClient[wire.Up, wire.Down]
	id     uint64
}

func runLcfs(t *testing.T, c *cluster.Cluster, args ...string) []byte {
	t.Helper()
	return harness.Output(t, c.Command(args...))
}

func addKey(t *testing.T, c *cluster.Cluster, id *keys.Identity, flags ...string) {
	t.Helper()
	runLcfs(t, c, append([]string{"key", "add", "--mount", c.Mounts[0], id.Recipient(), id.MemberKey()}, flags...)...)
}

func newMember(t *testing.T, c *cluster.Cluster) *keys.Identity {
	t.Helper()
	id, err := keys.NewIdentity()
	must(t, err)
	addKey(t, c, id)
	return id
}

func newRawMount(t *testing.T, c *cluster.Cluster, id *keys.Identity) *rawMount {
	t.Helper()
	machine, sid := memberIdentity(t, c), lcfs.NewSessionID()
	conn, err := client.Network{}.DialMaster(masterAddr(t, c), machine)
	must(t, err)
	t.Cleanup(func() { conn.Close() })
	m := &rawMount{t: t}
	m.stream, err = wire.NewSessionClient(conn).Stream(t.Context())
	must(t, err)
	h := &wire.Hello{Sid: sid[:], Build: version.Current(), Mount: sid.String()}
	h.Member, h.Proof = id.Sign(keys.Claim{CID: machine.CID, Session: sid, Machine: machine.ID})
	if d := m.ask(&wire.Up{Body: &wire.Up_Hello{Hello: h}}); d.Kind != 0 {
		t.Fatal(d)
	}
	return m
}

func (m *rawMount) ask(up *wire.Up) *wire.Down {
	m.t.Helper()
	if m.id > 0 {
		must(m.t, m.stream.Send(&wire.Up{Id: 1 << 60, Body: &wire.Up_KeepAlive{KeepAlive: &wire.KeepAlive{}}}))
	}
	m.id++
	up.Id = m.id
	must(m.t, m.stream.Send(up))
	for {
		d, err := m.stream.Recv()
		if must(m.t, err); d.Id == up.Id {
			return d
		}
	}
}

func (m *rawMount) do(c *wire.Command) *wire.Down {
	m.t.Helper()
	c.Seq, c.Acked = m.id+1, m.id
	return m.ask(&wire.Up{Body: &wire.Up_Command{Command: c}})
}

func (m *rawMount) end() {
	m.do(&wire.Command{Body: &wire.Command_EndSession{EndSession: &wire.EndSession{}}})
}

// next returns an inode's record with the next version.
func (m *rawMount) next(ino lcfs.Ino) meta.Inode {
	m.t.Helper()
	rows := m.ask(&wire.Up{Body: &wire.Up_Get{Get: &wire.Get{Inodes: []uint64{uint64(ino)}, Alone: true}}}).GetRows()
	n, err := meta.ParseInode(rows.Inodes[0])
	must(m.t, err)
	n.V++
	return n
}

// commit sends a commit until no lease is in its way.
func (m *rawMount) commit(build func() *meta.Commit) lcfs.Kind {
	m.t.Helper()
	for {
		d := m.do(&wire.Command{Body: &wire.Command_Commit{Commit: build().Append(nil)}})
		if !d.GetResult().GetLeased() {
			return lcfs.Kind(d.Kind)
		}
	}
}

// link gives an inode a name in a directory.
func (m *rawMount) link(dir lcfs.Ino, n meta.Inode) *meta.Commit {
	return &meta.Commit{Inodes: []meta.Inode{m.next(dir), n}, Dentries: []meta.Dentry{{Parent: dir, Name: n.FID[:],
		Ino: n.Ino, FID: n.FID, Type: uint8(n.Mode >> 12), Tag: []byte("tag")}}}
}

func inodeOf(t *testing.T, path string) lcfs.Ino {
	t.Helper()
	var st syscall.Stat_t
	must(t, syscall.Stat(path, &st))
	return lcfs.Ino(st.Ino)
}

// TestProjectRight has a member create a project, change another's, and take a temporary snapshot,
// with each right.
func TestProjectRight(t *testing.T) {
	c := cluster.New(t, cluster.Config{Masters: 1, Chunkservers: 1, Replicas: 1, Mounts: 1})
	id := newMember(t, c)
	m := newRawMount(t, c, id)
	defer m.end()
	var foreign fs.Project
	must(t, json.Unmarshal(runLcfs(t, c, "project", "create", "--json", filepath.Join(c.Mounts[0], "foreign")), &foreign))
	for _, flag := range []string{"", "--projects", "--projects=own", "--projects=false", "--projects=own",
		"--projects=true", "--projects=0"} {
		if flag != "" {
			addKey(t, c, id, flag)
		}
		var slots []fs.Slot
		must(t, json.Unmarshal(runLcfs(t, c, "key", "list", "--json", "--mount", c.Mounts[0]), &slots))
		all, own := flag == "--projects" || flag == "--projects=true", flag == "--projects=own"
		list := string(runLcfs(t, c, "key", "list", "--mount", c.Mounts[0]))
		if len(slots) != 2 || !slots[0].Projects || slots[1].Projects != all || slots[1].OwnProjects != own ||
			strings.Contains(list, "(manages its own projects)") != own {
			t.Errorf("after %q the members are %+v\n%s", flag, slots, list)
		}
		want := func(what string, may bool, d *wire.Down) {
			t.Helper()
			if may && d.Kind != 0 || !may && d.Kind != uint32(lcfs.NotPermitted) {
				t.Errorf("after %q, %s: %v", flag, what, d)
			}
		}
		want("create", all || own,
			m.do(&wire.Command{Body: &wire.Command_CreateProject{CreateProject: &wire.CreateProject{}}}))
		set := &wire.SetProject{Project: uint64(foreign.ID)}
		want("change another's", all, m.do(&wire.Command{Body: &wire.Command_SetProject{SetProject: set}}))
		want("take a temporary snapshot", all || own,
			m.ask(&wire.Up{Body: &wire.Up_TakeTemporary{TakeTemporary: &wire.Temporary{}}}))
	}
	for _, flags := range [][]string{{"--projects=mine"}, {"--projects="}, {"--projects=own", "--read-only"},
		{"--projects", "own"}} {
		cmd := c.Command(append([]string{"key", "add", "--mount", c.Mounts[0], id.Recipient(), id.MemberKey()}, flags...)...)
		if out, _ := cmd.CombinedOutput(); cmd.ProcessState.ExitCode() != 2 {
			t.Errorf("%q: %v, %s", flags, cmd.ProcessState, out)
		}
	}
}

// TestTemporaryDropsNoHistory has a member that may take temporary snapshots try to drop those of
// people and of other sessions, with all that it can learn about them.
func TestTemporaryDropsNoHistory(t *testing.T) {
	c := cluster.New(t, cluster.Config{Masters: 1, Chunkservers: 1, Replicas: 1, Mounts: 1})
	id := newMember(t, c)
	addKey(t, c, id, "--projects")
	m, other := newRawMount(t, c, id), newRawMount(t, c, id)
	defer m.end()
	defer other.end()
	const tag = 7
	runLcfs(t, c, "snapshot", "create", "history")
	name := other.ask(&wire.Up{Body: &wire.Up_TakeTemporary{TakeTemporary: &wire.Temporary{Tag: tag}}}).GetTemporary()
	seen := m.ask(&wire.Up{Body: &wire.Up_ListSnapshots{ListSnapshots: &wire.ListSnapshots{}}}).GetSnapshots()
	if len(seen.GetSnapshots()) != 1 || len(seen.Temporary) > 0 || name == "" {
		t.Fatalf("beside %q, the member sees %v", name, seen)
	}
	for _, tag := range []uint64{0, tag, seen.Snapshots[0].Number, seen.Newest} {
		d := m.ask(&wire.Up{Body: &wire.Up_DropTemporary{DropTemporary: &wire.Temporary{Tag: tag}}})
		if d.Kind != uint32(lcfs.NotFound) {
			t.Errorf("dropping %d: %v", tag, d)
		}
	}
	if d := m.ask(&wire.Up{Body: &wire.Up_TakeTemporary{TakeTemporary: &wire.Temporary{Tag: tag}}}); d.Kind != 0 {
		t.Error(d)
	}
	if list := string(runLcfs(t, c, "snapshot", "list")); !strings.Contains(list, "history") || !strings.Contains(list, name) {
		t.Errorf("the snapshots are\n%s", list)
	}
}

// TestHostileMountInProject has a member commit without a reservation, with false numbers of
// projects, and across a border.
func TestHostileMountInProject(t *testing.T) {
	c := cluster.New(t, cluster.Config{Masters: 1, Chunkservers: 1, Replicas: 1, Mounts: 1})
	path := filepath.Join(c.Mounts[0], "project")
	runLcfs(t, c, "project", "create", path, "--quota", "3K", "--files", "4")
	must(t, os.WriteFile(c.Mounts[0]+"/outside", make([]byte, 1024), 0o644))
	runLcfs(t, c, "sync", c.Mounts[0])
	top, outside := inodeOf(t, path), inodeOf(t, c.Mounts[0]+"/outside")
	id := newMember(t, c)
	m, honest := newRawMount(t, c, id), newRawMount(t, c, id)
	defer m.end()
	defer honest.end()
	want := func(what string, kind lcfs.Kind, build func() *meta.Commit) {
		t.Helper()
		if got := m.commit(build); got != kind {
			t.Fatalf("%s: kind %d (%v), want %d", what, got, got, kind)
		}
	}
	room := &wire.Amount{Bytes: 1024, Files: 1}
	if d := honest.do(&wire.Command{Body: &wire.Command_ReserveRoom{ReserveRoom: &wire.ReserveRoom{
		Project: uint64(m.next(top).Quota), Need: room, Want: room}}}); d.Kind != 0 {
		t.Fatal(d)
	}

	first := lcfs.Ino(m.do(&wire.Command{Body: &wire.Command_NewRange{NewRange: &wire.NewRange{Inodes: 3}}}).
		GetResult().GetFirst())
	for i, kind := range []lcfs.Kind{0, 0, lcfs.Quota} {
		// the file claims a home outside, and the number of the volume or of no project
		n := meta.Inode{Ino: first + lcfs.Ino(i), FID: lcfs.NewFID(), Mode: meta.TypeFile, V: 1, Parent: lcfs.RootIno,
			Quota: lcfs.Ino(i), Auth: []byte("auth")}
		want("create", kind, func() *meta.Commit { m.next(lcfs.RootIno); return m.link(top, n) })
	}
	rows := m.ask(&wire.Up{Body: &wire.Up_Get{Get: &wire.Get{Windows: []*wire.WindowRef{{Ino: uint64(outside)}}}}})
	extent, err := meta.ParseExtent(rows.GetRows().Extents[0].Row)
	must(t, err)
	for i, kind := range []lcfs.Kind{0, 0, lcfs.Quota} {
		want("share bytes", kind, func() *meta.Commit {
			n := m.next(first)
			n.Quota, n.Size, extent.Off = 0, 1<<20, int64(i)*4096
			return &meta.Commit{Inodes: []meta.Inode{n}, Extents: []meta.FileExtent{{Ino: first, Extent: extent}}}
		})
	}
	want("link into the project", lcfs.CrossDomain, func() *meta.Commit { return m.link(top, m.next(outside)) })
	want("link out of the project", lcfs.CrossDomain, func() *meta.Commit {
		n := m.next(first)
		n.Quota = 0
		return m.link(lcfs.RootIno, n)
	})
}
