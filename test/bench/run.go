package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

// atMost bounds a row of single operations, so that a slow filesystem does not take for ever.
const atMost = 5 * time.Second

// group is a sequence of rows, each of which needs what the one before it left.
type group struct {
	name  string
	run   func(*run) error
	needs func(*run) bool // what not every place has; nil = nothing
	find  func() error    // the programs that it runs and not every machine has; nil = none
}

var groups = []group{
	{name: "sequential", run: measureSequentialIO}, {name: "random", run: measureRandomIO}, {name: "append", run: measureAppendSync},
	{name: "names", run: measureNames}, {name: "directories", run: measureDirectories}, {name: "small files", run: measureSmallFiles},
	{name: "eight at once", run: measureEightAtOnce}, {name: "source tree", run: measureSourceTree},
	{name: "programs", run: measurePrograms, needs: (*run).keepsData},
	{name: "SQLite", run: measureSQLite, needs: (*run).keepsData, find: findSQLite},
	{name: "PostgreSQL", run: measurePostgres, needs: (*run).keepsData, find: findPostgres},
	{name: "hanging server", run: measureHangingServer, needs: (*run).hasServers},
}

// run is one run of a group in one place.
type run struct {
	place  place
	dir    string // new, and removed after the group
	server int    // process id of one of several servers, if hasServers
	config
	all *results
}

// keepsData reports whether the filesystem has afterwards what was written to it.
func (r *run) keepsData() bool {
	path := filepath.Join(r.place.dir, "keeps")
	defer os.Remove(path)
	want := "this"
	err := os.WriteFile(path, []byte(want), 0o644)
	got, readErr := os.ReadFile(path)
	return err == nil && readErr == nil && string(got) == want
}

func (r *run) hasServers() bool {
	out, err := r.runShell(r.serverCommand)
	if err != nil {
		return false
	}
	r.server, err = strconv.Atoi(strings.TrimSpace(string(out)))
	return err == nil
}

func (r *run) measureGroup(g group) (err error) {
	if r.dir, err = os.MkdirTemp(r.place.dir, "bench"); err != nil {
		return err
	}
	if err := g.run(r); err != nil {
		return err
	}
	return os.RemoveAll(r.dir)
}

// measureRow times do, which returns how much it did, and notes how much that is in a second, and
// what it cost.
func (r *run) measureRow(name, unit string, do func() (float64, error)) error {
	before, err := machineCost()
	if err != nil {
		return err
	}
	start := time.Now()
	amount, err := do()
	if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	took := time.Since(start)
	after, err := machineCost()
	if err != nil {
		return err
	}
	addFigure(&r.all.Rates, figures{Row: name, Unit: unit}, r.place.name, amount/took.Seconds())
	r.noteCost(name, unit, amount, before, after)
	return nil
}

// measureLatencies is a row that repeats do, and notes also how long it took half of the times, and
// 99 times in 100.
func (r *run) measureLatencies(name string, n int, do func(i int) error) error {
	var took []float64
	if err := r.measureRow(name, "op/s", func() (float64, error) {
		return repeatWithinLimit(n, func(i int) error {
			start := time.Now()
			err := do(i)
			took = append(took, float64(time.Since(start).Nanoseconds())/1000)
			return err
		})
	}); err != nil {
		return err
	}
	slices.Sort(took)
	for _, p := range []int{50, 99} {
		addFigure(&r.all.Rates, figures{Row: fmt.Sprintf("%s: p%d", name, p), Unit: "µs, less is better", Less: true}, r.place.name,
			took[(len(took)-1)*p/100])
	}
	return nil
}

// repeatWithinLimit repeats do up to n times and for a limited time, and returns how often.
func repeatWithinLimit(n int, do func(i int) error) (float64, error) {
	start := time.Now()
	for i := range n {
		if err := do(i); err != nil || time.Since(start) > atMost {
			return float64(i + 1), err
		}
	}
	return float64(n), nil
}

const dropCaches = "sync; echo 3 > /proc/sys/vm/drop_caches"

// dropCaches empties the caches of the kernel, and of the filesystem if the command does that.
func (r *run) dropCaches() error {
	if _, err := r.runShell(r.cold); err != nil {
		return fmt.Errorf("emptying caches: %w", err)
	}
	return nil
}

// runShell runs a command that finds the place's name in $1.
func (r *run) runShell(command string) ([]byte, error) {
	var said strings.Builder
	cmd := exec.Command("bash", "-c", "set -e; "+command, "bash", r.place.name)
	cmd.Stderr = &said
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%w: %s", err, said.String())
	}
	return out, err
}
