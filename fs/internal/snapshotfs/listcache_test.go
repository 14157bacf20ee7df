package snapshotfs

import (
	"bytes"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// masters have a list of snapshots, and take a while to tell it.
type masters struct {
	list  []*wire.Snapshot
	asked atomic.Int64
	later time.Duration // they answer
}

func (m *masters) Get(context.Context, *wire.Get) (*wire.Rows, error) { return &wire.Rows{}, nil }

func (m *masters) Snapshots(context.Context) (*wire.Snapshots, error) {
	m.asked.Add(1)
	time.Sleep(10*time.Millisecond + m.later)
	return &wire.Snapshots{Dir: ".snapshots", Snapshots: m.list}, nil
}

func newTree(t *testing.T, m *masters) *Tree {
	t.Helper()
	id, err := keys.NewIdentity()
	if err != nil {
		t.Fatal(err)
	}
	k, err := keys.Format(id, keys.DefaultParams())
	if err != nil {
		t.Fatal(err)
	}
	ring, err := k.Unlock(id)
	if err != nil {
		t.Fatal(err)
	}
	return NewTree(New(Config{Master: m, Ring: ring, Root: k.RootFID()}), nil, nil)
}

// TestDeleted has a snapshot go while programs use it, and another come.
func TestDeleted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &masters{list: []*wire.Snapshot{{Number: 1, Name: "a"}, {Number: 2, Name: "b"}, {Number: 3, Name: "x/y"}}}
		tree := newTree(t, m)
		a, number, err := tree.LookupLatest(t.Context(), 0)
		if err != nil || number != 2 {
			t.Fatalf("the latest is %d, %v", number, err)
		}
		id, err := tree.views.enter(viewRoot{number: 2, dir: 1})
		if err != nil {
			t.Fatal(err)
		}
		m.list = []*wire.Snapshot{{Number: 1, Name: "a"}, {Number: 4, Name: "c"}}
		time.Sleep(2 * listAge)
		if _, err := tree.Readlink(t.Context(), a.Ino); lcfs.KindOf(err) != lcfs.Stale {
			t.Errorf("a link to a snapshot that has gone: %v", err)
		}
		if _, err := tree.Read(t.Context(), nodeOf(id, 7), 0, make([]byte, 9)); lcfs.KindOf(err) != lcfs.Stale {
			t.Errorf("a file in a snapshot that has gone: %v", err)
		}
		if _, number, err = tree.LookupLatest(t.Context(), 1); err != nil || number != 1 {
			t.Errorf("who had the first as the latest now has %d, %v", number, err)
		}
		if _, number, err = tree.LookupLatest(t.Context(), 2); err != nil || number != 4 {
			t.Errorf("who had one that has gone now has %d, %v", number, err)
		}
	})
}

// TestBriefSnapshots has two expired recent snapshots, two listed ones, and that of a clean-up.
func TestBriefSnapshots(t *testing.T) {
	tree := newTree(t, &masters{})
	all := tree.all
	at := func(minute int) time.Time { return time.Date(2026, 12, 20, 14, minute, 0, 0, time.UTC) }
	taken := func(name string, minute int, expired bool) *wire.Snapshot {
		return &wire.Snapshot{Number: uint64(minute), Name: name, Taken: at(minute).UnixNano(), Expired: expired}
	}
	cleanUp := taken("clean-up", 5, false)
	cleanUp.Expires = at(59).UnixNano()
	all.cache.master = fixed{answer: &wire.Snapshots{Snapshots: []*wire.Snapshot{taken("hourly", 2, false)},
		Recent:   []*wire.Snapshot{taken("a", 1, true), taken("b", 3, true), taken("c", 4, false), taken("d", 6, false)},
		CleanUps: []*wire.Snapshot{cleanUp}}}
	joinNames := func(list []Info, err error) (names string) {
		for _, i := range list {
			names += " " + i.Name
		}
		return fmt.Sprint(err) + names
	}
	for want, got := range map[string]string{
		"hourly":                  joinNames(all.All(t.Context())),
		"hourly c clean-up d":     joinNames(all.History(t.Context(), time.Time{}, "")),
		"a hourly c clean-up d":   joinNames(all.History(t.Context(), at(7), "a")),
		"hourly b c clean-up d":   joinNames(all.History(t.Context(), at(4), "")),
		"a hourly b c clean-up d": joinNames(all.History(t.Context(), at(3), "")),
		"gone":                    joinNames(all.ListGone(t.Context(), []Info{{Number: 1}, {Number: 9, Name: "gone"}})),
	} {
		if got != "<nil> "+want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	if _, number, err := tree.LookupLatest(t.Context(), 0); err != nil || number != 2 {
		t.Errorf("the latest is %d, %v", number, err)
	}
	if _, err := all.Find(t.Context(), "a"); err != nil {
		t.Errorf("an expired snapshot: %v", err)
	}
	for _, minute := range []int{3, 5, 6} {
		if _, err := all.FindUTC(t.Context(), at(minute).Format(utcLayout)); lcfs.KindOf(err) != lcfs.NotFound {
			t.Errorf("Samba looks for minute %d: %v", minute, err)
		}
	}
	if times, err := all.timesJSON(t.Context()); err != nil || bytes.Count(times, []byte(`":"`)) != 1 {
		t.Errorf("the times are %s, %v", times, err)
	}
}

// TestAskedTogether has many look for the name of the snapshots at once, as every look-up of a name
// that does not exist does: that takes one question a minute.
func TestAskedTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &masters{}
		tree := newTree(t, m)
		for range 2 {
			var all sync.WaitGroup
			for range 100 {
				all.Go(func() {
					if !tree.IsHiddenName(t.Context(), ".snapshots") {
						t.Error("the name does not stand for snapshots")
					}
					if tree.IsHiddenName(t.Context(), "other") || tree.IsHiddenName(t.Context(), "") {
						t.Error("another name stands for snapshots")
					}
				})
			}
			all.Wait()
		}
		if n := m.asked.Load(); n != 1 {
			t.Errorf("the masters were asked %d times", n)
		}
	})
}

// TestSilentMasters has programs go on making files while another master is elected.
func TestSilentMasters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &masters{}
		tree := newTree(t, m)
		tree.IsHiddenName(t.Context(), "new")
		m.later = 5 * time.Second
		for range 100 {
			began := time.Now()
			if tree.IsHiddenName(t.Context(), "new") || !tree.IsHiddenName(t.Context(), ".snapshots") ||
				time.Since(began) > 0 {
				t.Fatalf("to look for a name took %v", time.Since(began))
			}
			time.Sleep(3 * time.Second)
		}
		if n := m.asked.Load(); n < 5 {
			t.Errorf("the masters were asked %d times in five minutes", n)
		}
	})
}

// TestManyStayOpen uses 120 snapshots with few rows in turn, as an undo of an hour's damage does.
func TestManyStayOpen(t *testing.T) {
	for memory, want := range map[int64]int{0: 120, 8 << 20: 16, 1 << 20: maxOpen} {
		s := New(Config{Master: &masters{}, Ring: newTree(t, &masters{}).all.cfg.Ring, MemoryLimit: memory})
		for i := range uint64(2 * 120) {
			s.getOrOpen(&Info{Number: 1 + i%120})
		}
		if len(s.open) != want {
			t.Errorf("with a limit of %d bytes, %d snapshots stay open, want %d", memory, len(s.open), want)
		}
	}
}
