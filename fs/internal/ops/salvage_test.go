package ops_test

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"lcfs/fs/internal/chunkio/chunktest"
	"lcfs/fs/internal/ops"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
)

// describeBelow describes everything below a directory, by path: type, mode, owner and content.
func (m *mount) describeBelow(t testing.TB, dir lcfs.Ino, at string, all map[string]string) map[string]string {
	t.Helper()
	list, _, err := m.List(bg, dir)
	must(t, err)
	for _, e := range list {
		a := m.attr(t, e.Ino)
		content := ""
		switch a.Mode & meta.TypeMask {
		case meta.TypeFile:
			f := m.openFile(t, e.Ino)
			content = string(m.read(t, f))
			m.Release(e.Ino)
		case meta.TypeSymlink:
			target, err := m.Readlink(bg, e.Ino)
			must(t, err)
			content = string(target)
		case meta.TypeDir:
			m.describeBelow(t, e.Ino, at+e.Name+"/", all)
		}
		all[at+e.Name] = fmt.Sprintf("%o %d %s", a.Mode, a.UID, content)
	}
	return all
}

// readLostFound returns what lost+found has, without the one directory in it, and undone.txt by
// itself. With nothing there both are empty.
func (w *world) readLostFound(t testing.TB) (files map[string]string, list string) {
	t.Helper()
	files = map[string]string{}
	for name, what := range w.mount(t, false).describeBelow(t, root, "", map[string]string{}) {
		if parts := strings.SplitN(name, "/", 3); len(parts) == 3 && strings.HasPrefix(parts[0], "lost+found") {
			if strings.HasSuffix(parts[1], ".unfinished") {
				t.Errorf("%s was not finished", parts[1])
			}
			files[parts[2]] = what
		}
	}
	list = files["undone.txt"]
	delete(files, "undone.txt")
	return files, list
}

// endSession has the session end with all that was pending.
func (m *mount) endSession() {
	m.conn.Fence()
	m.data.LoseDirty(lcfs.Fenced)
	m.names.Reset(lcfs.Fenced, m.conn.Renew)
}

func (m *mount) write(t testing.TB, ino lcfs.Ino, off int64, text string) {
	t.Helper()
	f := m.openFile(t, ino)
	must(t, m.Write(bg, f, off, []byte(text)))
	m.Release(ino)
}

// TestSalvage ends a session while much is pending, and another mount has changed
// the same files. All that programs had made is in lost+found, whole and under its
// paths, and the rest is listed.
func TestSalvage(t *testing.T) { harness.RunInVirtualTime(t, testSalvage) }

func testSalvage(t *testing.T) {
	w := newWorld(t).withData(t)
	m, other := w.mount(t, false), w.mount(t, false)
	m.grantVolumeLease()
	dir := m.create(t, root, "dir", meta.TypeDir|0o750)
	edited, kept := m.create(t, dir, "edited", meta.TypeFile|0o640), m.create(t, dir, "kept", meta.TypeFile|0o644)
	m.create(t, root, "moved", meta.TypeFile|0o644)
	m.create(t, root, "removed", meta.TypeFile|0o644)
	m.write(t, edited, 0, "0123456789")
	m.write(t, kept, 0, "here")
	must(t, m.SyncAll(bg))

	m.conn.Hold()
	odd := "\xff\n\x1b[2J" + strings.Repeat("n", 249)
	sub := m.create(t, dir, odd, meta.TypeDir|0o700)
	made := m.create(t, sub, "new", meta.TypeFile|0o600)
	m.write(t, made, 0, "new text")
	m.write(t, edited, 3, "xyz")
	m.create(t, root, "empty", meta.TypeFile|0o600)
	_, err := m.Symlink(bg, root, "link", "dir/new", ops.Caller{UID: 7})
	must(t, err)
	must(t, m.Rename(bg, root, "moved", dir, "there", 0))
	must(t, m.Unlink(bg, root, "removed"))
	mode := uint32(0o600)
	_, err = m.SetAttr(bg, kept, ops.Change{Mode: &mode})
	must(t, err)
	_, err = m.Link(bg, made, root, "second name") // last: later changes would wait for the file's bytes
	must(t, err)

	g := other.openFile(t, edited)
	zero := int64(0)
	_, err = other.SetAttr(bg, edited, ops.Change{Size: &zero})
	must(t, err)
	must(t, other.Write(bg, g, 0, []byte("theirs")))
	must(t, other.Flush(bg, edited))

	m.endSession()
	must(t, m.keeper.Save(bg))
	files, list := w.readLostFound(t)
	want := map[string]string{
		"dir":                 "40750 0 ",
		"dir/edited":          "100640 0 012xyz6789",
		"dir/" + odd:          "40700 0 ",
		"dir/" + odd + "/new": "100600 0 new text",
		"empty":               "100600 0 ",
		"link":                "120777 7 dir/new",
		"second name":         "100600 0 new text",
	}
	if !maps.Equal(files, want) {
		t.Errorf("kept:\n%s\nwant:\n%s", formatLines(files), formatLines(want))
	}
	t.Log(list)
	for _, line := range []string{"moved    moved is there again; it had gone to dir/there",
		"removed  removed is there again", "changed  dir/kept had mode 0600",
		`"dir/\xff\n\x1b[2J` + strings.Repeat("n", 249) + `/new", "second name"`} {
		if !strings.Contains(list, line+"\n") {
			t.Errorf("undone.txt lacks %q:\n%s", line, list)
		}
	}
	if strings.Contains(list, "\x1b") {
		t.Error("undone.txt has a name as it is that a terminal obeys")
	}
	if got := string(other.read(t, g)); got != "theirs" {
		t.Errorf("the other mount's version has become %q", got)
	}
}

