package placement

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"

	"lcfs/master/internal/state"
	"lcfs/pkg/erasure"
	"lcfs/pkg/lcfs"
)

// model is a cluster with one chunk, in which every step succeeds at once.
type model struct {
	zones    string // one letter for each server; the servers are a, b, c and so on
	dead     map[lcfs.ServerID]bool
	replicas int
	coding   bool
	c        state.Chunk
}

// newModel reads a chunk with one word for each server: "-" none, "w" whole, a number for a shard,
// with "!" behind it if the replica is stale.
func newModel(zones string, replicas int, code erasure.Code, chunk string) *model {
	m := &model{zones: zones, dead: map[lcfs.ServerID]bool{}, replicas: replicas, coding: true,
		c: state.Chunk{State: state.ChunkClosed, Length: 60 << 20, Synced: 60 << 20, Code: state.Code{Code: code}}}
	for i, word := range strings.Fields(chunk) {
		word, stale := strings.CutSuffix(word, "!")
		shard, _ := strconv.Atoi(word)
		r := state.Replica{Server: name(i), State: state.ReplicaGood, Shard: erasure.Shard(shard)}
		if stale {
			r.State = state.ReplicaStale
		}
		if word != "-" {
			m.c.Replicas = append(m.c.Replicas, r)
		}
	}
	return m
}

func name(i int) lcfs.ServerID { return lcfs.ServerID(rune('a' + i)) }

func (m *model) cluster() *Cluster {
	cl := &Cluster{Replicas: m.replicas, Coding: m.coding}
	for i, zone := range m.zones {
		if cl.Zones = append(cl.Zones, string(zone)); !m.dead[name(i)] {
			cl.Servers = append(cl.Servers, Server{ID: name(i), Zone: string(zone), Free: 1 << 30})
		}
	}
	cl.Wanted = max(1, min(m.replicas, len(cl.Servers)))
	return cl
}

func (m *model) margin() int { return m.c.Margin(m.cluster().Counts) }

// step takes the next step, and reports whether there was one.
func (m *model) step(t *testing.T, seed uint64) bool {
	t.Helper()
	cl, f := m.cluster(), Facts{Seed: seed}
	if len(cl.Servers) == len(m.zones) {
		f.Code = cl.Code()
	}
	s := Plan(&m.c, cl, f)
	if s.Action == None {
		return false
	}
	before, old := m.margin(), m.c.Replica(s.Server)
	if good := old != nil && old.State == state.ReplicaGood; good && (s.Action == Add || s.Action == Mend) {
		t.Fatalf("%+v overwrites a good replica of %s", s, m)
	}
	m.c.Replicas = slices.DeleteFunc(m.c.Replicas, func(r state.Replica) bool { return r.Server == s.Server })
	if (s.Action == Erase || s.Action == Replace) && m.margin() < m.replicas-1 {
		t.Fatalf("%+v leaves %s", s, m)
	}
	if s.Action != Erase {
		m.c.Replicas = append(m.c.Replicas, state.Replica{Server: s.Server, State: state.ReplicaGood, Shard: s.Shard})
	}
	if !slices.ContainsFunc(m.c.Replicas, func(r state.Replica) bool { return !isWhole(&r) }) {
		m.c.Code = state.Code{}
	} else if !m.c.Coded() {
		m.c.Code.Code = f.Code
	}
	if m.margin() < min(before, m.replicas-1) {
		t.Fatalf("%+v lowers the margin from %d: %s", s, before, m)
	}
	return true
}

func (m *model) rest(t *testing.T, seed uint64) {
	t.Helper()
	for n := uint64(0); m.step(t, seed+n); n++ {
		if n > 4*erasure.MaxShards {
			t.Fatalf("the chunk does not come to rest: %s", m)
		}
	}
}

// forms lists the replicas on live servers in order, as "w w" or "1 2 3".
func (m *model) forms() string {
	var words []string
	for _, r := range m.c.Replicas {
		if !m.dead[r.Server] {
			words = append(words, strings.Replace(fmt.Sprint(r.Shard), "0", "w", 1))
		}
	}
	return strings.Join(slices.Sorted(slices.Values(words)), " ")
}

// mostInZone returns the greatest number of replicas in one zone.
func (m *model) mostInZone() (most int) {
	in := map[byte]int{}
	for _, r := range m.c.Replicas {
		if zone := m.zones[r.Server[0]-'a']; !m.dead[r.Server] {
			in[zone]++
			most = max(most, in[zone])
		}
	}
	return most
}

func (m *model) String() string {
	return fmt.Sprintf("zones %s, dead %v, replicas=%d, coding %v, code %s, %v", m.zones, m.dead, m.replicas, m.coding,
		m.c.Code.Code, m.c.Replicas)
}

