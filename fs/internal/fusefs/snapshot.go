package fusefs

import (
	"context"
	"encoding/binary"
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
	now  *ops.Volume
	past *snapshotfs.Tree
}

// at returns the tree that has a node.
func (t *trees) at(node lcfs.Ino) tree {
	if snapshotfs.Is(node) {
		return t.past
	}
	return t.now
}

// inPast has the handlers for requests about nodes of snapshots, indexed like operations. All other
// requests would change something, and get EROFS.
var inPast = [...]func(*filesystem, *request) error{
	1:  (*filesystem).lookupPast,
	3:  (*filesystem).getattr,
	5:  (*filesystem).readlink,
	14: (*filesystem).openPast,
	15: (*filesystem).readPast,
	17: (*filesystem).statfs,
	18: nothing, // release
	20: nothing, // fsync
	22: (*filesystem).getxattr,
	23: (*filesystem).listxattr,
	25: nothing, // flush
	27: (*filesystem).opendirPast,
	28: (*filesystem).readdir,
	29: (*filesystem).releasedirPast,
	30: nothing, // fsyncdir
	31: (*filesystem).getlkPast,
	32: nothing, // setlk: locks in a snapshot never conflict
	33: nothing, // setlkw
	39: (*filesystem).ioctl,
	44: (*filesystem).readdirplus,
	46: (*filesystem).lseekPast,
	47: (*filesystem).copyPast,
	52: (*filesystem).statx,
}

func nothing(*filesystem, *request) error { return nil }

func readOnly(*filesystem, *request) error { return unix.EROFS }

func stale(*filesystem, *request) error { return unix.ESTALE }

// handler returns the handler of an operation on a node.
func (t *trees) handler(opcode uint32, node lcfs.Ino) func(*filesystem, *request) error {
	switch {
	case !snapshotfs.Is(node):
		return operations[opcode].do
	case t.past.Off(): // the node comes from a file handle of another mount
		return stale
	case int(opcode) < len(inPast) && inPast[opcode] != nil:
		return inPast[opcode]
	}
	return readOnly
}

// lookupPast finds a name in a snapshot, or in the list of snapshots.
func (fs *filesystem) lookupPast(r *request) error {
	name := name[fuse.InHeader](r)
	if snapshotfs.IsList(r.ino()) {
		return fs.lookupList(r, name)
	}
	if fs.past.IsUTC(r.ino()) {
		return r.entered(fs.past.EnterTime(r.call, r.ino(), name))
	}
	a, err := fs.past.Lookup(r.call, r.ino(), name)
	if err != nil {
		return fs.found(r, &a, err)
	}
	r.fillPast(&a, fs.past.Node(r.ino(), &a), result[fuse.EntryOut](r))
	return nil
}

// entered answers a lookup with the node at which a view of package snapshotfs begins.
func (r *request) entered(a ops.Attr, node lcfs.Ino, err error) error {
	r.fillPast(&a, node, result[fuse.EntryOut](r))
	return err
}

func (r *request) fillPast(a *ops.Attr, node lcfs.Ino, out *fuse.EntryOut) {
	r.fillEntry(a, out)
	out.NodeId = uint64(node)
}

// forget passes on which nodes the kernel has forgotten.
func (fs *filesystem) forget(r *request) {
	in := args[fuse.ForgetIn](r)
	if in.Opcode == opForget {
		fs.forgetNode(r.ino(), in.Nlookup)
		return
	}
	// struct fuse_batch_forget_in: a count, then the node and the lookup count of each entry
	const size = 16
	list := r.in[unsafe.Sizeof(*in):r.length()]
	count := binary.NativeEndian.Uint32(r.in[unsafe.Sizeof(in.InHeader):])
	for range min(int(count), len(list)/size) {
		fs.forgetNode(lcfs.Ino(binary.NativeEndian.Uint64(list)), binary.NativeEndian.Uint64(list[8:]))
		list = list[size:]
	}
}

