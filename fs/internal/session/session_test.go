package session

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/test/bufconn"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/locks"
	"lcfs/pkg/wire"
)

var bg = context.Background()

// eventLog is what the session told the mount, in its order.
type eventLog struct {
	mu    sync.Mutex
	list  []string
	open  []lcfs.Ino
	write []lcfs.Ino    // leases
	sleep time.Duration // of a recall
}

func (h *eventLog) Compact(*wire.Compact) {}

func (h *eventLog) Rekeyed(keyring []byte) { h.note("keyring %s", keyring) }

func (h *eventLog) note(format string, args ...any) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.list = append(h.list, fmt.Sprintf(format, args...))
}

func (h *eventLog) want(t *testing.T, want ...string) {
	t.Helper()
	synctest.Wait()
	h.mu.Lock()
	defer h.mu.Unlock()
	if !slices.Equal(h.list, want) {
		t.Errorf("the mount was told %q, want %q", h.list, want)
	}
	h.list = nil
}

func (h *eventLog) Servers(s *wire.Servers) { h.note("%d servers", len(s.Servers)) }
func (h *eventLog) Granted(g Grant) {
	h.write = g.Dirs
	h.note("granted %d, to write: %v", g.Dirs, g.Write)
}
func (h *eventLog) Slept()                       { h.note("slept") }
func (h *eventLog) Holdings(tell func(Holdings)) { tell(Holdings{Open: h.open, Write: h.write}) }
func (h *eventLog) Locks() []locks.Lock          { return nil }
func (h *eventLog) Recalled(dirs []lcfs.Ino, _ time.Duration, done func(_, _ []lcfs.Ino)) func() {
	h.note("recalled %d", dirs)
	return func() {
		time.Sleep(h.sleep)
		done(dirs, []lcfs.Ino{7})
		h.note("returned %d", dirs)
	}
}
func (h *eventLog) Ended(err error, renew func()) {
	h.note("ended: %v", lcfs.KindOf(err))
	renew()
}

// presentRelease passes client.CheckRelease.
type presentRelease struct{ wire.UnimplementedAdminServer }

func (presentRelease) GetLineage(context.Context, *wire.LineageRequest) (*wire.LineageReply, error) {
	return &wire.LineageReply{}, nil
}

// runInVirtualTime runs f in virtual time with masters and the configuration of a session with
// them.
func runInVirtualTime(t *testing.T, f func(t *testing.T, m *masters, h *eventLog, cfg Config)) {
	synctest.Test(t, func(t *testing.T) {
		l := bufconn.Listen(1 << 16)
		server := grpc.NewServer()
		m := &masters{t: t, streams: make(chan *peer)}
		wire.RegisterSessionServer(server, m)
		wire.RegisterAdminServer(server, presentRelease{})
		go server.Serve(l) //nolint:errcheck // ends with Stop
		defer server.Stop()
		h := &eventLog{}
		start := time.Now()
		f(t, m, h, Config{Masters: []string{"a"}, Events: h, Log: slog.New(slog.DiscardHandler),
			Clock: func() time.Duration { return time.Since(start) },
			Dial: func(string) (Conn, error) {
				return grpc.NewClient("passthrough:///x", grpc.WithTransportCredentials(insecure.NewCredentials()),
					grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn,
						error) {
						return l.DialContext(ctx)
					}))
			}})
	})
}

// openSession returns a session and the master's end of its first stream.
func (m *masters) openSession(cfg Config) (*Session, *peer) {
	m.t.Helper()
	got := make(chan *Session, 1)
	go func() {
		s, err := Open(bg, cfg)
		if err != nil {
			m.t.Error(err)
		}
		got <- s
	}()
	p, _ := m.welcomeNextStream(false)
	return <-got, p
}

