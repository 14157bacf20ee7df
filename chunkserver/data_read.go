package chunkserver

import (
	"slices"
	"time"

	"lcfs/chunkserver/internal/store"
	"lcfs/pkg/erasure"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/pkg/wire"
)

// sendFileFrom is the smallest read, in bytes, for which sendfile pays off.
const sendFileFrom = 32 << 10

// proofLife is how long a successful scrub counts as proof that a replica is intact.
const proofLife = 24 * time.Hour

// serveRead answers all requests that need no chain. An error ends the connection.
func (s *Server) serveRead(c *wire.DataConn, f wire.Frame) error {
	if f.Length > maxCapability {
		return lcfs.Errorf("serve", lcfs.Invalid, "a capability of %d bytes", f.Length)
	}
	capability := s.buffers.Get(int(f.Length))
	defer s.buffers.Put(capability)
	if err := c.ReadPayload(capability, 0); err != nil {
		return err
	}
	r, err := s.authorizeRead(c, f, capability)
	if err == nil {
		err = s.cfg.Fault.At("chunkserver.read")
	}
	if err != nil {
		return s.reply(c, f, err, nil)
	}
	if c.Ticket.Role != lcfs.RoleChunkserver && f.Op != wire.OpLeaves {
		store.NoteRead(r)
	}
	switch f.Op {
	case wire.OpLeaves:
		return s.serveLeaves(c, f, r)
	case wire.OpFile:
		return s.serveFile(c, f, r)
	case wire.OpParityRoots:
		roots, err := r.ParityRoots(f.Form.Code)
		return s.reply(c, f, err, appendHashes(nil, roots))
	case wire.OpReadParity:
		err = r.CheckParity(f.Form)
	default:
		f.Offset, err = r.Locate(f.Offset, f.Count)
	}
	if err != nil {
		return s.reply(c, f, err, nil)
	}
	return s.serveBytes(c, f, r)
}

// serveBytes sends f.Count bytes from f.Offset of the replica's file.
func (s *Server) serveBytes(c *wire.DataConn, f wire.Frame, r *store.Replica) error {
	s.counts.read.Add(int64(f.Count))
	if f.Flags&wire.FlagCheck != 0 && c.Ticket.Role == lcfs.RoleChunkserver {
		if b := r.ReadAndCheck(f.Offset, f.Count, proofLife); b != nil {
			f.Op = wire.OpData
			return c.WriteFrame(f, b)
		}
	}
	defer s.latency.observeSince(time.Now(), "read", r)
	defer store.Reading(r)()
	if f.Count >= sendFileFrom {
		file, err := r.File(f.Offset, f.Count, f.Before)
		if err != nil {
			return s.reply(c, f, err, nil)
		}
		if err = c.WriteFile(f, file); err != nil {
			// sendfile does not say which side has failed. ReadFile has a bad replica checked.
			_ = c.Close() // the reader need not wait for that
			_ = r.ReadFile(make([]byte, f.Count), f.Offset)
		}
		return err
	}
	b := s.buffers.Get(int(f.Count))
	defer s.buffers.Put(b)
	if err := r.ReadFile(b, f.Offset); err != nil {
		return s.reply(c, f, err, nil)
	}
	f.Op = wire.OpData
	return c.WriteFrame(f, b)
}

// authorizeRead returns the replica that f names, if the capability allows f.
func (s *Server) authorizeRead(c *wire.DataConn, f wire.Frame, capability []byte) (*store.Replica, error) {
	allowed, _, err := s.keys.OpenCapability(capability, s.masterTime())
	if err != nil {
		return nil, err
	}
	r, err := s.store.Get(f.Chunk)
	if err != nil {
		return nil, err
	}
	if r.Salt().Tag() != f.Salt {
		return nil, lcfs.Errorf("read", lcfs.NotFound, "the chunk has another salt")
	}
	op := pki.OpRead
	if c.Ticket.Role == lcfs.RoleChunkserver {
		op = pki.OpCopy
	}
	end := int64(f.Offset) + int64(f.Count)
	if f.Op == wire.OpFile {
		end = lcfs.MaxChunkSize // a descriptor has no bounds
	}
	// Any epoch will do. The reader verifies the bytes, and a replica left over from a failed
	// repair may hold the only intact copy of some leaf.
	return r, allowed.Permits(&c.Ticket, op, &r.Header, allowed.Epoch, end)
}

// serveFile passes a descriptor of the replica's file to a mount on this machine, which then reads
// without this server.
func (s *Server) serveFile(c *wire.DataConn, f wire.Frame, r *store.Replica) error {
	file, err := r.Share()
	if err != nil {
		return s.reply(c, f, err, nil)
	}
	defer file.Close()
	return c.WriteDescriptor(f, file)
}

func (s *Server) serveLeaves(c *wire.DataConn, f wire.Frame, r *store.Replica) error {
	read := r.NotedLeaves
	if f.Count == wire.LeavesAnew || f.Count == wire.LeavesProven && !r.Proven(proofLife) {
		read = r.ReadBack
	}
	tree, length, leaves, err := read()
	if err != nil {
		if now, _ := s.store.Get(r.ID); now != nil && now != r && now.Header == r.Header {
			return s.serveLeaves(c, f, now) // a conversion has replaced the replica meanwhile
		}
		return s.reply(c, f, err, nil)
	}
	f.Offset, f.Form = length, erasure.Form{}
	if c.Ticket.Role == lcfs.RoleChunkserver { // a mount has the form from the chunk's row
		f.Form = r.Part().Form
	}
	return s.reply(c, f, nil, appendHashes([]byte{byte(tree)}, leaves))
}

func appendHashes(b []byte, hashes []lcfs.Hash) []byte {
	b = slices.Grow(b, 32*len(hashes))
	for i := range hashes {
		b = append(b, hashes[i][:]...)
	}
	return b
}
