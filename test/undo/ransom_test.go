package undo

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"lcfs/pkg/wait"
	"lcfs/test/cluster"
	"lcfs/test/harness"
)

func nameOf(i int) string { return fmt.Sprintf("team/%d/%d", i%100, i) }

func contentOf(i int) []byte { return bytes.Repeat(fmt.Appendf(nil, "%08d", i), 512) }

// attackFile damages a file in one of five ways.
func attackFile(path string, way int) error {
	noise := bytes.Repeat([]byte("x"), len(contentOf(0)))
	info, err := os.Stat(path)
	switch {
	case err != nil:
		return err
	case way == 0:
		return errors.Join(os.WriteFile(path, noise, 0o644), os.Chtimes(path, time.Time{}, info.ModTime()))
	case way == 1:
		return errors.Join(os.WriteFile(path, noise, 0o644), os.Rename(path, path+".locked"))
	case way == 2:
		return errors.Join(os.WriteFile(path+".locked", noise, 0o644), os.Remove(path))
	case way == 3:
		return os.Rename(path, path+".locked")
	}
	return os.Remove(path)
}

// keepWorking has a member save a new file in one directory after another, until stop is called.
func (m *team) keepWorking(member string) (stop func() (words []string)) {
	ctx, cancel := context.WithCancel(m.Context())
	var words []string
	var working sync.WaitGroup
	working.Go(func() {
		for i := 0; wait.Sleep(ctx, 50*time.Millisecond) == nil; i++ {
			path := m.path(member, nameOf(i)+member)
			if err := errors.Join(os.WriteFile(path+".new", []byte(member), 0o644), os.Rename(path+".new", path)); err != nil {
				m.Error(err)
			}
			words = append(words, nameOf(i)+member+"="+member)
		}
	})
	m.Cleanup(working.Wait)
	return func() []string {
		cancel()
		working.Wait()
		return words
	}
}

// TestRansomware undoes an attack on LCFS_TEST_FILES files while two members work in the same
// directories, and the volume gets a new key. It logs how long the command takes.
func TestRansomware(t *testing.T) {
	files := int(harness.EnvNumber(t, "LCFS_TEST_FILES", 500))
	const rewritten = 20 // further files, which bob writes again after the attack
	m := newTeam(t, cluster.Config{Masters: 3, Chunkservers: 3, Replicas: 2})
	for i := range files + rewritten {
		path := m.path("alice", nameOf(i))
		m.must(errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, contentOf(i), 0o644)))
	}
	since, want := m.takeSnapshot(), m.describeTree("alice", "")
	began := time.Now()
	stopAlice, stopBob := m.keepWorking("alice"), m.keepWorking("bob")
	const threads = 20
	var attack sync.WaitGroup
	for first := range threads {
		attack.Go(func() {
			for i := first; i < files+rewritten; i += threads {
				if err := attackFile(m.path("laptop", nameOf(i)), (i+i/100)%5); err != nil {
					t.Error(err)
				}
			}
		})
	}
	attack.Wait()
	for i := files; i < files+rewritten; i++ {
		m.must(os.WriteFile(m.path("bob", nameOf(i)), []byte("bob"), 0o644))
		if want[slices.Index(want, nameOf(i)+"="+string(contentOf(i)))] = nameOf(i) + "=bob"; (i+i/100)%5 == 3 {
			want = append(want, nameOf(i)+".locked="+string(contentOf(i)))
		}
	}
	m.MustRun(t, "sync", m.mounts["laptop"])
	t.Logf("the attack takes %v", time.Since(began))
	m.MustRun(t, "key", "remove", "--mount", m.mounts["alice"], "laptop")

	began = time.Now()
	r := m.runUndo("alice", "team", since, "--yes")
	t.Logf("%d files in %v: %v", files, time.Since(began), r.Counts)
	want = slices.Concat(want, stopAlice(), stopBob())
	slices.Sort(want)
	if got := dropAside(m.describeTree("bob", "")); !slices.Equal(got, want) {
		t.Errorf("the tree has %d names, and differs from the %d wanted ones\n%s", len(got), len(want), r.said)
	}
	if n := strings.Count(r.said, "bob changed it later"); n != rewritten || r.Counts["lost"] > 0 {
		t.Errorf("the plan lists %d of bob's %d files\n%s", n, rewritten, r.said)
	}
	began = time.Now()
	if again := m.runUndo("alice", "team", since, "--dry-run"); again.countSteps() > 0 {
		t.Errorf("the second run has more to do:\n%s", again.said)
	}
	t.Logf("the second plan takes %v", time.Since(began))
	began = time.Now()
	cleaned := m.listCleanUp(m.cleanUpCommand(r.said, "--yes"))
	t.Logf("the clean-up of %d files takes %v", len(cleaned), time.Since(began))
	if got := m.describeTree("bob", ""); !slices.Equal(got, want) {
		t.Errorf("the clean-up leaves %d names, want %d: %q", len(got), len(want), slices.Compact(cleaned))
	}
}
