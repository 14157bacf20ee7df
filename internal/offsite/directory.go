package offsite

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"lcfs/pkg/lcfs"
)

const (
	opDirectory    = "use the directory"
	maxFolderDepth = 8 // a listing ignores deeper folders; lcfs makes two levels
)

// lossErrors are the ways in which disks and filesystems report lost bytes.
var lossErrors = []syscall.Errno{unix.EIO, unix.EBADMSG, unix.EUCLEAN, unix.ENODATA, unix.EILSEQ}

// directory is a Destination on any filesystem that can rename: it needs no links, locks, owners or
// modes. Only regular files in real folders count, so a FIFO blocks nothing, and a symbolic link
// leads nowhere.
type directory struct {
	path   string
	limit  *Limiter
	device atomic.Uint64 // of the first Put
}

// NewDirectory returns the Destination in a directory, which it never creates. limit may be nil.
func NewDirectory(path string, limit *Limiter) Destination {
	return lined{watched{&directory{path: path, limit: limit}, path}, NewLine(limit)}
}

// lined sends files in the order of a Line. It lies above watched, as a wait is no silence.
type lined struct {
	Destination
	line *Line
}

func (d lined) Put(ctx context.Context, name string, body *io.SectionReader, lockUntil time.Time) error {
	turn := d.line.Begin()
	defer turn.End()
	return turn.Send(ctx, func(int64) int64 { return body.Size() },
		func() error { return d.Destination.Put(ctx, name, body, lockUntil) })
}

type cacheKey struct{}

// AllowCache lets a directory answer Get from the page cache. It is for a reader that verifies its
// bytes, but not the disk.
func AllowCache(ctx context.Context) context.Context { return context.WithValue(ctx, cacheKey{}, true) }

// openRoot opens the directory for one call, so that the next call notices its absence.
func (d *directory) openRoot(ctx context.Context) (*os.Root, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	root, err := os.OpenRoot(d.path + "/") // the slash refuses a FIFO
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) {
		return nil, lcfs.Errorf(opDirectory, lcfs.Unavailable, "there is no directory %s", d.path).
			WithRemedy("mount its disk, or correct the path")
	}
	return root, d.explainError(err)
}

// explainError gives an error of the system its Kind and its remedy.
func (d *directory) explainError(err error) error {
	errno, ok := errors.AsType[syscall.Errno](err)
	if !ok {
		return err
	}
	kind, remedy := lcfs.Unavailable, "check its disk or its file server: see 'dmesg'"
	switch {
	case slices.Contains(lossErrors, errno):
		kind, remedy = lcfs.IO, "check its disk: see 'dmesg'"
	case lcfs.KindOf(err) == lcfs.NoSpace:
		kind, remedy = lcfs.NoSpace, "make room on its disk, or choose a larger one"
	case errors.Is(err, fs.ErrPermission):
		kind, remedy = lcfs.AccessDenied, "run this as the owner of the directory, or change its permissions"
	case errors.Is(err, syscall.EROFS):
		kind, remedy = lcfs.AccessDenied, "mount its disk for writing"
	case errors.Is(err, syscall.ENOTDIR), errors.Is(err, syscall.EISDIR), errors.Is(err, fs.ErrExist):
		kind, remedy = lcfs.Unsupported, "move that entry away, as lcfs has not made it"
	}
	// Only the text stays: a vanished folder must not look like a missing file
	return lcfs.E(opDirectory, kind, errors.New(strings.ReplaceAll(err.Error(), " "+d.path+"/", " ./"))).
		WithRemedy("%s", remedy)
}

// checkFolder refuses a folder that is missing, or has anything but directories in its path.
func checkFolder(root *os.Root, folder string) error {
	if folder == "." || folder == "/" {
		return nil
	}
	if err := checkFolder(root, path.Dir(folder)); err != nil {
		return err
	}
	info, err := root.Lstat(folder)
	if err == nil && !info.IsDir() {
		return &fs.PathError{Op: "open", Path: folder, Err: syscall.ENOTDIR}
	}
	return err
}

func makeFolder(root *os.Root, folder string) error {
	if err := checkFolder(root, folder); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return root.MkdirAll(folder, 0o755)
}

