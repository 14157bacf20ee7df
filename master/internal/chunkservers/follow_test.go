package chunkservers

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"runtime"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"lcfs/master/internal/consensus"
	"lcfs/master/internal/secrets"
	"lcfs/master/internal/state"
	"lcfs/master/internal/term"
	"lcfs/pkg/client"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/pkg/wire"
)

// crowd are so many chunkservers and as many mounts, with what they have been told.
type crowd struct {
	t       testing.TB
	machine *state.Machine
	secrets *secrets.Secrets
	index   uint64
	leads   *term.Term
	away    string // an address that nobody reaches
	all     *Servers
	servers []*told
	mounts  []*told
}

// told is what one of them has been told.
type told struct {
	name string
	sid  lcfs.SessionID
	data *client.Data // nil: it only counts
	once func()       // called with the first message since sum; nil: nobody waits for it

	mu       sync.Mutex // guards the rest
	has      *wire.KnownServers
	messages int
	bytes    int
	secrets  int
}

func (to *told) tell(s *wire.Servers) {
	to.mu.Lock()
	defer to.mu.Unlock()
	to.has = s.Told()
	if to.data != nil {
		to.data.SetServers(s)
	}
	if to.messages++; to.messages == 1 && to.once != nil {
		to.once()
	}
	to.bytes += proto.Size(s)
	to.secrets += len(s.Secrets) / 32
	for _, one := range s.Servers {
		to.secrets += len(one.Secret) / 32
	}
}

func newCrowd(t testing.TB, n int) *crowd {
	log := slog.New(slog.DiscardHandler)
	machine, err := state.Open(state.Config{Dir: t.TempDir(), Log: log})
	if err != nil {
		t.Fatal(err)
	}
	c := &crowd{t: t, machine: machine}
	if c.secrets, err = secrets.New(lcfs.NewClusterID()); err != nil {
		t.Fatal(err)
	}
	c.apply(&state.Init{Cluster: state.Cluster{Settings: state.Settings{Replicas: 1, MinReplicas: 1}}})
	for i := range n {
		id := lcfs.ServerID(fmt.Sprintf("chunkserver-%04d", i))
		token := state.Token{Hash: [32]byte{byte(i), byte(i >> 8)}, Role: lcfs.RoleChunkserver, Expiry: 1 << 62}
		row := state.Server{ID: id, Role: lcfs.RoleChunkserver}
		c.apply(&state.CreateToken{Token: token})
		c.apply(&state.Enrol{Token: token.Hash, Server: row})
		row.State, row.Boot, row.Addr = state.ServerAlive, 1, fmt.Sprintf("127.0.0.1:%d", 10000+i)
		row.Gossip = row.Addr
		c.apply(&state.PutServer{Server: row})
		c.servers = append(c.servers, &told{name: string(id), has: &wire.KnownServers{}})
		c.mounts = append(c.mounts, &told{sid: lcfs.NewSessionID(), has: &wire.KnownServers{}})
	}
	return c
}

func (c *crowd) apply(cmd state.Command) {
	c.t.Helper()
	c.index++
	b, err := state.Encode(1, cmd)
	if err != nil {
		c.t.Fatal(err)
	}
	if err := c.machine.Apply([]consensus.Entry{{Index: c.index, Data: b}})[0].(*state.Result).Err(); err != nil {
		c.t.Fatal(err)
	}
}

// control is a chunkserver's stream: it says each second that it lives.
type control struct {
	grpc.ServerStream
	ctx context.Context
	to  *told
}

func (s *control) Context() context.Context { return s.ctx }

func (s *control) Recv() (*wire.Report, error) {
	select {
	case <-s.ctx.Done():
		return nil, io.EOF
	case <-time.After(time.Second):
		return &wire.Report{Body: &wire.Report_Usage{Usage: &wire.Usage{}}}, nil
	}
}

func (s *control) Send(o *wire.Order) error {
	if peers := o.GetPeers(); peers != nil {
		s.to.tell(peers)
	}
	return nil
}

// begin begins a term in which nobody is told anything yet.
func (c *crowd) begin(ctx context.Context, number uint64, streams *sync.WaitGroup) {
	c.leads = term.New(ctx, term.Config{Number: number, ID: "master", CID: c.secrets.CA.CID(), State: c.machine,
		Log: slog.New(slog.DiscardHandler), Streams: streams, Masters: func() []string { return nil },
		Secrets: func() *secrets.Secrets { return c.secrets }})
	c.leads.ReadCluster()
	lives := func(_ context.Context, addr string) (net.Conn, error) {
		if addr == c.away {
			return nil, io.EOF
		}
		conn, _ := net.Pipe()
		return conn, nil
	}
	c.all = New(Config{Term: c.leads, Gossip: func() string { return "" }, Network: client.Network{Dialer: lives}})
}

