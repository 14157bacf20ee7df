package together

import (
	"bytes"
	"errors"
	"fmt"
	"net/rpc"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"lcfs/test/cluster"
	"lcfs/test/harness"
	"lcfs/test/harness/line"
	"lcfs/test/harness/signals"
	"lcfs/test/heal"
)

const (
	masters, chunkservers = 3, 4
	leastReplicas         = 2 // so that any one server may be away
	diskSize              = "16g"
	minute                = 3 * time.Second // between two recent snapshots
)

// isSoak reports whether scripts/soak runs the test.
func isSoak() bool { return os.Getenv("LCFS_TEST_SOAK") != "" }

func TestTogether(t *testing.T) {
	r := newRig(t)
	stop := r.startPrograms()
	defer stop()
	r.startSignalled()
	for _, a := range r.planActions() {
		r.rest()
		r.note("%s", a.name)
		a.take(r)
	}
	snapshots := map[*rig]string{}
	for _, v := range r.volumes {
		snapshots[v] = v.chooseSnapshot()
	}
	r.stopSignalled()
	stop()
	r.note("check everything through new mounts")
	r.settle(func() {
		for _, v := range r.volumes {
			v.remount(0)
			v.checkVolume(v.Mounts[0])
			v.checkSavings()
			v.checkHealth(v.now().files.below(""))
			v.lcfs("verify", v.Mounts[0])
			v.lcfs("verify", filepath.Join(v.Mounts[0], ".snapshots", snapshots[v]))
		}
	})
	r.note("delete everything")
	r.deleteEverything()
	r.awaitEmptyDisks()
	r.note("the disks are empty")
}

// rig is one volume in the cluster, with all that the test knows of it.
type rig struct {
	*commons
	volume     string   // its name; "" for the first one
	Mounts     []string // a near or far one, and a far one
	firstMount int      // the index of Mounts[0] among the mounts of all volumes
	programs   []*program
	copier     *copier
	signalled  *signals.Group // nil while these programs do not run
	owner      *program       // writes the administrator's files
	model      model          // guarded by mu
}

// commons is the cluster, which the volumes share.
type commons struct {
	*heal.CheckedCluster
	volumes  []*rig // the first and the lasting one
	seed     uint64
	began    time.Time
	disk     string // has the data of all servers, apart from chunkDisks
	cacheDir string
	calls    *rpc.Client
	line     *line.Line // to the far machine

	steps sync.RWMutex // a program reads during each step; taken before mu
	// stoppedMounts makes lcfs info wait for a pause of the mounts, as it would give up.
	stoppedMounts sync.RWMutex

	// Only the administrator uses these.
	away      string // the server that does not run, or ""
	awaySince time.Time
	taken     int            // snapshots
	backup    map[*rig]model // as of the newest backup; nil if there is none
	restored  bool
	returned  []string // the chunkservers of which a disk has been away
	passing   tree     // the files of the passing volume; nil if there is none

	mu      sync.Mutex
	excuses []*excuse
	stalled time.Time // the end of the last stall
	notes   []string
}

// newRig starts the cluster, and returns its first volume.
func newRig(t *testing.T) *rig {
	data := filepath.Join(t.TempDir(), "disk")
	heal.SmallDisk(t, data, diskSize) // a slow disk would make servers fall silent
	r := &rig{commons: &commons{seed: harness.Seed(t), began: time.Now(), disk: data, calls: startCalls(t)}}
	t.Cleanup(r.printNotes) // behind the logs of the cluster
	r.mountChunkDisks(t)
	if err := r.giveChunkDisks(chunkservers); err != nil {
		t.Fatal(err)
	}
	far := r.makeFarMachine(t, data)
	r.CheckedCluster = heal.NewCheckedCluster(t, cluster.Config{Masters: masters, Chunkservers: chunkservers,
		Replicas: leastReplicas, Data: data, Address: site.Address, Programs: far, Apart: isSoak(),
		Set: []string{"disk-wait=1s"}, Minute: minute})
	if isSoak() {
		r.makeLaptopGroup()
	}
	r.Mounts = r.Cluster.Mounts
	var watching sync.WaitGroup
	watching.Go(func() { r.watchStalls(t.Context()) })
	t.Cleanup(watching.Wait)

	r.lcfs("set", "erase-after=1s", "coding=on", "coding-after=0s")
	r.purgeRecent()
	lasting := &rig{commons: r.commons, volume: lastingVolume, firstMount: len(r.Mounts)}
	lasting.mountLastingVolume(r.Command().Path, far["mount-2"])
	r.volumes = []*rig{r, lasting}
	for _, v := range r.volumes {
		v.makeAreas()
		v.joinCopier()
	}
	return r
}

