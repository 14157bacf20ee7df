package undo

import (
	"fmt"
	"path"
	"slices"
	"strings"
)

// checkNothingDeleted checks that a command has kept each file, with its content.
func (h *history) checkNothingDeleted(before tree) error {
	for _, p := range before.paths {
		if f := before.at[p]; h.last().inodes[f.ino].content != f.content {
			return fmt.Errorf("%s is deleted or overwritten", p)
		}
	}
	return nil
}

// isListed reports whether undo has warned of a path, or of another name of its file.
func (h *history) isListed(r run, p string) bool {
	now := h.last()
	return slices.ContainsFunc(append([]string{p}, now.paths...), func(other string) bool {
		return (other == p || now.at[other].ino == now.at[p].ino) && r.lists(other, "conflict", "lost", "unknown")
	})
}

// checkUndone checks the first rule for undo: each difference from the base that it has not listed
// is the work of alice or bob.
func (h *history) checkUndone(r run) error {
	base, now := h.model[0], h.last()
	oldScope := r.scope // undo keeps the way to a path that the base lacks
	for _, p := range base.paths {
		if base.at[r.scope].ino == 0 && base.at[p].ino == now.at[path.Dir(r.scope)].ino {
			oldScope = path.Join(p, path.Base(r.scope))
		}
	}
	for _, p := range listPaths(r.scope, base.tree, now) {
		was, is := base.at[strings.Replace(p, r.scope, oldScope, 1)], now.at[p]
		switch {
		case h.isListed(r, p):
		case is.content != was.content && !h.hasLaterAuthor(p, getContent),
			is.permissions != was.permissions && !h.hasLaterAuthor(p, getContent, getPermissions),
			is.mtime != was.mtime && !h.hasLaterAuthor(p, getContent, getMtime):
			return fmt.Errorf("%s differs from the base, has no later author, and is not listed", p)
		case is.ino == 0 || is.isDir() && was.ino != is.ino:
		case h.listInnocentValues(p, getContent)[is.content] == "":
			return fmt.Errorf("%s has laptop's content, and is not listed", p)
		case h.listInnocentValues(p, getPermissions)[is.permissions] == "":
			return fmt.Errorf("%s has laptop's permissions, and is not listed", p)
		}
	}
	return nil
}

// checkInnocentWork checks that undo sets no version of alice or bob aside. After the status 0 for
// the whole tree, their versions that laptop has destroyed must be back, too.
func (h *history) checkInnocentWork(r run, damaged model) error {
	now := h.last()
	isInPlace := func(f file) bool {
		return slices.ContainsFunc(listPaths(".", now), func(p string) bool { return now.at[p].content == f.content })
	}
	for i, s := range damaged {
		for _, p := range s.paths {
			switch f := s.at[p]; {
			case f.isDir() || isInPlace(f) || !isInnocent(damaged[:i+1].findAuthor(f.ino, getContent)):
			case i == len(damaged)-1:
				return fmt.Errorf("%s is set aside, and is not laptop's version", p)
			case r.err == nil && r.scope == "." && damaged[i+1].author == "laptop" &&
				damaged[i+1].inodes[f.ino].content != f.content:
				return fmt.Errorf("laptop has destroyed %s %s, and the status is 0", p, f.content)
			}
		}
	}
	return nil
}

// checkExactResult checks that undo has restored a whole tree, with its hard links, and has warned
// only of open files and of the traces of a kill.
func (h *history) checkExactResult(r run, want tree, killed bool) error {
	now, before := h.last(), h.model[len(h.model)-2]
	excused := map[string]bool{}
	for _, p := range before.paths {
		f := before.at[p]
		isHalfDone := killed && h.model[:len(h.model)-1].findAuthor(f.ino, getPermissions) == byCommand &&
			f.ino == want.at[p].ino && f.permissions != want.at[p].permissions
		excused[string([]rune(p))] = h.isOpen(f.ino) || isHalfDone
	}
	for _, p := range listPaths(".", want, now) {
		is, should := now.at[p], want.at[p]
		if killed && excused[string([]rune(p))] && h.isListed(r, p) {
			is.permissions = should.permissions
		}
		if is.describe() != should.describe() {
			return fmt.Errorf("%s has %s, and should have %s", p, is.describe(), should.describe())
		}
	}
	for _, p := range now.paths {
		excused[string([]rune(p))] = excused[string([]rune(p))] || isAside(p) && (killed || h.isOpen(now.at[p].ino))
	}
	for _, c := range r.Changes {
		if c.Action == "lost" || c.Action == "unknown" || c.Action == "conflict" && !excused[c.Path] {
			return fmt.Errorf("%s is listed without a reason", c.Path)
		}
	}
	return h.checkLinks(".", want)
}

// checkLinks checks that the wanted paths below top share their inodes as they should.
func (h *history) checkLinks(top string, want tree) error {
	now, paths := h.last(), listPaths(top, want)
	for i, a := range paths {
		for _, b := range paths[:i] {
			if is := now.at[a].ino == now.at[b].ino; is != (want.at[a].ino == want.at[b].ino) {
				return fmt.Errorf("%s and %s are one file: %t", a, b, is)
			}
		}
	}
	return nil
}

// checkRestored checks the first rule for restore-files, which has ended with 0.
func (h *history) checkRestored(r run, exact bool) error {
	base, now := h.model[0], h.last()
	for _, p := range listPaths(r.scope, base.tree, now) {
		was, is := base.at[p], now.at[p]
		if is.describe() != was.describe() && (exact || was.ino != 0 || !r.lists(p, "extra")) {
			return fmt.Errorf("%s has %s, and the snapshot has %s", p, is.describe(), was.describe())
		}
	}
	return h.checkLinks(r.scope, base.tree)
}

