package session

import (
	"context"

	"lcfs/fs/internal/waits"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// Get reads rows as the masters have them.
func (cs *calls) Get(ctx context.Context, get *wire.Get) (*wire.Rows, error) {
	d, err := cs.roundTrip(ctx, &wire.Up{Body: &wire.Up_Get{Get: get}})
	if d.GetRows() == nil && err == nil {
		err = lcfs.Errorf("read rows", lcfs.Corrupt, "answer without rows")
	}
	if d.GetRows().GetContested() {
		waits.ClockOf(ctx).NoteRival()
	}
	return d.GetRows(), err
}

// noteWaiting handles the leader's report that a request waits for other mounts.
func (cs *calls) noteWaiting(id uint64) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if c := cs.asked[id]; c != nil {
		c.clock.NoteRival()
	}
}

// ListRecalls returns the recent recalls of leases in the volume. Kind Unsupported: the leader is
// too old.
func (cs *calls) ListRecalls(ctx context.Context) (*wire.Recalls, error) {
	d, err := cs.roundTrip(ctx, &wire.Up{Body: &wire.Up_ListRecalls{ListRecalls: &wire.ListRecalls{}}})
	return d.GetRecalls(), err
}

// StatFS returns the cluster's capacity and free space.
func (cs *calls) StatFS(ctx context.Context) (*wire.StatFSReply, error) {
	d, err := cs.roundTrip(ctx, &wire.Up{Body: &wire.Up_StatFs{StatFs: &wire.StatFS{}}})
	return d.GetStatFs(), err
}

// InodesBeforeEpoch lists at most limit inodes, with numbers above after, whose records are sealed
// under a key older than epoch.
func (cs *calls) InodesBeforeEpoch(ctx context.Context, epoch uint32, after lcfs.Ino,
	limit int) (*wire.OlderReply, error) {
	older := &wire.Older{Epoch: epoch, After: uint64(after), Limit: uint32(limit)}
	d, err := cs.roundTrip(ctx, &wire.Up{Body: &wire.Up_Older{Older: older}})
	return d.GetOlder(), err
}

// Snapshots lists the snapshots.
func (cs *calls) Snapshots(ctx context.Context) (*wire.Snapshots, error) {
	d, err := cs.roundTrip(ctx, &wire.Up{Body: &wire.Up_ListSnapshots{ListSnapshots: &wire.ListSnapshots{}}})
	return d.GetSnapshots(), err
}

// TakeTemporary takes a snapshot that ends with the session, in place of the one with the same tag,
// and returns its name.
func (cs *calls) TakeTemporary(ctx context.Context, tag uint64) (name string, err error) {
	d, err := cs.roundTrip(ctx, &wire.Up{Body: &wire.Up_TakeTemporary{TakeTemporary: &wire.Temporary{Tag: tag}}})
	return d.GetTemporary(), err
}

// TakeCleanUp takes the snapshot of a clean-up, and returns its name. A request that is repeated on
// a new stream may take two.
func (cs *calls) TakeCleanUp(ctx context.Context) (name string, err error) {
	d, err := cs.roundTrip(ctx, &wire.Up{Body: &wire.Up_TakeCleanUp{TakeCleanUp: &wire.TakeCleanUp{}}})
	return d.GetTemporary(), err
}

// DropTemporary drops the session's snapshot with this tag. Kind NotFound: there is none, perhaps
// because the request was repeated on a new stream.
func (cs *calls) DropTemporary(ctx context.Context, tag uint64) error {
	_, err := cs.roundTrip(ctx, &wire.Up{Body: &wire.Up_DropTemporary{DropTemporary: &wire.Temporary{Tag: tag}}})
	return err
}

// Members returns where the members of the volume have mounted it.
func (cs *calls) Members(ctx context.Context) (*wire.MembersReply, error) {
	d, err := cs.roundTrip(ctx, &wire.Up{Body: &wire.Up_Members{Members: &wire.Members{}}})
	return d.GetMembers(), err
}

// Changes returns one page of the inodes that differ between the snapshots from and to (0 = the
// present). See wire.Changes.
func (cs *calls) Changes(ctx context.Context, from, to uint64, after []byte) (*wire.ChangesReply, error) {
	d, err := cs.roundTrip(ctx,
		&wire.Up{Body: &wire.Up_Changes{Changes: &wire.Changes{From: from, To: to, After: after}}})
	return d.GetChanges(), err
}

// FindNames returns one page of a search for names. Kind Stale: a snapshot is gone.
func (cs *calls) FindNames(ctx context.Context, q *wire.FindNames) (*wire.FoundNames, error) {
	d, err := cs.roundTrip(ctx, &wire.Up{Body: &wire.Up_FindNames{FindNames: q}})
	return d.GetFoundNames(), err
}

// ReadRedo reads committed bytes of a chunk that its replicas may not have yet.
func (cs *calls) ReadRedo(ctx context.Context, chunk lcfs.ChunkID, off, n uint32) ([]byte, error) {
	d, err := cs.roundTrip(ctx, &wire.Up{Body: &wire.Up_GetRedo{GetRedo: &wire.GetRedo{Chunk: uint64(chunk),
		Offset: off, Length: n}}})
	return d.GetRedo().GetData(), err
}

// Release tells the masters that inodes are no longer open. It never blocks. The master applies a
// release at once, even ahead of earlier requests that still wait there.
func (cs *calls) Release(inos ...lcfs.Ino) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	cs.loops.Wake() // the sleep note of a resting mount keeps the inodes
	cs.sendInBackground(&call{up: &wire.Up{Body: &wire.Up_Release{Release: &wire.Release{Inodes: InosOnWire(inos)}}}})
}

// ReleaseTurn tells the leader that the mount no longer needs a wire.FirmTurn. It does not wait.
func (cs *calls) ReleaseTurn(number uint64) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	cs.sendInBackground(&call{up: &wire.Up{Body: &wire.Up_Release{Release: &wire.Release{Turn: number}}}})
}

// InosOnWire turns inode numbers into their form on the wire.
func InosOnWire(inos []lcfs.Ino) []uint64 {
	out := make([]uint64, len(inos))
	for i, n := range inos {
		out[i] = uint64(n)
	}
	return out
}
