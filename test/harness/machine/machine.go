package machine

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"lcfs/test/cluster"
)

// Config describes the machines to start.
type Config struct {
	Names    []string // host names
	Packages []string // Debian packages besides the essential ones and systemd
	Prepare  string   // a bash script that changes each machine's files before its first boot
}

// Machine is one machine in the test's network.
type Machine struct {
	Name string
	// ExpectsLoss is set by a test that makes a mount here lose changes or begin a new session.
	ExpectsLoss bool

	port  string          // its network device
	frame int             // the process that keeps its files and its network
	pid   int             // of its systemd
	off   <-chan struct{} // closed when that systemd has ended
}

// Unavailable returns why this host cannot run machines, or "" if it can.
func Unavailable() string {
	if _, err := exec.LookPath("mmdebstrap"); os.Getenv("CI") != "true" && (err != nil || os.Geteuid() != 0) {
		return "making machines needs root and mmdebstrap"
	}
	return ""
}

// Start starts machines that end with the test. It skips the test if this host cannot run machines.
func Start(t testing.TB, config Config) []*Machine {
	t.Helper()
	if why := Unavailable(); why != "" {
		t.Skip(why)
	}
	started := time.Now()
	image, err := findOrMakeImage(config.Packages)
	must(t, err)
	t.Logf("the image took %v", time.Since(started).Round(time.Millisecond))
	hosts := "127.0.0.1 localhost\n"
	for i, name := range config.Names {
		hosts += fmt.Sprintf("%s %s\n", machineIP(i), name)
	}
	var all []*Machine
	for _, name := range config.Names {
		all = append(all, &Machine{Name: name, frame: createNamespaces(t, image, name, hosts)})
	}
	connectMachines(t, all)
	for _, m := range all {
		m.runWhileOff(t, config.Prepare)
		m.boot(t)
	}
	for _, m := range all {
		m.waitForBoot(t)
	}
	t.Logf("with the machines, %v", time.Since(started).Round(time.Millisecond))
	return all
}

// runWhileOff runs a script on the files of a machine that is off.
func (m *Machine) runWhileOff(t testing.TB, script string) {
	t.Helper()
	cmd := exec.Command("nsenter", "--target", fmt.Sprint(m.frame), "--mount", "--net", "--uts",
		"/bin/bash", "-ec", "PATH=/usr/sbin:/usr/bin; "+script)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("prepare %s: %v\n%s", m.Name, err, out)
	}
}

// waitForBoot fails the test unless all units of the machine start.
func (m *Machine) waitForBoot(t testing.TB) {
	t.Helper()
	m.waitForSystemd(t)
	m.Run(t, "systemctl is-system-running --wait")
}

func (m *Machine) waitForSystemd(t testing.TB) {
	t.Helper()
	cluster.Wait(t, m.Name+" to start", func() error {
		_, err := os.Stat(fmt.Sprintf("/proc/%d/root/run/systemd/private", m.pid))
		return err
	})
}

// failOnLoss fails the test if a mount has lost a change or begun a new session. Services log to
// the journal, and other mounts to files.
func (m *Machine) failOnLoss(t testing.TB) {
	select {
	case <-m.off:
		return
	default:
	}
	logs, _ := m.command("bash", "-c", "journalctl -q -o cat; cat /var/log/lcfs/*.log").Output() // files may be missing
	if err := cluster.FindLoss("a mount on "+m.Name, string(logs)); err != nil && !m.ExpectsLoss {
		t.Error(err)
	}
}

// Reboot shuts the machine down as 'systemctl poweroff' does, and starts it again with the same
// files, except /run and /tmp. The test fails if a unit does not start.
func (m *Machine) Reboot(t testing.TB) {
	t.Helper()
	const limit = 5 * time.Minute
	began := time.Now()
	said, _ := m.command("systemctl", "poweroff").CombinedOutput() // the shutdown may kill the command
	select {
	case <-m.off:
	case <-time.After(limit):
		t.Fatalf("%s is still on %v after 'systemctl poweroff': %s", m.Name, limit, said)
	}
	t.Logf("%s went off in %v", m.Name, time.Since(began).Round(time.Millisecond))
	m.boot(t)
	m.waitForBoot(t)
}

// CutPower ends all processes of the machine at once. Its address stays, and refuses connections.
func (m *Machine) CutPower(t testing.TB) {
	t.Helper()
	must(t, syscall.Kill(m.pid, syscall.SIGKILL))
	<-m.off
}

// PowerOn starts the machine after CutPower. Its units may fail.
func (m *Machine) PowerOn(t testing.TB) {
	t.Helper()
	m.boot(t)
	m.waitForSystemd(t)
	m.Run(t, "systemctl is-system-running --wait || true")
}

