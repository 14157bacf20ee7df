package fs

import (
	"testing"
	"time"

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
		open, err := v.findOpenFiles(bg, []lcfs.Ino{lcfs.RootIno, file})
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
		_, err := v.findOpenFiles(bg, []lcfs.Ino{file})
		return err == nil
	})
	expect("laptop", 0)
	l.setCut(true)
	must(t, v.Rotate(bg, l.cfg.Keys.Recipient()))
	time.Sleep(time.Second)
	expect("", 0)
}
