package editstest

import (
	"cmp"
	"fmt"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"lcfs/fs/internal/edits"
	"lcfs/fs/internal/snapshotfs"
	"lcfs/internal/undoplan"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// machines has the names by edits.MachineID. Each machine creates inodes in the range with its id.
var machines = []string{"unknown", "pc", "laptop", "desk"}

// Volume is a volume with its masters. Its methods panic at a mistake in the script.
type Volume struct {
	now       *Moment
	snapshots []*Moment
	created   lcfs.Ino // inodes so far

	commit    edits.Edit // the machine, the order and the time of the present change
	edits     []edits.Edit
	public    map[lcfs.Ino]bool // the inodes that are not private
	first     uint64            // see edits.List
	forgotten map[uint64]int64

	hooks            []hook
	counts           map[string]int
	requests, failAt int
}

// Moment is the present or a snapshot.
type Moment struct {
	snapshotfs.Info // zero in the present
	v               *Volume
	inodes          map[lcfs.Ino]*inode
}

type inode struct {
	meta.Inode
	content string
	xattrs  map[string]string
	names   map[string]lcfs.Ino
	stamp   string // of the last name that has set it aside
}

func newVolume(failAt int) *Volume {
	v := &Volume{public: map[lcfs.Ino]bool{}, first: 1, forgotten: map[uint64]int64{}, counts: map[string]int{},
		failAt: failAt}
	root := &inode{Inode: meta.Inode{Ino: lcfs.RootIno, Parent: lcfs.RootIno, Mode: meta.TypeDir | 0o755, Nlink: 1},
		xattrs: map[string]string{}, names: map[string]lcfs.Ino{}}
	v.now = &Moment{v: v, inodes: map[lcfs.Ino]*inode{root.Ino: root}}
	return v
}

func (v *Volume) takeSnapshot() {
	number := uint64(len(v.snapshots) + 1)
	s := &Moment{snapshotfs.Info{Number: number, Name: fmt.Sprint("s", number), Taken: time.Now()}, v,
		map[lcfs.Ino]*inode{}}
	for ino, n := range v.now.inodes {
		s.inodes[ino], v.public[ino] = &inode{n.Inode, n.content, maps.Clone(n.xattrs), maps.Clone(n.names), ""}, true
	}
	v.snapshots = append(v.snapshots, s)
}

// Snapshots returns the oldest snapshot first.
func (v *Volume) Snapshots() []*Moment { return v.snapshots }

// FindMoment returns the snapshot with a name, or the present for "" and "now".
func (v *Volume) FindMoment(name string) *Moment {
	if name == "" || name == "now" {
		return v.now
	}
	return v.snapshots[slices.IndexFunc(v.snapshots, func(s *Moment) bool { return s.Name == name })]
}

// Stat returns the inode at PATH or at SNAPSHOT:PATH, or the zero inode.
func (v *Volume) Stat(at string) meta.Inode { return cmp.Or(v.findInode(at), &inode{}).Inode }

func (v *Volume) findInode(at string) *inode {
	m := v.now
	if name, rest, ok := strings.Cut(at, ":"); ok {
		m, at = v.FindMoment(name), rest
	}
	n := m.inodes[lcfs.RootIno]
	for name := range strings.SplitSeq(at, "/") {
		if n != nil && name != "" && name != "." {
			n = m.inodes[n.names[name]]
		}
	}
	return n
}

// Change makes one change on a machine. A new name gets its missing directories. OLD may be
// SNAPSHOT:PATH in cp and like.
//
//	write PATH [TEXT]      creates or overwrites a file; the default is a new text of one size
//	touch PATH             sets the mtime to the present
//	symlink PATH TEXT
//	mkdir PATH
//	rm PATH                removes a name, and all below it
//	mv OLD NEW, ln OLD NEW, swap PATH PATH
//	cp OLD NEW             creates a copy with the mtime and the permissions, but no names in it
//	set PATH KEY=VALUE…    mode, uid, gid, rdev, mtime, ctime, like=OLD (all permissions),
//	                       project=NUMBER, parent=PATH, or an extended attribute
func (v *Volume) Change(machine string, change ...string) {
	at, other := change[1], change[len(change)-1]
	if change[0] == "rm" {
		for _, name := range slices.Sorted(maps.Keys(v.findInode(at).names)) {
			v.Change(machine, "rm", at+"/"+name)
		}
	}
	time.Sleep(time.Second)
	v.commit = edits.Edit{Machine: edits.MachineID(slices.Index(machines, machine)), Order: v.commit.Order + 1,
		Snapshot: uint64(len(v.snapshots)), Time: time.Now()}
	switch n := v.findInode(at); change[0] {
	case "write":
		if len(change) == 2 {
			other = fmt.Sprintf("%04d", v.commit.Order)
		}
		if n == nil {
			n = v.createInode(at, meta.TypeFile|0o644)
		}
		v.setContent(n, other)
	case "touch":
		v.setMtime(n, v.commit.Time)
	case "symlink":
		v.setContent(v.createInode(at, meta.TypeSymlink|0o777), other)
	case "mkdir":
		v.createInode(at, meta.TypeDir|0o755)
	case "rm":
		v.removeName(at)
	case "mv":
		if v.findInode(other) != nil {
			v.removeName(other)
		}
		v.addName(other, v.removeName(at))
	case "ln":
		v.addName(other, n)
	case "swap":
		second := v.removeName(other)
		v.addName(other, v.removeName(at))
		v.addName(at, second)
	case "cp":
		c := v.createInode(other, n.Mode)
		c.content, c.Size, c.Mtime, c.Rdev = n.content, n.Size, n.Mtime, n.Rdev
		c.copyPermissions(n)
	case "set":
		_, options := splitOptions(change)
		v.setAttrs(n, options)
	default:
		panic("unknown change " + change[0])
	}
}

func (n *inode) copyPermissions(like *inode) {
	n.Mode = n.Mode&meta.TypeMask | like.Mode&^meta.TypeMask
	n.UID, n.GID, n.xattrs = like.UID, like.GID, maps.Clone(like.xattrs)
}

func (v *Volume) setContent(n *inode, text string) {
	n.content, n.Size, n.Mtime = text, int64(len(text)), v.commit.Time.UnixNano()
	v.recordEdit(edits.Content, n, 0, "")
}

func (v *Volume) setMtime(n *inode, to time.Time) {
	n.Mtime, v.commit.OnlyTimes = to.UnixNano(), true
	v.recordEdit(edits.Content, n, 0, "")
	v.commit.OnlyTimes = false
}

func (v *Volume) setAttrs(n *inode, options map[string]string) {
	for key, value := range options {
		number, _ := strconv.ParseUint(value, 8, 32)
		switch key {
		case "mode":
			n.Mode = n.Mode&meta.TypeMask | uint32(number)
		case "uid":
			n.UID = uint32(number)
		case "gid":
			n.GID = uint32(number)
		case "like":
			n.copyPermissions(v.findInode(value))
		case "rdev":
			n.Rdev = uint32(number)
		case "project":
			n.Quota = lcfs.Ino(number)
		case "parent":
			n.Parent = v.findInode(value).Ino
		case "mtime":
			v.setMtime(n, ParseTime(value))
			continue
		case "ctime": // by a wrong clock
			defer func() { n.Ctime = ParseTime(value).UnixNano() }()
			continue
		default:
			n.xattrs[key] = value
		}
		v.recordEdit(edits.Permissions, n, 0, "")
	}
}

func (v *Volume) ensureDir(at string) *inode {
	if dir := v.findInode(at); dir != nil {
		return dir
	}
	return v.createInode(at, meta.TypeDir|0o755)
}

func (v *Volume) createInode(at string, mode uint32) *inode {
	dir, now := v.ensureDir(path.Dir(at)), v.commit.Time.UnixNano()
	v.created++
	n := &inode{Inode: meta.Inode{Ino: lcfs.Ino(v.commit.Machine)*lcfs.InoRange + v.created, Mode: mode,
		Parent: dir.Ino, Quota: dir.Quota, Btime: now, Mtime: now},
		xattrs: map[string]string{}, names: map[string]lcfs.Ino{}}
	v.addName(at, n)
	return n
}

func (v *Volume) addName(at string, n *inode) {
	dir, name := v.ensureDir(path.Dir(at)), path.Base(at)
	if !dir.IsDir() || dir.names[name] != 0 {
		panic("the name " + at + " is not free")
	}
	if dir.names[name], v.now.inodes[n.Ino] = n.Ino, n; n.IsDir() {
		n.Parent = dir.Ino
	}
	if _, stamp := undoplan.CutStamp(name); stamp != "" && stamp != n.stamp && (n.stamp == "" || !n.IsDir()) {
		n.Atime, n.stamp = v.commit.Time.UnixNano(), stamp
	}
	n.Nlink++
	v.touchInode(dir)
	v.recordEdit(edits.Link, n, dir.Ino, name)
}

func (v *Volume) removeName(at string) *inode {
	dir, n := v.findInode(path.Dir(at)), v.findInode(at)
	delete(dir.names, path.Base(at))
	if n.Nlink--; n.Nlink == 0 {
		delete(v.now.inodes, n.Ino)
	}
	v.touchInode(dir)
	v.recordEdit(edits.Unlink, n, dir.Ino, path.Base(at))
	return n
}

func (v *Volume) touchInode(n *inode) { n.V, n.Ctime = n.V+1, v.commit.Time.UnixNano() }

// recordEdit follows master/internal/state/edit_record.go, without its limits.
func (v *Volume) recordEdit(kind edits.Kind, n *inode, dir lcfs.Ino, name string) {
	v.touchInode(n)
	e := v.commit
	e.Kind, e.Ino, e.IsDir, e.Dir, e.Name = kind, n.Ino, n.IsDir(), dir, name
	if v.first == 0 || e.Snapshot < v.first || !v.public[n.Ino] && findCreator(n.Ino) == e.Machine {
		return
	}
	v.public[n.Ino], v.public[dir] = true, true
	for i, old := range slices.Backward(v.edits) {
		if old.Snapshot != e.Snapshot || old.Dir != dir || old.Name != name {
			continue
		}
		isOwn := old.Ino == e.Ino && old.Machine == e.Machine
		if dir == 0 && isOwn && old.Kind == kind && (old.OnlyTimes || !e.OnlyTimes) && !v.isFirstOverwritten(i) {
			v.edits = slices.Delete(v.edits, i, i+1)
			continue
		}
		if kind == edits.Unlink && isOwn && old.Kind == edits.Link { // the two cancel each other
			v.edits = slices.Delete(v.edits, i, i+1)
			return
		}
		if dir != 0 {
			break
		}
	}
	v.edits = append(v.edits, e)
}

// isFirstOverwritten reports whether edit i is its machine's first write to the inode after the
// snapshot, and another machine has written since.
func (v *Volume) isFirstOverwritten(i int) bool {
	e := v.edits[i]
	isWrite := func(own bool) func(edits.Edit) bool {
		return func(o edits.Edit) bool {
			return o.Kind == edits.Content && !o.OnlyTimes && o.Ino == e.Ino && o.Snapshot == e.Snapshot &&
				(o.Machine == e.Machine) == own
		}
	}
	return slices.IndexFunc(v.edits, isWrite(true)) == i && slices.ContainsFunc(v.edits[i:], isWrite(false))
}

// findCreator gives the first range, with the root, to laptop.
func findCreator(ino lcfs.Ino) edits.MachineID { return edits.MachineID(cmp.Or(ino/lcfs.InoRange, 2)) }
