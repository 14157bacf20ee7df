package sim

import (
	"context"

	"golang.org/x/sys/unix"

	"lcfs/fs"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
	"lcfs/test/histories"
)

// past is what a snapshot has of the directories of a history, for package histories.
type past struct {
	*fs.Snapshot
	m    *mount
	dirs [3]lcfs.Ino
}

var _ histories.Past = (*past)(nil)

// takeHistorySnapshot has a snapshot taken, and returns how to look at it and whether it has what
// all mounts had.
func (s *simulation) takeHistorySnapshot(name string,
	dirs [3]lcfs.Ino) (look func(mount int) (histories.Past, error), whole bool) {
	var r *wire.TakeSnapshotReply
	err := s.callAdmin(func(ctx context.Context, c wire.AdminClient) (err error) {
		r, err = c.TakeSnapshot(ctx, &wire.TakeSnapshotRequest{Name: name})
		return err
	})
	s.addToTrace("a snapshot is taken: %v, without %v", err, r.GetWithout())
	if err != nil {
		return nil, false
	}
	return func(i int) (histories.Past, error) {
		m := s.workers[i].mount
		snapshot, err := m.volume.Snapshot(m.ctx, name)
		return past{snapshot, m, dirs}, err
	}, len(r.Without) == 0
}

func (p past) List(dir int) (map[string]uint64, error) {
	list, _, err := p.Snapshot.List(p.m.ctx, p.dirs[dir])
	found := map[string]uint64{}
	for _, e := range list {
		found[e.Name] = uint64(e.Ino)
	}
	return found, err
}

func (p past) Stat(dir int, name string) (unix.Stat_t, error) {
	a, err := p.Lookup(p.m.ctx, p.dirs[dir], name)
	return unix.Stat_t{Ino: uint64(a.Ino), Mode: a.Mode, Nlink: uint64(a.Nlink), Size: a.Size}, err
}

func (p past) Read(ino uint64, b []byte) (int, error) {
	return p.Snapshot.Read(p.m.ctx, fs.File{Ino: lcfs.Ino(ino)}, 0, b)
}
