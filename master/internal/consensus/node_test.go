package consensus

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"lcfs/pkg/client"
	"lcfs/pkg/fault"
	"lcfs/pkg/lcfs"
	"lcfs/test/harness"
	"lcfs/test/harness/memnet"
)

// tally is a Machine that counts commands and hashes their order. Copies stand for what a disk
// would keep.
type tally struct {
	mu             sync.Mutex
	index, n, hash uint64
	sums           map[uint64]uint64 // by index
	restored       func()            // called at the end of Restore, if set
}

func (m *tally) Apply(entries []Entry) []any {
	m.mu.Lock()
	defer m.mu.Unlock()
	answers := make([]any, len(entries))
	for i, e := range entries {
		if e.Index <= m.index {
			panic(fmt.Sprintf("entry %d after %d", e.Index, m.index))
		}
		h := fnv.New64a()
		_ = binary.Write(h, binary.BigEndian, m.hash)
		h.Write(e.Data)
		m.index, m.n, m.hash = e.Index, m.n+1, h.Sum64()
		m.recordSum()
		answers[i] = m.n
	}
	return answers
}

func (m *tally) AppliedIndex() uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.index
}

// savedCopy is what another process finds.
func (m *tally) savedCopy() *tally {
	s := m.state()
	next := &tally{index: s[0], n: s[1], hash: s[2]}
	next.recordSum()
	return next
}

// recordSum keeps the sum for Sum. mu is held.
func (m *tally) recordSum() {
	if m.sums == nil {
		m.sums = map[uint64]uint64{}
	}
	m.sums[m.index] = m.hash
}

func (m *tally) Sum(index uint64) (at, sum uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for at = min(index, m.index); at > 0; at-- {
		if sum, ok := m.sums[at]; ok {
			return min(index, m.index), sum
		}
	}
	return 0, 0
}

func (m *tally) state() [3]uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return [3]uint64{m.index, m.n, m.hash}
}

type tallySnapshot [3]uint64

func (m *tally) Snapshot() (Snapshot, error)     { return tallySnapshot(m.state()), nil }
func (tallySnapshot) Release()                   {}
func (s tallySnapshot) Stream(w io.Writer) error { return binary.Write(w, binary.BigEndian, s) }

func (m *tally) Restore(r io.Reader) error {
	var s [3]uint64
	b := bufio.NewReader(r)
	if err := binary.Read(b, binary.BigEndian, &s); err != nil {
		return err
	}
	if _, err := io.Copy(io.Discard, b); err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.index, m.n, m.hash, m.sums = s[0], s[1], s[2], nil
	m.recordSum()
	if m.restored != nil {
		m.restored()
	}
	return nil
}

// lan lets nodes find one another by name, and can cut one off.
type lan struct {
	mu        sync.Mutex
	addresses map[lcfs.ServerID]string
	off       lcfs.ServerID
	deaf      lcfs.ServerID                     // nobody can connect to it
	mute      lcfs.ServerID                     // it can connect to nobody
	refuses   func(from, to lcfs.ServerID) bool // may be nil
	conns     map[net.Conn][2]lcfs.ServerID
}

type port struct {
	net.Listener
	network client.Network
	lan     *lan
	id      lcfs.ServerID
}

func (l *lan) listen(t testing.TB, id lcfs.ServerID) port {
	t.Helper()
	s, err := memnet.Of(t).Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.addresses == nil {
		l.addresses, l.conns = map[lcfs.ServerID]string{}, map[net.Conn][2]lcfs.ServerID{}
	}
	l.addresses[id] = s.Addr().String()
	return port{s, memnet.Of(t), l, id}
}

func (p port) Dial(ctx context.Context, to lcfs.ServerID) (net.Conn, error) {
	l, noRoute := p.lan, errors.New("no route to host")
	isCut := func() bool {
		return l.off == p.id || l.off == to || l.deaf == to || l.mute == p.id || l.refuses != nil && l.refuses(p.id, to)
	}
	l.mu.Lock()
	cut, address := isCut(), l.addresses[to]
	l.mu.Unlock() // virtual time must pass during the dial
	if cut {
		return nil, noRoute
	}
	c, err := p.network.Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if isCut() {
		c.Close()
		return nil, noRoute
	}
	l.conns[c] = [2]lcfs.ServerID{p.id, to}
	return c, nil
}

func (l *lan) withLock(f func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	f()
}

