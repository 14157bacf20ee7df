package master

import (
	"strings"
	"testing"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// TestRefusalNamesFullProject: of two projects inside one another, a refused commit names the
// innermost that is full.
func TestRefusalNamesFullProject(t *testing.T) { inVirtualTime(t, testRefusalNamesFullProject) }

func testRefusalNamesFullProject(t *testing.T) {
	m, _ := startNew(t, testConfig(t))
	first := newMount(t, m)
	first.connect(&wire.Hello{})
	owner := first.format()
	first.do(&wire.Command{Body: &wire.Command_EndSession{EndSession: &wire.EndSession{}}})
	f := newProjectMount(t, m, owner)
	outer, top := f.project(lcfs.RootIno, 2)
	inner, top := f.project(top, 10)
	refusedBy := func(full uint64) {
		t.Helper()
		want := "project " + lcfs.ProjectID(full).String() + " is full"
		d := f.do(commit(f.newDir(top, inner)))
		if lcfs.Kind(d.Kind) != lcfs.Quota || !strings.Contains(d.Error, want) {
			t.Errorf("%v, want %q", d, want)
		}
	}
	refusedBy(outer)
	f.must(setProjectCommand(&wire.SetProject{Project: inner, Files: new(int64(1))}))
	refusedBy(inner)
}
