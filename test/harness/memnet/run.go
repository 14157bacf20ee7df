package memnet

import (
	"net"
	"runtime/debug"
	"sync"
	"testing"
	"time"

	"lcfs/pkg/client"
	"lcfs/test/harness"
)

// hangsAfter is real time, and far more than any test takes on a busy machine.
const hangsAfter = 10 * time.Minute

// hosts has the Host of each test that Run is running.
var hosts sync.Map

// Run runs a test in virtual time (harness.RunInVirtualTime), on the machine 127.0.0.1 of a steady
// network of its own. The test and its helpers get that network from Of. The test begins
// five minutes past a full hour, so that hourly work and tickers meet it alike in every run.
func Run(t *testing.T, test func(*testing.T)) { RunAt(t, time.Now(), test) }

// RunAt is Run in the hour after start. It is for stored data whose certificates expire.
func RunAt(t *testing.T, start time.Time, test func(*testing.T)) {
	name := t.Name()
	defer time.AfterFunc(hangsAfter, func() {
		debug.SetTraceback("all")
		panic(name + " hangs; look for a goroutine in its bubble whose wait is not durable")
	}).Stop()
	harness.RunInVirtualTimeAt(t, start, func(t *testing.T) {
		time.Sleep(time.Until(time.Now().Truncate(time.Hour).Add(65 * time.Minute)))
		hosts.Store(t, NewSteady().NewHost("127.0.0.1"))
		t.Cleanup(func() { hosts.Delete(t) })
		test(t)
	})
}

// Of returns the network of a test. That is the kernel's unless Run has started the test, so one
// helper can serve benchmarks and tests with real sockets, too.
func Of(t testing.TB) client.Network {
	if h, ok := hosts.Load(t); ok {
		return h.(*Host).Network()
	}
	return client.Network{}
}

// Links returns the whole network of Run, for a test with further machines.
func Links(t testing.TB) *Network {
	h, _ := hosts.Load(t)
	return h.(*Host).net
}

// FreeAddress returns a HOST:PORT that no listener on the network of Run has or gets by chance. It
// returns "" if Run has not started the test.
func FreeAddress(t testing.TB) string {
	h, ok := hosts.Load(t)
	if !ok {
		return ""
	}
	return net.JoinHostPort(h.(*Host).name, h.(*Host).net.newPort())
}
