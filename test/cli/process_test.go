package cli

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"lcfs/test/cluster"
)

// TestAgainAndAgain unmounts with umount(8), which tells nobody, and mounts at once, so that the
// process behind the last mount is just flushing or ending; now and then from two shells. Every
// mount has to stay, with all files.
func TestAgainAndAgain(t *testing.T) {
	h := newHome(t)
	point := h.mount(t, "mnt")
	rounds := 40
	if testing.Short() {
		rounds = 10
	}
	for round := range rounds {
		name := fmt.Sprint(point, "/", round)
		must(t, os.WriteFile(name, []byte(name), 0o600))
		// to flush this takes as long as a mount, or less
		must(t, os.WriteFile(point+"/big", make([]byte, round%8<<20), 0o600))
		mustRun(t, "umount", point)
		shells := make([]*exec.Cmd, 1+round%4/3)
		said := make([]strings.Builder, len(shells))
		for i := range shells {
			shells[i] = h.command("mount", point)
			shells[i].Stderr = &said[i]
			must(t, shells[i].Start())
		}
		fine := 0
		for i, shell := range shells {
			if shell.Wait() == nil {
				fine++
			} else if len(shells) == 1 || !strings.Contains(said[i].String(), "something is mounted there already") {
				t.Fatalf("round %d: %s", round, said[i].String())
			}
		}
		if fine != 1 {
			t.Fatalf("round %d: %d mounts at one place", round, fine)
		}
		h.run(t, "sync", point)
		for old := range round + 1 {
			name := fmt.Sprint(point, "/", old)
			wantContent(t, name, name)
		}
		if shows, ends := askProcesses(t, h, point); !shows || ends {
			t.Fatalf("round %d: the process behind the mount knows of it: %v; it is ending: %v", round, shows, ends)
		}
	}
	h.run(t, "umount", point)
}

// TestOnePlace mounts two volumes at one place at the same time. One process has it, the other says
// so.
func TestOnePlace(t *testing.T) {
	h := newHome(t)
	point := h.path("@/mnt")
	must(t, os.Mkdir(point, 0o755))
	var both [2]*exec.Cmd
	var said [2]strings.Builder
	for i := range both {
		both[i] = h.command("mount", "--data-dir", fmt.Sprint("@/", i), point)
		both[i].Stderr = &said[i]
		must(t, both[i].Start())
	}
	// The remedy depends on whether the other mount was there at the first check.
	refusal := regexp.MustCompile("something is mounted there already; (unmount it first, or choose another directory|" +
		"it is a volume of lcfs, so use it as it is, or unmount it first)")
	fine := 0
	for i, cmd := range both {
		if cmd.Wait() == nil {
			fine++
		} else if !refusal.MatchString(said[i].String()) {
			t.Error(said[i].String())
		}
	}
	h.run(t, "umount", point)
	if fine != 1 || isMounted(t, point) {
		t.Errorf("%d mounts at one place; after umount there is still one: %v", fine, isMounted(t, point))
	}
}

// TestLockedPlace mounts under a lock on the mount point, as scripts do that may run twice.
func TestLockedPlace(t *testing.T) {
	h := newHome(t)
	point := h.path("@/mnt")
	must(t, os.Mkdir(point, 0o755))
	lcfs := h.command("mount", point)
	cmd := exec.Command("timeout", slices.Concat([]string{"60", "flock", point}, lcfs.Args)...)
	cmd.Env = lcfs.Env
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v: %s", err, out)
	}
	h.run(t, "umount", point)
}

// TestCallersFiles mounts from a job that guards itself with a lock. The mount outlives the job,
// but not its lock.
func TestCallersFiles(t *testing.T) {
	h := newHome(t)
	point, path := h.path("@/mnt"), h.path("@/lock")
	must(t, os.Mkdir(point, 0o755))
	lock := func() *os.File {
		t.Helper()
		f, err := os.Create(path)
		must(t, err)
		if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
			t.Errorf("lock %s: %v", path, err)
		}
		return f
	}
	job := lock()
	cmd := h.command("mount", point)
	cmd.ExtraFiles = []*os.File{job, job, job}
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	must(t, job.Close())
	must(t, lock().Close())
	h.run(t, "umount", point)
}

// TestLink names a mount by a symbolic link to the mount point.
func TestLink(t *testing.T) {
	h := newHome(t)
	point, link := h.path("@/mnt"), h.path("@/link")
	must(t, errors.Join(os.Mkdir(point, 0o755), os.Symlink("mnt", link)))
	h.run(t, "mount", link)
	h.run(t, "sync", link)
	h.run(t, "umount", link)
	if isMounted(t, point) {
		t.Error("it is still mounted")
	}
}

// TestInterruptMount ends lcfs mount while it waits for a process that does not answer.
func TestInterruptMount(t *testing.T) {
	h := newHome(t)
	first, second := h.mount(t, "first"), h.path("@/second")
	must(t, os.Mkdir(second, 0o755))
	owners := mountPIDs(t, h)
	for _, pid := range owners {
		cluster.Stop(t, pid)
	}
	cmd := h.command("mount", second)
	stderr, err := cmd.StderrPipe()
	must(t, err)
	must(t, cmd.Start())
	said := bufio.NewReader(stderr)
	line, err := said.ReadString('\n')
	if err != nil || !strings.HasPrefix(line, "waiting for the process that uses") {
		t.Errorf("it says %q, %v", line, err)
	}
	must(t, cmd.Process.Signal(syscall.SIGINT))
	began := time.Now()
	_, _ = io.Copy(io.Discard, said)
	if err := cmd.Wait(); err == nil || time.Since(began) > 15*time.Second {
		t.Errorf("it ended after %v: %v", time.Since(began), err)
	}
	for _, pid := range owners {
		must(t, syscall.Kill(pid, syscall.SIGCONT))
	}
	h.run(t, "umount", first)
}

