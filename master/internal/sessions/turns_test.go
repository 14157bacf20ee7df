package sessions

import (
	"testing"
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

func commitOn(ino lcfs.Ino) *meta.Commit { return &meta.Commit{Inodes: []meta.Inode{{Ino: ino}}} }

// contest is a table with the sessions a, b and c, which want inodes in directory 1.
type contest struct {
	*testing.T
	table *Table
	now   time.Time
}

var contestedDir = []lcfs.Ino{1}

func newContest(t *testing.T) *contest {
	c := &contest{T: t, now: time.Unix(1000, 0)}
	c.table = New(c.now, term, nil)
	for _, who := range []string{"a", "b", "c"} {
		c.table.Hello(c.now, sid(who), 0)
		c.table.Claim(c.now, sid(who), nil)
	}
	return c
}

func (c *contest) queue(who string, write bool, firm time.Duration, inos ...lcfs.Ino) *Turn {
	u, _ := c.table.QueueTurn(c.now, sid(who), TurnRequest{Inodes: inos, Dirs: contestedDir, Write: write, Firm: firm})
	return u
}

func (c *contest) commit(who string, seq uint64, ino lcfs.Ino) *Access {
	v, _ := c.table.BeginCommit(c.now, sid(who), seq, commitOn(ino), contestedDir)
	return v
}

func (c *contest) apply(v *Access) { c.table.EndAccess(c.now, v, true, noOpenFiles) }

func (c *contest) expect(ok bool, rule string) {
	if c.Helper(); !ok {
		c.Fatal("broken: ", rule)
	}
}

func TestFirmTurn(t *testing.T) {
	c := newContest(t)
	early := c.commit("c", 1, 5)
	a, b := c.queue("a", true, time.Hour, 5), c.queue("b", true, time.Second, 6, 5)
	c.expect(a.Firm == maxTurn, "the leader limits a turn")
	c.expect(!a.hasBegun(), "a firm turn waits for commits under way")
	c.expect(c.commit("c", 2, 6) == nil, "a waiting turn refuses commits")
	c.expect(c.commit("c", 3, 7) != nil, "other inodes stay free")
	again := c.commit("c", 1, 5)
	c.expect(again != nil, "a commit under way is not refused when it comes again")
	c.apply(early)
	c.apply(again)
	c.expect(a.hasBegun() && !a.ended && !b.hasBegun(), "the first turn begins")
	c.expect(c.commit("b", 1, 5) == nil, "the second waits")
	c.apply(c.commit("a", 1, 5))
	c.expect(a.ended && b.hasBegun(), "a commit passes the turn on")
	c.table.ReleaseTurn(c.now, sid("b"), b.Number)
	c.expect(c.commit("c", 4, 5) != nil, "a released turn refuses nothing")
	a = c.queue("a", true, time.Second, 5)
	c.table.BeginTurnIfDue(c.now.Add(maxTurn), a)
	c.expect(a.hasBegun(), "a commit that never ends does not stop the turns")
}

func TestAdvisoryTurn(t *testing.T) {
	c := newContest(t)
	a, b := c.queue("a", true, 0, 5), c.queue("b", true, 0, 5)
	v := c.commit("c", 1, 5)
	c.expect(a.hasBegun() && !b.hasBegun() && v != nil, "advisory turns are in order, and refuse nothing")
	c.apply(v)
	c.queue("c", true, time.Second, 5)
	c.expect(a.ended && c.commit("b", 1, 5) != nil, "an advisory turn stays ahead of a later firm one")
}

func TestGreedySession(t *testing.T) {
	for _, write := range []bool{false, true} {
		c := newContest(t)
		var greedy []*Turn
		for range maxTurns {
			greedy = append(greedy, c.queue("a", write, maxTurn, 5))
		}
		c.expect(c.queue("a", write, maxTurn, 5) == nil, "a session has few turns")
		b := c.queue("b", true, time.Second, 5)
		c.table.Retry()
		c.now = c.now.Add(maxTurn)
		c.table.EndTurn(c.now, greedy[0])
		c.expect(b.hasBegun() && c.table.Retry(), "a session waits for one turn of another")
		c.queue("a", write, maxTurn, 5)
		c.table.EndTurn(c.now, b)
		c.expect(c.table.HasFirmTurns(sid("b"), contestedDir) == write, "a reader leaves time to the writers")
	}
}

func TestTurnOfSleeper(t *testing.T) {
	c := newContest(t)
	first, second := c.queue("a", true, maxTurn, 5), c.queue("a", true, maxTurn, 5)
	c.now = c.now.Add(SilentLimit)
	c.table.RecordKeepAlive(c.now, sid("b"), false)
	c.expect(len(c.table.Decide(c.now)) == 0, "no volume lease is given beside a turn")
	c.table.EndTurn(c.now, first)
	c.expect(second.Firm == 0, "a silent session gets no firm turn")
	c.table.EndTurn(c.now, second)
	c.expect(len(c.table.Decide(c.now)) == 1, "ended turns leave nothing behind")
}

func TestTenureLimits(t *testing.T) {
	c := newContest(t)
	getsLease := func(who string) bool {
		v := c.commit(who, 1, 5)
		v.AskForTenure(time.Hour)
		c.apply(v)
		return c.table.Writer(1) == sid(who)
	}
	c.table.disputes.of[1] = dispute{until: c.now.Add(disputeMax), length: disputeMax}
	c.expect(getsLease("a"), "a tenure begins despite a dispute")
	v, recalls := c.table.BeginAccess(c.now, sid("b"), false, contestedDir)
	c.expect(v == nil && len(recalls) == 0, "a request waits for the tenure")
	c.now = c.now.Add(maxTenure)
	_, recalls = c.table.BeginAccess(c.now, sid("b"), false, contestedDir)
	c.expect(len(recalls) == 1, "the leader limits a tenure")
	c.table.ReturnLeases(c.now, sid("a"), 0, contestedDir)
	c.expect(!getsLease("b"), "a pause follows a tenure")
	c.now = c.now.Add((tenureShare - 1) * maxTenure)
	c.expect(getsLease("b"), "the pause ends")
}

func TestBurstOfReadRecalls(t *testing.T) {
	c := newContest(t)
	leases := []Lease{{Dir: 100, Write: true}}
	for dir := range lcfs.Ino(2 * several) {
		leases = append(leases, Lease{Dir: dir + 1})
	}
	c.table.Claim(c.now, sid("a"), leases)
	for dir := range lcfs.Ino(several) {
		c.table.BeginAccess(c.now, sid("b"), true, []lcfs.Ino{dir + 1})
	}
	_, recalled := c.table.Leases(sid("a"))
	c.expect(recalled == 2*several, "all read leases are recalled, and no write lease")
}
