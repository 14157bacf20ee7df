package handover

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"lcfs/test/cluster"
	"lcfs/test/harness"
)

// loadProgram is the variable with the path of the load. Only the process of a single test has it.
const loadProgram = "LCFS_TEST_LOAD"

var builtLoad string

func TestMain(m *testing.M) {
	flag.Parse()
	if why := cluster.Unavailable(); why != "" || testing.Short() {
		fmt.Println("skipped:", cmp.Or(why, "the tests are slow"))
		return
	}
	if os.Getenv(loadProgram) != "" {
		m.Run()
		return
	}
	dir, err := os.MkdirTemp("", "lcfs-load-")
	if err == nil {
		defer os.RemoveAll(dir)
		builtLoad = dir + "/load"
		build := exec.Command("go", "build", "-ldflags=-s -w", "-o", builtLoad, "./load")
		build.Stderr = os.Stderr
		err = errors.Join(build.Run(), os.Chmod(dir, 0o755))
	}
	if err != nil {
		panic(err)
	}
	m.Run()
}

// rerunInChild runs the test in a new process, and returns true. In that process it returns false.
func rerunInChild(t *testing.T) bool {
	if os.Getenv(loadProgram) != "" {
		return false
	}
	if soakDuration() == 0 { // a soak measures pauses
		t.Parallel()
	}
	args := []string{"-test.run=^" + t.Name() + "$", "-test.v"}
	if deadline, ok := t.Deadline(); ok {
		args = append(args, fmt.Sprint("-test.timeout=", time.Until(deadline)*9/10))
	}
	cmd := exec.Command(os.Args[0], args...)
	cmd.Env = append(os.Environ(), loadProgram+"="+builtLoad)
	cmd.Stdout, cmd.Stderr, cmd.WaitDelay = t.Output(), t.Output(), time.Second
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Run(); err != nil {
		t.Errorf("%v; again: scripts/test --seed %d -run=%s ./test/handover", err, harness.Seed(t), t.Name())
	}
	return true
}

