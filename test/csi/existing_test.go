package csi

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"lcfs/test/cluster"
)

// forPath is the kubelet's request for an existing directory, in a pod with an fsGroup.
func (r *rig) forPath(path string, readOnly bool) *spec.NodePublishVolumeRequest {
	q := forGroup("team data", r.newTarget(), "7")
	q.VolumeContext, q.Readonly = map[string]string{"path": path}, readOnly
	return q
}

// wantLocked does what a container's runtime does to make a read-only mount writable.
func (r *rig) wantLocked(target string) {
	inner := r.TempDir()
	r.must(unix.Mount(target, inner, "", unix.MS_BIND, ""))
	defer func() { r.must(unix.Unmount(inner, 0)) }()
	r.wantErr("make the mount writable",
		unix.Mount("", inner, "", unix.MS_BIND|unix.MS_REMOUNT|unix.MS_NOSUID|unix.MS_NODEV, ""), unix.EPERM)
	r.wantErr("write to the locked mount", os.Mkdir(inner+"/new", 0o755), unix.EROFS)
}

// TestLockedMount has pods that lack readOnly. The second one has a subPath, and gets a new mount.
func TestLockedMount(t *testing.T) {
	r := newRig(t)
	r.shell(shared.Mounts[0], "mkdir -p "+r.name+"/ro/x")
	d := r.startDriverIn(r.path(1, "k8s"), "--allow-read", r.name+"/ro")
	byMode := r.forPath(r.name+"/ro/x", false) // the container's runtime would make it writable
	byMode.VolumeCapability.AccessMode.Mode = spec.VolumeCapability_AccessMode_MULTI_NODE_READER_ONLY
	r.wantCode("read-only by the access mode alone", d.send(byMode), codes.PermissionDenied)
	r.must(errors.Join(d.send(byMode), d.send(byMode))) // a lasting refusal would delay other pods
	r.wantLocked(byMode.TargetPath)
	d.unpublish(byMode.VolumeId, byMode.TargetPath)

	q := r.forPath(r.name+"/ro", false)
	q.TargetPath = r.local + "/pod/volumes/kubernetes.io~csi/a/mount"
	r.must(os.MkdirAll(filepath.Dir(q.TargetPath), 0o755))
	r.wantCode("the first request", d.send(q), codes.PermissionDenied)
	r.must(d.send(q))
	subPath := r.bindAs(q.TargetPath+"/x", r.local+"/pod/volume-subpaths/a/app/0")
	r.restartMount("")
	r.must(d.send(q))
	r.wantLocked(q.TargetPath)
	r.wantLocked(subPath)
	for unix.Unmount(subPath, 0) == nil {
	}
	d.unpublish(q.VolumeId, q.TargetPath)
}

// TestWarningsInARow has the replicas of a pod that lacks readOnly. With each refusal in a row, the
// kubelet doubles the delay of all pods with that volume.
func TestWarningsInARow(t *testing.T) {
	r := newRig(t)
	r.shell(shared.Mounts[0], "mkdir -p "+r.name+"/ro")
	d := r.startDriverIn(r.path(1, "k8s"), "--allow-read", r.name+"/ro")
	first, second := r.forPath(r.name+"/ro", false), r.forPath(r.name+"/ro", false)
	r.wantCode("the first request", d.send(first), codes.PermissionDenied)
	r.must(d.send(second))
	r.wantLocked(second.TargetPath)
	d.unpublish(second.VolumeId, second.TargetPath)
}

// TestNodeWithoutUserNamespaces forbids them to the driver alone, in a user namespace of its own.
func TestNodeWithoutUserNamespaces(t *testing.T) {
	r := newRig(t)
	r.shell(shared.Mounts[0], "mkdir -p "+r.name+"/ro")
	d := r.startDriverIn(r.path(1, "k8s"), "--only", "node", "--allow-read", r.name+"/ro")
	d.wrapper = []string{"unshare", "--map-root-user", "--mount", "sh", "-c",
		`echo 0 >/proc/sys/user/max_user_namespaces && exec "$0" "$@"`}
	d.restart("")
	q := r.forPath(r.name+"/ro", false)
	r.wantCode("the first request", d.send(q), codes.PermissionDenied)
	said := status.Convert(d.send(q)).Message()
	if !strings.HasPrefix(said, "the driver allows only reading") || !strings.Contains(said, "user namespaces") {
		t.Errorf("the refusal is %q", said)
	}
	q.Readonly = true
	r.must(d.send(q))
	q.Readonly = false
	r.wantCode("a late lock", d.send(q), codes.Unavailable)
	_, err := d.usage(q.VolumeId, q.TargetPath) // the pod keeps its mount
	r.must(err)
	d.unpublish(q.VolumeId, q.TargetPath)
}

