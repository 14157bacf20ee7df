package power

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"lcfs/test/cluster"
)

// laptop is a cluster's only mount, with changes that its servers lack.
type laptop struct {
	*testing.T
	*cluster.Cluster
	files map[string][]byte // the content that programs have written, by path
}

const (
	laptopMount  = "mount-1"
	laptopServer = "chunkserver-1"
)

// TestUnsentChanges ends a mount that is cut off, and kills its processes while they write the
// unsent changes. The next mount is killed while it saves them. lost+found gets each file whole.
func TestUnsentChanges(t *testing.T) {
	if testing.Short() {
		t.Skip("waits for mounts that are cut off")
	}
	t.Parallel()
	c := cluster.New(t, cluster.Config{Masters: 1, Chunkservers: 1, Replicas: 1, Mounts: 1, Apart: true, Faults: true})
	// After end, holder and worker are killed. load begins while the next mount waits for the
	// chunkserver.
	for i, round := range []struct {
		name      string
		end, load func(*laptop)
	}{
		{"both die after the copy, and both in the middle of saving", (*laptop).stopAndAwaitCopy, func(l *laptop) {
			l.Kill(l, laptopMount)
		}},
		{"the worker dies before the copy, and in the middle of saving", func(l *laptop) {
			l.Arm(l, "unsent.write")
			l.stopAndAwaitCopy()
			l.Victim(l, "unsent.write")
		}, (*laptop).killWorker},
		{"the worker dies after the copy, and after saving", func(l *laptop) {
			l.stopAndAwaitCopy()
			l.ArmStall(l, "unsent.write")
			l.killWorker()
			l.AwaitStall(l, "unsent.write")
		}, func(l *laptop) {
			l.Arm(l, "unsent.saved")
			l.Signal(l, laptopServer, syscall.SIGCONT)
			l.Victim(l, "unsent.saved")
		}},
		{"the worker dies before the signal, and both after saving", func(l *laptop) {
			l.killWorker()
			l.stopAndAwaitCopy()
		}, func(l *laptop) {
			l.ArmStall(l, "unsent.saved")
			l.Signal(l, laptopServer, syscall.SIGCONT)
			l.AwaitStall(l, "unsent.saved")
			l.Kill(l, laptopMount)
		}},
	} {
		if !t.Run(round.name, func(t *testing.T) {
			l := &laptop{T: t, Cluster: c, files: map[string][]byte{}}
			join := l.saveOffline(fmt.Sprint("work", i))
			round.end(l)
			l.Kill(l, laptopMount)
			join()
			l.beginLoading()
			round.load(l)
			l.wantSaved()
		}) {
			break // the cluster is in an unknown state
		}
	}
}

func (l *laptop) must(err error) {
	l.Helper()
	if err != nil {
		l.Fatal(err)
	}
}

// saveOffline cuts the mount off, and then rewrites a file and creates one in a new directory.
func (l *laptop) saveOffline(dir string) (join func()) {
	write := func(name string, content []byte) {
		l.must(os.WriteFile(filepath.Join(l.Mounts[0], dir, name), content, 0o644))
	}
	l.must(os.Mkdir(filepath.Join(l.Mounts[0], dir), 0o755))
	write("old", []byte("yesterday's work"))
	write("large", make([]byte, 8<<20)) // the mount measures its line, and then takes over 1 MiB
	l.MustRun(l, "sync", l.Mounts[0])
	write("lease", nil) // so that the mount has the directory to itself, and need not ask
	join = l.Cut(l, laptopMount)
	for _, name := range []string{"old", "new"} {
		content := make([]byte, 1300_000) // too much for a commit to carry it
		rand.Read(content)
		l.files[filepath.Join(dir, name)] = content
		write(name, content)
	}
	return join
}

// listUnsent returns the complete files of unsent changes.
func (l *laptop) listUnsent() (paths []string) {
	all, _ := filepath.Glob(filepath.Join(l.Dir, "state", "*", "unsent", "*")) // the pattern is right
	for _, path := range all {
		if filepath.Ext(path) == "" {
			paths = append(paths, path)
		}
	}
	return paths
}

func (l *laptop) stopAndAwaitCopy() {
	l.Signal(l, laptopMount, syscall.SIGTERM)
	cluster.Wait(l, "a file of unsent changes", func() error {
		if running := l.Running(laptopMount); len(l.listUnsent()) > 0 {
			return nil
		} else if !running {
			l.Fatal("the mount has ended without a file of unsent changes")
		}
		return os.ErrNotExist
	})
}

func (l *laptop) killWorker() { cluster.KillProcess(l.Worker(l, laptopMount))(l) }

// beginLoading starts the next mount. The chunkserver is stopped, so the mount begins to save the
// unsent changes, and cannot finish.
func (l *laptop) beginLoading() {
	l.Signal(l, laptopServer, syscall.SIGSTOP)
	l.Up(l)
	cluster.Wait(l, "the mount to begin saving", func() error {
		if found, err := filepath.Glob(filepath.Join(l.Mounts[0], "lost+found", "*.unfinished")); len(found) == 0 {
			return errors.Join(os.ErrNotExist, err)
		}
		return nil
	})
}

// wantSaved kills the mount as soon as the unsent changes have left the local disk. Then it looks
// for them in lost+found, and removes that directory.
func (l *laptop) wantSaved() {
	l.Signal(l, laptopServer, syscall.SIGCONT)
	l.Up(l)
	cluster.Wait(l, "the unsent changes to be saved", func() error {
		if left := l.listUnsent(); len(left) > 0 {
			return fmt.Errorf("%q is left", left)
		}
		return nil
	})
	l.Kill(l, laptopMount)
	l.Up(l)
	lostFound := filepath.Join(l.Mounts[0], "lost+found")
	for name, want := range l.files {
		copies, _ := filepath.Glob(filepath.Join(lostFound, "*[0-9]", name)) // the finished directories
		if len(copies) == 0 {
			all, _ := cluster.Manifest(lostFound)
			l.Errorf("lost+found lacks %s: %q", name, all)
		}
		for _, path := range copies {
			if got, err := os.ReadFile(path); err != nil || !bytes.Equal(got, want) {
				l.Errorf("%s has %d other bytes, %v", path, len(got), err)
			}
		}
	}
	l.must(os.RemoveAll(lostFound))
}
