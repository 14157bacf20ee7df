package undo

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"lcfs/test/cluster"
)

// TestWritesAfterUndo keeps a file and its directory open during an undo, and uses them afterwards.
// The next run must list the work that the removal of the files set aside would destroy.
func TestWritesAfterUndo(t *testing.T) {
	m := newTeam(t, cluster.Config{})
	for _, c := range []struct{ name, damage, open, later, listed string }{
		{"overwritten", "put a x", "a", "put $open y", "a~"},
		{"saved", "save a x", "a", "put $open y", "a~"},
		{"new", "put n x; put o x; touch -d tomorrow o", "n", "put $open y", "n~"},
		{"written inside", "mkdir -p d/e; put d/e/n x; put d/o x", "d/e/n", "put $open y", "d~/e/n"},
		{"made inside", "mkdir d; put d/o x", "d", "cp -p a $open/n", "d~/n"},
	} {
		for _, roles := range []string{"alice bob", "alice laptop", "laptop bob", "laptop laptop"} {
			undoer, writer, _ := strings.Cut(roles, " ")
			dir := c.name + " " + roles
			m.must(os.Mkdir(m.path("alice", dir), 0o755))
			m.runScript("alice", dir, "put a 1")
			since := m.takeSnapshot()
			m.runScript("laptop", dir, c.damage)
			f, err := os.Open(m.path(writer, dir+"/"+c.open))
			m.must(err)
			m.runUndo(undoer, dir, since, "--yes")
			m.runScript(writer, dir, fmt.Sprintf("open=/proc/%d/fd/%d; %s", os.Getpid(), f.Fd(), c.later))
			m.must(f.Close())
			r := m.runUndo(undoer, dir, since, "--dry-run")
			var got []string
			for _, item := range r.Changes {
				got = append(got, item.Action, item.Machine, asideMark.ReplaceAllString(item.Path, "~"))
			}
			if strings.Join(got, " ") != "conflict "+writer+" "+m.path(undoer, dir+"/"+c.listed) {
				t.Errorf("%s: the plan should list only %s:\n%s", dir, c.listed, r.said)
			}
		}
	}
}
