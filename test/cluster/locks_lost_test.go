package cluster

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"lcfs/internal/status"
	"lcfs/test/harness"
)

// TestWritesUnderLostLocks ends the session of a mount whose programs hold locks. Each lock must
// come back, or stop its program and no other one.
func TestWritesUnderLostLocks(t *testing.T) {
	runOutage(t, keepUnwantedLock, callUnderWay("truncate data"), countInScript(flockCommand), storeUnderLostLock,
		workBesideLostLock, killWorker, callUnderLostLock)
}

// TestProgramsUnderLostLocks has all cases. They go on with the worker that has lost the locks, or
// with the next one.
func TestProgramsUnderLostLocks(t *testing.T) {
	cases := []lockCase{
		keepUnwantedLock, callUnderLostLock, storeUnderLostLock, workBesideLostLock, countInOldMapping,
		callUnderWay("truncate data"), callUnderWay("zero data"),
		countInScript(flockCommand), countInScript(flockAndClose), countInScript(flockAndRename), countAtReturn,
		commitLate("delete", "begin immediate; select * from t where 0;", "commit;"),
		commitLate("truncate", "begin exclusive;", "commit;"),
		commitLate("truncate", "pragma locking_mode=exclusive; update t set x=x;", ""),
		commitLate("wal", "", ""), commitAfterReader, commitBesideNeighbour,
		nameInStatus,
	}
	t.Run("one worker", func(t *testing.T) { runOutage(t, cases...) })
	t.Run("takeover", func(t *testing.T) { runOutage(t, slices.Insert(cases, 0, killWorker)...) })
}

// lockCase starts programs in a directory, and returns its steps in an outage.
type lockCase func(t *testing.T, d sharedDir) outageSteps

// sharedDir is one directory in two mounts. It has the files lock and data.
type sharedDir struct {
	c               *Cluster
	laptop, desktop string
}

// outageSteps are the steps of a case. Each may be nil.
type outageSteps struct {
	atCut     func() // the laptop is cut off, and does not know that yet
	meanwhile func() // its session has ended
	after     func() // it has its next session
}

// runOutage lets cases share a cluster and an outage. Each kind of step runs in the order of the
// cases, and a case ends its stopped programs in its last step.
func runOutage(t *testing.T, cases ...lockCase) {
	c := New(t, Config{Masters: 1, Chunkservers: 1, Replicas: 1, Mounts: 2, Apart: true})
	var all []outageSteps
	for i, start := range cases {
		all = append(all, start(t, makeSharedDir(t, c, fmt.Sprint("case-", i))))
	}
	runSteps := func(choose func(outageSteps) func()) {
		for _, steps := range all {
			if step := choose(steps); step != nil {
				step()
			}
		}
	}
	d := makeSharedDir(t, c, "session")
	holder := holdLock(t, d.laptop)
	c.MustRun(t, "sync", c.Mounts[0])

	join := sync.OnceFunc(c.Cut(t, "mount-1"))
	defer join() // or no program could end after a failure
	runSteps(func(s outageSteps) func() { return s.atCut })
	runScript(t, d.desktop, "flock lock true") // waits until the session has ended
	runSteps(func(s outageSteps) func() { return s.meanwhile })
	join()
	holder.End()
	runScript(t, d.laptop, "flock data true") // waits for the next session
	runSteps(func(s outageSteps) func() { return s.after })
}

func makeSharedDir(t *testing.T, c *Cluster, name string) sharedDir {
	d := sharedDir{c, filepath.Join(c.Mounts[0], name), filepath.Join(c.Mounts[1], name)}
	must(t, os.Mkdir(d.desktop, 0o755))
	must(t, os.WriteFile(d.desktop+"/lock", nil, 0o644))
	must(t, os.WriteFile(d.desktop+"/data", []byte("0"), 0o644))
	return d
}

// holdLock starts a shell that holds the lock of a directory.
func holdLock(t *testing.T, dir string, behind ...string) *Program {
	t.Helper()
	p := StartShell(t, dir, behind...)
	p.Expect("exec 9<>lock; flock 9", "")
	return p
}

// runScript runs a script in a directory. The script must succeed.
func runScript(t *testing.T, dir, script string) {
	t.Helper()
	if out, err := exec.Command("sh", "-ec", `cd "$0"; `+script, dir).CombinedOutput(); err != nil {
		t.Errorf("%s: %s: %v\n%s", dir, script, err, out)
	}
}

