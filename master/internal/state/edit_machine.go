package state

import (
	"crypto/sha256"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// MachineID identifies the certificate of a mount. 0 means an unknown machine.
type MachineID uint64

// MachineOf returns the id for the name in a certificate.
func MachineOf(client string) MachineID {
	sum := sha256.Sum256([]byte(client))
	return MachineID(max(1, be.Uint64(sum[:])))
}

// NameMachine stores the names by which people know a machine. The row stays as long as the volume.
// The command also succeeds if the volume is destroyed.
type NameMachine struct {
	Client    string   // name in the certificate, which gives the volume and the id
	MemberKey [32]byte // with which the machine has mounted last
	Label     string   // of that key
	Host      string
}

func (*NameMachine) kind() kind { return kindNameMachine }

func (k *NameMachine) fields(c *codec) {
	stringField(c, &k.Client)
	c.arrayField(k.MemberKey[:])
	stringField(c, &k.Label)
	stringField(c, &k.Host)
}

func machineKey(n lcfs.VolumeNumber, id MachineID) []byte {
	return be.AppendUint64(volumeKey(tMachine, n), uint64(id))
}

func (t *tx) nameMachine(k *NameMachine) *Result {
	if n := lcfs.VolumeOfClient(k.Client); t.hasVolume(n) {
		t.putRecord(machineKey(n, MachineOf(k.Client)), k)
	}
	return &Result{}
}

// MachineNames returns the names of one of the volume's machines.
func (v *View) MachineNames(id MachineID) (NameMachine, bool) {
	return readRow(v.r, machineKey(v.r.volume, id), parseRecord[NameMachine])
}

// ListMachines lists at most MaxList of the volume's machines with ids above after.
func (v *View) ListMachines(after MachineID) (list []NameMachine, more bool) {
	return readRows(v.r, volumeKey(tMachine, v.r.volume), nextKey(machineKey(v.r.volume, after)), MaxList,
		parseRecord[NameMachine])
}

// recordCreator stores the machine in the ranges of new inodes. NewRange could not do that for the
// ranges that sessions got before WithEdits.
func (t *tx) recordCreator(machine MachineID, changes []meta.Change) {
	for i := range changes {
		if n := &changes[i]; n.Old.V == 0 {
			if owner, ok := t.ownerOfRange(n.Ino); ok && owner.Creator == 0 {
				owner.Creator, t.lastRange = machine, knownRange{}
				t.putRecord(idKey(tRange, uint64(n.Ino)/RangeUnit), &owner)
			}
		}
	}
}

// CreatorOf returns the machine that has created an inode, or 0.
func (v *View) CreatorOf(ino lcfs.Ino) MachineID { return v.r.creatorOf(ino) }

func (r *reader) creatorOf(ino lcfs.Ino) MachineID {
	if owner, _ := r.ownerOfRange(ino); !r.hidesVolume(owner.Volume) {
		return owner.Creator
	}
	return 0
}
