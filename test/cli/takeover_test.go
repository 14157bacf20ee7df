package cli

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"lcfs/test/cluster"
)

// held is a process with mounts, in the background.
type held struct {
	*home
	log string
}

// pair waits until the home has one holder and one worker that listens, and returns their ids.
func (h held) pair(t *testing.T) (holder, worker int) {
	t.Helper()
	cluster.Wait(t, "a holder and its worker", func() error {
		holder, worker = 0, 0
		all := mountPIDs(t, h.home)
		for _, pid := range all {
			name, _ := os.ReadFile(fmt.Sprintf("/proc/%d/comm", pid))
			if string(name) == "lcfs-holder\n" {
				holder = pid
			} else if len(socketsOf(pid)) > 0 && string(name) == "lcfs\n" {
				worker = pid
			}
		}
		if holder == 0 || worker == 0 {
			return fmt.Errorf("there are %v", all)
		}
		return nil
	})
	return holder, worker
}

func socketsOf(pid int) []string {
	found, _ := filepath.Glob(fmt.Sprint("/run/lcfs/", pid, "-*.sock"))
	if len(found) == 0 { // the process of another user, in the home of newUser
		found, _ = filepath.Glob(fmt.Sprint(os.TempDir(), "/lcfs-person-*/lcfs-*/", pid, "-*.sock"))
	}
	return found
}

// awaitLog runs do, and waits until the log has a text once more than before.
func (h held) awaitLog(t *testing.T, text string, do func()) {
	t.Helper()
	count := func() int {
		b, _ := os.ReadFile(h.log)
		return bytes.Count(b, []byte(text))
	}
	before := count()
	do()
	cluster.Wait(t, "the log to say "+text, func() error {
		if count() == before {
			return errors.New("it does not")
		}
		return nil
	})
}

// hideKey moves the volume's key away, so that no worker can start.
func (h held) hideKey(t *testing.T) (restore func()) {
	key := onlyMatch(t, h.path("@/keys/*/volume.key"))
	must(t, os.Rename(key, key+".away"))
	return func() { must(t, os.Rename(key+".away", key)) }
}

// pause kills the worker, and lets no successor start until end is called.
func (h held) pause(t *testing.T) (end func()) {
	t.Helper()
	_, worker := h.pair(t)
	end = h.hideKey(t)
	h.awaitLog(t, "read the volume's key", func() { must(t, syscall.Kill(worker, syscall.SIGKILL)) })
	return end
}

// TestTakeover has one process with mounts go through all that can happen to its holder and its
// workers. It was started with a relative path, and with a configuration file that breaks later.
func TestTakeover(t *testing.T) {
	h := held{home: newHome(t)}
	first := h.path("@/first")
	h.log = "/var/log/lcfs/mount" + strings.ReplaceAll(first, "/", "-") + ".log"
	must(t, os.Mkdir(first, 0o755))
	h.write(t, "lcfs.toml", "replicas = 1\n")
	start := h.command("mount", "--config", "lcfs.toml", "--data-dir", "data", "first")
	program, err := filepath.Abs(start.Path)
	must(t, err)
	must(t, os.Mkdir(h.path("@/faults"), 0o700))
	start.Path, start.Dir, start.Env = program, h.dir, append(start.Env, "LCFS_FAULT="+h.path("@/faults"))
	if out, err := start.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	h.write(t, "lcfs.toml", "broken")
	h.write(t, "first/a", "a")
	steps := []func(*testing.T, held, string){commandsInPause, serviceOfOther, checkReplacements, holderDies}
	for _, step := range steps {
		step(t, h, first)
		wantContent(t, first+"/a", "a")
	}

	h.write(t, "first/last", "not synced")
	holder, _ := h.pair(t)
	end := h.pause(t)
	cluster.Stop(t, holder) // it tries only a few more workers after the signal
	end()
	must(t, errors.Join(syscall.Kill(holder, syscall.SIGTERM), syscall.Kill(holder, syscall.SIGCONT)))
	cluster.Wait(t, "the end after SIGTERM in a pause", func() error { return errors.Join(stillRunningErrors(mountPIDs(t, h.home))...) })
	if isMounted(t, first) {
		t.Error("the mount is still there")
	}
	wantContent(t, h.mount(t, "first")+"/last", "not synced")
}

