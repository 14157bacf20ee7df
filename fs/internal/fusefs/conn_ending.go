package fusefs

import "github.com/hanwen/go-fuse/v2/fuse"

// PreferWriteBack is for a mount that has to end. If a request waits for longer than patience from
// now on, the mount fails all requests but the write-back of mappings, as Refuse does. A waiting
// request may hold up that write-back: a READ or a WRITE keeps pages locked, a truncation keeps the
// kernel from writing the file, and all of them take room in the queues.
func (s *Server) PreferWriteBack() { s.conn.ending.Store(true) }

// clearWayForWriteBack does the work of PreferWriteBack. It is called every second.
func (c *conn) clearWayForWriteBack() {
	if !c.ending.Load() {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, w := range c.waiting {
		if !w.writesBack && !w.eager && w.waited > patience {
			c.onlyWriteBack.Store(true)
		}
	}
	for _, w := range c.waiting {
		if !w.writesBack && c.onlyWriteBack.Load() {
			w.cancel()
		}
	}
}

// isWriteBack reports whether a request brings pages that a program has changed through a mapping.
func (r *request) isWriteBack() bool {
	return r.opcode == opWrite && argsOf[fuse.WriteIn](r).WriteFlags&fuse.WRITE_CACHE != 0
}
