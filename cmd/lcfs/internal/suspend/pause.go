package suspend

import (
	"context"
	"os"
	"runtime"
	"slices"
	"sync/atomic"
	"time"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
)

const (
	interval = 5 * time.Millisecond // between two searches
	// so many searches in a row must find no thread, because a program may rest between its calls
	quietSearches = 50
	// for calls that do not return; a mount takes up to 4 s to end one that waits for servers
	patience = 8 * time.Second
)

// Pause stops all threads that use a mount, now and later, until this process ends. It returns when
// it has found none for a while, or else with the programs whose calls do not end. It needs root.
// needed names the units of systemd that have to run for the sleep.
func Pause(ctx context.Context, needed []string) (waiting []string, err error) {
	mounts, err := mountinfo.GetMounts(mountinfo.FSTypeFilter("fuse.lcfs"))
	if len(mounts) == 0 {
		return nil, err
	}
	s := search{spared: slices.Concat(needed, servers)}
	for _, m := range mounts {
		s.devices = append(s.devices, unix.Mkdev(uint32(m.Major), uint32(m.Minor)))
	}
	var latest atomic.Pointer[[]string]
	latest.Store(new([]string))
	quiet, tids := make(chan struct{}, 1), make(chan int)
	go stopThreads(tids)
	go func() { // a search can hang, for example on a program that is being loaded from a mount
		for calm := 0; ; time.Sleep(interval) {
			found := s.findCallers(tids)
			latest.Store(&found)
			if calm++; len(found) > 0 {
				calm = 0
			} else if calm == quietSearches && len(quiet) == 0 {
				quiet <- struct{}{}
			}
		}
	}()
	select {
	case <-quiet:
		return nil, nil
	case <-time.After(patience):
		return *latest.Load(), nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// stopThreads makes threads stop at the end of their system calls. The kernel lets them go on when
// this goroutine's thread ends. So that thread does nothing else: a search might hang where not
// even SIGKILL ends it.
func stopThreads(tids <-chan int) {
	runtime.LockOSThread()
	// A mount knows the pause by this name, whatever the program's file is called.
	_ = os.WriteFile("/proc/thread-self/comm", []byte("lcfs-sleep"), 0) // the usual name "lcfs" does, too
	for tid := range tids {
		// These fail if the thread has ended, or has a debugger, such as this one. Nothing here may
		// wait for the thread: that would swallow the signal at which it has stopped.
		if unix.PtraceSeize(tid) == nil {
			_ = unix.PtraceInterrupt(tid)
		}
	}
}
