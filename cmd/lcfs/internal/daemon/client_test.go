package daemon

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"

	"lcfs/pkg/lcfs"
)

// TestOlderProcess asks a process of a release that did not know the question.
func TestOlderProcess(t *testing.T) {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /", func(http.ResponseWriter, *http.Request) {})
	srv := httptest.NewServer(mux)
	defer srv.Close()
	c := &Client{http: &http.Client{Transport: &http.Transport{DialContext: func(ctx context.Context, _,
		_ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", srv.Listener.Addr().String())
	}}}}
	if err := c.call(t.Context(), "key-list", Request{}, nil); !errors.Is(err, ErrOlder) || lcfs.RemedyOf(err) == "" {
		t.Errorf("got %v", err)
	}
}
