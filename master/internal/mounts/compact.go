package mounts

import (
	"cmp"
	"slices"
	"time"

	"lcfs/master/internal/sessions"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// Compact asks mounts to move the live bytes out of chunks, or to join the small extents of
// windows. It reports whether any mount can do so.
func (vs *Volumes) Compact(c *wire.Compact) (ok bool) {
	for all, part := range vs.splitByVolume(c) {
		ok = all.compact(part) || ok
	}
	return ok
}

// splitByVolume gives each volume the chunks and windows of a request that are its own.
func (vs *Volumes) splitByVolume(c *wire.Compact) map[*Mounts]*wire.Compact {
	parts := map[lcfs.VolumeNumber]*wire.Compact{}
	partOf := func(n lcfs.VolumeNumber) *wire.Compact {
		parts[n] = cmp.Or(parts[n], &wire.Compact{Rest: c.Rest})
		return parts[n]
	}
	vs.term.View(func(v *state.View) {
		for _, id := range c.Chunks {
			if row, ok := v.Chunk(lcfs.ChunkID(id)); ok {
				part := partOf(row.Volume)
				part.Chunks = append(part.Chunks, id)
			}
		}
		for _, w := range c.Windows {
			part := partOf(v.VolumeOfInode(lcfs.Ino(w.Ino)))
			part.Windows = append(part.Windows, w)
		}
	})
	byMounts := map[*Mounts]*wire.Compact{}
	for n, part := range parts {
		hasWork := len(part.Chunks) > 0 || len(c.Chunks) == 0
		if all := vs.Of(n); all != nil && hasWork {
			byMounts[all] = part
		}
	}
	return byMounts
}

// WithWriters returns the volumes that have a mount which can compact now.
func (vs *Volumes) WithWriters() map[lcfs.VolumeNumber]bool {
	numbers := map[lcfs.VolumeNumber]bool{}
	for _, all := range vs.list() {
		numbers[all.number] = all.chooseMergingMount(0) != nil
	}
	return numbers
}

func (all *Mounts) compact(c *wire.Compact) bool {
	parts, ok := all.assignWindows(all.skipSilentMountsWindows(c))
	for t, part := range parts {
		t.out.push(&wire.Down{Body: &wire.Down_Compact{Compact: part}})
	}
	return ok
}

// skipSilentMountsWindows returns a request without the windows under the write leases of silent
// mounts, and the directories of the remaining windows. No mount could compact those.
func (all *Mounts) skipSilentMountsWindows(c *wire.Compact) (rest *wire.Compact, files []sessions.Opened) {
	inos := make([]uint64, len(c.Windows))
	for i, w := range c.Windows {
		inos[i] = w.Ino
	}
	found := all.pairWithLeaseDirs(inos)
	all.mu.Lock()
	defer all.mu.Unlock()
	now, rest := time.Now(), &wire.Compact{Chunks: c.Chunks, Rest: c.Rest}
	for i, file := range found {
		if !all.table.Sleeps(now, file.Dir) {
			rest.Windows, files = append(rest.Windows, c.Windows[i]), append(files, file)
		}
	}
	return rest, files
}

// assignWindows assigns each window to the mount that holds the write lease on the file's
// directory, or to any mount if there is no such lease. Any other mount would have to wait until
// the holder has flushed its data, and on a full disk that data has no room until the chunks are
// compacted. ok is false if no mount can compact; read-only mounts cannot.
func (all *Mounts) assignWindows(c *wire.Compact,
	files []sessions.Opened) (parts map[*mountStream]*wire.Compact, ok bool) {
	all.mu.Lock()
	defer all.mu.Unlock()
	alone := all.table.Writer(lcfs.WholeVolume)
	other := all.byID[alone] // nil if the holder is away: compaction must not cost it its lease
	if alone == (lcfs.SessionID{}) {
		if able := all.listWritingMounts(); len(able) > 0 {
			other = able[0]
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
			parts[t] = &wire.Compact{Chunks: c.Chunks, Rest: c.Rest}
		}
		parts[t].Windows = append(parts[t].Windows, w)
	}
	return parts, true
}

// Merge is Compact with all windows for one mount, so that their bytes land in one chunk. Calls
// with the same turn choose the same mount while none comes or goes; the next turn chooses another.
func (vs *Volumes) Merge(c *wire.Compact, turn int) (ok bool) {
	for all, part := range vs.splitByVolume(c) {
		if t := all.chooseMergingMount(turn); t != nil {
			part, _ = all.skipSilentMountsWindows(part)
			t.out.push(&wire.Down{Body: &wire.Down_Compact{Compact: part}})
			ok = true
		}
	}
	return ok
}

// chooseMergingMount returns a mount that may write, or nil.
func (all *Mounts) chooseMergingMount(turn int) *mountStream {
	all.mu.Lock()
	defer all.mu.Unlock()
	alone := all.table.Writer(lcfs.WholeVolume) // merging must not cost the holder its lease
	able := slices.DeleteFunc(all.listWritingMounts(), func(t *mountStream) bool {
		return alone != lcfs.SessionID{} && alone != t.sid
	})
	if len(able) == 0 {
		return nil
	}
	slices.SortFunc(able, func(a, b *mountStream) int {
		return cmp.Or(cmp.Compare(a.place, b.place), slices.Compare(a.sid[:], b.sid[:]))
	})
	return able[turn%len(able)]
}

// listWritingMounts returns the connected mounts that may write, in random order. It lists resting
// ones only if none is awake. The caller holds all.mu.
func (all *Mounts) listWritingMounts() []*mountStream {
	var awake, resting []*mountStream
	for _, t := range all.byID {
		switch {
		case t.readOnly:
		case t.resting:
			resting = append(resting, t)
		default:
			awake = append(awake, t)
		}
	}
	if len(awake) == 0 {
		return resting
	}
	return awake
}
