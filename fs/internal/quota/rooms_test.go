package quota

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

const project, file = lcfs.ProjectID(7), lcfs.Ino(9)

// world is one project with a quota of bytes, and the dirty data of one file in it.
type world struct {
	t     *testing.T
	began time.Time
	rooms *Rooms
	// no flush ends
	stalled bool

	mu                         sync.Mutex
	quota, used, held, foreign int64 // foreign: reserved by a mount that never returns it
	dirty, removed             int64 // removed: of used, in files that MakeRoom frees
	metadataLeft               *int64
	requests                   int
	answering                  func() // runs between a command and its answer
}

func newWorld(t *testing.T, quota int64) *world {
	w := &world{t: t, began: time.Now(), quota: quota}
	w.rooms = New(w)
	w.rooms.Connect(w, func(context.Context) error { return nil })
	go w.rooms.Run(t.Context())
	return w
}

func (w *world) Clock() time.Duration { return time.Since(w.began) }

func (w *world) Do(_ context.Context, c *wire.Command) (*wire.Result, error) {
	w.mu.Lock()
	k, free := c.GetReserveRoom(), w.quota-w.used-w.foreign
	others := k.Need.Bytes > free && w.foreign > 0
	if w.held = min(k.Want.Bytes, free); others && k.Need.Bytes <= free+w.foreign {
		w.held = min(k.Keep.Bytes, free)
	}
	w.requests++
	r := &wire.Result{Reservation: &wire.Reservation{Held: &wire.Amount{Bytes: w.held, Files: k.Want.Files},
		Others: others, MetadataLeft: w.metadataLeft}}
	then := w.answering
	w.answering = nil
	w.mu.Unlock()
	if then != nil {
		then()
	}
	return r, nil
}

func (w *world) MakeRoom(context.Context, lcfs.ProjectID, time.Duration) (bool, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.used, w.removed = w.used-w.removed, 0
	return false, nil
}

func (w *world) FindClass(context.Context, lcfs.ProjectID) (c lcfs.StorageClass, _ error) {
	return c, nil
}

func (w *world) FindRuling(_ context.Context, ids ...lcfs.ProjectID) ([]lcfs.ProjectID, error) {
	return ids, nil
}

func (w *world) PendingBytes(lcfs.Ino) int64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.dirty
}

func (w *world) Memory() (writes, cache, unused int64) { return w.PendingBytes(file), 0, 0 }

func (w *world) WriteOut(ctx context.Context, _ ...lcfs.Ino) error {
	if w.stalled {
		<-ctx.Done()
		return ctx.Err()
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.dirty > w.held {
		w.t.Errorf("%d bytes were accepted, and %d are reserved", w.dirty, w.held)
	}
	w.used, w.held, w.dirty = w.used+w.dirty, w.held-w.dirty, 0
	return nil
}

// write returns how many of n bytes were accepted.
func (w *world) write(n int64) int64 {
	c, ok, err := w.rooms.ClaimFreeRoom(w.t.Context(), project, Need{Amount: lcfs.Amount{Bytes: n}})
	if !ok && err == nil {
		c, err = w.rooms.ClaimAfterFlush(w.t.Context(), project, Need{Amount: lcfs.Amount{Bytes: n}})
	}
	if err != nil {
		w.t.Error(err)
	}
	defer c.EndWrite(file)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.dirty += c.Bytes
	return c.Bytes
}

func (w *world) checkUsage(used, held int64) {
	w.t.Helper()
	synctest.Wait()
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.used != used || w.held != held {
		w.t.Errorf("%d bytes are used and %d reserved, want %d and %d", w.used, w.held, used, held)
	}
}

func TestWritersStopAtTheQuota(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const quota, size = 1<<30 + 1, 100_003
		w := newWorld(t, quota)
		w.used, w.removed = 1000, 1000
		var writers sync.WaitGroup
		for range 8 {
			writers.Go(func() {
				for w.write(size) == size {
				}
			})
		}
		writers.Wait()
		time.Sleep(idleAfter + time.Second)
		w.checkUsage(quota, 0)
		if w.requests > quota/size/50 {
			t.Errorf("%d requests for %d writes", w.requests, quota/size)
		}
	})
}

func TestRecallFlushesAndReturns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1<<30)
		w.write(10)
		open, _ := w.rooms.TryClaim(project, lcfs.Amount{Bytes: 5})
		w.rooms.Recall(project)
		w.checkUsage(10, 5)
		if _, ok := w.rooms.TryClaim(project, lcfs.Amount{Bytes: 1}); ok {
			t.Error("the mount uses room that it has returned")
		}
		open.End()
	})
}

