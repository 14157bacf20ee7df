package store

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	osdisk "lcfs/pkg/disk"
	"lcfs/pkg/erasure"
	"lcfs/pkg/lcfs"
	"lcfs/test/harness/lossfs"
)

// fillDisk makes a disk seem to have other files of this size. They take no memory.
func (h *harness) fillDisk(i int, size int64) { h.disks[i].trash.Store(-size) }

// writeChunks finalizes chunks of 1 MiB.
func (h *harness) writeChunks(from, n lcfs.ChunkID) (all []*chunk) {
	for id := from; id < from+n; id++ {
		c, r := h.createReplica(id)
		check(h.t, errors.Join(c.append(r, 1<<20), h.Finalize(c.finalOrder(len(c.bytes), len(c.bytes)))))
		all = append(all, c)
	}
	return all
}

func (h *harness) countByDisk() (counts []int) {
	for _, d := range h.disks {
		counts = append(counts, len(h.listIntact(d)))
	}
	return counts
}

func TestDisksTakeTurns(t *testing.T) {
	dirs := []string{diskOfSize(t, "4g"), diskOfSize(t, "4g"), diskOfSize(t, "8g"), diskOfSize(t, "1g")}
	synctest.Test(t, func(t *testing.T) {
		h := newStore(t, dirs...)
		h.cfg.FastDisks = dirs[3:]
		h.restart()
		want := func(when string, isNew bool, counts string) {
			t.Helper()
			chosen := map[string]int{}
			for range 8 {
				d, err := h.chooseDisk(isNew)
				check(t, err)
				chosen[d.dir]++
			}
			if got := fmt.Sprint(chosen[dirs[0]], chosen[dirs[1]], chosen[dirs[2]], chosen[dirs[3]]); got != counts {
				t.Errorf("%s: the disks get %s, want %s", when, got, counts)
			}
		}
		synctest.Wait()
		want("new chunks", true, "0 0 0 8")
		want("copies", false, "2 2 4 0")
		h.fillDisk(3, 930<<20)
		want("beside a full fast disk", true, "2 2 4 0")
		for i, size := range []int64{4 << 30, 4 << 30, 8 << 30} {
			h.fillDisk(i, size-1<<20)
		}
		want("beside full slow disks", true, "0 0 0 8")
		want("copies beside full slow disks", false, "0 0 0 8")
		h.failDisk(h.disks[3], errDiskFailed)
		h.fillDisk(1, 0)
		want("beside a failed fast disk", true, "0 8 0 0")
	})
}

// TestMoverEvensOut adds two disks to a server.
func TestMoverEvensOut(t *testing.T) {
	dirs := []string{diskOfSize(t, "120m"), diskOfSize(t, "120m"), diskOfSize(t, "240m")}
	synctest.Test(t, func(t *testing.T) {
		h := newStore(t, dirs[0])
		chunks := h.writeChunks(1, 40)
		for _, dir := range dirs[1:] {
			check(t, Format(dir, h.cfg.Owner))
		}
		h.cfg.Disks = dirs
		h.restart()
		time.Sleep(time.Minute)
		counts, moves := h.countByDisk(), h.faults.Hits("store.replace")
		if counts[0] > 15 || counts[1] < 7 || counts[2] < 15 || int(moves) != 40-counts[0] {
			t.Errorf("after %d moves, the disks have %v replicas", moves, counts)
		}
		h.restart()
		for _, c := range chunks {
			c.checkStored(t, h.Store, len(c.bytes))
		}
		h.checkFileEndings("quarantine")
		h.checkFileEndings("tmp")
	})
}

