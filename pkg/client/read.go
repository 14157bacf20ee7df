package client

import (
	"cmp"
	"context"
	"errors"
	"os"
	"slices"
	"time"

	"lcfs/pkg/erasure"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/merkle"
	"lcfs/pkg/meta"
	"lcfs/pkg/seal"
	"lcfs/pkg/wire"
)

const (
	// long, as a disk may be busy; a hedged read asks another replica much sooner
	readSilence   = 10 * time.Second
	leavesSilence = time.Minute // the server reads the whole chunk
	hedgeAfter    = 100 * time.Millisecond
	hedgeFactor   = 10

	maxReporting  = 2 // concurrent requests to servers to check a replica
	reportTimeout = 10 * time.Second
)

var errNoReplica = errors.New("no chunkserver has a copy any more")

// Replica names one replica for reading.
type Replica struct {
	Chunk      lcfs.ChunkID
	Salt       uint32 // the beginning of the chunk's salt
	Server     lcfs.ServerID
	Capability []byte
}

// Read reads len(dst) bytes (at most lcfs.MaxDataFrame) at offset off of the chunk's file. It tries
// one replica after another: near and idle servers first, suspects last. If a replica is unusually
// slow, Read asks a second one in parallel. accept verifies dst and may change it; after an error
// from accept, Read tries the next replica. If all replicas are bad, Read takes each leaf from a
// replica where that leaf is intact.
//
// If the chunk has shards, Read takes each part of the range from one server that has it. If that
// server fails or is slow, Read decodes the part from other shards.
//
// Kinds; after each of the first three, a newer row may help:
//
//   - Unauthenticated: the row is out of date; get it again.
//   - Unavailable: a replica does not answer or lacks these bytes so far. Above the synced length,
//     the masters have the bytes as redo.
//   - Corrupt: all replicas answer and none is good.
//   - IO: the row lists no replica.
func (d *Data) Read(ctx context.Context, row *wire.ChunkRow, off uint32, dst []byte, accept func([]byte) error) error {
	const op = "read"
	h, err := seal.ParseHeader(row.GetHeader())
	if err != nil {
		return err
	}
	if len(dst) > lcfs.MaxDataFrame {
		return &lcfs.Error{Op: op, Kind: lcfs.Limit, Chunk: h.Chunk}
	}
	if len(row.Replicas) == 0 {
		return &lcfs.Error{Op: op, Kind: lcfs.IO, Chunk: h.Chunk, Err: errNoReplica}
	}
	if d.readFile(row, off, dst, hedgeAfter) && accept(dst) == nil {
		return nil
	}
	if row.Code.Erasure(row.Length).Valid() {
		return d.readCoded(ctx, h, row, off, dst, accept)
	}
	replicas := d.rankReplicas(h, row)
	several, garbled := len(replicas) > 1, false
	var failures []error
	for len(replicas) > 0 {
		tried, err := d.readHedged(ctx, replicas, off, dst)
		if err == nil {
			if err = accept(dst); err == nil {
				return nil
			}
			err = &lcfs.Error{Op: op, Kind: lcfs.Corrupt, Chunk: h.Chunk, Server: replicas[tried-1].Server, Err: err}
			d.cfg.Log.Error("bad replica", "chunk", h.Chunk, "server", replicas[tried-1].Server, "err", err)
			d.reportBadReplica(replicas[tried-1])
			// The replica that lost the race may still be good.
			replicas[0], replicas[tried-1] = replicas[tried-1], replicas[0]
			tried, garbled = 1, true
		}
		if ctx.Err() != nil {
			return &lcfs.Error{Op: op, Kind: lcfs.KindOf(ctx.Err()), Chunk: h.Chunk, Err: ctx.Err()}
		}
		failures = append(failures, err)
		replicas = replicas[tried:]
	}
	if several && garbled && d.newSourceSet(h, row).readVerifiedLeaves(ctx, row.Root, off, dst) == nil &&
		accept(dst) == nil {
		return nil
	}
	return &lcfs.Error{Op: op, Kind: kindOfFailedRead(failures), Chunk: h.Chunk, Err: errors.Join(failures...)}
}

