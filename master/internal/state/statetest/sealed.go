package statetest

import (
	"errors"

	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/seal"
)

// underRoot links the tree into the root directory, and stores the root's record in t.root.
func (t *tree) underRoot() error {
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
	if err := t.name(&top, t.root.FID, "made"); err != nil {
		return err
	}
	return t.row(meta.DentryKey(lcfs.RootIno, top.Name), &top)
}

// name seals a name in a directory, and adds it to the directory's digest.
func (t *tree) name(d *meta.Dentry, dir lcfs.FID, name string) (err error) {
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

// rootInode replaces the root directory's record.
func (t *tree) rootInode() error {
	n := &t.root
	n.V, n.SID, n.Seq = n.V+1, t.sid, uint64(n.Ino)
	n.Nlink++
	t.authenticate(n)
	return t.row(meta.Inodes.Key(n.Ino), n)
}

func (t *tree) authenticate(n *meta.Inode) {
	var sums seal.Sums
	if s := t.sums[n.Ino]; s != nil {
		sums = *s
	}
	n.Auth = t.Keys.Authenticate(n.Fields(make([]byte, 0, 256)), sums)
}
