package cluster

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"lcfs/test/harness"
)

// TestWALFromTwoMounts has SQLite open databases in WAL mode on two mounts.
func TestWALFromTwoMounts(t *testing.T) {
	c := New(t, Config{Masters: 1, Chunkservers: 1, Replicas: 1, Mounts: 2, Apart: true})
	t.Run("refusal", func(t *testing.T) { refuseSecondMount(t, makeSharedDir(t, c, "refusal")) })
	t.Run("turns", func(t *testing.T) { openInTurns(t, makeSharedDir(t, c, "turns")) })
	t.Run("race", func(t *testing.T) { openAtOnce(t, makeSharedDir(t, c, "race")) })
	t.Run("machine gone", func(t *testing.T) { openAfterSilence(t, makeSharedDir(t, c, "gone")) })
}

// refuseSecondMount: the rule outlives the workers and the leader, and spares the first mount.
func refuseSecondMount(t *testing.T, d sharedDir) {
	first := startDatabase(t, d, "wal", "")
	for _, mount := range []string{"mount-1", "mount-2"} {
		must(t, unix.Kill(d.c.Worker(t, mount), unix.SIGKILL))
	}
	d.c.Kill(t, "master-1")
	d.c.Up(t)
	var refused sync.WaitGroup
	for _, name := range []string{"db", "db?readonly_shm=1"} {
		refused.Go(func() {
			// as on a local disk, a program that closes the database makes it busy for a moment
			out, _ := exec.Command("sqlite3", "-cmd", ".timeout 60000", "file:"+d.desktop+"/"+name,
				"select * from t").CombinedOutput()
			if !strings.Contains(string(out), "locking protocol") {
				t.Errorf("%s on the second mount says %q", name, out)
			}
		})
	}
	for range 10 {
		first.Expect("insert into t values(10);", "")
		runScript(t, d.laptop, "sqlite3 db 'insert into t values(10)'")
	}
	refused.Wait()
	for mount, want := range map[string]int{"mount-1": 0, "mount-2": 1} {
		log, err := os.ReadFile(filepath.Join(d.c.Dir, "log", mount+".log"))
		if got := strings.Count(string(log), "locking protocol"); got != want {
			t.Errorf("the log of %s explains the message %d times, want %d; %v", mount, got, want, err)
		}
	}
	first.End()
	expectSum(t, d, 1201)
}

// openInTurns: each program is killed, so the index stays, and each kernel has old pages of it.
func openInTurns(t *testing.T, d sharedDir) {
	startDatabase(t, d, "wal", "").End()
	for turn := range 6 {
		dir := []string{d.laptop, d.desktop}[turn%2]
		p := StartProgram(t, dir, exec.Command("sqlite3", dir+"/db"), "\n.print @")
		p.Expect("insert into t values(1); select count(*) from t;", fmt.Sprint(turn+2))
		must(t, unix.Kill(p.PID(), unix.SIGKILL))
		p.End()
	}
	expectSum(t, d, 1007)
}

// openAtOnce: short programs race on both mounts. A program may fail, but no confirmed row is lost.
func openAtOnce(t *testing.T, d sharedDir) {
	startDatabase(t, d, "wal", "").End()
	var programs sync.WaitGroup
	var confirmed [4][]string
	for i := range confirmed {
		programs.Go(func() {
			for n := range 25 {
				row := fmt.Sprint(100*(i+1) + n)
				cmd := exec.Command("sqlite3", "-cmd", ".timeout 60000", []string{d.laptop, d.desktop}[i%2]+"/db",
					"insert into t values("+row+")")
				if out, err := cmd.CombinedOutput(); err == nil {
					confirmed[i] = append(confirmed[i], row)
				} else if !strings.Contains(string(out), "locking protocol") {
					t.Errorf("row %s: %v: %s", row, err, out)
				}
			}
		})
	}
	programs.Wait()
	for _, rows := range confirmed {
		query := "select count(*) from t where x in (" + strings.Join(rows, ",") + "); pragma integrity_check"
		if got := harness.Text(t, exec.Command("sqlite3", d.desktop+"/db", query)); got != fmt.Sprint(len(rows), "\nok") {
			t.Errorf("of %d confirmed rows, the count and the check give %q", len(rows), got)
		}
	}
}

// openAfterSilence: only the attempts to open the database can end the silent mount's session.
func openAfterSilence(t *testing.T, d sharedDir) {
	late := startDatabase(t, d, "wal", "")
	runScript(t, d.desktop, "cat db db-wal db-shm >/dev/null; : >new") // the laptop then has no lease
	join := sync.OnceFunc(d.c.Cut(t, "mount-1"))
	defer join()
	d.c.ExpectLoss(t, "mount-1")
	Wait(t, "the database to be free", func() error {
		return exec.Command("sqlite3", d.desktop+"/db", "insert into t values(10)").Run()
	})
	join()
	expectFailedCommit(t, late, "insert into t values(100);")
	expectSum(t, d, 1011)
}
