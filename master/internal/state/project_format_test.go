package state

import (
	"reflect"
	"testing"

	"lcfs/pkg/lcfs"
)

// TestProjectFormat: the first project raises the version of the row S, and not before.
func TestProjectFormat(t *testing.T) {
	w := newTenants(t, 1, map[string]int{})
	w.applyLeaderCommand(&RaiseClusterVersion{WithProjects})
	w.send("number", w.sessions[0], lcfs.Exist, &CreateProject{})
	if got := w.m.totals.encode()[0]; got != indexedFormat {
		t.Errorf("without a project, row S has version %d", got)
	}
	w.send("number", w.sessions[0], 0, &CreateProject{ID: 1})
	if err := w.m.Close(); err != nil {
		t.Fatal(err)
	}
	m := openTest(t, w.m.cfg.Dir)
	defer m.Close()
	row := m.totals.encode()
	if row[0] != projectFormat || !reflect.DeepEqual(takeCensus(m), w.now) {
		t.Errorf("after a restart, row S has version %d, or the rows differ", row[0])
	}
	if _, err := parseTotals(append([]byte{editsFormat + 1}, row[1:]...)); lcfs.KindOf(err) != lcfs.VersionMismatch {
		t.Errorf("a later version: %v", err)
	}
}
