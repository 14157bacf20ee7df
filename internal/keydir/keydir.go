package keydir

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"lcfs/pkg/disk"
	"lcfs/pkg/wait"
)

// The files beside pki.IdentityFile.
const (
	KeyFile     = "volume.key" // this machine's keys for the volume
	KeyringFile = "keyring"    // the last keyring that this machine saw
	UnsentDir   = "unsent"     // changes that mounts have not sent before their end
	OwnersFile  = "owners"     // how this machine treats the owners of files; see fs.Owners
	mastersFile = "masters"
)

const mastersEvery = 5 * time.Second

// ReadMasters returns the masters' addresses, or none if dir has no record of them.
func ReadMasters(dir string) ([]string, error) {
	b, err := disk.ReadSmall(filepath.Join(dir, mastersFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return strings.Fields(string(b)), err
}

// KeepMasters saves the masters' addresses whenever they change, and once more when ctx ends: a
// process may outlive all masters that it has started with.
func KeepMasters(ctx context.Context, dir string, masters func() []string, log *slog.Logger) {
	tick := wait.LoopsOf(ctx).NewTicker(mastersEvery)
	defer tick.Stop()
	var kept []string
	hasWarned := false
	for isLast := false; ; {
		if now := masters(); len(now) > 0 && !slices.Equal(now, kept) {
			switch err := SaveMasters(dir, now); {
			case err == nil:
				kept, hasWarned = now, false
			case !hasWarned:
				hasWarned = true
				log.Warn("the masters' addresses are not saved", "err", err)
			}
		}
		if isLast {
			return
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			isLast = true
		}
	}
}

// SaveMasters records the masters' addresses, if they have changed.
func SaveMasters(dir string, masters []string) error {
	old, _ := ReadMasters(dir) // an unreadable file is replaced
	if slices.Sort(old); slices.Equal(slices.Sorted(slices.Values(masters)), old) {
		return nil
	}
	return disk.Replace(filepath.Join(dir, mastersFile), []byte(strings.Join(masters, "\n")+"\n"))
}
