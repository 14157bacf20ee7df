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
	"time"

	"golang.org/x/sys/unix"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/target"
	"lcfs/cmd/lcfs/internal/treecopy"
	"lcfs/fs"
	"lcfs/internal/units"
	"lcfs/internal/when"
	"lcfs/pkg/lcfs"
)

// history has the snapshots of one mount, as any of its users can read them.
type history struct {
	mount, dir string          // dir is the name of the snapshots' directory
	all        []when.Snapshot // the oldest first
	chosen     string          // by --from
}

// readHistory lists the snapshots of a mount, and chooses that of --from.
func (r *restoreFiles) readHistory(mount string) (*history, error) {
	if h := r.histories[mount]; h != nil {
		return h, nil
	}
	all, err := listSnapshotsIn(filepath.Join(mount, r.dir))
	if err != nil {
		return nil, &cli.Failure{What: "find " + r.dir + " in " + mount, Why: cli.WithoutPath(err).Error(),
			Status: cli.ExitFailure, Remedy: "use a mount without --snapshots=off; " +
				"if 'lcfs snapshot schedule' shows another name, give that with --snapshots"}
	}
	h := &history{mount: mount, dir: r.dir, all: all}
	if r.from != "" {
		from := when.UpTo(r.from, r.now)
		target.WarnOfName(r.cmd, from, all)
		i, err := from.Choose(all)
		if err != nil {
			return nil, cli.Fail("find a snapshot", err, "")
		}
		h.chosen = all[i].Name
	}
	r.histories[mount] = h
	return h, nil
}

// listSnapshotsIn reads the attributes of a directory of snapshots.
func listSnapshotsIn(dir string) (all []when.Snapshot, _ error) {
	taken := map[string]time.Time{}
	list, err := treecopy.Xattr(dir, fs.SnapshotTimes)
	if err == nil {
		err = json.Unmarshal(list, &taken)
	}
	if err != nil {
		return nil, err
	}
	latest, _ := os.Readlink(filepath.Join(dir, "latest")) // after a wrong clock, its date is not the newest
	for name, at := range taken {
		if name != latest {
			all = append(all, when.Snapshot{Name: name, Taken: at})
		}
	}
	slices.SortFunc(all, func(a, b when.Snapshot) int { return a.Taken.Compare(b.Taken) })
	if latest != "" {
		all = append(all, when.Snapshot{Name: latest, Taken: cmp.Or(taken[latest], time.Now())})
	}
	var brief []when.Snapshot
	list, err = treecopy.Xattr(dir, fs.BriefSnapshots)
	if err == nil {
		err = json.Unmarshal(list, &brief)
	}
	if err != nil && !errors.Is(err, unix.ENODATA) { // a mount of 0.5 has none
		return nil, err
	}
	return mergeByDate(all, brief), nil
}

// mergeByDate keeps the order within each of two lists.
func mergeByDate(a, b []when.Snapshot) (all []when.Snapshot) {
	for len(a) > 0 && len(b) > 0 {
		if b[0].Taken.Before(a[0].Taken) {
			all, b = append(all, b[0]), b[1:]
		} else {
			all, a = append(all, a[0]), a[1:]
		}
	}
	return slices.Concat(all, a, b)
}

// findLastWith returns the last snapshot that has a path. It refuses a directory that had more
// files a moment earlier.
func (h *history) findLastWith(ctx context.Context, below string) (string, error) {
	var denied error
	for _, s := range slices.Backward(h.all) {
		p, err := h.locate(s.Name, below)
		isLacking := errors.As(err, new(absence)) || errors.Is(err, treecopy.ErrLacking)
		switch {
		case ctx.Err() != nil:
			return "", ctx.Err()
		case err == nil:
			return s.Name, h.refusePartial(ctx, p)
		case errors.Is(err, os.ErrPermission):
			denied = err
		case !isLacking && !errors.Is(err, unix.ESTALE): // that snapshot has gone meanwhile
			return "", err
		}
	}
	if denied != nil {
		return "", denied
	}
	err := lcfs.WithRemedy(errors.New("no snapshot has it"),
		"check the path, or write --from before a time; a file that lived for less than a minute may be in no snapshot")
	if len(h.all) > 0 {
		err = h.suggestPath(err, h.all[len(h.all)-1].Name, below)
	}
	return "", err
}

// refusePartial fails if a snapshot may be from the middle of the removal of a directory.
func (h *history) refusePartial(ctx context.Context, p restorePath) error {
	fuller, lacking := h.findFuller(ctx, p)
	if lacking == 0 {
		return ctx.Err()
	}
	return lcfs.WithRemedy(errors.New(describePartial(p.snapshot, lacking)),
		"to get those, too, add --from %s; for the rest alone, add --from %s", target.QuoteSnapshot(fuller),
		target.QuoteSnapshot(p.snapshot))
}

func describePartial(snapshot string, lacking int) string {
	return fmt.Sprintf("snapshot %s may be from the middle of a removal: it lacks %s that the directory had before",
		snapshot, units.Count(lacking, "name"))
}

// findFuller goes back from the snapshot of a directory for as long as each snapshot has only
// lost names. It returns the snapshot before those losses, and their number.
func (h *history) findFuller(ctx context.Context, p restorePath) (fuller string, lacking int) {
	at := slices.IndexFunc(h.all, func(s when.Snapshot) bool { return s.Name == p.snapshot })
	for ; at > 0; at-- {
		earlier := filepath.Join(p.Now, h.dir, h.all[at-1].Name, p.Below)
		later := filepath.Join(p.Now, h.dir, h.all[at].Name, p.Below)
		lost := countLostNames(ctx, earlier, later)
		if lost == 0 {
			break
		}
		fuller, lacking = h.all[at-1].Name, lacking+lost
		if !h.followsByMinute(at-1) || countLostNames(ctx, later, earlier) > 0 { // new names show ordinary work
			break
		}
	}
	return fuller, lacking
}

// followsByMinute reports whether at most one minute with changes lies between the snapshot with an
// index and the one before.
func (h *history) followsByMinute(at int) bool {
	return at > 0 && (h.all[at].Recent || h.all[at-1].Recent)
}

// countLostNames counts the names below one directory that a later one lacks.
func countLostNames(ctx context.Context, earlier, later string) (lost int) {
	info, err := os.Lstat(earlier)
	if err != nil || !info.IsDir() || ctx.Err() != nil {
		return 0
	}
	before, _ := os.ReadDir(earlier) // the comparison reports a directory that cannot be read
	after, _ := os.ReadDir(later)
	for _, e := range before {
		_, found := slices.BinarySearchFunc(after, e.Name(),
			func(o os.DirEntry, name string) int { return cmp.Compare(o.Name(), name) })
		if !found {
			lost++
		}
		if e.IsDir() {
			lost += countLostNames(ctx, filepath.Join(earlier, e.Name()), filepath.Join(later, e.Name()))
		}
	}
	return lost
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
		at := slices.IndexFunc(h.all, func(s when.Snapshot) bool { return s.Name == p.snapshot })
		if !h.followsByMinute(at) {
			continue
		}
		fuller, lacking := h.findFuller(ctx, p)
		if lacking == 0 {
			continue
		}
		file := newRestoredFile(p.path())
		file.From, file.Reason = fuller, describePartial(p.snapshot, lacking)
		r.report.Partial = append(r.report.Partial, file)
		r.cmd.PrintErrln("lcfs: warning: " + cli.Escape(p.path()+": "+file.Reason) + "; to get those, too, use --from " +
			target.QuoteSnapshot(fuller))
	}
}
