//go:build linux

package fs

import (
	"syscall"

	"lcfs/fs/internal/ops"
	"lcfs/pkg/lcfs"
)

// sysOf returns the result of FileInfo.Sys.
func (r *Root) sysOf(a *Attr) any {
	uid, gid := r.owners.LocalOwner(a)
	st := syscall.Stat_t{Ino: uint64(a.Ino), Mode: a.Mode, Rdev: uint64(a.Rdev), Blksize: lcfs.BlockSize,
		Uid: uid, Gid: gid, Atim: syscall.NsecToTimespec(a.Atime),
		Mtim: syscall.NsecToTimespec(a.Mtime), Ctim: syscall.NsecToTimespec(a.Ctime)}
	st.Size, st.Blocks = ops.ShownSize(a)
	setLinkCount(&st.Nlink, a.Nlink)
	return &st
}

// setLinkCount sets a field whose type depends on the processor.
func setLinkCount[T uint32 | uint64](field *T, n uint32) { *field = T(n) }
