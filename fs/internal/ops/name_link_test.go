package ops_test

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"lcfs/fs/internal/chunkio/chunktest"
	"lcfs/fs/internal/ops"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/test/harness"
)

// order notes what the masters get, and can keep the chunkservers from taking bytes.
type order struct {
	mu       sync.Mutex
	steps    []string      // "bytes INODE" and "name INODE"; guarded by mu
	bytes    chan struct{} // they wait until it is closed
	released func()        // closes it
	answer   lcfs.Kind     // to commits of bytes
}

func watchCommitOrder(t *testing.T, w *world) *order {
	o := &order{bytes: make(chan struct{})}
	o.released = sync.OnceFunc(func() { close(o.bytes) })
	t.Cleanup(o.released)
	late := time.AfterFunc(30*time.Second, func() {
		t.Error("something waits for bytes that should not")
		o.released()
	})
	t.Cleanup(func() { late.Stop() })
	w.cluster.Fail = func(chunktest.Op, lcfs.ChunkID) error {
		<-o.bytes
		return nil
	}
	take := w.Refuse
	w.Refuse = func(c *meta.Commit) lcfs.Kind {
		if len(c.Chunks) > 0 && o.answer != 0 {
			return o.answer
		}
		o.mu.Lock()
		defer o.mu.Unlock()
		for _, e := range c.Extents {
			o.steps = append(o.steps, fmt.Sprint("bytes ", e.Ino))
		}
		slices.SortFunc(c.Dentries, func(a, b meta.Dentry) int { return cmp.Compare(a.Ino, b.Ino) }) // all or none
		for _, d := range c.Dentries {
			o.steps = append(o.steps, fmt.Sprint("name ", d.Ino))
		}
		return take(c)
	}
	return o
}

// linkTmpfile makes a file without a name, writes to it, gives it a name and closes it.
func (m *mount) linkTmpfile(t testing.TB, text, name string) lcfs.Ino {
	t.Helper()
	a, f, err := m.Tmpfile(bg, root, meta.TypeFile|0o644, ops.Caller{}, false)
	must(t, err)
	must(t, m.Write(bg, f, 0, []byte(text)))
	a, err = m.Link(bg, a.Ino, root, name)
	must(t, err)
	if a.Nlink != 1 || a.Size != int64(len(text)) {
		t.Errorf("link of %s says %d names and %d bytes", name, a.Nlink, a.Size)
	}
	must(t, m.FlushFile(bg, f))
	m.Release(a.Ino)
	return a.Ino
}

// TestLinkWaitsForNoBytes links new files while their bytes cannot become durable. The masters get
// the names behind the bytes, and what was changed later behind the names.
func TestLinkWaitsForNoBytes(t *testing.T) { harness.RunInVirtualTime(t, testLinkWaitsForNoBytes) }

func testLinkWaitsForNoBytes(t *testing.T) {
	w := newWorld(t).withData(t)
	m := w.mount(t, false)
	m.grantVolumeLease()
	o := watchCommitOrder(t, w)
	var want []string
	for i := range 10 {
		ino := m.linkTmpfile(t, "text", fmt.Sprint("linked", i))
		want = append(want, fmt.Sprint("name ", ino))
	}
	var all sync.WaitGroup
	var later lcfs.Ino
	all.Go(func() { later = m.create(t, root, "later", meta.TypeFile|0o644) })
	all.Go(func() {
		a, err := m.Lookup(bg, root, "linked3")
		if err != nil || a.Nlink != 1 {
			t.Errorf("look-up of a linked file: %v, %d names", err, a.Nlink)
		}
	})
	all.Go(func() {
		if _, err := m.Create(bg, root, "linked4", meta.TypeFile, 0, ops.Caller{}); lcfs.KindOf(err) != lcfs.Exist {
			t.Errorf("create over a linked file: %v", err)
		}
	})
	all.Go(func() {
		if list, _, err := m.List(bg, root); err != nil || len(list) < 10 {
			t.Errorf("a listing has %d of 10 linked files: %v", len(list), err)
		}
	})
	time.Sleep(10 * time.Millisecond) // so that some do wait
	o.released()
	all.Wait()
	must(t, m.SyncAll(bg))
	names := slices.DeleteFunc(slices.Clone(o.steps), func(s string) bool { return strings.HasPrefix(s, "bytes") })
	if want = append(want, fmt.Sprint("name ", later)); !slices.Equal(names, want) {
		t.Errorf("the masters got\n%v, want\n%v", names, want)
	}
	for _, name := range want[:10] {
		if slices.Index(o.steps, strings.Replace(name, "name", "bytes", 1)) > slices.Index(o.steps, name) {
			t.Errorf("%s came before its bytes: %v", name, o.steps)
		}
	}
}

