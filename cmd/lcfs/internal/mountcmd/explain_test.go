package mountcmd

import (
	"context"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"lcfs/cmd/lcfs/internal/membership"
	"lcfs/pkg/pki"
)

// TestSuggestMove checks that only a mount which has found no master suggests that the masters have
// moved, and not one that was interrupted while it connected.
func TestSuggestMove(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	l.Close()
	s := mountSettings{stateDir: t.TempDir(), Masters: []string{l.Addr().String()}}
	dir := filepath.Join(s.stateDir, "cluster")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{pki.IdentityFile, membership.JoinedFile, "masters"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(s.Masters[0]), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	interrupted, cancel := context.WithCancel(t.Context())
	cancel()
	for ctx, want := range map[context.Context]string{
		t.Context(): "the port is right; if the masters have moved, name a new one with --master HOST",
		interrupted: "reach a master: interrupted",
	} {
		_, err := membership.Find(ctx, s.stateDir, s.Masters)
		if err = s.suggestMove(err); err == nil || !strings.HasSuffix(err.Error(), want) {
			t.Errorf("got %q, want the ending %q", err, want)
		}
	}
}
