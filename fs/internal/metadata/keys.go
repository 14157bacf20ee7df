package metadata

import (
	"bytes"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/seal"
)

// rowKeys are the keys under which the rows of an inode may be sealed: those of later epochs, the
// newest first, and at the end that of its record. What a row adds to a digest is made with the key
// that the row itself is sealed with.
type rowKeys []*seal.Keys

// keys returns the keys for rows as they come from the masters. Kind Corrupt if records of that
// epoch are not accepted any more. It needs no lock.
func (c *cache) keys(rec *meta.Inode) (rowKeys, error) { return c.ring.Rows(rec.D, rec.E) }

// own is the key of the record itself.
func (k rowKeys) own() *seal.Keys { return k[len(k)-1] }

// sealer returns the key for new rows of an inode. It needs no record that is still accepted, so a
// Tx can rely on it after its first write.
func (c *cache) sealer(n *Node) *seal.Keys {
	if e := c.ring.Write(n.Rec.D); e > n.Rec.E {
		if k, err := c.ring.Keys(n.Rec.D, e); err == nil {
			return k
		}
	}
	return n.key
}

func sameEpoch(a, b *seal.Keys) bool { return epoch(a) == epoch(b) }

func epoch(k *seal.Keys) uint32 {
	_, e := k.Domain()
	return e
}

// entry is a name of a directory, and what it is sealed with; Ino 0: it does not exist.
type entry struct {
	meta.Dentry
	key *seal.Keys
}

// item is the entry's part in the digest of its directory.
func (e *entry) item(dir lcfs.FID) seal.Digest {
	return e.key.Item(seal.ItemDentry, dir, e.Fields(make([]byte, 0, 96)))
}

// questions seals names as they may stand in a directory: each with every key.
func (k rowKeys) questions(dir lcfs.FID, names []string) (asked []entry, err error) {
	asked = make([]entry, 0, len(names)*len(k))
	for _, name := range names {
		for _, key := range k {
			sealed, err := key.SealName(dir, name)
			if err != nil {
				return nil, err
			}
			asked = append(asked, entry{meta.Dentry{Name: sealed}, key})
		}
	}
	return asked, nil
}

// knows reports whether k had the newest key of a directory. If not, others may have used that for
// a name before the question was answered.
func (c *cache) knows(k rowKeys, dir *Node) bool {
	now, err := c.keys(&dir.Rec)
	return err == nil && sameEpoch(now[0], k[0])
}

// found returns what stands under name number i of the questions; with Ino 0 if nothing does.
func (k rowKeys) found(answers []entry, i int) entry {
	answers = answers[i*len(k):][:len(k)]
	for _, e := range answers {
		if e.Ino != 0 {
			return e
		}
	}
	return answers[0]
}

// openDentry checks a row of a directory.
func openDentry(keys rowKeys, parent lcfs.Ino, fid lcfs.FID, row []byte) (entry, error) {
	d, err := meta.ParseDentry(row)
	if err == nil && d.Parent != parent {
		err = lcfs.Errorf("verify", lcfs.Corrupt, "entry of directory %d", d.Parent)
	}
	if err == nil {
		fields := d.Fields(make([]byte, 0, 96))
		for _, k := range keys {
			if err = k.VerifyDentryTag(fid, fields, d.Tag); err == nil {
				return entry{d, k}, nil
			}
		}
	}
	return entry{Dentry: d}, &lcfs.Error{Op: "read directory", Kind: lcfs.Corrupt, Ino: parent, Err: err}
}

// openXattr opens an extended attribute, or the target of a symbolic link, whose name is empty.
func openXattr(keys rowKeys, fid lcfs.FID, row *meta.Xattr) (name string, x xattr, err error) {
	for _, k := range keys {
		kind := seal.ValueSymlink
		if len(row.Name) > 0 {
			kind = seal.ValueXattr
			if name, err = k.OpenXattrName(fid, row.Name); err != nil {
				continue
			}
		}
		if x.value, err = k.OpenValue(fid, kind, row.Value); err == nil {
			x.name, x.key, x.item = bytes.Clone(row.Name), k, k.Item(seal.ItemXattr, fid, row.Fields(nil))
			return name, x, nil
		}
	}
	return "", x, err
}

// openWindow returns what the record of a window from 1 on says.
func openWindow(keys rowKeys, fid lcfs.FID, row *meta.Window) (w *window, err error) {
	w = &window{v: row.V}
	fields := windowFields(fid, row)
	for _, k := range keys {
		if w.digest, err = k.VerifyWindow(fields, row.Auth); err == nil {
			w.key = k
			return w, nil
		}
	}
	return nil, err
}
