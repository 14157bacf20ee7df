package top

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"lcfs/internal/top"
	"lcfs/test/cluster"
	"lcfs/test/harness"
)

const ann, bob = 1001, 1002

// rig is a cluster with the mounts a and b, whose top every user may change.
type rig struct {
	*testing.T
	*cluster.Cluster
	a, b    string
	program string // a copy of lcfs that every user can run
}

func newRig(t *testing.T, config cluster.Config) *rig {
	config.Masters, config.Chunkservers, config.Replicas, config.Mounts = 1, 1, 1, 2
	c := cluster.New(t, config)
	r := &rig{T: t, Cluster: c, a: c.Mounts[0], b: c.Mounts[1], program: filepath.Join(c.Dir, "lcfs")}
	harness.Output(t, exec.Command("install", c.Command().Path, r.program))
	r.shell(0, r.a, "chmod 777 .")
	return r
}

func (r *rig) command(uid uint32, dir, script string) *exec.Cmd {
	return cluster.CommandAs(uid, "sh", "-ec", `cd "$0"; `+script, dir)
}

func (r *rig) shell(uid uint32, dir, script string) string {
	r.Helper()
	return string(harness.Output(r, r.command(uid, dir, script)))
}

// start runs a script until the test ends, and returns its pid.
func (r *rig) start(uid uint32, dir, script string) uint32 {
	r.Helper()
	cmd := r.command(uid, dir, script)
	cmd.SysProcAttr.Setpgid = true
	if err := cmd.Start(); err != nil {
		r.Fatal(err)
	}
	r.Cleanup(func() {
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
		_ = cmd.Wait()
	})
	return uint32(cmd.Process.Pid)
}

// freeze stops a process of the cluster until the test ends, or until the call of thaw.
func (r *rig) freeze(name string) (thaw func()) {
	r.Signal(r, name, syscall.SIGSTOP)
	thaw = func() { r.Signal(r, name, syscall.SIGCONT) }
	r.Cleanup(thaw)
	return thaw
}

func (r *rig) sample(uid uint32, path string) (report top.Report) {
	r.Helper()
	out := harness.Output(r, cluster.CommandAs(uid, r.program, "top", "--once", "--json", path))
	if err := json.Unmarshal(out, &report); err != nil {
		r.Fatalf("%v in %s", err, out)
	}
	return report
}

// awaitReport samples a mount until a report fits.
func (r *rig) awaitReport(uid uint32, mount, what string, fits func(top.Report) bool) (report top.Report) {
	r.Helper()
	cluster.Wait(r, what, func() error {
		report = r.sample(uid, mount)
		if !fits(report) {
			return fmt.Errorf("the report is %+v", report)
		}
		return nil
	})
	return report
}

// awaitCause waits for a report of mount a in which a program of ann mostly waits for a cause, and
// whose remedy has a text.
func (r *rig) awaitCause(name string, cause top.Cause, remedy string) top.Report {
	r.Helper()
	return r.awaitReport(0, r.a, fmt.Sprint(name, " to wait for ", cause), func(report top.Report) bool {
		waits := func(p top.Program) bool { return p.Name == name && p.UID == ann && p.Cause == cause }
		return slices.ContainsFunc(report.Programs, waits) && strings.Contains(report.Remedy, remedy)
	})
}

// awaitOutput runs a command until its output has all texts.
func (r *rig) awaitOutput(command func() *exec.Cmd, texts ...string) {
	r.Helper()
	cluster.Wait(r, strings.Join(texts, " and "), func() error {
		out, _ := command().CombinedOutput()
		if slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(string(out), text) }) {
			return fmt.Errorf("the output is\n%s", out)
		}
		return nil
	})
}

func (r *rig) placeOf(mount string) string {
	host, _ := os.Hostname()
	return host + ":" + mount
}

func listPaths(report top.Report) (paths []string) {
	for _, d := range report.Dirs {
		paths = append(paths, d.Path)
	}
	for _, d := range report.Contested {
		paths = append(paths, d.Path)
	}
	return paths
}

// Scripts that use the working directory without a rest.
const (
	writeFiles = `i=0; while :; do i=$((i + 1)); echo x > $((i % 100)); done`
	findFiles  = `while :; do find . -newer / > /dev/null || :; done`
)
