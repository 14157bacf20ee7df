package firewall

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"lcfs/internal/status"
	"lcfs/test/cluster"
	"lcfs/test/harness"
)

// machines is a cluster on machines with the numbers 1, 2 and 3. Machine N has the name machine-N,
// the address 10.77.1.N, and the processes master-N and chunkserver-N. The directory of a process
// is Dir(its name). Only the test's goroutine may use machines.
type machines struct {
	t         *testing.T
	dir       string
	lcfs      string
	holders   []int // a process in the namespaces of each machine; that of the switch comes first
	processes map[string]*process
	isPrivate bool // see newPrivateCluster
	hasNames  bool // see newNamedCluster
}

// process is a running server or mount.
type process struct {
	*os.Process
	ended chan struct{}
}

// build returns the path of a current bin/lcfs.
var build = sync.OnceValues(func() (string, error) {
	if out, err := exec.Command("bash", "-c", ". ../../scripts/lib.sh && need_lcfs").CombinedOutput(); err != nil {
		return "", fmt.Errorf("build lcfs: %w\n%s", err, out)
	}
	return filepath.Abs("../../bin/lcfs")
})

// newCluster returns a healthy cluster that ends with the test. master-1 has made the cluster, and
// usually leads.
func newCluster(t *testing.T) *machines {
	t.Helper()
	c := newNetwork(t)
	c.createCluster()
	return c
}

// newPrivateCluster is newCluster with a mount namespace for each machine. Only Run sees a
// machine's mounts. Commands without --master need such a machine, as they would prefer a local
// volume of the host.
func newPrivateCluster(t *testing.T) *machines {
	t.Helper()
	c := newNetwork(t)
	c.isPrivate = true
	c.createCluster()
	return c
}

// hideHostScript hides the host's mounts, data and keys of lcfs in a machine's mount namespace.
const hideHostScript = harness.DropOtherMounts + `for dir in /var/lib /etc/lcfs /run/lcfs; do
  [ ! -d $dir ] || mount --no-mtab -t tmpfs -o mode=755 private $dir
done`

// newNetwork returns the switch, still without machines.
func newNetwork(t *testing.T) *machines {
	t.Helper()
	if testing.Short() {
		t.Skip("waits for real timeouts")
	}
	if why := cluster.Unavailable(); why != "" {
		t.Skip(why)
	}
	if _, err := exec.LookPath("nft"); err != nil && os.Getenv("CI") != "true" {
		t.Skip("closing ports needs nft")
	}
	lcfs, err := build()
	must(t, err)
	c := &machines{t: t, lcfs: lcfs, dir: guardedDir(t), processes: map[string]*process{}}
	t.Cleanup(c.end)
	must(t, os.WriteFile(c.Dir("lcfs.toml"), nil, 0o600))
	c.hold()
	c.Run(0, "ip link add name switch up type bridge")
	return c
}

func (c *machines) createCluster() {
	c.t.Helper()
	for range 3 {
		c.AddMachine()
	}
	c.startMaster(1, "--init", "--id", "master-1")
	for n := 1; n <= 3; n++ {
		id := fmt.Sprint("chunkserver-", n)
		c.Start(n, id, "chunkserver", "--join", c.token("chunkserver"), "--id", id, "--disk", c.Dir(id))
	}
	for n := 2; n <= 3; n++ {
		c.startMaster(n, "--join", c.token("master"), "--id", fmt.Sprint("master-", n))
	}
	c.WaitUntil(1, "three masters that vote", func(s *status.Cluster) bool {
		return s.Health == status.Healthy && len(s.Masters) == 3 && s.Masters[1].Votes && s.Masters[2].Votes
	})
}

func (c *machines) startMaster(n int, options ...string) {
	c.t.Helper()
	id := fmt.Sprint("master-", n)
	if c.hasNames {
		options = append(options, "--advertise", machineName(n)+":9400")
	}
	c.Start(n, id, append([]string{"master", "--data-dir", c.Dir(id)}, options...)...)
}

// guardScript removes the directory $0 with its mounts.
const guardScript = `for _ in {1..600}; do
  awk -v dir="$0/" 'index($2, dir) == 1 { print $2 }' /proc/mounts | xargs -r umount -l -c
  rm -rf --one-file-system "$0" && exit
  sleep 0.1
done
exit 1`

// guardedDir makes a directory. A process of its own removes it, also if the test is killed.
func guardedDir(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "lcfs-firewall-")
	must(t, err)
	harness.RunAtEnd(t, guardScript, dir)
	return dir
}

// hold makes the namespaces of the next machine.
func (c *machines) hold() {
	c.t.Helper()
	cmd := exec.Command("sleep", "infinity")
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL,
		Cloneflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWUTS}
	if c.hasOwnMounts(len(c.holders)) {
		cmd.SysProcAttr.Unshareflags = syscall.CLONE_NEWNS // Go also makes all mounts private
	}
	c.spawn(fmt.Sprint("machine-", len(c.holders)), cmd)
	c.holders = append(c.holders, cmd.Process.Pid)
}

