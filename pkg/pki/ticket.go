package pki

import (
	"encoding/binary"
	"errors"
	"time"

	"lcfs/pkg/fields"
	"lcfs/pkg/lcfs"
)

const ticketVersion = 1

// ErrOtherServer is the cause of OpenTicket's error if the ticket names another server.
var ErrOtherServer = errors.New("the ticket is for another server")

// Ticket lets its holder open data connections to one chunkserver.
type Ticket struct {
	Server lcfs.ServerID
	// a client's session; for a chunkserver, a value that sets its tickets apart, or zero
	Session lcfs.SessionID
	Role    lcfs.Role // client, or chunkserver for the next one in a chain and for copies
	// master time, milliseconds since 1970; an open connection outlives it, unless the session ends
	Expiry int64
}

// Ticket returns the ticket's bytes, which travel in the clear, and the secret for ChannelKeys,
// which the master sends to the holder on its control stream. The bytes have no MAC of their own: a
// peer that changes them does not know the secret that the server derives from them.
func (k ServerKey) Ticket(t Ticket) (wire []byte, secret [32]byte) {
	common := NewCommon(k.Hour, t)
	wire = common.For(t.Server)
	return wire, k.ticketSecret(wire)
}

func (k *ServerKey) ticketSecret(wire []byte) [32]byte {
	var buf [maxMessage]byte
	return hmacSHA256(&k.Key, append(append(buf[:0], labelTicket...), wire...))
}

// Common is the part that all tickets of one holder share: everything but the server's name, which
// comes last. The masters send it once, with one secret for each server, and the holder builds the
// tickets. The secret for one server reveals nothing about that for another, as each derives from a
// key that only the masters and that server have.
type Common [30]byte

// NewCommon returns the common part of t, for tickets signed with the keys of an hour.
func NewCommon(hour int64, t Ticket) Common {
	b := binary.BigEndian.AppendUint32([]byte{ticketVersion}, uint32(hour))
	b = append(append(b, byte(t.Role)), t.Session[:]...)
	return Common(binary.BigEndian.AppendUint64(b, uint64(t.Expiry)))
}

// For returns the ticket for one server.
func (c *Common) For(server lcfs.ServerID) []byte {
	return c.append(make([]byte, 0, len(c)+2+len(server)), server)
}

func (c *Common) append(dst []byte, server lcfs.ServerID) []byte {
	return fields.AppendBytes(append(dst, c[:]...), server)
}

// Secret returns the secret of the ticket for the server whose key this is. 0.3 µs.
func (k *ServerKey) Secret(c *Common, server lcfs.ServerID) [32]byte {
	var buf [maxMessage]byte
	return k.ticketSecret(c.append(buf[:0], server))
}

// Ticket decodes c, and returns the hour whose keys sign its tickets. It is for the masters, which
// made c but may have got it back from an untrusted peer.
func (c *Common) Ticket() (t Ticket, hour int64) {
	r := fields.Read(c[1:])
	hour, t.Role = int64(r.U32()), lcfs.Role(r.U8())
	r.Fixed(t.Session[:])
	t.Expiry = int64(r.U64())
	return t, hour
}

// OpenTicket decodes a ticket that a peer has shown, and derives its secret. The peer is
// authenticated only when its first frame verifies under ChannelKeys. now is master time. Kinds
// Unauthenticated, VersionMismatch.
func (s *ServerKeys) OpenTicket(wire []byte, now time.Time) (t Ticket, secret [32]byte, err error) {
	const op = "open ticket"
	r := fields.Read(wire)
	if v := r.U8(); !r.Failed() && v != ticketVersion {
		return t, secret, versionError(op, v, ticketVersion)
	}
	hour := int64(r.U32())
	role := lcfs.Role(r.U8())
	var session lcfs.SessionID
	r.Fixed(session[:])
	expiry := int64(r.U64())
	server := r.Bytes()
	switch {
	case !r.Done() || !validRole(role):
		return t, secret, lcfs.Errorf(op, lcfs.Unauthenticated, "%d bytes that are no ticket", len(wire))
	case string(server) != string(s.server):
		return t, secret, lcfs.Errorf(op, lcfs.Unauthenticated, "%w: %q, not %s", ErrOtherServer, server, s.server)
	case now.UnixMilli() >= expiry:
		return t, secret, lcfs.Errorf(op, lcfs.Unauthenticated, "expired")
	}
	k, err := s.find(op, hour, now)
	if err != nil {
		return t, secret, err
	}
	shown := Ticket{Server: s.server, Session: session, Role: role, Expiry: expiry}
	if s.Ended(&shown) {
		return t, secret, lcfs.Errorf(op, lcfs.Unauthenticated, "the ticket's session has ended")
	}
	return shown, k.ticketSecret(wire), nil
}
