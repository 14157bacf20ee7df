package meta

import "strconv"

// ChunkState is the state of a chunk. The numbers are on disk and on the wire.
type ChunkState uint8

// The states of a chunk.
const (
	ChunkOpen   ChunkState = iota + 1 // its session may commit
	ChunkClosed                       // length and root are final
	ChunkDoomed                       // no live bytes; gone when every replica is erased
)

func (s ChunkState) String() string { return stateName(uint8(s), "open", "closed", "doomed") }

// ReplicaState is the state of a replica as the masters know it. The numbers are on disk and on the
// wire.
type ReplicaState uint8

// The states of a replica.
const (
	ReplicaWriting ReplicaState = iota + 1
	ReplicaGood                 // synced and checked against the root of the closed chunk
	ReplicaCopying              // placed, being filled
	ReplicaStale                // differs from the root, or missed being finalized
	ReplicaErasing              // its server has to erase it
)

func (s ReplicaState) String() string {
	return stateName(uint8(s), "writing", "good", "copying", "stale", "erasing")
}

// HeldState is the state of a replica on its server. The numbers are on disk and in the inventory.
type HeldState uint8

// The states of a replica on its server.
const (
	HeldWriting HeldState = iota + 1 // takes appends
	HeldGood                         // finalized: synced, and its root is the committed one
	HeldFrozen                       // takes no more appends, waits to be finalized; on disk it is HeldWriting
)

func (s HeldState) String() string { return stateName(uint8(s), "writing", "good", "frozen") }

// stateName returns the name of a state: the first has number 1. 0 is no state.
func stateName(state uint8, names ...string) string {
	switch {
	case state == 0:
		return ""
	case int(state) > len(names):
		return strconv.Itoa(int(state))
	}
	return names[state-1]
}
