package filecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/target"
	"lcfs/cmd/lcfs/internal/treecopy"
	"lcfs/internal/when"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/units"
)

// refusePartial fails if a snapshot may be from the middle of the removal of a directory.
func (h *history) refusePartial(ctx context.Context, p restorePath) error {
	fuller, lacking, err := h.findFuller(ctx, p)
	if err != nil || lacking == 0 {
		return err
	}
	return lcfs.WithRemedy(errors.New(describePartial(p.snapshot, lacking)),
		"to get those, too, add --from %s; for the rest alone, add --from %s", target.QuoteSnapshot(fuller),
		target.QuoteSnapshot(p.snapshot))
}

// warnOfRemovals names the directories whose snapshot may be from the middle of a removal. Only a
// recent snapshot shows that: between other ones, ordinary work removes names, too.
func (r *restoreFiles) warnOfRemovals(ctx context.Context, plan *treecopy.Plan) {
	isMissing := func(c *treecopy.Change) bool { return c.Outcome == treecopy.Back }
	if r.from == "" || !slices.ContainsFunc(plan.Changes, isMissing) {
		return
	}
	for _, p := range r.paths {
		h := r.histories[p.mount]
		if !h.followsByMinute(h.findName(p.snapshot)) {
			continue
		}
		fuller, lacking, err := h.findFuller(ctx, p)
		file, remedy := newRestoredFile(p.path()), ""
		switch {
		case err != nil:
			file.Reason = "the snapshot may be from the middle of a removal, as the one before cannot be read"
		case lacking > 0:
			file.From, file.Reason = fuller, describePartial(p.snapshot, lacking)
			remedy = "; to get those, too, use --from " + target.QuoteSnapshot(fuller)
		default:
			continue
		}
		r.report.Partial = append(r.report.Partial, file)
		r.cmd.PrintErrln("lcfs: warning: " + cli.Escape(p.path()+": "+file.Reason) + remedy)
	}
}

func describePartial(snapshot string, lacking int) string {
	return fmt.Sprintf("snapshot %s may be from the middle of a removal: it lacks %s that the directory had before",
		snapshot, units.Count(lacking, "name"))
}

func (h *history) findName(snapshot string) int {
	return slices.IndexFunc(h.all, func(s when.Snapshot) bool { return s.Name == snapshot })
}

// followsByMinute reports whether at most one minute with changes lies between the snapshot with an
// index and the one before.
func (h *history) followsByMinute(at int) bool {
	isRecent := func(s when.Snapshot) bool { return s.Recent }
	return at > 0 && slices.ContainsFunc(h.all[:at+1], isRecent)
}

// findFuller goes back from the snapshot of a directory until it meets new names, which show
// ordinary work. It returns the last snapshot before the names that were lost since, and their
// number. A removal may stall, so it also goes past a few snapshots that have lost nothing.
func (h *history) findFuller(ctx context.Context, p restorePath) (fuller string, lacking int, _ error) {
	const longestStall = 5 // snapshots
	readNames := func(at int) (nameSet, error) {
		names := nameSet{}
		return names, names.addTree(ctx, filepath.Join(p.Now, h.dir, h.all[at].Name, p.Below), ".")
	}
	at := h.findName(p.snapshot)
	if at <= 0 {
		return "", 0, nil
	}
	later, err := readNames(at)
	if err != nil {
		return "", 0, err
	}
	for stalled := 0; at > 0 && stalled < longestStall; at-- {
		earlier, err := readNames(at - 1)
		if err != nil {
			return "", 0, err
		}
		stalled++
		if lost := earlier.countBeyond(later); lost > 0 {
			fuller, lacking, stalled = h.all[at-1].Name, lacking+lost, 0
		}
		hasNew := later.countBeyond(earlier) > 0
		if hasNew || !p.wasDir() || !h.followsByMinute(at-1) {
			break
		}
		later = earlier
	}
	return fuller, lacking, nil
}

// nameSet has the paths below a directory.
type nameSet map[string]bool

// addTree adds the paths in the directory below of top. A path that is no directory has none, and
// so has one that the user may not read: the comparison with the present reports that.
func (s nameSet) addTree(ctx context.Context, top, below string) error {
	var entries []os.DirEntry
	info, err := os.Lstat(filepath.Join(top, below))
	if err == nil && info.IsDir() {
		entries, err = os.ReadDir(filepath.Join(top, below))
	}
	isAbsent := errors.Is(err, os.ErrNotExist) || errors.Is(err, unix.ENOTDIR)
	if isAbsent || errors.Is(err, os.ErrPermission) {
		err = nil
	}
	for _, e := range entries {
		path := filepath.Join(below, e.Name())
		s[path] = true
		if e.IsDir() && cmp.Or(err, ctx.Err()) == nil {
			err = s.addTree(ctx, top, path)
		}
	}
	return cmp.Or(err, ctx.Err())
}

// countBeyond counts the paths that another set lacks.
func (s nameSet) countBeyond(other nameSet) (n int) {
	for path := range s {
		if !other[path] {
			n++
		}
	}
	return n
}
