package chunkserver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"lcfs/chunkserver/internal/store"
	"lcfs/internal/reach"
	"lcfs/internal/status"
	"lcfs/pkg/client"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/ownaddr"
	"lcfs/pkg/pki"
	"lcfs/pkg/version"
	"lcfs/pkg/wait"
	"lcfs/pkg/wire"
)

const (
	// The leader sends a message every 2 s. After this much silence, another master may lead.
	silence      = 7 * time.Second
	usageEvery   = time.Second
	leastPause   = 100 * time.Millisecond // between rounds over all masters; doubles up to longestPause
	longestPause = 2 * time.Second
	roundsToWarn = 5
	orderWorkers = 4
	copyWorkers  = 2
	maxOrders    = 256 // queued orders; with more, the leader must wait
	protocol     = "lcfs 1"
)

// runControlLoop keeps a control stream to the leader open until ctx ends. It returns an error only
// if this server has left the cluster.
func (s *Server) runControlLoop(ctx context.Context) (err error) {
	g := gossip{s: s}
	defer g.close()
	if len(s.masters.Addrs()) == 0 {
		s.log.Error("no master is known: give the address of one")
	}
	rival := duplicateGuard{s: s}
	var leave removalNotices
	hasReached := false // a master, in this round
	known := s.masters.Addrs()
	s.masters.Search(ctx, func(visit context.Context, master *client.Visit) bool {
		c := &controlStream{s: s, reports: make(chan *wire.Report, 16), orders: make(chan *wire.Order, maxOrders),
			copies: make(chan *wire.Order, maxOrders)}
		isGuessing := len(s.masters.Addrs()) > len(known)
		c.isGuess = isGuessing && !slices.Contains(known, master.Addr)
		c.attached = func(a *wire.Attached) {
			s.masters.SetAddrs(a.Masters)
			known = s.masters.Addrs()
			master.Leads()
			rival.noteAccepted()
			s.noteMasters(a.Masters)
			g.join(a)
		}
		ended := c.run(visit, master, g.addr())
		if ctx.Err() != nil {
			return false
		}
		hasReached = hasReached || c.stream != nil
		s.logLostStream(master.Addr, ended)
		if leave.confirmsRemoval(c, time.Now()) {
			err = lcfs.E("run chunkserver", lcfs.Unauthenticated, fmt.Errorf("%s %w", s.id, ErrLeft))
			return false
		}
		rival.yieldToDuplicate(ctx, c, ended)
		return true
	}, func(rounds int) time.Duration {
		if !hasReached && rounds > 1 && !s.wasTold {
			s.masters.SetAddrs(addOwnMachine(s.masters.Addrs()))
		}
		hasReached = false
		if rounds == roundsToWarn && !rival.keptOut {
			s.log.Warn(
				`no master accepts this chunkserver; if the masters have moved, put lcfs-chunkserver.master = "HOST" `+
					"at the top of /etc/lcfs/lcfs.toml, or give it --master, and restart it; "+
					"take that back once it is accepted",
				"masters", s.masters.Addrs())
		}
		return min(leastPause<<min(rounds-1, 10), longestPause)
	})
	return err
}

// logLostStream warns of a reason that does not pass by itself.
func (s *Server) logLostStream(addr string, why error) {
	level := slog.LevelInfo
	if lcfs.KindOf(why) == lcfs.VersionMismatch {
		level = slog.LevelWarn
	}
	s.log.Log(context.Background(), level, "no control stream", "master", addr, "err", why)
}

// addOwnMachine adds the masters' ports on this machine. If all machines have new addresses, a
// master here knows the way to the leader.
func addOwnMachine(masters []string) []string {
	all := slices.Clone(masters)
	for _, addr := range masters {
		host, port, _ := net.SplitHostPort(addr)
		if own := net.JoinHostPort("127.0.0.1", port); !net.ParseIP(host).IsLoopback() && !slices.Contains(all, own) {
			all = append(all, own)
		}
	}
	return all
}

// noteMasters saves the masters' addresses for the next start.
func (s *Server) noteMasters(addrs []string) {
	if len(addrs) == 0 {
		return
	}
	if err := s.store.SaveNote(mastersFile, formatMasters(addrs)); err != nil {
		s.log.Warn("cannot note the masters", "err", err)
	}
}

