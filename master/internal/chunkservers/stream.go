package chunkservers

import (
	"context"
	"net"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/peer"

	"lcfs/internal/status"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/version"
	"lcfs/pkg/wire"
)

const (
	maxToSend = maxOrders + 16 // most messages queued for one chunkserver
	// beatEvery is how often the keys are sent. They are the leader's heartbeat, and they include
	// the key of the next hour.
	beatEvery = 2 * time.Second
)

// Stream is the control stream of one chunkserver.
type Stream struct {
	all     *Servers
	id      lcfs.ServerID
	process process
	gossip  string // HOST:PORT; "" if the server has none
	since   time.Time
	cancel  context.CancelFunc
	ended   <-chan struct{}
	toSend  chan *wire.Order
	keysDue chan struct{} // signals the writer to call pushKeys now
	offers  *offers

	// Guarded by Servers.mu.
	refused []lcfs.SessionID // ended sessions that the server has not been told of
	// the inventory is compared; earlier orders would change the replicas under comparison
	compared  bool
	marked    bool // the replicas that the inventory lacks are STALE in the state
	settled   bool // see IsSettled
	lastOrder uint64
	orders    map[lcfs.ChunkID]*order      // at most one per chunk
	strays    map[lcfs.ChunkID]heldReplica // see strays.go
	// of differences.successors, those that are not adopted; see Erase
	successors map[lcfs.ChunkID]lcfs.Epoch
}

// Serve serves the stream of one chunkserver until the stream or the term ends. a is the server's
// first message.
func (all *Servers) Serve(stream grpc.BidiStreamingServer[wire.Report, wire.Order], id lcfs.ServerID,
	a *wire.Attach) error {
	ctx, cancel := context.WithCancel(stream.Context())
	defer cancel()
	c := &Stream{all: all, id: id, since: time.Now(), cancel: cancel, ended: ctx.Done(),
		toSend:  make(chan *wire.Order, maxToSend),
		keysDue: make(chan struct{}, 1), orders: map[lcfs.ChunkID]*order{}, offers: newOffers()}
	applied, err := c.attach(stream.Context(), a)
	if err != nil {
		if kind := lcfs.KindOf(err); kind == lcfs.Invalid || kind == lcfs.VersionMismatch {
			all.NoteRefused(id, err)
		}
		return err
	}
	defer c.detach()
	defer all.followAsServer(id, a.Servers, func(s *wire.Servers) {
		c.push(&wire.Order{Body: &wire.Order_Peers{Peers: s}})
	})()
	all.term.Streams.Go(func() { c.sendLoop(ctx, stream) })
	all.term.Streams.Go(func() { c.receiveLoop(stream, applied) })
	select {
	case <-ctx.Done():
	case <-all.term.Done():
	}
	return nil
}

// attach marks the server ALIVE. If the server has restarted, the same command closes its open
// chunks. applied is the state's index at that moment: a replica placed later cannot be in the
// inventory.
func (c *Stream) attach(ctx context.Context, a *wire.Attach) (applied uint64, err error) {
	const op = "attach chunkserver"
	all := c.all
	if a.Group != 0 {
		return 0, lcfs.Errorf(op, lcfs.VersionMismatch, "%s looks for the masters' group %d, this lcfs knows one group",
			c.id, a.Group)
	}
	row, err := c.readRow()
	if err != nil {
		return 0, err
	}
	if err := c.identifyProcess(ctx, a); err != nil {
		return 0, err
	}
	done, err := c.admitProcess(ctx, row.Addr)
	if err != nil {
		return 0, err
	}
	defer done()
	if row, err = c.readRow(); err != nil { // admitProcess may have waited
		return 0, err
	}
	// With an earlier boot, the directory is an old copy; the inventory shows what it lacks.
	want := row
	want.State, want.Boot, want.Zone = state.ServerAlive, a.Boot, state.CleanText(a.Zone)
	want.Addr, want.Gossip = c.process.addr, c.gossip
	if want != row {
		if _, err := all.term.Propose(&state.PutServer{Server: want}); err != nil {
			return 0, err
		}
	}
	all.term.NoteHost(c.id, a.Host)
	var firstNew lcfs.ChunkID
	all.term.View(func(v *state.View) { applied, firstNew = v.AppliedIndex(), v.NextChunk() })
	c.since = time.Now()
	c.push(all.attachedMessageFor(c.id))
	written := c.bytesWritten()
	all.mu.Lock()
	s := all.ensureRecord(c.id)
	if s.stream != nil {
		s.stream.cancel()
	}
	if !s.Attached {
		all.found = all.term.RunningClock()
	}
	isNews := want != row || s.Suspect
	s.stream, s.heard, s.Attached, s.hint, s.Suspect = c, all.term.RunningClock(), true, false, false
	s.refusal = refusal{}
	s.FirstNew, s.Version = firstNew, version.OfPeer(a.Build)
	if a.Usage != nil {
		s.Usage, s.Written = a.Usage, written
	}
	all.mu.Unlock()
	c.queueAllEndedSessions() // sessions that end from now on reach the stream through Refuse
	c.pushKeys()
	all.log.Info("chunkserver attached", "server", c.id, "addr", want.Addr, "boot", a.Boot)
	if isNews { // all servers attach to a new leader at once, most of them unchanged
		all.TellServers()
	}
	return applied, nil
}

