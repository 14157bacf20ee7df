package fs

import (
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"lcfs/internal/undoplan"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/test/harness"
	"lcfs/test/harness/memnet"
)

// TestFindOpenFiles opens a file under each kind of lease, and then lets the machine fall silent.
func TestFindOpenFiles(t *testing.T) { memnet.Run(t, testFindOpenFiles) }

func testFindOpenFiles(t *testing.T) {
	enrol := startCluster(t, t.TempDir())
	cfg := enrol()
	must(t, Format(bg, cfg, func(*keys.Identity) error { return nil }))
	v := openVolume(t, cfg)
	defer func() { must(t, v.Close(bg)) }()
	file := storeFile(t, v, "file", "good")
	expect := func(machine string, kind lcfs.Kind) {
		t.Helper()
		open, err := v.findOpenInodes(bg, []lcfs.Ino{lcfs.RootIno, file})
		if open[file] != machine || open[lcfs.RootIno] != "" || (err == nil) != (kind == 0) ||
			err != nil && lcfs.KindOf(err) != kind {
			t.Errorf("the open files are %v (%v), want %q (%v)", open, err, machine, kind)
		}
	}
	waitFor(t, v, true)
	_, err := v.ops.Open(bg, file, false)
	must(t, err)
	expect("creator", 0)
	v.ops.Release(file)
	expect("", 0)

	l := &laptop{T: t, cfg: addMember(t, v, enrol(), "laptop"), network: memnet.Of(t)}
	l.cfg.Network = l.network
	l.cfg.Network.Dialer = l.dial
	l.v = openVolume(t, l.cfg)
	defer func() { _ = l.shutDown() }()
	openUnderLease := func(write bool) {
		time.Sleep(time.Minute) // the dispute about the directory ends
		if write {
			storeFile(t, l.v, "other", "")
		}
		_, err := loadFile(l.v, "file")
		must(t, err)
		_, err = l.v.ops.Open(bg, file, false)
		must(t, err)
	}
	for _, write := range []bool{false, true} {
		openUnderLease(write)
		expect("laptop", 0)
		l.v.ops.Release(file)
		time.Sleep(time.Second)
		expect("", 0)
	}
	openUnderLease(false)
	l.setCut(true)
	expect("", lcfs.Busy)
	l.setCut(false)
	harness.Await(t, "the laptop to be back", func() bool {
		_, err := v.findOpenInodes(bg, []lcfs.Ino{file})
		return err == nil
	})
	expect("laptop", 0)
	l.setCut(true)
	must(t, v.Rotate(bg, l.cfg.Keys.Recipient()))
	time.Sleep(time.Second)
	expect("", 0)
}

// TestCutOffWorkInLostFound relies on the birth time that a saved copy takes from its file.
func TestCutOffWorkInLostFound(t *testing.T) {
	for _, end := range []string{"expire", "restart"} {
		withLaptop(t, map[string]string{"a": "old"}, func(l *laptop) {
			page := l.setAsideAndJudge("lost+found", l.writeOffline(end))
			if !slices.ContainsFunc(page.Files, func(f undoplan.AsideFile) bool {
				return strings.HasSuffix(string(f.Path), "/a") && f.Verdict == undoplan.IsOnlyCopy
			}) {
				l.Errorf("%s: %+v", end, page)
			}
		})
	}
}

func (l *laptop) setAsideAndJudge(name string, q undoplan.AsideRequest) *undoplan.AsidePage {
	q.Now = time.Now()
	must(l, l.root.Rename(name, undoplan.AsideName(name, q.Now, 0)))
	must(l, l.v.Sync(bg))
	older := q
	older.SkipsSearch = false
	if _, err := l.v.JudgeAside(bg, older); lcfs.KindOf(err) != lcfs.VersionMismatch {
		l.Errorf("the request of 0.5 gets %v", err)
	}
	page, err := l.v.JudgeAside(bg, q)
	must(l, err)
	return page
}

// writeOffline writes the file a in an outage, before and after --since. The session then ends, so
// the bytes go to lost+found. It returns the request of the clean-up.
func (l *laptop) writeOffline(end string) undoplan.AsideRequest {
	q := undoplan.AsideRequest{Machine: "creator", Snapshot: "s", SkipsSearch: true}
	takeSnapshot(l.T, l.v, q.Snapshot)
	must(l, l.shutDown())
	began := time.Now()
	l.cfg.Clock = func() time.Duration { return time.Since(began) }
	l.open() // without an open chunk, a commit has to wait for the masters
	time.Sleep(time.Minute)
	f, err := l.root.OpenFile("a", os.O_WRONLY, 0)
	must(l, err)
	l.setCut(true)
	must(l, l.v.ops.Write(bg, f.file, 0, []byte("work")))
	time.Sleep(16 * time.Second)
	q.Begin = time.Now()
	time.Sleep(16 * time.Second)
	must(l, l.v.ops.Write(bg, f.file, 0, []byte("work")))
	if end == "restart" {
		l.shutDownOffline("a")
		l.open()
	} else {
		other := openVolume(l, l.office)
		must(l, other.Root(bg).Chmod("a", 0o600))
		must(l, other.Close(bg))
	}
	l.setCut(false)
	time.Sleep(time.Minute)
	_, _ = f.Close(), l.v.Sync(bg) // they fail if the session has ended
	return q
}
