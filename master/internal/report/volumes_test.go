package report

import (
	"strings"
	"testing"

	"lcfs/internal/status"
)

// TestWhoWantsTooManyReplicas: the operator's rule degrades the cluster, and a guest's does not.
func TestWhoWantsTooManyReplicas(t *testing.T) {
	d := diagnosis{Cluster: &status.Cluster{Chunkservers: []status.Chunkserver{{State: status.Alive}},
		Chunks:  status.Chunks{Wanted: 1, Groups: []status.ChunkGroup{{Wanted: 1}, {Wanted: 5}}},
		Volumes: []status.Volume{{Name: "hr", Replicas: 1}}, Projects: []status.Project{{Volume: "hr", Replicas: 5}}}}
	notes := (&volumeDiagnosis{Volume: &d.Volumes[0], cluster: &d, projects: d.Projects}).listNotes()
	if faults := d.checkProjectReplicas(); len(faults) > 0 || len(notes) != 1 {
		t.Errorf("a guest's project gives %v, and the notes %v", faults, notes)
	}
	d.Volumes[0].Replicas = 5
	if faults := d.checkProjectReplicas(); len(faults) != 1 || !strings.Contains(faults[0].Remedy, "lcfs volume set") {
		t.Errorf("the volume's rule gives %v", faults)
	}
}
