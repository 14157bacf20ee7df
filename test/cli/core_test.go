package cli

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"lcfs/test/cluster"
)

// TestNoCoreDump has a mount crash, with its key in memory, where the shell asks for core dumps.
func TestNoCoreDump(t *testing.T) {
	h := newHome(t)
	point := h.path("@/mnt")
	must(t, os.Mkdir(point, 0o755))
	program, err := filepath.Abs("../../bin/lcfs")
	must(t, err)
	mount := exec.Command("bash", "-c", `ulimit -Sc "$(ulimit -Hc)" && exec "$@"`, "bash", program, "mount", "-f",
		point)
	mount.Dir, mount.Env = h.dir, append(h.command().Environ(), "GOTRACEBACK=crash")
	must(t, mount.Start())
	cluster.Wait(t, "the mount", func() error {
		if !isMounted(t, point) {
			return os.ErrNotExist
		}
		return nil
	})
	wantNoDump(t, mount.Process.Pid) // a machine may write none of anybody, so the crash alone shows little
	must(t, mount.Process.Signal(syscall.SIGABRT))
	_ = mount.Wait()
	if s := mount.ProcessState.Sys().(syscall.WaitStatus); !s.Signaled() || s.CoreDump() {
		t.Errorf("the mount has ended with %v", mount.ProcessState)
	}
}

// TestNoCoreDumpWithoutLimit has a user mount where nobody may raise the limit of core dumps from
// 0. The kernel still starts the program that core_pattern may name, so there must be nothing for
// it.
func TestNoCoreDumpWithoutLimit(t *testing.T) {
	h := newUser(t)
	point := h.point(t, "mnt")
	h.as = append(h.as, "prlimit", "--core=0:0")
	h.run(t, "mount", point)
	running := mountPIDs(t, h)
	if len(running) == 0 {
		t.Fatal("no process is found")
	}
	for _, pid := range running {
		wantNoDump(t, pid)
	}
	h.run(t, "umount", point)
}

// wantNoDump looks at what the kernel would do if a process crashed.
func wantNoDump(t *testing.T, pid int) {
	t.Helper()
	proc := fmt.Sprint("/proc/", pid)
	limits, err := os.ReadFile(proc + "/limits")
	must(t, err)
	filter, err := os.ReadFile(proc + "/coredump_filter")
	must(t, err)
	_, line, _ := strings.Cut(string(limits), "Max core file size")
	one := strings.HasPrefix(strings.TrimSpace(line), "1 ") // byte: the kernel starts no program
	nothing := strings.Trim(string(filter), "0\n") == ""    // no memory is in a dump
	if !one && !nothing {
		t.Errorf("a crash of process %d gives its memory to the program in core_pattern", pid)
	}
}
