package disks

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"lcfs/fs"
	"lcfs/test/cluster"
	"lcfs/test/harness"
	"lcfs/test/harness/lossfs"
)

const (
	drivesOfServer = 5
	// After each step, so many files stay: of those written during its check, and of all.
	keptNewFiles, keptFiles = 10, 60
)

// isSoak reports whether scripts/soak runs the test.
func isSoak() bool { return os.Getenv("LCFS_TEST_SOAK") != "" }

// operator changes the drives of a cluster at random.
type operator struct {
	*rig
	masters     *lossfs.Disk // also has the state of the mounts
	writer      *writer
	stopWriting func()
	changes     []func(*server) bool // those that come next

	reads, excused int // files that the checks have read, and have had to leave out
	slowest        time.Duration
}

func TestRandomChanges(t *testing.T) {
	if why := cluster.Unavailable(); why != "" {
		t.Skip(why)
	}
	o := &operator{masters: lossfs.Mount(t)}
	o.rig = newRig(t, cluster.Config{Chunkservers: 3, Replicas: 2, Data: o.masters.Dir}, drivesOfServer)
	o.MustRun(t, "project", "create", filepath.Join(o.Mounts[0], single), "--replicas", "1")
	o.MustRun(t, "sync", o.Mounts[0])
	o.servers[0].fast = []string{o.servers[0].bays[0].path()}
	o.writer = &writer{rig: o.rig, rand: rand.New(rand.NewPCG(o.Rand.Uint64(), 0)), synced: map[string]string{}}
	o.stopWriting = o.writer.start()
	defer func() { o.stopWriting() }()

	steps := uint64(8)
	if isSoak() {
		steps = 30
	}
	stops := []func() []*server{o.stopOneServer, o.stopAllServers, o.cutPowerOfServer, o.cutAllPower, o.pullDrive}
	var next []func() []*server
	for range harness.EnvNumber(t, "LCFS_TEST_MOMENTS", steps) {
		o.rest()
		for _, s := range draw(o, &next, stops)() {
			for range 1 + o.Rand.IntN(2) {
				o.changeDrives(s)
			}
		}
		o.startAndCheck()
		o.fillOrFree()
		o.deleteFiles()
	}
	o.returnAllDrives()
	o.accountForRoom()
	t.Logf("%d files written; %d reads, and %d left out for want of a replica; the longest wait was %v", o.writer.count,
		o.reads, o.excused, o.slowest)
}

// draw takes a card from a deck. It refills an empty deck with all cards, so each has its turn.
func draw[T any](o *operator, deck *[]T, all []T) (card T) {
	if len(*deck) == 0 {
		*deck = slices.Clone(all)
		shuffle(o, *deck)
	}
	card, *deck = (*deck)[0], (*deck)[1:]
	return card
}

func shuffle[T any](o *operator, all []T) {
	o.Rand.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
}

func choose[T any](o *operator, all []T) T { return all[o.Rand.IntN(len(all))] }

func (o *operator) note(format string, args ...any) {
	o.Helper()
	o.Logf("%s %s", time.Now().Format("15:04:05.000"), fmt.Sprintf(format, args...))
}

// rest lets the writer and the cluster work; at times for longer than repair waits.
func (o *operator) rest() {
	longest := 2 * time.Second
	if o.Rand.IntN(8) == 0 {
		longest = 20 * time.Second
	}
	if time.Sleep(time.Duration(o.Rand.Int64N(int64(longest)))); o.Failed() {
		o.FailNow()
	}
}

// The following methods begin a step. Each returns the servers that it has stopped.

func (o *operator) stopOneServer() []*server {
	s := choose(o, o.servers)
	o.note("%s shuts down", s.name)
	o.End(s.name)
	return []*server{s}
}

func (o *operator) stopAllServers() []*server {
	o.note("all chunkservers are killed")
	for _, s := range o.servers {
		o.Kill(o, s.name)
	}
	return o.servers
}

// pullDrive unmounts a drive below a server, which goes on until it has noticed that.
func (o *operator) pullDrive() []*server {
	s := choose(o, o.servers)
	o.note("%s runs, and loses a drive", s.name)
	o.removeDrive(s)
	o.checkBays(s)
	o.rest()
	o.End(s.name)
	return []*server{s}
}

func (o *operator) cutPowerOfServer() []*server {
	s := choose(o, o.servers)
	o.awaitPowerCut(s)
	o.note("the power of %s fails", s.name)
	o.Signal(o, s.name, syscall.SIGKILL)
	o.loseUnsynced(s)
	return []*server{s}
}

