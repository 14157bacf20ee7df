package metadata

import (
	"bytes"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/seal"
)

// rowKeys lists the keys that the rows of an inode may be sealed with, from the newest epoch down
// to the epoch of the record. A row's term in a digest uses the row's own key.
type rowKeys []*seal.Keys

// rowKeysOf returns the keys for the rows of an inode. Kind Corrupt if the record's epoch is no
// longer accepted. rowKeysOf needs no lock.
func (c *cache) rowKeysOf(rec *meta.Inode) (rowKeys, error) { return c.ring.Rows(rec.D, rec.E) }

// recordKey returns the key of the record.
func (k rowKeys) recordKey() *seal.Keys { return k[len(k)-1] }

// sealingKey returns the key for new rows of an inode. It works even if the record's epoch is no
// longer accepted, so a Tx can call it after its first write.
func (c *cache) sealingKey(n *Node) *seal.Keys {
	if e := c.ring.Write(n.Rec.D); e > n.Rec.E {
		if k, err := c.ring.Keys(n.Rec.D, e); err == nil {
			return k
		}
	}
	return n.key
}

func sameEpoch(a, b *seal.Keys) bool { return epochOf(a) == epochOf(b) }

func epochOf(k *seal.Keys) uint32 {
	_, e := k.Domain()
	return e
}

// entry is a name in a directory, with its key. Ino 0 means that the name does not exist.
type entry struct {
	meta.Dentry
	key *seal.Keys
}

// digestTerm returns the entry's term in the digest of its directory.
func (e *entry) digestTerm(dir lcfs.FID) seal.Digest {
	return e.key.Item(seal.ItemDentry, dir, e.Fields(make([]byte, 0, 96)))
}

// sealUnderAllKeys seals each name with every key, because the directory may hold it under any of
// them.
func (k rowKeys) sealUnderAllKeys(dir lcfs.FID, names []string) (asked []entry, err error) {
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

// includesNewestKey reports whether k includes the newest key of a directory. If not, another mount
// may have created a name with that key before the masters answered.
func (c *cache) includesNewestKey(k rowKeys, dir *Node) bool {
	now, err := c.rowKeysOf(&dir.Rec)
	return err == nil && sameEpoch(now[0], k[0])
}

// answerForName returns the answer for name number i. Its Ino is 0 if the name does not exist.
func (k rowKeys) answerForName(answers []entry, i int) entry {
	answers = answers[i*len(k):][:len(k)]
	for _, e := range answers {
		if e.Ino != 0 {
			return e
		}
	}
	return answers[0]
}

// decryptDentry parses and verifies a row of a directory.
func decryptDentry(keys rowKeys, parent lcfs.Ino, fid lcfs.FID, row []byte) (entry, error) {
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

// decryptXattr decrypts an extended attribute, or the target of a symbolic link, whose name is
// empty.
func decryptXattr(keys rowKeys, fid lcfs.FID, row *meta.Xattr) (name string, x xattr, err error) {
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

// verifyWindowRecord verifies the record of a window from 1 on, and returns the window without its
// extents.
func verifyWindowRecord(keys rowKeys, fid lcfs.FID, row *meta.Window) (w *window, err error) {
	w = &window{v: row.V}
	fields := encodeWindowFields(fid, row)
	for _, k := range keys {
		if w.digest, err = k.VerifyWindow(fields, row.Auth); err == nil {
			w.key = k
			return w, nil
		}
	}
	return nil, err
}