// soakDuration returns how long a test kills workers, or 0 for a quick run.
func soakDuration() time.Duration {
	d, _ := time.ParseDuration(os.Getenv("LCFS_TEST_SOAK"))
	return d
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// rig is a cluster and the user who works in its mounts.
type rig struct {
	*cluster.Cluster
	*rand.Rand
	t      *testing.T
	binary string
	as     []string // the command that runs programs as the user; nil for root
}

func newRig(t *testing.T, c *cluster.Cluster) *rig {
	return &rig{Cluster: c, Rand: rand.New(rand.NewPCG(harness.Seed(t), 0)), t: t, binary: c.Command().Path}
}

// newCluster starts a master, a chunkserver and mounts, all with fault points.
func newCluster(t *testing.T, mounts int) *rig { return newClusterAt(t, cluster.FirstVolume, mounts) }

// newClusterAt is newCluster for mounts that show top.
func newClusterAt(t *testing.T, top cluster.Top, mounts int) *rig {
	config := cluster.Config{Masters: 1, Chunkservers: 1, Replicas: 1, Mounts: mounts, Faults: true, Top: top}
	return newRig(t, cluster.New(t, config))
}

// command prepares a program of the user, with the cluster's variables.
func (r *rig) command(args ...string) *exec.Cmd {
	args = slices.Concat(r.as, args)
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Env = r.Command().Env
	return cmd
}

// run runs a program of the user, which must succeed.
func (r *rig) run(args ...string) {
	r.t.Helper()
	if out, err := r.command(args...).CombinedOutput(); err != nil {
		r.t.Fatalf("%s: %v\n%s", strings.Join(args, " "), err, out)
	}
}

func (r *rig) lcfs(args ...string) {
	r.t.Helper()
	r.run(append([]string{r.binary}, args...)...)
}

// freshMount adds a mount to the cluster. The kernel has nothing of it in its caches.
func (r *rig) freshMount() string {
	r.t.Helper()
	r.Mount(r.t, "")
	return r.Mounts[len(r.Mounts)-1]
}

// mount is a mount point and its holder.
type mount struct {
	*rig
	point  string
	holder int
}

// mount returns the mount of the cluster at an index.
func (r *rig) mount(i int) *mount {
	r.t.Helper()
	b, err := os.ReadFile(fmt.Sprintf("%s/run/mount-%d.pid", r.Dir, i+1))
	must(r.t, err)
	holder, err := strconv.Atoi(strings.TrimSpace(string(b)))
	must(r.t, err)
	return &mount{r, r.Mounts[i], holder}
}

func childPIDs(pid int) (all []int) {
	lists, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", pid))
	for _, list := range lists {
		b, _ := os.ReadFile(list) // a thread may end
		for field := range strings.FieldsSeq(string(b)) {
			child, _ := strconv.Atoi(field)
			all = append(all, child)
		}
	}
	return all
}

// hasEnded reports whether all threads of a process have ended.
func hasEnded(pid int) bool {
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*", pid))
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	return err != nil || len(threads) == 1 && bytes.Contains(stat, []byte(") Z "))
}

func (r *rig) awaitEnd(pid int) {
	r.t.Helper()
	cluster.Wait(r.t, fmt.Sprint("process ", pid, " to end"), func() error {
		if !hasEnded(pid) {
			return errors.New("it runs")
		}
		return nil
	})
}

// worker waits until the holder has one living child, and returns the child.
func (m *mount) worker() (pid int) {
	m.t.Helper()
	cluster.Wait(m.t, "a worker of "+m.point, func() error {
		if hasEnded(m.holder) {
			m.t.Fatalf("the holder of %s has ended", m.point)
		}
		all := slices.DeleteFunc(childPIDs(m.holder), hasEnded)
		if len(all) != 1 {
			return fmt.Errorf("the holder has the children %v", all)
		}
		pid = all[0]
		return nil
	})
	return pid
}

// kill sends SIGKILL to the worker, and waits for its end.
func (m *mount) kill() {
	m.t.Helper()
	pid := m.worker()
	must(m.t, syscall.Kill(pid, syscall.SIGKILL))
	m.awaitEnd(pid)
}

// pause kills the worker. The holder starts the next one only after resume.
func (m *mount) pause() (resume func()) {
	m.t.Helper()
	resume = m.stopHolder()
	m.kill()
	return resume
}

func (m *mount) stopHolder() (resume func()) {
	m.t.Helper()
	m.worker()
	cluster.Stop(m.t, m.holder)
	return func() { must(m.t, syscall.Kill(m.holder, syscall.SIGCONT)) }
}

// load is a run of the command in ./load.
type load struct {
	*rig
	name  string // of its directory in the volume
	cmd   *exec.Cmd
	in    io.WriteCloser
	lines chan string
}

func (l *load) state() string { return filepath.Join(l.Dir, "state-"+l.name) }

// startLoad starts a load in a directory of a mount, and waits until all its workers work.
func (r *rig) startLoad(point, name string, flags ...string) *load {
	r.t.Helper()
	l := &load{rig: r, name: name, lines: make(chan string, 1)}
	must(r.t, errors.Join(os.Mkdir(l.state(), 0o777), os.Chmod(l.state(), 0o777)))
	seed := fmt.Sprint(harness.Seed(r.t))
	l.cmd = r.command(slices.Concat([]string{os.Getenv(loadProgram), "run", "-ask", "-seed", seed}, flags,
		[]string{l.state(), filepath.Join(point, name)})...)
	l.cmd.Stderr = os.Stderr
	l.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	out, err := l.cmd.StdoutPipe()
	must(r.t, err)
	l.in, err = l.cmd.StdinPipe()
	must(r.t, err)
	must(r.t, l.cmd.Start())
	r.t.Cleanup(func() {
		if l.cmd.ProcessState == nil { // the test has failed
			_ = syscall.Kill(-l.cmd.Process.Pid, syscall.SIGKILL)
		}
	})
	go func() {
		defer close(l.lines)
		for in := bufio.NewScanner(out); in.Scan(); {
			l.lines <- in.Text()
		}
	}()
	l.next()
	return l
}

// call is the longest system call of a load in some time.
type call struct {
	took time.Duration
	name string
}

func (l *load) next() call {
	l.t.Helper()
	select {
	case line, ok := <-l.lines:
		if !ok {
			l.t.Fatalf("load %s has failed", l.name)
		}
		took, name, _ := strings.Cut(line, " ")
		d, _ := time.ParseDuration(took) // "ready" has none
		return call{d, name}
	case <-time.After(3 * time.Minute):
		l.t.Fatalf("load %s hangs:%s", l.name, blockedSyscalls(l.cmd.Process.Pid))
		return call{}
	}
}

// blockedSyscalls lists the system calls in which the descendants of a process wait for a mount.
func blockedSyscalls(pid int) (list string) {
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*", pid))
	for _, thread := range threads {
		if stack, _ := os.ReadFile(thread + "/stack"); bytes.Contains(stack, []byte("fuse")) {
			dir, _ := os.Readlink(thread + "/cwd")
			list += fmt.Sprintf("\n%s in %s\n%s", thread, dir, stack)
		}
	}
	for _, child := range childPIDs(pid) {
		list += blockedSyscalls(child)
	}
	return list
}

// awaitWork waits until each worker of the loads has done more work, and returns the longest call
// since the last time.
func awaitWork(t *testing.T, loads ...*load) (longest call) {
	t.Helper()
	for _, l := range loads {
		_, _ = io.WriteString(l.in, "\n") // next reports a load that has ended
	}
	for _, l := range loads {
		if c := l.next(); c.took > longest.took {
			longest = c
		}
	}
	return longest
}

// finish ends the load, which then checks all its files.
func (l *load) finish() {
	l.t.Helper()
	must(l.t, l.in.Close())
	l.next()
	must(l.t, l.cmd.Wait())
}

// check compares the files in a mount with the models of a finished load.
func (l *load) check(point string) {
	l.t.Helper()
	l.run(os.Getenv(loadProgram), "check", l.state(), filepath.Join(point, l.name))
}
