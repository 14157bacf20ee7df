package cluster

import (
	"bufio"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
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

	"lcfs/pkg/fault"
	"lcfs/pkg/lcfs"
)

// patience is how long Wait waits: far longer than anything takes, so that a loaded machine fails
// no test.
const patience = 3 * time.Minute

// Up restarts every process that is not running. args go to scripts/cluster-up, and may add servers
// or mounts.
func (c *Cluster) Up(t testing.TB, args ...string) {
	t.Helper()
	if err := c.runClusterUp(args...); err != nil {
		t.Fatal(err)
	}
}

// UpLater prepares Up for a time when this process may have a file open in a mount. A process
// forked at that time would first close the file, and the close would wait for the servers that the
// process should restart. up may be called several times.
func (c *Cluster) UpLater(t testing.TB, args ...string) (up func() error) {
	t.Helper()
	cmd := exec.Command("bash", append([]string{"-c",
		`while read -r; do said=$("$0" --dir "$@" 2>&1) && said=up; echo "${said##*$'\n'}"; done`,
		filepath.Join(c.root, "scripts", "cluster-up"), c.Dir}, args...)...)
	stdin, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	stdout, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := errors.Join(stdin.Close(), cmd.Wait()); err != nil {
			t.Error(err)
		}
	})
	said := bufio.NewReader(stdout)
	return func() error {
		if _, err := stdin.Write([]byte("\n")); err != nil {
			return err
		}
		if line, err := said.ReadString('\n'); err != nil || line != "up\n" {
			return fmt.Errorf("start the cluster: %s%w", line, err)
		}
		return nil
	}
}

// SetDisks chooses the directories for the next starts of a chunkserver, and the fast ones among
// them. Without dirs, the server has its directories below data again.
func (c *Cluster) SetDisks(name string, dirs []string, fast ...string) error {
	path, flags := filepath.Join(c.Dir, "run", name+".disks"), ""
	if len(dirs) == 0 {
		return os.Remove(path)
	}
	for _, dir := range dirs {
		flags += "--disk=" + dir + "\n"
	}
	for _, dir := range fast {
		flags += "--fast-disk=" + dir + "\n"
	}
	return os.WriteFile(path, []byte(flags), 0o644)
}

// SetZone chooses the zone for the next starts of a chunkserver.
func (c *Cluster) SetZone(name, zone string) error {
	run := filepath.Join(c.Dir, "run")
	return errors.Join(os.MkdirAll(run, 0o755), os.WriteFile(filepath.Join(run, name+".zone"), []byte(zone), 0o644))
}

// SetPort chooses the first of a server's three ports for its next starts.
func (c *Cluster) SetPort(name string, port int) error {
	return os.WriteFile(filepath.Join(c.Dir, "run", name+".port"), []byte(strconv.Itoa(port)), 0o644)
}

func (c *Cluster) faultPointPath(point string) string { return filepath.Join(c.Dir, "faults", point) }

// Arm makes the next process that passes the fault point die there. The cluster needs
// Config.Faults.
func (c *Cluster) Arm(t testing.TB, point string) {
	t.Helper()
	c.workers = map[int]string{}
	for i := range c.Mounts {
		name := fmt.Sprint("mount-", i+1)
		c.workers[c.Worker(t, name)] = name
	}
	if err := os.WriteFile(c.faultPointPath(point), nil, 0o600); err != nil {
		t.Fatal(err)
	}
}

// ArmStall is like Arm, but the process stands still at the point until it gets SIGCONT.
func (c *Cluster) ArmStall(t testing.TB, point string) {
	t.Helper()
	path := c.faultPointPath(point)
	if err := errors.Join(os.WriteFile(path+".new", []byte("stall"), 0o600), os.Rename(path+".new", path)); err != nil {
		t.Fatal(err)
	}
}

// AwaitStall returns the process that stands still at a point.
func (c *Cluster) AwaitStall(t testing.TB, point string) (pid int) {
	t.Helper()
	return c.awaitHit(t, point, checkStopped)
}

// Passed reports whether any process has passed a fault point.
func (c *Cluster) Passed(point string) bool {
	_, err := os.Stat(c.faultPointPath(point + fault.Passed))
	return err == nil
}

// Victim waits for a process to die at an armed fault point, and returns the name of the process.
// If that was the worker of a mount, the mount goes on with the next worker.
func (c *Cluster) Victim(t testing.TB, point string) (name string) {
	t.Helper()
	pid := c.awaitHit(t, point, checkEnded)
	if name = c.workers[pid]; name != "" {
		return name
	}
	files, _ := filepath.Glob(filepath.Join(c.Dir, "run", "*.pid"))
	for _, file := range files {
		if name = strings.TrimSuffix(filepath.Base(file), ".pid"); c.pidOf(t, name) == pid {
			return name
		}
	}
	t.Fatalf("process %d, which died at %s, has no name", pid, point)
	return ""
}

