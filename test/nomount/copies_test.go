package nomount

import (
	"errors"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"

	"lcfs/test/harness"
)

// counts has the numbers of a copy's JSON.
type counts struct {
	Copied, Unchanged int
	LeftOut           int `json:"left_out"`
}

// wantCounts runs a copy that must succeed.
func (m *machine) wantCounts(t *testing.T, want counts, args ...string) {
	t.Helper()
	r := m.run(t, append(args, "--json")...).want(t, 0)
	if got := decode[counts](t, r); got != want {
		t.Fatalf("%s counts %+v, want %+v", r.command, got, want)
	}
}

// TestTree copies a tree in and out, and repeats both copies.
func TestTree(t *testing.T) {
	forMembers(t, func(t *testing.T, m *machine) {
		const small, changed = 300, "/d2/é 日本 2.bin"
		writeTree(t, m.local("tree"), small)
		large := 70 << 20    // more than a chunk
		if m.kind == linux { // the tests of mounts cover its code for chunks
			large = 5 << 20
		}
		writeFile(t, m.local("tree/large"), randomBytes(large))
		check(t, os.Mkdir(m.local("tree/empty"), 0o755))
		put, get := []string{"put", "tree", m.remote("tree")}, []string{"get", m.remote("tree"), "back"}
		m.wantCounts(t, counts{Copied: small + 1}, put...)
		wantSame(t, m.local("tree"), m.mounted("tree"))
		m.wantCounts(t, counts{Copied: small + 1}, get...)
		wantSame(t, m.local("tree"), m.local("back"))
		m.run(t, "ls", m.remote("tree")).wantOutput(t, strings.Join(listNames(t, m.local("tree")), "\n")+"\n")

		m.wantCounts(t, counts{Unchanged: small + 1}, put...)
		m.wantCounts(t, counts{Unchanged: small + 1}, get...)
		sameSize := randomBytes(4096)
		check(t, os.WriteFile(m.local("tree"+changed), sameSize, 0))
		m.wantCounts(t, counts{Copied: 1, Unchanged: small}, put...)
		m.wantCounts(t, counts{Copied: 1, Unchanged: small}, get...)
		wantContent(t, m.mounted("tree"+changed), sameSize)
		wantContent(t, m.local("back"+changed), sameSize)
	})
}

// TestPipes sends all kinds of bytes through '-', in both directions.
func TestPipes(t *testing.T) {
	forMembers(t, func(t *testing.T, m *machine) {
		for _, content := range [][]byte{append([]byte("a\r\nb\n\x1a\x00"), randomBytes(3<<20)...), nil} {
			m.feed(t, content, "put", "-", m.remote("piped")).wantOutput(t, "")
			wantContent(t, m.mounted("piped"), content)
			m.run(t, "get", m.remote("piped"), "-").wantOutput(t, string(content))
		}
		m.run(t, "get", m.remote("missing"), "-").wantRefusal(t, "missing")
	})
}

// TestOwner puts a file into the directory of a team. Only Linux knows the user's own number.
func TestOwner(t *testing.T) {
	forMembers(t, func(t *testing.T, m *machine) {
		const owner, group = 5001, 5000
		check(t, os.Chown(m.mounted(""), owner, group), syscall.Chmod(m.mounted(""), 0o2770))
		writeFile(t, m.local("tree/file"), []byte("new"))
		m.run(t, "put", "tree", m.remote("tree")).want(t, 0)
		uid, mode := uint32(owner), uint32(0o660)
		if m.kind == linux {
			uid, mode = 0, 0o644
		}
		var got syscall.Stat_t
		check(t, syscall.Stat(m.mounted("tree/file"), &got))
		if got.Uid != uid || got.Gid != group || got.Mode&0o7777 != mode {
			t.Errorf("the file has %d:%d and %o, want %d:%d and %o", got.Uid, got.Gid, got.Mode, uid, group, mode)
		}
	})
}

