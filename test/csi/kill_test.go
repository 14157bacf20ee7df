package csi

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
	"google.golang.org/grpc/codes"
	grpcstatus "google.golang.org/grpc/status"

	"lcfs/test/cluster"
)

// TestKilledInUse kills the drivers of two nodes again and again. Meanwhile the programs of
// test/handover/load write, append, map, lock and verify files in a volume, through both nodes.
func TestKilledInUse(t *testing.T) {
	r := newRig(t)
	program, state := t.TempDir()+"/load", t.TempDir()
	r.run(exec.Command("go", "build", "-ldflags=-s -w", "-o", program, "../handover/load"))
	drivers := []*driver{r.startDriver(0), r.startDriver(1)}
	drivers[0].create("a", 1024*mib, nil)
	targets := []string{drivers[0].publish("a"), drivers[1].publish("a")}

	load := exec.Command(program, "run", "-ask", "-only", "data,append,mapping,locks", "-other", targets[1],
		state, targets[0])
	load.Stderr, load.SysProcAttr = os.Stderr, &syscall.SysProcAttr{Setpgid: true}
	ask, err := load.StdinPipe()
	r.must(err)
	out, err := load.StdoutPipe()
	r.must(errors.Join(err, load.Start()))
	defer func() {
		if load.ProcessState == nil { // the test has failed
			_ = syscall.Kill(-load.Process.Pid, syscall.SIGKILL)
		}
	}()
	answers := bufio.NewScanner(out)
	awaitWork := func() {
		t.Helper()
		if _, err := io.WriteString(ask, "\n"); err != nil || !answers.Scan() {
			t.Fatal("the programs have failed:", err)
		}
	}
	answers.Scan() // "ready"
	mounts := r.shell("/", "grep -F "+r.local+" /proc/self/mountinfo")
	for round := range 8 {
		d, target := drivers[round%2], targets[round%2]
		d.kill()
		awaitWork()
		d.start("")
		r.must(d.publishAt("a", target))
		_, err := d.usage("a", target)
		r.must(err)
		_, err = d.expand("a", int64(1025+round)*mib)
		r.must(err)
	}
	awaitWork()
	if now := r.shell("/", "grep -F "+r.local+" /proc/self/mountinfo"); now != mounts {
		t.Errorf("the mounts were\n%s\nand are\n%s", mounts, now)
	}
	r.must(errors.Join(ask.Close(), load.Wait()))
	for i, d := range drivers {
		d.unpublish("a", targets[i])
	}
	r.run(exec.Command(program, "check", state, drivers[1].publish("a")))
	r.must(drivers[0].deleteVolume("a"))
	r.awaitOnly()
}

// TestKilledController kills the controller at each step of each call. A controller on the same or
// another mount then gets the call again.
func TestKilledController(t *testing.T) {
	r := newRig(t)
	controller, other := r.startDriver(0, "--only", "controller"), r.startDriver(1)
	tree := other.createSample("source")
	controller.snapshot("kept", "source")
	for i, point := range []string{"csi.drafted", "csi.filled", "csi.published"} {
		for k, call := range []func(*driver) error{
			func(d *driver) error { return d.tryCreate("new", 16*mib, nil) },
			func(d *driver) error { return d.tryCreate("clone", 16*mib, ofVolume("source")) },
			func(d *driver) error { return d.tryCreate("restored", 16*mib, ofSnapshot("kept")) },
			func(d *driver) error { return d.trySnapshot("snapshot", "source") },
		} {
			before := len(other.list())
			controller.restart(point + "=kill")
			r.wantCode(fmt.Sprint("call ", k, " at ", point), call(controller), codes.Unavailable)
			controller.awaitDeath()
			if now := other.list(); point != "csi.published" && len(now) != before {
				t.Errorf("after call %d died at %s, the lists have %v", k, point, now)
			}
			controller.restart("")
			r.must(call([]*driver{controller, other}[(i+k)%2]))
		}
		controller.create("check", 0, ofSnapshot("snapshot"))
		for _, id := range []string{"clone", "restored", "check"} {
			other.wantVolume(id, tree)
		}
		projects := r.projects()
		for _, id := range []string{"new", "clone", "restored"} {
			if p := projects["volumes/"+id+"/data"]; p.Bytes.Limit != 16*mib {
				t.Errorf("after %s, the project of %s is %+v", point, id, p)
			}
			r.must(controller.deleteVolume(id))
		}
		r.must(errors.Join(controller.deleteVolume("check"), controller.deleteSnapshot("snapshot")))
		r.awaitOnly("volumes/source", ".clones/kept")
	}
	for _, call := range []func() error{
		func() error { return controller.deleteVolume("source") },
		func() error { return controller.deleteSnapshot("kept") },
	} {
		controller.restart("csi.trashed=kill")
		_ = call() // the answer may come first
		controller.awaitDeath()
		controller.restart("")
		r.must(call())
	}
	r.awaitOnly()
}

