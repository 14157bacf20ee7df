package wire

import (
	"google.golang.org/protobuf/proto"

	"lcfs/pkg/lcfs"
)

// Told returns the KnownServers that the receiver of s sends in its next Hello or Attach.
func (s *Servers) Told() *KnownServers {
	if known := s.GetKnown(); known != nil {
		return known
	}
	return &KnownServers{}
}

// Changes returns the changes that s makes to the receiver's list. The operator's commands get the
// whole list, in which each server has its own ticket and secret. Kind Corrupt.
func (s *Servers) Changes() (*ServersChange, error) {
	c := &ServersChange{}
	if s.GetKnown() != nil {
		if err := proto.Unmarshal(s.Change, c); err != nil {
			return nil, lcfs.E("read list of chunkservers", lcfs.Corrupt, err)
		}
		return c, nil
	}
	c.Whole, c.Servers = true, s.GetServers()
	for _, in := range c.Servers {
		if in.Suspect {
			c.Suspects = append(c.Suspects, in.Id)
		}
	}
	return c, nil
}
