package cli

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"lcfs/test/cluster"
)

// TestComeAndGo mounts, attaches a second mount, unmounts in all ways and mounts again at once: the
// same files are always there.
func TestComeAndGo(t *testing.T) {
	h := newHome(t)
	first := h.mount(t, "first")
	must(t, os.WriteFile(first+"/a", []byte("a"), 0o600))
	second := h.mount(t, "second")
	wantContent(t, second+"/a", "a")
	if n := len(mountPIDs(t, h)); n != 2 { // a holder and its worker
		t.Errorf("two mounts of one data directory have %d processes", n)
	}
	h.run(t, "umount", first)
	wantContent(t, second+"/a", "a")

	var several [10]*exec.Cmd // at the same time, for one place: one succeeds
	for i := range several {
		several[i] = h.command("mount", first)
		must(t, several[i].Start())
	}
	fine := 0
	for _, cmd := range several {
		if cmd.Wait() == nil {
			fine++
		}
	}
	if fine != 1 {
		t.Errorf("%d mounts at one place succeeded", fine)
	}
	h.run(t, "umount", first)
	if isMounted(t, first) {
		t.Error("something is mounted there still")
	}

	big := bytes.Repeat([]byte("0123456789abcdef"), 4<<20)
	must(t, os.WriteFile(second+"/big", big, 0o600))
	// tells nobody: the process flushes what is pending, and the next mount waits for it
	mustRun(t, "umount", second)
	h.mount(t, "first")
	wantContent(t, first+"/a", "a")
	if got, err := os.ReadFile(first + "/big"); err != nil || !bytes.Equal(got, big) {
		t.Errorf("a file written before umount has %d bytes, %v", len(got), err)
	}

	used, err := os.Open(first + "/a")
	must(t, err)
	if got, want := h.refused(t, 1, "umount", first),
		"lcfs: unmount @/first: a program still uses it; find it with 'fuser -vm @/first'"; got != want {
		t.Errorf("got %s\nwant %s", got, want)
	}
	wantContent(t, first+"/a", "a")
	must(t, used.Close())
	h.run(t, "umount", first)
	cluster.Wait(t, "the process to end with its last mount", func() error {
		if left := mountPIDs(t, h); len(left) > 0 {
			return fmt.Errorf("%v", left)
		}
		return nil
	})
}

// TestDataElsewhere: if the data directory has gone, as with a missing disk, the mount says that
// the volume is new, and where the old volume's key is.
func TestDataElsewhere(t *testing.T) {
	h := newHome(t)
	h.run(t, "umount", h.mount(t, "m"))
	key := filepath.Dir(onlyMatch(t, h.dir+"/keys/*/volume.key"))
	must(t, os.Rename(h.dir+"/data", h.dir+"/away"))
	out, err := h.command("mount", "@/m").CombinedOutput()
	if err != nil || !strings.Contains(string(out), "its key in "+key) {
		t.Errorf("%v\n%s", err, out)
	}
}

// TestTogether makes the first two mounts of a data directory at the same time.
func TestTogether(t *testing.T) {
	for range 3 {
		h := newHome(t)
		var both [2]*exec.Cmd
		var said [2]bytes.Buffer
		for i := range both {
			point := h.path(fmt.Sprint("@/", i))
			must(t, os.Mkdir(point, 0o755))
			both[i] = h.command("mount", point)
			both[i].Stderr = &said[i]
			must(t, both[i].Start())
		}
		for i, cmd := range both {
			if err := cmd.Wait(); err != nil {
				t.Fatalf("mount %d: %v\n%s", i, err, said[i].String())
			}
		}
		must(t, os.WriteFile(h.path("@/0/a"), []byte("a"), 0o600))
		wantContent(t, h.path("@/1/a"), "a")
		h.run(t, "umount", h.path("@/0"))
		h.run(t, "umount", h.path("@/1"))
	}
}

