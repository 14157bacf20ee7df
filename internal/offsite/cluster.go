package offsite

import (
	"context"
	"errors"
	"io"
	"time"

	"lcfs/internal/election"
	"lcfs/pkg/client"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/merkle"
	"lcfs/pkg/seal"
	"lcfs/pkg/wait"
	"lcfs/pkg/wire"
)

const (
	leaderPatience = time.Minute
	callTimeout    = 10 * time.Second
	readSize       = 1 << 20 // bytes of one request to a chunkserver
)

// lockedCluster is the Cluster behind the control socket of a master.
type lockedCluster struct {
	admin wire.AdminClient
	run   uint64 // the number of the lock
	data  *client.Data
}

// FetchOwner asks a master for its cluster and volume. Kind NotFound if there is no volume yet.
func FetchOwner(ctx context.Context, admin wire.AdminClient) (o Owner, err error) {
	r, err := admin.IdentifyCluster(ctx, &wire.IdentifyClusterRequest{})
	copy(o.Volume[:], r.GetVolume())
	copy(o.Cluster[:], r.GetCluster())
	return o, wire.FromStatus(err)
}

// LockAndRun is Run for the cluster behind a control socket; it sets c.Cluster, c.Memory and
// c.Claim.Owner. The lock lasts as long as a stream to that master, so it ends when this process
// dies. Kind Busy if another run has the lock.
func LockAndRun(ctx context.Context, admin wire.AdminClient, c RunConfig) (_ Result, err error) {
	if c.Claim.Owner, err = FetchOwner(ctx, admin); err != nil {
		return Result{}, err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stream, err := admin.LockOffsite(ctx, &wire.LockOffsiteRequest{})
	if err != nil {
		return Result{}, wire.FromStatus(err)
	}
	lock, err := stream.Recv()
	if err != nil {
		return Result{}, wire.FromStatus(err)
	}
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		_, err := stream.Recv()
		cancel(wire.FromStatus(err))
	}()
	data := client.NewData(client.Config{CID: c.Claim.Cluster})
	defer data.Close()
	c.Cluster, c.Memory = &lockedCluster{admin, lock.Run, data}, parseMemory(lock)
	result, err := Run(ctx, c)
	cancel(nil)
	<-ended
	return result, err
}

func parseMemory(lock *wire.OffsiteLock) Memory {
	m := Memory{lock.Incarnation, map[uint64]bool{}, time.Unix(0, lock.KnownUntil)}
	for _, id := range lock.KnownCopies {
		m.Copies[id] = true
	}
	return m
}

// askLeader repeats a call that reads, or renews the lock, while the masters elect a leader.
func askLeader(ctx context.Context, call func(context.Context) error) error {
	patience, cancel := wait.WithTimeout(ctx, leaderPatience)
	defer cancel()
	return election.RepeatCall(patience, func() error {
		attempt, cancel := context.WithTimeout(ctx, callTimeout)
		defer cancel()
		return wire.FromStatus(call(attempt))
	})
}

func (c *lockedCluster) ConfirmLock(ctx context.Context) error {
	return c.RememberCopies(ctx, nil, nil)
}

func (c *lockedCluster) RememberCopies(ctx context.Context, add, drop []uint64) error {
	return askLeader(ctx, func(ctx context.Context) error {
		_, err := c.admin.HoldOffsite(ctx, &wire.HoldOffsiteRequest{Run: c.run, Remember: add, Forget: drop})
		return err
	})
}

func (c *lockedCluster) ListChunks(ctx context.Context, f func(Chunk)) error {
	for q := (&wire.ListChunksRequest{}); ; {
		page, err := c.admin.ListChunks(ctx, q)
		if err != nil {
			return wire.FromStatus(err)
		}
		chunks, err := parseChunks(page.Chunks)
		for _, k := range chunks {
			f(k)
		}
		if q.After = page.Next; err != nil || page.Next == 0 {
			return err
		}
	}
}

func parseChunks(rows []*wire.ChunkRow) (chunks []Chunk, err error) {
	for _, row := range rows {
		k := Chunk{lcfs.ChunkID(row.Id), Ref{Length: row.Length}}
		if copy(k.Root[:], row.Root); !k.isValid() {
			return nil, lcfs.Errorf("list chunks", lcfs.Corrupt, "chunk %s has %d bytes", k.ID, k.Length)
		}
		chunks = append(chunks, k)
	}
	return chunks, nil
}

