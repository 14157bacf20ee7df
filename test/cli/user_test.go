package cli

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"lcfs/test/harness"
)

// nobody is the user who works in the homes of newUser.
const nobody = 65534

// ownDevice gives all users /dev/fuse, as most machines do, in a mount namespace that lives as long
// as this script. The guard does not see what a test that has failed leaves mounted there.
const ownDevice = harness.DropOtherMounts + `set -e
mkdir "$1/dev"; mount -t tmpfs none "$1/dev"; mknod -m 666 "$1/dev/fuse" c 10 229; mount --bind "$1/dev/fuse" /dev/fuse
echo ready; cat; umount -l "$1"/* 2>/dev/null || true`

// newUser makes a home for an ordinary user, with all places as they are by default.
func newUser(t *testing.T) *home {
	t.Helper()
	h := newHome(t)
	program, err := os.ReadFile("../../bin/lcfs")
	must(t, err)
	must(t, os.WriteFile(h.dir+"/lcfs", program, 0o755))
	must(t, os.Chown(h.dir, nobody, nobody))
	holder := exec.Command("unshare", "--mount", "sh", "-c", ownDevice, "sh", h.dir)
	in, err := holder.StdinPipe()
	must(t, err)
	out, err := holder.StdoutPipe()
	must(t, err)
	must(t, holder.Start())
	t.Cleanup(func() {
		must(t, in.Close())
		_ = holder.Wait()
	})
	if line, err := bufio.NewReader(out).ReadString('\n'); line != "ready\n" {
		t.Fatalf("no namespace with a device for all: %q, %v", line, err)
	}
	id := fmt.Sprint(nobody)
	h.as = []string{"nsenter", fmt.Sprintf("--mount=/proc/%d/ns/mnt", holder.Process.Pid), "setpriv", "--reuid", id,
		"--regid", id, "--clear-groups"}
	h.env = []string{"HOME=" + h.dir, "XDG_CONFIG_HOME=", "XDG_DATA_HOME=", "XDG_STATE_HOME=", "XDG_RUNTIME_DIR=",
		"TMPDIR=" + h.dir,
		// the default, by which the guard knows its processes
		"LCFS_STATE_DIR=" + h.dir + "/.config/lcfs/keys"}
	return h
}

// point makes a mount point of the user's.
func (h *home) point(t *testing.T, name string) string {
	t.Helper()
	point := filepath.Join(h.dir, name)
	must(t, os.Mkdir(point, 0o755))
	must(t, os.Chown(point, nobody, nobody))
	return point
}

// TestRunDirectory has a user mount, log out, come back, and work where nothing says where the
// user's sockets are. The mount can be reached all the time, and by nobody else.
func TestRunDirectory(t *testing.T) {
	h := newUser(t)
	point, run := h.point(t, "mnt"), h.path("@/run")
	set := func(dir string) { h.env = append(h.env, "XDG_RUNTIME_DIR="+dir) }
	for _, c := range []struct{ mounts, comes string }{{run, run}, {run, ""}, {"", run}, {"/proc/none", ""}} {
		must(t, os.Mkdir(run, 0o700))
		must(t, os.Chown(run, nobody, nobody))
		set(c.mounts)
		h.run(t, "mount", point)
		must(t, os.RemoveAll(run))
		set(c.comes)
		h.run(t, "sync", point)
		if c.comes == "" {
			checkOtherUsersGetNoAnswer(t)
		}
		h.run(t, "umount", point)
	}
}

// checkOtherUsersGetNoAnswer tries the addresses of the user's processes as another user, and
// expects no answer.
func checkOtherUsersGetNoAnswer(t *testing.T) {
	t.Helper()
	b, err := os.ReadFile("/proc/net/unix")
	must(t, err)
	found := false
	for line := range strings.Lines(string(b)) {
		_, name, ok := strings.Cut(line, fmt.Sprintf("@lcfs-%d/", nobody))
		if !ok {
			continue
		}
		found = true
		client := http.Client{Transport: &http.Transport{DialContext: func(context.Context, string, string) (net.Conn,
			error) {
			return net.Dial("unix", fmt.Sprintf("@lcfs-%d/%s", nobody, strings.TrimSpace(name)))
		}}}
		if r, err := client.Get("http://lcfs/"); err == nil {
			r.Body.Close()
			t.Errorf("%s answers another user", name)
		}
	}
	if !found {
		t.Error("the user's process has no address without a directory")
	}
}

