package fusefs

import (
	"context"
	"encoding/binary"
	"strings"
	"unsafe"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"lcfs/fs/internal/metadata"
	"lcfs/fs/internal/ops"
	"lcfs/fs/internal/snapshotfs"
	"lcfs/pkg/lcfs"
)

// tree has the read operations that the present volume and its snapshots share.
type tree interface {
	GetAttr(context.Context, lcfs.Ino) (ops.Attr, error)
	Readlink(context.Context, lcfs.Ino) ([]byte, error)
	Next(context.Context, lcfs.Ino, *metadata.DirCursor) error
	Present(context.Context, lcfs.Ino, []metadata.Entry) ([]ops.Attr, error)
	GetXattr(context.Context, lcfs.Ino, string) ([]byte, error)
	ListXattr(context.Context, lcfs.Ino) ([]string, error)
}

// trees are the volume and its snapshots.
type trees struct {
	live      *ops.Volume
	snapshots *snapshotfs.Tree
}

func (t *trees) treeOf(node lcfs.Ino) tree {
	if snapshotfs.IsNode(node) {
		return t.snapshots
	}
	return t.live
}

// snapshotHandlers has the handlers for requests about nodes of snapshots, indexed like operations.
// All other requests would change something, and get EROFS.
var snapshotHandlers = [...]func(*filesystem, *request) error{
	1:  (*filesystem).lookupInSnapshot,
	3:  (*filesystem).getattr,
	5:  (*filesystem).readlinkInSnapshot,
	14: (*filesystem).openInSnapshot,
	15: (*filesystem).readInSnapshot,
	17: (*filesystem).statfs,
	18: doNothing, // release
	20: doNothing, // fsync
	22: (*filesystem).getxattrInSnapshot,
	23: (*filesystem).listxattr,
	25: doNothing, // flush
	27: (*filesystem).opendirInSnapshot,
	28: (*filesystem).readdir,
	29: (*filesystem).releasedirInSnapshot,
	30: doNothing, // fsyncdir
	31: (*filesystem).getlkInSnapshot,
	32: doNothing, // setlk: locks in a snapshot never conflict
	33: doNothing, // setlkw
	39: (*filesystem).ioctl,
	44: (*filesystem).readdirplus,
	46: (*filesystem).lseekInSnapshot,
	47: (*filesystem).copyFromSnapshot,
	52: (*filesystem).statx,
	53: (*filesystem).copyFromSnapshot,
}

func doNothing(*filesystem, *request) error { return nil }

func refuseAsReadOnly(*filesystem, *request) error { return unix.EROFS }

func refuseAsStale(*filesystem, *request) error { return unix.ESTALE }

func (t *trees) handlerFor(opcode uint32, node lcfs.Ino) func(*filesystem, *request) error {
	switch {
	case !snapshotfs.IsNode(node):
		return operations[opcode].do
	case t.snapshots.IsOff(): // the node comes from a file handle of another mount
		return refuseAsStale
	case int(opcode) < len(snapshotHandlers) && snapshotHandlers[opcode] != nil:
		return snapshotHandlers[opcode]
	}
	return refuseAsReadOnly
}

// lookupInSnapshot finds a name in a snapshot, or in the list of snapshots.
func (fs *filesystem) lookupInSnapshot(r *request) error {
	name := nameAfter[fuse.InHeader](r)
	if snapshotfs.IsListNode(r.ino()) {
		return fs.lookupInList(r, name)
	}
	if fs.snapshots.IsUTC(r.ino()) {
		return r.answerViewRoot(fs.snapshots.EnterTime(r.call, r.ino(), name))
	}
	a, err := fs.snapshots.Lookup(r.call, r.ino(), name)
	if err != nil {
		return fs.answerLookup(r, &a, err)
	}
	node := fs.snapshots.NoteLookup(r.ino(), &a)
	if a.Mode&unix.S_IFMT == unix.S_IFLNK {
		r.Done()                     // a readlink keeps the page locked
		r.conn.dropPages(node, 0, 0) // the kernel would show the cached target to every user
	}
	r.fillSnapshotEntry(&a, node, resultOf[fuse.EntryOut](r))
	return nil
}

// answerViewRoot answers a lookup with the node at which a view of package snapshotfs begins.
func (r *request) answerViewRoot(a ops.Attr, node lcfs.Ino, err error) error {
	r.fillSnapshotEntry(&a, node, resultOf[fuse.EntryOut](r))
	return err
}

func (r *request) fillSnapshotEntry(a *ops.Attr, node lcfs.Ino, out *fuse.EntryOut) {
	r.fillEntry(a, out)
	out.NodeId = uint64(node)
}

// forget passes on which nodes the kernel has forgotten.
func (fs *filesystem) forget(r *request) {
	in := argsOf[fuse.ForgetIn](r)
	if in.Opcode == opForget {
		fs.forgetNode(r.ino(), in.Nlookup)
		return
	}
	// struct fuse_batch_forget_in: a count, then the node and the lookup count of each entry
	const size = 16
	list := r.in[unsafe.Sizeof(*in):r.length()]
	count := binary.NativeEndian.Uint32(r.in[unsafe.Sizeof(in.InHeader):])
	for range min(int(count), len(list)/size) {
		fs.forgetNode(r.conn.inoOf(binary.NativeEndian.Uint64(list)), binary.NativeEndian.Uint64(list[8:]))
		list = list[size:]
	}
}

