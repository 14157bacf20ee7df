package transfer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
	"time"

	"lcfs/fs"
	"lcfs/pkg/wait"
)

// Get copies sources from a volume to dest, a local path with slashes; see findPlace. A source that
// is left out is no error. When ctx ends, Get gives up its drafts, so root should outlive ctx.
func Get(ctx context.Context, root *fs.Root, sources []string, dest string, o Options) error {
	from := volumeSource{root}
	dir, items, err := findPlace(from, localSource{}, sources, dest)
	if err != nil {
		return err
	}
	o.place = dir
	if o.Plan == nil {
		err = os.MkdirAll(filepath.FromSlash(dir), 0o777)
	} else {
		dir, err = planTop(localSource{}, dir, items[0].dir)
	}
	if err != nil {
		return err
	}
	local, err := os.OpenRoot(filepath.FromSlash(dir))
	if err != nil {
		return err
	}
	defer local.Close()
	c := newCopier(ctx, from, &localTarget{localRoot: local, system: o.System}, newDraftNames("get"), o)
	return c.copyAll(items[0].dir, items)
}

// GetStream writes a file of a volume to w. It fails at the end if the file has changed meanwhile.
func GetStream(root *fs.Root, path string, w io.Writer) error {
	h, err := root.Open(path)
	if err != nil {
		return err
	}
	defer h.Close()
	buffer := make([]byte, pieceSize)
	source, err := watchFile(h)
	if err == nil {
		_, err = io.CopyBuffer(struct{ io.Writer }{w}, source, buffer)
	}
	if err == nil {
		if err = source.checkUnchanged(context.Background(), buffer); err == errChanged { // root has a context
			err = &iofs.PathError{Op: "read", Path: path, Err: err}
		}
	}
	return err
}

// Put copies local sources, which have slashes, to dest in a volume; see findPlace. After a
// success, the copies are durable. A source that is left out is no error. When ctx ends, Put
// gives up its drafts. calls bounds all waits for the servers, and should outlive ctx.
func Put(ctx, calls context.Context, v *fs.Volume, sources []string, dest string, o Options) error {
	dir, items, err := findPlace(localSource{}, volumeSource{v.Root(calls)}, sources, dest)
	if err != nil {
		return err
	}
	o.place, o.Exclude = dir, addResolvedPatterns(o.Exclude)
	if o.Plan != nil {
		dir, err = planTop(volumeSource{v.Root(calls)}, dir, items[0].dir)
	}
	if err != nil {
		return err
	}
	c, err := beginPut(ctx, calls, v, dir, o)
	if err != nil {
		return err
	}
	c.fromSystem, c.written = o.System, make(chan draft, batchFiles)
	err = c.copyAll(items[0].dir, items)
	return cmp.Or(err, c.to.sync())
}

// PutStream is Put for the bytes of in, which become the file dest. A Read of in must end with ctx.
// A stream has no time and no dry run, so o.Plan must be nil.
func PutStream(ctx, calls context.Context, v *fs.Volume, in io.Reader, dest string, o Options) error {
	const forSignal = 100 * time.Millisecond
	old, err := findDest(volumeSource{v.Root(calls)}, dest)
	if err == nil && (meansDir(dest) || old != nil && !old.Mode().IsRegular()) {
		err = fmt.Errorf("%s is no file, and the input has no name of its own", dest)
	}
	if err != nil {
		return err
	}
	dir, name := path.Split(dest)
	c, err := beginPut(ctx, calls, v, cmp.Or(dir, "."), o)
	if err != nil {
		return err
	}
	defer c.stop(nil)
	it := item{from: "-", dir: &directory{path: "."}, name: name}
	c.sweepDrafts(it.dir, topSearch)
	d := c.newDraft(it, old)
	out, err := c.to.createDraft(d, 0o666)
	if err != nil {
		return withoutPath(err)
	}
	c.written = make(chan draft, 1)
	w := c.newWriter(d, out, nil)
	// Ctrl-C also ends the program that writes the input, and its end may arrive first.
	err = w.finish(cmp.Or(w.copyBytes(in, make([]byte, pieceSize)), wait.Sleep(ctx, forSignal)))
	close(c.written)
	c.publishBatches()
	return cmp.Or(withoutPath(err), context.Cause(c.ctx), c.to.sync())
}

func beginPut(ctx, calls context.Context, v *fs.Volume, dir string, o Options) (*copier, error) {
	drafts := newDraftNames("put")
	t := &volumeTarget{Root: v.Root(calls), ctx: calls, volume: v, run: drafts.run, dir: dir,
		hasLosses: o.HasLosses, system: o.System}
	err := v.Files().Lock(calls, t.lockOfRun(t.run), false)
	if err == nil {
		t.snapshots, err = v.SnapshotDir(calls)
	}
	if err == nil && o.Plan == nil {
		err = t.MkdirAll(dir, 0o777)
	}
	if err == nil {
		t.Root, err = t.OpenRoot(dir)
	}
	if err != nil {
		return nil, err
	}
	c := newCopier(ctx, localSource{}, t, drafts, o)
	c.Counts.target.Store(t)
	return c, nil
}

// findPlace returns the directory of the target that takes the copies, and an item for each source.
//
// dest is the name of the copy, so a repeated copy of a directory goes to the same place. But the
// copies go into dest if there are several, if dest ends in a slash or a dot, or if the source is a
// file and dest is a directory. A source that ends in a dot stands for its content.
func findPlace(from, to source, sources []string, dest string) (dir string, items []item, err error) {
	old, err := findDest(to, dest)
	if err != nil {
		return "", nil, err
	}
	first, err := from.stat(sources[0], true)
	for _, other := range sources[1:] { // the copy names the missing ones, unless all are missing
		if err != nil {
			_, err = from.stat(other, true)
		}
	}
	if err != nil {
		return "", nil, err
	}
	top, isDir := &directory{path: "."}, old != nil && old.IsDir()
	switch {
	case len(sources) > 1 || meansDir(dest) || isDir && !first.IsDir():
		for _, s := range sources {
			name := path.Base(s)
			if name == ".." || name == "/" {
				name = "."
			}
			items = append(items, item{from: s, typed: true, dir: top, name: name})
		}
		return dest, items, nil
	case isDir:
		return dest, []item{{from: sources[0], typed: true, dir: top, name: "."}}, nil
	}
	dir, name := path.Split(dest)
	return cmp.Or(dir, "."), []item{{from: sources[0], typed: true, dir: top, name: name}}, nil
}

func meansDir(dest string) bool {
	return strings.HasSuffix(dest, "/") || path.Base(dest) == "." || path.Base(dest) == ".."
}

// findDest describes the destination that the user has typed, or returns nil. It refuses a link to
// a file, such as /dev/stdout: the copy would replace the link.
func findDest(to source, dest string) (iofs.FileInfo, error) {
	info, err := to.stat(dest, false)
	switch {
	case errors.Is(err, iofs.ErrNotExist):
		return nil, nil
	case err != nil || !isLink(info):
		return info, err
	}
	if info, err = to.stat(dest, true); err != nil || !info.IsDir() {
		return nil, fmt.Errorf("%s is a symbolic link, and a copy would replace the link", dest)
	}
	return info, nil
}