// TestMoverEvicts fills a fast disk beyond three quarters. The oldest replica has just been read,
// and the second is damaged.
func TestMoverEvicts(t *testing.T) {
	dirs := []string{diskOfSize(t, "1g"), diskOfSize(t, "400m")}
	synctest.Test(t, func(t *testing.T) {
		h := newStore(t, dirs...)
		h.cfg.FastDisks = dirs[1:]
		h.restart()
		var replicas []*Replica
		for id := range lcfs.ChunkID(30) {
			h.writeChunks(100-id, 1)
			r, _ := h.Get(100 - id)
			replicas = append(replicas, r)
			time.Sleep(time.Minute)
		}
		if u := h.Usage(); u.FastReach != 30*time.Minute || u.FastCapacity != 400<<20 {
			t.Errorf("%+v", u)
		}
		NoteRead(replicas[0])
		check(t, os.WriteFile(replicas[1].dataFile(), make([]byte, replicas[1].Size()), 0o600))
		ballast, err := os.Create(dirs[1] + "/ballast")
		check(t, errors.Join(err, preallocate(ballast, 0, 271<<20), ballast.Close()))
		time.Sleep(2 * moverPace)
		places := ""
		for _, r := range replicas {
			places += map[bool]string{true: "F", false: "s"}[r.disk().fast]
		}
		if want := "FFssssssssssssssssssssssFFFFFF"; places != want {
			t.Errorf("the replicas lie on %s, want %s", places, want)
		}
		if r := <-h.ToCheck(); r != replicas[1] {
			t.Errorf("chunk %s is to be checked", r.ID)
		}
		if reach := h.Usage().FastReach; reach != 6*time.Minute+2*moverPace {
			t.Errorf("the fast disk reaches back %v", reach)
		}
	})
}

// TestReadsFollowMoves moves a replica to and fro, and empties the trash at once. No read may fail.
func TestReadsFollowMoves(t *testing.T) {
	t.Parallel()
	for _, shard := range []erasure.Shard{erasure.Whole, 1, sample.target(1, 5).Part.Code.Shards()} {
		h := newStore(t, t.TempDir(), t.TempDir())
		r := sample.putReplica(h, shard, 5)
		var over atomic.Bool
		var readers sync.WaitGroup
		for _, read := range []func() error{
			func() error { return r.Check(nil) },
			func() error { _, _, _, err := r.ReadBack(); return err },
			func() error { _, _, _, err := r.NotedLeaves(); return err },
			func() error {
				got := make([]byte, r.Size())
				err := r.ReadFile(got, 0)
				if err == nil && !bytes.Equal(got, sample.shards[shard]) {
					return errOther
				}
				return err
			},
		} {
			readers.Go(func() {
				for !over.Load() {
					if err := read(); err != nil {
						t.Error(err)
						return
					}
				}
			})
		}
		for range 12 {
			from := r.disk()
			check(t, r.moveTo(h.otherDisk(r)))
			h.emptyTrashOf(t.Context(), from, 0)
		}
		over.Store(true)
		readers.Wait()
		h.restart()
		sample.checkReplica(h, shard, 5)
		h.checkFileEndings("quarantine")
	}
}

func (h *harness) otherDisk(r *Replica) *disk {
	if r.disk() == h.disks[0] {
		return h.disks[1]
	}
	return h.disks[0]
}

// TestMoveGivesWay changes a replica while its bytes are on their way.
func TestMoveGivesWay(t *testing.T) {
	t.Parallel()
	for name, meanwhile := range map[string]func(*harness, *Replica){
		"erasure":     func(h *harness, r *Replica) { check(t, h.Erase(r.ID, r.Salt(), r.Epoch)) },
		"conversion":  func(h *harness, r *Replica) { sample.putReplica(h, 2, 6) },
		"failed disk": func(h *harness, r *Replica) { h.failDisk(h.otherDisk(r), errDiskFailed) },
		"wrong bytes": func(h *harness, r *Replica) {
			check(t, os.WriteFile(h.otherDisk(r).path("tmp", "move"), make([]byte, r.Size()), 0o600))
		},
	} {
		h := newStore(t, t.TempDir(), t.TempDir())
		r, done := sample.putReplica(h, erasure.Whole, 5), make(chan error)
		reached, release := h.faults.Block("store.sync", h.faults.Hits("store.sync")+1)
		go func() { done <- r.moveTo(h.otherDisk(r)) }()
		<-reached
		meanwhile(h, r)
		if release(); <-done == nil {
			t.Errorf("%s: the move succeeds", name)
		}
		switch h.restart(); name {
		case "erasure":
			h.checkFileEndings("chunks/01")
		case "conversion":
			sample.checkReplica(h, 2, 6)
		default:
			sample.checkReplica(h, erasure.Whole, 5)
		}
		h.checkFileEndings("quarantine")
	}
}

