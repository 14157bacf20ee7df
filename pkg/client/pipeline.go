package client

import (
	"context"
	"errors"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

const (
	largeRead = 128 << 10 // bytes; a smaller read never queues behind a read of this size
	maxQueued = 64        // requests in one pipeline; so many fit in the buffers of a socket

	ratePerPipeline   = 16 << 20 // bytes per second; see countLargePipelines
	maxLossyPipelines = 12       // see noteLosses
	seekTime          = 16 * time.Millisecond
)

// request is one request that needs no chain.
type request struct {
	Replica
	frame wire.Frame
	dst   []byte        // receives the bytes of a read
	quiet time.Duration // longest silence of the server
	watch *watch        // may be nil

	answer  wire.Frame
	payload []byte
	waited  time.Duration // for the answer's header, after all earlier answers

	sent, header reading // of the pipeline's meter
}

func (q *request) isRead() bool { return q.frame.Op == wire.OpRead || q.frame.Op == wire.OpReadParity }

// pipeline is a connection with the requests that are under way on it. The server answers in order,
// and each caller receives its own answer. A request that fails or is cancelled breaks the
// pipeline.
type pipeline struct {
	server    *server
	meter     *meter
	shared    bool // further reads may join
	large     bool // of its reads
	received  atomic.Int64
	broken    atomic.Bool
	cancelled atomic.Bool // a caller has broken it, not the server
	late      atomic.Bool // a watch has found it late, so no read joins

	connected chan struct{} // closed when conn or err is set; nil if conn was idle
	conn      *serverConn
	err       error

	requests int // guarded by Data.mu
	bytes    int // that the requests ask for; guarded by Data.mu

	sending  sync.Mutex
	lastID   uint64        // guarded by sending
	lastDone chan struct{} // closed when the last request has ended; guarded by sending
}

// runRequest sends a request and receives the answer. It tries again if the failure may be that of
// an idle connection, of an ended session or of another request; the last try is alone on a new
// connection. Errors name the server.
func (d *Data) runRequest(ctx context.Context, q *request) error {
	q.frame.Chunk, q.frame.Salt = q.Chunk, q.Salt
	for first, fresh := true, false; ; first = false {
		p, dials, err := d.joinPipeline(ctx, q, fresh)
		if err != nil {
			return err
		}
		if dials {
			p.setConn(d.connect(ctx, p.server, nil))
			close(p.connected)
		}
		err = p.exchange(ctx, q)
		ended := err == nil && !dials && q.answer.Kind == lcfs.Unauthenticated
		if ended {
			p.abort()
		}
		d.leavePipeline(p, q, err == nil && q.answer.Op == wire.OpData)
		fresh = !first || !p.cancelled.Load() // the neighbours of a cancelled read must not all dial
		switch {
		case ended && ctx.Err() == nil:
			continue
		case err == nil && q.answer.Kind != 0:
			return &lcfs.Error{Op: "read", Kind: q.answer.Kind, Chunk: q.Chunk, Server: q.Server,
				Err: wire.ParseFailure(q.answer.Kind, q.payload).Err}
		case err == nil:
			return nil
		case ctx.Err() != nil:
		case (!dials || p.shared && p.err == nil) && !errors.Is(err, os.ErrDeadlineExceeded):
			continue
		case lcfs.KindOf(err) != lcfs.Unauthenticated: // which only means that the session has ended
			d.deprioritizeServer(q.Server)
		}
		if dials && p.err != nil {
			return p.err
		}
		return &lcfs.Error{Op: "read", Kind: lcfs.Unavailable, Chunk: q.Chunk, Server: q.Server, Err: err}
	}
}

// joinPipeline adds a request to a pipeline. With dials, the caller must open its connection.
func (d *Data) joinPipeline(ctx context.Context, q *request, fresh bool) (p *pipeline, dials bool, err error) {
	s, err := d.awaitAndLockServer(ctx, q.Server)
	if err != nil {
		return nil, false, err
	}
	defer d.mu.Unlock()
	trip := d.expectedRoundTrip(s)
	shares, large := trip >= farFrom && q.isRead() && !fresh, len(q.dst) >= largeRead
	if shares {
		p = s.choosePipeline(large, countLargePipelines(trip, d.far.rate.Load())+d.lossy.Load())
	}
	if p == nil {
		p = &pipeline{server: s, meter: d.meterAt(trip), shared: shares, large: large}
		if dials = fresh || len(s.idle) == 0; dials {
			p.connected = make(chan struct{})
		} else {
			p.setConn(s.takeIdleConn(), nil)
		}
		if p.meter.streams.Add(1); shares {
			s.shared = append(s.shared, p)
		}
	}
	if shares && len(s.idle) == 0 && len(s.shared) < maxIdle && s.mayProbe(time.Now()) {
		d.startProbe(s, true)
	}
	p.requests++
	p.bytes += len(q.dst)
	if q.isRead() {
		s.busy++
	}
	if q.watch != nil {
		q.watch.pipeline.Store(p)
	}
	return p, dials, nil
}

// countLargePipelines returns how many connections to a far server carry large reads. One is best
// for the line: TCP keeps its window wide, and no reader waits for a connection with a narrow one.
// More help if the line is faster than a socket's buffers, or than a disk.
func countLargePipelines(trip time.Duration, rate int64) int64 {
	return 1 + rate/ratePerPipeline + int64(seekTime/trip)
}

// noteLosses adds connections for large reads while packets get lost on a line without a queue, as
// on a radio link. TCP takes each loss for a full line, so one connection would stay slow. d.mu is
// held.
func (d *Data) noteLosses(c *serverConn, now tcpState) {
	if now.outOfOrder > c.outOfOrderAtRead && now.recentTrip < now.leastTrip*3/2 {
		d.lossy.Store(min(d.lossy.Load()+3, maxLossyPipelines))
	} else {
		d.lossy.Store(max(d.lossy.Load()-1, 0))
	}
	c.outOfOrderAtRead = now.outOfOrder
}

// choosePipeline returns the pipeline that a read should join, or nil if the read should begin a
// new one. A read queues rather than wait for a handshake. Data.mu is held.
func (s *server) choosePipeline(large bool, mostLarge int64) (shortest *pipeline) {
	var count int64
	for _, p := range s.shared {
		if p.large == large && p.requests < maxQueued && !p.broken.Load() && !p.late.Load() {
			if count++; shortest == nil || p.bytes < shortest.bytes {
				shortest = p
			}
		}
	}
	if len(s.idle) > 0 && (!large || count < mostLarge) {
		return nil
	}
	return shortest
}

func (p *pipeline) setConn(c *serverConn, err error) {
	if p.conn, p.err = c, err; err != nil {
		p.broken.Store(true)
		return
	}
	c.Progress = func(n int) {
		p.received.Add(int64(n))
		p.meter.received.Add(int64(n))
	}
}

// isConnected reports whether conn may be used.
func (p *pipeline) isConnected() bool {
	if p.connected == nil {
		return true
	}
	select {
	case <-p.connected:
		return p.err == nil
	default:
		return false
	}
}

// abort fails all requests of a connected pipeline.
func (p *pipeline) abort() {
	p.broken.Store(true)
	p.conn.Close()
}

// exchange sends a request, waits for the end of the earlier ones, and receives the answer.
func (p *pipeline) exchange(ctx context.Context, q *request) error {
	if p.connected != nil {
		select {
		case <-p.connected:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	if p.err != nil {
		return p.err
	}
	stop := context.AfterFunc(ctx, func() {
		p.cancelled.Store(true)
		p.abort()
	})
	p.sending.Lock()
	earlier := p.lastDone
	if p.shared {
		p.lastDone = make(chan struct{})
		defer close(p.lastDone)
	}
	p.lastID++
	q.frame.ID, q.sent = p.lastID, p.meter.read()
	err := p.conn.WriteFrame(q.frame, q.Capability)
	p.sending.Unlock()
	if err == nil && earlier != nil {
		if <-earlier; p.broken.Load() {
			err = net.ErrClosed
		}
	}
	if err == nil {
		err = q.receiveAnswer(p.conn.DataConn, p.meter)
	}
	if !stop() || err != nil {
		p.abort()
	}
	return err
}

// receiveAnswer reads the next frame, which must answer q. After an error the connection is
// unusable.
func (q *request) receiveAnswer(conn *wire.DataConn, m *meter) error {
	start := time.Now()
	a, err := conn.ReadFrame(q.quiet)
	if err != nil {
		return err
	}
	q.answer, q.header = a, m.read()
	q.waited = q.header.at.Sub(start)
	limit := uint32(maxReply)
	if q.frame.Op == wire.OpLeaves {
		limit = 1 + 32*(lcfs.MaxChunkSize/lcfs.LeafSize)
	}
	switch {
	case a.ID != q.frame.ID:
		return lcfs.Errorf("receive", lcfs.Corrupt, "an answer to another request")
	case a.Op == wire.OpData && q.isRead() && int(a.Length) == len(q.dst):
		q.payload = q.dst
	case a.Op == wire.OpReply && a.Length <= limit && (!q.isRead() || a.Kind != 0):
		q.payload = make([]byte, a.Length)
	default:
		return lcfs.Errorf("receive", lcfs.Corrupt, "an answer of %d bytes, want %d", a.Length, len(q.dst))
	}
	return conn.ReadPayload(q.payload, q.quiet)
}

// leavePipeline ends a request. The last request of a pipeline releases the connection.
func (d *Data) leavePipeline(p *pipeline, q *request, gotBytes bool) {
	s, end := p.server, p.meter.read()
	d.mu.Lock()
	defer d.mu.Unlock()
	if q.isRead() {
		s.busy--
	}
	if gotBytes {
		if s.isFar() || end.at.Sub(s.measured) >= roundTripLife {
			state := readTCPState(p.conn.socket)
			d.noteRoundTrip(s, state.leastTrip, end.at)
			if p.shared && p.large {
				d.noteLosses(p.conn, state)
			}
		}
		d.noteSource(s, end.at)
		s.noteDurations(q.waited, end.at.Sub(q.sent.at))
		p.meter.noteRate(q.sent, q.header, end, s.roundTrip)
	}
	p.bytes -= len(q.dst)
	if p.requests--; p.requests > 0 {
		return
	}
	p.meter.streams.Add(-1)
	if i := slices.Index(s.shared, p); i >= 0 {
		s.shared = slices.Delete(s.shared, i, i+1)
	}
	if !p.broken.Load() {
		d.keepIdleConn(s, p.conn, false)
	}
}

// exchangeFrames sends a request on a connection without a pipeline, and discards the answer.
func exchangeFrames(conn *wire.DataConn, f wire.Frame, capability []byte, quiet time.Duration) error {
	f.ID = 1
	if err := conn.WriteFrame(f, capability); err != nil {
		return err
	}
	return (&request{frame: f, quiet: quiet}).receiveAnswer(conn, new(meter))
}
