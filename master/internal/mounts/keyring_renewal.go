package mounts

import (
	"sync"
	"time"

	"lcfs/internal/status"
	"lcfs/pkg/wire"
)

// renewalProgress tracks how far a mount has come with resealing the inodes that are sealed with
// old keys. The leader infers that from the mount's requests. The zero value means that none has
// come.
type renewalProgress struct {
	mu     sync.Mutex
	looked uint64    // inodes examined in this pass
	at     time.Time // time of the last request
}

// noteFinalCheck records that a mount is checking whether all other mounts have the new key, which
// is the last step of a renewal.
func (r *renewalProgress) noteFinalCheck() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.at = time.Now()
}

const renewalPause = time.Minute // without a request for this long, no mount is renewing

func (r *renewalProgress) noteProgress(asked *wire.Older, answer *wire.OlderReply) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if asked.After == 0 {
		r.looked = 0
	}
	r.looked += uint64(answer.Looked)
	r.at = time.Now()
}

// KeyRenewal returns the progress of the key renewal, or nil if none is unfinished.
func (all *Mounts) KeyRenewal(inodes uint64) *status.KeyRenewal {
	k := all.ring.Load()
	if k == nil {
		return nil
	}
	epoch, oldest := k.Epochs()
	if epoch == oldest {
		return nil
	}
	behind := all.listMembers().Behind
	all.renewal.mu.Lock()
	defer all.renewal.mu.Unlock()
	return &status.KeyRenewal{Epoch: epoch, Looked: min(all.renewal.looked, inodes), Inodes: inodes, Behind: behind,
		Waits: time.Since(all.renewal.at) > renewalPause}
}
