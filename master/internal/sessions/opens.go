package sessions

import (
	"maps"
	"slices"

	"lcfs/pkg/lcfs"
)

// Opens records which session holds which inodes open, so that a file without a name lives as long
// as a program uses it. A mount does not report each file that it opens under a lease. It reports
// an open file when it removes the file's last name, and all open files when it returns the lease.
type Opens struct {
	// per session, each open inode with the directory whose lease covers it (0 if unknown)
	by    map[lcfs.SessionID]map[lcfs.Ino]lcfs.Ino
	count map[lcfs.Ino]int                    // number of sessions that hold the inode open
	dirs  map[lcfs.Ino]map[lcfs.SessionID]int // per directory, each session's number of open inodes
	freed map[lcfs.Ino]struct{}
}

// maxExaminedOpens bounds the open inodes that the table examines for one grant.
const maxExaminedOpens = 1 << 14

// Opened is an inode that is held open, and the directory whose lease covers it.
type Opened struct{ Ino, Dir lcfs.Ino }

// NewOpens returns an empty Opens for a new term.
func NewOpens() *Opens {
	return &Opens{by: map[lcfs.SessionID]map[lcfs.Ino]lcfs.Ino{}, count: map[lcfs.Ino]int{},
		dirs: map[lcfs.Ino]map[lcfs.SessionID]int{}, freed: map[lcfs.Ino]struct{}{}}
}

// Add records that the session holds these inodes open. It skips inodes that are being freed. A
// repeat only adds a directory that was unknown: a hello may list an inode before its first commit.
func (o *Opens) Add(sid lcfs.SessionID, list ...Opened) {
	held := o.by[sid]
	if held == nil {
		held = map[lcfs.Ino]lcfs.Ino{}
		o.by[sid] = held
	}
	for _, n := range list {
		dir, isRepeat := held[n.Ino]
		if o.Freeing(n.Ino) || dir != 0 {
			continue
		}
		if isRepeat {
			o.drop(sid, n.Ino, dir)
		}
		held[n.Ino] = n.Dir
		o.count[n.Ino]++
		if o.dirs[n.Dir] == nil {
			o.dirs[n.Dir] = map[lcfs.SessionID]int{}
		}
		o.dirs[n.Dir][sid]++
	}
}

// Remove records that the session no longer holds these inodes open.
func (o *Opens) Remove(sid lcfs.SessionID, inos ...uint64) {
	for _, n := range inos {
		if dir, ok := o.by[sid][lcfs.Ino(n)]; ok {
			delete(o.by[sid], lcfs.Ino(n))
			o.drop(sid, lcfs.Ino(n), dir)
		}
	}
}

func (o *Opens) drop(sid lcfs.SessionID, ino, dir lcfs.Ino) {
	if o.count[ino]--; o.count[ino] == 0 {
		delete(o.count, ino)
	}
	if o.dirs[dir][sid]--; o.dirs[dir][sid] == 0 {
		delete(o.dirs[dir], sid)
	}
	if len(o.dirs[dir]) == 0 {
		delete(o.dirs, dir)
	}
}

// Replace sets the complete list of inodes that the session holds open.
func (o *Opens) Replace(sid lcfs.SessionID, list []Opened) {
	o.KeepOnly(sid, list)
	if len(list) > 0 {
		o.Add(sid, list...)
	}
}

// KeepOnly removes the session's inodes that are not in a list. The others keep their directories,
// which the list lacks while their first commit is under way.
func (o *Opens) KeepOnly(sid lcfs.SessionID, list []Opened) {
	isListed := make(map[lcfs.Ino]bool, len(list))
	for _, n := range list {
		isListed[n.Ino] = true
	}
	for ino := range o.by[sid] {
		if !isListed[ino] {
			o.Remove(sid, uint64(ino))
		}
	}
	if o.Len(sid) == 0 {
		delete(o.by, sid)
	}
}

// Elsewhere reports whether another session holds anything open that a lease on dir covers.
func (o *Opens) Elsewhere(dir lcfs.Ino, sid lcfs.SessionID) bool {
	others := len(o.dirs[dir])
	if o.dirs[dir][sid] > 0 {
		others--
	}
	return others > 0
}

// listElsewhere returns the inodes under the lease on dir that other sessions hold open. ok is
// false if these sessions have too many open inodes.
func (o *Opens) listElsewhere(dir lcfs.Ino, sid lcfs.SessionID) (open []lcfs.Ino, ok bool) {
	others := maps.Keys(o.dirs[dir])
	if dir == lcfs.WholeVolume {
		others = maps.Keys(o.by)
	}
	examined := 0
	for other := range others {
		if other == sid {
			continue
		}
		if examined += o.Len(other); examined > maxExaminedOpens {
			return nil, false
		}
		for ino, home := range o.by[other] {
			if home == dir || dir == lcfs.WholeVolume {
				open = append(open, ino)
			}
		}
	}
	slices.Sort(open)
	return slices.Compact(open), true
}

// Held reports whether any session holds the inode open.
func (o *Opens) Held(ino lcfs.Ino) bool { return o.count[ino] > 0 }

// BeginFree reports whether an inode without names may be freed. If so, no session can open it
// until EndFree is called.
func (o *Opens) BeginFree(ino lcfs.Ino) bool {
	if o.Held(ino) {
		return false
	}
	o.freed[ino] = struct{}{}
	return true
}

// EndFree ends the block that BeginFree set, whether or not the inode was freed.
func (o *Opens) EndFree(ino lcfs.Ino) { delete(o.freed, ino) }

// Freeing reports whether the inode is being freed.
func (o *Opens) Freeing(ino lcfs.Ino) bool {
	_, ok := o.freed[ino]
	return ok
}

// HeldBy reports whether the session holds the inode open.
func (o *Opens) HeldBy(sid lcfs.SessionID, ino lcfs.Ino) bool {
	_, ok := o.by[sid][ino]
	return ok
}

// All lists the inodes that the session holds open.
func (o *Opens) All(sid lcfs.SessionID) []lcfs.Ino { return slices.Collect(maps.Keys(o.by[sid])) }

// Len returns the number of inodes that the session holds open.
func (o *Opens) Len(sid lcfs.SessionID) int { return len(o.by[sid]) }
