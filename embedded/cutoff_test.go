package embedded

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	"lcfs/chunkserver"
	"lcfs/pkg/lcfs"
	"lcfs/test/harness/memnet"
)

// TestCutOff starts a cluster whose first start was cut off while it made its
// directories, at each file.
func TestCutOff(t *testing.T) { memnet.Run(t, testCutOff) }

func testCutOff(t *testing.T) {
	for _, c := range []struct {
		dir   string
		files []string // the last that is written comes first
	}{
		{"master", []string{"id", "VERSION", "masters", "masters.key", "identity.pem"}},
		{"chunkserver-1", []string{"VERSION", "id", "identity.pem"}},
	} {
		for n := range c.files {
			cfg := Config{Dir: t.TempDir(), Replicas: 1, Network: memnet.Of(t)}
			initClusterDirs(t, cfg)
			for _, name := range c.files[:n+1] {
				if err := os.Remove(filepath.Join(cfg.Dir, c.dir, name)); err != nil {
					t.Fatal(err)
				}
			}
			if c.dir == "master" {
				for _, later := range []string{"master/log", "master/state.db", "master/state.db.closed", addressFile,
					"chunkserver-1"} {
					if err := os.RemoveAll(filepath.Join(cfg.Dir, later)); err != nil {
						t.Fatal(err)
					}
				}
			}
			again, err := Start(t.Context(), cfg)
			if err != nil {
				t.Errorf("without %v in %s: %v", c.files[:n+1], c.dir, err)
				continue
			}
			if err := again.Stop(); err != nil {
				t.Error(err)
			}
		}
	}
}

// initClusterDirs makes a cluster's directories, and ends it before the chunkserver has ever
// served.
func initClusterDirs(t *testing.T, cfg Config) {
	t.Helper()
	c := &Cluster{}
	c.ctx, c.cancel = context.WithCancelCause(context.Background())
	if err := c.startMaster(t.Context(), cfg); err != nil {
		t.Fatal(err)
	}
	token, err := c.master.CreateToken(lcfs.RoleChunkserver, time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	s := chunkserver.Default()
	s.ID, s.Disks, s.Listen = "chunkserver-1", []string{filepath.Join(cfg.Dir, "chunkserver-1")}, loopback
	s.Network = cfg.Network
	if err := chunkserver.Join(t.Context(), s, token); err != nil {
		t.Fatal(err)
	}
	if err := c.Stop(); err != nil {
		t.Fatal(err)
	}
}

// TestLostBeside has the first start die before the chunkserver has served. The mount then gets a
// new chunkserver.
func TestLostBeside(t *testing.T) { memnet.Run(t, testLostBeside) }

func testLostBeside(t *testing.T) {
	cfg := Config{Dir: t.TempDir(), Replicas: 1, Network: memnet.Of(t)}
	initClusterDirs(t, cfg)
	if err := os.RemoveAll(cfg.diskDir()); err != nil {
		t.Fatal(err)
	}
	c, err := Start(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Stop(); err != nil {
		t.Error(err)
	}
}
