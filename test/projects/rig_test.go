package projects

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"lcfs/internal/status"
	"lcfs/test/cluster"
	"lcfs/test/harness"
	"lcfs/test/heal"
)

const (
	kib = 1 << 10
	mib = 1 << 20
)

var shared *cluster.Cluster

func TestMain(m *testing.M) {
	config := cluster.Config{Masters: 3, Chunkservers: 1, Replicas: 1, Mounts: 4}
	os.Exit(cluster.Main(m, config, func(c *cluster.Cluster) { shared = c }))
}

// rig is a test's directory in a cluster. All names are relative to that directory.
type rig struct {
	*heal.CheckedCluster
	dir string
}

func newRig(t *testing.T) *rig { return newRigIn(t, shared) }

func newRigIn(t *testing.T, c *cluster.Cluster) *rig {
	random := rand.New(rand.NewPCG(harness.Seed(t), 0))
	dir, err := os.MkdirTemp(c.Mounts[0], filepath.Base(t.Name()))
	r := &rig{&heal.CheckedCluster{T: t, Cluster: c, Rand: random}, filepath.Base(dir)}
	r.Must(err)
	return r
}

// path returns the path of a name in a mount; the first mount has the number 0.
func (r *rig) path(mount int, name string) string { return filepath.Join(r.Mounts[mount], r.dir, name) }

// run runs a command that has to succeed, and returns its output.
func (r *rig) run(cmd *exec.Cmd) []byte {
	r.Helper()
	return harness.Output(r, cmd)
}

// shell runs a script in the test's directory in a mount.
func (r *rig) shell(mount int, script string) string {
	r.Helper()
	cmd := exec.Command("sh", "-ec", script)
	cmd.Dir, cmd.Env = r.path(mount, ""), append(os.Environ(), "LC_ALL=C")
	return string(r.run(cmd))
}

// project runs lcfs project VERB through the first mount.
func (r *rig) project(verb, name string, flags ...any) {
	r.Helper()
	args := []string{"project", verb, r.path(0, name)}
	for _, flag := range flags {
		args = append(args, fmt.Sprint(flag))
	}
	r.run(r.Command(args...))
}

// list returns the projects in the test's directory by name, as lcfs project list shows them.
func (r *rig) list() map[string]status.Project {
	r.Helper()
	var all []struct {
		status.Project
		Path string
	}
	r.Must(json.Unmarshal(r.run(r.Command("project", "list", "--json", r.Mounts[0])), &all))
	byName := map[string]status.Project{}
	for _, p := range all {
		if name, ok := strings.CutPrefix(p.Path, r.path(0, "")+"/"); ok {
			byName[name] = p.Project
		}
	}
	return byName
}

// awaitUse waits until a project uses exactly these bytes and files. Its directory is one file.
func (r *rig) awaitUse(name string, bytes, files int64) (p status.Project) {
	r.Helper()
	cluster.Wait(r, fmt.Sprintf("%s to use %d bytes and %d files", name, bytes, files), func() error {
		if p = r.list()[name]; p.Bytes.Used != bytes || p.Files.Used != files {
			return fmt.Errorf("it is %+v", p)
		}
		return nil
	})
	return p
}

func (r *rig) random(size int64) []byte {
	b := make([]byte, size)
	for i := range b {
		b[i] = byte(r.Rand.Uint32())
	}
	return b
}

// open opens a file, or creates it. The file is closed when the test ends, at the latest.
func (r *rig) open(mount int, name string, flags int) *os.File {
	r.Helper()
	f, err := os.OpenFile(r.path(mount, name), os.O_CREATE|flags, 0o644)
	r.Must(err)
	r.Cleanup(func() { f.Close() })
	return f
}

// put writes and syncs a file of random bytes, and returns them.
func (r *rig) put(mount int, name string, size int64) []byte {
	r.Helper()
	content, f := r.random(size), r.open(mount, name, os.O_WRONLY|os.O_TRUNC)
	_, err := f.Write(content)
	r.Must(errors.Join(err, f.Sync(), f.Close()))
	return content
}

// wantContent reads a file through all mounts that run.
func (r *rig) wantContent(name string, want []byte) {
	r.Helper()
	for mount := range r.Mounts {
		if !r.Running(mountName(mount)) {
			continue
		}
		if got, err := os.ReadFile(r.path(mount, name)); err != nil || !bytes.Equal(got, want) {
			r.Errorf("%s in %s differs from the %d accepted bytes: %d bytes, %v", name, mountName(mount), len(want),
				len(got), err)
		}
	}
}

func (r *rig) wantErr(what string, err, want error) {
	r.Helper()
	if !errors.Is(err, want) {
		r.Errorf("%s: %v, want %v", what, err, want)
	}
}

// wantFull checks that a file in a directory cannot get one more byte.
func (r *rig) wantFull(mount int, dir string) {
	r.Helper()
	f := r.open(mount, dir+"/more", os.O_WRONLY)
	_, err := f.Write([]byte{1})
	r.wantErr("one more byte in "+dir, err, unix.EDQUOT)
	r.Must(errors.Join(f.Sync(), f.Close(), os.Remove(f.Name())))
}

func mountName(mount int) string { return fmt.Sprint("mount-", mount+1) }
