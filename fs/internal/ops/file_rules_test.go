package ops_test

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
)

// setCompression gives the volume these rules, by directory.
func (w *world) setCompression(t testing.TB, m *mount, on map[lcfs.Ino]bool) {
	t.Helper()
	var rules []keys.CompressionRule
	for dir := range on {
		rules = append(rules, keys.CompressionRule{Dir: dir, FID: m.attr(t, dir).FID, On: on[dir]})
	}
	k, err := w.keyring.SetCompressionRules(w.id, rules)
	must(t, err)
	ring, err := k.Unlock(w.id)
	must(t, err)
	w.keyring = k
	w.ring.Renew(ring)
}

// compresses reports whether the mount compresses a write to a file.
func (m *mount) compresses(t testing.TB, ino lcfs.Ino) bool {
	t.Helper()
	f, text := m.openFile(t, ino), []byte(strings.Repeat("text ", 2000))
	defer m.Release(ino)
	must(t, m.Write(bg, f, 0, text))
	must(t, m.FlushFile(bg, f))
	return m.extents(t, ino)[0].Slot() != 0
}

func TestInnermostRuleHolds(t *testing.T) { harness.RunInVirtualTime(t, testInnermostRuleHolds) }

func testInnermostRuleHolds(t *testing.T) {
	w := newWorld(t).withData(t)
	m := w.mount(t, false)
	dirs, files := []lcfs.Ino{root}, []lcfs.Ino{}
	for i := range 4 {
		files = append(files, m.create(t, dirs[i], "file", meta.TypeFile|0o644))
		dirs = append(dirs, m.create(t, dirs[i], "dir", meta.TypeDir|0o755))
	}
	for _, c := range []struct{ rules, want string }{ // from the root inwards
		{"....", "----"}, {".+..", "-+++"}, {"+...", "++++"}, {"+-..", "+---"}, {"+-.+", "+--+"}, {"..-.", "----"},
	} {
		rules := map[lcfs.Ino]bool{}
		for i, rule := range c.rules {
			if rule != '.' {
				rules[dirs[i]] = rule == '+'
			}
		}
		w.setCompression(t, m, rules)
		for i, want := range c.want {
			// a new mount has looked no name up, as after a takeover
			got, fresh := m.compresses(t, files[i]), w.mount(t, false).compresses(t, files[i])
			if got != (want == '+') || fresh != got {
				t.Errorf("rules %s: level %d is compressed: %v, and by a new mount: %v", c.rules, i, got, fresh)
			}
		}
	}
	w.setCompression(t, m, map[lcfs.Ino]bool{dirs[2]: true})
	if on, err := w.mount(t, false).names.LoadCompressionRule(bg, files[2]); !on || err != nil {
		t.Errorf("a file that is not in the cache is not compressed: %v", err)
	}
	must(t, m.Rename(bg, dirs[1], "file", dirs[2], "in", 0))
	must(t, m.Rename(bg, dirs[2], "file", dirs[1], "out", 0))
	if !m.compresses(t, files[1]) || m.compresses(t, files[2]) || w.mount(t, false).compresses(t, files[2]) {
		t.Error("a renamed file follows the rule of its old directory")
	}
}

// TestRuleOfUnlistableDirectory: a mount that searches for a file's name gives up at a listing that
// fails. The write waits for that search, and its bytes stay plain.
func TestRuleOfUnlistableDirectory(t *testing.T) {
	harness.RunInVirtualTime(t, testRuleOfUnlistableDirectory)
}

func testRuleOfUnlistableDirectory(t *testing.T) {
	w := newWorld(t).withData(t)
	m := w.mount(t, false)
	dir := m.create(t, root, "dir", meta.TypeDir|0o755)
	file := m.create(t, dir, "file", meta.TypeFile|0o644)
	w.setCompression(t, m, map[lcfs.Ino]bool{dir: true})
	const damaged = 100 // listings; later ones are sound, so that an endless search fails the test
	var listings atomic.Int64
	honest := w.Answer
	w.Answer = func(g *wire.Get, r *wire.Rows) {
		honest(g, r)
		if g.List != nil && listings.Add(1) <= damaged {
			r.Dentries = nil
		}
	}
	on, err := w.mount(t, false).names.LoadCompressionRule(bg, file)
	if on || lcfs.KindOf(err) != lcfs.Corrupt {
		t.Errorf("after %d listings, the rule is %v: %v", listings.Load(), on, err)
	}
	if w.mount(t, false).compresses(t, file) {
		t.Error("a file without a verified name is compressed")
	}
}

