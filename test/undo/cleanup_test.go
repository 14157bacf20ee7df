package undo

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"lcfs/fs"
	"lcfs/test/cluster"
	"lcfs/test/harness"
)

// TestCleanUp runs the commands that undo and restore-files print.
func TestCleanUp(t *testing.T) {
	m := newTeam(t, cluster.Config{})
	m.tryOpenFiles()
	m.tryArrivals()
	m.tryRenamedArrivals()
	m.tryOnlyVersions()
	m.tryTouch()
	m.tryOwnFiles()
	m.tryLinks()
	m.tryRestoredFiles()
	m.tryInterruptedUndo()
	m.tryNeighbours()
	m.trySwap()
	m.tryEarlierWork()
	m.tryEarlierRun()
	m.tryMissingPaths()
	m.tryLinkInPath()
	m.tryReplacedSnapshot()
	m.tryProjectWithoutSnapshots()
	m.tryCorruptSnapshot()
}

var printedCleanUp = regexp.MustCompile(`(?m)^  lcfs (clean-up .*)`)

// cleanUpCommand returns the clean-up that a run has printed.
func (m *team) cleanUpCommand(said, flags string) *exec.Cmd {
	m.Helper()
	found := printedCleanUp.FindStringSubmatch(said)
	if found == nil {
		m.Fatalf("no clean-up is printed:\n%s", said)
	}
	lcfs := m.Command()
	cmd := exec.Command("sh", "-c", `exec "$0" `+found[1]+" --json "+flags, lcfs.Path)
	cmd.Env = lcfs.Env
	return cmd
}

// listCleanUp runs a clean-up, and returns "ACTION REASON MACHINE" for each file, sorted.
func (m *team) listCleanUp(cmd *exec.Cmd) (list []string) {
	m.Helper()
	var r struct {
		Changes []struct{ Action, Reason, Machine string }
		Counts  struct{ Spare int }
		Failed  []any
	}
	var said bytes.Buffer
	cmd.Stderr = &said
	out, err := cmd.Output()
	if json.Unmarshal(out, &r) != nil || r.Failed != nil || (err == nil) != (r.Counts.Spare == 0) {
		m.Fatalf("lcfs clean-up: %v\n%s", err, &said)
	}
	for _, c := range r.Changes {
		list = append(list, strings.TrimSpace(c.Action+" "+c.Reason+" "+c.Machine))
	}
	slices.Sort(list)
	return list
}

// runCleanUp waits until the printed clean-up plans as wanted, and runs it. The kernel tells a
// mount of a close only after the call has returned.
func (m *team) runCleanUp(said, flags string, want ...string) {
	m.Helper()
	harness.Await(m, "the files to be closed", func() bool {
		got := m.listCleanUp(m.cleanUpCommand(said, flags+" --dry-run"))
		return !slices.ContainsFunc(got, func(line string) bool {
			return strings.HasPrefix(line, "spare open") && !slices.Contains(want, line)
		})
	})
	if got := m.listCleanUp(m.cleanUpCommand(said, flags+" --yes")); !slices.Equal(got, want) {
		m.Errorf("the clean-up lists %q, want %q, after:\n%s", got, want, said)
	}
}

// damageDir makes a directory, takes a snapshot, and runs a script as laptop.
func (m *team) damageDir(dir, before, damage string) (since string) {
	m.must(os.Mkdir(m.path("alice", dir), 0o755))
	m.runScript("alice", dir, before)
	since = m.takeSnapshot()
	m.runScript("laptop", dir, damage)
	return since
}

// undoAnyway returns the words of an undo, whatever its plan leaves.
func (m *team) undoAnyway(dir, since string) string {
	return m.runUndo("alice", dir, since, "--yes").said
}

