package csi

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc/codes"
)

// fill writes to a new file until the quota refuses more, and returns the accepted bytes.
func (r *rig) fill(path string) int {
	r.Helper()
	f, err := os.Create(path)
	r.must(err)
	n, err := f.Write(make([]byte, 8*mib))
	r.wantErr("a write beyond the quota", err, unix.EDQUOT)
	r.must(errors.Join(f.Sync(), f.Close()))
	return n
}

// TestQuota fills a volume, expands it while it is published, and reads its statistics.
func TestQuota(t *testing.T) {
	r := newRig(t)
	controller, node := r.startPair()
	q := volumeRequest("a", mib, nil)
	q.Parameters = map[string]string{"files": "10", "replicas": "1", "csi.storage.k8s.io/pvc/name": "claim"}
	_, err := controller.CreateVolume(t.Context(), q)
	r.must(err)
	target := node.publish("a")
	wantUsage := func(used, total, files int64) {
		t.Helper()
		usage, err := node.usage("a", target)
		r.must(err)
		b, f := usage[spec.VolumeUsage_BYTES], usage[spec.VolumeUsage_INODES]
		if b.GetUsed() != used || b.GetTotal() != total || b.GetAvailable() != total-used || f.GetUsed() != files ||
			f.GetTotal() != 10 || f.GetAvailable() != 10-files {
			t.Errorf("the usage is %v, want %d of %d bytes and %d of 10 files", usage, used, total, files)
		}
	}
	wantUsage(0, mib, 1)
	if n := r.fill(target + "/first"); n != mib {
		t.Errorf("the volume took %d bytes", n)
	}
	wantUsage(mib, mib, 2)

	for _, size := range []int64{3 * mib, 3 * mib, 2 * mib} { // the last call comes late
		if now, err := controller.expand("a", size); err != nil || now != 3*mib {
			t.Errorf("expand to %d: %d, %v", size, now, err)
		}
	}
	if n := r.fill(target + "/second"); n != 2*mib {
		t.Errorf("the expanded volume took %d more bytes", n)
	}
	wantUsage(3*mib, 3*mib, 3)
	if again, err := controller.CreateVolume(t.Context(), q); err != nil || again.Volume.CapacityBytes != 3*mib {
		t.Errorf("a late repetition of CreateVolume: %v, %v", again, err)
	}
	q.Parameters["files"] = "11"
	_, err = controller.CreateVolume(t.Context(), q)
	r.wantCode("the same name with other parameters", err, codes.AlreadyExists)
	_, err = controller.expand("missing", mib)
	r.wantCode("expand a missing volume", err, codes.NotFound)
}

// TestCapacityRanges checks a request with only a limit, and a volume whose quota was removed.
func TestCapacityRanges(t *testing.T) {
	r := newRig(t)
	d := r.startDriver(0)
	q := volumeRequest("limited", 0, nil)
	q.CapacityRange = &spec.CapacityRange{LimitBytes: mib}
	_, err := d.CreateVolume(t.Context(), q)
	r.must(err)
	if n := r.fill(d.publish("limited") + "/f"); n != mib {
		t.Errorf("a volume with only a limit took %d bytes", n)
	}
	d.create("unlimited", 0, nil)
	r.lcfs("project", "set", r.path(0, "volumes/unlimited/data"), "--quota", "none")
	_, err = d.expand("unlimited", mib)
	r.must(err)
	r.put(d.publish("unlimited")+"/f", strings.Repeat("x", 2*mib)) // an expansion never shrinks
}

// TestReadOnly publishes one volume in all ways at once.
func TestReadOnly(t *testing.T) {
	r := newRig(t)
	d := r.startDriver(0)
	d.create("a", 0, nil)
	writable := d.publish("a")
	r.put(writable+"/f", "text")
	for name, q := range map[string]*spec.NodePublishVolumeRequest{
		"readonly":     {Readonly: true, VolumeCapability: volumeCapability(manyWriters)},
		"the flag ro":  {VolumeCapability: volumeCapability(manyWriters, "ro")},
		"readonly, rw": {Readonly: true, VolumeCapability: volumeCapability(manyWriters, "rw")},
		"many readers": {VolumeCapability: volumeCapability(spec.VolumeCapability_AccessMode_MULTI_NODE_READER_ONLY)},
		"one reader":   {VolumeCapability: volumeCapability(spec.VolumeCapability_AccessMode_SINGLE_NODE_READER_ONLY)},
	} {
		q.VolumeId, q.TargetPath = "a", r.newTarget()
		for range 2 {
			_, err := d.NodePublishVolume(t.Context(), q)
			r.must(err)
		}
		r.wantCode(name+", then writable", d.publishAt("a", q.TargetPath), codes.AlreadyExists)
		r.wantMounts(q.TargetPath, 1)
		r.wantFile(q.TargetPath+"/f", "text")
		r.wantErr(name, os.WriteFile(q.TargetPath+"/f", nil, 0), unix.EROFS)
		d.unpublish("a", q.TargetPath)
	}
	r.wantCode("writable, then read-only", d.publishAt("a", writable, "ro"), codes.AlreadyExists)
	r.put(writable+"/f", "still writable")
}

