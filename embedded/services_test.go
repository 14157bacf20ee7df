package embedded

import (
	"context"
	"os"
	"path/filepath"
	"testing"

	"lcfs/chunkserver"
	"lcfs/master"
	"lcfs/pkg/lcfs"
	"lcfs/test/harness/memnet"
)

// TestServicesBeside has a master whose chunkserver is a service with another directory. A mount
// that starts while both are stopped must not make an empty chunkserver beside it: files would wait
// for chunks that it has not.
func TestServicesBeside(t *testing.T) { memnet.Run(t, testServicesBeside) }

func testServicesBeside(t *testing.T) {
	cfg := Config{Dir: t.TempDir(), Replicas: 1, Network: memnet.Of(t)}
	c, err := Start(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Stop(); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(cfg.diskDir(), filepath.Join(cfg.Dir, "chunkserver")); err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(filepath.Join(cfg.Dir, addressFile)); err != nil { // only mounts make it
		t.Fatal(err)
	}
	if c, err := Start(t.Context(), cfg); lcfs.KindOf(err) != lcfs.NotPermitted {
		t.Errorf("it starts with %v", err)
		if err == nil {
			_ = c.Stop() // it must not have started
		}
	}
	if chunkserver.Exists(cfg.diskDir()) {
		t.Error("there is another chunkserver now")
	}
}

// TestInsideServer names a master's own directory, as other commands take it with --data-dir.
func TestInsideServer(t *testing.T) { memnet.Run(t, testInsideServer) }

func testInsideServer(t *testing.T) {
	cfg := Config{Dir: t.TempDir(), Replicas: 1, Network: memnet.Of(t)}
	c, err := Start(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Stop(); err != nil {
		t.Fatal(err)
	}
	for _, dir := range []string{"master", "chunkserver-1"} {
		inside := cfg
		inside.Dir = filepath.Join(cfg.Dir, dir)
		if c, err := Start(t.Context(), inside); lcfs.KindOf(err) != lcfs.NotPermitted {
			t.Errorf("in %s it starts with %v", dir, err)
			if err == nil {
				_ = c.Stop() // it must not have started
			}
		}
	}
}

// TestServiceRuns has the master of a service run where a mount would have one. It is told at once,
// as that does not end by itself.
func TestServiceRuns(t *testing.T) { memnet.Run(t, testServiceRuns) }

func testServiceRuns(t *testing.T) {
	cfg := Config{Dir: t.TempDir(), Replicas: 1, Network: memnet.Of(t)}
	m := master.Default()
	m.Dir, m.Listen, m.Gossip, m.HTTP = filepath.Join(cfg.Dir, "master"), loopback, "", ""
	m.Network = cfg.Network
	if err := master.Init(t.Context(), m); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	err := master.Run(ctx, m, func(*master.Master) {
		if _, err := Start(t.Context(), cfg); lcfs.KindOf(err) != lcfs.NotPermitted {
			t.Errorf("a mount's own cluster starts with %v", err)
		}
		cancel()
	})
	if err != nil {
		t.Error(err)
	}
}