func TestCodeFor(t *testing.T) {
	for _, c := range []struct {
		zones    string
		replicas int
		want     string
	}{
		{"xxx", 2, "0+0"}, {"xxxx", 2, "2+1"}, {"xxxxx", 2, "3+1"}, {"xxxxxx", 2, "4+1"}, {"xxxxxxxxxx", 2, "4+1"},
		{"xxxx", 3, "0+0"}, {"xxxxx", 3, "2+2"}, {"xxxxxx", 3, "3+2"}, {"xxxxxxxx", 3, "4+2"}, {"xxxxxxxxx", 3, "6+2"},
		{"xxxxxxxxx", 1, "0+0"}, {"xxxxxxxxx", 4, "0+0"},
		{"xxxyyy", 2, "0+0"}, {"xxyyzz", 2, "2+1"}, {"xxxyyy", 3, "2+2"}, {"xxxyyyzzz", 3, "4+2"},
	} {
		if got := CodeFor(strings.Split(c.zones, ""), c.replicas).String(); got != c.want {
			t.Errorf("zones %s, replicas=%d: %s, want %s", c.zones, c.replicas, got, c.want)
		}
	}
}

// TestRest checks where chunks come to rest, whatever the choice among equal servers.
func TestRest(t *testing.T) {
	none, two := erasure.Code{}, erasure.Code{Data: 2, Parity: 1}
	for _, c := range []struct {
		what, zones string
		replicas    int
		code        erasure.Code
		chunk, dead string
		off         bool
		want        string
		inZone      int
	}{
		{"a repair takes the other zone", "xxxy", 2, none, "w", "", true, "w w", 1},
		{"a conversion", "xxxx", 2, none, "w w", "", false, "1 2 3", 3},
		{"two parity shards", "xxxxxxxxx", 3, none, "w w w", "", false, "1 2 3 4 5 6 7 8", 8},
		{"both free servers are in one zone", "xyzz", 2, none, "w w", "", false, "1 2 3", 1},
		{"a lost shard", "xxxx", 2, two, "1 2 3", "b", false, "1 2 3", 3},
		{"a rebuilt shard comes back", "xxxx", 2, two, "1 2 3 2", "", false, "1 2 3", 3},
		{"a repair has filled a zone", "xxyz", 2, two, "1 2 3", "", false, "1 2 3", 1},
		{"no other zone is free", "xxyy", 2, two, "1 2 3", "", false, "1 2 3", 2},
		{"no server is free", "xxxx", 2, two, "1 2 3", "cd", false, "w w", 2},
		{"the cluster has shrunk", "xxx", 2, two, "1 2 3", "", false, "1 2 3", 3},
		{"it has shrunk during a conversion", "xxx", 2, two, "w w 1", "", false, "w w", 2},
		{"coding is off", "xxxx", 2, two, "1 2 3", "", true, "w w", 2},
		{"off without a free server", "xxx", 2, two, "1 2 3", "", true, "w w", 2},
		{"more replicas", "xxxxx", 3, two, "1 2 3", "", false, "1 2 3 4", 4},
	} {
		for seed := range uint64(20) {
			m := newModel(c.zones, c.replicas, c.code, c.chunk)
			m.coding = !c.off
			for _, id := range c.dead {
				m.dead[lcfs.ServerID(id)] = true
			}
			if m.rest(t, seed<<8); m.forms() != c.want || m.mostInZone() != c.inZone {
				t.Fatalf("%s: %s; want %q, at most %d in a zone", c.what, m, c.want, c.inZone)
			}
		}
	}
}

// TestStaleKeepsItsForm: if the good replicas do not give the chunk, each stale one may hold the
// only intact copy of a leaf, and a replica of another form would drop it. A stale replica on a
// dead server must not keep the others from being mended.
func TestStaleKeepsItsForm(t *testing.T) {
	for _, chunk := range []string{"1! 2! 3", "1! 2! 3!", "w! w! 1", "w! 2! 3!", "1! 2! 3 w!"} {
		for seed := range uint64(20) {
			m := newModel("xxxx"[:len(strings.Fields(chunk))], 2, erasure.Code{Data: 2, Parity: 1}, chunk)
			m.coding, m.dead["d"] = seed%2 == 0, true
			s := Plan(&m.c, m.cluster(), Facts{Seed: seed})
			if s.Action != Mend || s.Shard != m.c.Replica(s.Server).Shard {
				t.Fatalf("%s: %+v", chunk, s)
			}
		}
	}
}

