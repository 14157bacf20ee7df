package projects

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"lcfs/test/cluster"
	"lcfs/test/heal"
)

// program is a real program, as shell scripts that run in a directory of its own. $LOCAL is a
// directory on the local disk.
type program struct {
	name, needs string
	prepare     string
	// reader runs beside the other scripts until its input ends. It prints a line when it is ready.
	reader string
	// commit makes up to $N commits of about 256 KiB, and prints "committed" after each. It stops
	// at the first error.
	commit string
	says   string // the program's own words for a failed write, as a regular expression
	count  string // checks the data, and prints the number of commits
}

// sqliteProgram has small pages, so that the index of its log soon grows through the mapping.
func sqliteProgram(mode string) program {
	return program{name: "sqlite-" + mode, needs: "sqlite3",
		prepare: "sqlite3 db 'pragma page_size=512; pragma journal_mode=" + mode + "; create table t(b)'",
		commit:  `yes "insert into t values(randomblob(262144)); select 'committed';" | head -n $N | sqlite3 -bail db`,
		says:    "database or disk is full|disk I/O error",
		count:   `[ "$(sqlite3 db 'pragma integrity_check')" = ok ]; sqlite3 db 'select count(*) from t'`}
}

func sqliteWithReader() program {
	p := sqliteProgram("wal")
	p.reader = `(echo 'begin; select count(*) from t;'; cat) | sqlite3 db`
	return p
}

// PostgreSQL refuses to run as root.
const (
	asNobody     = "unshare --map-user=65534 --map-group=65534 "
	postgresLine = asNobody + "postgres --single -D data -c exit_on_error=on postgres"
)

var programs = []program{sqliteProgram("delete"), sqliteWithReader(), {
	name: "postgres", needs: "initdb",
	prepare: asNobody + `initdb -D data -U test --no-sync --locale=C --wal-segsize=1
		echo 'create table t(b text); alter table t alter b set storage external' | ` + postgresLine,
	commit: `yes "insert into t values(repeat('x', 262144))
		select 'committed'" | head -n $((2 * N)) | ` + postgresLine,
	says: "check free disk space",
	count: `echo "select count(*) from t where b = repeat('x', 262144)" | ` + postgresLine +
		` | sed -n 's/.*count = "\([0-9]*\)".*/\1/p'`,
}, {
	name: "git", needs: "git",
	prepare: "git init -q --bare .; git config user.name test; git config user.email test@example.org",
	// 'git commit' ignores a failed write of COMMIT_EDITMSG, and then calls the message empty.
	commit: `for i in $(seq $N); do
			head -c 262144 /dev/urandom >$LOCAL/file
			git --work-tree=$LOCAL add file; tree=$(git write-tree); parent=$(git rev-list --all -n 1)
			commit=$(git commit-tree -m more ${parent:+-p $parent} $tree)
			git update-ref HEAD $commit; echo committed
		done`,
	says:  "(unable to|couldn't|could not) write",
	count: "git fsck --strict >&2; git rev-list --count HEAD",
}, {
	name: "linker", needs: "ld.gold", // it allocates its output, and maps it
	prepare: `cd $LOCAL; head -c 262144 /dev/urandom >blob; ld -r -b binary -o in.o blob; ld.gold -r -o want.o in.o`,
	commit:  `for i in $(seq $N); do ld.gold -r -o $(ls | wc -l).o $LOCAL/in.o; echo committed; done`,
	count:   `n=0; while cmp -s $n.o $LOCAL/want.o; do n=$((n + 1)); done; echo $n`,
}}

func newShell(script string) *exec.Cmd {
	postgres, _ := filepath.Glob("/usr/lib/postgresql/*/bin") // Debian does not put it on PATH
	cmd := exec.Command("sh", "-ec", script)
	cmd.Env = append(os.Environ(), "LC_ALL=C", "GIT_CONFIG_GLOBAL=/dev/null",
		"PATH="+strings.Join(append([]string{os.Getenv("PATH")}, postgres...), ":"))
	return cmd
}

// isMissing reports whether the tests leave the program out. With CI=true, they fail instead.
func (p program) isMissing() bool {
	return os.Getenv("CI") != "true" && newShell("command -v "+p.needs).Run() != nil
}

// trial is a program at work in the first mount.
type trial struct {
	*rig
	program
	local      string
	committed  int
	stopReader func()
}

// newTrial lets a program make its first commits, in a directory that exists.
func newTrial(r *rig, p program) *trial {
	t := &trial{rig: r, program: p, local: r.TempDir(), stopReader: func() {}}
	t.run(t.script(0, p.prepare))
	if p.reader != "" {
		reader := t.script(0, p.reader)
		in, err := reader.StdinPipe()
		r.Must(err)
		out, err := reader.StdoutPipe()
		r.Must(errors.Join(err, reader.Start()))
		t.stopReader = sync.OnceFunc(func() { r.Must(errors.Join(in.Close(), reader.Wait())) })
		r.Cleanup(t.stopReader)
		_, err = bufio.NewReader(out).ReadString('\n')
		r.Must(err)
	}
	t.run(t.script(0, "N=2; "+p.commit))
	t.committed = 2
	return t
}

