package main

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// findSQLite returns an error that says what to install if SQLite's shell is missing.
func findSQLite() error {
	_, err := exec.LookPath("sqlite3")
	if err != nil {
		err = fmt.Errorf("%w; install it (on Debian or Ubuntu: apt-get install sqlite3)", err)
	}
	return err
}

// measureSQLite commits transactions that change one row each.
func measureSQLite(r *run) error {
	const rows, transactions = 10000, 1000
	for _, mode := range []struct{ journal, name string }{
		{"wal", "SQLite, WAL"}, {"delete", "SQLite, rollback journal"},
	} {
		do := func(statements string) error {
			cmd := exec.Command("sqlite3", "-bail", filepath.Join(r.dir, mode.journal))
			cmd.Stdin = strings.NewReader("PRAGMA journal_mode=" + mode.journal + "; PRAGMA synchronous=full;\n" + statements)
			return runWithOutputInError(cmd)
		}
		if err := do(fmt.Sprintf(`CREATE TABLE t (id INTEGER PRIMARY KEY, n INTEGER, text TEXT);
			WITH RECURSIVE i(n) AS (SELECT 1 UNION ALL SELECT n+1 FROM i WHERE n < %d)
			INSERT INTO t SELECT n, 0, hex(randomblob(50)) FROM i;`, rows)); err != nil {
			return err
		}
		var updates strings.Builder
		for range transactions {
			fmt.Fprintf(&updates, "UPDATE t SET n = n+1 WHERE id = %d;\n", rand.IntN(rows)+1)
		}
		if err := r.measureRow(mode.name, "op/s", func() (float64, error) {
			return transactions, do(updates.String())
		}); err != nil {
			return err
		}
	}
	return nil
}

// findPostgres returns an error that says what to install if PostgreSQL is missing.
func findPostgres() error {
	_, err := postgresDir()
	return err
}

// postgresDir returns the folder of PostgreSQL's programs. Debian does not put it on PATH.
func postgresDir() (string, error) {
	found, _ := filepath.Glob("/usr/lib/postgresql/*/bin/initdb") // the pattern is right
	path, err := exec.LookPath("initdb")
	if err == nil {
		path, err = filepath.EvalSymlinks(path) // others may have no link there
	} else if len(found) > 0 {
		path, err = slices.Max(found), nil
	}
	if err != nil {
		return "", fmt.Errorf("%w; install PostgreSQL (on Debian or Ubuntu: apt-get install postgresql), "+
			"or put the folder of its programs on PATH", err)
	}
	return filepath.Dir(path), nil
}

// measurePostgres has pgbench commit transactions, each of which changes a row and adds one. The
// server listens on a Unix socket alone.
func measurePostgres(r *run) (err error) {
	bin, err := postgresDir()
	if err != nil {
		return err
	}
	socket, err := os.MkdirTemp("", "socket")
	if err != nil {
		return err
	}
	defer os.RemoveAll(socket)
	program := func(name string, args ...string) *exec.Cmd {
		cmd := exec.Command(filepath.Join(bin, name), args...)
		cmd.Env = append(os.Environ(), "PGHOST="+socket, "PGUSER=bench", "PGDATABASE=postgres")
		return cmd
	}
	data := filepath.Join(r.dir, "data")
	if err := runWithOutputInError(asNobody(program("initdb", "-D", data, "-U", "bench", "-A", "trust", "--locale=C"))); err != nil {
		return err
	}
	stop, err := startServer(asNobody(program("postgres", "-D", data, "-k", socket, "-h", "")),
		func() error { return runWithOutputInError(program("pg_isready")) })
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, stop()) }()
	if err := runWithOutputInError(program("pgbench", "-i", "-q")); err != nil {
		return err
	}
	for _, clients := range []int{1, 8} {
		seconds := int(atMost.Seconds())
		pgbench := program("pgbench", "-n", "-N", "-c", fmt.Sprint(clients), "-T", fmt.Sprint(seconds))
		if err := r.measureRow(fmt.Sprintf("PostgreSQL, pgbench -N -c %d", clients), "op/s", func() (float64, error) {
			out, err := pgbench.Output()
			if err != nil {
				return 0, err
			}
			_, count, _ := strings.Cut(string(out), "transactions actually processed: ")
			count, _, _ = strings.Cut(count, "\n")
			return strconv.ParseFloat(count, 64)
		}); err != nil {
			return err
		}
	}
	return nil
}

// asNobody runs a program in a user namespace where its user is nobody, as PostgreSQL refuses to
// run as root. For filesystems its user is still root, so every mount lets it in.
func asNobody(cmd *exec.Cmd) *exec.Cmd {
	const nobody = 65534
	id := []syscall.SysProcIDMap{{ContainerID: nobody, HostID: os.Geteuid(), Size: 1}}
	group := []syscall.SysProcIDMap{{ContainerID: nobody, HostID: os.Getegid(), Size: 1}}
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWUSER, UidMappings: id, GidMappings: group}
	return cmd
}

// startServer starts a server and returns once ready succeeds. Its data are of no use after stop.
func startServer(server *exec.Cmd, ready func() error) (stop func() error, err error) {
	var said bytes.Buffer
	server.Stderr = &said
	if err := server.Start(); err != nil {
		return nil, err
	}
	ended := make(chan error, 1)
	go func() { ended <- server.Wait() }()
	stop = func() error {
		err := server.Process.Signal(syscall.SIGQUIT)
		<-ended
		return err
	}
	for start := time.Now(); ; {
		err := ready()
		if err == nil {
			return stop, nil
		}
		if time.Since(start) > time.Minute {
			return nil, errors.Join(err, stop())
		}
		select {
		case err := <-ended:
			return nil, fmt.Errorf("%s ended: %w: %s", server.Path, err, said.String())
		case <-time.After(20 * time.Millisecond):
		}
	}
}

// runWithOutputInError runs cmd and has its error say what it printed.
func runWithOutputInError(cmd *exec.Cmd) error {
	out, err := cmd.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s: %w: %s", filepath.Base(cmd.Path), err, out)
	}
	return err
}
