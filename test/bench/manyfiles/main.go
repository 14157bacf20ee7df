package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"lcfs/fs"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/pki"
)

const writers = 4

func main() {
	state := flag.String("state", "", "directory with the identity and keys of a client")
	files := flag.Int64("files", 1_000_000, "how many")
	each := flag.Int64("each", 1000, "files in a directory")
	flag.Parse()
	if flag.NArg() != 1 || *state == "" || *each < 1 {
		fmt.Fprintln(os.Stderr, "usage: manyfiles -state DIR -files N [-each N] HOST:PORT")
		os.Exit(2)
	}
	began := time.Now()
	if err := createFiles(*state, flag.Arg(0), *files, *each); err != nil {
		fmt.Fprintln(os.Stderr, "manyfiles:", err)
		os.Exit(1)
	}
	fmt.Printf("%d files in %.0f s\n", *files, time.Since(began).Seconds())
}

func createFiles(state, master string, files, each int64) error {
	identity, err := pki.Load(state)
	if err != nil {
		return err
	}
	ring, err := keys.LoadIdentity(filepath.Join(state, "volume.key"))
	if err != nil {
		return err
	}
	ctx := context.Background()
	v, err := fs.Open(ctx, fs.Config{Masters: []string{master}, Identity: identity, Keys: ring, Name: "many",
		Log: slog.New(slog.NewTextHandler(os.Stderr, nil))})
	if err != nil {
		return err
	}
	var next atomic.Int64
	var running sync.WaitGroup
	errs := make(chan error, writers)
	for range writers {
		running.Go(func() {
			for {
				first := next.Add(each) - each
				if first >= files {
					return
				}
				if err := createDirWithFiles(ctx, v.Files(), first/each, first, min(each, files-first)); err != nil {
					errs <- err
					return
				}
			}
		})
	}
	running.Wait()
	close(errs)
	return errors.Join(<-errs, v.Close(ctx))
}

// createDirWithFiles makes one and files in it.
func createDirWithFiles(ctx context.Context, files *fs.Files, number, first, count int64) error {
	dir, err := files.Create(ctx, lcfs.RootIno, fmt.Sprint("dir", number), meta.TypeDir|0o755, 0, fs.Caller{})
	for i := first; err == nil && i < first+count; i++ {
		_, err = files.Create(ctx, dir.Ino, fmt.Sprint("file", i), meta.TypeFile|0o644, 0, fs.Caller{})
	}
	return err
}
