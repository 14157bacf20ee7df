package membership

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/pkg/disk"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
)

const remedyGiveKey = "give --key with the recovery copy, or the volume.key of the machine that made the volume"

// loadOwnerKey reads a volume.key, or opens a recovery copy.
func (p *Passphrase) loadOwnerKey(ctx context.Context, path string) (*keys.Identity, error) {
	if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() {
		if text, _ := disk.ReadSmall(path); IsRecoveryCopy(text) { // LoadIdentity reports a failed read
			return p.openOwnerKey(ctx, path, text)
		}
	}
	id, err := keys.LoadIdentity(path)
	switch kind := lcfs.KindOf(err); {
	case errors.Is(err, syscall.EISDIR):
		err = lcfs.WithRemedy(fmt.Errorf("%s is a directory", path), remedyGiveKey)
	case kind == lcfs.NotFound:
		err = lcfs.WithRemedy(fmt.Errorf("there is no file %s", path), remedyGiveKey)
	case kind == lcfs.Invalid:
		err = lcfs.WithRemedy(fmt.Errorf("%s is no key: %s", path, cli.Reason(err)), remedyGiveKey)
	}
	return id, err
}

// openOwnerKey opens the protected key or the recovery copy at path, which has this text.
func (p *Passphrase) openOwnerKey(ctx context.Context, path string, text []byte) (id *keys.Identity, err error) {
	remedy, sharesFile := "", p.File != "" && p.last != ""
	if isProtected(path) {
		id, err = p.OpenKey(ctx, path)
		remedy = "try again; if it is lost, give --key with the recovery copy"
	} else {
		id, err = p.OpenRecovery(ctx, text)
	}
	if sharesFile {
		remedy = "--passphrase-file serves all keys: if their passphrases differ, leave it out and type them"
	}
	if f, is := errors.AsType[*cli.Failure](err); is && errors.Is(f.Cause, errWrongPassphrase) {
		f.Remedy = cmp.Or(remedy, f.Remedy)
	}
	return id, err
}

func isProtected(path string) bool {
	f, err := keys.ReadFile(path)
	return err == nil && f.IsProtected()
}

// LoadOwnerKeys reads the keys that may open a backup. For each key it also returns the last
// keyring that this machine saw, or nil.
func (p *Passphrase) LoadOwnerKeys(ctx context.Context,
	stateDir, key string) (all []*keys.Identity, seen []*keys.Keyring, err error) {
	paths := []string{key}
	if key == "" {
		// the pattern is well-formed
		paths, _ = filepath.Glob(filepath.Join(stateDir, "*", KeyFile))
	}
	for _, path := range paths {
		id, err := p.loadOwnerKey(ctx, path)
		if err != nil && len(paths) > 1 && ctx.Err() == nil && isProtected(path) {
			// the passphrase is missing, but the key may be that of another volume
			fmt.Fprintln(os.Stderr, "lcfs: warning: "+cli.OneLine(err))
			continue
		}
		if err != nil {
			return nil, nil, cli.Fail("read the volume's key", err, "")
		}
		last, err := keys.LastSeen(filepath.Join(filepath.Dir(path), KeyringFile), id.Volume)
		if err != nil {
			return nil, nil, cli.Fail("read this machine's copy of the volume's keyring", err,
				"remove the file if it is damaged: then check who can open the volume")
		}
		all, seen = append(all, id), append(seen, last)
	}
	if len(all) == 0 && len(paths) > 0 {
		return nil, nil, cli.Fail("read the volume's key", keys.ErrProtected, "give the right one")
	}
	if len(all) == 0 {
		return nil, nil, &cli.Failure{What: "find the volume's key", Why: "there is no key in " + stateDir,
			Status: cli.ExitFailure, Cause: lcfs.NotFound,
			Remedy: remedyGiveKey}
	}
	return all, seen, nil
}
