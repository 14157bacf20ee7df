package sessions

import (
	"slices"
	"testing"
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

func commitOn(ino, home lcfs.Ino) *meta.Commit {
	return &meta.Commit{Inodes: []meta.Inode{{Ino: ino, Parent: home}}}
}

// contest is a table with the sessions a, b and c, which want inodes in directory 1.
type contest struct {
	*testing.T
	table   *Table
	now     time.Time
	lengths map[*Turn]time.Duration // of the turns that have begun
}

var contestedDir = []lcfs.Ino{1}

func newContest(t *testing.T) *contest {
	c := &contest{T: t, now: time.Unix(1000, 0), lengths: map[*Turn]time.Duration{}}
	c.table = New(c.now, term, nil)
	for _, who := range []string{"a", "b", "c"} {
		c.table.Hello(c.now, sid(who), 0)
		c.table.Claim(c.now, sid(who), nil)
	}
	return c
}

func (c *contest) queue(who string, write bool, length time.Duration, inos ...lcfs.Ino) *Turn {
	u := c.table.QueueTurn(c.now, sid(who), TurnRequest{Inodes: inos, Dirs: contestedDir, Write: write, Firm: true,
		Length: length})
	c.advance()
	return u
}

func (c *contest) advance() {
	for _, a := range c.table.AdvanceQueues(c.now) {
		if a.Kind == BeginTurn {
			c.lengths[a.Turn] = a.Length
		}
	}
}

func (c *contest) returnLeases(who string) {
	c.table.ReturnLeases(c.now, sid(who), 0, contestedDir)
	c.advance()
}

func (c *contest) end(u *Turn) {
	c.table.EndTurn(c.now, u)
	c.advance()
}

func (c *contest) commit(who string, seq uint64, ino lcfs.Ino) *Access {
	v, _ := c.table.BeginCommit(c.now, sid(who), seq, commitOn(ino, 1), contestedDir)
	return v
}

func (c *contest) apply(v *Access) {
	c.table.EndAccess(c.now, v, true)
	c.advance()
}

func (c *contest) expect(ok bool, rule string) {
	if c.Helper(); !ok {
		c.Fatal("broken: ", rule)
	}
}

func TestFirmTurn(t *testing.T) {
	c := newContest(t)
	c.table.Opens.Add(sid("z"), Opened{Ino: 9, Dir: 1}) // no write leases
	early := c.commit("c", 1, 5)
	a, b := c.queue("a", true, time.Hour, 5), c.queue("b", true, time.Second, 6, 5)
	c.expect(!a.hasBegun(), "a firm turn waits for commits under way")
	c.expect(c.commit("c", 2, 6) == nil, "a waiting turn refuses commits")
	c.expect(c.commit("c", 3, 7) != nil, "other inodes stay free")
	again := c.commit("c", 1, 5)
	c.expect(again != nil, "a commit under way is not refused when it comes again")
	c.apply(early)
	c.apply(again)
	c.expect(a.hasBegun() && !a.ended && !b.hasBegun(), "the first turn begins")
	c.expect(c.lengths[a] == maxHold, "the leader limits a turn")
	c.expect(c.commit("b", 1, 5) == nil, "the second waits")
	c.apply(c.commit("a", 1, 5))
	c.returnLeases("a")
	c.expect(a.ended && b.hasBegun(), "a commit passes the turn on")
	c.table.ReleaseTurn(c.now, sid("b"), b.Number)
	c.returnLeases("b")
	c.expect(c.commit("c", 4, 5) != nil, "a released turn refuses nothing")
	a = c.queue("a", true, time.Second, 5)
	c.expect(!a.hasBegun(), "a turn waits for a recent commit")
	c.now = c.now.Add(maxHold)
	c.table.RetryTurn(a)
	c.advance()
	c.expect(a.hasBegun(), "a commit that never ends does not stop the turns")
}

func TestGreedySession(t *testing.T) {
	for _, write := range []bool{false, true} {
		c := newContest(t)
		var greedy []*Turn
		for range maxTurns {
			greedy = append(greedy, c.queue("a", write, maxHold, 5))
		}
		c.expect(c.queue("a", write, maxHold, 5) == nil, "a session has few turns")
		b := c.queue("b", true, time.Second, 5)
		c.table.Retry()
		c.now = c.now.Add(maxHold)
		c.returnLeases("a")
		c.end(greedy[0])
		c.expect(b.hasBegun() && c.table.Retry(), "a session waits for one turn of another")
	}
}

func TestTurnOfSleeper(t *testing.T) {
	c := newContest(t)
	first, second := c.queue("a", true, maxHold, 5), c.queue("a", true, maxHold, 5)
	c.now = c.now.Add(SilentLimit)
	c.table.RecordKeepAlive(c.now, sid("b"), false)
	c.expect(len(c.table.Decide(c.now)) == 0, "no volume lease is given beside a turn")
	c.end(first)
	c.returnLeases("a")
	c.expect(second.hasBegun() && !second.Firm, "a silent session gets no firm turn")
	c.end(second)
	c.expect(len(c.table.Decide(c.now)) == 1, "ended turns leave nothing behind")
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

func TestConflictsAreReported(t *testing.T) {
	c := newContest(t)
	var noted []Conflict
	c.table.NoteRecall = func(k Conflict) { noted = append(noted, k) }
	first := c.commit("a", 1, 5)
	c.apply(first)
	began, want := c.now, []Conflict{{Dir: 1, Asker: sid("b"), Holder: sid("a")}}
	turn := c.queue("b", true, time.Second, 5)
	c.now = c.now.Add(time.Second)
	c.table.RetryTurn(turn)
	c.advance()
	c.expect(slices.Equal(noted, want), "a recall is noted once")
	c.expect(slices.Equal(c.table.ListConflictsSince(began), want), "an awaited lease is listed")
	c.expect(len(c.table.ListConflictsSince(began.Add(-1))) == 0, "a later recall is not listed")
	c.returnLeases("a")
	c.expect(len(c.table.ListConflictsSince(c.now)) == 0, "a returned lease is not listed")
	c.expect(!first.IsContested() && !turn.access.IsContested(), "one recall is no contest")
	c.end(turn)
	back := c.queue("a", true, time.Second, 5)
	c.returnLeases("b")
	c.expect(back.access.IsContested(), "the second recall is one")
}
