package pki

import (
	"crypto/subtle"
	"encoding/binary"

	"lcfs/pkg/fields"
	"lcfs/pkg/lcfs"
)

const receiptVersion = 1

// Receipt is a chunkserver's signed statement that a replica's first bytes are synced and have a
// certain root. The receipt contains neither length nor root: the verifier supplies the values that
// it expects.
type Receipt struct {
	Server lcfs.ServerID
	Epoch  lcfs.Epoch
	Nonce  uint64 // from the request to sync: shows that the sync came after it
	Hour   int64  // Hour and Expiry of the capability
	Expiry int64
	MAC    [macSize]byte
}

// Receipt signs that length bytes of the chunk's file are synced on this server and have this root.
// k and c come from OpenCapability.
func (k ReceiptKey) Receipt(c *Capability, nonce uint64, chunk lcfs.ChunkID, length int64, root lcfs.Hash) Receipt {
	r := Receipt{Server: c.Server, Epoch: c.Epoch, Nonce: nonce, Hour: c.Hour, Expiry: c.Expiry}
	r.MAC = k.receiptMAC(&r, chunk, length, &root)
	return r
}

func (k *ReceiptKey) receiptMAC(r *Receipt, chunk lcfs.ChunkID, length int64, root *lcfs.Hash) [macSize]byte {
	var buf [maxMessage]byte
	msg := r.appendSigned(append(buf[:0], labelReceipt...))
	msg = binary.BigEndian.AppendUint64(msg, uint64(chunk))
	msg = binary.BigEndian.AppendUint64(msg, uint64(length))
	msg = append(msg, root[:]...)
	sum := hmacSHA256((*[32]byte)(k), msg)
	return [macSize]byte(sum[:macSize])
}

// Check verifies, for a mount, that r is the receipt for these bytes from the server and replica
// that k belongs to. The caller compares r.Nonce with its request's. Kind Unauthenticated.
func (k ReceiptKey) Check(r *Receipt, chunk lcfs.ChunkID, length int64, root lcfs.Hash) error {
	want := k.receiptMAC(r, chunk, length, &root)
	if subtle.ConstantTimeCompare(r.MAC[:], want[:]) != 1 {
		return &lcfs.Error{Op: "check receipt", Kind: lcfs.Unauthenticated, Chunk: chunk, Server: r.Server}
	}
	return nil
}

// CheckReceipt is Check for the leader, which calls it before proposing a command that relies on r.
// It derives the key from the chunk's row. It ignores the expiry, as synced bytes stay synced. The
// caller checks that r.Server has a replica of r.Epoch.
func (k TicketKey) CheckReceipt(r *Receipt, session lcfs.SessionID, header *ChunkHeader, chunk lcfs.ChunkID,
	length int64, root lcfs.Hash) error {
	server := k.Server(r.Server, r.Hour)
	return server.receiptKey(&session, header, r.Epoch, r.Expiry).Check(r, chunk, length, root)
}

func (r *Receipt) appendSigned(b []byte) []byte {
	b = append(b, receiptVersion)
	b = binary.BigEndian.AppendUint32(b, uint32(r.Hour))
	b = binary.BigEndian.AppendUint64(b, uint64(r.Expiry))
	b = binary.BigEndian.AppendUint64(b, uint64(r.Epoch))
	b = binary.BigEndian.AppendUint64(b, r.Nonce)
	return fields.AppendBytes(b, r.Server)
}

// Append appends the encoded receipt to b. Receipts can be concatenated.
func (r *Receipt) Append(b []byte) []byte { return append(r.appendSigned(b), r.MAC[:]...) }

// ParseReceipt decodes one receipt from the front of b, and returns the remaining bytes. The
// receipt shares no memory with b. Kinds Corrupt, VersionMismatch.
func ParseReceipt(b []byte) (r Receipt, rest []byte, err error) {
	const op = "read receipt"
	in := fields.Read(b)
	if v := in.U8(); !in.Failed() && v != receiptVersion {
		return r, nil, versionError(op, v, receiptVersion)
	}
	r.Hour = int64(in.U32())
	r.Expiry = int64(in.U64())
	r.Epoch = lcfs.Epoch(in.U64())
	r.Nonce = in.U64()
	r.Server = lcfs.ServerID(in.Bytes())
	in.Fixed(r.MAC[:])
	if in.Failed() || !r.Server.Valid() {
		return Receipt{}, nil, lcfs.Errorf(op, lcfs.Corrupt, "%d bytes that begin with no receipt", len(b))
	}
	return r, in.Rest(), nil
}
