package cluster

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"lcfs/pkg/disk"
	"lcfs/test/harness"
)

// Config describes a cluster. If Masters or Chunkservers is 0, the default of scripts/cluster-up
// applies.
type Config struct {
	Masters, Chunkservers, Replicas int
	Mounts                          int
	Apart                           bool     // each mount can be cut off; see Cluster.Cut
	Set                             []string // KEY=VALUE, keys of the configuration file
	// directory for the data of servers and mounts; "" = below the cluster's directory
	Data   string
	Faults bool // the test will call Arm
	// Programs has, by the name of a process, the program that it runs in place of bin/lcfs.
	Programs map[string]string
	// Disks has, by the name of a chunkserver, the disks with which it joins; see SetDisks.
	Disks map[string][]string
	Zones map[string]string // by the name of a chunkserver; see SetZone
	// Address is the servers' IP address, which no other cluster may have; "" = one of loopback.
	Address string
	Top     Top // the directory that the mounts show; LCFS_TEST_TOP overrides it
	// Minute is the time between two recent snapshots; 0 = harness.EndlessMinute.
	Minute time.Duration
}

// Cluster is a running cluster. Its methods may be used by several goroutines.
type Cluster struct {
	Dir    string   // see scripts/cluster-up -h for its content
	Mounts []string // mount points of the processes mount-1, mount-2 …
	// VolumeFlags select the volume of these mounts in a command.
	VolumeFlags []string

	workers map[int]string // the names of the mounts by their workers' ids, at the last Arm
	shared  bool           // several tests use the cluster; see Main

	root  string // of the source tree
	guard *harness.Guard
}

// guardScript stops and removes a cluster. $0 is the source tree, $1 the cluster's directory.
const guardScript = `status=0
if [ -d "$1/run" ]; then "$0/scripts/cluster-down" --dir "$1" || status=1; fi
for group in "$1"/run/*.group; do [ ! -L "$group" ] || rmdir "$(readlink "$group")" || status=1; done
rm -rf --one-file-system "$1"
exit $status`

// New starts a cluster that ends with the test. It skips the test if this machine cannot run a
// cluster.
func New(t testing.TB, config Config) *Cluster {
	t.Helper()
	return startForTest(t, func() (*Cluster, error) { return Start(config) })
}

