package filecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/daemon"
	"lcfs/cmd/lcfs/internal/treecopy"
	"lcfs/pkg/lcfs"
)

// restorePath is a PATH of 'lcfs restore-files'. Unless Now is the mount point, the snapshot lacks
// the path, and the files come from the place that Now had then.
type restorePath struct {
	treecopy.Target
	mount, snapshot string
}

func (p restorePath) path() string { return filepath.Join(p.Now, p.Below) }

func (p restorePath) wasDir() bool {
	st, err := p.Stat()
	return err == nil && st.Mode&unix.S_IFMT == unix.S_IFDIR
}

// locateInSnapshot finds a PATH in the snapshot of --from, or else in the last one that has it.
func (r *restoreFiles) locateInSnapshot(ctx context.Context, arg string) (p restorePath, err error) {
	path, links, err := resolveParents(arg)
	if err != nil {
		return p, err
	}
	mount, below, err := daemon.MountOf(path)
	if err != nil {
		return p, err
	}
	h, err := r.readHistory(mount)
	if err != nil {
		return p, err
	}
	name := h.chosen
	if r.from == "" {
		if name, err = h.findLastWith(ctx, below); err != nil {
			return p, err
		}
	}
	if err := refuseChangedLinks(links, mount, filepath.Join(mount, r.dir, name)); err != nil {
		return p, err
	}
	p, err = h.locate(name, below)
	if errors.As(err, new(absence)) {
		err = h.suggestPath(err, name, below)
	}
	return p, err
}

// absence is the error for a path that a snapshot lacks, or in which the user may not look.
type absence struct{ error }

func (a absence) Unwrap() error { return a.error }

// locate finds the file that had a path in a snapshot. If there is none, it follows the directories
// of the path to their old places, the outermost first.
func (h *history) locate(name, below string) (restorePath, error) {
	p := restorePath{treecopy.Target{Now: h.mount, Past: filepath.Join(h.dir, name), Below: cmp.Or(below, ".")},
		h.mount, name}
	none := fmt.Errorf("snapshot %s does not have it", name)
	for {
		switch _, err := p.Stat(); {
		case err == nil:
			return p, nil
		case errors.Is(err, os.ErrPermission):
			none = cli.WithoutPath(err)
		case !errors.Is(err, unix.ENOENT) && !errors.Is(err, unix.ENOTDIR):
			return p, cli.WithoutPath(err)
		}
		if p.Below == "." {
			return p, absence{none}
		}
		dir, rest, _ := strings.Cut(p.Below, "/")
		p.Now, p.Below = filepath.Join(p.Now, dir), cmp.Or(rest, ".")
	}
}

// suggestPath adds a similar path of a snapshot to an error, if there is one.
func (h *history) suggestPath(err error, snapshot, below string) error {
	past := filepath.Join(h.mount, h.dir, snapshot)
	meant, ok := strings.CutPrefix(cli.NearestPath(filepath.Join(past, below)), past)
	if ok && meant != "/"+below {
		return lcfs.WithRemedy(err, "did you mean %s?", cli.QuoteForShell(h.mount+meant))
	}
	return err
}

// resolveParents returns the absolute path, and the symbolic links that it has followed. Like the
// kernel, it follows the last name only before a slash. The files need not exist.
func resolveParents(arg string) (path string, links []string, err error) {
	const mostLinks = 40
	if path = "/"; !filepath.IsAbs(arg) {
		if path, err = unix.Getwd(); err != nil { // $PWD may name a link
			return "", nil, err
		}
	}
	for names := strings.Split(arg, "/"); len(names) > 0; {
		next := filepath.Join(path, names[0])
		leads, err := os.Readlink(next)
		if names = names[1:]; err != nil || len(names) == 0 {
			path = next
			continue
		}
		if links = append(links, next); len(links) > mostLinks {
			return "", nil, unix.ELOOP
		}
		if names = append(strings.Split(leads, "/"), names...); filepath.IsAbs(leads) {
			path = "/"
		}
	}
	return path, links, nil
}

// refuseChangedLinks fails if a path leads elsewhere than it did in the snapshot at past.
func refuseChangedLinks(links []string, mount, past string) error {
	for _, link := range links {
		below, inMount := daemon.Below(mount, link)
		if _, err := os.Lstat(filepath.Join(past, below)); !inMount || err != nil {
			continue
		}
		was, _ := os.Readlink(filepath.Join(past, below))
		if is, _ := os.Readlink(link); is != was {
			return lcfs.WithRemedy(fmt.Errorf("the path leads through the link %s, which has changed", link),
				"restore %s first, without a slash at its end; or give a path without that link", cli.QuoteForShell(link))
		}
	}
	return nil
}

// listTargets leaves out each path that another one includes.
func listTargets(paths []restorePath) (targets []treecopy.Target) {
	listed := map[treecopy.Target]bool{}
	for _, p := range paths {
		listed[p.Target] = false
	}
	for _, p := range paths {
		included := listed[p.Target]
		for above := p.Target; above.Below != "." && !included; {
			above.Below = filepath.Dir(above.Below)
			_, included = listed[above]
		}
		if listed[p.Target] = true; !included {
			targets = append(targets, p.Target)
		}
	}
	return targets
}

// findOldPath returns the path that the directory Now had in the snapshot, or "" if a short search
// does not find it. The search begins near the present path.
func (p restorePath) findOldPath(ctx context.Context) string {
	left := 100_000 // names
	want, err := os.Lstat(filepath.Join(p.Now, p.Past))
	if err != nil {
		return ""
	}
	below, _ := daemon.Below(p.mount, p.Now)
	past := filepath.Join(p.mount, p.Past)
	for searched := ""; below != "."; searched = below {
		below = filepath.Dir(below)
		for dirs := []string{below}; len(dirs) > 0 && left > 0 && ctx.Err() == nil; dirs = dirs[1:] {
			entries, _ := os.ReadDir(filepath.Join(past, dirs[0]))
			left -= len(entries) + 1
			for _, e := range entries {
				if !e.IsDir() {
					continue
				}
				path := filepath.Join(dirs[0], e.Name())
				if info, err := e.Info(); err == nil && os.SameFile(info, want) {
					return filepath.Join(p.mount, path)
				} else if path != searched {
					dirs = append(dirs, path)
				}
			}
		}
	}
	return ""
}
