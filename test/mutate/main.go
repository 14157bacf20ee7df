package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/moby/sys/mountinfo"
	"github.com/spf13/pflag"
)

type options struct {
	since, run     string
	exec, sizes    string
	gate           bool
	seed           uint64
	count          int
	slack          time.Duration
	bugs, packages []string
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM,
		syscall.SIGHUP, syscall.SIGPIPE)
	status := run(ctx, os.Args[1:], os.Stdout, os.Stderr)
	stop()
	os.Exit(status)
}

// run is the whole command, and returns its exit status.
func run(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	o, err := parseOptions(args)
	var s *search
	if err == nil {
		s, err = searchInCopy(ctx, o, stderr)
	}
	if ctx.Err() != nil {
		err = errors.New("interrupted")
	}
	if err != nil {
		fmt.Fprintln(stderr, "mutate:", err)
		return 2
	}
	s.printReport(stdout)
	return min(len(s.listAlive(s.bugs)), 1)
}

func parseOptions(args []string) (o options, err error) {
	flags := pflag.NewFlagSet("mutate", pflag.ContinueOnError)
	flags.SetOutput(io.Discard)
	flags.StringVar(&o.since, "since", "", "")
	flags.Uint64Var(&o.seed, "seed", 1, "")
	flags.IntVar(&o.count, "count", 20, "")
	flags.StringSliceVar(&o.bugs, "bug", nil, "")
	flags.StringVar(&o.run, "run", "", "")
	flags.StringVar(&o.exec, "exec", "env", "")              // test/isolate
	flags.StringVar(&o.sizes, "sizes", "bin/test-sizes", "") // test/sizes
	flags.BoolVar(&o.gate, "gate", false, "")
	flags.DurationVar(&o.slack, "slack", 30*time.Second, "")
	err = flags.Parse(args)
	o.packages = flags.Args()
	switch {
	case err != nil:
	case o.since == "" && o.bugs == nil:
		err = errors.New("--since COMMIT is missing")
	case o.bugs != nil && (o.since != "" || len(o.packages) > 0):
		err = errors.New("--bug goes with neither --since nor a package")
	case o.count < 1:
		err = errors.New("--count must be 1 or more")
	default:
		return o, nil
	}
	return o, fmt.Errorf("%w; see scripts/soak -h", err)
}

// searchInCopy copies the tree in the working directory, plants the bugs there and runs the tests.
func searchInCopy(ctx context.Context, o options, progress io.Writer) (s *search, err error) {
	pattern, err := regexp.Compile(o.run)
	if err != nil {
		return nil, fmt.Errorf("--run: %w", err)
	}
	// The tests get this directory as TMPDIR. Its name is short, because paths of sockets must be.
	work, err := os.MkdirTemp("", "mut")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, removeWork(work)) }()
	s = &search{tree: &tree{dir: work + "/tree", exec: o.exec}, pattern: pattern, slack: o.slack, progress: progress,
		cleanRuns: map[testName]outcome{}}
	if _, err = readOutput(exec.Command("sh", "-ec", copyScript, s.dir)); err != nil {
		return nil, err
	}
	if s.packages, err = s.listPackages(ctx, "./..."); err != nil {
		return nil, err
	}
	if o.gate {
		if s.gate, err = s.listGateTests(o.sizes); err != nil {
			return nil, err
		}
	}
	if s.bugs, err = s.chooseBugs(ctx, o); err != nil {
		return nil, err
	}
	slices.SortFunc(s.bugs, func(a, b *bug) int { return cmp.Or(cmp.Compare(a.file, b.file), a.start-b.start) })
	if err := errors.Join(os.Chmod(work, os.ModeSticky|0o777), plantBugs(s.dir, s.module, s.bugs)); err != nil {
		return nil, err
	}
	return s, s.tryAll(ctx)
}

// chooseBugs returns the bugs that the options name or draw.
func (s *search) chooseBugs(ctx context.Context, o options) (bugs []*bug, err error) {
	for _, name := range slices.Compact(slices.Sorted(slices.Values(o.bugs))) {
		b, err := findBug(s.dir, name)
		if err != nil {
			return nil, err
		}
		bugs = append(bugs, b)
	}
	if bugs != nil {
		return bugs, nil
	}
	commit, err := exec.Command("git", "rev-parse", "--verify", "--end-of-options", o.since+"^{commit}").Output()
	if err != nil {
		return nil, fmt.Errorf("git knows no commit %s", o.since)
	}
	if len(o.packages) == 0 {
		o.packages = []string{"./..."}
	}
	conditions, err := s.listChangedConditions(ctx, strings.TrimSpace(string(commit)), o.packages)
	if err == nil && len(conditions) == 0 {
		err = fmt.Errorf("no condition with && or || in %s has changed since %s", strings.Join(o.packages, " "), o.since)
	}
	if err != nil {
		return nil, err
	}
	bugs = drawBugs(conditions, o.seed, o.count)
	fmt.Fprintf(s.progress, "seed %d draws %d of %d changed conditions\n", o.seed, len(bugs), len(conditions))
	return bugs, nil
}

// removeWork removes the working directory. A killed test leaves its mounts there if it had no
// mount namespace.
func removeWork(dir string) error {
	mounts, err := mountinfo.GetMounts(mountinfo.PrefixFilter(dir))
	for _, m := range slices.Backward(mounts) {
		if syscall.Unmount(m.Mountpoint, syscall.MNT_DETACH) != nil {
			_, failure := readOutput(exec.Command("fusermount3", "-uz", m.Mountpoint))
			err = errors.Join(err, failure)
		}
	}
	if err != nil {
		return err
	}
	return os.RemoveAll(dir)
}

func (s *search) printReport(w io.Writer) {
	for _, b := range s.bugs {
		if b.foundBy != "" {
			fmt.Fprintf(w, "found: %s:%d by %s\n", b.file, b.line, b.foundBy)
		}
	}
	survivors := s.listAlive(s.bugs)
	for _, b := range survivors {
		fmt.Fprintf(w, "\nsurvived: %s:%d\n  original: %s\n  with bug: %s\n", b.file, b.line, b.before, b.after)
		tests := ""
		for _, folder := range s.listStages() {
			if folder == path.Dir(b.file) || s.isNear(folder, b.file) {
				tests += s.describeTests(folder, b)
			}
		}
		again := "scripts/soak mutate --bug " + b.name
		if s.gate != nil {
			again += " --gate"
		}
		fmt.Fprintf(w, "%s  again: %s\n", cmp.Or(tests, "  no test ran\n"), again)
	}
	fmt.Fprintf(w, "\nfound %d of %d\n", len(s.bugs)-len(survivors), len(s.bugs))
}

// describeTests returns a line about the tests of a folder that a bug has survived, if any ran.
func (s *search) describeTests(folder string, b *bug) string {
	var all, useless int
	for test, clean := range s.cleanRuns {
		if test.folder == folder {
			if all++; !clean.passed {
				useless++
			}
		}
	}
	if all == 0 {
		return ""
	}
	line := fmt.Sprintf("  ./%s: %d tests ran", folder, all)
	if useless > 0 {
		line += fmt.Sprintf(", %d of them skipped or failing without a bug", useless)
	}
	tried := slices.Sorted(slices.Values(b.tried[folder]))
	if len(tried) == 0 {
		return line + fmt.Sprintf("; no passing test makes the operand %t\n", !b.neutral)
	}
	if len(tried) > 8 {
		tried = append(tried[:8], fmt.Sprintf("and %d more", len(tried)-8))
	}
	return line + "; these pass with the bug: " + strings.Join(tried, " ") + "\n"
}
