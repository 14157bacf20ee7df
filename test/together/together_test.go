package together

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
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
	"lcfs/test/heal"
)

const (
	masters, chunkservers = 3, 4
	leastReplicas         = 2 // so that any one server may be away
)

// isSoak reports whether scripts/soak runs the test.
func isSoak() bool { return os.Getenv("LCFS_TEST_SOAK") != "" }

func TestTogether(t *testing.T) {
	r := newRig(t)
	stop := r.startPrograms()
	defer stop()
	for _, a := range r.planActions() {
		r.rest()
		r.note("%s", a.name)
		a.take(r)
	}
	snapshot := r.chooseSnapshot()
	stop()
	r.note("check everything through a new mount")
	r.settle(func() {
		r.Remount(0)
		r.checkVolume(r.Mounts[0])
		r.checkHealth(r.now().files.below(""))
		r.lcfs("verify", r.Mounts[0])
		r.lcfs("verify", filepath.Join(r.Mounts[0], ".snapshots", snapshot))
	})
	r.note("delete everything")
	r.deleteEverything()
	r.awaitEmptyDisks()
	r.note("the disks are empty")
}

// rig is the cluster, with all that the test knows of it.
type rig struct {
	*heal.CheckedCluster
	seed     uint64
	began    time.Time
	cacheDir string
	calls    *rpc.Client
	line     *line.Line // to the far machine

	steps    sync.RWMutex // a program reads during each step; taken before mu
	programs []*program

	// Only the administrator uses these.
	owner     *program // writes the administrator's files
	away      string   // the server that does not run, or ""
	awaySince time.Time
	taken     int    // snapshots
	backup    *model // as of the newest backup; nil if there is none
	restored  bool

	mu      sync.Mutex
	model   model
	excuses []*excuse
	stalled time.Time // the end of the last stall
	notes   []string
}

func newRig(t *testing.T) *rig {
	// A slow disk would make servers fall silent. The room is mostly for what open chunks reserve.
	data := t.TempDir()
	heal.SmallDisk(t, data, "16g")
	r := &rig{seed: harness.Seed(t), began: time.Now(), calls: startCalls(t)}
	t.Cleanup(r.printNotes) // behind the logs of the cluster
	r.CheckedCluster = heal.NewCheckedCluster(t, cluster.Config{Masters: masters, Chunkservers: chunkservers,
		Replicas: leastReplicas,
		Data:     data, Address: site.Address, Programs: r.makeFarMachine(t, data)})
	r.owner = &program{r: r, random: rand.New(rand.NewPCG(r.seed, programs+1)), mounts: r.Mounts[:1]}
	r.model = model{files: tree{}, replicas: leastReplicas, snapshots: map[string]snapshot{},
		projects: map[string]project{areas[1]: {replicas: chunkservers}, areas[2]: {unsnapped: true}}}
	var watching sync.WaitGroup
	watching.Go(func() { r.watchStalls(t.Context()) })
	t.Cleanup(watching.Wait)

	r.lcfs("set", "erase-after=1s", "coding=on", "coding-after=0s")
	r.Must(os.Mkdir(filepath.Join(r.Mounts[0], areas[0]), 0o755))
	for _, area := range areas[1:] {
		r.lcfs(append([]string{"project", "create", filepath.Join(r.Mounts[0], area)}, r.model.projects[area].flags()...)...)
	}
	r.storeParts(areas[0], 1)
	return r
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
func (r *rig) deleteEverything() {
	r.lcfs("snapshot", "schedule", "off")
	r.update(func(m *model) { clear(m.snapshots) })
	r.deleteOtherSnapshots()
	for _, area := range areas {
		r.removeAll(area)
	}
	r.End("mount-1")
	r.End("mount-2")
}

// awaitEmptyDisks waits until no chunkserver has a replica. Only a restore may leave some in
// quarantine. The servers empty their trash after a minute, for which only a soak waits.
func (r *rig) awaitEmptyDisks() {
	places := []string{"chunks/*/*", "tmp/*"}
	if !r.restored {
		places = append(places, "quarantine/*")
	}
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
		return nil
	})
}
