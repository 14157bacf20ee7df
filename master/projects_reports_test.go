package master

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	"lcfs/internal/status"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
)

// makeProjectDirs creates n empty projects in the root directory, and returns their sorted ids.
func (f *fakeMount) makeProjectDirs(n int) (ids []lcfs.ProjectID) {
	f.t.Helper()
	root, _ := f.inode(lcfs.RootIno)
	numbers := &wire.NewRange{Inodes: uint32(n)}
	ino := lcfs.Ino(f.must(&wire.Command{Body: &wire.Command_NewRange{NewRange: numbers}}).First)
	all := &meta.Commit{Inodes: []meta.Inode{root}}
	all.Inodes[0].V++
	for range n {
		id := f.must(&wire.Command{Body: &wire.Command_CreateProject{CreateProject: &wire.CreateProject{}}}).First
		one := create(root, ino, fmt.Sprint(id))
		dir, name := one.Inodes[1], one.Dentries[0]
		dir.Mode, dir.Quota, name.Type = meta.TypeDir|0o755, lcfs.Ino(id), meta.TypeDir>>12
		all.Inodes, all.Dentries = append(all.Inodes, dir), append(all.Dentries, name)
		ids, ino = append(ids, lcfs.ProjectID(id)), ino+1
	}
	f.must(commit(all))
	slices.Sort(ids)
	return ids
}

// TestProjectReports has more projects than one page of the list holds. The last one is full: every
// report shows it, and the health does not.
func TestProjectReports(t *testing.T) { inVirtualTime(t, testProjectReports) }

func testProjectReports(t *testing.T) {
	m, _, owner := startWithVolume(t)
	f := newMount(t, m)
	f.helloWith(owner, &wire.Hello{Projects: true})
	ask := func() (s status.Cluster) {
		b, err := m.askStatus(t.Context())
		if err == nil {
			err = json.Unmarshal(b, &s)
		}
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	before := ask()
	ids := f.makeProjectDirs(1001)
	last := ids[len(ids)-1]
	f.must(&wire.Command{Body: &wire.Command_SetProject{SetProject: &wire.SetProject{Project: uint64(last),
		Bytes: proto.Int64(7), Files: proto.Int64(1), Label: new("films")}}})

	s := ask()
	if !slices.EqualFunc(s.Projects, ids, func(p status.Project, id lcfs.ProjectID) bool { return p.ID == id }) {
		t.Fatalf("the status has %d projects, want %d in order", len(s.Projects), len(ids))
	}
	if s.Health != before.Health || len(s.Reasons) != len(before.Reasons)+1 || findCall(m, `"films" uses 100 %`) == nil {
		t.Errorf("%s because %v, and without projects %s because %v", s.Health, s.Reasons, before.Health, before.Reasons)
	}
	now := onThePage(t, m)
	shown := now.Status.Projects
	if now.Projects != len(ids) || len(shown) != 50 || shown[0] != s.Projects[len(ids)-1] {
		t.Errorf("the page counts %d projects, and shows %v", now.Projects, shown)
	}

	want := map[string]float64{"lcfs_cluster_project_used_bytes films": 0, "lcfs_cluster_project_limit_bytes films": 7,
		"lcfs_cluster_project_used_files films": 1, "lcfs_cluster_project_limit_files films": 1,
		"lcfs_cluster_project_metadata_used_bytes films": 256, "lcfs_cluster_project_metadata_limit_bytes films": 4<<20 + 7 + 1024}
	harness.Await(t, "the metrics", func() bool { return maps.Equal(metricsOfProject(t, m, last), want) })
	want = map[string]float64{"lcfs_cluster_project_used_bytes ": 0, "lcfs_cluster_project_used_files ": 1}
	if got := metricsOfProject(t, m, ids[0]); !maps.Equal(got, want) {
		t.Errorf("a project without quotas has the metrics %v, want %v", got, want)
	}

	harness.Await(t, "the event", func() (told bool) {
		m.self.State.View(func(v *state.View) {
			told = slices.ContainsFunc(v.Events(0, 1000),
				func(e state.Event) bool { return e.Kind == "quota-full" && e.Object == last.String() })
		})
		return told
	})
}

// metricsOfProject returns the values of a project by the metric's name and the project's label.
func metricsOfProject(t *testing.T, m *Master, id lcfs.ProjectID) map[string]float64 {
	t.Helper()
	families, err := m.metrics.Registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	values := map[string]float64{}
	for _, f := range families {
		for _, x := range f.Metric {
			if l := x.Label; len(l) == 2 && l[1].GetName() == "project" && l[1].GetValue() == id.String() {
				values[f.GetName()+" "+l[0].GetValue()] = x.GetGauge().GetValue()
			}
		}
	}
	return values
}