// reportBadReplica asks a server, in the background, to check its replica. The server reports
// damage to the masters, which repair it. The masters do not trust a reader's report.
func (d *Data) reportBadReplica(r Replica) {
	select {
	case d.reporting <- struct{}{}:
	default:
		return // the next reader reports the replica again, and a scrub finds it, too
	}
	go func() {
		defer func() { <-d.reporting }()
		ctx, cancel := context.WithTimeout(context.Background(), reportTimeout)
		defer cancel()
		_, _, _, _ = d.ReplicaLeaves(ctx, r, wire.LeavesAnew)
	}()
}

// kindOfFailedRead returns the Kind of a read that has failed on all replicas. It prefers a kind
// that the caller can act on.
func kindOfFailedRead(failures []error) lcfs.Kind {
	worst := lcfs.Corrupt
	for _, err := range failures {
		switch lcfs.KindOf(err) {
		case lcfs.Corrupt:
		case lcfs.Unauthenticated, lcfs.NotFound:
			return lcfs.Unauthenticated
		default:
			worst = lcfs.Unavailable
		}
	}
	if len(failures) == 0 {
		return lcfs.Unavailable
	}
	return worst
}

// The costs of reading from a replica. Each outweighs all smaller ones together.
const (
	costZone    = 1 << 12 // the server is in another zone
	costWrong   = 1 << 15 // the replica has sent a LeafReader wrong bytes
	costSuspect = 1 << 18
	costStale   = 1 << 19 // the replica is not complete
	costUnknown = 1 << 20 // the server is not in the list
	costLate    = 1 << 21 // the server has not answered this read in time
)

// replicaCost returns how much a reader should avoid a replica. d.mu is held.
func (d *Data) replicaCost(r *wire.Replica, now time.Time) (cost int) {
	if r.State == uint32(meta.ReplicaStale) || r.State == uint32(meta.ReplicaCopying) {
		cost = costStale
	}
	s := d.servers[lcfs.ServerID(r.Server)]
	if s == nil {
		return cost + costUnknown
	}
	if s.suspect || now.Before(s.avoid) {
		cost += costSuspect
	}
	if d.cfg.Zone != "" && s.zone != d.cfg.Zone {
		cost += costZone
	}
	return cost + min(s.busy, 1<<10)*2
}

// rankReplicas returns the whole replicas that can be read, the most promising first.
func (d *Data) rankReplicas(h seal.Header, row *wire.ChunkRow) []Replica {
	type choice struct {
		Replica
		cost int
	}
	choices := make([]choice, 0, lcfs.MaxReplicas)
	now := time.Now()
	d.mu.Lock()
	for _, r := range row.Replicas {
		// an erasing replica stays: the masters list it only while it is still readable
		if r.State != uint32(meta.ReplicaCopying) && r.Shard == uint32(erasure.Whole) {
			choices = append(choices,
				choice{Replica{h.Chunk, h.Salt.Tag(), lcfs.ServerID(r.Server), r.Capability}, d.replicaCost(r, now)})
		}
	}
	d.mu.Unlock()
	slices.SortStableFunc(choices, func(a, b choice) int { return cmp.Compare(a.cost, b.cost) })
	out := make([]Replica, len(choices))
	for i := range choices {
		out[i] = choices[i].Replica
	}
	return out
}

// readHedged reads from the first replica and, if that takes long, also from the second. tried is
// the number of replicas asked; the last of them has answered.
func (d *Data) readHedged(ctx context.Context, r []Replica, off uint32, dst []byte) (tried int, err error) {
	if len(r) == 1 {
		return 1, d.ReadReplica(ctx, r[0], off, dst)
	}
	both, err := d.runHedged(ctx, r[0].Server, dst,
		func(ctx context.Context, dst []byte) error { return d.ReadReplica(ctx, r[0], off, dst) },
		func(ctx context.Context, dst []byte) error { return d.ReadReplica(ctx, r[1], off, dst) })
	if both {
		return 2, err
	}
	return 1, err
}