// TestKilledCopy kills the controller while it has a temporary snapshot. The first time, the call
// comes again; the second time, it never does.
func TestKilledCopy(t *testing.T) {
	r := newRig(t)
	d := r.startDriver(0)
	tree := d.createSample("source")
	for _, id := range []string{"repeated", "abandoned"} {
		d.restart("csi.copied=kill")
		r.wantCode("the clone", d.tryCreate(id, 0, ofVolume("source")), codes.Unavailable)
		d.awaitDeath()
		cluster.Wait(t, "the status to show the temporary snapshot", func() error {
			if n := r.countTemporary(); n != 1 {
				return fmt.Errorf("it shows %d", n)
			}
			return nil
		})
		d.restart("")
		d.create("repeated", 0, ofVolume("source"))
		r.awaitOnly("volumes/repeated", "volumes/source")
	}
	d.wantVolume("repeated", tree)
}

// TestDurable checks that a controller's answer holds although its machine dies right after it.
func TestDurable(t *testing.T) {
	r := newRig(t)
	controller := r.startDriver(0)
	tree := controller.createSample("source")
	controller.create("deleted", 0, nil)
	for _, call := range []func() error{
		func() error { return controller.trySnapshot("s", "source") },
		func() error { return controller.tryCreate("restored", 0, ofSnapshot("s")) },
		func() error { return controller.deleteVolume("deleted") },
	} {
		r.must(call())
		shared.Kill(t, "mount-1")
		shared.Up(t)
	}
	if ids := controller.list(); !slices.Equal(ids, []string{"restored", "source", "s"}) {
		t.Errorf("the lists have %v", ids)
	}
	controller.wantVolume("restored", tree)
}

// callAllAtOnce gives a call to each driver at once. Like an orchestrator, it repeats an aborted
// call.
func callAllAtOnce(drivers []*driver, call func(int, *driver) error) []error {
	errs := make([]error, len(drivers))
	var calls sync.WaitGroup
	for i, d := range drivers {
		calls.Go(func() {
			cluster.Wait(d, "a call that is not aborted", func() error {
				if errs[i] = call(i, d); grpcstatus.Code(errs[i]) == codes.Aborted {
					return errs[i]
				}
				return nil
			})
		})
	}
	calls.Wait()
	return errs
}

// TestTwoControllers gives each call twice to each of two controllers on two mounts, all at once.
func TestTwoControllers(t *testing.T) {
	r := newRig(t)
	a, b := r.startDriver(0), r.startDriver(1)
	all := []*driver{a, b, a, b}
	each := func(call func(*driver) error) {
		t.Helper()
		r.must(errors.Join(callAllAtOnce(all, func(_ int, d *driver) error { return call(d) })...))
	}
	each(func(d *driver) error { return d.tryCreate("first", mib, nil) })
	tree := a.createSample("source")
	for range 3 {
		each(func(d *driver) error { return d.trySnapshot("s", "source") })
		each(func(d *driver) error { return d.tryCreate("restored", 0, ofSnapshot("s")) })
		b.wantVolume("restored", tree)

		winners := 0
		sources := []string{"source", "first", "restored"}
		for i, err := range callAllAtOnce(all[:3], func(i int, d *driver) error {
			return d.tryCreate("contested", 0, ofVolume(sources[i]))
		}) {
			if r.wantCode("a clone of "+sources[i], err, codes.OK, codes.AlreadyExists); err == nil {
				winners++
			}
		}
		if winners != 1 {
			t.Errorf("%d calls with different sources got the same name", winners)
		}

		target := r.newTarget()
		r.must(errors.Join(callAllAtOnce([]*driver{a, a, a}, func(int, *driver) error {
			return a.publishAt("first", target)
		})...))
		r.wantMounts(target, 1)
		each(func(d *driver) error { return d.deleteSnapshot("s") })
		each(func(d *driver) error { return errors.Join(d.deleteVolume("restored"), d.deleteVolume("contested")) })
	}
	r.awaitOnly("volumes/first", "volumes/source")
}

