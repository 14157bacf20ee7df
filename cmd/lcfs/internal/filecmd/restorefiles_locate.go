package filecmd

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/daemon"
	"lcfs/cmd/lcfs/internal/target"
	"lcfs/cmd/lcfs/internal/treecopy"
	"lcfs/fs"
	"lcfs/internal/when"
	"lcfs/pkg/lcfs"
)

// restorePath is a PATH of 'lcfs restore-files'. Unless Now is the mount point, the snapshot lacks
// the path, and the files come from the place that Now had then.
type restorePath struct {
	treecopy.Target
	mount, snapshot string
}

func (p restorePath) path() string { return filepath.Join(p.Now, p.Below) }

// locateInSnapshot finds the file that had this path in the chosen snapshot. If there is none, it
// follows the directories of the path to their old places, the outermost first.
func (r *restoreFiles) locateInSnapshot(arg string) (p restorePath, err error) {
	path, links, err := resolveParents(arg)
	if err != nil {
		return p, err
	}
	mount, below, err := daemon.MountOf(path)
	if err != nil {
		return p, err
	}
	name, err := r.chooseSnapshot(mount)
	if err != nil {
		return p, err
	}
	p = restorePath{treecopy.Target{Now: mount, Past: filepath.Join(r.dir, name), Below: cmp.Or(below, ".")}, mount, name}
	past := filepath.Join(mount, p.Past)
	if err := refuseChangedLinks(links, mount, past); err != nil {
		return p, err
	}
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
			break
		}
		dir, rest, _ := strings.Cut(p.Below, "/")
		p.Now, p.Below = filepath.Join(p.Now, dir), cmp.Or(rest, ".")
	}
	if meant, ok := strings.CutPrefix(cli.NearestPath(filepath.Join(past, below)), past); ok && meant != "/"+below {
		none = lcfs.WithRemedy(none, "did you mean %s?", cli.QuoteForShell(mount+meant))
	}
	return p, none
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

// chooseSnapshot returns the name of the snapshot that --from selects in a mount.
func (r *restoreFiles) chooseSnapshot(mount string) (string, error) {
	if name, known := r.chosen[mount]; known {
		return name, nil
	}
	dir, taken := filepath.Join(mount, r.dir), map[string]time.Time{}
	list, err := treecopy.Xattr(dir, fs.SnapshotTimes)
	if err == nil {
		err = json.Unmarshal(list, &taken)
	}
	if err != nil {
		return "", &cli.Failure{What: "find " + r.dir + " in " + mount, Why: cli.WithoutPath(err).Error(), Status: cli.ExitFailure,
			Remedy: "use a mount without --snapshots=off; if 'lcfs snapshot schedule' shows another name, give that with --snapshots"}
	}
	latest, _ := os.Readlink(filepath.Join(dir, "latest")) // after a wrong clock, its date is not the newest
	var all []when.Snapshot
	for name, at := range taken {
		if name != latest {
			all = append(all, when.Snapshot{Name: name, Taken: at})
		}
	}
	slices.SortFunc(all, func(a, b when.Snapshot) int { return a.Taken.Compare(b.Taken) })
	if latest != "" {
		all = append(all, when.Snapshot{Name: latest, Taken: cmp.Or(taken[latest], time.Now())})
	}
	from := when.UpTo(r.from, r.now)
	target.WarnOfName(r.cmd, from, all)
	i, err := from.Choose(all)
	if err != nil {
		return "", cli.Fail("find a snapshot", err, "")
	}
	r.chosen[mount] = all[i].Name
	return all[i].Name, nil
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
