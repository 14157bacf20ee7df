package salvage

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"lcfs/fs/internal/metadata"
	"lcfs/fs/internal/ops"
	"lcfs/pkg/lcfs"
)

// dirPath is the current path of a directory.
type dirPath struct {
	path  string
	known bool // false: the directory is gone
}

// pathsOfInode returns the paths of an inode. If none of its names was cached, it searches the
// directory in which the inode was created.
func (k *Salvager) pathsOfInode(ctx context.Context, p *plan, s metadata.Seen) ([]string, error) {
	if len(s.Names) == 0 && s.Rec.Parent != 0 {
		name, err := k.findName(ctx, s.Rec.Parent, s.Rec.Ino)
		if err != nil || name == "" {
			return nil, err
		}
		s.Names = []metadata.Place{{Dir: s.Rec.Parent, Name: name}}
	}
	return k.pathsOfPlaces(ctx, p, s.Names)
}

// pathsOfPlaces returns the paths of places. A place without a cached path gets the current path of
// its directory.
func (k *Salvager) pathsOfPlaces(ctx context.Context, p *plan, places []metadata.Place) (list []string, err error) {
	for _, at := range places {
		if at.Path == "" {
			above, err := k.pathOfDir(ctx, p, at.Dir)
			if err != nil {
				return nil, err
			}
			if at.Path = at.Name; above.path != "" {
				at.Path = above.path + "/" + at.Name
			}
		}
		list = append(list, at.Path)
	}
	return list, nil
}

// pathOfDir returns the path of a directory: the current one, except for names that were lost.
func (k *Salvager) pathOfDir(ctx context.Context, p *plan, dir lcfs.Ino) (dirPath, error) {
	if at, ok := p.dirs[dir]; ok {
		return at, nil
	}
	p.dirs[dir] = dirPath{} // also ends the recursion if the parents form a cycle
	if seen, ok := p.seenDirs[dir]; ok {
		paths, err := k.pathsOfPlaces(ctx, p, []metadata.Place{seen})
		if err == nil {
			p.dirs[dir] = dirPath{path: paths[0], known: true}
		}
		return p.dirs[dir], err
	}
	rec, err := ops.ReadRecord(ctx, k.db.View, dir)
	if err != nil || !rec.IsDir() {
		return dirPath{}, ignoreGone(err)
	}
	above, err := k.pathOfDir(ctx, p, rec.Parent)
	if err != nil || !above.known {
		return dirPath{}, err
	}
	name, err := k.findName(ctx, rec.Parent, dir)
	if err != nil || name == "" {
		return dirPath{}, err
	}
	at := dirPath{path: name, known: true}
	if above.path != "" {
		at.path = above.path + "/" + name
	}
	p.dirs[dir] = at
	return at, nil
}

// ignoreGone returns nil if err says that an inode or directory does not exist, and otherwise err.
func ignoreGone(err error) error {
	if kind := lcfs.KindOf(err); kind == lcfs.Stale || kind == lcfs.NotDir {
		return nil
	}
	return err
}

// findName returns a name of an inode in a directory, or "" if it has none there.
func (k *Salvager) findName(ctx context.Context, dir, ino lcfs.Ino) (name string, err error) {
	for w := (metadata.DirCursor{}); !w.End && err == nil; {
		err = k.db.Next(ctx, dir, &w)
		for _, e := range w.Page {
			if e.Ino == ino {
				return e.Name, nil
			}
		}
	}
	return "", ignoreGone(err)
}

// formatList returns the content of undone.txt.
func (k *Salvager) formatList(w *incident) []byte {
	var b strings.Builder
	fmt.Fprintf(&b, `Programs on %s had been told that these changes were made. The servers did not get them in time, or refused them, and at
%s they were undone. What programs had made or written is kept beside this file, under the paths
that it had; missing.txt says what could not be found of it, if there is any. Everything else is as others know it.
Once you have taken what you need, remove this directory.

`, quotePath(k.cfg.Host), formatTime(w.at.UnixNano()))
	for _, r := range w.plan.inodes {
		kind := "made     "
		switch {
		case r.lost != nil && r.now.V > 0:
			kind = "written  "
		case r.lost != nil:
			kind = "new      "
		}
		b.WriteString(kind + joinPaths(r.at) + "\n")
	}
	for _, line := range w.plan.lines {
		b.WriteString(line + "\n")
	}
	return []byte(b.String())
}

func formatTime(ns int64) string { return time.Unix(0, ns).UTC().Format("2006-01-02 15:04:05 UTC") }

func joinPaths(paths []string) string {
	var out []string
	for _, path := range paths {
		out = append(out, quotePath(path))
	}
	return strings.Join(out, ", ")
}

// quotePath quotes a path that has control or invisible characters, or characters that could be
// taken for the end of the path.
func quotePath(path string) string {
	q := strconv.Quote(path)
	if q[1:len(q)-1] == path && !strings.ContainsAny(path, " ,;") {
		return path
	}
	return q
}
