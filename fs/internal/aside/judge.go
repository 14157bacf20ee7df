package aside

import (
	"cmp"
	"slices"
	"time"

	"lcfs/fs/internal/diff"
	"lcfs/fs/internal/edits"
	"lcfs/fs/internal/ops"
	"lcfs/fs/internal/snapshotfs"
	"lcfs/internal/undoplan"
	"lcfs/pkg/lcfs"
)

const (
	none = -1 // as the index of a snapshot
	// zoneSpread is the most by which the time zones of two machines differ.
	zoneSpread = 26 * time.Hour
)

type linkKey struct {
	dir, ino lcfs.Ino
	name     string
}

type inodeAt struct {
	snapshot int
	ino      lcfs.Ino
}

// judge holds the facts about the names of one page.
type judge struct {
	*walker
	culprit []edits.MachineID
	base    int

	open     map[lcfs.Ino]string
	attrs    map[lcfs.Ino]ops.Attr
	links    map[linkKey]*edits.Edit
	changes  map[lcfs.Ino][]*edits.Edit // of the content, the oldest first
	old      map[inodeAt]ops.Attr
	faulty   map[inodeAt]bool // the snapshot none is the present
	creators map[lcfs.Ino]edits.MachineID
}

func (w *walker) judgeNames() (err error) {
	j := &judge{walker: w, base: none, links: map[linkKey]*edits.Edit{}, changes: map[lcfs.Ino][]*edits.Edit{},
		old: map[inodeAt]ops.Attr{}, faulty: map[inodeAt]bool{}, creators: map[lcfs.Ino]edits.MachineID{}}
	if w.Machine != "" {
		if j.culprit, err = w.Machines.Find(w.Machine); err != nil {
			return err
		}
		if j.base, err = j.findBase(); err != nil {
			return err
		}
	}
	if len(w.names) == 0 {
		return nil
	}
	if err := j.readPresent(); err != nil {
		return err
	}
	for _, n := range w.names {
		j.dateName(n)
	}
	if err := j.readSnapshots(); err != nil {
		return err
	}
	for _, n := range w.names {
		a, lives := j.attrs[n.Ino]
		isGone := !lives && !j.faulty[inodeAt{none, n.Ino}]
		if !n.shown || isGone {
			continue
		}
		f := undoplan.AsideFile{Links: a.Nlink,
			File: undoplan.File{Path: undoplan.Path(n.path), Dir: uint64(n.dir), Version: VersionOf(a)}}
		f.Ino = uint64(n.Ino) // also of a damaged inode
		if err := j.judgeFile(n, &f); err != nil {
			return err
		}
		w.page.Files = append(w.page.Files, f)
	}
	return nil
}

// VersionOf returns the facts by which a clean-up knows a file again.
func VersionOf(a ops.Attr) undoplan.Version {
	return undoplan.Version{Ino: uint64(a.Ino), Size: a.Size, Mtime: a.Mtime, Ctime: a.Ctime, Mode: a.Mode}
}

// IsUnreadable reports whether a read has failed for damage, or for a project without snapshots.
func IsUnreadable(err error) bool { return diff.IsOmitted(err) || lcfs.KindOf(err) == lcfs.Corrupt }

// findBase returns the snapshot since which the edits count. It may be much older than Begin, or be
// none in a young volume.
func (j *judge) findBase() (int, error) {
	base := none
	for i, s := range j.Snapshots {
		if s.Name == j.Snapshot {
			return i, nil
		}
		if !s.Taken.After(j.Begin) {
			base = i
		}
	}
	if j.Begin.IsZero() {
		return none, lcfs.Errorf("find a snapshot", lcfs.NotFound, "snapshot %s has been deleted", j.Snapshot)
	}
	return base, nil
}

