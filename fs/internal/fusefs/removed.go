package fusefs

import (
	"unsafe"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"lcfs/fs/internal/ops"
	"lcfs/pkg/lcfs"
)

// The volume keeps a removed inode until its FORGET (ops.ForKernel). The mount counts no lookups:
// the kernel forgets an inode with all of them at once. But a FORGET may never come:
//
//   - The previous process has read it.
//   - The kernel never knew the inode, because another mount had just given it the name.
//   - The kernel caches another name of the inode, which another mount has removed.
//
// So the mount asks the kernel about each inode that stays for more than a second.

// reviewRemoved releases the removed inodes that no program uses.
func (s *Server) reviewRemoved() {
	if s.serving.TryRLock() {
		defer s.serving.RUnlock()
		ops.ReviewKernelHolds(s.fs.vol, s.conn.uses)
	}
}

// releaseRemoved waits for the end of the mount, at which the kernel sends no FORGET.
func (s *Server) releaseRemoved() {
	<-s.conn.lost
	ops.EndKernelHolds(s.fs.vol)
}

// uses reports whether a program still uses a removed inode. It first has the kernel drop the
// inode's unused names. Linux before 6.18 cannot do that, and might keep a name for weeks. There a
// regular file counts as unused, so that its space becomes free.
func (c *conn) uses(ino lcfs.Ino, file bool) bool {
	return (c.pruneNames(ino) || !file) && c.knows(ino)
}

// pruneNames has the kernel drop the unused names of an inode. It returns false before Linux 6.18.
func (c *conn) pruneNames(ino lcfs.Ino) bool {
	prune := struct {
		fuse.OutHeader
		fuse.NotifyPruneOut
		node uint64
	}{fuse.OutHeader{Status: -fuse.NOTIFY_PRUNE}, fuse.NotifyPruneOut{Count: 1}, uint64(ino)}
	prune.Length = uint32(unsafe.Sizeof(prune))
	_, err := unix.Write(c.fd, bytesOf(&prune))
	return err != unix.EINVAL
}

// isRecent reports whether the kernel is Linux 6.18 or later. No inode has the number 0.
func (c *conn) isRecent() bool { return c.pruneNames(0) }
