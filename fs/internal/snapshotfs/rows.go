package snapshotfs

import (
	"context"
	"time"

	"lcfs/fs/internal/metadata"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// present stands for the present in place of a snapshot's number.
const present = 0

// rowSource reads the rows of one moment for package metadata, and refuses to change any.
type rowSource struct {
	get    func(context.Context, *wire.Get) (*wire.Rows, error)
	number uint64
}

var _ metadata.Master = rowSource{}

var errReadOnly = lcfs.Errorf("change a snapshot", lcfs.NotPermitted, "a snapshot is read-only")

func (r rowSource) Get(ctx context.Context, g *wire.Get) (*wire.Rows, error) {
	g.Snapshot = r.number
	return r.get(ctx, g)
}

func (rowSource) Submit(_ func(lcfs.SessionID, uint64) *wire.Command, done func(*wire.Result, error)) {
	go done(nil, errReadOnly)
}

func (r rowSource) Queue(build func(lcfs.SessionID, uint64) *wire.Command, done func(*wire.Result, error)) {
	r.Submit(build, done)
}

func (rowSource) Send()   {}
func (rowSource) Attend() {}

func (rowSource) Do(context.Context, *wire.Command) (*wire.Result, error) { return nil, errReadOnly }

func (rowSource) Release(...lcfs.Ino) {}

func (rowSource) ReleaseTurn(uint64) {}

// Trust never runs out, because a snapshot never changes.
func (rowSource) Trust() time.Duration { return time.Hour }

// Refusal is nil, because no reader waits for trust.
func (rowSource) Refusal() error { return nil }

func (rowSource) Now() time.Time { return time.Now() }

func (rowSource) ObserveTime(int64) {}

func (rowSource) IsRoomScarce() bool { return false }

// Restart does nothing: a new session would not repair a faulty snapshot.
func (rowSource) Restart(error) {}
