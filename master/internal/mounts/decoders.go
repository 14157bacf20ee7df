package mounts

import (
	"slices"
	"strings"

	"lcfs/master/internal/state"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/units"
	"lcfs/pkg/wire"
)

// decoder says which forms of stored bytes a mount reads. Older releases lack some.
type decoder struct{ shards, slots bool }

func decoderOf(h *wire.Hello) decoder { return decoder{h.Shards, h.Compression} }

// listLacking returns the places of the sessions whose mounts have not said that they read a form,
// in a hello to this leader or in a sleep note.
func (all *Mounts) listLacking(reads func(decoder) bool) (places []string) {
	var rows []state.Session
	all.view(func(v *state.View) { rows = v.Sessions() })
	all.mu.Lock()
	defer all.mu.Unlock()
	for i := range rows {
		if !reads(all.decoders[rows[i].SID]) {
			places = append(places, rows[i].Place())
		}
	}
	return places
}

// WithoutShards returns the places of the mounts that may not decode shards. All mounts of further
// volumes decode them.
func (vs *Volumes) WithoutShards() []string {
	return vs.find(lcfs.FirstVolume).listLacking(func(d decoder) bool { return d.shards })
}

// checkFirstCompression refuses the first keyring with compression while an older master or mount
// runs. Such a master would miscount the bytes, and such a mount could not read them.
func (all *Mounts) checkFirstCompression() error {
	const op, named = "turn compression on", 10
	if !all.term.ClusterReaches(state.WithTouches) {
		return lcfs.Errorf(op, lcfs.VersionMismatch, "%s runs lcfs 0.4 or older, or does not answer",
			all.term.OlderMaster()).WithRemedy("upgrade and start all masters, then try again")
	}
	older := all.listLacking(func(d decoder) bool { return d.slots })
	if len(older) == 0 {
		return nil
	}
	slices.Sort(older)
	list := strings.Join(older[:min(len(older), named)], ", ")
	if len(older) > named {
		list += ", and " + units.Count(len(older)-named, "more mount")
	}
	return lcfs.Errorf(op, lcfs.VersionMismatch, "mounts of lcfs 0.4 or older cannot read compressed files: %s", list).
		WithRemedy("upgrade or unmount them, then try again")
}

// checkReadsSlots refuses an older mount in a volume that may have compressed extents.
func (t *mountStream) checkReadsSlots(k *keys.Keyring) error {
	if k == nil || t.readsSlots || !k.HasUsedCompression() {
		return nil
	}
	return lcfs.Errorf("open session", lcfs.VersionMismatch,
		"the volume has compressed files, which need lcfs 0.5: upgrade lcfs on this machine")
}