// TestPlanWaits checks the steps that must not be taken.
func TestPlanWaits(t *testing.T) {
	m := newModel("xxxx", 2, erasure.Code{Data: 2, Parity: 1}, "1 2")
	cl := m.cluster()
	cl.Servers[2].Free, cl.Servers[3].Free = 0, 0
	cl.Servers[0].Free, cl.Servers[1].Free = 0, 0
	if s := Plan(&m.c, cl, Facts{}); s.Need != Repair || s.Action != None || !s.Full {
		t.Errorf("no server has room: %+v", s)
	}
	whole := newModel("xxxx", 2, erasure.Code{}, "w w")
	for full, want := range map[int]Need{0: Conversion, 3: Nothing} {
		cl = whole.cluster()
		cl.Servers[full].Free = 0
		if s := Plan(&whole.c, cl, Facts{Code: cl.Code()}); s.Need != want {
			t.Errorf("server %d is full; only a conversion that can finish may begin: %+v", full, s)
		}
	}
	m.dead["c"], m.dead["d"] = true, true
	if s := Plan(&m.c, m.cluster(), Facts{Growing: []lcfs.ServerID{"a", "b"}}); s.Need != Nothing {
		t.Errorf("both shards are growing: %+v", s)
	}
}

// TestLackOfRoom: a conversion lacks room only if waiting does not help, and more room does.
func TestLackOfRoom(t *testing.T) {
	m := newModel("xxxx", 2, erasure.Code{}, "w w w")
	m.c.Replicas[2].State = state.ReplicaErasing
	cl := m.cluster()
	check := func(what string, full bool) {
		t.Helper()
		if s := Plan(&m.c, cl, Facts{Code: cl.Code()}); s.Action != None || s.Full != full {
			t.Errorf("%s: %+v", what, s)
		}
	}
	check("a server has yet to erase its surplus replica", false)
	m.c.Replicas = m.c.Replicas[:2]
	cl.Servers[3].Doubt = Suspect
	check("a server is silent", false)
	cl.Servers[3].Doubt, cl.Servers[3].Free = Trusted, 0
	check("a server is full", true)
}

// TestRandomHistories has servers die, return and damage replicas between the steps, never beyond
// the margin, while the settings change. The chunk then has to reach its wanted form.
func TestRandomHistories(t *testing.T) {
	if testing.Short() {
		t.Skip("slow")
	}
	first, _ := strconv.ParseUint(os.Getenv("LCFS_TEST_SEED"), 10, 64)
	for seed := first; seed < first+3000; seed++ {
		rnd := rand.New(rand.NewPCG(seed, 0))
		zones, kinds := make([]byte, 3+rnd.IntN(8)), 1+rnd.IntN(5)
		for i := range zones {
			zones[i] = byte('p' + rnd.IntN(kinds))
		}
		m := newModel(string(zones), 2+rnd.IntN(2), erasure.Code{}, "w")
		for range 60 {
			m.disturb(rnd)
			m.step(t, rnd.Uint64())
		}
		m.rest(t, seed)
		cl := m.cluster()
		if m.margin() < cl.Wanted-1 {
			t.Fatalf("seed %d: the margin stays too low: %s", seed, m)
		}
		clear(m.dead)
		m.rest(t, seed)
		want := strings.TrimSpace(strings.Repeat("w ", m.replicas))
		if m.c.Coded() {
			want = "1 2 3 4 5 6 7 8"[:2*m.c.Code.Shards()-1]
		}
		possible := m.coding && m.cluster().Code().Valid()
		if m.forms() != want || m.margin() != m.replicas-1 || possible && !m.c.Coded() || !m.coding && m.c.Coded() {
			t.Fatalf("seed %d: the chunk rests in the wrong form: %s", seed, m)
		}
	}
}

func (m *model) disturb(rnd *rand.Rand) {
	id := name(rnd.IntN(len(m.zones)))
	switch n := rnd.IntN(40); {
	case n < 6 && m.margin() > 0:
		m.dead[id] = true
	case n < 12:
		delete(m.dead, id)
	case n < 15 && m.margin() > 0 && m.c.Replica(id) != nil:
		m.c.Replica(id).State = state.ReplicaStale
	case n == 15:
		m.coding = rnd.IntN(3) > 0
	case n == 16:
		m.replicas = 2 + rnd.IntN(2)
	}
}

// TestRepairAvoidsFailedServer: a server on which mending has just failed is the last choice.
func TestRepairAvoidsFailedServer(t *testing.T) {
	for zones, want := range map[string]lcfs.ServerID{"aaa": "c", "aa": "a"} {
		m := newModel(zones, 2, erasure.Code{}, "w! w")
		for seed := range uint64(20) {
			if s := Plan(&m.c, m.cluster(), Facts{Failed: []lcfs.ServerID{"a"}, Seed: seed}); s.Server != want {
				t.Fatalf("%d servers, seed %d: got %+v, want a copy to %s", len(zones), seed, s, want)
			}
		}
	}
}
