package state

import (
	"slices"
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// rangeOwner is the row of a range of inode numbers. It outlives the inodes, so it also holds in
// snapshots.
type rangeOwner struct {
	Session lcfs.SessionID // may create the inodes
	Volume  lcfs.VolumeNumber
	Creator MachineID // of the session; 0 until it creates an inode here under WithEdits
}

func (o *rangeOwner) fields(c *codec) {
	c.arrayField(o.Session[:])
	if c.hasOptionalField(o.Volume != lcfs.FirstVolume || o.Creator != 0) {
		u32Field(c, &o.Volume)
	}
	if c.hasOptionalField(o.Creator != 0) {
		u64Field(c, &o.Creator)
	}
}

// knownRange caches the row of the range that a reader has looked up last.
type knownRange struct {
	number uint64 // range 0 has no row
	owner  rangeOwner
}

// ownerOfRange returns the row of the range with an inode number.
func (r *reader) ownerOfRange(ino lcfs.Ino) (owner rangeOwner, ok bool) {
	number := uint64(ino) / RangeUnit
	if number != 0 && number == r.lastRange.number {
		return r.lastRange.owner, true
	}
	if owner, ok = readRow(r, idKey(tRange, number), parseRecord[rangeOwner]); ok {
		r.lastRange = knownRange{number, owner}
	}
	return owner, ok
}

// VolumeOfInode returns the volume to which an inode number belongs, whether or not the inode
// exists.
func (v *View) VolumeOfInode(ino lcfs.Ino) lcfs.VolumeNumber { return v.r.volumeOfInode(ino) }

func (r *reader) volumeOfInode(ino lcfs.Ino) lcfs.VolumeNumber {
	if r.m.totals.format < volumeFormat {
		return lcfs.FirstVolume
	}
	owner, _ := r.ownerOfRange(ino)
	return owner.Volume
}

// In returns the view that the mounts of one volume get. Its keyring and its last mounts are that
// volume's. The inodes of other volumes with all their rows, and their chunks, redo, projects and
// snapshots, do not exist in it, nor does it list their sessions. Listings of chunks and of all
// extents need the whole view.
func (v *View) In(n lcfs.VolumeNumber) *View {
	if n == v.r.volume && v.r.m.totals.format < volumeFormat {
		return v
	}
	r := v.r.derive()
	r.volume, r.confined = n, true
	return &View{r}
}

func (r *reader) hidesVolume(n lcfs.VolumeNumber) bool { return r.confined && n != r.volume }

func (r *reader) hidesInode(ino lcfs.Ino) bool { return r.confined && r.volumeOfInode(ino) != r.volume }

// hidesRows reports whether the rows that begin with prefix may be another volume's.
func (r *reader) hidesRows(prefix []byte) bool {
	return r.confined && isVolumeKey(prefix) && (len(prefix) < inodeKeySize || r.hidesInode(inodeOfKey(prefix)))
}

// scanOwnRows is scanCurrent for rows of many inodes, whose keys begin after head bytes. It skips
// the ranges of other volumes. After MaxList of them it returns the key at which to go on, which
// names a range and tells nothing of its rows.
func (r *reader) scanOwnRows(prefix, from []byte, head int, f func(key, val []byte) bool) (resume []byte) {
	for range MaxList {
		resume = nil
		r.scanCurrent(prefix, from, func(key, val []byte) bool {
			ino := inodeOfKey(key[head:])
			if !r.hidesInode(ino) {
				return f(key, val)
			}
			resume = slices.Concat(key[:head], table(key[head]).Key((ino/RangeUnit+1)*RangeUnit))
			return false
		})
		if from = resume; from == nil {
			break
		}
	}
	return resume
}

// confineCommit refuses a Commit that names an inode or a chunk of another volume than the
// session's. That covers all rows, because each needs the record of its inode. A new inode that
// names no project of its volume gets the volume's own.
func (t *tx) confineCommit(c *meta.Commit) *Result {
	if t.m.totals.format < volumeFormat {
		return nil
	}
	if hasLongAuthenticator(c) {
		return refuseCommand(lcfs.Invalid, "an authenticator is too long")
	}
	own, _ := t.furtherVolume(t.volume)
	isOwn := map[lcfs.ProjectID]bool{own.Project: true}
	for i := range c.Inodes {
		n := &c.Inodes[i]
		if t.volumeOfInode(n.Ino) != t.volume || t.volumeOfInode(n.Parent) != t.volume {
			return refuseCommand(lcfs.NotPermitted, "an inode of another volume")
		}
		if n.V != 1 || isOwn[n.Project()] {
			continue
		}
		if p, _ := t.project(n.Project()); p.Volume == t.volume {
			isOwn[n.Project()] = true
		} else {
			n.Quota = lcfs.Ino(own.Project)
		}
	}
	for i := range c.Extents {
		if k := t.loadChunk(c.Extents[i].Chunk); k != nil && k.Volume != t.volume {
			return refuseCommand(lcfs.NotPermitted, "a chunk of another volume")
		}
	}
	return nil
}

// hasLongAuthenticator reports whether a row is much larger than its cost in package allowance.
func hasLongAuthenticator(c *meta.Commit) bool {
	const most = 128
	return slices.ContainsFunc(c.Inodes, func(n meta.Inode) bool { return len(n.Auth) > most }) ||
		slices.ContainsFunc(c.Windows, func(w meta.Window) bool { return len(w.Auth) > most }) ||
		slices.ContainsFunc(c.Dentries, func(d meta.Dentry) bool { return len(d.Tag) > most })
}

// confineProjectCommand refuses a session's command about a project of another volume, and one that
// would change the rules of the whole volume.
func (t *tx) confineProjectCommand(cmd Command) *Result {
	var id lcfs.ProjectID
	changes := false
	switch k := cmd.(type) {
	case *SetProject:
		id, changes = k.ID, true
	case *DeleteProject:
		id, changes = k.ID, true
	case *ReserveRoom:
		id = k.Project
	case *OverdrawRoom:
		id = k.Project
	}
	switch p, ok := t.project(id); {
	case ok && p.Volume != t.volume:
		return refuseCommand(lcfs.NotFound, noProject)
	case changes && p.IsVolume():
		return refuseCommand(lcfs.NotPermitted,
			"these are the rules of the whole volume, which the operator changes with 'lcfs volume set'")
	}
	return nil
}

// raiseToCeiling returns p with the quota up to which a Commit may go without a reservation. A
// volume's lost+found lies inside its quota, so the ceiling leaves room for a copy of every file,
// and for the pending changes of some mounts. Programs get only reserved room, and so none of this.
func raiseToCeiling(p Project) Project {
	const moreBytes, moreFiles = 1 << 30, 100_000
	if p.IsVolume() && p.Quota.Bytes > 0 {
		p.Quota.Bytes = 2*p.Quota.Bytes + moreBytes
	}
	if p.IsVolume() && p.Quota.Files > 0 {
		p.Quota.Files = 2*p.Quota.Files + moreFiles
	}
	return p
}

// metadataMargin is the least room between a volume's allowance and its ceiling.
const metadataMargin = 256 << 20

// metadataOverCeiling returns by how much the metadata of the session's volume exceeds the ceiling
// up to which a Commit may raise it. Mounts keep the allowance by themselves, so the ceiling is for
// changed programs. It leaves room for the changes that mounts have confirmed and not yet sent.
func (t *tx) metadataOverCeiling() int64 {
	v, _ := t.furtherVolume(t.volume)
	p, _ := t.project(v.Project)
	if p.Quota.Bytes == 0 {
		return 0
	}
	return max(0, p.Metadata-2*max(p.metadataAllowance(), v.Tolerated)-t.margin)
}

// A further volume starts with rangesAtFirst, and earns a range every rangeEvery. Inode numbers
// never come back, and a changed program could otherwise use up the cluster's within an hour.
const (
	rangesAtFirst = 1 << 16
	rangeEvery    = time.Second / 4
)

// countRanges counts new ranges for the session's volume, and reports whether it may have them.
func (t *tx) countRanges(n int64) bool {
	v, further := t.furtherVolume(t.volume)
	if !further {
		return true
	}
	v.Ranges += n
	t.putVolume(&v)
	return v.Ranges <= rangesAtFirst+max(0, t.now-v.Created)/int64(rangeEvery)
}
