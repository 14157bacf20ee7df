package handover

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"lcfs/test/cluster"
	"lcfs/test/harness"
)

const noPrograms = "-without=git,compile,sqlite"

// ordeal replaces and kills the workers of mounts while loads work.
type ordeal struct {
	*rig
	mounts []*mount
	loads  []*load
	pauses map[string][]call // by kind of event
}

// limits are the longest pauses that a soak accepts of a single mount. With two mounts, a call may
// wait as long for the other mount's flush.
var limits = map[string]time.Duration{"replacement": time.Second, "crash": 3 * time.Second}

func (r *rig) newOrdeal(mounts []*mount, loads ...*load) *ordeal {
	return &ordeal{rig: r, mounts: mounts, loads: loads, pauses: map[string][]call{}}
}

// strike lets the loads work for about a time, does an event to one mount, and notes the pause.
func (o *ordeal) strike(kind string, after time.Duration, event func(*mount)) {
	o.t.Helper()
	if after > 0 {
		time.Sleep(after/2 + time.Duration(o.Int64N(int64(after))))
		o.pauses["no event"] = append(o.pauses["no event"], awaitWork(o.t, o.loads...))
	}
	event(o.mounts[len(o.pauses[kind])%len(o.mounts)])
	o.pauses[kind] = append(o.pauses[kind], awaitWork(o.t, o.loads...))
}

// endure does the events that each set-up must stand. A soak kills for the given time.
func (o *ordeal) endure(killing time.Duration) {
	o.t.Helper()
	replacements, kills, bursts, gap := 1, 2, 1, time.Duration(0)
	if soakDuration() > 0 {
		replacements, bursts, gap = 20, 4, 2*time.Second
	}
	for range replacements {
		o.strike("replacement", gap/2, (*mount).replace)
	}
	for end := time.Now().Add(killing); kills > 0 || time.Now().Before(end); kills-- {
		o.strike("crash", gap, (*mount).kill)
	}
	for range bursts {
		o.strike("burst of crashes", gap, (*mount).killTakeovers)
	}
}

// finish ends the loads, and logs the pauses. No change may have been lost.
func (o *ordeal) finish() {
	o.t.Helper()
	for _, l := range o.loads {
		l.finish()
	}
	for _, m := range o.mounts {
		o.lcfs("sync", m.point)
		o.run("test", "!", "-e", m.point+"/lost+found")
	}
	for kind, calls := range o.pauses {
		slices.SortFunc(calls, func(a, b call) int { return int(a.took - b.took) })
		longest := calls[len(calls)-1]
		o.t.Logf("pauses of %s, %s: %d times, median %v, longest %v (%s)", o.t.Name(), kind, len(calls),
			calls[len(calls)/2].took, longest.took, longest.name)
		if limit, ok := limits[kind]; ok && soakDuration() > 0 && len(o.mounts) == 1 && longest.took > limit {
			o.t.Errorf("a %s made a program wait for %v, over %v", kind, longest.took, limit)
		}
	}
}

func (m *mount) replace() {
	m.t.Helper()
	old := m.worker()
	m.lcfs("mount", "--replace", m.point)
	if m.worker() == old {
		m.t.Fatalf("process %d still serves %s", old, m.point)
	}
}

// killTakeovers kills the worker, and then its successors while they take over.
func (m *mount) killTakeovers() {
	m.t.Helper()
	m.kill()
	for range 3 {
		m.worker()
		time.Sleep(time.Duration(m.IntN(120)) * time.Millisecond)
		m.kill()
	}
}

// failReplacement has the new binary die at a fault point.
func (m *mount) failReplacement(point string) {
	m.t.Helper()
	m.Arm(m.t, point)
	out, err := m.command(m.binary, "mount", "--replace", m.point).CombinedOutput()
	if !m.Struck(point) || err == nil {
		m.t.Fatalf("a replacement that dies at %s: %v, want a failure\n%s", point, err, out)
	}
}

// killWithoutMaster has two workers die while the master does not answer.
func (m *mount) killWithoutMaster() {
	m.t.Helper()
	m.Signal(m.t, "master-1", syscall.SIGSTOP)
	for range 2 {
		time.Sleep(300 * time.Millisecond) // changes pile up, or the takeover comes as far as it can
		m.kill()
	}
	m.Signal(m.t, "master-1", syscall.SIGCONT)
}

