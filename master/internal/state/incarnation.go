package state

import (
	"math"

	"lcfs/pkg/lcfs"
)

// skipped bounds the chunk ids and inode numbers that the masters may have used since the backup.
const skipped = 1 << 32

// scattered bounds the further ranges that an incarnation skips. It is prime, for coarse clocks.
const scattered = 1<<19 - 1

func (t *tx) beginIncarnation(k *BeginIncarnation) *Result {
	cluster, _ := t.cluster()
	if k.Incarnation <= cluster.Incarnation {
		return refuseCommand(lcfs.Exist, "that incarnation has been")
	}
	t.resetBackupsAfterRestore()
	cluster.Incarnation = k.Incarnation
	t.putRecord(tableKey(tCluster), &cluster)
	t.putNumber(tableKey(tBegan), k.Term)
	t.m.totals.NextChunk += skipped
	t.m.totals.NextRange += skipped / RangeUnit
	if t.clusterVersion() >= WithVolumes {
		// A backup may be restored twice. The clients of the volumes that were created after the
		// first restore must not fit those after the second.
		t.m.totals.NextRange += uint64(t.now) % scattered
	}
	for _, e := range readAllRows(&t.reader, tableKey(tErase), parseRecord[EraseOrder]) {
		t.removeReplica(t.loadChunk(e.Chunk), e.Server)
	}
	for _, row := range t.keysWithPrefix(tableKey(tOpen), math.MaxInt) {
		t.closeAfterRestore(t.loadChunk(lcfs.ChunkID(idAtEndOfKey(row))))
	}
	for _, row := range t.keysWithPrefix(tableKey(tSession), math.MaxInt) {
		t.endSession(lcfs.SessionID(row[1:]))
	}
	t.delAll(t.keysWithPrefix(tableKey(tToken), math.MaxInt)) // some may have been used since the backup
	if k.Keyring.Serial > 0 {
		t.putRecord(tKeyring.All(), &k.Keyring)
	}
	return &Result{}
}

// closeAfterRestore closes a chunk that has probably grown since the backup. Its replicas must not
// be truncated, so they become STALE with an epoch that no server has. No order then reaches the
// stored files, and repair rebuilds the replicas from them.
func (t *tx) closeAfterRestore(c *Chunk) {
	t.markClosed(c)
	if c.Live == 0 && c.Kept == 0 {
		t.dropRedo(c, math.MaxUint32)
		c.State, c.Replicas = ChunkDoomed, nil
		return
	}
	for i := range c.Replicas {
		c.Replicas[i].State, c.Replicas[i].Epoch = ReplicaStale, lcfs.Epoch(t.withIncarnation(t.index))
	}
}
