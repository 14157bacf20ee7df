package undo

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"lcfs/test/cluster"
	"lcfs/test/harness"
)

// history is a random series of changes in one directory. Each write has a new content, which
// begins with the writer's name.
type history struct {
	*team
	*rand.Rand
	dir    string
	writes int
	log    []string
}

func (h *history) choosePath(member string) string {
	path := h.path(member, h.dir)
	for {
		path = filepath.Join(path, string(rune('a'+h.IntN(4))))
		if info, err := os.Lstat(path); err != nil || !info.IsDir() || h.IntN(3) == 0 {
			return path
		}
	}
}

// makeChanges tries n changes, each by one of the members.
func (h *history) makeChanges(n int, members ...string) {
	for range n {
		member := members[h.IntN(len(members))]
		h.writes++
		a, b, content := h.choosePath(member), h.choosePath(member), fmt.Append(nil, member, h.writes)
		verbs := strings.Fields("put put put save mkdir mkdir mv mv mv swap rm rm chmod snapshot")
		var err error
		verb, second := verbs[h.IntN(len(verbs))], ""
		switch verb {
		case "put":
			second, err = string(content), os.WriteFile(a, content, 0o644)
		case "save":
			h.must(os.WriteFile(a+".new", content, 0o644))
			if second, err = string(content), unix.Rename(a+".new", a); err != nil {
				h.must(os.Remove(a + ".new"))
			}
		case "mkdir":
			err = os.Mkdir(a, 0o755)
		case "mv":
			second, err = b, unix.Rename(a, b)
		case "swap":
			second, err = b, unix.Renameat2(unix.AT_FDCWD, a, unix.AT_FDCWD, b, unix.RENAME_EXCHANGE)
		case "rm":
			if _, err = os.Lstat(a); err == nil {
				h.must(os.RemoveAll(a))
			}
		case "chmod":
			mode := os.FileMode(0o500 + 0o200*h.IntN(2) + h.IntN(8))
			second, err = fmt.Sprintf("%o", mode), os.Chmod(a, mode)
		case "snapshot":
			a = h.takeSnapshot()
		}
		if err == nil {
			h.log = append(h.log, strings.ReplaceAll(fmt.Sprintln(member+":", verb, a, second), h.path(member, h.dir)+"/", ""))
		}
	}
}

var contentWord = regexp.MustCompile(`=[a-z]+\d+`)

func listContents(words []string) []string {
	return contentWord.FindAllString(strings.Join(words, " "), -1)
}

// TestRandomHistories checks the promises of undo for LCFS_TEST_ROUNDS random histories.
func TestRandomHistories(t *testing.T) {
	m := newTeam(t, cluster.Config{})
	first := harness.Seed(t)
	for seed := first; seed < first+harness.EnvNumber(t, "LCFS_TEST_ROUNDS", 4); seed++ {
		h := &history{team: m, Rand: rand.New(rand.NewPCG(seed, 0)), dir: fmt.Sprint(seed)}
		oldest := m.snapshots + 1
		if err := h.checkUndo(); err != nil {
			t.Errorf("seed %d: %v\n%s", seed, err, strings.Join(h.log, ""))
		}
		for n := oldest; n <= m.snapshots; n++ {
			_ = m.Command("snapshot", "delete", fmt.Sprint("s", n)).Run() // one may be gone
		}
	}
}

func (h *history) checkUndo() error {
	h.must(os.Mkdir(h.path("alice", h.dir), 0o755))
	h.makeChanges(15, "alice", "laptop")
	since := h.takeSnapshot()
	next := fmt.Sprint("s", h.snapshots+1)
	h.log = []string{fmt.Sprintln(since, h.describeTree("alice", h.dir))}
	var want []string
	exact := h.IntN(2) == 0 // a snapshot has all work of the others
	if exact {
		h.makeChanges(h.IntN(6), "alice", "bob")
		h.log = append(h.log, h.takeSnapshot()+"\n")
		next, want = fmt.Sprint("s", h.snapshots+1), h.describeTree("alice", h.dir)
		h.makeChanges(1+h.IntN(20), "laptop")
	} else {
		h.makeChanges(1+h.IntN(20), "alice", "bob", "laptop", "laptop")
	}
	if h.IntN(2) == 0 && h.Command("snapshot", "delete", next).Run() == nil {
		h.log = append(h.log, next+" is deleted\n")
	}
	damaged, member := h.describeTree("bob", h.dir), []string{"alice", "laptop"}[h.IntN(2)]
	h.log = append(h.log, fmt.Sprintln(member, "undoes", damaged))
	killed := h.IntN(2) == 0
	if killed {
		h.killUndo(member, since)
	}
	r := h.runUndo(member, h.dir, since, "--yes")
	after := h.describeTree("bob", h.dir)
	h.log = append(h.log, r.said, fmt.Sprintln(after))
	drafts := 0 // an incomplete copy looks like a file that a program has written since
	for _, c := range r.Changes {
		if killed && c.Action == "conflict" && asideMark.MatchString(filepath.Base(c.Path)) {
			drafts++
		}
	}
	if exact && (!slices.Equal(dropAside(after), want) || r.countSteps()+drafts < len(r.Changes)) {
		return fmt.Errorf("want %v, and no conflict", want)
	}
	if again := h.runUndo(member, h.dir, since, "--dry-run"); again.countSteps() > 0 {
		return fmt.Errorf("the next run has more to do:\n%s", again.said)
	}
	return h.checkContents(damaged, after, r, h.path(member, h.dir))
}

func (h *history) killUndo(member, since string) {
	cmd := h.undoCommand(member, h.dir, since, "--yes")
	point := fmt.Sprintf("undo.%s=kill@%d", []string{"stepped", "drafted"}[h.IntN(2)], 1+h.IntN(4))
	cmd.Env = append(cmd.Env, "LCFS_FAULT="+point)
	_ = cmd.Run() // it may be done before the point
	h.log = append(h.log, fmt.Sprintln(point, h.describeTree("bob", h.dir)))
	if h.IntN(2) == 0 {
		h.log = append(h.log, h.takeSnapshot()+"\n")
	}
}

// checkContents checks that no content is deleted, that the work of the others is not set aside,
// and that the report lists each file in which the culprit's work remains.
func (h *history) checkContents(damaged, after []string, r report, top string) error {
	isBad := func(content string) bool {
		return strings.HasPrefix(content, "=laptop") && !slices.Contains(listContents(h.log[:1]), content)
	}
	for _, content := range listContents(damaged) {
		if !slices.Contains(listContents(after), content) {
			return fmt.Errorf("%s is deleted", content)
		}
		if !isBad(content) && !slices.Contains(listContents(dropAside(after)), content) {
			return fmt.Errorf("%s is set aside", content)
		}
	}
	for _, word := range dropAside(after) {
		path, _, _ := strings.Cut(word, "=")
		listed := false
		for _, c := range r.Changes {
			listed = listed || (c.Action == "conflict" || c.Action == "lost") && strings.HasPrefix(top+"/"+path+"/", c.Path+"/")
		}
		if isBad(contentWord.FindString(word)) && !listed {
			return fmt.Errorf("%s stays, and is not listed", word)
		}
	}
	return nil
}