// TestOddNames checks that each name arrives with its own content, or is named.
func TestOddNames(t *testing.T) {
	forMembers(t, func(t *testing.T, m *machine) {
		notOnWindows := []string{"a:b", "NUL", `..\up`, "what?", "dot.", "latin\xe9"}
		names := append([]string{"plain", "Case", "case", "caf\u00e9", "cafe\u0301", "dot"}, notOnWindows...)
		for _, name := range names {
			writeFile(t, m.mounted("odd/"+name), []byte(name))
		}
		r := m.run(t, "get", "--json", m.remote("odd"), "in/odd")
		arrived, named := listNames(t, m.local("in/odd")), strings.Count(r.said, " is left out: ")
		r.want(t, min(named, 1))
		// macOS stores only UTF-8. Windows also takes Case for case.
		leftOut := map[string]int{portable: 1, windows: len(notOnWindows) + 1}[m.kind]
		want := counts{Copied: len(names) - leftOut, LeftOut: leftOut}
		if got := decode[counts](t, r); got != want || len(arrived) != want.Copied || named != want.LeftOut {
			t.Fatalf("get counts %+v, want %+v; %q have arrived\n%s", got, want, arrived, r.said)
		}
		for _, name := range arrived {
			wantContent(t, m.local("in/odd/"+name), []byte(name))
		}
		wantNames(t, m.local("in"), "odd")
	})
}

// TestNamesOfMac puts the files that the Finder leaves, and a decomposed name.
func TestNamesOfMac(t *testing.T) {
	forMembers(t, func(t *testing.T, m *machine) {
		names := []string{".DS_Store", "._plan", "cafe\u0301"}
		for _, name := range names {
			writeFile(t, m.local("tree/"+name), nil)
		}
		if m.kind == portable {
			names = []string{"caf\u00e9"}
		}
		m.wantCounts(t, counts{Copied: len(names)}, "put", "tree", m.remote("tree"))
		wantNames(t, m.mounted("tree"), names...)
		m.run(t, "get", m.remote("tree/cafe\u0301"), "-").want(t, 0) // as the shell of a Mac completes it
	})
}

// TestGetKeepsFilePrivate replaces a private file in a directory that all users can read.
func TestGetKeepsFilePrivate(t *testing.T) {
	forMembers(t, func(t *testing.T, m *machine) {
		writeFile(t, m.mounted("private"), []byte("newer"))
		writeFile(t, m.local("open/private"), []byte("old"))
		if err := errors.Join(os.Chmod(m.local("open"), 0o755), os.Chmod(m.local("open/private"), 0o600)); err != nil {
			t.Fatal(err)
		}
		m.wantCounts(t, counts{Copied: 1}, "get", m.remote("private"), "open/")
		if info, err := os.Stat(m.local("open/private")); err != nil || info.Mode()&0o007 != 0 {
			t.Errorf("other users can open the new file: %v, %v", info.Mode(), err)
		}
	})
}

func TestSnapshot(t *testing.T) {
	forMembers(t, func(t *testing.T, m *machine) {
		m.feed(t, []byte("old"), "put", "-", m.remote("file")).want(t, 0)
		m.cluster.MustRun(t, "snapshot", "create", m.name)
		writeFile(t, m.mounted("file"), []byte("new"))
		writeFile(t, m.mounted("later"), nil)
		m.run(t, "get", "--from", m.name, m.name, "past").want(t, 0)
		wantNames(t, m.local("past"), "file")
		wantContent(t, m.local("past/file"), []byte("old"))
		m.run(t, "ls", "--from", m.name, m.name).wantOutput(t, "file\n")
		m.run(t, "get", m.remote("file"), "-").wantOutput(t, "new")
		m.run(t, "get", "--from", "unknown", m.remote("file"), "-").wantRefusal(t, "unknown", "not a time")
		m.run(t, "ls", "--from", "0 seconds ago", m.name).want(t, 0)

		check(t, os.Remove(m.mounted("file")))
		m.cluster.MustRun(t, "snapshot", "create", m.name+"-without")
		advice := "the last snapshot with " + m.remote("file")
		m.run(t, "get", m.remote("later"), m.remote("file"), "some").want(t, 1, advice)
		m.run(t, "get", m.remote("fil*"), "-").wantRefusal(t, "--from ")
		said := m.run(t, "get", "--from", m.name+"-without", m.remote("file")).want(t, 1, advice).said
		_, name, _ := strings.Cut(said, "use --from ") // other tests take snapshots, too
		m.run(t, "get", "--from", strings.TrimSpace(name), m.remote("file"), "-").want(t, 0)
	})
}

