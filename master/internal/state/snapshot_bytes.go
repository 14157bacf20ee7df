package state

import (
	"cmp"
	"fmt"
	"maps"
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

// chargeKeptBytes adds the command's changes of the bytes that only snapshots keep to one snapshot
// of each volume: the one that is being freed, or else the newest. So the Bytes of all snapshots
// add up to totals.Kept.
func (t *tx) chargeKeptBytes() {
	if len(t.kept) == 0 {
		return
	}
	all := t.timeline()
	for _, n := range slices.Sorted(maps.Keys(t.kept)) {
		switch bytes := t.kept[n]; {
		case bytes == 0:
		case t.freeing != 0:
			t.addSnapshotBytes(all.nearest(t.freeing, n), n, bytes)
		default:
			t.addSnapshotBytes(cmp.Or(all.newestReadable(n), all.newest(n)), n, bytes)
		}
	}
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

// SnapshotBytesByVolume returns the bytes of each volume that only snapshots keep.
func (v *View) SnapshotBytesByVolume() map[lcfs.VolumeNumber]int64 {
	kept := map[lcfs.VolumeNumber]int64{lcfs.FirstVolume: v.r.m.totals.Kept}
	v.r.visitPortions(tableKey(tPortion), func(n lcfs.VolumeNumber, bytes int64) {
		kept[n] += bytes
		kept[lcfs.FirstVolume] -= bytes
	})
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
