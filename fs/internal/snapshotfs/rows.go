package snapshotfs

import (
	"context"
	"time"

	"lcfs/fs/internal/metadata"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// rows reads the rows of one snapshot for package metadata, and refuses to change any.
type rows struct {
	master Master
	number uint64
}

var _ metadata.Master = rows{}

var errReadOnly = lcfs.Errorf("change a snapshot", lcfs.NotPermitted, "a snapshot is read-only")

func (r rows) Get(ctx context.Context, g *wire.Get) (*wire.Rows, error) {
	g.Snapshot = r.number
	return r.master.Get(ctx, g)
}

func (rows) Submit(_ func(lcfs.SessionID, uint64) *wire.Command, done func(*wire.Result, error)) {
	go done(nil, errReadOnly)
}

func (r rows) Queue(build func(lcfs.SessionID, uint64) *wire.Command, done func(*wire.Result, error)) {
	r.Submit(build, done)
}

func (rows) Send()   {}
func (rows) Attend() {}

func (rows) Do(context.Context, *wire.Command) (*wire.Result, error) { return nil, errReadOnly }

func (rows) Release(...lcfs.Ino) {}

// Trust never runs out, because a snapshot never changes.
func (rows) Trust() time.Duration { return time.Hour }

func (rows) Now() time.Time { return time.Now() }

func (rows) Saw(int64) {}

// Restart does nothing: a new session would not repair a faulty snapshot.
func (rows) Restart(error) {}