// TestSalvageCopies ends a session while what cp has made is pending. Copies share the bytes of
// others, so that none were ever written for them.
func TestSalvageCopies(t *testing.T) { harness.RunInVirtualTime(t, testSalvageCopies) }

func testSalvageCopies(t *testing.T) {
	w := newWorld(t).withData(t)
	m := w.mount(t, false)
	m.grantVolumeLease()
	source, target := m.create(t, root, "source", meta.TypeFile|0o644), m.create(t, root, "target", meta.TypeFile|0o644)
	within := m.createWithBytesAt(t, "within", 0)
	m.write(t, source, 0, "0123456789")
	m.write(t, target, 0, "there before")
	m.write(t, within.Ino, 0, "abcdefghij")
	must(t, m.SyncAll(bg))
	mtime := m.attr(t, target).Mtime

	m.conn.Hold()
	made := m.create(t, root, "new", meta.TypeFile|0o600)
	from := ops.Source{Ino: source, FID: m.attr(t, source).FID}
	for _, to := range []lcfs.Ino{made, target} {
		_, err := m.Copy(bg, from, 0, m.openFile(t, to), 0, 10)
		must(t, err)
		m.Release(to)
	}
	_, err := m.SetAttr(bg, target, ops.Change{Mtime: &mtime}) // size and time then show no change
	must(t, err)
	m.copy(t, within, 5, within, 2, 3)
	m.endSession()
	must(t, m.keeper.Save(bg))
	files, list := w.readLostFound(t)
	want := map[string]string{"new": "100600 0 0123456789", "target": "100644 0 0123456789re",
		"within": "100644 0 abfghfghij"}
	if !maps.Equal(files, want) {
		t.Errorf("kept:\n%s\nwant:\n%s\n%s", formatLines(files), formatLines(want), list)
	}
}

func formatLines(m map[string]string) string {
	var b strings.Builder
	for _, k := range slices.Sorted(maps.Keys(m)) {
		fmt.Fprintf(&b, "%q: %q\n", k, m[k])
	}
	return b.String()
}

// TestSalvageAgain ends the session again and again while lost+found is written, and once more when
// all is there: each file comes once, and nothing is kept of what is being kept.
func TestSalvageAgain(t *testing.T) { harness.RunInVirtualTime(t, testSalvageAgain) }

