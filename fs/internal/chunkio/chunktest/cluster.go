package chunktest

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"sync"

	"lcfs/fs/internal/chunkio"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/merkle"
	"lcfs/pkg/meta"
	"lcfs/pkg/ranges"
	"lcfs/pkg/seal"
	"lcfs/pkg/wire"
)

// Op is a step that Fail can refuse.
type Op string

// The steps.
const (
	OpOpen   Op = "open chunk"
	OpDial   Op = "open chain"
	OpAppend Op = "append"
	OpSync   Op = "sync"
	OpCommit Op = "commit"
	OpDone   Op = "commit done" // took effect; an error is what the caller gets all the same
	OpClose  Op = "close chunk"
	OpStream Op = "stream" // a failure changes one of the bytes
	OpRead   Op = "read"
)

// Cluster has Replicas copies of each chunk on Servers servers. Cluster is safe for concurrent use;
// the exported fields are set before.
type Cluster struct {
	Servers, Replicas int
	// Fail is asked before each step, without a lock held; an error makes it fail. Set it before
	// the first write: a writer goes on appending and syncing after the commit.
	Fail func(Op, lcfs.ChunkID) error
	// Broken gets what breaks a rule.
	Broken  func(format string, args ...any)
	Trust   bool // no checks that cost time
	Discard bool // servers forget what is appended: for benchmarks
	Lag     bool // servers have what was appended only after a sync
	Near    bool // mounts have replicas on their machine, of which every third answer is wrong

	keys *seal.Keys
	vid  lcfs.VolumeID

	mu     sync.Mutex
	last   lcfs.ChunkID
	chunks map[lcfs.ChunkID]*chunk
	files  map[lcfs.Ino]*file
	Stats  Stats
}

// Stats counts what happened.
type Stats struct {
	// Redo, Synced: commits with redo, with receipts
	Commits, Redo, Synced, Opened, Closed, Reads, Near int
	ReadBytes                                          int
}

type chunk struct {
	row      *wire.ChunkRow
	data     []byte // what the owner sealed; a replica has it up to some length
	replicas map[string]*replica
	redo     []byte // of [S, L)
	busy     bool   // a commit is under way
}

type replica struct {
	length int
}

type file struct {
	extents     ranges.Map[extent]
	size, mtime int64
}

type extent struct{ meta.Extent }

func (e extent) Slice(off, n int64) extent {
	return extent{e.Extent.Slice(lcfs.Range{Off: e.Off + off, Len: n})}
}

// New returns a cluster of three servers and two replicas.
func New(broken func(string, ...any)) *Cluster {
	c := &Cluster{Servers: 3, Replicas: 2, Broken: broken, chunks: map[lcfs.ChunkID]*chunk{},
		files: map[lcfs.Ino]*file{}}
	c.vid = sha256.Sum256([]byte("test"))
	c.keys, _ = seal.NewKeys(c.vid, 0, 1, &[32]byte{1})
	return c
}

// Keys is for chunkio.Config.
func (c *Cluster) Keys(d, e uint32) (*seal.Keys, error) { return c.keys, nil }

func (c *Cluster) injectedError(op Op, id lcfs.ChunkID) error {
	if c.Fail == nil {
		return nil
	}
	return c.Fail(op, id)
}

