package state

import (
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/pki"
)

// TestVerdicts holds what becomes of a commit, right or wrong: masters of different releases apply
// the same log, so a release that answers otherwise, or writes other rows, splits a cluster.
func TestVerdicts(t *testing.T) {
	const want = "49113bee"
	m, index := newFormattedMachine(t)
	defer m.Close()
	apply := func(cmd Command) *Result { index++; return applyTo(t, m, index, int64(index), cmd) }
	seq := uint64(2)
	mount := func(body Command) *Result {
		seq++
		return apply(&SessionCommand{SID: sidOf("A"), Seq: seq, Acked: seq - 1, Held: []lcfs.Ino{4100, 4097}, Body: body})
	}
	apply(&CreateToken{Token{Hash: [32]byte{1}, Role: lcfs.RoleChunkserver, Expiry: 1 << 60}})
	apply(&Enrol{Token: [32]byte{1}, Server: Server{ID: "a", Role: lcfs.RoleChunkserver}})
	apply(&PutServer{Server{ID: "a", Role: lcfs.RoleChunkserver, State: ServerAlive, Boot: 1}})
	mount(&NewRange{1})
	for range 2 {
		id := mount(&OpenChunk{Servers: []lcfs.ServerID{"a"}}).Chunk
		mount(&Commit{Rows: (&meta.Commit{Chunks: []meta.ChunkCommit{{Chunk: id, Length: 1064, Root: rootOf(1),
			RedoOff: 64, Redo: make([]byte, 1000)}}}).Append(nil)})
	}
	d := dice{rand.New(rand.NewPCG(1, 2))}
	sum := uint32(0)
	for i := range 12_000 {
		if i == 9_000 {
			mount(&CloseChunk{chunkNamed("c1")})
		}
		var c *meta.Commit
		m.View(func(v *View) { c = d.commit(v) })
		r := mount(&Commit{Rows: c.Append(nil)})
		if d.oneIn(100) {
			apply(&FreeOrphan{d.ino()})
		}
		stored := strings.Replace(fmt.Sprintf("%+v", *r), " Full:"+lcfs.ProjectID(0).String(), "", 1)
		sum = crc32.Update(sum, crc32.MakeTable(crc32.Castagnoli), fmt.Appendf(nil, "%s %x", stored, m.totals.Sum))
	}
	checkState(t, m)
	if got := fmt.Sprintf("%x", sum); got != want {
		t.Errorf("commits have other results than in earlier releases: %s, want %s", got, want)
	}
}

// dice throws commits of which about half are valid.
type dice struct{ *rand.Rand }

func (d dice) oneIn(of int) bool { return d.IntN(of) == 0 }

func (d dice) ino() lcfs.Ino {
	if d.oneIn(4) {
		return lcfs.RootIno
	}
	return lcfs.Ino(4095 + d.IntN(12)) // the first is nobody's
}

func (d dice) commit(v *View) *meta.Commit {
	c := &meta.Commit{}
	var touched []lcfs.Ino
	for range 1 + d.IntN(2) {
		switch n := d.IntN(10); {
		case n < 3:
			touched = append(touched, d.addName(v, c)...)
		case n < 6:
			touched = append(touched, d.removeName(v, c)...)
		case n < 8:
			touched = append(touched, d.changeExtent(v, c))
		default:
			touched = append(touched, d.changeAttribute(v, c))
		}
	}
	if d.oneIn(4) {
		c.Chunks = append(c.Chunks, d.randomChunkCommit(v))
	}
	slices.Sort(touched)
	if !d.oneIn(50) {
		touched = slices.Compact(touched)
	}
	for _, ino := range touched {
		if !d.oneIn(50) {
			c.Inodes = append(c.Inodes, d.recordInCommit(v, c, ino))
		}
	}
	return c
}

// randomChunkCommit appends to a chunk, or comes with late receipts.
func (d dice) randomChunkCommit(v *View) meta.ChunkCommit {
	c, _ := v.Chunk(chunkNamed(fmt.Sprint("c", 1+d.IntN(2))))
	k := meta.ChunkCommit{Chunk: c.ID, Old: c.Length, Length: c.Length + d.Uint32N(300), Root: c.Root,
		RedoOff: c.Length - d.Uint32N(100)}
	if k.Length > k.Old || d.oneIn(9) {
		k.Root = rootOf(d.Uint64N(5))
	}
	if d.oneIn(9) {
		k.Old -= d.Uint32N(100)
	}
	k.Redo = make([]byte, k.Length-k.RedoOff)
	if d.oneIn(9) {
		k.Redo = k.Redo[:len(k.Redo)/2]
	}
	if d.oneIn(2) {
		k.Synced, k.SyncedRoot = k.Length+5-min(d.Uint32N(200), k.Length), k.Root
		if !d.oneIn(4) {
			k.Synced = min(k.Synced, k.Length)
		}
		for _, r := range c.Replicas {
			receipt := pki.Receipt{Server: r.Server, Epoch: r.Epoch + lcfs.Epoch(d.IntN(20)/19)}
			k.Receipts = append(k.Receipts, receipt.Append(nil))
		}
	}
	return k
}

