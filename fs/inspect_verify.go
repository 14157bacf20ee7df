package fs

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"lcfs/pkg/erasure"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/merkle"
	"lcfs/pkg/meta"
	"lcfs/pkg/seal"
	"lcfs/pkg/wait"
	"lcfs/pkg/wire"
)

// verifyPerServer is how many chunks are verified at once for each chunkserver. Each chunk has
// several replicas, so the number keeps most disks of a large server busy. It is small enough that
// a request queued at a server's only disk does not time out.
const verifyPerServer = 4

// verifyRounds is how often a chunk is verified at most while its replicas keep changing.
const verifyRounds = 8

// Verification is the result of Verify. A shard counts as a replica.
type Verification struct {
	Files   int      `json:"files"`
	Chunks  int      `json:"chunks"`
	Good    int      `json:"good"`    // replicas whose bytes match the committed root
	Damaged int      `json:"damaged"` // replicas whose bytes do not
	Missing int      `json:"missing"` // wanted replicas that did not answer, or do not exist
	Faults  []string `json:"faults"`  // one line for each replica that is not good

	Lost []lcfs.ChunkID `json:"lost"` // chunks with neither a good whole replica nor enough good shards
	// chunks that would be lost, but may be complete with a server that does not answer now
	Away []lcfs.ChunkID `json:"away,omitempty"`
}

// Add merges the result for other chunks into r.
func (r *Verification) Add(other Verification) {
	r.Chunks += other.Chunks
	r.Good += other.Good
	r.Damaged += other.Damaged
	r.Missing += other.Missing
	r.Faults = append(r.Faults, other.Faults...)
	r.Lost = append(r.Lost, other.Lost...)
	r.Away = append(r.Away, other.Away...)
}

// Verify has every replica of the chunks read from disk, and checks it against the committed root.
// A parity shard is checked by its server, against the shard's own root. Verify also checks the
// root's authenticator. It skips chunks that no longer exist.
func (in *inspector) Verify(ctx context.Context, chunks []lcfs.ChunkID) (*Verification, error) {
	result := &Verification{}
	for _, id := range chunks {
		found, err := in.verifyChunk(ctx, id)
		if err != nil && lcfs.KindOf(err) != lcfs.NotFound {
			return nil, err
		}
		result.Add(found)
	}
	return result, nil
}

// verifyChunk verifies the replicas of one chunk. The leader may move or convert them meanwhile, so
// a missing replica counts only if the chunk's row has stayed the same. Kind NotFound if no file
// uses the chunk any more.
func (in *inspector) verifyChunk(ctx context.Context, id lcfs.ChunkID) (found Verification, err error) {
	var before *wire.ChunkRow
	for range verifyRounds {
		row, err := in.fetchRowToVerify(ctx, id, before != nil)
		if err != nil {
			return Verification{}, err
		}
		if before != nil && slices.EqualFunc(before.Replicas, row.Replicas, sameReplica) {
			break
		}
		before, found = row, Verification{}
		if found.addChunk(row, in.verifyReplicas(ctx, row)); found.Missing == 0 || found.Damaged > 0 {
			break
		}
	}
	return found, nil
}

func sameReplica(a, b *wire.Replica) bool {
	return a.Server == b.Server && a.Epoch == b.Epoch && a.State == b.State && a.Shard == b.Shard
}

// fetchRowToVerify returns the present row of a chunk that files use, closed if possible.
func (in *inspector) fetchRowToVerify(ctx context.Context, id lcfs.ChunkID, wasRead bool) (*wire.ChunkRow, error) {
	row, err := in.db.Chunk(ctx, id, true)
	if err == nil {
		row, err = in.closeChunk(ctx, row, wasRead)
	}
	if err != nil {
		return nil, err
	}
	if row.State == uint32(meta.ChunkDoomed) {
		return nil, &lcfs.Error{Op: "verify", Kind: lcfs.NotFound, Chunk: id}
	}
	return row, in.authenticateChunkRow(row)
}