// Open is for chunkio.Master.
func (c *Cluster) Open(_ context.Context, avoid []string, _ bool, replicas uint8) (*wire.ChunkRow, error) {
	if err := c.injectedError(OpOpen, 0); err != nil {
		return nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.last++
	c.Stats.Opened++
	h := seal.Header{Chunk: c.last, E: 1, Suite: seal.SuiteAES256GCM, Salt: lcfs.NewSalt(), VID: [16]byte(c.vid[:])}
	ch := &chunk{replicas: map[string]*replica{}, data: h.Append(nil)}
	ch.row = &wire.ChunkRow{Id: uint64(c.last), Header: h.Append(nil), State: uint32(meta.ChunkOpen)}
	for _, wanted := range []bool{false, true} {
		for i := range c.Servers {
			name := fmt.Sprintf("server-%d", (i+int(c.last))%c.Servers)
			if len(ch.replicas) < cmp.Or(int(replicas), c.Replicas) && slices.Contains(avoid, name) == wanted {
				ch.replicas[name] = &replica{length: lcfs.ChunkHeaderSize}
				ch.row.Replicas = append(ch.row.Replicas,
					&wire.Replica{Server: name, State: uint32(meta.ReplicaWriting)})
			}
		}
	}
	c.chunks[c.last] = ch
	return cloneRow(ch.row), nil
}

func cloneRow(r *wire.ChunkRow) *wire.ChunkRow {
	return &wire.ChunkRow{Id: r.Id, Header: r.Header, Length: r.Length, Synced: r.Synced, Root: r.Root,
		State: r.State, Replicas: r.Replicas}
}

// CloseChunk is for chunkio.Master: the chunk ends at its committed length, with redo written to
// the replicas.
func (c *Cluster) CloseChunk(_ context.Context, id lcfs.ChunkID, _ []string) error {
	if err := c.injectedError(OpClose, id); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.finalizeChunk(c.chunks[id])
	return nil
}

// CloseAll closes all open chunks, as the masters may at any time.
func (c *Cluster) CloseAll() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, ch := range c.chunks {
		c.finalizeChunk(ch)
	}
}

func (c *Cluster) finalizeChunk(ch *chunk) {
	if ch.row.State != uint32(meta.ChunkOpen) || c.Discard {
		return
	}
	c.Stats.Closed++
	ch.row.State = uint32(meta.ChunkClosed)
	good := 0
	for _, r := range ch.replicas {
		if r.length >= int(ch.row.Synced) {
			r.length = int(ch.row.Length)
			good++
		}
	}
	from, length := int(max(ch.row.Synced, lcfs.ChunkHeaderSize)), int(ch.row.Length)
	if have := len(ch.data); have < length && bytes.HasPrefix(ch.redo, ch.data[from:]) {
		ch.data = append(ch.data, ch.redo[have-from:]...)
	}
	if length > 0 && (good == 0 || !bytes.Equal(ch.redo, ch.data[from:length]) ||
		!c.Trust && rootOf(ch.data[:ch.row.Length]) != lcfs.Hash(ch.row.Root)) {
		c.Broken("chunk %d is damaged after closing at %d", ch.row.Id, ch.row.Length)
	}
	ch.row.Synced, ch.redo = ch.row.Length, nil
}

func rootOf(b []byte) lcfs.Hash {
	t := merkle.NewTree(merkle.BLAKE3)
	t.Write(b)
	return t.Root()
}

// ReadRedo is for chunkio.Master.
func (c *Cluster) ReadRedo(_ context.Context, id lcfs.ChunkID, off, n uint32) ([]byte, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	ch := c.chunks[id]
	from := max(ch.row.Synced, lcfs.ChunkHeaderSize)
	if off < from || off+n > ch.row.Length {
		return nil, lcfs.E("redo", lcfs.NotFound, nil)
	}
	return slices.Clone(ch.redo[off-from:][:n]), nil
}

// Data is the cluster as chunkio.Servers.
type Data struct{ *Cluster }

