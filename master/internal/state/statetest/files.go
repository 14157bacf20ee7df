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

func (f *filler) files() error {
	if f.Files == 0 {
		return nil
	}
	t := &tree{filler: f, dirs: (f.Files + f.PerDirectory - 1) / f.PerDirectory,
		sums: map[lcfs.Ino]*seal.Sums{}}
	n := 1 + t.dirs + f.Files
	var err error
	if t.first, err = f.numbers(n); err != nil {
		return err
	}
	return f.LoadFiles(uint64(n), func(put func(key, val []byte) error) error {
		t.put = put
		for _, rows := range []func() error{t.dentries, t.extents, t.inodes, t.windows} {
			if err := rows(); err != nil {
				return err
			}
		}
		return nil
	})
}

// dir and file return the inode numbers of the i-th directory and file, counted from 0.
func (t *tree) dir(i int) lcfs.Ino  { return t.first + 1 + lcfs.Ino(i) }
func (t *tree) file(i int) lcfs.Ino { return t.first + 1 + lcfs.Ino(t.dirs+i) }

func (t *tree) row(key []byte, r interface{ Append(dst []byte) []byte }) error {
	t.buf = r.Append(t.buf[:0])
	return t.put(key, t.buf)
}

// random fills b with bytes that depend only on ino and kind.
func random(ino lcfs.Ino, kind uint64, b []byte) []byte {
	rnd := rand.NewPCG(uint64(ino), kind)
	for i := 0; i < len(b); i += 8 {
		var v [8]byte
		binary.LittleEndian.PutUint64(v[:], rnd.Uint64())
		copy(b[i:], v[:])
	}
	return b
}

func fidOf(ino lcfs.Ino) (id lcfs.FID) {
	random(ino, 1, id[:])
	return id
}

func (t *tree) dentries() error {
	if t.Keys != nil {
		if err := t.underRoot(); err != nil {
			return err
		}
	}
	if err := t.names(t.first, t.dir(0), t.dirs, meta.TypeDir); err != nil {
		return err
	}
	for i := range t.dirs {
		from := i * t.PerDirectory
		n := min(t.PerDirectory, t.Files-from)
		if err := t.names(t.dir(i), t.file(from), n, meta.TypeFile); err != nil {
			return err
		}
	}
	return nil
}

// names gives a directory names for n inodes.
func (t *tree) names(dir, first lcfs.Ino, n int, kind uint32) error {
	list := make([]meta.Dentry, n)
	const name = 16 + seal.NamePadding
	bytesOf := make([]byte, n*(name+seal.TagSize))
	for i := range list {
		ino := first + lcfs.Ino(i)
		b := random(ino, 2, bytesOf[i*(name+seal.TagSize):][:name+seal.TagSize])
		list[i] = meta.Dentry{Parent: dir, Name: b[:name:name], Ino: ino, FID: fidOf(ino), Type: uint8(kind >> 12),
			Tag: b[name:]}
		if t.Keys != nil {
			if err := t.name(&list[i], fidOf(dir), fmt.Sprint("made-", i)); err != nil {
				return err
			}
		}
	}
	slices.SortFunc(list, func(a, b meta.Dentry) int { return bytes.Compare(a.Name, b.Name) })
	for i := range list {
		if err := t.row(meta.DentryKey(dir, list[i].Name), &list[i]); err != nil {
			return err
		}
	}
	return nil
}

func (t *tree) inodes() error {
	if t.Keys != nil {
		if err := t.rootInode(); err != nil {
			return err
		}
	}
	top := meta.Inode{Ino: t.first, Parent: lcfs.RootIno, ParentFID: t.root.FID, Mode: meta.TypeDir,
		Nlink: 2 + uint32(t.dirs)}
	if err := t.inode(&top); err != nil {
		return err
	}
	for i := range t.dirs {
		n := meta.Inode{Ino: t.dir(i), Parent: t.first, ParentFID: fidOf(t.first), Mode: meta.TypeDir, Nlink: 2}
		if err := t.inode(&n); err != nil {
			return err
		}
	}
	for i := range t.Files {
		dir := t.dir(i / t.PerDirectory)
		n := meta.Inode{Ino: t.file(i), Parent: dir, ParentFID: fidOf(dir), Mode: meta.TypeFile, Nlink: 1}
		if t.Chunks > 0 {
			plain, _ := t.piece()
			n.Size = int64(t.firstOf(i+1, t.Files)-t.firstOf(i, t.Files)-1)*lcfs.WindowSize + int64(plain)
		}
		if err := t.inode(&n); err != nil {
			return err
		}
	}
	return nil
}

// inode fills in the common fields of an inode and writes its row.
func (t *tree) inode(n *meta.Inode) error {
	n.FID, n.E, n.V, n.SID, n.Seq = fidOf(n.Ino), 1, 1, t.sid, uint64(n.Ino)
	n.Mode |= 0o644
	n.Atime, n.Mtime, n.Ctime, n.Btime = Time, Time, Time, Time
	var auth [seal.AuthSize]byte
	n.Auth = random(n.Ino, 3, auth[:])
	if t.Keys != nil {
		_, n.E = t.Keys.Domain()
		t.authenticate(n)
	}
	return t.row(meta.Inodes.Key(n.Ino), n)
}

// eachPiece calls f for all extents. A file has one extent in each window.
func (t *tree) eachPiece(f func(file lcfs.Ino, window int, e *meta.Extent) error) error {
	if t.Chunks == 0 {
		return nil
	}
	plain, sealed := t.piece()
	for i := range t.Files {
		first := t.firstOf(i, t.Files)
		for p := first; p < t.firstOf(i+1, t.Files); p++ {
			chunk := p * t.Chunks / t.pieces()
			e := meta.Extent{Off: int64(p-first) * lcfs.WindowSize, Len: plain,
				Chunk: t.firstChunk + lcfs.ChunkID(chunk), Sealed: plain,
				Block: lcfs.ChunkHeaderSize + uint32(p-t.firstOf(chunk, t.Chunks))*sealed}
			if err := f(t.file(i), p-first, &e); err != nil {
				return err
			}
		}
	}
	return nil
}

func (t *tree) extents() error {
	return t.eachPiece(func(file lcfs.Ino, _ int, e *meta.Extent) error {
		return t.row(meta.ExtentKey{Ino: file, Off: e.Off}.Key(), e)
	})
}

// windows puts the records of all windows but the first.
func (t *tree) windows() error {
	var auth [seal.WindowAuthSize]byte
	return t.eachPiece(func(file lcfs.Ino, window int, _ *meta.Extent) error {
		if window == 0 {
			return nil
		}
		w := meta.Window{Ino: file, Index: uint32(window), V: 1, Auth: random(file, 4+uint64(window), auth[:])}
		return t.row(meta.WindowKey(file, w.Index), &w)
	})
}
