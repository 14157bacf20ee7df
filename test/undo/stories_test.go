package undo

import (
	"os"
	"slices"
	"strings"
	"testing"

	"lcfs/test/cluster"
)

// story is a small history. alice runs before, and a snapshot follows. Then come the steps, with
// "|" between them: "MEMBER: SCRIPT", or "snapshot". want is as describeTree returns it, and listed
// has the items that need care.
type story struct{ name, before, steps, want, listed string }

var longName = strings.Repeat("ä", 127)

var stories = []story{
	{"overwritten", "put a 1", "laptop: put a x", "a=1 a~=x", ""},
	{"time kept", "put a 1; touch -d @9 a", "laptop: printf x 1<>a; touch -d @9 a", "a=1 a~=x", ""},
	{"encrypted and renamed", "put a 1", "laptop: put a x; mv a a.l", "a=1 a.l~=x", ""},
	{"encrypted to a copy", "put a 1", "laptop: put a.l x; rm a; put note x", "a=1 a.l~=x note~=x", ""},
	{"saved by rename", "put a 1", "laptop: save a x; save a y", "a=1 a~=y", ""},
	{"swapped", "put a 1; put b 2", "laptop: mv a t; mv b a; mv t b", "a=1 b=2", ""},
	{"moved over another", "put a 1; put b 2", "laptop: mv b a", "a=1 b=2", ""},
	{"tree deleted", "mkdir -p d/e d/f; put d/e/a 1; ln -s a d/l; mkfifo d/p; chmod 500 d/e", "laptop: rm -r d",
		"d/ d/e/:500 d/e/a=1 d/f/ d/l>a d/p", ""},
	{"tree made anew", "mkdir -m 750 d; put d/a 1", "laptop: rm -r d; mkdir d; put d/a x", "d/:750 d/a=1 d/a~=x", ""},
	{"directories inverted", "mkdir -p a/b; put a/b/f 1", "laptop: mv a/b b; mv a b/a", "a/ a/b/ a/b/f=1", ""},
	{"hidden in a namesake", "mkdir a; put a/f 1", "laptop: mv a t; mkdir a; mv t a/t", "a/ a/f=1 a~/", ""},
	{"types changed", "mkdir d; put a 1", "laptop: rm -r a d; mkdir a; ln -s / d", "a=1 a~/ d/ d~>/", ""},
	{"hard links", "put a 1; ln a b; put c 2; ln c d", "laptop: put a x; rm d", "a=1#2 b=1#2 a~=x#2 b~=x#2 c=2#2 d=2#2", ""},
	{"a link in another directory", "mkdir a b; put a/f 1; ln a/f b/f", "laptop: rm a/f", "a/ a/f=1#2 b/ b/f=1#2", ""},
	{"odd names", "put " + longName + " 1; put '\xff\x1b' 2", "laptop: rm ./*", longName + "=1 \xff\x1b=2", ""},
	{"damage in snapshots", "put a 1", "laptop: chmod 777 a; put n x | snapshot | laptop: put a x | snapshot | laptop: rm a n",
		"a=1", ""},

	{"others' own work", "put a 1; put b 2", "bob: put a 3; rm b; put c 4", "a=3 c=4", ""},
	{"written later", "put a 1", "laptop: put a x | bob: put a 2", "a=2", "conflict:a"},
	{"saved later", "put a 1", "laptop: put a x | bob: save a 2", "a=2", "conflict:a"},
	{"deleted later", "put a 1", "laptop: put a x | bob: rm a", "", "conflict:a"},
	{"made again later", "put a 1", "laptop: rm a | bob: put a 2", "a=2", "conflict:a"},
	{"renamed later", "put a 1", "laptop: put a x | bob: mv a b", "b=1 b~=x", ""},
	{"mode changed later", "put a 1", "laptop: put a x | bob: chmod 600 a", "a=1:600 a~=x:600", ""},
	{"written under the new name", "put a 1", "laptop: mv a b | bob: put b 2", "b=2", "conflict:a conflict:b"},
	{"junk removed by hand", "put a 1", "laptop: put a x; mv a a.l | bob: rm a.l", "a=1", ""},
	{"work in a moved directory", "mkdir d; put d/a 1", "laptop: mv d e | bob: put e/b 2", "d/ d/a=1 d/b=2", ""},
	{"work in a new directory", "", "laptop: mkdir d e; put d/a x; put e/a x | bob: put d/b 2",
		"d/ d/a~=x d/b=2 e~/ e~/a=x", "conflict:d"},
	{"work in the way", "put a 1", "laptop: rm a; mkdir a | bob: put a/b 2", "a/ a/b=2", "conflict:a"},
	{"work in a copy", "mkdir d; put d/a 1", "laptop: mv d e; cp -r e d | bob: put d/b 2", "d/ d/a=1 d/b=2 e/ e/a=1",
		"conflict:d conflict:e"},
	{"renamed by both", "put a 1", "laptop: mv a b | bob: mv b c | laptop: mv c d", "c=1", "conflict:a"},
	{"junk renamed by hand", "put a 1", "laptop: save a x | bob: mv a b", "a=1 b=x", "conflict:b"},
	{"a more open directory", "mkdir -m 700 d; put d/a 1", "laptop: rm -r d | bob: mkdir d", "d/", "conflict:d"},
	{"a more open copy", "put a 1", "laptop: cp -p a t; chmod 666 t; mv t a", "a=1", ""},
	{"a more open namesake", "put a 1", "laptop: save a x | bob: chmod 666 a", "a=1 a~=x:666", "lost:a"},
	{"privileges", "put a 1; chmod 4755 a", "laptop: chmod 777 a | bob: put a 2", "a=2:777", "conflict:a"},
	{"work on top of damage", "put a 1", "laptop: put a x | bob: touch a | snapshot | laptop: rm a", "a=x", "conflict:a"},

	{"earlier work in a snapshot", "put a 1", "bob: put a 2; put b 3 | snapshot | laptop: rm a; put b x", "a=2 b=3 b~=x", ""},
	{"earlier work moved", "put a 1", "bob: put a 2; mv a b; put c 3 | laptop: mv b x; mv c y", "b=2 c=3", ""},
	{"earlier work and a mode", "mkdir d; put d/a 1", "bob: put d/a 2 | laptop: chmod -R 777 d", "d/ d/a=2", ""},
	{"earlier work overwritten", "put a 1", "bob: put a 2 | laptop: put a x", "a=1 a~=x", "lost:a"},
	{"earlier work touched", "put a 1", "bob: put a 2 | laptop: touch a", "a=2", "conflict:a"},
	{"earlier closed", "mkdir d; put d/a 1; put b 2; put c 3",
		"bob: chmod 700 d; chmod 600 b c | laptop: rm -r d b; save c x", "b=2:600 c=3:600 c~=x d/:700 d/a=1", "lost:b lost:c lost:d"},
	{"earlier save deleted", "put a 1", "bob: save a 2 | laptop: rm a", "a=1", "lost:a"},
	{"earlier save encrypted", "put a 1", "bob: save a 2 | laptop: put a x; mv a a.l", "a=1 a.l~=x", "lost:a"},
	{"new files destroyed", "", "bob: put a 1; put b 2; put c 3 | laptop: rm a; put b x; save c x", "b=x c=x",
		"lost:a lost:b lost:c"},
}

