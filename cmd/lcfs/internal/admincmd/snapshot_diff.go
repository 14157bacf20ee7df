package admincmd

import (
	"bufio"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/daemon"
	"lcfs/cmd/lcfs/internal/target"
	"lcfs/fs"
	"lcfs/internal/when"
	"lcfs/pkg/lcfs"
)

func snapshotDiffCommand() *cobra.Command {
	var asJSON bool
	cmd := &cobra.Command{
		Use: "diff FROM [TO] [PATH]", Short: "Show which files differ between two snapshots, or one and now",
		Long: `Shows which files were added, removed, moved and changed between two snapshots, or since one snapshot.
FROM and TO are names of snapshots, "latest", or times and ages as in 'lcfs restore-files'; TO can also be "now".
The command compares the files below PATH, a directory in a
mount, which need not exist any more; the default is the working directory, or else the only mount.
With two arguments, the second is PATH if
it contains a "/" or names a directory. A file with several names may be shown under only one of them. A project whose
snapshots were off is shown as "unknown".

The time depends on the number of changes and on the directories that have them, not on the size of the volume. But if a
changed file was ever moved or hard-linked into another directory, the masters search all names below PATH.`,
		Example: `  lcfs snapshot diff 2026-12-20_14.00
  lcfs snapshot diff before-the-upgrade now /mnt/data/etc
  lcfs snapshot diff 2026-12-19_00.00 2026-12-20_00.00 --json`,
		Args: cli.ArgsBetween(1, 3, "one snapshot or two, and at most one PATH"),
		RunE: func(cmd *cobra.Command, args []string) error {
			from, to, path := args[0], "now", "."
			if rest := args[1:]; len(rest) == 2 {
				to, path = rest[0], rest[1]
			} else if len(rest) == 1 {
				info, err := os.Stat(rest[0])
				isPath := strings.Contains(rest[0], "/") || err == nil && info.IsDir()
				if isPath && !strings.HasPrefix(rest[0], when.ByName) {
					path = rest[0]
				} else {
					to = rest[0]
				}
			}
			if points := daemon.Places(); len(points) == 1 && path == "." && !slices.Contains(args, ".") &&
				daemon.MountAround(daemon.WorkingDir()) == "" {
				path = points[0]
			}
			p, q, err := daemon.ServingFile(cmd.Context(), path)
			if errors.Is(err, daemon.ErrNoAnswer) && !cli.IsRoot() {
				return &cli.Failure{What: "compare " + from + " and " + to, Status: cli.ExitFailure,
					Why: "only the user who has mounted " + q.Mount + " may list all changes",
					Remedy: "become that user, or compare what you may read: diff -rq " + cli.QuoteForShell(path+"/.snapshots/"+strings.TrimPrefix(from, when.ByName)+"/") +
						" " + cli.QuoteForShell(path)}
			}
			if errors.Is(err, daemon.ErrNotMounted) && path == "." {
				return cli.Fail("compare "+from+" and "+to, errors.New("the working directory lies in no mount"),
					"name a directory in a mount: 'lcfs snapshot diff FROM [TO] PATH'")
			} else if err != nil {
				return target.ExplainNoProcess(path, q, err)
			}
			first, last, err := chooseDiffSnapshots(cmd, target.WarnIfSlow(p), q, from, to)
			if err != nil {
				return cli.Fail("compare "+from+" and "+to, err, "")
			}
			list, err := p.Diff(cmd.Context(), q, first, last)
			if err != nil {
				return cli.Fail("compare "+from+" and "+to, err, findDiffRemedy(cmd, q.Mount, err, first, last))
			}
			if asJSON {
				return json.NewEncoder(cmd.OutOrStdout()).Encode(append([]fs.Difference{}, list...))
			}
			return printDifferences(cmd.OutOrStdout(), list)
		},
	}
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}

// chooseDiffSnapshots returns the names of the snapshots that FROM and TO mean; "" is the present.
func chooseDiffSnapshots(cmd *cobra.Command, p *daemon.Client, q daemon.Request, from, to string) (first, last string,
	err error) {
	choose := func(text string) (string, error) {
		w := when.UpTo(text, time.Now())
		all, listed := target.CheckWhen(cmd, p, q, w)
		if !listed {
			return w.Text, nil
		}
		i, err := w.Choose(all)
		if err != nil {
			return "", err
		}
		if all[i].Name != w.Text {
			cli.PrintSuccess(cmd, "%s is snapshot %s", w.Text, all[i].Name)
		}
		return all[i].Name, nil
	}
	if first, err = choose(from); err == nil && to != "now" {
		last, err = choose(to)
	}
	return first, last, err
}

// findDiffRemedy returns the remedy for a failed comparison of the named snapshots.
func findDiffRemedy(cmd *cobra.Command, mount string, err error, names ...string) string {
	remedy := ""
	if lcfs.KindOf(err) == lcfs.NotFound {
		names = slices.DeleteFunc(names, func(name string) bool { return name == "" || name == "latest" })
		if a, err := target.MasterOfFlags(cmd, mount); err == nil {
			_, remedy = findUnknownSnapshot(cmd.Context(), a, names...)
		}
	}
	return cmp.Or(remedy, diffRemedies[lcfs.KindOf(err)])
}

var diffRemedies = map[lcfs.Kind]string{
	lcfs.NotFound:     "'lcfs snapshot list' has the snapshots",
	lcfs.NotDir:       "give a directory",
	lcfs.AccessDenied: "'ls' of .snapshots in the directory shows the snapshots that have it",
}

func printDifferences(w io.Writer, list []fs.Difference) error {
	out := bufio.NewWriter(w)
	for _, d := range list {
		end := ""
		if d.Dir {
			end = "/"
		}
		fmt.Fprintf(out, "%-8s %s%s", d.What, cli.Escape(d.Path), end)
		if d.From != "" {
			fmt.Fprintf(out, " (from %s%s)", cli.Escape(d.From), end)
		}
		if d.What == "unknown" {
			fmt.Fprint(out, " (a snapshot lacks this project)")
		}
		if d.Changed {
			fmt.Fprint(out, ", changed")
		}
		fmt.Fprintln(out)
	}
	return out.Flush()
}
