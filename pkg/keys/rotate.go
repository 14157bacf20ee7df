package keys

import (
	"crypto/rand"
	"math"
	"slices"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/seal"
)

// Rotate returns the next keyring, without the slots whose ids are in gone. It begins a new epoch,
// whose key seals all data from then on. root must hold the volume's root key. Kinds: NotPermitted
// without that key; NotFound if there is no such slot; Invalid for the slot of the root key's
// holder, who could add the slot again.
func (k *Keyring) Rotate(root *Identity, gone ...uint64) (*Keyring, error) {
	const op = "change the key"
	return k.deriveNext(op, root, func(next *Keyring, set keySet) error {
		for _, id := range gone {
			i := slices.IndexFunc(next.slots, func(s Slot) bool { return s.ID == id })
			switch {
			case i < 0:
				return lcfs.Errorf(op, lcfs.NotFound, "there is no slot %d", id)
			case i == 0 || next.slots[i].Recipient == root.Recipient(): // backups are encrypted for slot 0
				return lcfs.Errorf(op, lcfs.Invalid,
					"%q made the volume and holds its root key, with which it could let itself in again",
					next.slots[i].Label)
			}
			next.slots = slices.Delete(next.slots, i, i+1)
		}
		if err := next.beginEpoch(set); err != nil {
			return err
		}
		if epochs := next.domains[0].epochs; len(gone) == 0 {
			epochs[len(epochs)-1].underParent = allStay // earlier releases keep this field, and ignore it
		}
		return nil
	})
}

// beginEpoch begins an epoch, and gives its key to all slots. set has all keys.
func (k *Keyring) beginEpoch(set keySet) error {
	if err := k.addEpoch(set); err != nil {
		return err
	}
	for i := range k.slots {
		if err := k.fillSlot(&k.slots[i], set); err != nil {
			return err
		}
	}
	return nil
}

// addEpoch adds an epoch to domain 0, and its key to set.
func (k *Keyring) addEpoch(set keySet) error {
	d := &k.domains[0]
	last := d.epochs[len(d.epochs)-1].id
	var key [32]byte
	rand.Read(key[:])
	under, err := seal.NewKeys(k.vid, d.id, last+1, &key)
	if err != nil {
		return err
	}
	before := set[keyName{d.id, last}]
	if before == nil {
		return lcfs.Errorf("change the key", lcfs.Corrupt, "the slot does not have the volume's key")
	}
	d.epochs = append(slices.Clip(d.epochs), epoch{id: last + 1, commitment: seal.Commitment(k.vid, d.id, last+1, &key),
		previous: under.Wrap(d.id, last, before)})
	d.write = last + 1
	set[keyName{d.id, last + 1}] = &key
	return nil
}

// Epochs returns the epoch that seals new data, and the oldest epoch whose records and names are
// still accepted. The two differ from Rotate until RetireEpochs.
func (k *Keyring) Epochs() (write, oldest uint32) { return k.domains[0].write, k.domains[0].oldest }

// RetireEpochs returns the next keyring, which refuses records and names from before epoch e,
// except in snapshots. Call it once no such row is left.
func (k *Keyring) RetireEpochs(root *Identity, e uint32) (*Keyring, error) {
	return k.RetireEpochsBefore(root, e, 0)
}

// RetireEpochsBefore is RetireEpochs that also records the first snapshot taken after the
// retirement. From that snapshot on, the old epochs are refused, too. 0 means that the snapshot is
// not known.
func (k *Keyring) RetireEpochsBefore(root *Identity, e uint32, snapshot uint64) (*Keyring, error) {
	return k.deriveNext("end old epochs", root, func(next *Keyring, _ keySet) error {
		d := &next.domains[0]
		if e < d.oldest || e > d.write {
			return lcfs.Errorf("end old epochs", lcfs.Invalid, "epoch %d is not among %d to %d", e, d.oldest, d.write)
		}
		if snapshot > math.MaxUint32 {
			snapshot = 0
		}
		d.epochs = slices.Clone(d.epochs)
		for i := range d.epochs {
			if id := d.epochs[i].id; id >= d.oldest && id < e {
				d.epochs[i].parentEpoch = uint32(snapshot) // earlier releases ignore this field
			}
		}
		d.oldest = e
		return nil
	})
}
