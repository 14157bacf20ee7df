package clientcmd

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/transfer"
	"lcfs/pkg/platform"
	"lcfs/pkg/units"
)

const aboutPlaces = `TARGET is the name of the copy, so the same command can run again; it then skips the files with equal size and
time. The copies go into TARGET if it ends in a slash or is '.', if there are several, or if a file meets a directory.
Missing directories are created, and nothing is deleted. After an interruption, the same command resumes the files of
16 MiB or more.

At a terminal, the command asks before it replaces a file that is newer than its source. Elsewhere it replaces that file,
and names it. --update leaves newer files alone.

A file appears when it is complete, with its time and permissions. A file that replaces another keeps that one's owner and
permissions. Symbolic links are copied as links, except on Windows. The command names each file that it leaves out, goes
on, and ends with 1.`

// maxListed is the most names in each list of the JSON, except the plan.
const maxListed = 10_000

// copyRun is one run of get or put.
type copyRun struct {
	volumeFlags
	ignoreTimes, asJSON bool
	update, dryRun      bool
	exclude             []string

	patterns []transfer.Pattern
	counts   transfer.Counts
	leftOut  []leftOut
	newer    newerFiles
	plan     []transfer.Step
}

type leftOut struct {
	Path string `json:"path"`
	Why  string `json:"why"`
}

func (r *copyRun) declare(cmd *cobra.Command) {
	r.volumeFlags.declare(cmd)
	cmd.Flags().BoolVar(&r.ignoreTimes, "ignore-times", false, "also copy the files with equal size and time")
	cmd.Flags().BoolVarP(&r.update, "update", "u", false, "leave the files alone that are newer than their source")
	cmd.Flags().BoolVarP(&r.dryRun, "dry-run", "n", false, "show the plan, and change nothing")
	cmd.Flags().StringArrayVar(&r.exclude, "exclude", nil,
		"skip the names that match this `pattern`, such as *.tmp or build/cache; can be repeated")
	cli.DeclareYes(cmd)
	cmd.Flags().BoolVar(&r.asJSON, "json", false, "print JSON")
	cmd.Flags().BoolP("recursive", "r", true, "copy directories with their content, as always")
	_ = cmd.Flags().MarkHidden("recursive") // the flag exists
}

// splitArgs returns the sources, and the target, which is "." if there is only one argument.
func splitArgs(args []string) (sources []string, target string) {
	if len(args) == 1 {
		return args, "."
	}
	return args[:len(args)-1], args[len(args)-1]
}

// checkFlags reads the patterns, and refuses the options that mean nothing for a pipe.
func (r *copyRun) checkFlags(cmd *cobra.Command, isStream bool) error {
	choosesFiles := r.dryRun || r.update || len(r.exclude) > 0
	if isStream && choosesFiles {
		return cli.UsageError(cmd, "--dry-run, --update and --exclude do not work with '-'")
	}
	for _, text := range r.exclude {
		meanings, err := transfer.ParsePatterns(text, platform.System)
		if err != nil {
			return cli.UsageError(cmd, "--exclude %.100q is no pattern: %v", text, err)
		}
		r.patterns = append(r.patterns, meanings...)
	}
	return nil
}

// runCopy shows the progress and the result of a copy.
func (r *copyRun) runCopy(ctx context.Context, cmd *cobra.Command, s session, target string,
	run func(transfer.Options) error) error {
	o := transfer.Options{IgnoreTimes: r.ignoreTimes, System: platform.System, Counts: &r.counts, Exclude: r.patterns,
		User:       fmt.Sprint(s.member.Keys.MemberKey(), "/", os.Getuid()),
		KeepDraft:  func(source, draft string) { noteKeptDraft(cmd, source, draft) },
		LeaveOut:   func(path string, why error) { r.noteLeftOut(cmd, path, why) },
		MayReplace: func(c transfer.Conflict) (bool, error) { return r.settleConflict(ctx, cmd, c) }}
	if r.dryRun {
		o.Plan = func(step transfer.Step) { r.plan = append(r.plan, step) }
	}
	began := time.Now()
	end := cli.ShowProgress(ctx, cmd.ErrOrStderr(), func() string { return r.describeProgress(time.Since(began)) })
	err := run(o)
	end()
	if r.counts.Undated.Load() > 0 {
		cli.PrintWarning(cmd, "the disk has refused the times of the copies, so they look newer than their sources")
	}
	if err != nil {
		return explainPath(cmd.Name(), err)
	}
	err = r.printResult(cmd)
	result := r.describeResult(target)
	if left := r.counts.LeftOut.Load(); left > 0 {
		remedy := "mend the causes above, and run the command again"
		if left == r.newer.declined {
			remedy = "--update leaves newer files alone without a question"
		}
		return &cli.Failure{What: cmd.Name(), Why: fmt.Sprintf("%s, %d not copied", result, left),
			Remedy: remedy, Status: cli.ExitFailure}
	}
	if !r.asJSON && term.IsTerminal(int(os.Stderr.Fd())) {
		cli.PrintSuccess(cmd, "%s", result)
	}
	return err
}

