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
		q := &wire.ShareNoteRequest{Note: &wire.Note{Told: []byte(told), ForMasters: []byte("!")}, Failing: identity == a}
		if identity != ownMaster {
			q.Server = new("master-1")
		}
		var got []string
		for _, n := range mustGet(wire.NewAdminClient(conn).ShareNote(t.Context(), q)).Notes {
			got = append(got, fmt.Sprintf("%s %s%s %t", n.Server, n.Told, n.ForMasters, n.Earlier))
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

// TestDeadWatcher: even a later leader misses a watcher, until the operator turns that off.
func TestDeadWatcher(t *testing.T) { inVirtualTime(t, testDeadWatcher) }

func testDeadWatcher(t *testing.T) {
	c := testConfig(t)
	m, stop := startNew(t, c)
	share := func(q *wire.ShareNoteRequest) { mustGet(dialOperator(t, m).ShareNote(t.Context(), q)) }
	wantMissed := func(want bool) {
		t.Helper()
		time.Sleep(5 * time.Minute)
		if r := findCall(m, "the watcher on the machine of master-1 does not run"); (r != nil) != want {
			t.Fatalf("got %+v, want a reason: %t", r, want)
		}
	}
	share(&wire.ShareNoteRequest{}) // a watcher of 0.5 would not say when it is turned off
	wantMissed(false)
	share(&wire.ShareNoteRequest{Role: uint32(lcfs.RoleMaster)})
	time.Sleep(10 * time.Second)
	stop()
	m, _ = start(t, c)
	wantMissed(true)
	awaitEventKind(t, m, "watcher-silent")
	share(&wire.ShareNoteRequest{Ends: true})
	wantMissed(false)
}

// findCall returns a reason with these words that calls for help, or nil.
func findCall(m *Master, words string) *status.Reason {
	for _, r := range m.leading.Load().reporter.Status().Reasons {
		if r.CallsForHelp() && strings.Contains(r.What, words) {
			return &r
		}
	}
	return nil
}