// TestFindLeader has masters that do not lead name all others first and themselves last: each
// of them has another list.
func TestFindLeader(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T, m *masters, _ *eventLog, cfg Config) {
		cfg.Masters = []string{"a", "b", "c"}
		told := map[string][]string{"a": {"b", "c", "a"}, "c": {"a", "b", "c"}}
		var asked string
		dial := cfg.Dial
		cfg.Dial = func(addr string) (Conn, error) {
			asked = addr
			return dial(addr)
		}
		ctx, cancel := context.WithTimeout(bg, time.Minute)
		defer cancel()
		opened := make(chan error, 1)
		go func() {
			s, err := Open(ctx, cfg)
			if err == nil {
				s.abandon()
			}
			opened <- err
		}()
		for {
			select {
			case err := <-opened:
				if err != nil {
					t.Errorf("the leader was not found: %v", err)
				}
				return
			case p := <-m.streams:
				answer := &wire.Down{Id: p.next().Id,
					Body: &wire.Down_Welcome{Welcome: &wire.Welcome{Masters: told[asked]}}}
				if asked != "b" {
					answer.Kind = uint32(lcfs.Unavailable)
				}
				p.sendDown(answer)
			}
		}
	})
}

// TestDeadMaster has a mount ask a master first whose machine is gone, so that it does not even
// refuse: all others wait until the mount has found the leader.
func TestDeadMaster(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T, m *masters, _ *eventLog, cfg Config) {
		cfg.Masters = []string{"gone", "a"}
		dial := cfg.Dial
		cfg.Dial = func(addr string) (Conn, error) {
			if addr != "gone" {
				return dial(addr)
			}
			return grpc.NewClient("passthrough:///x", grpc.WithTransportCredentials(insecure.NewCredentials()),
				grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
					<-ctx.Done()
					return nil, ctx.Err()
				}))
		}
		began := time.Now()
		s, p := m.openSession(cfg)
		if waited := time.Since(began); waited > 2*time.Second {
			t.Errorf("it takes %v to find the leader", waited)
		}
		go p.serve()
		closeNow(t, s)
	})
}

// TestDeafMaster: whoever opens a session hears that a master does not answer.
func TestDeafMaster(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T, _ *masters, _ *eventLog, cfg Config) {
		ctx, cancel := context.WithTimeout(bg, 25*time.Second)
		defer cancel()
		if _, err := Open(ctx, cfg); lcfs.KindOf(err) != lcfs.Unavailable {
			t.Errorf("got %v", err)
		}
	})
}

// TestWithoutLeader has masters refuse a mount for a while: it goes on asking over the connection
// that it has.
func TestWithoutLeader(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T, m *masters, _ *eventLog, cfg Config) {
		dials, dial := 0, cfg.Dial
		cfg.Dial = func(addr string) (Conn, error) {
			dials++
			return dial(addr)
		}
		opened := make(chan *Session, 1)
		go func() {
			s, err := Open(bg, cfg)
			if err != nil {
				t.Error(err)
			}
			opened <- s
		}()
		for range 20 {
			p := <-m.streams
			p.sendDown(&wire.Down{Id: p.next().Id, Kind: uint32(lcfs.Unavailable), Error: "no leader"})
			p.hangUp()
		}
		p, _ := m.welcomeNextStream(false)
		s := <-opened
		if dials != 1 {
			t.Errorf("%d connections for 21 hellos", dials)
		}
		go p.serve()
		closeNow(t, s)
	})
}

func closeNow(t *testing.T, s *Session) {
	t.Helper()
	if err := s.Close(bg); err != nil {
		t.Error(err)
	}
}

func newCommandBuilder(n uint32) func(lcfs.SessionID, uint64) *wire.Command {
	return func(lcfs.SessionID, uint64) *wire.Command {
		return &wire.Command{Body: &wire.Command_NewRange{NewRange: &wire.NewRange{Inodes: n}}}
	}
}

// TestOnce breaks streams at random places, with answers lost and sent late: each command takes
// effect once and in its order, and is answered once.
func TestOnce(t *testing.T) {
	const total = 500
	runInVirtualTime(t, func(t *testing.T, m *masters, _ *eventLog, cfg Config) {
		var effect []uint32                  // in order
		results := map[uint64]*wire.Result{} // by seq, until they are acknowledged
		go func() {
			rnd := rand.New(rand.NewPCG(1, 2))
			for {
				select {
				case p := <-m.streams:
					serveUntilBroken(p, rnd, &effect, results)
				case <-t.Context().Done():
					return
				}
			}
		}()
		s, err := Open(bg, cfg)
		if err != nil {
			t.Fatal(err)
		}
		var answered sync.WaitGroup
		for i := range uint32(total) {
			answered.Add(1)
			s.Submit(newCommandBuilder(i), func(r *wire.Result, err error) {
				defer answered.Done()
				if err != nil || r.First != uint64(i) {
					t.Errorf("command %d: %v, %v", i, r, err)
				}
			})
			if i%20 == 0 {
				time.Sleep(time.Millisecond)
			}
		}
		answered.Wait()
		closeNow(t, s)
		if len(effect) != total || !slices.IsSorted(effect) {
			t.Errorf("%d commands took effect, want %d in order: %v", len(effect), total, effect)
		}
	})
}

