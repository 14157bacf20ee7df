package ops

import (
	"context"
	"time"

	"lcfs/fs/internal/metadata"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// Attr holds the attributes that stat(2) returns. Trust is how long the kernel may cache them.
type Attr struct {
	meta.Inode
	Trust time.Duration
	Holes int64 // bytes of a file for which nothing is stored
	// Read stays the same as long as no other mount changes the inode.
	Read uint64
}

// ShownSize returns the size and the number of 512-byte blocks that programs see.
func ShownSize(a *Attr) (size, blocks int64) {
	if a.IsDir() {
		return 4096, 8
	}
	return a.Size, (a.Size - a.Holes + 511) / 512
}

// inodes reads attributes, names and the targets of symbolic links. It changes nothing.
type inodes struct {
	db   *metadata.DB
	data uncommitted
}

// uncommitted knows sizes and times that are not in the records yet; see filedata.Data.
type uncommitted interface {
	PendingAttrs(lcfs.Ino) (size, mtime int64, dirty bool)
	PendingBytes(lcfs.Ino) int64
	MarkMtimeSeen(lcfs.Ino)
	WasMtimeSeen(lcfs.Ino) bool
}

// attrOf returns the attributes of n, with the size and times of uncommitted data.
func (in *inodes) attrOf(tx *metadata.Tx, n *metadata.Node) Attr {
	a := Attr{Inode: n.Rec, Trust: tx.KernelTrust(), Read: tx.ReadVersion(n)}
	a.Auth = nil
	if a.IsFile() {
		if size, mtime, dirty := in.data.PendingAttrs(a.Ino); dirty {
			a.Size = max(a.Size, size)
			if mtime != 0 {
				a.Mtime, a.Ctime = mtime, max(a.Ctime, mtime)
			}
		}
	} else if !meta.KnownType(a.Mode & meta.TypeMask) {
		// Go programs could create such inodes with earlier releases. The kernel refuses them, and
		// a type never changes. Shown as a socket, the inode can be removed but not opened.
		a.Mode = meta.TypeSocket | a.Mode&modeBits
	}
	return a
}

// attrWithHoles is like attrOf, and also counts the holes. It may have to fetch, so a change calls
// it before its first write.
func (in *inodes) attrWithHoles(tx *metadata.Tx, n *metadata.Node) (Attr, error) {
	a := in.attrOf(tx, n)
	// growth by uncommitted writes; if they have fewer bytes than that, they leave a hole
	grown := a.Size - n.Rec.Size
	if n.Rec.Flags&metadata.FlagHoles == 0 && (grown == 0 || grown <= in.data.PendingBytes(n.Rec.Ino)) {
		return a, nil
	}
	stored, err := tx.Stored(n)
	a.Holes = max(0, a.Size-stored-in.data.PendingBytes(n.Rec.Ino))
	if a.Holes > 0 && a.Holes == a.Size && tx.Opens(n.Rec.Ino) > 0 {
		// data written through a mapping arrives later: a program that copies the file must read it
		a.Holes--
	}
	return a, err
}

// Lookup finds a name in a directory. With Kind NotFound, only Trust is set: it says how long the
// kernel may cache the negative result.
func (in *inodes) Lookup(ctx context.Context, parent lcfs.Ino, name string) (a Attr, err error) {
	err = in.db.View(ctx, func(tx *metadata.Tx) error {
		_, n, err := resolveExisting(tx, "lookup", parent, name)
		if err == nil {
			a, err = in.attrWithHoles(tx, n)
		} else if lcfs.KindOf(err) == lcfs.NotFound {
			a = Attr{Trust: tx.KernelTrust()}
		}
		return err
	})
	return a, err
}

func resolveExisting(tx *metadata.Tx, op string, parent lcfs.Ino, name string) (dir, n *metadata.Node, err error) {
	if len(name) > lcfs.MaxName {
		return nil, nil, &lcfs.Error{Op: op, Kind: lcfs.NameTooLong, Ino: parent}
	}
	dir, n, err = tx.Resolve(parent, name)
	if err == nil && n == nil {
		err = &lcfs.Error{Op: op, Kind: lcfs.NotFound, Ino: parent}
	}
	return dir, n, err
}

// GetAttr reads the attributes of an inode.
func (in *inodes) GetAttr(ctx context.Context, ino lcfs.Ino) (a Attr, err error) {
	err = in.db.View(ctx, func(tx *metadata.Tx) error {
		n, err := tx.Inode(ino)
		if err == nil {
			a, err = in.attrWithHoles(tx, n)
		}
		if err == nil && !tx.Hidden(n) {
			in.data.MarkMtimeSeen(ino)
		}
		return err
	})
	return a, err
}

// Attrs reads the attributes of many inodes at once. The result omits inodes that are gone.
func (in *inodes) Attrs(ctx context.Context, inos []lcfs.Ino) (attrs map[lcfs.Ino]Attr, err error) {
	err = in.db.View(ctx, func(tx *metadata.Tx) error {
		attrs = make(map[lcfs.Ino]Attr, len(inos))
		return tx.EachInode(inos, func(n *metadata.Node) (err error) {
			attrs[n.Rec.Ino], err = in.attrWithHoles(tx, n)
			return err
		})
	})
	return attrs, err
}

// HasHoles reports whether a file has holes. It trusts the cache, because the kernel has just
// looked the file up.
func (in *inodes) HasHoles(ctx context.Context, ino lcfs.Ino) (holes bool, err error) {
	err = in.db.Peek(ctx, func(tx *metadata.Tx) error {
		n, err := tx.Inode(ino)
		if err == nil {
			var a Attr
			a, err = in.attrWithHoles(tx, n)
			holes = a.Holes > 0
		}
		return err
	})
	return holes, err
}

// Readlink returns the target of a symbolic link. Kind Invalid for any other inode.
func (in *inodes) Readlink(ctx context.Context, ino lcfs.Ino) (target []byte, err error) {
	err = in.db.Peek(ctx, func(tx *metadata.Tx) error {
		n, err := tx.Inode(ino)
		if err != nil {
			return err
		}
		if n.Rec.Mode&meta.TypeMask != meta.TypeSymlink {
			return &lcfs.Error{Op: "readlink", Kind: lcfs.Invalid, Ino: ino}
		}
		target, err = tx.Xattr(n, "")
		return err
	})
	return target, err
}

// Next reads the next entries of a directory into w, without "." and "..".
func (in *inodes) Next(ctx context.Context, dir lcfs.Ino, w *metadata.DirCursor) error {
	defer in.db.NoteListing(dir)
	return in.db.Next(ctx, dir, w)
}

// List returns all entries of a directory in the order of their cookies, without "." and "..".
func (in *inodes) List(ctx context.Context, ino lcfs.Ino) (list []metadata.Entry, parent lcfs.Ino, err error) {
	for w := (metadata.DirCursor{}); !w.End; list = append(list, w.Page...) {
		if err := in.Next(ctx, ino, &w); err != nil {
			return nil, 0, err
		}
		parent = w.Parent
	}
	return list, parent, nil
}

// Present returns the current attributes for part of a directory's listing, which may be old. Ino
// is 0 for a name that no longer exists. Trust applies to the name, too. A damaged inode has no
// Mode, so that the other names can still be listed; a lookup of its name returns the error.
func (in *inodes) Present(ctx context.Context, dir lcfs.Ino, part []metadata.Entry) (attrs []Attr, err error) {
	err = in.db.View(ctx, func(tx *metadata.Tx) error {
		attrs = make([]Attr, len(part))
		return tx.Present(dir, part, func(i int, n *metadata.Node) (err error) {
			attrs[i], err = in.attrWithHoles(tx, n)
			return err
		})
	})
	if lcfs.KindOf(err) != lcfs.Corrupt {
		return attrs, err
	}
	if len(part) == 1 {
		return []Attr{{Inode: meta.Inode{Ino: part[0].Ino}}}, nil
	}
	for i := range part {
		one, err := in.Present(ctx, dir, part[i:i+1])
		if err != nil {
			return nil, err
		}
		attrs[i] = one[0]
	}
	return attrs, nil
}

// Listing returns a number that stays the same as long as the kernel's cached listing of a
// directory is valid. 0 means that the kernel must not cache the listing.
func (in *inodes) Listing(dir lcfs.Ino) uint64 { return in.db.Listing(dir) }

// Known returns the inode under a cached name, or 0 if the name is not cached.
func (in *inodes) Known(dir lcfs.Ino, name string) lcfs.Ino { return in.db.Known(dir, name) }