// writeTheirs changes the data on the desktop, under the lock.
func (d sharedDir) writeTheirs(t *testing.T) {
	t.Helper()
	runScript(t, d.desktop, "flock lock sh -ec 'printf theirs >data; sync data'")
}

// expectData checks the data in both mounts.
func (d sharedDir) expectData(t *testing.T, want string) {
	t.Helper()
	for _, dir := range []string{d.laptop, d.desktop} {
		if got, err := os.ReadFile(dir + "/data"); strings.TrimSpace(string(got)) != want {
			t.Errorf("%s/data has %q, %v; want %q", dir, got, err, want)
		}
	}
}

// killWorker leaves the last steps of the later cases to the laptop's next worker.
func killWorker(t *testing.T, d sharedDir) outageSteps {
	return outageSteps{after: func() { must(t, unix.Kill(d.c.Worker(t, "mount-1"), unix.SIGKILL)) }}
}

// keepUnwantedLock: no other owner wants the lock, so its program goes on as the only holder.
func keepUnwantedLock(t *testing.T, d sharedDir) outageSteps {
	job := holdLock(t, d.laptop)
	return outageSteps{
		meanwhile: func() { job.Send("echo first >data") },
		after: func() {
			if said := job.Answer(); said != "" {
				t.Errorf("a write that has waited for the next session: %s", said)
			}
			runScript(t, d.desktop, "! flock -n lock true")
			runScript(t, d.laptop, "! flock -n lock true")
			job.Expect("echo second >>data; sync data", "")
			job.End()
			runScript(t, d.desktop, "flock -w 100 lock true")
			d.expectData(t, "first\nsecond")
		},
	}
}

// callUnderLostLock: each kind of call fails in a file that was never locked, until the unlock.
func callUnderLostLock(t *testing.T, d sharedDir) outageSteps {
	p := startCalls(t, d.laptop)
	p.Expect("flock lock, read data, write other mine, sync other", "")
	return outageSteps{
		meanwhile: func() { d.writeTheirs(t) },
		after: func() {
			for _, call := range []string{"write lock mine", "flock lock", "lock data", "read data", "write data mine",
				"zero data", "copy data", "truncate data", "chmod data", "sync data", "open new", "rename other data",
				"remove data"} {
				p.ExpectEIO(call)
			}
			d.expectData(t, "theirs")
			p.Expect("unflock lock, flock lock, write data mine, sync data", "")
			p.End()
			d.expectData(t, "miners")
		},
	}
}

// callUnderWay: the mount admits a call while the lock holds, and the call then waits for the
// masters.
func callUnderWay(call string) lockCase {
	return func(t *testing.T, d sharedDir) outageSteps {
		p := startCalls(t, d.laptop)
		p.Expect("flock lock, open data", "")
		// the laptop then has no lease, and no current record of the file
		runScript(t, d.desktop, `for n in 1 2 3; do : >$n; : >"`+d.laptop+`/$n"; done; echo older >data`)
		return outageSteps{
			atCut:     func() { p.Send(call + ", sync data") },
			meanwhile: func() { d.writeTheirs(t) },
			after: func() {
				p.AwaitEIO()
				p.End()
				d.expectData(t, "theirs")
			},
		}
	}
}

// These scripts add 1 to the data under the lock. The late ones answer and wait after their read.
const (
	addOne         = `flock lock sh -ec 'n=$(cat data); echo $((n+1)) >data'`
	readAndWait    = `n=$(cat data); echo @; read go; `
	flockCommand   = `flock lock sh -c '` + readAndWait + `echo $((n+1)) >data'`
	flockAndClose  = `flock -o lock sh -c '` + readAndWait + `echo $((n+1)) >data'`
	flockAndRename = `(flock 9; ` + readAndWait + `echo $((n+1)) >new && mv new data) 9>lock`
)

// countInScript: the late script fails, and its next run succeeds at once.
func countInScript(script string) lockCase {
	return func(t *testing.T, d sharedDir) outageSteps {
		p := startLateScript(t, d, script)
		return outageSteps{
			meanwhile: func() { runScript(t, d.desktop, addOne+"; "+addOne) },
			after:     func() { p.Send("go"); awaitLateScript(t, d, p) },
		}
	}
}