// serveUntilBroken serves one stream until it breaks.
func serveUntilBroken(p *peer, rnd *rand.Rand, effect *[]uint32, results map[uint64]*wire.Result) {
	defer p.hangUp()
	hello := p.next()
	if hello == nil || rnd.IntN(5) == 0 {
		return
	}
	p.Send(&wire.Down{Id: hello.Id, Body: &wire.Down_Welcome{Welcome: &wire.Welcome{}}}) //nolint:errcheck // may break
	last := hello.Id
	for up := p.next(); up != nil; up = p.next() {
		if up.Id <= last {
			p.t.Errorf("message %d after %d", up.Id, last)
		}
		last = up.Id
		c := up.GetCommand()
		if c == nil {
			continue
		}
		if c.Acked >= c.Seq {
			p.t.Errorf("command %d acknowledges %d", c.Seq, c.Acked)
		}
		for seq := range results {
			if seq <= c.Acked {
				delete(results, seq)
			}
		}
		r := results[c.Seq]
		if r == nil {
			r = &wire.Result{First: uint64(c.GetNewRange().GetInodes())}
			results[c.Seq] = r
			if c.GetEndSession() == nil {
				*effect = append(*effect, c.GetNewRange().Inodes)
			}
		}
		switch rnd.IntN(40) {
		case 0:
			return
		case 1: // a leader that has lost its office
			p.Send(&wire.Down{Id: up.Id, Kind: uint32(lcfs.Unknown), Error: "lost"}) //nolint:errcheck // may break
			return
		}
		p.Send(&wire.Down{Id: up.Id, Body: &wire.Down_Result{Result: r}}) //nolint:errcheck // may break
	}
}

// TestPendingCommands has keep-alives say how many commands wait for a result, and for how long.
func TestPendingCommands(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T, m *masters, _ *eventLog, cfg Config) {
		s, p := m.openSession(cfg)
		for range 2 {
			s.Submit(newCommandBuilder(1), func(*wire.Result, error) {})
		}
		for commands := 0; ; {
			up := p.next()
			if k := up.GetKeepAlive(); k == nil {
				commands++
				continue
			} else if p.answerKeepAlive(up); commands == 2 {
				if k.Pending != 2 || k.Oldest < 1000 || k.Oldest > 4000 {
					t.Errorf("two commands without a result for at least a second: the mount says %v", k)
				}
				break
			}
		}
		go p.serve()
		s.abandon()
	})
}

// TestSilentMaster has a master that reads nothing: Submit returns all the same, and the
// answers that come are taken.
func TestSilentMaster(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T, m *masters, _ *eventLog, cfg Config) {
		s, p := m.openSession(cfg)
		done := make(chan error, 1)
		s.Submit(newCommandBuilder(1), func(_ *wire.Result, err error) { done <- err })
		first := p.nextRequest()
		for range 100 { // far more than any window
			s.Submit(func(lcfs.SessionID, uint64) *wire.Command {
				return &wire.Command{Body: &wire.Command_Commit{Commit: make([]byte, lcfs.MaxCommand)}}
			}, func(*wire.Result, error) {})
		}
		synctest.Wait()
		s.Queue(newCommandBuilder(2), func(*wire.Result, error) {})
		s.Send() // returns: somebody else does
		p.sendDown(&wire.Down{Id: first.Id, Body: &wire.Down_Result{Result: &wire.Result{}}})
		if err := <-done; err != nil {
			t.Error(err)
		}
		go p.serve()
		closeNow(t, s)
	})
}

