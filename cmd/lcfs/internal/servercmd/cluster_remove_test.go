package servercmd

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/internal/status"
	"lcfs/pkg/lcfs"
)

// newThreeMachines returns the status of a, b and c. Machine c has the master mc, the chunkserver
// cc and the client kc.
func newThreeMachines() *status.Cluster {
	s := status.New()
	s.Chunks = status.Chunks{Wanted: 2, ByReplicas: []uint64{0, 0, 7}}
	for i, host := range []string{"a", "b", "c"} {
		id, addr := lcfs.ServerID(host), fmt.Sprintf("10.0.0.%d:9400", i+1)
		s.Masters = append(s.Masters, status.Master{ID: "m" + id, Host: host, Addr: addr, Alive: true, Votes: true})
		s.Chunkservers = append(s.Chunkservers,
			status.Chunkserver{ID: "c" + id, Host: host, Addr: addr, State: status.Alive})
		s.ServerClients = append(s.ServerClients,
			status.ServerClient{ID: "k" + id, Servers: []lcfs.ServerID{"c" + id, "m" + id}})
	}
	return s
}

func TestPlanRemoval(t *testing.T) {
	type cluster = *status.Cluster
	const drains, removes = "[drain cc remove kc drain mc]", "[remove cc remove kc remove mc]"
	same := func(cluster) {}
	die := func(s cluster) { s.Masters[2].Alive, s.Chunkservers[2].State = false, status.Dead }
	lose := func(s cluster) { die(s); s.Chunks.ByReplicas[0] = 1 }
	lie := func(s cluster) { s.Chunkservers[1].Host = "c" }
	mount := func(host string) func(cluster) {
		return func(s cluster) { s.Mounts = []status.Mount{{Host: host, Client: "other", MountPoint: "/m"}} }
	}
	for _, k := range []struct {
		name, args string
		change     func(cluster)
		want       string // parts, between |
	}{
		{"alive", "C", same, drains + " fewer=false|needs three|authority replace"},
		{"no target", "c", func(s cluster) { s.Chunks.Wanted = 3 }, drains + " fewer=true|only 2 of their 3"},
		{"dead", "c", die, removes},
		{"last copy", "c", lose, "refused|--force"},
		{"last copy, forced", "c --force", lose, removes},
		{"majority", "b --force", die, "refused|no majority"},
		{"only master", "a --force", func(s cluster) { s.Masters = s.Masters[:1] }, "refused|only master"},
		{"only voter", "a", func(s cluster) {
			s.Masters[1].Votes, s.Masters[1].AwaitsThird, s.Masters = false, true, s.Masters[:2]
		}, "drain ma]"},
		{"only chunkserver", "a", func(s cluster) { s.Chunkservers = s.Chunkservers[:1] }, "refused|no other"},
		{"resumed", "c", func(s cluster) { s.Chunkservers[2].State = status.Left }, "[remove kc drain mc]"},
		{"resumed, no master", "c", func(s cluster) { s.Chunkservers[2].State, s.Masters = status.Left, s.Masters[:2] },
			"[remove kc]"},
		{"older leader", "c", func(s cluster) { s.ServerClients = nil }, "[drain cc drain mc]"},
		{"claimed name", "c --force", lie, "refused|cb at 10.0.0.2|give the address"},
		{"claimed name, by address", "10.0.0.3", lie, drains},
		{"claimed name and address", "c", func(s cluster) { lie(s); s.Chunkservers[1].Addr = "10.0.0.3:1" }, "refused"},
		{"a server stays", "b", lie, "[drain mb]"},
		{"a laptop with its name", "c", mount("c"), drains + "|'lcfs server remove other'"},
		{"a laptop", "laptop", mount("laptop"), "refused|it has no server|key remove"},
		{"a server's name", "cc", same, "refused|'lcfs cluster remove c'|'lcfs drain cc'"},
		{"with a domain", "c.example.com", same, "refused|'lcfs cluster remove c'"},
		{"unknown", "nowhere", same, "refused|a, b, c"},
	} {
		s := newThreeMachines()
		k.change(s)
		name, force := strings.CutSuffix(k.args, " --force")
		r, err := planRemoval(s, name, force)
		got := fmt.Sprint(cli.Fail("refused", err, ""))
		if err == nil {
			var steps []string
			for _, step := range r.Servers {
				steps = append(steps, step.Action, step.Name)
			}
			got = fmt.Sprintf("%s fewer=%v %s", steps, r.fewer, slices.Concat(r.warnings, r.Remaining))
		}
		for want := range strings.SplitSeq(k.want, "|") {
			if !strings.Contains(got, want) {
				t.Errorf("%s: want %q in %s", k.name, want, got)
			}
		}
	}
}
