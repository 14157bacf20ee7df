package state

import (
	"math"

	"lcfs/pkg/lcfs"
)

// ClusterVersion says which commands the log may contain, and how they take effect. A master stops
// at a command that it does not know, so a release may raise the version only as far as all masters
// that work beside it can follow. The version never falls. Its value, in the log and on the wire,
// is the greatest kind of command that it includes.
type ClusterVersion uint8

// The cluster versions. Each includes those before it. A new command needs a new version here.
const (
	// Baseline is the version with which each log begins (lcfs 0.1).
	Baseline = ClusterVersion(kindBeginIncarnation)
	// WithSnapshots adds notes of silent sessions, last mounts, replaced secrets, snapshots,
	// options, events, Sweep and FreeOrphans (lcfs 0.2).
	WithSnapshots = ClusterVersion(kindFreeOrphans)
	// WithShards adds shards (lcfs 0.3).
	WithShards = ClusterVersion(kindAdoptReplica)
	// WithProjects adds projects (lcfs 0.3).
	WithProjects = ClusterVersion(kindExpireReservation)
	// WithOverdrafts adds overdrafts (lcfs 0.4), and changes the effect of commands: see
	// docs/internals/FORMATS.md.
	WithOverdrafts = ClusterVersion(kindOverdrawRoom)
	// WithBackupHolds adds the holds of backups (lcfs 0.4).
	WithBackupHolds = ClusterVersion(kindReleaseChunks)
	// WithMetadataCounts counts the metadata of projects (lcfs 0.4).
	WithMetadataCounts = ClusterVersion(kindCountMetadata)
	// WithOffsite adds the lock and the hold of offsite runs (lcfs 0.4).
	WithOffsite = ClusterVersion(kindHoldOffsite)
	// WithVolumes adds further volumes (lcfs 0.4).
	WithVolumes = ClusterVersion(kindFreeVolume)
	// WithEdits records which machine has changed a file (lcfs 0.4).
	WithEdits = ClusterVersion(kindNameMachine)
	// WithTouches tells a new mtime from new bytes, finds those by the extents, and counts
	// compressed extents by their stored bytes (lcfs 0.5).
	WithTouches = ClusterVersion(kindRequireClusterVersion)
	// WithRecent adds recent snapshots, and those of clean-ups (lcfs 0.6).
	WithRecent = ClusterVersion(kindTakeCleanUp)

	// NewestVersion is the highest version that this master supports.
	NewestVersion = WithRecent
)

// RaiseTo returns the command that raises the cluster version.
func RaiseTo(to ClusterVersion) Command {
	if to >= WithTouches {
		return &RequireClusterVersion{RaiseClusterVersion{to}}
	}
	return &RaiseClusterVersion{to}
}

// ClusterVersion returns the version that the log has recorded.
func (v *View) ClusterVersion() ClusterVersion { return v.r.clusterVersion() }

func (r *reader) clusterVersion() ClusterVersion {
	if k, ok := readRow(r, tableKey(tClusterVersion), parseRecord[RaiseClusterVersion]); ok {
		return k.To
	}
	return Baseline
}

func (t *tx) raiseClusterVersion(k *RaiseClusterVersion) *Result {
	if k.To >= WithBackupHolds && t.clusterVersion() < WithBackupHolds { // no open chunk says whether it is ForMoves
		for _, row := range t.keysWithPrefix(tableKey(tOpen), math.MaxInt) {
			t.markClosed(t.loadChunk(lcfs.ChunkID(idAtEndOfKey(row))))
		}
	}
	if totals := &t.m.totals; k.To >= WithEdits && totals.EditsFrom == 0 {
		totals.EditsFrom = totals.Snapshots + 1
	}
	if k.To >= WithTouches && !t.m.totals.touches {
		t.m.totals.touches = true
		t.markOlderEdits()
	}
	if k.To >= WithRecent {
		t.m.totals.recent = true
		t.keepFirstSchedule()
	}
	if k.To > t.clusterVersion() {
		t.putRecord(tableKey(tClusterVersion), k)
		t.m.totals.format = max(t.m.totals.format, versionedFormat)
	}
	return &Result{}
}

// keepFirstSchedule gives a cluster that has never had a schedule the present default.
func (t *tx) keepFirstSchedule() {
	if t.clusterVersion() < WithSnapshots {
		t.putRecord(tableKey(tSchedule), new(t.schedule()))
	}
}