// disconnect takes one node off the net, "" puts it back.
func (l *lan) disconnect(id lcfs.ServerID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.off = id
	for c, ends := range l.conns {
		if id != "" && (ends[0] == id || ends[1] == id) {
			c.Close()
			delete(l.conns, c)
		}
	}
}

func testConfig(t testing.TB, l *lan, id lcfs.ServerID, dir string) Config {
	return Config{
		ID: id, Dir: dir, Stream: l.listen(t, id), SegmentSize: 8 * lcfs.MaxCommand, Fault: new(fault.Set),
		Fatal: func(err error) { t.Errorf("fatal: %v", err) },
	}
}

func openNode(t testing.TB, cfg Config, m Machine) *Node {
	t.Helper()
	n, err := Open(cfg, m)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = n.Close() })
	return n
}

func isLeading(n *Node) func() bool { return func() bool { _, self, _ := n.Leader(); return self } }

func mustPropose(t testing.TB, n *Node, cmd string) uint64 {
	t.Helper()
	answer, err := n.Propose(t.Context(), []byte(cmd))
	if err != nil {
		t.Fatal(err)
	}
	return answer.(uint64)
}

func TestSingleNodeRestarts(t *testing.T) { memnet.Run(t, testSingleNodeRestarts) }

func testSingleNodeRestarts(t *testing.T) {
	var l lan
	dir, m := t.TempDir(), new(tally)
	n := openNode(t, testConfig(t, &l, "m1", dir), m)
	if _, err := n.Propose(t.Context(), nil); !errors.Is(err, lcfs.Unavailable) {
		t.Fatalf("a node without a past answered %v", err)
	}
	if err := n.Bootstrap(); err != nil {
		t.Fatal(err)
	}
	harness.Await(t, "leading", isLeading(n))
	<-n.Changes()
	for i := range uint64(100) {
		if got := mustPropose(t, n, fmt.Sprint(i)); got != i+1 {
			t.Fatalf("command %d was answered %d", i, got)
		}
	}
	if err := n.Verify(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := n.Bootstrap(); !errors.Is(err, lcfs.Exist) {
		t.Fatalf("bootstrapped twice: %v", err)
	}
	checkRestarts(t, &l, dir, n, m)
}

// TestLoneStartIsQuiet checks that a normal start logs nothing that looks like a fault.
func TestLoneStartIsQuiet(t *testing.T) { memnet.Run(t, testLoneStartIsQuiet) }

func testLoneStartIsQuiet(t *testing.T) {
	var said strings.Builder
	c := testConfig(t, new(lan), "m1", t.TempDir())
	c.Log = slog.New(slog.NewTextHandler(&said, nil))
	n := openNode(t, c, new(tally))
	if err := n.Bootstrap(); err != nil {
		t.Fatal(err)
	}
	harness.Await(t, "leading", isLeading(n))
	if err := n.Close(); err != nil || strings.Contains(said.String(), "heartbeat") {
		t.Errorf("%v; the log has: %s", err, &said)
	}
}

// checkRestarts ends the only master and starts it again, once with the state that it kept and once
// without.
func checkRestarts(t *testing.T, l *lan, dir string, n *Node, m *tally) {
	t.Helper()
	want := m.state()
	for _, kept := range []*tally{m, {}} { // a state that was kept, and one that was lost
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
		n = openNode(t, testConfig(t, l, "m1", dir), kept)
		harness.Await(t, "leading again", isLeading(n))
		if got := kept.state(); got != want {
			t.Fatalf("state %v, want %v", got, want)
		}
	}
}

// TestBootstrapIsRepeated cuts the first one off when the term is on the disk and the first entry
// is not.
func TestBootstrapIsRepeated(t *testing.T) { memnet.Run(t, testBootstrapIsRepeated) }

func testBootstrapIsRepeated(t *testing.T) {
	cfg := testConfig(t, new(lan), "a", t.TempDir())
	cfg.Fault, cfg.Fatal = new(fault.Set), func(error) {}
	cfg.Fault.Fail("consensus.log.write", 1, nil)
	n := openNode(t, cfg, new(tally))
	if err := n.Bootstrap(); err == nil {
		t.Fatal("bootstrapped without a log")
	}
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}
	cfg = testConfig(t, new(lan), "a", cfg.Dir)
	n = openNode(t, cfg, new(tally))
	if err := n.Bootstrap(); err != nil {
		t.Fatal(err)
	}
	harness.Await(t, "a leader", isLeading(n))
	if err := n.Bootstrap(); lcfs.KindOf(err) != lcfs.Exist {
		t.Errorf("bootstrapped twice: %v", err)
	}
}