func TestExistingDirectory(t *testing.T) {
	r := newRig(t)
	top := "/" + r.name
	r.shell(shared.Mounts[0], "mkdir "+r.name+"; cd "+r.name+`; mkdir -p rw/photos rw/ro/x rw/inner rw2 secret
		printf text >rw/photos/f; chmod 600 rw/photos/f; ln -s ../secret rw/link; ln -s .. rw/up`)
	r.lcfs(append([]string{"snapshot", "create", r.name}, shared.VolumeFlags...)...)
	r.must(unix.Mount(r.local, r.path(1, "rw/inner"), "", unix.MS_BIND, ""))
	defer func() { r.must(unix.Unmount(r.path(1, "rw/inner"), unix.MNT_DETACH)) }()
	r.wantCode("without --allow", r.startDriver(1).send(r.forPath(top+"/rw", true)), codes.PermissionDenied)

	d := r.startDriverIn(r.path(1, "rw/k8s"), "--allow", r.name+"/rw/, /absent", "--allow-read", top+"/rw/ro")
	d.create("claim", 0, nil)
	for path, want := range map[string]codes.Code{
		"/secret": codes.PermissionDenied, "/rw2": codes.PermissionDenied, "/rw/ro/x": codes.PermissionDenied,
		"/rw": codes.PermissionDenied, "/rw/k8s/volumes/claim/data": codes.PermissionDenied,
		"/rw/../secret": codes.InvalidArgument, "/rw/link": codes.InvalidArgument, "/rw/up/secret": codes.InvalidArgument,
		"/rw/photos/f": codes.InvalidArgument, "/rw/inner": codes.InvalidArgument, "/rw/missing": codes.NotFound,
		"/rw/.snapshots/" + r.name: codes.InvalidArgument,
	} {
		q := r.forPath(top+path, false)
		r.wantCode("publish "+path, d.send(q), want)
		r.wantMounts(q.TargetPath, 0)
	}

	refused := r.forPath(top+"/secret", true)
	r.must(os.Mkdir(refused.TargetPath, 0o755))
	r.wantCode("a refusal after a reboot", d.send(refused), codes.Unavailable)

	writer, reader := r.forPath(" "+r.name+"//rw/photos/\r\n", false), r.forPath(top+"/rw/ro/x", true)
	r.must(errors.Join(d.send(writer), d.send(reader), d.send(writer)))
	r.wantGroups(writer.TargetPath, ". f", "755:0 600:0")
	r.put(writer.TargetPath+"/new", "more")
	r.wantErr("write to the read-only volume", os.Mkdir(reader.TargetPath+"/new", 0o755), unix.EROFS)
	_, err := d.usage(writer.VolumeId, writer.TargetPath)
	r.must(err)
	r.wantCode("unpublish another volume", d.tryUnpublish("team", writer.TargetPath), codes.FailedPrecondition)
	r.must(d.deleteVolume(writer.VolumeId))

	rebuilt := r.forPath(top+"/rw/rebuilt", false)
	for _, text := range []string{"old", "new"} {
		r.shell(r.path(0, "rw"), "rm -rf rebuilt; mkdir rebuilt; printf "+text+" >rebuilt/f")
		cluster.Wait(t, "the pod to get the directory", func() error {
			err := d.send(rebuilt)
			return cmp.Or(err, unix.Access(rebuilt.TargetPath+"/f", unix.R_OK))
		})
		r.wantFile(rebuilt.TargetPath+"/f", text)
	}
	d.unpublish(rebuilt.VolumeId, rebuilt.TargetPath)

	// The pods go although their directories have moved, and the driver allows nothing any more.
	r.must(errors.Join(os.Rename(r.path(0, "rw/photos"), r.path(0, "secret/photos")),
		os.Mkdir(r.path(0, "rw/photos"), 0o755)))
	r.shell(r.path(1), "ls rw/photos")
	r.must(d.send(writer))
	r.wantFile(writer.TargetPath+"/f", "text")
	r.must(os.Remove(r.path(0, "rw/ro/x")))
	d = r.startDriver(1)
	r.must(d.send(writer)) // a restarted kubelet needs this success
	for _, q := range []*spec.NodePublishVolumeRequest{writer, reader} {
		d.unpublish(q.VolumeId, q.TargetPath)
		r.must(os.Remove(filepath.Dir(q.TargetPath))) // as the kubelet
	}
	r.wantFile(r.path(0, "secret/photos/f"), "text")
	r.wantFile(r.path(0, "secret/photos/new"), "more")
}

// TestDeletedClaim finds a claim by its name, and brings its files back as the manual says.
func TestDeletedClaim(t *testing.T) {
	r := newRig(t)
	d := r.startDriver(0)
	q := volumeRequest("pvc-1", 0, nil)
	q.Parameters = map[string]string{"csi.storage.k8s.io/pvc/name": "invoices", "csi.storage.k8s.io/pvc/namespace": "shop"}
	_, err := d.CreateVolume(t.Context(), q)
	r.must(err)
	r.shell(r.path(0, "volumes/pvc-1/data"), sample)
	tree := r.describe(r.path(0, "volumes/pvc-1/data"))
	r.put(r.local+"/list", r.lcfs("project", "list", r.path(1))+"\n"+
		r.lcfs("project", "list", "--json", r.path(1)))
	r.shell(r.local, `grep -q 'LABEL  *CLAIM$' list; grep -q 'pvc-1/data .* -  *shop/invoices$' list
		grep -q '"claim":"shop/invoices"' list`)

	r.lcfs(append([]string{"snapshot", "create", r.name}, shared.VolumeFlags...)...)
	r.must(d.deleteVolume("pvc-1"))
	d.create("pvc-2", 0, nil)
	cluster.Wait(t, "the snapshot", func() error { return unix.Access(r.path(0, ".snapshots", r.name), unix.F_OK) })
	r.shell(r.path(0), `record=$(grep -l '"claim":"shop/invoices"' .snapshots/`+r.name+`/volumes/*/record.json)
		cp -aT "$(dirname "$record")/data" volumes/pvc-2/data`)
	r.wantTree(r.path(0, "volumes/pvc-2/data"), tree)
}