func TestMountFlags(t *testing.T) {
	r := newRig(t)
	d := r.startDriver(0)
	d.create("a", 0, nil)
	plain, noexec := d.publish("a"), d.publish("a", "noexec")
	r.shell(plain, `printf '#!/bin/sh\n' >program; chmod +x program; ./program`)
	r.wantErr("execute with noexec", unix.Access(noexec+"/program", unix.X_OK), unix.EACCES)
	r.wantCode("the same target with other flags", d.publishAt("a", plain, "noexec"), codes.AlreadyExists)
	var st unix.Statfs_t
	if r.must(unix.Statfs(plain, &st)); st.Flags&unix.ST_NOSUID == 0 || st.Flags&unix.ST_NODEV == 0 {
		t.Errorf("the target has the flags %#x, without nosuid or nodev", st.Flags)
	}
	for _, flag := range []string{"suid", "dev", "remount", "vers=4.1"} {
		target := r.newTarget()
		r.wantCode("the flag "+flag, d.publishAt("a", target, flag), codes.InvalidArgument)
		r.wantMounts(target, 0)
	}
}

// TestUsers checks that every user can work in a target, whatever the driver's umask is, and that
// only root reaches the volumes through the node's mount.
func TestUsers(t *testing.T) {
	r := newRig(t)
	nobody := &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 65534, Gid: 65534}}
	for _, umask := range []int{0, 0o077} {
		before := unix.Umask(umask)
		d, id := r.startDriver(0), fmt.Sprint("umask-", umask)
		unix.Umask(before)
		d.create(id, 0, nil)
		cmd := scriptCommand(d.publish(id), "echo text >f")
		cmd.SysProcAttr = nobody
		r.run(cmd)
		d.snapshot(id, id)
		cmd = scriptCommand(shared.Mounts[1], fmt.Sprintf("for d in volumes .clones; do test ! -r %s/$d/%s/data/f; done", r.name, id))
		cmd.SysProcAttr = nobody
		r.run(cmd)
	}
}

// TestSameNameAgain deletes a volume and creates another with its name. The node's mount has the
// first one in its caches, and a target still shows it.
func TestSameNameAgain(t *testing.T) {
	r := newRig(t)
	controller, node := r.startPair()
	var targets []string
	for round := range 5 {
		r.wantCode("publish a missing volume", node.publishAt("a", r.newTarget()), codes.NotFound)
		controller.create("a", 0, nil)
		target := node.publish("a")
		r.wantErr("the file of the earlier volume", unix.Access(target+"/f", unix.F_OK), unix.ENOENT)
		r.put(target+"/f", fmt.Sprint(round))
		if round > 0 && node.publishAt("a", targets[0]) == nil { // refusing is right, too
			r.wantFile(targets[0]+"/f", fmt.Sprint(round))
		}
		r.must(controller.deleteVolume("a"))
		targets = append(targets, target)
	}
	r.awaitOnly()
	for _, target := range targets {
		node.unpublish("a", target)
		node.unpublish("a", target)
	}
}

// TestNames gives volumes and snapshots names that are no file names.
func TestNames(t *testing.T) {
	r := newRig(t)
	d := r.startDriver(0)
	names := []string{"a", "A", ".", "..", "../a", "a/data", "/", ".snapshots", ".trash", "a b\n", "größe",
		strings.Repeat("x", 128), strings.Repeat("/", 128)}
	names = append(names, d.create("a/b", 0, nil).VolumeId, "a/b") // a name that is the id of another
	var ids, entries []string
	for _, name := range names {
		id := d.create(name, 0, nil).VolumeId
		if len(id) > 128 || slices.Contains(ids, id) {
			t.Errorf("%q has the id %q, which is too long or taken", name, id)
		}
		ids = append(ids, id)
		entries = append(entries, "volumes/"+id, ".clones/"+d.snapshot(name, id).SnapshotId)
	}
	r.awaitOnly(entries...)
	var listed []string
	for q := (&spec.ListVolumesRequest{MaxEntries: 4}); ; {
		page, err := d.ListVolumes(t.Context(), q)
		if r.must(err); len(page.Entries) > 4 {
			t.Fatalf("a page has %d entries", len(page.Entries))
		}
		for _, e := range page.Entries {
			listed = append(listed, e.Volume.VolumeId)
			r.must(d.deleteVolume(e.Volume.VolumeId)) // the next page must not shift
		}
		if q.StartingToken = page.NextToken; page.NextToken == "" {
			break
		}
	}
	if slices.Sort(ids); !slices.Equal(slices.Sorted(slices.Values(listed)), ids) {
		t.Errorf("the pages have %q, want %q", listed, ids)
	}
}

