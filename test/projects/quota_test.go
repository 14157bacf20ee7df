package projects

import (
	"errors"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"lcfs/test/cluster"
)

// TestBytes lets four mounts fill a project. They stop at the quota, and take the room of a removed
// file.
func TestBytes(t *testing.T) {
	for name, files := range map[string]layout{"own directories": ownDirs, "one directory": sharedDir,
		"one file": oneLog} {
		t.Run(name, func(t *testing.T) {
			const quota, old = 4*mib + 4321, mib + 77
			r := newRig(t)
			r.project("create", "p", "--quota", quota)
			r.put(1, "p/old", old)
			c := r.newCrew(4, files)
			c.fillTo(quota - old)
			r.Must(os.Remove(r.path(2, "p/old")))
			t.Log("the writers continue after rm in", c.refill(quota))
			c.finish()
			r.wantCounted("p")
		})
	}
}

// TestFiles lets four mounts create inodes of all kinds until the project is full.
func TestFiles(t *testing.T) {
	for name, dirs := range map[string][]string{"own directories": {"p/0", "p/1", "p/2", "p/3"},
		"one directory": {"p/0", "p/0", "p/0", "p/0"}} {
		t.Run(name, func(t *testing.T) {
			const quota, removed = 151, 7
			r := newRig(t)
			r.project("create", "p", "--files", quota)
			r.shell(0, "mkdir p/0 p/1 p/2 p/3; for i in $(seq 7); do touch p/old$i; done")
			var made atomic.Int64
			made.Store(5 + removed)
			if r.createAll(dirs, &made); made.Load() != quota {
				t.Fatalf("%d files were accepted, want %d", made.Load(), quota)
			}
			r.Must(os.Link(r.path(1, "p/old1"), r.path(1, "p/old0"))) // a name is no file
			_, err := os.OpenFile(r.path(1, "p"), unix.O_TMPFILE|os.O_RDWR, 0o644)
			r.wantErr("O_TMPFILE", err, unix.EDQUOT)

			r.shell(2, "rm p/old*")
			began := time.Now()
			cluster.Wait(t, "the room of the removed files", func() error {
				if r.createAll(dirs, &made); made.Load() < quota+removed {
					return fmt.Errorf("%d files were accepted", made.Load())
				}
				return nil
			})
			t.Log("the project is full again after rm in", time.Since(began))
			r.wantCounted("p")
			if r.awaitUse("p", 0, quota); made.Load() != quota+removed {
				t.Errorf("%d files were accepted, want %d", made.Load(), quota+removed)
			}
		})
	}
}

// createAll lets two programs in each mount create inodes in the mount's directory until they get
// EDQUOT. No change may be lost afterwards.
func (r *rig) createAll(dirs []string, made *atomic.Int64) {
	kinds := []func(string) error{
		func(path string) error { return os.WriteFile(path, nil, 0o644) },
		func(path string) error { return os.Mkdir(path, 0o755) },
		func(path string) error { return os.Symlink("target", path) },
		func(path string) error { return unix.Mkfifo(path, 0o644) },
	}
	var running sync.WaitGroup
	for i := range 2 * len(dirs) {
		prefix := r.Rand.Uint64()
		running.Go(func() {
			dir, err := os.Open(r.path(i/2, dirs[i/2]))
			for n := 0; err == nil && n < 1000; n++ {
				if err = kinds[n%len(kinds)](fmt.Sprintf("%s/%x-%d", dir.Name(), prefix, n)); err == nil {
					made.Add(1)
				}
			}
			r.wantErr("the last creation", err, unix.EDQUOT)
			if err := errors.Join(dir.Sync(), dir.Close()); err != nil {
				r.Error(err)
			}
		})
	}
	running.Wait()
}

// TestNested checks that an inner project stops at its own quota and at the outer one, also while
// other mounts write into the outer project.
func TestNested(t *testing.T) {
	const outer, inner = 3*mib + 1, mib + 3
	r := newRig(t)
	r.project("create", "p", "--quota", outer)
	r.project("create", "p/small", "--quota", inner)
	r.project("create", "p/large", "--quota", "1T")
	r.project("create", "p/large/free")
	small := r.newCrew(4, func(i int) (string, int) { return fmt.Sprint("p/small/", i), 0 })
	small.fillTo(inner)
	small.finish()
	rest := r.newCrew(4, func(i int) (string, int) {
		return fmt.Sprint([]string{"p/", "p/large/", "p/large/free/"}[i%3], i), 0
	})
	rest.fillTo(outer - inner)
	rest.finish()
	r.awaitUse("p", outer, 4+16)
	for _, name := range []string{"p/small", "p/large", "p/large/free"} {
		r.wantCounted(name)
	}
}

// TestSetUnderWriters sets a first quota, lowers it below the use, and raises it.
func TestSetUnderWriters(t *testing.T) {
	const quota = 4*mib + 5
	r := newRig(t)
	r.project("create", "p")
	c := r.newCrew(4, mixedLayout)
	c.trickle(func() { r.project("set", "p", "--quota", quota) })
	c.refill(quota)

	c.trickle(func() { r.project("set", "p", "--quota", 2*quota) })
	t.Log("the writers continue after the quota has risen in", c.refill(2*quota))

	r.project("set", "p", "--quota", 4*quota)
	c.trickle(func() { r.project("set", "p", "--quota", "1K") })
	set := c.total.Load()
	c.fill()
	t.Log("bytes accepted after the quota was set below the use:", c.total.Load()-set)
	if c.total.Load() >= 4*quota {
		t.Fatal("the writers have stopped only at the earlier quota")
	}

	last := c.total.Load() + mib
	c.trickle(func() { r.project("set", "p", "--quota", last) })
	c.refill(last)
	c.finish()
	r.wantCounted("p")
}

// TestDeleteUnderWriters deletes an inner project, and then the outer one.
func TestDeleteUnderWriters(t *testing.T) {
	const outer, inner = 3*mib + 1, mib + 3
	r := newRig(t)
	r.project("create", "o", "--quota", outer)
	r.project("create", "o/p", "--quota", inner)
	c := r.newCrew(4, func(i int) (string, int) {
		name, flags := mixedLayout(i)
		return "o/" + name, flags
	})
	r.put(0, "o/p/moved", 0)
	r.wantErr("link", os.Link(r.path(1, "o/p/moved"), r.path(1, "o/moved")), unix.EXDEV)

	c.trickle(func() { r.project("delete", "o/p") })
	c.fillTo(outer)
	r.Must(os.Rename(r.path(1, "o/p/moved"), r.path(1, "o/moved")))
	r.wantErr("link", os.Link(r.path(1, "o/moved"), r.path(1, "moved")), unix.EXDEV)
	r.wantCounted("o")

	c.trickle(func() { r.project("delete", "o") })
	cluster.Wait(t, "all writers to continue", func() error {
		var refused atomic.Bool
		if c.each(func(w *writer) { refused.CompareAndSwap(false, !c.write(w, 18)) }); refused.Load() {
			return unix.EDQUOT
		}
		return nil
	})
	c.finish()
	r.Must(os.Rename(r.path(1, "o/moved"), r.path(1, "moved")))
	if left := r.list(); len(left) > 0 {
		t.Errorf("the list has %+v", left)
	}
}
