package report

import (
	"cmp"
	"net"
	"slices"
	"strings"

	"lcfs/internal/status"
	"lcfs/pkg/lcfs"
)

// pageMachine names the servers of one machine.
type pageMachine struct {
	Name    string          `json:"name"` // its host name, or else its address, or else its server
	Down    bool            `json:"down"`
	Servers []lcfs.ServerID `json:"servers"`
}

// serverPlace says where a server runs. The host and the address, which has no port, may be "".
type serverPlace struct {
	id         lcfs.ServerID
	role       lcfs.Role
	host, addr string
}

// groupByMachine returns the machines in the order of their names. A server without a host name
// belongs to the machine with its address. Clones of a machine may share a host name, so a name
// with servers of one role at several addresses stands for one machine at each address.
func groupByMachine(s *status.Cluster) []pageMachine {
	places := listServerPlaces(s)
	hostAt, addrOf, shared := map[string]string{}, map[serverPlace]string{}, map[string]bool{"": true}
	for _, p := range places {
		if p.host == "" || p.addr == "" {
			continue
		}
		key := serverPlace{role: p.role, host: p.host}
		if addr, ok := addrOf[key]; ok && addr != p.addr {
			shared[p.host] = true
		}
		hostAt[p.addr], addrOf[key] = p.host, p.addr
	}
	all, index, d := []pageMachine{}, map[serverPlace]int{}, diagnosis{Cluster: s}
	for _, p := range places {
		key := serverPlace{host: cmp.Or(p.host, hostAt[p.addr])}
		if shared[key.host] {
			key.addr = cmp.Or(p.addr, string(p.id))
		}
		if _, ok := index[key]; !ok {
			index[key] = len(all)
			all = append(all, pageMachine{Name: cmp.Or(key.host, key.addr), Down: d.isMachineDown(key.host)})
		}
		m := &all[index[key]]
		m.Servers = append(m.Servers, p.id)
	}
	slices.SortStableFunc(all, func(a, b pageMachine) int {
		return status.CompareIDs(lcfs.ServerID(a.Name), lcfs.ServerID(b.Name))
	})
	return all
}

// listServerPlaces lists the masters, and then the chunkservers that have not left.
func listServerPlaces(s *status.Cluster) (all []serverPlace) {
	s.SortServers()
	for _, m := range s.Masters {
		addr, _, _ := net.SplitHostPort(m.Addr)
		all = append(all, serverPlace{m.ID, lcfs.RoleMaster, m.Host, addr})
	}
	for _, c := range s.Chunkservers {
		if addr, _, _ := net.SplitHostPort(c.Addr); c.State != status.Left {
			all = append(all, serverPlace{c.ID, lcfs.RoleChunkserver, c.Host, addr})
		}
	}
	return all
}

// mergeDeaths returns the reasons with one for each machine that is down, in place of one for each
// of its servers. A server keeps its reason if it has a remedy of its own.
func mergeDeaths(s *status.Cluster, machines []pageMachine) []status.Reason {
	downHost := map[lcfs.ServerID]string{}
	for _, m := range machines {
		for _, id := range m.Servers {
			if m.Down {
				downHost[id] = m.Name
			}
		}
	}
	out, remedies, d := []status.Reason{}, map[string]string{}, diagnosis{Cluster: s}
	for _, r := range s.Reasons {
		host := downHost[r.Server]
		rest, isDeath := strings.CutPrefix(r.What, d.describeDeath(r.Server, host))
		switch remedy, told := remedies[host]; {
		case host == "" || !isDeath:
		case !told:
			r.What, remedies[host] = "machine "+host+" is down"+rest, r.Remedy
		case remedy == r.Remedy:
			continue
		}
		out = append(out, r)
	}
	return out
}
