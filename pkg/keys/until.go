package keys

import (
	"slices"
	"time"

	"lcfs/pkg/lcfs"
)

// HasExpired reports whether the slot's time is over.
func (s Slot) HasExpired(now time.Time) bool { return !s.Until.IsZero() && !now.Before(s.Until) }

// ListExpired returns the ids of the slots that expire after since, and no later than now.
func (k *Keyring) ListExpired(since, now time.Time) (ids []uint64) {
	for _, s := range k.slots {
		if s.HasExpired(now) && s.Until.After(since) {
			ids = append(ids, s.ID)
		}
	}
	return ids
}

// HasTimeLimits reports whether a slot has the field Until.
func (k *Keyring) HasTimeLimits() bool {
	return slices.ContainsFunc(k.slots, func(s Slot) bool { return !s.Until.IsZero() })
}

// AdmitUntil returns the next keyring, in which a member's slot expires at until, or never if that
// is zero. If the recipient has no slot, AdmitUntil adds one as AddSlotWith does; otherwise it
// ignores rights and label. Further kinds: Invalid for a past time, and for the creator.
func (k *Keyring) AdmitUntil(root *Identity, until time.Time, rights uint8,
	label, recipient, memberKey string) (*Keyring, error) {
	const op = "limit the key's time"
	s, err := newSlot(rights, label, recipient, memberKey)
	if err != nil {
		return nil, err
	}
	s.Until = until.Truncate(time.Second)
	i := slices.IndexFunc(k.slots, func(old Slot) bool { return old.Recipient == s.Recipient })
	switch {
	case s.HasExpired(time.Now()):
		return nil, lcfs.Errorf(op, lcfs.Invalid, "%s is in the past", until.Format(time.DateTime)).
			WithRemedy("choose a later time")
	case i < 0:
		return k.withSlot(root, s)
	case k.slots[i].member != s.member:
		return nil, lcfs.Errorf(op, lcfs.Invalid, "%s has another member key", s.Recipient)
	case i == 0:
		return nil, lcfs.Errorf(op, lcfs.Invalid, "%q made the volume, and stays for ever", k.slots[i].Label).
			WithRemedy("choose another key")
	}
	return k.deriveNext(op, root, func(next *Keyring, _ keySet) error {
		next.slots[i].Until = s.Until
		return nil
	})
}
