package master

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"lcfs/fs"
	"lcfs/master/internal/snapshots"
	"lcfs/master/internal/state"
	"lcfs/pkg/fault"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
	"lcfs/test/harness/memnet"
)

var byOperator = snapshots.Taker{IsOperator: true}

// snapshotNames returns those of all snapshots that can be read.
func snapshotNames(m *Master) (names []string) {
	m.self.State.View(func(v *state.View) {
		for _, s := range v.Snapshots() {
			if !s.Going {
				names = append(names, s.Name)
			}
		}
	})
	return names
}

// TestSnapshotsOfClients: a client may take and list snapshots. It can neither delete them nor stop
// them from being taken, as whoever has broken into it must not.
func TestSnapshotsOfClients(t *testing.T) { inVirtualTime(t, testSnapshotsOfClients) }

func testSnapshotsOfClients(t *testing.T) {
	m, _ := startNew(t, testConfig(t))
	f := newMount(t, m)
	f.connect(&wire.Hello{})
	conn, err := memnet.Of(t).DialMaster(m.Addr(), f.identity)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	c := wire.NewAdminClient(conn)
	take := func(name string) error {
		_, err := c.TakeSnapshot(t.Context(), &wire.TakeSnapshotRequest{Name: name})
		return wire.FromStatus(err)
	}
	if err := take("early"); lcfs.KindOf(err) != lcfs.NotFound {
		t.Errorf("without a volume: %v", err)
	}
	f.format()
	for name, want := range map[string]lcfs.Kind{"a/b": lcfs.Invalid, "latest": lcfs.Invalid, "-f": lcfs.Invalid,
		".utc": lcfs.Invalid, "..": lcfs.Invalid, "a\nb": lcfs.Invalid} {
		if err := take(name); lcfs.KindOf(err) != want {
			t.Errorf("the name %q gives %v", name, err)
		}
	}
	if err := take("mine"); err != nil {
		t.Fatal(err)
	}
	if err := take("mine"); lcfs.KindOf(err) != lcfs.Exist {
		t.Errorf("the same name again gives %v", err)
	}
	if r, err := c.ListSnapshots(t.Context(), &wire.ListSnapshotsRequest{}); err != nil ||
		len(r.Snapshots.Snapshots) != 1 || r.Schedule["hourly"] != "24" {
		t.Errorf("the list: %v, %v", r, err)
	}
	_, err = c.DeleteSnapshot(t.Context(), &wire.DeleteSnapshotRequest{Name: "mine"})
	if lcfs.KindOf(wire.FromStatus(err)) != lcfs.AccessDenied {
		t.Errorf("a client deletes one: %v", err)
	}
	_, err = c.ScheduleSnapshots(t.Context(), &wire.ScheduleSnapshotsRequest{Values: map[string]string{"hourly": "0"}})
	if lcfs.KindOf(wire.FromStatus(err)) != lcfs.AccessDenied {
		t.Errorf("a client changes the schedule: %v", err)
	}
	if got := snapshotNames(m); !slices.Equal(got, []string{"mine"}) {
		t.Errorf("there are %q", got)
	}
}

// TestSnapshotAsksMounts: before a manual snapshot, the leader asks each mount to flush. The answer
// names the mounts that do not.
func TestSnapshotAsksMounts(t *testing.T) { inVirtualTime(t, testSnapshotAsksMounts) }

func testSnapshotAsksMounts(t *testing.T) {
	m, _ := startNew(t, testConfig(t))
	f := newMount(t, m)
	f.connect(&wire.Hello{Flushes: true})
	f.format()
	for _, old := range []bool{false, true} {
		if old {
			newMount(t, m).connect(&wire.Hello{})
		}
		type reply struct {
			without []string
			err     error
		}
		got := make(chan reply, 1)
		go func() {
			_, without, err := m.leading.Load().snapshots.Take(t.Context(), byOperator, state.AllVolumes, "")
			got <- reply{without, err}
		}()
		var asked *wire.Flush
		for asked == nil {
			asked = f.awaitUnasked().GetFlush()
		}
		if names := snapshotNames(m); len(names) > 1 || !old && len(names) > 0 {
			t.Error("it was taken before the mount had sent all")
		}
		f.say(&wire.Up{Body: &wire.Up_Flushed{Flushed: &wire.Flushed{Number: asked.Number}}})
		if r := <-got; r.err != nil || len(r.without) > 0 != old {
			t.Errorf("with an old mount %v: without %q, %v", old, r.without, r.err)
		}
	}
}

// TestSnapshotFreedByNextLeader stops the master while it frees what a snapshot had. The next
// leader goes on until nothing is left.
func TestSnapshotFreedByNextLeader(t *testing.T) { inVirtualTime(t, testSnapshotFreedByNextLeader) }