// tryOpenFiles has a service keep a replaced file open, here and on another machine.
func (m *team) tryOpenFiles() {
	for member, machine := range map[string]string{"alice": "creator", "bob": "bob"} {
		dir := "open " + member
		since := m.damageDir(dir, "put log 1; put mapped 1; put idle 1", "put log x; put mapped x; put idle x")
		log, err := os.OpenFile(m.path(member, dir+"/log"), os.O_WRONLY|os.O_APPEND, 0)
		m.must(err)
		said := m.undoAnyway(dir, since)
		unmap := m.mapFile(m.findAside(member, dir+"/mapped.until-*"))
		m.runCleanUp(said, "", "remove damage laptop", "spare open "+machine, "spare open "+machine)
		m.runCleanUp(said, "--discard", "spare open "+machine, "spare open "+machine)
		_, err = log.WriteString("2")
		m.must(err)
		m.must(log.Close())
		unmap()
		m.runCleanUp(said, "", "remove damage laptop", "spare changed "+machine)
		m.expectWords(dir, "idle=1 log=1 log~=x2 mapped=1")
		m.runCleanUp(said, "--discard", "remove discarded "+machine)
		m.runCleanUp(said, "")
	}
}

// findAside returns the one path that fits a pattern.
func (m *team) findAside(member, pattern string) string {
	found, err := filepath.Glob(m.path(member, pattern))
	if m.must(err); len(found) != 1 {
		m.Fatalf("%s fits %q", pattern, found)
	}
	return found[0]
}

// mapFile maps a file, and closes it. Nothing touches the mapping.
func (m *team) mapFile(path string) (unmap func()) {
	f, err := os.Open(path)
	m.must(err)
	mapping, err := unix.Mmap(int(f.Fd()), 0, 1, unix.PROT_READ, unix.MAP_SHARED)
	m.must(err)
	m.must(f.Close())
	return func() { m.must(unix.Munmap(mapping)) }
}

// tryArrivals has a shell move a folder into its working directory, which is set aside.
func (m *team) tryArrivals() {
	const dir = "arrivals"
	since := m.damageDir(dir, "", "mkdir -p archive/deep/er; put archive/deep/er/note x; put archive/deep/open x")
	m.runScript("bob", dir, "mkdir thesis; put thesis/chapter work")
	m.runScript("alice", dir, "put own 1")
	cwd, err := os.Open(m.path("bob", dir+"/archive"))
	m.must(err)
	said := m.undoAnyway(dir, since)
	m.runScript("bob", dir, fmt.Sprintf("mv thesis /proc/%d/fd/%d/", os.Getpid(), cwd.Fd()))
	m.must(cwd.Close())
	m.runScript("alice", dir, "ln own archive*/")
	open, err := os.Open(m.findAside("bob", dir+"/archive*/deep/open"))
	m.must(err)
	m.runCleanUp(said, "", "remove damage laptop", "remove directory", "spare arrived bob", "spare arrived creator",
		"spare open bob")
	m.must(open.Close()) // the first run has changed the times of its directory
	m.runCleanUp(said, "", "remove damage laptop", "remove directory", "spare arrived bob", "spare arrived creator")
	m.expectWords(dir, "archive~/ archive~/own=1#2 archive~/thesis/ archive~/thesis/chapter=work own=1#2")
}

// tryRenamedArrivals gives a directory with an arrival another name of the same kind.
func (m *team) tryRenamedArrivals() {
	const dir = "renamed"
	since := m.damageDir(dir, "", "mkdir archive; put archive/note x")
	m.undoAnyway(dir, since)
	m.runScript("laptop", dir, "mkdir thesis; put thesis/chapter work")
	m.runScript("bob", dir, "mv thesis archive*/; mv archive* old.until-2020-01-01_00.00.00")
	m.runCleanUp("  lcfs clean-up "+m.path("alice", dir), "--by laptop --since "+since,
		"remove damage laptop", "spare arrived bob")
}

// tryOnlyVersions damages work that no snapshot has. A removed file with its remains comes back.
func (m *team) tryOnlyVersions() {
	const dir = "only"
	since := m.damageDir(dir, "put appended 1; put old 1", "put old x")
	m.runScript("bob", dir, "put appended work; put packed work")
	m.runScript("laptop", dir, "printf x >>appended; cat packed >8f3a; rm packed")
	said := m.undoAnyway(dir, since)
	packed := m.findAside("alice", dir+"/8f3a*")
	m.runCleanUp(said, "--accept-losses", "remove damage laptop", "remove damage laptop", "spare only_copy bob")
	m.expectWords(dir, "appended=1 appended~=workx old=1")
	m.MustRun(m, "restore-files", "--yes", packed)
	m.expectWords(dir, "8f3a~=work appended=1 appended~=workx old=1")
}

