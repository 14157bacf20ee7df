package sim

import (
	"bytes"
	"context"
	"fmt"
	"path"
	"slices"
	"sync"

	"lcfs/fs"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// moments are the snapshots that there should be.
type moments struct {
	*simulation
	mu    sync.Mutex
	list  []*moment // guarded by mu while programs work
	taken int       // that programs have asked for; guarded by mu
}

// moment is a snapshot, and what a directory was when it was taken.
type moment struct {
	name string
	dir  string // a program's; "": all of the volume
	was  map[string][]byte
}

// takeSnapshot has a snapshot taken while a program waits for it: it has all that the program was
// told of, and nothing else in the program's directory.
func (s *moments) takeSnapshot(w *worker) {
	s.mu.Lock()
	s.taken++
	m := &moment{name: fmt.Sprint("moment ", s.taken), dir: w.Dir(), was: w.Content()}
	s.mu.Unlock()
	var r *wire.TakeSnapshotReply
	err := s.callAdmin(func(ctx context.Context, c wire.AdminClient) (err error) {
		r, err = c.TakeSnapshot(ctx, &wire.TakeSnapshotRequest{Name: m.name})
		return err
	})
	s.addToTrace("%s takes %s: %v, without %v", w.ip, m.name, err, r.GetWithout())
	if err != nil || slices.Contains(r.Without, w.ip+":/"+w.ip) || !w.mount.canFlush() {
		return // check finds it if it is there, whatever it has
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.list = append(s.list, m)
}

// checkSnapshots verifies through a mount that each snapshot still has its content, and deletes
// some snapshots. For scheduled snapshots, and other snapshots whose content the test does not
// know, the content that check saw first is the expected content.
func (s *moments) checkSnapshots(m *mount) {
	s.Helper()
	all, err := m.volume.Snapshots(bg)
	must(s.T, err)
	for _, i := range all {
		snapshot, err := m.volume.Snapshot(bg, i.Name)
		must(s.T, err)
		at := slices.IndexFunc(s.list, func(m *moment) bool { return m.name == i.Name })
		if at < 0 {
			at = len(s.list)
			s.list = append(s.list, &moment{name: i.Name, was: s.readSnapshotDir(snapshot, "")})
		}
		was := s.list[at]
		if err := compareTrees(s.readSnapshotDir(snapshot, was.dir), was.was); err != nil {
			s.Fatalf("%s, seen from %s: %v", i.Name, m.ip, err)
		}
	}
	for _, was := range s.list {
		if !slices.ContainsFunc(all, func(i fs.SnapshotInfo) bool { return i.Name == was.name }) {
			s.Fatalf("%s is gone", was.name)
		}
	}
	s.rnd.Shuffle(len(s.list), func(i, j int) { s.list[i], s.list[j] = s.list[j], s.list[i] })
	s.deleteSnapshots(s.rnd.IntN(len(s.list) + 1))
}

func (s *moments) deleteSnapshots(count int) {
	s.Helper()
	for _, m := range s.list[:count] {
		s.addToTrace("%s is deleted", m.name)
		s.eventually("deleted", func() error {
			err := s.callAdmin(func(ctx context.Context, c wire.AdminClient) error {
				_, err := c.DeleteSnapshot(ctx, &wire.DeleteSnapshotRequest{Name: m.name})
				return err
			})
			if lcfs.KindOf(err) == lcfs.NotFound { // an answer was lost
				err = nil
			}
			return err
		})
	}
	s.list = s.list[count:]
}

// deleteAllSnapshots deletes all snapshots, and lets none be taken any more.
func (s *moments) deleteAllSnapshots() {
	s.Helper()
	s.eventually("off", func() error {
		return s.callAdmin(func(ctx context.Context, c wire.AdminClient) error {
			_, err := c.ScheduleSnapshots(ctx, &wire.ScheduleSnapshotsRequest{Values: map[string]string{"hourly": "0",
				"daily": "0", "weekly": "0", "recent": "0"}})
			return err
		})
	})
	s.checkSnapshots(s.workers[0].mount) // so that it knows all
	s.deleteSnapshots(len(s.list))
}

// readSnapshotDir reads all that a snapshot has in a directory.
func (s *moments) readSnapshotDir(snapshot *fs.Snapshot, dir string) map[string][]byte {
	s.Helper()
	found := map[string][]byte{}
	ino := s.main.number().Root()
	if dir != "" {
		a, err := snapshot.Lookup(bg, ino, dir)
		if lcfs.KindOf(err) == lcfs.NotFound {
			return found
		}
		must(s.T, err)
		ino = a.Ino
		found[dir] = nil
	}
	var below func(dir string, ino lcfs.Ino)
	below = func(dir string, ino lcfs.Ino) {
		list, _, err := snapshot.List(bg, ino)
		must(s.T, err)
		for _, e := range list {
			name := path.Join(dir, e.Name)
			a, err := snapshot.Lookup(bg, ino, e.Name)
			must(s.T, err)
			if found[name] = nil; a.IsDir() {
				below(name, a.Ino)
				continue
			}
			content := make([]byte, a.Size)
			n, err := snapshot.Read(bg, fs.File{Ino: a.Ino}, 0, content)
			if err != nil {
				s.Fatalf("%s of %s: %v", name, snapshot.Name, err)
			}
			found[name] = content[:n]
		}
	}
	below(dir, ino)
	return found
}

// compareTrees returns how two trees differ.
func compareTrees(found, want map[string][]byte) error {
	for name, content := range want {
		if got, ok := found[name]; !ok || (got == nil) != (content == nil) || !bytes.Equal(got, content) {
			return fmt.Errorf("%s is there: %v, with %d bytes, want %d", name, ok, len(got), len(content))
		}
	}
	for name := range found {
		if _, ok := want[name]; !ok {
			return fmt.Errorf("%s is there", name)
		}
	}
	return nil
}
