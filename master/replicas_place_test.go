package master

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"lcfs/master/internal/placement"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
)

// TestAvoidedServers: what a mount says of servers never lowers the number of copies,
// unless it goes on failing.
func TestAvoidedServers(t *testing.T) { inVirtualTime(t, testAvoidedServers) }

func testAvoidedServers(t *testing.T) {
	c := testConfig(t)
	c.Replicas = 3
	m, _ := startNew(t, c)
	f := newMount(t, m)
	f.connect(&wire.Hello{})
	var up [4]atomic.Bool
	add := func(i int) {
		s := prepareServer(t, m, fmt.Sprintf("cs-%d", i))
		up[i].Store(true)
		s.dataPort(m.CID(), &up[i])
		s.attach(m, 1)
	}
	for i := range 3 {
		add(i)
	}
	open := func(avoid ...string) (row *wire.ChunkRow, servers []string) {
		t.Helper()
		d := f.openChunk(avoid...)
		if d.Kind != 0 {
			t.Fatal(d)
		}
		row = d.GetResult().Rows.Chunks[0]
		for _, r := range row.Replicas {
			servers = append(servers, r.Server)
		}
		slices.Sort(servers)
		return row, servers
	}
	all := []string{"cs-0", "cs-1", "cs-2"}
	row, got := open(all...)
	if !slices.Equal(got, all) {
		t.Errorf("all avoided and all there: %v", got)
	}
	up[0].Store(false)
	if _, got := open("cs-0"); !slices.Equal(got, all[1:]) {
		t.Errorf("one stopped: %v", got)
	}
	up[0].Store(true)

	// cs-0 answers the leader and fails the mount: after some trials it is left alone.
	trials := 1
	for ; len(got) == 3; trials++ {
		if trials > placement.MaxFailures {
			t.Fatal("tried for ever")
		}
		same, _ := open()
		for _, failed := range []*wire.ChunkRow{row, same} { // at once: one failure
			f.must(&wire.Command{Body: &wire.Command_CloseChunk{CloseChunk: &wire.CloseChunk{Chunk: failed.Id,
				Suspects: all[:1]}}})
		}
		row, got = open(all[:1]...)
	}
	if !slices.Equal(got, all[1:]) || trials != placement.MaxFailures+1 {
		t.Errorf("after %d trials: %v", trials, got)
	}
	add(3)
	if _, got := open("cs-0"); !slices.Equal(got, []string{"cs-1", "cs-2", "cs-3"}) {
		t.Errorf("with another server: %v", got)
	}
}

// A server whose failures are far apart, with stored bytes between them, keeps getting chunks.
func TestFailuresBetweenWrites(t *testing.T) { inVirtualTime(t, testFailuresBetweenWrites) }

func testFailuresBetweenWrites(t *testing.T) {
	m, _ := startNew(t, testConfig(t))
	f := newMount(t, m)
	f.connect(&wire.Hello{})
	f.format()
	var up atomic.Bool
	up.Store(true)
	servers := []*fakeServer{prepareServer(t, m, "cs-0"), prepareServer(t, m, "cs-1")}
	for _, s := range servers {
		s.dataPort(m.CID(), &up)
		s.attach(m, 1)
	}
	for i := range placement.MaxFailures + 1 {
		row := f.openChunk("cs-0").GetResult().GetRows().GetChunks()[0]
		if len(row.Replicas) != 2 {
			t.Fatalf("after %d failures, a chunk has %d replicas", i, len(row.Replicas))
		}
		f.must(&wire.Command{Body: &wire.Command_CloseChunk{CloseChunk: &wire.CloseChunk{Chunk: row.Id,
			Suspects: []string{"cs-0"}}}})
		write(t, f, f.newRange(), fmt.Sprint(i), servers...)
	}
}

// TestNewLeaderAwaitsChunkservers has the first of two attach to a new leader: it does
// not get a chunk for itself.
func TestNewLeaderAwaitsChunkservers(t *testing.T) { inVirtualTime(t, testNewLeaderAwaitsChunkservers) }

