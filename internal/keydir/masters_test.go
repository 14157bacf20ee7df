package keydir

import (
	"context"
	"log/slog"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestKeepMasters(t *testing.T) { synctest.Test(t, testKeepMasters) }

func testKeepMasters(t *testing.T) {
	dir := t.TempDir()
	var present atomic.Value
	want := func(addrs ...string) {
		t.Helper()
		synctest.Wait()
		if got, err := ReadMasters(dir); err != nil || !slices.Equal(got, addrs) {
			t.Errorf("got %q, %v; want %q", got, err, addrs)
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	present.Store([]string{"a:1"})
	go KeepMasters(ctx, dir, func() []string { return present.Load().([]string) }, slog.New(slog.DiscardHandler))
	want("a:1")
	present.Store([]string{"b:1", "c:1"})
	time.Sleep(mastersEvery)
	want("b:1", "c:1")
	present.Store([]string{"d:1"})
	cancel()
	want("d:1")
}