func (fs *filesystem) forgetNode(node lcfs.Ino, lookups uint64) {
	if snapshotfs.IsNode(node) {
		fs.snapshots.Forget(node, lookups)
	} else {
		fs.places.noteForget(node)
		fs.live.ReleaseForKernel(node)
	}
}

// lookupSnapshotsDir answers the lookup of the hidden name under which a directory shows its
// snapshots. ok is false for all other names.
func (fs *filesystem) lookupSnapshotsDir(r *request, name string) (ok bool, err error) {
	if fs.snapshots.IsOff() || !fs.snapshots.IsHiddenName(r.call, name) {
		return false, nil
	}
	a, err := fs.snapshots.GetAttr(r.call, snapshotfs.ListNodeOf(r.ino()))
	return true, fs.answerEntry(r, &a, err)
}

// refuseReservedName refuses to give a file the hidden name of the snapshots. The kernel usually
// refuses that itself. A mount without snapshots refuses the name too, because the file would hide
// or imitate the snapshots in other mounts. EEXIST would contradict its lookups.
func (fs *filesystem) refuseReservedName(r *request, name string) error {
	switch {
	case !fs.snapshots.IsHiddenName(r.call, name):
		return nil
	case fs.snapshots.IsOff():
		return unix.EPERM
	}
	return unix.EEXIST
}

// adjustRemoveError adjusts the error of a request that removes or renames a name. No directory
// stores the hidden name of the snapshots, so the operation does not find it; the right answer is
// EROFS.
func (fs *filesystem) adjustRemoveError(r *request, name string, err error) error {
	if lcfs.KindOf(err) == lcfs.NotFound && !fs.snapshots.IsOff() && fs.snapshots.IsHiddenName(r.call, name) {
		return unix.EROFS
	}
	return err
}

// refuseClosed refuses a program that may not use a node of a snapshot any more; see "Closed files"
// in package snapshotfs. A thread that acts for others, as in the kernel's NFS server, is not root.
func (fs *filesystem) refuseClosed(r *request) error {
	user := unknownUser
	if uid, isKnown := r.knownSenderUID(); isKnown {
		user = r.storedUser(uid)
	}
	return fs.snapshots.RefuseClosed(r.call, r.ino(), user)
}

func (fs *filesystem) readlinkInSnapshot(r *request) error {
	if err := fs.refuseClosed(r); err != nil {
		return err
	}
	return fs.readlink(r)
}

// getxattrInSnapshot guards the attributes that need the permission to read. The kernel itself asks
// for others, such as the access list.
func (fs *filesystem) getxattrInSnapshot(r *request) error {
	if strings.HasPrefix(nameAfter[fuse.GetXAttrIn](r), "user.") {
		if err := fs.refuseClosed(r); err != nil {
			return err
		}
	}
	return fs.getxattr(r)
}

func (fs *filesystem) openInSnapshot(r *request) error {
	if in := argsOf[fuse.OpenIn](r); in.Flags&unix.O_ACCMODE != unix.O_RDONLY || in.Flags&unix.O_TRUNC != 0 {
		return unix.EROFS
	}
	if _, err := fs.snapshots.GetAttr(r.call, r.ino()); err != nil {
		return err
	}
	if err := fs.refuseClosed(r); err != nil {
		return err
	}
	fs.pinAtOpen(r)
	resultOf[fuse.OpenOut](r).OpenFlags = fuse.FOPEN_KEEP_CACHE | fuse.FOPEN_NOFLUSH
	return nil
}

func (fs *filesystem) readInSnapshot(r *request) (err error) {
	in := argsOf[fuse.ReadIn](r)
	r.n, err = fs.snapshots.Read(r.call, r.ino(), int64(in.Offset), r.payload(in.Size))
	return err
}

func (fs *filesystem) lseekInSnapshot(r *request) error {
	return r.answerSeek(func(off int64, hole bool) (int64, error) {
		return fs.snapshots.Seek(r.call, r.ino(), off, hole)
	})
}

func (fs *filesystem) opendirInSnapshot(r *request) error {
	var project lcfs.ProjectID
	if a, err := fs.snapshots.GetAttr(r.call, r.ino()); err == nil {
		project = a.Project()
	}
	if err := fs.dirs.handles.admitOpen(r, project); err != nil {
		return err
	}
	if err := fs.snapshots.OpenDir(r.call, r.ino()); err != nil {
		return err
	}
	if err := fs.refuseClosed(r); err != nil {
		return err
	}
	if err := fs.pinAtOpenDir(r); err != nil {
		return err
	}
	out := resultOf[fuse.OpenOut](r)
	out.Fh, out.OpenFlags = fs.dirs.handles.addDir(r.call, ops.File{Ino: r.ino()}, cachedListing{})
	return nil
}

func (fs *filesystem) releasedirInSnapshot(r *request) error {
	fs.dirs.handles.removeDir(argsOf[fuse.ReleaseIn](r).Fh)
	return nil
}

func (fs *filesystem) getlkInSnapshot(r *request) error {
	resultOf[fuse.LkOut](r).Lk.Typ = unix.F_UNLCK
	return nil
}

func (fs *filesystem) create(r *request) error {
	err := fs.refuseReservedName(r, nameAfter[fuse.CreateIn](r))
	if err == nil {
		return fs.files.create(r)
	}
	if err != unix.EEXIST || argsOf[fuse.CreateIn](r).Flags&unix.O_EXCL != 0 {
		return err
	}
	return unix.ESTALE // the kernel looks the name up again
}
