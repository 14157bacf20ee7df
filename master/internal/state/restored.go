package state

import (
	"math"

	"lcfs/pkg/lcfs"
)

// skipped is how many chunk ids and inode numbers may have been given since the backup.
const skipped = 1 << 32

func (t *tx) restored(k *BeginIncarnation) *Result {
	cluster, _ := t.cluster()
	if k.Incarnation <= cluster.Incarnation {
		return refuse(lcfs.Exist, "that incarnation has been")
	}
	cluster.Incarnation = k.Incarnation
	t.putRecord(key(tCluster), &cluster)
	t.put(key(tBegan), be.AppendUint64([]byte{version}, k.Term))
	t.m.sys.NextChunk += skipped
	t.m.sys.NextRange += skipped / RangeUnit
	var erases []EraseOrder
	t.scan(key(tErase), nil, func(key, val []byte) bool {
		erases = append(erases, parsed(key, val, parse[EraseOrder]))
		return true
	})
	for _, e := range erases {
		t.forget(t.load(e.Chunk), e.Server)
	}
	for _, row := range t.keys(key(tOpen), math.MaxInt) {
		t.reopened(t.load(lcfs.ChunkID(lastID(row))))
	}
	for _, row := range t.keys(key(tSession), math.MaxInt) {
		t.endSession(lcfs.SessionID(row[1:]))
	}
	t.delAll(t.keys(key(tToken), math.MaxInt)) // some have been used
	if k.Keyring.Serial > 0 {
		t.putRecord(tKeyring.All(), &k.Keyring)
	}
	return &Result{}
}

// reopened closes a chunk that has probably grown since. Its replicas are not truncated: they get
// an epoch that no server has, so that no order reaches what is there, and are made anew from it.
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