// hasOwnMounts reports whether machine n has a mount namespace. The switch has none.
func (c *machines) hasOwnMounts(n int) bool { return c.isPrivate && n > 0 }

func (c *machines) spawn(name string, cmd *exec.Cmd) *process {
	c.t.Helper()
	if c.processes[name] != nil {
		c.t.Fatalf("%s runs already", name)
	}
	must(c.t, cmd.Start())
	p := &process{cmd.Process, make(chan struct{})}
	go func() {
		_ = cmd.Wait() // the log says why a server has ended
		close(p.ended)
	}()
	c.processes[name] = p
	return p
}

func (c *machines) end() {
	if err := cluster.WatchLogs(c.Dir("mount-*.log"))(); err != nil {
		c.t.Error(err)
	}
	for name := range c.processes {
		c.Kill(name)
	}
	if c.t.Failed() {
		logs, _ := filepath.Glob(c.Dir("*.log"))
		for _, name := range logs {
			b, _ := os.ReadFile(name)
			c.t.Logf("%s ends with:\n%s", filepath.Base(name), b[max(0, len(b)-4000):])
		}
	}
}

// AddMachine connects one more machine, on which nothing runs, and returns its number.
func (c *machines) AddMachine() int {
	c.t.Helper()
	n := len(c.holders)
	c.hold()
	c.Run(0, fmt.Sprintf("ip link add name port%d up master switch type veth peer name eth0 netns %d", n, c.holders[n]))
	c.Run(n, fmt.Sprintf(`hostname machine-%d
ip address add %s/24 dev eth0
ip link set eth0 up
ip link set lo up
nft 'table inet wall {
  set closed { type ipv4_addr . inet_service; flags interval; }
  chain input { type filter hook input priority 0; iif eth0 ip saddr . th dport @closed drop; }
}'`, n, machineIP(n)))
	if c.hasOwnMounts(n) {
		c.Run(n, hideHostScript)
	}
	if c.hasNames {
		c.configureLookups(n)
	}
	return n
}

func machineIP(n int) string { return fmt.Sprint("10.77.1.", n) }

// Dir returns the path of a file or directory of the test.
func (c *machines) Dir(name string) string { return filepath.Join(c.dir, name) }

// Command prepares a command on machine n. The command is killed with the test's process.
func (c *machines) Command(n int, args ...string) *exec.Cmd {
	enter := []string{"--target", fmt.Sprint(c.holders[n]), "--net", "--uts"}
	if c.hasOwnMounts(n) {
		enter = append(enter, "--mount")
	}
	cmd := exec.Command("nsenter", append(enter, args...)...)
	cmd.Env = []string{"PATH=" + os.Getenv("PATH") + ":/usr/sbin", "HOME=" + c.dir, "LCFS_CONFIG=" + c.Dir("lcfs.toml"),
		"LCFS_CACHE_SIZE=0"}
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return cmd
}

// Run runs a bash script on machine n, and returns its output. The script finds the program in
// $lcfs. The first failing command fails the test.
func (c *machines) Run(n int, script string) string {
	c.t.Helper()
	cmd := c.Command(n, "env", "lcfs="+c.lcfs, "bash", "-ec", script)
	var said bytes.Buffer
	cmd.Stderr = &said
	out, err := cmd.Output()
	if err != nil {
		c.t.Fatalf("machine-%d# %s\n%v\n%s%s", n, script, err, out, said.String())
	}
	return string(out)
}

// token returns the value for --join.
func (c *machines) token(role string) string {
	c.t.Helper()
	token := c.Run(1, "$lcfs token create --role "+role+" --data-dir "+c.Dir("master-1"))
	must(c.t, os.WriteFile(c.Dir("token"), []byte(token), 0o600))
	return "@" + c.Dir("token")
}

// Launch starts lcfs with these arguments on machine n, and does not wait for it.
func (c *machines) Launch(n int, name string, args ...string) {
	c.t.Helper()
	log, err := os.Create(c.Dir(name + ".log"))
	must(c.t, err)
	defer log.Close()
	cmd := c.Command(n, append([]string{c.lcfs}, args...)...)
	cmd.Stdout, cmd.Stderr = log, log
	c.spawn(name, cmd)
}

var readyLine = regexp.MustCompile(`(?m)^(ready|mounted at )`)

// Start is Launch, and waits until the server or mount is ready.
func (c *machines) Start(n int, name string, args ...string) {
	c.t.Helper()
	c.Launch(n, name, args...)
	cluster.Wait(c.t, name+" to start", func() error {
		select {
		case <-c.processes[name].ended:
			c.t.Fatalf("%s has ended", name)
		default:
		}
		if !readyLine.MatchString(c.Log(name)) {
			return errors.New("it is not ready")
		}
		return nil
	})
}