func startForTest(t testing.TB, start func() (*Cluster, error)) *Cluster {
	t.Helper()
	if why := Unavailable(); why != "" {
		t.Skip(why)
	}
	c, err := start()
	if c != nil {
		t.Cleanup(func() {
			if t.Failed() {
				t.Log(c.Logs())
			}
			if err := c.Close(); err != nil {
				t.Error(err)
			}
		})
	}
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// Main runs a package's tests on one cluster, for TestMain, and returns the exit status.
func Main(m *testing.M, config Config, use func(*Cluster)) int {
	if why := Unavailable(); why != "" {
		fmt.Println("skipped:", why)
		return 0
	}
	c, err := Start(config)
	status := 1
	if err == nil {
		c.shared = true
		use(c)
		status = m.Run()
	}
	if c != nil {
		if status != 0 {
			fmt.Println(c.Logs())
		}
		err = errors.Join(err, c.Close())
	}
	if err != nil {
		fmt.Println(err)
		return 1
	}
	return status
}

// Unavailable returns why this machine cannot run a cluster, or "" if it can.
func Unavailable() string {
	if os.Getenv("CI") == "true" {
		return ""
	}
	if os.Geteuid() != 0 {
		return "starting clusters needs root"
	}
	if _, err := os.Stat("/dev/fuse"); err != nil {
		return "mounting needs /dev/fuse"
	}
	return ""
}

// Start starts a cluster. The caller must close a returned cluster even if Start also returns an
// error.
func Start(config Config) (*Cluster, error) {
	c, err := prepareCluster()
	if err != nil {
		return nil, err
	}
	dir := c.Dir
	for _, name := range []string{"data", "state"} {
		if config.Data != "" {
			at := filepath.Join(config.Data, name)
			if err := errors.Join(disk.MkdirAll(at), os.Symlink(at, filepath.Join(dir, name))); err != nil {
				return c, err
			}
		}
	}
	if config.Faults {
		if err := os.Mkdir(c.faultPointPath(""), 0o755); err != nil {
			return c, err
		}
	}
	for name, program := range config.Programs {
		if err := errors.Join(disk.MkdirAll(filepath.Join(dir, "run")), c.SetProgram(name, program)); err != nil {
			return c, err
		}
	}
	for name, dirs := range config.Disks {
		if err := errors.Join(disk.MkdirAll(filepath.Join(dir, "run")), c.SetDisks(name, dirs)); err != nil {
			return c, err
		}
	}
	for name, zone := range config.Zones {
		if err := c.SetZone(name, zone); err != nil {
			return c, err
		}
	}
	if config.Address != "" {
		if err := errors.Join(disk.MkdirAll(filepath.Join(dir, "run")),
			os.WriteFile(filepath.Join(dir, "run", "ip"), []byte(config.Address), 0o644)); err != nil {
			return c, err
		}
	}
	minute := cmp.Or(config.Minute, harness.EndlessMinute).String()
	if err := errors.Join(disk.MkdirAll(filepath.Join(dir, "run")),
		os.WriteFile(filepath.Join(dir, "run", "minute"), []byte(minute), 0o644)); err != nil {
		return c, err
	}
	if err := c.chooseTop(config.Top); err != nil {
		return c, err
	}
	if config.Apart {
		if err := c.makeMountCgroups(config.Mounts); err != nil {
			return c, err
		}
	}
	var args []string
	for flag, n := range map[string]int{"--masters": config.Masters, "--chunkservers": config.Chunkservers,
		"--replicas": config.Replicas} {
		if n > 0 {
			args = append(args, flag, strconv.Itoa(n))
		}
	}
	for i := range config.Mounts {
		c.Mounts = append(c.Mounts, filepath.Join(dir, "mnt", strconv.Itoa(i+1)))
		args = append(args, "--mount", c.Mounts[i])
	}
	for _, s := range config.Set {
		args = append(args, "--set", s)
	}
	return c, c.runClusterUp(args...)
}

// prepareCluster makes a cluster's directory and starts its guard.
func prepareCluster() (*Cluster, error) {
	root, err := sourceTree()
	if err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp("", "lcfs-test-")
	if err != nil {
		return nil, err
	}
	c := &Cluster{Dir: dir, root: root}
	err = os.Chmod(dir, 0o711) // so that tests can act as other users in the mounts
	if err == nil {
		c.guard, err = harness.StartGuard(guardScript, root, dir)
	}
	if err != nil {
		return nil, errors.Join(err, os.RemoveAll(dir))
	}
	return c, nil
}

func sourceTree() (string, error) {
	dir, err := os.Getwd()
	for err == nil {
		if _, err := os.Stat(filepath.Join(dir, "go.mod")); err == nil {
			return dir, nil
		}
		if dir == "/" {
			return "", errors.New("tests of clusters run inside the source tree")
		}
		dir = filepath.Dir(dir)
	}
	return "", err
}

// Close unmounts, stops every process and removes the data. It fails if it had to kill a process,
// or if a mount has lost a change or begun a new session without ExpectLoss.
func (c *Cluster) Close() error {
	findLoss := WatchLogs(filepath.Join(c.Dir, "log", "*.log"))
	err := c.guard.CleanUp()
	if err != nil {
		err = fmt.Errorf("stop the cluster: %w", err)
	}
	return errors.Join(err, findLoss())
}

func (c *Cluster) runClusterUp(args ...string) error {
	out, err := exec.Command(filepath.Join(c.root, "scripts", "cluster-up"),
		append(args, "--dir", c.Dir)...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("start the cluster: %w\n%s", err, out)
	}
	return nil
}

// Logs returns the end of every process's log.
func (c *Cluster) Logs() string {
	const most = 4000
	var all strings.Builder
	files, _ := filepath.Glob(filepath.Join(c.Dir, "log", "*.log"))
	for _, name := range files {
		b, err := os.ReadFile(name)
		fmt.Fprintf(&all, "=== %s (%d bytes)\n%s\n", filepath.Base(name), len(b), b[max(0, len(b)-most):])
		if err != nil {
			fmt.Fprintln(&all, err)
		}
	}
	return all.String()
}
