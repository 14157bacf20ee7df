package salvage

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"lcfs/fs/internal/filedata"
	"lcfs/fs/internal/metadata"
	"lcfs/fs/internal/unsent"
	"lcfs/pkg/lcfs"
)

// DescribeUnsent describes all that would be lost if the process ended now, and changes nothing. It
// also returns the paths that these changes affect, quoted for people; without paths, nothing would
// be lost.
//
// Lost bytes move from package filedata to Salvager.files, and from there to an incident.
// DescribeUnsent looks in that order, so it may find a change twice, but misses none.
func (k *Salvager) DescribeUnsent() (all []unsent.Incident, paths []string) {
	uncommitted := k.data.CopyUncommitted()
	pending := unsent.Incident{Lost: map[lcfs.Ino][]*filedata.Lost{}, At: time.Unix(0, k.db.Now()).UTC()}
	k.mu.Lock()
	for ino, lost := range k.files {
		if _, drop := k.decideKeepOrDrop(ino, lost); !drop {
			pending.Lost[ino] = copyLost(lost)
		}
	}
	k.mu.Unlock()
	for _, l := range uncommitted {
		pending.Lost[l.Ino] = append(pending.Lost[l.Ino], l)
	}
	pending.LostChanges = k.db.DescribePending(slices.Collect(maps.Keys(pending.Lost)))

	k.mu.Lock()
	for _, w := range k.incidents {
		all = append(all, w.copyUnsaved())
	}
	k.mu.Unlock()
	all = slices.DeleteFunc(append(all, pending), func(in unsent.Incident) bool {
		own := k.listPaths(in)
		paths = append(paths, own...)
		return len(own) == 0
	})
	slices.Sort(paths)
	return all, slices.Compact(paths)
}

// copyLost returns values that share their bytes with lost, and that Data.DropLost does not change.
func copyLost(lost []*filedata.Lost) (copies []*filedata.Lost) {
	for _, l := range lost {
		c := *l
		copies = append(copies, &c)
	}
	return copies
}

// copyUnsaved returns the incident without the files that are saved, whose bytes are freed.
// Salvager.mu is held.
func (w *incident) copyUnsaved() unsent.Incident {
	changes := *w.LostChanges
	changes.Inodes = slices.DeleteFunc(slices.Clone(w.Inodes), func(s metadata.Seen) bool { return w.saved[s.Rec.Ino] })
	in := unsent.Incident{LostChanges: &changes, Lost: map[lcfs.Ino][]*filedata.Lost{}, At: w.at}
	for ino, lost := range w.lost {
		in.Lost[ino] = copyLost(lost)
	}
	return in
}

// listPaths returns a path for each inode that an incident affects. It omits directories whose only
// change is that of a listed name, and files without a name.
func (k *Salvager) listPaths(in unsent.Incident) (paths []string) {
	places := map[lcfs.Ino][]metadata.Place{}
	changedDirs := map[lcfs.Ino]bool{}
	for _, r := range in.Names {
		places[r.Ino] = slices.Concat(r.New, r.Old)
	}
	for _, s := range in.Inodes {
		places[s.Rec.Ino] = slices.Concat(s.Names, places[s.Rec.Ino])
		for _, at := range places[s.Rec.Ino] {
			changedDirs[at.Dir] = true
		}
	}
	for _, s := range in.Inodes {
		switch names := places[s.Rec.Ino]; {
		case s.Rec.IsDir() && changedDirs[s.Rec.Ino]:
		case len(names) > 0:
			paths = append(paths, quotePath(cmp.Or(names[0].Path, names[0].Name)))
		case s.Rec.Ino == k.db.RootIno():
			paths = append(paths, ".")
		case s.Rec.Nlink > 0 || s.Rec.FID == lcfs.FID{}:
			paths = append(paths, fmt.Sprintf("inode %d", s.Rec.Ino))
		}
	}
	return paths
}

// ListIncomplete returns the paths of the files whose lost bytes have found no memory.
func (k *Salvager) ListIncomplete(all []unsent.Incident) (paths []string) {
	for _, in := range all {
		in.LostChanges = &metadata.LostChanges{Inodes: slices.DeleteFunc(slices.Clone(in.Inodes),
			func(s metadata.Seen) bool {
				return !slices.ContainsFunc(in.Lost[s.Rec.Ino], func(l *filedata.Lost) bool { return l.Over })
			})}
		paths = append(paths, k.listPaths(in)...)
	}
	return paths
}

// NameFiles returns the cached paths of files, quoted for people. It omits files without a name.
func (k *Salvager) NameFiles(files []lcfs.Ino) []string {
	seen := slices.DeleteFunc(k.db.DescribePending(files).Inodes,
		func(s metadata.Seen) bool { return !slices.Contains(files, s.Rec.Ino) })
	return k.listPaths(unsent.Incident{LostChanges: &metadata.LostChanges{Inodes: seen}})
}

// NamePaths joins the first paths of a list for a message.
func NamePaths(paths []string) string {
	const most = 20
	if len(paths) > most {
		return fmt.Sprintf("%s and %d more", strings.Join(paths[:most], ", "), len(paths)-most)
	}
	return strings.Join(paths, ", ")
}