// addChunk adds the findings for one chunk to r. errs has the result for each of its replicas.
func (r *Verification) addChunk(row *wire.ChunkRow, errs []error) {
	id, code := lcfs.ChunkID(row.Id), row.Code.Erasure(row.Length)
	var listed, good, present []erasure.Shard // present: also replicas that are damaged, or may be
	for i, err := range errs {
		shard := shardOf(row.Replicas[i])
		listed = append(listed, shard)
		if lcfs.KindOf(err) != lcfs.NotFound {
			present = append(present, shard)
		}
		if err == nil {
			good = append(good, shard)
		}
	}
	r.Chunks++
	r.Good += len(good)
	wanted := int(min(row.Wanted, lcfs.MaxReplicas))
	enough, away := wanted > 0 && code.Margin(good)+1 >= wanted, false
	for i, err := range errs {
		replica, kind := row.Replicas[i], lcfs.KindOf(err)
		switch {
		case err == nil:
			continue
		case kind == lcfs.Corrupt:
			r.Damaged++
		case enough: // a surplus replica, such as one that is being copied or erased
			continue
		default:
			away = away || kind != lcfs.NotFound
			r.Missing++
		}
		what := "chunk " + id.String()
		if name := shardName(row, replica); name != "" {
			what += " (shard: " + name + ")"
		}
		r.Faults = append(r.Faults, fmt.Sprintf("%s on %s: %v", what, replica.Server, err))
	}
	if margin := code.Margin(listed); margin >= 0 && margin+1 < wanted {
		lacking := wanted - 1 - margin
		r.Missing += lacking
		r.Faults = append(r.Faults, fmt.Sprintf("chunk %s: %d of %d wanted replicas exist", id, len(listed),
			len(listed)+lacking))
	}
	tooFew := code.Margin(present) < 0
	if len(errs) == 0 {
		r.Faults = append(r.Faults, fmt.Sprintf("chunk %s: no chunkserver has a replica any more", id))
	} else if tooFew && code.Valid() {
		r.Faults = append(r.Faults, fmt.Sprintf("chunk %s: fewer than %d of its %d shards are left", id, code.Data,
			code.Shards()))
	}
	switch {
	case code.Margin(good) >= 0:
	case away && !tooFew:
		r.Away = append(r.Away, id)
	default:
		r.Lost = append(r.Lost, id)
	}
}

// authenticateChunkRow checks that a holder of the volume's key committed the chunk's length and
// root.
func (in *inspector) authenticateChunkRow(row *wire.ChunkRow) error {
	h, err := seal.ParseHeader(row.Header)
	if err != nil {
		return err
	}
	k, err := in.keys(h.D, h.E)
	if err != nil {
		return err
	}
	var root lcfs.Hash
	var mac [16]byte
	copy(root[:], row.Root)
	copy(mac[:], row.Mac)
	return k.VerifyCommit(row.Header, int64(row.Length), root, mac)
}

// closeChunk closes a chunk that this mount still writes to, and waits until its replicas on
// serving chunkservers have the same length. The leader closes a chunk of another mount only after
// verifyReplica has read it.
func (in *inspector) closeChunk(ctx context.Context, row *wire.ChunkRow, wasRead bool) (*wire.ChunkRow, error) {
	const patience = 20 * time.Second
	id := lcfs.ChunkID(row.Id)
	if row.State == uint32(meta.ChunkOpen) && !wasRead {
		if err := in.chunks.CloseChunk(ctx, id, nil); err != nil {
			return row, nil // another mount's chunk
		}
	}
	for end := time.Now().Add(patience); time.Now().Before(end); {
		writing := false
		for _, r := range row.Replicas {
			writing = writing || r.State == uint32(meta.ReplicaWriting) && in.servers.Serves(lcfs.ServerID(r.Server))
		}
		if !writing {
			break
		}
		if err := wait.Sleep(ctx, 50*time.Millisecond); err != nil {
			return nil, lcfs.E("verify", lcfs.Interrupted, err)
		}
		var err error
		if row, err = in.db.Chunk(ctx, id, true); err != nil {
			return nil, err
		}
	}
	return row, nil
}

// verifyReplicas verifies all replicas of a chunk in parallel, and returns the error of each.
func (in *inspector) verifyReplicas(ctx context.Context, row *wire.ChunkRow) []error {
	errs := make([]error, len(row.Replicas))
	var readers sync.WaitGroup
	for i, r := range row.Replicas {
		readers.Go(func() { errs[i] = in.verifyReplica(ctx, row, r) })
	}
	readers.Wait()
	return errs
}

// verifyReplica has a chunkserver read its replica, and checks the result. Kind Corrupt: the bytes
// are wrong. Kind NotFound: the server answers, but lacks all or part of the chunk. After any other
// error, the server may still have a good replica.
func (in *inspector) verifyReplica(ctx context.Context, row *wire.ChunkRow, r *wire.Replica) error {
	length, leaves, err := in.servers.Leaves(ctx, row, lcfs.ServerID(r.Server))
	if err != nil {
		return err
	}
	var want lcfs.Hash
	copy(want[:], row.Root)
	algo := in.params.Tree
	if length < row.Length {
		kind := lcfs.Unavailable // it is still being written
		if r.State == uint32(meta.ReplicaStale) {
			kind = lcfs.NotFound
		}
		return lcfs.Errorf("verify", kind, "%d of %d bytes are there", length, row.Length)
	}
	if length > row.Length { // open chunk: the owner has appended more than it has committed
		return lcfs.Errorf("verify", lcfs.Unavailable, "the chunk is being written")
	}
	if merkle.RootOf(algo, leaves) != want {
		return lcfs.Errorf("verify", lcfs.Corrupt, "the bytes are not those that were written")
	}
	return nil
}
