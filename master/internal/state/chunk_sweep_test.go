package state

import (
	"fmt"
	"syscall"
	"testing"
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/seal"
)

// newMachineWithChunks makes a state with n closed chunks of 64 MiB, each with a replica on three
// of ten servers.
func newMachineWithChunks(t testing.TB, n int) (m *Machine, servers []lcfs.ServerID) {
	m = openTest(t, t.TempDir())
	t.Cleanup(func() {
		if err := m.Close(); err != nil {
			t.Error(err)
		}
	})
	ok := func(cmd Command) {
		if r := applyNext(t, m, cmd); r.Kind != 0 {
			t.Fatalf("%T: %v", cmd, r.Err())
		}
	}
	ok(&Init{Cluster{Incarnation: inc, Settings: Settings{Replicas: 3, MinReplicas: 1}}})
	for i := range 10 {
		id := lcfs.ServerID(fmt.Sprintf("chunkserver-%d", i))
		servers = append(servers, id)
		ok(&CreateToken{Token{Hash: [32]byte{1}, Role: lcfs.RoleChunkserver, Expiry: 1 << 60}})
		ok(&Enrol{Token: [32]byte{1}, Server: Server{ID: id, Role: lcfs.RoleChunkserver}})
		ok(&PutServer{Server{ID: id, Role: lcfs.RoleChunkserver, State: ServerAlive, Boot: 1}})
	}
	m.mu.Lock()
	for i := range n {
		c := &Chunk{ID: lcfs.ChunkID(m.tx.withIncarnation(uint64(i + 1))), State: ChunkClosed,
			Length: 64 << 20, Synced: 64 << 20,
			Live: 64 << 20, Root: rootOf(uint64(i))}
		h := seal.Header{Chunk: c.ID, Suite: 1}
		h.Append(c.Header[:0])
		for r := range 3 {
			c.Replicas = append(c.Replicas, Replica{servers[(i+r*3)%len(servers)], lcfs.Epoch(i), ReplicaGood, 0})
		}
		m.tx.saveChunk(c)
		at := meta.ExtentKey{Ino: 100, Off: int64(i) * lcfs.WindowSize}
		m.tx.put(at.Key(), m.tx.encodeVolumeRow(&meta.Extent{Off: at.Off, Len: 64 << 20, Sealed: 64 << 20,
			Block: lcfs.ChunkHeaderSize, Chunk: c.ID}))
	}
	m.totals.NextChunk += uint64(n)
	m.tx.undo = nil
	m.mu.Unlock()
	sweepAll(t, m)
	return m, servers
}

func applyNext(t testing.TB, m *Machine, cmd Command) *Result {
	t.Helper()
	index := m.AppliedIndex() + 1
	return applyTo(t, m, index, int64(index), cmd)
}

// sweepAll repeats Sweep until there is nothing left to do, and returns how often, and the greatest
// number of rows that one of them has changed.
func sweepAll(t testing.TB, m *Machine) (steps, rows int) {
	t.Helper()
	for more := true; more; steps++ {
		r := applyNext(t, m, &Sweep{})
		if r.Kind != 0 {
			t.Fatal(r.Err())
		}
		more, rows = r.More, max(rows, len(m.tx.undo))
	}
	return steps, rows
}

// TestServerGoesInSteps has a server die, come back and leave: no command changes more rows when it
// has more chunks, and in the end all of them know.
func TestServerGoesInSteps(t *testing.T) {
	t.Parallel()
	var least int
	for _, n := range []int{100, 1000} {
		m, servers := newMachineWithChunks(t, n)
		m.tx.page = 20
		on := n * 3 / len(servers)
		for _, to := range []ServerState{ServerDead, ServerAlive, ServerLeft} {
			r := applyNext(t, m, &PutServer{Server{ID: servers[0], Role: lcfs.RoleChunkserver, State: to, Boot: 1}})
			rows := len(m.tx.undo)
			if r.Kind != 0 || rows > 5 {
				t.Errorf("%v: %v, %d rows", to, r.Err(), rows)
			}
			checkState(t, m)
			m.View(func(v *View) {
				if got := v.ExpectedTally(nil).Chunks[2]; got != uint64(on) {
					t.Errorf("%v: %d chunks are expected to have two live replicas, want %d", to, got, on)
				}
			})
			steps, rows := sweepAll(t, m)
			if steps != on/m.tx.page+1 {
				t.Errorf("%v: %d steps for %d chunks", to, steps, on)
			}
			if least = max(least, rows); n > 100 && rows > least {
				t.Errorf("%v: a step changes %d rows, with fewer chunks %d", to, rows, least)
			}
			m.View(func(v *View) {
				want := on
				if to == ServerAlive {
					want = 0
				}
				if c := v.Counters(); c.Chunks[2] != uint64(want) || len(v.ChunksInClass(2, 0, MaxList)) != want {
					t.Errorf("%v: %d chunks have two live replicas, want %d", to, c.Chunks[2], want)
				}
			})
			checkState(t, m)
		}
		m.View(func(v *View) {
			if left := v.ChunksOn(servers[0], 0, 1); len(left) > 0 || len(v.HeldRanges(servers[0], 0, 1)) > 0 {
				t.Error("a server that has left still has something")
			}
		})
	}
}

