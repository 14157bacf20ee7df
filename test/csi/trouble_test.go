package csi

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"lcfs/test/cluster"
)

// restartMount kills all processes of the second mount, and starts the program there.
func (r *rig) restartMount(program string) {
	r.Helper()
	shared.Kill(r, "mount-2")
	r.must(shared.SetProgram("mount-2", program))
	shared.Up(r)
}

// TestDrainedNode switches a node off as soon as its volume is unpublished. An upgrade of the
// driver leaves the node's mount at the last release.
func TestDrainedNode(t *testing.T) {
	r := newRig(t)
	controller, node := r.startPair()
	controller.create("a", 0, nil)
	for i, next := range []string{cluster.Release(t, cluster.LastRelease), ""} {
		target, name := node.publish("a"), fmt.Sprint("/state-", i)
		r.put(target+name, "saved")
		node.unpublish("a", target)
		r.restartMount(next)
		r.wantFile(r.path(0, "volumes/a/data", name), "saved")
	}
}

// awaitReason repeats a call until its error has these words.
func (r *rig) awaitReason(reason string, call func() error) {
	r.Helper()
	cluster.Wait(r, "the reason '"+reason+"'", func() error {
		err := call()
		if code := status.Code(err); code != codes.Unavailable && code != codes.Aborted {
			r.Fatalf("the call gives %v", err)
		} else if !strings.Contains(err.Error(), reason) {
			return err
		}
		return nil
	})
}

// awaitCheck waits until the readiness probe of the second mount says these words.
func (r *rig) awaitCheck(words string, ready bool) {
	r.Helper()
	cluster.Wait(r, "the probe to say '"+words+"'", func() error {
		said, err := shared.Command("csi", "--check", r.path(1)).CombinedOutput()
		if (err == nil) != ready || !strings.Contains(string(said), words) {
			return fmt.Errorf("%v: %s", err, said)
		}
		return nil
	})
}

// TestWithoutServers stops the master, and then the chunkserver.
func TestWithoutServers(t *testing.T) {
	r := newRig(t)
	controller, node := r.startPair()
	controller.create("a", 0, nil)
	idle, writer, reader, late := node.publish("a"), node.publish("a"), node.publish("a", "ro"), r.newTarget()
	r.awaitCheck("", true)
	r.shell(writer, "echo >result; sync result")
	// another process has the file, as each child of this one would close it and wait
	job := scriptCommand(r.path(1, "volumes/a/data"), "exec 3>>result; echo; read; echo done >&3; echo; read")
	in, err := job.StdinPipe()
	r.must(err)
	out, err := job.StdoutPipe()
	r.must(errors.Join(err, job.Start()))
	step := func() {
		_, err := out.Read(make([]byte, 1))
		r.must(err)
	}
	step()
	node.unpublish("a", node.publish("a")) // nothing is pending now

	shared.Signal(t, "master-1", unix.SIGSTOP)
	defer shared.Signal(t, "master-1", unix.SIGCONT)
	node.unpublish("a", idle)
	fmt.Fprintln(in)
	step()
	r.awaitReason("no master has answered", func() error { return node.tryUnpublish("a", writer) })
	r.wantMounts(writer, 1)
	r.awaitReason("no master has answered", func() error { return node.publishAt("a", late) })
	r.awaitCheck("no master has answered", false)
	// a container runtime may have made this one writable
	r.awaitReason("no master has answered", func() error { return node.tryUnpublish("a", reader) })

	shared.Signal(t, "master-1", unix.SIGCONT)
	cluster.Wait(t, "the volume to go", func() error { return node.tryUnpublish("a", writer) })
	r.wantFile(r.path(0, "volumes/a/data/result"), "\ndone\n")
	fmt.Fprintln(in)
	r.must(job.Wait())
	r.awaitCheck("", true)
	r.wantMounts(late, 0) // its caller has gone

	shared.Kill(t, "chunkserver-1")
	defer shared.Up(t)
	r.awaitCheck("no chunkserver answers", false)
}

// TestLostWriteKeepsNoPod: a mount reports a loss until a program has heard of it, and the program
// of this pod has ended.
func TestLostWriteKeepsNoPod(t *testing.T) {
	r := newRig(t)
	controller, node := r.startPair()
	controller.create("a", 0, nil)
	target := node.publish("a")
	shared.ExpectLoss(t, "mount-2")
	r.put(target+"/unsent", "precious")
	shared.Signal(t, "mount-2", unix.SIGSTOP)
	defer shared.Signal(t, "mount-2", unix.SIGCONT)
	r.awaitReason("does not answer", func() error { return node.tryUnpublish("a", target) })
	r.shell(r.path(0, "volumes/a/data"), "ls") // ends the other session
	shared.Signal(t, "mount-2", unix.SIGCONT)
	cluster.Wait(t, "the volume to go", func() error { return node.tryUnpublish("a", target) })
	r.restartMount("")
	r.shell(shared.Mounts[0], "grep -rq precious "+r.name+" lost+found; rm -rf lost+found")
}

