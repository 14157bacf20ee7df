package fs

import (
	"context"
	"slices"

	"lcfs/fs/internal/aside"
	"lcfs/fs/internal/diff"
	"lcfs/fs/internal/edits"
	"lcfs/internal/undoplan"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/version"
)

// FindOpenFiles returns a machine for each of the inodes that is open. It serves 'lcfs clean-up'.
func (v *Volume) FindOpenFiles(ctx context.Context, numbers []uint64) (map[uint64]string, error) {
	open := map[uint64]string{}
	found, err := v.findOpenInodes(ctx, listInos(numbers))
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

// JudgeAside returns one page of verdicts. It serves 'lcfs clean-up'.
func (v *Volume) JudgeAside(ctx context.Context, q undoplan.AsideRequest) (*undoplan.AsidePage, error) {
	if q.Machine != "" && !q.SkipsSearch { // that command would remove files without a snapshot
		return nil, version.Mismatch("clean up", "this command", "0.5").WithRemedy("use the mount's version")
	}
	return readWithSnapshots(ctx, v, resumption{}, func(all []SnapshotInfo) (_ *undoplan.AsidePage, err error) {
		cfg := v.prepareAside(q, all, v.newEditReader())
		if cfg.Machines, err = cfg.Edits.ListMachines(ctx); err != nil {
			return nil, err
		}
		return aside.Judge(ctx, cfg)
	})
}

// prepareAside leaves out the brief snapshots, so that no verdict changes when they expire.
func (v *Volume) prepareAside(q undoplan.AsideRequest, history []SnapshotInfo, r *edits.Reader) aside.Config {
	all := slices.DeleteFunc(slices.Clone(history), SnapshotInfo.IsBrief)
	return aside.Config{AsideRequest: q, Present: v.ops, Top: v.top, Snapshots: all, Edits: r,
		FindOpen:     v.findOpenInodes,
		OpenSnapshot: func(ctx context.Context, i int) (diff.Moment, error) { return v.openTree(ctx, all[i].Number) },
		SameContent: func(ctx context.Context, i int, was, is Attr) (bool, error) {
			return v.hasSameContent(ctx, [2]uint64{all[i].Number, 0}, [2]Attr{was, is})
		}}
}

// FindSavedVersions returns the versions that a snapshot has of some inodes. An inode gets the zero
// Version if it is damaged, or if the snapshot lacks its project. The method serves
// 'lcfs clean-up'.
func (v *Volume) FindSavedVersions(ctx context.Context, q undoplan.SavedRequest) (map[uint64]undoplan.Version, error) {
	s, err := v.snapshots.Find(ctx, q.Snapshot)
	if err != nil {
		return nil, err
	}
	saved := map[uint64]undoplan.Version{}
	attrs, err := diff.ReadAttrsDespite(ctx, s, listInos(q.Inos), aside.IsUnreadable,
		func(ino lcfs.Ino, _ error) { saved[uint64(ino)] = undoplan.Version{} })
	for ino, a := range attrs {
		saved[uint64(ino)] = aside.VersionOf(a)
	}
	return saved, err
}

func listInos(numbers []uint64) (inos []lcfs.Ino) {
	for _, n := range numbers {
		inos = append(inos, lcfs.Ino(n))
	}
	return inos
}

// findOpenInodes returns a machine for each of the inodes that a mount has open or mapped. Kind
// Busy: a mount is silent, so the result may lack its files.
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
		if err != nil {
			return nil, err
		}
		for i, ino := range part {
			if found.Machines[i] != 0 {
				open[ino] = machines.Name(edits.MachineID(found.Machines[i]))
			} else if v.db.IsOpen(ino) {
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