func testSalvageAgain(t *testing.T) {
	w := newWorld(t).withData(t)
	m := w.mount(t, false)
	m.grantVolumeLease()
	dir := m.create(t, root, "dir", meta.TypeDir|0o755)
	must(t, m.SyncAll(bg))
	m.conn.Hold()
	want := map[string]string{"dir": "40755 0 "}
	for i := range 5 {
		name := fmt.Sprint("file", i)
		m.write(t, m.create(t, dir, name, meta.TypeFile|0o600), int64(i), name)
		want["dir/"+name] = "100600 0 " + strings.Repeat("\x00", i) + name
	}
	m.endSession()
	pass := w.Refuse
	for allowed := 0; ; allowed++ {
		left := allowed
		w.Refuse = func(c *meta.Commit) lcfs.Kind {
			if left--; left < 0 {
				m.conn.Fence()
				return lcfs.Fenced
			}
			return pass(c)
		}
		if err := m.keeper.Save(bg); err == nil {
			break
		}
		m.endSession()
		if allowed > 20 {
			t.Fatal("it never ends")
		}
	}
	w.Refuse = pass
	m.endSession()
	must(t, m.keeper.Save(bg))
	if files, _ := w.readLostFound(t); !maps.Equal(files, want) {
		t.Errorf("kept:\n%s\nwant:\n%s", formatLines(files), formatLines(want))
	}
}

// TestSalvageRefused has the masters refuse a batch with a new file, and with it one that was built
// on top. The session goes on.
func TestSalvageRefused(t *testing.T) { harness.RunInVirtualTime(t, testSalvageRefused) }

func testSalvageRefused(t *testing.T) {
	w := newWorld(t).withData(t)
	m := w.mount(t, false)
	m.grantVolumeLease()
	dir := m.create(t, root, "dir", meta.TypeDir|0o755)
	must(t, m.SyncAll(bg))
	var hasRoom atomic.Bool // a commit of bytes may still be under way when it changes
	pass := w.Refuse
	w.Refuse = func(c *meta.Commit) lcfs.Kind {
		if !hasRoom.Load() && len(c.Dentries) > 0 {
			return lcfs.NoSpace
		}
		return pass(c)
	}
	m.conn.Hold()
	ino := m.create(t, dir, "new", meta.TypeFile|0o600)
	m.write(t, ino, 0, "text")
	sub := m.create(t, dir, "sub", meta.TypeDir|0o700)
	m.create(t, sub, "below", meta.TypeFile|0o600)
	m.conn.Resume()
	wantKind(t, "sync", m.SyncNames(bg, dir), lcfs.NoSpace)
	hasRoom.Store(true)
	must(t, m.keeper.Save(bg))
	files, _ := w.readLostFound(t)
	want := map[string]string{"dir": "40755 0 ", "dir/new": "100600 0 text", "dir/sub": "40700 0 ",
		"dir/sub/below": "100600 0 "}
	if !maps.Equal(files, want) {
		t.Errorf("kept:\n%s\nwant:\n%s", formatLines(files), formatLines(want))
	}
}

// TestSalvageNothing ends a session of which all is applied but an answer is missing,
// and finds nothing to keep.
func TestSalvageNothing(t *testing.T) { harness.RunInVirtualTime(t, testSalvageNothing) }

func testSalvageNothing(t *testing.T) {
	w := newWorld(t).withData(t)
	m := w.mount(t, false)
	m.grantVolumeLease()
	ino := m.create(t, root, "file", meta.TypeFile|0o600)
	m.write(t, ino, 0, "text")
	must(t, m.SyncAll(bg))
	m.endSession()
	must(t, m.keeper.Save(bg))
	m.grantVolumeLease()
	m.conn.Hold()
	m.write(t, ino, 0, "text") // as it is there already
	m.endSession()
	must(t, m.keeper.Save(bg))
	if all := m.describeBelow(t, root, "", map[string]string{}); len(all) != 1 {
		t.Errorf("there is more than one file:\n%s", formatLines(all))
	}
}

// TestSalvagePlaces has two mounts lose changes at the same moment, in a volume where lost+found
// is somebody's file. One had written to a file with two names, which others have removed since,
// and one to a large one, whose old bytes need not be copied.
func TestSalvagePlaces(t *testing.T) { harness.RunInVirtualTime(t, testSalvagePlaces) }