// TestDeadProcess kills both processes behind a mount. Mounting again and unmounting work as if
// nothing were there, and for root without the program fusermount3.
func TestDeadProcess(t *testing.T) {
	h := newHome(t)
	point := h.mount(t, "first")
	kill := func() {
		h.run(t, "sync", point)
		killMounts(t, h)
	}
	h.write(t, "first/a", "a")
	h.env = append(h.env, "PATH="+h.dir)
	kill()
	h.run(t, "mount", point)
	wantContent(t, point+"/a", "a")
	kill()
	h.run(t, "umount", point)
	if isMounted(t, point) {
		t.Error("something is mounted there still")
	}
}

// TestMissingMountPoint mounts where the README does on a new machine, and where a mount is
// refused.
func TestMissingMountPoint(t *testing.T) {
	h := newHome(t)
	point := fmt.Sprint("/mnt/lcfs-person-", os.Getpid())
	defer os.Remove(point)
	h.refused(t, 1, "mount", point, "--join", "no token")
	if _, err := os.Stat(point); !os.IsNotExist(err) {
		t.Errorf("a refused mount has left its mount point: %v", err)
	}
	h.run(t, "mount", point)
	must(t, os.WriteFile(point+"/a", nil, 0o600))
	h.run(t, "umount", point)
}

// TestForeground mounts with -f and ends it with each signal that a person or a service manager
// sends.
func TestForeground(t *testing.T) {
	h := newHome(t)
	point := h.path("@/mnt")
	must(t, os.Mkdir(point, 0o755))
	// Under nohup this process ignores SIGHUP, and the mount would inherit that, but no handler.
	handled := make(chan os.Signal, 1)
	signal.Notify(handled, syscall.SIGHUP)
	defer signal.Stop(handled)
	for i, end := range []syscall.Signal{syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP} {
		cmd := h.command("mount", "-f", point)
		var log bytes.Buffer
		cmd.Stderr = &log
		must(t, cmd.Start())
		name := fmt.Sprint(point, "/", i)
		cluster.Wait(t, "the mount", func() error {
			if !isMounted(t, point) {
				return os.ErrNotExist
			}
			return os.WriteFile(name, []byte("x"), 0o600)
		})
		must(t, cmd.Process.Signal(end))
		if err := cmd.Wait(); err != nil || isMounted(t, point) {
			t.Errorf("after %v: %v, still mounted: %v\n%s", end, err, isMounted(t, point), log.String())
		}
	}
	h.mount(t, "mnt")
	wantContent(t, point+"/0", "x")
	wantContent(t, point+"/1", "x")
	wantContent(t, point+"/2", "x")
}

// TestSecondMachine joins with a token from a machine that has no key: lcfs prints what to run
// where the volume was made, and after that the mount works. Then that machine loses its key and
// gets it back from a recovery copy.
func TestSecondMachine(t *testing.T) {
	h := newHome(t)
	first := h.mount(t, "first")
	must(t, os.WriteFile(first+"/a", []byte("a"), 0o600))
	second := h.path("@/second")
	must(t, os.Mkdir(second, 0o755))
	h.write(t, "token", h.run(t, "token", "create", "--role", "client")+"\n")

	said := h.refused(t, 1, "mount", "--join", "@@/token", "--state-dir", "@/keys2", second)
	found := regexp.MustCompile(
		`^lcfs: open the volume: .* run 'lcfs (key add \S+ \S+ --label \S+)', .*; then mount here with (--master \S+ --state-dir \S+)$`).FindStringSubmatch(said)
	if found == nil {
		t.Fatalf("no instructions in %q", said)
	}
	again := append([]string{"mount", second}, strings.Fields(found[2])...)
	h.refused(t, 1, again...)
	h.run(t, append(strings.Fields(found[1]), "--mount", first)...)
	h.run(t, again...)
	wantContent(t, second+"/a", "a")
	must(t, os.WriteFile(second+"/b", []byte("b"), 0o600))
	wantContent(t, first+"/b", "b")
	h.run(t, "umount", second)

	recovery := h.command("key", "recovery", "--state-dir", "@/keys2")
	recovery.Stdin = strings.NewReader("correct horse\n")
	text, err := recovery.Output()
	must(t, err)
	h.write(t, "recovery", string(text))
	must(t, os.Remove(onlyMatch(t, h.path("@/keys2/*/volume.key"))))
	h.refused(t, 1, again...)
	restore := h.command("key", "restore", "@/recovery", "--state-dir", "@/keys2")
	restore.Stdin = strings.NewReader("correct horse\n")
	if out, err := restore.CombinedOutput(); err != nil {
		t.Fatalf("key restore: %v\n%s", err, out)
	}
	h.run(t, again...)
	wantContent(t, second+"/b", "b")
}

