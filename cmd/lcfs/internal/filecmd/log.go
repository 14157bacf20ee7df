package filecmd

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"text/tabwriter"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/daemon"
	"lcfs/cmd/lcfs/internal/target"
	"lcfs/fs"
	"lcfs/internal/when"
	"lcfs/pkg/units"
)

// logReport is the JSON form of a log.
type logReport struct {
	Changes   []loggedChange   `json:"changes"`
	Machines  map[string]int   `json:"machines"` // the number of changes
	Oldest    string           `json:"oldest_snapshot,omitempty"`
	Truncated bool             `json:"truncated,omitempty"`
	Forgotten map[string]int64 `json:"forgotten,omitempty"`
	Unlisted  map[string]int64 `json:"unlisted,omitempty"`
}

// loggedChange is an entry with the paths that the user sees.
type loggedChange struct {
	fs.LogEntry
	Path      string `json:"path"`
	From      string `json:"from,omitempty"`
	PathBytes []byte `json:"path_base64,omitempty"` // only if the path is not UTF-8
	FromBytes []byte `json:"from_base64,omitempty"`
}

func logCommand() *cobra.Command {
	var query fs.LogQuery
	var asJSON bool
	cmd := &cobra.Command{
		Use: "log [PATH]", Short: "Show which machine changed a file or directory, and when",
		Long: `Lists the changes of a file, or of all files below a directory, newest first. PATH need not exist any more;
the default is the working directory, or else the only mount. The log follows a file that was renamed, or that an
editor has replaced. It reaches back to the oldest snapshot. Between two snapshots, it shows each machine's last write
to a file.

The time follows the changes below PATH. In each snapshot, the masters may also search all names below PATH; for a
removed or moved file, they search the volume's record of changes. Beyond about 250,000 changes, the log only counts
those of each machine.

SNAPSHOT is the first snapshot that has the version: copy it from .snapshots/SNAPSHOT in the file's directory. "now" is
the present file, and "-" a version that no snapshot has. MACHINE is a label from 'lcfs key list', or a host name. If
machines share a label, it is LABEL@HOST, or LABEL:KEY with the first digits of the key's "member". It is "unknown" if
the masters did not record the change.

--since takes a time (14:00, yesterday, 2026-12-20), an age (30m, 2h, 3d), the name of a snapshot, or "latest".
A name that reads as a time needs the form .snapshots/NAME. For the history of the cluster, see 'lcfs events'.`,
		Example: `  lcfs log report.odt
  lcfs log /mnt/team --since 2h
  lcfs log --by laptop --since yesterday --json`,
		Args: cli.ArgsBetween(0, 1, "at most one PATH"),
		RunE: func(cmd *cobra.Command, args []string) error {
			since, err := completeLogQuery(cmd, &query)
			if err != nil {
				return err
			}
			path, err := choosePath(args, "show the log",
				"name a file or directory in a mount: 'lcfs log PATH'; 'lcfs events' has the cluster's history")
			if err != nil {
				return err
			}
			p, q, err := target.FindFile(cmd.Context(), path)
			if err != nil {
				return err
			}
			if all, _ := target.CheckWhen(cmd, p, q, since); since.RefuseFuture(all) != nil {
				return cli.UsageError(cmd, "--since %q lies in the future", since.Text)
			}
			log, err := p.Log(cmd.Context(), q, query)
			if err != nil {
				return cli.Fail("show the log of "+path, err, "")
			}
			report := newLogReport(log, q.Path)
			defer printLogNotes(cmd, report)
			if asJSON {
				return cli.PrintJSON(cmd.OutOrStdout(), report)
			}
			return printLog(cmd.OutOrStdout(), report, log.Dir)
		},
	}
	cmd.Flags().StringVar(&query.Since, "since", "", "only changes since this snapshot, time, or age")
	cmd.Flags().StringVar(&query.By, "by", "", "only changes of this person or machine")
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}

// completeLogQuery checks the options, and reads --since as a time if it is one.
func completeLogQuery(cmd *cobra.Command, q *fs.LogQuery) (when.When, error) {
	for _, name := range []string{"since", "by"} {
		if f := cmd.Flag(name); f.Changed && strings.TrimSpace(f.Value.String()) == "" {
			return when.When{}, cli.UsageError(cmd, "--%s is empty", name)
		}
	}
	since := when.Since(q.Since, time.Now())
	q.Since, q.SinceTime = since.Text, since.Time
	return since, nil
}

