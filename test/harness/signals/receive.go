package signals

import (
	"os"
	"strconv"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

const period = 100 * time.Millisecond

// Receive sends SIGALRM to each thread of this process every 100 ms, until the process ends. A
// signal to the whole process could miss the thread that is in a call. Go's handler ignores the
// signal; restart says whether that handler has SA_RESTART.
func Receive(restart bool) error {
	if err := setRestart(restart); err != nil {
		return err
	}
	go func() {
		for range time.Tick(period) {
			threads, err := os.ReadDir("/proc/self/task")
			if err != nil {
				panic(err)
			}
			for _, thread := range threads {
				id, _ := strconv.Atoi(thread.Name())           // it is a number
				_ = unix.Tgkill(os.Getpid(), id, unix.SIGALRM) // the thread may have ended
			}
		}
	}()
	return nil
}

// action is the kernel's struct sigaction.
type action struct {
	handler, flags uintptr
	rest           [3]uint64
}

func setRestart(restart bool) error {
	const saRestart = 0x10000000
	var a action
	if err := exchangeAction(nil, &a); err != nil {
		return err
	}
	a.flags &^= saRestart
	if restart {
		a.flags |= saRestart
	}
	return exchangeAction(&a, nil)
}

func exchangeAction(next, old *action) error {
	const maskSize = 8
	_, _, errno := unix.Syscall6(unix.SYS_RT_SIGACTION, uintptr(unix.SIGALRM),
		uintptr(unsafe.Pointer(next)), uintptr(unsafe.Pointer(old)), maskSize, 0, 0)
	if errno != 0 {
		return os.NewSyscallError("rt_sigaction", errno)
	}
	return nil
}