// TestRunDirectoryOfOthers has another user create the directory in which lcfs looks for a user's
// processes without XDG_RUNTIME_DIR. The user's mounts keep working, regardless of the directory's
// content.
func TestRunDirectoryOfOthers(t *testing.T) {
	h := newUser(t)
	first, second := h.point(t, "first"), h.point(t, "second")
	h.run(t, "mount", first) // makes the cluster
	h.run(t, "umount", first)
	cid := filepath.Base(onlyMatch(t, h.path("@/.config/lcfs/keys/*")))
	run := fmt.Sprint(h.dir, "/lcfs-", nobody)
	must(t, os.RemoveAll(run))
	dir := filepath.Join(run, "sessions", cid)
	must(t, os.MkdirAll(dir, 0o777))
	for at := dir; at != h.dir; at = filepath.Dir(at) {
		must(t, os.Chmod(at, 0o777))
		must(t, os.Chown(at, 1234, 1234))
	}

	h.run(t, "mount", first)
	locks := exec.Command(h.as[0], slices.Concat(h.as[1:],
		[]string{"flock", first + "/lock", "sh", "-c", "echo locked; cat"})...)
	in, err := locks.StdinPipe()
	must(t, err)
	out, err := locks.StdoutPipe()
	must(t, err)
	must(t, locks.Start())
	t.Cleanup(func() { _, _ = in.Close(), locks.Wait() })
	if line, err := bufio.NewReader(out).ReadString('\n'); err != nil {
		t.Fatalf("no lock: %q, %v", line, err)
	}
	h.shell(t, `echo written >"$1/file"`, first)
	here, err := os.ReadDir(dir)
	must(t, err)
	for _, f := range here { // as who owns the directory can
		must(t, os.Remove(filepath.Join(dir, f.Name())))
		must(t, os.WriteFile(filepath.Join(dir, f.Name()), nil, 0o666))
		must(t, os.Chmod(filepath.Join(dir, f.Name()), 0o666))
	}
	h.run(t, "mount", second)
	h.shell(t, `! flock -n "$1/lock" true`, second)
	h.run(t, "sync", first)
	h.shell(t, `test "$(cat "$1/file")" = written`, second)
	_, _ = in.Close(), locks.Wait()
	h.run(t, "umount", first)
	h.run(t, "umount", second)
}

// TestJoinedElsewhere leaves out what names the cluster, on a machine that has joined one. lcfs has
// to say what to type, and what it says has to work.
func TestJoinedElsewhere(t *testing.T) {
	h := newUser(t)
	point := h.point(t, "mnt")
	h.serve(t, "master", "master", "--init", "--data-dir", "@/master")
	h.run(t, "mount", "--join", h.run(t, "token", "create", "--role", "client", "--data-dir", "@/master"), point)
	h.run(t, "umount", point)
	b, err := os.ReadFile(onlyMatch(t, h.path("@/.config/lcfs/keys/*/masters")))
	must(t, err)
	cluster := "mount --master " + strings.TrimSpace(string(b)) + " @/mnt"
	const own = "mount --data-dir @/.local/share/lcfs @/mnt"
	for _, c := range []struct{ args, why string }{
		{"mount --join= @/mnt", "--join is empty"},
		{"mount --master= @/mnt", "--master is empty"},
	} {
		want := fmt.Sprintf("lcfs: mount at @/mnt: %s; type 'lcfs %s' or 'lcfs %s', which has a volume of its own",
			c.why, cluster, own)
		if got := h.refused(t, 1, strings.Fields(c.args)...); got != want {
			t.Errorf("lcfs %s\n got %s\nwant %s", c.args, got, want)
		}
	}
	for i, args := range []string{"mount @/mnt", cluster, own, "mount @/mnt"} {
		// the last finds the volume that the one before has made
		h.run(t, strings.Fields(args)...)
		h.shell(t, []string{`mkdir "$1/shared"`, `cd "$1/shared"`, `mkdir "$1/own"`, `cd "$1/own"`}[i], point)
		h.run(t, "umount", point)
	}
	must(t, os.Rename(h.path("@/.local/share/lcfs"), h.path("@/private")))
	const why = "lcfs: find a master: the cluster in @/private does not run"
	if got := h.refused(t, 1, "snapshot", "create", "--data-dir", "@/private"); !strings.HasPrefix(got, why) {
		t.Errorf("a snapshot of a volume that is not mounted, beside another cluster: %s", got)
	}
}
