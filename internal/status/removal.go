package status

import (
	"net"
	"slices"
	"strings"

	"lcfs/pkg/lcfs"
)

// Placement says on which machine a server runs. The server reports Host and Address itself.
type Placement struct {
	ID      lcfs.ServerID
	Role    lcfs.Role
	Host    string
	Address string // without a port
	State   string // as that of a Chunkserver; a master is Alive or Dead
}

// ServerClient is the identity for mounts that a machine got together with its servers. The masters
// have recorded that themselves, so no other machine can claim it.
type ServerClient struct {
	ID      lcfs.ServerID   `json:"id"`
	Servers []lcfs.ServerID `json:"servers"` // including those that have left
	// MadeVolume says that the client has shown the key that made the volume.
	MadeVolume bool `json:"made_volume"`
}

// ListPlacements lists the chunkservers that have not left, and then the masters.
func (c *Cluster) ListPlacements() (all []Placement) {
	for _, s := range c.Chunkservers {
		if s.State != Left {
			all = append(all, Placement{s.ID, lcfs.RoleChunkserver, s.Host, cutPort(s.Addr), s.State})
		}
	}
	for _, m := range c.Masters {
		state := Dead
		if m.MayRun() {
			state = Alive
		}
		all = append(all, Placement{m.ID, lcfs.RoleMaster, m.Host, cutPort(m.Addr), state})
	}
	return all
}

// FindServersOn returns the servers with a host name or an address, chunkservers first. certain is
// false if they may be on several machines, or belong to several installations of one: two have the
// same role, or their names or addresses differ.
func (c *Cluster) FindServersOn(machine string) (on []Placement, certain bool) {
	on = slices.DeleteFunc(c.ListPlacements(), func(p Placement) bool { return !isNamed(machine, p.Host, p.Address) })
	agree := func(a, b string) bool { return a == "" || b == "" || strings.EqualFold(a, b) }
	return on, len(on) == 1 ||
		len(on) == 2 && on[0].Role != on[1].Role && agree(on[0].Host, on[1].Host) && agree(on[0].Address, on[1].Address)
}

// FindLeftOn returns the chunkservers with a host name or an address that have left the cluster.
func (c *Cluster) FindLeftOn(machine string) (ids []lcfs.ServerID) {
	for _, s := range c.Chunkservers {
		if s.State == Left && isNamed(machine, s.Host, cutPort(s.Addr)) {
			ids = append(ids, s.ID)
		}
	}
	return ids
}

// CountOtherVoters counts the voting masters besides one, and those among them that run. The leader
// lets a master go only if more than half of the others run.
func (c *Cluster) CountOtherVoters(id lcfs.ServerID) (stay, run int) {
	for _, m := range c.Masters {
		if m.Votes && m.ID != id {
			if stay++; m.Alive {
				run++
			}
		}
	}
	return stay, run
}

func isNamed(name, host, address string) bool {
	return name != "" && (strings.EqualFold(name, host) || strings.EqualFold(name, address))
}

func cutPort(addr string) string {
	host, _, _ := net.SplitHostPort(addr) // "" for a server that has never run
	return host
}
