package status

import (
	"cmp"
	"os"
	"slices"
	"strings"

	"lcfs/pkg/lcfs"
)

// maxHost is the longest name that Linux gives a machine.
const maxHost = 64

// ThisHost returns the name of this machine, or "" if the system does not tell it.
func ThisHost() string {
	name, _ := os.Hostname()
	return CleanHost(name)
}

// CleanHost makes the name that a server gives for its machine fit for a message. The name is cut
// to 64 bytes, and each byte that has no place in a host name becomes "?".
func CleanHost(name string) string {
	b := []byte(name[:min(len(name), maxHost)])
	for i, c := range b {
		if !('a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || isDigit(rune(c)) || c == '-' || c == '.' || c == '_') {
			b[i] = '?'
		}
	}
	return string(b)
}

// Name names the master in a message: "master-2 on b", or "master-2" if its machine is unknown.
func (m *Master) Name() string { return nameWithHost(m.ID, m.Host) }

// Name names the chunkserver in a message: "chunkserver-2 on b", or "chunkserver-2" if its machine
// is unknown.
func (c *Chunkserver) Name() string { return nameWithHost(c.ID, c.Host) }

func nameWithHost(id lcfs.ServerID, host string) string {
	if host == "" {
		return string(id)
	}
	return string(id) + " on " + host
}

// SortServers puts each list of servers into the order of CompareIDs.
func (c *Cluster) SortServers() {
	slices.SortFunc(c.Masters, func(a, b Master) int { return CompareIDs(a.ID, b.ID) })
	slices.SortFunc(c.Chunkservers, func(a, b Chunkserver) int { return CompareIDs(a.ID, b.ID) })
	slices.SortFunc(c.Balance.From, CompareIDs)
	slices.SortFunc(c.Balance.To, CompareIDs)
}

// CompareIDs orders the names of servers as people do: a run of digits counts as a number, so
// chunkserver-2 comes before chunkserver-10.
func CompareIDs(a, b lcfs.ServerID) int {
	x, y := string(a), string(b)
	for x != "" && y != "" {
		restX, restY := strings.TrimLeftFunc(x, isDigit), strings.TrimLeftFunc(y, isDigit)
		var order int
		if len(restX) < len(x) && len(restY) < len(y) {
			m, n := strings.TrimLeft(x[:len(x)-len(restX)], "0"), strings.TrimLeft(y[:len(y)-len(restY)], "0")
			order, x, y = cmp.Or(cmp.Compare(len(m), len(n)), cmp.Compare(m, n)), restX, restY
		} else {
			order, x, y = cmp.Compare(x[0], y[0]), x[1:], y[1:]
		}
		if order != 0 {
			return order
		}
	}
	return cmp.Or(cmp.Compare(len(x), len(y)), cmp.Compare(a, b))
}

func isDigit(r rune) bool { return '0' <= r && r <= '9' }
