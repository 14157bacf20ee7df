package projects

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"lcfs/internal/status"
	"lcfs/test/cluster"
	"lcfs/test/heal"
)

// neighbours is a cluster with small disks. A job runs away in the volume ci, and SQLite works in
// the volume db. The first volume has a scheduled snapshot with a deleted file.
type neighbours struct {
	*heal.CheckedCluster
	ci, db string // mount points
}

// A runaway job is a step that is repeated. It has done its worst at an error, or after most steps.
type runaway struct {
	name  string
	most  int
	step  func(i int) error
	named string // a pattern for the line of the status that blames ci
}

const busyLine = `(?m)^busy volume ci: `

// TestRunawayJobs lets a member of one volume run one runaway job after the other.
func TestRunawayJobs(t *testing.T) {
	if testing.Short() {
		t.Skip("waits two minutes for a scheduled snapshot")
	}
	t.Parallel()
	data := t.TempDir()
	heal.SmallDisk(t, data+"/data/master-1", "224m") // a larger one only takes longer to fill
	heal.SmallDisk(t, data+"/data/chunkserver-1", "1600m")
	n := &neighbours{CheckedCluster: heal.NewCheckedCluster(t,
		cluster.Config{Masters: 1, Chunkservers: 1, Replicas: 1, Mounts: 1, Data: data})}
	n.Must(n.Write("report", 80*mib, 0, nil))
	n.End("master-1") // its next term takes the first scheduled snapshot sooner
	n.Up(t)
	n.MustRun(t, "set", "erase-after=5s")
	n.ci, n.db = n.mountVolume("ci", "--quota", "500G"), n.mountVolume("db", "--quota", "100M")
	commit, stop := n.startSQLite()
	defer stop()

	var scheduled []string
	for _, job := range n.listJobs() {
		if job.name == "names" { // the earlier jobs have filled the wait
			cluster.Wait(t, "a scheduled snapshot", func() error {
				if commit(); len(n.listScheduled()) == 0 {
					return os.ErrNotExist
				}
				return nil
			})
			n.MustRun(t, "snapshot", "schedule", "off") // a further one would keep the files of a job
			scheduled = n.listScheduled()
			n.Must(os.Remove(n.Mounts[0] + "/report"))
		}
		n.runJob(job, commit)
		if now := n.listScheduled(); len(now) < len(scheduled) || !slices.Equal(now[:len(scheduled)], scheduled) {
			t.Fatalf("after the job with %s, the scheduled snapshots are %q, and were %q", job.name, now, scheduled)
		}
	}
	n.Must(n.Write("new", 70*mib, 0, nil))
	if info, err := os.Stat(filepath.Join(n.Mounts[0], ".snapshots", scheduled[0], "report")); err != nil ||
		info.Size() != 80*mib {
		t.Errorf("the scheduled snapshot has lost its file: %v", err)
	}
}

func (n *neighbours) listJobs() []runaway {
	content, value := make([]byte, 32*mib), make([]byte, 60_000)
	for i := range value {
		value[i] = byte(n.Rand.Uint32())
	}
	locked, err := os.Create(n.ci + "/locked")
	n.Must(err)
	n.Cleanup(func() { locked.Close() })
	name := func(i int) string { return fmt.Sprint(n.ci, "/job/", i) }
	return []runaway{
		{"locks", 200_000, func(i int) error {
			lock := unix.Flock_t{Type: unix.F_WRLCK, Start: 2 * int64(i), Len: 1}
			return unix.FcntlFlock(locked.Fd(), unix.F_OFD_SETLK, &lock)
		}, busyLine},
		{"mounts", 30, func(i int) error {
			point := n.mountAgain(i)
			return writeSynced(fmt.Sprint(point, "/job/", i), value)
		}, busyLine + `|volume ci, programs find no space`},
		{"names", 100_000, func(i int) error { return unix.Mknod(name(i), unix.S_IFREG|0o600, 0) }, busyLine},
		{"attributes", 20_000, func(i int) error {
			if err := unix.Mknod(name(i), unix.S_IFREG|0o600, 0); err != nil {
				return err
			}
			return unix.Setxattr(name(i), "user.note", value, 0)
		}, `volume ci, programs (may )?find no space: the masters`},
		{"bytes", 100, func(i int) error { return writeSynced(name(i), content) },
			`volume ci, programs find no space: the disks`},
		{"snapshots", 100, func(i int) error {
			if err := writeSynced(name(0), append(content, content...)); err != nil {
				return err
			}
			return n.Command("snapshot", "create", "--volume", "ci").Run()
		}, `volume ci, programs find no space: the disks.*--all-of ci`},
	}
}

