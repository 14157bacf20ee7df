package outage

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"lcfs/test/cluster"
)

const (
	outage = 60 * time.Second
	hang   = 5 * time.Second // the first part of the outage
	// patience is far longer than any script takes, also on a busy machine.
	patience = 10 * time.Minute
)

// A program has scripts of bash. Each runs in the program's directory of the volume, and has a
// directory outside the volume in $LOCAL. $LOCAL/begun and $LOCAL/over mark the outage.
type program struct {
	name, needs string
	prepare     string // in the second mount
	work        string // in the first mount
	gates       int    // the number of times that work runs gate
	meanwhile   string // in $LOCAL, in the middle of the outage
	check       string // in the second mount
}

const gateScript = `#!/bin/sh
touch "$LOCAL/gate-$$"
until [ -e "$LOCAL/begun" ]; do sleep 0.1; done
`

func TestWithoutMasters(t *testing.T) { runOutage(t, "master-1", "master-2", "master-3") }

func TestWithoutChunkservers(t *testing.T) { runOutage(t, "chunkserver-1", "chunkserver-2") }

func runOutage(t *testing.T, servers ...string) {
	if os.Geteuid() != 0 {
		t.Skip("only root can run programs as other users")
	}
	t.Parallel()
	c := cluster.New(t, cluster.Config{Masters: 3, Chunkservers: 2, Replicas: 2, Mounts: 2, Set: []string{"cache-size=0"}})
	began := time.Now()
	note := func(step string) { t.Logf("%s after %v", step, time.Since(began).Round(time.Second)) }
	trials := newTrials(t, c)
	runScripts(t, trials, c.Mounts[1], func(p program) string { return p.prepare })
	c.MustRun(t, "sync", c.Mounts[1])
	for _, tr := range trials {
		tr.working = tr.start(c.Mounts[0], tr.work)
	}
	for _, tr := range trials {
		tr.awaitGates()
	}

	note("the outage begins")
	withoutServers(t, c, servers, func() { mark(trials, "begun") }, func() {
		time.Sleep(outage/3 - hang)
		runScripts(t, trials, "", func(p program) string { return p.meanwhile })
		time.Sleep(outage * 2 / 3)
		for _, tr := range trials {
			if tr.working.hasEnded() {
				t.Errorf("%s has not waited for the servers", tr.name)
			}
		}
	})
	mark(trials, "over")
	note("the servers are back")

	for _, tr := range trials {
		tr.working.await()
	}
	note("the programs have ended")
	runScripts(t, trials, c.Mounts[1], func(p program) string { return p.check })
}

// withoutServers stops servers and calls first. It then kills them, calls second, and starts them
// again, also after a failure.
func withoutServers(t *testing.T, c *cluster.Cluster, servers []string, first, second func()) {
	defer c.Up(t)
	for _, name := range servers {
		c.Signal(t, name, syscall.SIGSTOP)
	}
	first()
	time.Sleep(hang)
	for _, name := range servers {
		c.Kill(t, name)
	}
	second()
}

// A trial is a program in one outage.
type trial struct {
	program
	t       *testing.T
	local   string
	working *script
}

// newTrials makes the directories of the programs. Outside CI, it leaves out a missing program.
func newTrials(t *testing.T, c *cluster.Cluster) (trials []*trial) {
	for _, p := range []program{busyPostgres, tightPostgres, gitClone, makeJobs, rsync} {
		tr := &trial{program: p, t: t, local: filepath.Join(c.Dir, p.name)}
		for _, dir := range []string{tr.local, filepath.Join(c.Mounts[1], p.name)} {
			tr.must(errors.Join(os.Mkdir(dir, 0o755), os.Chown(dir, cluster.User, cluster.User)))
		}
		gate := filepath.Join(tr.local, "gate")
		tr.must(errors.Join(os.WriteFile(gate+".text", []byte(gateScript), 0o644),
			exec.Command("install", gate+".text", gate).Run())) // a file that this process writes could be busy
		if os.Getenv("CI") != "true" && tr.command("command -v "+p.needs).Run() != nil {
			t.Run(p.name, func(t *testing.T) { t.Skip("needs ", p.needs) })
			continue
		}
		trials = append(trials, tr)
	}
	return trials
}

