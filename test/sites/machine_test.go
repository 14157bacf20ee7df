package sites

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"lcfs/test/cluster"
	"lcfs/test/harness"
	"lcfs/test/harness/line"
)

// machine has its own name, mounts, settings and keys. Its processes end with its network.
type machine struct {
	t               *testing.T
	name, zone, dir string
	number          int // in the names and ports of its servers
	network         *line.Namespace
	keeper          *cluster.Program    // keeps its other namespaces
	processes       map[string]*process // the last one of each name
}

func (m *machine) path(name string) string { return filepath.Join(m.dir, name) }

// boot gives the machine an empty /run, and no mount of lcfs.
func (m *machine) boot() {
	if m.keeper != nil {
		m.keeper.End()
	}
	script := harness.DropOtherMounts +
		`mount -t tmpfs -o mode=755 run /run && echo "$0" >/proc/sys/kernel/hostname && exec sh`
	cmd := m.network.Command("unshare", "--mount", "--uts", "sh", "-c", script, m.name)
	m.keeper = cluster.StartProgram(m.t, m.name, cmd, "; echo @")
	if answer := m.keeper.Ask("true"); answer != "" {
		m.t.Fatalf("boot %s: %s", m.name, answer)
	}
}

func (m *machine) command(args ...string) *exec.Cmd {
	enter := []string{"--target", fmt.Sprint(m.keeper.PID()), "--net", "--mount", "--uts"}
	cmd := exec.Command("nsenter", append(enter, args...)...)
	// As in scripts/cluster-up. The kernel may give a whole session only one share of a processor.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	cmd.Env = append(harness.EnvWithoutSettings(), "HOME="+m.dir, "LCFS_CONFIG="+m.path("lcfs.toml"),
		"LCFS_STATE_DIR="+m.path("keys"), "LCFS_CACHE_DIR="+m.path("cache"))
	return cmd
}

func (m *machine) lcfs(args ...string) *exec.Cmd {
	program, err := filepath.Abs("../../bin/lcfs")
	must(m.t, err)
	return m.command(append([]string{program}, args...)...)
}

// admin returns a command for the machine's master.
func (m *machine) admin(args ...string) *exec.Cmd {
	return m.lcfs(append(args, "--data-dir", m.path("master"))...)
}

// runCommand returns an error with the command's output, unless the command exits with this status.
func runCommand(cmd *exec.Cmd, want int) error {
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState.ExitCode() != want {
		return errors.Join(err, fmt.Errorf("%s: want status %d: %s", cmd, want, out))
	}
	return nil
}

func (m *machine) address(offset int) string {
	return fmt.Sprintf("%s:%d", m.network.Address, 9400+10*m.number+offset)
}

func (m *machine) serverID(role string) string { return fmt.Sprint(role, "-", m.number) }

func (m *machine) startMaster(args ...string) *process {
	if m.zone == secondZone {
		args = append(args, "--standby")
	}
	return m.start("master", m.admin(append([]string{"master", "--zone", m.zone,
		"--listen", m.address(0), "--gossip", m.address(1), "--http="}, args...)...))
}

func (m *machine) startChunkserver(args ...string) *process {
	return m.start("chunkserver", m.lcfs(append([]string{"chunkserver", "--zone", m.zone, "--disk", m.path("chunks"),
		"--listen", m.address(2), "--gossip", m.address(3), "--http="}, args...)...))
}

func (m *machine) startMount(args ...string) *process {
	return m.start("mount", m.lcfs(append([]string{"mount", "-f", "--zone", m.zone, "--cache-size=0", "--no-syncfs",
		m.path("mnt")}, args...)...))
}

// process runs in the background, and prints to a log of its own.
type process struct {
	t     *testing.T
	cmd   *exec.Cmd
	log   string
	ended chan struct{}
}

func (m *machine) start(name string, cmd *exec.Cmd) *process {
	earlier, _ := filepath.Glob(m.path(name + ".*.log")) // a valid pattern
	log, err := os.Create(m.path(fmt.Sprintf("%s.%d.log", name, len(earlier)+1)))
	must(m.t, err)
	cmd.Stdout, cmd.Stderr = log, log
	must(m.t, errors.Join(cmd.Start(), log.Close()))
	p := &process{t: m.t, cmd: cmd, log: log.Name(), ended: make(chan struct{})}
	go func() {
		_ = cmd.Wait() // cmd.ProcessState has the result
		close(p.ended)
	}()
	m.processes[name] = p
	return p
}

func (p *process) hasEnded() bool {
	select {
	case <-p.ended:
		return true
	default:
		return false
	}
}

func (p *process) readLog() string {
	text, err := os.ReadFile(p.log)
	must(p.t, err)
	return string(text)
}

// hasSaid reports whether the log has a text. Each line follows a line break, also the first.
func (p *process) hasSaid(text string) bool { return strings.Contains("\n"+p.readLog(), text) }

func (p *process) isReady() bool { return p.hasSaid("\nready") || p.hasSaid("\nmounted at ") }

func (p *process) awaitReady() {
	p.t.Helper()
	harness.Await(p.t, "the start in "+p.log, func() bool { return p.isReady() || p.hasEnded() })
	if p.hasEnded() {
		p.t.Fatalf("%s has ended: %s", p.cmd, p.readLog())
	}
}

func (p *process) awaitSuccess() {
	p.t.Helper()
	harness.Await(p.t, "the end in "+p.log, p.hasEnded)
	if !p.cmd.ProcessState.Success() {
		p.t.Fatalf("%s: %v: %s", p.cmd, p.cmd.ProcessState, p.readLog())
	}
}

func (p *process) stop() {
	p.t.Helper()
	must(p.t, p.cmd.Process.Signal(syscall.SIGTERM))
	p.awaitSuccess()
}

// killProcesses kills all at once, and waits for their ends.
func killProcesses(t *testing.T, all ...*process) {
	var waits []func(testing.TB)
	for _, p := range all {
		if !p.hasEnded() {
			waits = append(waits, cluster.KillProcess(p.cmd.Process.Pid))
		}
	}
	for _, wait := range waits {
		wait(t)
	}
}