// makeAreas begins the volume's model.
func (r *rig) makeAreas() {
	r.owner = r.newProgram(programs, r.Mounts[0])
	r.model = model{files: tree{}, replicas: leastReplicas, snapshots: map[string]snapshot{},
		projects: map[string]project{areas[1]: {replicas: chunkservers}, areas[2]: {unsnapped: true}}}
	r.Must(os.Mkdir(filepath.Join(r.Mounts[0], areas[0]), 0o755))
	for _, area := range areas[1:] {
		r.lcfs(append([]string{"project", "create", filepath.Join(r.Mounts[0], area)}, r.model.projects[area].flags()...)...)
	}
	if r.compression() != harness.CompressionOff {
		r.setVolumeCompression("on")
		r.awaitCompression(areas[1], true)
	}
	r.storeParts(areas[0], 1)
}

// note adds a line to the list of actions.
func (r *rig) note(format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.notes = append(r.notes, fmt.Sprintf("%s %5.1fs ", time.Now().Format("15:04:05.000"), time.Since(r.began).Seconds())+
		fmt.Sprintf(format, args...))
}

func (r *rig) printNotes() {
	if r.CheckedCluster == nil { // the cluster has not started
		return
	}
	again := fmt.Sprintf("scripts/test --seed %d ./test/together", r.seed)
	if isSoak() {
		again = fmt.Sprint("scripts/soak together --seed ", r.seed)
	}
	if chosen := os.Getenv(actionsVariable); chosen != "" {
		again = fmt.Sprintf("%s=%q %s", actionsVariable, chosen, again)
	}
	r.Logf("the actions of %s:\n%s", again, strings.ReplaceAll(strings.Join(r.notes, "\n"), r.Dir+"/", ""))
}

// stopIfFailed ends the test if a program has failed.
func (r *rig) stopIfFailed() {
	if r.Failed() {
		r.FailNow()
	}
}

// rest lets the programs work alone for a moment.
func (r *rig) rest() {
	longest := 400 * time.Millisecond
	if isSoak() {
		longest = 4 * time.Second
	}
	time.Sleep(time.Duration(r.Rand.Int64N(int64(longest))))
	r.stopIfFailed()
}

// run runs lcfs on the machine of a master that works, and returns its output.
func (r *rig) run(args ...string) ([]byte, error) {
	cmd := r.Command(args...)
	all := r.listServers("master")
	if i := slices.IndexFunc(all, r.Running); i >= 0 {
		cmd.Env = append(cmd.Env, "LCFS_DATA_DIR="+r.dataDir(all[i]))
	}
	var out, said bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &said
	err := cmd.Start()
	if err == nil {
		defer time.AfterFunc(hangsAfter, func() { _ = cmd.Process.Kill() }).Stop() // it may have ended
		err = cmd.Wait()
	}
	if err != nil {
		err = fmt.Errorf("lcfs %s: %w\n%s%s", strings.Join(args, " "), err, &out, &said)
	}
	return out.Bytes(), err
}

func exitStatus(err error) int {
	if exit := new(exec.ExitError); errors.As(err, &exit) {
		return exit.ExitCode()
	}
	return -1
}

// lcfs runs a command of the administrator, which has to succeed. A stall of the machine may cost
// the leader its place, so the command gets another try then.
func (r *rig) lcfs(args ...string) []byte {
	r.note("  lcfs %s", strings.Join(args, " "))
	began := time.Now()
	out, err := r.run(args...)
	if err != nil && r.stalledSince(began.Add(-noticeWithin)) {
		r.note("  again, after %v", err)
		r.Leader()
		out, err = r.run(args...)
	}
	r.Must(err)
	return out
}

// deleteEverything deletes all files and snapshots, and ends the mounts, whose chunks then close.
// It destroys the further volumes with their files.
func (r *rig) deleteEverything() {
	r.lcfs("snapshot", "schedule", "off")
	for _, area := range areas {
		r.removeAll(area)
	}
	r.endMounts()
	r.destroyPassingVolume()
	r.lcfs("volume", "destroy", lastingVolume, "--yes")
	r.updateAll(func(m *model) { clear(m.snapshots) })
	r.deleteOtherSnapshots()
}

// awaitEmptyDisks waits until no chunkserver has a replica. Only a restore, or a disk that was
// away, may leave some in quarantine. The servers empty their trash after a minute, for which only
// a soak waits.
func (r *rig) awaitEmptyDisks() {
	places := []string{"chunks/*/*", "tmp/*"}
	if isSoak() {
		places = append(places, "trash/*")
	}
	cluster.Wait(r, "the disks to be empty", func() error {
		for _, place := range places {
			if found, _ := filepath.Glob(r.dataDir("chunkserver-*/" + place)); len(found) > 0 { // a valid pattern
				s, err := r.readStatus()
				return errors.Join(err, fmt.Errorf("they have %v, and the status is %+v", found, s))
			}
		}
		found := slices.DeleteFunc(cluster.ListQuarantined(r.dataDir("chunkserver-*")), r.isOnReturnedServer)
		if len(found) > 0 && !r.restored {
			return fmt.Errorf("they have %v", found)
		}
		return nil
	})
}
