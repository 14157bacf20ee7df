package crowd

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"lcfs/test/cluster"
)

// chores are scripts that run again and again, each in its own directory. $n counts the runs from
// 1. Each run also checks the work of the earlier ones.
var chores = map[string]string{
	"compile": `
		[ $n = 1 ] || test "$(./hello 2>&1)" = $((n - 1))
		printf 'module hello\n\ngo 1.24\n' >go.mod
		printf 'package main\n\nfunc main() { println(%d) }\n' $n >main.go
		GOTMPDIR=$PWD go build -buildvcs=false
		test "$(./hello 2>&1)" = $n`,
	"git": `
		src=$(go env GOROOT)/src/text
		[ $n != 1 ] || git init -q work
		rm -rf work/src clone
		cp -r "$src" work/src
		echo $n >work/number
		git -C work add .
		git -C work commit -qm $n
		[ $((n % 10)) != 0 ] || git -C work gc -q
		git clone -q work clone
		git -C clone fsck --strict
		diff -r "$src" clone/src
		test "$(git -C clone rev-list --count HEAD)" = $n`,
	"sqlite": `
		for mode in delete wal; do
			sqlite3 $mode.db "PRAGMA journal_mode=$mode; CREATE TABLE IF NOT EXISTS t(n, v); CREATE INDEX IF NOT EXISTS i ON t(v)"
			for i in {1..10}; do echo "INSERT INTO t VALUES($n, randomblob(200));"; done | sqlite3 -bail $mode.db
			test "$(sqlite3 $mode.db 'PRAGMA integrity_check; SELECT count(*) FROM t' | xargs)" = "ok $((10 * n))"
		done`,
	// chmod may miss the files that rm has removed, and may have no other trouble.
	"chmod and rm": `
		mkdir -p tree/{1..5}
		touch tree/{1..5}/{1..60}
		sync tree
		chmod -R g+w tree 2>said &
		rm -rf tree
		wait
		test ! -e tree
		if grep -v 'No such file or directory$' said; then exit 1; fi`,
	// The chmod above seldom reaches an inode that rm has just removed. This one always does.
	"chmod after rm": `
		mkdir gone
		cd gone
		sync .
		rmdir ../gone
		for i in {1..20}; do chmod g+w .; done`,
}

// TestChores runs a compile, git and SQLite beside a loop of chmod -R and rm -rf, in a mount with a
// cluster of its own. LCFS_TEST_SOAK says for how long.
func TestChores(t *testing.T) {
	c := cluster.NewEmpty(t)
	point := c.Dir + "/mnt"
	log, err := os.Create(c.Dir + "/log/mount-1.log")
	if err == nil {
		defer log.Close()
		err = os.Mkdir(point, 0o755)
	}
	mount := c.Command("mount", "-f", point)
	if mount.Stdout, mount.Stderr = log, log; err == nil {
		err = mount.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	c.Adopt(t, "mount-1", point, mount.Process.Pid)
	cluster.Wait(t, "the mount", func() error { return exec.Command("mountpoint", "-q", point).Run() })

	length, _ := time.ParseDuration(os.Getenv("LCFS_TEST_SOAK"))
	over := make(chan struct{})
	time.AfterFunc(length, func() { close(over) })
	doChores(t, point, over)
	if out, err := c.Command("sync", point).CombinedOutput(); err != nil {
		t.Errorf("lcfs sync: %v\n%s", err, out)
	}
	wantNothingLost(t, point)
}

// doChores repeats all chores below dir, until over has closed and each has run twice.
func doChores(t *testing.T, dir string, over <-chan struct{}) {
	var running, young sync.WaitGroup
	young.Add(len(chores))
	enough := make(chan struct{})
	for name, script := range chores {
		running.Go(func() {
			grown := sync.OnceFunc(young.Done)
			defer grown()
			for n := 1; !t.Failed(); n++ {
				if err := runChore(filepath.Join(dir, name), script, n); err != nil {
					t.Errorf("%s, run %d: %v", name, n, err)
				}
				if n == 2 {
					grown()
				}
				select {
				case <-enough:
					t.Logf("%s: %d runs", name, n)
					return
				default:
				}
			}
		})
	}
	go func() {
		young.Wait()
		<-over
		close(enough)
	}()
	running.Wait()
}

func runChore(dir, script string, n int) error {
	cmd := exec.Command("bash", "-euo", "pipefail", "-c",
		`mkdir -p "$0"; cd "$0"; n=$1`+script, dir, fmt.Sprint(n))
	cmd.Env = append(os.Environ(), "LC_ALL=C", "GIT_CONFIG_GLOBAL=/dev/null", "GIT_AUTHOR_NAME=t",
		"GIT_AUTHOR_EMAIL=t@t", "GIT_COMMITTER_NAME=t", "GIT_COMMITTER_EMAIL=t@t")
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%w\n%s", err, out)
	}
	return nil
}
