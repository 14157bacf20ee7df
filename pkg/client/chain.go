package client

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"sync"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/pki"
	"lcfs/pkg/seal"
	"lcfs/pkg/wire"
)

var (
	errUnknownServer = errors.New("the masters say that this chunkserver does not serve now")
	errChainClosed   = errors.New("used after Close")
	errReceipt       = errors.New("its receipt is missing or not for these bytes")
)

// Chain writes an open chunk to all its replicas: the first chunkserver gets the bytes and forwards
// them. Several goroutines may call Append and Sync, as long as the appends come in order. The
// first failure is final: every later call returns it. The error names the chunkserver that failed,
// which need not be the first.
type Chain struct {
	d     *Data
	conn  *serverConn
	inbox *Inbox // nil unless the first server is in this process
	hops  []wire.Hop
	keys  []replicaKey // nil in a chunkserver, which only forwards receipts
	frame wire.Frame   // names the chunk

	failed chan struct{} // closed with the first failure

	mu     sync.Mutex
	err    error                  // the first failure; guarded by mu, as all below
	lastID uint64                 // of the last request
	waits  map[uint64]chan []byte // requests under way
	closed uint64                 // ID of the OpClose, 0 before
}

type replicaKey struct {
	epoch lcfs.Epoch
	key   pki.ReceiptKey
}

// Open creates the replicas of a chunk: each chunkserver writes the header, reserves space and
// syncs. row is the answer to OpenChunk, with capabilities and receipt keys, and must list a
// replica. The caller must close the chain. If a chunkserver failed, the error names it
// (lcfs.Error.Server). Kinds: Unavailable, NoSpace, Unauthenticated, IO and others.
func (d *Data) Open(ctx context.Context, row *wire.ChunkRow) (*Chain, error) {
	const op = "open"
	h, err := seal.ParseHeader(row.GetHeader())
	if err != nil {
		return nil, err
	}
	hops := wire.Hops{Tree: uint8(d.cfg.Tree)}
	var keys []replicaKey
	for _, r := range d.sortChain(row.Replicas) {
		if r.State != uint32(meta.ReplicaWriting) {
			continue
		}
		if len(r.ReceiptKey) != len(pki.ReceiptKey{}) {
			return nil, &lcfs.Error{Op: op, Kind: lcfs.Invalid, Chunk: h.Chunk, Server: lcfs.ServerID(r.Server)}
		}
		hops.Hops = append(hops.Hops, wire.Hop{Server: lcfs.ServerID(r.Server), Capability: r.Capability})
		keys = append(keys, replicaKey{lcfs.Epoch(r.Epoch), pki.ReceiptKey(r.ReceiptKey)})
	}
	if len(hops.Hops) == 0 || len(hops.Hops) > lcfs.MaxReplicas {
		return nil, &lcfs.Error{Op: op, Kind: lcfs.Invalid, Chunk: h.Chunk, Err: errors.New("no replica to write to")}
	}
	c, err := d.Forward(ctx, h.Chunk, h.Salt.Tag(), hops)
	if err != nil {
		return nil, err
	}
	c.keys, c.inbox = keys, d.cfg.Network.Handoffs.findInbox(c.conn.socket)
	return c, nil
}

// Forward is Open for a chunkserver: hops is the rest of a mount's chain, and salt is the beginning
// of the chunk's salt. The returned chain supports StartSync but not Sync.
func (d *Data) Forward(ctx context.Context, chunk lcfs.ChunkID, salt uint32, hops wire.Hops) (*Chain, error) {
	c := &Chain{
		d: d, hops: hops.Hops, frame: wire.Frame{Chunk: chunk, Salt: salt},
		failed: make(chan struct{}), waits: map[uint64]chan []byte{}, lastID: 1,
	}
	first := hops.Hops[0].Server
	conn, reused, err := d.acquireConn(ctx, first, false)
	if err == nil {
		err = c.open(ctx, conn, hops)
		if again := c.err == nil || lcfs.KindOf(err) == lcfs.Unauthenticated; err != nil && reused && again &&
			ctx.Err() == nil {
			c.err = nil // the connection was closed while idle, or its session has ended
			if conn, _, err = d.acquireConn(ctx, first, true); err == nil {
				err = c.open(ctx, conn, hops)
			}
		}
	}
	if err != nil {
		return nil, c.wrapError("open", err)
	}
	c.conn = conn
	go c.receiveReplies()
	return c, nil
}