// tryTouch has laptop only touch a file. The work in it must outlast the undo and the clean-up.
func (m *team) tryTouch() {
	const dir = "touch"
	since := m.damageDir(dir, "put report 1", "put note x")
	m.runScript("bob", dir, "put report work")
	m.runScript("laptop", dir, "touch report")
	m.listCleanUp(m.cleanUpCommand(m.undoAnyway(dir, since), "--yes"))
	m.runScript("bob", dir, "grep -qx work report*")
}

// tryLinks sets aside both names of one file, and one name of another.
func (m *team) tryLinks() {
	const dir = "links"
	m.damageDir(dir, "", "")
	m.runScript("bob", dir, "mkdir d; put a 1; ln a d/b; put c 2; ln c e")
	m.runScript("alice", dir, fmt.Sprintf("for f in a d/b e; do mv $f $f%s; done", oldStamp))
	said := "  lcfs clean-up " + m.path("alice", dir)
	m.runCleanUp(said, "", "remove link bob", "spare only_copy bob", "spare only_copy bob")
	m.runCleanUp(said, "--discard", "remove discarded bob", "remove discarded bob")
	m.expectWords(dir, "c=2 d/")
}

// tryInterruptedUndo parks a good file as an undo does while two files change places. A clean-up
// that comes too early removes it, so the next undo must list its name.
func (m *team) tryInterruptedUndo() {
	const dir = "parked"
	since := m.damageDir(dir, "put a 1; put b 2", "mv a c; mv b a; mv c b")
	m.runScript("alice", dir, "mv a a.until-2020-01-01_00.00.00")
	m.runCleanUp("  lcfs clean-up "+m.path("alice", dir), "--by laptop --since "+since, "remove copy creator")
	r := m.runUndo("alice", dir, since, "--yes")
	if r.Counts["conflict"] == 0 {
		m.Errorf("undo lists no conflict:\n%s", r.said)
	}
	m.MustRun(m, "restore-files", "--yes", "--from", since, m.path("alice", dir))
	m.expectWords(dir, "a=1 b=2 b~=1")
}

// tryRestoredFiles takes back this machine's own work, and then that of two machines.
func (m *team) tryRestoredFiles() {
	const dir = "restored"
	since := m.damageDir(dir, "mkdir d; put a 1; put b 1; put d/c 1; put d/e 1; put d/f 1; ln -s a link", "")
	restore := func(path string) string {
		return m.MustRun(m, "restore-files", "--exact", "--yes", "--from", since, m.path("alice", dir+"/"+path))
	}
	m.runScript("alice", dir, "put a 2; ln -sf b link; cd d; save c 2; mv e moved; rm f; mkdir new; put new/n 2")
	m.runCleanUp(restore("a"), "", "remove damage creator")
	m.runCleanUp(restore("link"), "", "remove damage creator")
	m.runCleanUp(restore("d"), "", "remove copy creator", "remove damage creator", "remove damage creator",
		"remove directory")
	m.runScript("alice", dir, "put a 3")
	m.runScript("bob", dir, "put b 3")
	m.runCleanUp(restore(""), "", "spare only_copy bob", "spare only_copy creator")
	m.expectWords(dir, "a=1 a~=3 b=1 b~=3 d/ d/c=1 d/e=1 d/f=1 link>a")
}

// tryOwnFiles undoes on the culprit's machine, whose own files get no edits. A program then writes
// to one of them, and sets its mtime back.
func (m *team) tryOwnFiles() {
	const dir = "own"
	since := m.damageDir(dir, "", "mkdir d; put busy x; put idle x; put d/busy x; put d/idle x")
	said := m.runUndo("laptop", dir, since, "--yes").said
	m.runScript("laptop", dir, "for f in busy* d*/busy; do put $f y; touch -m -d @9 $f; done; mkdir $(echo d*)/new")
	m.runCleanUp(said, "", "remove damage laptop", "remove damage laptop", "spare arrived laptop",
		"spare changed laptop", "spare changed laptop")
}

