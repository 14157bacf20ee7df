package csi

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"google.golang.org/grpc/codes"

	"lcfs/test/cluster"
)

// mountWithKey mounts the volume with a new key, which `lcfs key add` lets in with these flags. It
// returns the driver's directory in that mount.
func (r *rig) mountWithKey(flags ...string) string {
	r.Helper()
	point, keys := r.newTarget(), r.TempDir()
	r.must(os.Mkdir(point, 0o755))
	token := r.lcfs(append([]string{"token", "create", "--role", "client"}, shared.VolumeFlags...)...)
	args := append([]string{"mount", "--state-dir", keys, point}, shared.VolumeFlags...)
	said := r.refused(append(args, "--join", token)...)
	key := strings.Fields(regexp.MustCompile(`age1\w+ \w+`).FindString(said))
	r.lcfs(slices.Concat([]string{"key", "add", "--mount", shared.Mounts[0]}, flags, key)...)
	mount := shared.Command(append(args, "-f")...)
	mount.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGTERM}
	r.must(mount.Start())
	r.Cleanup(func() { r.must(errors.Join(mount.Process.Signal(syscall.SIGTERM), mount.Wait())) })
	cluster.Wait(r, "the mount", func() error {
		if _, err := os.Stat(point + "/.snapshots"); err != nil {
			return fmt.Errorf("%w, after %s", err, said)
		}
		return nil
	})
	return point + "/" + r.name
}

// TestRights runs a controller whose key may manage only its own projects, and a node whose key may
// manage none.
func TestRights(t *testing.T) {
	r := newRig(t)
	dir := r.mountWithKey("--projects=own")
	controller, node := r.startDriverIn(dir, "--only", "controller"), r.startDriverIn(r.mountWithKey())
	controller.create("a", 16*mib, nil)
	target := node.publish("a")
	r.shell(target, sample)
	tree := r.describe(target)
	node.unpublish("a", target)
	controller.snapshot("s", "a")
	controller.create("restored", 16*mib, ofSnapshot("s"))
	node.wantVolume("restored", tree)
	controller.restart("")
	_, err := controller.expand("restored", 32*mib)
	r.must(err)

	r.wantCode("create without the right", node.tryCreate("b", mib, nil), codes.PermissionDenied)
	r.wantCode("snapshot without the right", node.trySnapshot("t", "a"), codes.PermissionDenied)
	_, err = node.expand("a", 32*mib)
	r.wantCode("expand without the right", err, codes.PermissionDenied)
	r.startDriver(0).create("foreign", mib, nil)
	_, err = controller.expand("foreign", 2*mib)
	r.wantCode("expand the volume of another key", err, codes.PermissionDenied)

	r.must(errors.Join(controller.deleteVolume("a"), controller.deleteSnapshot("s")))
	r.awaitOnly("volumes/foreign", "volumes/restored")
}

// TestTwoNames runs drivers with different names in one directory.
func TestTwoNames(t *testing.T) {
	r := newRig(t)
	d, other := r.startDriver(0), r.startDriver(0, "--name", "other.example.com")
	d.create("a", 0, nil)
	r.wantCode("create", other.tryCreate("a", 0, nil), codes.AlreadyExists)
	r.wantCode("publish", other.publishAt("a", r.newTarget()), codes.NotFound)
	r.wantCode("delete", other.deleteVolume("a"), codes.OK, codes.FailedPrecondition)
	if ids := other.list(); len(ids) > 0 {
		t.Errorf("the other driver lists %v", ids)
	}
	r.awaitOnly("volumes/a")
}
