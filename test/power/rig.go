package power

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"testing"
	"time"

	"lcfs/test/harness"
	"lcfs/test/harness/lossfs"
	"lcfs/test/harness/workload"
)

// rig is a cluster whose disks lose power together, and the programs in its mount.
type rig struct {
	*testing.T
	disk     *lossfs.Disk
	mount    string
	rnd      *rand.Rand
	programs []*workload.Program
	command  func(args ...string) *exec.Cmd // of lcfs

	// The first program's goroutine uses these.
	compression   harness.Compression
	hasCompressed bool
	ruleChanges   int
}

func newRig(t *testing.T, disk *lossfs.Disk, mount string, command func(...string) *exec.Cmd) *rig {
	r := &rig{T: t, disk: disk, mount: mount, rnd: rand.New(rand.NewPCG(harness.Seed(t), 0)), command: command,
		compression: harness.ChooseCompression(harness.Seed(t))}
	for i := range 3 {
		r.programs = append(r.programs, workload.New(workload.Dir(mount), fmt.Sprint("program", i), r.rnd.Uint64(), 48<<10,
			5<<20))
		r.programs[i].Mixed = r.compression != harness.CompressionOff
	}
	return r
}

// randomChangeCount is a number of changes of the disk, small ones as likely as large ones.
func (r *rig) randomChangeCount(least, most int) int {
	for range r.rnd.IntN(10) {
		most = max(least+1, most*2/3)
	}
	return least + r.rnd.IntN(most-least)
}

// lossSeed is a seed for Disk.Lose: one in three loses all.
func (r *rig) lossSeed() uint64 { return r.rnd.Uint64() * r.rnd.Uint64N(3) }

// checkMount compares what is in the mount with what has to be there. From then on it is certain.
func (r *rig) checkMount() error {
	for _, p := range r.programs {
		if err := p.Check(workload.Dir(r.mount)); err != nil {
			return err
		}
	}
	return nil
}

// patience is longer than anything takes on a loaded machine.
const patience = 5 * time.Minute

// startPrograms runs the programs. Each sends why it has ended.
func (r *rig) startPrograms() (ended chan error) {
	ended = make(chan error, len(r.programs))
	go func() {
		var err error
		for err == nil {
			err = r.stepWithCompression()
		}
		ended <- err
	}()
	for _, p := range r.programs[1:] {
		go func() { ended <- p.Run() }()
	}
	return ended
}

// runUntilCut runs the programs until it is over, then calls cut, which has to end the mount: they
// wait for it.
func (r *rig) runUntilCut(over <-chan struct{}, cut func()) {
	r.Helper()
	r.awaitCut(r.startPrograms(), over, cut)
}

// awaitCut is runUntilCut for programs that run already. ended has one place for each of them.
func (r *rig) awaitCut(ended chan error, over <-chan struct{}, cut func()) {
	r.Helper()
	left := cap(ended)
	var early error
	select {
	case <-over:
	case early = <-ended:
		left--
		if !workload.IsWrong(early) && endsSoon(over) {
			early = nil
		}
	case <-time.After(patience):
		early = errors.New("it is not over after a long time")
	}
	cut()
	for range left {
		<-ended
	}
	if early != nil {
		r.Fatalf("a program failed before the cluster did: %v", early)
	}
}

// endsSoon reports whether it is over. A program may notice the end before the test does.
func endsSoon(over <-chan struct{}) bool {
	select {
	case <-over:
		return true
	case <-time.After(10 * time.Second):
		return false
	}
}

func (r *rig) countSyncs() (n int) {
	for _, p := range r.programs {
		n += p.Syncs()
	}
	return n
}