// countAtReturn is like countInScript, but the script's write waits for the next session.
func countAtReturn(t *testing.T, d sharedDir) outageSteps {
	p := startLateScript(t, d, flockCommand)
	return outageSteps{
		meanwhile: func() { runScript(t, d.desktop, addOne+"; "+addOne); p.Send("go") },
		after:     func() { awaitLateScript(t, d, p) },
	}
}

func startLateScript(t *testing.T, d sharedDir, script string) *Program {
	p := StartShell(t, d.laptop)
	p.Expect(script+"; "+addOne+" && echo counted", "")
	return p
}

func awaitLateScript(t *testing.T, d sharedDir, p *Program) {
	if said := p.AwaitEIO(); !strings.HasSuffix(said, "counted") {
		t.Errorf("%s: the next run fails: %s", d.laptop, said)
	}
	d.expectData(t, "3")
}

// storeUnderLostLock works like LMDB with a writable map: it locks one file, and stores into a
// mapping of another one. The kernel tells the mount of no store.
func storeUnderLostLock(t *testing.T, d sharedDir) outageSteps {
	late, next := startCalls(t, d.laptop), startCalls(t, d.desktop)
	late.Expect("lock lock, write data before, map data, store data first., msync data", "")
	return outageSteps{
		meanwhile: func() { next.Expect("lock lock, map data, store data theirs, msync data, unlock lock", "") },
		after: func() {
			d.expectData(t, "theirs") // the kernel now has the page, so the store needs no read
			late.ExpectEIO("store data late, msync data")
			late.End()
			runScript(t, d.laptop, "flock lock true")
			d.expectData(t, "theirs") // the kernel must not keep the page with the lost store
		},
	}
}

// workBesideLostLock: the programs of the same user work in the directory of a stopped program.
func workBesideLostLock(t *testing.T, d sharedDir) outageSteps {
	holder, bystander := holdLock(t, d.laptop), StartShell(t, d.laptop)
	bystander.Expect("exec 3>log", "")
	return outageSteps{
		meanwhile: func() { runScript(t, d.desktop, "flock lock true") },
		after: func() {
			bystander.Expect("echo text >&3; sync log; mv log moved; flock moved cat moved; rm moved", "text")
			bystander.ExpectEIO("flock lock true")
			countInTurns(t, d, startCounters(t, d), "6")
			holder.ExpectEIO("echo late >data")
			holder.End()
		},
	}
}

// countInOldMapping: a mapping from before the loss goes on, in a project without a lost lock.
func countInOldMapping(t *testing.T, d sharedDir) outageSteps {
	holder := holdLock(t, d.laptop)
	d.c.MustRun(t, "project", "create", d.desktop+"/project")
	project := makeSharedDir(t, d.c, filepath.Base(d.desktop)+"/project/dir")
	counters := startCounters(t, project)
	countInTurns(t, project, counters, "6")
	return outageSteps{
		meanwhile: func() {
			runScript(t, d.desktop, "flock lock true")
			counters[1].Expect("lock data, store data 0, msync data, unlock data", "")
		},
		after: func() {
			countInTurns(t, project, counters, "6")
			holder.ExpectEIO("echo late >data")
			holder.End()
		},
	}
}

// startCounters starts a program in each mount that maps the data.
func startCounters(t *testing.T, d sharedDir) []*Program {
	counters := []*Program{startCalls(t, d.laptop), startCalls(t, d.desktop)}
	for _, p := range counters {
		p.Expect("map data", "")
	}
	return counters
}

// countInTurns lets each program add 1 three times. Only the lock can refresh its page.
func countInTurns(t *testing.T, d sharedDir, counters []*Program, want string) {
	t.Helper()
	for _, p := range slices.Repeat(counters, 3) {
		p.Expect("lock data, count data, msync data, unlock data", "")
	}
	d.expectData(t, want)
}

