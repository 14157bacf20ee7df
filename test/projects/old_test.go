package projects

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"lcfs/test/cluster"
)

// lastWithout is the last release that knows no projects.
const lastWithout = "815ecf3"

// TestOldRelease upgrades a cluster of an earlier release, except for its second mount. In the end,
// the first mount runs 0.4, and then the last release.
func TestOldRelease(t *testing.T) {
	if testing.Short() {
		t.Skip("building an earlier release is slow")
	}
	old := cluster.Release(t, lastWithout)
	r := newRigIn(t, cluster.New(t, cluster.Config{Masters: 1, Chunkservers: 1, Replicas: 1, Mounts: 2,
		Programs: map[string]string{"master-1": old, "chunkserver-1": old, "mount-1": old, "mount-2": old}}))
	r.shell(0, "mkdir -p before/dir; seq 100000 >before/dir/file; ln before/dir/file before/link; ln -s dir before/s")
	before, err := cluster.Manifest(r.path(1, "before"))
	r.Must(err)
	for _, name := range []string{"mount-1", "chunkserver-1", "master-1"} {
		r.Must(r.SetProgram(name, ""))
		r.End(name)
	}
	r.Up(t)
	r.End("mount-1")
	r.shell(1, "mkdir alone; seq 100 | (cd alone; xargs touch)") // with the lease on the volume
	r.Up(t)
	r.project("create", "p", "--quota", mib, "--files", 5)
	if list := r.list(); len(list) != 1 {
		t.Errorf("the list has %+v", list)
	}
	r.awaitUse("p", 0, 1)
	r.wantErr("rename of an old file", os.Rename(r.path(0, "before/link"), r.path(0, "p/link")), unix.EXDEV)

	kept := r.put(1, "p/kept", mib/2)
	r.shell(1, "mkdir p/dir; touch p/large p/last")
	r.ExpectLoss(t, "mount-2") // it reserves no room
	r.checkRefusals("beside")
	r.End("mount-1")
	r.checkRefusals("alone again")
	r.Up(t)

	r.wantContent("p/kept", kept)
	r.awaitUse("p", mib/2, 5)
	if after, err := cluster.Manifest(r.path(0, "before")); err != nil || !maps.Equal(before, after) {
		t.Errorf("the old files have changed from\n%v to\n%v, %v", before, after, err)
	}
	if names, err := os.ReadDir(r.path(0, "alone")); len(names) != 100 {
		t.Errorf("%d of 100 files are left: %v", len(names), err)
	}
	r.checkRelease(cluster.OlderRelease)
	r.shell(0, "truncate -s 0 p/last; mv large p/large")
	r.awaitUse("p", mib/2, 5)
	r.checkRelease(cluster.LastRelease)
}

// checkRelease has a mount of a release move a file out of the project p and fill p. That mount
// must undo no change.
func (r *rig) checkRelease(commit string) {
	r.Helper()
	r.Must(r.SetProgram("mount-1", cluster.Release(r, commit)))
	r.End("mount-1")
	r.Up(r)
	r.wantErr("mkdir in "+commit, os.Mkdir(r.path(0, "p/sixth"), 0o755), unix.EDQUOT)
	r.Must(os.Rename(r.path(0, "p/large"), r.path(0, "large")))
	r.wantContent("p/last", r.put(0, "p/last", mib/2))
	r.wantFull(0, "p")
	r.awaitUse("p", mib, 4)
}

// checkRefusals makes changes in the old mount that the masters refuse. Before and after each, it
// makes changes inside and outside the project p, and these have to survive.
func (r *rig) checkRefusals(dir string) {
	r.Helper()
	at := func(name string) string { return r.path(1, name) }
	r.Must(os.Mkdir(at(dir), 0o755))
	want, open := map[string][]byte{}, []*os.File{}
	work := func() {
		name := fmt.Sprint(dir, "/", len(want))
		want[name] = r.random(5000)
		f := r.open(1, name+".new", os.O_WRONLY)
		_, err := f.Write(want[name])
		r.Must(errors.Join(err, os.Rename(f.Name(), at(name)), os.Rename(at("p/last"), at("p/dir/last")),
			os.Rename(at("p/dir/last"), at("p/last"))))
		open = append(open, f) // its bytes stay dirty
	}
	work()
	r.wantErr(dir+": rename into the project", os.Rename(at(dir+"/0"), at("p/moved")), unix.EXDEV)
	work()
	r.wantErr(dir+": rename out of the project", os.Rename(at("p/kept"), at(dir+"/0")), unix.EXDEV)
	work()
	r.wantErr(dir+": link", os.Link(at("p/kept"), at(dir+"/link")), unix.EXDEV)
	work()
	r.wantErr(dir+": mkdir", os.Mkdir(at("p/sixth"), 0o755), unix.EDQUOT)
	work()
	r.wantErr(dir+": create", os.WriteFile(at("p/dir/sixth"), nil, 0o644), unix.EDQUOT)
	work()
	large := r.open(1, "p/large", os.O_WRONLY)
	_, err := large.Write(r.random(mib/2 + 1))
	work()
	r.wantErr(dir+": write or close", errors.Join(err, large.Close()), unix.EDQUOT)
	work()
	for _, f := range open {
		r.Must(errors.Join(f.Sync(), f.Close()))
	}
	for name, content := range want {
		r.wantContent(name, content)
	}
}
