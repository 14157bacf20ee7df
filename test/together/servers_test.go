package together

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"lcfs/internal/status"
	"lcfs/pkg/lcfs"
	"lcfs/test/cluster"
)

func (r *rig) dataDir(server string) string { return filepath.Join(r.Dir, "data", server) }

// listServers returns the names of the members with a role, master or chunkserver. The oldest comes
// first: a new master may not have the state yet.
func (r *rig) listServers(role string) (names []string) {
	marks, _ := filepath.Glob(filepath.Join(r.Dir, "run", role+"-*.joined")) // a valid pattern
	for _, mark := range marks {
		names = append(names, strings.TrimSuffix(filepath.Base(mark), ".joined"))
	}
	slices.SortFunc(names, func(a, b string) int { return status.CompareIDs(lcfs.ServerID(a), lcfs.ServerID(b)) })
	return names
}

// addServers lets new servers join, until a role has so many members.
func (r *rig) addServers(role string, members int) {
	left, _ := filepath.Glob(filepath.Join(r.Dir, "run", role+"-*.left")) // a valid pattern
	r.note("  new %ss join", role)
	if role == "chunkserver" {
		r.Must(r.giveChunkDisks(members + len(left)))
	}
	r.Up(r, "--"+role+"s", fmt.Sprint(members+len(left)))
}

// discardServer ends a server for good, and removes its data.
func (r *rig) discardServer(name string) {
	if r.Running(name) {
		r.Kill(r, name)
	}
	r.renameMark(name, ".joined", ".left")
	for _, dir := range r.listDisks(name) {
		r.Must(os.RemoveAll(dir))
	}
	if r.away == name {
		r.away = ""
	}
}

// renameMark tells scripts/cluster-up whether to start a server.
func (r *rig) renameMark(name, from, to string) {
	mark := filepath.Join(r.Dir, "run", name)
	r.Must(os.Rename(mark+from, mark+to))
}

// stopServer kills a server or shuts it down. It returns when the status names the server.
func (r *rig) stopServer(name string) {
	if r.Rand.IntN(2) == 0 {
		r.note("  %s is killed", name)
		r.Kill(r, name)
	} else {
		r.note("  %s shuts down", name)
		r.End(name)
	}
	r.away, r.awaySince = name, time.Now()
	r.awaitStatus("that "+name+" is away", func(s *status.Cluster) bool {
		return s.Health != status.Healthy && slices.ContainsFunc(s.Reasons, func(reason status.Reason) bool {
			return string(reason.Server) == name || strings.Contains(reason.What, name)
		})
	})
}

func (r *rig) startServer() {
	r.note("  %s starts", r.away)
	r.away = ""
	r.Up(r)
}

func (r *rig) restartChunkserver() { r.restart(chooseOne(r, r.listServers("chunkserver")...)) }

func (r *rig) restart(chunkserver string) {
	r.awaitSpare()
	defer r.excuse("", chunkservers-1)()
	r.stopServer(chunkserver)
	r.rest()
	r.startServer()
	r.awaitSpare()
}

// restartChunkservers restarts all in turn, as for an upgrade, while a project needs all of them.
// The programs then work alone until the restarts are no excuse any more.
func (r *rig) restartChunkservers() {
	r.setProject(areas[1], project{replicas: chunkservers})
	for _, name := range slices.Repeat(r.listServers("chunkserver"), chooseOne(r, 1, 2)) {
		r.restart(name)
		r.rest()
	}
	for over := time.Now().Add(catchUp * 3 / 2); time.Now().Before(over); {
		r.rest()
	}
}

func (r *rig) restartLeader() {
	r.awaitVoters()
	r.stopServer(r.Leader())
	r.rest()
	r.startServer()
	r.awaitSpare()
}

// pauseMasters stops all masters for longer than a member may be silent. Half of the time the
// chunkservers and the mounts stop, too, as in one paused machine. No mount may lose its session.
func (r *rig) pauseMasters() {
	r.awaitSpare()
	defer r.excuse("", chunkservers-1)()
	r.pauseProcesses(r.Rand.IntN(2) == 0)
	r.Leader()
	r.awaitSpare()
}

