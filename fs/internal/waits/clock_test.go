package waits

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

const second = time.Second

func startCall(t *testing.T, uploads *Uploads) (context.Context, *Clock) {
	c := &Clock{}
	c.Start(uploads)
	return context.WithValue(t.Context(), Key{}, c), c
}

func expect(t *testing.T, got, want Times) {
	t.Helper()
	if got != want {
		t.Errorf("the waits are %v, want %v", got, want)
	}
}

func TestSpans(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &Clock{}
		ctx := context.WithValue(t.Context(), Key{}, c)
		outer := For(ctx, Space)
		time.Sleep(time.Hour) // the call has not blocked yet
		c.Start(nil)
		time.Sleep(second)
		inner := For(ctx, Lock)
		time.Sleep(2 * second)
		expect(t, c.Read(), Times{Space: second, Lock: 2 * second})
		inner.Correct(Chunkservers)
		inner.End()
		time.Sleep(second)
		outer.End()
		time.Sleep(4 * second)
		expect(t, c.Read(), Times{Space: 2 * second, Chunkservers: 2 * second, Masters: 4 * second})
	})
}

// TestLateRival checks that a sample gets no time from before its beginning.
func TestLateRival(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, c := startCall(t, nil)
		time.Sleep(time.Minute)
		c.Take()
		time.Sleep(second)
		c.NoteRival()
		expect(t, c.Read(), Times{Lease: time.Minute + second})
		expect(t, c.Take(), Times{Lease: second})
	})
}

func TestUploadCountsForLongestStep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var uploads Uploads
		earlier := uploads.Begin(Space)
		time.Sleep(time.Hour)
		earlier.End()
		ctx, c := startCall(t, &uploads)
		defer For(ctx, Upload).End()
		sync := uploads.Begin(Chunkservers)
		time.Sleep(2 * second)
		sync.End()
		sync.End()
		commit := uploads.Begin(Masters)
		time.Sleep(second)
		expect(t, c.Read(), Times{Chunkservers: 3 * second})
		time.Sleep(2 * second)
		expect(t, c.Read(), Times{Masters: 5 * second})
		ClockOf(commit.Context(ctx)).NoteRival()
		expect(t, c.Read(), Times{Lease: 5 * second})
	})
}
