package state

import (
	"slices"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// table is the first byte of a key. Package meta defines the tables of the volume's rows.
// docs/internals/FORMATS.md describes every key and value.
type table = meta.Table

const (
	tTotals     table = 'S' // → totals
	tCluster    table = 'C' // → Cluster
	tOrphan     table = 'o' // volume, ino → Orphan
	tKeyring    table = 'k' // volume → Keyring
	tChunk      table = 'c' // chunk → Chunk
	tRedo       table = 'r' // chunk, offset → version, bytes
	tOpen       table = 'p' // session, chunk: the chunk is OPEN
	tUnfin      table = 'u' // chunk: CLOSED with a WRITING replica
	tHeld       table = 'h' // server, 0, chunk: the chunk has a replica there, in any state
	tErase      table = 'E' // server, 0, chunk → EraseOrder
	tServer     table = 's' // server → Server
	tTransition table = 'Y' // server → ServerTransition
	tSession    table = 'm' // session → Session
	tEnded      table = 'M' // session → number: when the session ended
	tSleep      table = 'z' // session → PutSleepNote
	tLastMount  table = 'v' // member key → LastMount
	tResult     table = 'q' // session, seq → recorded
	tRange      table = 'n' // inode number / RangeUnit → rangeOwner
	tToken      table = 't' // hash → Token
	// → RaiseClusterVersion; no row: Baseline
	tClusterVersion table = 'N'
	// → number: term of the first leader of this incarnation; no row in the first incarnation
	tBegan table = 'B'

	// See chunk_index.go.
	tClass    table = 'K' // class, chunk: the chunk is in that class
	tUses     table = 'f' // chunk, inode, window → version, number of extents in that chunk
	tRangeSum table = 'R' // server, 0, range of chunk ids → HeldRange
	tOpenOn   table = 'y' // server, 0, chunk: the chunk is OPEN and has a replica there

	// Snapshots: see snapshot_history.go.
	tSnapshot table = 'P' // number → Snapshot
	tOldRow   table = 'A' // snapshot, key of the volume → its old row, or present
	tNotes    table = 'a' // key of the volume → version, snapshots with a row in tOldRow
	tOmission table = 'X' // snapshot, project → omission
	tPortion  table = 'Z' // snapshot, further volume → number: its part of the snapshot's Bytes
	tFormer   table = 'Q' // volume, inode → former; only in the keys of tOldRow and tNotes
	tSchedule table = 'H' // → Schedule; no row: see reader.schedule

	// Edits: see edit.go. All letters are taken.
	tEdits      table = '1' // volume, snapshot, inode, sealed name or nothing → EditRow
	tEditTotals table = '2' // snapshot, volume → editTotals
	tMachine    table = '3' // volume, machine → NameMachine

	tSaved table = '4' // project → number: see compression.go

	tBackup table = 'b' // number → Backup

	tVolume       table = 'U' // volume → Volume
	tFurtherMount table = 'I' // volume, member key → LastMount in a further volume

	tProject     table = 'J' // project → Project
	tReservation table = 'j' // project, session → Reservation

	// The numbers of replicas that projects ask for: see project_stake.go and chunk_rule.go.
	tStake      table = 'G' // project, chunk → stake
	tKeptFile   table = 'g' // inode → keptFile
	tLeftBehind table = 'F' // snapshot, key of an extent → former: the project of that old extent
	tRuleChange table = 'V' // project → ruleChange
	tRuleLevels table = 'W' // rule → Levels of the chunks with that rule; no row for rule 0

	tEvent     table = 'L' // number % MaxEvents → Event
	tLastEvent table = 'l' // → number of the newest event
	tSample    table = 'D' // minute of the day → Sample
	tTold      table = 'T' // subject → LastReport
	tOption    table = 'O' // name → SetOption
)

// present is the value of a row whose key is its whole content.
var present = []byte{version}

// tableKey joins a table's letter and big-endian fields.
func tableKey(t table, parts ...[]byte) []byte {
	k := append(make([]byte, 0, 48), byte(t))
	for _, p := range parts {
		k = append(k, p...)
	}
	return k
}

func idKey(t table, id uint64) []byte { return be.AppendUint64(tableKey(t), id) }

func chunkKey(id lcfs.ChunkID) []byte { return idKey(tChunk, uint64(id)) }
func redoKey(id lcfs.ChunkID, off uint32) []byte {
	return be.AppendUint32(idKey(tRedo, uint64(id)), off)
}
func openKey(s lcfs.SessionID, id lcfs.ChunkID) []byte {
	return be.AppendUint64(tableKey(tOpen, s[:]), uint64(id))
}

// serverPrefix returns the prefix of a server's rows in a table. Server ids have no zero byte, so
// no prefix begins with another one.
func serverPrefix(t table, s lcfs.ServerID) []byte { return tableKey(t, []byte(s), []byte{0}) }

func serverChunkKey(t table, s lcfs.ServerID, id lcfs.ChunkID) []byte {
	return be.AppendUint64(serverPrefix(t, s), uint64(id))
}

func resultKey(s lcfs.SessionID, seq uint64) []byte {
	return be.AppendUint64(tableKey(tResult, s[:]), seq)
}

// lastMountsPrefix returns the prefix of a volume's last mounts. One key may be a member of several
// volumes.
func lastMountsPrefix(n lcfs.VolumeNumber) []byte {
	if n == lcfs.FirstVolume {
		return tableKey(tLastMount)
	}
	return volumeKey(tFurtherMount, n)
}

// inodeKeySize is the length of the table, the unused volume and the inode in a key of package
// meta.
const inodeKeySize = 1 + 4 + 8

// nextKey returns the smallest key that is larger than k.
func nextKey(k []byte) []byte { return append(k[:len(k):len(k)], 0) }

// keyBehindPrefix returns the smallest key that is larger than all keys with a prefix, or nil.
func keyBehindPrefix(prefix []byte) []byte {
	for i, b := range slices.Backward(prefix) {
		if b < 0xff {
			return append(prefix[:i:i], b+1)
		}
	}
	return nil
}

// idAtEndOfKey reads the u64 at the end of a key.
func idAtEndOfKey(k []byte) uint64 { return be.Uint64(k[len(k)-8:]) }

// extentKeyOf is the inverse of meta.ExtentKey.Key.
func extentKeyOf(k []byte) meta.ExtentKey {
	return meta.ExtentKey{Ino: lcfs.Ino(idAtEndOfKey(k[:len(k)-8])), Off: int64(idAtEndOfKey(k))}
}
