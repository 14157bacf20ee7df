package transfer

import (
	"context"
	"errors"
	iofs "io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"lcfs/fs"
	"lcfs/test/harness/memnet"
	"lcfs/test/harness/volume"
)

var bg = context.Background()

// A tree has the content of each file by path. "/" is a directory, and "->x" a link to x.
type tree map[string]string

type rig struct {
	*testing.T
	cfg     fs.Config
	v       *fs.Volume
	root    *fs.Root
	dir     string // local
	local   *os.Root
	system  string
	counts  *Counts
	leftOut []string
}

func run(t *testing.T, test func(*rig)) {
	memnet.Run(t, func(t *testing.T) {
		r := &rig{T: t, cfg: volume.Create(t), dir: t.TempDir(), system: "linux"}
		r.v = volume.Open(t, r.cfg)
		var err error
		r.root = r.v.Root(bg)
		r.local, err = os.OpenRoot(r.dir)
		r.must(err)
		defer r.local.Close()
		test(r)
	})
}

func (r *rig) must(errs ...error) {
	r.Helper()
	if err := errors.Join(errs...); err != nil {
		r.Fatal(err)
	}
}

// side is an os.Root or an fs.Root.
type side interface {
	MkdirAll(string, iofs.FileMode) error
	WriteFile(string, []byte, iofs.FileMode) error
	RemoveAll(string) error
	Symlink(string, string) error
	Chtimes(string, time.Time, time.Time) error
	Chmod(string, iofs.FileMode) error
	Rename(string, string) error
	FS() iofs.FS
}

func (r *rig) write(to side, files tree) {
	r.Helper()
	for path, content := range files {
		r.must(to.MkdirAll(filepath.Dir(path), 0o755))
		if link, isLink := strings.CutPrefix(content, "->"); isLink {
			r.must(to.Symlink(link, path))
		} else if content == "/" {
			r.must(to.MkdirAll(path, 0o755))
		} else {
			r.must(to.WriteFile(path, []byte(content), 0o644))
		}
	}
}

// read lists the files and links below dir, and the empty directories.
func (r *rig) read(from side, dir string) tree {
	r.Helper()
	all, files := tree{}, from.FS()
	r.must(iofs.WalkDir(files, dir, func(path string, e iofs.DirEntry, err error) error {
		if err != nil || path == dir && e.IsDir() {
			return err
		}
		name := strings.TrimPrefix(path, dir+"/")
		delete(all, filepath.Dir(name))
		switch {
		case e.IsDir():
			all[name] = "/"
		case e.Type() == iofs.ModeSymlink:
			all[name], err = iofs.ReadLink(files, path)
			all[name] = "->" + all[name]
		default:
			var content []byte
			content, err = iofs.ReadFile(files, path)
			all[name] = string(content)
		}
		return err
	}))
	return all
}

func (r *rig) want(from side, dir string, want tree) {
	r.Helper()
	if got := r.read(from, dir); !maps.Equal(got, want) {
		r.Errorf("%s has %.30q, want %.30q", dir, got, want)
	}
}

func (r *rig) options() Options {
	r.counts, r.leftOut = &Counts{}, nil
	return Options{System: r.system, Counts: r.counts,
		LeaveOut: func(path string, _ error) { r.leftOut = append(r.leftOut, filepath.Base(path)) }}
}

// put takes the local sources, and then the destination.
func (r *rig) put(args ...string) error {
	var sources []string
	for _, arg := range args[:len(args)-1] {
		sources = append(sources, r.dir+"/"+arg)
	}
	return Put(bg, bg, r.v, sources, args[len(args)-1], r.options())
}

func (r *rig) get(args ...string) error {
	return Get(bg, r.root, args[:len(args)-1], r.dir+"/"+args[len(args)-1], r.options())
}

func (r *rig) wantCounts(copied, unchanged int64, leftOut ...string) {
	r.Helper()
	slices.Sort(r.leftOut)
	if c, u := r.counts.Copied.Load(), r.counts.Unchanged.Load(); c != copied || u != unchanged ||
		!slices.Equal(r.leftOut, leftOut) {
		r.Errorf("copied %d, unchanged %d, left out %q; want %d, %d, %q", c, u, r.leftOut, copied, unchanged, leftOut)
	}
}
