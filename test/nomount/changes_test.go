package nomount

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"lcfs/test/cluster"
)

// shellLines run in the tree of writeShellTree, with the answers behind "<". A skipped 'mv -n' and
// a declined 'mv -i' are not here, as their status differs between the versions of GNU's mv.
var shellLines = []string{
	"rm a", "rm a missing b", "rm -f missing a", "rm -f", "rm -f a/x", "rm dir", "rm -f dir", "rm -r dir a",
	"rm -R dir/", "rm -d empty dir", "rm a/", "rm to-a dangling", "rm -r to-dir", "rm to-dir/", "rm to-dir/a",
	"rm -r dir/.", "rm -rf dir/sub/..", "rm a a", "rm -i a b < n y", "rm dir/*", "rm -r *", "rm ?", "rm *.none",
	"rm -f *.none", "rm -f a/",

	"mv a new", "mv a b", "mv -f a b", "mv a a", "mv a hard", "mv a dir", "mv a missing b empty/", "mv a b new",
	"mv a new/", "mv a missing/new", "mv dir new", "mv dir/ new/", "mv dir empty", "mv dir a", "mv dir dir/sub",
	"mv -T dir empty", "mv -T empty dir", "mv -T a empty", "mv -t empty a b", "mv -t b a", "mv -n a new",
	"mv -u a b", "mv -u b a", "mv -i a b < y", "mv to-a a", "mv b to-a", "mv b to-dir", "mv to-dir new",
	"mv a dangling", "mv a dir/a empty", "mv dir/* empty", "mv dir/sub .", "mv dir/. new", "mv b dir/sub/..",

	"mkdir new", "mkdir new/ dir new/sub", "mkdir a", "mkdir x/y", "mkdir dangling", "mkdir -p x/y/z dir",
	"mkdir -p a", "mkdir -p a/x", "mkdir -p to-dir to-dir/x/y", "mkdir -p dangling", "mkdir -p x/../y",
	"mkdir -p x//y/.", "mkdir -m 700 new", "mkdir -m 3777 new", "mkdir -p -m 750 new/sub", "mkdir -p -m 700 dir",
}

// writeShellTree makes the file b newer than a.
func writeShellTree(t *testing.T, dir string) {
	t.Helper()
	writeNamed(t, dir, "a", "b", ".hidden", "dir/a", "dir/.hidden", "dir/sub/c")
	check(t, os.Mkdir(dir+"/empty", 0o755), os.Symlink("a", dir+"/to-a"), os.Symlink("dir", dir+"/to-dir"),
		os.Symlink("nowhere", dir+"/dangling"), os.Link(dir+"/a", dir+"/hard"),
		os.Chtimes(dir+"/b", time.Time{}, time.Now()))
}

// TestLikeShell compares rm, mv and mkdir with GNU's programs: the status, the tree and its modes.
func TestLikeShell(t *testing.T) {
	forMembers(t, func(t *testing.T, m *machine) {
		for n, line := range shellLines {
			t.Run(line, func(t *testing.T) { compareWithShell(t, m, fmt.Sprint(n), line) })
		}
	})
}

func compareWithShell(t *testing.T, m *machine, dir, line string) {
	writeShellTree(t, m.local(dir))
	writeShellTree(t, m.mounted(dir))
	line, answers, _ := strings.Cut(line, " < ")
	answers = strings.ReplaceAll(answers, " ", "\n") + "\n"
	shell := m.prepare(t, "sh", "-c", line)
	shell.Dir, shell.Stdin = m.local(dir), strings.NewReader(answers)
	args := strings.Fields(line)
	for i := 1; i < len(args); i++ {
		if args[i][0] != '-' && args[i-1] != "-m" {
			args[i] = m.remote(dir + "/" + args[i])
		}
	}
	gnu := start(t, shell)()
	r := m.feed(t, []byte(answers), args...).want(t, gnu.status)
	if r.out != "" || (r.said == "") != (gnu.said == "") {
		t.Errorf("lcfs prints %q and %q, but GNU's program %q", r.out, r.said, gnu.said)
	}
	want, wantErr := cluster.Manifest(m.local(dir))
	got, err := cluster.Manifest(m.mounted(dir))
	if check(t, wantErr, err); !maps.Equal(got, want) {
		t.Errorf("the tree is\n%.20q\nwant\n%.20q", got, want)
	}
}

// TestChanges runs each command once with a path that fails, and reads its JSON.
func TestChanges(t *testing.T) {
	forMembers(t, func(t *testing.T, m *machine) {
		type entry struct{ Path, Target string }
		a, b, dir, missing := m.remote("a"), m.remote("b"), m.remote("dir"), m.remote("missing/x")
		wantReport := func(verb string, done entry, args ...string) {
			t.Helper()
			got := decode[map[string][]entry](t, m.run(t, append(args, "--json")...).want(t, 1, "missing"))
			if !slices.Equal(got[verb], []entry{done}) || !slices.Equal(got["failed"], []entry{{Path: missing}}) {
				t.Errorf("%q reports %v", args, got)
			}
		}
		writeNamed(t, m.mounted(""), "a", "b")
		m.run(t, "mv", "-n", "-f", a, b).wantOutput(t, "")
		m.feed(t, []byte("n\n"), "mv", "-i", "-f", a, b).wantOutput(t, "")
		wantContent(t, m.mounted("b"), []byte("b"))
		wantReport("created", entry{Path: dir}, "mkdir", missing, dir)
		wantReport("moved", entry{a, dir + "/a"}, "mv", missing, a, dir)
		m.run(t, "rm", dir).wantRefusal(t, "-r")
		wantContent(t, m.mounted("dir/a"), []byte("a"))
		wantReport("removed", entry{Path: dir}, "rm", "-r", missing, dir)
		m.run(t, "rm", "-v", b).wantOutput(t, "removed "+b+"\n")
		wantNames(t, m.mounted(""))
	})
}

