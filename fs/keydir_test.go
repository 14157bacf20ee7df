package fs

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"lcfs/internal/keydir"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/rundir"
	"lcfs/pkg/wire"
	"lcfs/test/harness/memnet"
)

// NewKeyDir returns the key directory of a new volume.
func NewKeyDir(t *testing.T) string { return saveKeyDir(t, newConfig(t)) }

func saveKeyDir(t *testing.T, cfg Config) string {
	dir := t.TempDir()
	must(t, cfg.Identity.Save(dir))
	must(t, cfg.Keys.Save(filepath.Join(dir, keydir.KeyFile)))
	must(t, keydir.SaveMasters(dir, cfg.Masters))
	return dir
}

// TestKeyDir checks what OpenKeyDir keeps on the machine, as a mount does.
func TestKeyDir(t *testing.T) { memnet.Run(t, testKeyDir) }

func testKeyDir(t *testing.T) {
	data := t.TempDir()
	cfg := clusterIn(t, data)
	must(t, Format(bg, cfg, func(*keys.Identity) error { return nil }))
	dir := saveKeyDir(t, cfg)
	v, err := OpenKeyDir(bg, dir, Config{Network: memnet.Of(t)})
	must(t, err)
	if !Lives(rundir.Sessions(), v.session.ID()) {
		t.Error("a local volume's next master would end the session")
	}
	old := slices.Clone(v.Keyring().Bytes())
	must(t, v.Rotate(bg))
	must(t, v.Close(bg))

	back := startHostileProxy(t, cfg, data, nil, func(m *wire.Down) {
		if w := m.GetWelcome(); w != nil {
			w.Keyring = old
		}
	})
	_, err = OpenKeyDir(bg, dir, Config{Network: back.Network, ReadOnly: true})
	wantError(t, err, ErrOldKeyring)

	must(t, os.Remove(filepath.Join(dir, "masters")))
	wantError(t, errorOfTwo(OpenKeyDir(bg, dir, Config{Network: memnet.Of(t)})), lcfs.Invalid)
	v, err = OpenKeyDir(bg, dir, Config{Masters: cfg.Masters, Network: memnet.Of(t)})
	must(t, err)
	must(t, v.Close(bg))
	wantError(t, errorOfTwo(OpenKeyDir(bg, t.TempDir(), Config{})), lcfs.NotFound)
}
