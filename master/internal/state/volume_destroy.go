package state

import (
	"slices"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// DestroyVolume marks a further volume as destroyed, deletes its tokens, and drops its snapshots.
// It also succeeds if the volume is gone.
type DestroyVolume struct{ Number lcfs.VolumeNumber }

// FreeVolume deletes the rows of a destroyed volume in steps, also those in snapshots; repeat it
// while Result.More is set. It also succeeds if the volume is gone. Invalid: the volume is not
// destroyed.
type FreeVolume struct{ Number lcfs.VolumeNumber }

func (*DestroyVolume) kind() kind { return kindDestroyVolume }
func (*FreeVolume) kind() kind    { return kindFreeVolume }

func (k *DestroyVolume) fields(c *codec) { u32Field(c, &k.Number) }
func (k *FreeVolume) fields(c *codec)    { u32Field(c, &k.Number) }

func (t *tx) destroyVolume(n lcfs.VolumeNumber) *Result {
	v, ok := t.furtherVolume(n)
	if !ok {
		return &Result{}
	}
	v.Destroyed = true
	t.putVolume(&v)
	for _, k := range readAllRows(&t.reader, tableKey(tToken), parseRecord[Token]) {
		if k.Volume == n {
			t.del(tableKey(tToken, k.Hash[:]))
		}
	}
	for _, s := range t.timeline() {
		if s.scope.volume == n {
			t.dropSnapshot(&DropSnapshot{s.number})
		}
	}
	return &Result{}
}

// volumeFreer applies one FreeVolume.
type volumeFreer struct {
	*tx
	row  Volume
	left int // rows that the command may still look at
}

// freeingStages lists the stages in their order; the row of a volume stores the index. No command
// adds rows that an earlier stage would have deleted.
var freeingStages = []func(*volumeFreer){
	(*volumeFreer).endSessions,
	(*volumeFreer).deleteFiles,
	(*volumeFreer).releaseHeldChunks,
	(*volumeFreer).deleteOwnProject,
	(*volumeFreer).deleteOmissions,
	(*volumeFreer).deleteSnapshots,
	(*volumeFreer).deleteRanges,
	(*volumeFreer).deleteEditsAndMachines,
	(*volumeFreer).deleteShutOutClients,
}

func (t *tx) freeVolume(n lcfs.VolumeNumber) *Result {
	row, ok := t.furtherVolume(n)
	switch {
	case !ok:
		return &Result{}
	case !row.Destroyed:
		return refuseCommand(lcfs.Invalid, "the volume has not been destroyed")
	case int(row.stage) >= len(freeingStages):
		t.del(volumeKey(tKeyring, n))
		t.del(volumeKey(tVolume, n))
		return &Result{}
	}
	f := &volumeFreer{tx: t, row: row, left: t.step}
	if freeingStages[row.stage](f); f.left > 0 {
		f.row.stage, f.row.resume = row.stage+1, ""
	}
	t.putVolume(&f.row)
	return &Result{More: true}
}

// visitRows calls visit for the next rows of a stage. If visit uses up the step, it gets the same
// row again in the next one.
func (f *volumeFreer) visitRows(prefix []byte, visit func(key, val []byte)) {
	for ; f.left > 0; f.left-- {
		key, val := f.firstRowFrom(prefix, []byte(f.row.resume))
		if key == nil {
			return
		}
		if visit(key, val); f.left <= 0 {
			return
		}
		f.row.resume = string(nextKey(key))
	}
}

// firstRowFrom returns the first row under a prefix from a key on, or nil.
func (r *reader) firstRowFrom(prefix, from []byte) (key, val []byte) {
	r.scan(prefix, from, func(k, v []byte) bool {
		key, val = slices.Clone(k), v
		return false
	})
	return key, val
}

func (f *volumeFreer) endSessions() {
	f.visitRows(tableKey(tSession), func(key, val []byte) {
		if s := mustParse(key, val, parseRecord[Session]); s.Volume() == f.row.Number {
			f.endSession(s.SID)
		}
	})
}

// visitRanges is visitRows for the volume's ranges. None is older than that of the root.
func (f *volumeFreer) visitRanges(visit func(key []byte)) {
	f.row.resume = max(f.row.resume, string(idKey(tRange, uint64(f.row.Number))))
	f.visitRows(tableKey(tRange), func(key, val []byte) {
		if mustParse(key, val, parseRecord[rangeOwner]).Volume == f.row.Number {
			visit(key)
		}
	})
}

// deleteFiles deletes the rows of all inodes. The orphans' rows go first, so that no FreeOrphan
// saves further rows for snapshots. The records go last, because they name the projects.
func (f *volumeFreer) deleteFiles() {
	f.visitRanges(func(key []byte) {
		first := lcfs.Ino(idAtEndOfKey(key) * RangeUnit)
		for _, k := range f.takeKeys(tOrphan.Key(first), tOrphan.Key(first+RangeUnit)) {
			f.del(k)
			f.counters().Orphans--
		}
		for _, t := range []table{tFormer, meta.Dentries, meta.Extents, meta.Windows, meta.Xattrs, meta.Inodes} {
			from, below := t.Key(first), t.Key(first+RangeUnit)
			for _, k := range f.takeKeys(notesKey(from), notesKey(below)) {
				f.deleteOldRows(k[1:])
			}
			for _, k := range f.takeKeys(from, below) {
				f.deleteCurrentRow(k)
			}
		}
	})
}

// takeKeys returns as many of the keys in [from, below) as the step allows.
func (f *volumeFreer) takeKeys(from, below []byte) (keys [][]byte) {
	f.scanRange(from, below, func(key, val []byte) bool {
		if f.left <= 0 {
			return false
		}
		if f.left--; table(key[0]) == tNotes {
			f.left -= len(val) / 8
		}
		keys = append(keys, slices.Clone(key))
		return true
	})
	return keys
}

// deleteOldRows deletes the rows that snapshots have for a key.
func (f *volumeFreer) deleteOldRows(key []byte) {
	for _, s := range f.snapshotsWithOldRow(key) {
		f.countKeptBytes(s, key, f.get(oldRowKey(s, key)), -1)
		f.del(oldRowKey(s, key))
	}
	f.putNotes(key, nil)
}

// deleteCurrentRow deletes a row without saving it for snapshots.
func (f *volumeFreer) deleteCurrentRow(key []byte) {
	ledger, project := projectLedger{&f.history}, stakes{&f.chunkSet}.projectOf(inodeOfKey(key))
	var freed lcfs.Amount
	switch table(key[0]) {
	case meta.Extents:
		freed.Bytes = f.releaseExtent(key)
	case meta.Inodes:
		freed.Files = 1
		f.counters().Inodes--
	}
	ledger.addMetadata(map[lcfs.ProjectID]int64{project: -f.metadataCostOf(key)})
	ledger.subtractUsage(project, freed)
	f.del(key)
}

// releaseHeldChunks ends the holds of backups on the volume's chunks. An offsite run keeps its
// hold.
func (f *volumeFreer) releaseHeldChunks() {
	f.visitRows(tableKey(tClass, []byte{byte(ClassHeld)}), func(key, _ []byte) {
		if c, _ := f.chunk(lcfs.ChunkID(idAtEndOfKey(key))); c.Volume == f.row.Number {
			f.loadChunk(c.ID).Moved = 0
		}
	})
}

// deleteOwnProject deletes the last project. The inner ones have gone with their inodes.
func (f *volumeFreer) deleteOwnProject() { projectLedger{&f.history}.removeProjectRows(f.row.Project) }

func (f *volumeFreer) deleteOmissions() {
	f.visitRows(tableKey(tOmission), func(key, val []byte) {
		if f.volumeOfInode(mustParse(key, val, parseRecord[omission]).Top) == f.row.Number {
			f.del(key)
		}
	})
}

// deleteSnapshots deletes the volume's snapshots, its aliases, and its portions, which add up to 0
// by now. It takes a single step, because FreeSnapshot moves portions.
func (f *volumeFreer) deleteSnapshots() {
	n := f.row.Number
	for _, s := range f.snapshots() {
		switch s.Scope {
		case OnlyVolume(n):
			f.del(idKey(tSnapshot, s.Number))
		case AllVolumes:
			s.Bytes -= f.portion(s.Number, n)
			s.aliases = slices.DeleteFunc(s.aliases, func(a alias) bool { return a.volume == n })
			f.putSnapshot(&s)
		}
		f.del(portionKey(s.Number, n))
		if key := editTotalsKey(s.Number, n); f.get(key) != nil {
			f.del(key)
		}
	}
}

func (f *volumeFreer) deleteRanges() { f.visitRanges(f.del) }

// deleteEditsAndMachines is one stage, because masters from before WithEdits must count the same
// stages. The tables are in the order of their keys.
func (f *volumeFreer) deleteEditsAndMachines() {
	for _, t := range []table{tEdits, tMachine, tFurtherMount} {
		f.deleteRows(volumeKey(t, f.row.Number))
	}
}

func (f *volumeFreer) deleteShutOutClients() {
	f.deleteRows(tableKey(tServer, []byte(f.row.Number.ClientPrefix())))
}

func (f *volumeFreer) deleteRows(prefix []byte) {
	f.visitRows(prefix, func(key, _ []byte) { f.del(key) })
}
