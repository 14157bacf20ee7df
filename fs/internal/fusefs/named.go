package fusefs

import (
	"unsafe"

	"github.com/hanwen/go-fuse/v2/fuse"

	"lcfs/pkg/lcfs"
)

// Named makes the kernel see a name that this process has added to dir without a request of the
// kernel. The kernel may have cached the name's absence, and the listing of dir. Named waits for
// the requests that use dir, so no request may call it.
func (s *Server) Named(dir lcfs.Ino, name string) {
	if !s.conn.usable.TryRLock() {
		return
	}
	defer s.conn.usable.RUnlock()
	s.conn.told.changes[kind(true)].Add(1)
	s.conn.dropEntry(dir, name)
	s.conn.invalidateNames(dir)
}

// dropEntry makes the kernel drop a name, and the unused names below it. It waits for the lock of
// dir.
func (c *conn) dropEntry(dir lcfs.Ino, name string) {
	head := struct {
		fuse.OutHeader
		fuse.NotifyInvalEntryOut
	}{fuse.OutHeader{Status: -fuse.NOTIFY_INVAL_ENTRY},
		fuse.NotifyInvalEntryOut{Parent: uint64(dir), NameLen: uint32(len(name))}}
	head.Length = uint32(int(unsafe.Sizeof(head)) + len(name) + 1)
	c.notifyPages(append(append(bytesOf(&head), name...), 0), 0)
}
