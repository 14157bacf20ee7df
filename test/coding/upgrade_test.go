package coding

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"lcfs/internal/status"
	"lcfs/test/cluster"
)

// lastWithout is the last release that knows no shards.
const lastWithout = "815ecf3"

// TestUpgrade replaces the processes of an earlier release one by one. Conversion waits for the
// last of them, and the status names them. A master, a chunkserver and a mount go only to the last
// release, which must not hinder the conversion.
func TestUpgrade(t *testing.T) { testUpgradeBeside(t, cluster.LastRelease) }

// TestUpgradeBesideOlderRelease does the same with 0.4 in place of the last release.
func TestUpgradeBesideOlderRelease(t *testing.T) { testUpgradeBeside(t, cluster.OlderRelease) }

func testUpgradeBeside(t *testing.T, commit string) {
	if why := cluster.Unavailable(); why != "" || testing.Short() {
		t.Skip("building an earlier release is slow;", why)
	}
	old, last, programs := cluster.Release(t, lastWithout), cluster.Release(t, commit), map[string]string{}
	for _, name := range []string{"master-1", "master-2", "master-3", "chunkserver-1", "chunkserver-2", "chunkserver-3",
		"chunkserver-4", "mount-1", "mount-2"} {
		programs[name] = old
	}
	r := newRig(t, cluster.Config{Masters: 3, Chunkservers: 4, Replicas: 2, Programs: programs})
	r.restart("mount-1", "")
	r.restart("chunkserver-1", "")
	r.restart("chunkserver-2", last)
	r.Votes(2)
	r.restart("master-2", "")
	r.restart("master-3", "")
	for r.Leader() == "master-1" {
		r.Kill(t, "master-1")
		r.Leader()
		r.Up(t)
	}
	r.write("amid three releases", least+1)
	r.Remount(0)
	r.keepReading()

	r.wantWords(r.lcfs(1, "set", "coding=on"), "master-1 runs an lcfs older than 0.3")
	r.wantWords(r.lcfs(1, "set", "protect=7d"), "master-1 runs an lcfs older than 0.4")
	r.restart("master-1", last)
	r.lcfs(0, "set", "coding=on", "coding-after=0s")
	r.awaitHindrance("chunkserver-3", "chunkserver-4")
	r.restart("chunkserver-3", "")
	r.restart("mount-2", "") // so that each kind of process is once the last
	r.awaitHindrance("chunkserver-4")
	r.restart("mount-2", old)
	r.restart("chunkserver-4", "")
	r.awaitHindrance(r.Mounts[1])
	r.restart("mount-2", last)
	r.awaitForm(form{shards: 3})
	r.checkFiles(1)

	server := r.holder("large", "data 1").server
	r.restart("mount-2", old)
	r.checkFiles(1)
	r.wantWords(r.lcfs(0, "status"), "lcfs 0.2 or older runs")
	r.checkRefusal(server, old)
	r.Sound()
}

// restart ends a process as its service would, and starts a program in its place; "" is bin/lcfs.
func (r *rig) restart(name, program string) {
	r.Helper()
	r.Must(r.SetProgram(name, program))
	r.End(name)
	r.Up(r)
	r.awaitHealth()
}

// awaitHindrance waits until the leader has passed over all chunks and blames these processes. No
// chunk may get a shard then, and the second mount reads all files.
func (r *rig) awaitHindrance(old ...string) {
	r.Helper()
	c := r.AwaitStatus(fmt.Sprint("that conversion waits for ", old), func(s *status.Cluster) bool {
		return int64(s.Coding.Left) >= r.data &&
			!slices.ContainsFunc(old, func(name string) bool { return !strings.Contains(s.Coding.Hindrance, name) })
	}).Coding
	r.wantWords(r.lcfs(0, "status"), c.Hindrance)
	for _, name := range []string{"master-2", "chunkserver-1", r.Mounts[0]} {
		if strings.Contains(c.Hindrance, name) {
			r.Errorf("the status blames %s, which is new: %s", name, c.Hindrance)
		}
	}
	// The leader passes over the chunks once a second. A slow machine can only hide a fault here.
	for end := time.Now().Add(2 * time.Second); time.Now().Before(end); {
		r.checkFiles(1)
	}
	if i := slices.IndexFunc(r.replicas(), func(p replica) bool { return p.shard }); i >= 0 {
		r.Fatalf("conversion has not waited for %s: %+v", old, r.forms())
	}
}

// checkRefusal starts an old program on a disk with shards. It must end and change nothing.
func (r *rig) checkRefusal(server, old string) {
	r.Helper()
	r.End(server)
	before, err := cluster.Manifest(r.disk(server))
	r.Must(err)
	r.Must(r.SetProgram(server, old))
	if err := r.UpLater(r)(); err == nil || !strings.Contains(err.Error(), `has format "lcfs chunkserver 2"`) {
		r.Fatalf("an old chunkserver on a disk with shards: %v", err)
	}
	if after, err := cluster.Manifest(r.disk(server)); err != nil || !maps.Equal(before, after) {
		r.Errorf("the old chunkserver has changed the disk from\n%v to\n%v, %v", before, after, err)
	}
	r.Must(r.SetProgram(server, ""))
	r.Up(r)
}
