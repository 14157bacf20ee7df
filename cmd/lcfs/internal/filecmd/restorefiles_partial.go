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
	"lcfs/internal/units"
	"lcfs/internal/when"
	"lcfs/pkg/lcfs"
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
	at := h.findName(p.snapshot)
	for stalled := 0; at > 0 && stalled < longestStall; at-- {
		var d nameDifference
		d.compare(ctx, filepath.Join(p.Now, h.dir, h.all[at-1].Name, p.Below),
			filepath.Join(p.Now, h.dir, h.all[at].Name, p.Below))
		if d.err != nil {
			return "", 0, d.err
		}
		stalled++
		if d.lost > 0 {
			fuller, lacking, stalled = h.all[at-1].Name, lacking+d.lost, 0
		}
		if d.hasNew || !p.wasDir() || !h.followsByMinute(at-1) {
			break
		}
	}
	return fuller, lacking, nil
}

// nameDifference says how the names below a directory have changed.
type nameDifference struct {
	lost   int
	hasNew bool
	err    error
}

func (d *nameDifference) compare(ctx context.Context, earlier, later string) {
	before, after := d.readDir(earlier), d.readDir(later)
	kept := 0
	for _, e := range before {
		d.err = cmp.Or(d.err, ctx.Err())
		_, found := slices.BinarySearchFunc(after, e.Name(),
			func(o os.DirEntry, name string) int { return cmp.Compare(o.Name(), name) })
		if found {
			kept++
		}
		if e.IsDir() && d.err == nil {
			d.compare(ctx, filepath.Join(earlier, e.Name()), filepath.Join(later, e.Name()))
		}
	}
	d.lost, d.hasNew = d.lost+len(before)-kept, d.hasNew || len(after) > kept
}

// readDir returns no names for a path that is no directory, or that the user may not read: the
// comparison with the present reports that.
func (d *nameDifference) readDir(path string) (entries []os.DirEntry) {
	info, err := os.Lstat(path)
	if err == nil && info.IsDir() {
		entries, err = os.ReadDir(path)
	}
	isAbsent := errors.Is(err, os.ErrNotExist) || errors.Is(err, unix.ENOTDIR)
	if !isAbsent && !errors.Is(err, os.ErrPermission) {
		d.err = cmp.Or(d.err, err)
	}
	return entries
}
