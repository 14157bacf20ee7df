package fusefs

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"
	"unsafe"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"lcfs/fs/internal/caller"
	"lcfs/fs/internal/ops"
	"lcfs/fs/internal/waits"
	"lcfs/internal/handover"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/tally"
	"lcfs/pkg/wait"
)

const (
	patience  = 3 * time.Second      // how long a request may wait before a signal ends it
	spares    = 8                    // buffers kept for later readers
	lookEvery = 5 * time.Millisecond // how often a busy reader checks whether it needs help
)

// conn is one mount's connection with the kernel. It owns the descriptor and the reader goroutines,
// and tracks the waiting requests and the attributes sent to the kernel. It knows nothing of files.
// conn is safe for concurrent use.
type conn struct {
	fd           int      // of /dev/fuse
	top          lcfs.Ino // the directory at the mount point
	isLocal      bool     // see Config
	log          *slog.Logger
	do           func(*request) fuse.Status // handles a request; set by run
	longSetxattr bool                       // as the kernel says in its first request
	mapsDirect   bool                       // likewise; see handles
	idmapped     bool                       // likewise: idmapped mounts are allowed; see uidInHeader
	owners       ops.Owners                 // translates the ids in requests and answers
	receivers    attrReceivers
	tally        *tally.Counter
	loops        *wait.Loops
	uploads      *waits.Uploads
	holder       handover.Holder // nil: the mount ends with this process
	buffers      inBuffers

	budget          *waitBudget
	waitsForServers func() bool
	mostReaders     int // each has two buffers

	interruptionOf func(thread uint32) caller.Interruption
	keepLocks      func(lcfs.Ino) // see ops.Volume.KeepLocksUntilDecided

	running sync.WaitGroup
	ended   chan struct{} // closed when all goroutines have ended
	usable  sync.RWMutex  // read-locked to use fd outside these goroutines; close locks it for good
	spare   chan *request
	readers atomic.Int32 // goroutines that read requests and answer them at once
	reading atomic.Int32 // readers that are inside read(2), or wait for the budget
	standby standby      // armed while there is no reader
	order   requestOrder
	closes  closeOrder

	ending        atomic.Bool // set by Server.PreferWriteBack
	onlyWriteBack atomic.Bool // all other requests fail
	uncached      atomic.Bool // the kernel may cache no further names and attributes; see rightsRecheck

	mu      sync.Mutex
	waiting map[uint64]*call // requests that wait, by the kernel's number; guarded by mu
	dead    bool             // guarded by mu
	lost    chan struct{}    // closed when dead is set
	// the seconds that remain of exitSeconds since the last kill; guarded by mu
	exitsExpected int
}

func newConn(fd int, cfg Config) (*conn, error) {
	standby, err := newStandby(fd)
	if err != nil {
		return nil, err
	}
	if cfg.Holder == nil {
		cfg.Shared = handover.New() // only for the buffers
	}
	limit := cmp.Or(cfg.MemoryLimit, defaultBudget)
	return &conn{fd: fd, log: cfg.Log, tally: cfg.Tally, holder: cfg.Holder, standby: standby, owners: cfg.Owners,
		budget: newWaitBudget(limit), waitsForServers: cfg.WaitsForServers, mostReaders: int(limit / maxWrite / 2),
		buffers: inBuffers{cfg.Shared, make(chan *inBuffer, spares)}, ended: make(chan struct{}),
		spare: make(chan *request, spares), waiting: map[uint64]*call{}, lost: make(chan struct{}),
		top: cmp.Or(cfg.Top, lcfs.RootIno), isLocal: cfg.IsLocal, interruptionOf: caller.InterruptionOf,
		uploads: cfg.Uploads, loops: cfg.Loops}, nil
}

// nodeOf returns the kernel's number for an inode. The kernel calls the top of every mount 1, so
// these two numbers change places. stat(2) still shows the inode's own number.
func (c *conn) nodeOf(ino lcfs.Ino) uint64 {
	switch ino {
	case c.top:
		return fuse.FUSE_ROOT_ID
	case fuse.FUSE_ROOT_ID:
		return uint64(c.top)
	}
	return uint64(ino)
}

// inoOf is the inverse of nodeOf.
func (c *conn) inoOf(node uint64) lcfs.Ino { return lcfs.Ino(c.nodeOf(lcfs.Ino(node))) }

// close releases the descriptor and the buffers.
func (c *conn) close() {
	c.usable.Lock()
	c.standby.close()
	unix.Close(c.fd)
	for len(c.spare) > 0 {
		(<-c.spare).free()
	}
	if c.buffers.close(); c.holder == nil {
		c.buffers.shared.Close()
	}
}

