package projectcmd

import (
	"fmt"
	"strings"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/target"
	"lcfs/fs"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/units"
)

// confirmChange asks before the files in dir get fewer replicas or lose their snapshots. old has
// the rules that hold there now.
func (o *projectOptions) confirmChange(dir *projectDir, old fs.Project, c fs.ProjectChange) error {
	if !cli.WillAsk(o.cmd) {
		return nil
	}
	var risks []string
	if c.Replicas != nil {
		n := *c.Replicas
		if n == 0 {
			n = o.findReplicas(dir, old.Outer)
		}
		if n > 0 && n < old.Replicas {
			risks = append(risks, fmt.Sprintf("The files in %s will have %s instead of %d.", dir.path,
				units.Count(n, "replica"), old.Replicas))
		}
	}
	if c.Snapshots != nil && !*c.Snapshots && old.Snapshots {
		risks = append(risks, "New snapshots will leave out "+dir.path+", so later work there cannot be brought back.")
	}
	if len(risks) == 0 {
		return nil
	}
	return cli.ConfirmRisk(o.cmd, strings.Join(risks, " "))
}

// confirmRules is confirmChange for a directory that becomes a project. c.dir.list must have paths.
func (c *conversion) confirmRules() error {
	old := fs.Project{Snapshots: true}
	if around, _ := c.dir.projectsAroundAndInside(); len(around) > 0 {
		inner := around[len(around)-1]
		old.Outer, old.Snapshots = inner.ID, inner.Snapshots
	}
	if c.change.Replicas != nil {
		old.Replicas = c.findReplicas(c.dir, old.Outer)
	}
	return c.confirmChange(c.dir, old, c.change)
}

// findReplicas returns the number of replicas in a project, or in the volume for the id 0. It
// returns 0 if no master answers.
func (o *projectOptions) findReplicas(dir *projectDir, id lcfs.ProjectID) int {
	for _, p := range dir.list.Projects {
		if p.ID == id {
			return p.Replicas
		}
	}
	a, err := target.MasterOfFlags(o.cmd, dir.request.Mount)
	if err != nil {
		return 0
	}
	s, _ := a.FetchCluster(o.cmd.Context())
	return s.Chunks.Wanted
}
