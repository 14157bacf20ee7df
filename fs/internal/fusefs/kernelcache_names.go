package fusefs

import "lcfs/pkg/lcfs"

// NoteNewName makes the kernel see a name that this process has added to dir without a request of
// the kernel. The kernel may have cached the name's absence, and the listing of dir. NoteNewName
// waits for the requests that use dir, so no request may call it.
func (s *Server) NoteNewName(dir lcfs.Ino, name string) {
	if !s.conn.usable.TryRLock() {
		return
	}
	defer s.conn.usable.RUnlock()
	s.conn.receivers.changes[changeCounterIndex(true)].Add(1)
	s.conn.dropEntry(dir, name)
	s.conn.invalidateNames(dir)
}
