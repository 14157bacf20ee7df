package mounts

import (
	"lcfs/master/internal/sessions"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// Compact asks mounts to empty chunks, and reports whether there is one that can.
func (all *Mounts) Compact(c *wire.Compact) bool {
	inos := make([]uint64, len(c.Windows))
	for i, w := range c.Windows {
		inos[i] = w.Ino
	}
	parts, ok := all.divide(c, all.withDirs(inos))
	for t, part := range parts {
		t.out.push(&wire.Down{Body: &wire.Down_Compact{Compact: part}})
	}
	return ok
}

// divide gives each window to the mount that has a lease to write in the directory of its file, or
// to any if none has. Another mount has to wait until that one has flushed what programs wrote
// there, and on a full disk there is no room for that until the chunks are empty. ok: there is a
// mount that can empty chunks. Those that are read-only cannot.
func (all *Mounts) divide(c *wire.Compact, files []sessions.Opened) (parts map[*mountStream]*wire.Compact, ok bool) {
	all.mu.Lock()
	defer all.mu.Unlock()
	alone := all.table.Writer(lcfs.WholeVolume)
	other := all.byID[alone] // nil if that one is away: it is not to lose its lease for this
	for _, t := range all.byID {
		if alone == (lcfs.SessionID{}) && !t.readOnly {
			other = t
			break
		}
	}
	if other == nil {
		return nil, false
	}
	parts = map[*mountStream]*wire.Compact{}
	for i, w := range c.Windows {
		t := all.byID[all.table.Writer(files[i].Dir)]
		if t == nil {
			t = other
		}
		if parts[t] == nil {
			parts[t] = &wire.Compact{Chunks: c.Chunks}
		}
		parts[t].Windows = append(parts[t].Windows, w)
	}
	return parts, true
}
