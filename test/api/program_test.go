package api

import (
	"context"
	"errors"
	iofs "io/fs"
	"os"

	"lcfs/fs"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
)

var _ = program // only compiled; the tests of package fs run these calls

func program(ctx context.Context, keyDir, keyFile, passphrase string) (err error) {
	file, err := keys.ReadFile(keyFile)
	if err != nil {
		return err
	}
	identity, err := file.Open(passphrase)
	if err != nil {
		return err
	}
	volume, err := fs.OpenKeyDir(ctx, keyDir, fs.Config{Keys: identity, NoSnapshots: true, OwnerOfDir: true})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, volume.Close(ctx)) }()

	var byPath root = volume.Root(ctx)
	info, err := iofs.Stat(byPath.FS(), "hello.txt")
	if failed, ok := errors.AsType[*os.PathError](err); ok {
		return failed.Err
	}
	var (
		byInode files    = volume.Files()
		top     lcfs.Ino = volume.RootIno()
	)
	owner := fs.AttrOf(info)
	_, err = byInode.Create(ctx, top, "new.txt", 0o644, 0, fs.Caller{UID: owner.UID, GID: owner.GID, Umask: 0o022})
	return errors.Join(err, volume.Sync(ctx))
}
