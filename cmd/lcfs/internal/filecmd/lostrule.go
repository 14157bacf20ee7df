package filecmd

import (
	"context"
	"fmt"
	"io"
	"path"
	"slices"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"lcfs/cmd/lcfs/internal/daemon"
	"lcfs/cmd/lcfs/internal/treecopy"
	"lcfs/fs"
	"lcfs/pkg/lcfs"
)

// The reasons for warnOfRule.
const (
	ruleIsLost    = "new bytes in the copy get compressed, although all or part of its source has compression off"
	ruleIsRemoved = "a removed project had '--compress off', which its directory lacks if it comes back"
)

func warnOfRule(out io.Writer, reason string) {
	fmt.Fprintln(out, "lcfs: warning: "+reason+"; before programs write there, run "+
		"'lcfs project create DIR --compress off' on the machine that made the volume")
}

// ruleWatch finds the copies in one mount that compress, although their sources do not. It knows
// projects by their inodes, because a snapshot may have them under other paths.
type ruleWatch struct {
	mount      string
	rules      map[uint64]bool // by the inode of a project's directory
	atTop      bool            // the rule at the mount point
	hasRemoved bool            // a removed project had the rule "off"
	hasCopy    atomic.Bool     // some files come into another directory than their own
	isLost     atomic.Bool
}

// watchRules reads the rules of a mount. If that fails, the watch finds nothing.
func watchRules(ctx context.Context, mount string) *ruleWatch {
	w := &ruleWatch{mount: mount, rules: map[uint64]bool{}}
	p, q, err := daemon.ServingDir(ctx, mount)
	if err != nil {
		return w
	}
	list, err := p.ListProjects(ctx, q, false)
	w.hasRemoved = list.LostRule
	isOn := func(p fs.Project) bool { return p.Compress }
	if err != nil || !list.Compress && !slices.ContainsFunc(list.Projects, isOn) {
		return w
	}
	list, _ = p.ListProjects(ctx, q, true)
	w.atTop = list.Compress
	if q.Project.Dir != lcfs.RootIno { // a bind mount may show any directory
		list.Top = q.Project.Dir
	}
	innermost := 0
	for _, p := range list.Projects {
		w.rules[uint64(p.Inode)] = p.Compress
		if _, hasName := list.Paths[p.Inode]; !hasName && p.Inode != 0 && !p.Compress {
			w.hasRemoved = true // a project lasts until its last file is closed and freed
		}
		dir := string(list.Paths[p.Inode])
		if _, isAbove := daemon.Below("/"+dir, "/"+string(list.Paths[list.Top])); isAbove && len(dir) > innermost {
			w.atTop, innermost = p.Compress, len(dir)
		}
	}
	return w
}

// compresses returns the rule at a path in the mount. The path may lead into a snapshot.
func (w *ruleWatch) compresses(at string) bool {
	for ; len(at) > len(w.mount) && len(w.rules) > 0; at = path.Dir(at) {
		var st unix.Stat_t
		if unix.Lstat(at, &st) != nil {
			continue
		}
		if on, hasRule := w.rules[treecopy.InodeNumber(&st)]; hasRule {
			return on
		}
	}
	return w.atTop
}

// checkTop compares the rules at the top of a source and of its copy.
func (w *ruleWatch) checkTop(from, into string) {
	if !w.compresses(from) && w.compresses(into) {
		w.isLost.Store(true)
	}
}

// checkDir implements treecopy.Copier.Entered, for the projects inside a source.
func (w *ruleWatch) checkDir(source uint64, into string) {
	if _, isInMount := daemon.Below(w.mount, into); !isInMount {
		return
	}
	w.hasCopy.Store(true)
	if on, hasRule := w.rules[source]; hasRule && !on && w.compresses(into) {
		w.isLost.Store(true)
	}
}

func (w *ruleWatch) warnIfLost(out io.Writer) {
	switch {
	case w.isLost.Load():
		warnOfRule(out, ruleIsLost)
	case w.hasCopy.Load() && w.hasRemoved:
		warnOfRule(out, ruleIsRemoved)
	}
}

// watchClone returns the watch for a clone. Any source in a snapshot may hold a removed project.
func watchClone(ctx context.Context, from, into string) *ruleWatch {
	mount, _, _ := daemon.MountOf(from)
	w := watchRules(ctx, mount)
	var st unix.Stat_t
	w.hasRemoved = w.hasRemoved && unix.Stat(from, &st) == nil && !treecopy.IsPresent(&st)
	w.hasCopy.Store(true)
	w.checkTop(from, into)
	return w
}
