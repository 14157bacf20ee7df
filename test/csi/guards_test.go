package csi

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"lcfs/test/cluster"
)

// TestForeignFiles names directories and projects that the driver has not made, in every call.
func TestForeignFiles(t *testing.T) {
	r := newRig(t)
	d := r.startDriver(0)
	d.create("own", mib, nil)
	d.snapshot("own", "own")
	outside := r.path(0) + "-outside"
	r.must(os.Mkdir(outside, 0o755))
	for _, dir := range []string{outside, r.path(0, "volumes"), r.path(0, ".clones")} {
		r.shell(dir, "mkdir -p plain/data project; echo precious | tee file plain/data/f; ln -s own link")
		r.lcfs("project", "create", dir+"/project/data", "--quota", "1M")
		r.put(dir+"/project/data/f", "precious")
	}
	r.shell(outside, "cp -a ../"+r.name+"/volumes/own .") // with its record
	// A refused draft changes the times of the folders.
	all := func() string {
		trees := []string{r.describe(outside), r.describe(r.path(0, "volumes")), r.describe(r.path(0, ".clones"))}
		return regexp.MustCompile(`(?m)^\. d .*`).ReplaceAllString(strings.Join(trees, "\n"), "")
	}
	before := all()

	up := "../../" + filepath.Base(outside)
	for _, id := range []string{"plain", "project", "file", "link", ".", "..", "/", "own/", "own/data", "./own",
		"own\x00", "../volumes/own", "../.clones/own", up + "/own", up + "/project", outside + "/own",
		".snapshots", strings.Repeat("x", 300)} {
		refused := []codes.Code{codes.NotFound, codes.InvalidArgument}
		r.wantCode("delete the volume "+id, d.deleteVolume(id), codes.OK, codes.FailedPrecondition)
		r.wantCode("delete the snapshot "+id, d.deleteSnapshot(id), codes.OK, codes.FailedPrecondition)
		_, err := d.expand(id, 2*mib)
		r.wantCode("expand "+id, err, refused...)
		r.wantCode("publish "+id, d.publishAt(id, r.newTarget()), refused...)
		r.wantCode("snapshot "+id, d.trySnapshot("s", id), refused...)
		r.wantCode("clone "+id, d.tryCreate("b", 0, ofVolume(id)), refused...)
		r.wantCode("restore "+id, d.tryCreate("b", 0, ofSnapshot(id)), refused...)
		listed, err := d.ListSnapshots(t.Context(), &spec.ListSnapshotsRequest{SnapshotId: id})
		if err != nil || len(listed.Entries) > 0 {
			t.Errorf("list the snapshot %q: %v, %v", id, listed, err)
		}
	}
	for _, name := range []string{"plain", "project", "file", "link"} {
		r.wantCode("create "+name, d.tryCreate(name, mib, nil), codes.AlreadyExists)
		r.wantCode("create the snapshot "+name, d.trySnapshot(name, "own"), codes.AlreadyExists)
	}
	d.restart("")
	if ids := d.list(); !slices.Equal(ids, []string{"own", "own"}) {
		t.Errorf("the lists have %v", ids)
	}
	var entries []string
	for _, name := range []string{"own", "plain", "project", "file", "link"} {
		entries = append(entries, "volumes/"+name, ".clones/"+name)
	}
	r.awaitOnly(entries...)
	if after := all(); after != before {
		t.Errorf("the files were\n%s\nand are\n%s", before, after)
	}
	for path, p := range r.projects() {
		if path != ".clones/own/data" && p.Bytes.Limit != mib {
			t.Errorf("the project %s is now %+v", path, p)
		}
	}
}

// TestForeignTargets names targets that have other mounts or files.
func TestForeignTargets(t *testing.T) {
	r := newRig(t)
	d := r.startDriver(0)
	d.create("a", 0, nil)
	d.create("ab", 0, nil)
	other, tmpfs, bound, full := d.publish("ab"), r.newTarget(), r.newTarget(), r.newTarget()
	link, file := r.newTarget(), r.newTarget()
	r.must(errors.Join(os.Mkdir(tmpfs, 0o755), unix.Mount("tmpfs", tmpfs, "tmpfs", 0, ""), os.Mkdir(full, 0o755),
		os.Mkdir(r.path(0)+"-home", 0o755), os.Mkdir(bound, 0o755),
		unix.Mount(r.path(0)+"-home", bound, "", unix.MS_BIND, ""), os.Symlink(other, link)))
	r.put(file, "precious")
	for _, dir := range []string{other, tmpfs, bound, full} {
		r.put(dir+"/f", "precious")
	}
	for _, target := range []string{other, tmpfs, bound, link, file, shared.Mounts[0]} {
		if d.publishAt("a", target) == nil {
			t.Errorf("the driver publishes at %s", target)
		}
	}
	for _, target := range []string{other, tmpfs, bound, link, file, full, shared.Mounts[0]} {
		_, err := d.usage("a", target)
		r.wantCode("statistics at "+target, err, codes.NotFound)
		_ = d.tryUnpublish("a", target) // the volume is not published there, so OK is right, too
	}
	for _, target := range []string{other, tmpfs, bound, shared.Mounts[0]} {
		r.wantMounts(target, 1)
	}
	for _, path := range []string{other + "/f", tmpfs + "/f", bound + "/f", link + "/f", full + "/f", file} {
		r.wantFile(path, "precious")
	}
}