func TestDiskFails(t *testing.T) { memnet.Run(t, testDiskFails) }

func testDiskFails(t *testing.T) {
	var l lan
	cfg := testConfig(t, &l, "m1", t.TempDir())
	fatal := make(chan error, 1)
	cfg.Fatal = func(err error) { fatal <- err }
	cfg.Fault = new(fault.Set)
	n := openNode(t, cfg, new(tally))
	if err := n.Bootstrap(); err != nil {
		t.Fatal(err)
	}
	harness.Await(t, "leading", isLeading(n))
	first, second := n.Submit([]byte("a"), false), n.Submit([]byte("b"), true)
	for i, wait := range []func() (any, error){first, second} {
		if answer, err := wait(); err != nil || answer != uint64(i+1) {
			t.Fatalf("command %d was answered %v, %v", i, answer, err)
		}
	}
	cfg.Fault.Fail("consensus.log.sync", cfg.Fault.Hits("consensus.log.sync")+1, nil)
	if _, err := n.Propose(t.Context(), []byte("x")); !errors.Is(err, lcfs.Unknown) {
		t.Errorf("answered %v", err)
	}
	if err := <-fatal; !errors.Is(err, lcfs.IO) {
		t.Errorf("fatal: %v", err)
	}
	if err := n.Close(); err != nil {
		t.Error(err)
	}
}

// The log is cut behind snapshots by itself, and what is left of it is enough to start from.
func TestLogStaysShort(t *testing.T) { memnet.Run(t, testLogStaysShort) }

func testLogStaysShort(t *testing.T) {
	var l lan
	dir, m := t.TempDir(), new(tally)
	cfg := testConfig(t, &l, "m1", dir)
	cfg.SnapshotBytes = 4 << 20
	n := openNode(t, cfg, m)
	if err := n.Bootstrap(); err != nil {
		t.Fatal(err)
	}
	harness.Await(t, "leading", isLeading(n))
	big := make([]byte, lcfs.MaxCommand)
	harness.Await(t, "the first entries gone", func() bool {
		if snapshot, _, _ := n.snapshots.nthNewest(0); n.log.SizeAfter(snapshot) < cfg.SnapshotBytes {
			mustPropose(t, n, string(big))
		}
		first, _ := n.log.Bounds()
		return first > 1
	})
	checkRestarts(t, &l, dir, n, m)
}

// The state may have saved any number of entries, from all to none: the snapshots and the log
// supply the rest.
func TestRestartWithAnyState(t *testing.T) { memnet.Run(t, testRestartWithAnyState) }

func testRestartWithAnyState(t *testing.T) {
	var l lan
	dir, m := t.TempDir(), new(tally)
	states := []*tally{{}}
	n := openNode(t, testConfig(t, &l, "m1", dir), m)
	if err := n.Bootstrap(); err != nil {
		t.Fatal(err)
	}
	harness.Await(t, "leading", isLeading(n))
	for i := range 40 {
		mustPropose(t, n, fmt.Sprint(i))
		if i%10 == 5 {
			kept := m.state()
			states = append(states, &tally{index: kept[0], n: kept[1], hash: kept[2]})
		}
		if i == 10 || i == 20 || i == 30 {
			if err := n.Snapshot(); err != nil {
				t.Fatal(err)
			}
		}
	}
	want := m.state()
	restart := func(m *tally) {
		t.Helper()
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
		n = openNode(t, testConfig(t, &l, "m1", dir), m)
		harness.Await(t, "leading again", isLeading(n))
		if got := m.state(); got != want {
			t.Fatalf("state %v, want %v", got, want)
		}
	}
	removed := filepath.Join(dir, "snapshots", "1-5-0") // the power failed when its files were gone
	if err := os.Mkdir(removed, 0o700); err != nil {
		t.Fatal(err)
	}
	for _, m := range states {
		restart(m)
	}
	if _, err := os.Stat(removed); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("what is left of a snapshot stays: %v", err)
	}
	files, err := filepath.Glob(filepath.Join(dir, "snapshots", "*", "state.bin"))
	if err != nil || len(files) != 2 {
		t.Fatalf("snapshots %v, %v", files, err)
	}
	if err := os.WriteFile(files[1], []byte("the newest one is damaged"), 0o600); err != nil {
		t.Fatal(err)
	}
	restart(new(tally))

	if err := n.Close(); err != nil {
		t.Fatal(err)
	}
	cfg := testConfig(t, &l, "m1", dir)
	if _, err := Open(cfg, &tally{index: want[0] + 100}); !errors.Is(err, lcfs.Corrupt) {
		t.Errorf("a log that ends before the state was opened: %v", err)
	}
	if err := os.Remove(filepath.Join(dir, "vote")); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(cfg, m); !errors.Is(err, lcfs.NotFound) {
		t.Errorf("a voter without a memory was opened: %v", err)
	}
}

