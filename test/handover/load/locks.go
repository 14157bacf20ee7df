package main

import (
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sys/unix"
)

// lockKind is a way to lock a file. The file has the name of the kind.
type lockKind struct {
	name      string
	set, wait int // commands of fcntl; 0 for flock
}

var lockKinds = []lockKind{{name: "flock"}, {"fcntl", unix.F_SETLK, unix.F_SETLKW},
	{"ofd", unix.F_OFD_SETLK, unix.F_OFD_SETLKW}}

// lock sets or removes a lock on ten bytes, or with flock on the file. how is F_WRLCK, F_RDLCK or
// F_UNLCK.
func (k lockKind) lock(fd int, how int16, at int64, wait bool) error {
	command := k.set
	operation := map[int16]int{unix.F_WRLCK: unix.LOCK_EX, unix.F_RDLCK: unix.LOCK_SH, unix.F_UNLCK: unix.LOCK_UN}[how]
	if wait {
		command = k.wait
	} else {
		operation |= unix.LOCK_NB
	}
	for {
		var err error
		if k.set == 0 {
			err = unix.Flock(fd, operation)
		} else {
			err = unix.FcntlFlock(uintptr(fd), command, &unix.Flock_t{Type: how, Start: at, Len: 10})
		}
		if !wait || !errors.Is(err, unix.EINTR) { // the runtime sends signals
			return err
		}
	}
}

func (w *worker) lock(k lockKind, fd int, how int16, at int64) {
	w.mustCall(fmt.Sprint(k.name, " ", fd, " type ", how, " at ", at), func() error { return k.lock(fd, how, at, false) })
}

// holdLocks holds a lock of each kind from start to end. Beside each range lock, it takes and
// returns another one all the time.
func holdLocks(w *worker) {
	w.enterDir("locks", false)
	var fds []int
	for _, k := range lockKinds {
		fd := w.create(k.name)
		w.lock(k, fd, unix.F_WRLCK, 0)
		fds = append(fds, fd)
	}
	w.repeatRounds(30*time.Millisecond, func(round int) {
		for i, k := range lockKinds[1:] {
			w.lock(k, fds[1+i], []int16{unix.F_WRLCK, unix.F_RDLCK, unix.F_UNLCK}[round%3], 10)
		}
	})
	for i, fd := range fds {
		w.write(fd, []byte(lockKinds[i].name), 0) // tells a waiter that its turn has come
		w.close(fd)
	}
}

// tryLocks must never get a lock of the locker.
func tryLocks(w *worker) {
	w.enterDir("locks", true)
	w.repeatRounds(50*time.Millisecond, func(int) {
		for _, k := range lockKinds {
			fd := w.open(k.name, unix.O_RDWR)
			err := w.timeCall(k.name+" of the locker", func() error { return k.lock(fd, unix.F_RDLCK, 0, false) })
			if !errors.Is(err, unix.EAGAIN) {
				w.fail("%s beside the locker's lock: %v, want EAGAIN", k.name, err)
			}
			w.close(fd)
		}
	})
}

// awaitLock waits for a lock of the locker in one system call, from start to end.
func awaitLock(w *worker) {
	w.enterDir("locks", false)
	k := lockKinds[w.numberInName()]
	fd := w.open(k.name, unix.O_RDWR)
	w.reportRound()
	must(k.lock(fd, unix.F_WRLCK, 0, true))
	w.expectBytes("the file that the locker writes before it unlocks", fd, 0, []byte(k.name))
}

// countUnderLock adds to counters together with another worker. A lock that fails loses a count,
// and a lock that stays blocks the workers.
func countUnderLock(w *worker) {
	w.enterDir("counters", w.numberInName() == 1)
	saveState(w.name, w.repeatRounds(50*time.Millisecond, func(int) {
		for _, k := range lockKinds {
			fd := w.open(k.name, unix.O_RDWR|unix.O_CREAT)
			w.mustCall(k.name+" and wait", func() error { return k.lock(fd, unix.F_WRLCK, 0, true) })
			w.write(fd, binary.BigEndian.AppendUint64(nil, w.readCounter(fd)+1), 0)
			if w.IntN(2) == 0 {
				w.lock(k, fd, unix.F_UNLCK, 0)
			}
			w.close(fd)
		}
	}))
}

func (w *worker) readCounter(fd int) uint64 {
	if b := w.readUncached(fd, 0, 8); len(b) > 0 {
		return binary.BigEndian.Uint64(b)
	}
	return 0
}

func checkCounters(w *worker) {
	var first, second uint64
	loadState("counter-0", &first)
	loadState("counter-1", &second)
	w.enterDir("counters", false)
	for _, k := range lockKinds {
		fd := w.open(k.name, unix.O_RDONLY)
		if got := w.readCounter(fd); got != first+second {
			exitWithError("the counter under %s is %d, want %d", k.name, got, first+second)
		}
		w.close(fd)
	}
}
