package aside

import (
	"cmp"
	"context"
	"path"
	"slices"
	"strings"
	"time"

	"lcfs/fs/internal/diff"
	"lcfs/fs/internal/edits"
	"lcfs/fs/internal/metadata"
	"lcfs/fs/internal/ops"
	"lcfs/fs/internal/snapshotfs"
	"lcfs/internal/undoplan"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

const (
	pageSize = 8192 // names that are set aside, and directories
	maxDepth = 2048 // directories inside one another; no path that the kernel takes is deeper
)

// Config holds the arguments of Judge.
type Config struct {
	undoplan.AsideRequest
	Present   diff.Moment
	Top       lcfs.Ino          // the directory that the mount shows
	Snapshots []snapshotfs.Info // without the brief ones, the oldest first
	Edits     *edits.Reader
	Machines  edits.Machines
	// OpenSnapshot returns the snapshot with an index.
	OpenSnapshot func(ctx context.Context, snapshot int) (diff.Moment, error)
	// SameContent compares a file in a snapshot with a live one of the same type and size.
	SameContent func(ctx context.Context, snapshot int, was, is ops.Attr) (bool, error)
	// FindOpen returns a machine for each of the inodes that is open.
	FindOpen func(ctx context.Context, inos []lcfs.Ino) (map[lcfs.Ino]string, error)
	// Enters, if set, limits the search for names that are set aside to some directories, and the
	// verdicts to the rules 1 and 2.
	Enters func(dir lcfs.Ino) bool

	pageSize int // for tests
}

// name is a name that is set aside, or lies in such a directory.
type name struct {
	metadata.Entry
	dir    lcfs.Ino
	path   string
	parent *name // nil unless the directory is set aside, or lies in such a one
	shown  bool  // otherwise it lies above Path, or on an earlier page

	successor lcfs.Ino // has the name from which this one was set aside, or is 0

	since   asideSince
	arrival *edits.Edit // has brought it, or a directory above, after the setting aside
}

func isDir(e metadata.Entry) bool { return e.Type == meta.TypeDir>>12 }

// asideSince says when a run has set a file or a directory aside.
type asideSince struct {
	top      lcfs.Ino
	stamp    string
	link     *edits.Edit // nil if the rename has no edit
	time     time.Time
	isMarked bool // the atime of top has the moment
}

// walker collects the names of one page.
type walker struct {
	Config
	ctx   context.Context
	route []string // of Path
	names []*name  // a directory comes before its content
	found bool     // the walk has reached Path
	cost  int
	page  undoplan.AsidePage
}

// Judge returns one page of verdicts. Kind NotFound: Path or the machine is unknown.
// With Until, Path may be gone: a user or an interrupted clean-up has removed that run's files.
func Judge(ctx context.Context, cfg Config) (*undoplan.AsidePage, error) {
	w := &walker{Config: cfg, ctx: ctx, route: splitPath(cfg.Path)}
	var after []string
	if cfg.After != nil {
		after = splitPath(*cfg.After)
	}
	if err := w.enterDir(cfg.Top, nil, nil, after, cfg.After != nil); err != nil {
		return nil, err
	}
	if w.page.IsMissing = !w.found && len(w.route) > 0 && cfg.After == nil; w.page.IsMissing && cfg.Until == "" {
		return nil, lcfs.Errorf("find the path", lcfs.NotFound, undoplan.NoSuchPath)
	}
	return &w.page, w.judgeNames()
}

func splitPath(p undoplan.Path) []string {
	return slices.DeleteFunc(strings.Split(string(p), "/"), func(name string) bool { return name == "" || name == "." })
}

// enterDir collects the names in a directory, and then enters its subdirectories in order. If seen
// is set, an earlier page has ended at the directory that after names from here.
func (w *walker) enterDir(dir lcfs.Ino, at []string, parent *name, after []string, seen bool) error {
	here := strings.Join(at, "/")
	list, _, err := w.Present.List(w.ctx, dir)
	switch kind := lcfs.KindOf(err); {
	case kind == lcfs.Corrupt || len(at) > maxDepth:
		w.page.Files = append(w.page.Files, undoplan.AsideFile{Verdict: undoplan.IsUnknown,
			File: undoplan.File{Path: undoplan.Path(here), Version: undoplan.Version{Mode: meta.TypeDir}}})
		return nil
	case err != nil && kind != lcfs.Stale:
		return err
	}
	var subdirs []*name
	first := len(w.names)
	for _, e := range list {
		_, stamp := undoplan.CutStamp(e.Name)
		isAside := parent != nil || stamp != ""
		if !w.isOnRoute(len(at), e.Name) {
			continue
		}
		w.found = w.found || len(at) == len(w.route)-1
		if !isAside && !isDir(e) {
			continue
		}
		n := &name{Entry: e, dir: dir, path: path.Join(here, e.Name), parent: parent,
			shown: !seen && len(at) >= len(w.route)-1}
		if isAside && n.shown {
			w.names, w.cost = append(w.names, n), w.cost+1
		}
		isAhead := len(after) == 0 || e.Name >= after[0]
		isSearched := isAside || w.Enters == nil || w.Enters(e.Ino)
		if isDir(e) && isSearched && isAhead {
			subdirs = append(subdirs, n)
		}
	}
	noteSuccessors(w.names[first:], list)
	w.cost++
	if w.cost >= cmp.Or(w.pageSize, pageSize) && !seen && len(at) >= len(w.route) {
		w.page.Next = new(undoplan.Path(here))
	}
	return w.enterSubdirs(subdirs, at, after)
}

// noteSuccessors sets name.successor for some names of a directory, whose entries are in list.
func noteSuccessors(names []*name, list []metadata.Entry) {
	if len(names) == 0 {
		return
	}
	inos := make(map[string]lcfs.Ino, len(list))
	for _, e := range list {
		inos[e.Name] = e.Ino
	}
	for _, n := range names {
		if old, stamp := undoplan.CutStamp(n.Name); stamp != "" {
			n.successor = inos[old]
		}
	}
}

func (w *walker) enterSubdirs(subdirs []*name, at, after []string) (err error) {
	slices.SortFunc(subdirs, func(a, b *name) int { return cmp.Compare(a.Name, b.Name) })
	for i := 0; i < len(subdirs) && err == nil && w.page.Next == nil; i++ {
		n, rest := subdirs[i], []string(nil)
		seen := len(after) > 0 && n.Name == after[0]
		if seen {
			rest = after[1:]
		}
		parent := n
		if _, stamp := undoplan.CutStamp(n.Name); n.parent == nil && stamp == "" {
			parent = nil
		} else if !n.shown {
			w.names = append(w.names, n)
		}
		err = w.enterDir(n.Ino, append(at, n.Name), parent, rest, seen)
	}
	return err
}

// isOnRoute reports whether a name at some depth leads to Path, was set aside from it, or lies
// below it.
func (w *walker) isOnRoute(depth int, name string) bool {
	if depth >= len(w.route) || name == w.route[depth] {
		return true
	}
	// A numbered or shortened name may be that of another file, so only the given run's counts.
	old, stamp := undoplan.CutStamp(name)
	return depth == len(w.route)-1 && undoplan.IsAsideNameOf(name, w.route[depth]) &&
		(old == w.route[depth] || w.Until == "" || stamp == w.Until)
}