// controlStream is one stream to a leader.
type controlStream struct {
	s        *Server
	stream   grpc.BidiStreamingClient[wire.Report, wire.Order]
	attached func(*wire.Attached) // called from run's goroutine, and again when the masters change
	term     uint64               // 0 until the leader has accepted this server
	since    time.Time            // when the leader accepted this server
	isGuess  bool                 // a guessed address has led to this master
	refused  bool                 // the leader has another server with this identity
	left     bool                 // the leader says that this server has left the cluster
	reports  chan *wire.Report
	orders   chan *wire.Order // all orders except copies
	copies   chan *wire.Order
}

func (c *controlStream) makeHello(gossipAddr string) *wire.Attach {
	hello := &wire.Attach{Boot: c.s.store.Boot(), Addr: c.s.Addr(), Gossip: gossipAddr, Zone: c.s.cfg.Zone,
		Version: protocol, Usage: c.usage(), Servers: c.s.told, Host: status.ThisHost(), Process: c.s.process,
		AnswersIntroduction: true, Shards: true}
	newest := c.s.store.NewestLeader()
	hello.Incarnation, hello.Term, hello.Proof = newest.Incarnation, newest.Term, newest.Proof[:]
	hello.Position, hello.Build = &wire.LogPosition{}, cmp.Or(c.s.cfg.Version, version.Current())
	if err := proto.Unmarshal(c.s.store.Position.Get(), hello.Position); err != nil {
		c.s.log.Warn("the stored position of the masters' log is invalid", "err", err)
		hello.Position = nil
	}
	return hello
}