// awaitHit waits until a process has hit an armed point and passes check.
func (c *Cluster) awaitHit(t testing.TB, point string, check func(pid int) error) (pid int) {
	t.Helper()
	Wait(t, "somebody to pass "+point, func() error {
		found, err := filepath.Glob(c.faultPointPath(point + ".[0-9]*"))
		if err != nil || len(found) == 0 {
			return errors.New("nobody has")
		}
		if pid, err = strconv.Atoi(strings.TrimPrefix(filepath.Ext(found[0]), ".")); err != nil {
			return err
		}
		if err := check(pid); err != nil {
			return err
		}
		return os.Remove(found[0])
	})
	return pid
}

// Mount adds a mount whose process has the given fault; see pkg/fault.
func (c *Cluster) Mount(t testing.TB, fault string) {
	t.Helper()
	number := strconv.Itoa(len(c.Mounts) + 1)
	if err := os.WriteFile(filepath.Join(c.Dir, "run", "mount-"+number+".fault"), []byte(fault), 0o644); err != nil {
		t.Fatal(err)
	}
	c.Mounts = append(c.Mounts, filepath.Join(c.Dir, "mnt", number))
	c.Up(t, "--mount", c.Mounts[len(c.Mounts)-1])
}

// Signal sends a signal to the named process, such as chunkserver-1. For a mount, SIGSTOP and
// SIGCONT go to the worker, and all others to the holder. SIGSTOP implies ExpectLoss, as the mount
// may lose its session; Stop does not.
func (c *Cluster) Signal(t testing.TB, name string, signal syscall.Signal) {
	t.Helper()
	pid := c.pidOf(t, name)
	if signal == syscall.SIGSTOP || signal == syscall.SIGCONT {
		pid = workerPID(pid)
	}
	if signal == syscall.SIGSTOP && strings.HasPrefix(name, "mount-") {
		c.ExpectLoss(t, name)
	}
	if signal == syscall.SIGSTOP {
		Stop(t, pid)
	} else if err := syscall.Kill(pid, signal); err != nil {
		t.Fatalf("signal %s: %v", name, err)
	}
}

// Stop sends SIGSTOP to a process and waits until the process has stopped.
func Stop(t testing.TB, pid int) {
	t.Helper()
	if err := syscall.Kill(pid, syscall.SIGSTOP); err != nil {
		t.Fatalf("stop %d: %v", pid, err)
	}
	Wait(t, fmt.Sprint("process ", pid, " to stop"), func() error { return checkStopped(pid) })
}

// checkStopped looks for one thread that has stopped. The kernel tells a single one of the signal,
// which may have to wait for a processor while the others work on; that one then stops them all.
func checkStopped(pid int) error {
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", pid))
	for _, thread := range threads {
		if stat, err := os.ReadFile(thread); err == nil && strings.Contains(string(stat), ") T ") {
			return nil
		}
	}
	return errors.New("all of its threads go on")
}

// Kill sends SIGKILL to the named process and waits until the process is gone. A mount loses its
// holder and its worker.
func (c *Cluster) Kill(t testing.TB, name string) {
	t.Helper()
	c.Signal(t, name, 0) // it must be there
	KillProcess(c.pidOf(t, name))(t)
}

// KillAll sends SIGKILL to every process, one right after the other, and waits for none.
func (c *Cluster) KillAll(t testing.TB) {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(c.Dir, "run", "*.pid"))
	if err != nil || len(files) == 0 {
		t.Fatalf("no processes, %v", err)
	}
	for _, name := range files {
		if name = strings.TrimSuffix(filepath.Base(name), ".pid"); !c.hasLostID(name, c.pidOf(t, name)) {
			KillProcess(c.pidOf(t, name))
		}
	}
}

// Running reports whether the named process is running.
func (c *Cluster) Running(name string) bool {
	b, err := os.ReadFile(filepath.Join(c.Dir, "run", name+".pid"))
	pid, _ := strconv.Atoi(strings.TrimSpace(string(b)))
	return err == nil && checkEnded(pid) != nil && !c.hasLostID(name, pid)
}

// hasLostID reports whether the named process has ended, so that another one may have its id. It is
// pid_of in scripts/lib.sh.
func (c *Cluster) hasLostID(name string, pid int) bool {
	b, _ := os.ReadFile(filepath.Join(c.Dir, "run", name+".start")) // a test may have started the process
	id, start, _ := strings.Cut(strings.TrimSuffix(string(b), "\n"), " ")
	return id == strconv.Itoa(pid) && start != startOf(pid)
}

func checkEnded(pid int) error {
	if cmdline, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid)); err == nil && len(cmdline) > 0 {
		// a zombie has none
		return errors.New("it is still there")
	}
	return nil
}

