package report

import (
	"fmt"
	"math"
	"slices"

	"github.com/prometheus/client_golang/prometheus"

	"lcfs/internal/status"
	"lcfs/master/internal/projects"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/units"
)

// listProjects returns all projects. Each page has a view of its own, so that commands wait for one
// page at most.
func (r *Reporter) listProjects() []status.Project {
	all := []status.Project{}
	for next := lcfs.ProjectID(0); ; {
		var page []status.Project
		r.Term.View(func(v *state.View) { page, next = projects.List(v, next) })
		if all = append(all, page...); next == 0 {
			return dropVolumeProjects(r.markCompression(all))
		}
	}
}

// markCompression marks the projects whose volumes' keyrings turn compression on.
func (r *Reporter) markCompression(all []status.Project) []status.Project {
	numbers := map[string]lcfs.VolumeNumber{"": lcfs.FirstVolume}
	r.Term.View(func(v *state.View) {
		for _, row := range v.Volumes() {
			numbers[row.Name] = row.Number
		}
	})
	isOn := map[lcfs.ProjectID]bool{}
	for name, projects := range status.GroupProjects(all) {
		if mounts := r.Mounts.Of(numbers[name]); mounts != nil {
			status.MarkCompression(projects, mounts.Keyring(), numbers[name].Root())
		}
		for _, p := range projects {
			isOn[p.ID] = p.Compress
		}
	}
	for i := range all {
		all[i].Compress = isOn[all[i].ID]
	}
	return all
}

// dropVolumeProjects takes out the projects that are whole volumes.
func dropVolumeProjects(all []status.Project) []status.Project {
	isVolume := map[lcfs.ProjectID]bool{}
	for _, p := range all {
		if p.Volume != "" && p.Outer == 0 {
			isVolume[p.ID] = true
		}
	}
	for i := range all {
		if isVolume[all[i].Outer] {
			all[i].Outer = 0
		}
	}
	return slices.DeleteFunc(all, func(p status.Project) bool { return isVolume[p.ID] })
}

// countQuotaMarks counts the marks that the use of a quota has reached.
func countQuotaMarks(percent float64) (marks int) {
	for _, mark := range []float64{status.Filling, status.NearlyFull, status.Full} {
		if percent >= mark {
			marks++
		}
	}
	return marks
}

// checkProjectQuotas names the fullest of a volume's projects that are short of room. Each mark
// that one of them reaches raises the level.
func checkProjectQuotas(all []status.Project, volume string) []status.Reason {
	short := filter(all, func(p status.Project) bool { return p.Volume == volume && p.Percent() >= status.Filling })
	if len(short) == 0 {
		return nil
	}
	status.SortFullest(short)
	r := status.Reason{Health: status.Healthy, Topic: "the quotas of projects", Level: -1,
		What:   fmt.Sprintf("project %s uses %.0f %% of its quota", short[0].Name(), math.Floor(short[0].Percent())),
		Remedy: "'lcfs project list' shows the directories; delete files there, or raise the quota"}
	if len(short) > 1 {
		r.What += ", the most of " + units.Count(len(short), "project") + " that are short of room"
	}
	for _, p := range short {
		r.Level += countQuotaMarks(p.Percent())
	}
	return []status.Reason{r}
}

// projectMetrics show the use and the quotas of projects.
type projectMetrics struct{ bytes, files, metadata quotaMetrics }

type quotaMetrics struct{ used, limit emitter }

func (c *clusterMetrics) describeProjects() {
	gauge := func(name, help string) emitter { return c.newGauge(name, help, "project", "label") }
	c.projects = projectMetrics{
		bytes: quotaMetrics{
			gauge("lcfs_cluster_project_used_bytes", "Bytes in the files of a project and of its inner projects."),
			gauge("lcfs_cluster_project_limit_bytes", "A project's quota of bytes; missing if it has none.")},
		files: quotaMetrics{
			gauge("lcfs_cluster_project_used_files", "Files, directories and others in a project and its inner projects."),
			gauge("lcfs_cluster_project_limit_files", "A project's quota of files; missing if it has none.")},
		metadata: quotaMetrics{
			gauge("lcfs_cluster_project_metadata_used_bytes", "Metadata of a project with a quota, and of its inner projects."),
			gauge("lcfs_cluster_project_metadata_limit_bytes", "A project's allowance for metadata; missing if it has no quota.")},
	}
}

func (m *projectMetrics) collect(ch chan<- prometheus.Metric, all []status.Project) {
	for i := range all {
		p := &all[i]
		id := p.ID.String()
		m.bytes.collect(ch, p.Bytes, id, p.Label)
		m.files.collect(ch, p.Files, id, p.Label)
		if p.Metadata.Limit > 0 {
			m.metadata.collect(ch, p.Metadata, id, p.Label)
		}
	}
}

func (m *quotaMetrics) collect(ch chan<- prometheus.Metric, q status.Quota, labels ...string) {
	m.used(ch, float64(q.Used), labels...)
	if q.Limit > 0 {
		m.limit(ch, float64(q.Limit), labels...)
	}
}
