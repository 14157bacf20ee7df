package fusefs

import (
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"lcfs/fs/internal/caller"
)

// See "Signals" in the package comment.

// exitSeconds is for how long after a kill the mount needs no patience to find the next one. A
// killed program may close thousands of files, and others may wait behind it in the kernel.
const exitSeconds = 3

// purpose names the requests that go on waiting after a signal with a handler, even if they have no
// change.
type purpose uint8

const (
	otherPurpose purpose = iota
	syncs                // programs take any error of fsync for lost data
	releases             // close and unlock take effect in any case
	triesLock            // unlike a wait for a lock, no program expects EINTR from it
	readsPages           // an error gives a mapping SIGBUS
)

func (r *request) findPurpose() purpose {
	switch r.opcode {
	case opFsync, opFsyncDir:
		return syncs
	case opFlush:
		return releases
	case opSetlk, opSetlkw:
		if argsOf[fuse.LkIn](r).Lk.Typ == unix.F_UNLCK {
			return releases
		}
		if r.opcode == opSetlk {
			return triesLock
		}
	case opRead: // only reads that bypass the pages name their owner
		if argsOf[fuse.ReadIn](r).ReadFlags&fuse.READ_LOCKOWNER == 0 {
			return readsPages
		}
	}
	return otherPurpose
}

// interrupt records that a signal came for a waiting request.
func (c *conn) interrupt(r *request) fuse.Status {
	c.mu.Lock()
	defer c.mu.Unlock()
	w := c.waiting[argsOf[fuse.InterruptIn](r).Unique]
	if w == nil {
		return fuse.EAGAIN // the kernel asks again, unless the request is answered before
	}
	w.noteSignal()
	c.checkKillSoon(w)
	return noReply
}

// noteSignal records the first signal of a waiting request. The caller holds conn.mu.
func (c *call) noteSignal() {
	c.interrupted = true
	if c.eager {
		c.cancelIfUnchanged()
	}
}

// cancelIfUnchanged ends the request's waits, unless its change may take effect. It reports whether
// it has done so.
func (c *call) cancelIfUnchanged() bool {
	isUnchanged := c.guard.TryInterrupt()
	if isUnchanged {
		c.cancel()
	}
	return isUnchanged
}

// checkSignals is called every second, and looks for the signals of programs that have waited for
// longer than patience. Each check counts as a second, so a stall of the process is no wait.
func (c *conn) checkSignals() {
	var interrupted, unreported []*call
	c.mu.Lock()
	c.exitsExpected = max(0, c.exitsExpected-1)
	for _, w := range c.waiting {
		w.waited += time.Second
		switch {
		case w.waited <= patience:
		case w.interrupted:
			interrupted = append(interrupted, w)
		case w.mayMissKill():
			unreported = append(unreported, w)
		}
	}
	c.mu.Unlock()
	for _, w := range interrupted {
		c.checkInterrupted(w)
	}
	for _, w := range unreported {
		c.checkKill(w)
	}
}

// checkInterrupted ends the wait of a request if a signal of its program asks for that.
func (c *conn) checkInterrupted(w *call) {
	switch why := c.interruptionOf(w.thread); {
	case why == caller.Killed:
		c.endKilledCall(w)
	case why == caller.Paused, why == caller.Hidden:
		if !w.cancelIfUnchanged() && w.purpose == releases { // a repeated release does no harm
			c.answerEarly(w)
		}
	case w.eager, why == caller.AskedToEnd && w.purpose == otherPurpose:
		w.cancelIfUnchanged()
	}
}

// mayMissKill reports whether the kernel may report no signal of a program that is being killed. A
// program that exits has taken its signal. And a program waits for a page, not for the READ.
func (c *call) mayMissKill() bool { return c.opcode == opFlush || c.purpose == readsPages }

// checkKillSoon calls checkKill if another program has just been killed. The caller holds mu.
func (c *conn) checkKillSoon(w *call) {
	if c.exitsExpected > 0 {
		c.running.Go(func() { c.checkKill(w) })
	}
}

// checkKill ends the wait of a request if its program is being killed.
func (c *conn) checkKill(w *call) {
	if c.interruptionOf(w.thread) == caller.Killed {
		c.endKilledCall(w)
	}
}

// endKilledCall lets a killed program go, which the kernel does only after an answer. A handler
// without a change is cancelled, and has until the next check to answer by itself.
func (c *conn) endKilledCall(w *call) {
	c.mu.Lock()
	c.exitsExpected = exitSeconds
	c.mu.Unlock()
	w.guard.ForbidChanges()
	isFirstCheck := !w.killed.Swap(true)
	mayChangeFiles := w.guard.HasChange() || w.purpose == syncs || w.purpose == releases
	if isFirstCheck && mayChangeFiles {
		c.keepLocks(w.target)
	}
	if !w.cancelIfUnchanged() || !isFirstCheck {
		c.answerEarly(w)
	}
}

// answerEarly answers a request whose handler goes on; see filesystem.discardAnswer. After EINTR,
// the kernel looks the request's names up again, and detaches no mounts below them.
func (c *conn) answerEarly(w *call) {
	if w.claimAnswer() {
		_ = c.writeStatus(w.unique, unix.EINTR) // fails if the mount has gone
	}
}

// claimAnswer reports whether the caller is the one to answer the request.
func (c *call) claimAnswer() bool { return !c.answered.Swap(true) }
