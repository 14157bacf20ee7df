package statetest

import (
	"errors"

	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/seal"
)

// linkIntoRoot links the tree into the root directory, and stores the root's record in t.root.
func (t *tree) linkIntoRoot() error {
	var ok bool
	t.View(func(v *state.View) { t.root, ok = v.Inode(lcfs.RootIno) })
	if !ok {
		return errors.New("there is no volume yet: mount it once")
	}
	sums, err := t.Keys.Verify(t.root.Fields(nil), t.root.Auth)
	if err != nil {
		return err
	}
	t.sums[lcfs.RootIno] = &sums
	top := meta.Dentry{Parent: lcfs.RootIno, Ino: t.first, FID: fidOf(t.first), Type: meta.TypeDir >> 12}
	if err := t.sealName(&top, t.root.FID, "made"); err != nil {
		return err
	}
	return t.putRow(meta.DentryKey(lcfs.RootIno, top.Name), &top)
}

// sealName seals a name in a directory, and adds it to the directory's digest.
func (t *tree) sealName(d *meta.Dentry, dir lcfs.FID, name string) (err error) {
	if d.Name, err = t.Keys.SealName(dir, name); err != nil {
		return err
	}
	t.buf = d.Fields(t.buf[:0])
	d.Tag = t.Keys.DentryTag(dir, t.buf)
	if t.sums[d.Parent] == nil {
		t.sums[d.Parent] = &seal.Sums{}
	}
	t.sums[d.Parent].Rows.Add(t.Keys.Item(seal.ItemDentry, dir, t.buf))
	return nil
}

// putRootInode replaces the root directory's record.
func (t *tree) putRootInode() error {
	n := &t.root
	n.V, n.SID, n.Seq = n.V+1, t.sid, uint64(n.Ino)
	n.Nlink++
	t.authenticateInode(n)
	return t.putRow(meta.Inodes.Key(n.Ino), n)
}

func (t *tree) authenticateInode(n *meta.Inode) {
	var sums seal.Sums
	if s := t.sums[n.Ino]; s != nil {
		sums = *s
	}
	n.Auth = t.Keys.Authenticate(n.Fields(make([]byte, 0, 256)), sums)
}