func (r *copyRun) noteLeftOut(cmd *cobra.Command, path string, why error) {
	cli.NewProgressLine(cmd.ErrOrStderr()).Clear()
	cmd.PrintErrf("lcfs: %s is left out: %s\n", cli.Escape(path), cli.EscapeMessage(cli.Reason(why)))
	if len(r.leftOut) < maxListed {
		r.leftOut = append(r.leftOut, leftOut{path, cli.Reason(why)})
	}
}

func noteKeptDraft(cmd *cobra.Command, source, draft string) {
	cli.NewProgressLine(cmd.ErrOrStderr()).Clear()
	cmd.PrintErrf("lcfs: a part of %s stays in %s; the same command resumes it\n", cli.Escape(source), cli.Escape(draft))
}

// printResult writes the JSON, or the plan of a dry run.
func (r *copyRun) printResult(cmd *cobra.Command) error {
	slices.SortFunc(r.plan, func(a, b transfer.Step) int { return strings.Compare(a.To, b.To) })
	if !r.asJSON {
		out := bufio.NewWriter(cmd.OutOrStdout())
		for _, s := range r.plan {
			fmt.Fprintf(out, "%-13s %s\n", s.Action, cli.Escape(s.To))
		}
		return explainPath(cmd.Name(), out.Flush())
	}
	result := map[string]any{"copied": r.counts.Copied.Load(), "bytes": r.counts.Bytes.Load(),
		"resumed_bytes": r.counts.Resumed.Load(),
		"unchanged":     r.counts.Unchanged.Load(), "left_out": r.counts.LeftOut.Load(),
		"names_left_out": append([]leftOut{}, r.leftOut...),
		"newer":          r.newer.count, "names_newer": append([]newerFile{}, r.newer.files...)}
	if r.dryRun {
		result["plan"] = append([]transfer.Step{}, r.plan...)
	}
	return cli.PrintJSON(cmd.OutOrStdout(), result)
}

func (r *copyRun) describeResult(target string) string {
	verb := "copied"
	if r.dryRun {
		verb = "would be copied"
	}
	result := fmt.Sprintf("%s (%s) %s to %s, %d unchanged", units.Count(r.counts.Copied.Load(), "file"),
		cli.Size(uint64(r.counts.Bytes.Load())), verb, target, r.counts.Unchanged.Load())
	if resumed := r.counts.Resumed.Load(); resumed > 0 {
		result += ", " + cli.Size(uint64(resumed)) + " resumed"
	}
	if r.update && r.newer.count > 0 {
		result += fmt.Sprintf(", %d newer there", r.newer.count)
	}
	return result
}

func (r *copyRun) describeProgress(took time.Duration) string {
	if r.newer.isAsking.Load() {
		return ""
	}
	if r.dryRun {
		return fmt.Sprintf("%d to copy, %d unchanged", r.counts.Copied.Load(), r.counts.Unchanged.Load())
	}
	sent, begun := uint64(r.counts.Sent()), uint64(r.counts.Begun.Load())
	line := fmt.Sprintf("%d copied, %d unchanged, %s at %s/s", r.counts.Copied.Load(), r.counts.Unchanged.Load(),
		cli.Size(sent), cli.Size(uint64(float64(sent)/took.Seconds())))
	if begun > sent+1<<20 {
		line += ", at least " + cli.Size(begun-sent) + " to go"
	}
	return line
}
