package fusefs

import (
	"encoding/binary"

	"lcfs/fs/internal/ops"
	"lcfs/internal/handover"
	"lcfs/pkg/fields"
	"lcfs/pkg/meta"
	"lcfs/pkg/wire"
)

// The words of a handover.Top. Its body has the inode's record behind a u16 of length, and then the
// extended attributes: each name behind a u16, and its value behind a u32.
const (
	topAssumed = iota // cutOff.assumed; unknown during a recheck, which then starts over
	topFlags
	topCapacity
	topFree
	topAvailable
	topInodes
)

// The bits of topFlags. The bits above them have the number of free inodes.
const (
	topHasXattrs = 1 << iota
	topHasSpace
	topLimitsInodes
	topFreeInodesShift = iota
)

// recordState records the state for the next process. mu is held.
func (c *cutOff) recordState() {
	if c.top == nil || c.shared == nil {
		return
	}
	body, flags := fields.AppendBytes(nil, c.top.attr.Append(nil)), flagIf(topHasXattrs, hasXattrs(c.top))
	bare := len(body)
	for name, value := range c.top.xattrs {
		body = append(binary.BigEndian.AppendUint32(fields.AppendBytes(body, name), uint32(len(value))), value...)
	}
	if len(body) > handover.MaxBody {
		body, flags = body[:bare], 0
	}
	s := c.space
	if s != nil {
		flags |= topHasSpace | flagIf(topLimitsInodes, s.FreeInodes != nil) | s.GetFreeInodes()<<topFreeInodesShift
	}
	c.record.Replace(c.shared.Put(handover.Top, body, c.assumedWord(), flags, s.GetCapacity(), s.GetFree(),
		s.GetAvailable(), s.GetInodes()))
}

// recordAssumedRights is called with mu held after a change of assumed or recheck.
func (c *cutOff) recordAssumedRights() { c.record.Set(topAssumed, c.assumedWord()) }

func (c *cutOff) assumedWord() uint64 {
	if c.recheck != nil {
		return unknown
	}
	return c.assumed
}

// inherit takes the state of the previous process. Releases before 0.6 have recorded none.
func (c *cutOff) inherit() {
	c.record = c.shared.Latest(handover.Top)
	r, flags := fields.Read(c.record.Body()), c.record.Word(topFlags)
	inode, err := meta.ParseInode(r.Bytes())
	var xattrs map[string][]byte
	if flags&topHasXattrs != 0 {
		xattrs = map[string][]byte{}
		for len(r.Rest()) > 0 && !r.Failed() {
			name := string(r.Bytes())
			xattrs[name] = append([]byte(nil), r.Take(int(r.U32()))...)
		}
	}
	if err != nil || !r.Done() {
		return
	}
	inode.Auth = nil // it shares the record's memory
	c.top, c.assumed = newTopState(ops.Attr{Inode: inode}, xattrs, 0), c.record.Word(topAssumed)
	if flags&topHasSpace != 0 {
		c.space = &wire.StatFSReply{Capacity: c.record.Word(topCapacity), Free: c.record.Word(topFree),
			Available: c.record.Word(topAvailable), Inodes: c.record.Word(topInodes)}
		if flags&topLimitsInodes != 0 {
			free := flags >> topFreeInodesShift
			c.space.FreeInodes = &free
		}
	}
}
