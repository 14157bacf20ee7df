package mounts

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/locks"
	"lcfs/pkg/wire"
)

// TestOutboxOrder pushes before the welcome is there, which has to come first, and after the last
// message, with which the stream ends.
func TestOutboxOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var sent []uint64
		ended := 0
		o := newOutbox(func(d *wire.Down) error { sent = append(sent, d.Id); return nil }, func() { ended = len(sent) },
			func(f func()) { go f() })
		o.push(&wire.Down{Id: 2})
		o.push(&wire.Down{Id: 3})
		synctest.Wait()
		if len(sent) > 0 {
			t.Errorf("%v came before the welcome", sent)
		}
		o.open(&wire.Down{Id: 1})
		o.push(&wire.Down{Id: 4})
		synctest.Wait()
		o.put(&wire.Down{Id: 5})
		o.pushLast(&wire.Down{Id: 6})
		synctest.Wait()
		if !slices.Equal(sent, []uint64{1, 2, 3, 4, 5, 6}) || ended != 6 {
			t.Errorf("sent %v, ended after %d", sent, ended)
		}
	})
}

// TestOutboxEndsBehindAnswer ends the stream while another goroutine is sending, so that the last
// answer is still in the queue.
func TestOutboxEndsBehindAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reads := make(chan bool)
		sent, ended := 0, 0
		o := newOutbox(func(*wire.Down) error { <-reads; sent++; return nil }, func() { ended = sent },
			func(f func()) { go f() })
		go o.open(&wire.Down{})
		synctest.Wait()
		o.put(&wire.Down{})
		o.end()
		close(reads)
		if synctest.Wait(); sent != 2 || ended != 2 {
			t.Errorf("sent %d, ended after %d", sent, ended)
		}
	})
}

// TestLocksHaveRoom gives a mount that reads slowly as many locks as it may wait for, while nothing
// else has room any more.
func TestLocksHaveRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reads := make(chan bool)
		sent, ended := 0, 0
		o := newOutbox(func(*wire.Down) error { <-reads; sent++; return nil }, func() { ended++ },
			func(f func()) { go f() })
		go o.open(&wire.Down{})
		o.push(&wire.Down{Error: string(make([]byte, MaxKept))})
		for range locks.MaxWaits {
			o.pushLockAnswer(&wire.Down{Id: 1 << 60, Kind: 1})
		}
		if ended > 0 {
			t.Fatal("the stream ended")
		}
		o.push(&wire.Down{})
		if ended != 1 {
			t.Errorf("the stream ended %d times for want of room", ended)
		}
		close(reads)
		synctest.Wait()
		if sent != locks.MaxWaits+2 {
			t.Errorf("%d were sent", sent)
		}
	})
}

// TestOutboxEndsUnread ends the session of a mount that has stopped reading, as one that is silent
// may have: its stream must not go on working for it until the connection breaks.
func TestOutboxEndsUnread(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		o := newOutbox(func(*wire.Down) error { <-ctx.Done(); return ctx.Err() }, cancel, func(f func()) { go f() })
		go o.open(&wire.Down{})
		synctest.Wait()
		o.pushLast(&wire.Down{})
		time.Sleep(2 * endLimit)
		synctest.Wait()
		if ctx.Err() == nil {
			t.Error("the stream goes on")
		}
	})
}

// TestRefusalPrecedesEnd has a mount exceed a limit while another goroutine is sending to it. The
// stream ends as soon as handleMessage returns its error, so the reason must be out by then.
func TestRefusalPrecedesEnd(t *testing.T) {
	for name, up := range map[string]*wire.Up{
		"long list":     {Body: &wire.Up_Release{Release: &wire.Release{Inodes: make([]uint64, MaxNamed+1)}}},
		"too many wait": {Body: &wire.Up_Get{Get: &wire.Get{}}},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := &mountStream{}
			s.ctx, s.cancel = context.WithCancel(t.Context())
			s.unread.Store(maxWaiting)
			var last lcfs.Kind
			s.out = newOutbox(func(d *wire.Down) error {
				if time.Sleep(endLimit / 4); s.ctx.Err() == nil {
					last = lcfs.Kind(d.Kind)
				}
				return s.ctx.Err()
			}, s.cancel, func(f func()) { go f() })
			go s.out.open(&wire.Down{})
			synctest.Wait()
			_, err := s.handleMessage(up, false)
			s.cancel()
			if time.Sleep(endLimit); err == nil || last != lcfs.Limit {
				t.Errorf("%s: the stream ends with %v, after a message of the kind %v", name, err, last)
			}
		})
	}
}
