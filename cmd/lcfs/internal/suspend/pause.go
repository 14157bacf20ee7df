package suspend

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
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
func Pause(ctx context.Context) (waiting []string, err error) {
	mounts, err := mountinfo.GetMounts(mountinfo.FSTypeFilter("fuse.lcfs"))
	if len(mounts) == 0 {
		return nil, err
	}
	var devices []uint64
	for _, m := range mounts {
		devices = append(devices, unix.Mkdev(uint32(m.Major), uint32(m.Minor)))
	}
	var latest atomic.Pointer[[]string]
	latest.Store(new([]string))
	quiet := make(chan struct{}, 1)
	go func() { // a search can hang, for example on a program that is being loaded from a mount
		runtime.LockOSThread()
		for calm := 0; ; time.Sleep(interval) {
			found := stopCallers(devices)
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

// stopCallers makes each thread that uses a mount stop at the end of its system call. It returns
// the programs of these threads, which have not stopped yet.
func stopCallers(devices []uint64) (programs []string) {
	threads, _ := filepath.Glob("/proc/[0-9]*/task/*") // the pattern is well-formed
	self := fmt.Sprintf("/proc/%d/", os.Getpid())
	for _, dir := range threads {
		tid, _ := strconv.Atoi(filepath.Base(dir))
		// the first process is systemd, which has to start the sleep
		if tid == 1 || strings.HasPrefix(dir, self) || !usesMount(dir, devices) {
			continue
		}
		// These fail if the thread has ended, or has a debugger, such as this one. Nothing here may
		// wait for the thread: that would swallow the signal at which it has stopped.
		if unix.PtraceSeize(tid) == nil {
			_ = unix.PtraceInterrupt(tid)
		}
		programs = append(programs, fmt.Sprintf("%q (%d)", strings.TrimSpace(read(dir+"/comm")), tid))
	}
	return programs
}

// usesMount reports whether the thread with this directory in /proc may be calling a mount. The
// kernel shows neither which FUSE filesystem a thread waits for, nor whose page it waits for. So a
// thread counts if it waits for any FUSE answer, or if it is busy and has a file of a mount.
func usesMount(thread string, devices []uint64) bool {
	stat := read(thread + "/stat")
	_, state, _ := strings.Cut(stat[strings.LastIndexByte(stat, ')')+1:], " ") // behind the program's name
	busy := strings.HasPrefix(state, "R") || strings.HasPrefix(state, "D")
	place := read(thread + "/wchan")
	// the compiler may have merged the first function into its caller
	asks := place == "request_wait_answer" || strings.Contains(place, "fuse_") && !strings.Contains(place, "fuse_dev")
	if !asks && !busy {
		return false
	}
	files, _ := filepath.Glob(thread + "/fd/*")
	if slices.ContainsFunc(files, isFuseDevice) {
		return false // a worker, or another filesystem that programs wait for
	}
	inMount := func(link string) bool {
		var st unix.Statx_t // with these flags the kernel asks no mount, and also answers for other users' mounts
		return unix.Statx(unix.AT_FDCWD, link, unix.AT_STATX_DONT_SYNC, 0, &st) == nil &&
			slices.Contains(devices, unix.Mkdev(st.Dev_major, st.Dev_minor))
	}
	if asks || inMount(thread+"/cwd") || slices.ContainsFunc(files, inMount) {
		return true
	}
	mapped, _ := filepath.Glob(filepath.Join(thread, "../../map_files/*"))
	return slices.ContainsFunc(mapped, inMount)
}

func isFuseDevice(link string) bool {
	name, _ := os.Readlink(link)
	return name == "/dev/fuse"
}

// read returns a file of /proc, or "" if its thread has ended.
func read(path string) string {
	b, _ := os.ReadFile(path)
	return string(b)
}
