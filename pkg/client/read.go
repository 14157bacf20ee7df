package client

import (
	"context"
	"errors"
	"time"

	"lcfs/pkg/erasure"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/merkle"
	"lcfs/pkg/seal"
	"lcfs/pkg/wire"
)

const (
	// long, as a disk may be busy; a hedged read asks another replica much sooner
	readSilence   = 10 * time.Second
	leavesSilence = time.Minute // the server reads the whole chunk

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
// one replica after another: near and idle servers first, suspects last. If a replica is silent or
// trickles, Read asks a second one in parallel. accept verifies dst and may change it; after an
// error from accept, Read tries the next replica. If all replicas are bad, Read takes each leaf
// from a replica where that leaf is intact.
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
	if d.readFile(row, off, dst, hedgeAfter, sweepOf(ctx)) && accept(dst) == nil {
		return nil
	}
	if row.Code.Erasure(row.Length).Valid() {
		return d.readCoded(ctx, h, row, off, dst, accept)
	}
	replicas := d.rankReplicas(h, row, sweepOf(ctx))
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

// readHedged reads from the first replica and, if that is late, also from the second. tried is
// the number of replicas asked; the last of them has answered.
func (d *Data) readHedged(ctx context.Context, r []Replica, off uint32, dst []byte) (tried int, err error) {
	if len(r) == 1 {
		return 1, d.ReadReplica(ctx, r[0], off, dst)
	}
	both, err := d.runHedged(ctx, r[0].Server, dst,
		func(ctx context.Context, w *watch) error {
			return d.readBytes(ctx, r[0], wire.Frame{Op: wire.OpRead, Offset: off}, dst, w)
		},
		func(ctx context.Context, dst []byte) error { return d.ReadReplica(ctx, r[1], off, dst) })
	if both {
		return 2, err
	}
	return 1, err
}

// ReadReplica reads from one replica and does not verify the bytes. Kinds: as for Read;
// RangeInvalid if the replica is too short.
func (d *Data) ReadReplica(ctx context.Context, r Replica, off uint32, dst []byte) error {
	return d.readBytes(ctx, r, wire.Frame{Op: wire.OpRead, Offset: off}, dst, nil)
}

// ReadAndCheckReplica is ReadReplica with wire.FlagCheck.
func (d *Data) ReadAndCheckReplica(ctx context.Context, r Replica, off uint32, dst []byte) error {
	return d.readBytes(ctx, r, wire.Frame{Op: wire.OpRead, Offset: off, Flags: wire.FlagCheck}, dst, nil)
}

// readBytes sends a request for len(dst) bytes. w may be nil.
func (d *Data) readBytes(ctx context.Context, r Replica, f wire.Frame, dst []byte, w *watch) error {
	f.Count, f.Before = uint32(len(dst)), sweepOf(ctx).countBefore(r.Server, f.Offset)
	return d.runRequest(ctx, &request{Replica: r, frame: f, dst: dst, quiet: readSilence, watch: w})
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

// IsSound is Serves, but false while the masters suspect that the chunkserver has died.
func (d *Data) IsSound(id lcfs.ServerID) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.servers[id] != nil && !d.servers[id].suspect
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
	q := request{Replica: r, frame: wire.Frame{Op: wire.OpLeaves, Count: which}, quiet: leavesSilence}
	if err := d.runRequest(ctx, &q); err != nil {
		return Description{}, err
	}
	f, b := q.answer, q.payload
	if len(b) == 0 || !merkle.Algo(b[0]).Valid() || int64(len(b)-1) != 32*merkle.LeafCount(int64(f.Offset)) {
		return Description{}, &lcfs.Error{Op: "read leaves", Kind: lcfs.Corrupt, Chunk: r.Chunk, Server: r.Server}
	}
	return Description{f.Form, merkle.Algo(b[0]), f.Offset, parseHashes(b[1:])}, nil
}
