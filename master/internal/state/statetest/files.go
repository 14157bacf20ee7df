package statetest

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/seal"
)

// tree is the directory tree that Fill creates: a top directory with subdirectories, which hold the
// files. It writes its rows in key order, so each row depends only on its inode's number.
type tree struct {
	*filler
	first lcfs.Ino // the top; the directories follow, and then the files
	dirs  int
	root  meta.Inode              // with Keys
	sums  map[lcfs.Ino]*seal.Sums // of directories; with Keys
	buf   []byte
	put   func(key, val []byte) error
}

func (f *filler) createFiles() error {
	if f.Files == 0 {
		return nil
	}
	t := &tree{filler: f, dirs: (f.Files + f.PerDirectory - 1) / f.PerDirectory,
		sums: map[lcfs.Ino]*seal.Sums{}}
	n := 1 + t.dirs + f.Files
	var err error
	if t.first, err = f.allocateInodes(n); err != nil {
		return err
	}
	return f.LoadFiles(uint64(n), func(put func(key, val []byte) error) error {
		t.put = put
		for _, rows := range []func() error{t.putDentries, t.putExtents, t.putInodes, t.putWindows} {
			if err := rows(); err != nil {
				return err
			}
		}
		return nil
	})
}

// dirIno and fileIno return the inode numbers of the i-th directory and file, counted from 0.
func (t *tree) dirIno(i int) lcfs.Ino  { return t.first + 1 + lcfs.Ino(i) }
func (t *tree) fileIno(i int) lcfs.Ino { return t.first + 1 + lcfs.Ino(t.dirs+i) }

func (t *tree) putRow(key []byte, r interface{ Append(dst []byte) []byte }) error {
	t.buf = r.Append(t.buf[:0])
	return t.put(key, t.buf)
}

// fillDeterministic fills b with bytes that depend only on ino and kind.
func fillDeterministic(ino lcfs.Ino, kind uint64, b []byte) []byte {
	rnd := rand.NewPCG(uint64(ino), kind)
	for i := 0; i < len(b); i += 8 {
		var v [8]byte
		binary.LittleEndian.PutUint64(v[:], rnd.Uint64())
		copy(b[i:], v[:])
	}
	return b
}

func fidOf(ino lcfs.Ino) (id lcfs.FID) {
	fillDeterministic(ino, 1, id[:])
	return id
}

func (t *tree) putDentries() error {
	if t.Keys != nil {
		if err := t.linkIntoRoot(); err != nil {
			return err
		}
	}
	if err := t.putNames(t.first, t.dirIno(0), t.dirs, meta.TypeDir); err != nil {
		return err
	}
	for i := range t.dirs {
		from := i * t.PerDirectory
		n := min(t.PerDirectory, t.Files-from)
		if err := t.putNames(t.dirIno(i), t.fileIno(from), n, meta.TypeFile); err != nil {
			return err
		}
	}
	return nil
}

// putNames gives a directory names for n inodes.
func (t *tree) putNames(dir, first lcfs.Ino, n int, kind uint32) error {
	list := make([]meta.Dentry, n)
	const name = 16 + seal.NamePadding
	bytesOf := make([]byte, n*(name+seal.TagSize))
	for i := range list {
		ino := first + lcfs.Ino(i)
		b := fillDeterministic(ino, 2, bytesOf[i*(name+seal.TagSize):][:name+seal.TagSize])
		list[i] = meta.Dentry{Parent: dir, Name: b[:name:name], Ino: ino, FID: fidOf(ino), Type: uint8(kind >> 12),
			Tag: b[name:]}
		if t.Keys != nil {
			if err := t.sealName(&list[i], fidOf(dir), fmt.Sprint("made-", i)); err != nil {
				return err
			}
		}
	}
	slices.SortFunc(list, func(a, b meta.Dentry) int { return bytes.Compare(a.Name, b.Name) })
	for i := range list {
		if err := t.putRow(meta.DentryKey(dir, list[i].Name), &list[i]); err != nil {
			return err
		}
	}
	return nil
}

func (t *tree) putInodes() error {
	if t.Keys != nil {
		if err := t.putRootInode(); err != nil {
			return err
		}
	}
	top := meta.Inode{Ino: t.first, Parent: lcfs.RootIno, ParentFID: t.root.FID, Mode: meta.TypeDir,
		Nlink: 2 + uint32(t.dirs)}
	if err := t.putInode(&top); err != nil {
		return err
	}
	for i := range t.dirs {
		n := meta.Inode{Ino: t.dirIno(i), Parent: t.first, ParentFID: fidOf(t.first), Mode: meta.TypeDir, Nlink: 2}
		if err := t.putInode(&n); err != nil {
			return err
		}
	}
	for i := range t.Files {
		dir := t.dirIno(i / t.PerDirectory)
		n := meta.Inode{Ino: t.fileIno(i), Parent: dir, ParentFID: fidOf(dir), Mode: meta.TypeFile, Nlink: 1}
		if t.Chunks > 0 {
			plain, _ := t.extentLengths()
			n.Size = int64(t.firstExtentOf(i+1, t.Files)-t.firstExtentOf(i, t.Files)-1)*lcfs.WindowSize + int64(plain)
		}
		if err := t.putInode(&n); err != nil {
			return err
		}
	}
	return nil
}

// putInode fills in the common fields of an inode and writes its row.
func (t *tree) putInode(n *meta.Inode) error {
	n.FID, n.E, n.V, n.SID, n.Seq = fidOf(n.Ino), 1, 1, t.sid, uint64(n.Ino)
	n.Mode |= 0o644
	n.Atime, n.Mtime, n.Ctime, n.Btime = Time, Time, Time, Time
	var auth [seal.AuthSize]byte
	n.Auth = fillDeterministic(n.Ino, 3, auth[:])
	if t.Keys != nil {
		_, n.E = t.Keys.Domain()
		t.authenticateInode(n)
	}
	return t.putRow(meta.Inodes.Key(n.Ino), n)
}

// forEachExtent calls f for all extents. A file has one extent in each window.
func (t *tree) forEachExtent(f func(file lcfs.Ino, window int, e *meta.Extent) error) error {
	if t.Chunks == 0 {
		return nil
	}
	plain, sealed := t.extentLengths()
	for i := range t.Files {
		first := t.firstExtentOf(i, t.Files)
		for p := first; p < t.firstExtentOf(i+1, t.Files); p++ {
			chunk := p * t.Chunks / t.countExtents()
			e := meta.Extent{Off: int64(p-first) * lcfs.WindowSize, Len: plain,
				Chunk: t.firstChunk + lcfs.ChunkID(chunk), Sealed: plain,
				Block: lcfs.ChunkHeaderSize + uint32(p-t.firstExtentOf(chunk, t.Chunks))*sealed}
			if err := f(t.fileIno(i), p-first, &e); err != nil {
				return err
			}
		}
	}
	return nil
}

func (t *tree) putExtents() error {
	return t.forEachExtent(func(file lcfs.Ino, _ int, e *meta.Extent) error {
		return t.putRow(meta.ExtentKey{Ino: file, Off: e.Off}.Key(), e)
	})
}

// putWindows puts the records of all windows but the first.
func (t *tree) putWindows() error {
	var auth [seal.WindowAuthSize]byte
	return t.forEachExtent(func(file lcfs.Ino, window int, _ *meta.Extent) error {
		if window == 0 {
			return nil
		}
		w := meta.Window{Ino: file, Index: uint32(window), V: 1,
			Auth: fillDeterministic(file, 4+uint64(window), auth[:])}
		return t.putRow(meta.WindowKey(file, w.Index), &w)
	})
}