func (fs *filesystem) forgetNode(node lcfs.Ino, lookups uint64) {
	if snapshotfs.Is(node) {
		fs.past.Forget(node, lookups)
	} else {
		fs.places.noteForget(node)
		ops.ReleaseForKernel(fs.now, node)
	}
}

// snapshots answers the lookup of the hidden name under which a directory shows its snapshots. ok
// is false for all other names.
func (fs *filesystem) snapshots(r *request, name string) (ok bool, err error) {
	if fs.past.Off() || !fs.past.Hidden(r.call, name) {
		return false, nil
	}
	a, err := fs.past.GetAttr(r.call, snapshotfs.List(r.ino()))
	return true, fs.entry(r, &a, err)
}

// vacant refuses to give a file the hidden name of the snapshots. The kernel usually refuses that
// itself. A mount without snapshots refuses the name too, because the file would hide or imitate
// the snapshots in other mounts. EEXIST would contradict its lookups.
func (fs *filesystem) vacant(r *request, name string) error {
	switch {
	case !fs.past.Hidden(r.call, name):
		return nil
	case fs.past.Off():
		return unix.EPERM
	}
	return unix.EEXIST
}

// gone adjusts the error of a request that removes or renames a name. No directory stores the
// hidden name of the snapshots, so the operation does not find it; the right answer is EROFS.
func (fs *filesystem) gone(r *request, name string, err error) error {
	if lcfs.KindOf(err) == lcfs.NotFound && !fs.past.Off() && fs.past.Hidden(r.call, name) {
		return unix.EROFS
	}
	return err
}

func (fs *filesystem) openPast(r *request) error {
	if in := args[fuse.OpenIn](r); in.Flags&unix.O_ACCMODE != unix.O_RDONLY || in.Flags&unix.O_TRUNC != 0 {
		return unix.EROFS
	}
	if _, err := fs.past.GetAttr(r.call, r.ino()); err != nil {
		return err
	}
	fs.noteOpen(r)
	result[fuse.OpenOut](r).OpenFlags = fuse.FOPEN_KEEP_CACHE | fuse.FOPEN_NOFLUSH
	return nil
}

func (fs *filesystem) readPast(r *request) (err error) {
	in := args[fuse.ReadIn](r)
	r.n, err = fs.past.Read(r.call, r.ino(), int64(in.Offset), r.payload(in.Size))
	return err
}

func (fs *filesystem) lseekPast(r *request) error {
	return r.sought(func(off int64, hole bool) (int64, error) { return fs.past.Seek(r.call, r.ino(), off, hole) })
}

func (fs *filesystem) opendirPast(r *request) error {
	var project lcfs.ProjectID
	if a, err := fs.past.GetAttr(r.call, r.ino()); err == nil {
		project = a.Project()
	}
	if err := fs.dirs.handles.admit(r, project); err != nil {
		return err
	}
	if err := fs.past.OpenDir(r.call, r.ino()); err != nil {
		return err
	}
	if err := fs.noteOpenDir(r); err != nil {
		return err
	}
	out := result[fuse.OpenOut](r)
	out.Fh, out.OpenFlags = fs.dirs.handles.addDir(r.call, ops.File{Ino: r.ino()}, listing{})
	return nil
}

func (fs *filesystem) releasedirPast(r *request) error {
	fs.dirs.handles.removeDir(args[fuse.ReleaseIn](r).Fh)
	return nil
}

func (fs *filesystem) getlkPast(r *request) error {
	result[fuse.LkOut](r).Lk.Typ = unix.F_UNLCK
	return nil
}

func (fs *filesystem) create(r *request) error {
	err := fs.vacant(r, name[fuse.CreateIn](r))
	if err == nil {
		return fs.files.create(r)
	}
	if err != unix.EEXIST || args[fuse.CreateIn](r).Flags&unix.O_EXCL != 0 {
		return err
	}
	return unix.ESTALE // the kernel looks the name up again
}