func (o *operator) cutAllPower() []*server {
	o.awaitPowerCut(choose(o, o.servers))
	o.note("all power fails")
	o.writer.mayFail.Store(true)
	o.KillAll(o)
	o.masters.Lose(o.Rand.Uint64() * o.Rand.Uint64N(3))
	for _, s := range o.servers {
		o.loseUnsynced(s)
	}
	o.stopWriting()
	return o.servers
}

// awaitPowerCut returns in the middle of a server's work on one of its drives, unless they are
// idle.
func (o *operator) awaitPowerCut(s *server) {
	changes, failed := 1+o.Rand.IntN(30), []<-chan struct{}{}
	for _, d := range s.listAttached() {
		failed = append(failed, d.FailAfter(changes))
	}
	hasFailed := func(c <-chan struct{}) bool {
		select {
		case <-c:
			return true
		default:
			return false
		}
	}
	for began := time.Now(); !slices.ContainsFunc(failed, hasFailed) && time.Since(began) < 3*time.Second; {
		time.Sleep(time.Millisecond)
	}
}

// loseUnsynced ends a power cut of the drives of a server that was killed.
func (o *operator) loseUnsynced(s *server) {
	var losing []chan struct{}
	attached := map[*bay]*drive{}
	for _, b := range s.bays {
		attached[b] = b.unplug(o.T)
	}
	for _, d := range s.drives {
		// All at once: the server ends only when each of its drives has let it go.
		done, seed, wasFull := make(chan struct{}), o.Rand.Uint64()*o.Rand.Uint64N(3), d.isFull
		losing = append(losing, done)
		o.setFull(d, false) // undoing may need room
		defer o.setFull(d, wasFull)
		go func() { defer close(done); d.Lose(seed) }()
	}
	for _, done := range losing {
		<-done
	}
	for b, d := range attached {
		b.plug(o.T, d)
	}
}

// changeDrives makes one change to a server that does not run. The server keeps a drive that it has
// used before. Each of the changes reports whether it was possible.
func (o *operator) changeDrives(s *server) {
	all := []func(*server) bool{o.removeDrive, o.swapDrives, o.replaceDrive, o.returnDrive, o.returnDrive}
	for isDone := false; !isDone; {
		isDone = draw(o, &o.changes, all)(s)
	}
}

// listDispensable returns the bays of which the server can lose any one, and keep its identity.
func (s *server) listDispensable() []*bay {
	return slices.DeleteFunc(slices.Clone(s.bays), func(b *bay) bool {
		return !slices.ContainsFunc(s.listAttached(), func(d *drive) bool { return d.isUsed && d != b.drive })
	})
}

// listShelved returns the drives in no bay: the used ones, or the new ones.
func (s *server) listShelved(isUsed bool) []*drive {
	return slices.DeleteFunc(slices.Clone(s.drives), func(d *drive) bool {
		return d.isUsed != isUsed || slices.Contains(s.listAttached(), d)
	})
}

func (o *operator) removeDrive(s *server) bool {
	bays := slices.DeleteFunc(s.listDispensable(), func(b *bay) bool { return b.drive == nil })
	if len(bays) > 0 {
		o.removeFrom(choose(o, bays))
	}
	return len(bays) > 0
}

func (o *operator) swapDrives(s *server) bool {
	o.note("  the drives and the bays of %s get another order", s.name)
	var drives []*drive
	for _, b := range s.bays {
		drives = append(drives, b.unplug(o.T))
	}
	shuffle(o, drives)
	shuffle(o, s.bays)
	for i, b := range s.bays {
		b.plug(o.T, drives[i])
	}
	return true
}

func (o *operator) replaceDrive(s *server) bool {
	spares := s.listShelved(false)
	if len(spares) == 0 {
		return false
	}
	b := choose(o, s.listDispensable()) // a server has two bays or more
	o.removeFrom(b)
	o.note("  the new %s is mounted", spares[0].name)
	b.plug(o.T, spares[0])
	return true
}

func (o *operator) removeFrom(b *bay) {
	if d := b.unplug(o.T); d != nil {
		o.note("  %s is removed", d.name)
	}
}

// returnDrive brings a drive back: beside the others, or at times in place of all of them.
func (o *operator) returnDrive(s *server) bool {
	away := s.listShelved(true)
	if len(away) == 0 {
		return false
	}
	if o.Rand.IntN(4) == 0 {
		for _, b := range s.bays {
			o.removeFrom(b)
		}
	}
	o.putBack(s, choose(o, away))
	return true
}