// TestServerReturnsWhileItGoes has a server come back, and leave, while its death is being told.
func TestServerReturnsWhileItGoes(t *testing.T) {
	t.Parallel()
	m, servers := newMachineWithChunks(t, 100)
	put := func(to ServerState) {
		t.Helper()
		row := Server{ID: servers[0], Role: lcfs.RoleChunkserver, State: to, Boot: 1}
		if r := applyNext(t, m, &PutServer{row}); r.Kind != 0 {
			t.Fatal(r.Err())
		}
		applyNext(t, m, &Sweep{})
		checkState(t, m)
	}
	put(ServerDead)
	put(ServerAlive)
	sweepAll(t, m)
	m.View(func(v *View) {
		if n := v.Counters().Chunks[3]; n != 100 {
			t.Errorf("%d chunks have three live replicas", n)
		}
	})
	put(ServerDead)
	put(ServerLeft)
	applyNext(t, m, &CreateToken{Token{Hash: [32]byte{1}, Role: lcfs.RoleChunkserver, Expiry: 1 << 60}})
	again := &Enrol{Token: [32]byte{1}, Server: Server{ID: servers[0], Role: lcfs.RoleChunkserver}}
	if r := applyNext(t, m, again); r.Kind != lcfs.Busy {
		t.Errorf("the name is given again at once: %v", r.Err())
	}
	sweepAll(t, m)
	checkState(t, m)
	if r := applyNext(t, m, again); r.Kind != 0 {
		t.Error(r.Err())
	}
}

// TestNewChunkOnServerThatIsBack has a chunk written to a server that is back, while its return is
// still being told to older ones: the masters keep what it lacks until it has that.
func TestNewChunkOnServerThatIsBack(t *testing.T) {
	t.Parallel()
	m, servers := newMachineWithChunks(t, 10)
	put := func(to ServerState) {
		row := Server{ID: servers[0], Role: lcfs.RoleChunkserver, State: to, Boot: 1}
		if r := applyNext(t, m, &PutServer{row}); r.Kind != 0 {
			t.Fatal(r.Err())
		}
	}
	put(ServerDead)
	sweepAll(t, m)
	put(ServerAlive)
	m.mu.Lock()
	c := &Chunk{ID: lcfs.ChunkID(m.tx.withIncarnation(100)), State: ChunkClosed, Length: 1000, Synced: 500, Live: 1000}
	h := seal.Header{Chunk: c.ID, Suite: 1}
	h.Append(c.Header[:0])
	for _, id := range servers[:2] {
		c.Replicas = append(c.Replicas, Replica{Server: id, State: ReplicaWriting})
	}
	m.tx.saveChunk(c)
	m.mu.Unlock()
	for i, want := range []uint32{500, 1000} {
		if r := applyNext(t, m, &ReportReplica{Chunk: c.ID, Server: servers[1-i], Length: c.Length}); r.Kind != 0 {
			t.Fatal(r.Err())
		}
		m.View(func(v *View) {
			if c, _ := v.Chunk(c.ID); c.Synced != want || c.Replicas[0].State == ReplicaStale {
				t.Errorf("with %d replicas finalized: %+v", i+1, c)
			}
		})
	}
}