func mustRun(t *testing.T, name string, args ...string) {
	t.Helper()
	if out, err := exec.Command(name, args...).CombinedOutput(); err != nil {
		t.Fatalf("%s %s: %v\n%s", name, strings.Join(args, " "), err, out)
	}
}

func isMounted(t *testing.T, point string) bool {
	t.Helper()
	b, err := os.ReadFile("/proc/mounts")
	must(t, err)
	return strings.Contains(string(b), " "+point+" fuse.lcfs ")
}

// killMounts kills all holders and workers of this home, as the death of the machine would.
func killMounts(t *testing.T, h *home) {
	t.Helper()
	cluster.Wait(t, "the death of the mounts' processes", func() error {
		left := mountPIDs(t, h)
		for _, pid := range left {
			_ = syscall.Kill(pid, syscall.SIGKILL) // it may have ended
		}
		return errors.Join(stillRunningErrors(left)...)
	})
}

// mountPIDs lists the holders and workers of the mounts in this home.
func mountPIDs(t *testing.T, h *home) []int {
	t.Helper()
	entries, err := os.ReadDir("/proc")
	must(t, err)
	var found []int
	for _, e := range entries {
		var pid int
		if _, err := fmt.Sscan(e.Name(), &pid); err != nil {
			continue
		}
		args, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid)) // it may have ended
		env, _ := os.ReadFile(fmt.Sprintf("/proc/%d/environ", pid))
		if bytes.Contains(args, []byte("\x00mount\x00")) && bytes.Contains(env, []byte(h.env[0]+"\x00")) {
			found = append(found, pid)
		}
	}
	return found
}

// TestOwnerAgain unmounts the mount with the cluster, and mounts it again: another mount on the
// same machine finds it, and can be unmounted also without it.
func TestOwnerAgain(t *testing.T) {
	h := newHome(t)
	owner := h.mount(t, "owner")
	must(t, os.WriteFile(owner+"/a", []byte("a"), 0o600))
	address := func() string {
		b, err := os.ReadFile(h.path("@/data/address"))
		must(t, err)
		return string(b)
	}
	token := h.run(t, "token", "create", "--role", "client", "--data-dir", "@/data")
	other := h.path("@/other")
	must(t, os.Mkdir(other, 0o755))
	asked := h.refused(t, 1, "mount", "--join", token, "--state-dir", "@/second", other)
	key := regexp.MustCompile(`age1\w+ \w+`).FindString(asked)
	h.run(t, append([]string{"key", "add", "--label", "second", "--mount", owner}, strings.Fields(key)...)...)
	if list := strings.Split(h.run(t, "key", "list", "--mount", owner), "\n"); len(list) < 3 ||
		!strings.HasSuffix(strings.TrimSpace(list[1]), "(this machine)") ||
		!regexp.MustCompile(`^second +machine +`+strings.Fields(key)[0]).MatchString(list[2]) {
		t.Errorf("who can open the volume: %q", list)
	}
	h.run(t, "mount", "--master", address(), "--state-dir", "@/second", other)
	wantContent(t, other+"/a", "a")
	for end := time.Now().Add(3 * time.Second); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		// until it may know by itself that there is no b
		if _, err := os.Stat(other + "/b"); err == nil {
			t.Fatal("a file that nobody has made")
		}
	}
	h.run(t, "umount", owner)
	h.run(t, "mount", owner)
	must(t, os.WriteFile(owner+"/b", []byte("b"), 0o600))
	wantContent(t, other+"/b", "b")
	h.run(t, "umount", owner)
	h.run(t, "umount", other)
}