// TestIntactTwinWins: a crash has left both replicas of a move, and one of them has rotted since.
func TestIntactTwinWins(t *testing.T) {
	t.Parallel()
	for rotten := range 2 {
		h := newStore(t, t.TempDir(), t.TempDir())
		r := sample.putReplica(h, erasure.Whole, 5)
		h.faults.Fail("store.replace", 1, errStopped)
		check(t, r.moveTo(h.otherDisk(r)))
		check(t, os.WriteFile(h.disks[rotten].chunkFile(r.ID), make([]byte, r.Size()), 0o600))
		h.restart()
		sample.checkReplica(h, erasure.Whole, 5)
	}
}

// TestUnfinalizedReplicaIsNoTwin: a finalized replica has lost its end, and another disk has an
// unfinalized one of the same epoch. No move leaves that, so the damaged replica belongs in the
// quarantine, where it stays. The root of an unfinalized replica proves nothing.
func TestUnfinalizedReplicaIsNoTwin(t *testing.T) {
	t.Parallel()
	for _, hasRoot := range []bool{false, true} {
		h := newStore(t, t.TempDir(), t.TempDir())
		r := sample.putReplica(h, erasure.Whole, 5)
		other := r.twinOn(h.otherDisk(r))
		head := leavesHead{Tree: r.tree, State: Writing, Epoch: r.Epoch, Header: r.Header}
		if hasRoot {
			_, _, head.Root = r.Status()
		}
		h.unregisterReplica(r)
		check(t, other.disk().makeChunkDir(r.ID))
		check(t, os.WriteFile(other.leavesFile(), head.appendTo(nil), 0o600))
		check(t, os.WriteFile(other.dataFile(), sample.shards[erasure.Whole], 0o600))
		check(t, os.Truncate(r.dataFile(), int64(other.Size())-1))
		check(t, errors.Join(scanFolder(h.Store, r.disk(), 1), scanFolder(h.Store, other.disk(), 1)))
		h.checkFileEndings("quarantine", r.fileExtensions().data, r.fileExtensions().leaves)
		h.checkFileEndings("trash")
	}
}

// TestPowerCutInMove cuts the power at each step of a move, and afterwards.
func TestPowerCutInMove(t *testing.T) {
	needLossFS(t)
	power := lossfs.Mount(t)
	for shard, steps := range map[erasure.Shard][]string{
		erasure.Whole: {"sync", "leaves", "place", "replace", "erase"},
		2:             {"sync", "version", "leaves", "place", "replace", "erase"},
	} {
		base := fmt.Sprint("shard-", int(shard))
		open := func(t *testing.T, name string) *harness {
			return newStore(t, filepath.Join(power.Dir, name, "a"), filepath.Join(power.Dir, name, "b"))
		}
		cut := func(step string) {
			for seed := range uint64(3) {
				name := fmt.Sprint(base, "-", step, "-", seed)
				power.Clone(base, name, false, seed)
				t.Run(name, func(t *testing.T) {
					h := open(t, name)
					sample.checkSurvival(h, shard, sample.target(shard, 5), true)
					h.checkFileEndings("quarantine")
				})
			}
		}
		h := open(t, base)
		check(t, osdisk.SyncDir(filepath.Join(power.Dir, base)))
		r, done := sample.putReplica(h, shard, 5), make(chan error, 1)
		resume := func() { go func() { done <- r.moveTo(h.otherDisk(r)) }() }
		for _, step := range steps {
			reached, release := h.faults.Block("store."+step, h.faults.Hits("store."+step)+1)
			resume()
			select {
			case <-reached:
			case err := <-done:
				t.Fatalf("the move ended before %s: %v", step, err)
			}
			cut(step)
			resume = release
		}
		resume()
		check(t, <-done)
		cut("done")
	}
}