// tryNeighbours undoes one file. Its clean-up must leave the files of an earlier run alone, and a
// file that has changed since, even after a further rename.
func (m *team) tryNeighbours() {
	const dir = "neighbours"
	since := m.damageDir(dir, "put a 1; put b 1; put c 1; put e 1; mkdir keep",
		"put a work; put b x; put c x; put e x")
	m.MustRun(m, "restore-files", "--yes", "--from", since, m.path("alice", dir+"/a"))
	m.runCleanUp(m.undoAnyway(dir+"/b", since), "", "remove damage laptop")
	m.expectWords(dir, "a=1 a~=work b=1 c=x e=x keep/")
	m.runScript("alice", dir, "rm a.*")
	said := m.undoAnyway(dir, since)
	m.runScript("laptop", dir, "printf y >>$(echo c.*); mv c.* keep/; save $(echo e.*) y")
	m.runCleanUp(said, "", "spare changed laptop", "spare changed laptop")
}

// trySwap exchanges a new file with one that is set aside.
func (m *team) trySwap() {
	const dir = "swapped"
	said := m.undoAnyway(dir, m.damageDir(dir, "", "put a x; put b x"))
	m.runScript("laptop", dir, "put c work; put d work")
	exchange := func(member, from, to string) {
		m.must(unix.Renameat2(unix.AT_FDCWD, m.findAside(member, dir+from), unix.AT_FDCWD,
			m.findAside(member, dir+to), unix.RENAME_EXCHANGE))
	}
	exchange("laptop", "/a.*", "/c")
	exchange("bob", "/d", "/b.*")
	m.runCleanUp(said, "", "spare changed bob", "spare changed laptop")
}

// tryEarlierWork gives a time. The machine's work from before is set aside, but is no damage.
func (m *team) tryEarlierWork() {
	const dir = "earlier"
	m.damageDir(dir, "", "put thesis work")
	at := awaitNextSecond()
	m.runScript("laptop", dir, "put note x")
	said := m.undoAnyway(dir, at.Format(time.DateTime))
	if strings.Count(said, at.Format(time.RFC3339)) != 2 {
		m.Errorf("the advice for an interruption and the clean-up should both give the time with its zone:\n%s", said)
	}
	m.runCleanUp(said, "", "remove damage laptop", "spare only_copy laptop")
}

func awaitNextSecond() time.Time {
	at := time.Now().Add(time.Second).Truncate(time.Second)
	time.Sleep(time.Until(at))
	return at
}

// tryProjectWithoutSnapshots has a file that would go, but that the clean-up's snapshot lacks.
func (m *team) tryProjectWithoutSnapshots() {
	const dir = "scratch"
	m.MustRun(m, "project", "create", "--snapshots", "off", m.path("alice", dir))
	since := m.takeSnapshot()
	m.runScript("laptop", dir, "put a x; mv a a.until-2020-01-01_00.00.00")
	said := "  lcfs clean-up --by laptop --since " + since + " " + m.path("alice", dir)
	m.runCleanUp(said, "", "spare unknown")
	m.expectWords(dir, "a~=x")
	out, err := m.cleanUpCommand(said, "--discard --yes").CombinedOutput()
	if err != nil || !bytes.Contains(out, []byte("the snapshot lacks 1 removed file")) {
		m.Errorf("--discard ends with %v:\n%s", err, out)
	}
	m.expectWords(dir, "")
}

// tryEarlierRun restores a file twice. The user has kept the first version on purpose.
func (m *team) tryEarlierRun() {
	const dir = "twice"
	since, said := m.damageDir(dir, "put a 1", ""), ""
	for _, word := range []string{"work", "x"} {
		m.runScript("alice", dir, "put a "+word)
		awaitNextSecond()
		said = m.MustRun(m, "restore-files", "--yes", "--from", since, m.path("alice", dir))
	}
	m.runCleanUp(said, "", "remove damage creator", "spare only_copy creator")
	m.expectWords(dir, "a=1 a~=work")
}

// tryMissingPaths repeats a clean-up whose path is gone, and then mistypes a path.
func (m *team) tryMissingPaths() {
	const dir = "missing"
	since := m.damageDir(dir, "put a 1", "put a x; put note x")
	said := m.undoAnyway(dir+"/note", since)
	m.runCleanUp(said, "", "remove damage laptop")
	m.runCleanUp(said, "")
	out, err := m.cleanUpCommand(m.undoAnyway(dir, since), "--yes "+m.path("alice", dir+"/nothe")).CombinedOutput()
	if err == nil || !bytes.Contains(out, []byte("nothe: no file has this name")) {
		m.Errorf("the clean-up of a mistyped path ends with %v:\n%s", err, out)
	}
	m.expectWords(dir, "a=1")
}

