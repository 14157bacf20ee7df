package consensus

import (
	"context"
	"log/slog"
	"net"
	"time"

	"lcfs/pkg/fault"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wait"
)

// Stream carries the connections between masters. Both ends must have verified the other's
// certificate: the node trusts all that it receives.
type Stream interface {
	net.Listener // accepts only connections for consensus
	// Dial connects to the named master at its current address.
	Dial(ctx context.Context, to lcfs.ServerID) (net.Conn, error)
}

// Config configures a Node. Fields that are not marked as required may be zero and get their
// default.
type Config struct {
	ID lcfs.ServerID // this master's name; required
	// Dir holds the log, votes and snapshots of this node alone. It is created if missing.
	// Required.
	Dir    string
	Stream Stream // closed by the node, also if Open fails; required
	Addr   string // the address at which peers reach this node; used only in messages
	Log    *slog.Logger
	Loops  *wait.Loops // nil unless the node is the only one for good
	// points: consensus.propose, .apply, .vote, .snapshot, .log.write, .log.sync, .log.extend,
	// .log.trim
	Fault *fault.Set
	// Fatal receives errors after which the node cannot go on, such as a failed sync of the log. It
	// should end the process: the node takes no more commands. Any goroutine may call it, also one
	// that Close waits for, so Fatal must not call Close. The default panics.
	Fatal func(error)

	// SnapshotBytes is the growth of the log after which the next snapshot is taken, 256 MiB by
	// default. The node also waits for at least half the size of the last snapshot.
	SnapshotBytes int64
	// SegmentSize is the size of a log file, by default a quarter of SnapshotBytes unless that is
	// too small. The first file has an eighth of this size.
	SegmentSize int64
	SyncTimeout time.Duration // a sync that takes longer is fatal; default 10 s
	// DiskPatience is how long a write to the log may hang before the leader gives up the lead, 5 s
	// by default.
	DiskPatience time.Duration
	CatchUpTime  time.Duration // a new master must keep up for this long before it votes; default 10 s
}

// The followers elect a new leader after one to three times this long without a heartbeat.
const heartbeat = 500 * time.Millisecond

// loneHeartbeat is the heartbeat of a node that never gets a peer. Raft's leader wakes once in each
// heartbeat, also during a rest.
const loneHeartbeat = 3 * time.Second

const minSegment = 8 * lcfs.MaxCommand // so that the first segment can hold a command

func (c *Config) validateAndSetDefaults() error {
	if !c.ID.Valid() || c.Dir == "" || c.Stream == nil {
		return lcfs.Errorf("start consensus", lcfs.Invalid, "a valid ID, a Dir and a Stream are needed")
	}
	if c.Log == nil {
		c.Log = slog.New(slog.DiscardHandler)
	}
	if c.Fatal == nil {
		c.Fatal = func(err error) { panic(err) }
	}
	setDefault(&c.SnapshotBytes, 256<<20)
	setDefault(&c.SegmentSize, max(minSegment, c.SnapshotBytes/4))
	setDefault(&c.SyncTimeout, 10*time.Second)
	setDefault(&c.DiskPatience, 5*time.Second)
	setDefault(&c.CatchUpTime, 10*time.Second)
	if c.SegmentSize < minSegment || c.SegmentSize > 1<<30 {
		return lcfs.Errorf("start consensus", lcfs.Invalid, "segment size %d: want %d to %d", c.SegmentSize, minSegment,
			1<<30)
	}
	return nil
}

func setDefault[T ~int64](field *T, value T) {
	if *field == 0 {
		*field = value
	}
}
