package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"golang.org/x/term"

	"lcfs/cmd/lcfs/internal/daemon"
	"lcfs/fs"
	"lcfs/pkg/lcfs"
)

// verifyPath checks all replicas below path, with the parallelism that the mount suggests, and
// shows the progress on a terminal. unread counts the names whose inode record cannot be read.
func verifyPath(ctx context.Context, path string) (v fs.Verification, unread int, err error) {
	p, q, err := serving(ctx, path)
	if err != nil {
		return v, 0, err
	}
	var all fs.Contents
	if err := post(ctx, p, "contents", q, &all); err != nil {
		return v, 0, err
	}
	v.Files, v.Faults = all.Files, append([]string{}, all.Faults...)
	err = verifyChunks(ctx, p, q, &all, &v)
	if err == nil {
		err = addFilesInChunks(ctx, p, q, &v, "damaged", v.Lost, "has bytes that no copy has right")
	}
	if err == nil {
		err = addFilesInChunks(ctx, p, q, &v, "files-in", v.Away, "has bytes that cannot be checked now")
	}
	return v, len(all.Faults), err
}

// addFilesInChunks asks the mount which files have bytes in the chunks, and adds a line to v for
// each file.
func addFilesInChunks(ctx context.Context, p *daemon.Client, q daemon.Request, v *fs.Verification, ask string,
	chunks []lcfs.ChunkID, what string) error {
	const atOnce = 1 << 15 // chunks in one request, whose size is limited
	named := map[string]bool{}
	for q.Chunks = range slices.Chunk(chunks, atOnce) {
		var files []string
		if err := post(ctx, p, ask, q, &files); err != nil {
			return err
		}
		for _, name := range files {
			if !named[name] {
				named[name] = true
				v.Faults = append(v.Faults, filepath.Join(q.Mount, name)+": "+what)
			}
		}
	}
	return nil
}

// verifyChunks has the mount verify all chunks, and adds the results to v.
func verifyChunks(ctx context.Context, p *daemon.Client, q daemon.Request, all *fs.Contents, v *fs.Verification) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var mu sync.Mutex // guards v
	next := 0         // guarded by mu
	began, shown := time.Now(), term.IsTerminal(int(os.Stderr.Fd()))
	var workers sync.WaitGroup
	for range max(all.AtOnce, 1) {
		workers.Go(func() {
			mu.Lock()
			defer mu.Unlock()
			for next < len(all.Chunks) && ctx.Err() == nil {
				mine := q
				mine.Chunks = all.Chunks[next : next+1]
				next++
				mu.Unlock()
				var found fs.Verification
				err := post(ctx, p, "verify", mine, &found)
				mu.Lock()
				if err != nil {
					cancel(err) // the first error counts
					return
				}
				v.Add(found)
				if shown {
					n := len(all.Chunks)
					fmt.Fprintf(os.Stderr, "\r%3d%%  %d of %d chunks, %d damaged%s\x1b[K", 100*v.Chunks/n, v.Chunks, n,
						v.Damaged, remaining(time.Since(began), uint64(v.Chunks), uint64(n)))
				}
			}
		})
	}
	workers.Wait()
	if shown {
		fmt.Fprint(os.Stderr, "\r\x1b[K")
	}
	return context.Cause(ctx)
}
