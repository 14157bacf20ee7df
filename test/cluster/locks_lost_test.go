package cluster

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// TestWritesUnderLostLocks ends the session of a mount whose program holds locks, and has nothing
// pending. The program may go on only in files that no other mount has written since.
func TestWritesUnderLostLocks(t *testing.T) {
	c := New(t, Config{Masters: 1, Chunkservers: 1, Replicas: 1, Mounts: 2, Apart: true})
	flock := func(f *os.File, how int) error {
		return repeatIfInterrupted(func() error { return unix.Flock(int(f.Fd()), how) })
	}
	open := func(mount int, name string, how int) *os.File {
		f, err := os.OpenFile(filepath.Join(c.Mounts[mount], name), os.O_RDWR|os.O_CREATE, 0o600)
		must(t, err)
		t.Cleanup(func() { _ = f.Close() })
		must(t, errors.Join(flock(f, how), f.Sync()))
		return f
	}
	write := func(f *os.File, text string) error {
		_, err := f.WriteAt([]byte(text), 0)
		return errors.Join(err, f.Sync())
	}
	expect := func(what string, err, want error) {
		t.Helper()
		if !errors.Is(err, want) {
			t.Errorf("%s: %v, want %v", what, err, want)
		}
	}
	fcntl := func(f *os.File, kind int16) error {
		return repeatIfInterrupted(func() error {
			return unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: kind, Len: 6})
		})
	}
	const none = unix.LOCK_UN
	changed, spared := open(0, "changed", unix.LOCK_EX), open(0, "spared", unix.LOCK_EX)
	reader, bystander := open(0, "changed", none), open(0, "changed", none)
	must(t, errors.Join(write(spared, "before"), fcntl(reader, unix.F_RDLCK)))

	join := c.Cut(t, "mount-1")
	next := open(1, "changed", unix.LOCK_EX) // ends the session
	must(t, errors.Join(write(next, "theirs"), flock(next, none), open(1, "spared", none).Chmod(0o640)))
	join()
	expect("fallocate", repeatIfInterrupted(func() error {
		return unix.Fallocate(int(changed.Fd()), unix.FALLOC_FL_ZERO_RANGE, 0, 4)
	}), unix.EIO)
	Wait(t, "the next session", func() error { return flock(bystander, unix.LOCK_EX) })

	expect("a stronger lock", fcntl(reader, unix.F_WRLCK), unix.EIO)
	for i, f := range []*os.File{changed, reader, changed, reader} {
		if i == 2 {
			must(t, errors.Join(write(spared, "own"), unix.Kill(c.Worker(t, "mount-1"), unix.SIGKILL)))
		}
		expect("write", write(f, "mine"), unix.EIO)
		expect("ftruncate", f.Truncate(1), unix.EIO)
		_, err := unix.CopyFileRange(int(spared.Fd()), new(int64), int(f.Fd()), new(int64), 4, 0)
		expect("copy_file_range", err, unix.EIO)
	}
	if b, err := os.ReadFile(next.Name()); string(b) != "theirs" {
		t.Errorf("the other mount's version has become %q, %v", b, err)
	}
	expect("a lock in place of the refused one", errors.Join(fcntl(next, unix.F_WRLCK), fcntl(next, unix.F_UNLCK)), nil)
	_, err := reader.WriteAt([]byte("beside"), 6)
	expect("beside the locked bytes", err, nil)
	expect("under a new lock", write(bystander, "new"), nil)
	expect("after an unlock", errors.Join(fcntl(reader, unix.F_UNLCK), write(reader, "mine")), nil)
	expect("after the next flock", errors.Join(flock(bystander, none), flock(changed, unix.LOCK_EX),
		write(changed, "mine")), nil)
	expect("after the mount's own changes", errors.Join(write(open(0, "spared", none), "other"),
		write(spared, "mine"), write(spared, "again")), nil)
}

