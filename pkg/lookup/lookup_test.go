package lookup

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// nameServer answers for every name.
type nameServer struct {
	mu        sync.Mutex
	delay     time.Duration
	answer    string // "" for an unknown name
	questions int
}

func (s *nameServer) set(delay time.Duration, answer string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.delay, s.answer, s.questions = delay, answer, 0
}

func (s *nameServer) countQuestions() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.questions
}

func (s *nameServer) resolve(context.Context, string, string) ([]netip.Addr, error) {
	s.mu.Lock()
	delay, answer := s.delay, s.answer
	s.questions++
	s.mu.Unlock()
	if time.Sleep(delay); answer == "" {
		return nil, &net.DNSError{IsNotFound: true}
	}
	return []netip.Addr{netip.MustParseAddr(answer)}, nil
}

func TestSlowAndFailingLookups(t *testing.T) { synctest.Test(t, testSlowAndFailingLookups) }

func testSlowAndFailingLookups(t *testing.T) {
	s := new(nameServer)
	c := &cache{resolve: s.resolve, names: map[string]entry{}}
	want := func(addr string, after time.Duration) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		began := time.Now()
		got, err := c.findAddrs(ctx, "a")
		isRight := len(got) == 1 && got[0].String() == addr
		if addr == "" {
			isRight = err != nil && strings.Contains(err.Error(), "lookup a")
		}
		if !isRight || time.Since(began) != after {
			t.Fatalf("got %v, %v after %v; want %q after %v", got, err, time.Since(began), addr, after)
		}
	}
	wantTrouble := func(trouble Trouble) {
		t.Helper()
		if got := c.findTrouble("a"); got != trouble {
			t.Errorf("got %+v, want %+v", got, trouble)
		}
		time.Sleep(longest)
	}
	s.set(5*time.Second, "10.0.0.1")
	want("", time.Second)
	want("", time.Second)
	wantTrouble(Trouble{"the lookup of a takes 2s", false})

	s.set(5*time.Second, "::ffff:10.0.0.2")
	want("10.0.0.1", grace)
	want("10.0.0.1", 0)
	time.Sleep(longest)
	if n := s.countQuestions(); n != 1 {
		t.Errorf("%d lookups at once", n)
	}
	s.set(0, "")
	want("10.0.0.2", 0)
	s.set(grace/2, "10.0.0.3")
	wantTrouble(Trouble{"the lookup of a finds no address", true})
	wantTrouble(Trouble{"", true})
	s.set(grace/2, "10.0.0.4")
	want("10.0.0.4", grace/2)
}

func TestDialFirst(t *testing.T) { synctest.Test(t, testDialFirst) }

func testDialFirst(t *testing.T) {
	silent, refusing, open := netip.MustParseAddr("::1"), netip.MustParseAddr("::2"), netip.MustParseAddr("::3")
	refused := errors.New("refused")
	dial := func(ctx context.Context, ip netip.Addr) (net.Conn, error) {
		switch ip {
		case silent:
			<-ctx.Done()
			return nil, ctx.Err()
		case refusing:
			return nil, refused
		}
		conn, _ := net.Pipe()
		return conn, nil
	}
	for _, c := range []struct {
		ips   []netip.Addr
		err   error
		after time.Duration
	}{
		{[]netip.Addr{refusing, open}, nil, 0},
		{[]netip.Addr{silent, refusing, open, silent}, nil, headStart},
		{[]netip.Addr{refusing, silent}, refused, time.Second},
	} {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		began := time.Now()
		conn, err := dialFirst(ctx, c.ips, dial)
		cancel()
		if err != c.err || (conn == nil) != (err != nil) || time.Since(began) != c.after {
			t.Errorf("%v: got %v, %v after %v", c.ips, conn, err, time.Since(began))
		}
	}
}