// runHedged fills dst with read, which asks one server. If that takes long, runHedged also runs
// other, in another goroutine. both says that the result is that of other.
func (d *Data) runHedged(ctx context.Context, server lcfs.ServerID, dst []byte,
	read, other func(context.Context, []byte) error) (both bool, err error) {
	first, cancelFirst := context.WithCancel(ctx)
	defer cancelFirst()
	second, cancelSecond := context.WithCancel(ctx)
	defer cancelSecond()
	var b []byte
	result := make(chan error, 1)
	hedge := time.AfterFunc(d.hedgeDelay(server), func() {
		b = make([]byte, len(dst))
		err := other(second, b)
		if err == nil {
			cancelFirst()
		}
		result <- err
	})
	err = read(first, dst)
	if hedge.Stop() {
		return false, err
	}
	if err == nil {
		cancelSecond()
		<-result
		return false, nil
	}
	if err2 := <-result; err2 != nil {
		return true, errors.Join(err, err2)
	}
	if first.Err() != nil {
		d.deprioritizeServer(server) // the server lost the race, and may be stopped
	}
	copy(dst, b)
	return true, nil
}

// hedgeDelay returns how long a read may take before another replica is asked as well.
func (d *Data) hedgeDelay(id lcfs.ServerID) time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	if s := d.servers[id]; s != nil {
		return max(hedgeAfter, hedgeFactor*s.usual)
	}
	return hedgeAfter
}

// ReadReplica reads from one replica and does not verify the bytes. Kinds: as for Read;
// RangeInvalid if the replica is too short.
func (d *Data) ReadReplica(ctx context.Context, r Replica, off uint32, dst []byte) error {
	return d.readTimed(ctx, r, wire.Frame{Op: wire.OpRead, Offset: off}, dst)
}

func (d *Data) countRead(id lcfs.ServerID, change int, took time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if s := d.servers[id]; s != nil {
		s.busy += change
		if took > 0 {
			s.usual += (took - s.usual) / 8
		}
	}
}

// Leaves makes a server read and hash its replica again, for `lcfs verify`. It returns the length
// of the replica's file and the leaf hashes. The caller checks whether they give the committed
// root. Kinds: as for Read.
func (d *Data) Leaves(ctx context.Context, row *wire.ChunkRow, server lcfs.ServerID) (length uint32, leaves []lcfs.Hash,
	err error) {
	h, err := seal.ParseHeader(row.GetHeader())
	if err != nil {
		return 0, nil, err
	}
	for _, r := range row.Replicas {
		if r.Server == string(server) {
			_, length, leaves, err = d.ReplicaLeaves(ctx, Replica{h.Chunk, h.Salt.Tag(), server, r.Capability},
				wire.LeavesAnew)
			return length, leaves, err
		}
	}
	return 0, nil, &lcfs.Error{Op: "read leaves", Kind: lcfs.NotFound, Chunk: h.Chunk, Server: server}
}

// Count returns how many chunkservers are known.
func (d *Data) Count() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.servers)
}

// Serves reports whether the masters list a chunkserver as serving now.
func (d *Data) Serves(id lcfs.ServerID) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.servers[id] != nil
}

// ReplicaLeaves returns the leaf hashes of a replica. The argument which is one of the Leaves
// constants of package wire. A server that finds its replica damaged tells the masters.
func (d *Data) ReplicaLeaves(ctx context.Context, r Replica, which uint32) (tree merkle.Algo, length uint32,
	leaves []lcfs.Hash, err error) {
	l, err := d.DescribeReplica(ctx, r, which)
	return l.Tree, l.Length, l.Leaves, err
}

// Description is a server's account of its replica. Length and Leaves are those of the whole chunk,
// even if the replica is a shard.
type Description struct {
	Form   erasure.Form
	Tree   merkle.Algo
	Length uint32
	Leaves []lcfs.Hash
}

