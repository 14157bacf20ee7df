package csi

import (
	"bytes"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc/codes"
	grpcstatus "google.golang.org/grpc/status"

	"lcfs/internal/status"
	"lcfs/test/cluster"
	"lcfs/test/harness"
)

const mib = 1 << 20

var shared *cluster.Cluster

func TestMain(m *testing.M) {
	if flag.Parse(); testing.Short() {
		fmt.Println("skipped: the tests are slow")
		return
	}
	config := cluster.Config{Masters: 1, Chunkservers: 1, Replicas: 1, Mounts: 2, Top: cluster.FurtherVolume}
	os.Exit(cluster.Main(m, config, func(c *cluster.Cluster) { shared = c }))
}

// rig has a test's directories.
type rig struct {
	*testing.T
	name  string // of the driver's directory, at the top of the volume
	local string // a tmpfs for sockets and targets
}

func newRig(t *testing.T) *rig {
	r := &rig{T: t}
	var err error
	r.local, err = os.MkdirTemp("", "lcfs-csi-")
	r.must(err)
	r.name = filepath.Base(r.local)
	harness.RunAtEnd(t, `umount --lazy "$0"; rmdir "$0"`, r.local)
	r.must(unix.Mount("tmpfs", r.local, "tmpfs", 0, "mode=755"))
	return r
}

func (r *rig) must(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

// path returns a path below the driver's directory in a mount; the first mount has the number 0.
func (r *rig) path(mount int, names ...string) string {
	return filepath.Join(shared.Mounts[mount], r.name, filepath.Join(names...))
}

// newTarget returns a path that does not exist, in a directory that does.
func (r *rig) newTarget() string {
	r.Helper()
	pod, err := os.MkdirTemp(r.local, "a pod ") // mountinfo escapes the spaces
	r.must(errors.Join(err, os.Chmod(pod, 0o755)))
	return pod + "/mount"
}

// run runs a command that has to succeed, and returns its output.
func (r *rig) run(cmd *exec.Cmd) string {
	r.Helper()
	return harness.Text(r, cmd)
}

func (r *rig) lcfs(args ...string) string {
	r.Helper()
	return r.run(shared.Command(args...))
}

func scriptCommand(dir, text string) *exec.Cmd {
	cmd := exec.Command("bash", "-euo", "pipefail", "-c", text)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), "LC_ALL=C")
	return cmd
}

func (r *rig) shell(dir, text string) string {
	r.Helper()
	return r.run(scriptCommand(dir, text))
}

// describe lists everything below dir, with all that a copy has to keep.
func (r *rig) describe(dir string) string {
	r.Helper()
	return r.shell(dir, `find . -printf '%p %y %m %U:%G %T@ %l\n' ! -type d -printf '%p %n names %s bytes\n' | sort
		find . -type f -print0 | sort -z | xargs -0r cksum
		find . -print0 | sort -z | xargs -0 getfattr -h -d -m -`)
}

func (r *rig) wantTree(dir, want string) {
	r.Helper()
	if got := r.describe(dir); got != want {
		r.Errorf("%s has\n%s\nwant\n%s", dir, got, want)
	}
}

func (r *rig) wantFile(path, want string) {
	r.Helper()
	if got, err := os.ReadFile(path); err != nil || string(got) != want {
		r.Errorf("%s has %q, %v; want %q", path, got, err, want)
	}
}

func (r *rig) put(path, content string) {
	r.Helper()
	r.must(os.WriteFile(path, []byte(content), 0o644))
}

func (r *rig) wantCode(what string, err error, want ...codes.Code) {
	r.Helper()
	if !slices.Contains(want, grpcstatus.Code(err)) {
		r.Errorf("%s: %v, want %v", what, err, want)
	}
}

func (r *rig) wantErr(what string, err, want error) {
	r.Helper()
	if !errors.Is(err, want) {
		r.Errorf("%s: %v, want %v", what, err, want)
	}
}

// wantMounts checks how many mounts lie on a path.
func (r *rig) wantMounts(path string, want int) {
	r.Helper()
	all, err := mountinfo.GetMounts(func(m *mountinfo.Info) (skip, stop bool) { return m.Mountpoint != path, false })
	if r.must(err); len(all) != want {
		r.Errorf("%s has %d mounts, want %d", path, len(all), want)
	}
}

// projects returns the projects below the driver's directory, by their relative paths.
func (r *rig) projects() map[string]status.Project {
	r.Helper()
	var all []struct {
		status.Project
		Path string
	}
	r.must(json.Unmarshal([]byte(r.lcfs("project", "list", "--json", shared.Mounts[0])), &all))
	byPath := map[string]status.Project{}
	for _, p := range all {
		if path, ok := strings.CutPrefix(p.Path, r.path(0)+"/"); ok {
			byPath[path] = p.Project
		}
	}
	return byPath
}

// countTemporary returns the number of temporary snapshots in the cluster.
func (r *rig) countTemporary() int {
	r.Helper()
	var s struct{ Snapshots struct{ Temporary int } }
	out, _ := shared.Command("status", "--json").Output() // the exit status is the health
	r.must(json.Unmarshal(out, &s))
	return s.Snapshots.Temporary
}

// awaitOnly waits until the driver's directory has these entries, such as volumes/a, and no others.
func (r *rig) awaitOnly(want ...string) {
	r.Helper()
	slices.Sort(want)
	cluster.Wait(r, fmt.Sprint("the driver to leave only ", want), func() error {
		found, err := filepath.Glob(r.path(0, "*", "*"))
		for i := range found {
			found[i] = strings.TrimPrefix(found[i], r.path(0)+"/")
		}
		if err != nil || !slices.Equal(found, want) {
			return fmt.Errorf("there is %v, %v", found, err)
		}
		return nil
	})
	cluster.Wait(r, "the temporary snapshots to go", func() error {
		if n := r.countTemporary(); n > 0 {
			return fmt.Errorf("%d are left", n)
		}
		return nil
	})
	for path := range r.projects() {
		if !slices.Contains(want, filepath.Dir(path)) {
			r.Errorf("the project %s is left", path)
		}
	}
}

// refused runs an lcfs command that has to fail, and returns its output.
func (r *rig) refused(args ...string) string {
	r.Helper()
	var said bytes.Buffer
	cmd := shared.Command(args...)
	cmd.Stdout, cmd.Stderr = &said, &said
	r.must(cmd.Start())
	defer time.AfterFunc(time.Minute, func() { _ = cmd.Process.Kill() }).Stop()
	if err := cmd.Wait(); cmd.ProcessState.ExitCode() <= 0 {
		r.Errorf("lcfs %v did not fail by itself: %v\n%s", args, err, &said)
	}
	return said.String()
}
