package consensus

import (
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"lcfs/pkg/lcfs"
	"lcfs/test/harness"
	"lcfs/test/harness/memnet"
)

// startAlone returns a cluster whose only member, m1, writes its log past raft. m2 waits to be
// added.
func startAlone(t *testing.T) (*masters, *Node) {
	c := &masters{dir: t.TempDir(), nodes: map[lcfs.ServerID]*Node{}, machines: map[lcfs.ServerID]*tally{}}
	c.start(t, "m1", new(tally))
	c.start(t, "m2", new(tally))
	n := c.nodes["m1"]
	if err := n.Bootstrap(); err != nil {
		t.Fatal(err)
	}
	harness.Await(t, "m1 alone", n.singleVoter.isActive)
	return c, n
}

// keepProposing has several goroutines propose, each two commands at a time, until stop is called.
// stop returns how many were answered. All have to be, in their order.
func keepProposing(t *testing.T, n *Node) (stop func() uint64) {
	var over atomic.Bool
	var answered atomic.Uint64
	var running sync.WaitGroup
	for i := range 4 {
		running.Go(func() {
			for k := 0; !over.Load(); k++ {
				first, second := n.Submit(fmt.Append(nil, i, k), false), n.Submit(fmt.Append(nil, i, -k), false)
				b, errB := second()
				a, errA := first()
				if errA != nil || errB != nil || a.(uint64) >= b.(uint64) {
					t.Errorf("two commands were answered with %v, %v and %v, %v", a, errA, b, errB)
					return
				}
				answered.Add(2)
			}
		})
	}
	stop = func() uint64 {
		over.Store(true)
		running.Wait()
		return answered.Load()
	}
	t.Cleanup(func() { stop() })
	return stop
}

func awaitCommands(t *testing.T, m *tally) {
	t.Helper()
	before := m.state()[1]
	harness.Await(t, "more commands", func() bool { return m.state()[1] > before+50 })
}

// TestLoneMaster has commands come all the time while the only master takes a snapshot, gets a
// second master and loses it again. Each command takes effect once, in the same term, and the log
// has all that the state has. The commands never pause, so virtual time would stand still.
func TestLoneMaster(t *testing.T) {
	c, n := startAlone(t)
	m, term := c.machines["m1"], n.raft.CurrentTerm()
	stop := keepProposing(t, n)
	awaitCommands(t, m)
	if err := n.Snapshot(); err != nil {
		t.Fatal(err)
	}
	harness.Await(t, "m1 alone after the snapshot", n.singleVoter.isActive)
	awaitCommands(t, m)
	// not Add: on a busy machine m2 may never keep up with commands that do not stop
	if err := n.changeMembersIfWanted(func() bool { return true }, func() raft.IndexFuture {
		peer := c.nodes["m2"].Peer()
		return n.raft.AddNonvoter(raft.ServerID(peer), raft.ServerAddress(peer), 0, 0)
	}); err != nil {
		t.Fatal(err)
	}
	if n.singleVoter.isActive() {
		t.Error("the leader of two masters writes past raft")
	}
	harness.Await(t, "commands at m2", func() bool { return c.machines["m2"].state()[1] > 100 })
	at, sum := c.machines["m2"].Sum(m.AppliedIndex())
	if _, own := m.Sum(at); own != sum {
		t.Errorf("the states differ as of entry %d", at)
	}
	if n.singleVoter.isActive() {
		t.Error("the leader of two masters has gone back to writing past raft")
	}
	if err := n.Remove(t.Context(), "m2"); err != nil {
		t.Fatal(err)
	}
	harness.Await(t, "m1 alone again", n.singleVoter.isActive)
	awaitCommands(t, m)
	if answered, applied := stop(), m.state()[1]; answered != applied || n.raft.CurrentTerm() != term {
		t.Errorf("%d commands are answered, %d applied; term %d after %d", answered, applied, n.raft.CurrentTerm(), term)
	}
	checkRestarts(t, &c.lan, filepath.Join(c.dir, "m1"), n, m)
}

// TestLoneMasterAnswersWhatIsSynced holds that a command is neither applied nor answered while its
// sync has not returned.
func TestLoneMasterAnswersWhatIsSynced(t *testing.T) {
	memnet.Run(t, testLoneMasterAnswersWhatIsSynced)
}