// askProcesses asks the processes in a home whether one has a mount at point, and whether
// that one is about to end.
func askProcesses(t *testing.T, h *home, point string) (shows, ends bool) {
	t.Helper()
	for _, pid := range mountPIDs(t, h) {
		sockets, err := filepath.Glob(fmt.Sprint("/run/lcfs/", pid, "-*.sock"))
		must(t, err)
		for _, socket := range sockets {
			client := http.Client{Transport: &http.Transport{DisableKeepAlives: true,
				DialContext: func(context.Context, string, string) (net.Conn, error) {
					return net.Dial("unix", socket)
				}}}
			r, err := client.Get("http://lcfs/")
			if err != nil {
				continue // one that has just ended
			}
			var is struct {
				Result struct {
					Mounts []string
					Ending bool
				}
			}
			must(t, errors.Join(json.NewDecoder(r.Body).Decode(&is), r.Body.Close()))
			if slices.Contains(is.Result.Mounts, point) {
				return true, is.Result.Ending
			}
		}
	}
	return false, false
}

// TestStopInUse stops a process while programs use its two mounts in all ways: they get errors,
// also those that are waiting, the process ends, and what they have written is there when the
// same files are mounted again.
func TestStopInUse(t *testing.T) {
	h := newHome(t)
	first, second := h.mount(t, "first"), h.mount(t, "second")
	create := func(name string) *os.File {
		f, err := os.Create(name)
		must(t, err)
		t.Cleanup(func() { f.Close() })
		return f
	}
	written := []*os.File{create(first + "/written"), create(second + "/written too")}
	for _, f := range written {
		_, err := f.WriteString("saved")
		must(t, err)
	}
	mapped := create(first + "/mapped")
	must(t, mapped.Truncate(5))
	memory, err := syscall.Mmap(int(mapped.Fd()), 0, 5, syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_SHARED)
	must(t, err)
	defer func() { must(t, syscall.Munmap(memory)) }()
	inside := exec.Command("sleep", "600")
	inside.Dir = second
	must(t, inside.Start())
	defer func() { _, _ = inside.Process.Kill(), inside.Wait() }()
	locked, waits := create(first+"/locked"), create(first+"/locked")
	must(t, syscall.Flock(int(locked.Fd()), syscall.LOCK_EX))
	waited := make(chan error)
	go func() { waited <- syscall.Flock(int(waits.Fd()), syscall.LOCK_EX) }()

	running := mountPIDs(t, h)
	// at the last moment: a program that is started closes its copy of the file, and with that
	// the kernel writes it back
	copy(memory, "saved")
	for _, pid := range running {
		must(t, syscall.Kill(pid, syscall.SIGTERM))
	}
	if err := <-waited; err == nil {
		t.Error("a lock was given that another program holds")
	}
	cluster.Wait(t, "the process to end", func() error { return errors.Join(stillRunningErrors(mountPIDs(t, h))...) })
	for _, f := range written {
		if _, err := f.WriteString("more"); err == nil {
			t.Errorf("%s can be written when its mount has gone", f.Name())
		}
	}
	h.mount(t, "first")
	for _, name := range []string{"/written", "/written too", "/mapped"} {
		wantContent(t, first+name, "saved")
	}
	h.run(t, "umount", first)
}

// TestStopCutOff stops a mount whose data no server takes, while a program uses it. It gives up in
// the end, and says what it keeps.
func TestStopCutOff(t *testing.T) {
	if testing.Short() {
		t.Skip("waits until the mount gives up")
	}
	h := newHome(t)
	point := h.path("@/mnt")
	must(t, os.Mkdir(point, 0o755))
	h.serve(t, "master", "master", "--init", "--data-dir", "@/master") // and no chunkserver
	mount := h.command("mount", "-f", "--join", h.run(t, "token", "create", "--role", "client", "--data-dir",
		"@/master"), point)
	var said strings.Builder
	mount.Stderr = &said
	must(t, mount.Start())
	cluster.Wait(t, "the mount", func() error {
		if !isMounted(t, point) {
			return os.ErrNotExist
		}
		return nil
	})
	f, err := os.Create(point + "/a")
	must(t, err)
	defer f.Close()
	_, err = f.Write(make([]byte, 100<<10))
	must(t, err)
	must(t, mount.Process.Signal(syscall.SIGTERM))
	_ = mount.Wait()
	want := regexp.MustCompile(`\nlcfs: flush ` + point +
		`: the servers have not taken the last changes in time, up to \d{3} KiB of data among them, ` +
		`so this machine keeps the changes of 1 file; the next mount saves them in lost\+found\n$`)
	if !want.MatchString(said.String()) || mount.ProcessState.ExitCode() != 1 || isMounted(t, point) {
		t.Errorf("%v, still mounted: %v; it said %s", mount.ProcessState, isMounted(t, point), said.String())
	}
}
