package consensus

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/hashicorp/raft"

	"lcfs/pkg/disk"
	"lcfs/pkg/lcfs"
	"lcfs/test/harness"
	"lcfs/test/harness/memnet"
)

// stop ends a node and returns what a disk would have of its machine.
func (c *masters) stop(t *testing.T, id lcfs.ServerID) *tally {
	t.Helper()
	if err := c.nodes[id].Close(); err != nil {
		t.Fatal(err)
	}
	delete(c.nodes, id)
	return c.machines[id].savedCopy()
}

// awaitStanding waits until a comparison has shown that.
func (c *masters) awaitStanding(t *testing.T, id lcfs.ServerID, want Standing) {
	t.Helper()
	harness.Await(t, fmt.Sprintf("standing %d of %s", want, id), func() bool { return c.nodes[id].Standing() == want })
}

// TestMastersPart has m1 and m2 accept changes while m3 is down. Then m2 comes back with an old
// copy of its directory, and goes on with m3, without m1. Whose log is the newer one is left to
// chance.
func TestMastersPart(t *testing.T) {
	t.Run("for a moment", func(t *testing.T) {
		memnet.Run(t, func(t *testing.T) { testDivergence(t, false) })
	})
	// the others have no log any more that would show what m1 had
	t.Run("for long", func(t *testing.T) {
		memnet.Run(t, func(t *testing.T) { testDivergence(t, true) })
	})
}

// makeLogsDiverge has m1 accept changes that m2 has forgotten and m3 has never had, in a term after
// the given one, and stops it. The others accept another change.
func (c *masters) makeLogsDiverge(t *testing.T, term uint64) (first *tally) {
	t.Helper()
	some := func() {
		for i := range 10 {
			c.propose(t, fmt.Append(nil, i))
		}
	}
	some()
	c.awaitSameState(t)
	dir := filepath.Join(c.dir, "m2")
	old, copied := c.stop(t, "m2"), filepath.Join(c.dir, "copy")
	if err := os.CopyFS(copied, os.DirFS(dir)); err != nil {
		t.Fatal(err)
	}
	third := c.stop(t, "m3")
	first = c.stop(t, "m1")
	c.raiseTermWhileDown(t, "m1", term)
	c.start(t, "m1", first)
	c.start(t, "m2", old.savedCopy())
	some()
	c.stop(t, "m2")
	first = c.stop(t, "m1")
	if err := errors.Join(os.RemoveAll(dir), os.Rename(copied, dir)); err != nil {
		t.Fatal(err)
	}
	c.start(t, "m2", old)
	c.start(t, "m3", third)
	c.propose(t, []byte("other"))
	harness.Await(t, "m2 and m3 having it", func() bool { return c.machines["m2"].state() == c.machines["m3"].state() })
	return first
}

// raiseTermWhileDown has a master that is down know a later term than the others.
func (c *masters) raiseTermWhileDown(t *testing.T, id lcfs.ServerID, term uint64) {
	t.Helper()
	v, err := openVote(disk.OS{}, filepath.Join(c.dir, string(id)), false, func(err error) { t.Fatal(err) })
	if err == nil {
		err = v.SetUint64([]byte("CurrentTerm"), max(term, v.term))
	}
	if err != nil {
		t.Fatal(err)
	}
	_ = v.file.Close()
}

// TestPartedMastersStart has m1 come back at the same time as the others, and with a later term.
// They must not wait for what only m1 has: m1 does not lead, so nobody would.
func TestPartedMastersStart(t *testing.T) { memnet.Run(t, testPartedMastersStart) }

func testPartedMastersStart(t *testing.T) {
	c := startMasters(t)
	first := c.makeLogsDiverge(t, 1<<40)
	second, third := c.stop(t, "m2"), c.stop(t, "m3")
	c.start(t, "m1", first)
	c.start(t, "m2", second)
	c.start(t, "m3", third)
	c.awaitStanding(t, "m1", Parted)
	c.propose(t, []byte("goes on"))
	if c.nodes["m1"].Standing() != Parted {
		t.Error("the others have given up what they had")
	}

	// m1 votes for the last one and answers its heartbeats, but takes no entries
	c.stop(t, c.awaitLeader(t).cfg.ID)
	for _, id := range []lcfs.ServerID{"m2", "m3"} {
		if n := c.nodes[id]; n != nil {
			harness.Await(t, "the last one leading raft", func() bool { return n.raft.State() == raft.Leader })
			c.stop(t, id)
		}
	}
}

func testDivergence(t *testing.T, long bool) {
	c := startMasters(t)
	first := c.makeLogsDiverge(t, 0)
	had := first.state()
	if long {
		c.growLogPastSnapshots(t)
	}

	c.start(t, "m1", first)
	c.awaitStanding(t, "m1", Parted)
	if first.state() != had {
		t.Error("m1 has given up changes")
	}
	c.propose(t, []byte("more"))
	if err := c.nodes["m1"].Leave(); err != nil {
		t.Fatal(err)
	}
	if err := Forget(filepath.Join(c.dir, "m1")); err != nil {
		t.Fatal(err)
	}
	c.start(t, "m1", new(tally))
	c.awaitSameState(t)
	c.awaitStanding(t, "m1", Agrees)
	if n := len(c.awaitLeader(t).Members()); n != 3 {
		t.Errorf("%d members", n)
	}
}

// TestLeaderHasAnotherState damages the leader's state while one of the others is away: nobody
// leads until that one says who is right.
func TestLeaderHasAnotherState(t *testing.T) { memnet.Run(t, testLeaderHasAnotherState) }

func testLeaderHasAnotherState(t *testing.T) {
	c := startMasters(t)
	c.propose(t, []byte("before"))
	c.awaitSameState(t)
	wrong := c.awaitLeader(t).cfg.ID
	away := lcfs.ServerID("m1")
	if away == wrong {
		away = "m2"
	}
	kept := c.stop(t, away)
	m := c.machines[wrong]
	m.mu.Lock()
	m.hash++
	m.mu.Unlock()
	c.propose(t, []byte("behind the damage"))
	c.awaitStanding(t, wrong, Differs)
	if isLeading(c.nodes[wrong])() {
		t.Error("it leads with a state that may be wrong")
	}
	c.start(t, away, kept)
	c.awaitStanding(t, wrong, Parted)
	if c.awaitLeader(t).cfg.ID == wrong {
		t.Error("it leads with a state that is wrong")
	}
	c.propose(t, []byte("goes on"))
}
