package client

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"lcfs/pkg/erasure"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/seal"
	"lcfs/pkg/wire"
)

// keptFailures is how many errors a failed read names.
const keptFailures = 6

// Local is the caller's own earlier replica of a chunk, whatever its form. Its methods fail for
// bytes that it lacks, and must be safe for concurrent use.
type Local interface {
	// ReadAt reads at an offset in the chunk.
	ReadAt(p []byte, off uint32) error
	// ReadParity reads at an offset in the parity shard that form names.
	ReadParity(form erasure.Form, p []byte, off uint32) error
}

// source is a replica from which a sourceSet reads.
type source struct {
	Replica
	entry *wire.Replica // nil for the local replica
	local Local
	has   [erasure.MaxShards + 1]bool // the shards whose bytes the replica should have
	cost  int
	wrong bool // it has sent wrong bytes

	silent atomic.Bool // it has let a request wait in vain, and gets no other
}

// sourceSet has the replicas of a closed chunk. The row may be older than the replicas, so a source
// may lack bytes that it should have, and have others.
type sourceSet struct {
	d       *Data
	chunk   lcfs.ChunkID
	length  uint32
	code    erasure.Code    // 1+0 for a chunk without shards
	entries []*wire.Replica // of the row
	sources []*source       // the cheapest first

	mu       sync.Mutex
	failures []error   // the first few; guarded by mu
	kind     lcfs.Kind // of all failures; guarded by mu
}

func (d *Data) newSourceSet(h seal.Header, row *wire.ChunkRow) *sourceSet {
	set := &sourceSet{d: d, chunk: h.Chunk, length: row.Length, code: row.Code.Erasure(row.Length),
		entries: row.Replicas}
	if !set.code.Valid() {
		set.code = erasure.Code{Data: 1}
	}
	for _, r := range row.Replicas {
		from := &source{Replica: Replica{h.Chunk, h.Salt.Tag(), lcfs.ServerID(r.Server), r.Capability}, entry: r}
		for s := erasure.Shard(1); s <= set.code.Shards(); s++ {
			from.has[s] = r.Shard == uint32(s) || r.Shard == uint32(erasure.Whole) && !set.code.IsParity(s)
		}
		set.sources = append(set.sources, from)
	}
	set.sortByCost()
	return set
}

// addLocal adds the caller's replica, and finds out which shards it has.
func (set *sourceSet) addLocal(local Local) {
	from := &source{local: local}
	for s := erasure.Shard(1); s <= set.code.Shards(); s++ {
		from.has[s] = set.read(context.Background(), from, s, 0, make([]byte, 1)) == nil
	}
	set.sources = append(set.sources, from)
}

// sortByCost sorts the sources by their present cost.
func (set *sourceSet) sortByCost() {
	now := time.Now()
	set.d.mu.Lock()
	for _, from := range set.sources {
		if from.cost = 0; from.local == nil {
			from.cost = 1 + set.d.replicaCost(from.entry, set.entries, now)
		}
		if from.entry.GetShard() != uint32(erasure.Whole) {
			from.cost++
		}
		if from.wrong {
			from.cost += costWrong
		}
	}
	set.d.mu.Unlock()
	slices.SortStableFunc(set.sources, func(a, b *source) int { return cmp.Compare(a.cost, b.cost) })
}

// bytesInShard returns how many bytes a shard has of the n bytes from offset within on.
func (set *sourceSet) bytesInShard(s erasure.Shard, within uint32, n int) int {
	_, length := set.code.Range(set.length, s)
	return min(n, int(length-min(within, length)))
}

// read asks one source for bytes at an offset in a shard, and notes a failure.
func (set *sourceSet) read(ctx context.Context, from *source, s erasure.Shard, within uint32, dst []byte) error {
	return set.readWatched(ctx, from, s, within, dst, nil)
}

// readWatched is read under a watch, which may be nil.
func (set *sourceSet) readWatched(ctx context.Context, from *source, s erasure.Shard, within uint32, dst []byte,
	w *watch) error {
	off, _ := set.code.Range(set.length, s)
	form, start := erasure.Form{Code: set.code, Shard: s}, time.Now()
	var err error
	switch parity := set.code.IsParity(s); {
	case from.local != nil && parity:
		return from.local.ReadParity(form, dst, within)
	case from.local != nil:
		return from.local.ReadAt(dst, off+within)
	case parity:
		err = set.d.readBytes(ctx, from.Replica, wire.Frame{Op: wire.OpReadParity, Offset: within, Form: form}, dst, w)
	default:
		err = set.d.readBytes(ctx, from.Replica, wire.Frame{Op: wire.OpRead, Offset: off + within}, dst, w)
	}
	if err == nil || ctx.Err() != nil {
		return err
	}
	kind := lcfs.KindOf(err)
	if refused := set.d.cfg.Refused; refused != nil && from.has[s] && (kind == lcfs.Corrupt || kind == lcfs.NotFound) {
		refused(set.chunk)
	}
	set.noteFailure(from, err, start)
	return err
}

// noteFailure records the failure of a request that began at start. A source that fails at once is
// asked again: it may have broken the connection because of one unreadable leaf.
func (set *sourceSet) noteFailure(from *source, err error, start time.Time) {
	kind := lcfs.KindOf(err)
	if kind == lcfs.Unavailable && time.Since(start) > hedgeAfter+lossAllowance(set.d.Line().RoundTrip) {
		from.silent.Store(true)
	}
	set.mu.Lock()
	defer set.mu.Unlock()
	if kind == lcfs.Unavailable || kind == lcfs.Unauthenticated {
		set.kind = lcfs.Unavailable
	}
	same := func(e error) bool { return e.Error() == err.Error() }
	if len(set.failures) < keptFailures && !slices.ContainsFunc(set.failures, same) {
		set.failures = append(set.failures, err)
	}
}

// noSourceError returns the error of a read that no source could serve. Kind Unavailable if a
// source that did not answer may have the bytes; otherwise Corrupt.
func (set *sourceSet) noSourceError(ctx context.Context, why error) error {
	if ctx.Err() != nil {
		return &lcfs.Error{Op: "read", Kind: lcfs.KindOf(ctx.Err()), Chunk: set.chunk, Err: ctx.Err()}
	}
	set.mu.Lock()
	defer set.mu.Unlock()
	return &lcfs.Error{Op: "read", Kind: cmp.Or(set.kind, lcfs.Corrupt), Chunk: set.chunk,
		Err: errors.Join(append([]error{why}, set.failures...)...)}
}
