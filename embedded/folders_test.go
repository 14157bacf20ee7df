package embedded

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"lcfs/chunkserver"
	"lcfs/pkg/lcfs"
	"lcfs/test/harness/memnet"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func startAndStop(t *testing.T, cfg Config) {
	t.Helper()
	c, err := Start(t.Context(), cfg)
	must(t, err)
	must(t, c.Stop())
}

// newUsedConfig returns the configuration of a cluster that has run once.
func newUsedConfig(t *testing.T) Config {
	t.Helper()
	cfg := Config{Dir: filepath.Join(t.TempDir(), "data"), Replicas: 1, Network: memnet.Of(t)}
	startAndStop(t, cfg)
	return cfg
}

func wantRefusal(t *testing.T, cfg Config, words ...string) {
	t.Helper()
	c, err := Start(t.Context(), cfg)
	if err == nil {
		t.Fatal("the cluster starts; its stop gives ", c.Stop())
	}
	for _, want := range words {
		if !strings.Contains(err.Error(), want) {
			t.Errorf("the refusal lacks %q: %v", want, err)
		}
	}
}

// TestAbsentFolder starts a cluster while folders are away, and again when they are back.
func TestAbsentFolder(t *testing.T) {
	for _, names := range []string{"chunkserver-1", "master", "master address", "master chunkserver-1"} {
		t.Run(names, func(t *testing.T) {
			memnet.Run(t, func(t *testing.T) {
				cfg, away, absent := newUsedConfig(t), t.TempDir(), strings.Fields(names)
				for _, name := range absent {
					must(t, os.Rename(filepath.Join(cfg.Dir, name), filepath.Join(away, name)))
				}
				wantRefusal(t, cfg, "is missing from "+filepath.Join(cfg.Dir, absent[0]))
				for _, name := range absent { // this fails if the refusal has made a folder
					must(t, os.Rename(filepath.Join(away, name), filepath.Join(cfg.Dir, name)))
				}
				startAndStop(t, cfg)
			})
		})
	}
}

// TestAcceptedLoss gives up a chunkserver. A file of consent counts only for an absent server, and
// only once.
func TestAcceptedLoss(t *testing.T) { memnet.Run(t, testAcceptedLoss) }

func testAcceptedLoss(t *testing.T) {
	cfg := newUsedConfig(t)
	consent := filepath.Join(cfg.Dir, "accept-loss-of-chunkserver-1")
	must(t, os.WriteFile(consent, nil, 0o600))
	startAndStop(t, cfg)
	must(t, os.RemoveAll(cfg.diskDir()))
	wantRefusal(t, cfg, consent)
	must(t, os.WriteFile(consent, nil, 0o600))
	startAndStop(t, cfg)
	startAndStop(t, cfg)
	must(t, os.RemoveAll(cfg.diskDir()))
	wantRefusal(t, cfg, "accept-loss-of-chunkserver-2")
}

// TestReturnOfLostFolder: a folder that was given up cannot cost its successor's chunks, too.
func TestReturnOfLostFolder(t *testing.T) { memnet.Run(t, testReturnOfLostFolder) }

func testReturnOfLostFolder(t *testing.T) {
	cfg, away := newUsedConfig(t), t.TempDir()
	must(t, os.Rename(cfg.diskDir(), away+"/old"))
	must(t, os.WriteFile(filepath.Join(cfg.Dir, "accept-loss-of-chunkserver-1"), nil, 0o600))
	startAndStop(t, cfg)
	must(t, errors.Join(os.Rename(cfg.diskDir(), away+"/new"), os.Rename(away+"/old", cfg.diskDir())))
	must(t, os.WriteFile(filepath.Join(cfg.Dir, "accept-loss-of-chunkserver-2"), nil, 0o600))
	wantRefusal(t, cfg, "was given up")
	must(t, errors.Join(os.RemoveAll(cfg.diskDir()), os.Rename(away+"/new", cfg.diskDir())))
	startAndStop(t, cfg)
}

// TestSecondChunkserver has a volume as release 0.6 has left it after a mount without its chunks.
func TestSecondChunkserver(t *testing.T) { memnet.Run(t, testSecondChunkserver) }

func testSecondChunkserver(t *testing.T) {
	cfg := newUsedConfig(t)
	c, err := Start(t.Context(), cfg)
	must(t, err)
	must(t, c.startChunkserver(t.Context(), Config{Dir: t.TempDir()}))
	must(t, c.Stop())
	consent := filepath.Join(cfg.Dir, "accept-loss-of-chunkserver-2")
	wantRefusal(t, cfg, consent)
	must(t, os.WriteFile(consent, nil, 0o600))
	startAndStop(t, cfg)
	startAndStop(t, cfg)
}

// TestNoConsentForOtherMachine: the file of consent takes no chunkserver out of a grown cluster.
func TestNoConsentForOtherMachine(t *testing.T) { memnet.Run(t, testNoConsentForOtherMachine) }

func testNoConsentForOtherMachine(t *testing.T) {
	cfg := newUsedConfig(t)
	c, err := Start(t.Context(), cfg)
	must(t, err)
	token, err := c.master.CreateToken(lcfs.RoleChunkserver, time.Minute)
	must(t, err)
	s := chunkserver.Default()
	s.Disks, s.Listen, s.Gossip, s.HTTP = []string{t.TempDir()}, loopback, "", ""
	s.Masters, s.Network, s.Advertise = []string{c.Addr()}, c.Network(), "other.test" // the network is in memory
	must(t, chunkserver.Join(t.Context(), s, token))
	must(t, c.startServer(t.Context(), func(ready func()) error {
		return chunkserver.Run(c.ctx, s, func(*chunkserver.Server) { ready() })
	}))
	must(t, c.Stop())
	must(t, os.WriteFile(filepath.Join(cfg.Dir, "accept-loss-of-chunkserver-2"), nil, 0o600))
	wantRefusal(t, cfg, "has grown")
}

// TestResetByHand deletes both folders, and takes the refusal's step for a new volume.
func TestResetByHand(t *testing.T) { memnet.Run(t, testResetByHand) }

func testResetByHand(t *testing.T) {
	cfg := newUsedConfig(t)
	address := filepath.Join(cfg.Dir, addressFile)
	must(t, errors.Join(os.RemoveAll(cfg.masterDir()), os.RemoveAll(cfg.diskDir())))
	wantRefusal(t, cfg, "empty volume, remove "+address)
	must(t, os.Remove(address))
	startAndStop(t, cfg)
}

// TestDeletedFolder deletes a folder of a running cluster. A rename before that is harmless.
func TestDeletedFolder(t *testing.T) {
	for _, name := range []string{"master", "chunkserver-1"} {
		t.Run(name, func(t *testing.T) {
			memnet.Run(t, func(t *testing.T) {
				cfg := newUsedConfig(t)
				c, err := Start(t.Context(), cfg)
				must(t, err)
				renamed := cfg.Dir + "-renamed"
				must(t, os.Rename(cfg.Dir, renamed))
				time.Sleep(3 * time.Second)
				must(t, errors.Join(c.Err(), os.Rename(renamed, cfg.Dir), os.RemoveAll(filepath.Join(cfg.Dir, name))))
				time.Sleep(3 * time.Second)
				if err := c.Stop(); err == nil || !strings.Contains(err.Error(), name+" was deleted") {
					t.Errorf("the cluster ends with %v", err)
				}
			})
		})
	}
}