// TestRefusedChanges has its own cluster, because a fault would empty the volume.
func TestRefusedChanges(t *testing.T) {
	forClients(t, func(t *testing.T, c client) {
		own := cluster.New(t, cluster.Config{Chunkservers: 1, Replicas: 1, Mounts: 1})
		m, reader := newMachine(t, c, own).join(t), newMachine(t, c, own).join(t, "--read-only")
		file, free := m.remote("file"), m.remote("free")
		writeNamed(t, m.mounted(""), "file")
		for _, top := range []string{"/", ".", "//", "..", m.remote("..")} {
			m.run(t, "rm", "-rf", top).wantRefusal(t, "top")
			m.run(t, "mv", top, free).wantRefusal(t, "top")
		}
		refuseTopPatterns(t, m)
		m.run(t, "rm", "-rf", file, "").wantRefusal(t, "empty")
		for _, args := range [][]string{{"rm", "-r", file, ""}, {"mv", file, ""}, {"mv", "", free},
			{"mv", "-t", "", file}, {"mkdir", "-p", free, ""}} {
			m.run(t, args...).want(t, 2, "empty")
		}
		for _, args := range [][]string{{"rm", "-f", file}, {"mv", file, free}, {"mkdir", free}} {
			reader.run(t, args...).wantRefusal(t, "may only read")
		}
		if c.kind != windows { // which has no mounts
			refuseNearMount(t, m)
		}
		wantNames(t, m.mounted(""), "file")
		wantContent(t, m.mounted("file"), []byte("file"))
	})
}

// refuseTopPatterns tries the patterns that empty variables make, and others that must still work.
func refuseTopPatterns(t *testing.T, m *machine) {
	dir, top := m.remote("dir"), filepath.Dir(m.mounted(""))
	writeNamed(t, m.mounted(""), "dir/a", "dir/b")
	check(t, os.Symlink("..", m.mounted("up")))
	for _, stars := range []string{"//*", "*", "/**", "/*/", "./*", "/*/*", "*/./*", "*/../*", m.remote("") + "/../*",
		m.remote("up") + "/*"} {
		m.run(t, "rm", "-rf", stars).wantRefusal(t, "only stars")
		m.run(t, "mv", stars, dir).wantRefusal(t, "only stars")
	}
	m.run(t, "mv", "/*", m.remote("file"), m.remote("free")).want(t, 1, "only stars")
	m.run(t, "rm", "*/dir/a").wantOutput(t, "")
	m.run(t, "rm", "/*", dir+"/*").want(t, 1, "only stars")
	wantNames(t, m.mounted("dir"))
	before := listNames(t, top)
	writeNamed(t, top, "*", "a.tmp")
	m.run(t, "rm", "*.tmp", "*", dir, m.remote("up"), "-d").wantOutput(t, "")
	wantNames(t, top, before...)
}

func refuseNearMount(t *testing.T, m *machine) {
	file, free := m.remote("file"), m.remote("free")
	for _, args := range [][]string{{"rm", "-f", m.mounted("file")}, {"mv", file, m.mounted("free")},
		{"mkdir", "-p", m.mounted("free")}} {
		m.run(t, args...).wantRefusal(t, "mount point")
	}
	check(t, os.Symlink(m.mounted(""), m.local("link")))
	for _, dir := range []string{m.mounted(""), m.local("link")} {
		inside := m.with("PWD=" + dir)
		inside.home = dir
		inside.run(t, "rm", file).want(t, 2, "relative path")
		inside.run(t, "mv", file, "/"+free).want(t, 2, "relative path")
		inside.run(t, "mv", "/"+file, free).want(t, 2, "relative path")
		inside.run(t, "mkdir", free).want(t, 0, "warning", "relative path")
		inside.run(t, "rm", "-d", "/"+free).wantOutput(t, "")
	}
}

func TestMoveAcrossProjects(t *testing.T) {
	forMembers(t, func(t *testing.T, m *machine) {
		m.cluster.MustRun(t, "project", "create", m.mounted("large"))
		m.cluster.MustRun(t, "project", "create", m.mounted("small"), "--quota", "1M")
		writeTree(t, m.local("tree"), 10)
		writeFile(t, m.local("tree/d3/film"), randomBytes(4<<20))
		m.run(t, "put", "tree", m.remote("tree")).want(t, 0)
		check(t, os.Chmod(m.mounted("tree/d1"), 0o710), os.Symlink("d1", m.mounted("tree/link")))
		before, err := cluster.Manifest(m.mounted("tree"))
		check(t, err)
		wantTree := func(dir string) {
			t.Helper()
			if got, err := cluster.Manifest(m.mounted(dir)); err != nil || !maps.Equal(got, before) {
				t.Fatalf("%s has %.20q, %v; want %.20q", dir, got, err, before)
			}
		}
		m.run(t, "mv", m.remote("tree"), m.remote("large")).wantOutput(t, "")
		wantTree("large/tree")

		m.run(t, "mv", m.remote("large/tree"), m.remote("small")).wantRefusal(t, "quota")
		wantTree("large/tree")
		wantNames(t, m.mounted("small"))

		check(t, os.Link(m.mounted("large/tree/d3/film"), m.mounted("large/second")))
		m.run(t, "mv", m.remote("large/tree"), m.name).wantRefusal(t, "several names")
		wantTree("large/tree")
		wantNames(t, m.mounted(""), "large", "small")

		m.run(t, "rm", m.remote("large/second")).want(t, 0)
		m.run(t, "mv", m.remote("large/tree"), m.name).wantOutput(t, "")
		wantTree("tree")
		wantNames(t, m.mounted("large"))
	})
}
