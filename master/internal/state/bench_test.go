package state

import (
	"fmt"
	"testing"

	"lcfs/master/internal/consensus"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/pki"
)

// BenchmarkCreate makes files in one directory: one by one, as in through mode, and 500 in a
// commit, as written behind.
func BenchmarkCreate(b *testing.B) {
	for _, batch := range []int{1, 500} {
		b.Run(fmt.Sprint(batch), func(b *testing.B) {
			m, index := newFormattedMachine(b)
			defer m.Close()
			entries := createEntries(b, index, b.N, batch)
			b.ResetTimer()
			for len(entries) > 0 {
				n := min(64, len(entries))
				for _, r := range m.Apply(entries[:n]) {
					if err := r.(*Result).Err(); err != nil {
						b.Fatal(err)
					}
				}
				entries = entries[n:]
			}
		})
	}
}

// BenchmarkAppend commits small pieces that are appended to a file and synced one by one, as a
// mount does it that works alone.
func BenchmarkAppend(b *testing.B) {
	m, index := newFormattedMachine(b)
	defer m.Close()
	seq := uint64(2)
	encode := func(cmd Command) consensus.Entry {
		index++
		data, err := Encode(int64(index), cmd)
		if err != nil {
			b.Fatal(err)
		}
		return consensus.Entry{Index: index, Data: data}
	}
	apply := func(e consensus.Entry) *Result {
		r := m.Apply([]consensus.Entry{e})[0].(*Result)
		if err := r.Err(); err != nil {
			b.Fatal(err)
		}
		return r
	}
	mount := func(body Command) consensus.Entry {
		seq++
		return encode(&SessionCommand{SID: sidOf("A"), Seq: seq, Acked: seq - 1, Body: body})
	}
	apply(encode(&CreateToken{Token{Hash: [32]byte{1}, Role: lcfs.RoleChunkserver, Expiry: 1 << 60}}))
	apply(encode(&Enrol{Token: [32]byte{1}, Server: Server{ID: "a", Role: lcfs.RoleChunkserver}}))
	apply(encode(&PutServer{Server{ID: "a", Role: lcfs.RoleChunkserver, State: ServerAlive, Boot: 1}}))
	apply(mount(&NewRange{Count: 1}))
	ino := lcfs.Ino(RangeUnit)
	var chunk Chunk
	const piece = 4096 + lcfs.BlockOverhead
	for v := range b.N {
		if v%10_000 == 0 {
			id := apply(mount(&OpenChunk{Servers: []lcfs.ServerID{"a"}})).Chunk
			m.View(func(v *View) { chunk, _ = v.Chunk(id) })
		}
		from := max(chunk.Length, lcfs.ChunkHeaderSize)
		grow := meta.ChunkCommit{Chunk: chunk.ID, Old: chunk.Length, Length: from + piece, RedoOff: from,
			Redo: make([]byte, piece)}
		if v%100 == 99 { // now and then the chunkserver has synced what is there
			grow.Synced = chunk.Length
			grow.Receipts = [][]byte{(&pki.Receipt{Server: "a", Epoch: chunk.Replicas[0].Epoch}).Append(nil)}
		}
		chunk.Length = grow.Length
		n := inodeOf(ino, meta.TypeFile)
		n.V, n.Auth = uint64(v)+1, make([]byte, 80)
		c := meta.Commit{Inodes: []meta.Inode{n}, Chunks: []meta.ChunkCommit{grow},
			Extents: []meta.FileExtent{{Ino: ino, Extent: meta.Extent{Off: int64(v) * 4096, Len: 4096, Chunk: chunk.ID,
				Block: from, Sealed: 4096}}}}
		apply(mount(&Commit{Rows: c.Append(nil)}))
	}
}

// newFormattedMachine has a session A with all the inode numbers that it may want, and a root.
func newFormattedMachine(t testing.TB) (m *Machine, index uint64) {
	m = openTest(t, t.TempDir())
	for _, k := range []Command{
		&Init{Cluster{Incarnation: inc, Settings: Settings{Replicas: 1, MinReplicas: 1}}},
		&BeginSession{Session{SID: sidOf("A")}},
		&SessionCommand{SID: sidOf("A"), Seq: 1, Body: &PutKeyring{Keyring{Serial: 1}}},
		&SessionCommand{SID: sidOf("A"), Seq: 2, Acked: 1,
			Body: &Commit{Rows: (&meta.Commit{Inodes: []meta.Inode{rootAt(1)}}).Append(nil)}},
	} {
		index++
		if r := applyTo(t, m, index, 1, k); r.Kind != 0 {
			t.Fatal(r.Err())
		}
	}
	return m, index
}

func rootAt(v uint64) meta.Inode {
	root := inodeOf(lcfs.RootIno, meta.TypeDir)
	root.V = v
	return root
}

func createEntries(b testing.TB, index uint64, files, batch int) (entries []consensus.Entry) {
	seq := uint64(2)
	add := func(cmd Command) {
		seq++
		index++
		data, err := Encode(int64(index), &SessionCommand{SID: sidOf("A"), Seq: seq, Acked: seq - 1, Body: cmd})
		if err != nil {
			b.Fatal(err)
		}
		entries = append(entries, consensus.Entry{Index: index, Data: data})
	}
	for n := 0; n <= files; n += MaxRange {
		add(&NewRange{Count: MaxRange})
	}
	v := uint64(1)
	for i := 0; i < files; {
		v++
		c := meta.Commit{Inodes: []meta.Inode{rootAt(v)}}
		for range min(batch, files-i) {
			ino := lcfs.Ino(RangeUnit + i)
			n := inodeOf(ino, meta.TypeFile)
			n.V, n.Auth = 1, make([]byte, 80)
			name := fmt.Sprintf("%08x%040d", uint32(i)*2654435761, i) // spread as sealed names are
			c.Inodes = append(c.Inodes, n)
			c.Dentries = append(c.Dentries, dentryOf(lcfs.RootIno, name, ino, meta.TypeFile))
			i++
		}
		add(&Commit{Rows: c.Append(nil)})
	}
	return entries
}