// choosePath returns the argument, or else the working directory, or else the only mount.
func choosePath(args []string, what, remedy string) (string, error) {
	if len(args) > 0 {
		return args[0], nil
	}
	if daemon.MountAround(daemon.WorkingDir()) != "" {
		return ".", nil
	}
	if points := daemon.Places(); len(points) == 1 {
		return points[0], nil
	}
	return "", cli.Fail(what, errors.New("the working directory lies in no mount"), remedy)
}

// newLogReport counts the changes. It makes their paths relative to the requested directory, or to
// that of the requested file.
func newLogReport(log fs.Log, requested string) logReport {
	base := "/" + requested
	if !log.Dir {
		base = filepath.Dir(base)
	}
	relate := func(path []byte) (string, []byte) {
		rel, _ := filepath.Rel(base, "/"+string(path)) // both are absolute
		if utf8.ValidString(rel) {
			return rel, nil
		}
		return rel, []byte(rel)
	}
	r := logReport{[]loggedChange{}, map[string]int{}, log.Oldest, log.Truncated, log.Forgotten, log.Unlisted}
	for _, e := range log.Entries {
		c := loggedChange{LogEntry: e}
		c.Path, c.PathBytes = relate(e.Path)
		if e.From != nil {
			c.From, c.FromBytes = relate(e.From)
		}
		r.Changes = append(r.Changes, c)
		if e.What != "unknown" && e.What != "existed" {
			r.Machines[e.Machine]++
		}
	}
	return r
}

func printLog(w io.Writer, r logReport, withCounts bool) error {
	if len(r.Changes) == 0 {
		return nil
	}
	out := bufio.NewWriter(w)
	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "SNAPSHOT\tCHANGE\tMACHINE\tTIME\tPATH")
	for _, c := range r.Changes {
		at := "-"
		if !c.Time.IsZero() {
			at = c.Time.Local().Format(time.DateTime)
		}
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%s\n", cli.Escape(cmp.Or(c.Snapshot, "-")), c.What, cli.Escape(c.Machine),
			at, cli.Escape(c.describePath()))
	}
	if withCounts && len(r.Machines) > 0 {
		fmt.Fprintln(table)
		mostFirst := func(a, b string) int { return cmp.Or(r.Machines[b]-r.Machines[a], cmp.Compare(a, b)) }
		for _, name := range slices.SortedFunc(maps.Keys(r.Machines), mostFirst) {
			fmt.Fprintf(table, "%s: %s\n", cli.Escape(name), units.Count(r.Machines[name], "change"))
		}
	}
	return cmp.Or(table.Flush(), out.Flush())
}

func (c loggedChange) describePath() string {
	end := ""
	if c.Dir {
		end = "/"
	}
	switch path := c.Path + end; {
	case c.From == c.Path:
		return path + " (away and back)"
	case c.From != "":
		return path + " (from " + c.From + end + ")"
	case c.LastIn != "":
		return path + " (last in " + c.LastIn + ")"
	case c.What == "unknown":
		return path + " (a snapshot lacks this project)"
	default:
		return path
	}
}

// printLogNotes says on stderr which changes the log lacks.
func printLogNotes(cmd *cobra.Command, r logReport) {
	switch {
	case r.Oldest == "":
		cli.PrintSuccess(cmd, "The log begins with the first snapshot, and there is none yet; 'lcfs snapshot create' takes one")
	case r.Truncated:
		cli.PrintSuccess(cmd, "The log ends at snapshot %s, as it has too many changes; name a smaller directory", r.Oldest)
	case len(r.Changes) == 0:
		cli.PrintSuccess(cmd, "No changes found; the search went back to snapshot %s", r.Oldest)
	}
	for _, name := range slices.Sorted(maps.Keys(r.Unlisted)) {
		cli.PrintSuccess(cmd, "Before that snapshot, %s has made %s in the whole volume", name,
			units.Count(r.Unlisted[name], "change"))
	}
	for _, name := range slices.Sorted(maps.Keys(r.Forgotten)) {
		cli.PrintSuccess(cmd, "%s has also changed or removed %s somewhere in the volume; the masters have not recorded that",
			name, units.Count(r.Forgotten[name], "file"))
	}
}
