package offsite

import (
	"context"
	"io"
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/units"
	"lcfs/pkg/wait"
)

const (
	readSilence  = 5 * time.Minute
	writeSilence = 30 * time.Minute // a sync shows no progress, and may send 256 MiB over a slow line
	cleanUpTime  = 2 * time.Second  // for a call whose context has ended
	maxRead      = 256 << 10        // bytes
)

// watched is a directory that gives up on silence. Nothing interrupts a system call on a network
// mount that hangs, so each call has a goroutine that may stay behind. The context of that
// goroutine has ended then, and it no longer reaches the caller's memory.
type watched struct {
	Destination
	path string
}

// relay runs a function in the caller's goroutine, unless the caller has given up. Each use counts
// as a sign of life.
type relay func(func() error) error

// WatchDirectory calls f, which uses the directory at path. If f hangs, it stays behind, and the
// error has Kind Unavailable.
func WatchDirectory(ctx context.Context, path string, f func(context.Context) error) error {
	return watchCall(ctx, path, readSilence, func(ctx context.Context, _ relay) error { return f(ctx) })
}

func watchCall(ctx context.Context, path string, silence time.Duration, call func(context.Context, relay) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	asks, answers, ended := make(chan func() error), make(chan error), make(chan error, 1)
	go func() {
		ended <- call(ctx, func(f func() error) error {
			select {
			case asks <- f:
				return <-answers
			case <-ctx.Done():
				return ctx.Err()
			}
		})
	}()
	late, watch := wait.After(silence)
	defer func() { watch.Stop() }()
	for {
		select {
		case f := <-asks:
			watch.Stop()
			answers <- f()
			late, watch = wait.After(silence)
		case err := <-ended:
			return err
		case <-late:
			return lcfs.Errorf(opDirectory, lcfs.Unavailable, "%s has not answered for %s", path,
				units.RoughDuration(silence)).WithRemedy("check its disk or its file server, and run this again")
		case <-ctx.Done():
			select {
			case err := <-ended:
				return err
			case <-time.After(cleanUpTime):
				return ctx.Err()
			}
		}
	}
}

func (w watched) Put(ctx context.Context, name string, body *io.SectionReader, lockUntil time.Time) error {
	return watchCall(ctx, w.path, writeSilence, func(ctx context.Context, inCaller relay) error {
		return w.Destination.Put(ctx, name, io.NewSectionReader(relayedBody{body, inCaller}, 0, body.Size()), lockUntil)
	})
}

type relayedBody struct {
	body     io.ReaderAt
	inCaller relay
}

func (b relayedBody) ReadAt(p []byte, off int64) (n int, err error) {
	err = b.inCaller(func() (err error) {
		n, err = b.body.ReadAt(p, off)
		return err
	})
	return n, err
}

func (w watched) List(ctx context.Context, folder string, f func(File) error) error {
	return watchCall(ctx, w.path, readSilence, func(ctx context.Context, inCaller relay) error {
		return w.Destination.List(ctx, folder, func(file File) error {
			return inCaller(func() error { return f(file) })
		})
	})
}

func (w watched) Delete(ctx context.Context, name string) error {
	return WatchDirectory(ctx, w.path, func(ctx context.Context) error { return w.Destination.Delete(ctx, name) })
}

func (w watched) Sync(ctx context.Context) error {
	return watchCall(ctx, w.path, writeSilence, func(ctx context.Context, _ relay) error {
		return w.Destination.Sync(ctx)
	})
}

func (w watched) Get(ctx context.Context, name, version string, off, length int64) (io.ReadCloser, error) {
	f := &watchedFile{ctx: ctx, path: w.path, buffer: make([]byte, min(length, maxRead))}
	err := WatchDirectory(ctx, w.path, func(context.Context) (err error) {
		f.file, err = w.Destination.Get(ctx, name, version, off, length)
		return err
	})
	if err != nil {
		return nil, err // the garbage collector closes a file that opens too late
	}
	return f, nil
}

type watchedFile struct {
	ctx    context.Context
	path   string
	file   io.ReadCloser
	buffer []byte
	hung   error // of a read that still has the buffer
}

func (f *watchedFile) Read(p []byte) (int, error) {
	var n int
	var err error
	if f.hung == nil {
		f.hung = WatchDirectory(f.ctx, f.path, func(context.Context) error {
			n, err = f.file.Read(f.buffer[:min(len(p), len(f.buffer))])
			return nil
		})
	}
	if f.hung != nil {
		return 0, f.hung
	}
	return copy(p, f.buffer[:n]), err
}

func (f *watchedFile) Close() error {
	return WatchDirectory(f.ctx, f.path, func(context.Context) error { return f.file.Close() })
}
