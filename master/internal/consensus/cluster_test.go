package consensus

import (
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"sync"
	"testing"

	"lcfs/pkg/lcfs"
	"lcfs/test/harness"
	"lcfs/test/harness/memnet"
)

// masters is a cluster of three.
type masters struct {
	lan      lan
	dir      string
	log      *slog.Logger // of nodes that start; may be nil
	nodes    map[lcfs.ServerID]*Node
	machines map[lcfs.ServerID]*tally
}

func startMasters(t *testing.T) *masters {
	c := &masters{dir: t.TempDir(), nodes: map[lcfs.ServerID]*Node{}, machines: map[lcfs.ServerID]*tally{}}
	for _, id := range []lcfs.ServerID{"m1", "m2", "m3"} {
		c.start(t, id, new(tally))
	}
	if err := c.nodes["m1"].Bootstrap(); err != nil {
		t.Fatal(err)
	}
	harness.Await(t, "m1 leading", isLeading(c.nodes["m1"]))
	for _, id := range []lcfs.ServerID{"m2", "m3"} {
		c.add(t, id)
	}
	return c
}

func (c *masters) start(t *testing.T, id lcfs.ServerID, m *tally) {
	t.Helper()
	c.machines[id] = m
	cfg := testConfig(t, &c.lan, id, filepath.Join(c.dir, string(id)))
	cfg.Log = c.log
	c.nodes[id] = openNode(t, cfg, m)
}

func (c *masters) add(t *testing.T, id lcfs.ServerID) {
	t.Helper()
	if err := c.awaitLeader(t).Add(t.Context(), c.nodes[id].Peer(), func() bool { return true }); err != nil {
		t.Fatal(err)
	}
}

// awaitLeader waits for one among the nodes that are not cut off.
func (c *masters) awaitLeader(t *testing.T) (n *Node) {
	t.Helper()
	harness.Await(t, "any leader", func() bool {
		for id, candidate := range c.nodes {
			if id != c.lan.off && isLeading(candidate)() {
				n = candidate
				return true
			}
		}
		return false
	})
	return n
}

// propose repeats what was not taken; tally counts a command twice if its outcome was
// unknown, so that is no success.
func (c *masters) propose(t *testing.T, cmd []byte) {
	t.Helper()
	harness.Await(t, "a command taken", func() bool {
		_, err := c.awaitLeader(t).Propose(t.Context(), cmd)
		return err == nil
	})
}

// awaitSameState waits until all nodes have the same state.
func (c *masters) awaitSameState(t *testing.T) {
	t.Helper()
	harness.Await(t, "one state everywhere", func() bool {
		a, b := c.machines["m1"].state(), c.machines["m2"].state()
		return a == b && b == c.machines["m3"].state()
	})
}

func TestLeaderDies(t *testing.T) { memnet.Run(t, testLeaderDies) }

func testLeaderDies(t *testing.T) {
	c := startMasters(t)
	for i := range 50 {
		c.propose(t, fmt.Append(nil, i))
	}
	old := c.awaitLeader(t)
	if err := old.Verify(t.Context()); err != nil {
		t.Fatal(err)
	}
	_, _, term := old.Leader()
	id := old.cfg.ID
	c.lan.disconnect(id)
	next := c.awaitLeader(t)
	if _, _, now := next.Leader(); next == old || now <= term {
		t.Fatalf("%s leads in term %d after %s in %d", next.cfg.ID, now, id, term)
	}
	harness.Await(t, "the old leader noticing", func() bool { return !isLeading(old)() })
	_, err := old.Propose(t.Context(), []byte("lost"))
	if !errors.Is(err, lcfs.Unavailable) {
		t.Fatalf("a deposed leader answered %v", err)
	}
	for i := range 50 {
		c.propose(t, fmt.Append(nil, i))
	}
	if err := old.Close(); err != nil {
		t.Fatal(err)
	}
	c.lan.disconnect("")
	c.start(t, id, c.machines[id])
	c.awaitSameState(t)
	if n := c.machines["m1"].state()[1]; n < 100 {
		t.Errorf("%d commands", n)
	}
}

// TestLeadersDiskHangs has the leader wait for its disk: another one leads, whom it
// follows once the disk answers.
func TestLeadersDiskHangs(t *testing.T) { memnet.Run(t, testLeadersDiskHangs) }

func testLeadersDiskHangs(t *testing.T) {
	c := startMasters(t)
	old := c.awaitLeader(t)
	faults := old.cfg.Fault
	reached, release := faults.Block("consensus.log.write", faults.Hits("consensus.log.write")+1)
	release = sync.OnceFunc(release)
	defer release()
	lost := make(chan error, 1)
	go func() {
		_, err := old.Propose(t.Context(), []byte("lost"))
		lost <- err
	}()
	<-reached
	harness.Await(t, "the old leader giving up", func() bool { return !isLeading(old)() })
	c.propose(t, []byte("goes on"))
	release()
	if err := <-lost; !errors.Is(err, lcfs.Unknown) {
		t.Errorf("a command that the others never got was answered %v", err)
	}
	c.awaitSameState(t)
}