// TestDirectoryMovedElsewhere: the program looks no name above its files up again.
func TestDirectoryMovedElsewhere(t *testing.T) {
	harness.RunInVirtualTime(t, testDirectoryMovedElsewhere)
}

func testDirectoryMovedElsewhere(t *testing.T) {
	w := newWorld(t).withData(t)
	m, other := w.mount(t, false), w.mount(t, false)
	on := m.create(t, root, "on", meta.TypeDir|0o755)
	work := m.create(t, m.create(t, on, "moves", meta.TypeDir|0o755), "work", meta.TypeDir|0o755)
	w.setCompression(t, m, map[lcfs.Ino]bool{on: true})
	for _, name := range []string{"before", "after"} {
		time.Sleep(5 * time.Second)
		if got := m.compresses(t, m.create(t, work, name, meta.TypeFile|0o644)); got != (name == "before") {
			t.Errorf("%s the move, a file is compressed: %v", name, got)
		} else if got {
			must(t, other.Rename(bg, on, "moves", root, "moved", 0))
		}
	}
}

// TestJoiningKeepsForms scatters small synced writes over a file, and lets the mount join them.
func TestJoiningKeepsForms(t *testing.T) {
	const stride, writes = 6144, 300 // so close that a join pays
	const size = writes * stride
	for name, c := range map[string]struct {
		before, after, isJoined bool
		written, compressed     int
	}{
		"always on":      {true, true, true, 1, size},
		"turned on":      {false, true, true, 1, 0},
		"much rewritten": {true, false, true, 4096, 0},
		"turned off":     {true, false, false, 1, size - writes},
	} {
		t.Run(name, inVirtualTime(func(t *testing.T) {
			w := newWorld(t).withData(t)
			m := w.mount(t, false)
			f := m.openFile(t, m.create(t, root, "file", meta.TypeFile|0o644))
			w.setCompression(t, m, map[lcfs.Ino]bool{root: c.before})
			must(t, m.Write(bg, f, 0, make([]byte, size)))
			must(t, m.FsyncFile(bg, f))
			w.setCompression(t, m, map[lcfs.Ino]bool{root: c.after})
			for i := range int64(writes) {
				must(t, m.Write(bg, f, i*stride, make([]byte, c.written)))
				must(t, m.FsyncFile(bg, f))
			}
			time.Sleep(time.Minute)
			list, compressed := m.extents(t, f.Ino), 0
			for _, e := range list {
				compressed += int(e.Codec) * int(e.Len)
			}
			if compressed != c.compressed || len(list) < writes != c.isJoined {
				t.Errorf("%d bytes are compressed, in %d extents", compressed, len(list))
			}
		}))
	}
}

// TestMastersCannotCompress has the masters change all that no key protects in a file's record.
func TestMastersCannotCompress(t *testing.T) { harness.RunInVirtualTime(t, testMastersCannotCompress) }

func testMastersCannotCompress(t *testing.T) {
	w := newWorld(t).withData(t)
	m := w.mount(t, false)
	logs, secrets := m.create(t, root, "logs", meta.TypeDir|0o755), m.create(t, root, "secrets", meta.TypeDir|0o755)
	log, secret := m.create(t, logs, "file", meta.TypeFile|0o644), m.create(t, secrets, "file", meta.TypeFile|0o644)
	w.setCompression(t, m, map[lcfs.Ino]bool{logs: true})
	honest, logsFID := w.Answer, m.attr(t, logs).FID
	var lies atomic.Int64 // a mount also loads rules in the background
	w.Answer = func(g *wire.Get, r *wire.Rows) {
		honest(g, r)
		for i, b := range r.Inodes {
			if n, _ := meta.ParseInode(b); n.Ino == secret || n.Ino == log || n.Ino == logs {
				if n.Quota = 77; n.IsFile() {
					n.Parent, n.ParentFID = logs, logsFID
				}
				r.Inodes[i] = n.Append(nil)
				lies.Add(1)
			}
		}
	}
	byName := w.mount(t, false)
	_, err := byName.Lookup(bg, secrets, "file")
	must(t, err)
	if byName.compresses(t, secret) || w.mount(t, false).compresses(t, secret) {
		t.Error("the masters have had a file compressed")
	}
	if !w.mount(t, false).compresses(t, log) || lies.Load() == 0 {
		t.Error("the test shows nothing")
	}
}