// readPresent asks for the open files first: a file that is closed by then has its edits.
func (j *judge) readPresent() (err error) {
	var inos, files, subjects []lcfs.Ino
	for _, n := range j.names {
		inos, subjects = append(inos, n.Ino), append(subjects, n.dir)
		if !isDir(n.Entry) {
			files = append(files, n.Ino)
		}
		if n.successor != 0 && j.Machine != "" {
			inos = append(inos, n.successor)
		}
		if j.creators[n.Ino], err = j.Edits.FindCreator(j.ctx, n.Ino); err != nil {
			return err
		}
		j.links[linkKey{n.dir, n.Ino, n.Name}] = nil
	}
	if j.open, err = j.FindOpen(j.ctx, files); err != nil {
		return err
	}
	if j.attrs, err = j.readAttrs(none, inos); err != nil {
		return err
	}
	var since uint64
	if j.base != none {
		since = j.Snapshots[j.base].Number
	}
	subjects = slices.Compact(slices.Sorted(slices.Values(append(subjects, files...))))
	list, err := j.Edits.Read(j.ctx, since, subjects...)
	for _, e := range list.Edits {
		key := linkKey{e.Dir, e.Ino, e.Name}
		if _, wanted := j.links[key]; wanted && e.Kind == edits.Link {
			j.links[key] = &e
		} else if e.Kind == edits.Content {
			j.changes[e.Ino] = append(j.changes[e.Ino], &e)
		}
	}
	if list.Forgotten[0] > 0 { // the write of another machine may be missing
		j.culprit = nil
	}
	return err
}

// readAttrs reads inodes in a snapshot, or for none in the present.
func (j *judge) readAttrs(snapshot int, inos []lcfs.Ino) (_ map[lcfs.Ino]ops.Attr, err error) {
	m := j.Present
	if snapshot != none {
		if m, err = j.OpenSnapshot(j.ctx, snapshot); err != nil {
			return nil, err
		}
	}
	return diff.ReadAttrsDespite(j.ctx, m, inos, IsUnreadable,
		func(ino lcfs.Ino, _ error) { j.faulty[inodeAt{snapshot, ino}] = true })
}

// dateName finds out when a name was set aside, and whether it has arrived after that.
func (j *judge) dateName(n *name) {
	a, link := j.attrs[n.Ino], j.links[linkKey{n.dir, n.Ino, n.Name}]
	if n.parent != nil {
		n.since, n.arrival = n.parent.since, n.parent.arrival
		// A rename changes only the ctime. The names in a directory change its mtime, too.
		since := n.since.time.UnixNano()
		dir := j.attrs[n.dir]
		isLinked := !a.IsDir() && a.Nlink > 1 && min(a.Ctime, dir.Mtime) >= since && dir.Mtime <= dir.Ctime
		// After a further rename of the directory, only the times tell.
		if link != nil && (n.since.precedes(link) ||
			n.since.isMarked && a.IsDir() && min(a.Ctime, link.Time.UnixNano()) >= since) {
			n.arrival = link
		} else if link == nil && (a.Btime >= since || isLinked || a.IsDir() && a.Ctime >= since && a.Ctime != a.Mtime) {
			n.arrival = cmp.Or(n.arrival, &edits.Edit{Machine: j.creators[n.Ino]})
		}
	}
	if _, stamp := undoplan.CutStamp(n.Name); stamp != "" {
		at, _ := time.ParseInLocation(undoplan.AsideLayout, stamp, j.Now.Location())
		if at.After(j.Now.Add(zoneSpread)) { // no run has given this name
			n.arrival = cmp.Or(link, &edits.Edit{Machine: j.creators[n.Ino]})
		}
		mark := time.Unix(0, a.Atime) // unless an older mount has renamed it, or a program has set it
		// A directory keeps its first mark under any later name.
		isMark := a.Atime > a.Btime && a.Atime != a.Mtime &&
			(mark.Sub(at).Abs() < zoneSpread || a.IsDir() && (link != nil || mark.Before(at)))
		switch {
		case isMark && (link == nil || mark.Before(link.Time)):
			at = mark
		case link != nil:
			at = link.Time
		}
		// later changes raise the ctime
		n.since = asideSince{top: n.Ino, stamp: stamp, link: link, isMarked: isMark,
			time: time.Unix(0, min(a.Ctime, at.UnixNano()))}
	}
}

