package fusefs

import (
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

// releaseUnusedInodes releases the removed inodes that no program uses.
func (s *Server) releaseUnusedInodes() {
	if s.serving.TryRLock() {
		defer s.serving.RUnlock()
		s.fs.vol.ReviewKernelHolds(s.conn.isInUse)
	}
}

// releaseInodesAtEnd waits for the end of the mount, at which the kernel sends no FORGET.
func (s *Server) releaseInodesAtEnd() {
	<-s.conn.lost
	s.fs.vol.EndKernelHolds()
}

// isInUse reports whether a program still uses a removed inode. It first has the kernel drop the
// inode's unused names. Linux before 6.18 cannot do that, and might keep a name for weeks. There a
// regular file counts as unused, so that its space becomes free.
func (c *conn) isInUse(ino lcfs.Ino, file bool) bool {
	return (c.pruneNames(ino) || !file) && c.kernelHasInode(ino)
}