// TestLinkedBytesRefused links a file whose bytes the masters then refuse for good. The name does
// not come to be, and who syncs the directory hears of it.
func TestLinkedBytesRefused(t *testing.T) { harness.RunInVirtualTime(t, testLinkedBytesRefused) }

func testLinkedBytesRefused(t *testing.T) {
	w := newWorld(t).withData(t)
	m := w.mount(t, false)
	m.grantVolumeLease()
	dir := m.OpenDir(root)
	defer m.CloseDir(root)
	o := watchCommitOrder(t, w)
	o.answer = lcfs.Invalid
	m.linkTmpfile(t, "text", "linked")
	o.released()
	wantKind(t, "fsync of the directory", m.FsyncDir(bg, dir), lcfs.Invalid)
	must(t, m.FsyncDir(bg, dir))
	_, err := m.Lookup(bg, root, "linked")
	wantKind(t, "look-up", err, lcfs.NotFound)
	m.create(t, root, "linked", meta.TypeFile|0o644)
	must(t, m.FsyncDir(bg, dir))
}

// TestLinkedFileKept ends the session before the bytes of a linked file are durable. lost+found has
// the file under its name.
func TestLinkedFileKept(t *testing.T) { harness.RunInVirtualTime(t, testLinkedFileKept) }

func testLinkedFileKept(t *testing.T) {
	w := newWorld(t).withData(t)
	m := w.mount(t, false)
	m.grantVolumeLease()
	o := watchCommitOrder(t, w)
	m.linkTmpfile(t, "precious", "linked")
	m.conn.Hold()
	o.released()
	m.endSession()
	must(t, m.keeper.Save(bg))
	files, list := w.readLostFound(t)
	if files["linked"] != "100644 0 precious" {
		t.Errorf("kept: %s\n%s", formatLines(files), list)
	}
}

// TestLinkedNameLost has the masters refuse the name of a linked file whose bytes they have, or end
// the session instead of an answer. lost+found has the file under its name.
func TestLinkedNameLost(t *testing.T) {
	for _, shared := range []bool{false, true} { // another mount wants to work: the name is sent by itself
		for _, ends := range []bool{false, true} {
			t.Run(fmt.Sprintf("shared=%v,ends=%v", shared, ends), inVirtualTime(func(t *testing.T) {
				w := newWorld(t).withData(t)
				m := w.mount(t, false)
				m.grantVolumeLease()
				o := watchCommitOrder(t, w)
				take, refused := w.Refuse, false
				w.Refuse = func(c *meta.Commit) lcfs.Kind {
					switch {
					case refused || len(c.Dentries) == 0:
						return take(c)
					case ends:
						refused = true
						m.endSession()
						return lcfs.Fenced
					}
					refused = true
					return lcfs.NoSpace
				}
				m.linkTmpfile(t, "precious", "linked")
				if shared {
					m.names.Recall([]lcfs.Ino{lcfs.WholeVolume}, func(_, _ []lcfs.Ino) {})
				}
				o.released()
				_ = m.names.Flush(bg)
				must(t, m.keeper.Save(bg))
				files, list := w.readLostFound(t)
				if files["linked"] != "100644 0 precious" {
					t.Errorf("kept: %s\n%s", formatLines(files), list)
				}
			}))
		}
	}
}

// TestTruncateAfterLink cuts a file right after link, while older bytes of it are under way. The
// masters have it as it was at link when they get the name.
func TestTruncateAfterLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t).withData(t)
		m, other := w.mount(t, false), w.mount(t, false)
		m.grantVolumeLease()
		o := watchCommitOrder(t, w)
		take, named := w.Refuse, ""
		w.Refuse = func(c *meta.Commit) lcfs.Kind {
			if len(c.Dentries) > 0 {
				ino := c.Dentries[0].Ino
				named = string(other.read(t, other.openFile(t, ino)))
				other.Release(ino)
			}
			return take(c)
		}
		a, f, err := m.Tmpfile(bg, root, meta.TypeFile|0o644, ops.Caller{}, false)
		must(t, err)
		must(t, m.Write(bg, f, 0, []byte("old.")))
		go func() { _ = m.data.Flush(bg, a.Ino) }()
		synctest.Wait()
		must(t, m.Write(bg, f, 0, []byte("text")))
		_, err = m.Link(bg, a.Ino, root, "linked")
		must(t, err)
		var cut sync.WaitGroup
		cut.Go(func() {
			size := int64(2)
			_, err := m.SetAttr(bg, a.Ino, ops.Change{Size: &size})
			must(t, err)
		})
		synctest.Wait()
		o.released()
		cut.Wait()
		must(t, m.SyncAll(bg))
		if got := string(m.read(t, f)); named != "text" || got != "te" {
			t.Errorf("the file has %q when it gets its name, and %q in the end", named, got)
		}
	})
}