// TestSourceDeleted deletes a snapshot through one controller while the other restores it. The
// volume must be complete or missing.
func TestSourceDeleted(t *testing.T) {
	r := newRig(t)
	a, b := r.startDriver(0), r.startDriver(1)
	tree := a.createSample("source")
	for range 5 {
		a.snapshot("s", "source")
		errs := callAllAtOnce([]*driver{a, b}, func(_ int, d *driver) error {
			if d == a {
				return d.tryCreate("restored", 0, ofSnapshot("s"))
			}
			return d.deleteSnapshot("s")
		})
		r.must(errs[1])
		if r.wantCode("restore", errs[0], codes.OK, codes.NotFound); errs[0] == nil {
			b.wantVolume("restored", tree)
			r.must(b.deleteVolume("restored"))
		}
	}
	r.awaitOnly("volumes/source")
}

// TestSlowCall holds the lock of a draft, as a slow controller on another machine would. The call
// times out, and its job goes on.
func TestSlowCall(t *testing.T) {
	r := newRig(t)
	d := r.startDriver(0)
	tree := d.createSample("source")
	var mark *os.File
	cluster.Wait(t, "the lock", func() (err error) {
		mark.Close()
		if mark, err = os.Create(r.path(1, "volumes/.clone.unfinished")); err != nil {
			return err
		}
		return errors.Join(unix.Flock(int(mark.Fd()), unix.LOCK_EX), unix.Access(mark.Name(), unix.F_OK))
	})
	defer mark.Close()
	cluster.Wait(t, "a job that a delete must not overtake", func() error {
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		_, err := d.CreateVolume(ctx, volumeRequest("clone", 0, ofVolume("source")))
		r.wantCode("the slow call", err, codes.DeadlineExceeded)
		if err := d.deleteVolume("clone"); grpcstatus.Code(err) != codes.Aborted {
			return fmt.Errorf("the delete gives %v", err)
		}
		return nil
	})
	r.must(mark.Close())
	r.awaitOnly("volumes/clone", "volumes/source")
	r.wantCode("the same name without a source", d.tryCreate("clone", 0, nil), codes.AlreadyExists)
	d.wantVolume("clone", tree)
}

// TestTroubleDuringCopy disturbs the controller's mount in the middle of a copy. First its worker
// dies. Then it hangs until its session has ended, and another controller has made the volume.
func TestTroubleDuringCopy(t *testing.T) {
	r := newRig(t)
	a, b := r.startDriver(0), r.startDriver(1)
	b.create("source", 0, nil)
	source := b.publish("source")
	r.shell(source, "for d in {1..20}; do mkdir $d; for f in {1..25}; do echo $d $f >$d/$f; done; done")
	tree := r.describe(source)
	startCopy := func(id string) <-chan error {
		result := make(chan error, 1)
		go func() { result <- a.tryCreate(id, 0, ofVolume("source")) }()
		cluster.Wait(t, "the copy to begin", func() error {
			if found, _ := filepath.Glob(r.path(0, "volumes", "*"+id+"*", "data", "*")); len(found) == 0 {
				return errors.New("there is no file")
			}
			return nil
		})
		return result
	}
	result := startCopy("takeover")
	r.must(unix.Kill(shared.Worker(t, "mount-1"), unix.SIGKILL))
	if err := <-result; err != nil {
		t.Log("the first call:", err)
		a.create("takeover", 0, ofVolume("source"))
	}
	b.wantVolume("takeover", tree)

	result = startCopy("silence")
	shared.Signal(t, "mount-1", unix.SIGSTOP)
	err := b.tryCreate("silence", 0, ofVolume("source"))
	shared.Signal(t, "mount-1", unix.SIGCONT)
	r.must(err)
	t.Log("the first call:", <-result)
	_ = shared.Command("sync", r.path(0)).Run() // takes the report of the loss, which would fail the next job
	a.create("silence", 0, ofVolume("source"))
	a.wantVolume("silence", tree)
	a.restart("")
	r.awaitOnly("volumes/source", "volumes/takeover", "volumes/silence")
}