// killWithMaster has the worker and the master die together.
func (m *mount) killWithMaster() {
	m.t.Helper()
	m.Kill(m.t, "master-1")
	m.kill()
	m.Up(m.t)
}

// takeSnapshot returns a directory in a snapshot, whose files are deleted in the present.
func (r *rig) takeSnapshot(point string) string {
	r.t.Helper()
	r.run("sh", "-ec", `mkdir -p "$0/past/a/b"; cd "$0/past/a"; seq 50000 >file; seq 9 >b/file; ln -s file link`, point)
	r.lcfs("snapshot", "create", "before")
	r.run("rm", "-r", point+"/past/a")
	return point + "/past/.snapshots/before/a"
}

// startContainer starts a load in a mount namespace that has the mount only as a bind mount.
func (r *rig) startContainer(point string) *load {
	r.t.Helper()
	bind := r.Dir + "/bind"
	must(r.t, os.Mkdir(bind, 0o755))
	inside := *r
	inside.as = []string{"unshare", "--mount", "sh", "-ec",
		harness.DropOtherMounts + `mount --bind "$0" "$1"; umount -l "$0"; shift; exec "$@"`, point, bind}
	l := inside.startLoad(bind, "container", "-only=names,mapping")
	l.rig = r
	return l
}

// mountOwn mounts a volume with a cluster of its own in the foreground.
func (r *rig) mountOwn(point string) *mount {
	r.t.Helper()
	must(r.t, os.MkdirAll(point, 0o755))
	log, err := os.OpenFile(r.Dir+"/log/mount-1.log", os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	must(r.t, err)
	defer log.Close()
	cmd := r.command(r.binary, "mount", "-f", point)
	cmd.Stdout, cmd.Stderr = log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	must(r.t, cmd.Start())
	r.Adopt(r.t, "mount-1", point, cmd.Process.Pid)
	cluster.Wait(r.t, "the mount", func() error { return r.command("mountpoint", "-q", point).Run() })
	return &mount{r, point, cmd.Process.Pid}
}

// TestOwnCluster has the whole load and real programs in a mount with a cluster of its own. A
// container works there, too.
func TestOwnCluster(t *testing.T) {
	if rerunInChild(t) {
		return
	}
	r := newRig(t, cluster.NewEmpty(t))
	m := r.mountOwn(r.Dir + "/mnt")
	o := r.newOrdeal([]*mount{m}, r.startLoad(m.point, "work", "-frozen", r.takeSnapshot(m.point)),
		r.startContainer(m.point))
	o.endure(soakDuration())
	o.finish()
	m.kill() // the last changes of names are in no cache
	r.lcfs("umount", m.point)
	r.awaitEnd(m.holder)
	m = r.mountOwn(m.point)
	for _, l := range o.loads {
		l.check(m.point)
	}
}

// TestAlone has the only mount of a cluster, which gets the lease on the whole volume.
func TestAlone(t *testing.T) {
	if rerunInChild(t) {
		return
	}
	r := newCluster(t, 1)
	m := r.mount(0)
	files := m.holderFiles()
	flags := []string{noPrograms}
	if soakDuration() > 0 {
		flags = nil
	}
	o := r.newOrdeal([]*mount{m}, r.startLoad(m.point, "work", flags...))
	o.endure(soakDuration() / 4)
	for _, point := range []string{"takeover.probe", "takeover.start"} {
		o.strike("failed replacement", 0, func(m *mount) { m.failReplacement(point) })
	}
	o.strike("crashes while the master hangs", 0, (*mount).killWithoutMaster)
	o.strike("crash with the master", 0, (*mount).killWithMaster)
	o.finish()
	fresh := r.freshMount()
	o.loads[0].check(fresh)
	r.run("sh", "-ec", `for file in "$0"/work/locks/* "$0"/work/counters/*; do flock -w 100 "$file" true; done`, fresh)
	r.run("rm", "-r", m.point+"/work")
	m.expectNoLeaks(files)
}

// TestTwoMounts has a load in each of two mounts, whose workers die in turn. The first mount gets
// leases on its directories. It also works in the directories of the second, which so gets none.
func TestTwoMounts(t *testing.T) {
	if rerunInChild(t) {
		return
	}
	r := newClusterAt(t, cluster.FurtherVolume, 2)
	a, b := r.mount(0), r.mount(1)
	o := r.newOrdeal([]*mount{a, b},
		r.startLoad(a.point, "apart", "-only=data,names,mapping", "-frozen", r.takeSnapshot(a.point)),
		r.startLoad(b.point, "shared", noPrograms+",stream", "-other", a.point+"/shared", "-neighbour"))
	o.endure(soakDuration() / 4)
	o.strike("crash of both", 0, func(*mount) { a.kill(); b.kill() })
	o.finish()
	fresh := r.freshMount()
	for _, l := range o.loads {
		l.check(fresh)
	}
}

const nobody = 65534

// becomeUser runs all further programs as an ordinary user, in a mount namespace where all users
// may open /dev/fuse.
func (r *rig) becomeUser() {
	r.t.Helper()
	home := r.Dir + "/home"
	r.run("cp", r.binary, home+"/lcfs")
	must(r.t, os.Chown(home, nobody, nobody))
	namespace := r.command("unshare", "--mount", "sh", "-ec",
		harness.DropOtherMounts+`mkdir "$0/dev"; mount -t tmpfs none "$0/dev"
mknod -m 666 "$0/dev/fuse" c 10 229; mount --bind "$0/dev/fuse" /dev/fuse; echo; cat; umount -l "$0"/home/mnt*`, r.Dir)
	in, err := namespace.StdinPipe()
	must(r.t, err)
	out, err := namespace.StdoutPipe()
	must(r.t, err)
	must(r.t, namespace.Start())
	r.t.Cleanup(func() {
		_, _ = in.Close(), namespace.Wait() // umount fails if the test has unmounted
		logs, _ := filepath.Glob(home + "/.local/state/lcfs/*.log")
		for i, log := range logs {
			_ = os.Rename(log, fmt.Sprint(r.Dir, "/log/user-", i, ".log")) // for the report of a failure
		}
	})
	_, err = out.Read(make([]byte, 1))
	must(r.t, err)
	id := strconv.Itoa(nobody)
	r.binary = home + "/lcfs"
	r.as = []string{"nsenter", fmt.Sprintf("--mount=/proc/%d/ns/mnt", namespace.Process.Pid), "setpriv", "--reuid", id,
		"--regid", id, "--clear-groups", "env", "HOME=" + home, "TMPDIR=" + home, "XDG_STATE_HOME=", "XDG_RUNTIME_DIR="}
}

// mountBehind mounts in the background. A second mount of the volume joins the first one's worker.
func (r *rig) mountBehind(name string) *mount {
	r.t.Helper()
	m := &mount{rig: r, point: r.Dir + "/home/" + name}
	r.run("mkdir", "-p", m.point)
	r.lcfs("mount", m.point)
	names, _ := filepath.Glob("/proc/[0-9]*/comm")
	for _, name := range names {
		comm, _ := os.ReadFile(name)
		if binary, _ := os.Readlink(filepath.Dir(name) + "/exe"); string(comm) == "lcfs-holder\n" && binary == r.binary {
			m.holder, _ = strconv.Atoi(strings.Split(name, "/")[2])
		}
	}
	if m.holder == 0 {
		r.t.Fatalf("%s has no holder", m.point)
	}
	r.Adopt(r.t, "mount-1", m.point, m.holder)
	return m
}

// TestUser has two mounts of an ordinary user in one background process.
func TestUser(t *testing.T) {
	if rerunInChild(t) {
		return
	}
	r := newRig(t, cluster.NewEmpty(t))
	r.becomeUser()
	a, b := r.mountBehind("mnt-a"), r.mountBehind("mnt-b")
	l := r.startLoad(a.point, "work", noPrograms+",stream", "-other", b.point+"/work")
	o := r.newOrdeal([]*mount{a, b}, l)
	o.endure(soakDuration() / 4)
	o.finish()
	r.lcfs("umount", a.point) // the mount with which the process began
	b.kill()
	r.run("sh", "-ec", `echo last >"$0/last"; ! mountpoint -q "$1"`, b.point, a.point)
	r.lcfs("umount", b.point)
	r.awaitEnd(b.holder)
	a = r.mountBehind("mnt-a")
	l.check(a.point)
	r.run("grep", "last", a.point+"/last")
	r.lcfs("umount", a.point)
}
