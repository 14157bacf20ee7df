package master

import (
	"slices"
	"testing"
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/wire"
)

// startRivals returns two mounts of a formatted volume. Both return each lease at once.
func startRivals(t *testing.T) (first, second *fakeMount) {
	m, _ := startNew(t, testConfig(t))
	first, second = newMount(t, m), newMount(t, m)
	first.connect(&wire.Hello{})
	first.format()
	second.connect(&wire.Hello{})
	first.connect(&wire.Hello{Acked: first.seq}) // gives up the volume lease
	return first, second
}

func nextVersionOf(n meta.Inode) *wire.Command {
	n.V++
	return commit(&meta.Commit{Inodes: []meta.Inode{n}})
}

func TestStaleCommitMissesLog(t *testing.T) { inVirtualTime(t, testStaleCommitMissesLog) }

func testStaleCommitMissesLog(t *testing.T) {
	first, second := startRivals(t)
	root, _ := first.inode(lcfs.RootIno)
	applied := nextVersionOf(root)
	first.must(applied)
	time.Sleep(time.Millisecond) // the leases go back
	d := second.do(nextVersionOf(root))
	if r := d.GetResult(); d.Kind != uint32(lcfs.Conflict) || r.V != 0 || len(r.GetRows().GetInodes()) != 1 {
		t.Errorf("a commit from an old record gets %v", d)
	}
	if d := first.repeat(applied); d.Kind != 0 {
		t.Errorf("the repetition of the applied commit gets %v", d)
	}
}

// TestUnusedTurnEnds has a mount take a turn, and neither commit nor release it.
func TestUnusedTurnEnds(t *testing.T) { inVirtualTime(t, testUnusedTurnEnds) }

func testUnusedTurnEnds(t *testing.T) {
	first, second := startRivals(t)
	inodes := []uint64{uint64(lcfs.RootIno)}
	first.get(&wire.Get{Inodes: inodes, Firm: &wire.FirmTurn{Number: 1, Millis: 300}})
	began := time.Now()
	second.get(&wire.Get{Inodes: inodes, Firm: &wire.FirmTurn{Number: 1, Millis: 300}})
	if waited := time.Since(began); waited < 200*time.Millisecond || waited > time.Second {
		t.Errorf("the next turn begins after %v", waited)
	}
}

// TestGrantListsFileFromHello has a mount reconnect while it has a new file open, whose creation is
// still pending. The leader cannot know the file's directory from that hello.
func TestGrantListsFileFromHello(t *testing.T) { inVirtualTime(t, testGrantListsFileFromHello) }

func testGrantListsFileFromHello(t *testing.T) {
	first, second := startRivals(t)
	ino := first.newRange()
	root, _ := first.inode(lcfs.RootIno)
	dirs, open := []uint64{uint64(lcfs.RootIno)}, []uint64{uint64(ino)}
	first.connect(&wire.Hello{Acked: first.seq, Leases: true, Write: dirs, Open: open})
	first.must(commit(create(root, ino, "file")))
	first.say(&wire.Up{Body: &wire.Up_Returned{Returned: &wire.Returned{Dirs: dirs, Open: open}}})
	second.wantGrantToList(ino)
}

// TestGrantListsFileAfterVolumeLease has the return of the volume lease list a new file, whose
// commit the state does not have yet.
func TestGrantListsFileAfterVolumeLease(t *testing.T) {
	inVirtualTime(t, testGrantListsFileAfterVolumeLease)
}

func testGrantListsFileAfterVolumeLease(t *testing.T) {
	first, second := startRivals(t)
	ino := first.newRange()
	root, _ := first.inode(lcfs.RootIno)
	made, open := create(root, ino, "file"), []uint64{uint64(ino)}
	early := commit(create(meta.Inode{Ino: root.Ino, Mode: root.Mode}, ino, "file"))
	early.Held = open
	if d := first.do(early); d.Kind == 0 { // a refusal leaves the leader as a commit under way does
		t.Fatal("a commit from an old record is applied")
	}
	first.say(&wire.Up{Body: &wire.Up_Returned{Returned: &wire.Returned{Number: 1, Open: open}}})
	first.must(commit(made))
	second.wantGrantToList(ino)
}

// wantGrantToList asks for the write lease on the root, under which another mount has a file open.
func (f *fakeMount) wantGrantToList(ino lcfs.Ino) {
	f.t.Helper()
	f.connect(&wire.Hello{Leases: true})
	f.get(&wire.Get{Inodes: []uint64{uint64(lcfs.RootIno)}, Series: true})
	if grant := f.awaitUnasked().GetGrant(); !grant.GetWrite() || !slices.Equal(grant.Open, []uint64{uint64(ino)}) {
		f.t.Errorf("the grant is %v, want a write lease that lists the open inode %d", grant, ino)
	}
}