// TestLeaderCannotBeReached has nobody connect to the leader, who can connect to all.
func TestLeaderCannotBeReached(t *testing.T) { memnet.Run(t, testLeaderCannotBeReached) }

func testLeaderCannotBeReached(t *testing.T) {
	c := startMasters(t)
	old := c.awaitLeader(t)
	c.lan.mu.Lock()
	c.lan.deaf = old.cfg.ID
	c.lan.mu.Unlock()
	harness.Await(t, "another leader", func() bool { return !isLeading(old)() && c.awaitLeader(t) != old })
	c.propose(t, []byte("goes on"))
	if isLeading(old)() {
		t.Error("the old leader leads again")
	}
}

// A leader that is cut off has a long tail that nobody else has. When it comes back, the others
// have dropped the log that would prove it, so it gets a snapshot that ends before its tail does.
func TestSnapshotReplacesLongerLog(t *testing.T) { memnet.Run(t, testSnapshotReplacesLongerLog) }

func testSnapshotReplacesLongerLog(t *testing.T) {
	c := startMasters(t)
	big := make([]byte, lcfs.MaxCommand)
	c.propose(t, big)
	old := c.awaitLeader(t)
	c.lan.disconnect(old.cfg.ID)
	var wg sync.WaitGroup
	for range 400 {
		wg.Go(func() {
			if _, err := old.Propose(t.Context(), []byte("lost")); err == nil {
				t.Error("a command was taken without a majority")
			}
		})
	}
	wg.Wait()
	_, tail := old.log.Bounds()
	next := c.awaitLeader(t)
	c.growLogPastSnapshots(t)
	if first, last := next.log.Bounds(); first < 10 || last >= tail {
		t.Fatalf("the log goes from %d to %d, the old leader's to %d", first, last, tail)
	}
	c.lan.disconnect("")
	c.awaitSameState(t)
	c.propose(t, big)
	c.awaitSameState(t)
}

// A snapshot arrives, but not the word that it did.
func TestAnswerToSnapshotIsLost(t *testing.T) { memnet.Run(t, testAnswerToSnapshotIsLost) }

func testAnswerToSnapshotIsLost(t *testing.T) {
	c := startMasters(t)
	var id lcfs.ServerID
	for id = range c.nodes {
		if c.nodes[id] != c.awaitLeader(t) {
			break
		}
	}
	m := c.machines[id]
	restoring, goOn := make(chan struct{}), make(chan struct{})
	var once sync.Once
	m.restored = func() { once.Do(func() { close(restoring); <-goOn }) }
	c.lan.disconnect(id)
	c.growLogPastSnapshots(t)
	c.lan.disconnect("")
	<-restoring
	c.lan.disconnect(id)
	close(goOn)
	harness.Await(t, "the snapshot in place", func() bool { return c.nodes[id].applier.applied.Load() > 20 })
	c.lan.disconnect("")
	c.propose(t, []byte("more"))
	c.awaitSameState(t)
}

// growLogPastSnapshots makes everybody but those who are cut off forget the first entries.
func (c *masters) growLogPastSnapshots(t *testing.T) {
	t.Helper()
	for range 2 {
		for range 20 { // 5 MiB, more than two segments
			c.propose(t, make([]byte, lcfs.MaxCommand))
		}
		for id, n := range c.nodes {
			if id != c.lan.off {
				if err := n.Snapshot(); err != nil {
					t.Fatal(err)
				}
			}
		}
	}
}

func TestMemberWithNewDirectory(t *testing.T) { memnet.Run(t, testMemberWithNewDirectory) }

func testMemberWithNewDirectory(t *testing.T) {
	c := startMasters(t)
	big := make([]byte, lcfs.MaxCommand)
	var gone *Node
	for id, n := range c.nodes {
		if n != c.awaitLeader(t) {
			gone = n
			if err := n.Close(); err != nil {
				t.Fatal(err)
			}
			c.dir = t.TempDir()
			for range 2 {
				for range 20 {
					c.propose(t, big)
				}
				if err := c.awaitLeader(t).Snapshot(); err != nil {
					t.Fatal(err)
				}
			}
			c.start(t, id, new(tally))
			break
		}
	}
	id := gone.cfg.ID
	if c.nodes[id].Peer() == gone.Peer() {
		t.Fatal("an emptied directory is the same voter")
	}
	if _, _, err := c.awaitLeader(t).streams.askIndexes(t.Context(), gone.Peer()); !errors.Is(err, lcfs.Stale) {
		t.Fatalf("it was taken for the old one: %v", err)
	}
	c.add(t, id)
	c.awaitSameState(t)
	if members := c.awaitLeader(t).Members(); len(members) != 3 {
		t.Errorf("members %v", members)
	}
	if err := c.awaitLeader(t).Remove(t.Context(), id); err != nil {
		t.Fatal(err)
	}
	if members := c.awaitLeader(t).Members(); len(members) != 2 {
		t.Errorf("members %v", members)
	}
}