func (o *operator) putBack(s *server, d *drive) {
	o.note("  %s returns", d.name)
	i := slices.IndexFunc(s.bays, func(b *bay) bool { return b.drive == nil })
	if i < 0 {
		i = len(s.bays)
		o.addBay(o.T, s)
	}
	s.bays[i].plug(o.T, d)
}

// fillOrFree fills a drive below a server that runs, or frees a full one.
func (o *operator) fillOrFree() {
	d := choose(o, choose(o, o.servers).listAttached())
	o.note("%s is full: %v", d.name, !d.isFull)
	o.allowFullCluster(d)
	o.setFull(d, !d.isFull)
}

// allowFullCluster lets the writer get ENOSPC from the moment at which a server has only full
// drives. filling is about to be one.
func (o *operator) allowFullCluster(filling *drive) {
	for _, s := range o.servers {
		if !slices.ContainsFunc(s.listAttached(), func(d *drive) bool { return !d.isFull && d != filling }) {
			o.writer.mayBeFull.Store(true)
			o.ExpectLoss(o, "mount-1")
		}
	}
}

// startAndCheck starts the servers, and reads each file whose chunks have intact replicas.
func (o *operator) startAndCheck() {
	intact := replicaBytes{}
	o.collectReplicas(intact, "*")
	o.allowFullCluster(nil)
	if o.Running("mount-2") {
		o.End("mount-2") // so that it has nothing in its cache
	}
	if o.start(); o.writer.mayFail.Load() {
		o.stopWriting = o.writer.start()
	}
	for _, s := range o.servers {
		o.checkBays(s)
	}
	o.writer.moveSyncedTo(o.Sums)
	isLost := func(c fs.ChunkInfo) bool {
		if intact.lacks(c) { // the chunk may have grown
			o.collectReplicas(intact, c.ID)
		}
		return intact.lacks(c)
	}
	excused := 0
	for name := range o.Sums {
		chunks, err := o.listChunks(name)
		if o.Must(err); slices.ContainsFunc(chunks, isLost) {
			excused++
		} else {
			o.awaitRead(name)
		}
	}
	o.note("  %d of %d files have intact replicas, and were read", len(o.Sums)-excused, len(o.Sums))
	o.excused += excused
}

// awaitRead reads a file in the second mount. Wrong bytes fail the test at once.
func (o *operator) awaitRead(name string) {
	began := time.Now()
	cluster.Wait(o, "the bytes of "+name, func() error {
		err := o.Read(1, name)
		if errno := syscall.Errno(0); err != nil && !errors.As(err, &errno) {
			o.Fatal(err)
		} else if err != nil {
			chunks, _ := o.listChunks(name) // only for the message
			return fmt.Errorf("%w; it has %+v", err, chunks)
		}
		return nil
	})
	if took := time.Since(began); took > 5*time.Second {
		o.note("  %s took %v", name, took)
	}
	o.reads, o.slowest = o.reads+1, max(o.slowest, time.Since(began))
}

func (o *operator) deleteFiles() {
	fresh := map[string]string{}
	o.writer.moveSyncedTo(fresh)
	o.deleteAllBut(fresh, keptNewFiles)
	maps.Copy(o.Sums, fresh)
	o.deleteAllBut(o.Sums, keptFiles)
}

// deleteAllBut has random numbers of its own, because the number of files differs between runs.
func (o *operator) deleteAllBut(sums map[string]string, kept int) {
	names := slices.Sorted(maps.Keys(sums))
	for _, i := range rand.New(rand.NewPCG(o.Rand.Uint64(), 0)).Perm(len(names))[min(len(names), kept):] {
		delete(sums, names[i])
		o.Must(os.Remove(filepath.Join(o.Mounts[0], names[i])))
	}
}

// returnAllDrives gives each server all the drives that it has ever used, and reads every file.
func (o *operator) returnAllDrives() {
	for _, s := range o.stopAllServers() {
		for _, d := range s.listShelved(true) {
			o.putBack(s, d)
		}
		for _, d := range s.drives {
			o.setFull(d, false)
		}
	}
	o.startAndCheck()
	o.stopWriting()
	o.writer.moveSyncedTo(o.Sums)
	cluster.Wait(o, "room for a file", func() error { return o.Write("last", 1<<20, 0, nil) })
	for name := range o.Sums {
		o.awaitRead(name)
	}
}

func (o *operator) accountForRoom() {
	o.note("all room is accounted for")
	o.Remount(0) // closes the chunks
	o.awaitKnownReplicas()
	o.Sound()
	for _, s := range o.servers {
		for _, d := range s.listAttached() {
			o.awaitNoOtherFiles(d)
		}
		o.note("  %s has %d bytes in quarantine", s.name, o.awaitQuarantineInStatus(s))
	}
}
