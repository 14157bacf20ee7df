package state

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"

	"lcfs/pkg/lcfs"
)

func portionKey(s uint64, n lcfs.VolumeNumber) []byte {
	return be.AppendUint32(idKey(tPortion, s), uint32(n))
}

// portion returns a further volume's part of the Bytes of a snapshot. The first volume has the
// rest.
func (r *reader) portion(s uint64, n lcfs.VolumeNumber) int64 {
	bytes, _ := readRow(r, portionKey(s, n), parseRecord[number])
	return int64(bytes)
}

// keptOrigin describes the chunks of some bytes that only snapshots keep.
type keptOrigin struct {
	volume lcfs.VolumeNumber
	closed int64 // when; the greatest time for an open chunk
}

func (c *Chunk) keptOrigin() keptOrigin {
	if c.State == ChunkOpen {
		return keptOrigin{c.Volume, math.MaxInt64}
	}
	return keptOrigin{c.Volume, c.Changed}
}

// chargeKeptBytes charges the command's changes of the bytes that only snapshots keep: to the
// snapshot that is being freed, or else to the keeper of those bytes. So the Bytes of all snapshots
// add up to totals.Kept.
func (t *tx) chargeKeptBytes() {
	if len(t.kept) == 0 {
		return
	}
	type account struct {
		volume   lcfs.VolumeNumber
		snapshot uint64
	}
	all, sums := t.timeline(), map[account]int64{}
	for origin, bytes := range t.kept {
		if t.freeing != 0 {
			sums[account{origin.volume, all.nearest(t.freeing, origin.volume)}] += bytes
		} else {
			sums[account{origin.volume, all.findKeeper(origin)}] += bytes
		}
	}
	accounts := slices.SortedFunc(maps.Keys(sums), func(a, b account) int {
		return cmp.Or(cmp.Compare(a.volume, b.volume), cmp.Compare(a.snapshot, b.snapshot))
	})
	for _, a := range accounts {
		if sums[a] != 0 {
			t.addSnapshotBytes(a.snapshot, a.volume, sums[a])
		}
	}
}

// findKeeper returns the snapshot that is charged with bytes which files lose now: the newest one.
// But a recent snapshot gets no bytes that the last other one has, too, as far as the age of their
// chunk shows that. So the Bytes of the recent snapshots are about the room that they cost.
func (l timeline) findKeeper(o keptOrigin) uint64 {
	for _, e := range slices.Backward(l) {
		if e.going || e.recent || !e.scope.Includes(o.volume) {
			continue
		}
		if o.closed < e.taken {
			return e.number
		}
		break
	}
	return cmp.Or(l.newestReadable(o.volume), l.newest(o.volume))
}

// addSnapshotBytes charges bytes of a volume to a snapshot, if that exists.
func (t *tx) addSnapshotBytes(number uint64, n lcfs.VolumeNumber, bytes int64) {
	s, ok := t.snapshot(number)
	if !ok {
		return
	}
	unchanged := t.m.timeline
	s.Bytes += bytes
	t.putSnapshot(&s)
	t.m.timeline = unchanged
	if n == lcfs.FirstVolume {
		return
	}
	if sum := t.portion(number, n) + bytes; sum != 0 {
		t.putNumber(portionKey(number, n), uint64(sum))
	} else {
		t.del(portionKey(number, n))
	}
}

// passBytesOn gives each volume's bytes of a snapshot that is gone to its nearest snapshot.
func (t *tx) passBytesOn(s Snapshot) {
	all := t.timeline()
	for _, key := range t.keysWithPrefix(idKey(tPortion, s.Number), lcfs.MaxVolumes) {
		n := lcfs.VolumeNumber(be.Uint32(key[len(key)-4:]))
		bytes := t.portion(s.Number, n)
		t.del(key)
		t.addSnapshotBytes(all.nearest(s.Number, n), n, bytes)
		s.Bytes -= bytes
	}
	t.addSnapshotBytes(all.nearest(s.Number, lcfs.FirstVolume), lcfs.FirstVolume, s.Bytes)
}

// BytesInSnapshot returns a volume's part of the Bytes of a snapshot.
func (v *View) BytesInSnapshot(s Snapshot, n lcfs.VolumeNumber) int64 {
	if n != lcfs.FirstVolume {
		return v.r.portion(s.Number, n)
	}
	v.r.visitPortions(idKey(tPortion, s.Number), func(_ lcfs.VolumeNumber, bytes int64) { s.Bytes -= bytes })
	return s.Bytes
}

// SnapshotBytesByVolume returns the bytes of each volume that only snapshots keep. It leaves out
// those of the recent snapshots, which count against no limit.
func (v *View) SnapshotBytesByVolume() map[lcfs.VolumeNumber]int64 {
	kept := map[lcfs.VolumeNumber]int64{}
	for _, s := range v.r.snapshots() {
		if s.Recent {
			continue
		}
		kept[lcfs.FirstVolume] += s.Bytes
		v.r.visitPortions(idKey(tPortion, s.Number), func(n lcfs.VolumeNumber, bytes int64) {
			kept[n] += bytes
			kept[lcfs.FirstVolume] -= bytes
		})
	}
	return kept
}

func (r *reader) visitPortions(prefix []byte, visit func(n lcfs.VolumeNumber, bytes int64)) {
	r.scan(prefix, nil, func(key, val []byte) bool {
		visit(lcfs.VolumeNumber(be.Uint32(key[len(key)-4:])), int64(mustParse(key, val, parseRecord[number])))
		return true
	})
}

// snapshotLimitOption names an option that is no record: it moves to a new cluster with its volume.
func snapshotLimitOption(n lcfs.VolumeNumber) string { return fmt.Sprint("snapshot-limit/", uint32(n)) }

// SetSnapshotLimit returns the command that stores the SnapshotLimit of a further volume. Negative
// bytes restore the default.
func SetSnapshotLimit(n lcfs.VolumeNumber, bytes int64) Command {
	if bytes < 0 {
		return &SetOption{Name: snapshotLimitOption(n)}
	}
	return &SetOption{Name: snapshotLimitOption(n), Value: fmt.Sprint(bytes)}
}

// SnapshotLimit returns the bytes in snapshots beyond which the members of a further volume take no
// snapshot, or 0 for no limit. The default is the volume's quota.
func (v *View) SnapshotLimit(row Volume) int64 {
	if bytes, err := strconv.ParseInt(v.Option(snapshotLimitOption(row.Number)), 10, 64); err == nil {
		return bytes
	}
	own, _ := v.Project(row.Project)
	return own.Quota.Bytes
}
