package consensus

import (
	"errors"
	"os"
	"path/filepath"
	"strings"

	"github.com/hashicorp/raft"

	"lcfs/master/internal/consensus/logstore"
	"lcfs/pkg/disk"
	"lcfs/pkg/lcfs"
)

// snapshotStore wraps raft's own snapshot files, each a directory with a checksum, of which two are
// kept. The wrapper removes half-written snapshots of an earlier process, sets damaged ones aside,
// and refuses outdated ones from a leader. It can also make raft start from the index that the
// state has reached instead of from the last snapshot.
type snapshotStore struct {
	*raft.FileSnapshotStore
	dir   string
	apply *applier
	start *raft.SnapshotMeta // if not nil, the result of List while raft starts
	// install refuses a leader's snapshot that would take back committed entries. It is nil during
	// Seed.
	install func(index, term uint64, own bool) error
}

func openSnapshots(cfg *Config, apply *applier) (*snapshotStore, error) {
	if err := disk.MkdirAll(filepath.Join(cfg.Dir, "snapshots")); err != nil {
		// raft would create the directory without syncing its parent
		return nil, lcfs.E("open snapshots", lcfs.KindOf(err), err)
	}
	store, err := raft.NewFileSnapshotStoreWithLogger(cfg.Dir, 2, newLogger(cfg.Log))
	if err != nil {
		return nil, lcfs.E("open snapshots", lcfs.KindOf(err), err)
	}
	s := &snapshotStore{FileSnapshotStore: store, dir: filepath.Join(cfg.Dir, "snapshots"), apply: apply}
	entries, err := os.ReadDir(s.dir)
	if err != nil {
		return nil, lcfs.E("open snapshots", lcfs.IO, err)
	}
	for _, e := range entries {
		_, err := os.Stat(filepath.Join(s.dir, e.Name(), "meta.json"))
		if strings.HasSuffix(e.Name(), ".tmp") || errors.Is(err, os.ErrNotExist) {
			// a snapshot without meta.json was being removed
			if err := os.RemoveAll(filepath.Join(s.dir, e.Name())); err != nil {
				return nil, lcfs.E("open snapshots", lcfs.IO, err)
			}
		}
	}
	if err := disk.SyncDir(s.dir); err != nil { // an earlier process may have been killed before this sync
		return nil, lcfs.E("open snapshots", lcfs.IO, err)
	}
	return s, nil
}

func (s *snapshotStore) List() ([]*raft.SnapshotMeta, error) {
	if s.start != nil {
		return []*raft.SnapshotMeta{s.start}, nil
	}
	return s.FileSnapshotStore.List()
}

// Create refuses a leader's snapshot that would take back committed entries, or that the state
// already has. The latter happens when an answer was lost and the leader sends the snapshot twice.
func (s *snapshotStore) Create(version raft.SnapshotVersion, index, term uint64, members raft.Configuration,
	membersIndex uint64,
	transport raft.Transport) (raft.SnapshotSink, error) {
	captured := s.apply.captured.Load()
	if s.install != nil {
		if err := s.install(index, term, captured > 0 && index+1 >= captured); err != nil {
			return nil, err
		}
	}
	sink, err := s.FileSnapshotStore.Create(version, index, term, members, membersIndex, transport)
	if err != nil {
		return nil, err
	}
	return durableSink{sink, s}, nil
}

// durableSink also syncs a snapshot's directory, which raft omits, before the snapshot counts. And
// it frees the room of a snapshot that has filled the disk: raft leaves that file open, and Cancel
// does not even remove it.
type durableSink struct {
	raft.SnapshotSink
	s *snapshotStore
}

func (s durableSink) tempDir() string { return filepath.Join(s.s.dir, s.ID()+".tmp") }

func (s durableSink) Close() error {
	if err := errors.Join(disk.SyncDir(s.tempDir()), s.s.apply.fault.At("consensus.snapshot")); err != nil {
		return errors.Join(err, s.Cancel())
	}
	return s.finishOrDiscard(s.SnapshotSink.Close)
}

func (s durableSink) Cancel() error { return s.finishOrDiscard(s.SnapshotSink.Cancel) }

// finishOrDiscard calls raft's Close or Cancel. If that fails before the snapshot has its name, it
// discards the snapshot.
func (s durableSink) finishOrDiscard(call func() error) error {
	state, err := os.OpenFile(filepath.Join(s.tempDir(), "state.bin"), os.O_WRONLY, 0)
	if err != nil {
		return call()
	}
	defer state.Close()
	if err = call(); err == nil {
		return nil
	}
	if _, e := os.Stat(filepath.Join(s.s.dir, s.ID())); !errors.Is(e, os.ErrNotExist) {
		return err
	}
	return errors.Join(err, state.Truncate(0), os.RemoveAll(s.tempDir()))
}

// nthNewest returns index, term and size of the n-th newest snapshot, counted from 0; zeros if
// there is none.
func (s *snapshotStore) nthNewest(n int) (index, term uint64, size int64) {
	list, err := s.FileSnapshotStore.List()
	if err != nil || n >= len(list) {
		return 0, 0, 0
	}
	return list[n].Index, list[n].Term, list[n].Size
}

// restoreNewest fills the machine from the newest snapshot that can be read.
func (s *snapshotStore) restoreNewest() error {
	for {
		list, err := s.FileSnapshotStore.List()
		if err != nil {
			return lcfs.E("restore state", lcfs.IO, err)
		}
		if len(list) == 0 {
			return lcfs.Errorf("restore state", lcfs.Corrupt, "no snapshot in %s can be read", s.dir).
				WithRemedy(logstore.RejoinRemedy)
		}
		_, r, err := s.Open(list[0].ID) // checks the whole file
		if err != nil {
			bad := filepath.Join(filepath.Dir(s.dir), "damaged-"+list[0].ID)
			if err := os.Rename(filepath.Join(s.dir, list[0].ID), bad); err != nil {
				return lcfs.E("restore state", lcfs.IO, err)
			}
			continue
		}
		if err := errors.Join(s.apply.Restore(r), r.Close()); err != nil {
			return lcfs.E("restore state", lcfs.KindOf(err), err)
		}
		return nil
	}
}
