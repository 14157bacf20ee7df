package fusefs

import (
	"testing"
	"time"
	"unsafe"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"lcfs/fs/internal/caller"
	"lcfs/pkg/lcfs"
)

// outcome is what the checks of one second do to a waiting request.
type outcome struct{ isCancelled, isAnswered, keepsLocks bool }

// newLateCall returns a request that has waited long, and a function that runs the next checks.
func newLateCall(t *testing.T, opcode uint32, why caller.Interruption) (*call, func() outcome) {
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		t.Fatal(err)
	}
	c := testConn(t, pair[1])
	t.Cleanup(func() {
		c.close()
		unix.Close(pair[0])
	})
	r := &request{call: &call{}, in: make([]byte, shortRequest), out: make([]byte, 2*maxWrite)}
	*argsOf[fuse.InHeader](r) = fuse.InHeader{Opcode: opcode, Unique: 2}
	c.beginCall(r)
	w := r.call
	w.done, w.waited, w.interrupted = make(chan struct{}), time.Hour, true
	c.waiting[w.unique] = w
	c.interruptionOf = func(uint32) caller.Interruption { return why }
	return w, func() (o outcome) {
		c.keepLocks = func(lcfs.Ino) { o.keepsLocks = true }
		c.checkSignals()
		n, _ := unix.Read(pair[0], make([]byte, unsafe.Sizeof(fuse.OutHeader{})))
		o.isCancelled, o.isAnswered = w.Err() != nil, n > 0
		return o
	}
}

// TestSignalRules has the table of the package comment.
func TestSignalRules(t *testing.T) {
	waits, cancelled := outcome{}, outcome{isCancelled: true}
	for _, row := range []struct {
		opcode    uint32
		hasChange bool
		why       caller.Interruption
		want      outcome
	}{
		{opLookup, false, caller.Harmless, waits},
		{opLookup, false, caller.AskedToEnd, cancelled},
		{opLookup, false, caller.Paused, cancelled},
		{opLookup, false, caller.Hidden, cancelled},
		{opLookup, false, caller.Killed, cancelled},
		{opMkdir, true, caller.AskedToEnd, waits},
		{opMkdir, true, caller.Paused, waits},
		{opMkdir, true, caller.Hidden, waits},
		{opMkdir, true, caller.Killed, outcome{isAnswered: true, keepsLocks: true}},
		{opFsync, false, caller.AskedToEnd, waits},
		{opFsyncDir, false, caller.AskedToEnd, waits},
		{opFsync, false, caller.Paused, cancelled},
		{opFsync, false, caller.Killed, outcome{isCancelled: true, keepsLocks: true}},
		{opFlush, false, caller.AskedToEnd, waits},
		{opFlush, true, caller.Paused, outcome{isAnswered: true}},
		{opSetlk, false, caller.AskedToEnd, waits},
		{opSetlkw, false, caller.Harmless, cancelled},
		{opSetlkw, true, caller.Harmless, waits},
		{opRead, false, caller.AskedToEnd, waits},
	} {
		w, check := newLateCall(t, row.opcode, row.why)
		if row.hasChange {
			_ = w.guard.BeginChange()
		}
		if got := check(); got != row.want {
			t.Errorf("%+v: %+v", row, got)
		}
	}
}

// TestStuckHandlerIsAnswered has a handler of a killed program that ignores its context.
func TestStuckHandlerIsAnswered(t *testing.T) {
	w, check := newLateCall(t, opGetattr, caller.Killed)
	for i, want := range []bool{false, true, false} {
		if got := check(); got.isAnswered != want {
			t.Errorf("check %d: %+v", i, got)
		}
	}
	if w.claimAnswer() {
		t.Error("the handler answers, too")
	}
}

// TestCloseWithoutSignal ends only the close of a program that exits on a signal.
func TestCloseWithoutSignal(t *testing.T) {
	for _, why := range []caller.Interruption{caller.Killed, caller.Hidden, caller.Paused} {
		w, check := newLateCall(t, opFlush, why)
		w.interrupted = false
		if got := check(); got.isCancelled != (why == caller.Killed) {
			t.Errorf("interruption %d: %+v", why, got)
		}
	}
}

// TestKillAfterKill has a killed program that has waited in the kernel, behind another one.
func TestKillAfterKill(t *testing.T) {
	w, check := newLateCall(t, opLookup, caller.Killed)
	c := w.conn
	check()
	next := &call{conn: c, unique: 4, done: make(chan struct{})}
	c.waiting[next.unique] = next
	c.interrupt(&request{in: bytesOf(&fuse.InterruptIn{Unique: next.unique})})
	if c.running.Wait(); next.Err() == nil {
		t.Error("the second program waits for as long as the first one")
	}
}

func TestEndOfMountHidesNoChange(t *testing.T) {
	r, interrupted := &request{call: &call{}}, lcfs.E("append", lcfs.Interrupted, nil)
	if err := r.adjustInterruption(interrupted); lcfs.KindOf(err) != lcfs.Interrupted {
		t.Errorf("a request without a change gets %v", err)
	}
	_ = r.guard.BeginChange()
	if err := r.adjustInterruption(interrupted); err == nil || lcfs.KindOf(err) == lcfs.Interrupted {
		t.Errorf("a request with a change gets %v", err)
	}
}