// precedes reports whether an edit may be from after the setting aside. If the rename has no edit,
// the inode was still private, or the rename is older than all edits.
func (s asideSince) precedes(e *edits.Edit) bool { return s.link == nil || e.Order >= s.link.Order }

// findLateChange returns the edit by which a file has changed since it was set aside, or nil.
func (j *judge) findLateChange(n *name) *edits.Edit {
	if list := j.changes[n.Ino]; len(list) > 0 && n.since.precedes(list[len(list)-1]) {
		return list[len(list)-1]
	}
	a, machine := j.attrs[n.Ino], j.creators[n.Ino]
	if link := j.links[linkKey{n.dir, n.Ino, n.Name}]; link != nil || len(j.changes[n.Ino]) > 0 { // it is not private
		if !n.since.isMarked { // otherwise the times also tell of a write before a further rename
			return nil
		}
		machine = cmp.Or(link, &edits.Edit{Machine: machine}).Machine
	}
	var isLate bool
	switch since := n.since.time.UnixNano(); {
	case n.Ino == n.since.top && a.Mtime == a.Ctime: // the rename has changed only the ctime
		isLate = true
	case a.Nlink > 1: // its other names change the ctime, too
		isLate = a.Mtime >= since && a.Mtime <= a.Ctime
	case n.Ino == n.since.top:
		isLate = a.Ctime != a.Atime
	default:
		isLate = a.Ctime >= since
	}
	if !isLate {
		return nil
	}
	return &edits.Edit{Machine: machine, Time: time.Unix(0, a.Ctime)}
}

// findSnapshot returns the newest snapshot up to a number, or none.
func (j *judge) findSnapshot(number uint64) int {
	i, _ := slices.BinarySearchFunc(j.Snapshots, number+1,
		func(s snapshotfs.Info, number uint64) int { return cmp.Compare(s.Number, number) })
	return i - 1
}

// history describes the writes to a file. Touches do not count.
type history struct {
	writer  edits.MachineID // of the present version
	written time.Time       // of the last write with an edit
	foreign *edits.Edit     // the last write that is not the culprit's
	below   int             // the newest snapshot before the culprit's last run of writes, or none
	copyIn  int             // the last snapshot before the setting aside, unless a write has followed it
}

func (j *judge) readHistory(n *name) history {
	h := history{writer: j.creators[n.Ino], below: none, copyIn: len(j.Snapshots) - 1}
	if n.since.link != nil {
		h.copyIn = j.findSnapshot(n.since.link.Snapshot)
	}
	for n.since.link == nil && h.copyIn != none && !j.Snapshots[h.copyIn].Taken.Before(n.since.time) {
		h.copyIn--
	}
	for _, e := range j.changes[n.Ino] {
		if e.OnlyTimes {
			continue
		}
		before := j.findSnapshot(e.Snapshot)
		if h.writer, h.written = e.Machine, e.Time; before >= h.copyIn {
			h.copyIn = none
		}
		if !slices.Contains(j.culprit, e.Machine) {
			h.foreign, h.below = e, none
		} else if h.below == none {
			h.below = before
		}
	}
	return h
}

// readSnapshots reads each file in the few snapshots on which its verdict depends.
func (j *judge) readSnapshots() error {
	wanted := map[int][]lcfs.Ino{}
	for _, n := range j.names {
		if !isDir(n.Entry) && j.Enters == nil {
			h := j.readHistory(n)
			for _, snapshot := range slices.Compact([]int{h.below, j.base, h.copyIn}) {
				wanted[snapshot] = append(wanted[snapshot], n.Ino)
			}
		}
	}
	delete(wanted, none)
	for snapshot, inos := range wanted {
		attrs, err := j.readAttrs(snapshot, inos)
		if err != nil {
			return err
		}
		for ino, a := range attrs {
			j.old[inodeAt{snapshot, ino}] = a
		}
	}
	return nil
}

