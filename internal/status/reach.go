package status

import (
	"fmt"
	"strings"

	"lcfs/pkg/lcfs"
)

// Unreached lists the members that cannot connect to the data port of a running chunkserver.
type Unreached struct {
	Port    int `json:"port"`
	Servers int `json:"servers"` // chunkservers, and the leader
	Mounts  int `json:"mounts"`
	// By names the first ten of them: servers by their ids, then mounts as HOST:PATH.
	By []string `json:"by"`
}

// Confirmed reports whether several servers agree. Mounts alone, or a single server, may be wrong
// or lie. u may be nil.
func (u *Unreached) Confirmed() bool { return u != nil && u.Servers >= 2 }

// Describe says in a sentence which members cannot connect to the chunkserver id.
func (u *Unreached) Describe(id lcfs.ServerID, host, addr string) string {
	const most = 4
	var names []string
	for i, name := range u.By[:min(len(u.By), most)] {
		if i >= u.Servers {
			name = "the mount " + name
		}
		names = append(names, name)
	}
	if more := u.Servers + u.Mounts - len(names); more > 0 {
		names = append(names, fmt.Sprint(more, " more"))
	}
	list := strings.Join(names, "")
	if last := len(names) - 1; last > 0 {
		list = strings.Join(names[:last], ", ") + " and " + names[last]
	}
	return fmt.Sprintf("%s runs on %s, but %s cannot connect to its port %d", id, Where(host, addr), list, u.Port)
}

// Duplicate is a second process with the identity of a running server, started from a copy of that
// server's directory. The duplicate serves nothing.
type Duplicate struct {
	Addr string `json:"addr"`
	Host string `json:"host"` // "": unknown
}

// Describe says in a sentence where the server id and its duplicate run.
func (d *Duplicate) Describe(id lcfs.ServerID, host, addr string) string {
	return fmt.Sprintf("%s runs twice, as its directory was duplicated: it serves on %s, and is kept out on %s", id,
		Where(host, addr), Where(d.Host, d.Addr))
}

// Where returns "HOST (ADDR)" for messages, or the address if the host is unknown.
func Where(host, addr string) string {
	if host == "" {
		return addr
	}
	return host + " (" + addr + ")"
}
