package chunkserver

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"net"
	"sync"
	"time"

	"lcfs/chunkserver/internal/store"
	"lcfs/pkg/client"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/merkle"
	"lcfs/pkg/pki"
	"lcfs/pkg/seal"
	"lcfs/pkg/wire"
)

const (
	heartbeat  = 250 * time.Millisecond
	maxSyncs   = 64 // syncs in progress on one chain
	maxOpening = 8 << 10
)

// chain is this server's part in writing one chunk.
type chain struct {
	s       *Server
	conn    *wire.DataConn
	frame   wire.Frame // the OpOpen frame, which names the chunk
	allowed pki.Capability
	key     pki.ReceiptKey
	replica *store.Replica
	next    *client.Chain // nil at the end of the chain
	inbox   *client.Inbox // nil unless this process has a mount

	ctx    context.Context // ends with the chain
	syncs  chan struct{}
	wg     sync.WaitGroup // heartbeat and syncs
	mu     sync.Mutex
	failed bool // the failure was reported to the peer; guarded by mu
}

// serveChain receives the frames of a chunk that is being written, until the peer closes the chain.
// An error ends the connection.
func (s *Server) serveChain(socket net.Conn, conn *wire.DataConn, f wire.Frame) error {
	if f.Length > maxOpening {
		return lcfs.Errorf("serve", lcfs.Invalid, "a chain of %d bytes", f.Length)
	}
	b := make([]byte, f.Length)
	if err := conn.ReadPayload(b, 0); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(context.Background())
	c := &chain{s: s, conn: conn, frame: f, ctx: ctx, syncs: make(chan struct{}, maxSyncs)}
	c.inbox = s.cfg.Network.Handoffs.OpenInbox(socket)
	defer c.inbox.Close()
	opened := make(chan struct{})
	c.wg.Go(func() { c.sendHeartbeats(opened) })
	err := c.open(b)
	close(opened)
	var last wire.Frame
	if err != nil {
		c.fail(f.ID, err)
		err = io.EOF // the peer will send nothing more
	} else if err = s.reply(conn, f, nil, nil); err == nil {
		last, err = c.receiveFrames()
	}
	cancel()
	if c.next != nil {
		c.next.Close()
	}
	c.wg.Wait()
	if err == nil {
		err = s.reply(conn, last, nil, nil)
	}
	return err
}

// open creates the replica on this server and, in parallel, on the next servers.
func (c *chain) open(payload []byte) error {
	const op = "open"
	h, err := wire.ParseHops(payload)
	if err != nil {
		return err
	}
	if h.Hops[0].Server != c.s.id || !merkle.Algo(h.Tree).Valid() {
		return lcfs.Errorf(op, lcfs.Invalid, "sent to %s with tree %d", h.Hops[0].Server, h.Tree)
	}
	c.allowed, c.key, err = c.s.keys.OpenCapability(h.Hops[0].Capability, c.s.masterTime())
	if err != nil {
		return err
	}
	header := &c.allowed.Header
	if err := c.allowed.Permits(&c.conn.Ticket, pki.OpAppend, header, c.allowed.Epoch,
		lcfs.ChunkHeaderSize); err != nil {
		return err
	}
	chunk, err := seal.ParseHeader(header[:])
	if err != nil {
		return err
	}
	if chunk.Salt.Tag() != c.frame.Salt || chunk.Chunk != c.frame.Chunk {
		return lcfs.Errorf(op, lcfs.Unauthenticated, "the capability is for another chunk")
	}
	var nextErr error
	var opening sync.WaitGroup
	if h.Hops = h.Hops[1:]; len(h.Hops) > 0 {
		opening.Go(func() { c.next, nextErr = c.s.peers.Forward(c.ctx, c.frame.Chunk, c.frame.Salt, h) })
	}
	c.replica, err = c.createReplica(merkle.Algo(h.Tree))
	opening.Wait()
	if err != nil {
		return err
	}
	return nextErr
}