// TestStories undoes each story on another machine, and on the culprit's own. A second run finds
// nothing to do.
func TestStories(t *testing.T) {
	m := newTeam(t, cluster.Config{Top: cluster.FurtherVolume})
	for _, member := range []string{"alice", "laptop"} {
		for _, s := range stories {
			m.must(os.MkdirAll(m.path("alice", member+"/"+s.name), 0o755))
			m.runScript("alice", member+"/"+s.name, s.before)
		}
		since := m.takeSnapshot()
		for _, s := range stories {
			m.checkStory(s, member, since)
		}
	}
}

func (m *team) checkStory(s story, member, since string) {
	dir := member + "/" + s.name
	for step := range strings.SplitSeq(s.steps, " | ") {
		if by, script, ok := strings.Cut(step, ": "); ok {
			m.runScript(by, dir, script)
		} else {
			m.takeSnapshot()
		}
	}
	r := m.runUndo(member, dir, since, "--yes")
	var listed []string
	for _, c := range r.Changes {
		if c.Action == "conflict" || c.Action == "lost" {
			listed = append(listed, c.Action+":"+strings.TrimPrefix(c.Path, m.path(member, dir)+"/"))
		}
	}
	got, want := m.describeTree("bob", dir), slices.Sorted(strings.FieldsSeq(s.want))
	if !slices.Equal(got, want) || strings.Join(slices.Compact(listed), " ") != s.listed {
		m.Errorf("%s:\n got %q, listed %q\nwant %q, listed %q\n%s", dir, got, listed, want, s.listed, r.said)
	}
	if again := m.runUndo(member, dir, since, "--dry-run"); again.countSteps() > 0 || len(again.Changes) > len(listed) {
		m.Errorf("%s: the second run has more to do:\n%s", dir, again.said)
	}
}

// TestOneFile names a renamed file by its old name, and another by its new one.
func TestOneFile(t *testing.T) {
	m := newTeam(t, cluster.Config{})
	m.runScript("alice", "", "put a 1; put b 2; put c 3")
	since := m.takeSnapshot()
	m.runScript("laptop", "", "mv a a.l; put b x; mv b b.l; rm c")
	m.runUndo("alice", "a", since, "--yes")
	m.runUndo("alice", "b.l", since, "--yes")
	if got := strings.Join(m.describeTree("bob", ""), " "); got != "a=1 b.l~=x b=2" {
		t.Errorf("the tree has %s", got)
	}
	if said, err := m.undoCommand("alice", "", "2099-01-01").CombinedOutput(); !strings.Contains(string(said), "future") {
		t.Errorf("%v: %s", err, said)
	}
}
