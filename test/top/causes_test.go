package top

import (
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"lcfs/internal/top"
	"lcfs/pkg/disktest"
	"lcfs/test/cluster"
	"lcfs/test/harness"
)

func TestRivalIsNamed(t *testing.T) {
	r := newRig(t, cluster.Config{})
	r.shell(ann, r.a, "mkdir -p jobs/out")
	job := r.start(ann, r.a+"/jobs/out", writeFiles)
	r.start(bob, r.b+"/jobs", findFiles)
	report := r.awaitCause("sh", top.Lease, r.placeOf(r.b)+" competes for leases in "+r.a+"/jobs/out")
	if p := report.Programs[0]; p.PID != job || p.Calls == 0 || p.Written == 0 {
		t.Errorf("the job %d has the row %+v", job, p)
	}
	if d := report.Dirs[0]; d.Path != "jobs/out" || d.Cause != top.Lease {
		t.Errorf("the busiest directory is %+v", d)
	}
	r.awaitReport(0, r.b, "find to show", func(report top.Report) bool {
		return len(report.Programs) > 0 && report.Programs[0].Name == "find" && report.Programs[0].UID == bob
	})
	r.awaitOutput(func() *exec.Cmd { return r.Command("status") }, "slowed mount "+r.placeOf(r.a),
		"it competes with "+r.placeOf(r.b))
	answer, err := http.Get(strings.TrimSpace(string(harness.Output(t, r.Command("dashboard")))) + "metrics")
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	metrics, _ := io.ReadAll(answer.Body)
	for _, series := range []string{`recalls_total{.*mount="%s",role="caused"}`,
		`recalls_total{.*mount="%s",role="suffered"}`, `wait_seconds_total{.*mount="%s"}`} {
		pattern := "(?m)^lcfs_cluster_mount_lease_" + fmt.Sprintf(series, regexp.QuoteMeta(r.a)) + " .*[1-9]"
		if !regexp.MustCompile(pattern).Match(metrics) {
			t.Errorf("no metric matches %s", pattern)
		}
	}
}

// TestFrozenLeaseHolder has a call whose answer comes only after the sample.
func TestFrozenLeaseHolder(t *testing.T) {
	r := newRig(t, cluster.Config{})
	r.shell(ann, r.b, "mkdir held; cd held; touch 1 2 3; sync 3")
	r.freeze("mount-2")
	r.start(ann, r.a, "exec stat held/1")
	r.awaitCause("stat", top.Lease, r.placeOf(r.b)+" does not return its lease")
}

func TestWaitForLock(t *testing.T) {
	r := newRig(t, cluster.Config{})
	r.shell(ann, r.a, "mkdir jobs; touch jobs/queue; sync jobs/queue")
	holder := r.start(bob, r.b, "exec flock --no-fork jobs/queue sleep 600")
	info := func() *exec.Cmd { return cluster.CommandAs(ann, r.program, "info", r.a+"/jobs/queue") }
	holds := fmt.Sprintf("Process %d on %s holds an exclusive lock (flock) on the whole file.", holder, r.placeOf(r.b))
	r.awaitOutput(info, holds)
	waiter := r.start(ann, r.a, "exec flock --shared --no-fork jobs/queue true")
	r.awaitOutput(info, holds, fmt.Sprintf("Process %d on %s (this mount) waits for a shared lock", waiter, r.placeOf(r.a)))
	report := r.awaitCause("flock", top.Lock, "a file in "+r.a+"/jobs")
	if p := report.Programs[0]; p.PID != waiter || p.Wait < 0.9 || p.Wait > 1.1 {
		t.Errorf("a wait that began before the sample has the row %+v", p)
	}
}

func TestWaitForMasters(t *testing.T) {
	r := newRig(t, cluster.Config{})
	r.start(ann, r.a, "exec dd if=/dev/zero of=log bs=100 oflag=dsync status=none")
	r.awaitCause("dd", top.Masters, "wait for the masters")
	r.freeze("master-1")
	r.awaitCause("dd", top.Masters, "The leader does not answer")
}

func TestWaitForChunkservers(t *testing.T) {
	r := newRig(t, cluster.Config{})
	r.freeze("chunkserver-1")
	r.start(ann, r.a, "exec dd if=/dev/urandom of=film bs=1M count=20 conv=fsync status=none")
	r.awaitCause("dd", top.Chunkservers, "wait for the chunkservers")
}

func TestWaitForQuota(t *testing.T) {
	r := newRig(t, cluster.Config{})
	r.MustRun(t, "project", "create", r.a+"/small", "--quota", "4M")
	r.shell(0, r.a, "chmod 777 small; mkdir -m 777 small/a small/b")
	// each writer needs the room that the other mount has reserved, or has just freed
	const fill = "while :; do dd if=/dev/urandom of=file bs=1M count=3 status=none 2> /dev/null || :; rm -f file; done"
	r.start(ann, r.a+"/small/a", fill)
	r.start(ann, r.b+"/small/b", fill)
	r.awaitCause("dd", top.Space, "wait for free space in "+r.a+"/small/a")
}

func TestWaitForFullDisk(t *testing.T) {
	disk := filepath.Join(disktest.Image(t, "ext4", 300<<20), "disk")
	r := newRig(t, cluster.Config{Disks: map[string][]string{"chunkserver-1": {disk}}})
	r.ExpectLoss(t, "mount-1")
	disktest.Fill(t, filepath.Dir(disk))
	r.start(ann, r.a, "while :; do dd if=/dev/urandom of=film bs=1M count=2 conv=fsync 2> /dev/null || sleep 1; done")
	r.awaitCause("dd", top.Space, "wait for free space")
}

func TestBusyDiskIsNamed(t *testing.T) {
	image := disktest.Image(t, "ext4", 300<<20)
	disk := filepath.Join(image, "disk")
	r := newRig(t, cluster.Config{Disks: map[string][]string{"chunkserver-1": {disk}}})
	r.start(ann, r.a, "while :; do dd if=/dev/urandom of=film bs=1M count=1 conv=fsync status=none; done")
	t.Cleanup(func() { _ = exec.Command("fsfreeze", "-u", image).Run() }) // the disk may be thawed
	r.start(0, "/", "while :; do fsfreeze -f "+image+"; sleep 0.7; fsfreeze -u "+image+"; sleep 0.02; done")
	r.awaitCause("dd", top.Chunkservers, "look for a busy disk")
	r.awaitOutput(func() *exec.Cmd { return r.Command("status") }, "busy disk "+disk+" of chunkserver chunkserver-1")
}