func (d *directory) Put(ctx context.Context, name string, body *io.SectionReader, lockUntil time.Time) error {
	if !lockUntil.IsZero() {
		return d.Lock(ctx, name, lockUntil)
	}
	root, err := d.openRoot(ctx)
	if err != nil {
		return err
	}
	defer root.Close()
	if err := d.checkDevice(root); err != nil {
		return err
	}
	partial := PartialFolder + rand.Text()
	if err := cmp.Or(makeFolder(root, path.Dir(partial)), makeFolder(root, path.Dir(name))); err != nil {
		return d.explainError(err)
	}
	f, err := root.OpenFile(partial, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
	if err != nil {
		return d.explainError(err)
	}
	from := d.limit.Pace(ctx, io.NewSectionReader(body, 0, body.Size()))
	// The wrapper hides File.ReadFrom, which would write in pieces of 32 KiB.
	if _, err = io.CopyBuffer(struct{ io.Writer }{f}, from, make([]byte, min(body.Size()+1, 512<<10))); err == nil {
		err = f.Sync()
	}
	if err = cmp.Or(err, f.Close(), ctx.Err()); err == nil {
		err = root.Rename(partial, name)
	}
	if err != nil {
		_ = root.Remove(partial) // or else the next run does
	}
	return d.explainError(err)
}

// checkDevice keeps a run from filling the disk below a mount point whose own disk has gone.
func (d *directory) checkDevice(root *os.Root) error {
	info, err := root.Stat(".")
	if err != nil {
		return d.explainError(err)
	}
	device := uint64(info.Sys().(*syscall.Stat_t).Dev)
	if !d.device.CompareAndSwap(0, device) && d.device.Load() != device {
		return lcfs.Errorf(opDirectory, lcfs.Unavailable, "the disk of %s was unmounted", d.path).
			WithRemedy("mount it, and run this again")
	}
	return nil
}

func (d *directory) Get(ctx context.Context, name, version string, off, length int64) (io.ReadCloser, error) {
	root, err := d.openRoot(ctx)
	if err != nil {
		return nil, err
	}
	defer root.Close()
	info, err := root.Lstat(name)
	err = cmp.Or(checkFolder(root, path.Dir(name)), err)
	var f *os.File
	if err == nil && info.Mode().IsRegular() && version == "" {
		f, err = root.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	}
	switch {
	case f != nil:
		if ctx.Value(cacheKey{}) == nil {
			// The whole file, as the kernel keeps a large page that a range covers only in part.
			_ = unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED) // a filesystem without it has no cache
		}
		return &fileRange{d, f, io.NewSectionReader(f, off, length)}, nil
	case err == nil, errors.Is(err, fs.ErrNotExist), errors.Is(err, syscall.ENOTDIR):
		return nil, lcfs.Errorf(opDirectory, lcfs.NotFound, "%s has no file %s", d.path, name).
			WithRemedy("'lcfs offsite check' shows which copies are whole")
	}
	return nil, d.explainError(err)
}

type fileRange struct {
	dir *directory
	io.Closer
	section *io.SectionReader
}

func (r *fileRange) Read(p []byte) (int, error) {
	n, err := r.section.Read(p)
	return n, r.dir.explainError(err)
}

func (d *directory) List(ctx context.Context, folder string, f func(File) error) error {
	return d.readFolder(ctx, path.Clean(folder), func(name string, info *unix.Stat_t) error {
		switch {
		case info.Mode&unix.S_IFMT == unix.S_IFREG:
			return f(File{Name: name, Size: info.Size, Modified: time.Unix(info.Mtim.Unix())})
		case info.Mode&unix.S_IFMT == unix.S_IFDIR && strings.Count(name, "/") < maxFolderDepth:
			return d.List(ctx, name, f)
		}
		return nil
	})
}

// openFolder returns nil for a missing folder.
func (d *directory) openFolder(ctx context.Context, folder string) (dir *os.File, err error) {
	root, err := d.openRoot(ctx)
	if err != nil {
		return nil, err
	}
	defer root.Close()
	if err = checkFolder(root, folder); err == nil {
		dir, err = root.OpenFile(folder, os.O_RDONLY|syscall.O_DIRECTORY, 0)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return dir, d.explainError(err)
}

// readFolder calls f for each entry of a folder. An entry whose inode is damaged counts as an empty
// file, so that it hides no other.
func (d *directory) readFolder(ctx context.Context, folder string, f func(string, *unix.Stat_t) error) error {
	dir, err := d.openFolder(ctx, folder)
	if dir == nil {
		return err
	}
	defer dir.Close()
	for ctx.Err() == nil {
		names, err := dir.Readdirnames(256)
		if err == io.EOF {
			return nil
		} else if err != nil {
			return d.explainError(err)
		}
		for _, name := range names {
			var info unix.Stat_t
			err := error(unix.EINTR)
			for errors.Is(err, unix.EINTR) {
				err = unix.Fstatat(int(dir.Fd()), name, &info, unix.AT_SYMLINK_NOFOLLOW)
			}
			if errors.Is(err, fs.ErrNotExist) {
				continue
			}
			if err = d.explainError(err); isDamage(err) {
				info, err = unix.Stat_t{Mode: unix.S_IFREG}, nil
			}
			if err == nil {
				err = f(path.Join(folder, name), &info)
			}
			if err != nil {
				return err
			}
		}
	}
	return ctx.Err()
}

func (d *directory) ListVersions(context.Context, string, func(File) error) error { return nil }

func (d *directory) Delete(ctx context.Context, name string) error {
	root, err := d.openRoot(ctx)
	if err != nil {
		return err
	}
	defer root.Close()
	if err = cmp.Or(checkFolder(root, path.Dir(name)), ctx.Err()); err == nil {
		err = root.Remove(name)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return d.explainError(err)
}

func (d *directory) Lock(context.Context, string, time.Time) error {
	return lcfs.Errorf(opDirectory, lcfs.Unsupported, "a directory has no object lock").
		WithRemedy("leave out --lock, or choose a bucket")
}

// Sync syncs all folders of lcfs, because a process that has died may have changed any of them.
func (d *directory) Sync(ctx context.Context) (err error) {
	for _, top := range []string{spareFolder, ""} {
		err = cmp.Or(err, d.readFolder(ctx, top+"objects", func(name string, info *unix.Stat_t) error {
			if info.Mode&unix.S_IFMT != unix.S_IFDIR {
				return nil
			}
			return d.syncFolder(ctx, name)
		}), d.syncFolder(ctx, top+"objects"), d.syncFolder(ctx, top+"copies"), d.syncFolder(ctx, path.Clean(top)))
	}
	return err
}

func (d *directory) syncFolder(ctx context.Context, folder string) error {
	dir, err := d.openFolder(ctx, folder)
	if dir == nil {
		return err
	}
	defer dir.Close()
	if err = dir.Sync(); errors.Is(err, syscall.EINVAL) || errors.Is(err, errors.ErrUnsupported) {
		return nil // some network filesystems cannot sync a directory
	}
	return d.explainError(err)
}
