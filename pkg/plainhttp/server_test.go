package plainhttp

import (
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"
	"time"

	"lcfs/test/harness/memnet"
)

func listen(t *testing.T) net.Listener {
	t.Helper()
	l, err := memnet.Of(t).Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	return l
}

var answerOK = http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})

// everywhere claims to listen on all addresses.
type everywhere struct{ net.Listener }

func (everywhere) Addr() net.Addr { return &net.TCPAddr{IP: net.IPv4zero} }

func TestNamesOnLoopback(t *testing.T) {
	l := listen(t)
	ask := func(l net.Listener, host string) int {
		w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/metrics", nil)
		r.Host = host
		New(l, answerOK).http.Handler.ServeHTTP(w, r)
		return w.Code
	}
	own, err := os.Hostname()
	if err != nil {
		t.Fatal(err)
	}
	for host, want := range map[string]int{"": 200, "localhost:9": 200, "127.0.0.1:9": 200, "[::1]": 200,
		own + ":9": 200, "LocalHost.": 200, own + ".site.example": 403,
		"site.example": 403, "localhost.site.example:9": 403} {
		if got := ask(l, host); got != want {
			t.Errorf("%q: %d, want %d", host, got, want)
		}
		if got := ask(everywhere{l}, host); got != 200 {
			t.Errorf("%q at a listener for other machines: %d", host, got)
		}
	}
}

func TestNamesInHostsFile(t *testing.T) {
	hosts := filepath.Join(t.TempDir(), "hosts")
	const text = "127.0.1.1\ta.example.org a # site.example\n\n::1 ip6-localhost\n192.0.2.1 other.example\n"
	if err := os.WriteFile(hosts, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	for host, want := range map[string]bool{"a.example.org:9": true, "A": true, "ip6-localhost:9": true,
		"site.example": false, "other.example": false, "example.org": false} {
		if got := isOwnName(host, hosts); got != want {
			t.Errorf("%q: %v", host, got)
		}
	}
}

// Idle connections keep no scraper out, and do not add up.
func TestIdleConnectionsMakeRoom(t *testing.T) { memnet.Run(t, testIdleConnectionsMakeRoom) }

func testIdleConnectionsMakeRoom(t *testing.T) {
	l := listen(t)
	s := New(l, answerOK)
	go func() { _ = s.Serve() }()
	defer s.Close()
	closed := make(chan error, places+1)
	for range places + 1 {
		conn, err := memnet.Of(t).Dial(t.Context(), l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		_ = conn.SetDeadline(time.Now().Add(time.Minute))
		if _, err = conn.Write([]byte("GET / HTTP/1.1\r\nHost: localhost\r\n\r\n")); err == nil {
			_, err = conn.Read(make([]byte, 4096))
		}
		if err != nil {
			t.Fatal(err)
		}
		go func() {
			_, err := conn.Read(make([]byte, 1))
			closed <- err
		}()
	}
	if err, ok := (<-closed).(net.Error); ok && err.Timeout() {
		t.Errorf("more than %d connections stay", places)
	}
}
