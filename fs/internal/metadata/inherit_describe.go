package metadata

import (
	"maps"
	"slices"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// An inherited batch may be lost like any other, but the cache has none of its nodes. So the rows
// of the batches alone describe the changes. They have all of a new inode. Of an older one they
// have the record and the changed rows, and the LossHandler finds the rest in the volume.

// addRowsOfCommit gives an inherited batch the rows of its command.
func (b *batch) addRowsOfCommit(known *cache, c *meta.Commit) {
	dirs := map[lcfs.Ino]*meta.Inode{}
	for i := range c.Inodes {
		rec := &c.Inodes[i]
		b.touched = append(b.touched, &Node{Rec: *rec, told: rec.V - 1})
		if rec.IsDir() {
			dirs[rec.Ino] = rec
		}
	}
	for _, d := range c.Removed {
		if name, ok := known.openName(dirs[d.Parent], d.Name); ok {
			b.putNameChange(d.Parent, name, d, meta.Dentry{})
		}
	}
	for _, d := range c.Dentries {
		if name, ok := known.openName(dirs[d.Parent], d.Name); ok {
			b.putNameChange(d.Parent, name, meta.Dentry{}, d)
		}
	}
	for _, k := range c.Cut {
		b.putExtentChange(k.Ino, &meta.Extent{Off: k.Off}, false)
	}
	for _, e := range c.Extents {
		b.putExtentChange(e.Ino, &e.Extent, true)
	}
	for _, x := range c.Unset {
		b.putXattrChange(meta.Xattr{Ino: x.Ino, Name: x.Name}, true)
	}
	for _, x := range c.Xattrs {
		b.putXattrChange(x, false)
	}
}

// openName decrypts a name of a directory. ok is false if no key fits: a takeover must not fail for
// the sake of a description.
func (c *cache) openName(dir *meta.Inode, sealed []byte) (name string, ok bool) {
	if dir == nil {
		return "", false
	}
	keys, _ := c.rowKeysOf(dir)
	for _, k := range keys {
		if name, err := k.OpenName(dir.FID, sealed); err == nil {
			return name, true
		}
	}
	return "", false
}

// inheritedInode is an inode as far as the inherited batches show it.
type inheritedInode struct {
	node    Node                  // has only Rec, told and listed; listed: extents has all extents
	extents map[int64]meta.Extent // by offset
	changed map[uint32]bool       // the windows in which extents have changed
	xattrs  map[string]meta.Xattr // by sealed name
}

// mergeInheritedBatch adds an inherited batch to the results of the earlier ones. The rows of a
// change that was sent alone do not count: its caller has not returned, or its bytes are dirty.
func (p *lostTree) mergeInheritedBatch(b *batch) {
	for _, n := range b.touched {
		in := p.inherited[n.Rec.Ino]
		hasRecord := n.Rec.FID != lcfs.FID{} // an inherited promise has none
		if in == nil {
			in = &inheritedInode{Node{Rec: n.Rec, told: n.told, listed: hasRecord && n.told == 0},
				map[int64]meta.Extent{}, map[uint32]bool{}, map[string]meta.Xattr{}}
			p.inherited[n.Rec.Ino] = in
		} else if hasRecord {
			in.node.Rec = n.Rec
		} else {
			in.node.Rec.Nlink++
		}
		if hasRecord && n.Rec.Size == 0 {
			in.node.listed = true
			clear(in.extents)
		}
		p.touched[n.Rec.Ino] = &in.node
	}
	if b.alone {
		return
	}
	for k, c := range b.extents {
		if in := p.inherited[k.Ino]; in != nil {
			in.changed[windowIndexAt(k.Off)] = true
			if c.has && c.after.Origin != (lcfs.FID{}) {
				p.copied[k.Ino] = true
			}
			if delete(in.extents, k.Off); c.has {
				in.extents[k.Off] = c.after
			}
		}
	}
	for k, c := range b.xattrs {
		if in := p.inherited[k.ino]; in != nil {
			if delete(in.xattrs, k.name); c.has {
				in.xattrs[k.name] = c.after
			}
		}
	}
}

// describeRows adds the extended attributes to s, and the extents if s is to have them.
func (in *inheritedInode) describeRows(known *cache, s *Seen) {
	keys, _ := known.rowKeysOf(&s.Rec)
	for _, row := range in.xattrs {
		if name, x, err := decryptXattr(keys, s.Rec.FID, &row); err == nil && x.key != nil {
			if s.Xattrs == nil {
				s.Xattrs = map[string][]byte{}
			}
			s.Xattrs[name] = x.value
		}
	}
	if s.Windows == nil {
		return
	}
	if !s.Listed {
		s.Unread = slices.Sorted(maps.Keys(in.changed))
		for _, i := range s.Unread {
			s.Windows[i] = nil
		}
	}
	for _, off := range slices.Sorted(maps.Keys(in.extents)) {
		i := windowIndexAt(off)
		s.Windows[i] = append(s.Windows[i], in.extents[off])
	}
}