// open sends OpOpen and waits for the answer. c.err is set if the answer is a refusal, and not
// if the connection failed.
func (c *Chain) open(ctx context.Context, conn *serverConn, hops wire.Hops) error {
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	f := c.frame
	f.Op, f.ID = wire.OpOpen, 1
	if err := conn.WriteFrame(f, hops.Append(nil)); err != nil {
		conn.Close()
		return err
	}
	for {
		f, b, err := readSmallFrame(conn)
		switch {
		case err != nil:
			conn.Close()
			return err
		case f.Op == wire.OpReply && f.Kind != 0:
			conn.Close()
			c.err = wire.ParseFailure(f.Kind, b)
			return c.err
		case f.Op == wire.OpReply && f.ID == 1:
			return nil
		}
	}
}

// maxReply limits the size of a reply on a chain's connection: receipts or a failure.
const maxReply = 8 << 10

func readSmallFrame(conn *serverConn) (wire.Frame, []byte, error) {
	f, err := conn.ReadFrame(silence + conn.allowance)
	if err != nil {
		return f, nil, err
	}
	if f.Length > maxReply {
		return f, nil, lcfs.Errorf("receive", lcfs.Corrupt, "a reply of %d bytes", f.Length)
	}
	b := make([]byte, f.Length)
	return f, b, conn.ReadPayload(b, silence+conn.allowance)
}

// wrapError adds the chunk and a server to err. It blames the first server unless err names
// another.
func (c *Chain) wrapError(op string, err error) error {
	e := &lcfs.Error{Op: op, Kind: lcfs.KindOf(err), Chunk: c.frame.Chunk, Server: c.hops[0].Server, Err: err}
	if b := wire.Blamed(err); b != nil {
		e.Server, e.Err = b.Server, b.Err
	}
	if e.Kind == lcfs.Other { // the connection ended
		e.Kind = lcfs.Unavailable
	}
	return e
}

// receiveReplies handles the first server's replies until the chain is closed or its connection
// fails.
func (c *Chain) receiveReplies() {
	for {
		f, b, err := readSmallFrame(c.conn)
		if err == nil && f.Op == wire.OpReply && f.Kind != 0 {
			err = wire.ParseFailure(f.Kind, b)
		}
		if err != nil {
			c.fail(c.wrapError("write", err))
			c.conn.Close()
			return
		}
		if f.Op != wire.OpReply {
			continue
		}
		c.mu.Lock()
		wait := c.waits[f.ID]
		delete(c.waits, f.ID)
		last := c.closed != 0 && f.ID == c.closed
		c.mu.Unlock()
		if wait != nil {
			wait <- b
		}
		if last {
			c.d.releaseConn(c.hops[0].Server, c.conn)
			return
		}
	}
}

// fail ends the chain and closes its connection: the server may have stopped reading, and a writer
// would block.
func (c *Chain) fail(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err == nil {
		c.err = err
		close(c.failed)
		c.conn.Close()
	}
}

// Failed returns a channel that is closed when the chain has failed. Err then returns the reason.
func (c *Chain) Failed() <-chan struct{} { return c.failed }

// Err returns the failure of the chain, nil if there is none so far.
func (c *Chain) Err() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.err
}

// Append sends p, which belongs at offset off of the chunk's file, to all replicas. The caller may
// reuse p when Append returns. Append does not wait for the servers, but blocks while they are some
// MiB behind. A nil error does not mean that the bytes have arrived: only Sync guarantees that.
func (c *Chain) Append(off uint32, p []byte) error { return c.append(off, p, nil) }

// AppendHashed is a faster Append for a caller that knows the root over the chunk up to the end of
// p. See wire.DataConn.WriteAppend.
func (c *Chain) AppendHashed(off uint32, p []byte, root lcfs.Hash) error {
	return c.append(off, p, &root)
}

