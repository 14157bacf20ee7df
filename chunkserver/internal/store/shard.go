package store

import (
	"errors"
	"slices"

	"lcfs/pkg/erasure"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/merkle"
)

// Part says which part of its chunk a replica holds. The zero Part is the whole chunk.
type Part struct {
	erasure.Form
	Roots [erasure.MaxParity]lcfs.Hash // of the code's parity shards; the rest is zero
}

func (p Part) isShard() bool  { return p.Shard != erasure.Whole }
func (p Part) isParity() bool { return p.Code.IsParity(p.Shard) }

// isShardOf reports whether a chunk of this length can have the shard.
func (p Part) isShardOf(length uint32) bool {
	return p.isShard() && p.Code.Fits(length) && p.Shard <= p.Code.Shards()
}

// parityRoot returns the root of a parity shard.
func (p Part) parityRoot() lcfs.Hash { return p.Roots[uint8(p.Shard)-p.Code.Data-1] }

// nilIfWhole returns the value for Replica.part.
func (p Part) nilIfWhole() *Part {
	if !p.isShard() {
		return nil
	}
	return new(p)
}

var (
	errShard    = errors.New("the replica is a shard")
	errNotHere  = errors.New("the replica is a shard without these bytes")
	errNoParity = errors.New("the replica is not this parity shard")
)

// Part returns the part of the chunk that the replica holds. It is also zero for a shard whose
// .shardleaves file is lost; such a replica is Frozen.
func (r *Replica) Part() Part {
	if r.part == nil {
		return Part{}
	}
	return *r.part
}

// IsShard reports whether the replica is a shard.
func (r *Replica) IsShard() bool { return r.part != nil }

func (r *Replica) isBareShard() bool          { return r.part != nil && !r.part.isShard() }
func (r *Replica) fileExtensions() extensions { return extensionsOf(r.IsShard()) }
func (r *Replica) dataFile() string           { return r.disk().filePath(r.ID, r.fileExtensions().data) }
func (r *Replica) leavesFile() string         { return r.disk().filePath(r.ID, r.fileExtensions().leaves) }

// Size returns the length of the replica's file.
func (r *Replica) Size() uint32 {
	if r.part == nil {
		return r.length.Load()
	}
	_, n := r.part.Code.Range(r.length.Load(), r.part.Shard)
	return n
}

// Locate returns where n bytes from offset off of the chunk lie in the replica's file. Kinds:
// RangeInvalid if the chunk is shorter. Corrupt if the replica is a shard that lacks some of the
// bytes: a mount that knows no shards then asks the next server. The shard is not Damaged.
func (r *Replica) Locate(off, n uint32) (uint32, error) {
	length := r.length.Load()
	if uint64(off)+uint64(n) > uint64(length) {
		return 0, r.wrapError("read", lcfs.RangeInvalid, nil)
	}
	if !r.IsShard() {
		return off, nil
	}
	from, size := r.part.Code.Range(length, r.part.Shard)
	if r.isBareShard() || r.part.isParity() || off < from || off+n > from+size {
		return 0, r.wrapError("read", lcfs.Corrupt, errNotHere)
	}
	return off - from, nil
}

// CheckParity returns an error of Kind Corrupt unless the replica is this parity shard.
func (r *Replica) CheckParity(form erasure.Form) error {
	if r.part == nil || r.part.Form != form || !r.part.isParity() {
		return r.wrapError("read", lcfs.Corrupt, errNoParity)
	}
	return nil
}

// ReadParity fills p from offset off of a parity shard. Kinds: as for CheckParity and ReadFile.
func (r *Replica) ReadParity(form erasure.Form, p []byte, off uint32) error {
	if err := r.CheckParity(form); err != nil {
		return err
	}
	return r.ReadFile(p, off)
}

// ParityRoots reads a whole replica back from its disk, as ReadBack does, and returns the roots of
// the chunk's parity shards under a code. Kinds: ChunkClosed if the replica is not finalized;
// Invalid if it is a shard or the code does not fit; Corrupt, IO, NotFound.
func (r *Replica) ParityRoots(code erasure.Code) ([]lcfs.Hash, error) {
	const op = "compute parity"
	state, length, root := r.Status()
	switch {
	case r.IsShard():
		return nil, r.wrapError(op, lcfs.Invalid, errShard)
	case state != Good:
		return nil, r.wrapError(op, lcfs.ChunkClosed, errors.New("the replica is not finalized"))
	case !code.Fits(length):
		return nil, r.wrapError(op, lcfs.Invalid, errors.New("the code does not fit the chunk"))
	}
	var shards [erasure.MaxShards][]lcfs.Hash
	err := r.readInTurn(func() (err error) { shards, err = r.shardLeaves(code, length); return err })
	leaves := slices.Concat(shards[:code.Data]...)
	if err == nil && merkle.RootOf(r.tree, leaves) != root {
		err = r.wrapError(op, lcfs.Corrupt, errRoot)
	}
	if err != nil {
		r.CheckSoon()
		return nil, err
	}
	var roots []lcfs.Hash
	for _, parity := range shards[code.Data:code.Shards()] {
		roots = append(roots, merkle.RootOf(r.tree, parity))
	}
	return roots, r.noteChecked(length, root, leaves)
}

// shardLeaves computes the leaves of each shard from a whole replica's bytes on the disk.
func (r *Replica) shardLeaves(code erasure.Code, length uint32) (leaves [erasure.MaxShards][]lcfs.Hash, err error) {
	f, err := r.openDirect(r.dataFile())
	if err != nil {
		return leaves, err
	}
	defer f.Close()
	span := int(code.Span(length))
	step := min(scanBuffer, span)
	buf := alignedBuffer(step * int(code.Data+1))
	data := make([][]byte, code.Data)
	for off := 0; off < span; off += step {
		n := min(step, span-off)
		for i := range data {
			if data[i], err = r.readDirect(f, buf[(i+1)*step:][:n], i*span+off, int(length)); err != nil {
				return leaves, err
			}
			leaves[i] = appendHashes(leaves[i], r.tree, data[i])
		}
		for i := code.Data; i < code.Data+code.Parity; i++ {
			code.Encode(erasure.Shard(i+1), buf[:n], data)
			leaves[i] = appendHashes(leaves[i], r.tree, buf[:n])
		}
	}
	return leaves, nil
}
