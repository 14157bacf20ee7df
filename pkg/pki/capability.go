package pki

import (
	"crypto/subtle"
	"encoding/binary"
	"time"

	"lcfs/pkg/fields"
	"lcfs/pkg/lcfs"
)

const (
	capabilityVersion = 1
	macSize           = 16 // an HMAC-SHA256 cut to 128 bits
)

// Ops is a set of operations on a replica. The bits are on the wire.
type Ops uint8

// The operations.
const (
	OpRead    Ops = 1 << iota // bytes, leaves and root
	OpAppend                  // open the chunk and append to it
	OpSync                    // sync it and give a receipt
	OpCopy                    // read it as a chunkserver that makes a new replica
	OpReplace                 // with OpAppend: discard a replica of an earlier epoch first
)

// ChunkHeader is the first 64 bytes of a chunk's file (docs/internals/FORMATS.md, "Chunk and
// block"); opaque here.
type ChunkHeader = [lcfs.ChunkHeaderSize]byte

// Capability lets its holder work on one replica of one chunk.
type Capability struct {
	Server  lcfs.ServerID
	Session lcfs.SessionID // the connection must have been opened with this session's ticket
	Header  ChunkHeader    // names the chunk; a server that opens the chunk writes exactly this
	Epoch   lcfs.Epoch     // of the replica
	Ops     Ops
	MaxLen  int64 // of the chunk's file, in bytes: no operation reaches beyond
	Expiry  int64 // master time, milliseconds since 1970
	// of the key that signed it; filled in by OpenCapability, ignored by ServerKey.Capability
	Hour int64
}

// ReceiptKey is the key with which a chunkserver signs the receipts for one capability. The mount
// gets it with the capability; the leader derives it again.
type ReceiptKey [32]byte

// Capability signs c. The mount gets both results on its control stream, and sends only wire on
// data connections.
func (k ServerKey) Capability(c Capability) (wire []byte, receiptKey ReceiptKey) {
	wire = make([]byte, 0, 112+len(c.Server)+macSize)
	wire = append(wire, capabilityVersion)
	wire = binary.BigEndian.AppendUint32(wire, uint32(k.Hour))
	wire = append(wire, byte(c.Ops))
	wire = append(wire, c.Session[:]...)
	wire = append(wire, c.Header[:]...)
	wire = binary.BigEndian.AppendUint64(wire, uint64(c.Epoch))
	wire = binary.BigEndian.AppendUint64(wire, uint64(c.MaxLen))
	wire = binary.BigEndian.AppendUint64(wire, uint64(c.Expiry))
	wire = fields.AppendBytes(wire, c.Server)
	mac := k.capabilityMAC(wire)
	return append(wire, mac[:macSize]...), k.receiptKey(&c.Session, &c.Header, c.Epoch, c.Expiry)
}

func (k *ServerKey) capabilityMAC(signed []byte) [32]byte {
	var buf [maxMessage]byte
	return hmacSHA256(&k.Key, append(append(buf[:0], labelCapability...), signed...))
}

// receiptKey leaves out Ops and MaxLen, so the leader can derive the key from the chunk's row and
// the receipt alone.
func (k *ServerKey) receiptKey(s *lcfs.SessionID, h *ChunkHeader, e lcfs.Epoch, expiry int64) ReceiptKey {
	var buf [maxMessage]byte
	msg := append(append(append(buf[:0], labelReceiptKey...), s[:]...), h[:]...)
	msg = binary.BigEndian.AppendUint64(msg, uint64(e))
	msg = binary.BigEndian.AppendUint64(msg, uint64(expiry))
	return ReceiptKey(hmacSHA256(&k.Key, msg))
}

// OpenCapability verifies a capability that a peer has shown; Permits then checks each use of it.
// now is master time. OpenCapability does not keep wire. Kinds Unauthenticated, VersionMismatch.
func (s *ServerKeys) OpenCapability(wire []byte, now time.Time) (c Capability, receiptKey ReceiptKey, err error) {
	const op = "open capability"
	r := fields.Read(wire)
	if v := r.U8(); !r.Failed() && v != capabilityVersion {
		return c, receiptKey, versionError(op, v, capabilityVersion)
	}
	c.Hour = int64(r.U32())
	c.Ops = Ops(r.U8())
	r.Fixed(c.Session[:])
	r.Fixed(c.Header[:])
	c.Epoch = lcfs.Epoch(r.U64())
	c.MaxLen = int64(r.U64())
	c.Expiry = int64(r.U64())
	server := r.Bytes()
	mac := r.Take(macSize)
	if !r.Done() {
		return Capability{}, receiptKey, lcfs.Errorf(op, lcfs.Unauthenticated, "%d bytes that are no capability",
			len(wire))
	}
	if string(server) != string(s.server) {
		return Capability{}, receiptKey, lcfs.Errorf(op, lcfs.Unauthenticated, "the capability is for server %q, this is %s",
			server, s.server)
	}
	c.Server = s.server
	k, err := s.find(op, c.Hour, now)
	if err != nil {
		return Capability{}, receiptKey, err
	}
	want := k.capabilityMAC(wire[:len(wire)-macSize])
	if subtle.ConstantTimeCompare(mac, want[:macSize]) != 1 {
		return Capability{}, receiptKey, lcfs.Errorf(op, lcfs.Unauthenticated, "no master signed the capability")
	}
	if now.UnixMilli() >= c.Expiry {
		return Capability{}, receiptKey, lcfs.Errorf(op, lcfs.Unauthenticated, "expired")
	}
	return c, k.receiptKey(&c.Session, &c.Header, c.Epoch, c.Expiry), nil
}

// Permits returns an error unless c allows op (one or several operations) on the chunk with this
// header and replica epoch, up to end (bytes of the chunk's file), over a connection that was
// opened with t. Kind Unauthenticated.
func (c *Capability) Permits(t *Ticket, op Ops, header *ChunkHeader, epoch lcfs.Epoch, end int64) error {
	const what = "use capability"
	switch {
	case t.Role != lcfs.RoleChunkserver && (t.Role != lcfs.RoleClient || t.Session != c.Session):
		return lcfs.Errorf(what, lcfs.Unauthenticated, "the capability is of another session")
	case *header != c.Header:
		return lcfs.Errorf(what, lcfs.Unauthenticated, "the capability is for another chunk")
	case epoch != c.Epoch:
		return lcfs.Errorf(what, lcfs.Unauthenticated, "the capability is for an earlier or later replica")
	case op == 0 || c.Ops&op != op:
		return lcfs.Errorf(what, lcfs.Unauthenticated, "the capability does not allow this operation")
	case end < 0 || end > c.MaxLen:
		return lcfs.Errorf(what, lcfs.Unauthenticated, "byte %d is beyond the capability's limit of %d", end, c.MaxLen)
	}
	return nil
}
