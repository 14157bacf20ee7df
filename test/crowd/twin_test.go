package crowd

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"lcfs/pkg/disktest"
	"lcfs/test/cluster"
	"lcfs/test/crowd/twin"
	"lcfs/test/harness"
)

// TestTwin runs twins in the only mount of a volume, and then in two mounts. With odd seeds, the
// mounts' workers are killed and replaced meanwhile. The seed also chooses the rule for
// compression.
func TestTwin(t *testing.T) {
	r := newTwinRig(t, cluster.Config{Masters: 1, Chunkservers: 1, Replicas: 1, Mounts: 1})
	for mounts := 1; mounts <= 2 && !t.Failed(); mounts++ {
		if mounts > len(r.Mounts) {
			r.Mount(t, "")
		}
		forSeeds(t, func(seed uint64) {
			random := rand.New(rand.NewPCG(seed, 0))
			compression, on := harness.ChooseCompression(seed), true
			r.MustRun(t, r.CompressionArgs(compression != harness.CompressionOff)...)
			runBeside(t, r.startTwins(seed, seed%2 == 1), func(over <-chan struct{}) {
				for pauseRandomly(random, over) {
					if r.noteCompressed(seed); compression == harness.CompressionChanging && r.compressed[seed] {
						on = !on
						r.MustRun(t, r.CompressionArgs(on)...)
					}
					if seed%2 == 1 {
						r.takeOver(random)
					}
				}
			})
			r.noteCompressed(seed)
			if mounts == 2 && !t.Failed() && r.compressed[seed] != (compression != harness.CompressionOff) {
				t.Errorf("compression is %s, and compressed extents were seen: %v", compression, r.compressed[seed])
			}
		})
	}
	r.compareStored()
}

// noteCompressed looks for compressed extents in the directories of the newest twins.
func (r *twinRig) noteCompressed(seed uint64) {
	for _, dir := range r.dirs[len(r.dirs)-twins:] {
		if !r.compressed[seed] {
			info, _ := r.Command("info", filepath.Join(r.Mounts[0], dir)).Output() // a twin may remove a file meanwhile
			r.compressed[seed] = cluster.ShowsCompression(info)
		}
	}
}

const twins = 3 // at a time

// twinRig is a cluster, and an ext4 for the local sides of twins.
type twinRig struct {
	*cluster.Cluster
	t     *testing.T
	local string
	dirs  []string // of all twins so far, in the volume and in local

	compressed map[uint64]bool // by seed: its twins have had compressed extents
}

func newTwinRig(t *testing.T, config cluster.Config) *twinRig {
	r := &twinRig{t: t, local: disktest.Image(t, "ext4", 1<<30), compressed: map[uint64]bool{}}
	disktest.Run(t, "mount", "-o", "remount,noatime,nodev,nosuid", r.local)
	r.must(os.Chmod(filepath.Dir(r.local), 0o711)) // twins also act as other users
	r.Cluster = cluster.New(t, config)
	return r
}

func (r *twinRig) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

// startTwins starts three twins, whose changes share batches. The first stays in one mount, and the
// last works in a project.
func (r *twinRig) startTwins(seed uint64, takeovers bool) (all []*process) {
	steps := 600
	if isSoak() {
		steps = 3000
	}
	for i := range twins {
		config := twin.Config{Seed: seed*100 + uint64(10*len(r.Mounts)+i), Steps: steps, Mounts: r.Mounts,
			Takeovers: takeovers}
		config.Dir = fmt.Sprint("twin-", config.Seed)
		config.Local = filepath.Join(r.local, config.Dir)
		dir := filepath.Join(r.Mounts[0], config.Dir)
		switch i {
		case 0:
			config.Mounts = r.Mounts[:1]
		case 2:
			r.MustRun(r.t, "project", "create", dir, "--quota", "1G", "--files", "10000")
		}
		for _, dir := range []string{dir, config.Local} {
			r.must(errors.Join(os.MkdirAll(dir, 0o700), os.Chmod(dir, 0o777)))
		}
		r.dirs = append(r.dirs, config.Dir)
		all = append(all, startProcess(r.t, &Plan{Twin: config}, Twin, i))
	}
	return all
}

// pauseRandomly waits for up to three seconds, and reports false if over closes first.
func pauseRandomly(random *rand.Rand, over <-chan struct{}) bool {
	select {
	case <-over:
		return false
	case <-time.After(time.Duration(200+random.IntN(2800)) * time.Millisecond):
		return true
	}
}

// takeOver kills or replaces the worker of any mount.
func (r *twinRig) takeOver(random *rand.Rand) {
	takeOver(r.t, r.Cluster, random.IntN(len(r.Mounts)), random.IntN(2) == 0)
}

// takeOver kills or replaces the worker of mount i, and waits for the next one.
func takeOver(t *testing.T, c *cluster.Cluster, i int, kill bool) {
	name := fmt.Sprint("mount-", i+1)
	t.Logf("%s takeover in %s, killed: %v", time.Now().Format("15:04:05.000000"), name, kill)
	if !kill {
		c.MustRun(t, "mount", "--replace", c.Mounts[i])
		return
	}
	cluster.KillProcess(c.Worker(t, name))(t)
	if err := syscall.Statfs(c.Mounts[i], new(syscall.Statfs_t)); err != nil {
		t.Fatal(err)
	}
}

// compareStored compares the twins' trees through a new mount, which has nothing cached.
func (r *twinRig) compareStored() {
	if r.t.Failed() {
		return
	}
	for _, mount := range r.Mounts {
		r.MustRun(r.t, "sync", mount)
	}
	r.Mount(r.t, "")
	fresh := r.Mounts[len(r.Mounts)-1]
	for _, dir := range r.dirs {
		want, err := cluster.Manifest(filepath.Join(r.local, dir))
		r.must(err)
		if got, err := cluster.Manifest(filepath.Join(fresh, dir)); err != nil || !maps.Equal(got, want) {
			r.t.Errorf("a new mount has in %s\n%v, %v; want\n%v", dir, got, err, want)
		}
	}
	wantNothingLost(r.t, fresh)
}

func wantNothingLost(t *testing.T, mount string) {
	if found, err := filepath.Glob(mount + "/lost+found/*"); err != nil || len(found) > 0 {
		t.Errorf("lost+found has %v, %v", found, err)
	}
}
