package mounts

import (
	"maps"
	"slices"

	"lcfs/pkg/lcfs"
)

// MaxKeyless is the most sessions of one machine that name no member: those of the first release,
// or of a client that poses as one. A session keeps its leases, locks and open inodes without a
// connection, so package footprint cannot limit them.
const MaxKeyless = 16

// admitKeylessSession counts a session that names no member, until ForgetSession. Kind Limit.
func (t *mountStream) admitKeylessSession() error {
	if t.memberKey != nil {
		return nil
	}
	t.all.mu.Lock()
	defer t.all.mu.Unlock()
	others := 0
	for sid, client := range t.all.keyless {
		if client == t.client && sid != t.sid {
			others++
		}
	}
	if others >= MaxKeyless {
		return lcfs.Errorf("open session", lcfs.Limit,
			"this machine has %d sessions that show no key of the volume: install this release of lcfs", others)
	}
	t.all.keyless[t.sid] = t.client
	return nil
}

// endKeylessSessions ends the sessions that name no member, also the disconnected ones: in a closed
// volume, a session counts as proof of a key (access.HasShownKey).
func (all *Mounts) endKeylessSessions() {
	all.mu.Lock()
	sids := slices.Collect(maps.Keys(all.keyless))
	all.mu.Unlock()
	for _, sid := range sids {
		all.End(sid, removedKey)
	}
}

// chargeQueuesToCertificate makes the stream's queues count toward the limit of its certificate.
func (t *mountStream) chargeQueuesToCertificate() {
	for _, b := range []*byteBudget{&t.delayed, &t.commands.proposed, &t.out.answers, &t.out.pushes, &t.out.locks} {
		b.conn = t.conn
	}
}
