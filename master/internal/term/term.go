package term

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"lcfs/master/internal/consensus"
	"lcfs/master/internal/secrets"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/pkg/wait"
	"lcfs/pkg/wire"
)

// PageSize is the number of rows to read in one View, which blocks the applying of commands.
const PageSize = 512

// CapabilityLife is how long a capability to read or write a replica is valid.
const CapabilityLife = time.Hour

// Config holds the parts of the master that a term needs.
type Config struct {
	Number uint64
	ID     lcfs.ServerID // of the master that leads
	CID    lcfs.ClusterID
	State  *state.Machine
	Node   *consensus.Node
	Log    *slog.Logger

	Clock   func() time.Time // the clock by which credentials expire
	Secrets func() *secrets.Secrets
	Masters func() []string // the addresses of all masters, this one first
	Streams *sync.WaitGroup // counts the goroutines of streams, which may outlive the term
}

// Term is the time for which this master leads.
type Term struct {
	Config
	Began time.Time // by Now

	ctx     context.Context // ends with the term
	cancel  context.CancelFunc
	cluster atomic.Pointer[state.Cluster]
	lineage atomic.Pointer[state.Lineage]
	// the last result of Position; nil at first
	position atomic.Pointer[wire.LogPosition]
	work     chan struct{}
	hosts    hosts
	stalls   wait.Stopwatch

	witnesses witnesses

	running sync.WaitGroup
	mu      sync.Mutex
	over    bool // nothing may be added to running; guarded by mu
}

// New begins a term. All entries of earlier terms must be applied.
func New(ctx context.Context, c Config) *Term {
	t := &Term{Config: c, work: make(chan struct{}, 1)}
	t.ctx, t.cancel = context.WithCancel(ctx)
	t.hosts.byID, t.hosts.unstored = map[lcfs.ServerID]string{}, map[lcfs.ServerID]string{}
	t.Began = t.Now()
	t.witnesses.began, t.witnesses.own = time.Now(), time.Duration(t.Began.UnixNano())
	t.ReadCluster()
	return t
}

// Go runs f in a goroutine, unless the term is over.
func (t *Term) Go(f func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.over {
		t.running.Go(f)
	}
}

// Stop ends the term, and returns once its goroutines have ended.
func (t *Term) Stop() {
	t.mu.Lock()
	t.over = true
	t.mu.Unlock()
	t.cancel()
	t.running.Wait()
}

// Context returns a context that ends with the term.
func (t *Term) Context() context.Context { return t.ctx }

// Done returns a channel that is closed when the term is over.
func (t *Term) Done() <-chan struct{} { return t.ctx.Done() }

// Sleep waits for d, and reports false if the term ends first.
func (t *Term) Sleep(d time.Duration) bool { return wait.Sleep(t.ctx, d) == nil }

// Loops returns the loops of this master, which rest only in a local volume.
func (t *Term) Loops() *wait.Loops { return wait.LoopsOf(t.ctx) }

// Pause is Sleep between two rounds of a loop; see wait.Loops.
func (t *Term) Pause(d time.Duration) bool { return t.Loops().Sleep(t.ctx, d) == nil }

// Over reports whether the term is over.
func (t *Term) Over() bool { return t.ctx.Err() != nil }

// View calls f with the state of one moment.
func (t *Term) View(f func(v *state.View)) { t.State.View(f) }

// Propose puts a command into the log and waits until it is applied. The log accepts the command
// even if its disk is nearly full, so the command must free space or be rare. If the state refuses
// the command, Propose returns an error of the refusal's kind.
func (t *Term) Propose(cmd state.Command) (*state.Result, error) {
	entry, err := state.Encode(time.Now().UnixNano(), cmd)
	if err != nil {
		return nil, err
	}
	answer, err := t.Node.ProposeFreeing(t.ctx, entry)
	if lcfs.KindOf(err) == lcfs.Interrupted { // the term has ended; the caller was not interrupted
		err = lcfs.Errorf("propose", lcfs.Unavailable, "another master leads now")
	}
	if err != nil {
		return nil, err
	}
	r := answer.(*state.Result)
	return r, r.Err()
}

// Submit is like Propose, but returns as soon as the command has its place in the log's order. The
// caller must call wait exactly once.
func (t *Term) Submit(cmd state.Command) (wait func() error) {
	entry, err := state.Encode(time.Now().UnixNano(), cmd)
	if err != nil {
		return func() error { return err }
	}
	applied := t.Node.Submit(entry, true)
	return func() error {
		answer, err := applied()
		if err != nil {
			return err
		}
		return answer.(*state.Result).Err()
	}
}

// Now returns the time by which credentials expire. Mounts and chunkservers take their time from
// it.
func (t *Term) Now() time.Time {
	if t.Clock != nil {
		return t.Clock()
	}
	return time.Now()
}

// Wake makes the leader's background loops run a round now.
func (t *Term) Wake() { wait.Wake(t.work) }

// Work returns the channel that Wake signals.
func (t *Term) Work() <-chan struct{} { return t.work }

// Cluster returns the cluster's settings and incarnation as of the last ReadCluster.
func (t *Term) Cluster() *state.Cluster { return t.cluster.Load() }

// Lineage returns the lineage as of the last ReadCluster.
func (t *Term) Lineage() state.Lineage { return *t.lineage.Load() }

// ReadCluster loads the settings, the incarnation and the lineage from the state, and reports
// whether the cluster exists.
func (t *Term) ReadCluster() (ok bool) {
	var c state.Cluster
	t.View(func(v *state.View) {
		c, ok = v.Cluster()
		t.lineage.Store(new(v.Lineage()))
	})
	t.cluster.Store(&c)
	return ok
}

// ServerKey returns the key that signs tickets and capabilities for a chunkserver in the hour of
// now.
func (t *Term) ServerKey(id lcfs.ServerID, now time.Time) pki.ServerKey {
	hour := pki.Hour(now)
	return t.Secrets().TicketKey(hour).Server(id, hour)
}
