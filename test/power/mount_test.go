package power

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"lcfs/test/cluster"
	"lcfs/test/harness"
	"lcfs/test/harness/lossfs"
	"lcfs/test/harness/workload"
)

func TestMain(m *testing.M) {
	lossfs.Main()
	os.Exit(m.Run())
}

// lcfs is `lcfs mount` with a cluster of its own.
type lcfs struct {
	cmd   *exec.Cmd
	log   string
	ended chan struct{} // closed with the process
}

func lcfsCommand(disk *lossfs.Disk, args ...string) *exec.Cmd {
	cmd := exec.Command("../../bin/lcfs", args...)
	cmd.Env = append(harness.EnvWithoutSettings(), "LCFS_CONFIG=/dev/null", "LCFS_DATA_DIR="+filepath.Join(disk.Dir, "data"),
		"LCFS_STATE_DIR="+filepath.Join(disk.Dir, "keys"))
	return cmd
}

func newMountRig(t *testing.T, disk *lossfs.Disk) *rig {
	return newRig(t, disk, disk.Guest, func(args ...string) *exec.Cmd { return lcfsCommand(disk, args...) })
}

func startMount(t *testing.T, disk *lossfs.Disk, env ...string) *lcfs {
	t.Helper()
	f, err := os.CreateTemp(t.TempDir(), "log")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	l := &lcfs{cmd: lcfsCommand(disk, "mount", "-f", "--replicas", "1", disk.Guest), log: f.Name(),
		ended: make(chan struct{})}
	l.cmd.Env = append(l.cmd.Env, env...)
	l.cmd.Stderr = f
	l.cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := l.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	go func() {
		defer close(l.ended)
		_ = l.cmd.Wait() // killed
	}()
	t.Cleanup(func() { l.kill()(t) })
	return l
}

func (l *lcfs) said() string {
	b, _ := os.ReadFile(l.log)
	return string(b)
}

// ready waits until it has mounted, and reports false if it is over before.
func (l *lcfs) ready(t *testing.T, over <-chan struct{}) (ok bool) {
	t.Helper()
	cluster.Wait(t, "the mount", func() error {
		switch {
		case isClosed(over):
			return nil
		case isClosed(l.ended):
			if over != nil && l.wasKilled() { // at a fault point; over follows
				return nil
			}
			t.Fatalf("lcfs mount has ended:\n%s", l.said())
		}
		if ok = strings.Contains(l.said(), "mounted at "); !ok {
			return errors.New(l.said())
		}
		return nil
	})
	return ok
}

// wasKilled reports whether the process has ended by SIGKILL. A holder ends as its first worker
// does if that dies before it has mounted.
func (l *lcfs) wasKilled() bool {
	if !isClosed(l.ended) {
		return false
	}
	s := l.cmd.ProcessState.Sys().(syscall.WaitStatus)
	return s.Signaled() && s.Signal() == syscall.SIGKILL
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// workerDeath returns a channel that is closed when the first worker has died.
func (l *lcfs) workerDeath() <-chan struct{} {
	died := make(chan struct{})
	go func() {
		defer close(died)
		for !isClosed(l.ended) && !strings.Contains(l.said(), "worker has ended") {
			time.Sleep(10 * time.Millisecond)
		}
	}()
	return died
}

// kill kills the holder and its worker. wait returns when both have ended.
func (l *lcfs) kill() (wait func(testing.TB)) {
	if isClosed(l.ended) {
		return func(testing.TB) {}
	}
	both := cluster.KillProcess(l.cmd.Process.Pid)
	return func(t testing.TB) {
		both(t)
		<-l.ended
	}
}

// life starts a mount, looks whether everything is there, and lets the programs work until
// over: then the power is cut.
func (r *rig) life(l *lcfs, over <-chan struct{}, why string) {
	r.Helper()
	kill := func() {
		wait := l.kill()
		r.disk.Lose(r.lossSeed())
		wait(r)
	}
	unmount := func() {
		_ = unix.Unmount(r.disk.Guest, unix.MNT_DETACH) // if it was mounted
		r.Logf("power cut at %s, after %d fsyncs", why, r.countSyncs())
	}
	cut := func() { kill(); unmount() }
	if !l.ready(r.T, over) {
		cut()
		return
	}
	checked := make(chan error, 1)
	go func() { checked <- r.checkMount() }()
	select {
	case <-over:
		kill() // it may wait for a disk without power
		err := <-checked
		unmount() // not earlier: below the mount is an empty directory, which would be wrong
		if workload.IsWrong(err) {
			r.Fatal(err)
		}
	case err := <-checked:
		switch {
		case err == nil:
			r.runUntilCut(over, cut)
		case workload.IsWrong(err) || !endsSoon(over):
			r.Fatal(err)
		default:
			cut()
		}
	}
}

// end starts a mount for the last time: all is there, and the cluster finds nothing wrong.
func (r *rig) end() {
	r.Helper()
	l := startMount(r.T, r.disk)
	l.ready(r.T, nil)
	if err := r.checkMount(); err != nil {
		r.Fatal(err)
	}
	r.checkCompressed()
	r.verifyAndUnmount(l)
}

// verifyAndUnmount ends a mount whose cluster finds nothing wrong.
func (r *rig) verifyAndUnmount(l *lcfs) {
	r.Helper()
	for _, args := range [][]string{{"verify", r.mount}, {"status"}} {
		cluster.Wait(r, strings.Join(args, " "), func() error {
			out, err := lcfsCommand(r.disk, args...).CombinedOutput()
			if err != nil {
				err = errors.New(string(out))
			}
			return err
		})
	}
	_ = l.cmd.Process.Signal(syscall.SIGTERM)
	<-l.ended
	if err := cluster.FindLoss("the last mount", l.said()); err != nil {
		r.Error(err)
	}
}

// TestMount cuts the power under a mount with a cluster of its own, also while that is made.
func TestMount(t *testing.T) {
	if why := cluster.Unavailable(); why != "" {
		t.Skip(why)
	}
	disk := lossfs.Mount(t)
	r := newMountRig(t, disk)
	for range harness.EnvNumber(t, "LCFS_TEST_MOMENTS", 3) {
		moment := r.randomChangeCount(1, 5000)
		over := disk.FailAfter(moment)
		r.life(startMount(t, disk), over, fmt.Sprint("change ", moment))
	}
	r.end()
}

// TestPoints kills a mount with a cluster of its own at fault points, and cuts the power too.
func TestPoints(t *testing.T) {
	if why := cluster.Unavailable(); why != "" {
		t.Skip(why)
	}
	disk := lossfs.Mount(t)
	r := newMountRig(t, disk)
	l := startMount(t, disk)
	l.ready(t, nil)
	if out, err := lcfsCommand(disk, "set", "erase-after=0s").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	l.kill()(t)
	_ = unix.Unmount(disk.Guest, unix.MNT_DETACH)
	passed := slices.DeleteFunc(r.shuffled(points), func(p point) bool { return p.hits == 0 })
	for _, p := range passed[:min(pointsToTry(), len(passed))] {
		fault := fmt.Sprintf("%s=kill@%d", p.name, 1+r.rnd.IntN(p.hits))
		// no successor may touch the disk before the power is cut
		l := startMount(t, disk, "LCFS_FAULT="+fault+",takeover.start=fail")
		r.life(l, l.workerDeath(), fault)
	}
	r.end()
}
