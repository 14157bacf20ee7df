package state

import (
	"maps"
	"slices"

	"lcfs/internal/allowance"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// Each row of the volume counts as metadata of the project of the inode in its key, so a name
// belongs to its directory. Only a move is refused for its metadata. Mounts keep the allowance in
// all other changes, because they may have confirmed a change before the masters see it.

// CountMetadata adds the next rows that are older than WithMetadataCounts to the metadata of their
// projects. Repeat it while Result.More is set.
type CountMetadata struct{}

func (*CountMetadata) kind() kind    { return kindCountMetadata }
func (*CountMetadata) fields(*codec) {}

// allRowsCounted is greater than the key of any row.
const allRowsCounted = "\xff"

// volumeTables lists the tables of the volume in the order of their keys.
var volumeTables = []table{meta.Dentries, meta.Extents, meta.Inodes, meta.Windows, meta.Xattrs}

// NeedsMetadataCount reports whether a CountMetadata has work to do.
func (v *View) NeedsMetadataCount() bool {
	return v.HasProjects() && v.r.m.totals.Counted != allRowsCounted && !v.r.m.IsFull()
}

// Allowance returns the bytes of metadata that a project may have, or 0 if it has no limit.
func (v *View) Allowance(p *Project) int64 {
	if v.r.m.totals.Counted == "" {
		return 0
	}
	return p.metadataAllowance()
}

// MetadataLeft returns by how much the metadata of the inodes with a number may grow. Without any
// limit, that is lcfs.MaxQuota. It is negative beyond an allowance.
func (v *View) MetadataLeft(id lcfs.ProjectID) int64 {
	left := int64(lcfs.MaxQuota)
	for _, p := range v.ProjectChain(id) {
		if limit := v.Allowance(&p); limit > 0 {
			left = min(left, limit-p.Metadata)
		}
	}
	return left
}

func (p *Project) metadataAllowance() int64 { return allowance.Of(p.Quota, p.Used) }

// setCountedUpTo records that the totals include the rows up to a key.
func (s *totals) setCountedUpTo(key string) { s.format, s.Counted = max(s.format, metadataFormat), key }

func (l projectLedger) countMetadata(page int) *Result {
	totals := &l.m.totals
	if totals.Projects == 0 { // the next CreateProject completes the count
		return &Result{}
	}
	costs, from := map[lcfs.Ino]int64{}, nextKey([]byte(totals.Counted))
	for _, t := range volumeTables {
		l.scan(t.All(), from, func(key, _ []byte) bool {
			totals.setCountedUpTo(string(key))
			costs[inodeOfKey(key)] += l.metadataCostOf(key)
			page--
			return page > 0
		})
		if page == 0 {
			break
		}
	}
	growth := map[lcfs.ProjectID]int64{}
	for ino, cost := range costs {
		n, _ := readRow(&l.reader, meta.Inodes.Key(ino), meta.ParseInode)
		growth[n.Project()] += cost
	}
	l.addMetadata(growth)
	if page > 0 {
		totals.setCountedUpTo(allRowsCounted)
	}
	return &Result{More: page == 0}
}

// metadataCostOf returns the cost of a row that exists, or 0 if the count has not reached its key.
func (r *reader) metadataCostOf(key []byte) int64 {
	if string(key) > r.m.totals.Counted {
		return 0
	}
	switch table(key[0]) {
	case meta.Inodes:
		return allowance.Inode
	case meta.Dentries:
		return allowance.Name(len(key) - inodeKeySize)
	case meta.Extents:
		return allowance.Extent
	case meta.Windows:
		return allowance.Window
	}
	x, _ := readRow(r, key, meta.ParseXattr)
	return allowance.Xattr(len(x.Name), len(x.Value))
}

// addMetadata changes the totals of projects and of the projects around them.
func (l projectLedger) addMetadata(growth map[lcfs.ProjectID]int64) {
	for _, id := range slices.Sorted(maps.Keys(growth)) {
		if growth[id] == 0 {
			continue
		}
		for _, p := range l.projectChain(id) {
			p.Metadata += growth[id]
			l.putProject(&p)
		}
	}
}

// metadataMeter is a volume that sums, for each inode, the costs of the rows that a Commit adds and
// deletes. It leaves out the inodes' records.
type metadataMeter struct {
	volume
	grown map[lcfs.Ino]int64
}

// Put replaces a row. A Commit puts no name or extent in the place of another.
func (m metadataMeter) Put(key []byte, row interface{ Append(dst []byte) []byte }) {
	t := table(key[0])
	if (t == meta.Windows || t == meta.Xattrs) && m.get(key) != nil {
		m.grown[inodeOfKey(key)] -= m.metadataCostOf(key)
	}
	if m.volume.Put(key, row); t != meta.Inodes {
		m.grown[inodeOfKey(key)] += m.metadataCostOf(key)
	}
}

// Delete removes a row that exists.
func (m metadataMeter) Delete(key []byte) {
	m.grown[inodeOfKey(key)] -= m.metadataCostOf(key)
	m.volume.Delete(key)
}

// chargeMetadata adds the growth that a meter has summed, and the new inodes, to their projects.
func (l projectLedger) chargeMetadata(changes []meta.Change, grown map[lcfs.Ino]int64) {
	growth := map[lcfs.ProjectID]int64{}
	for i := range changes {
		if n := &changes[i]; n.Project() != 0 {
			if growth[n.Project()] += grown[n.Ino]; n.Old.V == 0 {
				growth[n.Project()] += l.metadataCostOf(meta.Inodes.Key(n.Ino))
			}
		}
	}
	l.addMetadata(growth)
}

// metadataCostOfFile returns the cost of an inode that is no directory, given the keys of its
// extents. ok is false if the Commit moves too many other rows.
func (m *mover) metadataCostOfFile(ino lcfs.Ino, extents [][]byte) (cost int64, ok bool) {
	if m.m.totals.Counted == "" {
		return 0, true
	}
	others := slices.Concat(m.keysWithPrefix(meta.Windows.Key(ino), m.others+1),
		m.keysWithPrefix(meta.Xattrs.Key(ino), m.others+1))
	if m.others -= len(others); m.others < 0 {
		return 0, false
	}
	for _, key := range slices.Concat(extents, others, [][]byte{meta.Inodes.Key(ino)}) {
		cost += m.metadataCostOf(key)
	}
	return cost, true
}

// transferMetadata takes metadata from one project and its outer ones to another.
func (m *mover) transferMetadata(from, to lcfs.ProjectID, cost int64) {
	for _, p := range m.projectChain(to) {
		m.metadataGains[p.ID] += cost
	}
	for _, p := range m.projectChain(from) {
		m.metadataGains[p.ID] -= cost
	}
	m.addMetadata(map[lcfs.ProjectID]int64{from: -cost, to: cost})
}
