package state

import (
	"fmt"
	"testing"
	"time"

	"lcfs/master/internal/consensus"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// files makes, writes and removes files in one directory, some hundred in a commit, as a mount does
// it that works alone.
type files struct {
	b     *testing.B
	m     *Machine
	index uint64
	seq   uint64
	root  meta.Inode
	chunk Chunk
}

const perCommit = 250

func newFiles(b *testing.B) *files {
	f := &files{b: b, seq: 2}
	f.m, f.index = newFormattedMachine(b)
	f.root = rootAt(1)
	for _, k := range []Command{
		&CreateToken{Token{Hash: [32]byte{1}, Role: lcfs.RoleChunkserver, Expiry: 1 << 60}},
		&Enrol{Token: [32]byte{1}, Server: Server{ID: "a", Role: lcfs.RoleChunkserver}},
		&PutServer{Server{ID: "a", Role: lcfs.RoleChunkserver, State: ServerAlive, Boot: 1}},
	} {
		f.applyCommand(k)
	}
	id := f.applySessionCommand(&OpenChunk{Servers: []lcfs.ServerID{"a"}}).Chunk
	f.m.View(func(v *View) { f.chunk, _ = v.Chunk(id) })
	f.chunk.Length = lcfs.ChunkHeaderSize + 1000
	f.commit(&meta.Commit{Inodes: []meta.Inode{f.nextRoot()}, Chunks: []meta.ChunkCommit{{Chunk: id,
		Length: f.chunk.Length, RedoOff: lcfs.ChunkHeaderSize, Redo: make([]byte, 1000)}}})
	return f
}

func (f *files) nextRoot() meta.Inode { f.root.V++; return f.root }

func (f *files) applyCommand(k Command) *Result {
	f.index++
	data, err := Encode(int64(f.index), k)
	if err != nil {
		f.b.Fatal(err)
	}
	r := f.m.Apply([]consensus.Entry{{Index: f.index, Data: data}})[0].(*Result)
	if err := r.Err(); err != nil {
		f.b.Fatalf("%T: %v", k, err)
	}
	return r
}

func (f *files) applySessionCommand(body Command) *Result {
	f.seq++
	return f.applyCommand(&SessionCommand{SID: sidOf("A"), Seq: f.seq, Acked: f.seq - 1, Body: body})
}

func (f *files) commit(c *meta.Commit) { f.applySessionCommand(&Commit{Rows: c.Append(nil)}) }

func (f *files) extent(ino lcfs.Ino) meta.FileExtent {
	return meta.FileExtent{Ino: ino, Extent: meta.Extent{Len: 500, Chunk: f.chunk.ID, Block: lcfs.ChunkHeaderSize,
		Sealed: 500}}
}

// group is some files that are treated alike.
type group struct {
	nodes []meta.Inode
	names []meta.Dentry
}

func (f *files) group(count int) (g group) {
	first := f.applySessionCommand(&NewRange{Count: uint32(count)}).First
	for i := range count {
		n := inodeOf(first+lcfs.Ino(i), meta.TypeFile)
		n.Auth = make([]byte, 80)
		name := fmt.Sprintf("%08x%040d", uint32(n.Ino)*2654435761, n.Ino) // spread as sealed names are
		g.nodes, g.names = append(g.nodes, n), append(g.names, dentryOf(lcfs.RootIno, name, n.Ino, meta.TypeFile))
	}
	return g
}

// The operations on files.
const (
	create = iota
	overwrite
	remove
)

// timeGroup does one of these with a group and tells how long that took.
func (f *files) timeGroup(g group, what int) time.Duration {
	began := time.Now()
	for at := 0; at < len(g.nodes); at += perCommit {
		part := g.nodes[at:min(len(g.nodes), at+perCommit)]
		c := &meta.Commit{Inodes: []meta.Inode{f.nextRoot()}}
		for i := range part {
			part[i].V++
			if c.Inodes = append(c.Inodes, part[i]); what != remove {
				c.Extents = append(c.Extents, f.extent(part[i].Ino))
			}
			if what == overwrite {
				c.Cut = append(c.Cut, meta.ExtentKey{Ino: part[i].Ino})
			}
		}
		switch what {
		case create:
			c.Dentries = g.names[at:][:len(part)]
		case remove:
			c.Removed = g.names[at:][:len(part)]
		}
		f.commit(c)
	}
	if what == remove {
		for i := range g.nodes {
			f.applyCommand(&FreeOrphan{g.nodes[i].Ino})
		}
	}
	return time.Since(began)
}

// BenchmarkSnapshots has files made, overwritten and removed without snapshots and with 40, in
// turn, and tells how the speeds compare. All that there was at each snapshot has changed since.
// Then it frees them and tells how long others wait for a step of that, at most.
func BenchmarkSnapshots(b *testing.B) {
	const count = 5000
	var sets [2]*files
	for i := range sets {
		f := newFiles(b)
		defer f.m.Close()
		sets[i] = f
		stay := f.group(count)
		f.timeGroup(stay, create)
		for n := range 40 {
			if i == 1 {
				f.applyCommand(&TakeSnapshot{Name: fmt.Sprint(n)})
			}
			f.timeGroup(stay, overwrite)
		}
	}
	var took [2][3]time.Duration
	for b.Loop() {
		for i, f := range sets {
			g := f.group(count)
			for what := range took[i] {
				took[i][what] += f.timeGroup(g, what)
			}
		}
	}
	for what, name := range []string{"create", "overwrite", "remove"} {
		b.ReportMetric(float64(took[0][what])/float64(b.N)/count, name+"-ns")
		b.ReportMetric(float64(took[0][what])/float64(took[1][what]), name+"-with-40")
	}
	var longest time.Duration
	f := sets[1]
	for _, s := range f.m.tx.snapshots() {
		f.applyCommand(&DropSnapshot{s.Number})
		for more := true; more; {
			began := time.Now()
			more = f.applyCommand(&FreeSnapshot{s.Number}).More
			longest = max(longest, time.Since(began))
		}
	}
	b.ReportMetric(longest.Seconds()*1000, "longest-free-ms")
}
