package undo

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"lcfs/test/cluster"
)

// TestWithOtherFeatures undoes changes in projects, and through a mount with options.
func TestWithOtherFeatures(t *testing.T) {
	m := newTeam(t, cluster.Config{})
	m.tryFullQuota()
	m.tryProjects()
	m.tryMountOptions()
}

func (m *team) expectWords(dir, want string) {
	m.Helper()
	if got := strings.Join(m.describeTree("bob", dir), " "); got != want {
		m.Errorf("%s has %q, not %q", dir, got, want)
	}
}

func (m *team) expectFailure(member, dir, since, want string) (said string) {
	m.Helper()
	out, err := m.undoCommand(member, dir, since, "--yes").CombinedOutput()
	if err == nil || !strings.Contains(string(out), want) {
		m.Fatalf("lcfs undo: %v, without %q:\n%s", err, want, out)
	}
	return string(out)
}

// tryFullQuota follows the printed remedies.
func (m *team) tryFullQuota() {
	const dir = "it's full"
	m.MustRun(m, "project", "create", m.path("alice", dir), "--files", "3")
	m.runScript("alice", dir, "put a good; put b good")
	since := m.takeSnapshot()
	m.runScript("laptop", dir, "put a bad; put b bad")
	m.expectFailure("alice", dir, since, "raise the quota, and run") // no file is set aside yet
	m.MustRun(m, "project", "set", m.path("alice", dir), "--files", "4")
	removal := regexp.MustCompile(`(?m)^  find .*`)
	m.runScript("alice", "", removal.FindString(m.expectFailure("alice", dir, since, "raise the quota, or remove")))
	m.runScript("alice", "", removal.FindString(m.runUndo("alice", dir, since, "--yes").said))
	m.expectWords(dir, "a=good b=good")
}

func (m *team) tryProjects() {
	m.runScript("alice", "", "mkdir p")
	for name, snapshots := range map[string]string{"p/from": "on", "p/gone": "on", "p/off": "off"} {
		m.MustRun(m, "project", "create", m.path("alice", name), "--snapshots", snapshots)
		m.runScript("alice", name, "chmod 755 .; put f good")
	}
	since := m.takeSnapshot()
	m.runScript("laptop", "p", "mv from/f .; rm -r gone; put off/f bad")
	if r := m.runUndo("alice", "p", since, "--yes"); r.Counts["unknown"] != 1 || r.Counts["conflict"] != 1 {
		m.Errorf("the plan does not name both projects:\n%s", r.said)
	}
	m.expectWords("p", "from/ from/f=good gone/ gone/f=good off/ off/f=bad")
}

// tryMountOptions uses --subdir, and another name for the directory of snapshots.
func (m *team) tryMountOptions() {
	m.runScript("alice", "", "mkdir -p o/sub; put o/f good; put o/sub/f good")
	since := m.takeSnapshot()
	m.runScript("laptop", "o", "rm f sub/f; mkdir sub/.old")
	m.MustRun(m, "snapshot", "schedule", "dir=.old")
	point := filepath.Join(m.Dir, "sub")
	m.must(os.Mkdir(point, 0o755))
	m.MustRun(m, "mount", "--subdir", "o/sub", point)
	defer m.MustRun(m, "umount", point)
	m.mounts["sub"] = point
	m.expectFailure("sub", "", since, "hides the snapshots; rename it")
	m.runScript("sub", "", "mv .old other; rmdir other")
	m.runUndo("sub", "", since, "--yes")
	m.expectWords("o", "sub/ sub/f=good")
}
