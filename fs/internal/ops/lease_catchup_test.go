package ops_test

import (
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"lcfs/fs/internal/metadata"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/wire"
)

// catchUpScene has a directory of 200 files, which the reader has cached under a read lease.
type catchUpScene struct {
	*testing.T
	*world
	reader, writer *mount
	dir            lcfs.Ino
	files          []lcfs.Ino
	requests, rows atomic.Int64
	lie            func(*wire.Get, *wire.Rows)
}

func newCatchUpScene(t *testing.T) *catchUpScene {
	s := &catchUpScene{T: t, world: newWorld(t)}
	s.Answer = func(g *wire.Get, rows *wire.Rows) {
		s.requests.Add(1)
		s.rows.Add(int64(len(rows.Dentries) + len(rows.Inodes)))
		if s.lie != nil {
			s.lie(g, rows)
		}
	}
	s.reader, s.writer = s.mount(t, false), s.mount(t, false)
	s.dir = s.writer.create(t, lcfs.RootIno, "dir", meta.TypeDir|0o755)
	for i := range 200 {
		s.files = append(s.files, s.writer.create(t, s.dir, fmt.Sprint(i), meta.TypeFile|0o644))
	}
	s.reader.conn.SetTrust(time.Hour)
	s.grant()
	s.listNames()
	return s
}

func (s *catchUpScene) grant() { s.reader.names.Grant([]lcfs.Ino{s.dir}, false, metadata.Terms{}) }

// interrupt takes the reader's lease away while change runs, and resets the counts.
func (s *catchUpScene) interrupt(change func()) {
	r := s.reader.names.Recall([]lcfs.Ino{s.dir}, func(_, _ []lcfs.Ino) {})
	s.reader.names.Return(r, r.Read, func(_, _ []lcfs.Ino) {})
	change()
	s.grant()
	s.requests.Store(0)
	s.rows.Store(0)
}

func (s *catchUpScene) listNames() (names []string) {
	entries, _, err := s.reader.List(bg, s.dir)
	must(s, err)
	for _, e := range entries {
		names = append(names, e.Name)
	}
	return names
}

func (s *catchUpScene) changeThreeFiles() {
	must(s, s.writer.Unlink(bg, s.dir, "0"))
	must(s, s.writer.Rename(bg, s.dir, "1", s.dir, "renamed", 0))
	must(s, s.writer.SetXattr(bg, s.files[2], "user.a", []byte("b"), 0))
}

// checkChanges looks at all files, after changeThreeFiles.
func (s *catchUpScene) checkChanges() {
	s.Helper()
	if names := s.listNames(); len(names) != 199 || !slices.Contains(names, "renamed") || slices.Contains(names, "0") {
		s.Errorf("the directory has %d names: %v", len(names), names)
	}
	for i := 3; i < len(s.files); i++ {
		_, err := s.reader.Lookup(bg, s.dir, fmt.Sprint(i))
		must(s, err)
	}
	if a, err := s.reader.GetAttr(bg, s.files[2]); err != nil || a.V != 2 {
		s.Errorf("the changed file has version %d: %v", a.V, err)
	}
}

func TestCatchUpFetchesOnlyChanges(t *testing.T) {
	s := newCatchUpScene(t)
	s.interrupt(s.changeThreeFiles)
	s.checkChanges()
	if s.requests.Load() > 2 || s.rows.Load() > 4 {
		t.Errorf("%d requests for %d rows", s.requests.Load(), s.rows.Load())
	}
}

func TestCatchUpWithForgetfulLeader(t *testing.T) {
	s := newCatchUpScene(t)
	s.Forgets = true
	s.interrupt(s.changeThreeFiles)
	s.checkChanges()
}

func TestCatchUpWithLyingLeader(t *testing.T) {
	for name, lie := range map[string]func(*wire.Delta){
		"omits a removal":  func(d *wire.Delta) { d.Removed = d.Removed[1:] },
		"omits a new name": func(d *wire.Delta) { d.Added = nil },
		"sends a row twice": func(d *wire.Delta) {
			d.Added, d.Removed = slices.Repeat(d.Added, 2), append(d.Removed, d.Added...)
		},
		"sends damaged rows": func(d *wire.Delta) { d.Added = append(d.Added, []byte("x")) },
	} {
		t.Run(name, func(t *testing.T) {
			s := newCatchUpScene(t)
			s.interrupt(s.changeThreeFiles)
			s.lie = func(_ *wire.Get, rows *wire.Rows) {
				if len(rows.Delta.GetRemoved()) > 0 {
					lie(rows.Delta)
				}
			}
			s.checkChanges()
		})
	}
}

// A row that is both removed and added leaves the digest as it is.
func TestCatchUpBringsNoOldNameBack(t *testing.T) {
	s := newCatchUpScene(t)
	var old [][]byte
	s.interrupt(s.changeThreeFiles)
	s.lie = func(_ *wire.Get, rows *wire.Rows) { old = append(old, rows.Delta.GetRemoved()...) }
	s.listNames()
	s.lie = nil
	s.interrupt(func() { must(t, s.writer.Rename(bg, s.dir, "renamed", s.dir, "again", 0)) })
	s.lie = func(_ *wire.Get, rows *wire.Rows) {
		if d := rows.Delta; d != nil {
			d.Removed, d.Added = append(d.Removed, old...), append(d.Added, old...)
		}
	}
	if names := s.listNames(); len(old) != 2 || len(names) != 199 {
		t.Errorf("%d names after %d old rows have come again", len(names), len(old))
	}
}

// The answer to a request from before the change is installed only after the list of changes.
func TestCatchUpDistrustsLateRecord(t *testing.T) {
	s := newCatchUpScene(t)
	var late lcfs.Ino
	s.interrupt(func() { late = s.writer.create(t, s.dir, "late", meta.TypeFile|0o644) })
	isRead, mayGoOn, isDone := make(chan struct{}), make(chan struct{}), make(chan error)
	var wasHeld atomic.Bool
	s.lie = func(g *wire.Get, _ *wire.Rows) {
		if slices.Contains(g.Inodes, uint64(late)) && !wasHeld.Swap(true) {
			close(isRead)
			<-mayGoOn
		}
	}
	go func() {
		_, err := s.reader.GetAttr(bg, late)
		isDone <- err
	}()
	<-isRead
	s.interrupt(func() { must(t, s.writer.SetXattr(bg, late, "user.a", []byte("b"), 0)) })
	s.listNames()
	close(mayGoOn)
	must(t, <-isDone)
	if a, err := s.reader.GetAttr(bg, late); err != nil || a.V != 2 {
		t.Errorf("the changed file has version %d: %v", a.V, err)
	}
}

func TestRefusalKeepsCachedNames(t *testing.T) {
	s := newCatchUpScene(t)
	s.reader.names.EndReadLeases()
	s.changeThreeFiles()
	s.rows.Store(0)
	s.reader.create(t, s.dir, "own", meta.TypeFile|0o644)
	if names := s.listNames(); len(names) != 200 || s.rows.Load() > 10 {
		t.Errorf("%d names, after %d rows have come", len(names), s.rows.Load())
	}
}
