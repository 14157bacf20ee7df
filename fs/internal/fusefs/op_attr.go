package fusefs

import (
	"strings"
	"unsafe"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"lcfs/fs/internal/caller"
	"lcfs/fs/internal/ops"
	"lcfs/fs/internal/snapshotfs"
	"lcfs/pkg/lcfs"
)

func (fs *filesystem) getattr(r *request) error {
	forRead := argsOf[fuse.GetAttrIn](r).Flags()&fuse.FUSE_GETATTR_FH != 0
	if forRead {
		defer fs.files.handles.noteGetattr(r.ino(), r.thread)()
	}
	if fs.creators.take(r.ino(), r.thread) {
		_ = r.guard.BeginChange() // after an interruption, stat fails or has no need to wait
	}
	a, err := fs.stat(r, !forRead)
	if err != nil {
		return err
	}
	// With fs.protected_hardlinks, link asks for its source's attributes. For a file without a name
	// it would fail at once, and ops.Volume.LinkForKernel could not have the source looked up
	// again. Temporary files, which are open for reading and writing, are spared the look into
	// /proc.
	if !forRead && ops.IsRemovedFile(&a) && !fs.files.handles.isMappable(a.Ino) && caller.IsLinking(r.thread) {
		a.Nlink, a.Trust = 1, 0
	}
	r.answerAttr(&a)
	return nil
}

// stat returns the attributes for an answer, and adapts the kernel's cache to them. shown says
// whether a program sees them, and not only the kernel.
func (fs *filesystem) stat(r *request, shown bool) (ops.Attr, error) {
	const mostTries = 8 // a program that truncates all the time must not make stat hang
	resizes, hasTurn := &fs.files.handles.resizes, false
	for try := 1; ; try++ {
		cuts := resizes.cuts.Load()
		a, err := fs.cutOff.stat(r, fs.treeOf(r.ino()))
		if err != nil {
			return a, err
		}
		hasTurn = hasTurn || (shown && fs.files.handles.takeModeTurn(&a))
		if hasTurn {
			a.Trust = 0 // the next read asks again, and drops the pages
		} else {
			fs.dropStaleCache(r, &a)
		}
		if !shown {
			return a, nil
		}
		resizes.raiseKernelSize(r, &a, cuts)
		if !resizes.isInDoubt(&a, cuts) || try == mostTries {
			return a, nil
		}
	}
}

func (r *request) answerAttr(a *ops.Attr) {
	out := resultOf[fuse.AttrOut](r)
	out.SetTimeout(r.attrTimeout(a))
	r.fillAttr(a, &out.Attr)
}

// statx replaces getattr when a program asks for the birth time.
func (fs *filesystem) statx(r *request) error {
	a, err := fs.stat(r, true)
	if err != nil {
		return err
	}
	var basic fuse.Attr
	r.fillAttr(&a, &basic)
	out := resultOf[fuse.StatxOut](r)
	out.SetTimeout(r.attrTimeout(&a))
	out.Mask = unix.STATX_BASIC_STATS | unix.STATX_BTIME
	out.Ino, out.Mode, out.Nlink, out.Uid, out.Gid = basic.Ino, uint16(basic.Mode), basic.Nlink, basic.Uid, basic.Gid
	out.Size, out.Blocks, out.Blksize = basic.Size, basic.Blocks, basic.Blksize
	dev := uint64(basic.Rdev)
	out.RdevMajor, out.RdevMinor = unix.Major(dev), unix.Minor(dev)
	out.Atime.Sec, out.Atime.Nsec = splitTime(a.Atime)
	out.Btime.Sec, out.Btime.Nsec = splitTime(a.Btime)
	out.Ctime.Sec, out.Ctime.Nsec = splitTime(a.Ctime)
	out.Mtime.Sec, out.Mtime.Nsec = splitTime(a.Mtime)
	return nil
}

func (fs *filesystem) setattr(r *request) error {
	in := argsOf[fuse.SetAttrIn](r)
	var c ops.Change
	if mode, ok := in.GetMode(); ok {
		c.Mode = &mode
	}
	if uid, ok := in.GetUID(); ok {
		c.UID = &uid
	}
	if gid, ok := in.GetGID(); ok {
		c.GID = &gid
	}
	c, err := r.conn.owners.StoredChange(c)
	if err != nil {
		return err
	}
	if size, ok := in.GetSize(); ok {
		s := int64(size)
		c.Size = &s
		fh, _ := in.GetFh()
		fs.files.handles.resizes.begin(r, r.ino(), fh)
	}
	c.Atime = timeToSet(in, fuse.FATTR_ATIME, fuse.FATTR_ATIME_NOW, in.Atime, in.Atimensec)
	c.Mtime = timeToSet(in, fuse.FATTR_MTIME, fuse.FATTR_MTIME_NOW, in.Mtime, in.Mtimensec)
	c.DropPrivileges = in.Valid&fuse.FATTR_KILL_SUIDGID != 0
	var a ops.Attr
	err = fs.vol.ChangeEvenIfReplaced(r.call, r.ino(), func() (err error) {
		a, err = fs.vol.SetAttr(r.call, r.ino(), c)
		return err
	})
	if err != nil {
		return err
	}
	if r.ino() == r.conn.top {
		fs.cutOff.noteChange(r)
		a.Trust = 0 // the lease may have ended meanwhile
	}
	if c.Size != nil {
		fs.files.handles.noteTruncation(r, a.Ino, a.Size)
	}
	if c.Size == nil || !fs.files.handles.isMappable(a.Ino) {
		// otherwise the kernel may have pages to write back, and holds them until this answer
		fs.dropStaleCache(r, &a)
	} else {
		fs.files.handles.noteGrowth(a.Ino, uint64(a.Size))
	}
	r.answerAttr(&a)
	return nil
}

