package crowd

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"

	"lcfs/test/cluster"
	"lcfs/test/harness"
)

func TestMain(m *testing.M) {
	Main()
	os.Exit(m.Run())
}

// TestCrowd has all in one mount, or in the directory LCFS_TEST_DIR.
func TestCrowd(t *testing.T) {
	dir := os.Getenv("LCFS_TEST_DIR")
	if dir == "" {
		dir = cluster.New(t, cluster.Config{Masters: 1, Chunkservers: 1, Replicas: 1, Mounts: 1}).Mounts[0]
	} else {
		dir = makeTempDir(t, dir)
	}
	runRounds(t, []string{dir}, 1000, func(_ *Plan, over <-chan struct{}) { <-over })
}

// makeTempDir makes a directory that goes with the test, or with its process.
func makeTempDir(t *testing.T, parent string) string {
	dir, err := os.MkdirTemp(parent, "crowd-")
	if err != nil {
		t.Fatal(err)
	}
	harness.RunAtEnd(t, `rm -rf "$0"`, dir)
	return dir
}

// runRounds has a crowd work in these mounts, with one seed after another. trouble
// returns when over closes. Programs do all steps only if scripts/soak runs this.
func runRounds(t *testing.T, mounts []string, steps int, trouble func(plan *Plan, over <-chan struct{})) {
	if !isSoak() {
		steps /= 3
	}
	forSeeds(t, func(seed uint64) {
		plan := &Plan{Seed: seed, Programs: 5, Steps: steps, Stay: []int{2, 10, 50}[seed%3],
			Bystanders: []int{1000, 100, 300}[seed%3]}
		for _, mount := range mounts {
			plan.Dirs = append(plan.Dirs, filepath.Join(mount, fmt.Sprint("crowd-", seed)))
		}
		runRound(t, plan, trouble)
	})
}

// isSoak reports whether scripts/soak runs the test.
func isSoak() bool { return os.Getenv("LCFS_TEST_ROUNDS") != "" }

// forSeeds runs a round for each seed, until one fails.
func forSeeds(t *testing.T, round func(seed uint64)) {
	first := harness.Seed(t)
	for seed := first; seed < first+harness.EnvNumber(t, "LCFS_TEST_ROUNDS", 1) && !t.Failed(); seed++ {
		env := ""
		if isSoak() { // the rounds are longer then
			env = "LCFS_TEST_ROUNDS=1 "
		}
		t.Logf("again with: %sscripts/test --seed %d -run=%s ./test/crowd", env, seed, t.Name())
		round(seed)
	}
}

// runRound has a crowd work until each program has done its steps.
func runRound(t *testing.T, plan *Plan, trouble func(*Plan, <-chan struct{})) {
	if err := plan.Prepare(); err != nil {
		t.Fatal(err)
	}
	var all []*process
	for i := range plan.Programs {
		all = append(all, startProcess(t, plan, Work, i+1))
	}
	for i := range plan.Dirs {
		all = append(all, startProcess(t, plan, Look, i), startProcess(t, plan, Tools, i))
	}
	runBeside(t, all, func(over <-chan struct{}) { trouble(plan, over) })
	if out, err := exec.Command("rm", "-r", plan.Dirs[0]).CombinedOutput(); err != nil && !t.Failed() {
		t.Errorf("remove all: %v\n%s", err, out)
	}
}

// runBeside runs trouble beside the processes, and waits for both. over closes when the processes
// have ended.
func runBeside(t *testing.T, all []*process, trouble func(over <-chan struct{})) {
	over := make(chan struct{})
	go func() {
		awaitPrograms(t, all)
		close(over)
	}()
	defer func() { // trouble may end the test
		stopProcesses(all)
		<-over
	}()
	trouble(over)
	<-over
}

// process is one of the crowd. It ends when stop closes, also with the process of the test.
type process struct {
	*exec.Cmd
	role string
	stop io.Closer
	said bytes.Buffer
}

func startProcess(t *testing.T, plan *Plan, role string, number int) *process {
	t.Helper()
	its := *plan
	its.Role, its.Number = role, number
	p := &process{Cmd: exec.Command(os.Args[0]), role: role}
	// a signal ends a call while no server is there
	p.Env = append(os.Environ(), its.encodeForEnv(), "GODEBUG=asyncpreemptoff=1")
	p.Stdout, p.Stderr = &p.said, &p.said
	stop, err := p.StdinPipe()
	if err == nil {
		err = p.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	p.stop = stop
	return p
}

// awaitPrograms waits until all that work have done so, or one process has found something
// wrong, and ends the others.
func awaitPrograms(t *testing.T, all []*process) {
	var running sync.WaitGroup
	var working atomic.Int32
	for _, p := range all {
		if p.role == Work {
			working.Add(1)
		}
	}
	for _, p := range all {
		running.Go(func() {
			err := p.Wait()
			if err != nil {
				t.Errorf("%v\n%s", err, &p.said)
			} else if p.said.Len() > 0 {
				t.Logf("%s", bytes.TrimSpace(p.said.Bytes()))
			}
			if err != nil || p.role == Work && working.Add(-1) == 0 {
				stopProcesses(all)
			}
		})
	}
	running.Wait()
}

func stopProcesses(all []*process) {
	for _, p := range all {
		_ = p.stop.Close()
	}
}
