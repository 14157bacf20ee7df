package mounts

import (
	"sync"
	"time"

	"lcfs/pkg/wire"
)

// renewal is how far a mount has come with sealing again what is sealed with old keys: the masters
// see it asking for that. The zero value is none.
type renewal struct {
	mu     sync.Mutex
	looked uint64    // inodes in this pass
	at     time.Time // of the last question
}

// asked notes that a mount looks whether all others have the new key, which comes last.
func (r *renewal) asked() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.at = time.Now()
}

const renewalPause = time.Minute // without a question: nobody is at it

func (r *renewal) note(asked *wire.Older, answer *wire.OlderReply) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if asked.After == 0 {
		r.looked = 0
	}
	r.looked += uint64(answer.Looked)
	r.at = time.Now()
}

// Renewal is there as long as records and names from before the present key of the volume are
// accepted.
type KeyRenewal struct {
	Epoch  uint32 `json:"epoch"`  // of the present key
	Looked uint64 `json:"looked"` // inodes that were sealed again or did not need it, in this pass
	Inodes uint64 `json:"inodes"`
	// mounts that may still send what is sealed with an old key, as they are away
	Behind uint32 `json:"behind"`
	Waits  bool   `json:"waits"` // for a mount on the machine that made the volume
}

// Renewal returns how far that is, nil if all is done.
func (all *Mounts) KeyRenewal(inodes uint64) *KeyRenewal {
	k := all.ring.Load()
	if k == nil {
		return nil
	}
	epoch, oldest := k.Epochs()
	if epoch == oldest {
		return nil
	}
	behind := all.members().Behind
	all.renewal.mu.Lock()
	defer all.renewal.mu.Unlock()
	return &KeyRenewal{Epoch: epoch, Looked: min(all.renewal.looked, inodes), Inodes: inodes, Behind: behind,
		Waits: time.Since(all.renewal.at) > renewalPause}
}
