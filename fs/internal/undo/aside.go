package undo

import (
	"context"

	"lcfs/fs/internal/aside"
	"lcfs/internal/undoplan"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// listLateWork lists the files that an earlier run has set aside, and that are still in use: a
// program on any machine may have kept them, or their directory, open.
func (p *planner) listLateWork() {
	cfg := p.Aside
	cfg.Machines, cfg.Enters = p.Machines, func(dir lcfs.Ino) bool { return p.folders[dir] != nil }
	cfg.FindOpen = func(ctx context.Context, inos []lcfs.Ino) (map[lcfs.Ino]string, error) {
		open, err := p.Aside.FindOpen(ctx, inos)
		if lcfs.KindOf(err) == lcfs.Busy { // only the clean-up must know all
			err = nil
		}
		return open, err
	}
	for more := p.hasAside; more && p.err == nil; more = cfg.After != nil {
		page, err := aside.Judge(p.ctx, cfg)
		if err != nil {
			if lcfs.KindOf(err) != lcfs.NotFound { // the path comes back only with a step
				p.err = err
			}
			return
		}
		p.addLateWork(page.Files)
		cfg.After = page.Next
	}
}

func (p *planner) addLateWork(files []undoplan.AsideFile) {
	for _, f := range files {
		if (f.Verdict == undoplan.HasChanged || f.Verdict == undoplan.HasArrived) && p.isAsInBase(f) {
			continue
		}
		item := undoplan.Item{Outcome: undoplan.Stays, Path: f.Path, IsDir: f.Mode&meta.TypeMask == meta.TypeDir,
			Machine: f.Machine}
		switch f.Verdict {
		case undoplan.HasChanged:
			item.Time = f.Time
		case undoplan.IsOpen:
			item.Reason = "it is set aside, and still open on " + f.Machine
		case undoplan.HasArrived:
			item.Reason = f.Machine + " has put it among the files that are set aside"
		case undoplan.IsUnknown:
			item.Outcome, item.Reason = undoplan.Unknown, faults[lcfs.Corrupt]
		default:
			continue
		}
		p.items = append(p.items, item)
	}
}

// isAsInBase reports whether a file has not changed, or been renamed, since the base.
func (p *planner) isAsInBase(f undoplan.AsideFile) bool {
	was := p.readAttr(base, lcfs.Ino(f.Ino))
	return was != nil && was.Ctime == f.Ctime
}