// bytesWritten returns the bytes that commits have added to the server's replicas.
func (c *Stream) bytesWritten() (bytes int64) {
	c.all.term.View(func(v *state.View) { bytes = v.BytesWritten(c.id) })
	return bytes
}

// readRow returns the server's row. Kind Unauthenticated if the server has left.
func (c *Stream) readRow() (row state.Server, err error) {
	var ok bool
	c.all.term.View(func(v *state.View) { row, ok = v.Server(c.id) })
	if !ok || row.State == state.ServerLeft {
		return row, lcfs.Errorf("attach chunkserver", lcfs.Unauthenticated, "%s is not a member any more", c.id)
	}
	return row, nil
}

// identifyProcess sets the stream's process and addresses.
func (c *Stream) identifyProcess(ctx context.Context, a *wire.Attach) (err error) {
	c.process = process{number: a.Process, host: status.CleanHost(a.Host)}
	if c.process.addr, err = fillInPeerHost(ctx, a.Addr); err == nil && a.Gossip != "" {
		c.gossip, err = fillInPeerHost(ctx, a.Gossip)
	}
	return err
}

// fillInPeerHost fills in the peer's IP address if addr names no host.
func fillInPeerHost(ctx context.Context, addr string) (string, error) {
	host, port, err := net.SplitHostPort(addr)
	if err != nil || port == "0" {
		return "", lcfs.Errorf("attach chunkserver", lcfs.Invalid, "address %q: want HOST:PORT", addr)
	}
	if ip := net.ParseIP(host); host != "" && (ip == nil || !ip.IsUnspecified()) {
		return addr, nil
	}
	if p, ok := peer.FromContext(ctx); ok {
		if host, _, err = net.SplitHostPort(p.Addr.String()); err == nil {
			return net.JoinHostPort(host, port), nil
		}
	}
	return "", lcfs.Errorf("attach chunkserver", lcfs.Invalid, "address %q has no host", addr)
}

// AttachedAt returns when the server attached with this stream.
func (c *Stream) AttachedAt() time.Time { return c.since }

// Ended reports whether the stream has ended.
func (c *Stream) Ended() bool {
	select {
	case <-c.ended:
		return true
	default:
		return false
	}
}

func (c *Stream) detach() {
	c.all.mu.Lock()
	if s := c.all.byID[c.id]; s.stream == c {
		s.stream = nil
	}
	c.all.mu.Unlock()
	c.all.log.Info("chunkserver's stream ended", "server", c.id)
}

// signOrder names this leader in an order.
func (all *Servers) signOrder(o *wire.Order) {
	o.Term, o.Incarnation = all.term.Number, uint32(all.term.Cluster().Incarnation)
	proof := all.term.Secrets().LeaderProof(o.Incarnation, o.Term)
	o.Proof = proof[:]
}

// push queues a message. It never blocks: a server that does not read loses its stream.
func (c *Stream) push(o *wire.Order) {
	c.all.signOrder(o)
	o.Position = c.all.term.Position()
	select {
	case c.toSend <- o:
	default:
		c.cancel()
	}
}

func (c *Stream) sendLoop(ctx context.Context, stream grpc.BidiStreamingServer[wire.Report, wire.Order]) {
	defer c.cancel()
	tick := c.all.term.Loops().NewTicker(beatEvery)
	defer tick.Stop()
	for {
		select {
		case o := <-c.toSend:
			if err := stream.Send(o); err != nil {
				return
			}
		case <-tick.C:
			c.pushKeys()
		case <-c.keysDue:
			c.pushKeys()
		case <-ctx.Done():
			return
		}
	}
}

func (c *Stream) receiveLoop(stream grpc.BidiStreamingServer[wire.Report, wire.Order], applied uint64) {
	defer c.cancel()
	inventory := newInventory(c, applied)
	for {
		r, err := stream.Recv()
		if err != nil {
			return
		}
		written := int64(0)
		if r.GetUsage() != nil {
			written = c.bytesWritten()
		}
		c.all.mu.Lock()
		s := c.all.byID[c.id]
		current := s.stream == c
		if current {
			s.heard = c.all.term.RunningClock()
			if u := r.GetUsage(); u != nil {
				s.Usage, s.Written, s.Trouble = u, written, state.CleanText(r.Error)
			}
		}
		c.all.mu.Unlock()
		if !current {
			return
		}
		switch b := r.Body.(type) {
		case *wire.Report_HeldRanges:
			err = inventory.addRanges(b.HeldRanges)
		case *wire.Report_Inventory:
			err = inventory.addReplicas(b.Inventory)
		case *wire.Report_Offer:
			c.offers.add(b.Offer)
		case *wire.Report_Reinstated:
			c.offers.noteAnswer(b.Reinstated)
		case *wire.Report_Usage:
			c.all.findings.put(witness{name: string(c.id)}, b.Usage.GetUnreached())
		default:
			c.handleReport(r)
		}
		if err != nil {
			c.all.log.Warn("inventory refused", "server", c.id, "err", err)
			return
		}
	}
}
