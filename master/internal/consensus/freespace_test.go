package consensus

import (
	"errors"
	"testing"

	"lcfs/pkg/disktest"
	"lcfs/pkg/lcfs"
	"lcfs/test/harness"
)

// TestFullCopyingDisk has others fill a disk with btrfs. A master goes on, as its log is written in
// place. Once a snapshot shares the log's blocks, it refuses commands, and goes on when there is
// room.
func TestFullCopyingDisk(t *testing.T) {
	dir := disktest.Image(t, "btrfs", 256<<20)
	n := openNode(t, testConfig(t, new(lan), "m1", dir+"/master"), new(tally))
	t.Cleanup(func() { _ = n.Close() }) // before the disk goes
	if err := n.Bootstrap(); err != nil {
		t.Fatal(err)
	}
	harness.Await(t, "leading", isLeading(n))
	mustPropose(t, n, "with room")
	free := disktest.Fill(t, dir)
	for range 10 {
		mustPropose(t, n, "in place")
	}
	free()
	if n.MayWaitForRoom() {
		t.Error("commands may wait for room although the log is written in place")
	}

	disktest.Run(t, "btrfs", "subvolume", "snapshot", dir, dir+"/snapshot")
	harness.Await(t, "a warning", func() bool { return !n.log.LacksRoom() && n.MayWaitForRoom() })
	free = disktest.Fill(t, dir)
	harness.Await(t, "no room", n.log.LacksRoom)
	if _, err := n.ProposeFreeing(t.Context(), []byte("refused")); !errors.Is(err, lcfs.NoSpace) {
		t.Errorf("a command on a full disk: %v", err)
	}
	term := n.raft.CurrentTerm()
	wait, late := n.singleVoter.submit([]byte("taken before the disk was full")), make(chan error)
	go func() {
		_, err := wait()
		late <- err
	}()
	harness.Await(t, "a write that waits", func() bool { return n.log.CurrentWriteAge() > 0 })
	free()
	if err := <-late; err != nil || n.raft.CurrentTerm() != term {
		t.Errorf("the command that had to wait: %v, in term %d after %d", err, n.raft.CurrentTerm(), term)
	}
	harness.Await(t, "room", func() bool { return !n.log.LacksRoom() })
	mustPropose(t, n, "with room again")
}