// TestChangeStopsPromises has a change wait for linked files. No further ones are linked before it
// at once, however long their bytes take: it would wait for those, too, and so for ever.
func TestChangeStopsPromises(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t).withData(t)
		m := w.mount(t, false)
		m.grantVolumeLease()
		o := watchCommitOrder(t, w)
		m.linkTmpfile(t, "text", "first")
		var all sync.WaitGroup
		all.Go(func() { m.create(t, root, "change", meta.TypeFile|0o644) })
		synctest.Wait()
		time.Sleep(time.Second)
		linked := make(chan struct{})
		all.Go(func() {
			m.linkTmpfile(t, "text", "second")
			close(linked)
		})
		synctest.Wait()
		select {
		case <-linked:
			t.Error("a file is linked before a change that waits")
		default:
		}
		o.released()
		all.Wait()
		must(t, m.SyncAll(bg))
	})
}

// TestWriteAfterLink writes to a file as programs of ordinary users do, while the bytes of a linked
// one cannot become durable.
func TestWriteAfterLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t).withData(t)
		m := w.mount(t, false)
		m.grantVolumeLease()
		o := watchCommitOrder(t, w)
		log := m.create(t, root, "log", meta.TypeFile|0o644)
		m.linkTmpfile(t, "text", "linked")
		_, err := m.DropPrivileges(bg, log)
		must(t, err)
		m.write(t, log, 0, "line")
		o.released()
		must(t, m.SyncAll(bg))
	})
}

// TestCallsAfterLink uses a linked file and its directory in other ways before its bytes are
// durable. Each call finds the name there, and so does another mount in the end.
func TestCallsAfterLink(t *testing.T) {
	text := func(names ...string) map[string]string {
		all := map[string]string{"dir": "40755 0 "}
		for _, name := range names {
			all[name] = "100644 0 text"
		}
		return all
	}
	moved := map[string]string{"moved": "40755 0 ", "moved/linked": "100644 0 text"}
	for what, c := range map[string]struct {
		call func(m *mount, dir, ino lcfs.Ino) error
		want lcfs.Kind
		left map[string]string
	}{
		"second link": {func(m *mount, dir, ino lcfs.Ino) error {
			a, err := m.Link(bg, ino, root, "second")
			if a.Nlink != 2 {
				t.Errorf("second link: %d names", a.Nlink)
			}
			return err
		}, 0, text("dir/linked", "second")},
		"link to the same name": {func(m *mount, dir, ino lcfs.Ino) error {
			_, err := m.Link(bg, ino, dir, "linked")
			return err
		}, lcfs.Exist, text("dir/linked")},
		"rename": {func(m *mount, dir, _ lcfs.Ino) error {
			return m.Rename(bg, dir, "linked", root, "renamed", 0)
		}, 0, text("renamed")},
		"rename of the directory": {func(m *mount, _, _ lcfs.Ino) error {
			return m.Rename(bg, root, "dir", root, "moved", 0)
		}, 0, moved},
		"unlink": {func(m *mount, dir, _ lcfs.Ino) error { return m.Unlink(bg, dir, "linked") }, 0, text()},
		"rmdir": {func(m *mount, _, _ lcfs.Ino) error { return m.Rmdir(bg, root, "dir") }, lcfs.NotEmpty,
			text("dir/linked")},
		"open": {func(m *mount, _, ino lcfs.Ino) error {
			f, err := m.Open(bg, ino, false)
			if err == nil {
				err = m.FsyncFile(bg, f)
				m.Release(ino)
			}
			return err
		}, 0, text("dir/linked")},
	} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t).withData(t)
			m := w.mount(t, false)
			m.grantVolumeLease()
			o := watchCommitOrder(t, w)
			dir := m.create(t, root, "dir", meta.TypeDir|0o755)
			a, f, err := m.Tmpfile(bg, root, meta.TypeFile|0o644, ops.Caller{}, false)
			must(t, err)
			must(t, m.Write(bg, f, 0, []byte("text")))
			_, err = m.Link(bg, a.Ino, dir, "linked")
			must(t, err)
			m.Release(a.Ino)
			done := make(chan error, 1)
			go func() { done <- c.call(m, dir, a.Ino) }()
			synctest.Wait()
			o.released()
			if err := <-done; lcfs.KindOf(err) != c.want {
				t.Errorf("%s: %v, want %q", what, err, c.want)
			}
			m.recallVolumeLease(t)
			if left := w.mount(t, false).describeBelow(t, root, "", map[string]string{}); !maps.Equal(left, c.left) {
				t.Errorf("%s leaves\n%s\nwant\n%s", what, formatLines(left), formatLines(c.left))
			}
		})
	}
}
