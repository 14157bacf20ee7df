package undo

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"lcfs/test/harness"
)

// TestRandomHistories lets the members change a tree at random, runs 'lcfs undo' or
// 'lcfs restore-files', and then the clean-up that the command has printed. It checks two rules for
// each of LCFS_TEST_ROUNDS seeds:
//
//   - A file that differs from the base is restored, or has a later author, or is listed with the
//     exit status 1.
//   - Every version that the clean-up removes can be restored.
//
// The masters take recent snapshots all the while. One of them may be the base, and they may all
// expire before the clean-up.
func TestRandomHistories(t *testing.T) {
	m := newRecentTeam(t)
	first := harness.Seed(t)
	var defragmented *os.File
	defer func() { defragmented.Close() }()
	for n := range harness.EnvNumber(t, "LCFS_TEST_ROUNDS", 8) {
		if n%50 == 0 { // the mount closes its chunks after a while
			defragmented.Close()
			defragmented = m.makeDefragmented()
		}
		h := &history{team: m, Rand: rand.New(rand.NewPCG(first+n, 0)), seed: first + n, defragmented: defragmented,
			snapshotTrees: map[string]tree{}, began: time.Now()}
		h.play()
	}
}

// history is one round: random changes in one directory, a command, and the clean-up.
type history struct {
	*team
	*rand.Rand
	model
	seed          uint64
	began         time.Time
	dir           string
	base          string
	snapshotTrees map[string]tree // without the brief snapshots
	cleanedUp     string          // the snapshot of the clean-up
	open          []openFile
	defragmented  *os.File
	tries         int
	log           []string
}

func (h *history) logf(format string, args ...any) {
	h.log = append(h.log, fmt.Sprintf(format, args...))
}

// locate returns a path of the tree in a member's mount.
func (h *history) locate(member, p string) string { return h.path(member, path.Join(h.dir, p)) }

func (h *history) play() {
	fault := fmt.Errorf("the history has stopped")
	defer func() {
		for _, f := range h.open {
			f.Close()
		}
		if fault != nil {
			short := strings.NewReplacer(longName[:200], "LONG", longName[:2], "", oddName, "ODD", h.Dir, "")
			text := short.Replace(fmt.Sprintf("%v\n%s", fault, strings.Join(h.log, "\n")))
			h.Errorf("seed %d: %s\nagain: LCFS_TEST_ROUNDS=1 scripts/test --seed %[1]d -run=%[3]s ./test/undo", h.seed,
				asideMark.ReplaceAllString(text, "~"), h.Name())
		}
		h.emptyVolume()
	}()
	// In a directory that nobody has fought for, a mount joins its changes under a write lease.
	h.dir = choose(h, ".", "tree", "tree", "tree")
	founders := choose(h, []string{"alice"}, []string{"laptop"}, []string{"alice", "laptop"})
	h.must(os.MkdirAll(h.locate(founders[0], "."), 0o755))
	h.model = model{{tree: h.readTree(h.locate(founders[0], "."), tree{})}}
	h.makeChanges(5+h.IntN(10), founders...)
	isBaseRecent := h.IntN(3) == 0
	if isBaseRecent {
		h.addSnapshot()
	}
	h.makeChanges(5+h.IntN(10), founders...)
	h.log = slices.DeleteFunc(h.log, func(line string) bool { return !strings.Contains(line, "keep-open") })
	if isBaseRecent {
		h.base = h.awaitRecent()
	} else {
		h.base = h.addSnapshot()
	}
	h.model = model{{h.readSnapshot(h.base), byBase}}
	h.logf("the base %s in %s:%v", h.base, h.dir, h.last())
	r, err := choose(h, h.tryUndo, h.tryUndo, h.tryRestore)()
	if fault = err; err == nil {
		fault = h.tryCleanUp(r)
	}
}

func (h *history) emptyVolume() {
	if len(h.snapshotTrees) > 0 {
		h.MustRun(h, slices.AppendSeq([]string{"snapshot", "delete"}, maps.Keys(h.snapshotTrees))...)
	}
	if h.cleanedUp != "" {
		h.MustRun(h, "snapshot", "delete", h.cleanedUp)
	}
	entries, err := os.ReadDir(h.mounts["alice"])
	h.must(err)
	for _, e := range entries {
		if e.Name() != logDir {
			h.must(os.RemoveAll(h.path("alice", e.Name())))
		}
	}
}

// addSnapshot takes a snapshot that lasts.
func (h *history) addSnapshot() string {
	name := h.takeSnapshot()
	h.logf("snapshot %s", name)
	h.snapshotTrees[name] = h.readSnapshot(name)
	return name
}

