package main

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"lcfs/fs"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// mount is one without a kernel, in which a program works now and then.
type mount struct {
	volume *fs.Volume
	dir    lcfs.Ino // its own
	files  int
}

func (w *world) openMount(ctx context.Context, n int) (*mount, error) {
	config, err := w.volumeConfig(fmt.Sprint("client-", n))
	if err != nil {
		return nil, err
	}
	v, err := fs.Open(ctx, config)
	if err != nil {
		return nil, err
	}
	m := &mount{volume: v, dir: w.dirs[n]}
	return m, m.createAndSyncFile(ctx)
}

// volumeConfig is how a machine that has just been certified opens the volume.
func (w *world) volumeConfig(name string) (fs.Config, error) {
	identity, err := w.authority.NewIdentity(lcfs.RoleClient, name, time.Now())
	return fs.Config{Masters: w.masterAddrs(), Identity: identity, Keys: w.keys, Name: "/mnt", Host: name,
		Log: slog.New(slog.DiscardHandler)}, err
}

// formatVolume makes the volume that all mount, and a directory for each: if all did that
// themselves, each would have to wait for its turn to change the root directory.
func (w *world) formatVolume(ctx context.Context, mounts int) (err error) {
	if w.keys, err = keys.NewIdentity(); err != nil {
		return err
	}
	config, err := w.volumeConfig("first")
	if err != nil {
		return err
	}
	if err := fs.Format(ctx, config, func(*keys.Identity) error { return nil }); err != nil {
		return err
	}
	v, err := fs.Open(ctx, config)
	if err != nil {
		return err
	}
	for i := range mounts {
		a, err := v.Files().Create(ctx, lcfs.RootIno, fmt.Sprint(i), meta.TypeDir|0o755, 0, fs.Caller{})
		if err != nil {
			return err
		}
		w.dirs = append(w.dirs, a.Ino)
	}
	return v.Close(ctx)
}

// createAndSyncFile makes a file and returns once the masters have it.
func (m *mount) createAndSyncFile(ctx context.Context) error {
	m.files++
	name := fmt.Sprint("file", m.files)
	if _, err := m.volume.Files().Create(ctx, m.dir, name, meta.TypeFile|0o644, 0, fs.Caller{}); err != nil {
		return err
	}
	return m.volume.Sync(ctx)
}
