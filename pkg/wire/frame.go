package wire

import (
	"encoding/binary"

	"lcfs/pkg/erasure"
	"lcfs/pkg/fields"
	"lcfs/pkg/lcfs"
)

// DataOp is the type of a data frame. The numbers are on the wire; docs/internals/FORMATS.md, "Data
// frames", describes the exchange.
type DataOp uint8

// The types of frames. Only servers send the types from OpReply on.
const (
	OpOpen   DataOp = 1 // begins a chain on this connection; payload: Hops
	OpAppend DataOp = 2 // Offset; payload: bytes; not answered
	OpSync   DataOp = 3 // Offset: up to where; payload: root ‖ nonce u64; answered with receipts
	OpClose  DataOp = 4 // ends the chain; once answered, the connection can be used for anything
	OpRead   DataOp = 5 // Offset, Count; payload: capability; answered with OpData
	OpLeaves DataOp = 6 // Count: one of the Leaves constants; payload: capability
	OpFile   DataOp = 7 // payload: capability; answered with a descriptor, on a local socket only
	// OpAppendRoot is OpAppend whose tag covers the chunk's root up to the end of the payload,
	// instead of the payload: see DataConn.WriteAppend.
	OpAppendRoot DataOp = 8
	// OpReadParity is OpRead for the parity shard that Form names; Offset counts from its start.
	OpReadParity DataOp = 9
	// OpParityRoots makes the server read and verify a whole replica. The answer has the roots of
	// the parity shards under Form's code, 32 bytes each. Payload: capability.
	OpParityRoots DataOp = 10
	// OpAppendHanded is OpAppend within one process, for bytes that the server has got in memory.
	// Payload: the chunk's root up to their end.
	OpAppendHanded DataOp = 11

	OpReply DataOp = 64 // answers the request with this ID; Kind other than 0: payload is a Failure
	OpData  DataOp = 65 // answers OpRead; its payload is not under the tag
	OpAlive DataOp = 66 // unasked, while a chain is open
)

// The Count of an OpLeaves selects the leaf hashes.
const (
	LeavesNoted  uint32 = 0 // as stored when the chunk was closed
	LeavesAnew   uint32 = 1 // computed from the disk now
	LeavesProven uint32 = 2 // as LeavesAnew, unless a recent check found them right
)

// FlagCheck in the Flags of an OpRead says that a chunkserver reads the whole replica in order. The
// source should take the bytes from its disk and check them, which spares a later LeavesProven its
// read.
const FlagCheck uint32 = 1

func (o DataOp) valid() bool {
	return o >= OpOpen && o <= OpAppendHanded || o >= OpReply && o <= OpAlive
}

// FrameHeaderSize is the length of an encoded Frame.
const FrameHeaderSize = 48

// Frame is the fixed header of a data frame. Behind it come Length bytes of payload
// and the tag of pki.FrameMAC.
type Frame struct {
	Op     DataOp
	Kind   lcfs.Kind // of a reply: the kind of the error, 0 = success
	Length uint32    // of the payload, in bytes; at most lcfs.MaxDataFrame
	ID     uint64    // of a request, and of the frame that answers it
	Chunk  lcfs.ChunkID
	Salt   uint32 // the first four bytes of the chunk's salt
	Offset uint32 // in the chunk's file
	Count  uint32 // bytes wanted
	OpID   uint64 // of the operation that this belongs to, for logs; 0 = none; not in OpRead
	// Before and Flags are hints in OpRead. Before counts the bytes
	// before Offset that the reader asks for in other requests: the disk should read those first.
	Before, Flags uint32
	// Form is set in OpReadParity and OpParityRoots. In the answer to OpLeaves it describes the
	// replica, but only to servers: a mount without shards refuses a frame with a Form.
	Form erasure.Form
}

// Append appends the encoded header.
func (f *Frame) Append(b []byte) []byte {
	be := binary.BigEndian
	b = append(b, byte(f.Op), 0)
	b = be.AppendUint16(b, uint16(f.Kind))
	b = be.AppendUint32(b, f.Length)
	b = be.AppendUint64(b, f.ID)
	b = be.AppendUint64(b, uint64(f.Chunk))
	b = be.AppendUint32(b, f.Salt)
	b = be.AppendUint32(b, f.Offset)
	b = be.AppendUint32(b, f.Count)
	b = append(b, f.Form.Code.Data, f.Form.Code.Parity, byte(f.Form.Shard), 0)
	if f.Op == OpRead {
		return be.AppendUint32(be.AppendUint32(b, f.Flags), f.Before)
	}
	return be.AppendUint64(b, f.OpID)
}