// run starts all goroutines, which end with the connection. do handles a request. The first reader
// calls first before it reads. The context of everySecond ends shortly after the connection.
func (c *conn) run(do func(*request) fuse.Status, first func(), everySecond func(context.Context)) {
	c.do = do
	// tickEverySecond keeps running above zero until the end: the last reader may leave just as the
	// next starts
	c.running.Go(func() { c.tickEverySecond(everySecond) })
	c.readers.Add(1)
	c.running.Go(func() {
		first()
		c.runReader()
	})
	c.running.Go(c.standBy)
	go func() {
		c.running.Wait()
		c.close()
		close(c.ended)
	}()
}

func (c *conn) startReader() {
	c.readers.Add(1)
	c.running.Go(c.runReader)
}

// standBy becomes a reader when the kernel has a request and all readers have left to wait.
func (c *conn) standBy() {
	for c.standby.wait() {
		if c.readers.CompareAndSwap(0, 1) {
			c.running.Go(c.standBy)
			c.runReader()
			return
		}
	}
}

// runReader runs a reader that the caller has already counted in readers.
func (c *conn) runReader() {
	r := c.getRequest()
	c.serveRequests(r)
	c.putRequest(r)
}

// serveRequests reads and answers requests until the mount has gone or the other readers suffice.
func (c *conn) serveRequests(r *request) {
	looked, busy := time.Now(), false
	for c.readRequest(r) {
		status := c.do(r)
		// Count the readers and poll before answering: the program may send its next request before
		// this goroutine continues, and that request is no reason for another reader.
		var readers int32 // including this reader; set only if the request has waited
		if r.hasWaited() {
			if readers = c.readers.Add(1); readers == 1 {
				c.standby.disarm()
			}
		}
		look := r.readAt.Sub(looked) >= lookEvery
		pending := look && c.hasPendingRequest()
		r.answer(status)
		r.ownNote.End()
		r.fitted.Drop()
		c.order.markHandled(r.unique)
		now := time.Now()
		c.tally.Add(r.kind, now.Sub(r.readAt))
		if readers > 0 {
			if c.endWait(r.call); r.spareBuffer != nil {
				r.buffer = nil
			}
			r.call = &call{}
			if readers > 2 && c.removeSpareReader() {
				return
			}
		}
		c.pollBriefly(r, now)
		if !look {
			continue
		}
		looked = now
		// Without a yield, Go's monitor suspects a hanging system call every 10 ms and polls, which
		// costs 8% of the CPU time.
		runtime.Gosched()
		if pending && busy && int(c.readers.Load()) < min(runtime.GOMAXPROCS(0), c.mostReaders) {
			c.startReader()
		}
		if busy = pending; !pending && c.removeSpareReader() {
			return
		}
	}
	c.readers.Add(-1)
}

// removeSpareReader removes a reader from the count, unless it is the only one, and reports whether
// it did.
func (c *conn) removeSpareReader() bool {
	for {
		n := c.readers.Load()
		if n <= 1 {
			return false
		}
		if c.readers.CompareAndSwap(n, n-1) {
			return true
		}
	}
}

// readRequest returns false if the mount has gone.
func (c *conn) readRequest(r *request) bool {
	if r.buffer == nil {
		r.buffer = c.buffers.get()
	}
	for {
		c.reading.Add(1)
		c.budget.awaitRoom()
		n, err := unix.Read(c.fd, r.buffer.b)
		c.reading.Add(-1)
		switch {
		case n > 0:
			r.placeInput(n, c)
			c.beginCall(r)
			return true
		case err == unix.EINTR, err == unix.EAGAIN, err == unix.ENOENT:
			// ENOENT: the request was interrupted before it was read
		case err == unix.ENODEV || err == nil:
			c.markDead()
			return false
		default:
			c.log.Error("cannot read the kernel's requests", "err", err)
			c.markDead()
			return false
		}
	}
}

// beginCall begins the call of the request in r.in.
func (c *conn) beginCall(r *request) {
	h := argsOf[fuse.InHeader](r)
	r.conn, r.unique, r.opcode, r.node, r.thread = c, h.Unique, h.Opcode, h.NodeId, h.Pid
	r.readAt, r.kind, r.brief, r.writesBack = time.Now(), tally.None, false, r.isWriteBack()
	r.eager, r.purpose, r.target = r.mayWaitForLock(), r.findPurpose(), r.targetIno()
	r.uid = r.uidInHeader()
	if r.wakesMount() {
		c.loops.Wake()
	}
	r.guard.Init(c.lost)
	r.cost, r.oldPages = int64(waitCost+cap(r.in)+r.written), r.payload(maxWrite)[page:max(page, r.written)]
	if c.holder != nil {
		r.note = &r.ownNote
		r.note.Begin(c.buffers.shared, h.Unique)
	}
}