// TestNothingWaitsForMove stops a move at each step, as a hanging disk does, and erases the
// replica. The chunk cannot come back to a disk on which the move still has files.
func TestNothingWaitsForMove(t *testing.T) {
	t.Parallel()
	for _, point := range []string{"store.leaves", "store.place", "store.replace"} {
		h := newStore(t, t.TempDir(), t.TempDir())
		r, done := sample.putReplica(h, erasure.Whole, 5), make(chan error)
		from, to := r.disk(), h.otherDisk(r)
		reached, release := h.faults.Block(point, h.faults.Hits(point)+1)
		go func() { done <- r.moveTo(to) }()
		<-reached
		if !r.mu.TryLock() {
			release()
			t.Fatalf("at %s, the move holds the replica's lock; it ends with %v", point, <-done)
		}
		r.mu.Unlock()
		if point == "store.replace" {
			from, to = to, from
		}
		wantKind(t, "erasure at "+point, h.Erase(r.ID, r.Salt(), r.Epoch), lcfs.Unavailable)
		to.late.Add(1)
		if err := h.Erase(r.ID, r.Salt(), r.Epoch); err != nil {
			t.Errorf("at %s, beside a hanging disk: %v", point, err)
		}
		to.late.Add(-1)
		from.late.Add(1) // so new replicas go to the disk of the move's step
		wantKind(t, "copy at "+point, sample.beginCopy(h, sample.target(erasure.Whole, 6)).Finish(), lcfs.Unavailable)
		_, err := h.Create(r.Header, 6, r.tree)
		wantKind(t, "creation at "+point, err, lcfs.Unavailable)
		release()
		<-done
		h.checkFileEndings("chunks/01")
		if sample.putReplica(h, erasure.Whole, 6).disk() != to {
			t.Errorf("after %s, the copy lies on the other disk", point)
		}
	}
}

// TestLeavesOfMoveAreGarbage: a crash has left only the leaves on one disk of a move. That disk may
// be loaded first.
func TestLeavesOfMoveAreGarbage(t *testing.T) {
	t.Parallel()
	for _, shard := range []erasure.Shard{erasure.Whole, 2} {
		h := newStore(t, t.TempDir(), t.TempDir())
		r := sample.putReplica(h, shard, 5)
		twin := r.twinOn(h.otherDisk(r))
		check(t, errors.Join(twin.disk().makeChunkDir(r.ID), os.Link(r.leavesFile(), twin.leavesFile())))
		h.unregisterReplica(r)
		check(t, errors.Join(scanFolder(h.Store, twin.disk(), 1), scanFolder(h.Store, r.disk(), 1)))
		sample.checkReplica(h, shard, 5)
		h.checkFileEndings("chunks/01", r.fileExtensions().data, r.fileExtensions().leaves)
		h.checkFileEndings("quarantine")
	}
}

// TestMoveFindsHangingDisk: a move may be the only writer of a disk. watchDisk writes nothing, so a
// frozen filesystem answers it.
func TestMoveFindsHangingDisk(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		h := newStore(t, t.TempDir(), t.TempDir())
		r, done := sample.putReplica(h, erasure.Whole, 5), make(chan error)
		to := h.otherDisk(r)
		reached, release := h.faults.Block("store.sync", h.faults.Hits("store.sync")+1)
		go func() { done <- r.moveTo(to) }()
		<-reached
		time.Sleep(2 * h.Store.cfg.Patience)
		if sick := h.Usage().Sick; len(sick) != 1 || sick[0].Dir != to.dir {
			t.Errorf("the sick disks are %+v", sick)
		}
		release()
		if check(t, <-done); to.isHanging() {
			t.Error("the disk still counts as hanging")
		}
	})
}
