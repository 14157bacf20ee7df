package fusefs

import (
	"context"
	"log/slog"
	"testing"
	"time"
	"unsafe"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"lcfs/pkg/tally"
)

// The operations of these tests.
const (
	opQuick  = 1 // answers at once
	opWaits  = 2 // waits until it is cancelled, or told to end
	opSilent = 3 // waits and does not ask for Done
	opLocks  = 4 // fails if a close may be on its way that was before it
	opLast   = 5 // waits for such closes
	opEager  = 6 // is opWaits for a lock
)

// kernel plays the other side of /dev/fuse on a socket.
type kernel struct {
	t    *testing.T
	fd   int
	conn *conn
	next uint64
	end  chan struct{} // lets one operation end
	wait chan struct{} // tells of each that begins to wait
}

func testConn(t *testing.T, fd int) *conn {
	c, err := newConn(fd, Config{Log: slog.New(slog.DiscardHandler), Tally: new(tally.Counter)})
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func newKernel(t *testing.T) *kernel {
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	k := &kernel{t: t, fd: pair[0], conn: testConn(t, pair[1]),
		end: make(chan struct{}), wait: make(chan struct{}, 100)}
	k.conn.run(func(r *request) fuse.Status {
		r.n = 0
		switch argsOf[fuse.InHeader](r).Opcode {
		case opInterrupt:
			return k.conn.interrupt(r)
		case opEager:
			r.eager = true
			fallthrough
		case opWaits:
			done := r.Done()
			k.wait <- struct{}{}
			select {
			case <-done:
				return fuse.EINTR
			case <-k.end:
			}
		case opSilent:
			<-k.end
		case opLocks:
			if !k.conn.hasHandledCloses(r) {
				return fuse.EAGAIN
			}
		case opLast:
			r.awaitCloses()
		case opRead:
			r.Done()
			k.wait <- struct{}{}
			<-k.end
		}
		return fuse.OK
	}, func() {}, func(context.Context) {})
	return k
}

// send sends a request and gives its number.
func (k *kernel) send(opcode uint32, about uint64) uint64 {
	k.t.Helper()
	k.next += 2
	in := fuse.InterruptIn{InHeader: fuse.InHeader{Opcode: opcode, Unique: k.next}, Unique: about}
	in.Length = uint32(unsafe.Sizeof(in))
	if _, err := unix.Write(k.fd, unsafe.Slice((*byte)(unsafe.Pointer(&in)), unsafe.Sizeof(in))); err != nil {
		k.t.Fatal(err)
	}
	return k.next
}

// expectAnswer reads the next answer.
func (k *kernel) expectAnswer(unique uint64, status fuse.Status) {
	k.t.Helper()
	if got := k.readAnswer(unique); got != status {
		k.t.Errorf("request %d is answered with %d, want %d", unique, got, status)
	}
}

// readAnswer reads the next answer and gives its status.
func (k *kernel) readAnswer(unique uint64) fuse.Status {
	k.t.Helper()
	var out fuse.OutHeader
	if _, err := unix.Read(k.fd, unsafe.Slice((*byte)(unsafe.Pointer(&out)), unsafe.Sizeof(out))); err != nil {
		k.t.Fatal(err)
	}
	if out.Unique != unique {
		k.t.Errorf("request %d is answered, want %d", out.Unique, unique)
	}
	return fuse.Status(-out.Status)
}

// close ends the connection and waits for its goroutines.
func (k *kernel) close() {
	unix.Close(k.fd)
	<-k.conn.ended
}

func TestWaitingRequestsKeepNobodyFromBeingServed(t *testing.T) {
	k := newKernel(t)
	for range 100 {
		k.send(opWaits, 0)
		k.expectAnswer(k.send(opQuick, 0), fuse.OK)
	}
	k.close() // ends those that wait
}

// TestWaitStartsNoReader holds that a program which waits for each answer has the same reader all
// the time, and that its requests wake no other thread.
func TestWaitStartsNoReader(t *testing.T) {
	k := newKernel(t)
	defer k.close()
	for range 10 {
		n := k.send(opWaits, 0)
		<-k.wait
		k.end <- struct{}{}
		k.expectAnswer(n, fuse.OK)
		if readers := k.conn.readers.Load(); readers != 1 {
			t.Fatalf("%d readers", readers)
		}
		if err := k.conn.standby.epollCtl(unix.EPOLL_CTL_DEL, k.conn.fd, 0); err != unix.ENOENT {
			t.Fatalf("the standby still watches for requests: %v", err)
		}
	}
}

func TestOperationThatDoesNotSayThatItWaits(t *testing.T) {
	k := newKernel(t)
	defer k.close()
	silent := k.send(opSilent, 0)
	k.expectAnswer(k.send(opQuick, 0), fuse.OK) // once watch has noticed
	k.end <- struct{}{}
	k.expectAnswer(silent, fuse.OK)
	k.expectAnswer(k.send(opQuick, 0), fuse.OK)
}

func TestInterrupt(t *testing.T) {
	k := newKernel(t)
	defer k.close()
	k.expectAnswer(k.send(opInterrupt, 12345), fuse.EAGAIN) // nothing of that number waits

	hit, spared := k.send(opWaits, 0), k.send(opWaits, 0)
	<-k.wait
	<-k.wait
	setWaited := func(d time.Duration) {
		k.conn.mu.Lock()
		defer k.conn.mu.Unlock()
		for _, w := range k.conn.waiting {
			w.waited = d
		}
	}
	setWaited(-time.Hour) // out of reach of the real clock
	k.send(opInterrupt, hit)
	k.expectAnswer(k.send(opQuick, 0), fuse.OK)
	k.conn.checkWaiting() // too early
	k.expectAnswer(k.send(opQuick, 0), fuse.OK)
	setWaited(patience)
	k.conn.checkWaiting()
	k.expectAnswer(hit, fuse.EINTR)
	k.end <- struct{}{}
	k.expectAnswer(spared, fuse.OK)
}

// conn.startReader counts a reader before the reader runs. If the only other reader leaves at that
// moment, no goroutine reads, and the connection must survive all the same.
func TestReaderLeavesBeforeTheNextBegins(t *testing.T) {
	k := newKernel(t)
	defer k.close()
	k.conn.readers.Add(1)
	for k.conn.readers.Load() > 1 {
		k.expectAnswer(k.send(opQuick, 0), fuse.OK)
	}
	k.conn.readers.Add(-1)
	k.conn.startReader()
	k.expectAnswer(k.send(opQuick, 0), fuse.OK)
}

// TestClosesBeforeLock asks for a lock while an earlier request about the file is being handled, or
// waits. It may be the close that gives the lock back, or a read that keeps the close back.
func TestClosesBeforeLock(t *testing.T) {
	k := newKernel(t)
	defer k.close()
	for range 2 * inOrder { // more than are known
		k.expectAnswer(k.send(opQuick, 0), fuse.OK)
	}
	k.expectAnswer(k.send(opLocks, 0), fuse.OK)
	for _, earlier := range []uint32{opSilent, opRead} {
		n := k.send(earlier, 0)
		if earlier == opRead {
			<-k.wait
		}
		k.expectAnswer(k.send(opLocks, 0), fuse.EAGAIN)
		k.end <- struct{}{}
		k.expectAnswer(n, fuse.OK)
		for k.readAnswer(k.send(opLocks, 0)) != fuse.OK { // its goroutine has still to note that
		}
	}
	k.next += 2 // the program was killed before anybody read its request
	k.expectAnswer(k.send(opLocks, 0), fuse.EAGAIN)
	k.expectAnswer(k.send(opLast, 0), fuse.OK)
	k.expectAnswer(k.send(opLocks, 0), fuse.OK)
}
