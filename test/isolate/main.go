package main

import (
	"errors"
	"fmt"
	"log"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
)

const (
	patience = 10 * time.Second // until the remaining processes are killed
	// lastPatience ends the wait for guards, and for processes that even SIGKILL does not end.
	lastPatience = 5 * time.Minute
	guardName    = "test-guard" // the first argument of a harness.Guard
)

// The main thread alone enters the namespace, and so it has to start the program.
func init() { runtime.LockOSThread() }

func main() {
	log.SetFlags(0)
	log.SetPrefix("isolate: ")
	if len(os.Args) < 2 {
		log.Fatal("usage: isolate PROGRAM [ARGUMENT…]")
	}
	if err := errors.Join(enterNamespace(), unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)); err != nil {
		log.Fatal(err)
	}
	times := os.Getenv("LCFS_TEST_TIMES")
	_ = os.Unsetenv("LCFS_TEST_TIMES") // a test that runs scripts/test counts once
	signals, children := make(chan os.Signal, 8), make(chan os.Signal, 1)
	signal.Notify(children, syscall.SIGCHLD)
	for _, s := range []os.Signal{syscall.SIGHUP, syscall.SIGINT, syscall.SIGQUIT, syscall.SIGTERM} {
		if !signal.Ignored(s) { // as under nohup; the program inherits that
			signal.Notify(signals, s)
		}
	}
	cmd := exec.Command(os.Args[1], os.Args[2:]...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	started := time.Now()
	if err := cmd.Start(); err != nil {
		log.Fatal(err)
	}
	signal.Ignore(syscall.SIGPIPE) // the reader of the messages may end before the clean-up does
	status := awaitChildren(cmd.Process, signals, children)
	if times != "" {
		if err := recordTime(times, time.Since(started)); err != nil {
			log.Print(err)
		}
	}
	os.Exit(status)
}

// enterNamespace gives this thread its own mount namespace, if the process may have one. It removes
// the copies of the mounts of lcfs that the test does not use, so that their owners can end them.
func enterNamespace() error {
	// Both calls fail without CAP_SYS_ADMIN, and the second also in a chroot. An unmount would then
	// reach the original.
	if unix.Unshare(unix.CLONE_NEWNS) != nil || unix.Mount("", "/", "", unix.MS_REC|unix.MS_SLAVE, "") != nil {
		return nil
	}
	mounts, err := mountinfo.GetMounts(mountinfo.FSTypeFilter("fuse.lcfs"))
	used := listUsedPaths()
	for _, m := range mounts {
		if !slices.ContainsFunc(used, func(path string) bool { return strings.HasPrefix(path+"/", m.Mountpoint+"/") }) {
			_ = unix.Unmount(m.Mountpoint, unix.MNT_DETACH) // fails if the mount has gone meanwhile
		}
	}
	return err
}

// listUsedPaths returns the working directory, the program and the paths in the environment.
func listUsedPaths() (paths []string) {
	words := []string{".", os.Args[1], os.TempDir()}
	for _, variable := range os.Environ() {
		if _, value, _ := strings.Cut(variable, "="); filepath.IsAbs(value) {
			words = append(words, filepath.SplitList(value)...)
		}
	}
	for _, word := range words {
		path, _ := filepath.Abs(word)
		target, _ := filepath.EvalSymlinks(path)
		paths = append(paths, path, target)
	}
	return paths
}

// awaitChildren waits for the program and all orphans, and returns the exit status.
func awaitChildren(program *os.Process, signals, children <-chan os.Signal) int {
	status := 1
	var kill, giveUp <-chan time.Time
	startTimers := func() {
		if kill == nil {
			kill, giveUp = time.After(patience), time.After(lastPatience)
		}
	}
	for {
		var result unix.WaitStatus
		switch pid, err := unix.Wait4(-1, &result, unix.WNOHANG, nil); {
		case err != nil: // no child is left
			return status
		case pid == program.Pid:
			if status = result.ExitStatus(); result.Signaled() {
				log.Print("signal: ", result.Signal())
				status = 128 + int(result.Signal())
			}
			_ = program.Release() // an orphan may get the same id
			startTimers()
		case pid == 0:
			select {
			case <-children:
			case s := <-signals:
				_ = program.Signal(s) // fails after the program's end
				startTimers()
			case <-kill:
				killChildren()
				kill = time.After(time.Second) // for the children of these
			case <-giveUp:
				log.Print("some processes of the test do not end")
				return max(status, 1)
			}
		}
	}
}

// killChildren kills the children of this process, except guards.
func killChildren() {
	entries, _ := os.ReadDir("/proc")
	for _, entry := range entries {
		status, _ := os.ReadFile("/proc/" + entry.Name() + "/status")
		pid, err := strconv.Atoi(entry.Name())
		if err != nil || !strings.Contains(string(status), fmt.Sprintf("\nPPid:\t%d\n", os.Getpid())) {
			continue
		}
		line, _ := os.ReadFile("/proc/" + entry.Name() + "/cmdline")
		if args := strings.Split(string(line), "\x00"); args[0] != guardName {
			log.Printf("killing process %d: %.200s", pid, strings.Join(args, " "))
			_ = unix.Kill(pid, unix.SIGKILL)
		}
	}
}

func recordTime(path string, elapsed time.Duration) error {
	var usage unix.Rusage
	if err := unix.Getrusage(unix.RUSAGE_CHILDREN, &usage); err != nil {
		return err
	}
	dir, _ := os.Getwd()
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(f, "%.2f %.2f %s\n", time.Duration(usage.Utime.Nano()+usage.Stime.Nano()).Seconds(),
		elapsed.Seconds(), dir)
	return errors.Join(err, f.Close())
}
