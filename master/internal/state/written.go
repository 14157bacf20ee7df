package state

import "lcfs/pkg/lcfs"

// bytesWritten counts the bytes that commits have added to the replicas on each server since this
// master started. It is not replicated. A chunkserver reports its free space only now and then, so
// the leader also needs the bytes written since the last report.
type bytesWritten map[lcfs.ServerID]int64

func (w *bytesWritten) addChunkBytes(c *Chunk, bytes uint32) {
	if *w == nil {
		*w = bytesWritten{}
	}
	for i := range c.Replicas {
		(*w)[c.Replicas[i].Server] += int64(bytes)
	}
}

// BytesWritten returns a running count of the bytes that commits have added to the replicas on a
// server. Only the difference between two results has a meaning.
func (v *View) BytesWritten(id lcfs.ServerID) int64 { return v.r.m.written[id] }