func (c *Cluster) pidOf(t testing.TB, name string) int {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(c.Dir, "run", name+".pid"))
	if err != nil {
		t.Fatal(err)
	}
	pid, err := strconv.Atoi(strings.TrimSpace(string(b)))
	if err != nil {
		t.Fatal(err)
	}
	return pid
}

// Command returns a command that runs bin/lcfs with these arguments against the cluster.
func (c *Cluster) Command(args ...string) *exec.Cmd {
	cmd := exec.Command(filepath.Join(c.root, "bin", "lcfs"), args...)
	env, _ := os.ReadFile(filepath.Join(c.Dir, "env"))
	cmd.Env = append(os.Environ(), strings.Fields(string(env))...)
	return cmd
}

// MustRun runs bin/lcfs against the cluster, and returns its standard output and standard error
// together. If the command fails, so does the test.
func (c *Cluster) MustRun(t testing.TB, args ...string) string {
	t.Helper()
	out, err := c.Command(args...).CombinedOutput()
	if err != nil {
		t.Fatalf("lcfs %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return string(out)
}

// FreeAddress returns a loopback address that stays free until a server starts there, and while the
// server restarts. Each call uses another IP address, because another listener could take a port
// that the kernel chose.
func FreeAddress() string {
	return fmt.Sprintf("127.%d.%d.%d:%d", 201+rand.IntN(50), rand.IntN(256), 1+rand.IntN(254), 10000+rand.IntN(20000))
}

// Status has the fields of `lcfs status --json` that tests need.
type Status struct {
	Health  string
	Masters []struct {
		ID, Addr             string
		Leader, Alive, Votes bool
	}
	Chunkservers []struct {
		ID, State, Addr  string
		Chunks, Capacity int64
		Used             int64
	}
	Reasons []struct{ Health, Server, Disk, What, Remedy string }
	Chunks  struct {
		Total, Healthy, Damaged int64
		UnderReplicated         int64 `json:"under_replicated"`
	}
	Recopies struct {
		VerifiedBytes int64 `json:"verified_bytes_total"`
	}
	Sessions []struct {
		ID, Mount, State string
		VolumeLease      bool `json:"volume_lease"`
		Resting          bool
	}
	LostFound []string `json:"lost_found"`
}

// Status runs `lcfs status --json`. The command's exit status reports the cluster's health, and is
// not an error here.
func (c *Cluster) Status() (Status, error) {
	var s Status
	out, err := c.Command("status", "--json").Output()
	if err := json.Unmarshal(out, &s); err == nil {
		return s, nil
	}
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		err = fmt.Errorf("%w: %s", err, exit.Stderr)
	}
	return s, err
}

// AwaitLeader waits until a master leads, and returns its name.
func (c *Cluster) AwaitLeader(t testing.TB) (name string) {
	t.Helper()
	Wait(t, "a leader", func() error {
		s, err := c.Status()
		for _, m := range s.Masters {
			if m.Leader {
				name = m.ID
				return nil
			}
		}
		return errors.Join(err, errors.New("nobody leads"))
	})
	return name
}

// Wait polls until done returns nil, and fails the test with its last error after some minutes.
func Wait(t testing.TB, what string, done func() error) {
	t.Helper()
	err := errors.New("never asked")
	for began := time.Now(); time.Since(began) < patience; {
		if err = done(); err == nil {
			return
		}
		// Most questions start a process, so a long wait asks less often.
		time.Sleep(min(20*time.Millisecond+time.Since(began)/6, time.Second))
	}
	t.Fatalf("waited %v for %s: %v", patience, what, err)
}

// ListQuarantined returns the replicas in the quarantine of the disks that match a pattern. It
// leaves out those without data: a server that is killed while it creates a replica leaves one.
func ListQuarantined(disks string) []string {
	found, _ := filepath.Glob(filepath.Join(disks, "quarantine", "*")) // a valid pattern
	return slices.DeleteFunc(found, func(path string) bool {
		info, err := os.Stat(path)
		return strings.HasSuffix(path, "leaves") || err == nil && info.Size() <= lcfs.ChunkHeaderSize
	})
}

// Manifest describes everything below dir: the SHA-256 of each file, the target of each symlink,
// and all modes.
func Manifest(dir string) (map[string]string, error) {
	all := map[string]string{}
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := d.Info()
		if err != nil {
			return err
		}
		content := ""
		switch {
		case info.Mode().IsRegular():
			content, err = hashFile(path)
		case info.Mode()&fs.ModeSymlink != 0:
			content, err = os.Readlink(path)
		}
		all[strings.TrimPrefix(path, dir)] = info.Mode().String() + " " + content
		return err
	})
	return all, err
}

func hashFile(path string) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer f.Close()
	h := sha256.New()
	if _, err := io.Copy(h, f); err != nil {
		return "", err
	}
	return fmt.Sprintf("%x", h.Sum(nil)), nil
}
