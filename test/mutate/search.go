package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
)

// cleanLimit is the time limit of a clean run, which has no bug.
const cleanLimit = 10 * time.Minute

// search runs tests against the bugs that are planted in a tree.
type search struct {
	*tree
	bugs     []*bug
	pattern  *regexp.Regexp // of the tests
	slack    time.Duration  // see limitAfter
	progress io.Writer

	mu        sync.Mutex           // for the bugs' results, the progress and these fields
	cleanRuns map[testName]outcome // a package may be tried for its own bugs, and later for others
}

type testName struct{ folder, name string }

func (n testName) String() string { return "./" + n.folder + " " + n.name }

// outcome is the result of one run of a test. A skipped test has neither passed nor failed.
type outcome struct {
	passed, failed bool
	timedOut       bool
	elapsed        time.Duration
	counted        []*bug // the bugs whose operands counted
}

// tryAll tries the tests of each bug's own package, and then those of the packages near it.
func (s *search) tryAll(ctx context.Context) error {
	isOwn := func(folder, file string) bool { return folder == path.Dir(file) }
	for _, belongs := range []func(folder, file string) bool{isOwn, s.isNear} {
		for _, folder := range s.listStages() {
			bugs := slices.DeleteFunc(s.listAlive(s.bugs), func(b *bug) bool { return !belongs(folder, b.file) })
			if err := s.tryPackage(ctx, folder, bugs); err != nil {
				return err
			}
		}
	}
	return nil
}

// tryPackage runs the tests of a folder until they have found the bugs.
func (s *search) tryPackage(ctx context.Context, folder string, bugs []*bug) error {
	tests, err := s.listTests(folder, s.pattern)
	if err != nil || len(tests) == 0 || len(bugs) == 0 {
		return err
	}
	fmt.Fprintf(s.progress, "./%s: %d tests for %d bugs\n", folder, len(tests), len(bugs))
	if strings.HasPrefix(folder, "test/") {
		if _, err := readOutput(s.command(ctx, ".", "scripts/build")); err != nil {
			return err
		}
	}
	if _, err := readOutput(s.command(ctx, folder, "go", "test", "-c", "-vet=off", "-ldflags=-s -w",
		"-o", s.programPath(folder))); err != nil {
		return err
	}
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(runtime.NumCPU() + 2) // most tests wait more than they compute
	reported := time.Now()
	for i, name := range tests {
		group.Go(func() error { return s.tryTest(ctx, testName{folder, name}, bugs) })
		if time.Since(reported) > time.Minute {
			reported = time.Now()
			s.mu.Lock()
			fmt.Fprintf(s.progress, "  test %d of %d\n", i+1, len(tests))
			s.mu.Unlock()
		}
	}
	return group.Wait()
}

func (s *search) programPath(folder string) string {
	return filepath.Join(s.dir, "bin", folder, path.Base(folder)+".test")
}

func (s *search) listAlive(bugs []*bug) []*bug {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(bugs), func(b *bug) bool { return b.foundBy != "" })
}

// tryTest runs a test without a bug, and then with the bugs that can change it.
func (s *search) tryTest(ctx context.Context, test testName, bugs []*bug) (err error) {
	if !s.isAlive(bugs...) {
		return nil
	}
	s.mu.Lock()
	clean, known := s.cleanRuns[test]
	s.mu.Unlock()
	if !known {
		if clean, err = s.runTest(ctx, test, cleanLimit); err != nil {
			return err
		}
		s.recordCleanRun(test, clean)
	}
	if !clean.passed {
		return nil
	}
	bugs = slices.DeleteFunc(s.listAlive(bugs), func(b *bug) bool { return !slices.Contains(clean.counted, b) })
	var together outcome
	if len(bugs) > 1 { // most tests find nothing, and one run shows that for all bugs
		if together, err = s.runTest(ctx, test, s.limitAfter(clean), bugs...); err != nil {
			return err
		}
	}
	for _, b := range bugs {
		if together.passed {
			s.recordTrial(test, b, together)
		} else if err == nil && s.isAlive(b) {
			err = s.tryBug(ctx, test, clean, b)
		}
	}
	return err
}

// tryBug runs a test with one bug. A failure counts only if the test then passes without the bug,
// and fails with it again: the test may be unsteady, or the machine may have become slow.
func (s *search) tryBug(ctx context.Context, test testName, clean outcome, b *bug) error {
	o, err := s.runTest(ctx, test, s.limitAfter(clean), b)
	if err == nil && o.failed && s.isAlive(b) {
		if clean, err = s.runTest(ctx, test, cleanLimit); err != nil || !clean.passed {
			s.recordCleanRun(test, clean)
			return err
		}
		o, err = s.runTest(ctx, test, s.limitAfter(clean), b)
	}
	s.recordTrial(test, b, o)
	return err
}

// limitAfter returns a test's time limit with bugs, given a run without.
func (s *search) limitAfter(clean outcome) time.Duration { return s.slack + 3*clean.elapsed }

func (s *search) isAlive(bugs ...*bug) bool { return len(s.listAlive(bugs)) > 0 }

func (s *search) recordCleanRun(test testName, o outcome) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cleanRuns[test] = o
	if o.failed {
		fmt.Fprintf(s.progress, "  %s fails without a bug, and does not count\n", test.name)
	}
}

func (s *search) recordTrial(test testName, b *bug, o outcome) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if o.passed {
		b.tried[test.folder] = append(b.tried[test.folder], test.name)
	} else if o.failed && b.foundBy == "" {
		if b.foundBy = test.String(); o.timedOut {
			b.foundBy += ", which hangs"
		}
		fmt.Fprintf(s.progress, "  %s finds %s:%d\n", test.name, b.file, b.line)
	}
}

// runTest runs a test once, with some bugs switched on.
func (s *search) runTest(ctx context.Context, test testName, limit time.Duration, bugs ...*bug) (o outcome, err error) {
	marks, err := os.MkdirTemp(filepath.Dir(s.dir), "marks")
	if err != nil {
		return o, err
	}
	defer os.RemoveAll(marks)
	if err := os.Chmod(marks, 0o777); err != nil { // some tests run lcfs as another user
		return o, err
	}
	numbers := ""
	for _, b := range bugs {
		numbers += fmt.Sprint(b.number, " ")
	}
	limited, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	// The limit on memory ends a bug that allocates in an endless loop.
	cmd := s.command(limited, test.folder, "prlimit", fmt.Sprint("--data=", 4<<30), s.programPath(test.folder),
		"-test.run=^"+test.name+"$", "-test.v", "-test.failfast", "-test.paniconexit0")
	cmd.Env = append(cmd.Env, "MUTATE_BUGS="+numbers, "MUTATE_MARKS="+marks)
	started := time.Now()
	out, err := cmd.CombinedOutput()
	if ctx.Err() != nil || cmd.ProcessState == nil {
		return o, cmp.Or(ctx.Err(), err)
	}
	o = outcome{failed: err != nil, timedOut: limited.Err() != nil, elapsed: time.Since(started),
		passed: err == nil && strings.Contains(string(out), "--- PASS: "+test.name+" (")}
	for _, b := range s.bugs {
		if _, err := os.Stat(filepath.Join(marks, strconv.Itoa(b.number))); err == nil {
			o.counted = append(o.counted, b)
		}
	}
	return o, nil
}
