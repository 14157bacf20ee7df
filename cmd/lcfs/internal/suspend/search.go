package suspend

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// servers are the units for which a mount may wait. Their disks may be FUSE filesystems, too.
var servers = []string{"lcfs-master.service", "lcfs-chunkserver.service"}

// search finds the threads that have to stop.
type search struct {
	devices []uint64 // of the mounts
	spared  []string // units whose processes never stop
}

// findCallers sends the ids of the threads that use a mount, and returns their programs.
func (s search) findCallers(tids chan<- int) (programs []string) {
	threads, _ := filepath.Glob("/proc/[0-9]*/task/*") // the pattern is well-formed
	self := fmt.Sprintf("/proc/%d/", os.Getpid())
	for _, dir := range threads {
		// the first process is systemd, which has to start the sleep
		if strings.HasPrefix(dir, "/proc/1/") || strings.HasPrefix(dir, self) || !s.usesMount(dir) || s.mustKeepRunning(dir) {
			continue
		}
		tid, _ := strconv.Atoi(filepath.Base(dir))
		tids <- tid
		programs = append(programs, fmt.Sprintf("%q (%d)", strings.TrimSpace(readProcFile(dir+"/comm")), tid))
	}
	return programs
}

// usesMount reports whether the thread with this directory in /proc may be calling a mount. The
// kernel shows neither which FUSE filesystem a thread waits for, nor whose page it waits for. So a
// thread counts if it waits for any FUSE answer, or if it is busy and has a file of a mount.
func (s search) usesMount(thread string) bool {
	place := readProcFile(thread + "/wchan") // the compiler may have merged a function into its caller
	if place == "request_wait_answer" || strings.Contains(place, "fuse_") && !strings.Contains(place, "fuse_dev") {
		return true
	}
	state, _ := readStat(thread)
	// after vfork, a thread waits for a child that may have stopped; the kernel can freeze it there
	if state != "R" && state != "D" || place == "wait_for_vfork_done" || place == "kernel_clone" {
		return false
	}
	inMount := func(st *unix.Statx_t) bool { return slices.Contains(s.devices, unix.Mkdev(st.Dev_major, st.Dev_minor)) }
	return linksToFile(thread+"/cwd", inMount) || linksToFile(thread+"/fd/*", inMount) ||
		linksToFile(filepath.Join(thread, "../../map_files/*"), inMount)
}

// mustKeepRunning reports whether the sleep, or the calls of other programs, may wait for a thread.
func (s search) mustKeepRunning(thread string) bool {
	groups := strings.FieldsFunc(readProcFile(thread+"/cgroup"), func(r rune) bool { return r == '/' || r == '\n' })
	if slices.ContainsFunc(groups, func(name string) bool { return slices.Contains(s.spared, name) }) {
		return true
	}
	// A worker starts processes that call its own mount. systemd may only keep the device for a
	// service.
	_, parent := readStat(thread)
	isFlushHelper := parent == strconv.Itoa(os.Getpid())
	isFuseHelper := parent != "1" && servesFuse("/proc/"+parent)
	return isFlushHelper || isFuseHelper || servesFuse(thread)
}

// servesFuse reports whether a process has /dev/fuse open, under any name.
func servesFuse(process string) bool {
	return linksToFile(process+"/fd/*", func(st *unix.Statx_t) bool {
		return st.Mode&unix.S_IFMT == unix.S_IFCHR && st.Rdev_major == 10 && st.Rdev_minor == 229
	})
}

// linksToFile reports whether one of the links in /proc that match pattern leads to a wanted file.
func linksToFile(pattern string, wanted func(*unix.Statx_t) bool) bool {
	links, _ := filepath.Glob(pattern)
	return slices.ContainsFunc(links, func(link string) bool {
		var st unix.Statx_t // with these flags the kernel asks no mount, and also answers for other users' mounts
		return unix.Statx(unix.AT_FDCWD, link, unix.AT_STATX_DONT_SYNC, 0, &st) == nil && wanted(&st)
	})
}

// readStat returns a thread's state and the id of its parent, which are "" if it has ended.
func readStat(thread string) (state, parent string) {
	stat := readProcFile(thread + "/stat")
	_, _ = fmt.Sscan(stat[strings.LastIndexByte(stat, ')')+1:], &state, &parent) // behind the program's name
	return state, parent
}

// readProcFile returns a file of /proc, or "" if its thread has ended.
func readProcFile(path string) string {
	b, _ := os.ReadFile(path)
	return string(b)
}