// TestMountsInside deletes volumes that have another volume mounted inside. The node's mount is
// shared, as on every machine with systemd.
func TestMountsInside(t *testing.T) {
	r := newRig(t)
	r.must(unix.Mount("", shared.Mounts[0], "", unix.MS_SHARED, ""))
	d := r.startDriver(0)
	for _, id := range []string{"inner", "a", "b", "z"} {
		d.create(id, 0, nil)
	}
	inner, outer := d.publish("inner"), d.publish("a")
	r.put(inner+"/f", "precious")
	r.must(d.publishAt("inner", outer+"/inner"))
	r.wantMounts(r.path(0, "volumes/a/data/inner"), 0)
	d.unpublish("inner", outer+"/inner")

	inside, err := os.Open(r.path(0, "volumes/b/data")) // the delete renames it
	r.must(err)
	defer inside.Close()
	point := filepath.Join("/proc/self/fd", strconv.Itoa(int(inside.Fd())), "inner")
	r.must(errors.Join(os.Mkdir(point, 0o755), unix.Mount(inner, point, "", unix.MS_BIND, "")))
	r.must(errors.Join(d.deleteVolume("b"), d.deleteVolume("z")))
	cluster.Wait(t, "the controller to remove the other volume", func() error {
		if left, err := os.ReadDir(r.path(0, ".trash")); err != nil || len(left) > 1 {
			return errors.Join(err, errors.New("it is in the trash"))
		}
		return nil
	})
	r.must(unix.Unmount(point, unix.MNT_DETACH))
	d.restart("")
	r.awaitOnly("volumes/a", "volumes/inner")
	r.wantFile(inner+"/f", "precious")
}

// TestMountGone kills all processes of a driver's mount, unmounts it, and mounts it again.
func TestMountGone(t *testing.T) {
	r := newRig(t)
	d := r.startDriver(1)
	d.create("a", 0, nil)
	mended, dropped, readOnly := d.publish("a"), d.publish("a"), d.publish("a", "ro")
	r.shell(mended, "printf text >f; sync f")
	wantRefusal := func(when string) {
		t.Helper()
		target := r.newTarget()
		for call, err := range map[string]error{"publish": d.publishAt("a", target),
			"publish again": d.publishAt("a", mended), "create": d.tryCreate("b", 0, nil), "delete": d.deleteVolume("a")} {
			r.wantCode(call+" "+when, err, codes.Unavailable, codes.FailedPrecondition)
		}
		r.wantMounts(target, 0)
		if err := os.WriteFile(mended+"/local", nil, 0o644); err == nil {
			t.Errorf("%s, a program can write to the target", when)
		}
	}
	shared.Kill(t, "mount-2")
	t.Cleanup(func() { shared.Up(t) })
	wantRefusal("while the mount is dead")
	d.unpublish("a", dropped)

	saved := r.local + "/saved" // the local directory looks like the driver's
	r.shell("/", "cp -a "+r.path(0)+" "+saved)
	r.must(unix.Unmount(shared.Mounts[1], unix.MNT_DETACH))
	wantRefusal("without a mount")
	r.wantErr("the driver's directory on the local disk", unix.Access(r.path(1), unix.F_OK), unix.ENOENT)
	r.shell("/", "cp -a "+saved+" "+r.path(1))
	d.args = append(d.args, "--await-mount")
	wantRefusal("with local files in the mount's place")
	r.must(os.RemoveAll(r.path(1)))
	d.restart("")
	wantRefusal("while the driver awaits the mount")

	shared.Up(t)
	r.must(errors.Join(d.publishAt("a", mended), d.publishAt("a", readOnly, "ro")))
	for _, target := range []string{mended, readOnly} {
		r.wantFile(target+"/f", "text")
	}
	r.wantErr("write to the read-only target", os.Remove(readOnly+"/f"), unix.EROFS)
	d.create("b", 0, ofVolume("a"))
	d.unpublish("a", mended)
}

// TestMountHangs: a publication that waits for the mount does not keep its pod.
func TestMountHangs(t *testing.T) {
	r := newRig(t)
	d := r.startDriver(1)
	d.create("a", 0, nil)
	target := d.newTarget()
	shared.Signal(t, "mount-2", unix.SIGSTOP)
	defer shared.Signal(t, "mount-2", unix.SIGCONT)
	// Kubernetes repeats the publication every minute, and gives up on the call that hangs.
	cluster.Wait(t, "a publication to hang", func() error {
		brief, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := d.NodePublishVolume(brief, &spec.NodePublishVolumeRequest{VolumeId: "unseen", TargetPath: target,
			VolumeCapability: volumeCapability(manyWriters)})
		if status.Code(err) != codes.Aborted {
			return fmt.Errorf("the call gives %v", err)
		}
		return nil
	})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	_, err := d.NodeUnpublishVolume(ctx, &spec.NodeUnpublishVolumeRequest{VolumeId: "a", TargetPath: target})
	r.must(err)
	r.wantMounts(target, 0)
}
