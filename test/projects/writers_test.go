package projects

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"lcfs/test/cluster"
)

// A layout names the file of a writer, and the flags with which the writer opens it.
type layout func(writer int) (name string, flags int)

func ownDirs(writer int) (string, int)   { return fmt.Sprintf("p/%d/file", writer), 0 }
func sharedDir(writer int) (string, int) { return fmt.Sprint("p/file", writer), 0 }
func oneLog(int) (string, int)           { return "p/log", os.O_APPEND }

// mixedLayout gives each layout to some writers.
func mixedLayout(writer int) (string, int) {
	return []layout{ownDirs, sharedDir, oneLog}[writer%3](writer)
}

// writer is a program with one open file. The top three bits of its bytes are its number.
type writer struct {
	number   int
	name     string
	file     *os.File
	random   *rand.Rand
	accepted []byte
}

// crew is a group of writers, two for each mount.
type crew struct {
	*rig
	writers []*writer
	total   atomic.Int64              // accepted bytes
	first   atomic.Pointer[time.Time] // when a write was accepted first since refill began
	// The writer that brings total to strikeAt kills the process victim.
	strikeAt int64
	victim   int
}

// newCrew opens the files of the writers in the first mounts.
func (r *rig) newCrew(mounts int, files layout) *crew {
	r.Helper()
	c := &crew{rig: r}
	for i := range 2 * mounts {
		name, flags := files(i)
		r.Must(os.MkdirAll(filepath.Dir(r.path(i%mounts, name)), 0o755))
		c.writers = append(c.writers, &writer{number: i, name: name, file: r.open(i%mounts, name, os.O_WRONLY|flags),
			random: rand.New(rand.NewPCG(r.Rand.Uint64(), 0))})
	}
	return c
}

// write writes an odd number of bytes, fewer than 1<<bits. It reports whether all of them fitted.
func (c *crew) write(w *writer, bits int) bool {
	b := make([]byte, w.random.IntN(2<<w.random.IntN(bits))|1)
	for i := range b {
		b[i] = byte(w.number<<5 | w.random.IntN(32))
	}
	n, err := w.file.Write(b)
	if err != nil && !errors.Is(err, unix.EDQUOT) {
		c.Errorf("writer %d: %v", w.number, err)
	}
	if n > 0 {
		now := time.Now()
		c.first.CompareAndSwap(nil, &now)
		w.accepted = append(w.accepted, b[:n]...)
	}
	if total := c.total.Add(int64(n)); total >= c.strikeAt && total-int64(n) < c.strikeAt {
		if err := unix.Kill(c.victim, unix.SIGKILL); err != nil {
			c.Error(err)
		}
	}
	return err == nil
}

// each runs a function for all writers at once.
func (c *crew) each(do func(*writer)) {
	var running sync.WaitGroup
	for _, w := range c.writers {
		running.Go(func() { do(w) })
	}
	running.Wait()
}

// tooMuch is more than any quota of the tests.
const tooMuch = 32 * mib

// fill lets each writer write until it gets EDQUOT. It returns the number of writes that began
// after another writer's EDQUOT, and fitted.
func (c *crew) fill() int64 {
	c.Helper()
	var full atomic.Bool
	var late atomic.Int64
	c.each(func(w *writer) {
		for c.total.Load() < tooMuch {
			began, wasFull := time.Now(), full.Load()
			if !c.write(w, 18) {
				// A mount that has waited long for the room of a slow mount may give up.
				full.CompareAndSwap(false, time.Since(began) < 10*time.Second)
				return
			}
			if wasFull {
				late.Add(1)
			}
		}
	})
	if c.total.Load() >= tooMuch {
		c.Fatal("no quota stops the writers")
	}
	return late.Load()
}

// fillTo checks that the writers stop at exactly this total, and that no writer stops earlier.
func (c *crew) fillTo(total int64) {
	c.Helper()
	began := time.Now()
	if late := c.fill(); late > 0 || c.total.Load() != total {
		c.Fatalf("%d bytes were accepted, want %d; %d writes fitted after the first EDQUOT", c.total.Load(), total, late)
	}
	c.Logf("all writers have stopped at %d bytes after %v", total, time.Since(began))
}

// refill lets the writers try again until they reach a total, which they must not pass. It returns
// the time until they could continue.
func (c *crew) refill(total int64) time.Duration {
	c.Helper()
	began := time.Now()
	c.first.Store(nil)
	cluster.Wait(c, fmt.Sprint(total, " accepted bytes"), func() error {
		if c.fill(); c.total.Load() < total {
			return fmt.Errorf("they are %d", c.total.Load())
		}
		return nil
	})
	if c.total.Load() != total {
		c.Fatalf("%d bytes were accepted, want %d", c.total.Load(), total)
	}
	if first := c.first.Load(); first != nil {
		return first.Sub(began)
	}
	return 0
}

// trickled is more than trickle adds to the total.
const trickled = 512 * kib

// trickle runs an action while the writers write slowly. They ignore EDQUOT.
func (c *crew) trickle(action func()) {
	var done atomic.Bool
	var running sync.WaitGroup
	defer running.Wait()
	defer done.Store(true)
	end := c.total.Load() + trickled - 8*kib
	c.each(func(w *writer) { c.write(w, 7) })
	running.Go(func() {
		c.each(func(w *writer) {
			for pace := time.Tick(5 * time.Millisecond); !done.Load() && c.total.Load() < end; <-pace {
				c.write(w, 7)
			}
		})
	})
	action()
}

// finish syncs and closes the files, which must not fail, and reads all accepted bytes back.
func (c *crew) finish() {
	c.Helper()
	c.each(func(w *writer) {
		if err := errors.Join(w.file.Sync(), w.file.Close()); err != nil {
			c.Errorf("writer %d: %v", w.number, err)
		}
	})
	var streams [8][]byte
	read := map[string]bool{}
	for _, w := range c.writers {
		if read[w.name] {
			continue
		}
		read[w.name] = true
		content, err := os.ReadFile(c.path(0, w.name))
		c.Must(err)
		c.wantContent(w.name, content)
		for _, b := range content {
			streams[b>>5] = append(streams[b>>5], b)
		}
	}
	for i, w := range c.writers {
		if !bytes.Equal(streams[i], w.accepted) {
			c.Errorf("%s has %d bytes of writer %d, which differ from the %d accepted bytes", w.name, len(streams[i]),
				i, len(w.accepted))
		}
	}
}

// wantCounted compares the use of a project with a count of its files, which have no holes.
func (r *rig) wantCounted(name string) {
	r.Helper()
	var bytes, files int64
	r.Must(filepath.Walk(r.path(0, name), func(_ string, info os.FileInfo, err error) error {
		if files++; err == nil && info.Mode().IsRegular() {
			bytes += info.Size()
		}
		return err
	}))
	r.awaitUse(name, bytes, files)
}
