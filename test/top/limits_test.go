package top

import (
	"encoding/json"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"lcfs/internal/status"
	"lcfs/internal/top"
	"lcfs/test/cluster"
	"lcfs/test/harness"
)

func TestUsersSeeTheirOwn(t *testing.T) {
	r := newRig(t, cluster.Config{})
	r.shell(ann, r.a, "mkdir own")
	r.shell(bob, r.a, "mkdir -p open/out closed/out unlisted/out denied/out; chmod 700 closed; chmod 711 unlisted")
	// user::rwx, user:1001:---, group::r-x, mask::r-x, other::r-x
	const denyAnn = "\x02\x00\x00\x00\x01\x00\x07\x00\xff\xff\xff\xff\x02\x00\x00\x00\xe9\x03\x00\x00" +
		"\x04\x00\x05\x00\xff\xff\xff\xff\x10\x00\x05\x00\xff\xff\xff\xff\x20\x00\x05\x00\xff\xff\xff\xff"
	if err := unix.Setxattr(r.a+"/denied", "system.posix_acl_access", []byte(denyAnn), 0); err != nil {
		t.Fatal(err)
	}
	own := r.start(ann, r.a+"/own", writeFiles)
	secrets := []string{"closed/out", "unlisted/out", "denied/out"}
	for _, dir := range append(secrets, "open/out") {
		r.start(bob, r.a+"/"+dir, writeFiles)
		r.start(bob, r.b+"/"+dir, writeFiles)
	}
	hasAll := func(report top.Report) bool {
		return !slices.ContainsFunc(secrets, func(dir string) bool {
			return !slices.ContainsFunc(report.Contested, func(d top.ContestedDir) bool { return d.Path == dir })
		})
	}
	r.awaitReport(0, r.a, "root to see all", hasAll)
	r.awaitReport(bob, r.a, "the owner to see all", hasAll)
	report := r.awaitReport(ann, r.a, "ann to see the open paths", func(report top.Report) bool {
		return slices.Contains(listPaths(report), "open/out") && slices.Contains(listPaths(report), "own")
	})
	if len(report.Programs) != 1 || report.Programs[0].PID != own || report.Total.Calls != report.Programs[0].Calls {
		t.Errorf("ann sees the programs %+v, and the total %+v", report.Programs, report.Total)
	}
	isSecret := func(path string) bool { return path == "" || slices.Contains(secrets, path) }
	isForeign := func(d top.Dir) bool { return d.Path != "own" }
	if slices.ContainsFunc(listPaths(report), isSecret) || slices.ContainsFunc(report.Dirs, isForeign) {
		t.Errorf("ann sees the paths %q", listPaths(report))
	}
}

func TestContainersLearnNothing(t *testing.T) {
	r := newRig(t, cluster.Config{})
	r.shell(0, r.a, "mkdir pod; touch pod/queue")
	r.start(ann, r.a, "exec flock --no-fork pod/queue sleep 600")
	r.awaitOutput(func() *exec.Cmd { return r.Command("info", r.a+"/pod/queue") }, "Process")
	for _, args := range [][]string{{"top", "--once", r.a}, {"info", r.a + "/pod/queue"}} {
		out, _ := exec.Command("unshare", slices.Concat([]string{"-pf", r.program}, args)...).CombinedOutput()
		if strings.Contains(string(out), "calls/s") || strings.Contains(string(out), "Process") {
			t.Errorf("in a container, %s prints\n%s", args[0], out)
		}
	}
	if _, err := unix.Getxattr(r.a+"/pod", "system.lcfs.top", nil); err != unix.EACCES {
		t.Errorf("a directory below the top answers with %v", err)
	}
}

// TestSleeperKeepsSession samples beside a silent mount, whose session would end with any recall.
func TestSleeperKeepsSession(t *testing.T) {
	r := newRig(t, cluster.Config{})
	r.shell(ann, r.a, "mkdir -p held/below; sync .")
	link := r.Dir + "/link"
	if err := os.Symlink(r.a+"/held/below", link); err != nil {
		t.Fatal(err)
	}
	r.start(ann, r.a+"/held/below", `exec 3> log; while :; do echo x >&3; sleep 0.01; done`)
	r.awaitReport(0, r.a, "the writer", func(report top.Report) bool { return len(report.Dirs) > 0 })
	r.start(ann, r.b+"/held", writeFiles)
	r.awaitReport(0, r.b, "the other writer", func(report top.Report) bool { return report.Total.Written > 0 })
	r.freeze("mount-2")
	r.awaitOutput(func() *exec.Cmd { return r.Command("status", "--json") }, `"late"`)
	before := r.listSessions()
	for _, path := range []string{r.a, r.a + "/held/below", link} {
		if report := r.sample(ann, path); !slices.Contains(listPaths(report), "held/below") {
			t.Errorf("%s has the paths %q", path, listPaths(report))
		}
	}
	if after := r.listSessions(); !slices.Equal(before, after) {
		t.Errorf("the sessions were %v, and are %v", before, after)
	}
	r.shell(ann, r.a, "ls held")
	if slices.Equal(before, r.listSessions()) {
		t.Error("the sleeper had no write lease")
	}
}

func (r *rig) listSessions() (ids []string) {
	out, _ := r.Command("status", "--json").Output()
	var s status.Cluster
	if err := json.Unmarshal(out, &s); err != nil {
		r.Fatal(err)
	}
	for _, m := range s.Mounts {
		ids = append(ids, m.ID)
	}
	return ids
}

func TestFrozenMount(t *testing.T) {
	r := newRig(t, cluster.Config{})
	r.freeze("mount-1")
	harness.Output(t, exec.Command("ln", "-s", r.a, r.Dir+"/team"))
	cmd := exec.Command("timeout", "-s", "KILL", "60", r.program, "top", "--once", "team")
	cmd.Dir = r.Dir
	out, _ := cmd.CombinedOutput()
	if !strings.Contains(string(out), "the mount's process does not answer") {
		t.Errorf("top prints %q", out)
	}
}

func TestInfoEndsWithSignal(t *testing.T) {
	r := newRig(t, cluster.Config{})
	r.freeze("mount-1")
	cmd := exec.Command("timeout", "-s", "INT", "-k", "15", "3", r.program, "info", r.a+"/file")
	out, _ := cmd.CombinedOutput()
	const timedOut = 124 // without a kill
	if cmd.ProcessState.ExitCode() != timedOut {
		t.Errorf("info ends with %v, and prints %q", cmd.ProcessState, out)
	}
}

func TestBesideLastRelease(t *testing.T) {
	old := cluster.Release(t, cluster.LastRelease)
	r := newRig(t, cluster.Config{Programs: map[string]string{"master-1": old, "mount-2": old}})
	r.shell(ann, r.a, "mkdir out")
	r.start(ann, r.a+"/out", writeFiles)
	r.awaitReport(ann, r.a, "a path", func(report top.Report) bool {
		return report.Leader.IsOld && slices.Contains(listPaths(report), "out")
	})
	r.awaitOutput(func() *exec.Cmd { return r.Command("info", r.a+"/out/1") }, "the leader runs a release", "inode")
	r.awaitOutput(func() *exec.Cmd { return r.Command("info", r.b+"/out/1") }, "the mount runs a release", "inode")
	r.awaitOutput(func() *exec.Cmd { return r.Command("top", r.b) }, "lcfs mount --replace")
}