// ParseFrame reads a header. Every length and offset in the result is within the limits of
// package lcfs. Kind Corrupt.
func ParseFrame(b []byte) (Frame, error) {
	const op = "read frame"
	if len(b) < FrameHeaderSize {
		return Frame{}, lcfs.Errorf(op, lcfs.Corrupt, "%d bytes are no header", len(b))
	}
	be := binary.BigEndian
	f := Frame{
		Op: DataOp(b[0]), Kind: lcfs.Kind(be.Uint16(b[2:])), Length: be.Uint32(b[4:]), ID: be.Uint64(b[8:]),
		Chunk: lcfs.ChunkID(be.Uint64(b[16:])), Salt: be.Uint32(b[24:]), Offset: be.Uint32(b[28:]),
		Count: be.Uint32(b[32:]), OpID: be.Uint64(b[40:]),
		Form: erasure.Form{Code: erasure.Code{Data: b[36], Parity: b[37]}, Shard: erasure.Shard(b[38])},
	}
	if f.Op == OpRead {
		f.Flags, f.Before, f.OpID = be.Uint32(b[40:]), be.Uint32(b[44:]), 0
	}
	formed := f.Form == erasure.Form{} || f.Form.Code.Valid() && f.Form.Shard <= f.Form.Code.Shards()
	if !f.Op.valid() || b[1] != 0 || b[39] != 0 || !formed {
		return Frame{}, lcfs.Errorf(op, lcfs.Corrupt, "operation %d with reserved bytes %x %x", b[0], b[1], b[36:40])
	}
	if f.Length > lcfs.MaxDataFrame || f.Count > lcfs.MaxDataFrame || f.Offset > lcfs.MaxChunkSize {
		return Frame{}, lcfs.Errorf(op, lcfs.Corrupt, "payload of %d bytes, %d wanted at %d", f.Length, f.Count,
			f.Offset)
	}
	return f, nil
}

// Hop is one server of a chain with the capability for its replica.
type Hop struct {
	Server     lcfs.ServerID
	Capability []byte
}

// Hops is the payload of OpOpen: the receiving server, then the rest of the chain.
type Hops struct {
	Tree uint8 // merkle.Algo of the chunk's tree
	Hops []Hop
}

const maxCapability = 512

// Append appends the encoded Hops.
func (h *Hops) Append(b []byte) []byte {
	b = append(b, h.Tree, byte(len(h.Hops)))
	for _, hop := range h.Hops {
		b = fields.AppendBytes(b, string(hop.Server))
		b = fields.AppendBytes(b, hop.Capability)
	}
	return b
}

// ParseHops decodes the output of Hops.Append; the result shares b's memory. Kind Corrupt.
func ParseHops(b []byte) (Hops, error) {
	bad := lcfs.Errorf("read chain", lcfs.Corrupt, "%d bytes are no chain", len(b))
	if len(b) < 2 || b[1] == 0 || b[1] > lcfs.MaxReplicas {
		return Hops{}, bad
	}
	h := Hops{Tree: b[0], Hops: make([]Hop, b[1])}
	r := fields.Read(b[2:])
	for i := range h.Hops {
		hop := Hop{Server: lcfs.ServerID(r.Bytes()), Capability: r.Bytes()}
		if !hop.Server.Valid() || len(hop.Capability) > maxCapability {
			return Hops{}, bad
		}
		h.Hops[i] = hop
	}
	if !r.Done() {
		return Hops{}, bad
	}
	return h, nil
}

const maxFailureText = 1024

// AppendFailure encodes err as the payload of a failed reply. The payload blames self, the sending
// server, unless err names another server.
func AppendFailure(b []byte, err error, self lcfs.ServerID) []byte {
	server, text := self, err.Error()
	if e := Blamed(err); e != nil {
		server, text = e.Server, e.Kind.Error()
		if e.Err != nil {
			text = e.Err.Error()
		}
	}
	return fields.AppendBytes(fields.AppendBytes(b, string(server)), text[:min(len(text), maxFailureText)])
}

// Blamed finds the outermost error in err's chain that names a server, nil if there is none.
func Blamed(err error) *lcfs.Error {
	for e, ok := asError(err); ok; e, ok = asError(e.Err) {
		if e.Server != "" {
			return e
		}
	}
	return nil
}

// ParseFailure returns the error in a failed reply. A malformed payload gives Kind Corrupt.
func ParseFailure(kind lcfs.Kind, b []byte) *lcfs.Error {
	r := fields.Read(b)
	server, text := lcfs.ServerID(r.Bytes()), r.Bytes()
	if !r.Done() || len(text) > maxFailureText || !server.Valid() {
		return lcfs.Errorf("read failure", lcfs.Corrupt, "%d bytes are no error", len(b))
	}
	return &lcfs.Error{Op: "chunkserver", Kind: kind, Server: server, Err: RemoteError(kind, string(text))}
}
