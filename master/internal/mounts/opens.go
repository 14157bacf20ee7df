package mounts

import (
	"slices"
	"time"

	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// answerFindOpen names the machines whose other sessions hold inodes open. It recalls no lease.
func (t *mountStream) answerFindOpen(id uint64, inodes []uint64) {
	if len(inodes) > MaxAsked {
		t.sendError(id, lcfs.Errorf("find open files", lcfs.Limit, "%d inodes in one list, of at most %d",
			len(inodes), MaxAsked))
		return
	}
	var others []state.Session
	t.all.view(func(v *state.View) { others = v.Sessions() })
	r := &wire.OpenFiles{Machines: make([]uint64, len(inodes)), Own: uint64(state.MachineOf(t.client))}
	for _, s := range slices.DeleteFunc(others, func(s state.Session) bool { return s.SID == t.sid }) {
		machine := uint64(state.MachineOf(s.Client))
		t.all.mu.Lock()
		// A silent session loses its read leases without a word about the files under them.
		if is := t.all.table.State(time.Now(), s.SID); is == "late" || is == "lost" {
			r.Silent = machine
		}
		for i := 0; i < len(inodes) && t.all.opens.Len(s.SID) > 0; i++ {
			if t.all.opens.HeldBy(s.SID, lcfs.Ino(inodes[i])) {
				r.Machines[i] = machine
			}
		}
		t.all.mu.Unlock()
	}
	t.out.push(&wire.Down{Id: id, Body: &wire.Down_OpenFiles{OpenFiles: r}})
}