// TestLeadBehindSnapshots has the state be older than both snapshots, and the log begin behind the
// entry that names the members.
func TestLeadBehindSnapshots(t *testing.T) { memnet.Run(t, testLeadBehindSnapshots) }

func testLeadBehindSnapshots(t *testing.T) {
	var l lan
	dir, m := t.TempDir(), new(tally)
	n := openNode(t, testConfig(t, &l, "m1", dir), m)
	if err := n.Bootstrap(); err != nil {
		t.Fatal(err)
	}
	harness.Await(t, "leading", isLeading(n))
	states := map[uint64]*tally{}
	for i := range 65 {
		mustPropose(t, n, string(make([]byte, 64<<10)))
		s := m.state()
		states[s[0]] = &tally{index: s[0], n: s[1], hash: s[2]}
		if i == 50 || i == 55 {
			if err := n.Snapshot(); err != nil {
				t.Fatal(err)
			}
		}
	}
	first, _ := n.log.Bounds()
	older, _, _ := n.snapshots.nthNewest(1)
	if first <= 2 || first+1 >= older {
		t.Fatalf("the log begins at %d, the older snapshot ends at %d: no state lies between", first, older)
	}
	want, kept := m.state(), states[first+1]
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}
	n = openNode(t, testConfig(t, &l, "m1", dir), kept)
	harness.Await(t, "leading again", isLeading(n))
	if got := kept.state(); got != want {
		t.Errorf("state %v, want %v", got, want)
	}
}

// TestOldSnapshotWhileCapturing has one from a leader arrive twice, the second time while this
// node takes one of its own.
func TestOldSnapshotWhileCapturing(t *testing.T) { memnet.Run(t, testOldSnapshotWhileCapturing) }

func testOldSnapshotWhileCapturing(t *testing.T) {
	n := openNode(t, testConfig(t, new(lan), "m1", t.TempDir()), new(tally))
	n.applier.applied.Store(7)
	n.applier.seen = 7
	own, err := n.applier.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	create := func(index uint64) error {
		sink, err := n.snapshots.Create(raft.SnapshotVersionMax, index, 1, raft.Configuration{}, 1, n.transport)
		if err == nil {
			err = sink.Cancel()
		}
		return err
	}
	if err := create(5); !errors.Is(err, lcfs.Stale) {
		t.Errorf("went back to entry 5: %v", err)
	}
	if err := create(7); err != nil {
		t.Errorf("its own snapshot: %v", err)
	}
	own.Release()
	if err := create(7); !errors.Is(err, lcfs.Stale) {
		t.Errorf("went back to entry 7: %v", err)
	}
}

func BenchmarkPropose(b *testing.B) {
	for _, callers := range []int{1, 64} {
		b.Run(fmt.Sprint(callers), func(b *testing.B) {
			var l lan
			cfg := testConfig(b, &l, "m1", b.TempDir())
			cfg.SegmentSize = 64 << 20
			n := openNode(b, cfg, new(tally))
			if err := n.Bootstrap(); err != nil {
				b.Fatal(err)
			}
			harness.Await(b, "leading", isLeading(n))
			cmd := make([]byte, 200)
			took := make([]time.Duration, b.N)
			var wg sync.WaitGroup
			b.ResetTimer()
			for c := range callers {
				wg.Go(func() {
					for i := c; i < b.N; i += callers {
						start := time.Now()
						if _, err := n.Propose(b.Context(), cmd); err != nil {
							b.Error(err)
							return
						}
						took[i] = time.Since(start)
					}
				})
			}
			wg.Wait()
			slices.Sort(took)
			b.ReportMetric(float64(took[b.N/2].Microseconds()), "p50-µs")
		})
	}
}