func testSalvagePlaces(t *testing.T) {
	w := newWorld(t).withData(t)
	m, other := w.mount(t, false), w.mount(t, false)
	m.create(t, root, "lost+found", meta.TypeFile|0o644)
	linked, large := m.create(t, root, "linked", meta.TypeFile|0o644), m.create(t, root, "large", meta.TypeFile|0o644)
	_, err := m.Link(bg, linked, root, "too")
	must(t, err)
	m.write(t, linked, 0, "text")
	text := strings.Repeat("0123456789abcdef", 1<<16)
	m.write(t, large, 0, text)
	must(t, m.SyncAll(bg))
	for _, mount := range []*mount{m, other} {
		mount.grantVolumeLease() // the fake masters do not mind
		mount.describeBelow(t, root, "", map[string]string{})
		mount.conn.Hold()
	}
	m.write(t, linked, 2, "r")
	other.write(t, large, 5, "x")
	third := w.mount(t, false)
	must(t, third.Unlink(bg, root, "linked"))
	must(t, third.Unlink(bg, root, "too"))
	before := w.cluster.Stored()
	var saving sync.WaitGroup
	for _, mount := range []*mount{m, other} {
		mount.endSession()
		saving.Go(func() { must(t, mount.keeper.Save(bg)) })
	}
	saving.Wait()
	all := third.describeBelow(t, root, "", map[string]string{})
	got := map[string]int{}
	for name, what := range all {
		if parts := strings.Split(name, "/"); len(parts) == 3 && parts[0] == "lost+found.2" &&
			parts[2] != "undone.txt" {
			got[parts[2]+" "+what]++
		}
	}
	want := map[string]int{"linked 100644 0 tert": 1, "too 100644 0 tert": 1,
		"large 100644 0 " + text[:5] + "x" + text[6:]: 1}
	if !maps.Equal(got, want) {
		t.Errorf("kept %.1000q", fmt.Sprint(got))
	}
	if grown := w.cluster.Stored() - before; grown > 64<<10 {
		t.Errorf("%d bytes more are stored: the old ones were copied", grown)
	}
}

// TestSalvageUnwanted has no room for what is written to a file. Its program hears of it and
// removes the file; then nothing is kept.
func TestSalvageUnwanted(t *testing.T) { harness.RunInVirtualTime(t, testSalvageUnwanted) }

func testSalvageUnwanted(t *testing.T) {
	w := newWorld(t).withData(t)
	m := w.mount(t, false)
	m.grantVolumeLease()
	ino := m.create(t, root, "file", meta.TypeFile|0o644)
	must(t, m.SyncAll(bg))
	pass := w.Refuse
	w.Refuse = func(c *meta.Commit) lcfs.Kind {
		if len(c.Extents) > 0 {
			return lcfs.Quota
		}
		return pass(c)
	}
	m.write(t, ino, 0, "text")
	wantKind(t, "sync", m.SyncAll(bg), lcfs.Quota)
	must(t, m.Unlink(bg, root, "file"))
	w.Refuse = pass
	must(t, m.keeper.Save(bg))
	if all := m.describeBelow(t, root, "", map[string]string{}); len(all) > 0 {
		t.Errorf("there is something:\n%s", formatLines(all))
	}
}

// TestSalvageNoRoom has no room for what is written to two files. One program hears of it, and may
// free some: its file is not kept.
func TestSalvageNoRoom(t *testing.T) { harness.RunInVirtualTime(t, testSalvageNoRoom) }

func testSalvageNoRoom(t *testing.T) {
	w := newWorld(t).withData(t)
	m := w.mount(t, false)
	m.grantVolumeLease()
	told, untold := m.create(t, root, "told", meta.TypeFile|0o644), m.create(t, root, "untold", meta.TypeFile|0o644)
	must(t, m.SyncAll(bg))
	pass := w.Refuse
	w.Refuse = func(c *meta.Commit) lcfs.Kind {
		if len(c.Extents) > 0 {
			return lcfs.NoSpace
		}
		return pass(c)
	}
	open := m.openFile(t, told)
	must(t, m.Write(bg, open, 0, []byte("told")))
	m.write(t, untold, 0, "untold")
	must(t, m.Persist(bg))
	w.Refuse = pass
	must(t, m.keeper.Save(bg))
	wantKind(t, "fsync", m.FsyncFile(bg, open), lcfs.NoSpace)
	m.Release(told)
	wantKind(t, "the end of the mount", m.Leave(bg), lcfs.NoSpace)
	must(t, m.keeper.Save(bg))
	all := m.describeBelow(t, root, "", map[string]string{})
	kept := 0
	for path := range all {
		if strings.HasSuffix(path, "/told") {
			t.Errorf("%s is kept", path)
		} else if strings.HasSuffix(path, "/untold") {
			kept++
		}
	}
	if kept != 1 {
		t.Errorf("the file that nobody heard of is kept %d times:\n%s", kept, formatLines(all))
	}
	wantKind(t, "fsync of the other", m.Fsync(bg, untold), lcfs.NoSpace)
}

