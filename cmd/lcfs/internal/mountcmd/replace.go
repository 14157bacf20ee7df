package mountcmd

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/daemon"
	"lcfs/cmd/lcfs/internal/holder"
	"lcfs/cmd/lcfs/internal/membership"
	"lcfs/cmd/lcfs/internal/process"
	"lcfs/cmd/lcfs/internal/target"
	"lcfs/pkg/units"
)

// probeLimit is how long a new binary may take to show that it starts.
const probeLimit = 30 * time.Second

// checkReplace checks the command line of --replace.
func (o *mountOptions) checkReplace(cmd *cobra.Command, args []string) (err error) {
	if !o.replace {
		return cli.UsageError(cmd, "--all needs --replace")
	}
	cmd.Flags().Visit(func(f *pflag.Flag) {
		if !slices.Contains([]string{"replace", "all", "verbose", "config"}, f.Name) {
			err = cli.UsageError(cmd, "--replace keeps the settings of the mount, so it takes no --%s", f.Name)
		}
	})
	if o.all {
		return cmp.Or(err, cli.ExactArgs(0, "either --all or a MOUNTPOINT")(cmd, args))
	}
	return cmp.Or(err, cli.ExactArgs(1, "one MOUNTPOINT, or --all")(cmd, args))
}

// replaceWorkerAt makes this program the worker of the mount at path.
func replaceWorkerAt(cmd *cobra.Command, path string) error {
	p, _, err := target.FindMountPoint(cmd.Context(), "replace the worker of "+path, path)
	if err != nil {
		return err
	}
	return replaceWorker(cmd, p)
}

// replaceWorker makes this program the worker of all mounts of a process.
func replaceWorker(cmd *cobra.Command, p *daemon.Client) error {
	points := strings.Join(slices.Sorted(slices.Values(p.Mounts)), ", ")
	what := "replace the worker of " + points
	r, err := p.Replace(cmd.Context())
	switch {
	case p.CheckVersion() != nil:
		return cli.Fail(what, err, "")
	case errors.Is(err, daemon.ErrInside):
		return cli.Fail(what, err, "copy the program elsewhere, and run the copy")
	case cli.IsInterrupted(err):
		return cli.Fail(what, errors.New("interrupted"), "the mount goes on, with the old or the new worker")
	case errors.Is(err, daemon.ErrNoAnswer):
		return cli.Fail(what, daemon.ErrNoAnswer, "see the log of the mount")
	case err != nil:
		return &cli.Failure{What: what, Why: cli.Reason(err), Remedy: "the mount goes on with version " + p.Version,
			Status: cli.ExitFailure, Cause: err}
	}
	_, err = fmt.Fprintf(cmd.OutOrStdout(), "replaced the worker of %s: %s by %s\n", cli.Escape(points), r.From, r.To)
	return err
}

// replaceAllWorkers replaces the workers of this user's mounts of other clusters, and says what to
// do for the other mounts. Root does so for all users. It fails only if a replacement has failed.
func replaceAllWorkers(cmd *cobra.Command) error {
	all := slices.DeleteFunc(daemon.Processes(cmd.Context()), func(p *daemon.Client) bool { return len(p.Mounts) == 0 })
	for _, p := range all {
		slices.Sort(p.Devices) // the same for both sockets of a process
	}
	slices.SortFunc(all, func(a, b *daemon.Client) int {
		return cmp.Or(cmp.Compare(slices.Min(a.Mounts), slices.Min(b.Mounts)), slices.Compare(a.Devices, b.Devices))
	})
	all = slices.CompactFunc(all, func(a, b *daemon.Client) bool { return slices.Equal(a.Devices, b.Devices) })
	hint := func(format string, args ...any) { fmt.Fprintf(cmd.OutOrStdout(), format+"\n", args...) }
	failed := false
	for _, p := range all {
		switch point := slices.Min(p.Mounts); {
		case p.DataDir != "" && p.CheckVersion() == nil:
			hint("%s is a local volume, which cannot go back to an older version; to upgrade it, run: "+
				"lcfs mount --replace %s", cli.Escape(point), cli.QuoteForShell(point))
		default:
			failed = cli.Report(cmd.ErrOrStderr(), replaceWorker(cmd, p)) != 0 || failed
		}
	}
	for _, point := range daemon.Unserved(all) {
		failed = true
		cli.Report(cmd.ErrOrStderr(), target.NoAnswerError(cli.Escape(point), point))
	}
	if cli.IsRoot() {
		failed = !replaceForUsers(cmd) || failed
	}
	if failed {
		return &cli.Failure{Status: cli.ExitFailure} // the reasons are printed
	}
	return nil
}

// probeBinary runs a binary with --probe, while this worker goes on serving. It returns the
// binary's version.
func (w *worker) probeBinary(ctx context.Context, binary *os.File) (string, error) {
	var kept json.RawMessage
	if err := w.link.Process().ReadNote(settingsNote, &kept); err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(ctx, probeLimit)
	defer cancel()
	probe := exec.CommandContext(ctx, fmt.Sprint("/proc/self/fd/", binary.Fd()), "mount", "--"+holder.ProbeFlag,
		"--", w.point)
	var said bytes.Buffer
	probe.Args[0], probe.Dir, probe.Stdin, probe.Stderr = os.Args[0], "/", bytes.NewReader(kept), &said
	out, err := probe.Output()
	if ctx.Err() != nil {
		return "", fmt.Errorf("it did not start within %s", units.Duration(probeLimit))
	}
	if why, _, _ := strings.Cut(said.String(), "\n"); err != nil && why != "" {
		return "", errors.New(strings.TrimPrefix(why, "lcfs: "))
	}
	return strings.TrimSpace(string(out)), cli.WithoutPath(err)
}

// answerProbe shows that this program could take over a mount with the settings on its standard
// input. It changes nothing, and prints its version.
func answerProbe(cmd *cobra.Command) error {
	s, err := decodeSettings(cmd.InOrStdin())
	if err != nil {
		return err
	}
	points, err := process.ReadFaults()
	if err == nil {
		err = cli.Fail("start", points.At("takeover.probe"), "")
	}
	var m *membership.Membership
	if err == nil {
		m, err = membership.RefuseExpired(s.loadMembership())
	}
	if err == nil && s.dataDir == "" {
		err = m.CheckReleases(cmd.Context(), slices.Concat(s.Masters, m.Masters))
	}
	if err == nil {
		_, err = fmt.Fprintln(cmd.OutOrStdout(), cli.Version())
	}
	return err
}
