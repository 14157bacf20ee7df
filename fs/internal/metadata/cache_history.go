package metadata

import (
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// maxDropped bounds cache.dropped and cache.forgotten. A record usually comes back with the refusal
// that drops it.
const maxDropped = 1024

// contentHistory tells other mounts' changes of a file's content from all other new versions, such
// as those of chmod, rename and compaction. A change of the content shows in the mtime.
type contentHistory struct {
	known   bool
	mtime   int64          // of the last version that the masters are known to have
	changed int64          // ctime of the last version that was read with another mtime
	by      lcfs.SessionID // the author of that version
}

// ForeignChange returns the ctime at which another session than own last changed the content of a
// file, or 0. If the mount had not seen the file before, any change counts.
func (n *Node) ForeignChange(own lcfs.SessionID) int64 {
	if n.content.by == own {
		return 0
	}
	return n.content.changed
}

// contentHistoryAfter returns the history of n after the mount has read the new version rec.
func (c *cache) contentHistoryAfter(n *Node, rec *meta.Inode) contentHistory {
	h := n.content
	if !h.known {
		h = c.dropped[rec.Ino]
	}
	delete(c.dropped, rec.Ino)
	if h.known && h.mtime == rec.Mtime {
		return h
	}
	return contentHistory{known: true, mtime: rec.Mtime, changed: rec.Ctime, by: rec.SID}
}

// saveContentHistory keeps the history of a node that a refusal drops.
func (c *cache) saveContentHistory(n *Node) {
	if len(c.dropped) >= maxDropped {
		clear(c.dropped)
	}
	c.dropped[n.Rec.Ino] = n.content
}

// forgottenNodes has the moments at which refusals dropped nodes. An answer to an earlier request
// may be older than such a node was.
type forgottenNodes struct {
	at     map[lcfs.Ino]uint64
	others uint64 // no other node was dropped after this moment
}

func (f *forgottenNodes) noteDropped(nodes []*Node, at uint64) {
	if len(f.at)+len(nodes) > maxDropped {
		*f = forgottenNodes{others: at}
		return
	}
	if f.at == nil {
		f.at = map[lcfs.Ino]uint64{}
	}
	for _, n := range nodes {
		f.at[n.Rec.Ino] = at
	}
}

func (f *forgottenNodes) momentOf(ino lcfs.Ino) uint64 { return max(f.others, f.at[ino]) }