func TestListingGoesOn(t *testing.T) {
	forMembers(t, func(t *testing.T, m *machine) {
		writeNamed(t, m.mounted(""), "thesis/text")
		m.cluster.MustRun(t, "project", "create", m.mounted("scratch"), "--snapshots", "off")
		m.cluster.MustRun(t, "snapshot", "create", m.name)
		listed := m.run(t, "ls", "-R", "--from", m.name, m.name).want(t, 1, "scratch").out
		if !strings.Contains(listed, "thesis/text") {
			t.Errorf("the listing ends at the project without snapshots: %q", listed)
		}
	})
}

// TestQuota replaces a file with one that does not fit.
func TestQuota(t *testing.T) {
	forMembers(t, func(t *testing.T, m *machine) {
		m.cluster.MustRun(t, "project", "create", m.mounted("small"), "--quota", "1M")
		m.feed(t, []byte("old"), "put", "-", m.remote("small/file")).want(t, 0)
		writeFile(t, m.local("file"), randomBytes(16<<20))
		m.run(t, "put", "file", m.remote("small/file")).wantRefusal(t, "quota")
		wantNames(t, m.mounted("small"), "file")
		wantContent(t, m.mounted("small/file"), []byte("old"))
	})
}

func TestOpenSSH(t *testing.T) {
	needProgram(t, "sftp")
	forMembers(t, func(t *testing.T, m *machine) {
		writeTree(t, m.local("tree"), 15)
		writeFile(t, m.mounted("doomed"), nil)
		cmd := m.prepare(t, "sftp", "-b", "-", "-D", `"`+strings.Join(m.program, `" "`)+`" sftp`)
		cmd.Stdin = strings.NewReader("cd " + m.name + "\nput -r tree s\nrename s t\nget -r t back\nrm doomed\nls t\ndf\n")
		if r := start(t, cmd)().want(t, 0); !strings.Contains(r.out, "t/d6") {
			t.Errorf("ls shows no t/d6:\n%s", r.out)
		}
		wantNames(t, m.mounted(""), "t")
		wantSame(t, m.local("tree"), m.mounted("t"))
		wantSame(t, m.local("tree"), m.local("back"))
	})
}

// TestRclone runs rclone's own tests of its SFTP backend. LCFS_TEST_RCLONE is their program, and
// LCFS_TEST_RCLONE_DIR their source directory.
func TestRclone(t *testing.T) {
	suite := os.Getenv("LCFS_TEST_RCLONE")
	if suite == "" {
		t.Skip("runs in scripts/soak rclone")
	}
	forMembers(t, func(t *testing.T, m *machine) {
		writeFile(t, m.local("rclone.conf"),
			[]byte("[lcfs]\ntype = sftp\nssh = "+strings.Join(m.program, " ")+" sftp\nshell_type = none\n"))
		cmd := exec.CommandContext(t.Context(), suite, "-test.v", "-test.run=^TestIntegration$", "-test.timeout=30m",
			"-remote=lcfs:")
		cmd.Dir, cmd.WaitDelay = os.Getenv("LCFS_TEST_RCLONE_DIR"), harness.Patience
		cmd.Env = m.with("RCLONE_CONFIG=" + m.local("rclone.conf")).env
		r, results := start(t, cmd)(), map[string]int{}
		for line := range strings.Lines(r.out) {
			if words := strings.Fields(line); len(words) > 2 && words[0] == "---" {
				results[strings.TrimSuffix(words[1], ":")]++
			}
		}
		for _, result := range slices.Sorted(maps.Keys(results)) {
			t.Logf("%s: %d", result, results[result])
		}
		if r.status != 0 || results["PASS"] < 80 { // a suite that skips its tests succeeds, too
			t.Errorf("status %d\n%s%s", r.status, r.out, r.said)
		}
	})
}