// createReplica creates the replica that the capability names. The replica of a refill replaces an
// earlier one. Kinds: Busy while a copy of the chunk runs; those of store.Create.
func (c *chain) createReplica(tree merkle.Algo) (*store.Replica, error) {
	if id := c.frame.Chunk; c.allowed.Ops&pki.OpReplace != 0 {
		if _, busy := c.s.copying.LoadOrStore(uint64(id), true); busy {
			return nil, &lcfs.Error{Op: "open", Kind: lcfs.Busy, Chunk: id}
		}
		defer c.s.copying.Delete(uint64(id))
		err := c.s.store.DiscardEarlier(id, c.allowed.Header, c.allowed.Epoch, uint32(c.allowed.MaxLen))
		if err != nil {
			return nil, err
		}
	}
	return c.s.store.Create(c.allowed.Header, c.allowed.Epoch, tree)
}

// sendHeartbeats tells the peer that this server is alive, and reports a failed next server or a
// hanging disk. The disk operation itself cannot be stopped, and continues.
func (c *chain) sendHeartbeats(opened <-chan struct{}) {
	tick := time.NewTicker(heartbeat)
	defer tick.Stop()
	var nextFailed <-chan struct{}
	for {
		select {
		case <-opened:
			if opened = nil; c.next != nil {
				nextFailed = c.next.Failed()
			}
		case <-nextFailed:
			nextFailed = nil
			c.fail(0, c.next.Err())
		case <-tick.C:
			if err := c.s.store.Hangs(c.frame.Chunk); err != nil {
				c.fail(0, err)
			}
			f := c.frame
			f.Op = wire.OpAlive
			if c.conn.WriteFrame(f, nil) != nil {
				return
			}
		case <-c.ctx.Done():
			return
		}
	}
}

// fail reports the first failure of the chain to the peer. Later frames from the peer are
// discarded.
func (c *chain) fail(id uint64, err error) {
	c.mu.Lock()
	first := !c.failed
	c.failed = true
	c.mu.Unlock()
	if first && c.ctx.Err() == nil {
		c.s.log.Warn("chain failed", "chunk", c.frame.Chunk, "err", err)
		f := c.frame
		f.ID = id
		_ = c.s.reply(c.conn, f, err, nil) // if the peer has gone, the next read fails
	}
}

func (c *chain) hasFailed() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.failed
}

// receiveFrames handles frames until OpClose, which it returns.
func (c *chain) receiveFrames() (wire.Frame, error) {
	var b []byte
	defer func() { c.s.buffers.Put(b) }()
	for {
		f, err := c.conn.ReadFrame(0)
		if err != nil {
			return f, err
		}
		if f.Length > lcfs.MaxAppend {
			return f, lcfs.Errorf("serve", lcfs.Invalid, "%d bytes at once", f.Length)
		}
		if int(f.Length) > cap(b) {
			c.s.buffers.Put(b)
			b = c.s.buffers.Get(int(f.Length))
		}
		b = b[:f.Length]
		if err := c.conn.ReadPayload(b, 0); err != nil {
			return f, err
		}
		switch {
		case f.Op == wire.OpClose:
			return f, nil
		case f.Chunk != c.frame.Chunk || f.Salt != c.frame.Salt:
			return f, lcfs.Errorf("serve", lcfs.Invalid, "chunk %s in a chain of %s", f.Chunk, c.frame.Chunk)
		case c.hasFailed():
			c.conn.Drain() // so that the peer reads the error and closes the connection
			return f, io.EOF
		case f.Op == wire.OpAppend:
			err = c.append(f, b, nil, nil)
		case f.Op == wire.OpAppendRoot:
			err = c.append(f, b, nil, c.conn.Prove)
		case f.Op == wire.OpAppendHanded:
			err = c.appendHanded(f, b)
		case f.Op == wire.OpSync:
			err = c.sync(f, b)
		default:
			return f, lcfs.Errorf("serve", lcfs.Invalid, "operation %d in a chain", f.Op)
		}
		if err != nil {
			c.fail(f.ID, err)
		}
	}
}