// bindAs binds from at a new path. With MS_SLAVE, that is a container with HostToContainer.
func (r *rig) bindAs(from, to string, flags ...uintptr) string {
	r.Helper()
	r.must(os.MkdirAll(filepath.Dir(to), 0o755))
	if info, err := os.Stat(from); err == nil && info.IsDir() {
		r.must(os.Mkdir(to, 0o755))
	} else {
		r.put(to, "")
	}
	for _, flags := range append([]uintptr{unix.MS_BIND}, flags...) {
		r.must(unix.Mount(from, to, "", flags, ""))
	}
	return to
}

// TestRunningPodsHeal replaces a node's mount twice under pods in the kubelet's directories.
func TestRunningPodsHeal(t *testing.T) {
	r := newRig(t)
	r.must(unix.Mount("", r.local, "", unix.MS_SHARED, ""))
	controller, node := r.startPair()
	controller.create("a", 0, nil)
	r.shell(r.path(0, "volumes/a/data"), "mkdir -p x/y swapped; printf text | tee f x/f x/y/f; sync x/y/f")
	publish := func(pod string) string {
		target := r.local + "/" + pod + "/volumes/kubernetes.io~csi/a/mount"
		r.must(errors.Join(os.MkdirAll(filepath.Dir(target), 0o755), node.publishAt("a", target)))
		return target
	}
	target, guarded, nested := publish("pod"), publish("guarded"), publish("nested")
	r.must(errors.Join(node.publishAt("a", target, "noexec"), node.publishAt("a", target, "unknown"))) // edited options
	var subPaths []string
	for i, name := range []string{"x", "x/y", "f", "swapped"} {
		subPaths = append(subPaths, r.bindAs(target+"/"+name, fmt.Sprint(r.local, "/pod/volume-subpaths/a/app/", i)))
	}
	contain := func(from string, flags ...uintptr) string {
		return r.bindAs(from, r.newTarget(), append([]uintptr{unix.MS_SLAVE}, flags...)...)
	}
	containers := []string{contain(target), contain(subPaths[0]), contain(subPaths[2])}
	reader := contain(guarded, unix.MS_REMOUNT|unix.MS_BIND|unix.MS_RDONLY)
	outer := contain(nested)
	r.must(unix.Mount("tmpfs", outer+"/x", "tmpfs", 0, ""))
	r.shell(r.path(0, "volumes/a/data"), "rmdir swapped; ln -s /etc swapped")

	for range 2 {
		r.restartMount("")
		for range 2 { // the kubelet repeats its request
			r.must(errors.Join(node.publishAt("a", target), node.publishAt("a", guarded), node.publishAt("a", nested)))
		}
		for _, path := range []string{containers[0] + "/f", containers[1] + "/f", containers[2], subPaths[1] + "/f",
			guarded + "/f"} {
			r.wantFile(path, "text")
		}
		r.wantErr("a subPath that has become a link", unix.Access(subPaths[3]+"/passwd", unix.F_OK), unix.ENOTCONN)
		r.wantErr("write in a container that may only read", os.WriteFile(reader+"/new", nil, 0o644), unix.ENOTCONN)
	}
	r.wantMounts(target, 3)
	r.shell(r.path(0, "volumes/a/data"), "sed -i s/text/new/ f")
	r.wantFile(target+"/f", "new")
	r.must(node.publishAt("a", target))
	r.wantFile(subPaths[2], "new")
	r.wantMounts(outer, 1) // a second one would hide the tmpfs

	for _, path := range append(containers, reader, outer) { // the containers end
		r.must(unix.Mount("", path, "", unix.MS_REC|unix.MS_PRIVATE, ""))
		for unix.Unmount(path, unix.MNT_DETACH) == nil {
		}
	}
	for _, path := range subPaths { // as the kubelet, which never detaches
		for unix.Unmount(path, 0) == nil {
		}
		r.wantMounts(path, 0)
	}
	node.unpublish("a", target)
	node.unpublish("a", guarded)
	node.unpublish("a", nested)
}
