package main

import (
	"bufio"
	"context"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"lcfs/master"
	"lcfs/pkg/client"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

const patience = 2 * time.Minute

// masterProcess is a real master, which this program runs as a child that is itself.
type masterProcess struct {
	config master.Config
	cmd    *exec.Cmd
}

// These environment variables give a child process its role. A master gets its directory, ID and
// addresses. The process for all chunkservers gets their number, their address, a master's
// directory and the addresses of all masters.
const (
	childMaster  = "LCFS_WORLD_MASTER"
	childServers = "LCFS_WORLD_SERVERS"
)

// runAsChild runs this process as a master or as the chunkservers, if it was started for that. It
// does not return then.
func runAsChild() {
	var err error
	if args := strings.Split(os.Getenv(childMaster), "|"); len(args) == 4 {
		c := masterConfig(args[0], args[1], args[2], args[3])
		c.Log = slog.New(slog.NewTextHandler(os.Stderr, nil))
		ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
		defer stop()
		err = master.Run(ctx, c, func(*master.Master) { fmt.Println("ready") })
	} else if args := strings.Split(os.Getenv(childServers), "|"); len(args) > 3 {
		n, _ := strconv.Atoi(args[0])
		err = simulateServers(n, args[1], args[2], args[3:])
	} else {
		return
	}
	fmt.Fprintln(os.Stderr, "ended:", err)
	os.Exit(1)
}

// startChild starts such a process, and returns when it is ready.
func startChild(variable, log string, args ...string) (*exec.Cmd, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	f, err := os.OpenFile(log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	cmd := exec.Command(self)
	if variable == childMaster { // it has a machine of its own; without the rights this changes nothing
		cmd = exec.Command("nice", "-n", "-5", self)
	}
	cmd.Env = append(os.Environ(), variable+"="+strings.Join(args, "|"))
	cmd.Stderr, cmd.SysProcAttr = f, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	if line, err := bufio.NewReader(out).ReadString('\n'); line != "ready\n" {
		killProcess(cmd)
		return nil, fmt.Errorf("it does not get ready: %w; see %s", err, log)
	}
	return cmd, nil
}

func killProcess(cmd *exec.Cmd) {
	if cmd != nil {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	}
}

// stopProcess ends the process in order, so that its state is whole.
func stopProcess(cmd *exec.Cmd) {
	_ = cmd.Process.Signal(syscall.SIGTERM)
	_ = cmd.Wait()
}

func masterConfig(dir, id, listen, http string) master.Config {
	c := master.Default()
	c.Dir, c.ID, c.Listen, c.HTTP, c.Gossip, c.Pprof = dir, lcfs.ServerID(id), listen, http, "", true
	c.Replicas, c.CatchUp = 2, 200*time.Millisecond
	return c
}

// start starts the process and waits until it serves.
func (m *masterProcess) start() (err error) {
	m.cmd, err = startChild(childMaster, m.logPath(), m.config.Dir, string(m.config.ID), m.config.Listen, m.config.HTTP)
	return err
}

func (m *masterProcess) logPath() string { return m.config.Dir + ".log" }

// newToken asks the master with that directory for one. The socket lets whoever may open it.
func newToken(ctx context.Context, dir string, role lcfs.Role) (string, error) {
	conn, err := client.DialLocal(filepath.Join(dir, client.ControlSocket))
	if err != nil {
		return "", err
	}
	defer conn.Close()
	reply, err := wire.NewAdminClient(conn).CreateToken(ctx, &wire.CreateTokenRequest{Role: uint32(role),
		Ttl: int64(time.Hour)})
	return reply.GetToken(), err
}

// timesLogged returns when a master has said something since, in order.
func (m *masterProcess) timesLogged(message string, since time.Time) (at []time.Time, err error) {
	f, err := os.Open(m.logPath())
	if err != nil {
		return nil, err
	}
	defer f.Close()
	lines := bufio.NewScanner(f)
	for lines.Scan() {
		text, ok := strings.CutPrefix(lines.Text(), "time=")
		if !ok || !strings.Contains(text, message) {
			continue
		}
		word, _, _ := strings.Cut(text, " ")
		if t, err := time.Parse(time.RFC3339Nano, word); err == nil && t.After(since) {
			at = append(at, t)
		}
	}
	return at, lines.Err()
}