func testLoneMasterAnswersWhatIsSynced(t *testing.T) {
	c, n := startAlone(t)
	faults := n.cfg.Fault
	reached, release := faults.Block("consensus.log.sync", faults.Hits("consensus.log.sync")+1)
	answered := make(chan error, 1)
	go func() {
		_, err := n.Propose(t.Context(), []byte("waits"))
		answered <- err
	}()
	<-reached
	if applied := c.machines["m1"].state()[1]; applied != 0 || len(answered) > 0 {
		t.Errorf("before the sync: %d applied, %d answered", applied, len(answered))
	}
	release()
	if err := <-answered; err != nil {
		t.Error(err)
	}
}

// TestLoneMasterLeadsAtOnce starts a master, which must not wait for a leader's heartbeat. Then the
// call that spares it this wait comes late, as on a slow machine.
func TestLoneMasterLeadsAtOnce(t *testing.T) { memnet.Run(t, testLoneMasterLeadsAtOnce) }

func testLoneMasterLeadsAtOnce(t *testing.T) {
	n, began := openNode(t, testConfig(t, new(lan), "m1", t.TempDir()), new(tally)), time.Now()
	if err := n.Bootstrap(); err != nil {
		t.Fatal(err)
	}
	harness.Await(t, "m1 alone", n.singleVoter.isActive)
	if took := time.Since(began); took >= heartbeat {
		t.Errorf("m1 leads after %v", took)
	}
	term := n.leadingTerm()
	if err := n.hastenElection(); err != nil {
		t.Fatal(err)
	}
	if err := n.raft.VerifyLeader().Error(); err != nil || n.raft.CurrentTerm() != term {
		t.Errorf("term %d has followed %d: %v", n.raft.CurrentTerm(), term, err)
	}
}

// TestLoneMasterWithoutRoom has the log refuse a write. No later command of that term takes
// effect, as it would overtake the refused one; then another term begins.
func TestLoneMasterWithoutRoom(t *testing.T) { memnet.Run(t, testLoneMasterWithoutRoom) }

func testLoneMasterWithoutRoom(t *testing.T) {
	c, n := startAlone(t)
	term, faults := n.raft.CurrentTerm(), n.cfg.Fault
	faults.Fail("consensus.log.write", faults.Hits("consensus.log.write")+1, syscall.ENOSPC)
	n.singleVoter.switching.Lock() // the term stays for now
	_, refused := n.Propose(t.Context(), []byte("refused"))
	_, late := n.singleVoter.submit([]byte("was let in before"))()
	n.singleVoter.switching.Unlock()
	if !errors.Is(refused, lcfs.Unknown) || !errors.Is(late, lcfs.Unavailable) {
		t.Errorf("the refused command: %v; the next one: %v", refused, late)
	}
	harness.Await(t, "m1 alone in another term", func() bool { return n.leadingTerm() > term && n.singleVoter.isActive() })
	if got := mustPropose(t, n, "with room"); got != 1 {
		t.Errorf("%d commands took effect, want 1", got)
	}
	checkRestarts(t, &c.lan, filepath.Join(c.dir, "m1"), n, c.machines["m1"])
}

// TestLoneMasterHearsOfLaterTerm has a master that is no member speak in a later term, first as a
// leader and then in an answer. The only master goes on with all its commands.
func TestLoneMasterHearsOfLaterTerm(t *testing.T) { memnet.Run(t, testLoneMasterHearsOfLaterTerm) }

func testLoneMasterHearsOfLaterTerm(t *testing.T) {
	c, n := startAlone(t)
	other := c.nodes["m2"]
	for i := range 100 {
		mustPropose(t, n, fmt.Sprint(i))
	}
	beat := func(from, to *Node, term uint64) error {
		args := &raft.AppendEntriesRequest{Term: term, RPCHeader: raft.RPCHeader{
			ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(from.peer), Addr: []byte(from.peer)}}
		return from.transport.AppendEntries(raft.ServerID(to.peer), raft.ServerAddress(to.peer), args,
			&raft.AppendEntriesResponse{})
	}
	later := n.raft.CurrentTerm() + 10
	if err := beat(other, n, later); err != nil {
		t.Fatal(err)
	}
	harness.Await(t, "m1 alone in a later term", func() bool { return n.leadingTerm() > later && n.singleVoter.isActive() })
	if got := mustPropose(t, n, "goes on"); got != 101 {
		t.Errorf("%d commands took effect, want 101", got)
	}
	if err := beat(n, other, later+20); err != nil {
		t.Fatal(err)
	}
	if err := beat(n, other, n.leadingTerm()); !errors.Is(err, lcfs.Stale) {
		t.Errorf("raft gets the later term of a master that is no member: %v", err)
	}
	checkRestarts(t, &c.lan, filepath.Join(c.dir, "m1"), n, c.machines["m1"])
}
