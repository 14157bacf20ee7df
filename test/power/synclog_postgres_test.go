package power

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"lcfs/test/harness"
)

// postgresSettings make checkpoints, new segments of the WAL and evicted pages frequent.
var postgresSettings = []string{"listen_addresses=", "shared_buffers=1MB", "max_wal_size=3MB", "min_wal_size=2MB",
	"max_connections=10", "dynamic_shared_memory_type=sysv", "log_checkpoints=off", "checkpoint_warning=0",
	"restart_after_crash=off", "jit=off"}

// postgres is a PostgreSQL server that listens only on a Unix socket of its own.
type postgres struct {
	bin   string // the folder of its programs
	own   string // the folder of its socket and its log
	cmd   *exec.Cmd
	ended chan struct{} // closed with the last process of cmd
}

// newPostgres skips the test if PostgreSQL or SQLite is missing, except with CI=true.
func newPostgres(t *testing.T) *postgres {
	initdb, err := exec.LookPath("initdb")
	if found, _ := filepath.Glob("/usr/lib/postgresql/*/bin/initdb"); len(found) > 0 {
		initdb, err = slices.Max(found), nil
	}
	_, noSQLite := exec.LookPath("sqlite3")
	if err = errors.Join(err, noSQLite); err != nil && os.Getenv("CI") == "true" {
		t.Fatal(err)
	} else if err != nil {
		t.Skip(err)
	}
	p := &postgres{bin: filepath.Dir(initdb)}
	if p.own, err = os.MkdirTemp("", "lcfs-pg-"); err != nil { // a socket needs a short path
		t.Fatal(err)
	}
	t.Cleanup(func() {
		p.kill()
		_ = os.RemoveAll(p.own)
	})
	return p
}

func (p *postgres) command(name string, args ...string) *exec.Cmd {
	cmd := exec.Command(filepath.Join(p.bin, name), args...)
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "PGHOST=" + p.own, "PGUSER=test", "PGDATABASE=postgres"}
	cmd.Dir = p.own
	return cmd
}

// isolate gives a program namespaces of its own. Its user is nobody there, as PostgreSQL refuses
// root; for filesystems it is still root. Its children and its shared memory end with it.
func isolate(cmd *exec.Cmd) *exec.Cmd {
	const nobody = 65534
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL,
		Cloneflags:  syscall.CLONE_NEWUSER | syscall.CLONE_NEWPID | syscall.CLONE_NEWIPC,
		UidMappings: []syscall.SysProcIDMap{{ContainerID: nobody, HostID: os.Geteuid(), Size: 1}},
		GidMappings: []syscall.SysProcIDMap{{ContainerID: nobody, HostID: os.Getegid(), Size: 1}}}
	return cmd
}

// create makes a data directory with checksums, and does not sync it.
func (p *postgres) create(data string) error {
	_, err := runProgram(isolate(p.command("initdb", "-D", data, "-U", "test", "-A", "trust", "--locale=C",
		"--no-sync", "--data-checksums", "--wal-segsize=1")))
	return err
}

// start returns when the server has recovered, and takes connections.
func (p *postgres) start(data string, settings ...string) error {
	p.stop()
	log, err := os.Create(filepath.Join(p.own, "log"))
	if err != nil {
		return err
	}
	defer log.Close()
	args := []string{"-D", data, "-k", p.own}
	for _, s := range slices.Concat(postgresSettings, settings) {
		args = append(args, "-c", s)
	}
	cmd, ended := isolate(p.command("postgres", args...)), make(chan struct{})
	cmd.Stderr = log
	if err := cmd.Start(); err != nil {
		return err
	}
	p.cmd, p.ended = cmd, ended
	go func() {
		defer close(ended)
		_ = cmd.Wait() // killed
	}()
	for began := time.Now(); p.command("pg_isready").Run() != nil; time.Sleep(50 * time.Millisecond) {
		if isClosed(ended) || time.Since(began) > harness.Patience {
			return fmt.Errorf("PostgreSQL does not start:\n%s", p.said())
		}
	}
	return nil
}

func (p *postgres) said() string {
	b, _ := os.ReadFile(filepath.Join(p.own, "log"))
	return string(b)
}

// kill does not wait: the server may hang in a mount without power.
func (p *postgres) kill() {
	if p.cmd != nil {
		_ = p.cmd.Process.Kill() // it may have ended
	}
}

func (p *postgres) stop() {
	if p.kill(); p.cmd != nil {
		<-p.ended
	}
}

// checkPages has the server read and check all tables and indexes, also those of its catalog.
func (p *postgres) checkPages() error {
	if _, err := runProgram(p.command("pg_amcheck", "--install-missing", "--heapallindexed")); err != nil {
		return fmt.Errorf("%w\nPostgreSQL has logged:\n%s", err, p.said())
	}
	return nil
}

// runProgram returns a program's output. An error has that output, too.
func runProgram(cmd *exec.Cmd) (string, error) {
	out, err := cmd.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s: %w: %s", filepath.Base(cmd.Path), err, out)
	}
	return string(out), err
}
