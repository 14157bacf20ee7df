package master

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"lcfs/internal/status"
	"lcfs/master/internal/replicas"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
)

// projectCluster is a checkedCluster with two copies, whose mount manages projects.
type projectCluster struct{ codingCluster }

func newProjectCluster(t *testing.T, servers int) projectCluster {
	w := projectCluster{codingCluster{newCheckedCluster(t, servers, 2)}}
	w.mount.do(&wire.Command{Body: &wire.Command_EndSession{EndSession: &wire.EndSession{}}})
	w.mount = newMount(t, w.m)
	w.mount.helloWith(w.owner, &wire.Hello{Shards: true, Projects: true})
	w.next = w.mount.newRange()
	return w
}

func (w projectCluster) ask(id lcfs.ProjectID, replicas uint32) {
	w.t.Helper()
	w.mount.must(&wire.Command{Body: &wire.Command_SetProject{SetProject: &wire.SetProject{Project: uint64(id),
		Replicas: &replicas}}})
}

// share creates a file in a project that has the bytes of a chunk.
func (w projectCluster) share(id lcfs.ProjectID, chunk uint64) {
	w.t.Helper()
	var p state.Project
	w.m.self.State.View(func(v *state.View) { p, _ = v.Project(id) })
	top, _ := w.mount.inode(p.Top)
	c := create(top, w.next, fmt.Sprint("file", w.next))
	c.Inodes[1].Parent, c.Dentries[0].Parent = top.Ino, top.Ino
	c.Extents = []meta.FileExtent{{Ino: w.next, Extent: w.made[chunk].Extents[0].Extent}}
	w.next++
	w.mount.must(commit(c))
}

// move is share, and removes the chunk's file in the volume.
func (w projectCluster) move(id lcfs.ProjectID, chunk uint64) {
	w.t.Helper()
	w.share(id, chunk)
	root, _ := w.mount.inode(lcfs.RootIno)
	file, _ := w.mount.inode(w.made[chunk].Inodes[1].Ino)
	root.V++
	file.V++
	w.mount.must(commit(&meta.Commit{Inodes: []meta.Inode{root, file}, Removed: w.made[chunk].Dentries}))
}

// reachHealth waits until the status has this health, and a reason with these words unless they are
// "".
func (w projectCluster) reachHealth(health, words string) (s *status.Cluster) {
	w.t.Helper()
	harness.Await(w.t, health+" "+words, func() bool {
		s = w.leader().reporter.Status()
		return s.Health == health && (words == "" ||
			slices.ContainsFunc(s.Reasons, func(r status.Reason) bool { return strings.Contains(r.What, words) }))
	})
	return s
}

// TestProjectReplicas follows chunks through shares, changes of the rules, and the loss of a
// server.
func TestProjectReplicas(t *testing.T) { inVirtualTime(t, testProjectReplicas) }

func testProjectReplicas(t *testing.T) {
	w := newProjectCluster(t, 4)
	ids := w.mount.makeProjectDirs(2)
	safe, scratch := ids[0], ids[1]
	plain, shared, moved := w.write(1000, true), w.write(1000, true), w.write(1000, true)
	w.ask(scratch, 1)
	w.share(scratch, plain)
	w.share(safe, shared)
	w.move(scratch, moved)
	w.ask(safe, 3)
	w.awaitForm(shared, "0 0 0")
	w.awaitForm(moved, "0")
	w.awaitForm(plain, "0 0")
	if s := w.reachHealth(status.Healthy, ""); s.Chunks.Healthy != 3 || len(s.Chunks.Groups) != 3 {
		t.Errorf("chunks: %+v", s.Chunks)
	}
	if one, two := w.leader().replicas.StatFS(scratch), w.leader().replicas.StatFS(0); one.Capacity/2 != two.Capacity {
		t.Errorf("%d bytes fit with one replica, and %d with two", one.Capacity, two.Capacity)
	}

	w.share(safe, moved)
	w.awaitForm(moved, "0 0 0")
	lost := w.holder(shared, 0)
	w.stopServer(int(lost[len(lost)-1] - '0'))
	harness.Await(t, "the repair", func() bool {
		return w.form(shared) == "0 0 0" && w.form(moved) == "0 0 0" && w.form(plain) == "0 0"
	})
	err := w.leader().admin.Drain(t.Context(), w.row(shared).Replicas[3].Server,
		func(*wire.DrainProgress) error { return nil })
	if lcfs.KindOf(err) != lcfs.Invalid {
		t.Errorf("a drain that leaves two servers for three replicas: %v", err)
	}
	w.ask(safe, 4)
	w.reachHealth(status.Degraded, "a project wants 4 replicas")

	w.ask(safe, 1)
	w.awaitForm(moved, "0")
	w.awaitForm(shared, "0 0")
	w.mount.must(&wire.Command{Body: &wire.Command_DeleteProject{
		DeleteProject: &wire.DeleteProject{Project: uint64(scratch)}}})
	w.awaitForm(moved, "0 0")
	if wrong := w.leader().reporter.Status().Chunks; wrong.UnderReplicated > 0 {
		t.Errorf("chunks: %+v", wrong)
	}
}

