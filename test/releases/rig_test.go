package releases

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"lcfs/test/cluster"
	"lcfs/test/heal"
)

// refusal is part of each refusal, and of its remedy.
var refusal = []string{"works only beside 0.6 or later", "to 0.6 first"}

var (
	masters      = []string{"master-1", "master-2", "master-3"}
	chunkservers = []string{"chunkserver-1", "chunkserver-2", "chunkserver-3"}
	servers      = append(masters[:3:3], chunkservers...)
)

type rig struct{ *heal.CheckedCluster }

// newRig starts servers and two mounts of the given commits, and stores a file.
func newRig(t *testing.T, ofServers, ofFirstMount, ofSecondMount string) rig {
	if why := cluster.Unavailable(); why != "" || testing.Short() {
		t.Skip("building an earlier release is slow;", why)
	}
	t.Parallel()
	programs := map[string]string{"mount-1": cluster.Release(t, ofFirstMount),
		"mount-2": cluster.Release(t, ofSecondMount)}
	for _, name := range servers {
		programs[name] = cluster.Release(t, ofServers)
	}
	r := rig{heal.NewCheckedCluster(t, cluster.Config{Masters: 3, Chunkservers: 3, Replicas: 2, Programs: programs})}
	r.Votes(2)
	r.Must(r.Write("stored", 3<<20, 0, nil))
	return r
}

// command returns a command of a commit's lcfs; "" is bin/lcfs.
func (r rig) command(commit string, args ...string) *exec.Cmd {
	cmd := r.Command(args...)
	if commit != "" {
		cmd.Path = cluster.Release(r, commit)
	}
	return cmd
}

func findRefusal(text string) error {
	for _, words := range refusal {
		if !strings.Contains(text, words) {
			return fmt.Errorf("no %q in: %s", words, text)
		}
	}
	return nil
}

// wantRefusal runs a command, which must fail with the refusal.
func (r rig) wantRefusal(commit string, args ...string) {
	r.Helper()
	out, err := r.command(commit, args...).CombinedOutput()
	if lacks := findRefusal(string(out)); err == nil || lacks != nil {
		r.Errorf("lcfs %s ends with %v; %v", args, err, lacks)
	}
}

// awaitRefusal waits until the log of a process has the refusal.
func (r rig) awaitRefusal(name string) {
	r.Helper()
	cluster.Wait(r, "the refusal in the log of "+name, func() error {
		log, err := os.ReadFile(filepath.Join(r.Dir, "log", name+".log"))
		return errors.Join(err, findRefusal(string(log)))
	})
}

// install ends processes, and gives their next start the lcfs of a commit; "" is bin/lcfs.
func (r rig) install(commit string, names ...string) {
	r.Helper()
	program := ""
	if commit != "" {
		program = cluster.Release(r, commit)
	}
	for _, name := range names {
		if r.Running(name) {
			r.End(name)
		}
		r.Must(r.SetProgram(name, program))
	}
}

// switchOff makes Up skip a server until switchOn is called.
func (r rig) switchOff(name string) (switchOn func()) {
	path := filepath.Join(r.Dir, "run", name)
	r.Must(os.Rename(path+".joined", path+".left"))
	return func() { r.Must(os.Rename(path+".left", path+".joined")) }
}

// upAside starts the missing processes, of which one may never serve. The channel gets the result.
func (r rig) upAside() <-chan error {
	up, result := r.UpLater(r), make(chan error, 1)
	go func() { result <- up() }()
	return result
}

// openFile starts a program that keeps a new file open as descriptor 3.
func (r rig) openFile(mount int, name string) *cluster.Program {
	r.Helper()
	p := cluster.StartShell(r, r.Mounts[mount])
	p.Expect(fmt.Sprintf("mkdir %s; exec 3>%[1]s/file; sync %[1]s/file; cd /", name), "")
	return p
}

// upgradeMount takes a mount to this version by way of the last release.
func (r rig) upgradeMount(mount int) {
	r.Helper()
	for _, commit := range []string{cluster.LastRelease, ""} {
		if out, err := r.command(commit, "mount", "--replace", r.Mounts[mount]).CombinedOutput(); err != nil {
			r.Fatalf("the worker of %q does not take over: %v\n%s", commit, err, out)
		}
	}
}

// awaitLine waits until a file in the second mount has a line. That file may be in lost+found.
func (r rig) awaitLine(line string) {
	r.Helper()
	cluster.Wait(r, "a file with the line "+line, func() error {
		return exec.Command("grep", "-rqx", line, r.Mounts[1]).Run()
	})
}
