package power

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"lcfs/pkg/disk"
	"lcfs/test/cluster"
	"lcfs/test/harness"
)

// point is a fault point.
type point struct {
	name string
	// how often programs in a mount with a cluster of its own are sure to have it passed, soon
	hits int
	// provoke has it passed in a cluster where programs alone do not; it may kill
	// servers, which up brings back.
	provoke func(r *rig, c *cluster.Cluster, up func() error)
}

// points are all that there are, but for those in the lists below.
var points = []point{
	{"consensus.vote", 2, killLeader}, {"consensus.propose", 50, nil}, {"consensus.apply", 50, nil},
	{"consensus.log.write", 50, nil}, {"consensus.log.sync", 50, nil}, {"consensus.log.extend", 0, nil},
	{"consensus.log.trim", 0, nil},
	{"consensus.snapshot", 0, nil}, {"state.checkpoint", 3, nil}, {"state.checkpointed", 3, nil},
	{"state.restore", 0, loseState},
	{"master.answer", 50, nil},

	{"chunkserver.append", 30, nil}, {"chunkserver.forwarded", 0, nil}, {"chunkserver.receipt", 5, nil},
	{"chunkserver.read", 0, killChunkserver},
	{"store.create", 1, nil}, {"store.sync", 5, nil}, {"store.finalize", 1, nil}, {"store.leaves", 1, nil},
	{"store.erase", 1, nil},
	{"store.copy", 0, killChunkserver},

	{"session.send", 50, nil}, {"session.receive", 50, nil}, {"names.current", 5, nil},
	{"chunkio.open", 1, nil}, {"chunkio.append", 30, nil}, {"chunkio.commit", 30, nil}, {"chunkio.close", 1, nil},
}

// lonePoints are passed only by a master that is the only one; see TestSecondMaster.
var lonePoints = []string{"consensus.lone.begin", "consensus.lone.catchup", "consensus.lone.end"}

// takeoverPoints are for the tests of mounts that outlive their worker; see test/handover.
var takeoverPoints = []string{"filedata.copied", "journal.answered", "journal.built", "journal.recorded",
	"stores.collect", "takeover.probe", "takeover.start"}

// shardPoints are passed when a replica changes its form or disk; the tests of
// chunkserver/internal/store cut the power there, and so does TestMoves.
var shardPoints = []string{"store.move", "store.version", "store.place", "store.replace"}

// convertPoints are passed by 'lcfs project create'; test/cli kills that command there.
var convertPoints = []string{"convert.created", "convert.filled", "convert.exchanged"}

// rulePoints are passed by 'lcfs project create' and 'delete'; test/compression has them fail.
var rulePoints = []string{"project.rule", "project.delete"}

// csiPoints are passed by 'lcfs csi'; test/csi kills the driver there.
var csiPoints = []string{"csi.drafted", "csi.copied", "csi.filled", "csi.published", "csi.trashed"}

// undoPoints are passed by 'lcfs undo' and 'lcfs restore-files', which tests kill there.
var undoPoints = []string{"undo.drafted", "undo.stepped"}

// unsentPoints are passed by mounts that end without their servers, and by the next ones; see
// TestUnsentChanges.
var unsentPoints = []string{"unsent.write", "unsent.saved"}

// syncLogPoints are passed only on a local volume; see TestSyncLogPoints.
var syncLogPoints = []string{"synclog.written", "synclog.committed"}

// kernelPoints choose the type of a mount; see TestSyncfs in package fs.
var kernelPoints = []string{"fuse.block"}

// pointsToTry is how many points a test tries: all for a long one.
func pointsToTry() int {
	if os.Getenv("LCFS_TEST_MOMENTS") != "" {
		return len(points)
	}
	return 2
}

func (r *rig) shuffled(points []point) []point {
	points = slices.Clone(points)
	r.rnd.Shuffle(len(points), func(i, k int) { points[i], points[k] = points[k], points[i] })
	return points
}

