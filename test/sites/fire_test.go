package sites

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"lcfs/test/cluster"
	"lcfs/test/harness"
)

const (
	firesAtOnce = 10              // they mostly wait, so the number of processors plays no part
	fireEvery   = 8 * time.Second // keeps their busy steps apart
	passphrase  = "the office has burnt down again\n"
)

// fire is one round of TestFires.
type fire struct {
	*sites
	began           time.Time
	settled         time.Time // by the status, the standby has all writes before this time
	synced, missing []record  // the desk's writes before the fire
	kept            []record  // the writes that the successor must have

	oldestLoss       time.Duration
	outage, allSteps time.Duration // from the fire to a synced write, and to the end of the last command
	refusals         int           // of 'lcfs server remove'
	wronglyConfirmed int
}

// TestFires burns the office under writers, takes over at the second site, and starts the office
// again. Each round has its own cluster.
func TestFires(t *testing.T) {
	skipIfUnavailable(t)
	t.Parallel()
	fires := make([]*fire, countRounds(t, 2))
	var rounds sync.WaitGroup
	slots := make(chan struct{}, firesAtOnce)
	for i := range fires {
		slots <- struct{}{}
		rounds.Go(func() {
			defer func() { <-slots }()
			t.Run(fmt.Sprint(i+1), func(t *testing.T) {
				f := prepareFire(t)
				f.addMasters()
				f.burnOffice(rand.New(rand.NewPCG(harness.Seed(t), uint64(i))))
				f.takeOver()
				f.checkFiles()
				f.bringOfficeBack(i%2 == 1)
				fires[i] = f
			})
		})
		time.Sleep(fireEvery)
	}
	rounds.Wait()
	reportFires(t, slices.DeleteFunc(fires, func(f *fire) bool { return f == nil }))
}

func reportFires(t *testing.T, fires []*fire) {
	if len(fires) == 0 {
		return
	}
	var synced, missing, refusals, confirmed int
	var losses, outages, allSteps []time.Duration
	for _, f := range fires {
		synced, missing = synced+len(f.synced), missing+len(f.missing)
		refusals, confirmed = refusals+f.refusals, confirmed+f.wronglyConfirmed
		losses, outages = append(losses, f.oldestLoss), append(outages, f.outage)
		allSteps = append(allSteps, f.allSteps)
	}
	t.Logf("%d fires with seed %d: %d of %d synced writes are missing; the oldest of each fire: %s",
		len(fires), harness.Seed(t), missing, synced, describeTimes(losses))
	t.Logf("from the fire to a synced write: %s", describeTimes(outages))
	t.Logf("to the end of the last command: %s; 'server remove' refused %d times", describeTimes(allSteps), refusals)
	t.Logf("the office has confirmed %d writes after its returns", confirmed)
}

// prepareFire starts a cluster whose second site has the recovery copy and a mount.
func prepareFire(t *testing.T) *fire {
	f := &fire{sites: startSites(t, usualRoundTrip)}
	recovery := f.desk.lcfs("key", "recovery")
	recovery.Stdin = strings.NewReader(passphrase)
	must(t, os.WriteFile(f.b.path("lcfs-recovery.txt"), harness.Output(t, recovery), 0o600))
	invitation, wait := harness.StartInviter(t, f.desk.lcfs("key", "invite"))
	f.laptop.startMount("--join", invitation).awaitReady()
	if said, err := wait(); err != nil {
		t.Fatal(said, err)
	}
	return f
}

func (f *fire) burnOffice(rnd *rand.Rand) {
	writers := []*process{ // each has work for a minute or more
		f.desk.startJob(job{Name: "small", Count: 2000, Size: small, Pause: 30 * time.Millisecond}),
		f.desk.startJob(job{Name: "journal", Count: 2000, Size: 500, Pause: 30 * time.Millisecond, Appends: true}),
		f.desk.startJob(job{Name: "large", Count: 200, Size: large, Pause: 200 * time.Millisecond}),
	}
	for _, w := range writers {
		harness.Await(f.t, "writes in "+w.log, func() bool { return len(listRecords(w)) >= 2 })
	}
	f.settled = time.Now()
	f.awaitSteadyState()
	time.Sleep(2*time.Second + time.Duration(rnd.Int64N(int64(4*time.Second))))
	for _, w := range writers {
		if w.hasEnded() {
			w.awaitSuccess()
		}
	}
	f.desk.checkNoLoss()

	var burning []*process
	for _, m := range []*machine{f.desk, f.a1, f.a2} {
		burning = slices.AppendSeq(burning, maps.Values(m.processes))
	}
	f.officeToHome.Cut()
	f.deskToHome.Cut()
	f.laptopToOffice.Cut()
	f.began = time.Now()
	killProcesses(f.t, burning...)
	f.synced = listRecords(writers...)
}

// takeOver follows the page's section "Take over". A program writes in the laptop's old mount as
// soon as the restored master runs.
func (f *fire) takeOver() {
	t, b := f.t, f.b
	var steps []string
	noteStep := func(name string) {
		steps = append(steps, fmt.Sprintf("%s %.1f s", name, time.Since(f.began).Seconds()))
	}
	must(t, runCommand(b.admin("backup", b.path("lcfs.backup")), 3)) // no master leads
	noteStep("backup")
	b.processes["master"].stop()
	noteStep("stop")
	must(t, os.Rename(b.path("master"), b.path("master.old")))
	restore := b.admin("restore", b.path("lcfs.backup"), "--id", "master-3", "--key", b.path("lcfs-recovery.txt"))
	restore.Stdin = strings.NewReader(passphrase)
	must(t, runCommand(restore, 0))
	noteStep("restore")
	b.startMaster().awaitReady()
	noteStep("start")
	writer := f.laptop.startJob(job{Name: "after-fire", Count: 1, Size: large})
	f.removeServer("chunkserver-1")
	noteStep("first removal")
	f.removeServer("chunkserver-2")
	noteStep("second removal")
	must(t, runCommand(f.laptop.lcfs("verify", f.laptop.path("mnt")), 0))
	noteStep("verify")
	f.allSteps = time.Since(f.began)
	writer.awaitSuccess()
	f.kept = listRecords(writer)
	f.outage = f.kept[0].At.Sub(f.began)
	t.Logf("the steps ended after: %s; 'server remove' refused %d times", strings.Join(steps, ", "), f.refusals)
	checkGoal(t, "from the fire to a synced write", f.outage, time.Minute)
}

// removeServer repeats the command while a chunk may depend on the server.
func (f *fire) removeServer(name string) {
	cluster.Wait(f.t, "the removal of "+name, func() error {
		err := runCommand(f.b.admin("server", "remove", name), 0)
		if err != nil {
			if f.refusals == 0 {
				f.t.Log(err)
			}
			f.refusals++
		}
		return err
	})
}

func (f *fire) checkFiles() {
	f.missing = f.laptop.findMissing(f.synced)
	for _, w := range f.synced {
		if !slices.Contains(f.missing, w) {
			f.kept = append(f.kept, w)
			continue
		}
		f.oldestLoss = max(f.oldestLoss, f.began.Sub(w.At))
		if w.At.Before(f.settled) {
			f.t.Errorf("%+v is missing, although the status has said that the standby has it", w)
		}
	}
	what := fmt.Sprintf("%d of %d synced writes are missing; age of the oldest", len(f.missing), len(f.synced))
	checkGoal(f.t, what, f.oldestLoss, time.Second)
}
