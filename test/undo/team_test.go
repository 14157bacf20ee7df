package undo

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"lcfs/test/cluster"
	"lcfs/test/harness"
)

// team is a cluster whose members have their own keys and mounts. alice has created the volume.
type team struct {
	*testing.T
	*cluster.Cluster
	mounts    map[string]string
	snapshots int
}

func newTeam(t *testing.T, config cluster.Config) *team {
	config.Masters, config.Chunkservers = max(1, config.Masters), max(1, config.Chunkservers)
	config.Replicas, config.Mounts = max(1, config.Replicas), 1
	m := &team{T: t, Cluster: cluster.New(t, config)}
	m.mounts = map[string]string{"alice": m.Mounts[0]}
	m.MustRun(t, "snapshot", "schedule", "off")
	for _, name := range []string{"bob", "laptop"} {
		m.invite(name, name)
	}
	return m
}

// invite lets alice add a member.
func (m *team) invite(name, label string) {
	invitation, wait := harness.StartInviter(m.T, m.Command("key", "invite", "--mount", m.Mounts[0], "--label", label))
	harness.Output(m, m.mountCommand(name, "--join", invitation))
	_, err := wait()
	m.must(err)
}

// mountCommand prepares a member's mount point, and returns the command that mounts it.
func (m *team) mountCommand(name string, flags ...string) *exec.Cmd {
	point := filepath.Join(m.Dir, name, "mnt")
	m.must(os.MkdirAll(point, 0o755))
	m.mounts[name] = point
	// a removed member reports an error
	harness.RunAtEnd(m.T, `timeout 20 "$0" umount "$1" 2>/dev/null || umount -l "$1" 2>/dev/null || true`,
		m.Command().Path, point)
	return m.commandWithKeys(name, append([]string{"mount", point}, flags...)...)
}

func (m *team) commandWithKeys(name string, args ...string) *exec.Cmd {
	return m.Command(slices.Concat(args, m.VolumeFlags, []string{"--state-dir", filepath.Join(m.Dir, name, "keys")})...)
}

func (m *team) must(err error) {
	m.Helper()
	if err != nil {
		m.Fatal(err)
	}
}

func (m *team) path(member, name string) string { return filepath.Join(m.mounts[member], name) }

// shellWords are for scripts: put writes in place, and save as an editor does.
const shellWords = `umask 022; put() { printf %s "$2" >"$1"; }; save() { put "$1.new" "$2"; mv "$1.new" "$1"; }; `

func (m *team) runScript(member, dir, script string) {
	m.Helper()
	cmd := exec.Command("sh", "-ec", shellWords+script)
	cmd.Dir = m.path(member, dir)
	harness.Output(m, cmd)
}

func (m *team) takeSnapshot() (name string) {
	m.snapshots++
	name = fmt.Sprint("s", m.snapshots)
	m.MustRun(m, "snapshot", "create", name)
	return name
}

type reportedChange struct{ Action, Path, Machine string }

type report struct {
	Done    bool
	Changes []reportedChange
	Counts  map[string]int
	said    string
}

// countSteps counts the items that change something.
func (r report) countSteps() int {
	return len(r.Changes) - r.Counts["conflict"] - r.Counts["lost"] - r.Counts["unknown"]
}

func (m *team) undoCommand(member, dir, since string, flags ...string) *exec.Cmd {
	return m.Command(append([]string{"undo", "--by", "laptop", "--since", since, "--json", m.path(member, dir)}, flags...)...)
}

// runUndo runs the command in a member's mount, and checks its exit status against its report.
func (m *team) runUndo(member, dir, since, flag string) (r report) {
	m.Helper()
	var said bytes.Buffer
	cmd := m.undoCommand(member, dir, since, flag)
	cmd.Stderr = &said
	out, err := cmd.Output()
	r.said = said.String()
	if json.Unmarshal(out, &r) != nil || r.Done != (flag == "--yes") || (err == nil) != (r.countSteps() == len(r.Changes)) {
		m.Fatalf("lcfs undo: %v\n%s", err, &said)
	}
	return r
}

// describeTree returns a word for each name below a directory: PATH/, PATH=CONTENT or PATH>TARGET,
// then any unusual :MODE and #LINKS. The mark of a name that is set aside reads as "~".
func (m *team) describeTree(member, dir string) (words []string) {
	top := m.path(member, dir)
	m.must(filepath.WalkDir(top, func(path string, _ fs.DirEntry, err error) error {
		var st syscall.Stat_t
		if err = cmp.Or(err, syscall.Lstat(path, &st)); err != nil || path == top {
			return err
		}
		word, usual := asideMark.ReplaceAllString(strings.TrimPrefix(path, top+"/"), "~"), uint32(0o644)
		switch st.Mode & syscall.S_IFMT {
		case syscall.S_IFDIR:
			word, usual, st.Nlink = word+"/", 0o755, 1
		case syscall.S_IFLNK:
			target, failed := os.Readlink(path)
			word, usual, err = word+">"+target, 0o777, failed
		case syscall.S_IFREG:
			content, failed := os.ReadFile(path)
			word, err = word+"="+string(content), failed
		}
		if st.Mode&0o7777 != usual {
			word += fmt.Sprintf(":%o", st.Mode&0o7777)
		}
		if st.Nlink > 1 {
			word += fmt.Sprint("#", st.Nlink)
		}
		words = append(words, word)
		return err
	}))
	slices.Sort(words)
	return words
}

var asideMark = regexp.MustCompile(`(\.\d+)?\.until-[-\d_.]{19}`)

// dropAside returns the words of describeTree without those of files that are set aside.
func dropAside(words []string) []string {
	return slices.DeleteFunc(slices.Clone(words), func(word string) bool { return strings.Contains(word, "~") })
}