// TestTrust follows the lease on the whole volume: believed for 8 s from the sending of the last
// keep-alive that was answered, over broken streams too, and given up when the master says so.
func TestTrust(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T, m *masters, h *eventLog, cfg Config) {
		s, p := m.openSession(cfg)
		p.answerKeepAlive(p.next())
		p.sendDown(&wire.Down{Body: &wire.Down_Grant{Grant: &wire.Grant{Number: 5}}})
		h.want(t, "granted [0], to write: true")
		if got := s.Trust(); got != trustFor {
			t.Errorf("trust for %v, want %v", got, trustFor)
		}
		time.Sleep(time.Second)
		p.hangUp()
		_, hello := m.welcomeNextStream(true)
		if hello.Lease != 5 {
			t.Errorf("claims lease %d", hello.Lease)
		}
		synctest.Wait()
		if got := s.Trust(); got < trustFor-retryEvery || got > trustFor {
			t.Errorf("trust for %v after a new hello", got)
		}
		time.Sleep(7 * time.Second) // without any answer: the stream is given up on the way
		if got := s.Trust(); got <= 0 || got > time.Second {
			t.Errorf("trust for %v after 7 s of silence", got)
		}
		p, hello = m.welcomeNextStream(false)
		if hello.Lease != 5 {
			t.Errorf("claims lease %d", hello.Lease)
		}
		h.want(t, "recalled [0]", "returned [0]")
		go p.serve()
		closeNow(t, s)
	})
}

// TestRecall has leases come and go. That on the whole volume goes by its number.
func TestRecall(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T, m *masters, h *eventLog, cfg Config) {
		h.sleep = time.Second
		s, p := m.openSession(cfg)
		for _, lease := range []struct {
			number uint64
			dirs   []uint64
			told   string
		}{{5, nil, "[0]"}, {0, []uint64{3, 4}, "[3 4]"}} {
			p.sendDown(&wire.Down{Body: &wire.Down_Grant{Grant: &wire.Grant{Number: lease.number, Dirs: lease.dirs,
				Write: true}}})
			p.sendDown(&wire.Down{Body: &wire.Down_Recall{
				Recall: &wire.Recall{Number: lease.number, Dirs: lease.dirs}}})
			h.want(t, "granted "+lease.told+", to write: true", "recalled "+lease.told)
			up := p.nextRequest().GetReturned()
			if up.GetNumber() != lease.number || !slices.Equal(up.GetDirs(), lease.dirs) ||
				!slices.Equal(up.GetOpen(), []uint64{7}) {
				t.Errorf("returned %v", up)
			}
			h.want(t, "returned "+lease.told)
		}
		go p.serve()
		closeNow(t, s)
	})
}

// TestEnded has the master end the session: commands fail, reads go on, and another session begins.
func TestEnded(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T, m *masters, h *eventLog, cfg Config) {
		s, p := m.openSession(cfg)
		lost := make(chan error, 1)
		s.Submit(newCommandBuilder(1), func(_ *wire.Result, err error) { lost <- err })
		p.nextRequest()
		read := make(chan error, 1)
		go func() {
			_, err := s.Get(bg, &wire.Get{})
			read <- err
		}()
		p.nextRequest()
		first := s.sid
		p.sendDown(&wire.Down{Kind: uint32(lcfs.Fenced), Error: "too late"})
		if err := <-lost; !errors.Is(err, lcfs.Fenced) {
			t.Errorf("the command's error: %v", err)
		}
		p, hello := m.welcomeNextStream(false)
		h.want(t, "ended: session ended")
		if lcfs.SessionID(hello.Sid) == first {
			t.Error("the same session again")
		}
		p.sendDown(&wire.Down{Id: p.nextRequest().Id, Body: &wire.Down_Rows{Rows: &wire.Rows{}}})
		if err := <-read; err != nil {
			t.Errorf("a read that the end of the session came between: %v", err)
		}
		s.Submit(newCommandBuilder(2), func(*wire.Result, error) {})
		if up := p.nextRequest(); up.GetCommand().GetSeq() != 1 {
			t.Errorf("the new session begins with %v", up)
		}
		go p.serve()
		closeNow(t, s)
	})
}

