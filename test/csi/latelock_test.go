package csi

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc/codes"
)

// twicePod names its claim twice, once with readOnly. The kubelet keeps one target for both, and
// gives the containers the readOnly of its latest successful request.
type twicePod struct {
	*driver
	request         *spec.NodePublishVolumeRequest
	target, subPath string
}

// startTwicePod publishes ro/set with readOnly, and binds its directory x as a subPath.
func startTwicePod(t *testing.T) twicePod {
	r := newRig(t)
	r.must(unix.Mount("", r.local, "", unix.MS_SHARED, ""))
	r.shell(shared.Mounts[0], "mkdir -p "+r.name+"/ro/set/x; printf text >"+r.name+"/ro/set/x/f")
	p := twicePod{driver: r.startDriverIn(r.path(1, "k8s"), "--only", "node", "--allow-read", r.name+"/ro"),
		request: r.forPath(r.name+"/ro/set", true), target: r.local + "/pod/volumes/kubernetes.io~csi/a/mount"}
	p.request.TargetPath = p.target
	r.must(errors.Join(os.MkdirAll(filepath.Dir(p.target), 0o755), p.ask(true)))
	p.subPath = r.bindAs(p.target+"/x", r.local+"/pod/volume-subpaths/a/app/0")
	return p
}

func (p twicePod) ask(readOnly bool) error {
	p.request.Readonly = readOnly
	return p.send(p.request)
}

func (p twicePod) wantLocks() {
	p.Helper()
	p.wantLocked(p.target)
	p.wantLocked(p.subPath)
	p.wantFile(p.subPath+"/f", "text")
}

func (p twicePod) remove() {
	p.Helper()
	for unix.Unmount(p.subPath, 0) == nil {
	}
	p.wantMounts(p.subPath, 0)
	p.unpublish(p.request.VolumeId, p.target)
}

func TestLockedLater(t *testing.T) {
	p := startTwicePod(t)
	for _, readOnly := range []bool{false, true, false} {
		p.must(p.ask(readOnly))
		p.wantLocks()
		p.wantMounts(p.target, 1)
		p.wantMounts(p.subPath, 1)
	}
	p.remove()
}

// TestLateLockOutlastsRename renames the directory on another machine. The node's kernel removes
// the mounts on it when a program asks for the old name, and revives it under the new one.
func TestLateLockOutlastsRename(t *testing.T) {
	p := startTwicePod(t)
	p.must(p.ask(false))
	p.must(os.Rename(p.path(0, "ro/set"), p.path(0, "ro/renamed")))
	p.shell(p.path(1, "ro"), "test ! -e set; ls renamed/x")
	p.wantLocks()
	p.remove()
}

// TestLateLockOutlastsMount replaces the node's mount. If the kubelet misses the answer to the
// request with readOnly, it goes on starting containers without.
func TestLateLockOutlastsMount(t *testing.T) {
	p := startTwicePod(t)
	p.must(p.ask(false))
	p.restartMount("")
	p.must(p.ask(true))
	p.wantLocks()
	p.remove()
}

// TestLateLockAfterNewMount has a container with HostToContainer, which the new mount has reached.
func TestLateLockAfterNewMount(t *testing.T) {
	p := startTwicePod(t)
	containers := []string{p.bindAs(p.target, p.newTarget(), unix.MS_SLAVE) + "/x",
		p.bindAs(p.subPath, p.newTarget(), unix.MS_SLAVE)}
	p.restartMount("")
	p.must(errors.Join(p.ask(true), p.ask(false)))
	p.wantLocks()
	for _, container := range containers {
		p.wantFile(container+"/f", "text")
		p.wantErr("write in the container", os.Mkdir(container+"/new", 0o755), unix.EROFS)
	}
	p.remove()
}

// TestLateLockWhenNotAllowed takes the directory off the driver's lists.
func TestLateLockWhenNotAllowed(t *testing.T) {
	p := startTwicePod(t)
	p.kill()
	p.driver = p.startDriverIn(p.path(1, "k8s"), "--only", "node")
	p.must(p.ask(false))
	p.wantLocks()
	p.remove()
}

// TestLateLockBesideContainer has a container with HostToContainer, and another mount inside the
// volume. A refusal would last, and delay the node's other pods.
func TestLateLockBesideContainer(t *testing.T) {
	p := startTwicePod(t)
	container := p.bindAs(p.target, p.newTarget(), unix.MS_SLAVE)
	p.must(unix.Mount("tmpfs", container+"/x", "tmpfs", 0, ""))
	p.put(container+"/x/f", "inner")
	p.must(p.ask(false))
	p.wantLocks()
	p.wantFile(container+"/x/f", "inner")
	p.remove()
}

// TestLateLockOfAbsentSubPath moves the subPath's directory out of the volume. It may come back,
// and the kubelet would then use the old mount again.
func TestLateLockOfAbsentSubPath(t *testing.T) {
	p := startTwicePod(t)
	p.must(os.Rename(p.path(1, "ro/set/x"), p.path(1, "ro/x")))
	p.must(p.ask(false))
	p.wantMounts(p.subPath, 0)
	p.remove()
}

// TestLateLockOfSubPathFails runs the driver in a user namespace, where it cannot unmount what it
// has inherited. The subPath is writable, as older kubelets leave it.
func TestLateLockOfSubPathFails(t *testing.T) {
	p := startTwicePod(t)
	p.must(unix.Mount("", p.subPath, "", unix.MS_BIND|unix.MS_REMOUNT, ""))
	p.wrapper = []string{"unshare", "--map-root-user", "--mount"}
	p.restart("")
	p.wantCode("the request without readOnly", p.ask(false), codes.Unavailable)
	p.wrapper = nil
	p.restart("")
	p.must(p.ask(false))
	p.wantLocks()
	p.remove()
}
