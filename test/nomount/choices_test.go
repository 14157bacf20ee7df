package nomount

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"lcfs/test/cluster"
	"lcfs/test/harness"
)

func TestExclude(t *testing.T) {
	forGetAndPut(t, func(t *testing.T, m *machine, verb string) {
		r := m.newRoute(verb, "dir")
		kept := []string{"a.txt", "cache", "sub/top/f", "sub/x.o", "build/deep/x.c", "a"}
		skipped := []string{"a.tmp", "sub/b.tmp", "sub/node_modules/f", "sub/cache/f", "top/f", "build/x.o",
			"build/deep/x.o", "a,b"}
		objects := "build/**/*.o"
		if m.kind == windows {
			skipped, objects = append(skipped, "C.TMP"), `build\**\*.o`
		} else {
			kept = append(kept, "C.TMP")
		}
		writeNamed(t, r.from, append(skipped, kept...)...)
		writeNamed(t, m.local("wanted"), kept...)
		m.run(t, r.with("--exclude=[")...).want(t, 2, "no pattern")
		m.with("MSYSTEM=MINGW64").run(t, r.with("--exclude=C:/Program Files/Git/top")...).want(t, 2, "Git Bash")
		wantMissing(t, r.to)
		m.wantCounts(t, counts{Copied: len(kept)}, r.with("--exclude=*.tmp", "--exclude=node_modules\r",
			"--exclude=cache/", "--exclude=/top", "--exclude=a,b", "--exclude", objects)...)
		wantSame(t, m.local("wanted"), r.to)
	})
}

func TestWildcards(t *testing.T) {
	forMembers(t, func(t *testing.T, m *machine) {
		writeNamed(t, m.mounted(""), "a.txt", "b.txt", "C.TXT", ".d.txt", "x1/f", "x2/f")
		m.run(t, "ls", m.remote("*.txt")).wantOutput(t, m.remote("a.txt\n")+m.remote("b.txt\n"))
		m.run(t, "get", m.remote("x?/f"), m.remote(".*.txt"), "-").wantOutput(t, "x1/fx2/f.d.txt")
		m.run(t, "get", m.remote("[b-z].txt"), "single").want(t, 0)
		wantNames(t, m.local("single"), "b.txt")
		m.run(t, "get", m.remote("*.none"), "none").want(t, 1, "*.none")
		m.run(t, "get", m.remote("*.txt"), m.remote("*.TXT")).want(t, 2, "wildcard")
		m.run(t, "mv", m.remote("a.*"), m.remote("*.bak")).want(t, 2, "wildcard")

		writeNamed(t, m.mounted("literal"), "p[12]", "p1", "q*", "q?", "q1")
		m.run(t, "get", m.remote("literal/p[12]"), m.remote("literal/q*"), "-").wantOutput(t, "p[12]q*")
		m.run(t, "mv", m.remote("literal/q?"), m.remote("literal/r")).want(t, 0)
		m.run(t, "rm", m.remote("literal/p[12]"), m.remote("literal/q*")).want(t, 0)
		m.run(t, "rm", m.remote("literal/p[12]")).wantRefusal(t, "p[12]")
		wantNames(t, m.mounted("literal"), "p1", "q1", "r")
	})
}

// TestWildcardsOfWindows gives put the patterns that no shell has expanded.
func TestWildcardsOfWindows(t *testing.T) {
	forClients(t, func(t *testing.T, c client) {
		m := newMachine(t, c, shared).join(t)
		writeNamed(t, m.home, "a.jpg", "B.JPG", "c.png")
		m.run(t, "put", "*.jpg", "*.png").want(t, 2, "wildcard")
		wantMissing(t, m.mounted("../*.png"))
		m.run(t, "put", "*.jpg", "*.png", m.name+`\all`).want(t, 0)
		wantNames(t, m.mounted("all"), "B.JPG", "a.jpg", "c.png")
		m.run(t, "put", "*.png", m.remote("single")).want(t, 0)
		wantNames(t, m.mounted("single"), "c.png")
		m.run(t, "rm", m.name+`\all\*.jpg`).want(t, 0)
		wantNames(t, m.mounted("all"), "B.JPG", "c.png")
	}, windows)
}

// TestHiddenFolder checks that put takes no hidden system folder for a junction. wine 8 cannot show
// a junction: a link of Linux looks like a directory there.
func TestHiddenFolder(t *testing.T) {
	forClients(t, func(t *testing.T, c client) {
		m := newMachine(t, c, shared).join(t)
		writeNamed(t, m.local("Documents"), "letter", "My Music/song")
		for _, attribute := range []string{"+s", "+h"} { // wine's attrib takes one at a time
			harness.Output(t, m.prepare(t, "wine", "attrib", attribute, `Documents\My Music`, "/d"))
		}
		m.wantCounts(t, counts{Copied: 2}, "put", "Documents", m.remote("Documents"))
		wantSame(t, m.local("Documents"), m.mounted("Documents"))
	}, windows)
}