func testNewLeaderAwaitsChunkservers(t *testing.T) {
	c := testConfig(t)
	m, stop := startNew(t, c)
	servers := []*fakeServer{newServer(t, m, "cs-1", 1), newServer(t, m, "cs-2", 1)}
	stop()
	m, _ = start(t, c)
	f := newMount(t, m)
	f.connect(&wire.Hello{})
	servers[0].attach(m, 2)
	if d := f.openChunk(); d.Kind != uint32(lcfs.Busy) {
		t.Errorf("opened with one chunkserver of two: %v", d)
	}
	servers[1].attach(m, 2)
	if d := f.openChunk(); d.Kind != 0 || len(d.GetResult().Rows.Chunks[0].Replicas) != 2 {
		t.Errorf("with both: %v", d)
	}
}

// TestRestingDisks: a chunkserver whose disks take nothing now, or have failed, gets neither chunks
// nor copies until they do.
func TestRestingDisks(t *testing.T) { inVirtualTime(t, testRestingDisks) }

func testRestingDisks(t *testing.T) {
	for name, usage := range map[string]*wire.Usage{
		"resting": {Capacity: 10 << 30, Free: 9 << 30, Resting: 9 << 30, FailedDisks: 1, Disks: 1,
			Sick: []*wire.SickDisk{{}}},
		"failed": {Capacity: 10 << 30, FailedDisks: 1, Disks: 1, Sick: []*wire.SickDisk{{Failed: true}}},
	} {
		m, _ := startNew(t, testConfig(t))
		f := newMount(t, m)
		f.connect(&wire.Hello{})
		f.format()
		one, two, sick := newServer(t, m, "cs-1", 1), newServer(t, m, "cs-2", 1), prepareServer(t, m, "cs-3")
		sick.usage.Store(usage)
		sick.attach(m, 1)
		harness.Await(t, "the leader to know of the disk", func() bool {
			return slices.ContainsFunc(m.leading.Load().replicas.Candidates(),
				func(s placement.Server) bool { return s.Doubt == placement.Shunned })
		})
		ino := f.newRange()
		for i := range lcfs.Ino(5) {
			// whose receipts would not do if sick had a replica
			write(t, f, ino+i, fmt.Sprint("file", i), one, two)
		}
		one.stop()
		harness.Await(t, "the cluster to miss a server", func() bool {
			b, err := m.askStatus(t.Context())
			return err == nil && strings.Contains(string(b), `"what":"cs-1 is dead"`)
		})
		if n := len(sick.orders); n > 0 {
			t.Errorf("%s: %d orders", name, n)
		}
		sick.usage.Store(&wire.Usage{Capacity: 10 << 30, Free: 9 << 30, Disks: 1})
		if o := sick.order(); o.GetCopy() == nil {
			t.Errorf("%s: want an order to copy once it can, got %v", name, o)
		}
	}
}

// TestNoRoomForCopies has the only server that could take copies be full: the status says that.
func TestNoRoomForCopies(t *testing.T) { inVirtualTime(t, testNoRoomForCopies) }

func testNoRoomForCopies(t *testing.T) {
	m, _ := startNew(t, testConfig(t))
	f := newMount(t, m)
	f.connect(&wire.Hello{})
	f.format()
	one, two, full := newServer(t, m, "cs-1", 1), newServer(t, m, "cs-2", 1), prepareServer(t, m, "cs-3")
	full.usage.Store(&wire.Usage{Capacity: 10 << 30, Disks: 1})
	full.attach(m, 1)
	harness.Await(t, "the leader to know of the disk", func() bool {
		return slices.ContainsFunc(m.leading.Load().replicas.Candidates(),
			func(s placement.Server) bool { return s.Free < 0 })
	})
	write(t, f, f.newRange(), "file", one, two)
	one.stop()
	says := func(part string) bool {
		b, err := m.askStatus(t.Context())
		return err == nil && strings.Contains(string(b), part)
	}
	harness.Await(t, "the status to speak of room", func() bool { return says("no disk has room") })
	full.usage.Store(&wire.Usage{Capacity: 10 << 30, Free: 9 << 30, Disks: 1})
	harness.Await(t, "the copy", func() bool { return says(`"healthy":1`) && !says("no disk has room") })
}