// DescribeReplica is ReplicaLeaves, and also tells a server which shard the replica is.
func (d *Data) DescribeReplica(ctx context.Context, r Replica, which uint32) (Description, error) {
	f := wire.Frame{Op: wire.OpLeaves, Chunk: r.Chunk, Salt: r.Salt, Count: which}
	f, b, err := d.request(ctx, r, f, nil, leavesSilence)
	if err != nil {
		return Description{}, err
	}
	if len(b) == 0 || !merkle.Algo(b[0]).Valid() || int64(len(b)-1) != 32*merkle.LeafCount(int64(f.Offset)) {
		return Description{}, &lcfs.Error{Op: "read leaves", Kind: lcfs.Corrupt, Chunk: r.Chunk, Server: r.Server}
	}
	return Description{f.Form, merkle.Algo(b[0]), f.Offset, parseHashes(b[1:])}, nil
}

// request sends one request and reads the answer. If dst is not nil, it receives the answer and
// must have its length. request retries on a new connection if an idle one turns out to be closed,
// or to belong to an ended session. Errors name the server.
func (d *Data) request(ctx context.Context, r Replica, f wire.Frame, dst []byte, quiet time.Duration) (wire.Frame,
	[]byte, error) {
	for fresh := false; ; fresh = true {
		conn, reused, err := d.acquireConn(ctx, r.Server, fresh)
		if err != nil {
			if lcfs.KindOf(err) != lcfs.Unauthenticated && ctx.Err() == nil {
				// Unauthenticated only means that the session has ended
				d.deprioritizeServer(r.Server)
			}
			return f, nil, err
		}
		stop := context.AfterFunc(ctx, func() { conn.Close() })
		answer, b, err := roundTrip(conn, f, r.Capability, dst, quiet)
		over := reused && err == nil && answer.Kind == lcfs.Unauthenticated
		if !stop() || err != nil || over {
			conn.Close()
		} else {
			d.releaseConn(r.Server, conn)
		}
		switch {
		case over && ctx.Err() == nil:
			continue
		case err == nil && answer.Kind != 0:
			return answer, nil, &lcfs.Error{Op: "read", Kind: answer.Kind, Chunk: r.Chunk, Server: r.Server,
				Err: wire.ParseFailure(answer.Kind, b).Err}
		case err == nil:
			return answer, b, nil
		case reused && ctx.Err() == nil && !errors.Is(err, os.ErrDeadlineExceeded):
			continue // the connection was closed while idle
		}
		if ctx.Err() == nil {
			d.deprioritizeServer(r.Server)
		}
		return answer, nil, &lcfs.Error{Op: "read", Kind: lcfs.Unavailable, Chunk: r.Chunk, Server: r.Server, Err: err}
	}
}

// roundTrip sends one request on a connection and reads the answer. After an error the connection
// is unusable.
func roundTrip(conn *wire.DataConn, f wire.Frame, capability, dst []byte, quiet time.Duration) (wire.Frame, []byte,
	error) {
	f.ID = 1
	if err := conn.WriteFrame(f, capability); err != nil {
		return f, nil, err
	}
	answer, err := conn.ReadFrame(quiet)
	if err != nil {
		return answer, nil, err
	}
	limit := uint32(maxReply)
	if f.Op == wire.OpLeaves {
		limit = 1 + 32*(lcfs.MaxChunkSize/lcfs.LeafSize)
	}
	reads := f.Op == wire.OpRead || f.Op == wire.OpReadParity
	switch {
	case answer.ID != f.ID:
		return answer, nil, lcfs.Errorf("receive", lcfs.Corrupt, "an answer to another request")
	case answer.Op == wire.OpData && reads && int(answer.Length) == len(dst):
	case answer.Op == wire.OpReply && answer.Length <= limit && (!reads || answer.Kind != 0):
		dst = make([]byte, answer.Length)
	default:
		return answer, nil, lcfs.Errorf("receive", lcfs.Corrupt, "an answer of %d bytes, want %d", answer.Length,
			len(dst))
	}
	return answer, dst, conn.ReadPayload(dst, quiet)
}
