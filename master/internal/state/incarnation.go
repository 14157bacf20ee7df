package state

import (
	"math"

	"lcfs/pkg/lcfs"
)

// skipped bounds the chunk ids and inode numbers that the masters may have used since the backup.
const skipped = 1 << 32

func (t *tx) beginIncarnation(k *BeginIncarnation) *Result {
	cluster, _ := t.cluster()
	if k.Incarnation <= cluster.Incarnation {
		return refuse(lcfs.Exist, "that incarnation has been")
	}
	t.restoreBackups()
	cluster.Incarnation = k.Incarnation
	t.putRecord(key(tCluster), &cluster)
	t.putNumber(key(tBegan), k.Term)
	t.m.sys.NextChunk += skipped
	t.m.sys.NextRange += skipped / RangeUnit
	for _, e := range all(&t.reader, key(tErase), parse[EraseOrder]) {
		t.forget(t.load(e.Chunk), e.Server)
	}
	for _, row := range t.keys(key(tOpen), math.MaxInt) {
		t.reopened(t.load(lcfs.ChunkID(lastID(row))))
	}
	for _, row := range t.keys(key(tSession), math.MaxInt) {
		t.endSession(lcfs.SessionID(row[1:]))
	}
	t.delAll(t.keys(key(tToken), math.MaxInt)) // some may have been used since the backup
	if k.Keyring.Serial > 0 {
		t.putRecord(tKeyring.All(), &k.Keyring)
	}
	return &Result{}
}

// reopened closes a chunk that has probably grown since the backup. Its replicas must not be
// truncated, so they become STALE with an epoch that no server has. No order then reaches the
// stored files, and repair rebuilds the replicas from them.
func (t *tx) reopened(c *Chunk) {
	t.close(c)
	if c.Live == 0 && c.Kept == 0 {
		t.dropRedo(c, math.MaxUint32)
		c.State, c.Replicas = ChunkDoomed, nil
		return
	}
	for i := range c.Replicas {
		c.Replicas[i].State, c.Replicas[i].Epoch = ReplicaStale, lcfs.Epoch(t.id48(t.index))
	}
}
