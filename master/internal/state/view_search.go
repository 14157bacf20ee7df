package state

import (
	"slices"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// NameSearch searches directories for the names of certain inodes, in as many Views as it needs.
// No index leads from an inode to its names.
type NameSearch struct {
	Snapshot uint64     // in which to search; 0: the present
	Dirs     []lcfs.Ino // a stack of the directories that are still to search
	After    []byte     // the last of Dirs has been searched up to this name
	Deep     bool       // subdirectories go on the stack

	// Inodes has the wanted inodes, sorted. If it is empty, the search wants the inodes that
	// View.ChangedInodes would list for From and To. Like that list, it names the top directory of
	// a project that one of the two lacks, and nothing below it.
	Inodes   []lcfs.Ino
	From, To uint64

	Found    []meta.Dentry
	Searched int // rows
}

// SearchNames continues a search for about MaxList rows, or until Searched reaches limit. ok is
// false if one of the search's snapshots does not exist.
func (v *View) SearchNames(s *NameSearch, limit int) (ok bool) {
	views := [3]*View{v, v, v}
	for i, number := range []uint64{s.Snapshot, s.From, s.To} {
		if number != 0 {
			if views[i], ok = v.At(number); !ok {
				return false
			}
		}
	}
	at, from, to := views[0], views[1], views[2]
	isOmitted := func(dir lcfs.Ino) bool { return from.LacksNames(dir) || to.LacksNames(dir) }
	for end := min(limit, s.Searched+MaxList); len(s.Dirs) > 0 && s.Searched < end; {
		dir := s.Dirs[len(s.Dirs)-1]
		s.Dirs = s.Dirs[:len(s.Dirs)-1]
		if s.Searched++; v.r.hidesInode(dir) || isOmitted(dir) {
			s.After = nil
			continue
		}
		for _, d := range s.listPage(at, dir, max(1, end-s.Searched)) {
			isDir := d.Type == meta.TypeDir>>12
			if s.wantsInode(v.r, d.Ino) || isDir && isOmitted(d.Ino) {
				s.Found = append(s.Found, d)
			}
			if isDir && s.Deep {
				s.Dirs = append(s.Dirs, d.Ino)
			}
		}
		if s.After != nil {
			s.Dirs = append(s.Dirs, dir)
		}
	}
	return true
}

// listPage reads and counts the next names of a directory.
func (s *NameSearch) listPage(at *View, dir lcfs.Ino, limit int) (names []meta.Dentry) {
	var newer [][]byte // a snapshot reads these rows, but may have none of them
	if s.Snapshot != 0 {
		newer, _ = at.r.keysWithOldRows(meta.Dentries.Key(dir), meta.DentryKey(dir, s.After))
	}
	names, s.After = at.List(dir, s.After, limit)
	s.Searched += max(len(names), len(newer))
	return names
}

func (s *NameSearch) wantsInode(r *reader, ino lcfs.Ino) bool {
	if len(s.Inodes) > 0 {
		_, found := slices.BinarySearch(s.Inodes, ino)
		return found
	}
	// Each change of an inode's rows or names also changes its record.
	return slices.ContainsFunc(r.snapshotsWithOldRow(meta.Inodes.Key(ino)),
		func(n uint64) bool { return s.From <= n && (s.To == 0 || n < s.To) })
}