// TestAllPoints looks for fault points in the sources: the list has them all.
func TestAllPoints(t *testing.T) {
	var found []string
	call := regexp.MustCompile(`(?:[fF]aults?|points)\.At\("([^"]*)"\)`)
	err := filepath.WalkDir("../..", func(path string, e fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") ||
			e.Name() == "doc.go" {
			return err
		}
		b, err := os.ReadFile(path)
		for _, m := range call.FindAllStringSubmatch(string(b), -1) {
			found = append(found, m[1])
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	listed := slices.Concat(lonePoints, takeoverPoints, shardPoints, convertPoints, csiPoints, undoPoints, unsentPoints,
		kernelPoints, rulePoints, syncLogPoints)
	for _, p := range points {
		listed = append(listed, p.name)
	}
	slices.Sort(found)
	slices.Sort(listed)
	if !slices.Equal(found, listed) {
		t.Errorf("in the sources are %q, listed are %q", found, listed)
	}
}

// TestProcesses kills masters, chunkservers and mounts where they pass fault points: some points,
// and all that nobody passes else.
func TestProcesses(t *testing.T) {
	c, r := newCluster(t)
	c.MustRun(t, "set", "erase-after=0s")
	for i, p := range r.shuffled(points) {
		if i < pointsToTry() || !c.Passed(p.name) {
			r.strike(c, p)
		}
	}
	r.sound(c)
}

// strike has a process die at a point while programs work, perhaps with the power of its disk
// or of all, and starts again what has ended. All is there, and the programs noticed nothing
// unless it was their mount.
func (r *rig) strike(c *cluster.Cluster, p point) {
	r.Helper()
	up := c.UpLater(r)
	ended := r.startPrograms()
	time.Sleep(time.Duration(r.rnd.IntN(500)) * time.Millisecond) // any moment will do
	c.Arm(r, p.name)
	if p.provoke != nil {
		p.provoke(r, c, up)
	}
	victim := c.Victim(r, p.name)
	mount, power := strings.HasPrefix(victim, "mount"), "kept"
	if mount { // its whole machine dies
		c.Kill(r, victim)
	}
	switch n := r.rnd.IntN(3); {
	case n == 0:
		power = "lost by all"
		c.KillAll(r)
		r.disk.Lose(r.lossSeed())
	case n == 1 && !mount:
		power = "lost by its disk"
		r.unplug(victim)
	}
	if err := up(); err != nil {
		r.Fatal(err)
	}
	if power != "lost by all" && !mount {
		time.Sleep(time.Duration(r.rnd.IntN(500)) * time.Millisecond)
		select {
		case err := <-ended:
			r.Fatalf("%s died at %s, and a program failed: %v", victim, p.name, err)
		default:
			c.Kill(r, "mount-1")
		}
		if err := up(); err != nil {
			r.Fatal(err)
		}
	}
	for range cap(ended) {
		<-ended
	}
	r.Logf("%s died at %s, power %s, after %d fsyncs", victim, p.name, power, r.countSyncs())
	if err := r.checkMount(); err != nil {
		r.Fatal(err)
	}
}

// unplug takes from the disk of a server that has died what it had not synced.
func (r *rig) unplug(server string) {
	r.Helper()
	name := filepath.Join("data", server)
	r.disk.Clone(name, name+".new", false, r.lossSeed())
	path := filepath.Join(r.disk.Dir, name)
	if err := errors.Join(removeAll(path), os.Rename(path+".new", path), disk.SyncDir(filepath.Dir(path))); err != nil {
		r.Fatal(err)
	}
}

// removeAll is os.RemoveAll for good.
func removeAll(dir string) error {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		path := filepath.Join(dir, e.Name())
		if e.IsDir() {
			err = errors.Join(err, removeAll(path))
		} else {
			err = errors.Join(err, os.Remove(path))
		}
	}
	return errors.Join(err, disk.SyncDir(dir), os.Remove(dir))
}

// killLeader has the other masters vote. A new master may pass the point before, as it hears of the
// first term.
func killLeader(r *rig, c *cluster.Cluster, _ func() error) {
	died := false
	cluster.Wait(r, "all masters to vote", func() error {
		s, err := c.Status()
		for _, m := range s.Masters {
			if died = !m.Alive; died {
				return nil
			}
			if !m.Votes {
				err = errors.Join(err, fmt.Errorf("%s does not yet", m.ID))
			}
		}
		return err
	})
	if !died {
		c.Kill(r, c.AwaitLeader(r))
	}
}

// killChunkserver kills a server of a file that stays. Other chunks may hold only bytes that the
// programs soon overwrite, and nobody would read or copy those.
func killChunkserver(r *rig, c *cluster.Cluster, _ func() error) {
	path := filepath.Join(r.mount, "kept")
	harness.Output(r, exec.Command("dd", "if=/dev/urandom", "of="+path, "bs=1M", "count=1", "conv=fsync", "status=none"))
	info := c.MustRun(r, "info", "--json", path)
	name := regexp.MustCompile(`chunkserver-\d`).FindString(info)
	if name == "" {
		r.Fatalf("the file has no server: %s", info)
	}
	cluster.KillProcess(c.Worker(r, name))(r) // it may have died at the armed point
}

// loseState has a master make its state anew from a snapshot.
func loseState(r *rig, c *cluster.Cluster, up func() error) {
	var name string
	cluster.Wait(r, "a leader with a snapshot", func() error {
		name = c.AwaitLeader(r)
		found, err := filepath.Glob(filepath.Join(c.Dir, "data", name, "log", "snapshots", "*", "meta.json"))
		if len(found) == 0 {
			return errors.Join(errors.New("there is none"), err)
		}
		return nil
	})
	c.Kill(r, name)
	if err := os.Remove(filepath.Join(c.Dir, "data", name, "state.db")); err != nil {
		r.Fatal(err)
	}
	if up() == nil {
		r.Fatal("a master without its state has not made it anew")
	}
}
