package filecmd

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"unicode/utf8"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/treecopy"
	"lcfs/pkg/units"
)

// restoreReport is the JSON form of a plan, or of its outcome.
type restoreReport struct {
	Snapshot   string         `json:"snapshot"`
	DryRun     bool           `json:"dry_run"`
	Changes    []restoredFile `json:"changes"`
	Unchanged  int            `json:"unchanged"`
	Newer      []restoredFile `json:"not_in_snapshot,omitempty"`
	Moved      []restoredFile `json:"moved,omitempty"`
	Differs    []restoredFile `json:"still_differs,omitempty"`
	Uncompared []restoredFile `json:"not_compared,omitempty"`
	Partial    []restoredFile `json:"may_be_partial,omitempty"`
}

type restoredFile struct {
	Path      string `json:"path"`
	PathBytes []byte `json:"path_base64,omitempty"` // only if the path is not UTF-8
	Action    string `json:"action,omitempty"`
	Aside     string `json:"kept_as,omitempty"`
	From      string `json:"from,omitempty"`
	Reason    string `json:"reason,omitempty"`
}

// restoreOutcomes has the words for each outcome.
var restoreOutcomes = [...]struct{ action, label string }{
	treecopy.Back: {"restore", "comes back"}, treecopy.Replaced: {"replace", "to replace"},
	treecopy.Permitted: {"permissions", "mode, owner"}, treecopy.SetAside: {"set_aside", "set aside"},
}

// restoreCounts counts changes by their outcomes.
type restoreCounts [len(restoreOutcomes)]int

func newRestoredFile(path string) restoredFile {
	if utf8.ValidString(path) {
		return restoredFile{Path: path}
	}
	return restoredFile{Path: path, PathBytes: []byte(path)}
}

func describeChange(c *treecopy.Change) restoredFile {
	f := newRestoredFile(c.Path)
	if f.Action, f.Reason = restoreOutcomes[c.Outcome].action, c.Reason; c.Aside != "" {
		f.Aside = filepath.Join(filepath.Dir(c.Path), c.Aside)
	}
	return f
}

func describeReasons(changes []*treecopy.Change) (files []restoredFile) {
	for _, c := range changes {
		f := newRestoredFile(c.Path)
		f.Reason = c.Reason
		files = append(files, f)
	}
	return files
}

// printSources names the snapshot, and each directory whose files come from another path.
func (r *restoreFiles) printSources(ctx context.Context) {
	named := map[string]bool{}
	for i, p := range r.paths {
		if i == 0 || p.snapshot != r.paths[i-1].snapshot {
			fmt.Fprintf(r.out, "from snapshot %s:\n", cli.Escape(p.snapshot))
		}
		if r.from == "" && p.wasDir() {
			r.printLine("last state", p.path()+": files that were removed earlier stay away; 'lcfs log' lists them")
		}
		if p.Now != p.mount && !named[p.Now] {
			moved := newRestoredFile(p.Now)
			moved.From, named[p.Now] = p.findOldPath(ctx), true
			r.report.Moved = append(r.report.Moved, moved)
			if moved.From != "" {
				r.printLine("moved", p.Now+" gets the files of its old path, "+moved.From)
			} else {
				r.printLine("own past", p.Now+" gets the files that it had, wherever it was then")
			}
		}
		if is, err := os.Lstat(p.path()); err == nil && is.Mode()&os.ModeSymlink != 0 {
			r.printLine("only link", p.path()+": the file that it leads to stays as it is")
		}
	}
}

func (r *restoreFiles) printLine(label, text string) {
	fmt.Fprintf(r.out, "  %-11s %s\n", label, cli.Escape(text))
}

// printLines prints all n lines in a dry run, and otherwise the first ones.
func (r *restoreFiles) printLines(n int, line func(i int) (label, text string)) {
	for i := range n {
		if i == filesShown && !r.dry {
			r.printLine("and", fmt.Sprint(n-i, " more, which --dry-run lists"))
			return
		}
		r.printLine(line(i))
	}
}

func (r *restoreFiles) printPlan(plan *treecopy.Plan) {
	r.printLines(len(plan.Changes), func(i int) (label, text string) {
		c := plan.Changes[i]
		if text = c.Path; c.Aside != "" {
			text += ", which stays as " + c.Aside
		} else if c.Outcome == treecopy.Permitted {
			text += ": " + c.Reason
		}
		return restoreOutcomes[c.Outcome].label, text
	})
	r.printLines(len(plan.Newer), func(i int) (label, text string) { return "new, stays", plan.Newer[i] })
	var counts restoreCounts
	for _, c := range plan.Changes {
		counts[c.Outcome]++
	}
	r.printCounts("%d to bring back, %d to replace, %d to get mode and owner, %d as they were", ", %d to set aside", counts)
	if len(plan.Newer) > 0 {
		fmt.Fprintf(r.out, "The snapshot lacks %s; --exact sets such files aside, as a database needs it.\n",
			units.Count(len(plan.Newer), "name"))
	}
}

func (r *restoreFiles) printCounts(format, setAside string, n restoreCounts) {
	text := fmt.Sprintf(format, n[treecopy.Back], n[treecopy.Replaced], n[treecopy.Permitted], r.report.Unchanged)
	if r.exact {
		text += fmt.Sprintf(setAside, n[treecopy.SetAside])
	}
	fmt.Fprintln(r.out, text)
}

// warnOfJournals names the journals of SQLite that lie outside the paths, now or in the snapshot.
func (r *restoreFiles) warnOfJournals(targets []treecopy.Target) {
	for _, t := range targets {
		for _, ending := range []string{"-journal", "-wal"} {
			journal := t
			journal.Below += ending
			path := filepath.Join(journal.Now, journal.Below)
			_, now := os.Lstat(path)
			if _, then := journal.Stat(); (now == nil || then == nil) && !slices.Contains(targets, journal) {
				r.cmd.PrintErrln("lcfs: warning: " + cli.Escape(path) + " is not restored, and a database is corrupt " +
					"with the journal of another moment; restore the directory with --exact")
			}
		}
	}
}