// tryLinkInPath names a path that leads through a link of the culprit, and one that ends in a link.
func (m *team) tryLinkInPath() {
	const dir = "linked path"
	since := m.damageDir(dir, "mkdir -p d/sub e/sub; put e/a 1; ln -s e good", "rm -r d; ln -s e d; put e/a x")
	said, err := m.undoCommand("alice", dir+"/d/sub", since, "--yes").CombinedOutput()
	if err == nil || !bytes.Contains(said, []byte("leads through the link")) {
		m.Errorf("%v: %s", err, said)
	}
	m.MustRun(m, "undo", "--by", "laptop", "--since", since, "--yes", m.path("alice", dir)+"/good/")
	m.expectWords(dir, "d>e e/ e/a=1 e/a~=x e/sub/ good>e")
}

// tryReplacedSnapshot gives the snapshot's name to a new one while undo runs.
func (m *team) tryReplacedSnapshot() {
	const dir = "rotated"
	since := m.damageDir(dir, "put a 1; mkdir d", "put a x; mv d e")
	cmd := m.undoCommand("alice", dir, since, "--yes")
	points := m.TempDir()
	m.must(os.WriteFile(points+"/undo.stepped", []byte("stall"), 0o600))
	cmd.Env = append(cmd.Env, "LCFS_FAULT="+points)
	m.must(cmd.Start())
	m.must(unix.Waitid(unix.P_PID, cmd.Process.Pid, nil, unix.WSTOPPED|unix.WEXITED|unix.WNOWAIT, nil))
	m.MustRun(m, "snapshot", "delete", since)
	m.MustRun(m, "snapshot", "create", since)
	m.MustRun(m, "log", m.path("alice", dir)) // the mount reads the list of snapshots anew
	m.must(cmd.Process.Signal(unix.SIGCONT))
	if cmd.Wait() == nil {
		m.Error("undo has ended with 0")
	}
	m.expectWords(dir, "a=x d/")
}

// tryCorruptSnapshot breaks the stored bytes of the version that undo brings back.
func (m *team) tryCorruptSnapshot() {
	const dir = "corrupt"
	m.damageDir(dir, "mkdir d packed", "")
	m.runScript("bob", dir, "head -c 300000 /dev/urandom >d/a")
	m.MustRun(m, "verify", m.path("bob", dir+"/d/a")) // closes the chunk
	var info fs.Info
	m.must(json.Unmarshal([]byte(m.MustRun(m, "info", "--json", m.path("bob", dir+"/d/a"))), &info))
	since := m.takeSnapshot()
	m.runScript("laptop", dir, "cat d/a >packed/a.enc; rm -r d")
	found, _ := filepath.Glob(fmt.Sprintf("%s/data/chunkserver-1/chunks/*/%s.chunk", m.Dir, info.Extents[0].Chunk))
	f, err := os.OpenFile(strings.Join(found, ""), os.O_WRONLY, 0)
	m.must(err)
	_, err = f.WriteAt([]byte("broken"), int64(info.Extents[0].At+info.Extents[0].Length/2))
	m.must(errors.Join(err, f.Close()))
	refuse := func(cmd *exec.Cmd) string {
		said, err := cmd.CombinedOutput()
		if err == nil || !bytes.Contains(said, []byte("d/a: input/output error")) {
			m.Errorf("%q ends with %v:\n%s", cmd.Args, err, said)
		}
		return string(said)
	}
	m.runCleanUp(refuse(m.undoCommand("alice", dir, since, "--yes")), "", "remove damage laptop")
	refuse(m.undoCommand("alice", dir, since, "--yes")) // has no steps
	refuse(m.Command("restore-files", "--yes", "--from", since, m.path("alice", dir+"/d/a")))
	m.runScript("alice", dir, "rm -r d")
	for range 2 { // the second run copies nothing
		refuse(m.Command("restore-files", "--yes", "--from", since, m.path("alice", dir)))
	}
	m.runScript("alice", dir, "mkdir -p moved/d; mv d/a moved/d") // only its mtime shows that it is a copy
	refuse(m.undoCommand("alice", dir+"/moved", since, "--yes"))
}
