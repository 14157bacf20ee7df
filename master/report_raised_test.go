package master

import (
	"slices"
	"testing"
	"time"

	"lcfs/internal/status"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
)

// stayHealthy checks for some time that no reason calls for help.
func (w projectCluster) stayHealthy(span time.Duration) {
	w.t.Helper()
	for began := time.Now(); time.Since(began) < span; time.Sleep(time.Second) {
		if s := w.leader().reporter.Status(); slices.ContainsFunc(s.Reasons, status.Reason.CallsForHelp) {
			w.t.Fatalf("after %v: %+v", time.Since(began), s.Reasons)
		}
	}
}

func onAllServers(lcfs.ServerID) bool { return true }

// TestRaisedChunkIsOverdue: a chunk that wants more replicas than before counts in the health only
// if repair takes too long.
func TestRaisedChunkIsOverdue(t *testing.T) {
	for name, raise := range map[string]func(w projectCluster, id lcfs.ProjectID, chunk uint64){
		"by a move": func(w projectCluster, id lcfs.ProjectID, chunk uint64) {
			w.ask(id, 3)
			w.move(id, chunk)
		},
		"by its project": func(w projectCluster, id lcfs.ProjectID, chunk uint64) {
			w.move(id, chunk)
			w.ask(id, 3)
		},
		"by the setting": func(w projectCluster, _ lcfs.ProjectID, _ uint64) {
			mustGet(0, w.leader().admin.ChangeSettings(map[string]string{"replicas": "3"}))
		},
	} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T) {
				w := newProjectCluster(t, 3)
				id, chunk := w.mount.makeProjectDirs(1)[0], w.write(1000, true)
				w.awaitForm(chunk, "0 0")
				_, release := w.holdCopies(onAllServers)
				defer release()
				raise(w, id, chunk)
				w.stayHealthy(state.RaiseGrace - 10*time.Second)
				w.reachHealth(status.Healthy, "further replicas of 1 chunk")
				time.Sleep(20 * time.Second)
				if s := w.leader().reporter.Status(); s.Health != status.Degraded || s.Chunks.Raised != 0 {
					t.Errorf("the repair is overdue, but the status has %+v and %+v", s.Chunks, s.Reasons)
				}
				release()
				w.reachHealth(status.Healthy, "")
			})
		})
	}
}

// TestRaisedChunkLosesReplica: the loss counts at once, although the repair is not overdue.
func TestRaisedChunkLosesReplica(t *testing.T) { inVirtualTime(t, testRaisedChunkLosesReplica) }

func testRaisedChunkLosesReplica(t *testing.T) {
	w := newProjectCluster(t, 3)
	id := w.mount.makeProjectDirs(1)[0]
	w.ask(id, 3)
	time.Sleep(time.Second) // repair closes a chunk at once if a server has come since its opening
	open := w.write(1000, false)
	w.move(id, open)
	w.stayHealthy(90 * time.Second)
	w.awaitForm(open, "0 0 0")

	for i, raise := range []func(chunk uint64){
		func(chunk uint64) { w.move(id, chunk) },
		func(uint64) { mustGet(0, w.leader().admin.ChangeSettings(map[string]string{"replicas": "3"})) },
	} {
		chunk := w.write(100_000, true)
		w.awaitForm(chunk, "0 0")
		lost := w.row(chunk).Replicas[0]
		_, release := w.holdCopies(onAllServers)
		defer release()
		raise(chunk)
		w.stayHealthy(time.Second)
		mustGet(w.leader().term.Propose(&state.MarkStale{Chunk: lcfs.ChunkID(chunk), Server: lost.Server,
			Epoch: lost.Epoch}))
		if s := w.leader().reporter.Status(); s.Health != status.AtRisk {
			t.Errorf("raise %d: the status has %+v and %+v", i, s.Chunks, s.Reasons)
		}
		release()
		w.awaitForm(chunk, "0 0 0")
	}
}