// TestSQLiteUnderLostLocks lets another mount use databases whose programs have lost their locks.
// These programs must get an error, and all other commits must stay.
func TestSQLiteUnderLostLocks(t *testing.T) {
	c := New(t, Config{Masters: 1, Chunkservers: 1, Replicas: 1, Mounts: 2, Apart: true})
	const begin = "begin exclusive; select * from t;"
	cases := []struct{ mode, before, end string }{
		{"delete", begin, "commit;"},
		{"truncate", begin, "commit;"},
		{"truncate", "pragma locking_mode=exclusive; insert into t values(0);", ""},
		{"wal", "", ""},
	}
	path := func(mount int, name any) string { return filepath.Join(c.Mounts[mount], fmt.Sprint(name)) }
	query := func(mount int, name any, sql, want string) {
		t.Helper()
		if out, err := exec.Command("sqlite3", path(mount, name), sql).CombinedOutput(); string(out) != want {
			t.Errorf("database %v: %s prints %q, want %q; %v", name, sql, out, want, err)
		}
	}
	var programs []func(string) string
	for i, k := range cases {
		programs = append(programs, startSQLite(t, path(0, i)))
		programs[i]("pragma journal_mode=" + k.mode + "; create table t(x);" + k.before)
	}
	spared := startSQLite(t, path(0, "spared"))
	spared("create table t(x);" + begin)
	endSessionOfFirstMount(t, c)

	for i, k := range cases {
		query(1, i, "insert into t values(1)", "")
		if i == 1 {
			must(t, unix.Kill(c.Worker(t, "mount-1"), unix.SIGKILL))
		}
		if out := programs[i]("insert into t values(10);" + k.end); !strings.Contains(out, "disk I/O error") {
			t.Errorf("%v: the stale program prints %q", k, out)
		}
	}
	spared("pragma cache_size=1; insert into t values(zeroblob(1000000));") // writes pages before the commit
	out, _ := exec.Command("sqlite3", path(1, "spared"), "select count(*) from t").CombinedOutput()
	if !strings.Contains(string(out), "locked") {
		t.Errorf("a reader amid a transaction prints %q", out)
	}
	spared("commit;")
	query(1, "spared", "select length(x) from t", "1000000\n")
	for i := range cases {
		programs[i](".open " + path(0, i) + "\ninsert into t values(100);\n.open :memory:")
		query(1, i, "select sum(x) from t; pragma integrity_check", "101\nok\n")
	}
}

// endSessionOfFirstMount returns when that mount has its next session.
func endSessionOfFirstMount(t *testing.T, c *Cluster) {
	lock := func(mount int, name string) error {
		f, err := os.Create(filepath.Join(c.Mounts[mount], name))
		if err != nil {
			return err
		}
		t.Cleanup(func() { _ = f.Close() })
		return errors.Join(repeatIfInterrupted(func() error { return unix.Flock(int(f.Fd()), unix.LOCK_EX) }), f.Sync())
	}
	must(t, lock(0, "lock"))
	c.MustRun(t, "sync", c.Mounts[0])
	join := c.Cut(t, "mount-1")
	must(t, lock(1, "lock"))
	join()
	Wait(t, "the next session", func() error {
		return exec.Command("flock", filepath.Join(c.Mounts[0], "next"), "true").Run()
	})
}

// startSQLite starts a program that keeps a database open. run returns its output and its errors.
func startSQLite(t *testing.T, path string) (run func(sql string) string) {
	cmd := exec.CommandContext(t.Context(), "sqlite3", path)
	in, err := cmd.StdinPipe()
	must(t, err)
	out, err := cmd.StdoutPipe()
	cmd.Stderr = cmd.Stdout
	must(t, errors.Join(err, cmd.Start()))
	t.Cleanup(func() { _ = cmd.Wait() })
	answers := bufio.NewReader(out)
	return func(sql string) string {
		_, sent := fmt.Fprintf(in, "%s\n.print @\n", sql)
		answer, err := answers.ReadString('@')
		must(t, errors.Join(sent, err))
		return answer
	}
}

func repeatIfInterrupted(call func() error) error {
	for {
		if err := call(); err != unix.EINTR {
			return err
		}
	}
}
