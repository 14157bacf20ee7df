package state

import (
	"bytes"
	"testing"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// weighRows returns, for each inode, the costs that docs/internals/FORMATS.md gives its rows up to
// a key.
func weighRows(r *reader, upTo string) map[lcfs.Ino]int64 {
	costs := map[lcfs.Ino]int64{}
	for t, cost := range map[table]func(key, val []byte) int{
		meta.Inodes:   func(_, _ []byte) int { return 256 },
		meta.Extents:  func(_, _ []byte) int { return 128 },
		meta.Windows:  func(_, _ []byte) int { return 128 },
		meta.Dentries: func(key, val []byte) int { return 96 + 2*len(mustParse(key, val, meta.ParseDentry).Name) },
		meta.Xattrs: func(key, val []byte) int {
			x := mustParse(key, val, meta.ParseXattr)
			return 32 + 2*len(x.Name) + len(x.Value)
		},
	} {
		r.scan(tableKey(t), nil, func(key, val []byte) bool {
			if string(key) <= upTo {
				costs[inodeOfKey(key)] += int64(cost(key, val))
			}
			return true
		})
	}
	return costs
}

func (c *census) checkMetadata(t testing.TB) {
	t.Helper()
	sums := map[lcfs.ProjectID]int64{}
	for ino, cost := range c.metadata {
		for _, p := range c.projectChain(c.projectOf(ino)) {
			sums[p.ID] += cost
		}
	}
	for id, p := range c.projects {
		if p.Metadata != sums[id] {
			t.Errorf("%s has %d bytes of metadata; the count gives %d", describeProject(p), p.Metadata, sums[id])
		}
	}
}

// changeAttributes sets, replaces and removes attributes and windows, also twice in one commit.
func (w *tenants) changeAttributes(s *tenant) {
	c, ino := &meta.Commit{}, w.pickFile()
	if ino == 0 {
		return
	}
	w.recordInCommit(c, ino)
	for range 1 + w.rnd.IntN(4) {
		x := meta.Xattr{Ino: ino, Name: bytes.Repeat([]byte{'n'}, w.rnd.IntN(3))}
		switch w.rnd.IntN(5) {
		case 0:
			c.Unset = append(c.Unset, x)
		case 1:
			c.Windows = append(c.Windows, meta.Window{Ino: ino, Index: 1 + w.rnd.Uint32N(2), Auth: []byte{1}})
		default:
			x.Value = make([]byte, w.rnd.IntN(100))
			c.Xattrs = append(c.Xattrs, x)
		}
	}
	w.send("annotate", s, anyKind, &Commit{Rows: c.Append(nil)})
}

// upgrade reaches WithMetadataCounts at a step of a run, and then counts a few rows in each step.
func (w *tenants) upgrade(step, at int) {
	if step == at {
		w.applyLeaderCommand(&RaiseClusterVersion{WithMetadataCounts})
	}
	counting := false
	if w.m.View(func(v *View) { counting = step >= at && v.NeedsMetadataCount() }); counting {
		w.applyLeaderCommand(&CountMetadata{})
	}
}

// TestMetadataBeyondAllowance: the masters take every commit, since a mount may have confirmed it.
// They refuse only a move.
func TestMetadataBeyondAllowance(t *testing.T) {
	w := newTenants(t, 1, map[string]int{})
	defer w.m.Close()
	w.applyLeaderCommand(&RaiseClusterVersion{WithMetadataCounts})
	c, s := &meta.Commit{}, w.sessions[0]
	w.send("number", s, 0, &CreateProject{ID: 1})
	w.send("set", s, 0, &SetProject{ID: 1, Parts: PartBytes, Quota: lcfs.Amount{Bytes: 1}})
	top := w.addInode(c, s, lcfs.RootIno, meta.TypeDir, 1)
	w.addName(c, lcfs.RootIno, top)
	file := w.addInode(c, s, top, meta.TypeFile, 1)
	w.addName(c, top, file)
	w.send("claim", s, 0, &Commit{Rows: c.Append(nil)})
	for name := range byte(65) {
		c = &meta.Commit{Xattrs: []meta.Xattr{{Ino: file, Name: []byte{name}, Value: make([]byte, lcfs.MaxXattr)}}}
		w.recordInCommit(c, file)
		w.send("annotate", s, 0, &Commit{Rows: c.Append(nil)})
	}
	move := func(to lcfs.Ino, verdict lcfs.Kind, exhausted bool) {
		c := &meta.Commit{}
		for _, d := range w.now.names {
			if d.Ino == file {
				w.removeName(c, d)
			}
		}
		w.addName(c, to, file)
		w.markCrossing(c, file)
		w.send("cross", s, verdict, &Commit{Rows: c.Append(nil)})
		w.m.View(func(v *View) {
			if left := v.MetadataLeft(1); exhausted != (left < 0) {
				t.Errorf("after a move to %d, %d bytes of metadata are left", to, left)
			}
		})
	}
	move(top, 0, true)
	move(lcfs.RootIno, 0, false)
	move(top, lcfs.Quota, false)
}