// TestSalvageUnreadable writes to a file whose old bytes cannot be read for a while. The new bytes
// are saved all the same.
func TestSalvageUnreadable(t *testing.T) { harness.RunInVirtualTime(t, testSalvageUnreadable) }

func testSalvageUnreadable(t *testing.T) {
	w := newWorld(t).withData(t)
	var broken atomic.Bool
	w.cluster.Fail = func(op chunktest.Op, _ lcfs.ChunkID) error {
		if op == chunktest.OpRead && broken.Load() {
			return lcfs.IO
		}
		return nil
	}
	m := w.mount(t, false)
	m.grantVolumeLease()
	ino := m.create(t, root, "file", meta.TypeFile|0o644)
	m.write(t, ino, 0, "0123456789")
	must(t, m.SyncAll(bg))
	m.conn.Hold()
	m.write(t, ino, 3, "xyz")
	m.endSession()
	broken.Store(true)
	must(t, m.keeper.Save(bg))
	broken.Store(false)
	files, _ := w.readLostFound(t)
	if want := map[string]string{"file": "100644 0 012xyz6789"}; !maps.Equal(files, want) {
		t.Errorf("kept:\n%s\nwant:\n%s", formatLines(files), formatLines(want))
	}
}

// TestSalvageTogether has the masters refuse a new directory when a file in it is on its way to
// them too: both are kept in one place.
func TestSalvageTogether(t *testing.T) { harness.RunInVirtualTime(t, testSalvageTogether) }

func testSalvageTogether(t *testing.T) {
	w := newWorld(t).withData(t)
	m := w.mount(t, false)
	m.grantVolumeLease()
	dir := m.create(t, root, "dir", meta.TypeDir|0o755)
	must(t, m.SyncAll(bg))
	var full atomic.Bool
	full.Store(true)
	answer, pass := make(chan struct{}), w.Refuse
	w.Refuse = func(c *meta.Commit) lcfs.Kind {
		if <-answer; full.Load() && len(c.Dentries) > 0 {
			return lcfs.NoSpace
		}
		return pass(c)
	}
	sub := m.create(t, dir, "sub", meta.TypeDir|0o700)
	time.Sleep(100 * time.Millisecond) // it leaves after 20
	m.create(t, sub, "below", meta.TypeFile|0o600)
	time.Sleep(100 * time.Millisecond)
	close(answer)
	wantKind(t, "sync", m.SyncNames(bg, dir), lcfs.NoSpace)
	full.Store(false)
	must(t, m.keeper.Save(bg))
	files, _ := w.readLostFound(t)
	want := map[string]string{"dir": "40755 0 ", "dir/sub": "40700 0 ", "dir/sub/below": "100600 0 "}
	if !maps.Equal(files, want) {
		t.Errorf("kept:\n%s\nwant:\n%s", formatLines(files), formatLines(want))
	}
}

// TestSalvageAttributes keeps a file with more extended attributes than one command can set.
func TestSalvageAttributes(t *testing.T) { harness.RunInVirtualTime(t, testSalvageAttributes) }