// Open is for chunkio.Servers.
func (d Data) Open(_ context.Context, row *wire.ChunkRow) (chunkio.Chain, error) {
	if err := d.injectedError(OpDial, lcfs.ChunkID(row.Id)); err != nil {
		return nil, err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	return &chain{c: d.Cluster, ch: d.chunks[lcfs.ChunkID(row.Id)], id: lcfs.ChunkID(row.Id)}, nil
}

type chain struct {
	c   *Cluster
	ch  *chunk
	id  lcfs.ChunkID
	err error // guarded by c.mu
}

var errChain = errors.New("the chain has failed or is closed")

func (ch *chain) checkFailure(op Op) error {
	err := ch.c.injectedError(op, ch.id)
	ch.c.mu.Lock()
	defer ch.c.mu.Unlock()
	if ch.err == nil && err != nil {
		ch.err = err
	}
	return ch.err
}

func (ch *chain) AppendHashed(off uint32, p []byte, root lcfs.Hash) error {
	err := ch.checkFailure(OpAppend)
	ch.c.mu.Lock()
	defer ch.c.mu.Unlock()
	if errors.Is(err, errChain) || ch.c.Discard {
		return err
	}
	if ch.ch.row.State != uint32(meta.ChunkOpen) {
		ch.err = lcfs.E("append", lcfs.ChunkClosed, nil)
		return ch.err
	}
	if int(off) != len(ch.ch.data) {
		ch.c.Broken("append to chunk %d at %d, it has %d bytes", ch.id, off, len(ch.ch.data))
	}
	if cap(ch.ch.data) < len(ch.ch.data)+len(p) {
		ch.ch.data = slices.Grow(ch.ch.data, len(ch.ch.data)+len(p))
	}
	ch.ch.data = append(ch.ch.data, p...)
	if !ch.c.Trust && rootOf(ch.ch.data) != root {
		ch.c.Broken("append to chunk %d at %d: wrong root", ch.id, off)
	}
	if len(ch.ch.data) > lcfs.MaxChunkSize {
		ch.c.Broken("chunk %d has %d bytes", ch.id, len(ch.ch.data))
	}
	for _, r := range ch.ch.replicas {
		if !ch.c.Lag {
			r.length += len(p)
		}
		if err != nil { // the others did not get it
			return err
		}
	}
	return nil
}

func (ch *chain) Sync(_ context.Context, upTo uint32, root lcfs.Hash) ([][]byte, error) {
	if err := ch.checkFailure(OpSync); err != nil {
		return nil, err
	}
	ch.c.mu.Lock()
	defer ch.c.mu.Unlock()
	if ch.c.Discard {
		return make([][]byte, len(ch.ch.replicas)), nil
	}
	if ch.ch.row.State != uint32(meta.ChunkOpen) {
		return nil, lcfs.E("sync", lcfs.ChunkClosed, nil)
	}
	if !ch.c.Trust && rootOf(ch.ch.data[:upTo]) != root {
		ch.c.Broken("sync of chunk %d up to %d: wrong root", ch.id, upTo)
	}
	var receipts [][]byte
	for name, r := range ch.ch.replicas {
		if ch.c.Lag {
			r.length = len(ch.ch.data)
		}
		if r.length < int(upTo) {
			ch.c.Broken("sync of chunk %d up to %d: it has %d bytes", ch.id, upTo, r.length)
		}
		receipts = append(receipts, []byte(name))
	}
	return receipts, nil
}

func (ch *chain) Close() {
	ch.c.mu.Lock()
	defer ch.c.mu.Unlock()
	if ch.err == nil {
		ch.err = errChain
	}
}

// Read is for chunkio.Servers.
func (d Data) Read(_ context.Context, row *wire.ChunkRow, off uint32, dst []byte, accept func([]byte) error) error {
	if err := d.injectedError(OpRead, lcfs.ChunkID(row.Id)); err != nil {
		return err
	}
	d.mu.Lock()
	d.Stats.Reads++
	d.Stats.ReadBytes += len(dst)
	found := false
	ch := d.chunks[lcfs.ChunkID(row.Id)]
	for _, r := range ch.replicas {
		found = found || r.length >= int(off)+len(dst)
	}
	if found {
		copy(dst, ch.data[off:])
	}
	d.mu.Unlock()
	if !found {
		return lcfs.E("read", lcfs.Unavailable, nil)
	}
	if err := accept(dst); err != nil {
		return lcfs.E("read", lcfs.Corrupt, err)
	}
	return nil
}

// ReadNear is for chunkio.Servers.
func (d Data) ReadNear(row *wire.ChunkRow, off uint32, dst []byte) bool {
	if !d.Near || uint64(off)+uint64(len(dst)) > uint64(row.Synced) {
		return false
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.Stats.Near++
	copy(dst, d.chunks[lcfs.ChunkID(row.Id)].data[off:])
	if d.Stats.Near%3 == 0 {
		dst[len(dst)/2]++
	}
	return true
}

// CanStream is for chunkio.Servers.
func (d Data) CanStream(context.Context, *wire.ChunkRow) bool { return d.Near }

// Stream is for chunkio.Servers.
func (d Data) Stream(_ context.Context, row *wire.ChunkRow, off uint32, n int, accept func([]byte) error) bool {
	if !d.Near || uint64(off)+uint64(n) > uint64(row.Synced) {
		return false
	}
	d.mu.Lock()
	b := slices.Clone(d.chunks[lcfs.ChunkID(row.Id)].data[off:][:n])
	d.mu.Unlock()
	if d.injectedError(OpStream, lcfs.ChunkID(row.Id)) != nil {
		b[n/2]++
	}
	return accept(b) == nil
}
