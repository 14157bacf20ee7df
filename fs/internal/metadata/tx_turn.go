package metadata

import (
	"context"
	"slices"
	"time"

	"lcfs/fs/internal/waits"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

const (
	// The first turn of a Tx may last turnSlack longer than a hold, and each further one twice as
	// long as the one before. The leader limits them.
	turnSlack = 250 * time.Millisecond

	unwatchedFetches = 2 // a Tx watches its inodes only after this many fetches; most need fewer
)

// contest records how a Tx has fared against the changes of other mounts.
type contest struct {
	conflicts int           // commits that were refused for old rows
	length    time.Duration // of the last turn; 0: there was none
	turn      uint64        // the number of the turn that the Tx may still hold, or 0

	fetches  int
	watched  map[lcfs.Ino]uint64 // Node.kept of the inodes that the Tx has used without a lease
	outdated []uint64            // the watched inodes that have changed, once for each change
}

// prepareRetry prepares tx for another try after the masters have refused its change, because of
// old rows or another mount's lease or turn. mu is held, but not while waiting.
func (v *DB) prepareRetry(ctx context.Context, tx *Tx) (err error) {
	waits.ClockOf(ctx).NoteRival()
	c := &tx.contest
	tx.begin, tx.strict = tx.b.sent, true // the refusal carried the current records
	c.stopWatching()
	if !tx.b.leased {
		tx.chunksDone = true // chunk lengths take effect despite the conflict
		c.conflicts++
	}
	if !tx.b.leased && c.conflicts == 1 { // the cache may just have been old
		return nil
	}
	isSeries := v.series.isOn() && ctx.Value(upkeepKey{}) == nil
	g := &wire.Get{Inodes: tx.b.listInodesToAwait(), Alone: true, Firm: v.nextFirmTurn(c), Series: isSeries}
	tx.unleased = false // the answer may bring write leases
	tx.begin, err = v.refetchInTurn(ctx, g)
	return err
}

// listInodesToAwait returns the inodes whose leases and turns may be in the way of a refused batch.
// The masters cannot look up the home of a new inode, so the list has that directory, too.
func (b *batch) listInodesToAwait() (inos []uint64) {
	for _, n := range b.touched {
		inos = append(inos, uint64(n.Rec.Ino))
	}
	for _, n := range b.touched {
		if home := uint64(n.Rec.Home()); n.Rec.V <= 1 && !slices.Contains(inos, home) {
			inos = append(inos, home)
		}
	}
	return inos
}

// fetchMissing fetches the row that tx lacks. A fetch may bring a newer record, which drops the
// rows of the previous fetch. If that keeps happening, fetchMissing gets a firm turn instead. mu is
// held, but not while waiting.
func (v *DB) fetchMissing(ctx context.Context, tx *Tx) error {
	c := &tx.contest
	if len(c.outdated) > 1 {
		g := &wire.Get{Inodes: c.outdated, Alone: tx.writes, Firm: v.nextFirmTurn(c)}
		c.stopWatching()
		_, err := v.refetchInTurn(ctx, g)
		return err
	}
	c.fetches++
	defer v.series.noteWait(time.Now())
	return v.readUnlocked(func() error { return tx.miss(ctx) })
}

// watchInode notes whether another mount has changed n since the previous run of the Tx.
func (c *contest) watchInode(n *Node) {
	if c.watched == nil {
		c.watched = map[lcfs.Ino]uint64{}
	}
	if kept, ok := c.watched[n.Rec.Ino]; ok && kept != n.kept && len(c.outdated) < pageSize {
		c.outdated = append(c.outdated, uint64(n.Rec.Ino))
	}
	c.watched[n.Rec.Ino] = n.kept
}

func (c *contest) stopWatching() { c.fetches, c.watched, c.outdated = 0, nil, nil }

// nextFirmTurn returns the turn to ask for after a loss. A Tx that has lost despite a turn needed
// more time or other inodes, and asks for both.
func (v *DB) nextFirmTurn(c *contest) *wire.FirmTurn {
	v.releaseTurn(c)
	hasLostInTurn := c.length > 0
	c.turn, c.length = v.advanceClock(), min(max(v.firstTurnLength(), 2*c.length), time.Minute)
	return &wire.FirmTurn{Number: c.turn, Millis: uint32(c.length.Milliseconds()), Wide: hasLostInTurn}
}

func (v *DB) firstTurnLength() time.Duration { return turnSlack + v.fetch.holdLength() }

// refetchInTurn fetches inodes with a request that waits for leases or a turn. It returns the
// moment just before the request. mu is held, but not while waiting.
func (v *DB) refetchInTurn(ctx context.Context, g *wire.Get) (at uint64, err error) {
	defer v.series.noteWait(time.Now())
	err = v.readUnlocked(func() (err error) {
		var rows *wire.Rows
		if rows, at, err = v.fetch.getRows(ctx, g); err != nil {
			return err
		}
		v.mu.Lock()
		defer v.mu.Unlock()
		return v.installInodes(rows, at, nil)
	})
	return at, err
}

// releaseTurn gives up the firm turn of a Tx, which may have ended without a commit.
func (v *DB) releaseTurn(c *contest) {
	if c.turn != 0 {
		v.master.ReleaseTurn(c.turn)
		c.turn = 0
	}
}

// Turn is a firm turn that belongs to no Tx. The zero Turn has expired.
type Turn struct {
	number uint64
	until  time.Time
}

// HasExpired reports whether the turn's time is over. A commit may have ended the turn earlier.
func (t Turn) HasExpired() bool { return !time.Now().Before(t.until) }

// TakeTurn waits for a firm turn on all inodes that have the same home as one of inos. The turn
// ends with this mount's next commit there, with EndTurn, or when it expires.
func (v *DB) TakeTurn(ctx context.Context, inos ...lcfs.Ino) (Turn, error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	number, length := v.advanceClock(), v.firstTurnLength()
	g := &wire.Get{Alone: true, Firm: &wire.FirmTurn{Number: number, Millis: uint32(length.Milliseconds()), Wide: true}}
	for _, ino := range inos {
		g.Inodes = append(g.Inodes, uint64(ino))
	}
	if _, err := v.refetchInTurn(ctx, g); err != nil {
		v.master.ReleaseTurn(number)
		return Turn{}, err
	}
	return Turn{number, time.Now().Add(length)}, nil
}

// EndTurn gives up a turn of TakeTurn.
func (v *DB) EndTurn(t Turn) {
	if !t.HasExpired() {
		v.master.ReleaseTurn(t.number)
	}
}