// TestWentBack ends sessions. Only another incarnation counts as masters that have gone back.
func TestWentBack(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T, m *masters, h *eventLog, cfg Config) {
		var calls atomic.Int32
		cfg.WentBack = func() { calls.Add(1) }
		s, p := m.openSession(cfg)
		for _, c := range []struct {
			incarnation uint32
			calls       int32
		}{{1, 0}, {1, 0}, {2, 1}, {2, 1}} {
			answered := make(chan int32)
			s.Submit(newCommandBuilder(1), func(*wire.Result, error) { answered <- calls.Load() })
			p.sendDown(&wire.Down{Id: p.nextRequest().Id, Position: &wire.LogPosition{Incarnation: c.incarnation},
				Body: &wire.Down_Result{Result: &wire.Result{}}})
			if n := <-answered; n != c.calls {
				t.Errorf("%d calls before an answer of incarnation %d", n, c.incarnation)
			}
			p.sendDown(&wire.Down{Kind: uint32(lcfs.Fenced), Error: "over"})
			p, _ = m.welcomeNextStream(false)
			h.want(t, "ended: session ended")
		}
		go p.serve()
		closeNow(t, s)
	})
}

// TestRestart has the mount begin another session. The next master hears how far the last one had
// come only in the same session.
func TestRestart(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T, m *masters, h *eventLog, cfg Config) {
		s, p := m.openSession(cfg)
		known := &wire.LogPosition{Incarnation: 1, Index: 7}
		s.Submit(newCommandBuilder(1), func(*wire.Result, error) {})
		p.sendDown(&wire.Down{Id: p.nextRequest().Id, Position: known, Body: &wire.Down_Result{Result: &wire.Result{}}})
		p.hangUp()
		p, hello := m.welcomeNextStream(false)
		if hello.Position.GetIndex() != known.Index {
			t.Errorf("the next master hears of %v", hello.Position)
		}
		s.Restart(errors.New("contradiction"))
		if up := p.nextRequest(); up.GetCommand().GetEndSession() == nil {
			t.Fatalf("the mount said %v", up)
		}
		p.sendDown(&wire.Down{Kind: uint32(lcfs.Fenced), Error: "as you like"})
		p, hello = m.welcomeNextStream(false)
		h.want(t, "ended: session ended")
		if hello.Position != nil {
			t.Errorf("the new session begins with %v", hello.Position)
		}
		go p.serve()
		closeNow(t, s)
	})
}

// TestOpenRefused tells errors that pass from others.
func TestOpenRefused(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T, m *masters, _ *eventLog, cfg Config) {
		refuse := func(k lcfs.Kind) {
			p := <-m.streams
			p.sendDown(&wire.Down{Id: p.next().Id, Kind: uint32(k), Error: "no"})
			p.hangUp()
		}
		go func() {
			refuse(lcfs.Unavailable)
			refuse(lcfs.Unauthenticated)
		}()
		if _, err := Open(bg, cfg); !errors.Is(err, lcfs.Unauthenticated) {
			t.Errorf("got %v", err)
		}
		ctx, cancel := context.WithTimeout(bg, time.Minute)
		defer cancel()
		cfg.Dial = func(string) (Conn, error) { return nil, lcfs.Errorf("dial", lcfs.Unavailable, "nobody there") }
		if _, err := Open(ctx, cfg); !errors.Is(err, lcfs.Unavailable) {
			t.Errorf("got %v", err)
		}
	})
}

// TestClosed has an answer to what was submitted before, and takes nothing after it.
func TestClosed(t *testing.T) {
	runInVirtualTime(t, func(t *testing.T, m *masters, _ *eventLog, cfg Config) {
		s, p := m.openSession(cfg)
		s.Submit(newCommandBuilder(1), func(_ *wire.Result, err error) {
			if err != nil {
				t.Error(err)
			}
		})
		closed := make(chan struct{})
		go func() {
			defer close(closed)
			closeNow(t, s)
		}()
		synctest.Wait()
		s.Submit(newCommandBuilder(2), func(_ *wire.Result, err error) {
			if !errors.Is(err, lcfs.Fenced) {
				t.Errorf("a command after Close: %v", err)
			}
		})
		for _, want := range []bool{false, true} {
			up := p.nextRequest()
			if got := up.GetCommand().GetEndSession() != nil; got != want {
				t.Errorf("came %v", up)
			}
			p.sendDown(&wire.Down{Id: up.Id, Body: &wire.Down_Result{Result: &wire.Result{}}})
		}
		<-closed
		if _, err := s.Get(bg, &wire.Get{}); !errors.Is(err, lcfs.Fenced) {
			t.Errorf("a read after Close: %v", err)
		}
	})
}
