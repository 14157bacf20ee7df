package master

import (
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
)

// copyableMaster is a master that can be put back to an earlier state.
type copyableMaster struct {
	t    *testing.T
	cfg  Config
	m    *Master
	stop func()
}

func newCopied(t *testing.T) *copyableMaster {
	a := &copyableMaster{t: t, cfg: testConfig(t)}
	a.m, a.stop = startNew(t, a.cfg)
	return a
}

// copy keeps its directory as it is now.
func (a *copyableMaster) copy() (dir string) {
	a.t.Helper()
	a.stop()
	dir = shortDir(a.t) + "/copy"
	a.clone(a.cfg.Dir, dir)
	a.m, a.stop = start(a.t, a.cfg)
	return dir
}

// restartFrom stops it and starts it with a copy of its directory, or with "" from where it is.
func (a *copyableMaster) restartFrom(dir string) {
	a.t.Helper()
	a.stop()
	if dir != "" {
		if err := os.RemoveAll(a.cfg.Dir); err != nil {
			a.t.Fatal(err)
		}
		a.clone(dir, a.cfg.Dir)
	}
	a.m, a.stop = start(a.t, a.cfg)
}

func (a *copyableMaster) clone(from, to string) {
	a.t.Helper()
	if out, err := exec.Command("cp", "-a", from, to).CombinedOutput(); err != nil {
		a.t.Fatalf("%v: %s", err, out)
	}
}

func (a *copyableMaster) incarnation() int { return int(a.m.leading.Load().term.Cluster().Incarnation) }

func (f *fakeMount) wantHello(h *wire.Hello, want lcfs.Kind) {
	f.t.Helper()
	if d := f.connect(h); lcfs.Kind(d.Kind) != want {
		f.t.Fatalf("hello with position %v: %v, want %q", h.Position, d, want)
	}
}

// TestWentBack puts the only master back to an earlier state. The first mount that knows better has
// it begin a new incarnation, in which no number is given again, and all sessions end.
func TestWentBack(t *testing.T) { inVirtualTime(t, testWentBack) }

func testWentBack(t *testing.T) {
	a := newCopied(t)
	f, other := newMount(t, a.m), newMount(t, a.m)
	f.wantHello(&wire.Hello{}, 0)
	f.format()
	other.wantHello(&wire.Hello{}, 0)
	server := newServer(t, a.m, "cs-1", 1)
	newServer(t, a.m, "cs-2", 1)
	old := a.copy()
	f.wantHello(&wire.Hello{Acked: f.seq, Position: f.position.Load()}, 0)
	f.wantHello(&wire.Hello{Acked: f.seq, Position: f.position.Load()}, 0)
	ino := f.newRange()
	known := f.position.Load()

	a.restartFrom("") // nothing is lost
	f.wantHello(&wire.Hello{Acked: f.seq, Position: known}, 0)
	if a.incarnation() != 1 {
		t.Fatalf("a mere restart begins incarnation %d", a.incarnation())
	}
	a.restartFrom(old)
	server.attach(a.m, 2)
	streams := a.m.leading.Load().servers.Streams
	harness.Await(t, "the server's replicas to be compared", func() bool { return streams()["cs-1"] != nil })
	forged := proto.Clone(known).(*wire.LogPosition)
	forged.Index += 1000
	other.wantHello(&wire.Hello{Position: forged}, lcfs.Fenced)
	f.wantHello(&wire.Hello{Acked: f.seq, Position: known}, lcfs.Unavailable) // others may lead
	if a.incarnation() != 1 {
		t.Fatalf("incarnation %d begins at once, or without proof", a.incarnation())
	}
	time.Sleep(returnWait)
	f.wantHello(&wire.Hello{Acked: f.seq, Position: known}, lcfs.Fenced)
	if a.incarnation() != 2 {
		t.Fatalf("incarnation %d", a.incarnation())
	}
	harness.Await(t, "them to be compared anew", func() bool { return streams()["cs-1"] == nil })
	other.wantHello(&wire.Hello{Position: known}, lcfs.Fenced) // that it has no lease says nothing
	again := newMount(t, a.m)
	again.wantHello(&wire.Hello{}, 0)
	if next := again.newRange(); next < ino+1<<32 {
		t.Errorf("inodes from %d on follow on %d", next, ino)
	}
	again.wantHello(&wire.Hello{Acked: again.seq, Position: again.position.Load()}, 0)
	harness.Await(t, "lcfs status and events to say it", func() bool {
		l := a.m.leading.Load()
		for _, r := range l.reporter.Status().Reasons {
			if strings.Contains(r.What, "gone back") {
				return true
			}
		}
		return false
	})
}

// TestWentBackTwice has a master lose changes, take others in their place, and restart before the
// mount comes back that knew the first ones.
func TestWentBackTwice(t *testing.T) { inVirtualTime(t, testWentBackTwice) }

func testWentBackTwice(t *testing.T) {
	a := newCopied(t)
	f := newMount(t, a.m)
	f.wantHello(&wire.Hello{}, 0)
	f.format()
	old := a.copy()
	f.wantHello(&wire.Hello{Acked: f.seq}, 0)
	f.newRange()
	known := f.position.Load()
	a.restartFrom(old)
	other := newMount(t, a.m)
	other.wantHello(&wire.Hello{}, 0)
	for range 20 {
		other.newRange()
	}
	a.restartFrom("")
	time.Sleep(returnWait)
	f.wantHello(&wire.Hello{Acked: f.seq, Position: known}, lcfs.Fenced)
	if a.incarnation() != 2 {
		t.Errorf("incarnation %d", a.incarnation())
	}
}

// TestServerKnowsBetter has a chunkserver prove that the masters have gone back. Its word
// without proof is of no account, and does not keep it out.
func TestServerKnowsBetter(t *testing.T) { inVirtualTime(t, testServerKnowsBetter) }

func testServerKnowsBetter(t *testing.T) {
	a := newCopied(t)
	s := newServer(t, a.m, "cs-1", 1)
	old := a.copy()
	s.attach(a.m, 1)
	f := newMount(t, a.m)
	f.wantHello(&wire.Hello{}, 0)
	f.format()
	s.position = f.position.Load()
	a.restartFrom(old)
	time.Sleep(returnWait)
	proven := s.position
	s.position = proto.Clone(proven).(*wire.LogPosition)
	s.position.Index++
	s.attach(a.m, 1)
	if a.incarnation() != 1 {
		t.Errorf("without proof incarnation %d begins", a.incarnation())
	}
	s.position = proven
	s.attach(a.m, 1)
	if a.incarnation() != 2 {
		t.Errorf("incarnation %d", a.incarnation())
	}
}