func TestChunkOpensWithReplicas(t *testing.T) { inVirtualTime(t, testChunkOpensWithReplicas) }

func testChunkOpensWithReplicas(t *testing.T) {
	w := newProjectCluster(t, 3)
	open := func(asked uint32, want int) {
		t.Helper()
		salt := lcfs.NewSalt()
		r := w.mount.must(&wire.Command{Body: &wire.Command_OpenChunk{OpenChunk: &wire.OpenChunk{Suite: 1,
			Salt: salt[:], Vid: make([]byte, 16), Replicas: asked}}})
		if got := len(r.Rows.Chunks[0].Replicas); got != want {
			t.Errorf("a chunk for %d replicas has %d, want %d", asked, got, want)
		}
	}
	open(1, 2) // there is no project
	w.mount.makeProjectDirs(1)
	open(0, 2)
	open(1, 1)
	open(3, 3)
	if s := w.leader().reporter.Status(); s.Chunks.Healthy != 4 {
		t.Errorf("chunks: %+v", s.Chunks)
	}
	open(1<<8+1, 3)
	if err := w.leader().admin.ChangeSettings(map[string]string{"min-replicas": "2"}); err != nil {
		t.Fatal(err)
	}
	open(1, 2)
}

// TestProjectShards: each chunk gets the code for its own number of replicas.
func TestProjectShards(t *testing.T) { inVirtualTime(t, testProjectShards) }

func testProjectShards(t *testing.T) {
	w := newProjectCluster(t, 5)
	id := w.mount.makeProjectDirs(1)[0]
	plain, shared := w.write(codedSize, true), w.write(codedSize, true)
	w.setCoding("on", "0s")
	coded := func(chunk uint64, parity uint8, form string) {
		t.Helper()
		harness.Await(t, form, func() bool { return w.row(chunk).Code.Parity == parity && w.form(chunk) == form })
	}
	coded(shared, 1, "1 2 3 4")
	w.ask(id, 3)
	w.share(id, shared)
	coded(shared, 2, "1 2 3 4")
	coded(plain, 1, "1 2 3 4")
}

// TestOpenChunkLetsCodingRun: repair leaves an open chunk with too few replicas alone for a while.
// Programs that move new files into a project make such chunks all the time.
func TestOpenChunkLetsCodingRun(t *testing.T) { inVirtualTime(t, testOpenChunkLetsCodingRun) }

func testOpenChunkLetsCodingRun(t *testing.T) {
	w := newProjectCluster(t, 4)
	id := w.mount.makeProjectDirs(1)[0]
	w.ask(id, 3)
	large := w.write(codedSize, true)
	time.Sleep(time.Second) // repair closes a chunk at once if a server has come since its opening
	open := w.write(1000, false)
	w.share(id, open)
	w.setCoding("on", "0s")
	time.Sleep(replicas.ThinLife / 2)
	if c := w.row(open); c.State != state.ChunkOpen || w.form(large) != "1 2 3" {
		t.Errorf("beside the chunk %+v, the large one has the form %q", c, w.form(large))
	}
	w.awaitForm(open, "0 0 0")
}