func TestBadRequests(t *testing.T) {
	r := newRig(t)
	d := r.startDriver(0)
	type request = spec.CreateVolumeRequest
	with := func(key, value string) func(*request) {
		return func(q *request) { q.Parameters = map[string]string{key: value} }
	}
	between := func(required, limit int64) func(*request) {
		return func(q *request) { q.CapacityRange = &spec.CapacityRange{RequiredBytes: required, LimitBytes: limit} }
	}
	for name, spoil := range map[string]func(*request){
		"an unknown parameter": with("replica", "2"), "no replica": with("replicas", "0"),
		"99 replicas": with("replicas", "99"), "files in words": with("files", "many"),
		"snapshots=maybe": with("snapshots", "maybe"), "a negative size": between(-1, 0),
		"a negative limit": between(0, -1), "a limit below the size": between(2*mib, mib),
		"a block volume": func(q *request) {
			block := &spec.VolumeCapability_Block{Block: &spec.VolumeCapability_BlockVolume{}}
			q.VolumeCapabilities[0].AccessType = block
		},
		"no access type":  func(q *request) { q.VolumeCapabilities[0].AccessType = nil },
		"no access mode":  func(q *request) { q.VolumeCapabilities[0].AccessMode = nil },
		"an unknown mode": func(q *request) { q.VolumeCapabilities = append(q.VolumeCapabilities, volumeCapability(99)) },
		"an empty source": func(q *request) { q.VolumeContentSource = &spec.VolumeContentSource{} },
	} {
		q := volumeRequest("a", mib, nil)
		spoil(q)
		_, err := d.CreateVolume(t.Context(), q)
		r.wantCode(name, err, codes.InvalidArgument, codes.OutOfRange)
	}
	r.awaitOnly()

	d.create("a", mib, nil)
	_, err := d.expand("a", -1)
	r.wantCode("expand to a negative size", err, codes.InvalidArgument, codes.OutOfRange)
	_, err = d.ListVolumes(t.Context(), &spec.ListVolumesRequest{MaxEntries: -1})
	r.wantCode("a negative number of entries", err, codes.InvalidArgument)
	r.wantCode("a relative target", d.publishAt("a", "missing/target"), codes.InvalidArgument)
	if err := d.publishAt("a", r.newTarget()+"\x00"); err == nil {
		t.Error("the driver publishes at a path with a zero byte")
	}
}

// TestBadCommands starts the driver with arguments that it has to refuse.
func TestBadCommands(t *testing.T) {
	r := newRig(t)
	d := r.startDriver(0)
	endpoint := "unix://" + r.local + "/socket"
	r.put(r.local+"/file", "precious")
	for name, args := range map[string][]string{
		"a local directory":        {r.local + "/volumes", "--endpoint", endpoint},
		"a TCP endpoint":           {r.path(0), "--endpoint", "tcp://127.0.0.1:0"},
		"a file as the endpoint":   {r.path(0), "--endpoint", "unix://" + r.local + "/file"},
		"another driver's socket":  {r.path(0), "--endpoint", "unix://" + d.socket},
		"an unknown service":       {r.path(0), "--endpoint", endpoint, "--only", "both"},
		"an allowed parent":        {r.path(0), "--endpoint", endpoint, "--allow", "/a/.."},
		"an unknown policy":        {r.path(0), "--endpoint", endpoint, "--group-policy", "often"},
		"a check without a mount":  {r.local, "--check"},
		"a name against the rules": {r.path(0), "--endpoint", endpoint, "--name", "my driver"},
	} {
		if said := r.refused(append([]string{"csi"}, args...)...); !strings.HasPrefix(said, "lcfs: ") {
			t.Errorf("%s: the command says %q", name, said)
		}
	}
	r.wantFile(r.local+"/file", "precious")
	r.wantErr("the local directory", unix.Access(r.local+"/volumes", unix.F_OK), unix.ENOENT)
}

// TestRuntimeBinds binds a target as a container runtime does, while the names above the volume
// change on another mount. The kernel refuses to bind a directory whose name it has dropped.
func TestRuntimeBinds(t *testing.T) {
	r := newRig(t)
	controller, node := r.startPair()
	controller.create("a", 0, nil)
	target, container := node.publish("a"), filepath.Dir(r.newTarget())
	for i := range 5 {
		id := fmt.Sprint("other-", i)
		controller.create(id, 0, nil)
		node.publish(id)
		r.must(controller.deleteVolume(id))
		if i == 2 {
			r.must(unix.Kill(shared.Worker(t, "mount-2"), unix.SIGKILL))
		}
		r.must(unix.Mount(target, container, "", unix.MS_BIND|unix.MS_REC, ""))
		r.put(container+"/f", id)
		r.must(unix.Unmount(container, 0))
		r.must(node.publishAt("a", target))
	}
	node.unpublish("a", target)
}