// readSnapshot compares a new snapshot with the model.
func (h *history) readSnapshot(name string) tree {
	t := h.readTree(h.path("bob", path.Join(".snapshots", name, h.dir)), tree{})
	if t.String() != h.last().String() {
		h.Fatalf("the snapshot has%v\nand the model%v", t, h.last())
	}
	return t
}

// recordCommand adds the work of a command to the model.
func (h *history) recordCommand() {
	h.model = append(h.model, step{h.readTree(h.locate("bob", "."), tree{}), byCommand})
}

// chooseScope returns the whole tree, or a path of one of the trees. The way there may be missing,
// but leads through no file or link.
func (h *history) chooseScope(trees ...tree) string {
	p := choose(h, listPaths(".", trees...)...)
	for dir := path.Dir(p); dir != "."; dir = path.Dir(dir) {
		if f := h.last().at[dir]; f.ino != 0 && !f.isDir() {
			p = dir
		}
	}
	return choose(h, ".", p)
}

// run is a command that has ended. The paths of its changes lead from the top of the tree.
type run struct {
	report
	NotInSnapshot []struct{ Path string } `json:"not_in_snapshot"`
	Snapshot      string
	member, scope string
	err           error
	// culprit is the member whose versions since the base the user has given up, if any.
	culprit string
	// isPlain says that only damage is set aside.
	isPlain bool
}

// runCommand runs lcfs in a member's mount, for a path of the tree.
func (h *history) runCommand(member, scope string, args ...string) run {
	r := run{member: member, scope: scope}
	var said bytes.Buffer
	cmd := h.Command(append(args, "--json", h.locate(member, scope))...)
	cmd.Stderr = &said
	out, err := cmd.Output()
	r.err, r.said = err, said.String()
	if len(out) > 0 {
		h.must(json.Unmarshal(out, &r))
	}
	for _, extra := range r.NotInSnapshot {
		r.Changes = append(r.Changes, reportedChange{Action: "extra", Path: extra.Path})
	}
	for i, c := range r.Changes {
		r.Changes[i].Path = path.Join(".", strings.TrimPrefix(c.Path, h.locate(member, ".")))
	}
	return r
}

// applyCommand runs a command that changes the tree.
func (h *history) applyCommand(member, scope string, args ...string) run {
	h.logf("the tree:%v\n%s: lcfs %s %s", h.last(), member, strings.Join(args, " "), scope)
	r := h.runCommand(member, scope, append(args, "--yes")...)
	h.recordCommand()
	h.logf("%sstatus: %v", r.said, cmp.Or[any](r.err, 0))
	return r
}

// lists reports whether the command has named a path, or a directory above it, with one of the
// actions. JSON has replaced the bytes that are not UTF-8.
func (r run) lists(p string, actions ...string) bool {
	for _, c := range r.Changes {
		if slices.Contains(actions, c.Action) && isBelow(string([]rune(p)), c.Path) {
			return true
		}
	}
	return false
}

func (h *history) tryUndo() (r run, err error) {
	var want tree // the only right result, if a snapshot has all work of alice and bob
	next := fmt.Sprint("s", h.snapshots+1)
	if h.IntN(2) == 0 {
		h.makeChanges(choose(h, 0, 0, 2, 5), "alice", "bob")
		want = h.snapshotTrees[h.addSnapshot()]
		next = fmt.Sprint("s", h.snapshots+1)
		h.makeDamage("laptop")
	} else {
		h.makeDamage("alice", "bob", "laptop", "laptop")
	}
	if _, exists := h.snapshotTrees[next]; exists && h.IntN(2) == 0 {
		h.MustRun(h, "snapshot", "delete", next)
		delete(h.snapshotTrees, next)
		h.logf("%s is deleted", next)
	}
	damaged, member, scope := h.model, choose(h, "alice", "laptop"), h.chooseScope(h.model[0].tree, h.last())
	killed := h.IntN(3) == 0
	if killed {
		scope = h.killUndo(member, scope)
	}
	args := []string{"undo", "--by", "laptop", "--since", h.base}
	r = h.applyCommand(member, scope, args...)
	isWhole := scope == "." && !killed && r.err == nil
	r.culprit, r.isPlain = "laptop", want.at != nil && isWhole
	if r.err != nil && len(r.Changes) == 0 && scope != "." && h.hasLaterAuthor(path.Dir(scope)) {
		return r, nil // the path has moved with its directory
	}
	if !r.Done || (r.err == nil) != (r.countSteps() == len(r.Changes)) {
		return r, fmt.Errorf("undo has failed, or its status does not fit its report")
	}
	err = cmp.Or(h.checkNothingDeleted(damaged.last()), h.checkUndone(r), h.checkInnocentWork(r, damaged))
	if err == nil && want.at != nil && scope == "." {
		err = h.checkExactResult(r, want, killed)
	}
	if again := h.runCommand(member, scope, append(args, "--dry-run")...); err == nil && again.countSteps() > 0 {
		err = fmt.Errorf("the next run has more to do:\n%s", again.said)
	}
	return r, h.addTree(err)
}

