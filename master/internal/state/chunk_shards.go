package state

import (
	"slices"

	"lcfs/pkg/erasure"
	"lcfs/pkg/lcfs"
)

// MaxCodedReplicas is the most replicas of a chunk with shards. Replicas on dead servers stay in
// the row, so there must be room to rebuild each shard of the widest code.
const MaxCodedReplicas = 2 * erasure.MaxShards

// Code describes the shards of a chunk. All shards in a row have the same code.
type Code struct {
	erasure.Code
	Roots [erasure.MaxParity]lcfs.Hash // of the parity shards
}

func (k *Code) fields(c *codec) {
	u8Field(c, &k.Data)
	u8Field(c, &k.Parity)
	for i := range min(k.Parity, erasure.MaxParity) {
		c.arrayField(k.Roots[i][:])
	}
}

// Coded reports whether a replica of the chunk is a shard.
func (k *Chunk) Coded() bool { return k.Code.Data != 0 }

// Margin returns how many more servers may be lost, if the chunk has only the replicas that count.
// It is -1 if these replicas do not give the chunk.
func (k *Chunk) Margin(counts func(*Replica) bool) int {
	held := make([]erasure.Shard, 0, MaxCodedReplicas)
	for i := range k.Replicas {
		if r := &k.Replicas[i]; counts(r) {
			held = append(held, r.Shard)
		}
	}
	return k.Code.Margin(held)
}

// Size returns the bytes that a replica takes which is this shard, or whole.
func (k *Chunk) Size(s erasure.Shard) int64 {
	_, n := k.Code.Range(k.Length, s)
	return int64(n)
}

// dropUnusedCode removes the code together with the last shard.
func (k *Chunk) dropUnusedCode() {
	if !slices.ContainsFunc(k.Replicas, func(r Replica) bool { return r.Shard != erasure.Whole }) {
		k.Code = Code{}
	}
}

// Proof names a replica whose server has just shown that its disk holds the committed bytes.
type Proof struct {
	Server lcfs.ServerID
	Epoch  lcfs.Epoch
}

// PlaceReplica is AddReplica for a replica that may be a shard. The first shard gives the chunk its
// Code. The new replica replaces a STALE one on the same server. It also replaces a GOOD one, if
// the proven replicas on other live servers have the wanted margin.
//
// Conflict: the chunk has shards of another code. Exist: the server's replica cannot be replaced.
// Invalid: the code does not fit the chunk, or the chunk has redo.
type PlaceReplica struct {
	Chunk  lcfs.ChunkID
	Server lcfs.ServerID
	Shard  erasure.Shard
	Code   Code // ignored if Shard is erasure.Whole
	Proven []Proof
}

// TrimReplica is EraseReplica for a chunk that may have shards. Invalid: the proven replicas on
// other live servers lack the wanted margin.
type TrimReplica struct {
	Chunk  lcfs.ChunkID
	Server lcfs.ServerID
	Epoch  lcfs.Epoch
	Proven []Proof
}

// AdoptReplica records a GOOD replica that a server has made without a command of this log. Either
// the server has grown its shard into a whole replica, which keeps the epoch. Or the server has
// made the replica after the backup from which the masters were restored; the epoch is then of an
// earlier incarnation, and the replica replaces one with an older epoch. A shard that was COPYING
// in the backup may have grown, too.
//
// NotFound: the replica is neither. Conflict and Invalid: as for PlaceReplica.
type AdoptReplica struct {
	Chunk  lcfs.ChunkID
	Server lcfs.ServerID
	Epoch  lcfs.Epoch
	Shard  erasure.Shard
	Code   Code // ignored if Shard is erasure.Whole
}

// Follows reports whether the replica is news to a chunk's row, in one of these two ways.
func (k *AdoptReplica) Follows(c *Chunk, incarnation uint16) bool {
	r, restored := c.Replica(k.Server), BeforeIncarnation(k.Epoch, incarnation)
	switch {
	case r == nil:
		return restored
	case r.State == ReplicaErasing:
		return false
	case r.Epoch != k.Epoch:
		return restored && r.Epoch < k.Epoch
	}
	return k.Shard == erasure.Whole && (r.State == ReplicaGood || restored && r.State == ReplicaCopying)
}

// BeforeIncarnation reports whether an earlier incarnation has given out the epoch. The first
// incarnation is 1.
func BeforeIncarnation(e lcfs.Epoch, incarnation uint16) bool {
	return e>>48 > 0 && uint16(e>>48) < incarnation
}

func (*PlaceReplica) kind() kind { return kindPlaceReplica }
func (*TrimReplica) kind() kind  { return kindTrimReplica }
func (*AdoptReplica) kind() kind { return kindAdoptReplica }

