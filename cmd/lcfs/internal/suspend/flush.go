package suspend

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"

	"lcfs/fs"
)

// Both times together stay below the 10 s that the manual promises.
const (
	sendTime = 7500 * time.Millisecond // for the changes of all mounts
	exitTime = 2200 * time.Millisecond // a mount takes up to 2 s to let a killed helper go
)

var errTimeIsUp = errors.New("the servers have not taken its changes in time")

// Unflushed is a mount that may still have changes only in its memory.
type Unflushed struct {
	Point string
	Err   error
}

// Flush has all mounts of the machine send their changes, at once and again when paused is closed.
// Then it puts them to rest. It returns within 10 s. It needs root.
func Flush(ctx context.Context, paused <-chan struct{}) (failed []Unflushed) {
	timeIsUp := make(chan struct{})
	defer time.AfterFunc(sendTime+exitTime, func() { close(timeIsUp) }).Stop()
	ctx, cancel := context.WithTimeout(ctx, sendTime)
	defer cancel()
	mounts := listMounts()
	results := make([]chan error, len(mounts))
	for i, m := range mounts {
		results[i] = make(chan error, 1)
		go func() { results[i] <- m.flushTwice(ctx, paused) }()
	}
	for i, m := range mounts {
		if err := awaitResult(results[i], timeIsUp); err != nil {
			failed = append(failed, Unflushed{m.point, err})
		}
	}
	return failed
}

// awaitResult prefers a result that has come to the end of the time.
func awaitResult(result <-chan error, timeIsUp <-chan struct{}) error {
	select {
	case err := <-result:
		return err
	case <-timeIsUp:
	}
	if len(result) > 0 {
		return <-result
	}
	return errTimeIsUp
}

// mount is one filesystem of lcfs, which may show at many places.
type mount struct {
	point, device string
	user, group   string   // the ids of the process that has mounted
	paths         []string // of the places, as this process reaches them
}

// listMounts returns the mounts of all mount namespaces, those of this process first.
func listMounts() (all []*mount) {
	processes, _ := filepath.Glob("/proc/[0-9]*") // the pattern is well-formed
	byDevice, seen := map[string]*mount{}, map[string]bool{}
	for _, process := range slices.Insert(processes, 0, "/proc/self") {
		namespace, err := os.Readlink(process + "/ns/mnt")
		if err != nil || seen[namespace] {
			continue
		}
		table := readProcFile(process + "/mountinfo")
		seen[namespace] = table != ""
		places, _ := mountinfo.GetMountsFromReader(strings.NewReader(table), mountinfo.FSTypeFilter("fuse.lcfs"))
		for _, at := range places {
			device := fmt.Sprint(unix.Mkdev(uint32(at.Major), uint32(at.Minor)))
			m := byDevice[device]
			if m == nil {
				m = &mount{point: at.Mountpoint, device: device, user: findOption(at, "user_id"),
					group: findOption(at, "group_id")}
				byDevice[device], all = m, append(all, m)
			}
			if len(m.paths) < maxPaths {
				m.paths = append(m.paths, process+"/root"+at.Mountpoint)
			}
		}
	}
	return all
}

const maxPaths = 16 // of one mount; the first one works unless another filesystem covers it

func findOption(at *mountinfo.Info, name string) string {
	_, rest, _ := strings.Cut(","+at.VFSOptions, ","+name+"=")
	value, _, _ := strings.Cut(rest, ",")
	return value
}

// flushTwice does not wait for the pause at first, because a program that hangs in another mount
// makes the pause take all the time.
func (m *mount) flushTwice(ctx context.Context, paused <-chan struct{}) error {
	if err := m.runHelper(ctx, flushTask); err != nil {
		return err
	}
	select {
	case <-paused:
	case <-ctx.Done():
		return nil
	}
	if err := m.runHelper(ctx, flushTask); err != nil {
		return err
	}
	_ = m.runHelper(ctx, restTask) // a mount that stays awake loses nothing
	return nil
}

// The first argument of the helper.
const flushTask, restTask = "flush", "rest"

func (m *mount) runHelper(ctx context.Context, task string) error {
	args := append([]string{task, m.device, m.user, m.group}, m.paths...)
	helper := exec.CommandContext(ctx, "/proc/self/exe", args...)
	helper.Args[0], helper.Dir, helper.Env = FlushHelperName, "/", []string{}
	said, err := helper.CombinedOutput()
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return errTimeIsUp
	}
	return errors.New(cmp.Or(strings.TrimSpace(string(said)), err.Error()))
}

// FlushHelperName is the name under which this program does nothing but RunFlushHelper.
const FlushHelperName = "lcfs-flush"

// RunFlushHelper flushes one mount for Flush or puts it to rest, and returns the exit status.
func RunFlushHelper(args []string) int {
	time.AfterFunc(sendTime+exitTime, func() { os.Exit(1) }) // the parent may have been killed
	ask := fs.FlushMount
	if len(args) > 0 && args[0] == restTask {
		ask = fs.RestMount
	}
	if err := askAsOwner(ask, args[min(1, len(args)):]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return 0
}

// askAsOwner becomes the mount's user, because the kernel keeps even root out of a user's mount.
// It finds the mount as root, because that user may need further groups on the way.
func askAsOwner(ask func(path string) error, args []string) error {
	var device uint64
	var user, group int
	if _, err := fmt.Sscan(strings.Join(args, " "), &device, &user, &group); err != nil {
		return err
	}
	path := openMount(device, args[3:])
	if user != os.Getuid() || group != os.Getgid() {
		if err := cmp.Or(syscall.Setgroups(nil), syscall.Setgid(group), syscall.Setuid(user)); err != nil {
			return fmt.Errorf("become its user: %w", err)
		}
	}
	if path == "" { // root may have no access on the way, as in a home on NFS
		path = openMount(device, args[3:])
	}
	if path == "" {
		return errors.New("no path leads to it")
	}
	err := ask(path)
	if at, ok := errors.AsType[*os.PathError](err); ok {
		return at.Err // the path means nothing to a person
	}
	return err
}

// openMount returns a path that leads to the device for any user of this process, or "".
func openMount(device uint64, paths []string) string {
	for _, path := range paths {
		fd, err := unix.Open(path, unix.O_PATH|unix.O_DIRECTORY, 0)
		if err != nil {
			continue
		}
		var st unix.Statx_t
		err = unix.Statx(fd, "", unix.AT_EMPTY_PATH|unix.AT_STATX_DONT_SYNC, 0, &st)
		if err == nil && unix.Mkdev(st.Dev_major, st.Dev_minor) == device {
			return fmt.Sprintf("/proc/self/fd/%d/", fd)
		}
		unix.Close(fd)
	}
	return ""
}
