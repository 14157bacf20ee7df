package together

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"lcfs/internal/status"
	"lcfs/test/harness"
)

// repairGrace is less than the time after which the repair of a moved chunk is overdue.
const repairGrace = 2 * time.Minute

// moveOutOfScratch runs a job that makes files in a project with one replica, and moves them out.
// No chunk loses a replica, so the status must see no risk.
func (r *rig) moveOutOfScratch() {
	const files = 5
	mount, results := r.anyMount(), chooseOne(r, areas...)+"/results"
	scratch := filepath.Join(mount, "scratch")
	r.removeAll(results)
	r.lcfs("set", "min-replicas=1")
	r.settle(func() {
		r.checkHealth(nil)
		r.lcfs("project", "create", scratch, "--replicas", "1", "--snapshots", "off", "--yes")
		r.Must(os.Mkdir(filepath.Join(mount, results), 0o755))
		began := time.Now()
		for i := range files {
			name, content := strconv.Itoa(i), r.randomBytes(64<<10)
			r.Must(writeSynced(filepath.Join(scratch, name), content))
			harness.Output(r, exec.Command("mv", filepath.Join(scratch, name), filepath.Join(mount, results)))
			r.lcfs("sync", mount)
			r.update(func(m *model) { m.files[results+"/"+name] = newVersion(content) })
			r.checkNoChunkAtRisk(began)
		}
		r.lcfs("project", "delete", scratch)
		r.Must(os.Remove(scratch))
		r.checkHealth(r.now().files.below(results))
	})
	r.awaitSpare()
}

// checkNoChunkAtRisk reads the status once. The oldest move was not before began.
func (r *rig) checkNoChunkAtRisk(began time.Time) {
	s := r.awaitLeader()
	r.note("  the status is %s, with %d raised chunks", s.Health, s.Chunks.Raised)
	isExcused := time.Since(began) > repairGrace || r.stalledSince(began.Add(-thinLife))
	if !isExcused && slices.ContainsFunc(s.Reasons, isAboutLastCopy) {
		r.Fatalf("no chunk has lost a replica, but the status is %s: %+v", s.Health, s.Reasons)
	}
}

func isAboutLastCopy(why status.Reason) bool {
	return strings.HasSuffix(why.What, "with only one replica") || strings.HasSuffix(why.What, "with no server to spare")
}