// checkOutside checks that restore-files has left the files outside its path in place.
func (h *history) checkOutside(scope string, before tree) error {
	for _, p := range before.paths {
		if !isBelow(p, scope) && h.last().at[p].ino != before.at[p].ino {
			return fmt.Errorf("%s lies outside the path, and is replaced", p)
		}
	}
	return nil
}

// cleanUp holds the facts by which a clean-up is judged.
type cleanUp struct {
	*history
	first     run    // has printed the clean-up
	setAside  int    // the step of that run
	snapshots []tree // from before that run
	before    model  // up to the clean-up
}

// check checks the verdicts, and that the clean-up lists all that it leaves.
func (c cleanUp) check(r run) error {
	before, now, left := c.before.last(), c.last(), false
	for _, p := range before.paths {
		switch f, is := before.at[p], now.at[p]; {
		case is.ino == f.ino && is.content == f.content && is.permissions == f.permissions:
			if isAside(p) && isBelow(asideMark.ReplaceAllString(p, ""), r.scope) {
				if left = true; !f.isDir() && !r.lists(p, "spare") {
					return fmt.Errorf("%s is left, and is not listed", p)
				}
			}
		case is.ino != 0 || !isAside(p):
			return fmt.Errorf("the clean-up has changed %s", p)
		default:
			if reason := c.findReasonToSpare(p); reason != "" {
				return fmt.Errorf("the clean-up has deleted %s, which %s", p, reason)
			}
		}
	}
	isIdle := len(c.before)-1 == c.setAside && len(c.open) == 0
	switch {
	case !r.Done || (left || r.Counts["spare"] > 0) != (r.err != nil):
		return fmt.Errorf("the clean-up has failed, or its status does not say whether files are left")
	case c.first.isPlain && isIdle && slices.ContainsFunc(now.paths, isAside):
		return fmt.Errorf("the clean-up has left mere damage")
	}
	return nil
}

// restoreRemoved checks the second rule. A directory needs --from, because a recent snapshot may be
// from the middle of its removal.
func (c cleanUp) restoreRemoved(r run) error {
	before, cleaned := c.before.last(), c.last()
	removed := slices.DeleteFunc(slices.Clone(before.paths), func(p string) bool { return cleaned.at[p].ino != 0 })
	if len(removed) == 0 {
		return nil
	}
	args := []string{"restore-files", "--yes"}
	if slices.ContainsFunc(removed, func(p string) bool { return before.at[p].isDir() }) {
		args = append(args, "--from", r.Snapshot)
	}
	for _, p := range removed {
		if !slices.Contains(removed, path.Dir(p)) {
			args = append(args, c.locate(r.member, p))
		}
	}
	if said, err := c.Command(args...).CombinedOutput(); err != nil {
		return fmt.Errorf("the removed files do not come back: %w\n%s", err, said)
	}
	c.recordCommand()
	for _, p := range removed {
		if is, was := c.last().at[p], before.at[p]; is.describe() != was.describe() {
			return fmt.Errorf("%s comes back as %s, and was %s", p, is.describe(), was.describe())
		}
	}
	return nil
}

// findReasonToSpare returns the reason for which a name that is gone should have stayed, or "".
func (c cleanUp) findReasonToSpare(p string) string {
	before, then := c.before.last(), c.before[c.setAside]
	f := before.at[p]
	for at := p; isAside(path.Dir(at)); at = path.Dir(at) {
		first := c.findFirstAside(before.at[path.Dir(at)].ino)
		if !strings.Contains(first.inodes[before.at[at].ino].names, before.nameAt(at)) {
			return "has arrived since it was set aside"
		}
	}
	switch author := c.before.findAuthor(f.ino, getContent); {
	case f.isDir() || c.last().inodes[f.ino].ino != 0:
		return ""
	case c.isOpen(f.ino):
		return "is open"
	case f.content != then.inodes[f.ino].content:
		return "was written since it was set aside"
	case author != c.first.culprit && author != byCommand && !c.hasCopy(func(other file) bool {
		return other.content == f.content && (other.ino == f.ino || len(f.content) > 1)
	}):
		isUnseen := func(s listedSnapshot) bool { return s.Scheduled && s.Taken.After(c.began) }
		if !slices.ContainsFunc(c.listSnapshots(), isUnseen) { // such a snapshot may have a copy
			return "has the only copy of " + author + "'s version"
		}
	}
	return ""
}

// findFirstAside returns the tree since which a directory is set aside. A member who gives it, or a
// directory above it, its first name with the mark sets it aside anew.
func (c cleanUp) findFirstAside(dir uint64) tree {
	findMarked := func(t tree) uint64 {
		for _, p := range t.paths {
			for at := p; t.at[p].ino == dir && at != "."; at = path.Dir(at) {
				if isAside(path.Base(at)) {
					return t.at[at].ino
				}
			}
		}
		return 0
	}
	i := len(c.before) - 1
	for i > c.setAside && findMarked(c.before[i-1].tree) == findMarked(c.before[i].tree) {
		i--
	}
	return c.before[i].tree
}

// hasCopy reports whether a file that fits is left, or is in a snapshot.
func (c cleanUp) hasCopy(fits func(file) bool) bool {
	return slices.ContainsFunc(append([]tree{c.last()}, c.snapshots...), func(t tree) bool {
		return slices.ContainsFunc(t.paths, func(p string) bool { return fits(t.at[p]) })
	})
}
