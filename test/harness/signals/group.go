package signals

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"
)

const (
	logName, lockName = "log", "lock"
	// hangsAfter is far longer than a round takes, also on a busy machine.
	hangsAfter = 3 * time.Minute
)

// Group is the programs of one shared directory. Only the test's goroutine uses it.
type Group struct {
	t       testing.TB
	dirs    []string
	inputs  []io.Closer
	running sync.WaitGroup
	reports []report // by the numbers of the programs
}

// Start creates the directory name at the top of a volume, and starts two programs in each of the
// volume's mounts. A program that fails makes the test fail at once. The end of the test kills the
// programs.
func Start(t testing.TB, name string, mounts ...string) *Group {
	t.Helper()
	g := &Group{t: t, reports: make([]report, 2*len(mounts))}
	for _, mount := range mounts {
		g.dirs = append(g.dirs, filepath.Join(mount, name))
	}
	g.must(errors.Join(os.Mkdir(g.dirs[0], 0o777), os.Chmod(g.dirs[0], 0o777)))
	for _, file := range []string{logName, lockName} {
		path := filepath.Join(g.dirs[0], file)
		g.must(errors.Join(os.WriteFile(path, nil, 0o666), os.Chmod(path, 0o666)))
	}
	for i := range g.reports {
		g.startProgram(orders{Number: i, Restart: i%2 == 0, Dir: g.dirs[i/2], Other: g.dirs[(i/2+1)%len(mounts)]})
	}
	return g
}

func (g *Group) startProgram(o orders) {
	text, err := json.Marshal(o)
	g.must(err)
	var out, said bytes.Buffer
	cmd := exec.CommandContext(g.t.Context(), os.Args[0])
	cmd.Env, cmd.Stdout, cmd.Stderr = append(os.Environ(), ordersVariable+"="+string(text)), &out, &said
	in, err := cmd.StdinPipe()
	g.must(errors.Join(err, cmd.Start()))
	g.inputs = append(g.inputs, in)
	// A killed program may wait for its mount, so the test may end before the program.
	var failing sync.Mutex
	g.t.Cleanup(failing.Lock)
	g.running.Go(func() {
		err := cmd.Wait()
		if err == nil {
			err = json.Unmarshal(out.Bytes(), &g.reports[o.Number])
		}
		if err != nil && g.t.Context().Err() == nil && failing.TryLock() {
			defer failing.Unlock()
			g.t.Errorf("a program with signals (SA_RESTART: %v) fails: %v: %s", o.Restart, err, &said)
		}
	})
}

// BeginStop tells the programs to end, and does not wait. Several groups can so end side by side.
func (g *Group) BeginStop() {
	for _, in := range g.inputs {
		_ = in.Close() // it may be closed already
	}
}

// Stop lets the programs finish their rounds, checks their directory in each mount, and removes it.
// It returns a line of figures. It ends a test that has failed.
func (g *Group) Stop() string {
	g.t.Helper()
	g.BeginStop()
	ended := make(chan struct{})
	go func() { g.running.Wait(); close(ended) }()
	select {
	case <-ended:
	case <-time.After(hangsAfter):
		g.t.Errorf("a program with signals hangs in %s", g.dirs)
	}
	if g.t.Failed() {
		g.t.FailNow()
	}
	for _, dir := range g.dirs {
		g.must(checkDir(dir, g.reports))
	}
	g.must(os.RemoveAll(g.dirs[0]))
	var all report
	for _, r := range g.reports {
		all.Calls, all.Longest = all.Calls+r.Calls, max(all.Longest, r.Longest)
	}
	return fmt.Sprintf("the programs with signals have made %d calls; the longest took %v", all.Calls, all.Longest)
}

// checkDir expects only the lock and the log, which has each program's lines once and in order.
func checkDir(dir string, reports []report) error {
	if names, err := os.ReadDir(dir); err != nil || len(names) != 2 {
		return errors.Join(err, fmt.Errorf("%s has %v, want only the lock and the log", dir, names))
	}
	log, err := os.ReadFile(filepath.Join(dir, logName))
	if err != nil {
		return err
	}
	seen := map[int]int{}
	for line := range strings.Lines(string(log)) {
		var program int
		_, _ = fmt.Sscan(line, &program) // the comparison finds a broken line
		seen[program]++
		if want := formatLine(program, seen[program]); line != want {
			return fmt.Errorf("the log in %s has %q, want %q", dir, line, want)
		}
	}
	for program, r := range reports {
		if seen[program] != r.Lines {
			return fmt.Errorf("the log in %s has %d lines of program %d, want %d", dir, seen[program], program, r.Lines)
		}
	}
	return nil
}

func (g *Group) must(err error) {
	g.t.Helper()
	if err != nil {
		g.t.Fatal(err)
	}
}
