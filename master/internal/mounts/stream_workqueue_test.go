package mounts

import (
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// TestWorkQueue adds work to a queue again and again, and counts the goroutines that do it.
func TestWorkQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var running sync.WaitGroup
		var did []int
		started, done := 0, make(chan struct{})
		q := &workQueue[int]{done: done, work: func(v []int) { did = append(did, v...) },
			run: func(f func()) { started++; running.Go(f) }}
		var want []int
		for i, step := range []struct {
			pause   time.Duration
			started int
		}{{0, 1}, {workerLinger / 2, 1}, {workerLinger / 2, 1}, {2 * workerLinger, 2}} {
			time.Sleep(step.pause)
			q.add(2 * i)
			q.add(2*i + 1)
			synctest.Wait()
			if want = append(want, 2*i, 2*i+1); !slices.Equal(did, want) || started != step.started {
				t.Errorf("%d goroutines did %v, want %d and %v", started, did, step.started, want)
			}
		}
		began := time.Now()
		close(done)
		running.Wait()
		if time.Since(began) > 0 {
			t.Error("the goroutine stays after the end")
		}
		q.add(8)
		running.Wait()
		if !slices.Contains(did, 8) {
			t.Error("what is added after the end is not done")
		}
	})
}

// TestWorkQueueLends holds that work which is lent keeps its place: later work waits for it, and is
// not lent itself.
func TestWorkQueueLends(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var did []int
		q := &workQueue[int]{work: func(v []int) { did = append(did, v...) }, run: func(f func()) { go f() }}
		rest := q.addOrRunInCaller(1)
		q.add(2)
		if q.addOrRunInCaller(3) != nil {
			t.Error("work is lent behind other work")
		}
		if synctest.Wait(); len(did) > 0 {
			t.Errorf("%v came before the work that is lent", did)
		}
		rest()
		if synctest.Wait(); !slices.Equal(did, []int{1, 2, 3}) {
			t.Errorf("did %v", did)
		}
	})
}