// Log returns the output of a process since its last start.
func (c *machines) Log(name string) string {
	c.t.Helper()
	b, err := os.ReadFile(c.Dir(name + ".log"))
	must(c.t, err)
	return string(b)
}

// Mount starts the process mount-N on machine n, and returns its mount point. All mounts share one
// identity and key.
func (c *machines) Mount(n int) string {
	c.t.Helper()
	name, state := fmt.Sprint("mount-", n), c.Dir("state")
	how := fmt.Sprintf("--master=%s:9400,%s:9400,%s:9400", machineIP(1), machineIP(2), machineIP(3))
	if _, err := os.Stat(state); err != nil {
		how = "--join=" + c.token("client")
	}
	must(c.t, os.MkdirAll(c.Dir(name), 0o755))
	c.Start(n, name, "mount", "-f", how, "--state-dir", state, c.Dir(name))
	return c.Dir(name)
}

// Kill sends SIGKILL to processes, and waits until they have ended.
func (c *machines) Kill(names ...string) {
	for _, name := range names {
		_ = c.processes[name].Kill() // it may have ended by itself
	}
	for _, name := range names {
		<-c.processes[name].ended
		delete(c.processes, name)
	}
}

// Unplug takes machine n off the network, so that it answers nothing, as without power.
func (c *machines) Unplug(n int) { c.Run(0, fmt.Sprintf("ip link set port%d down", n)) }

// Plug undoes Unplug.
func (c *machines) Plug(n int) { c.Run(0, fmt.Sprintf("ip link set port%d up", n)) }

// ClosePort makes machine n drop all packets to a port, TCP and UDP, that come from the given
// machines, or from all other machines if none is given.
func (c *machines) ClosePort(n, port int, from ...int) { c.filter("add", n, port, from) }

// OpenPort undoes the ClosePort with the same arguments.
func (c *machines) OpenPort(n, port int, from ...int) { c.filter("delete", n, port, from) }

func (c *machines) filter(verb string, n, port int, from []int) {
	c.t.Helper()
	elements := []string{fmt.Sprint("0.0.0.0/0 . ", port)}
	if len(from) > 0 {
		elements = nil
	}
	for _, other := range from {
		elements = append(elements, fmt.Sprint(machineIP(other), " . ", port))
	}
	c.Run(n, fmt.Sprintf("nft '%s element inet wall closed { %s }'", verb, strings.Join(elements, ", ")))
}

// Ask runs a command of lcfs on machine n with the directory of master-N, and returns all that it
// prints, whatever its exit status.
func (c *machines) Ask(n int, args ...string) string {
	args = append(append([]string{c.lcfs}, args...), "--data-dir", c.Dir(fmt.Sprint("master-", n)))
	out, _ := c.Command(n, args...).CombinedOutput()
	return string(out)
}

// StatusText returns the output of `lcfs status` on machine n.
func (c *machines) StatusText(n int) string { return c.Ask(n, "status") }

// Status returns the output of `lcfs status --json` on machine n.
func (c *machines) Status(n int) (*status.Cluster, error) {
	out, s := c.Ask(n, "status", "--json"), status.New()
	if err := json.NewDecoder(strings.NewReader(out)).Decode(s); err != nil {
		return nil, fmt.Errorf("%w: %s", err, out)
	}
	return s, nil
}

// WaitFor waits until `lcfs status` on machine n matches a regular expression, and returns its
// output.
func (c *machines) WaitFor(n int, pattern string) (text string) {
	c.t.Helper()
	want := regexp.MustCompile(pattern)
	c.Poll("a status with "+pattern, func() error {
		if text = c.StatusText(n); !want.MatchString(text) {
			return errors.New(text)
		}
		return nil
	})
	return text
}

// WaitUntil waits until done accepts the status on machine n, and returns that status.
func (c *machines) WaitUntil(n int, what string, done func(*status.Cluster) bool) (s *status.Cluster) {
	c.t.Helper()
	c.Poll(what, func() (err error) {
		if s, err = c.Status(n); err == nil && !done(s) {
			err = fmt.Errorf("%s: %+v", s.Health, s.Reasons)
		}
		return err
	})
	return s
}

// Poll is cluster.Wait for a question that starts a process, and so asks less often. It logs how
// long the wait took.
func (c *machines) Poll(what string, done func() error) {
	c.t.Helper()
	began := time.Now()
	cluster.Wait(c.t, what, func() error {
		err := done()
		if err != nil {
			time.Sleep(300 * time.Millisecond)
		}
		return err
	})
	c.t.Logf("%.1f s until %s", time.Since(began).Seconds(), what)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