// lead begins a term, to which all come one after another. stop ends it.
func (c *crowd) lead(number uint64, apart time.Duration) (stop func()) {
	ctx, cancel := context.WithCancel(c.t.Context())
	var streams sync.WaitGroup
	c.begin(ctx, number, &streams)
	c.all.Start(nil)
	for i, to := range c.servers {
		row := state.Server{}
		c.machine.View(func(v *state.View) { row, _ = v.Server(lcfs.ServerID(to.name)) })
		streams.Go(func() {
			_ = c.all.Serve(&control{ctx: ctx, to: to}, row.ID, &wire.Attach{Boot: 1, Addr: row.Addr,
				Gossip: row.Gossip, Servers: to.has})
		})
		mount := c.mounts[i]
		c.all.Follow(mount.sid, mount.has, mount.tell)
		time.Sleep(apart)
	}
	return func() {
		c.leads.Stop()
		cancel()
		streams.Wait()
		c.all.Close()
	}
}

// sum returns what all have been told since the last time.
func (c *crowd) sum() (messages, bytes, secrets int) {
	for _, to := range slices.Concat(c.servers, c.mounts) {
		to.mu.Lock()
		messages, bytes, secrets = messages+to.messages, bytes+to.bytes, secrets+to.secrets
		to.messages, to.bytes, to.secrets = 0, 0, 0
		to.mu.Unlock()
	}
	return messages, bytes, secrets
}

// TestListsAfterLeaderChange: what all are told of the chunkservers when they come to a new leader
// is in proportion to how many they are.
func TestListsAfterLeaderChange(t *testing.T) {
	cost := map[int][4]float64{}
	for _, n := range []int{10, 100} {
		synctest.Test(t, func(t *testing.T) {
			c := newCrowd(t, n)
			defer c.machine.Close()
			stop := c.lead(1, 0)
			time.Sleep(3 * time.Second)
			stop()
			c.sum()
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			stop = c.lead(2, 2*time.Second/time.Duration(n))
			time.Sleep(3 * time.Second)
			runtime.ReadMemStats(&after)
			messages, bytes, secrets := c.sum()
			stop()
			all := float64(2 * n)
			cost[n] = [4]float64{float64(messages) / all, float64(bytes) / all, float64(secrets) / all,
				float64(after.Mallocs-before.Mallocs) / all}
		})
	}
	for i, what := range []string{"messages", "bytes", "secrets", "allocations"} {
		few, many := cost[10][i], cost[100][i]
		t.Logf("%s for each: %.1f of 20, %.1f of 200", what, few, many)
		if many > few*1.2 {
			t.Errorf("%.1f %s for each of 20, but %.1f for each of 200", few, what, many)
		}
	}
}

// TestSuspectsOfNewLeader: mounts are told to avoid a chunkserver that has not attached to a new
// leader only if nobody reaches it, and one that is gone again at once.
func TestSuspectsOfNewLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCrowd(t, 4)
		defer c.machine.Close()
		late, dead := c.servers[0], c.servers[1]
		var row state.Server
		c.machine.View(func(v *state.View) { row, _ = v.Server(lcfs.ServerID(dead.name)) })
		c.away, c.servers = row.Addr, c.servers[2:]
		defer c.lead(1, 0)()
		suspects := func(want ...string) {
			t.Helper()
			if got := c.all.currentList().suspects; !slices.Equal(got, want) {
				t.Errorf("%q are suspect, want %q", got, want)
			}
		}
		time.Sleep(suspectAfter - time.Second)
		suspects()
		time.Sleep(3 * time.Second)
		suspects(dead.name)
		c.all.mu.Lock()
		c.all.byID[lcfs.ServerID(c.servers[0].name)].stream.cancel()
		c.all.mu.Unlock()
		time.Sleep(time.Second)
		suspects(dead.name, c.servers[0].name)
		if late := c.all.ListServers()[lcfs.ServerID(late.name)]; late.Attached || late.Suspect {
			t.Errorf("who is late: %+v", late)
		}
	})
}

// processorTime returns what this process has used: the machine may do other things beside it.
func processorTime() time.Duration {
	var r syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &r)
	return time.Duration(r.Utime.Nano() + r.Stime.Nano())
}

// BenchmarkGrowthLists has all come to a new leader: so many chunkservers and as many mounts.
func BenchmarkGrowthLists(b *testing.B) {
	for _, n := range []int{100, 1000} {
		b.Run(strconv.Itoa(n), func(b *testing.B) {
			c := newCrowd(b, n)
			defer c.machine.Close()
			var waiting sync.WaitGroup
			for _, to := range slices.Concat(c.servers, c.mounts) {
				to.once = waiting.Done
			}
			come := func() (stop func()) {
				waiting.Add(2 * n)
				stop = c.lead(c.leads.Number+1, 0)
				waiting.Wait()
				return stop
			}
			c.leads = &term.Term{}
			come()() // all get their first list and ticket
			used := time.Duration(0)
			for b.Loop() {
				c.sum()
				before := processorTime()
				stop := come()
				used += processorTime() - before
				stop()
			}
			b.ReportMetric(float64(used.Nanoseconds())/float64(b.N*2*n), "ns/unit")
		})
	}
}

