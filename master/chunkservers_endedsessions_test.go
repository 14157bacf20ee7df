package master

import (
	"testing"

	"lcfs/master/internal/chunkservers"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
)

// refuses reports whether a chunkserver knows that a session has ended.
func (s *fakeServer) refuses(sid lcfs.SessionID) bool {
	return s.keys.Ended(&pki.Ticket{Session: sid, Role: lcfs.RoleClient})
}

// TestTellEnded ends sessions in each way. The chunkservers that are there hear of it, those that
// come later too, and from the next leader as well.
func TestTellEnded(t *testing.T) { inVirtualTime(t, testTellEnded) }

func testTellEnded(t *testing.T) {
	m, stop, masters := startThree(t, nil)
	here := newServer(t, m, "here", 1)
	removed, left, stays := newMount(t, m), newMount(t, m), newMount(t, m)
	for _, f := range []*fakeMount{removed, left, stays} {
		f.connect(&wire.Hello{})
	}
	left.say(&wire.Up{Body: &wire.Up_Command{Command: &wire.Command{Seq: 1,
		Body: &wire.Command_EndSession{EndSession: &wire.EndSession{}}}}})
	if _, err := m.leading.Load().admin.Remove(t.Context(), lcfs.ServerID(removed.identity.ID), false); err != nil {
		t.Fatal(err)
	}
	hears := func(who string, s *fakeServer) {
		t.Helper()
		harness.Await(t, who+" to hear of both", func() bool { return s.refuses(removed.sid) && s.refuses(left.sid) })
		if s.refuses(stays.sid) {
			t.Errorf("%s refuses a session that goes on", who)
		}
	}
	hears("the server that is here", here)
	hears("a later one", newServer(t, m, "later", 1))
	last := prepareServer(t, m, "last")
	stop()
	last.attach(nextLeader(t, masters), 1)
	hears("one that knows only the next leader", last)
}

// TestTellManyEnded has more sessions end at once than one message names, or than there may
// be messages on their way.
func TestTellManyEnded(t *testing.T) { inVirtualTime(t, testTellManyEnded) }

func testTellManyEnded(t *testing.T) {
	m, _ := startNew(t, testConfig(t))
	s := newServer(t, m, "cs-1", 1)
	l := m.leading.Load()
	var stream *chunkservers.Stream
	harness.Await(t, "its stream", func() bool { stream = l.servers.Streams()["cs-1"]; return stream != nil })
	all := make([]lcfs.SessionID, 2*(16<<10)+1)
	for i := range all {
		all[i] = lcfs.NewSessionID()
	}
	for _, sid := range all[:1000] {
		l.servers.Refuse(sid)
	}
	l.servers.Refuse(all[1000:]...)
	for _, sid := range all {
		harness.Await(t, "all to be told", func() bool { return s.refuses(sid) })
	}
	if l.servers.Streams()["cs-1"] != stream {
		t.Error("the stream was lost")
	}
}