func testSnapshotFreedByNextLeader(t *testing.T) {
	c := testConfig(t)
	m, stop := startNew(t, c)
	f := newMount(t, m)
	f.connect(&wire.Hello{})
	f.format()
	root, _ := f.inode(lcfs.RootIno)
	first := lcfs.Ino(f.must(&wire.Command{Body: &wire.Command_NewRange{NewRange: &wire.NewRange{Inodes: 1200}}}).First)
	made := &meta.Commit{}
	for i := range lcfs.Ino(1200) {
		one := create(root, first+i, fmt.Sprint(i))
		made.Inodes, made.Dentries = append(made.Inodes, one.Inodes[1]), append(made.Dentries, one.Dentries...)
	}
	root.V++
	f.must(commit(&meta.Commit{Inodes: append([]meta.Inode{root}, made.Inodes...), Dentries: made.Dentries}))
	l := m.leading.Load()
	if _, _, err := l.snapshots.Take(t.Context(), byOperator, state.AllVolumes, "one"); err != nil {
		t.Fatal(err)
	}
	root.V++
	for i := range made.Inodes {
		made.Inodes[i].V++
	}
	f.must(commit(&meta.Commit{Inodes: append([]meta.Inode{root}, made.Inodes...), Removed: made.Dentries}))
	var dropped state.Snapshot
	m.self.State.View(func(v *state.View) { dropped = v.Snapshots()[0] })
	if _, err := l.settle(&state.DropSnapshot{Number: dropped.Number}); err != nil {
		t.Fatal(err)
	}
	if r, err := l.settle(&state.FreeSnapshot{Number: dropped.Number}); err != nil || !r.More {
		t.Fatalf("the first step: %v, %v", r, err)
	}
	stop()
	m, _ = start(t, c)
	harness.Await(t, "the next leader to free it", func() (isGone bool) {
		isDropped := func(s state.Snapshot) bool { return s.Number == dropped.Number }
		m.self.State.View(func(v *state.View) { isGone = !slices.ContainsFunc(v.Snapshots(), isDropped) })
		return isGone
	})
}

// TestScheduledSnapshot: a leader takes the first snapshot of a new volume after ten minutes, and
// the next leader takes none in the same hour.
func TestScheduledSnapshot(t *testing.T) { inVirtualTime(t, testScheduledSnapshot) }

func testScheduledSnapshot(t *testing.T) {
	c := testConfig(t)
	m, stop := startNew(t, c)
	f := newMount(t, m)
	f.connect(&wire.Hello{})
	f.format()
	if time.Sleep(9 * time.Minute); len(snapshotNames(m)) > 0 {
		t.Error("a brand-new volume has a snapshot")
	}
	harness.Await(t, "a snapshot", func() bool { return len(snapshotNames(m)) > 0 })
	first := snapshotNames(m)[0]
	stop()
	m, _ = start(t, c)
	l := m.leading.Load()
	if _, err := l.settle(&state.TakeSnapshot{Name: "old", Scheduled: true}); err != nil {
		t.Fatal(err)
	}
	// the schedule keeps the last one of the hour, so it has looked once the other is gone
	time.Sleep(2 * time.Minute)
	harness.Await(t, "the leader to look", func() bool { return !slices.Contains(snapshotNames(m), first) })
	if got := snapshotNames(m); !slices.Equal(got, []string{"old"}) {
		t.Errorf("there are %q", got)
	}
}

// mountSmallDisk returns a directory that has a disk of a size such as 600m, or skips the test.
func mountSmallDisk(t *testing.T, size string) string {
	if os.Geteuid() != 0 && os.Getenv("CI") != "true" {
		t.Skip("a small disk needs root, to mount one")
	}
	if testing.Short() {
		t.Skip("slow")
	}
	disk := t.TempDir()
	if err := unix.Mount("tmpfs", disk, "tmpfs", 0, "size="+size); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := unix.Unmount(disk, unix.MNT_DETACH); err != nil { // raft leaves failed snapshots open
			t.Error(err)
		}
	})
	return disk
}

// TestSnapshotsMakeRoom writes more to a small disk than fits there, and deletes it. The snapshots
// that were taken by themselves go, the oldest first, before the program hears that there is no
// room. The one that a person took stays, with its files.
func TestSnapshotsMakeRoom(t *testing.T) { inVirtualTime(t, testSnapshotsMakeRoom) }

