package undo

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"lcfs/internal/status"
	"lcfs/test/cluster"
	"lcfs/test/harness"
)

// TestChangingKeys undoes the work of keys that others have replaced.
func TestChangingKeys(t *testing.T) {
	for _, top := range []cluster.Top{cluster.FirstVolume, cluster.FurtherVolume} {
		t.Run(string(top), func(t *testing.T) {
			t.Parallel()
			m := newTeam(t, cluster.Config{Top: top})
			if top == cluster.FurtherVolume {
				m.checkReusedLabel()
			}
			m.checkInfectedCreator()
		})
	}
}

// checkReusedLabel gives the label of the removed laptop to a new machine on the same host.
func (m *team) checkReusedLabel() {
	m.runScript("alice", "", "mkdir label; put label/a 1")
	since, dir := m.takeSnapshot(), m.path("alice", "label")
	m.runScript("laptop", "label", "put a x")
	m.MustRun(m, "sync", m.mounts["laptop"])
	m.MustRun(m, "key", "remove", "--mount", m.mounts["alice"], "laptop")
	m.invite("successor", "laptop")
	m.runScript("successor", "label", "put b 2")
	var name [][]byte
	harness.Await(m.T, "a refusal with the removed key's name", func() bool {
		said, _ := m.undoCommand("alice", "label", since, "--dry-run").CombinedOutput()
		name = regexp.MustCompile(`"(laptop:\w+)" \(removed\)`).FindSubmatch(said)
		return name != nil
	})
	if said := m.MustRun(m, "log", "--since", since, filepath.Join(dir, "a")); !strings.Contains(said, string(name[1])) {
		m.Errorf("the log lacks %s:\n%s", name[1], said)
	}
	m.MustRun(m, "undo", "--by", string(name[1]), "--since", since, "--yes", dir)
	if got := strings.Join(m.describeTree("bob", "label"), " "); got != "a=1 a~=x b=2" {
		m.Errorf("the tree has %s", got)
	}
}

// checkInfectedCreator follows "The creator is infected" in docs/17-undo.md, on one host.
func (m *team) checkInfectedCreator() {
	withPassphrase := func(cmd *exec.Cmd) string {
		cmd.Stdin = strings.NewReader("a long passphrase\n")
		out, err := cmd.Output()
		m.must(err)
		return string(out)
	}
	recovery := filepath.Join(m.Dir, "recovery.txt")
	m.must(os.WriteFile(recovery,
		[]byte(withPassphrase(m.Command(append([]string{"key", "recovery"}, m.VolumeFlags...)...))), 0o600))
	m.runScript("alice", "", "mkdir creator; put creator/a 1")
	since := m.takeSnapshot()
	m.runScript("alice", "creator", "put a x")
	m.runScript("bob", "creator", "put b 2")
	m.MustRun(m, "sync", m.mounts["alice"])

	var s status.Cluster
	out, _ := m.Command("status", "--json").Output() // the exit status tells the health
	m.must(json.Unmarshal(out, &s))
	m.ExpectLoss(m, "mount-1")
	for _, session := range s.Mounts {
		if session.MountPoint == m.Mounts[0] {
			m.MustRun(m, "server", "remove", session.Client)
		}
	}
	m.MustRun(m, "token", "revoke")
	token, err := m.Command(append([]string{"token", "create", "--role", "client"}, m.VolumeFlags...)...).Output()
	m.must(err)
	said, _ := m.mountCommand("new", "--join", strings.TrimSpace(string(token))).CombinedOutput()
	if !strings.Contains(string(said), "has no key") {
		m.Fatalf("the first mount says %s", said)
	}
	withPassphrase(m.commandWithKeys("new", "key", "restore", recovery))
	harness.Output(m, m.mountCommand("new"))
	m.MustRun(m, "key", "remove", "--mount", m.mounts["new"], "laptop")
	m.MustRun(m, "undo", "--by", "creator", "--since", since, "--yes", m.path("new", "creator"))
	if got := strings.Join(m.describeTree("bob", "creator"), " "); got != "a=1 a~=x b=2" {
		m.Errorf("the tree has %s", got)
	}
	harness.Await(m.T, "the old creator to be out", func() bool {
		_, err := os.ReadFile(m.path("alice", "creator/b"))
		return err != nil
	})
}
