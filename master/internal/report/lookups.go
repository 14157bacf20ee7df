package report

import (
	"fmt"
	"net"
	"net/netip"

	"lcfs/internal/status"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/lookup"
)

// checkLookups reports the first name of a server that the master self looks up slowly, or in vain.
// One dead name server delays all names.
func checkLookups(s *status.Cluster, self lcfs.ServerID) []status.Reason {
	var addrs []string
	for _, m := range s.Masters {
		addrs = append(addrs, m.Addr)
	}
	for _, c := range s.Chunkservers {
		if c.State != status.Left {
			addrs = append(addrs, c.Addr)
		}
	}
	for _, addr := range addrs {
		t := lookup.FindTrouble(addr)
		if t.What == "" {
			continue
		}
		what := fmt.Sprintf("%s for %s", t.What, self)
		if t.HasAddress {
			what += ", which uses the last address"
		}
		return []status.Reason{newReason(self, status.Healthy, what, remedyForLookup)}
	}
	return nil
}

const remedyForLookup = "check the name, and the name servers in /etc/resolv.conf"

// adviseIfUnreached returns remedy for a server to which no connection can be made, unless the
// lookup of its name is to blame. Only this master's lookups are known.
func adviseIfUnreached(addr, remedy string) string {
	if t := lookup.FindTrouble(addr); t.What != "" && !t.HasAddress {
		return t.What + ": " + remedyForLookup
	}
	host, _, _ := net.SplitHostPort(addr)
	if _, err := netip.ParseAddr(host); err != nil && host != "" {
		return fmt.Sprintf("check that all machines can look up %s; %s", host, remedy)
	}
	return remedy
}
