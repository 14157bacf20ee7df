package fusefs

import (
	"github.com/hanwen/go-fuse/v2/fuse"

	"lcfs/fs/internal/ops"
	"lcfs/pkg/lcfs"
)

// copyRange handles copy_file_range(2), which cp uses. The kernel has written back dirty mappings,
// blocks other writes, and drops its pages of the target afterwards. If the answer is EOPNOTSUPP,
// the kernel reads and writes the bytes itself.
func (f *files) copyRange(r *request) error {
	in := argsOf[fuse.CopyFileRangeIn](r)
	return f.copyFrom(r, ops.Source{Ino: r.ino(), FID: f.handles.file(in.FhIn).FID})
}

// copyFromSnapshot is like copyRange, for a source file in a snapshot.
func (fs *filesystem) copyFromSnapshot(r *request) error {
	a, err := fs.snapshots.GetAttr(r.call, r.ino())
	if err != nil {
		return err
	}
	return fs.copyFrom(r, ops.Source{Ino: r.ino(), FID: a.FID, Extents: fs.snapshots.Extents})
}

func (f *files) copyFrom(r *request, from ops.Source) error {
	in := argsOf[fuse.CopyFileRangeIn](r)
	to := f.handles.get(in.FhOut)
	r.party = to.party
	if err := f.dropPrivileges(r, to.Ino, !f.keepsSetID(r, to.Ino), true); err != nil {
		return err
	}
	f.handles.resizes.begin(r, to.Ino, in.FhOut)
	var n int64
	err := f.writeBypassingCache(r, to.Ino, int64(in.OffOut), func() (err error) {
		n, err = f.vol.Copy(r.call, from, int64(in.OffIn), to.File, int64(in.OffOut),
			int64(min(in.Len, lcfs.MaxFileSize)))
		return err
	})
	if err == nil && to.syncs {
		err = f.vol.FsyncFile(r.call, to.File)
	}
	if err == nil && n > 0 {
		f.handles.noteGrowth(to.Ino, in.OffOut+uint64(n))
	}
	if r.opcode == opCopyFileRange64 {
		resultOf[fuse.CopyFileRangeOut](r).BytesCopied = uint64(n)
	} else {
		resultOf[fuse.WriteOut](r).Size = uint32(n)
	}
	return err
}