func (c *lockedCluster) ScanState(ctx context.Context, f func(StatePart) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := c.admin.ScanState(ctx, &wire.ScanStateRequest{Run: c.run})
	if err != nil {
		return wire.FromStatus(err)
	}
	for first := true; ; first = false {
		m, err := stream.Recv()
		if errors.Is(err, io.EOF) && !first {
			return nil
		} else if err != nil {
			return wire.FromStatus(err)
		}
		part := StatePart{Rows: m.Rows}
		if first {
			copy(part.MastersKey[:], m.MastersKey)
			part.Keyring, err = keys.ParseKeyring(m.Keyring)
		} else {
			part.Chunks, err = parseChunks(m.Chunks)
		}
		if err == nil {
			err = f(part)
		}
		if err != nil {
			return err
		}
	}
}

// ReadChunk reads by the chunk's present row and redo. The chunk may have grown since the scan, but
// its first bytes never change.
func (c *lockedCluster) ReadChunk(ctx context.Context, id lcfs.ChunkID, dst []byte, accept func() bool) error {
	var at *wire.LocateChunkReply
	err := askLeader(ctx, func(ctx context.Context) (err error) {
		at, err = c.admin.LocateChunk(ctx, &wire.LocateChunkRequest{Chunk: uint64(id)})
		return err
	})
	if err != nil {
		return err
	}
	c.data.SetServers(at.Servers)
	row := at.GetRow()
	copy(dst, row.GetHeader())
	copy(dst[min(int(at.RedoOff), len(dst)):], at.Redo)
	synced := dst[:min(int(row.GetSynced()), len(dst))]
	if len(synced) > lcfs.ChunkHeaderSize {
		err = readInPieces(synced, func(off int, piece []byte) error {
			return c.data.Read(ctx, row, uint32(off), piece, func([]byte) error { return nil })
		})
	}
	if err == nil && accept() || c.readAroundDamage(ctx, row, synced, accept) {
		return nil
	}
	if kind := lcfs.KindOf(err); at.Away || kind == lcfs.Unavailable || kind == lcfs.Unauthenticated {
		return lcfs.Errorf("read chunk", lcfs.Unavailable, "the chunkservers that have chunk %s do not answer", id)
	}
	return lcfs.Errorf("read chunk", lcfs.Corrupt, "no chunkserver has chunk %s intact", id)
}

func readInPieces(dst []byte, read func(off int, piece []byte) error) error {
	for off := 0; off < len(dst); off += readSize {
		if err := read(off, dst[off:min(off+readSize, len(dst))]); err != nil {
			return err
		}
	}
	return nil
}

// readAroundDamage takes each leaf from a source that has it intact. A chunk that is not finalized
// has no stored hashes, so one of its replicas must be intact.
func (c *lockedCluster) readAroundDamage(ctx context.Context, row *wire.ChunkRow, dst []byte, accept func() bool) bool {
	h, err := seal.ParseHeader(row.GetHeader())
	if err != nil {
		return false
	}
	for _, r := range row.Replicas {
		from := client.Replica{Chunk: h.Chunk, Salt: h.Salt.Tag(), Server: lcfs.ServerID(r.Server),
			Capability: r.Capability}
		algo, length, leaves, err := c.data.ReplicaLeaves(ctx, from, wire.LeavesNoted)
		if root := merkle.RootOf(tree, leaves); err == nil && length == row.Length &&
			string(root[:]) == string(row.Root) {
			reader, buffer := c.data.NewLeafReader(row, algo, leaves, nil), make([]byte, readSize)
			return readInPieces(dst, func(off int, piece []byte) error {
				defer copy(piece, buffer) // the piece may end within a leaf
				return reader.Read(ctx, off/lcfs.LeafSize, buffer[:min(readSize, int(length)-off)])
			}) == nil && accept()
		}
		err = readInPieces(dst, func(off int, piece []byte) error {
			return c.data.ReadReplica(ctx, from, uint32(off), piece)
		})
		if err == nil && accept() {
			return true
		}
	}
	return false
}