// run attaches to a master, and carries out its orders until the stream ends.
func (c *controlStream) run(ctx context.Context, master *client.Visit, gossipAddr string) (err error) {
	if master.Err != nil {
		return master.Err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if c.stream, err = wire.NewControlClient(master).Stream(ctx); err != nil {
		return wire.FromStatus(err)
	}
	master.Reached()
	if err := master.CheckRelease(ctx); err != nil {
		return err
	}
	hello := c.makeHello(gossipAddr)
	// if Send fails, Recv returns the reason
	_ = c.stream.Send(&wire.Report{Body: &wire.Report_Attach{Attach: hello}})
	first, err := c.awaitAttached(master, hello)
	if err != nil {
		return err
	}
	a := first.GetAttached()
	c.s.setClock(a.Now)
	c.term, c.since = first.Term, time.Now()
	c.s.log.Info("attached to the leader", "master", master.Addr, "term", first.Term)

	// Run waits for these goroutines, but this stream does not: an order may hang on its disk. The
	// next leader gets no report of that order, and repeats it.
	running := &c.s.running
	c.s.endStream.Store(&cancel)
	running.Go(func() {
		defer cancel() // run may be blocked on a report that will never be sent
		c.runSender(ctx)
	})
	running.Go(func() { c.s.watchOwnAddr(ctx, hello.Addr, cancel) })
	for range orderWorkers {
		running.Go(func() { c.runOrderWorker(ctx, c.orders) })
	}
	for range copyWorkers {
		running.Go(func() { c.runOrderWorker(ctx, c.copies) })
	}
	running.Go(func() { c.reportReplicas(ctx, a) }) // waits until all disks are loaded; orders wait, too
	c.attached(a)
	late := time.AfterFunc(silence, cancel)
	late.Stop()
	for {
		if wait.LoopsOf(ctx) == nil { // otherwise the only master runs in this process, and may rest
			late.Reset(silence)
		}
		o, err := c.stream.Recv()
		late.Stop()
		if err != nil {
			return wire.FromStatus(err)
		}
		if err := c.dispatchOrder(ctx, o); err != nil {
			return err
		}
	}
}

// awaitAttached returns the order Attached, if this server and the master accept each other.
func (c *controlStream) awaitAttached(master *client.Visit, hello *wire.Attach) (*wire.Order, error) {
	first, err := c.stream.Recv()
	if first.GetIntroduction() != nil {
		if err := c.answerIntroduction(c.checkLeader(master.Addr, hello, first)); err != nil {
			return nil, err
		}
		first, err = c.stream.Recv()
	}
	if err != nil {
		err = wire.FromStatus(err)
		c.refused, c.left = errors.Is(err, lcfs.Fenced), wire.SaidLeft(c.stream)
		if leader, refused := wire.SaidLeader(c.stream); refused {
			master.Refused(leader)
		}
		return nil, err
	}
	if first.GetAttached() == nil {
		return nil, lcfs.Errorf("attach", lcfs.Unavailable, "the master did not answer as one")
	}
	return first, c.acceptLeader(master.Addr, hello, first)
}

// answerIntroduction tells the leader whether this server refuses it, and returns the refusal.
func (c *controlStream) answerIntroduction(refusal error) error {
	r := &wire.Report{Body: &wire.Report_Introduction{Introduction: &wire.Introduction{}}}
	if refusal == nil {
		_ = c.stream.Send(r) // if Send fails, Recv returns the reason
		return nil
	}
	r.Kind = uint32(cmp.Or(lcfs.KindOf(refusal), lcfs.IO))
	r.Error, _ = wire.Explain(refusal)
	if c.stream.Send(r) == nil {
		_, _ = c.stream.Recv() // the leader ends the stream; an earlier end could drop the answer
	}
	return refusal
}

// checkLeader decides by a master's first order whether to obey it. It records nothing: a restored
// master may still give way to the old ones, which must then find this server as it was. Kind
// Fenced.
func (c *controlStream) checkLeader(addr string, hello *wire.Attach, first *wire.Order) error {
	// Restored masters on this machine may be a trial. To obey them would shut out the real ones.
	if c.isGuess && first.Incarnation != hello.Incarnation {
		return lcfs.Errorf("attach", lcfs.Fenced, "the master is restored from a backup, and has a new address").
			WithRemedy("to follow it, give --master %s", addr)
	}
	by, err := identifyLeader(first)
	if err != nil {
		return err
	}
	return by.CheckAfter(c.s.store.NewestLeader())
}

// acceptLeader is checkLeader for the order Attached, and records the leader.
func (c *controlStream) acceptLeader(addr string, hello *wire.Attach, first *wire.Order) error {
	if err := c.checkLeader(addr, hello, first); err != nil {
		return err
	}
	if err := c.refusePastLeader(first); err != nil {
		return err
	}
	if first.Position != nil && first.Position.Succeeded != hello.Position.GetSucceeded() {
		c.s.store.SavePosition() // keeps the replaced masters from taking this server back
	}
	return nil
}

// comparePositions orders two stored positions of the masters' log. A position that cannot be
// parsed comes first.
func comparePositions(a, b []byte) int {
	parse := func(stored []byte) *wire.LogPosition {
		p := &wire.LogPosition{}
		if proto.Unmarshal(stored, p) != nil {
			return &wire.LogPosition{}
		}
		return p
	}
	first, second := parse(a), parse(b)
	return cmp.Or(cmp.Compare(first.Incarnation, second.Incarnation), cmp.Compare(first.Index, second.Index))
}

func (s *Server) setClock(now int64) {
	if now > 0 {
		s.clock.Store(now - time.Now().UnixNano())
	}
}

// runSender is the only goroutine that writes to the stream.
func (c *controlStream) runSender(ctx context.Context) {
	tick := wait.LoopsOf(ctx).NewTicker(usageEvery)
	defer tick.Stop()
	told := map[*store.Replica]time.Time{}
	for {
		var r *wire.Report
		select {
		case r = <-c.reports:
		case <-tick.C:
			for _, d := range c.s.unreportedDamage(told) {
				_ = c.stream.Send(buildDamageReport(d)) // if this Send fails, the next one fails, too
			}
			for _, id := range c.s.listDoubtedChunks() {
				_ = c.stream.Send(&wire.Report{Body: &wire.Report_DoubtedChunk{DoubtedChunk: id}}) // as above
			}
			r = c.usageReport()
		case <-ctx.Done():
			return
		}
		if c.stream.Send(r) != nil {
			return // Recv returns the reason
		}
	}
}

func (c *controlStream) usage() *wire.Usage {
	u := c.s.store.Usage()
	out := &wire.Usage{Capacity: uint64(u.Capacity), Used: uint64(u.Used), Free: uint64(u.Free),
		Chunks:      uint64(u.Chunks),
		FailedDisks: uint32(len(u.Sick)), Disks: uint32(len(u.Disks)), Resting: uint64(u.Resting),
		Unreached: c.s.prober.Unreached(), Quarantined: uint64(u.Quarantined)}
	dir, age := c.s.findOverdueDisk()
	out.OverdueDisk, out.OverdueSeconds = dir, uint64(age/time.Second)
	out.FastCapacity, out.FastUsed = uint64(u.FastCapacity), uint64(u.FastUsed)
	out.FastSeconds = uint64(u.FastReach / time.Second)
	for _, d := range u.Sick {
		out.Sick = append(out.Sick, &wire.SickDisk{Dir: d.Dir, Why: d.Why, Failed: d.Failed, Missing: d.Missing})
	}
	for _, d := range u.Disks {
		if d.BusyPercent > out.BusyPercent {
			out.BusiestDisk, out.BusyPercent = d.Dir, d.BusyPercent
		}
		if d.Full || d.RecentDamages > 0 || d.Stalled > 0 {
			out.Warnings = append(out.Warnings, &wire.DiskWarning{Dir: d.Dir, Full: d.Full,
				Damaged: uint64(d.RecentDamages), StallSeconds: uint32(d.Stalled / time.Second)})
		}
	}
	return out
}

func (c *controlStream) usageReport() *wire.Report {
	u := c.usage()
	return &wire.Report{Body: &wire.Report_Usage{Usage: u}, Error: describeDiskTrouble(u)}
}

// describeDiskTrouble lists the disks that take no writes now but may recover by themselves; "" if
// there are none.
func describeDiskTrouble(u *wire.Usage) string {
	var disks []string
	for _, d := range u.Sick {
		if !d.Failed {
			disks = append(disks, d.Dir+": "+d.Why)
		}
	}
	return strings.Join(disks, ", ")
}

func (c *controlStream) queueReport(ctx context.Context, r *wire.Report) {
	select {
	case c.reports <- r:
	case <-ctx.Done():
	}
}

// refusePastLeader refuses the order of a past leader. Kind Fenced.
func (c *controlStream) refusePastLeader(o *wire.Order) error {
	by, err := identifyLeader(o)
	if err != nil {
		return err
	}
	if err := c.s.store.AcceptLeader(by); err != nil || o.Position == nil {
		return err
	}
	b, err := proto.Marshal(o.Position)
	if err == nil {
		c.s.store.Position.Set(b)
	}
	return err
}

// identifyLeader returns the leader that has given an order.
func identifyLeader(o *wire.Order) (by store.Leader, err error) {
	if o.Group != 0 { // each group of masters counts its own terms
		return by, lcfs.Errorf("obey", lcfs.VersionMismatch,
			"an order of the masters' group %d, this lcfs knows one group", o.Group)
	}
	by = store.Leader{Incarnation: o.Incarnation, Term: o.Term}
	copy(by.Proof[:], o.Proof)
	return by, nil
}

// dispatchOrder carries out quick orders at once, and queues the rest. An order of a past leader
// ends the stream.
func (c *controlStream) dispatchOrder(ctx context.Context, o *wire.Order) error {
	if err := c.refusePastLeader(o); err != nil {
		return err
	}
	queue := c.orders
	switch b := o.Body.(type) {
	case *wire.Order_Attached: // the set of masters has changed
		c.attached(b.Attached)
		return nil
	case *wire.Order_Keys:
		c.s.setClock(b.Keys.Now)
		if len(b.Keys.Ended) > 0 {
			c.s.endSessions(b.Keys.Ended)
		}
		for _, k := range b.Keys.Keys {
			if len(k.Key) == 32 {
				c.s.keys.Set(pki.ServerKey{Hour: k.Hour, Key: [32]byte(k.Key)})
			}
		}
		c.s.keysOnce.Do(func() { close(c.s.keyed) })
		c.s.prober.Probe(reach.RoundFor(c.s.peers.Count(), c.s.peers.Count()))
		return nil
	case *wire.Order_Distrust:
		c.s.store.Distrust()
		return nil
	case *wire.Order_Peers:
		c.s.told = b.Peers.Told()
		c.s.peers.SetServers(b.Peers)
		c.s.prober.SetServers(b.Peers)
		return nil
	case *wire.Order_Copy:
		queue = c.copies
	}
	select {
	case queue <- o:
	case <-ctx.Done():
	}
	return nil
}

// runOrderWorker carries out queued orders and reports the results.
func (c *controlStream) runOrderWorker(ctx context.Context, orders <-chan *wire.Order) {
	for {
		select {
		case <-ctx.Done():
			return
		case o := <-orders:
			if ask := o.GetGetInventory(); ask != nil {
				c.reportInventory(ctx, ask.Ranges)
				continue
			}
			r, err := c.s.executeOrder(ctx, o)
			if ctx.Err() != nil {
				return
			}
			if err != nil {
				c.s.log.Warn("order not carried out", "err", err)
				kind := lcfs.KindOf(err)
				if kind == lcfs.Other {
					kind = lcfs.Unavailable // the leader asks again
				}
				if _, ok := o.Body.(*wire.Order_Finalize); ok && kind == lcfs.IO {
					kind = lcfs.Corrupt // a replica on a failed disk can never be finalized
				}
				r.Kind, r.Error = uint32(kind), err.Error()
			}
			r.Id = o.Id
			if o.GetErase() != nil || o.GetCopy() != nil || o.GetFinalize() != nil {
				c.queueReport(ctx, c.usageReport()) // the leader needs the new free space
			}
			c.queueReport(ctx, r)
		}
	}
}

// executeOrder carries out one order. The report has a body even after an error, to identify the
// chunk.
func (s *Server) executeOrder(ctx context.Context, o *wire.Order) (*wire.Report, error) {
	finalized := func(chunk, epoch uint64, length uint32, root []byte) *wire.Report {
		return &wire.Report{Body: &wire.Report_Finalized{Finalized: &wire.Finalized{Chunk: chunk, Epoch: epoch,
			Length: length, Root: root}}}
	}
	switch b := o.Body.(type) {
	case *wire.Order_Finalize:
		f := b.Finalize
		r := finalized(f.Chunk, f.Epoch, f.Length, f.Root)
		if len(f.Salt) != 16 || len(f.Root) != 32 {
			return r, lcfs.Errorf("finalize", lcfs.Invalid, "a salt of %d and a root of %d bytes", len(f.Salt),
				len(f.Root))
		}
		return r, s.store.Finalize(store.Final{
			Chunk: lcfs.ChunkID(f.Chunk), Salt: lcfs.Salt(f.Salt), Epoch: lcfs.Epoch(f.Epoch),
			Length: f.Length, Root: lcfs.Hash(f.Root), RedoOff: f.RedoOff, Redo: f.Redo,
		})
	case *wire.Order_Erase:
		r := &wire.Report{Body: &wire.Report_Erased{Erased: &wire.Erased{Chunk: b.Erase.Chunk, Epoch: b.Erase.Epoch}}}
		if len(b.Erase.Salt) != 16 {
			return r, lcfs.Errorf("erase", lcfs.Invalid, "a salt of %d bytes", len(b.Erase.Salt))
		}
		err := s.store.Erase(lcfs.ChunkID(b.Erase.Chunk), lcfs.Salt(b.Erase.Salt), lcfs.Epoch(b.Erase.Epoch))
		if err == nil && b.Erase.EmptyTrash {
			s.store.EmptyTrash(ctx)
		}
		return r, err
	case *wire.Order_Quarantine:
		q := b.Quarantine
		s.store.Quarantine(lcfs.ChunkID(q.Chunk), lcfs.Epoch(q.Epoch))
		return &wire.Report{Body: &wire.Report_Erased{Erased: &wire.Erased{Chunk: q.Chunk, Epoch: q.Epoch}}}, nil
	case *wire.Order_Reinstate:
		return s.reinstateReplicas(ctx, b.Reinstate), nil
	case *wire.Order_Copy:
		r := finalized(b.Copy.Chunk, b.Copy.Epoch, b.Copy.Length, b.Copy.Root)
		r.GetFinalized().Grown = b.Copy.Grow
		return r, s.copyChunk(ctx, b.Copy)
	}
	return &wire.Report{}, lcfs.Errorf("obey", lcfs.VersionMismatch, "an order that this lcfs does not know")
}

// gossipHost returns the address at which peers reach this server's gossip, or "" if that is
// unknown before the gossip starts.
func (s *Server) gossipHost() string {
	host, port, err := net.SplitHostPort(s.cfg.Gossip)
	if err != nil || port == "0" {
		return ""
	}
	if ip := net.ParseIP(host); host == "" || ip != nil && ip.IsUnspecified() {
		host, _, _ = net.SplitHostPort(s.Addr())
	}
	return net.JoinHostPort(ownaddr.Resolve(host), port)
}
