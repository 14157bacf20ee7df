package master

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"lcfs/internal/status"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/pkg/wire"
	"lcfs/test/harness/memnet"
)

// TestNotesOfWatchers checks whose notes a watcher gets, and that no member posts as another.
func TestNotesOfWatchers(t *testing.T) { inVirtualTime(t, testNotesOfWatchers) }

func testNotesOfWatchers(t *testing.T) {
	m, _ := startNew(t, testConfig(t))
	ownMaster, client := mustGet(pki.Load(m.cfg.Dir)), join(t, m, lcfs.RoleClient, "")
	a, b := join(t, m, lcfs.RoleChunkserver, "a"), join(t, m, lcfs.RoleChunkserver, "b")
	share := func(identity *pki.Identity, told, want string) {
		t.Helper()
		conn := mustGet(memnet.Of(t).DialMaster(m.Addr(), identity))
		defer conn.Close()
		q := &wire.ShareNoteRequest{Note: &wire.Note{Told: []byte(told)}, Failing: identity == a}
		if identity != ownMaster {
			q.Server = new("master-1")
		}
		var got []string
		for _, n := range mustGet(wire.NewAdminClient(conn).ShareNote(t.Context(), q)).Notes {
			got = append(got, fmt.Sprintf("%s %s %t", n.Server, n.Told, n.Earlier))
		}
		if strings.Join(got, ", ") != want {
			t.Errorf("%s gets %q, want %q", told, got, want)
		}
	}
	share(b, "B", "")
	share(a, "A", "b B false")
	share(ownMaster, "M", "")
	share(client, "C", "a A true, b B true, master-1 M true")
	share(b, "B", "a A true, master-1 M true")
	hints := func(r status.Reason) bool { return r.Server == "a" && strings.Contains(r.Remedy, "lcfs notify test") }
	if s := m.leading.Load().reporter.Status(); !slices.ContainsFunc(s.Reasons, hints) {
		t.Errorf("the status has only %+v", s.Reasons)
	}
	time.Sleep(4 * time.Minute)
	share(b, "B", "")
}
