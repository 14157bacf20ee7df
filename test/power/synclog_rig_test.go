package power

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"lcfs/test/cluster"
	"lcfs/test/harness"
	"lcfs/test/harness/lossfs"
)

const (
	replayMessage = "synced writes from before the crash are replayed"
	// A volume gets about this many cuts, so that its garbage does not slow a long run down.
	cutsPerVolume = 100
)

// syncedLoad is a set of programs that sync their writes, and know which ones were confirmed.
type syncedLoad interface {
	// check compares a new mount with the confirmed writes. The first call creates the files.
	check() error
	// start runs the programs until the mount ends. ended has a place for each program's error.
	start() (ended chan error)
	// kill ends the load's processes, and does not wait for them.
	kill()
}

// logRig is a local volume whose power fails under a syncedLoad.
type logRig struct {
	*rig
	load syncedLoad
	// leastChanges is the number of disk changes that the load needs to get going.
	leastChanges int

	cuts      int // under the load
	replays   int // that were completed
	startCuts int // in the start after a cut
	inReplay  int // of startCuts: at a fault point of the replay
	// startMoment is the disk change of the next cut in a start. It follows the end of the replay.
	startMoment int
}

// newLogRig returns a rig without a load. The volumes of one test differ by their numbers.
func newLogRig(t *testing.T, volume int) *logRig {
	if why := cluster.Unavailable(); why != "" {
		t.Skip(why)
	}
	r := &logRig{rig: newMountRig(t, lossfs.Mount(t)), leastChanges: 1, startMoment: 35}
	r.rnd = newRand(harness.Seed(t), volume)
	r.compression = harness.ChooseCompression(harness.Seed(t) + uint64(volume))
	return r
}

// cutVolumes cuts the power as often as LCFS_TEST_MOMENTS says, on as many volumes as that needs.
func cutVolumes(t *testing.T, otherwise uint64, newLoad func(*logRig) syncedLoad) {
	left := int(harness.EnvNumber(t, "LCFS_TEST_MOMENTS", otherwise))
	for volume := 0; left > 0 && !t.Failed(); volume++ {
		cuts := min(left, cutsPerVolume)
		left -= cuts
		t.Run(fmt.Sprint("volume", volume), func(t *testing.T) {
			r := newLogRig(t, volume)
			r.load = newLoad(r)
			r.cutRepeatedly(cuts)
		})
	}
}

// cutRepeatedly cuts the power under the load, and after every third cut in the next start, too.
// Some cuts find the log empty, so it adds cuts until a fifth of them have led to a replay.
func (r *logRig) cutRepeatedly(cuts int) {
	l := r.mountAndCheck()
	for r.cuts < cuts || 5*r.replays < cuts {
		if r.cuts > cuts+20 {
			r.Fatalf("only %d of %d cuts have led to a replay of the sync log", r.replays, r.cuts)
		}
		r.cutAtRandom(l)
		for again := r.cuts%3 == 1; again; again = r.rnd.IntN(3) == 0 {
			r.cutStart()
		}
		l = r.mountAndCheck()
	}
	r.verifyAndUnmount(l)
	r.Logf("%d cuts under load, %d replays; %d cuts in a start, %d of them at a point of the replay; %v",
		r.cuts, r.replays, r.startCuts, r.inReplay, r.load)
}

// mountAndCheck starts a mount, which must have all confirmed writes.
func (r *logRig) mountAndCheck(env ...string) *lcfs {
	r.Helper()
	l := startMount(r.T, r.disk, env...)
	l.ready(r.T, nil)
	r.countReplay(l)
	if r.cuts == 0 && r.compression != harness.CompressionOff {
		harness.Output(r, r.command("set", "compress=on"))
	}
	if err := r.load.check(); err != nil {
		r.Fatalf("after cut %d: %v\nthe mount has logged:\n%s", r.cuts, err, l.said())
	}
	return l
}

func (r *logRig) countReplay(l *lcfs) (hasReplayed bool) {
	if hasReplayed = strings.Contains(l.said(), replayMessage); hasReplayed {
		r.replays++
	}
	return hasReplayed
}

// cutAtRandom runs the load until a random change of the disk. Most cuts wait until the log has its
// file, as does the first one of a volume. The others may meet the file's creation.
func (r *logRig) cutAtRandom(l *lcfs) {
	r.Helper()
	ended := r.load.start()
	moment, since := r.leastChanges+r.randomChangeCount(0, 2500), "the log's creation"
	if r.cuts > 0 && r.rnd.IntN(10) == 0 {
		moment, since = 1+r.rnd.IntN(100), "the load's start"
	} else {
		harness.Await(r, "the sync log's file", func() bool { return r.hasLog() || len(ended) > 0 })
	}
	r.cutLoad(l, ended, r.disk.FailAfter(moment), fmt.Sprintf("change %d after %s", moment, since))
}

func (r *logRig) hasLog() bool {
	version, _ := os.ReadFile(filepath.Join(r.disk.Dir, "data", "master", "VERSION"))
	return strings.HasPrefix(string(version), "lcfs master 2")
}

// cutLoad cuts the power when over is closed, and waits for the end of the load.
func (r *logRig) cutLoad(l *lcfs, ended chan error, over <-chan struct{}, why string) {
	r.Helper()
	r.cuts++
	r.awaitCut(ended, over, func() {
		r.Logf("cut %d at %s", r.cuts, why)
		if err := cluster.FindLoss("the mount", l.said()); err != nil {
			r.Error(err)
		}
		r.cutPower(l)
	})
	r.detach() // not earlier: the load would go on below the mount point
}

func (r *logRig) cutPower(l *lcfs) {
	r.Helper()
	wait := l.kill()
	r.load.kill()
	r.disk.Lose(r.lossSeed())
	wait(r)
}

func (r *logRig) detach() { _ = unix.Unmount(r.mount, unix.MNT_DETACH) } // if it was mounted

// replayPoints are passed by a start only if it replays the log.
var replayPoints = []string{"synclog.committed", "chunkio.commit", "chunkio.append"}

// cutStart cuts the power while a mount starts: at a fault point of the replay, or at a change of
// the disk. If the start needs neither, the cut comes right after it.
func (r *logRig) cutStart() {
	r.Helper()
	var l *lcfs
	var why string
	if r.startCuts++; r.startCuts%2 == 1 {
		why = replayPoints[r.startCuts/2%len(replayPoints)]
		l = startMount(r.T, r.disk, "LCFS_FAULT="+why+"=kill@1,takeover.start=fail")
		if !l.ready(r.T, l.workerDeath()) {
			r.inReplay++
		}
	} else {
		why = fmt.Sprint("change ", r.startMoment)
		over := r.disk.FailAfter(r.startMoment)
		l = startMount(r.T, r.disk)
		if l.ready(r.T, over) {
			r.startMoment -= r.rnd.IntN(r.startMoment/2 + 1)
		} else {
			r.startMoment += 1 + r.rnd.IntN(r.startMoment/3+1)
		}
	}
	r.cutPower(l)
	r.detach()
	r.Logf("cut in the start at %s; had replayed: %v, had mounted: %v", why, r.countReplay(l),
		strings.Contains(l.said(), "mounted at "))
}
