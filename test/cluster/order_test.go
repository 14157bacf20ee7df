package cluster

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"lcfs/test/harness"
)

// script works on a few names in a directory and remembers what the directory was like after
// each step. A file is described by its mode and, unless it is empty, by a number, which is
// what it contains, many times.
type script struct {
	dir   string
	rnd   *rand.Rand
	steps []string

	mu sync.Mutex
	// after no step, one, …; the last may or may not have happened; guarded by mu
	states []map[string]string
	synced int // steps that were durable when they were; guarded by mu
}

const replaced = 50_000 // bytes of files that take another's place

// step does something at random, and notes first what it will lead to.
func (s *script) step(i int) error {
	s.mu.Lock()
	now := maps.Clone(s.states[len(s.states)-1])
	s.mu.Unlock()
	path := func(name string) string { return filepath.Join(s.dir, name) }
	name, other := string(rune('a'+s.rnd.IntN(6))), string(rune('a'+s.rnd.IntN(6)))
	var what string
	var do func() error
	isDir := strings.HasPrefix(now[name], "d")
	switch k := s.rnd.IntN(20); {
	case k == 0:
		what, do = "sync", func() error {
			f, err := os.Open(s.dir)
			if err != nil {
				return err
			}
			defer f.Close()
			return f.Sync()
		}
	case now[name] == "" && k < 8:
		what, do = fmt.Sprint("put ", name, " as ", i), func() error { return publishFile(s.dir, path(name), i) }
		now[name] = fmt.Sprint("-rw------- ", i)
	case now[name] == "" && k < 13:
		what, do = fmt.Sprint("make directory ", name), func() error { return os.Mkdir(path(name), 0o700) }
		now[name] = "drwx------"
	case now[name] == "":
		what, do = fmt.Sprint("make ", name), func() error { return os.WriteFile(path(name), nil, 0o600) }
		now[name] = "-rw-------"
	case k < 8 && !isDir: // as editors save
		what = fmt.Sprint("replace ", name, " by ", i)
		do = func() error {
			temp := path(fmt.Sprint(".", i))
			if err := os.WriteFile(temp, numberedContent(i), 0o600); err != nil {
				return err
			}
			return os.Rename(temp, path(name))
		}
		now[name] = fmt.Sprint("-rw------- ", i)
	case k < 12 && !isDir:
		mode := os.FileMode(s.rnd.IntN(8))<<6 | 0o400
		what, do = fmt.Sprint("chmod ", name, " ", mode), func() error { return os.Chmod(path(name), mode) }
		now[name] = mode.String() + now[name][10:]
	case k < 16 && now[other] == "":
		what, do = fmt.Sprint("rename ", name, " to ", other),
			func() error { return os.Rename(path(name), path(other)) }
		now[other] = now[name]
		delete(now, name)
	default:
		what, do = fmt.Sprint("remove ", name), func() error { return os.Remove(path(name)) }
		delete(now, name)
	}
	s.mu.Lock()
	s.steps, s.states = append(s.steps, what), append(s.states, now)
	s.mu.Unlock()
	if err := do(); err != nil {
		return fmt.Errorf("step %d, %s: %w", i, what, err)
	}
	if what == "sync" {
		s.mu.Lock()
		s.synced = len(s.steps)
		s.mu.Unlock()
	}
	return nil
}

func numberedContent(i int) []byte { return []byte(strings.Repeat(fmt.Sprintf("%7d,", i), replaced/8)) }

// publishFile gives a name to a whole new file, as object stores do.
func publishFile(dir, path string, i int) error {
	fd, err := unix.Open(dir, unix.O_TMPFILE|unix.O_RDWR|unix.O_CLOEXEC, 0o600)
	if err != nil {
		return err
	}
	f := os.NewFile(uintptr(fd), "unnamed")
	defer f.Close()
	if _, err := f.Write(numberedContent(i)); err != nil {
		return err
	}
	return unix.Linkat(unix.AT_FDCWD, fmt.Sprint("/proc/self/fd/", fd), unix.AT_FDCWD, path, unix.AT_SYMLINK_FOLLOW)
}

// look describes the directory's content. It skips the temporary files that were to replace other
// files.
func (s *script) look() (map[string]string, error) {
	found := map[string]string{}
	list, err := os.ReadDir(s.dir)
	for _, e := range list {
		if strings.HasPrefix(e.Name(), ".") {
			continue
		}
		info, err := e.Info()
		if err != nil {
			return nil, err
		}
		found[e.Name()] = info.Mode().String()
		if info.IsDir() || info.Size() == 0 {
			continue
		}
		b, err := os.ReadFile(filepath.Join(s.dir, e.Name()))
		if err != nil {
			return nil, err
		}
		if len(b) != replaced || strings.Count(string(b), string(b[:8])) != len(b)/8 {
			return nil, fmt.Errorf("%s has %d bytes, %.20q and others", e.Name(), len(b), b)
		}
		found[e.Name()] += " " + strings.TrimLeft(string(b[:7]), " ")
	}
	return found, err
}

// check compares what is there with what was after each step since the last sync.
func (s *script) check() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	found, err := s.look()
	if err != nil {
		return err
	}
	for _, state := range s.states[s.synced:] {
		if maps.Equal(state, found) {
			return nil
		}
	}
	return fmt.Errorf("%v was there at no moment since the last sync, when there was %v; then came %q", found,
		s.states[s.synced], s.steps[s.synced:])
}

// TestOrder kills the mount again and again while programs change names and replace files.
// Afterwards the directory must be as it was at some moment since the last fsync, and no file may
// be half written.
func TestOrder(t *testing.T) {
	seed, rounds := harness.Seed(t), harness.EnvNumber(t, "LCFS_TEST_MOMENTS", 2)
	t.Logf("again with: scripts/test --seed %d -run=TestOrder ./test/cluster", seed)
	c := New(t, Config{Masters: 1, Chunkservers: 1, Replicas: 1, Mounts: 1})
	rnd := rand.New(rand.NewPCG(seed, 0))
	for round := range rounds {
		s := &script{dir: filepath.Join(c.Mounts[0], fmt.Sprint("round", round)), rnd: rnd,
			states: []map[string]string{{}}}
		if err := errors.Join(os.Mkdir(s.dir, 0o700), c.Command("sync", c.Mounts[0]).Run()); err != nil {
			t.Fatal(err)
		}
		done := make(chan error)
		go func() {
			var err error
			for i := 1; err == nil; i++ {
				err = s.step(i)
			}
			done <- err
		}()
		time.Sleep(time.Duration(rnd.IntN(200)*rnd.IntN(10)) * time.Millisecond)
		c.Kill(t, "mount-1")
		last := <-done
		c.Up(t)
		if err := s.check(); err != nil {
			t.Fatalf("round %d, after %d steps, %v: %v", round, len(s.steps), last, err)
		}
		t.Logf("round %d: %d steps, the first %d synced", round, len(s.steps), s.synced)
	}
}
