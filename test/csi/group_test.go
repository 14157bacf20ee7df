package csi

import (
	"context"
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"lcfs/test/cluster"
)

// forGroup is the kubelet's request for a pod with an fsGroup.
func forGroup(id, target, group string) *spec.NodePublishVolumeRequest {
	c := volumeCapability(manyWriters)
	c.GetMount().VolumeMountGroup = group
	return &spec.NodePublishVolumeRequest{VolumeId: id, TargetPath: target, VolumeCapability: c}
}

func (d *driver) send(q *spec.NodePublishVolumeRequest) error {
	_, err := d.NodePublishVolume(d.Context(), q)
	return err
}

// wantGroups compares the modes and groups of files, as in "660:7 2770:7".
func (r *rig) wantGroups(dir, names, want string) {
	r.Helper()
	if got := strings.Fields(r.shell(dir, "stat -c %a:%g "+names)); strings.Join(got, " ") != want {
		r.Errorf("%s have %s, want %s", names, got, want)
	}
}

// TestGroupOfPod publishes a volume with root's files for pods with an fsGroup.
func TestGroupOfPod(t *testing.T) {
	r := newRig(t)
	d := r.startDriver(0)
	offered, err := d.NodeGetCapabilities(t.Context(), &spec.NodeGetCapabilitiesRequest{})
	if r.must(err); !strings.Contains(offered.String(), "VOLUME_MOUNT_GROUP") {
		t.Error("the kubelet would send no group:", offered)
	}
	d.create("a", 0, nil)
	data := r.path(0, "volumes/a/data")
	r.shell(r.local, "umask 077; mkdir dir bound; echo x >file; echo x >dir/f; echo x >bound/f")
	r.shell(data, fmt.Sprintf(`umask 077; mkdir -p dir/sub inner; echo x >dir/sub/db; mkfifo pipe
		echo x >program; chmod 6755 program; install -g 7 -m 6755 program same-group
		ln -s %s/file to-file; ln -s %[1]s/dir to-dir`, r.local))
	r.must(unix.Mount(r.local+"/bound", data+"/inner", "", unix.MS_BIND, ""))
	defer func() { r.must(unix.Unmount(data+"/inner", unix.MNT_DETACH)) }()

	for _, group := range []string{"staff", "-1", "4294967295", "4294967296"} {
		r.wantCode("the group "+group, d.send(forGroup("a", r.newTarget(), group)), codes.InvalidArgument)
	}
	reader, second := forGroup("a", r.newTarget(), "8"), forGroup("a", r.newTarget(), "8")
	reader.Readonly = true
	r.must(d.send(reader))
	second.VolumeCapability.AccessMode.Mode = spec.VolumeCapability_AccessMode_SINGLE_NODE_SINGLE_WRITER
	r.wantCode("a single writer beside another pod", d.send(second), codes.FailedPrecondition)
	r.wantGroups(data, ". dir/sub/db", "777:0 600:0")

	q := forGroup("a", r.newTarget(), "7")
	r.must(d.send(q))
	r.wantGroups(r.path(1, "volumes/a/data"), ". dir/sub dir/sub/db pipe program", "2777:7 2770:7 660:7 660:7 775:7")
	r.wantGroups(data, "same-group", "775:7")
	r.wantGroups(r.local, "file dir dir/f bound bound/f", "600:0 700:0 600:0 700:0 600:0")
	pod := scriptCommand(q.TargetPath, "echo y >>dir/sub/db; umask 077; echo z >dir/key")
	pod.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 9, Gid: 9, Groups: []uint32{7}}}
	r.run(pod)

	// The kubelet repeats its request while the pod runs, also to a new driver.
	d.restart("")
	r.must(d.send(q))
	r.wantGroups(data, "dir/key", "600:7")
	changed := r.shell(data, "stat -c %z dir/sub/db")
	d.unpublish("a", q.TargetPath)
	r.must(d.send(q))
	r.wantGroups(data, "dir/key", "660:7")
	if r.shell(data, "stat -c %z dir/sub/db") != changed {
		t.Error("the next pod has changed a file that had its group")
	}
}

// TestGroupOutlastsRequest lets a request end before its walk, as with a large volume. The next
// request must not begin again, or the pod would never start. A pod that has gone gets no files.
func TestGroupOutlastsRequest(t *testing.T) {
	r := newRig(t)
	d := r.startDriver(1)
	d.create("a", 0, nil)
	data, q := r.path(1, "volumes/a/data"), forGroup("a", r.newTarget(), "7")
	gone := forGroup("a", r.newTarget(), "8")
	r.put(data+"/early", "x")
	timeOut(t, d, q, func() {})
	r.wantMounts(q.TargetPath, 0)
	r.shell(data, "umask 077; echo x >late")
	r.must(d.send(q))
	r.wantGroups(q.TargetPath, "early late", "664:7 600:7")

	timeOut(t, d, gone, func() { d.unpublish("a", gone.TargetPath) })
	r.wantGroups(data, "early late", "664:7 600:7")
}

// timeOut stops the driver's mount until a request has timed out and meanwhile has returned. Then
// it waits for the end of the request's work.
func timeOut(t *testing.T, d *driver, q *spec.NodePublishVolumeRequest, meanwhile func()) {
	shared.Signal(t, "mount-2", unix.SIGSTOP)
	defer shared.Signal(t, "mount-2", unix.SIGCONT)
	cluster.Wait(t, "a request to time out, and its work to go on", func() error {
		brief, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
		defer cancel()
		if _, err := d.NodePublishVolume(brief, q); status.Code(err) != codes.Aborted {
			return fmt.Errorf("the call gives %v", err)
		}
		return nil
	})
	meanwhile()
	shared.Signal(t, "mount-2", unix.SIGCONT)
	cluster.Wait(t, "the end of the walk", func() error {
		if err := d.publishAt("unseen", q.TargetPath); status.Code(err) != codes.NotFound {
			return fmt.Errorf("another request for the target gives %v", err)
		}
		return nil
	})
}

// TestGroupPolicy replaces a pod that has made a private file.
func TestGroupPolicy(t *testing.T) {
	r := newRig(t)
	d := r.startDriver(0, "--group-policy=OnRootMismatch")
	for id, want := range map[string][2]string{ // for the same group, and then for another
		"": {"600:7", "660:8"}, "always": {"660:7", "660:8"}, "Never": {"600:0", "600:0"}} {
		order := volumeRequest("v"+id, 0, nil)
		if id != "" {
			order.Parameters = map[string]string{"fsgroupchangepolicy": id}
		}
		made, err := d.CreateVolume(t.Context(), order)
		r.must(err)
		for i, group := range []string{"7", "7", "8"} {
			q := forGroup(order.Name, r.newTarget(), group)
			q.VolumeContext = made.Volume.VolumeContext
			if r.must(d.send(q)); i == 0 {
				r.shell(q.TargetPath, "umask 077; echo >key")
			} else {
				r.wantGroups(q.TargetPath, "key", want[i-1])
			}
			d.unpublish(order.Name, q.TargetPath)
		}
	}
	order := volumeRequest("bad", 0, nil)
	order.Parameters = map[string]string{"fsGroupChangePolicy": "Sometimes"}
	_, err := d.CreateVolume(t.Context(), order)
	r.wantCode("an unknown policy", err, codes.InvalidArgument)
}
