package state

import (
	"maps"
	"testing"

	"lcfs/pkg/lcfs"
)

// TestMoveKeepsOnlySettings moves a state to a new cluster. The names are those in released stores.
func TestMoveKeepsOnlySettings(t *testing.T) {
	m := openTest(t, t.TempDir())
	defer m.Close()
	m.Load(1, func(l *Loader) {
		l.Do(&Init{Cluster: Cluster{CID: lcfs.ClusterID{1}, Incarnation: 1,
			Settings: Settings{Replicas: 1, MinReplicas: 1}}})
		for _, name := range []string{"protect", "host s", "pair/m", "client/s", "key/c", "seat/00", "uses/00",
			"offsite/destination//mnt"} {
			if r := l.Do(&SetOption{Name: name, Value: "1"}); r.Kind != 0 {
				t.Errorf("set %s: %v", name, r.Kind)
			}
		}
	})
	if err := m.MoveToCluster(t.Context(), lcfs.ClusterID{2}, nil); err != nil {
		t.Fatal(err)
	}
	m.View(func(v *View) {
		if got := v.Options(""); !maps.Equal(got, map[string]string{"protect": "1"}) {
			t.Errorf("the new cluster has the options %v", got)
		}
	})
}