func testSnapshotsMakeRoom(t *testing.T) {
	disk := mountSmallDisk(t, "600m")
	w := &checkedCluster{t: t}
	w.m, w.stop = startNew(t, testConfig(t))
	w.add(filepath.Join(disk, "cs"))
	l := w.m.leading.Load()
	if err := l.snapshots.SetSchedule(map[string]string{"hourly": "0", "daily": "0", "weekly": "0"}); err != nil {
		t.Fatal(err) // it would keep one of this hour
	}
	p := newProgram(t, w.m)
	p.write("mine", 16<<20)
	if _, without, err := l.snapshots.Take(t.Context(), byOperator, state.AllVolumes, "mine"); err != nil ||
		len(without) > 0 {
		t.Fatal(without, err)
	}
	p.remove("mine")
	const scheduled = 14
	for i := range scheduled {
		p.write("large", 64<<20)
		if _, err := l.settle(&state.TakeSnapshot{Name: fmt.Sprint(i), Scheduled: true}); err != nil {
			t.Fatal(err)
		}
		p.remove("large")
	}
	names := snapshotNames(w.m)
	if names[0] != "mine" || len(names) < 2 || names[len(names)-1] != fmt.Sprint(scheduled-1) {
		t.Errorf("of %d there are %q", scheduled, names)
	}
	if s := l.reporter.Status(); s.Snapshots.Yielded == 0 || s.Snapshots.Yielded != scheduled+1-len(names) {
		t.Errorf("the status has %+v, there are %q", s.Snapshots, names)
	}
	past, err := p.volume.Snapshot(t.Context(), "mine")
	if err != nil {
		t.Fatal(err)
	}
	a, err := past.Lookup(t.Context(), lcfs.RootIno, "mine")
	if err != nil {
		t.Fatal(err)
	}
	got := make([]byte, 16<<20)
	n, err := past.Read(t.Context(), fs.File{Ino: a.Ino}, 0, got)
	if err != nil || !bytes.Equal(got[:n], content("mine", 16<<20)) {
		t.Errorf("the snapshot that stays has %d bytes of its file, %v", n, err)
	}
}

// TestSnapshotsMakeRoomForNames has the disk of the masters' state get full: a snapshot that was
// taken by itself goes, and one that a person took stays.
func TestSnapshotsMakeRoomForNames(t *testing.T) { inVirtualTime(t, testSnapshotsMakeRoomForNames) }

func testSnapshotsMakeRoomForNames(t *testing.T) {
	c, faults := testConfig(t), new(fault.Set)
	c.Fault = faults
	m, _ := startNew(t, c)
	f := newMount(t, m)
	f.connect(&wire.Hello{})
	f.format()
	l := m.leading.Load()
	if err := l.snapshots.SetSchedule(map[string]string{"hourly": "0", "daily": "0", "weekly": "0"}); err != nil {
		t.Fatal(err)
	}
	for _, s := range []state.TakeSnapshot{{Name: "by itself", Scheduled: true}, {Name: "mine"}} {
		if _, err := l.settle(&s); err != nil {
			t.Fatal(err)
		}
	}
	for i := range 12 { // about a second each; then there is room again
		faults.Fail("state.checkpoint", faults.Hits("state.checkpoint")+i+1,
			&os.PathError{Op: "write", Path: "state", Err: syscall.ENOSPC})
	}
	if _, err := l.settle(&state.CloseChunk{Chunk: 1}); err != nil { // something to write
		t.Fatal(err)
	}
	harness.Await(t, "a snapshot to go", func() bool { return slices.Equal(snapshotNames(m), []string{"mine"}) })
	harness.Await(t, "room", func() bool { return !m.self.State.IsFull() })
}

// program writes files through a volume of a mount, without a kernel.
type program struct {
	t      *testing.T
	volume *fs.Volume
}

func newProgram(t *testing.T, m *Master) *program {
	t.Helper()
	id, err := keys.NewIdentity()
	if err != nil {
		t.Fatal(err)
	}
	began := time.Now()
	cfg := fs.Config{Masters: []string{m.Addr()}, Identity: join(t, m, lcfs.RoleClient, ""), Keys: id,
		Network: memnet.Of(t), Clock: func() time.Duration { return time.Since(began) },
		Log: slog.New(slog.DiscardHandler)}
	if err := fs.Format(t.Context(), cfg, func(*keys.Identity) error { return nil }); err != nil {
		t.Fatal(err)
	}
	p := &program{t: t}
	if p.volume, err = fs.Open(t.Context(), cfg); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := p.volume.Close(context.Background()); err != nil {
			t.Error(err)
		}
	})
	return p
}

// content returns bytes that cannot be compressed.
func content(name string, size int) []byte {
	b := make([]byte, size)
	_, _ = rand.NewChaCha8(sha256.Sum256([]byte(name))).Read(b)
	return b
}

func (p *program) write(name string, size int) {
	p.t.Helper()
	files, ctx := p.volume.Files(), p.t.Context()
	a, err := files.Create(ctx, lcfs.RootIno, name, meta.TypeFile|0o644, 0, fs.Caller{})
	if err != nil {
		p.t.Fatal(err)
	}
	f, err := files.Open(ctx, a.Ino, false)
	if err != nil {
		p.t.Fatal(err)
	}
	defer files.Release(a.Ino)
	off := int64(0)
	for piece := range slices.Chunk(content(name, size), 1<<20) {
		if err := files.Write(ctx, f, off, piece); err != nil {
			p.t.Fatal(err)
		}
		off += int64(len(piece))
	}
	if err := files.FsyncFile(ctx, f); err != nil {
		p.t.Fatal(err)
	}
}

func (p *program) remove(name string) {
	p.t.Helper()
	if err := p.volume.Files().Unlink(p.t.Context(), lcfs.RootIno, name); err != nil {
		p.t.Fatal(err)
	}
}