// TestFollowersReachAll has chunkservers come, go and move, leaders change, mounts lose their
// streams and time pass. Afterwards each mount can always connect to the servers that live, where
// they are now, and knows no other.
func TestFollowersReachAll(t *testing.T) {
	for seed := range uint64(5) {
		synctest.Test(t, func(t *testing.T) {
			r := rand.New(rand.NewPCG(seed, 0))
			w := newWorld(t, r.IntN(8))
			defer w.machine.Close()
			defer func() { w.leads.Stop(); w.all.Close() }()
			for range 30 {
				for range r.IntN(4) {
					w.happen(r)
				}
				time.Sleep(2 * time.Second)
				w.check()
			}
			if t.Failed() {
				t.Log("seed ", seed)
			}
		})
	}
}

// world is a crowd whose mounts connect to the chunkservers.
type world struct {
	*crowd
	term  uint64
	rows  []state.Server
	stops []func() // of the mounts' streams
	took  string   // who has taken a connection
}

func newWorld(t *testing.T, n int) *world {
	w := &world{crowd: newCrowd(t, n)}
	w.machine.View(func(v *state.View) { w.rows = slices.Clone(v.Servers()) })
	w.mounts = nil
	for range 3 {
		w.mounts = append(w.mounts, &told{sid: lcfs.NewSessionID(), has: &wire.KnownServers{},
			data: client.NewData(client.Config{CID: w.secrets.CA.CID(), Network: client.Network{Dialer: w.dial}})})
		w.stops = append(w.stops, func() {})
	}
	w.lead()
	return w
}

func (w *world) lead() {
	w.term++
	w.begin(w.t.Context(), w.term, &sync.WaitGroup{})
	w.leads.Go(w.all.runFollowerUpdates)
	for i := range w.mounts {
		w.connect(i)
	}
}

func (w *world) connect(i int) {
	w.stops[i] = w.all.Follow(w.mounts[i].sid, w.mounts[i].has, w.mounts[i].tell)
}

func (w *world) happen(r *rand.Rand) {
	switch i := r.IntN(len(w.mounts)); r.IntN(6) {
	case 0:
		w.leads.Stop()
		w.all.Close()
		w.lead()
	case 1:
		w.stops[i]()
		w.connect(i)
	case 2:
		time.Sleep(time.Duration(r.Int64N(int64(40 * time.Minute))))
	default:
		if len(w.rows) == 0 {
			return
		}
		row := &w.rows[r.IntN(len(w.rows))]
		switch r.IntN(3) {
		case 0:
			row.State = state.ServerDead
		case 1:
			row.Addr = fmt.Sprintf("127.0.0.1:%d", 20000+r.IntN(10000))
			fallthrough
		default:
			row.State = state.ServerAlive
		}
		w.apply(&state.PutServer{Server: *row})
		w.all.TellServers()
	}
}

// dial connects to the server at addr, which says whether it lets the other end in.
func (w *world) dial(_ context.Context, addr string) (net.Conn, error) {
	i := slices.IndexFunc(w.rows, func(s state.Server) bool { return s.Addr == addr && s.State == state.ServerAlive })
	if i < 0 {
		return nil, io.EOF
	}
	here, there := net.Pipe()
	go func() {
		defer there.Close()
		keys := pki.NewServerKeys(w.rows[i].ID)
		keys.Set(w.secrets.ServerKeys(w.rows[i].ID, time.Now())...)
		conn, err := wire.AcceptData(there, w.secrets.CA.CID(), keys, time.Now())
		if err == nil {
			if _, err = conn.ReadFrame(0); err == nil {
				w.took = string(w.rows[i].ID)
			}
		}
	}()
	return here, nil
}

func (w *world) check() {
	w.t.Helper()
	for i, m := range w.mounts {
		for _, row := range w.rows {
			w.took = ""
			_, _, _, _ = m.data.ReplicaLeaves(w.t.Context(), client.Replica{Server: row.ID}, wire.LeavesProven)
			synctest.Wait()
			if lives := row.State == state.ServerAlive; lives != (w.took == string(row.ID)) {
				w.t.Errorf("mount %d: %s lives: %v, took the connection: %q", i, row.ID, lives, w.took)
			}
		}
	}
}

// TestMountRound checks that all mounts together probe no more often in a larger cluster.
func TestMountRound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const servers, mounts = 20, 300
		w := newWorld(t, servers)
		defer w.machine.Close()
		defer func() { w.leads.Stop(); w.all.Close() }()
		w.all.mu.Lock()
		for _, row := range w.rows { // as if they had attached
			w.all.ensureRecord(row.ID)
		}
		w.all.mu.Unlock()
		for range mounts {
			w.all.Follow(lcfs.NewSessionID(), nil, (&told{has: &wire.KnownServers{}}).tell)
		}
		if rate := servers * mounts / w.all.MountRound().Seconds(); rate > 400 {
			t.Errorf("the mounts are told to start %.0f probes a second", rate)
		}
	})
}
