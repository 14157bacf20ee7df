package crowd

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"lcfs/test/cluster"
)

// TestUpkeep runs twins in two mounts, and the chores in a project. Meanwhile workers are killed
// and replaced, snapshots come and go, the volume gets new keys, and chunks become shards. No
// program may notice any of it.
func TestUpkeep(t *testing.T) {
	if !isSoak() {
		t.Skip("takes minutes; scripts/soak upkeep runs it")
	}
	u := &upkeep{twinRig: newTwinRig(t, cluster.Config{Masters: 1, Chunkservers: 4, Replicas: 2, Mounts: 2})}
	u.MustRun(u.t, "set", "coding=on", "coding-after=0s")
	forSeeds(t, func(seed uint64) {
		u.random = rand.New(rand.NewPCG(seed, 0))
		project := filepath.Join(u.Mounts[seed%2], fmt.Sprint("chores-", seed))
		u.MustRun(u.t, "project", "create", project, "--quota", "10G")
		u.replaceArchive()
		runBeside(t, u.startTwins(seed, true), func(over <-chan struct{}) {
			done := make(chan struct{})
			var working sync.WaitGroup
			defer working.Wait()
			defer close(done)
			working.Go(func() { doChores(t, project, done) })
			for first := true; !t.Failed() && (first || pauseRandomly(u.random, over)); first = false {
				u.doAll()
			}
		})
	})
	if !t.Failed() {
		u.awaitShards()
		u.checkArchive()
	}
	u.compareStored()
}

// upkeep does an operator's work on a volume. It keeps a file there that is large enough to become
// shards, and that changes between snapshots.
type upkeep struct {
	*twinRig
	random    *rand.Rand
	archive   [sha256.Size]byte // the sum of that file
	snapshots []snapshot
	taken     int
}

type snapshot struct {
	name    string
	archive [sha256.Size]byte
}

// doAll does each task once, in a random order.
func (u *upkeep) doAll() {
	takeOver := func() { u.takeOver(u.random) }
	tasks := []func(){takeOver, takeOver, u.renewSnapshot, u.rotateKey, u.replaceArchive, u.checkArchive}
	for _, i := range u.random.Perm(len(tasks)) {
		tasks[i]()
		pauseRandomly(u.random, nil)
	}
}

func (u *upkeep) anyMount() string { return u.Mounts[u.random.IntN(len(u.Mounts))] }

func (u *upkeep) rotateKey() { u.MustRun(u.t, "key", "rotate", "--mount", u.anyMount()) }

// renewSnapshot takes a snapshot, and deletes all but the last two.
func (u *upkeep) renewSnapshot() {
	u.taken++
	u.snapshots = append(u.snapshots, snapshot{fmt.Sprint("upkeep-", u.taken), u.archive})
	u.MustRun(u.t, "snapshot", "create", u.snapshots[len(u.snapshots)-1].name)
	if len(u.snapshots) > 2 {
		u.MustRun(u.t, "snapshot", "delete", u.snapshots[0].name)
		u.snapshots = u.snapshots[1:]
	}
}

// replaceArchive writes more than a chunk, so that the chunk is closed.
func (u *upkeep) replaceArchive() {
	content := make([]byte, 70<<20)
	_, _ = rand.NewChaCha8([32]byte{byte(u.random.Uint32())}).Read(content) // never fails
	u.must(os.WriteFile(u.anyMount()+"/archive", content, 0o644))
	u.archive = sha256.Sum256(content)
}

// checkArchive reads the file as it is now, and in each snapshot.
func (u *upkeep) checkArchive() {
	check := func(path string, want [sha256.Size]byte) {
		if got, err := os.ReadFile(path); err != nil || sha256.Sum256(got) != want {
			u.t.Errorf("%s differs from what was written: %d bytes, %v", path, len(got), err)
		}
	}
	check(u.anyMount()+"/archive", u.archive)
	for _, s := range u.snapshots {
		check(u.anyMount()+"/.snapshots/"+s.name+"/archive", s.archive)
	}
}

func (u *upkeep) awaitShards() {
	cluster.Wait(u.t, "a shard", func() error {
		found, err := filepath.Glob(u.Dir + "/data/chunkserver-*/chunks/*/*.shard")
		if len(found) == 0 {
			return errors.Join(err, errors.New("there is none"))
		}
		return nil
	})
}
