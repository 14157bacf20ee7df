package ops

import (
	"encoding/binary"

	"lcfs/fs/internal/filedata"
	"lcfs/internal/handover"
	"lcfs/pkg/lcfs"
)

// The words of a handover.Unlocked. Its body has the owners and times of unlockedFile.since. For an
// owner that it lacks, every change counts.
const (
	unlockedIno = iota
	unlockedVersion
	unlockedMtime
	unlockedCtime
	unlockedLayout
	unlockedChanged
)

func (lost *lostLocks) recordFiles() {
	lost.mu.Lock()
	defer lost.mu.Unlock()
	for ino, f := range lost.files {
		lost.recordFile(ino, f)
	}
}

// recordFile records f for the next process. mu is held.
func (lost *lostLocks) recordFile(ino lcfs.Ino, f *unlockedFile) {
	var body []byte
	for owner, since := range f.since {
		body = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(body, owner), uint64(since))
	}
	f.record.Replace(lost.table.shared.Put(handover.Unlocked, body[:min(len(body), handover.MaxBody)],
		uint64(ino), f.latest.V, uint64(f.latest.Mtime), uint64(f.latest.Ctime), f.latest.Layout, uint64(f.changed)))
}

// inherit takes over the lost locks of the previous process.
func (lost *lostLocks) inherit(shared *handover.Memory) {
	lost.table.inherit(shared, handover.LostLock)
	for _, l := range lost.table.Held() {
		lost.findOrAddFile(l.Ino).since[l.ID] = 0
		lost.updateDatabases(l)
	}
	for _, r := range shared.Inherited(handover.Unlocked) { // oldest first
		f := lost.files[lcfs.Ino(r.Word(unlockedIno))]
		if f == nil {
			r.Drop()
			continue
		}
		f.record.Replace(r)
		f.changed = int64(r.Word(unlockedChanged))
		f.latest = filedata.Version{V: r.Word(unlockedVersion), Mtime: int64(r.Word(unlockedMtime)),
			Ctime: int64(r.Word(unlockedCtime)), Layout: r.Word(unlockedLayout)}
		for b := r.Body(); len(b) >= 16; b = b[16:] {
			owner := binary.BigEndian.Uint64(b)
			if _, holds := f.since[owner]; holds {
				f.since[owner] = int64(binary.BigEndian.Uint64(b[8:]))
			}
		}
	}
}

// KeepLostLocks forgets the inherited lost locks of all owners but these, by file. A process of 0.4
// leaves their records behind when a program closes its file. Call it before the first request.
func KeepLostLocks(v *Volume, owners map[lcfs.Ino]map[uint64]bool) {
	for _, l := range v.lost.table.Held() {
		if !owners[l.Ino][l.ID] {
			v.lost.release(l)
		}
	}
}