// pauseProcesses stops the masters for a while, or the whole cluster with its mounts.
func (r *rig) pauseProcesses(isWhole bool) {
	names := r.listServers("master")
	if isWhole {
		r.note("  and all other processes")
		r.stoppedMounts.Lock()
		defer r.stoppedMounts.Unlock()
		names = append(names, r.listServers("chunkserver")...)
		for _, v := range r.volumes {
			names = append(names, v.mountName(0), v.mountName(1))
		}
	}
	for _, name := range names {
		cluster.Stop(r, r.Worker(r, name)) // Signal would excuse a lost session
	}
	time.Sleep(12 * time.Second)
	if isWhole {
		r.recordStall()
	}
	for _, name := range slices.Backward(names) {
		r.Signal(r, name, syscall.SIGCONT)
	}
}

// takeOut drains or removes a server. After a restore, that may be one that has left before.
func (r *rig) takeOut(name string, command ...string) {
	r.lcfs(append(command, name)...)
	if role, _, _ := strings.Cut(name, "-"); slices.Contains(r.listServers(role), name) {
		r.discardServer(name)
	}
}

// drainChunkserver replaces a chunkserver that works.
func (r *rig) drainChunkserver() {
	old := chooseOne(r, r.listServers("chunkserver")...)
	r.addServers("chunkserver", chunkservers+1)
	r.awaitSpare()
	r.takeOut(old, "drain")
}

// loseChunkserver does what the status advises for a dead chunkserver.
func (r *rig) loseChunkserver() {
	defer r.excuse("", chunkservers-1)()
	name := chooseOne(r, r.listServers("chunkserver")...)
	r.awaitSpare()
	r.stopServer(name)
	r.awaitStatus("that "+name+" is dead", func(s *status.Cluster) bool {
		return slices.ContainsFunc(s.Chunkservers, func(c status.Chunkserver) bool { return c.State == status.Dead })
	})
	r.followAdvice()
	r.away = ""
	r.addServers("chunkserver", chunkservers)
	r.awaitSpare()
}

// removeChunkserver shuts a chunkserver out at once, and with it one copy of the newest bytes.
func (r *rig) removeChunkserver() {
	name := chooseOne(r, r.listServers("chunkserver")...)
	r.awaitSpare()
	defer r.excuse("", 1)()
	r.takeOut(name, "server", "remove")
	r.addServers("chunkserver", chunkservers)
	r.awaitSpare()
}

// loseMaster does what the status advises for a dead master.
func (r *rig) loseMaster() {
	r.awaitVoters()
	r.stopServer(chooseOne(r, r.listServers("master")...))
	r.followAdvice()
	r.away = ""
	r.addServers("master", masters)
	r.awaitSpare()
}

// sampleHealth checks the status against the copies of some files.
func (r *rig) sampleHealth() {
	const sample = 10
	r.followAdvice()
	r.settle(func() {
		paths := r.now().files.below("")
		r.Rand.Shuffle(len(paths), func(i, j int) { paths[i], paths[j] = paths[j], paths[i] })
		r.checkHealth(paths[:min(len(paths), sample)])
	})
}

// compact may fail for chunks that the programs and the other actions keep busy, and must say so.
func (r *rig) compact() {
	out, err := r.run("compact", "--json")
	var report status.Reclaim
	r.Must(json.Unmarshal(out, &report))
	if isComplete := report.Rest.WhyUnmoved == "" && report.Rest.Unerased == 0; isComplete != (err == nil) {
		r.Fatalf("lcfs compact ends with %v after %s", err, out)
	}
	if s := report.Stored; s.Total != s.Files+s.Snapshots+s.Unused() {
		r.Fatalf("the stored bytes do not add up: %s", out)
	}
}

// scrub allows the exit status 3 for chunks that wait for their repair.
func (r *rig) scrub() {
	out, err := r.run("scrub")
	if err != nil && !strings.Contains(string(out), " 0 damaged, 0 not reached, ") {
		r.Fatal(err)
	}
}
