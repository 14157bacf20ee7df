package mastertest

import (
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"

	"lcfs/master/internal/secrets"
	"lcfs/master/internal/state"
	"lcfs/master/internal/state/statetest"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/pkg/wire"
)

// Authority returns a cluster's certificate authority from the directory of its first master. That
// master must not have run since master.Init.
func Authority(dir string) (*pki.CA, error) {
	key, err := os.ReadFile(filepath.Join(dir, "masters.key"))
	if err != nil {
		return nil, err
	}
	sealed, err := os.ReadFile(filepath.Join(dir, "genesis"))
	if err != nil {
		return nil, err
	}
	if len(key) != len(secrets.Key{}) {
		return nil, lcfs.Errorf("read authority", lcfs.Corrupt, "the masters' key has %d bytes", len(key))
	}
	s, err := secrets.Open(secrets.Key(key), sealed)
	if err != nil {
		return nil, err
	}
	return s.CA, nil
}

// ErrSweeping says that the masters were stopped before they had updated all chunks for the
// chunkservers that joined. The masters must run a little longer.
var ErrSweeping = errors.New("the masters were stopped too soon")

// Fill adds closed chunks to the states of stopped masters, which must all have applied the same
// entries. It returns the inventory that each chunkserver must report then.
func Fill(dirs []string, chunks int) (map[lcfs.ServerID]*wire.HeldRanges, error) {
	m, err := state.Open(state.Config{Dir: dirs[0], Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		return nil, err
	}
	var sweeping bool
	m.View(func(v *state.View) { sweeping = v.NeedsSweep() })
	if sweeping {
		return nil, errors.Join(ErrSweeping, m.Close())
	}
	held := map[lcfs.ServerID]*wire.HeldRanges{}
	if err = statetest.Fill(m, statetest.Size{Chunks: chunks}); err == nil {
		m.View(func(v *state.View) {
			for _, s := range v.Servers() {
				if s.Role == lcfs.RoleChunkserver {
					held[s.ID] = rangesHeldBy(v, s.ID)
				}
			}
		})
	}
	if err2 := m.Close(); err == nil {
		err = err2
	}
	for _, dir := range dirs[1:] {
		if err == nil {
			err = overwriteFile(filepath.Join(dir, "state.db"), filepath.Join(dirs[0], "state.db"))
		}
	}
	return held, err
}

func rangesHeldBy(v *state.View, id lcfs.ServerID) *wire.HeldRanges {
	h := &wire.HeldRanges{Done: true}
	for _, r := range v.HeldRanges(id, 0, 1<<20) {
		h.Ranges, h.Replicas, h.Sums = append(h.Ranges, r.Range), append(h.Replicas, r.Good), append(h.Sums, r.Sum)
	}
	return h
}

func overwriteFile(path, by string) error {
	from, err := os.Open(by)
	if err != nil {
		return err
	}
	defer from.Close()
	to, err := os.Create(path)
	if err != nil {
		return err
	}
	defer to.Close()
	_, err = io.Copy(to, from)
	return err
}
