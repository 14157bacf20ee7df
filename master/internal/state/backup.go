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
}

func (b *Backup) fields(c *codec) {
	u64(c, &b.Number)
	u64(c, &b.Began)
	str(c, &b.Master)
	c.flag(&b.Automatic)
	u64(c, &b.Below)
	c.flag(&b.Saved)
	c.flag(&b.Lapsed)
}

// Needs reports whether a restore of the backup may need a chunk for files that have not changed.
func (b *Backup) Needs(c *Chunk) bool { return !b.Lapsed && c.ID < b.Below && c.Moved > b.Number }

// replaces reports whether b makes an older row useless. Each master's newest automatic backup
// counts, since it may be the only one that survives.
func (b *Backup) replaces(old *Backup) bool {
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
	str(c, &k.Master)
	c.flag(&k.Automatic)
}

func (k *EndBackup) fields(c *codec) {
	u64(c, &k.Number)
	c.flag(&k.Saved)
}

func (k *ReleaseChunks) fields(c *codec) {
	list(c, &k.Chunks, func(id *lcfs.ChunkID) { u64(c, id) })
}

// Backups returns the rows of all backups, oldest first.
func (v *View) Backups() []Backup { return v.r.backups() }

func (r *reader) backups() []Backup { return all(r, key(tBackup), parse[Backup]) }

// IsHeld reports whether a stored chunk exists only for backups.
func (k *Chunk) IsHeld() bool { return k.State == ChunkClosed && k.Live == 0 && k.Kept == 0 }

// Holds decides which chunks without extents stay.
type Holds struct {
	Backups []Backup
	live    int64 // bytes of all files
}

// Holds returns the present Holds.
func (v *View) Holds() Holds { return v.r.holds() }

func (r *reader) holds() Holds { return Holds{r.backups(), r.m.sys.Counters.Live} }

// Keeps reports whether a chunk stays for a backup. The chunk is of no use once its servers have
// left, or all files are deleted. A stale replica may still have most of its bytes.
func (h Holds) Keeps(c *Chunk) bool {
	return h.live > 0 && len(c.Replicas) > 0 &&
		slices.ContainsFunc(h.Backups, func(b Backup) bool { return b.Needs(c) })
}

// holdOrDoom handles a closed chunk without extents.
func (cs *chunkSet) holdOrDoom(c *Chunk) {
	if c.Moved == 0 || !cs.holds().Keeps(c) {
		cs.doom(c)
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

// cutExtent names the file and the chunk of an extent that a commit removes.
type cutExtent struct {
	ino   lcfs.Ino
	chunk lcfs.ChunkID
}

func (cs *chunkSet) noteCut(e cutExtent) {
	if cs.m.sys.format < backupSys { // no chunk is ForMoves
		return
	}
	if cs.cuts == nil {
		cs.cuts = map[cutExtent]bool{}
	}
	cs.cuts[e] = true
}

// noteMoves sets Chunk.Moved where a commit has moved bytes out of a chunk. Mounts of all releases
// put the bytes that they compact, merge or defragment into chunks that are ForMoves. A clone may
// look the same, and then makes a chunk stay longer.
func (t *tx) noteMoves(added []meta.FileExtent) {
	var moved map[lcfs.Ino]bool
	for i := 0; i < len(added) && len(t.cuts) > 0; i++ {
		// The rest of an extent that a write has cut is no move.
		e, to := &added[i], t.load(added[i].Chunk)
		if to.ForMoves && (to.State == ChunkOpen || !t.cuts[cutExtent{e.Ino, e.Chunk}]) {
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

// allowHolds raises the format for the rows of this file, and reports whether it could.
func (t *tx) allowHolds() bool {
	if t.m.sys.format >= indexedSys {
		t.m.sys.format = max(t.m.sys.format, backupSys)
	}
	return t.m.sys.format >= backupSys
}

func (t *tx) beginBackup(k *BeginBackup) *Result {
	if !t.allowHolds() {
		return refuse(lcfs.Busy, "the masters have yet to build their indexes")
	}
	if rows := t.backups(); len(rows) >= maxBackups {
		unsaved := slices.IndexFunc(rows, func(b Backup) bool { return !b.Saved })
		t.del(idKey(tBackup, rows[max(unsaved, 0)].Number))
	}
	t.putBackup(&Backup{Number: t.index, Began: t.now, Master: k.Master, Automatic: k.Automatic, Below: math.MaxUint64})
	return &Result{}
}

func (t *tx) endBackup(k *EndBackup) *Result {
	b, ok := row(&t.reader, idKey(tBackup, k.Number), parse[Backup])
	if !ok {
		return refuse(lcfs.NotFound, "the masters have ended the hold of this backup")
	}
	if !k.Saved {
		t.lapse(&b)
		return &Result{}
	}
	b.Saved, b.Below = true, min(b.Below, lcfs.ChunkID(t.id48(t.m.sys.NextChunk)))
	t.putBackup(&b)
	for _, old := range t.backups() {
		// a backup that is still being written may turn out to be the last one in its place
		if b.replaces(&old) && (old.Saved || old.Automatic) {
			t.del(idKey(tBackup, old.Number))
		}
	}
	return &Result{}
}

// restoreBackups updates the rows in a state that has gone back. The chunks that were held then
// may be gone by now. A restored backup has its own row, as not yet saved.
func (t *tx) restoreBackups() {
	for _, b := range t.backups() {
		t.endBackup(&EndBackup{Number: b.Number, Saved: !b.Saved})
	}
}

// lapse ends the hold of a backup. The row of a saved backup stays, for its time.
func (t *tx) lapse(b *Backup) {
	if b.Lapsed = true; b.Saved {
		t.putBackup(b)
	} else {
		t.del(idKey(tBackup, b.Number))
	}
}

func (t *tx) releaseChunks(k *ReleaseChunks) *Result {
	for _, id := range k.Chunks {
		t.load(id) // save decides
	}
	return &Result{}
}
