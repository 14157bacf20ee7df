package state

import (
	"math"
	"slices"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// A backup of the state names the chunks in which files had their bytes. If a mount moves the bytes
// later, the old chunk must outlive its last extent, or a restore would lose files that no program
// has changed. So the state holds a chunk as long as a backup has the chunk, and bytes have moved
// out of it since that backup. A held chunk stays CLOSED, and is repaired like any other.
//
// An offsite run must read all chunks of its state, so its row holds every chunk: see HoldOffsite.

// maxBackups is the greatest number of rows in tBackup.
const maxBackups = 64

// Backup is the row of a backup of the state.
type Backup struct {
	Number    uint64 // index of its BeginBackup; the backup has that entry, and perhaps later ones
	Began     int64
	Master    lcfs.ServerID // writes the backup
	Automatic bool          // the master writes the backup by itself, into its own directory
	Below     lcfs.ChunkID  // the backup has no chunk from this one on
	Saved     bool
	Lapsed    bool // the state holds no chunks for the backup any more
	Offsite   bool // the row is that of an offsite run: never Saved, and Began is its last renewal
}

func (b *Backup) fields(c *codec) {
	u64Field(c, &b.Number)
	u64Field(c, &b.Began)
	stringField(c, &b.Master)
	c.boolField(&b.Automatic)
	u64Field(c, &b.Below)
	c.boolField(&b.Saved)
	c.boolField(&b.Lapsed)
	if c.hasOptionalField(b.Offsite) {
		c.boolField(&b.Offsite)
	}
}

// Needs reports whether a restore of the backup may need a chunk for files that have not changed,
// or an offsite run may have to send it.
func (b *Backup) Needs(c *Chunk) bool {
	return !b.Lapsed && c.ID < b.Below && (c.Moved > b.Number || b.Offsite && c.Length > 0)
}

// supersedes reports whether b makes an older row useless. Each master's newest automatic backup
// counts, since it may be the only one that survives.
func (b *Backup) supersedes(old *Backup) bool {
	return old.Number < b.Number && old.Automatic == b.Automatic &&
		(!b.Automatic || old.Master == b.Master || old.Lapsed)
}

// BeginBackup starts to hold chunks for a backup, whose number is Result.Index. The master must
// apply the command before it reads its state. Busy: the state has no indexes yet.
type BeginBackup struct {
	Master    lcfs.ServerID
	Automatic bool
}

// EndBackup records that a backup is saved; it then replaces the earlier ones. Without Saved, the
// command ends the hold of a backup, be it saved or not. NotFound: the backup has no row.
type EndBackup struct {
	Number uint64
	Saved  bool
}

// ReleaseChunks dooms those of the listed chunks that are held without need.
type ReleaseChunks struct{ Chunks []lcfs.ChunkID }

func (*BeginBackup) kind() kind   { return kindBeginBackup }
func (*EndBackup) kind() kind     { return kindEndBackup }
func (*ReleaseChunks) kind() kind { return kindReleaseChunks }

func (k *BeginBackup) fields(c *codec) {
	stringField(c, &k.Master)
	c.boolField(&k.Automatic)
}

func (k *EndBackup) fields(c *codec) {
	u64Field(c, &k.Number)
	c.boolField(&k.Saved)
}

func (k *ReleaseChunks) fields(c *codec) {
	listField(c, &k.Chunks, func(id *lcfs.ChunkID) { u64Field(c, id) })
}

// Backups returns the rows of all backups, oldest first.
func (v *View) Backups() []Backup { return v.r.backups() }

func (r *reader) backups() []Backup { return readAllRows(r, tableKey(tBackup), parseRecord[Backup]) }

// IsHeld reports whether a stored chunk exists only for backups.
func (k *Chunk) IsHeld() bool { return k.State == ChunkClosed && !k.IsUsed() }

// Holds decides which chunks without extents stay.
type Holds struct {
	Backups []Backup
	live    int64 // bytes of all files
}

// Holds returns the present Holds.
func (v *View) Holds() Holds { return v.r.backupHolds() }

func (r *reader) backupHolds() Holds { return Holds{r.backups(), r.m.totals.Counters.Live} }

// Keeps reports whether a chunk stays for a backup. The chunk is of no use once its servers have
// left; a stale replica may still have most of its bytes. Once all files are deleted, only an
// offsite run needs chunks.
func (h Holds) Keeps(c *Chunk) bool {
	return len(c.Replicas) > 0 &&
		slices.ContainsFunc(h.Backups, func(b Backup) bool { return (h.live > 0 || b.Offsite) && b.Needs(c) })
}

// holdOrDoom handles a closed chunk without extents.
func (cs *chunkSet) holdOrDoom(c *Chunk) {
	if !cs.backupHolds().Keeps(c) {
		cs.doomChunk(c)
		return
	}
	// The chunk keeps its last rule. No project can lower that any more, so the chunk asks for no
	// more replicas than the cluster.
	old, _ := cs.chunk(c.ID)
	c.Asked = uint8(old.Rule())
	if cluster, _ := cs.cluster(); c.Asked >= cluster.Settings.Replicas {
		c.Asked = 0
	}
}

// removedExtent names the file and the chunk of an extent that a commit removes.
type removedExtent struct {
	ino   lcfs.Ino
	chunk lcfs.ChunkID
}

func (cs *chunkSet) noteRemovedExtent(e removedExtent) {
	if cs.m.totals.format < backupFormat { // no chunk is ForMoves
		return
	}
	if cs.cuts == nil {
		cs.cuts = map[removedExtent]bool{}
	}
	cs.cuts[e] = true
}

// markMovedChunks sets Chunk.Moved where a commit has moved bytes out of a chunk. Mounts of all
// releases put the bytes that they compact, merge or defragment into chunks that are ForMoves. A
// clone may look the same, and then makes a chunk stay longer.
func (t *tx) markMovedChunks(added []meta.FileExtent) {
	var moved map[lcfs.Ino]bool
	for i := 0; i < len(added) && len(t.cuts) > 0; i++ {
		// The rest of an extent that a write has cut is no move.
		e, to := &added[i], t.loadChunk(added[i].Chunk)
		if to.ForMoves && (to.State == ChunkOpen || !t.cuts[removedExtent{e.Ino, e.Chunk}]) {
			if moved == nil {
				moved = map[lcfs.Ino]bool{}
			}
			moved[e.Ino] = true
		}
	}
	for cut := range t.cuts {
		if c := t.loaded[cut.chunk]; c != nil && moved[cut.ino] {
			c.Moved = t.index
		}
	}
}

func (t *tx) putBackup(b *Backup) { t.putRecord(idKey(tBackup, b.Number), b) }

// raiseFormatForHolds raises the format for the rows of this file, and reports whether it could.
func (t *tx) raiseFormatForHolds() bool {
	if t.m.totals.format >= indexedFormat {
		t.m.totals.format = max(t.m.totals.format, backupFormat)
	}
	return t.m.totals.format >= backupFormat
}

func (t *tx) beginBackup(k *BeginBackup) *Result {
	if !t.raiseFormatForHolds() {
		return refuseCommand(lcfs.Busy, "the masters have yet to build their indexes")
	}
	if rows := t.backups(); len(rows) >= maxBackups {
		unsaved := slices.IndexFunc(rows, func(b Backup) bool { return !b.Saved && !b.Offsite })
		t.del(idKey(tBackup, rows[max(unsaved, 0)].Number))
	}
	t.putBackup(&Backup{Number: t.index, Began: t.now, Master: k.Master, Automatic: k.Automatic, Below: math.MaxUint64})
	return &Result{}
}

func (t *tx) endBackup(k *EndBackup) *Result {
	b, ok := readRow(&t.reader, idKey(tBackup, k.Number), parseRecord[Backup])
	if !ok {
		return refuseCommand(lcfs.NotFound, "the masters have ended the hold of this backup")
	}
	if !k.Saved || b.Offsite {
		t.endBackupHold(&b)
		return &Result{}
	}
	b.Saved, b.Below = true, min(b.Below, lcfs.ChunkID(t.withIncarnation(t.m.totals.NextChunk)))
	t.putBackup(&b)
	for _, old := range t.backups() {
		// a backup that is still being written may turn out to be the last one in its place
		if b.supersedes(&old) && (old.Saved || old.Automatic) {
			t.del(idKey(tBackup, old.Number))
		}
	}
	return &Result{}
}

// resetBackupsAfterRestore updates the rows in a state that has gone back. The chunks that were
// held then may be gone by now. A restored backup has its own row, as not yet saved.
func (t *tx) resetBackupsAfterRestore() {
	for _, b := range t.backups() {
		t.endBackup(&EndBackup{Number: b.Number, Saved: !b.Saved})
	}
}

// endBackupHold ends the hold of a backup. The row of a saved backup stays, for its time.
func (t *tx) endBackupHold(b *Backup) {
	if b.Lapsed = true; b.Saved {
		t.putBackup(b)
	} else {
		t.del(idKey(tBackup, b.Number))
	}
}

func (t *tx) releaseChunks(k *ReleaseChunks) *Result {
	for _, id := range k.Chunks {
		t.loadChunk(id) // save decides
	}
	return &Result{}
}
