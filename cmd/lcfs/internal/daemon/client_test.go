package daemon

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"sync/atomic"
	"testing"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/version"
)

// lastRelease is the state of the oldest process that a command asks.
var lastRelease = State{Version: version.LastRelease, KeepsKey: true}

// TestTooOldProcess gets no request.
func TestTooOldProcess(t *testing.T) {
	for _, old := range []State{{Version: "bc2561e6"}, {Version: "0.5+git20261231.072405.438f834d", KeepsKey: true}} {
		err := (&Client{State: old}).call(t.Context(), "key-list", Request{}, nil)
		if !errors.Is(err, lcfs.VersionMismatch) || lcfs.RemedyOf(err) == "" {
			t.Errorf("at %s: %v", old.Version, err)
		}
	}
}

// TestOlderProcess asks a process of a release that did not know the question.
func TestOlderProcess(t *testing.T) {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /", func(http.ResponseWriter, *http.Request) {})
	srv := httptest.NewServer(mux)
	defer srv.Close()
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", srv.Listener.Addr().String())
	}
	c := &Client{State: lastRelease, http: &http.Client{Transport: &http.Transport{DialContext: dial}}}
	if err := c.call(t.Context(), "key-list", Request{}, nil); !errors.Is(err, ErrOlder) || lcfs.RemedyOf(err) == "" {
		t.Errorf("got %v", err)
	}
}

// poseAsProcess answers as a process with a mount at point, and counts the requests. It hangs up on
// the commands of other tests, which share the run directory.
func poseAsProcess(t *testing.T, key, point string) (asked *atomic.Int32) {
	listeners, _, err := listenSockets(fmt.Sprintf("%d-%s.sock", os.Getpid(), key))
	if err != nil {
		t.Fatal(err)
	}
	asked = new(atomic.Int32)
	srv := http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		asked.Add(1)
		writeAnswer(w, State{Mounts: []string{point}}, nil)
	})}
	srv.ConnContext = func(ctx context.Context, c net.Conn) context.Context {
		if peer := readPeer(c); peer == nil || int(peer.Pid) != os.Getpid() {
			c.Close()
		}
		return ctx
	}
	for _, l := range listeners {
		go srv.Serve(l)
	}
	t.Cleanup(func() { srv.Close() })
	return asked
}

func TestSearchSparesOtherProcesses(t *testing.T) {
	poseAsProcess(t, pointKey("/new"), "/new")
	asked := poseAsProcess(t, "remote", "/old")
	for range 20 {
		if findProcessServing(t.Context(), place{point: "/new"}) == nil {
			t.Fatal("the process is not found")
		}
	}
	if n := asked.Load(); n > 5 { // a stalled machine may use up the head start
		t.Errorf("the other process was asked %d times", n)
	}
	if findProcessServing(t.Context(), place{point: "/old"}) == nil {
		t.Error("the process of an older release is not found")
	}
}
