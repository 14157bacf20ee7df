package together

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"lcfs/test/cluster"
)

// counterRest is the longest time between two steps of a counter.
const counterRest = time.Second

// A count is a number in the volume, which counters of one method increase under a lock. Its model
// is the set of numbers that they were told are stored: no two steps may get the same number.
type count struct {
	t           *testing.T
	method, dir string
	turn        sync.RWMutex // each counter reads during a step, so a nap can have the lock to itself

	mu       sync.Mutex
	told     map[int]string // the mount of each step that has succeeded, by its number
	highest  int
	doubtful int            // steps that have failed after their read
	failures map[string]int // by message
}

// counts has a count for each method.
type counts []*count

// createCounts makes the counts in a directory of the volume.
func createCounts(t *testing.T, mount, dir string) (all counts) {
	for _, method := range methods {
		c := &count{t: t, method: method, dir: filepath.Join(dir, method), told: map[int]string{},
			failures: map[string]int{}}
		if err := createCount(filepath.Join(mount, c.dir), method); err != nil {
			t.Fatalf("create %s: %v", c.dir, err)
		}
		all = append(all, c)
	}
	return all
}

// startCounters lets a counter of each method work in each mount, until stop is called.
func (all counts) startCounters(mounts []string) (stop func()) {
	var running sync.WaitGroup
	over := make(chan struct{})
	for _, c := range all {
		for _, mount := range mounts {
			running.Go(func() { c.keepCounting(mount, over) })
		}
	}
	return sync.OnceFunc(func() { close(over); running.Wait() })
}

func (c *count) keepCounting(mount string, over <-chan struct{}) {
	s := &stepper{count: c, mount: mount}
	defer s.end()
	for !c.t.Failed() {
		if c.turn.TryRLock() {
			_ = s.runUntil(phaseSync) // the model has the failure
			c.turn.RUnlock()
		}
		select {
		case <-over:
			return
		case <-time.After(rand.N(counterRest)):
		}
	}
}

func (c *count) countSteps() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.told)
}

// A stepper leads a counter through its phases, and restarts it after an error.
type stepper struct {
	*count
	mount   string
	counter *counter // nil if none runs
	next    int      // phase
	least   int      // the highest number before the step began
	read    int
}

// runUntil goes on with a step, up to and including a phase.
func (s *stepper) runUntil(last int) (err error) {
	if s.counter == nil {
		if s.counter, err = startCounter(filepath.Join(s.mount, s.dir), s.method); err != nil {
			s.t.Error(err)
		}
	}
	for err == nil && s.next <= last {
		err = s.runPhase()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case err != nil:
		s.recordFailure(err)
	case last == phaseSync:
		s.recordSuccess()
	}
	return err
}

func (s *stepper) runPhase() (err error) {
	if s.next == phaseRead {
		s.mu.Lock()
		s.least = s.highest
		s.mu.Unlock()
		s.read, err = s.counter.runPhase(phaseRead)
	} else {
		_, err = s.counter.runPhase(s.next)
	}
	if err == nil {
		s.next++
	}
	return err
}

// recordFailure notes a step that may have counted or not. mu is held.
func (s *stepper) recordFailure(err error) {
	if errors.Is(err, errHangs) {
		s.t.Errorf("%s in %s: %v", s.method, s.mount, err)
	}
	if s.next > phaseRead {
		s.doubtful++
	}
	s.failures[strings.ReplaceAll(err.Error(), filepath.Join(s.mount, s.dir)+"/", "")]++
	s.counter, s.next = nil, phaseRead
}

// recordSuccess checks a step against the model. mu is held.
func (s *stepper) recordSuccess() {
	number := s.read + 1
	if number <= s.least || s.told[number] != "" {
		s.t.Errorf("%s: %s in %s was told that it has counted to %d; %q was told so before, and the count has been %d",
			time.Now().Format(time.TimeOnly), s.method, s.mount, number, s.told[number], s.highest)
	}
	s.told[number], s.highest, s.next = s.mount, max(s.highest, number), phaseRead
}

func (s *stepper) end() {
	if s.counter != nil {
		_ = s.counter.end() // between two steps
	}
}

// check takes a last step in each mount, and returns the figures. The other counters have ended.
func (all counts) check(mounts []string) (figures []string) {
	for _, c := range all {
		for _, mount := range mounts {
			s := &stepper{count: c, mount: mount}
			// a sync may still report an earlier loss
			cluster.Wait(c.t, "a last step of "+c.method, func() error { return s.runUntil(phaseSync) })
			s.end()
		}
		if c.highest > len(c.told)+c.doubtful {
			c.t.Errorf("%s has counted to %d in %d steps at most", c.method, c.highest, len(c.told)+c.doubtful)
		}
		if c.method == "sqlite" {
			out, err := exec.Command("sqlite3", filepath.Join(mounts[0], c.dir, "count"), "pragma integrity_check").Output()
			if string(out) != "ok\n" {
				c.t.Errorf("the check of the database prints %q, %v", out, err)
			}
		}
		figures = append(figures, fmt.Sprintf("%s has counted to %d: %d steps have succeeded, %d have failed midway; %v",
			c.method, c.highest, len(c.told), c.doubtful, c.failures))
	}
	return figures
}

// A nap is a time in which a mount is away, while its counters are in the middle of their steps.
type nap struct {
	wanted []*stepper // other mounts want these locks, so the session ends
	spared []*stepper // the other counters rest
}

// beginNap begins steps of two thirds of the methods in a mount that is about to sleep. The nap
// meets the other methods at any moment.
func (all counts) beginNap(random *rand.Rand, mount string) (n nap) {
	for i, chosen := range random.Perm(len(all))[:len(all)*2/3] {
		s, last := &stepper{count: all[chosen], mount: mount}, random.IntN(phaseSync)
		if i%2 == 0 {
			n.wanted = append(n.wanted, s)
		} else {
			n.spared = append(n.spared, s)
			s.turn.Lock()
		}
		for err := s.runUntil(last); err != nil && !s.t.Failed(); {
			err = s.runUntil(last) // the mount may still be recovering from the last event
		}
	}
	return n
}

// awaitLoss waits until other mounts have counted under the wanted locks.
func (n nap) awaitLoss() {
	for _, s := range n.wanted {
		before := s.countSteps() + 1 // the previous holder may not have been recorded yet
		for began := time.Now(); s.countSteps() <= before && !s.t.Failed(); time.Sleep(counterRest / 10) {
			if time.Since(began) > hangsAfter {
				s.t.Errorf("no other mount gets the lock of %s", s.method)
			}
		}
	}
}

// endWanted ends the steps whose locks are lost, and with them their programs.
func (n nap) endWanted() {
	for _, s := range n.wanted {
		if s.runUntil(phaseSync) == nil {
			s.t.Errorf("%s in %s has finished a step under a lost lock", s.method, s.mount)
		}
		s.end()
	}
}

// endSpared ends the other steps. It returns the number of locks that have come back, and the
// errors of the steps that had no write to lose.
func (n nap) endSpared() (regained int, failed error) {
	for _, s := range n.spared {
		hasWritten := s.next > phaseWrite
		switch err := s.runUntil(phaseSync); {
		case err == nil:
			regained++
		case !hasWritten:
			failed = errors.Join(failed, fmt.Errorf("%s: %w", s.method, err))
		}
		s.end()
		s.turn.Unlock()
	}
	return regained, failed
}