func TestSpareRoomEnds(t *testing.T) {
	for name, end := range map[string]func(w *world){
		"with the session": func(w *world) { w.rooms.Reset() },
		"with time": func(w *world) {
			for range trustFor / time.Second { // never idle
				w.rooms.TryClaim(project, lcfs.Amount{Bytes: 1})
				time.Sleep(time.Second)
			}
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, 1<<30)
			open, _, _ := w.rooms.ClaimFreeRoom(t.Context(), project, Need{Amount: lcfs.Amount{Bytes: 1}})
			defer open.End()
			end(w)
			if _, ok := w.rooms.TryClaim(project, lcfs.Amount{Bytes: 1}); ok {
				t.Errorf("the room does not end %s", name)
			}
		})
	}
}

// The masters may have given the room of an answer to others before the answer arrives.
func TestOutdatedAnswers(t *testing.T) {
	for name, outdate := range map[string]func(w *world){
		"late":                func(*world) { time.Sleep(10 * time.Second) },
		"of an ended session": func(w *world) { w.rooms.Reset() },
	} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, 100)
			w.answering = func() {
				outdate(w)
				w.used, w.held = 97, 0
			}
			if got := w.write(10); got != 3 {
				t.Errorf("after an answer that is %s, %d bytes are accepted, want 3", name, got)
			}
		})
	}
}

func TestRoomThatIsNotReturned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 100)
		w.foreign = 100
		if got, waited := w.write(10), w.Clock(); got != 0 || waited < patience || waited > patience+time.Second {
			t.Errorf("%d bytes are accepted after %v", got, waited)
		}
	})
}

func TestInheritedDataKeepsItsRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 100)
		w.dirty, w.held = 60, 80
		w.rooms.Inherit()
		w.rooms.Recall(project)
		w.checkUsage(60, 0)
	})
}

func TestStalledFlushBlocksNoClaim(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1<<30)
		w.stalled = true
		w.write(10)
		w.rooms.Recall(project)
		w.checkUsage(0, 10)
		w.write(10)
	})
}

// A copy that can never fit does not wait for mounts that go on writing.
func TestPartOfALargeClaim(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 100)
		w.foreign = 1
		if got := w.write(1000); got != 99 || w.Clock() > 0 {
			t.Errorf("%d bytes are accepted after %v, want 99 at once", got, w.Clock())
		}
	})
}

// TestOverdraftOfAllowance: only an operation that frees data passes the allowance, and not far.
func TestOverdraftOfAllowance(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1<<20)
		for _, c := range []struct {
			left        int64
			frees, fits bool
		}{{99, false, false}, {99, true, true}, {100 - overdraft, true, true}, {99 - overdraft, true, false}} {
			w.metadataLeft = &c.left
			fits, err := w.rooms.Spend(t.Context(), project, Cost{Bytes: 100, Frees: c.frees})
			if fits != c.fits || err != nil {
				t.Errorf("%+v: %v, %v", c, fits, err)
			}
		}
	})
}

// Far from the quota, only the first write of a busy program waits for the masters.
func TestRoomArrivesBeforeItIsNeeded(t *testing.T) {
	for name, each := range map[string]struct{ bytes, cost int64 }{"data": {1 << 20, 1}, "metadata": {1, 1 << 16}} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, 1<<40)
			w.write(1)
			for i := range 1000 {
				c, ok := w.rooms.TryClaim(project, lcfs.Amount{Bytes: each.bytes})
				if !ok || !w.rooms.TrySpend(project, Cost{Bytes: each.cost}) {
					t.Fatalf("%s: write %d has to wait", name, i)
				}
				c.End()
				synctest.Wait()
			}
			if w.requests > 40 {
				t.Errorf("%s: %d requests", name, w.requests)
			}
		})
	}
}

func TestRecallEndsTopUps(t *testing.T) {
	for range 100 { // the top-up and the return race for the turn
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, 1<<40)
			w.write(1)
			w.write(firstStep.Bytes)
			w.rooms.Recall(project)
			w.checkUsage(1+firstStep.Bytes, 0)
		})
	}
}

// The answer to a top-up brings no room that the masters have taken back meanwhile.
func TestOutdatedTopUps(t *testing.T) {
	for name, outdate := range map[string]func(w *world){
		"late":                func(*world) { time.Sleep(trustFor) },
		"of an ended session": func(w *world) { w.rooms.Reset() },
		"behind a recall":     func(w *world) { w.rooms.Recall(project) },
	} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, 1<<40)
			open, _, _ := w.rooms.ClaimFreeRoom(t.Context(), project, Need{Amount: lcfs.Amount{Bytes: 1}})
			defer open.End() // never idle
			answered := make(chan struct{})
			w.answering = func() {
				outdate(w)
				close(answered)
			}
			w.write(firstStep.Bytes)
			<-answered
			synctest.Wait()
			if _, ok := w.rooms.TryClaim(project, lcfs.Amount{Bytes: 1}); ok {
				t.Errorf("the mount uses the room of an answer that is %s", name)
			}
		})
	}
}