// nameInStatus must be the last case, so that no other program is stopped.
func nameInStatus(t *testing.T, d sharedDir) outageSteps {
	holder := holdLock(t, d.laptop)
	return outageSteps{
		meanwhile: func() { runScript(t, d.desktop, "flock lock true") },
		after: func() {
			awaitStoppedPrograms(t, d.c, holder.PID())
			name := fmt.Sprintf("process %d (sh)", holder.PID())
			said := d.c.MustRun(t, "status")
			for _, want := range []string{"HEALTHY", "restart " + name, "restart these programs"} {
				if !strings.Contains(said, want) {
					t.Errorf("the status lacks %q:\n%s", want, said)
				}
			}
			holder.End()
			awaitStoppedPrograms(t, d.c)
			if said := d.c.MustRun(t, "status"); strings.Contains(said, "lock") {
				t.Errorf("after the program's end, the status is:\n%s", said)
			}
		},
	}
}

// awaitStoppedPrograms waits until the cluster is healthy, and its JSON names just these processes.
func awaitStoppedPrograms(t *testing.T, c *Cluster, want ...int) {
	t.Helper()
	Wait(t, fmt.Sprint("the stopped programs ", want), func() error {
		var s struct {
			Health   string
			Sessions []struct {
				Stopped []struct{ PID int } `json:"stopped_programs"`
			}
		}
		out, _ := c.Command("status", "--json").Output() // the exit status repeats the health
		err := json.Unmarshal(out, &s)
		var got []int
		for _, m := range s.Sessions {
			for _, p := range m.Stopped {
				got = append(got, p.PID)
			}
		}
		if s.Health != status.Healthy || !slices.Equal(got, want) {
			return fmt.Errorf("%s with %v, %v", s.Health, got, err)
		}
		return nil
	})
}

// startDatabase starts SQLite on the laptop, with a table that has the row 1.
func startDatabase(t *testing.T, d sharedDir, mode, begin string) *Program {
	p := StartProgram(t, d.laptop, exec.Command("sqlite3", d.laptop+"/db"), "\n.print @")
	p.Expect("pragma journal_mode="+mode+"; create table t(x); insert into t values(1);", mode)
	p.Ask(begin)
	return p
}

// expectSum adds the row 1000 in a new program of the laptop, and checks the database.
func expectSum(t *testing.T, d sharedDir, want int) {
	t.Helper()
	runScript(t, d.laptop, "sqlite3 db 'insert into t values(1000)'")
	got := harness.Text(t, exec.Command("sqlite3", d.desktop+"/db", "select sum(x) from t; pragma integrity_check"))
	if got != fmt.Sprint(want, "\nok") {
		t.Errorf("%s/db: the sum and the check give %q, want %d", d.desktop, got, want)
	}
}

// commitFailure matches the forms of EIO in SQLite: at a write, at a new journal, and in a mapping.
var commitFailure = regexp.MustCompile("disk I/O error|unable to open database file|bus error")

// expectFailedCommit runs the last statements of a program.
func expectFailedCommit(t *testing.T, p *Program, sql string) {
	t.Helper()
	if said := p.Ask(sql); !commitFailure.MatchString(said) {
		t.Errorf("%s: the late commit says %q", p.name, said)
	}
	p.End()
}

// commitLate: the desktop commits while the laptop's program believes that it holds a lock.
func commitLate(mode, begin, commit string) lockCase {
	return func(t *testing.T, d sharedDir) outageSteps {
		p := startDatabase(t, d, mode, begin)
		return outageSteps{
			meanwhile: func() { runScript(t, d.desktop, "sqlite3 db 'insert into t values(10)'") },
			after: func() {
				expectFailedCommit(t, p, "insert into t values(100);"+commit)
				expectSum(t, d, 1011)
			},
		}
	}
}

// commitAfterReader: a mere reader on the desktop removes the WAL that the laptop has open.
func commitAfterReader(t *testing.T, d sharedDir) outageSteps {
	p := startDatabase(t, d, "wal", "")
	return outageSteps{
		meanwhile: func() { runScript(t, d.desktop, "sqlite3 db 'select * from t'") },
		after: func() {
			expectFailedCommit(t, p, "insert into t values(100);")
			expectSum(t, d, 1001)
		},
	}
}

// commitBesideNeighbour: the locks of a transaction come back, and keep a second writer out.
func commitBesideNeighbour(t *testing.T, d sharedDir) outageSteps {
	p := startDatabase(t, d, "delete", "begin immediate; select * from t;")
	return outageSteps{after: func() {
		runScript(t, d.laptop, "sqlite3 db 'insert into t values(10)' 2>&1 | grep 'is locked'")
		p.Expect("insert into t values(100); commit;", "")
		p.End()
		expectSum(t, d, 1101)
	}}
}
