package undo

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"lcfs/test/cluster"
	"lcfs/test/harness"
)

// TestWithOtherFeatures undoes changes in projects, and through a mount with options.
func TestWithOtherFeatures(t *testing.T) {
	m := newTeam(t, cluster.Config{})
	m.tryFullQuota()
	m.tryProjects()
	m.tryDirectoryTimes()
	m.tryBindMounts()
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
	m.runCleanUp(m.expectFailure("alice", dir, since, "raise the quota, or remove"), "", "remove damage laptop")
	m.runCleanUp(m.runUndo("alice", dir, since, "--yes").said, "", "remove damage laptop")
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

func (m *team) tryDirectoryTimes() {
	m.runScript("alice", "", "mkdir -p t/d/e; put t/d/e/f good; chmod 500 t/d; touch -d @9 t/d t/d/e")
	since := m.takeSnapshot()
	m.runScript("laptop", "t", "rm -r d")
	m.runUndo("alice", "t", since, "--yes")
	for _, dir := range []string{"t/d", "t/d/e"} {
		info, err := os.Stat(m.path("bob", dir))
		if m.must(err); info.ModTime().Unix() != 9 {
			m.Errorf("%s comes back with the mtime %v", dir, info.ModTime())
		}
	}
}

func (m *team) tryBindMounts() {
	m.runScript("alice", "", "mkdir -p b/sub; put b/f good; put b/sub/f good")
	since := m.takeSnapshot()
	m.runScript("laptop", "b", "rm f sub/f")
	for name, dir := range map[string]string{"part": "b/sub", "whole": ""} {
		point := filepath.Join(m.Dir, name)
		m.must(os.Mkdir(point, 0o755))
		harness.RunAtEnd(m.T, `umount -l "$0" 2>/dev/null || true`, point)
		m.must(unix.Mount(m.path("alice", dir), point, "", unix.MS_BIND, ""))
		m.mounts[name] = point
	}
	m.runUndo("part", "", since, "--yes")
	m.expectWords("b", "sub/ sub/f=good")
	for _, command := range []string{"log", "info", "verify", "sync"} {
		m.MustRun(m, command, m.path("part", "f"))
	}
	m.MustRun(m, "snapshot", "diff", since, "now", m.mounts["part"])
	if said, err := m.Command("umount", m.mounts["whole"]).CombinedOutput(); !strings.Contains(string(said), "bind mount") {
		m.Fatalf("lcfs umount: %v: %s", err, said)
	}
	m.runScript("bob", "b", "mv sub moved; mkdir sub")
	m.expectFailure("part", "", since, "moved or deleted")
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
