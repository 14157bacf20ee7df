package mounts

import (
	"cmp"
	"slices"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// Merge is Compact with all windows for one mount, so that their bytes land in one chunk. Calls
// with the same turn choose the same mount while none comes or goes; the next turn chooses another.
func (all *Mounts) Merge(c *wire.Compact, turn int) bool {
	t := all.chooseMergingMount(turn)
	if t != nil {
		c, _ = all.skipSilentMountsWindows(c)
		t.out.push(&wire.Down{Body: &wire.Down_Compact{Compact: c}})
	}
	return t != nil
}

// chooseMergingMount returns a mount that may write, or nil.
func (all *Mounts) chooseMergingMount(turn int) *mountStream {
	all.mu.Lock()
	defer all.mu.Unlock()
	alone := all.table.Writer(lcfs.WholeVolume) // merging must not cost the holder its lease
	var able []*mountStream
	for _, t := range all.byID {
		if !t.readOnly && (alone == lcfs.SessionID{} || alone == t.sid) {
			able = append(able, t)
		}
	}
	if len(able) == 0 {
		return nil
	}
	slices.SortFunc(able, func(a, b *mountStream) int {
		return cmp.Or(cmp.Compare(a.place, b.place), slices.Compare(a.sid[:], b.sid[:]))
	})
	return able[turn%len(able)]
}
