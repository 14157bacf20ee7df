package nomount

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"lcfs/test/harness"
)

// shownKey is a key in the JSON of 'lcfs key show'.
type shownKey struct {
	File, Recipient string
	Protected       bool
}

// showKey returns the machine's only key, with the path that Linux has for its file.
func (m *machine) showKey(t *testing.T) shownKey {
	t.Helper()
	keys := decode[[]shownKey](t, m.run(t, "key", "show", "--json").want(t, 0))
	if len(keys) != 1 {
		t.Fatalf("the machine has the keys %+v, want one", keys)
	}
	if m.kind == windows {
		keys[0].File = harness.Text(t, m.prepare(t, "winepath", "--unix", keys[0].File))
	}
	return keys[0]
}

func TestReadOnlyKey(t *testing.T) {
	forClients(t, func(t *testing.T, c client) {
		m := newMachine(t, c, shared).join(t, "--read-only")
		writeFile(t, m.mounted("file"), []byte("old"))
		m.run(t, "get", m.remote("file")).want(t, 0)
		wantContent(t, m.local("file"), []byte("old"))
		m.run(t, "put", "file", m.remote("new")).wantRefusal(t, "may only read")
		m.run(t, "ls", m.name).wantOutput(t, "file\n")
	})
}

func TestStatus(t *testing.T) {
	forMembers(t, func(t *testing.T, m *machine) {
		r := m.run(t, "status", "--json")
		s := decode[struct {
			Health       string
			Chunkservers []struct{ ID string }
		}](t, r)
		// The cluster may be degraded for a moment on a busy machine.
		if isHealthy := strings.EqualFold(s.Health, "healthy"); isHealthy != (r.status == 0) || len(s.Chunkservers) != 1 {
			t.Errorf("status %d with %s", r.status, r.out)
		}
		if r := m.run(t, "status"); !strings.Contains(r.out, "chunkserver-1") {
			t.Errorf("the status names no chunkserver:\n%s%s", r.out, r.said)
		}
	})
}

func TestPassphrase(t *testing.T) {
	forMembers(t, func(t *testing.T, m *machine) {
		writeFile(t, m.mounted("file"), nil)
		check(t, os.WriteFile(m.local("words"), []byte("five rather long words here\n"), 0o600))
		before := m.showKey(t)
		if r := m.run(t, "key", "show").want(t, 0); before.Protected || !strings.Contains(r.out, before.Recipient) {
			t.Fatalf("the key is %+v, and shown as\n%s", before, r.out)
		}
		m.run(t, "key", "protect", "--new-passphrase-file", "words").want(t, 0)
		if after := m.showKey(t); !after.Protected || after.Recipient != before.Recipient {
			t.Fatalf("the key %+v has become %+v", before, after)
		}
		m.run(t, "ls", "--passphrase-file", "words", m.name).wantOutput(t, "file\n")
	})
}

// TestKeysFrom gives a directory of 'lcfs key create' to a machine that has not joined.
func TestKeysFrom(t *testing.T) {
	forClients(t, func(t *testing.T, c client) {
		m := newMachine(t, c, shared)
		create := shared.Command("key", "create", m.local("secret"))
		create.Stdin = bytes.NewReader(harness.Output(t, shared.Command("token", "create", "--role", "client")))
		key := strings.Fields(harness.Text(t, create))
		harness.Output(t, m.manageKeys(append([]string{"add", "--label", m.name}, key...)...))
		m.feed(t, []byte("built"), "put", "--keys-from", "secret", "-", m.remote("app")).want(t, 0)
		wantContent(t, m.mounted("app"), []byte("built"))
		m.run(t, "get", "--keys-from", "secret", m.remote("app"), "-").wantOutput(t, "built")
		m.run(t, "ls").wantRefusal(t, "lcfs join")
		// Either line would write into a volume that its user has not meant.
		m.feed(t, nil, "put", "--keys-from", "secret", "--volume", "hr", "-", m.remote("app")).want(t, 2)
		m.feed(t, nil, "put", "--keys-from=", "-", m.remote("app")).want(t, 2)
	})
}