// judgeFile applies the rules of doc.go.
func (j *judge) judgeFile(n *name, f *undoplan.AsideFile) error {
	h, late := j.readHistory(n), j.findLateChange(n)
	_, isOld := j.old[inodeAt{j.base, n.Ino}]
	isOwn := !isOld && slices.Contains(j.culprit, j.creators[n.Ino])
	f.Machine = j.Machines.Name(h.writer)
	isOfRun := j.Until == "" || n.since.stamp == j.Until
	switch machine, isOpen := j.open[n.Ino]; {
	case isOpen:
		f.Verdict, f.Machine = undoplan.IsOpen, machine
	case j.faulty[inodeAt{none, n.Ino}] || j.faulty[inodeAt{j.base, n.Ino}]:
		f.Verdict, f.Machine = undoplan.IsUnknown, ""
	case n.arrival != nil:
		f.Verdict, f.Machine = undoplan.HasArrived, j.Machines.Name(n.arrival.Machine)
	case isDir(n.Entry):
		f.Verdict, f.Machine = undoplan.IsDirectory, ""
	case late != nil:
		f.Verdict, f.Machine, f.Time = undoplan.HasChanged, j.Machines.Name(late.Machine), late.Time
	case j.Enters != nil:
		f.Verdict = undoplan.IsOnlyCopy
	case isOfRun && j.isDamage(n.Ino, h, isOwn) && !j.isEarlierWork(n, h):
		f.Verdict = undoplan.IsDamage
	default:
		f.Verdict = undoplan.IsOnlyCopy
		return j.findCopy(n.Ino, h, f)
	}
	return nil
}

// isEarlierWork reports whether a file holds work from between the base and Begin.
func (j *judge) isEarlierWork(n *name, h history) bool {
	a := j.attrs[n.Ino]
	written := time.Unix(0, max(a.Mtime, a.Btime))
	if mtime := time.Unix(0, a.Mtime); j.base != none && mtime.After(j.Snapshots[j.base].Taken) {
		written = mtime // a restored copy is younger than its work
	}
	if cmp.Or(h.written, written).Before(j.Begin) {
		return true
	}
	// A file that the base lacks may have only grown since Begin. A successor from its own lifetime
	// shows that the run has brought the earlier work back, from a brief snapshot.
	_, isOld := j.old[inodeAt{j.base, n.Ino}]
	isRestored := j.attrs[n.successor].Mtime >= a.Btime
	return !isOld && !isRestored && time.Unix(0, a.Btime).Before(j.Begin)
}

// isDamage reports whether a file holds only the culprit's work, and versions that snapshots have.
func (j *judge) isDamage(ino lcfs.Ino, h history, isOwn bool) bool {
	if h.foreign == nil && isOwn {
		return true
	}
	_, isSaved := j.old[inodeAt{h.below, ino}]
	return isSaved && (h.foreign == nil || h.foreign.Snapshot < j.Snapshots[h.below].Number)
}

// findCopy compares the bytes, because edits say only who has written.
func (j *judge) findCopy(ino lcfs.Ino, h history, f *undoplan.AsideFile) error {
	if h.below != none && !j.isDamage(ino, h, false) { // name the machine whose work lies below
		f.Machine = j.Machines.Name(cmp.Or(h.foreign, &edits.Edit{Machine: j.creators[ino]}).Machine)
	}
	was, ok := j.old[inodeAt{h.copyIn, ino}]
	is := j.attrs[ino]
	if !ok || was.Size != is.Size {
		return nil
	}
	same, err := j.SameContent(j.ctx, h.copyIn, was, is)
	if same {
		f.Verdict, f.CopyIn = undoplan.HasCopy, j.Snapshots[h.copyIn].Name
	}
	return err
}