// CutNetwork takes the machine off the network until join is called, also across a reboot. The
// first machine has the switch, so it takes all others with it.
func (m *Machine) CutNetwork(t testing.TB) (join func()) {
	t.Helper()
	m.runIP(t, "link", "set", "dev", m.port, "down")
	return func() { m.runIP(t, "link", "set", "dev", m.port, "up") }
}

func machineIP(i int) string { return fmt.Sprintf("10.0.0.%d", i+1) }

// connectMachines makes a network. The first machine has the switch, so that nothing of this shows
// in the network of the machine that tests.
func connectMachines(t testing.TB, all []*Machine) {
	t.Helper()
	for i, m := range all {
		m.port = "switch"
		if i == 0 {
			m.runIP(t, "link", "add", "name", m.port, "type", "bridge")
		} else {
			m.port = "eth0"
			all[0].runIP(t, "link", "add", "name", m.Name, "type", "veth", "peer", "name", m.port, "netns",
				fmt.Sprint(m.frame))
			all[0].runIP(t, "link", "set", "dev", m.Name, "master", "switch", "up")
		}
		m.runIP(t, "link", "set", "dev", "lo", "up")
		m.runIP(t, "address", "add", machineIP(i)+"/24", "dev", m.port)
		m.runIP(t, "link", "set", "dev", m.port, "up")
	}
}

// InNetwork returns the words that run a program of this host in the network of the machine.
func (m *Machine) InNetwork() []string {
	return []string{"nsenter", fmt.Sprintf("--net=/proc/%d/ns/net", m.frame)}
}

// runIP calls ip in the network of the machine, and with the processes of this one.
func (m *Machine) runIP(t testing.TB, args ...string) {
	t.Helper()
	cmd := exec.Command("nsenter", append([]string{fmt.Sprintf("--net=/proc/%d/ns/net", m.frame), "ip"}, args...)...)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: ip %s: %v\n%s", m.Name, strings.Join(args, " "), err, out)
	}
}

// command prepares a command that root runs on the machine.
func (m *Machine) command(args ...string) *exec.Cmd {
	return exec.Command("nsenter", append([]string{"--target", fmt.Sprint(m.pid), "--all", "env", "-i", "HOME=/root",
		"TERM=dumb", "PATH=/usr/sbin:/usr/bin:/sbin:/bin", "DEBIAN_FRONTEND=noninteractive"}, args...)...)
}

// Run runs a bash script as root and returns its output. The first failing command fails the test.
func (m *Machine) Run(t testing.TB, script string) string {
	t.Helper()
	cmd := m.command("bash", "-ec", "umask 022; cd; "+script)
	var said bytes.Buffer
	cmd.Stderr = &said
	started := time.Now()
	out, err := cmd.Output()
	if err != nil {
		journal, _ := m.command("journalctl", "-n", "60", "--no-pager", "-o", "cat").Output()
		t.Fatalf("%s# %s\n%v\n%s%s\nits journal ends with:\n%s", m.Name, script, err, out, said.String(), journal)
	}
	t.Logf("%s# %s\n%s%sin %v", m.Name, script, out, said.String(), time.Since(started).Round(time.Millisecond))
	return strings.TrimSpace(string(out))
}

// Dial connects to an address as a program on the machine does. It fits http.Transport.DialContext.
// The host of the address is an IP address.
func (m *Machine) Dial(ctx context.Context, network, address string) (conn net.Conn, err error) {
	space, err := os.Open(fmt.Sprintf("/proc/%d/ns/net", m.frame))
	if err != nil {
		return nil, err
	}
	defer space.Close()
	if _, err := netip.ParseAddrPort(address); err != nil {
		return nil, err // for a name, net would dial in other threads, which are in the host's network
	}
	home, err := os.Open("/proc/thread-self/ns/net")
	if err != nil {
		return nil, err
	}
	defer home.Close()
	runtime.LockOSThread()
	if err = unix.Setns(int(space.Fd()), unix.CLONE_NEWNET); err == nil {
		conn, err = new(net.Dialer).DialContext(ctx, network, address)
	}
	// The thread must not end with its goroutine: it may be the parent of a machine (Pdeathsig).
	if err := unix.Setns(int(home.Fd()), unix.CLONE_NEWNET); err != nil {
		panic(err)
	}
	runtime.UnlockOSThread()
	return conn, err
}

// WriteFile puts a file on the machine.
func (m *Machine) WriteFile(t testing.TB, path string, content []byte) {
	t.Helper()
	cmd := m.command("bash", "-c", `cat >"$0"`, path)
	cmd.Stdin = bytes.NewReader(content)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: write %s: %v\n%s", m.Name, path, err, out)
	}
}