// TestPrivateKey uses the default directory on Windows. wine turns access lists into mode bits, and
// back. It gives the user's rights to the group, too; a file without a list gets 0644.
func TestPrivateKey(t *testing.T) {
	forClients(t, func(t *testing.T, c client) {
		m := newMachine(t, c, shared)
		dir, others, remedy := m.local("keys"), os.FileMode(0o077), "chmod"
		if c.kind == windows {
			m.env = slices.DeleteFunc(m.env, func(v string) bool { return strings.HasPrefix(v, "LCFS_STATE_DIR=") })
			dir, others, remedy = "/AppData/Local/lcfs/keys", 0o007, "icacls"
		}
		file := m.join(t).showKey(t).File
		top := filepath.Dir(filepath.Dir(file))
		if !strings.HasSuffix(top, dir) {
			t.Fatalf("the key is %s, want it in %s", file, dir)
		}
		t.Cleanup(func() { check(t, os.RemoveAll(top)) })
		for _, path := range []string{file, filepath.Dir(file), top} {
			info, err := os.Stat(path)
			if check(t, err); info.Mode()&others != 0 {
				t.Errorf("%s has the mode %v", path, info.Mode())
			}
		}
		writeFile(t, m.mounted("file"), nil)
		check(t, os.Chmod(file, 0o644))
		m.run(t, "ls", m.name).wantRefusal(t, remedy)
		check(t, os.Chmod(file, 0o600))
		m.run(t, "ls", m.name).wantOutput(t, "file\n")
	})
}

// confine returns the same machine for a user who is not root, in a mount namespace with an empty
// /dev.
func (m *machine) confine(uid int) *machine {
	other := *m
	other.program = append([]string{"unshare", "--mount", "--propagation", "private", "sh", "-ec",
		harness.DropOtherMounts + fmt.Sprintf(`mount -t tmpfs none /dev
exec setpriv --reuid %d --regid %[1]d --clear-groups "$@"`, uid), "sh"}, m.program...)
	return &other
}

// TestUsers lets one user work without root and /dev/fuse. Another user of the machine cannot read
// the key, and gets nothing.
func TestUsers(t *testing.T) {
	forClients(t, func(t *testing.T, c client) {
		const member, stranger = 5002, 5003
		m := newMachine(t, c, shared)
		check(t, os.Chown(m.home, member, member))
		writeTree(t, m.local("tree"), 15)
		user := m.confine(member).join(t)
		user.run(t, "put", "tree", m.remote("tree")).want(t, 0)
		user.run(t, "get", m.remote("tree"), "back").want(t, 0)
		wantSame(t, m.local("tree"), m.mounted("tree"))
		wantSame(t, m.local("tree"), m.local("back"))

		// The stranger may see the certificate, too: only the key file keeps that user out.
		file := user.showKey(t).File
		for _, opened := range [][]string{nil, {"-R", "a+rX", m.local("keys")}} {
			if opened != nil {
				harness.Output(t, m.prepare(t, append([]string{"chmod"}, opened...)...))
				check(t, os.Chmod(file, 0o600))
			}
			for _, args := range [][]string{{"ls"}, {"get", m.remote("tree/d1/é 日本 1.bin"), "-"}, {"sftp"},
				{"put", "-", m.remote("new")}, {"ls", "--keys-from", filepath.Dir(file)}} {
				m.confine(stranger).run(t, args...).wantRefusal(t, "lcfs: ")
			}
		}
		wantMissing(t, m.mounted("new"))
	}, linux, portable)
}

func TestNoMountCommand(t *testing.T) {
	forClients(t, func(t *testing.T, c client) {
		newMachine(t, c, shared).run(t, "mount", "--join", "-", "X:").wantRefusal(t, "lcfs get", "lcfs put", "SMB gateway")
	}, portable, windows)
}
