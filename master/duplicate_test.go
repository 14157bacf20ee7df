package master

import (
	"context"
	"net"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"lcfs/chunkserver"
	"lcfs/internal/status"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
	"lcfs/test/harness/memnet"
)

// copyOf copies a directory that no process uses.
func copyOf(t *testing.T, dir string) string {
	t.Helper()
	to := filepath.Join(shortDir(t), "copy")
	if out, err := exec.Command("cp", "-a", dir, to).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return to
}

// startKeptOut runs a server, and waits until it is kept out in favour of the one at original. run
// has to pass on keptOut as Config.KeptOut.
func startKeptOut(t *testing.T, original string,
	run func(ctx context.Context, keptOut func(error)) error) (stop func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	why, ended := make(chan error, 10), make(chan error, 1)
	go func() { ended <- run(ctx, func(err error) { why <- err }) }()
	stop = sync.OnceFunc(func() {
		cancel()
		if err := <-ended; err != nil {
			t.Errorf("the duplicate ended with %v", err)
		}
	})
	t.Cleanup(stop)
	select {
	case err := <-why:
		if lcfs.KindOf(err) != lcfs.Fenced || !strings.Contains(err.Error(), original) {
			t.Errorf("kept out with %v, which should name %s", err, original)
		}
	case <-time.After(patience):
		t.Fatal("the duplicate is not kept out")
	}
	return stop
}

func startDuplicateMaster(t *testing.T, c Config, original string) (stop func()) {
	t.Helper()
	return startKeptOut(t, original, func(ctx context.Context, keptOut func(error)) error {
		c.KeptOut = keptOut
		return Run(ctx, c, nil)
	})
}

// TestCopiedChunkserver: a copy does not displace the running server, whatever their numbers of
// starts and even with the same --advertise. The copy serves once the original has stopped.
func TestCopiedChunkserver(t *testing.T) {
	t.Parallel()
	for _, advertised := range []bool{false, true} {
		runCase(t, map[bool]string{false: "own address", true: "same address"}[advertised], func(t *testing.T) {
			w := newCheckedCluster(t, 0, 1)
			w.add(filepath.Join(t.TempDir(), "a"))
			w.stopServer(0)
			c := w.servers[0].cfg
			c.Disks, c.Listen = []string{copyOf(t, c.Disks[0])}, freeAddress(t)
			w.start(0)
			server := func() status.Chunkserver { return w.m.leading.Load().reporter.Status().Chunkservers[0] }
			original := server().Addr
			if advertised {
				c.Advertise = original
			}
			serves := make(chan struct{})
			for _, last := range []bool{false, true} { // the second time, the copy has started more often
				stop := startKeptOut(t, original, func(ctx context.Context, keptOut func(error)) error {
					c.KeptOut = keptOut
					return chunkserver.Run(ctx, c, func(*chunkserver.Server) { close(serves) })
				})
				if s := server(); s.Addr != original || s.Duplicate == nil ||
					!advertised && s.Duplicate.Addr != c.Listen {
					t.Errorf("the server is at %s and its duplicate is %+v", s.Addr, s.Duplicate)
				}
				if !last {
					stop()
				}
			}
			w.stopServer(0)
			select {
			case <-serves:
			case <-time.After(patience):
				t.Fatal("the copy does not take over")
			}
			if s := server(); s.Duplicate != nil {
				t.Errorf("the only process has the duplicate %+v", s.Duplicate)
			}
		})
	}
}

// TestOriginalKeepsPlaceUnderNewLeader: the copy finds a new leader first, and must still give way.
func TestOriginalKeepsPlaceUnderNewLeader(t *testing.T) {
	inVirtualTime(t, testOriginalKeepsPlaceUnderNewLeader)
}

func testOriginalKeepsPlaceUnderNewLeader(t *testing.T) {
	c := testConfig(t)
	m, stop := startNew(t, c)
	original := prepareServer(t, m, "cs-1")
	var up atomic.Bool
	up.Store(true)
	original.dataPort(m.CID(), &up)
	original.attach(m, 1)
	stop()
	pinged := make(chan struct{})
	ping := sync.OnceFunc(func() { close(pinged) })
	c.Network.Dialer = func(ctx context.Context, addr string) (net.Conn, error) {
		ping()
		return memnet.Of(t).Dial(ctx, addr)
	}
	m, _ = start(t, c)
	second := openControl(t, m, original.identity)
	if err := second.Send(reportAttach(&wire.Attach{Boot: 2, Process: 2,
		Addr: "127.0.0.1:1"})); err != nil {
		t.Fatal(err)
	}
	<-pinged
	if row, _ := m.self.Server("cs-1"); row.Addr != original.addr {
		t.Fatalf("the copy has taken over: %+v", row)
	}
	original.attach(m, 1)
	if first, err := second.Recv(); lcfs.KindOf(wire.FromStatus(err)) != lcfs.Fenced {
		t.Errorf("the copy gets %v, %v", first, err)
	}
}

// TestCopiedMaster: a copy stays out while the original runs. It may take the place of an original
// that has stopped, which then stays out in turn.
func TestCopiedMaster(t *testing.T) { inVirtualTime(t, testCopiedMaster) }

func testCopiedMaster(t *testing.T) {
	first, configs, stops, _ := threeMasters(t)
	stops[2]()
	original, other := configs[2], configs[2]
	other.Dir, other.Listen = copyOf(t, original.Dir), freeAddress(t)
	_, stopOriginal := start(t, original)
	want := func(serves, keptOut Config) {
		t.Helper()
		harness.Await(t, "both addresses in the status", func() bool {
			m := first.leading.Load().reporter.Status().Masters[2]
			return m.Addr == serves.Listen && m.Duplicate != nil && m.Duplicate.Addr == keptOut.Listen
		})
	}
	stopCopy := startDuplicateMaster(t, other, original.Listen)
	want(original, other)

	stopCopy()
	stopOriginal()
	moved, _ := start(t, other)
	writeMarker(t, "moved", first, moved)
	harness.Await(t, "the moved master to follow", func() bool { return hasMarker(moved, "moved") })
	startDuplicateMaster(t, original, other.Listen)
	want(other, original)
}

// TestCopiedLoneMaster: the copy of an only master does not lead a second cluster, even if it
// advertises the original's address. The master itself may change its address.
func TestCopiedLoneMaster(t *testing.T) { inVirtualTime(t, testCopiedLoneMaster) }

func testCopiedLoneMaster(t *testing.T) {
	c := testConfig(t)
	_, stop := startNew(t, c)
	stop()
	dirs := []string{copyOf(t, c.Dir), copyOf(t, c.Dir)}
	m, stop := start(t, c)
	for i, advertise := range []string{"", c.Listen} {
		other := c
		other.Dir, other.Listen, other.Advertise = dirs[i], freeAddress(t), advertise
		startDuplicateMaster(t, other, c.Listen)()
	}
	if s := m.leading.Load().reporter.Status(); s.Masters[0].Duplicate == nil {
		t.Errorf("the status has no duplicate: %+v", s.Reasons)
	}
	stop()
	c.Advertise = freeAddress(t) // the old address leads to the master itself
	start(t, c)
}