func (c *Chain) append(off uint32, p []byte, root *lcfs.Hash) error {
	f := c.frame
	f.Op = wire.OpAppend
	for ; len(p) > lcfs.MaxAppend; off, p = off+lcfs.MaxAppend, p[lcfs.MaxAppend:] {
		f.Offset = off
		if err := c.writeFrame(f, p[:lcfs.MaxAppend], nil); err != nil {
			return err
		}
	}
	f.Offset = off
	return c.writeFrame(f, p, root)
}

// writeFrame sends a frame; root is that of an append, if it is known.
func (c *Chain) writeFrame(f wire.Frame, payload []byte, root *lcfs.Hash) error {
	err := c.Err()
	if err != nil {
		return err
	}
	if root != nil {
		err = c.conn.WriteAppend(f, payload, *root)
	} else {
		err = c.conn.WriteFrame(f, payload)
	}
	if err != nil {
		c.fail(c.wrapError("write", err))
		return c.Err()
	}
	return nil
}

// Sync waits until every replica has [0, upTo) on its disk and has computed the same root over it.
// Sync verifies and returns one receipt for each replica. All appends below upTo must have
// returned; later ones may be under way. If ctx ends first, the chain stays usable.
func (c *Chain) Sync(ctx context.Context, upTo uint32, root lcfs.Hash) (receipts [][]byte, err error) {
	var nonce [8]byte
	rand.Read(nonce[:])
	want := binary.BigEndian.Uint64(nonce[:])
	wait, err := c.StartSync(upTo, root, want)
	if err != nil {
		return nil, err
	}
	b, err := wait(ctx)
	if err != nil {
		return nil, err
	}
	for i, k := range c.keys {
		r, rest, err := pki.ParseReceipt(b)
		if err == nil {
			err = k.key.Check(&r, c.frame.Chunk, int64(upTo), root)
		}
		if err != nil || r.Server != c.hops[i].Server || r.Epoch != k.epoch || r.Nonce != want {
			err = &lcfs.Error{Op: "sync", Kind: lcfs.Unauthenticated, Chunk: c.frame.Chunk, Server: c.hops[i].Server,
				Err: errors.Join(errReceipt, err)}
			c.fail(err)
			return nil, err
		}
		receipts, b = append(receipts, b[:len(b)-len(rest):len(b)-len(rest)]), rest
	}
	return receipts, nil
}

// StartSync is Sync for a chunkserver. It sends the request; wait returns the receipts unverified,
// concatenated in the order of the chain. The caller must call wait once.
func (c *Chain) StartSync(upTo uint32, root lcfs.Hash, nonce uint64) (wait func(context.Context) ([]byte, error),
	err error) {
	answer := make(chan []byte, 1)
	f := c.frame
	f.Op, f.Offset = wire.OpSync, upTo
	c.mu.Lock()
	c.lastID++
	f.ID = c.lastID
	c.waits[f.ID] = answer
	c.mu.Unlock()
	if err := c.writeFrame(f, binary.BigEndian.AppendUint64(root[:], nonce), nil); err != nil {
		return nil, err
	}
	return func(ctx context.Context) ([]byte, error) {
		select {
		case b := <-answer:
			return b, nil
		case <-c.failed:
			return nil, c.Err()
		case <-ctx.Done():
			return nil, c.wrapError("sync", ctx.Err())
		}
	}, nil
}

// Close ends the chain. Bytes that were not synced may or may not have arrived. Close may block as
// Append does. Further calls have no effect.
func (c *Chain) Close() {
	c.mu.Lock()
	if c.closed != 0 {
		c.mu.Unlock()
		return
	}
	c.lastID++
	c.closed = c.lastID
	f := c.frame
	f.Op, f.ID = wire.OpClose, c.closed
	if c.err == nil {
		c.err = &lcfs.Error{Op: "write", Kind: lcfs.Invalid, Chunk: c.frame.Chunk, Err: errChainClosed}
		close(c.failed)
	}
	c.mu.Unlock()
	if err := c.conn.WriteFrame(f, nil); err != nil {
		c.conn.Close() // this ends receive
	}
}
