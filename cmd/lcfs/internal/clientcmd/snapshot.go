package clientcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/transfer"
	"lcfs/fs"
	"lcfs/internal/when"
	"lcfs/pkg/lcfs"
)

func declareFrom(cmd *cobra.Command, to *string) {
	cmd.Flags().StringVar(to, "from", "",
		"read a snapshot: its name, latest, a time such as 14:00 or yesterday, or an age such as 10m")
}

// openRoot returns the top of the volume, or with a name that of a snapshot.
func (s session) openRoot(cmd *cobra.Command, snapshot string) (*fs.Root, error) {
	root := s.Root(s.calls)
	if snapshot == "" && cmd.Flags().Changed("from") { // probably an unset variable of a script
		return nil, cli.UsageError(cmd, "--from is empty")
	} else if snapshot == "" {
		return root, nil
	}
	what := "open the snapshot " + snapshot
	name, err := s.chooseSnapshot(cmd, snapshot)
	dir, unknown := s.SnapshotDir(s.calls)
	if err = cmp.Or(err, unknown); err == nil && dir == "" {
		err = lcfs.WithRemedy(errors.New("the volume hides its snapshots"),
			"its operator can show them with 'lcfs snapshot schedule dir=.snapshots'")
	}
	if err == nil {
		root, err = root.OpenRoot(dir + "/" + name)
	}
	return root, cli.Fail(what, err, "")
}

// chooseSnapshot returns the name of a snapshot. Unlike in restore-files, each name wins over a
// time.
func (s session) chooseSnapshot(cmd *cobra.Command, text string) (string, error) {
	w := when.UpTo(text, time.Now())
	found, err := s.Snapshot(s.calls, text)
	if err == nil {
		if !w.Time.IsZero() && w.FindNamed([]when.Snapshot{{Name: found.Name, Taken: found.Taken}}) < 0 {
			cli.PrintWarning(cmd, `%s means the snapshot with this name, which was taken %s; for the time, write "%s"`,
				text, formatTime(found.Taken), formatTime(w.Time))
		}
		return found.Name, nil
	} else if lcfs.KindOf(err) != lcfs.NotFound {
		return "", err
	}
	history, err := s.History(s.calls)
	if err != nil {
		return "", err
	}
	var all []when.Snapshot
	for _, i := range history {
		all = append(all, when.Snapshot{Name: i.Name, Taken: i.Taken, Recent: i.Recent, Expires: i.Expires})
	}
	i, err := w.Choose(all)
	if err != nil {
		return "", err
	}
	cmd.PrintErrf("reading the snapshot %s, taken %s\n", cli.Escape(all[i].Name), formatTime(all[i].Taken))
	return all[i].Name, nil
}

func formatTime(t time.Time) string { return t.Local().Format(time.DateTime) }

// adviseLastSnapshot names the last snapshot in which a path or a pattern finds a file, if it finds
// none below root. It returns "" if no snapshot is known to have one.
func (s session) adviseLastSnapshot(ctx context.Context, root *fs.Root, pattern string) string {
	if hasMatch(root, pattern) {
		return ""
	}
	const patience = 5 * time.Second // a mistyped path is in none of perhaps hundreds
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	all, _ := s.History(ctx) // the caller has an error already
	dir, _ := s.SnapshotDir(ctx)
	for _, snapshot := range slices.Backward(all) {
		past, err := s.Root(ctx).OpenRoot(dir + "/" + snapshot.Name)
		if err == nil && hasMatch(past, pattern) {
			return fmt.Sprintf("the last snapshot with %s was taken %s: use --from %s", pattern,
				formatTime(snapshot.Taken), cli.QuoteForShell(snapshot.Name))
		}
	}
	return ""
}

func hasMatch(root *fs.Root, pattern string) bool {
	paths, err := transfer.ExpandWildcards(root, pattern, allWildcards)
	if err == nil {
		_, err = root.Stat(paths[0])
	}
	return err == nil
}