// runJob has SQLite commit all the time, until the job has done its worst and the status blames it.
// It then removes the job's files and mounts.
func (n *neighbours) runJob(job runaway, commit func()) {
	n.AwaitStatus("the room of the last job", func(s *status.Cluster) bool { return s.Space != nil && s.Space.Free > 1100*mib })
	cluster.Wait(n, "room for the job", func() error {
		if err := os.MkdirAll(n.ci+"/job", 0o755); err != nil {
			return err
		}
		return writeSynced(n.ci+"/job/probe", make([]byte, mib))
	})
	ended := make(chan string, 1)
	steps := 0
	go func() {
		var err error
		for ; steps < job.most && err == nil; steps++ {
			err = job.step(steps)
		}
		ended <- fmt.Sprintf("the job with %s ends after %d steps with %v", job.name, steps, err)
	}()
	var said []byte
	isNamed := false
	look := func() error {
		commit()
		if !isNamed {
			said, _ = n.Command("status").Output() // the exit status is the health
			isNamed = regexp.MustCompile(job.named).Match(said)
		}
		if isNamed {
			return nil
		}
		return fmt.Errorf("it says %s", said)
	}
	for len(ended) == 0 {
		_ = look()                         // the next wait reports it
		time.Sleep(500 * time.Millisecond) // leaves the processors to the job
	}
	n.Log(<-ended)
	cluster.Wait(n, "the status to blame the job with "+job.name, func() error {
		err := look()
		// The first refusal may come early, as unsaved and deleted rows count for a while.
		if err != nil && steps < job.most {
			n.Logf("step %d ends with %v", steps, job.step(steps))
			steps++
		}
		return err
	})
	commit()
	points, _ := filepath.Glob(n.Dir + "/again-*") // the pattern is valid
	for _, point := range points {
		n.MustRun(n, "umount", "--force", point)
		n.Must(os.Remove(point))
	}
	n.Must(os.RemoveAll(n.ci + "/job"))
}

func (n *neighbours) mountVolume(name string, rules ...string) string {
	token, err := n.Command(append([]string{"volume", "create", name}, rules...)...).Output()
	n.Must(err)
	return n.mountAt(name, "--volume", name, "--join", strings.TrimSpace(string(token)))
}

func (n *neighbours) mountAgain(i int) string {
	return n.mountAt(fmt.Sprint("again-", i), "--volume", "ci", "--memory-limit", "64M")
}

// mountAt may run beside the test's goroutine.
func (n *neighbours) mountAt(name string, args ...string) string {
	point := filepath.Join(n.Dir, name)
	_ = os.Mkdir(point, 0o755)                                            // the mount reports a failure
	n.Cleanup(func() { _ = n.Command("umount", "--force", point).Run() }) // it may be unmounted
	if out, err := n.Command(append([]string{"mount", point}, args...)...).CombinedOutput(); err != nil {
		n.Errorf("mount %s: %v: %s", name, err, out)
	}
	return point
}

func (n *neighbours) listScheduled() (names []string) {
	var all []struct {
		Name      string
		Scheduled bool
	}
	out, err := n.Command("snapshot", "list", "--json").Output()
	n.Must(err)
	n.Must(json.Unmarshal(out, &all))
	for _, s := range all {
		if s.Scheduled {
			names = append(names, s.Name)
		}
	}
	return names
}

// startSQLite returns a function that commits a row, which creates and removes a journal. stop
// checks that the database has all rows.
func (n *neighbours) startSQLite() (commit, stop func()) {
	cmd, said := exec.Command("sqlite3", "-bail", n.db+"/db"), &bytes.Buffer{}
	cmd.Stderr = said
	in, err := cmd.StdinPipe()
	n.Must(err)
	out, err := cmd.StdoutPipe()
	n.Must(err)
	n.Must(cmd.Start())
	answers, rows := bufio.NewReader(out), 0
	ask := func(sql, want string) {
		_, _ = io.WriteString(in, sql+"\n") // the answer shows a failure
		if got, _ := answers.ReadString('\n'); got != want+"\n" {
			in.Close()
			n.Fatalf("after %d rows, SQLite answers %q with %q, %v: %s", rows, sql, got, cmd.Wait(), said)
		}
	}
	ask("create table t(b); select 'made';", "made")
	return func() {
			rows++
			ask("insert into t values(randomblob(2000)); select count(*) from t;", fmt.Sprint(rows))
		}, func() {
			if !n.Failed() {
				ask("pragma integrity_check;", "ok")
				n.Logf("SQLite has made %d commits", rows)
			}
			_, _ = in.Close(), cmd.Wait() // its answers were checked
		}
}

func writeSynced(path string, content []byte) error {
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	_, err = f.Write(content)
	return errors.Join(err, f.Sync(), f.Close())
}