func (k *PlaceReplica) fields(c *codec) {
	u64Field(c, &k.Chunk)
	stringField(c, &k.Server)
	u8Field(c, &k.Shard)
	k.Code.fields(c)
	proofFields(c, &k.Proven)
}

func (k *TrimReplica) fields(c *codec) {
	replicaFields(c, &k.Chunk, &k.Server, &k.Epoch)
	proofFields(c, &k.Proven)
}

func (k *AdoptReplica) fields(c *codec) {
	replicaFields(c, &k.Chunk, &k.Server, &k.Epoch)
	u8Field(c, &k.Shard)
	k.Code.fields(c)
}

func proofFields(c *codec, proofs *[]Proof) {
	listField(c, proofs, func(p *Proof) {
		stringField(c, &p.Server)
		u64Field(c, &p.Epoch)
	})
}

// replicaChanger is the part of tx that changes the form of replicas.
type replicaChanger struct{ *tx }

func (t replicaChanger) placeReplica(k *PlaceReplica) *Result {
	c := t.loadChunk(k.Chunk)
	if c == nil || c.State != ChunkClosed {
		return refuseCommand(lcfs.NotFound, "no closed chunk")
	}
	if s, _ := t.server(k.Server); s.State != ServerAlive || s.Role != lcfs.RoleChunkserver {
		return refuseCommand(lcfs.Unavailable, "no chunkserver to use")
	}
	if r := c.Replica(k.Server); r != nil && r.State != ReplicaStale &&
		(r.State != ReplicaGood || !t.isSurplus(c, r, provenBy(k.Proven))) {
		return refuseCommand(lcfs.Exist, "the server has a replica")
	}
	return t.setReplica(c, Replica{k.Server, lcfs.Epoch(t.withIncarnation(t.index)), ReplicaCopying, k.Shard}, k.Code)
}

func (t replicaChanger) trimReplica(k *TrimReplica) *Result {
	c, r := t.loadReplicaWithEpoch(k.Chunk, k.Server, k.Epoch)
	if r == nil || r.State == ReplicaErasing || c.State != ChunkClosed {
		return refuseCommand(lcfs.NotFound, "no such replica of a closed chunk")
	}
	if !t.isSurplus(c, r, provenBy(k.Proven)) {
		return refuseCommand(lcfs.Invalid, "too few other replicas are proven")
	}
	t.orderErase(c, r)
	return &Result{}
}

func (t replicaChanger) adoptReplica(k *AdoptReplica) *Result {
	c := t.loadChunk(k.Chunk)
	s, _ := t.server(k.Server)
	if c == nil || c.State != ChunkClosed || s.State != ServerAlive || s.Role != lcfs.RoleChunkserver {
		return refuseCommand(lcfs.NotFound, "no closed chunk, or no such chunkserver")
	}
	if cluster, _ := t.cluster(); !k.Follows(c, cluster.Incarnation) {
		return refuseCommand(lcfs.NotFound, "no such replica")
	}
	return t.setReplica(c, Replica{k.Server, k.Epoch, ReplicaGood, k.Shard}, k.Code)
}

// setReplica adds a replica to a chunk, or replaces the one on the same server.
func (t replicaChanger) setReplica(c *Chunk, r Replica, code Code) *Result {
	most := lcfs.MaxReplicas
	if r.Shard != erasure.Whole {
		if !code.Fits(c.Length) || r.Shard > code.Shards() || c.Synced < c.Length {
			return refuseCommand(lcfs.Invalid, "the chunk cannot have this shard")
		}
		if c.Coded() && c.Code != code {
			return refuseCommand(lcfs.Conflict, "the chunk has shards of another code")
		}
		c.Code, t.m.totals.format = code, max(t.m.totals.format, codedFormat)
	}
	if c.Coded() {
		most = MaxCodedReplicas
	}
	if old := c.Replica(r.Server); old != nil {
		*old = r
	} else if c.Replicas = append(c.Replicas, r); len(c.Replicas) > most {
		return refuseCommand(lcfs.Limit, "too many replicas")
	}
	c.dropUnusedCode()
	return &Result{}
}

// isSurplus reports whether a chunk has the wanted margin without the replica r, counting only GOOD
// replicas on live servers that are proven. While rules change, the wanted margin is not known.
func (t replicaChanger) isSurplus(c *Chunk, r *Replica, proven func(*Replica) bool) bool {
	cluster, _ := t.cluster()
	return !t.isRuleChangePending() && c.Margin(func(p *Replica) bool {
		s, _ := t.server(p.Server)
		return p != r && p.State == ReplicaGood && s.State == ServerAlive && proven(p)
	}) >= c.Wanted(cluster.Settings)-1
}

func provenBy(proofs []Proof) func(*Replica) bool {
	return func(r *Replica) bool { return slices.Contains(proofs, Proof{r.Server, r.Epoch}) }
}
