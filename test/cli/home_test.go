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
	"lcfs/test/harness"
)

// home is a directory in which a person works: data, keys, mount points.
type home struct {
	dir string
	env []string
	as  []string // what runs lcfs as another user
	// expectsLoss is set by a test that makes a mount lose changes or begin a new session.
	expectsLoss bool
}

// guardScript unmounts what is below $1, ends the processes whose LCFS_STATE_DIR lies there and
// removes it. It fails if a process does not end by itself.
const guardScript = `mine() { grep -lsa "LCFS_STATE_DIR=$1/" /proc/[0-9]*/environ | cut -d/ -f3 | grep -vx $$; }
for try in 1 2 3; do
  for point in $(awk -v d="$1/" 'index($2, d) == 1 { print $2 }' /proc/mounts | sort -r); do umount -l "$point"; done
done
status=0
for i in $(seq 1800); do [ -n "$(mine "$1")" ] || break; sleep 0.1; done
for pid in $(mine "$1"); do echo "process $pid did not end"; kill -9 "$pid"; status=1; done
rm -rf --one-file-system "$1" /var/log/lcfs/mount-"$(echo "${1#/}" | tr / -)"-*
exit $status`

// newHome makes a directory that goes with the test, and skips the test where nothing can be
// mounted.
func newHome(t *testing.T) *home {
	t.Helper()
	if os.Getenv("CI") != "true" {
		if _, err := os.Stat("/dev/fuse"); err != nil || os.Geteuid() != 0 {
			t.Skip("mounting needs root and /dev/fuse")
		}
	}
	dir, err := os.MkdirTemp("", "lcfs-person-")
	must(t, err)
	harness.RunAtEnd(t, guardScript, "guard", dir)
	h := &home{dir: dir, env: []string{"LCFS_DATA_DIR=" + dir + "/data", "LCFS_STATE_DIR=" + dir + "/keys"}}
	// This runs before the guard, which ends all mounts at once, also those that need the cluster
	// of another.
	t.Cleanup(func() {
		lost := cluster.WatchLogs("/var/log/lcfs/mount"+strings.ReplaceAll(dir, "/", "-")+"-*",
			dir+"/.local/state/lcfs/mount-*.log")()
		if lost != nil && !h.expectsLoss {
			t.Error(lost)
		}
	})
	return h
}

// command prepares lcfs ARGS… in the home; @ stands for its directory.
func (h *home) command(args ...string) *exec.Cmd {
	for i := range args {
		args[i] = h.path(args[i])
	}
	cmd := exec.Command("../../bin/lcfs", args...)
	if h.as != nil {
		cmd = exec.Command(h.as[0], slices.Concat(h.as[1:], []string{h.dir + "/lcfs"}, args)...)
	}
	cmd.Env = append(harness.EnvWithoutSettings(), h.env...)
	return cmd
}

// path puts the home's directory for @ at the start. In @@/FILE, the first one is for lcfs.
func (h *home) path(s string) string {
	if rest, ok := strings.CutPrefix(s, "@@/"); ok {
		return "@" + h.dir + "/" + rest
	}
	if rest, ok := strings.CutPrefix(s, "@/"); ok {
		return h.dir + "/" + rest
	}
	return s
}

// run runs lcfs ARGS… and gives what it prints to stdout. It has to succeed.
func (h *home) run(t *testing.T, args ...string) string {
	t.Helper()
	return harness.Text(t, h.command(args...))
}

// refused runs lcfs ARGS…, which has to fail with this status, and gives what it prints to stderr.
func (h *home) refused(t *testing.T, status int, args ...string) string {
	t.Helper()
	cmd := h.command(args...)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	err := cmd.Run()
	var exit *exec.ExitError
	if !errors.As(err, &exit) || exit.ExitCode() != status {
		t.Errorf("lcfs %s: %v, want exit status %d\n%s", strings.Join(args, " "), err, status, stderr.String())
	}
	return strings.ReplaceAll(strings.TrimSuffix(stderr.String(), "\n"), h.dir, "@")
}

// mount makes a mount point and mounts there.
func (h *home) mount(t *testing.T, name string, args ...string) string {
	t.Helper()
	point := filepath.Join(h.dir, name)
	must(t, os.MkdirAll(point, 0o755))
	h.run(t, append([]string{"mount", point}, args...)...)
	var s syscall.Statfs_t // df leaves out what has no room at all
	if err := syscall.Statfs(point, &s); err != nil || s.Blocks == 0 || s.Bavail == 0 {
		t.Errorf("%s has room for %d blocks, %v", point, s.Bavail, err)
	}
	return point
}

func (h *home) write(t *testing.T, name, content string) {
	t.Helper()
	path := filepath.Join(h.dir, name)
	must(t, os.MkdirAll(filepath.Dir(path), 0o755))
	must(t, os.WriteFile(path, []byte(content), 0o600))
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantContent(t *testing.T, path, want string) {
	t.Helper()
	got, err := os.ReadFile(path)
	if err != nil || string(got) != want {
		t.Errorf("%s holds %.80q, %v; want %.80q", path, got, err, want)
	}
}

// onlyMatch returns the one file that matches.
func onlyMatch(t *testing.T, pattern string) string {
	t.Helper()
	found, err := filepath.Glob(pattern)
	if err != nil || len(found) != 1 {
		t.Fatal(fmt.Errorf("%s matches %q, %w", pattern, found, err))
	}
	return found[0]
}