func testSalvageAttributes(t *testing.T) {
	w := newWorld(t).withData(t)
	m := w.mount(t, false)
	m.grantVolumeLease()
	m.create(t, root, "there", meta.TypeFile|0o644)
	must(t, m.SyncAll(bg))
	m.conn.Hold()
	ino := m.create(t, root, "file", meta.TypeFile|0o644)
	const many = 2 * lcfs.MaxCommand / lcfs.MaxXattr
	for i := range many {
		must(t, m.SetXattr(bg, ino, fmt.Sprint("user.", i), make([]byte, lcfs.MaxXattr), 0))
	}
	m.endSession()
	must(t, m.keeper.Save(bg))
	home, err := m.Lookup(bg, root, "lost+found")
	must(t, err)
	dirs, _, err := m.List(bg, home.Ino)
	must(t, err)
	a, err := m.Lookup(bg, dirs[0].Ino, "file")
	must(t, err)
	if list, err := m.ListXattr(bg, a.Ino); err != nil || len(list) != many {
		t.Errorf("%d attributes, %v, want %d", len(list), err, many)
	}
}

// TestSalvageWaitsForRoom has no room for an hour. The mount must keep the bytes, name the remedy,
// and seldom send the bytes in vain.
func TestSalvageWaitsForRoom(t *testing.T) {
	for _, kind := range []lcfs.Kind{lcfs.NoSpace, lcfs.Quota} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t).withData(t)
			m := w.mount(t, false)
			m.grantVolumeLease()
			ino := m.create(t, root, "file", meta.TypeFile|0o644)
			must(t, m.SyncAll(bg))
			m.conn.Hold()
			m.write(t, ino, 0, "text")
			m.endSession()
			var refused atomic.Int64
			pass, until := w.Refuse, time.Now().Add(time.Hour)
			w.Refuse = func(c *meta.Commit) lcfs.Kind {
				if len(c.Extents) > 0 && time.Now().Before(until) {
					refused.Add(1)
					return kind
				}
				return pass(c)
			}
			if err := m.keeper.Save(bg); lcfs.KindOf(err) != kind || lcfs.RemedyOf(err) == "" {
				t.Errorf("got %v, want %v with a remedy", err, kind)
			}
			ctx, cancel := context.WithDeadline(bg, until.Add(6*time.Minute))
			defer cancel()
			must(t, m.keeper.Run(ctx))
			if files, _ := w.readLostFound(t); files["file"] != "100644 0 text" || refused.Load() > 100 {
				t.Errorf("kept after %d refusals:\n%s", refused.Load(), formatLines(files))
			}
		})
	}
}

// TestSalvageOldBytesWaitForRoom needs old bytes from a chunk that is about to be erased. Their
// copy finds no room, or takes long. The bytes must not count as erased.
func TestSalvageOldBytesWaitForRoom(t *testing.T) {
	for _, isFull := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t).withData(t)
			var isSlow atomic.Bool
			w.cluster.Fail = func(op chunktest.Op, _ lcfs.ChunkID) error {
				if op == chunktest.OpSync && isSlow.Swap(false) {
					time.Sleep(6 * time.Second)
				}
				return nil
			}
			m := w.mount(t, false)
			m.grantVolumeLease()
			source := m.create(t, root, "source", meta.TypeFile|0o644)
			m.write(t, source, 0, "0123456789")
			must(t, m.SyncAll(bg))
			m.conn.Hold()
			made := m.create(t, root, "copy", meta.TypeFile|0o644)
			_, err := m.Copy(bg, ops.Source{Ino: source, FID: m.attr(t, source).FID}, 0, m.openFile(t, made), 0, 10)
			must(t, err)
			m.Release(made)
			m.endSession()
			answer, pass := w.Answer, w.Refuse
			w.Answer = func(g *wire.Get, rows *wire.Rows) {
				answer(g, rows)
				for _, row := range rows.Chunks {
					if row.Id == 1 {
						row.State = uint32(meta.ChunkDoomed)
					}
				}
			}
			if isSlow.Store(!isFull); isFull {
				w.Refuse = func(c *meta.Commit) lcfs.Kind {
					if len(c.Extents) > 0 {
						return lcfs.NoSpace
					}
					return pass(c)
				}
				wantKind(t, "the first try", m.keeper.Save(bg), lcfs.NoSpace)
				w.Refuse = pass
			}
			must(t, m.keeper.Save(bg))
			if files, _ := w.readLostFound(t); !maps.Equal(files, map[string]string{"copy": "100644 0 0123456789"}) {
				t.Errorf("kept:\n%s", formatLines(files))
			}
		})
	}
}