// checkCapability checks that the chain's capability allows an operation.
func (c *chain) checkCapability(op pki.Ops, end int64) error {
	if c.s.masterTime().UnixMilli() >= c.allowed.Expiry {
		return lcfs.Errorf("use capability", lcfs.Unauthenticated, "expired")
	}
	return c.allowed.Permits(&c.conn.Ticket, op, &c.replica.Header, c.replica.Epoch, end)
}

// append forwards the bytes to the next server and writes them. It first reserves space and
// authenticates the bytes, so that it forwards nothing that does not fit here or does not come from
// the peer. prove, if not nil, checks the new root.
func (c *chain) append(f wire.Frame, p []byte, leaves []lcfs.Hash, prove func(lcfs.Hash) error) error {
	if err := c.checkCapability(pki.OpAppend, int64(f.Offset)+int64(len(p))); err != nil {
		return err
	}
	if err := c.s.cfg.Fault.At("chunkserver.append"); err != nil {
		return err
	}
	root, err := c.replica.Reserve(f.Offset, p, leaves...)
	if err == nil && prove != nil {
		err = prove(root)
	}
	if err != nil {
		return err
	}
	if c.next != nil {
		if err := c.next.AppendHashed(f.Offset, p, root); err != nil {
			return err
		}
		if err := c.s.cfg.Fault.At("chunkserver.forwarded"); err != nil {
			return err
		}
	}
	c.s.counts.appended.Add(int64(len(p)))
	defer c.s.latency.observeSince(time.Now(), "append", c.replica)
	return c.replica.Append(f.Offset, p)
}

// appendHanded appends the bytes that a mount in this process has put into the inbox.
func (c *chain) appendHanded(f wire.Frame, wantRoot []byte) error {
	return c.inbox.UseParcel(func(p client.Parcel) error {
		return c.append(f, p.Bytes, p.Leaves, func(root lcfs.Hash) error {
			if !bytes.Equal(root[:], wantRoot) {
				return lcfs.Errorf("append", lcfs.Corrupt, "the bytes do not have the root of their frame")
			}
			return nil
		})
	})
}

// sync syncs this replica and those of the next servers in parallel, and answers with their
// receipts.
func (c *chain) sync(f wire.Frame, payload []byte) error {
	if len(payload) != 40 {
		return lcfs.Errorf("sync", lcfs.Invalid, "%d bytes are no root", len(payload))
	}
	root, nonce := lcfs.Hash(payload), binary.BigEndian.Uint64(payload[32:])
	if err := c.checkCapability(pki.OpSync, int64(f.Offset)); err != nil {
		return err
	}
	var wait func(context.Context) ([]byte, error)
	if c.next != nil {
		var err error
		if wait, err = c.next.StartSync(f.Offset, root, nonce); err != nil {
			return err
		}
	}
	if err := c.replica.Verify(f.Offset, root); err != nil {
		return err
	}
	c.syncs <- struct{}{}
	c.wg.Go(func() {
		defer func() { <-c.syncs }()
		began := time.Now()
		err := c.replica.Flush()
		c.s.latency.observeSince(began, "sync", c.replica)
		var rest []byte
		if err == nil && wait != nil {
			rest, err = wait(c.ctx)
		}
		if err == nil {
			err = c.s.cfg.Fault.At("chunkserver.receipt")
		}
		if err != nil {
			c.fail(f.ID, err)
			return
		}
		c.s.counts.syncs.Add(1)
		r := c.key.Receipt(&c.allowed, nonce, f.Chunk, int64(f.Offset), root)
		// if the peer has gone, the next read fails
		_ = c.s.reply(c.conn, f, nil, append(r.Append(nil), rest...))
	})
	return nil
}
