package fs

import (
	"context"
	"errors"
	"slices"

	"golang.org/x/sync/errgroup"

	"lcfs/fs/internal/aside"
	"lcfs/fs/internal/diff"
	"lcfs/fs/internal/edits"
	"lcfs/fs/internal/metadata"
	"lcfs/fs/internal/snapshotfs"
	"lcfs/internal/undoplan"
	"lcfs/pkg/lcfs"
)

// FindOpenFiles returns a machine for each of the inodes that is open. It serves 'lcfs clean-up',
// and may change in any release.
func (v *Volume) FindOpenFiles(ctx context.Context, numbers []uint64) (map[uint64]string, error) {
	inos, open := make([]lcfs.Ino, len(numbers)), map[uint64]string{}
	for i, n := range numbers {
		inos[i] = lcfs.Ino(n)
	}
	found, err := v.findOpenInodes(ctx, inos)
	for ino, machine := range found {
		open[uint64(ino)] = machine
	}
	return open, err
}

// NameMachine returns the name of the mount's own machine. It serves 'lcfs clean-up', and may
// change in any release.
func (v *Volume) NameMachine(ctx context.Context) (string, error) {
	found, err := v.session.FindOpen(ctx, nil)
	if err != nil {
		return "", err
	}
	machines, err := v.newEditReader().ListMachines(ctx)
	return machines.Name(edits.MachineID(found.GetOwn())), err
}

// JudgeAside returns one page of verdicts. It serves 'lcfs clean-up', and may change in any
// release.
func (v *Volume) JudgeAside(ctx context.Context, q undoplan.AsideRequest) (*undoplan.AsidePage, error) {
	r := resumption{snapshot: q.Snapshot}
	return readWithSnapshots(ctx, v, r, func(all []SnapshotInfo) (_ *undoplan.AsidePage, err error) {
		cfg := v.prepareAside(q, all, v.newEditReader())
		if cfg.Machines, err = cfg.Edits.ListMachines(ctx); err != nil {
			return nil, err
		}
		return aside.Judge(ctx, cfg)
	})
}

func (v *Volume) prepareAside(q undoplan.AsideRequest, all []SnapshotInfo, r *edits.Reader) aside.Config {
	return aside.Config{AsideRequest: q, Present: v.ops, Top: v.top, Snapshots: all, Edits: r,
		FindOpen:     v.findOpenInodes,
		OpenSnapshot: func(ctx context.Context, i int) (diff.Moment, error) { return v.openTree(ctx, all[i].Number) },
		SameContent: func(ctx context.Context, i int, was, is Attr) (bool, error) {
			return v.hasSameContent(ctx, [2]uint64{all[i].Number, 0}, [2]Attr{was, is})
		},
		CanRead: func(ctx context.Context, i int, files []Attr) (bool, error) {
			return v.canRead(ctx, all[i].Number, files)
		}}
}

// canRead implements aside.Config.CanRead.
func (v *Volume) canRead(ctx context.Context, snapshot uint64, files []Attr) (bool, error) {
	const atOnce = 16
	s, err := v.snapshots.FindByNumber(ctx, snapshot)
	if err != nil {
		return false, err
	}
	readers, ctx := errgroup.WithContext(ctx)
	readers.SetLimit(atOnce)
	for _, a := range files {
		readers.Go(func() error { return readUnshared(ctx, contentSource{snapshotfs.MetadataOf(s), s}, v.db, a) })
	}
	err = readers.Wait()
	var e *lcfs.Error
	switch kind := lcfs.KindOf(err); {
	case kind == lcfs.Corrupt || kind == lcfs.IO:
		return false, nil
	case kind == lcfs.Unavailable && errors.As(err, &e) && e.Ino != 0:
		return false, lcfs.Errorf("read a snapshot", kind, "no chunkserver delivers a version that the damage has replaced").
			WithRemedy("bring back the chunkservers as 'lcfs status' says, and run the command again")
	}
	return err == nil, err
}

// findOpenInodes returns a machine for each of the inodes that a mount has open or mapped. Kind
// Unsupported: the leader runs an older release. Kind Busy: a mount is silent, so the result may
// lack its files.
func (v *Volume) findOpenInodes(ctx context.Context, inos []lcfs.Ino) (map[lcfs.Ino]string, error) {
	const op, page = "find open files", 4096
	machines, err := v.newEditReader().ListMachines(ctx)
	if err != nil {
		return nil, err
	}
	open := map[lcfs.Ino]string{}
	var silent error
	for part := range slices.Chunk(inos, page) {
		found, err := v.session.FindOpen(ctx, part)
		if lcfs.KindOf(err) == lcfs.Unsupported {
			err = lcfs.Errorf(op, lcfs.Unsupported, "a master runs an older release").WithRemedy("upgrade all masters")
		}
		if err != nil {
			return nil, err
		}
		for i, ino := range part {
			if found.Machines[i] != 0 {
				open[ino] = machines.Name(edits.MachineID(found.Machines[i]))
			} else if metadata.IsOpen(v.db, ino) {
				open[ino] = machines.Name(edits.MachineID(found.Own))
			}
		}
		if found.Silent != 0 {
			silent = lcfs.Errorf(op, lcfs.Busy, "a mount of %s does not answer, and may have files open",
				machines.Name(edits.MachineID(found.Silent))).
				WithRemedy("wake that machine, or wait: its session ends after an hour, or with 'lcfs key remove'")
		}
	}
	return open, silent
}