func (t *trial) script(mount int, text string) *exec.Cmd {
	cmd := newShell("ulimit -c 0; " + text)
	cmd.Dir, cmd.Env = t.path(mount, t.name), append(cmd.Env, "LOCAL="+t.local)
	return cmd
}

// fill lets the program commit until it fails. The program has to name the reason.
func (t *trial) fill(reason unix.Errno) {
	var said bytes.Buffer
	cmd := t.script(0, "N=1000; "+t.commit)
	cmd.Stderr = &said
	out, err := cmd.Output()
	t.committed += bytes.Count(out, []byte("committed"))
	t.Logf("%s: %d commits, then %v: %s", t.name, t.committed, err, &said)
	says := regexp.MustCompile("(?i)" + strings.TrimSuffix(reason.Error()+"|"+t.says, "|"))
	if err == nil || !says.Match(said.Bytes()) {
		t.Errorf("%s does not report the lack of room", t.name)
	}
}

// wantCommits checks the data in the first mount, and then in another one. The commit that has
// failed may be there, too.
func (t *trial) wantCommits() {
	for mount := range 2 {
		out := t.run(t.script(mount, t.count))
		if n, err := strconv.Atoi(string(bytes.TrimSpace(out))); err != nil || n < t.committed || n > t.committed+1 {
			t.Errorf("%s in %s counts %q of %d commits", t.name, mountName(mount), out, t.committed)
		}
		t.stopReader()
	}
}

// TestProgramsAtQuota lets each program fill a project. The mount loses nothing.
func TestProgramsAtQuota(t *testing.T) {
	for _, p := range programs {
		t.Run(p.name, func(t *testing.T) {
			if p.isMissing() {
				t.Skipf("%s is missing", p.needs)
			}
			r := newRig(t)
			r.project("create", p.name)
			trial := newTrial(r, p)
			r.project("set", p.name, "--quota", r.list()[p.name].Bytes.Used+3*mib)
			trial.fill(unix.EDQUOT)
			r.run(r.Command("sync", r.path(0, p.name))) // the kernel writes mapped pages back
			r.project("set", p.name, "--quota", "none")
			trial.wantCommits()
		})
	}
}

// TestProgramsOnFullCluster lets all programs fill the disk of the only chunkserver together. A job
// then stores its results in two files through mappings, and ends. Another mount empties one file.
func TestProgramsOnFullCluster(t *testing.T) {
	data := t.TempDir()
	disk := filepath.Join(data, "data", heal.Server(0))
	heal.SmallDisk(t, disk, "900m")
	r := newRigIn(t, cluster.New(t, cluster.Config{Masters: 1, Chunkservers: 1, Replicas: 1, Mounts: 2, Data: data}))
	r.ExpectLoss(t, "mount-1")
	var trials []*trial
	for _, p := range programs {
		if p.isMissing() {
			t.Logf("%s is missing", p.needs)
			continue
		}
		r.Must(os.Mkdir(r.path(0, p.name), 0o755))
		trials = append(trials, newTrial(r, p))
	}
	r.run(r.Command("sync", r.path(0, "")))
	var space unix.Statfs_t
	r.Must(unix.Statfs(disk, &space))
	resize := func(bytes uint64) { r.Must(unix.Mount("", disk, "", unix.MS_REMOUNT, fmt.Sprint("size=", bytes))) }
	resize((space.Blocks-space.Bfree)*uint64(space.Bsize) + 8*mib)

	var running sync.WaitGroup
	for _, trial := range trials {
		running.Go(func() { trial.fill(unix.ENOSPC) })
	}
	running.Wait()
	results := r.random(16 * mib)
	for _, name := range []string{"results", "overtaken"} {
		mem := r.mapFile(name, int64(len(results)))
		copy(mem, results)
		r.wantErr("msync", unix.Msync(mem, unix.MS_SYNC), unix.ENOSPC)
		r.Must(unix.Munmap(mem))
	}
	r.Must(os.Truncate(r.path(1, "overtaken"), 0))
	for _, mount := range []int{1, 0, 1, 0} { // a change of attributes hides nothing, and loses nothing
		r.shell(mount, "chmod u+x results; chmod u+x overtaken")
	}
	r.run(r.Command("info", r.path(0, "results"))) // people need it to find room

	resize(900 * mib)
	saved := filepath.Join(r.Mounts[1], "lost+found", "*[0-9]", r.dir, "overtaken")
	for _, pattern := range []string{r.path(1, "results"), saved} {
		cluster.Wait(t, pattern+" to reach another mount", func() error {
			found, _ := filepath.Glob(pattern) // the pattern is right
			if len(found) == 0 {
				return os.ErrNotExist
			}
			got, err := os.ReadFile(found[0])
			if err == nil && !bytes.Equal(got, results) {
				err = errors.New("the file has other bytes")
			}
			return err
		})
	}
	if got, err := os.ReadFile(r.path(1, "overtaken")); err != nil || len(got) > 0 {
		t.Errorf("a file that another mount has emptied has %d bytes (%v)", len(got), err)
	}
	for _, trial := range trials {
		trial.wantCommits()
	}
}
