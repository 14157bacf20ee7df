package metadata

import (
	"encoding/binary"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/seal"
)

// maxDropped bounds cache.forgotten. A record usually comes back with the refusal that drops it.
const maxDropped = 1024

// Version is the part of a file's record that shows a change of its content.
type Version struct {
	Ino          lcfs.Ino
	V            uint64
	Mtime, Ctime int64
	Layout       uint64 // differs if the extents or the size differ
}

func versionOf(rec *meta.Inode, sums seal.Sums) Version {
	return Version{rec.Ino, rec.V, rec.Mtime, rec.Ctime, binary.BigEndian.Uint64(sums.Rows[:]) + uint64(rec.Size)}
}

// WatchVersions makes the DB call note with each version of a file that it reads, and each that the
// masters accept from it. own is false if another mount may have made the version. A version may
// come late, or twice. note runs with DB.mu held, before any Tx can use the version. Call
// WatchVersions before any other use of v.
func (v *DB) WatchVersions(note func(version Version, own bool)) { v.noteVersion = note }

// ReportVersion passes the cached version of a file to the function of WatchVersions, as the one
// that the mount's writes build on. It returns false if the file is not cached.
func (v *DB) ReportVersion(ino lcfs.Ino) (cached bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	n := v.nodes[ino]
	if n != nil && !n.gone && n.batch == nil { // otherwise the masters' answer reports it
		v.noteVersion(versionOf(&n.Rec, n.sums), true)
	}
	return n != nil
}

// EndsWithSession reports whether a cached inode has no name, or none that the masters have
// confirmed.
func (v *DB) EndsWithSession(ino lcfs.Ino) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	n := v.nodes[ino]
	return n != nil && (n.told == 0 || n.Rec.Nlink == 0)
}

// IsUnconfirmed reports whether the masters have yet to confirm the creation of a cached inode.
func (v *DB) IsUnconfirmed(ino lcfs.Ino) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	n := v.nodes[ino]
	return n != nil && n.told == 0
}

// keepVersion keeps the version of a command's file until the answer. Its node may have later
// changes by then.
func (b *batch) keepVersion(rec *meta.Inode, sums seal.Sums) {
	if rec.IsFile() {
		b.versions = append(b.versions, versionOf(rec, sums))
	}
}

// keepInheritedVersions calls keepVersion for the records of an inherited command.
func (b *batch) keepInheritedVersions(known *cache, c *meta.Commit) {
	for i := range c.Inodes {
		var sums seal.Sums // without a key, the next version of another mount counts as new content
		rec := &c.Inodes[i]
		if keys, err := known.rowKeysOf(rec); err == nil {
			sums, _ = keys.recordKey().Verify(rec.Fields(nil), rec.Auth)
		}
		b.keepVersion(rec, sums)
	}
}

// forgottenNodes has the moments at which refusals dropped nodes. An answer to an earlier request
// may be older than such a node was.
type forgottenNodes struct {
	at     map[lcfs.Ino]uint64
	others uint64 // no other node was dropped after this moment
}

func (f *forgottenNodes) noteDropped(nodes []*Node, at uint64) {
	if len(f.at)+len(nodes) > maxDropped {
		*f = forgottenNodes{others: at}
		return
	}
	if f.at == nil {
		f.at = map[lcfs.Ino]uint64{}
	}
	for _, n := range nodes {
		f.at[n.Rec.Ino] = at
	}
}

func (f *forgottenNodes) momentOf(ino lcfs.Ino) uint64 { return max(f.others, f.at[ino]) }
