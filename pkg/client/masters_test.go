package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
)

// played are connections to masters, which note what happens to them.
type played struct {
	grpc.ClientConnInterface
	addr string
	note func(format string, args ...any)
}

func (p played) Close() error { p.note("close %s", p.addr); return nil }
func (p played) Connect()     { p.note("connect %s", p.addr) }

// searchLeader looks for the leader among masters, and returns a log of the attempts. visit plays
// the master that is asked.
func searchLeader(t *testing.T, masters []string,
	visit func(ctx context.Context, v *Visit, n int) (again bool)) (all []string) {
	note := func(format string, args ...any) { all = append(all, fmt.Sprintf(format, args...)) }
	synctest.Test(t, func(t *testing.T) {
		m := NewMasters(masters, func(addr string) (Conn, error) {
			if addr == "none" {
				return nil, errors.New("no address")
			}
			note("dial %s", addr)
			return played{addr: addr, note: note}, nil
		})
		n := 0
		m.Search(t.Context(), func(ctx context.Context, v *Visit) bool {
			note("ask %s", v.Addr)
			n++
			return visit(ctx, v, n)
		}, func(rounds int) time.Duration {
			note("pause %d", rounds)
			return 0
		})
	})
	return all
}

func expect(t *testing.T, got []string, want ...string) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// TestSearchOrder holds the order in which masters are asked.
func TestSearchOrder(t *testing.T) {
	var asked []string
	for _, what := range searchLeader(t, []string{"a", "b", "c"}, func(_ context.Context, v *Visit, n int) bool {
		switch n {
		case 1, 2:
			v.Refused("")
		case 3: // it led for a while; it knows of others
			v.Leads()
			v.m.SetAddrs([]string{"b", "c", "d"})
			v.m.SetAddrs(nil)
		case 4:
			v.Refused("d")
		case 5:
			v.Refused("b") // which leads by now
		}
		return n < 10
	}) {
		if what[0] == 'a' || what[0] == 'p' {
			asked = append(asked, what)
		}
	}
	expect(t, asked, "ask a", "ask b", "ask c", "pause 1", "ask b", "ask d", "ask b", "ask c", "pause 2", "ask b", "ask d",
		"ask c")
}

// TestSearchKeeps holds that no connection is thrown away because a master takes long, neither to
// shake hands nor to answer, which gets more time then.
func TestSearchKeeps(t *testing.T) {
	var took []time.Duration
	got := searchLeader(t, []string{"a", "b", "none"}, func(ctx context.Context, v *Visit, n int) bool {
		began := time.Now()
		switch {
		case v.Err != nil:
			return true
		case v.Addr == "a" && n < 9: // is busy
			if n > 1 {
				v.Reached()
			}
			<-ctx.Done()
			took = append(took, time.Since(began))
		case v.Addr == "a":
			return false
		}
		return true // b has failed
	})
	expect(t, got, "dial a", "ask a", "dial b", "ask b", "close b", "ask none", "pause 1",
		"ask a", "dial b", "ask b", "close b", "ask none", "pause 2",
		"ask a", "dial b", "ask b", "close b", "ask none", "pause 3",
		"ask a", "close a")
	if want := []time.Duration{reachFor, answerFor, 2 * answerFor}; !slices.Equal(took, want) {
		t.Errorf("it gets %v, want %v", took, want)
	}
}

// TestSpares holds that there are connections to the other masters before the leader dies.
func TestSpares(t *testing.T) {
	got := searchLeader(t, []string{"a", "b"}, func(ctx context.Context, v *Visit, n int) bool {
		if n == 1 {
			v.Reached()
			v.Leads()
			time.Sleep(2 * spareEvery)
		}
		return n == 1 && ctx.Err() == nil
	})
	expect(t, slices.Compact(got), // it may have looked twice
		"dial a", "ask a", "dial b", "connect b", "close a", "ask b", "close b")
}

// TestLeaderByName reaches the leader under another address than the masters list for it. After the
// leader's death, its listed address is asked last, too.
func TestLeaderByName(t *testing.T) {
	got := searchLeader(t, []string{"name"}, func(_ context.Context, v *Visit, n int) bool {
		if n == 1 {
			v.m.SetAddrs([]string{"a", "b"})
			v.Leads()
			time.Sleep(2 * spareEvery)
		}
		return n == 1
	})
	expect(t, slices.Compact(got), "dial name", "ask name", "dial b", "connect b", "close name", "pause 1", "ask b", "close b")
}

// TestSearchTellsWhoIsGone kills the leader before the followers notice. A process that has found
// the leader unreachable tells them, so they need not send it there again.
func TestSearchTellsWhoIsGone(t *testing.T) {
	var said []string
	searchLeader(t, []string{"a", "b", "c"}, func(ctx context.Context, v *Visit, n int) bool {
		out, _ := metadata.FromOutgoingContext(ctx)
		said = append(said, fmt.Sprint(v.Addr, out.Get("lcfs-gone")))
		switch {
		case n == 3: // it is back
			v.Leads()
		case v.Addr != "a":
			v.Refused("a")
		}
		return n < 4
	})
	expect(t, said, "a[]", "b[a]", "a[a]", "c[]")
}