func timeToSet(in *fuse.SetAttrIn, set, now uint32, sec uint64, nsec uint32) *int64 {
	t := ops.JoinTime(int64(sec), int64(nsec))
	switch {
	case in.Valid&now != 0:
		t = ops.Now
	case in.Valid&set == 0:
		return nil
	}
	return &t
}

func (fs *filesystem) getxattr(r *request) error {
	name := nameAfter[fuse.GetXAttrIn](r)
	if name == QueryHealth || name == QueryFlush || name == QueryRest {
		return fs.answerQuery(r, name)
	}
	if isTopQuery(name) {
		return fs.answerTopQuery(r, name)
	}
	value, err := fs.cutOff.getXattr(r, fs.treeOf(r.ino()), name)
	return r.answerXattr(r.conn.owners.LocalXattr(name, value), err)
}

// answerXattr answers with a value, or only with its length if the request's size is 0.
func (r *request) answerXattr(value []byte, err error) error {
	size := argsOf[fuse.GetXAttrIn](r).Size
	switch {
	case err != nil:
		return err
	case size == 0:
		resultOf[fuse.GetXAttrOut](r).Size = uint32(len(value))
	case int(size) < len(value):
		return unix.ERANGE
	default:
		r.n = copy(r.payload(size), value)
	}
	return nil
}

func (fs *filesystem) listxattr(r *request) error {
	list, err := fs.cutOff.listXattr(r, fs.treeOf(r.ino()))
	var all []byte
	if len(list) > 0 {
		all = []byte(strings.Join(list, "\x00") + "\x00")
	}
	return r.answerXattr(all, err)
}

func (fs *filesystem) setxattr(r *request) error {
	in := argsOf[fuse.SetXAttrIn](r)
	behind := unsafe.Offsetof(in.SetXAttrFlags) // an old kernel does not send the rest
	if r.conn.longSetxattr {
		behind = unsafe.Sizeof(*in)
	}
	name, at := r.stringAt(behind)
	if uint64(at)+uint64(in.Size) > uint64(r.length()) {
		return unix.EINVAL
	}
	if name == accessACL {
		fs.files.handles.noteSetACL(r.ino())
	}
	// not nil: a nil value removes the attribute
	value := r.conn.owners.StoredXattr(name, append(make([]byte, 0, in.Size), r.in[at:][:in.Size]...))
	return fs.changeXattr(r, func() error {
		if r.conn.longSetxattr && in.SetXAttrFlags&fuse.SETXATTR_ACL_KILL_SGID != 0 {
			return fs.vol.SetACL(r.call, r.ino(), name, value, true)
		}
		return fs.vol.SetXattr(r.call, r.ino(), name, value, in.Flags)
	})
}

func (fs *filesystem) removexattr(r *request) error {
	name := nameAfter[fuse.InHeader](r)
	return fs.changeXattr(r, func() error { return fs.vol.SetXattr(r.call, r.ino(), name, nil, 0) })
}

// changeXattr runs a change of extended attributes, which also changes the inode's other
// attributes.
func (fs *filesystem) changeXattr(r *request, change func() error) error {
	err := fs.vol.ChangeEvenIfReplaced(r.call, r.ino(), change)
	if err == nil {
		r.noteChange(false)
		r.noteChange(true, r.ino())
		if r.ino() == r.conn.top {
			fs.cutOff.noteChange(r)
		}
	}
	return err
}

func (fs *filesystem) statfs(r *request) error {
	ino := r.ino()
	if snapshotfs.IsNode(ino) {
		ino = r.conn.top
	}
	f, err := fs.cutOff.statFS(r, ino)
	if err != nil {
		return err
	}
	const unit = 4096
	out := resultOf[fuse.StatfsOut](r)
	out.Bsize, out.Frsize, out.NameLen = unit, unit, lcfs.MaxName
	out.Blocks, out.Bfree, out.Bavail = f.Capacity/unit, f.Free/unit, f.Available/unit
	out.Ffree = 1 << 40
	if f.FreeInodes != nil {
		out.Ffree = *f.FreeInodes
	}
	out.Files = f.Inodes + out.Ffree
	return nil
}

func (r *request) fillAttr(a *ops.Attr, out *fuse.Attr) {
	out.Ino, out.Mode, out.Nlink, out.Rdev = uint64(a.Ino), a.Mode, a.Nlink, a.Rdev
	out.Uid, out.Gid = r.conn.owners.LocalOwner(a)
	size, blocks := ops.ShownSize(a)
	out.Size, out.Blocks, out.Blksize = uint64(size), uint64(blocks), lcfs.BlockSize
	out.Atime, out.Atimensec = splitTime(a.Atime)
	out.Mtime, out.Mtimensec = splitTime(a.Mtime)
	out.Ctime, out.Ctimensec = splitTime(a.Ctime)
}

// splitTime returns seconds and nanoseconds of a time, which may lie before 1970.
func splitTime(ns int64) (uint64, uint32) {
	sec, rest := ns/1e9, ns%1e9
	if rest < 0 {
		sec, rest = sec-1, rest+1e9
	}
	return uint64(sec), uint32(rest)
}

func (r *request) fillEntry(a *ops.Attr, out *fuse.EntryOut) {
	out.NodeId, out.Generation = r.conn.nodeOf(a.Ino), 1
	if a.Ino == r.conn.top {
		out.Generation = 0 // the generation that the kernel gave the root when it mounted
	}
	out.SetEntryTimeout(r.entryTimeout(a))
	out.SetAttrTimeout(r.entryAttrTimeout(a))
	r.fillAttr(a, &out.Attr)
}