func (d dice) recordInCommit(v *View, c *meta.Commit, ino lcfs.Ino) meta.Inode {
	n, there := v.Inode(ino)
	if !there {
		n = inodeOf(ino, kindOf(v, ino))
	}
	for _, e := range c.Dentries {
		if e.Ino == ino && n.IsDir() && !d.oneIn(30) {
			n.Parent, n.ParentFID = e.Parent, fidOf(e.Parent)
		}
	}
	n.V++
	switch d.IntN(300) {
	case 0:
		n.V++
	case 1:
		n.Auth = nil
	case 2:
		n.Mode ^= meta.TypeDir ^ meta.TypeFile
	case 3:
		n.FID[5]++
	case 4:
		n.Parent = d.ino()
	}
	return n
}

// kindOf returns what an inode is, or will be: even ones are directories.
func kindOf(v *View, ino lcfs.Ino) uint32 {
	if n, ok := v.Inode(ino); ok {
		return n.Mode & meta.TypeMask
	} else if ino%2 == 0 || ino == lcfs.RootIno {
		return meta.TypeDir
	}
	return meta.TypeFile
}

func (d dice) addName(v *View, c *meta.Commit) []lcfs.Ino {
	e := dentryOf(d.ino(), string(rune('a'+d.IntN(5))), d.ino(), 0)
	e.Type = uint8(kindOf(v, e.Ino) >> 12)
	switch d.IntN(100) {
	case 0:
		e.Tag = nil
	case 1:
		e.Name = make([]byte, 1025)
	case 2:
		e.Type++
	}
	c.Dentries = append(c.Dentries, e)
	return []lcfs.Ino{e.Parent, e.Ino}
}

func (d dice) removeName(v *View, c *meta.Commit) []lcfs.Ino {
	names, _ := v.List(d.ino(), nil, 10)
	if len(names) == 0 {
		return nil
	}
	e := names[d.IntN(len(names))]
	if d.oneIn(30) {
		e.Ino = d.ino()
	}
	c.Removed = append(c.Removed, e)
	if d.oneIn(2) { // a move
		to := e
		to.Parent, to.Name = d.ino(), []byte{byte('a' + d.IntN(5))}
		c.Dentries = append(c.Dentries, to)
		return []lcfs.Ino{e.Parent, e.Ino, to.Parent}
	}
	return []lcfs.Ino{e.Parent, e.Ino}
}

func (d dice) changeExtent(v *View, c *meta.Commit) lcfs.Ino {
	ino := d.ino() | 1
	there, _ := v.Extents(ino, 0, 0)
	if len(there) > 0 && d.oneIn(2) {
		c.Cut = append(c.Cut, meta.ExtentKey{Ino: ino, Off: there[d.IntN(len(there))].Off})
	} else if d.oneIn(20) {
		c.Cut = append(c.Cut, meta.ExtentKey{Ino: ino, Off: 7})
	}
	n := 1 + d.Uint32N(200)
	e := meta.Extent{Off: int64(d.IntN(30)) * 50, Len: n, Chunk: chunkNamed(fmt.Sprint("c", 1+d.IntN(2))),
		Block: 64 + d.Uint32N(1000), Sealed: n}
	if d.oneIn(5) {
		e.Codec, e.Stored = 1, n
	}
	if d.oneIn(50) {
		e.Chunk = chunkNamed("c9")
	}
	c.Extents = append(c.Extents, meta.FileExtent{Ino: ino, Extent: e})
	return ino
}

func (d dice) changeAttribute(v *View, c *meta.Commit) lcfs.Ino {
	ino := d.ino()
	switch x := (meta.Xattr{Ino: ino, Name: []byte{byte('a' + d.IntN(3))}}); d.IntN(3) {
	case 0:
		c.Windows = append(c.Windows, meta.Window{Ino: ino, Index: d.Uint32N(9), V: 1, Auth: []byte("w")})
	case 1:
		x.Value = []byte("value")
		c.Xattrs = append(c.Xattrs, x)
	case 2:
		if there := v.Xattrs(ino); len(there) > 0 {
			x = meta.Xattr{Ino: ino, Name: there[0].Name}
		}
		c.Unset = append(c.Unset, x)
	}
	return ino
}