func (tr *trial) awaitGates() {
	cluster.Wait(tr.t, tr.name+" to be at work", func() error {
		if tr.working.hasEnded() {
			tr.working.await()
			tr.t.Fatalf("%s has ended before the outage", tr.name)
		}
		if found, _ := filepath.Glob(tr.local + "/gate-*"); len(found) < tr.gates { // a valid pattern
			return fmt.Errorf("it has reached %d of %d gates", len(found), tr.gates)
		}
		return nil
	})
}

func mark(trials []*trial, name string) {
	for _, tr := range trials {
		tr.must(os.WriteFile(filepath.Join(tr.local, name), nil, 0o644))
	}
}

func (tr *trial) must(err error) {
	tr.t.Helper()
	if err != nil {
		tr.t.Fatalf("%s: %v", tr.name, err)
	}
}

// runScripts runs a script of each program, side by side. It ends a test in which one has failed.
func runScripts(t *testing.T, trials []*trial, mount string, choose func(program) string) {
	var all []*script
	for _, tr := range trials {
		all = append(all, tr.start(mount, choose(tr.program)))
	}
	isFine := true
	for _, s := range all {
		isFine = s.await() && isFine
	}
	if !isFine {
		t.FailNow()
	}
}

// A script is a process group that runs in the background.
type script struct {
	*trial
	output string // a file
	ended  chan struct{}
	err    error
}

func (tr *trial) command(text string) *exec.Cmd {
	postgres, _ := filepath.Glob("/usr/lib/postgresql/*/bin") // Debian does not put it on PATH
	path := append([]string{tr.local, "/usr/local/bin", "/usr/bin", "/bin"}, postgres[max(0, len(postgres)-1):]...)
	cmd := cluster.CommandAs(cluster.User, "bash", "-eo", "pipefail", "-c", text)
	cmd.Dir, cmd.SysProcAttr.Setpgid = tr.local, true
	cmd.Env = []string{"LC_ALL=C", "PATH=" + strings.Join(path, ":"), "LOCAL=" + tr.local, "HOME=" + tr.local}
	return cmd
}

// start starts a script in a mount, or in $LOCAL if mount is "". The script ends with the test.
func (tr *trial) start(mount, text string) *script {
	output, err := os.CreateTemp(tr.local, "output-")
	tr.must(err)
	defer output.Close()
	cmd := tr.command(text)
	cmd.Stdout, cmd.Stderr = output, output
	if mount != "" {
		cmd.Dir = filepath.Join(mount, tr.name)
	}
	tr.must(cmd.Start())
	s := &script{trial: tr, output: output.Name(), ended: make(chan struct{})}
	go func() {
		s.err = cmd.Wait()
		close(s.ended)
	}()
	context.AfterFunc(tr.t.Context(), func() {
		if !s.hasEnded() {
			_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGTERM) // it may just have ended
		}
	})
	return s
}

func (s *script) hasEnded() bool {
	select {
	case <-s.ended:
		return true
	default:
		return false
	}
}

// await waits for the script's end, and reports whether it has succeeded. If not, the test fails.
func (s *script) await() bool {
	const most = 4000
	err := errors.New("it hangs")
	select {
	case <-s.ended:
		err = s.err
	case <-time.After(patience):
	}
	said, _ := os.ReadFile(s.output) // only for the message
	said = said[max(0, len(said)-most):]
	if err != nil {
		s.t.Errorf("%s: %v\n%s", s.name, err, said)
	} else if s != s.working && len(said) > 0 {
		s.t.Logf("%s: %s", s.name, said)
	}
	return err == nil
}