// commandsInPause has commands meet a mount without a worker. They wait, and then work.
func commandsInPause(t *testing.T, h held, first string) {
	second, third := h.mount(t, "second"), h.path("@/third")
	must(t, os.Mkdir(third, 0o755))
	_, dead := h.pair(t)
	end := h.pause(t)
	all := []*exec.Cmd{h.command("sync", first), h.command("umount", second), h.command("mount", third),
		h.command("info", first+"/a"), h.command("events")}
	said := make([]bytes.Buffer, len(all))
	for i, cmd := range all {
		cmd.Stderr = &said[i]
		must(t, cmd.Start())
	}
	h.awaitLog(t, "read the volume's key", func() {})
	end()
	for i, cmd := range all {
		if err := cmd.Wait(); err != nil || strings.Contains(said[i].String(), "died") {
			t.Errorf("%v: %v\n%s", cmd.Args[1:], err, said[i].String())
		}
	}
	if isMounted(t, second) || len(socketsOf(dead)) > 0 {
		t.Errorf("the second mount is there: %v; sockets of the dead worker: %q", isMounted(t, second), socketsOf(dead))
	}
	wantContent(t, third+"/a", "a")
	h.run(t, "umount", third)
}

// serviceOfOther has a service whose mount this process serves. They stay together over a crash.
func serviceOfOther(t *testing.T, h held, _ string) {
	_, worker := h.pair(t)
	manager, point := newManager(t, h.home), h.path("@/second")
	service := h.command("mount", "-f", point)
	service.Env = append(service.Env, "NOTIFY_SOCKET="+manager.LocalAddr().String())
	must(t, service.Start())
	manager.hears(t, "READY=1")
	must(t, syscall.Kill(worker, syscall.SIGKILL))
	wantContent(t, point+"/a", "a")
	must(t, service.Process.Signal(syscall.SIGTERM))
	if err := service.Wait(); err != nil || isMounted(t, point) {
		t.Errorf("the service has ended with %v; its mount is there: %v", err, isMounted(t, point))
	}
}

// checkReplacements has a replacement that works, and some that fail at each step.
func checkReplacements(t *testing.T, h held, first string) {
	copyTo := func(dir string) string {
		mustRun(t, "cp", "../../bin/lcfs", dir)
		return dir + "/lcfs"
	}
	replaceWith := func(program, want string) {
		t.Helper()
		cmd := h.command("mount", "--replace", first)
		cmd.Path = program
		out, err := cmd.CombinedOutput()
		if !strings.Contains(string(out), want) || (err == nil) != strings.HasPrefix(want, "replaced") {
			t.Errorf("%s: %v\n%s\nwant %q", program, err, out, want)
		}
	}
	runs := func() string {
		_, worker := h.pair(t)
		program, err := os.Readlink(fmt.Sprintf("/proc/%d/exe", worker))
		must(t, err)
		return program
	}
	next := copyTo(h.dir)
	replaceWith(copyTo(first), "lies inside the mount")
	_, worker := h.pair(t)
	restore := h.hideKey(t)
	replaceWith(next, "the new worker has failed: read the volume's key")
	restore()
	if !slices.Contains(mountPIDs(t, h.home), worker) {
		t.Error("the old worker has left for a binary that does not start")
	}
	old := runs()
	h.write(t, "faults/takeover.start", "")
	if replaceWith(next, "the new worker has failed: killed by SIGKILL; the mount goes on"); runs() != old {
		t.Errorf("after a failed replacement the worker runs %s", runs())
	}
	if replaceWith(next, "replaced the worker of "+first); runs() != next {
		t.Errorf("the worker runs %s", runs())
	}
}

// holderDies kills the holder. The mount gets another one, with which it survives a crash.
func holderDies(t *testing.T, h held, first string) {
	holder, worker := h.pair(t)
	h.awaitLog(t, "another one runs now", func() { must(t, syscall.Kill(holder, syscall.SIGKILL)) })
	h.awaitLog(t, "worker has ended", func() { must(t, syscall.Kill(worker, syscall.SIGKILL)) })
	h.run(t, "sync", first)
}