// addTree logs the present tree if there is an error.
func (h *history) addTree(err error) error {
	if err != nil {
		h.logf("the tree:%v", h.last())
	}
	return err
}

// killUndo returns the path for the next run. On laptop, it follows the printed advice.
func (h *history) killUndo(member, scope string) string {
	cmd := h.undoCommand(member, path.Join(h.dir, scope), h.base, "--yes")
	point := fmt.Sprintf("undo.%s=kill@%d", choose(h, "stepped", "drafted"), 1+h.IntN(4))
	cmd.Env = append(cmd.Env, "LCFS_FAULT="+point)
	said, _ := cmd.CombinedOutput() // it may be done before the point
	h.logf("the tree:%v\n%s: lcfs undo with %s", h.last(), member, point)
	if h.recordCommand(); h.IntN(2) == 0 {
		h.addSnapshot()
	}
	_, advice, found := strings.Cut(string(said), "; if the path is gone, give ")
	if found && member == "laptop" && h.last().at[scope].ino == 0 {
		return strings.TrimPrefix(h.splitAdvice(advice)[1], h.locate(member, ".")+"/")
	}
	return scope
}

// splitAdvice returns "" and the words of the first line, as a shell reads them.
func (h *history) splitAdvice(text string) []string {
	line, _, _ := strings.Cut(text, "\n")
	return strings.Split(string(harness.Output(h, exec.Command("bash", "-c", `printf '\0%s' `+line))), "\x00")
}

func (h *history) tryRestore() (r run, err error) {
	h.makeDamage(choose(h, []string{"laptop"}, []string{"alice", "laptop"})...)
	damaged, member, scope := h.model, choose(h, "alice", "laptop"), h.chooseScope(h.model[0].tree)
	args, exact := []string{"restore-files", "--from", h.base}, h.IntN(2) == 0
	if exact {
		args = append(args, "--exact")
	}
	if r = h.applyCommand(member, scope, args...); r.err != nil {
		return r, fmt.Errorf("restore-files has failed")
	}
	if !slices.ContainsFunc(listPaths(scope, damaged.last()), func(p string) bool {
		author := damaged.findAuthor(damaged.last().at[p].ino, getContent)
		return author != member && author != byBase
	}) {
		r.culprit = member
	}
	err = cmp.Or(h.checkNothingDeleted(damaged.last()), h.checkRestored(r, exact),
		h.checkOutside(scope, damaged.last()))
	again := h.runCommand(member, scope, append(args, "--dry-run")...)
	if err == nil && (again.err != nil || slices.ContainsFunc(h.last().paths, func(p string) bool {
		return again.lists(p, "restore", "replace", "permissions", "set_aside")
	})) {
		err = fmt.Errorf("the next run has more to do:\n%s", again.said)
	}
	return r, h.addTree(err)
}

// tryCleanUp lets the members go on with their work, and then runs the clean-up that r has printed.
func (h *history) tryCleanUp(r run) error {
	_, advice, found := strings.Cut(r.said, "\n  lcfs clean-up ")
	if !found {
		if slices.ContainsFunc(h.last().paths, func(p string) bool { return r.lists(p, "replace", "set_aside") }) {
			return h.addTree(fmt.Errorf("the command prints no clean-up"))
		}
		return nil
	}
	args := h.splitAdvice(advice)
	args[0] = "clean-up"
	scope := path.Join(".", strings.TrimPrefix(args[len(args)-1], h.locate(r.member, ".")))
	if !slices.Contains(args, "--by") {
		r.culprit = ""
	}
	c := cleanUp{history: h, first: r, setAside: len(h.model) - 1}
	c.snapshots = slices.Collect(maps.Values(h.snapshotTrees))
	h.makeChanges(choose(h, 0, 2, 6), "alice", "bob", "laptop")
	if !h.last().at[scope].isDir() && h.last().at[scope].ino != h.model[c.setAside].at[scope].ino {
		return nil // the path of the advice is gone
	}
	if h.IntN(2) == 0 {
		h.logf("the recent snapshots expire")
		h.expireRecent()
	}
	c.before = h.model
	cleaned := h.applyCommand(r.member, scope, args[:len(args)-1]...)
	h.cleanedUp = cleaned.Snapshot
	if err := c.check(cleaned); err != nil {
		return h.addTree(err)
	}
	return h.addTree(c.restoreRemoved(cleaned))
}