// TestNewChunksCountAtOnce opens chunks on two servers that are back, before any Sweep. The new
// chunks have all their replicas at every step; the older ones get them as the sweep goes on.
func TestNewChunksCountAtOnce(t *testing.T) {
	t.Parallel()
	m, servers := newMachineWithChunks(t, 10) // each server has three, and the first two share none
	m.tx.page = 2
	ok := func(cmd Command) *Result {
		t.Helper()
		r := applyNext(t, m, cmd)
		if r.Kind != 0 {
			t.Fatal(r.Err())
		}
		return r
	}
	put := func(id lcfs.ServerID, to ServerState) {
		ok(&PutServer{Server{ID: id, Role: lcfs.RoleChunkserver, State: to, Boot: 1}})
	}
	put(servers[0], ServerDead)
	put(servers[1], ServerDead)
	sweepAll(t, m)
	firstNew := map[lcfs.ServerID]lcfs.ChunkID{}
	for _, id := range servers[:2] {
		put(id, ServerAlive)
		m.View(func(v *View) { firstNew[id] = v.NextChunk() })
	}
	sid := lcfs.NewSessionID()
	ok(&BeginSession{Session{SID: sid}})
	for i, on := range [][]lcfs.ServerID{servers[:1], servers[:4], servers[1:5]} {
		ok(&SessionCommand{SID: sid, Seq: uint64(i + 1), Body: &OpenChunk{Suite: 1, Servers: on}})
	}
	expect := func() (n Tally) {
		m.View(func(v *View) { n = v.ExpectedTally(firstNew) })
		if l := n.Chunks; l[0] != 0 || l[1] != 1 || l[2]+l[3] != 10 || l[4] != 2 || n.ByWanted[3] != l {
			t.Fatalf("chunks by replicas: %v, by wanted number: %v", l, n.ByWanted[3])
		}
		return n
	}
	if n := expect().Chunks[2]; n != 6 {
		t.Errorf("%d older chunks lack a replica before the sweep, want 6", n)
	}
	for ok(&Sweep{}).More {
		expect()
	}
	if n := expect().Chunks[2]; n != 0 {
		t.Errorf("%d older chunks lack a replica after the sweep", n)
	}
}

// TestClassesOfDeadBytes checks that chunks are found by their share of garbage.
func TestClassesOfDeadBytes(t *testing.T) {
	t.Parallel()
	m, _ := newMachineWithChunks(t, 3)
	for i, live := range []int64{64 << 20, 50 << 20, 10 << 20} {
		m.mu.Lock()
		c := m.tx.loadChunk(lcfs.ChunkID(m.tx.withIncarnation(uint64(i + 1))))
		c.Live = live
		m.tx.saveLoaded()
		clear(m.tx.loaded)
		m.mu.Unlock()
	}
	m.View(func(v *View) {
		for k, want := range map[Class]uint64{ClassPartlyDead: 2, ClassHalfDead: 3} {
			if c := v.ChunksInClass(k, 0, 10); len(c) != 1 || uint64(c[0].ID)&0xff != want {
				t.Errorf("class %d: %v", k, c)
			}
		}
	})
}

// BenchmarkGrowthServerDies measures what each chunk of a server costs when it dies, until the
// store has it. Of the processor: the disk takes as long for few rows as for many.
func BenchmarkGrowthServerDies(b *testing.B) {
	for _, n := range []int{10_000, 100_000} {
		b.Run(fmt.Sprint(n*3/10), func(b *testing.B) {
			m, servers := newMachineWithChunks(b, n)
			m.tx.page = sweepStep
			turn := func(to ServerState) {
				applyNext(b, m, &PutServer{Server{ID: servers[0], Role: lcfs.RoleChunkserver, State: to, Boot: 1}})
				sweepAll(b, m)
				if err := m.flush(); err != nil {
					b.Fatal(err)
				}
			}
			turn(ServerDead)
			began := processorTime()
			for b.Loop() {
				turn(ServerAlive)
				turn(ServerDead)
			}
			used := processorTime() - began
			b.ReportMetric(float64(used.Nanoseconds())/float64(b.N)/2/float64(n*3/10), "ns/unit")
		})
	}
}

func processorTime() time.Duration {
	var r syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &r)
	return time.Duration(r.Utime.Nano() + r.Stime.Nano())
}
