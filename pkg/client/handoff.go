package client

import (
	"net"
	"sync"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/merkle"
	"lcfs/pkg/wire"
)

const (
	waitingParcels = 2 // of one chain
	spareParcels   = 6 // buffers kept for reuse, of all chains
)

// Handoffs lets a mount give its buffers to a chunkserver in the same process, with their leaf
// hashes. The bytes do not travel, so the server neither copies them nor hashes them again. All
// frames of the chain still use its connection, so authentication, order and the detection of
// failures are those of any chain.
//
// Handoffs is safe for concurrent use. A nil Handoffs opens no Inbox.
type Handoffs struct {
	inboxes sync.Map // *Inbox, by connectionEnds
	spare   chan []byte
}

// NewHandoffs returns the Handoffs for one mount and its chunkservers.
func NewHandoffs() *Handoffs { return &Handoffs{spare: make(chan []byte, spareParcels)} }

type connectionEnds struct{ client, server string }

// Parcel is one append. Its holder owns the bytes.
type Parcel struct {
	Bytes  []byte
	Leaves []lcfs.Hash // of the leaves that end in Bytes
}

// Inbox holds the parcels of one chain. Each is there before its wire.OpAppendHanded is sent.
type Inbox struct {
	all     *Handoffs
	ends    connectionEnds
	parcels chan Parcel
}

// OpenInbox is called by a server before it answers the OpOpen on an accepted connection.
func (h *Handoffs) OpenInbox(accepted net.Conn) *Inbox {
	if h == nil {
		return nil
	}
	ends := connectionEnds{accepted.RemoteAddr().String(), accepted.LocalAddr().String()}
	in := &Inbox{h, ends, make(chan Parcel, waitingParcels)}
	h.inboxes.Store(ends, in)
	return in
}

// findInbox returns nil unless the other end of a connection is in this process.
func (h *Handoffs) findInbox(dialed net.Conn) *Inbox {
	if h == nil {
		return nil
	}
	found, _ := h.inboxes.Load(connectionEnds{dialed.LocalAddr().String(), dialed.RemoteAddr().String()})
	in, _ := found.(*Inbox)
	return in
}

// Close is called when the chain has ended. in may be nil.
func (in *Inbox) Close() {
	if in != nil {
		in.all.inboxes.CompareAndDelete(in.ends, in)
	}
}

// UseParcel passes the oldest parcel to use, which must not keep the bytes. in may be nil. Kind
// Invalid if there is no parcel, as when the frame comes from another process.
func (in *Inbox) UseParcel(use func(Parcel) error) error {
	if in == nil || len(in.parcels) == 0 {
		return lcfs.Errorf("append", lcfs.Invalid, "the peer has handed over no bytes")
	}
	p := <-in.parcels
	err := use(p)
	select {
	case in.all.spare <- p.Bytes:
	default:
	}
	return err
}

// takeBuffer returns an empty buffer with exactly that capacity.
func (h *Handoffs) takeBuffer(size int) []byte {
	select {
	case b := <-h.spare:
		if cap(b) == size {
			return b[:0]
		}
	default:
	}
	return make([]byte, 0, size)
}

// HandOver is AppendHashed for a caller that gives p away. tree covers the chunk up to the end of
// p. The caller gets an empty buffer of the same capacity in return, also after an error.
func (c *Chain) HandOver(off uint32, p []byte, tree *merkle.Tree) ([]byte, error) {
	root := tree.Root()
	if c.inbox == nil || len(p) > lcfs.MaxAppend {
		return p[:0], c.AppendHashed(off, p, root)
	}
	spare := c.inbox.all.takeBuffer(cap(p))
	select {
	case c.inbox.parcels <- Parcel{p, tree.LeavesBehind(int64(off))}:
	case <-c.failed:
		return spare, c.Err()
	}
	f := c.frame
	f.Op, f.Offset = wire.OpAppendHanded, off
	return spare, c.writeFrame(f, root[:], nil)
}