func TestJoinWithFile(t *testing.T) {
	forClients(t, func(t *testing.T, c client) {
		for _, arg := range []string{"my invitation.txt", "@my invitation.txt"} {
			m := newMachine(t, c, shared)
			invitation, wait := harness.StartInviter(t, m.manageKeys("invite", "--label", m.name))
			check(t, os.WriteFile(m.local("my invitation.txt"), []byte(invitation+"\r\n"), 0o600))
			m.run(t, "join", arg).want(t, 0)
			if said, err := wait(); err != nil {
				t.Fatalf("key invite: %v\n%s", err, said)
			}
			m.run(t, "ls", m.name).wantOutput(t, "")
		}
	})
}

// putVersion writes a text into "file", and returns the name of a recent snapshot with that text.
func (m *machine) putVersion(t *testing.T, text string) string {
	t.Helper()
	m.feed(t, []byte(text), "put", "-", m.remote("file")).want(t, 0)
	m.run(t, "mkdir", m.remote(text)).want(t, 0)
	var found []string
	harness.Await(t, "a recent snapshot", func() bool {
		found, _ = filepath.Glob(m.cluster.Mounts[0] + "/.snapshots/.recent-*/" + m.remote(text)) // a valid pattern
		return len(found) > 0
	})
	return filepath.Base(filepath.Dir(filepath.Dir(found[0])))
}

func TestFromTimes(t *testing.T) {
	forClients(t, func(t *testing.T, c client) {
		own := cluster.New(t, cluster.Config{Chunkservers: 1, Replicas: 1, Mounts: 1, Minute: 2 * time.Second})
		m := newMachine(t, c, own).with("TZ=UTC").join(t)
		own.MustRun(t, "snapshot", "schedule", "recent=120")
		get := func(from string) result { return m.run(t, "get", "--from", from, m.remote("file"), "-") }
		first := m.putVersion(t, "one")
		between := time.Now().UTC().Truncate(time.Second).Add(time.Second)
		harness.Await(t, "the next second", func() bool { return time.Since(between) > time.Second })
		m.putVersion(t, "two")

		get(first).wantOutput(t, "one")
		get(between.Format(time.DateTime)).want(t, 0, "reading the snapshot").wantOutput(t, "one")
		m.run(t, "ls", "--from", between.Format(time.DateTime), m.name).wantOutput(t, "file\none\n")
		get("0s").want(t, 0, "reading the snapshot").wantOutput(t, "two")
		get("3h").wantRefusal(t, "no snapshot was taken up to")
		get("2999-01-01").wantRefusal(t, "future")
		get("").want(t, 2, "--from is empty")

		own.MustRun(t, "snapshot", "create", "10m")
		m.run(t, "rm", m.remote("file")).want(t, 0)
		get("10m").want(t, 0, "warning", "the snapshot with this name").wantOutput(t, "two")
		m.run(t, "ls", "--from", "10m", m.remote("f*")).wantOutput(t, m.remote("file\n"))
	})
}

// TestMisreadPaths tries paths that would silently mean something else.
func TestMisreadPaths(t *testing.T) {
	forMembers(t, func(t *testing.T, m *machine) {
		writeNamed(t, m.mounted(""), "d/a.tmp", "d/e/b.tmp", "d/e/f/c.tmp")
		writeNamed(t, m.home, "file")
		refused := map[string]string{m.remote("d/**/*.tmp"): "**", m.remote("d/[[:alpha:]]*"): "classes"}
		for path, reason := range refused {
			m.run(t, "rm", "-f", path).wantRefusal(t, reason)
			m.run(t, "mv", path, m.name).wantRefusal(t, reason)
			m.run(t, "get", path, "copy").wantRefusal(t, reason)
		}
		refused = map[string]string{m.remote("d/a.tmp\r"): "carriage return", "C:/Program Files/Git/d": "Git Bash"}
		if m.kind != windows {
			check(t, os.Symlink(m.mounted(""), m.local("Team")))
			refused[m.local("Team/d")], refused["Team/d"] = "mount point", "mount point"
		}
		for path, reason := range refused {
			m.run(t, "rm", "-rf", path).wantRefusal(t, reason)
			m.run(t, "mkdir", "-p", path).wantRefusal(t, reason)
			m.run(t, "ls", path).wantRefusal(t, reason)
			if r := m.run(t, "put", "file", path); r.status == 0 || !strings.Contains(r.said, reason) {
				t.Errorf("%s ends with %d: %s", r.command, r.status, r.said)
			}
		}
		wantNames(t, m.mounted("d"), "a.tmp", "e")
		wantNames(t, m.mounted("d/e"), "b.tmp", "f")
	})
}