// wakesMount reports whether a request ends a rest by itself. The kernel forgets inodes at any
// time, and syncs all filesystems before the machine sleeps. An extended attribute may be a query.
// These requests wake the mount only if they need the volume.
func (c *call) wakesMount() bool {
	switch c.opcode {
	case opForget, opBatchForget, opSyncfs, opGetxattr:
		return false
	}
	return true
}

// answer sends the result or the error. It ignores a failed write: the request may have been
// interrupted, or the mount may have gone.
func (r *request) answer(status fuse.Status) {
	if status == noReply {
		return
	}
	h := (*fuse.OutHeader)(unsafe.Pointer(&r.out[0]))
	r.written = max(r.written, r.n)
	if status != fuse.OK {
		r.n = 0
	}
	size := int(unsafe.Sizeof(*h)) + r.n
	*h = fuse.OutHeader{Length: uint32(size), Status: -int32(status), Unique: argsOf[fuse.InHeader](r).Unique}
	if size <= 16*page { // never blocks, so the scheduler need not know
		unix.RawSyscall(unix.SYS_WRITE, uintptr(r.conn.fd), uintptr(unsafe.Pointer(h)), uintptr(size))
		return
	}
	_, _ = unix.Write(r.conn.fd, r.out[:size])
}

// writeStatus sends an answer that has only an error.
func (c *conn) writeStatus(unique uint64, status unix.Errno) error {
	h := fuse.OutHeader{Status: -int32(status), Unique: unique}
	h.Length = uint32(unsafe.Sizeof(h))
	_, err := unix.Write(c.fd, bytesOf(&h))
	return err
}

// beginWait is called when a request begins to wait. It returns false if the mount has gone, so
// that no answer is needed.
func (c *conn) beginWait(w *call) bool {
	c.budget.charge(w)
	c.mu.Lock()
	c.waiting[w.unique] = w
	if w.mayMissKill() {
		c.checkKillSoon(w)
	}
	dead := c.dead
	c.mu.Unlock()
	c.order.markHandled(w.unique)
	if w.spareBuffer != nil {
		c.buffers.put(w.spareBuffer)
	}
	if w.begunToWait != nil {
		close(w.begunToWait)
	}
	if c.readers.Add(-1) == 0 && c.standby.arm() != nil {
		c.startReader()
	}
	return !dead
}

// endWait is called when a request that has waited is answered.
func (c *conn) endWait(w *call) {
	c.mu.Lock()
	delete(c.waiting, w.unique)
	c.mu.Unlock()
	c.budget.refund(w)
	w.cancel()
}

// markDead ends all requests that wait.
func (c *conn) markDead() {
	c.mu.Lock()
	if !c.dead {
		c.dead = true
		close(c.lost)
		c.standby.end()
		c.budget.liftLimit()
	}
	c.mu.Unlock()
	for _, w := range c.listWaiting() {
		w.cancel()
	}
}

func (c *conn) listWaiting() []*call {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Collect(maps.Values(c.waiting))
}

func (c *conn) cancelBriefCalls() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, w := range c.waiting {
		if w.brief {
			w.cancel()
		}
	}
}

// tickEverySecond checks the waiting requests and calls everySecond, until the mount has gone.
func (c *conn) tickEverySecond(everySecond func(context.Context)) {
	tick := c.loops.NewTicker(time.Second)
	defer tick.Stop()
	ctx, cancel := context.WithCancel(context.Background())
	// locks that everySecond has not released by then end with the session
	defer func() { time.AfterFunc(patience, cancel) }()
	for {
		select {
		case <-c.lost:
			return
		case <-tick.C:
			c.checkWaiting()
			c.clearWayForWriteBack()
			c.buffers.shared.Trim()
			c.running.Go(func() { everySecond(ctx) })
		}
	}
}

// checkWaiting starts a reader if none is reading, which happens when an operation waits without
// calling Done. It then looks for signals. The mount stays awake while a program waits.
func (c *conn) checkWaiting() {
	if slices.ContainsFunc(c.listWaiting(), (*call).wakesMount) {
		c.loops.Wake()
	}
	if c.reading.Load() == 0 {
		c.startReader()
	}
	if c.budget.isSpent() {
		c.standInForReaders()
	}
	c.checkSignals()
}
