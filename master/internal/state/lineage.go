package state

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"lcfs/pkg/lcfs"
)

// Lineage orders the masters that restores have made of one cluster. The times are Unix
// nanoseconds, and 0 if there was no such restore.
type Lineage struct {
	Restored  int64 // of the last restore that has led to this state
	Succeeded int64 // of the last such restore whose master has had a chunkserver
}

// Lineage returns the lineage of this state.
func (v *View) Lineage() (l Lineage) {
	l.Restored, _ = strconv.ParseInt(v.Option(restoredOption), 10, 64) // 0 if the option is missing
	l.Succeeded, _ = strconv.ParseInt(v.Option(succeededOption), 10, 64)
	return l
}

// AwaitsSuccession reports whether the state is restored, and has had no chunkserver since.
func (l Lineage) AwaitsSuccession() bool { return l.Succeeded != l.Restored }

// IsReplacedBy reports whether masters with this value of Succeeded are successors of l's.
func (l Lineage) IsReplacedBy(succeeded int64) bool { return succeeded > l.Restored }

// RecordRestore returns the command that records a restore. The restore comes after the earlier
// ones in its backup, whatever the clock says.
func (l Lineage) RecordRestore(now time.Time) Command {
	return &SetOption{Name: restoredOption, Value: strconv.FormatInt(max(now.UnixNano(), l.Restored+1), 10)}
}

// RecordBackup returns the command that records up to which index the backup of a restore had the
// log of the masters with this lineage.
func (l Lineage) RecordBackup(index uint64) Command {
	return &SetOption{Name: fmt.Sprint(backupPrefix, l.Restored), Value: strconv.FormatUint(index, 10)}
}

// BackupIndexes returns the records of RecordBackup, by the Lineage.Restored of the earlier
// masters. This state lacks all later entries of their logs. A restore by 0.6 has left no record,
// and neither has one from an offsite copy.
func (v *View) BackupIndexes() map[int64]uint64 {
	indexes := map[int64]uint64{}
	for name, value := range v.Options(backupPrefix) {
		restored, _ := strconv.ParseInt(strings.TrimPrefix(name, backupPrefix), 10, 64)
		indexes[restored], _ = strconv.ParseUint(value, 10, 64)
	}
	return indexes
}

// RecordReplaced returns the command that records that a restore has taken out a master.
func RecordReplaced(id lcfs.ServerID) Command {
	return &SetOption{Name: replacedPrefix + string(id), Value: "1"}
}

// IsReplaced reports whether RecordReplaced has named a master.
func (v *View) IsReplaced(id lcfs.ServerID) bool { return v.Option(replacedPrefix+string(id)) != "" }

// RecordSuccession returns the command that makes the last restore count. It needs WithSnapshots.
func (l Lineage) RecordSuccession() Command {
	return &SetOption{Name: succeededOption, Value: strconv.FormatInt(l.Restored, 10)}
}

// Predecessor is an old master that works beside a restored one. The zero value means none.
type Predecessor struct {
	Addr       string
	HasLeader  bool // otherwise the old masters may be in an election
	SharesAddr bool // the restored master has the address of one of the old masters
}

// Predecessor returns the record of RecordPredecessor. A later restore makes that record void.
func (v *View) Predecessor() Predecessor {
	p, restored := Predecessor{HasLeader: true}, int64(0)
	_, err := fmt.Sscan(v.Option(predecessorOption), &restored, &p.SharesAddr, &p.Addr)
	if err != nil || restored != v.Lineage().Restored {
		return Predecessor{}
	}
	return p
}

// RecordPredecessor returns the command that records a predecessor with a leader. It needs
// WithSnapshots.
func (l Lineage) RecordPredecessor(p Predecessor) Command {
	return &SetOption{Name: predecessorOption, Value: fmt.Sprintf("%d %t %s", l.Restored, p.SharesAddr, p.Addr)}
}
