package state

import (
	"math"

	"lcfs/pkg/lcfs"
)

// ClusterVersion says which commands the log may contain. A master stops at a command that it does
// not know, so the leader raises the version only when every master supports the new one. The
// version never falls. Its value, in the log and on the wire, is the greatest kind of command that
// it includes.
type ClusterVersion uint8

// The cluster versions of the releases. A new command needs a new version here.
const (
	// Release1 is the version of a new cluster, and of one with a master of the first release.
	Release1 = ClusterVersion(kindBeginIncarnation)
	// Release2 adds notes of silent sessions, last mounts, replaced secrets, snapshots, options,
	// events, Sweep and FreeOrphans.
	Release2 = ClusterVersion(kindFreeOrphans)
	// Release3 adds shards.
	Release3 = ClusterVersion(kindAdoptReplica)
	// Release4 adds projects.
	Release4 = ClusterVersion(kindExpireReservation)
	// Release5 adds overdrafts, and changes the effect of commands: see docs/internals/FORMATS.md.
	Release5 = ClusterVersion(kindOverdrawRoom)
	// Release6 adds the holds of backups.
	Release6 = ClusterVersion(kindReleaseChunks)
	// Release7 counts the metadata of projects.
	Release7 = ClusterVersion(kindCountMetadata)

	// NewestVersion is the highest version that this master supports.
	NewestVersion = Release7
)

// ClusterVersion returns the version that the log has recorded. Unlike term.Term.ClusterAtLeast, it
// asks no other master.
func (v *View) ClusterVersion() ClusterVersion { return v.r.clusterVersion() }

func (r *reader) clusterVersion() ClusterVersion {
	if k, ok := readRow(r, tableKey(tClusterVersion), parseRecord[RaiseClusterVersion]); ok {
		return k.To
	}
	return Release1
}

func (t *tx) raiseClusterVersion(k *RaiseClusterVersion) *Result {
	if k.To >= Release6 && t.clusterVersion() < Release6 { // no open chunk says whether it is ForMoves
		for _, row := range t.keysWithPrefix(tableKey(tOpen), math.MaxInt) {
			t.markClosed(t.loadChunk(lcfs.ChunkID(idAtEndOfKey(row))))
		}
	}
	if k.To > t.clusterVersion() {
		t.putRecord(tableKey(tClusterVersion), k)
		t.m.totals.format = max(t.m.totals.format, versionedFormat)
	}
	return &Result{}
}
