package statetest

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/binary"
	"io"
	"log/slog"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"

	"lcfs/master/internal/consensus"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/pki"
	"lcfs/pkg/seal"
)

// TestFill makes what Fill has made with commands, and compares all rows.
func TestFill(t *testing.T) {
	for _, size := range []Size{
		{Servers: 7, Sessions: 3, Files: 250, PerDirectory: 100, Chunks: 4},
		{Servers: 2, Files: 3, Chunks: 400},
		{Files: 300, PerDirectory: 300},
	} {
		made, given := newCluster(t), newCluster(t)
		if err := Fill(made.Machine, size); err != nil {
			t.Fatal(err)
		}
		given.rebuildByCommands(made.Machine)
		want, got := rowsOf(t, given.Machine), rowsOf(t, made.Machine)
		for key, val := range want {
			if !bytes.Equal(val, got[key]) {
				t.Fatalf("%+v: row %q is %q, commands give %q", size, key, got[key], val)
			}
			delete(got, key)
		}
		for key := range got {
			t.Errorf("%+v: row %q is too much", size, key)
		}
	}
}

// TestFillSealed looks at files for mounts as these do: every record and name verifies.
func TestFillSealed(t *testing.T) {
	k, err := seal.NewKeys(lcfs.VolumeID{1}, 0, 1, &[32]byte{2})
	if err != nil {
		t.Fatal(err)
	}
	c := newCluster(t)
	old := rootInode(2)
	old.Auth = k.Authenticate(old.Fields(nil), seal.Sums{})
	c.sid, c.seq = lcfs.SessionID{2}, 0
	c.applyCommand(&state.BeginSession{Session: state.Session{SID: c.sid}})
	c.commit(&meta.Commit{Inodes: []meta.Inode{old}})
	if err := Fill(c.Machine, Size{Files: 250, PerDirectory: 100, Keys: k}); err != nil {
		t.Fatal(err)
	}
	files := 0
	var look func(*state.View, lcfs.Ino)
	look = func(v *state.View, ino lcfs.Ino) {
		n, _ := v.Inode(ino)
		sums, err := k.Verify(n.Fields(nil), n.Auth)
		if err != nil {
			t.Fatalf("inode %d: %v", ino, err)
		}
		if !n.IsDir() {
			files++
			return
		}
		names, _ := v.List(ino, nil, state.MaxList)
		for _, d := range names {
			if err := k.VerifyDentryTag(n.FID, d.Fields(nil), d.Tag); err != nil {
				t.Fatal(err)
			}
			sums.Rows.Sub(k.Item(seal.ItemDentry, n.FID, d.Fields(nil)))
			look(v, d.Ino)
		}
		if sums.Rows != (seal.Digest{}) {
			t.Errorf("directory %d has other names than its record says", ino)
		}
	}
	c.View(func(v *state.View) { look(v, lcfs.RootIno) })
	if files != 250 {
		t.Errorf("%d files", files)
	}
}

type cluster struct {
	*state.Machine
	t     testing.TB
	index uint64
	seq   uint64
	sid   lcfs.SessionID
}

func newCluster(t testing.TB) *cluster {
	m, err := state.Open(state.Config{Dir: t.TempDir(), Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = m.Close() })
	c := &cluster{Machine: m, t: t, sid: lcfs.SessionID{1}}
	c.applyCommand(&state.Init{Cluster: state.Cluster{Settings: state.Settings{Replicas: 2, MinReplicas: 1}}})
	c.applyCommand(&state.BeginSession{Session: state.Session{SID: c.sid}})
	c.applySessionCommand(&state.PutKeyring{Keyring: state.Keyring{Serial: 1}})
	c.commit(&meta.Commit{Inodes: []meta.Inode{rootInode(1)}})
	c.applyCommand(&state.EndSession{SID: c.sid})
	return c
}

func rootInode(v uint64) meta.Inode {
	return meta.Inode{Ino: lcfs.RootIno, Mode: meta.TypeDir, V: v, Auth: []byte{1}}
}

func (c *cluster) applyCommand(cmd state.Command) *state.Result {
	c.t.Helper()
	data, err := state.Encode(Time, cmd)
	if err != nil {
		c.t.Fatal(err)
	}
	c.index++
	r := c.Apply([]consensus.Entry{{Index: c.index, Data: data}})[0].(*state.Result)
	if r.Err() != nil {
		c.t.Fatalf("%T: %v", cmd, r.Err())
	}
	return r
}

func (c *cluster) applySessionCommand(body state.Command) *state.Result {
	c.t.Helper()
	c.seq++
	return c.applyCommand(&state.SessionCommand{SID: c.sid, Seq: c.seq, Acked: c.seq - 1, Body: body})
}

func (c *cluster) commit(rows *meta.Commit) {
	c.t.Helper()
	c.applySessionCommand(&state.Commit{Rows: rows.Append(nil)})
}

// rebuildByCommands has commands make what there is in another state.
func (c *cluster) rebuildByCommands(made *state.Machine) {
	c.t.Helper()
	rows := meta.Commit{Inodes: []meta.Inode{rootInode(2)}}
	for key, val := range rowsOf(c.t, made) {
		switch meta.Table(key[0]) {
		case meta.Inodes:
			rows.Inodes = append(rows.Inodes, mustParse(c.t, val, meta.ParseInode))
		case meta.Dentries:
			rows.Dentries = append(rows.Dentries, mustParse(c.t, val, meta.ParseDentry))
		case meta.Windows:
			rows.Windows = append(rows.Windows, mustParse(c.t, val, meta.ParseWindow))
		case meta.Extents:
			e := meta.FileExtent{Ino: lcfs.Ino(binary.BigEndian.Uint64([]byte(key[5:]))),
				Extent: mustParse(c.t, val, meta.ParseExtent)}
			rows.Extents = append(rows.Extents, e)
		}
	}
	slices.SortFunc(rows.Inodes, func(a, b meta.Inode) int { return cmp.Compare(a.Ino, b.Ino) })
	top := rows.Inodes[1]
	rows.Dentries = append(rows.Dentries, meta.Dentry{Parent: lcfs.RootIno, Name: []byte("made"), Ino: top.Ino,
		FID: top.FID, Type: meta.TypeDir >> 12, Tag: []byte{1}})
	made.View(func(v *state.View) {
		for _, s := range v.Servers() {
			c.applyCommand(&state.CreateToken{Token: state.Token{Role: s.Role, Expiry: Time}})
			c.applyCommand(&state.Enrol{Server: s})
			c.applyCommand(&state.PutServer{Server: s})
		}
		for _, s := range v.Sessions() {
			c.applyCommand(&state.BeginSession{Session: s})
		}
		c.sid, c.seq = rows.Inodes[1].SID, 0
		c.applyCommand(&state.BeginSession{Session: state.Session{SID: c.sid}})
		for n := len(rows.Inodes) - 1; n > 0; n -= state.MaxRange {
			c.applySessionCommand(&state.NewRange{Count: uint32(n)})
		}
		chunks := v.Chunks(0, state.MaxList)
		for i := range chunks {
			rows.Chunks = append(rows.Chunks, c.openChunkLike(&chunks[i]))
		}
		c.applySessionCommand(&state.Commit{Rows: rows.Append(nil)})
		for _, k := range chunks {
			c.applySessionCommand(&state.CloseChunk{Chunk: k.ID})
			now := c.chunk(k.ID)
			for _, r := range now.Replicas {
				c.applyCommand(&state.ReportReplica{Chunk: k.ID, Server: r.Server, Epoch: r.Epoch, Length: k.Length,
					Root: k.Root})
			}
		}
	})
	c.applyCommand(&state.EndSession{SID: c.sid})
}

func (c *cluster) chunk(id lcfs.ChunkID) (k state.Chunk) {
	c.View(func(v *state.View) { k, _ = v.Chunk(id) })
	return k
}

// openChunkLike opens a chunk like another one, and returns how it grows.
func (c *cluster) openChunkLike(k *state.Chunk) meta.ChunkCommit {
	h, err := seal.ParseHeader(k.Header[:])
	if err != nil {
		c.t.Fatal(err)
	}
	open := &state.OpenChunk{D: h.D, E: h.E, Suite: h.Suite, Salt: h.Salt, VID: h.VID}
	for _, r := range k.Replicas {
		open.Servers = append(open.Servers, r.Server)
	}
	grow := meta.ChunkCommit{Chunk: c.applySessionCommand(open).Chunk, Length: k.Length, Root: k.Root, MAC: k.MAC,
		Synced: k.Length, SyncedRoot: k.Root}
	for _, r := range c.chunk(grow.Chunk).Replicas {
		grow.Receipts = append(grow.Receipts, (&pki.Receipt{Server: r.Server, Epoch: r.Epoch}).Append(nil))
	}
	return grow
}

func mustParse[T any](t testing.TB, b []byte, parse func([]byte) (T, error)) T {
	v, err := parse(b)
	if err != nil {
		t.Fatal(err)
	}
	return v
}

// clearEpochs clears those of a chunk's replicas, which are the numbers of log entries.
func clearEpochs(row []byte) {
	const replicas = 1 + 8 + lcfs.ChunkHeaderSize + 16 + 1 + 4 + 4 + 32 + 16 + 8 + 8 + 4
	for at := replicas; at < len(row); at += 2 + int(binary.BigEndian.Uint16(row[at:])) + 8 + 1 {
		clear(row[at+2+int(binary.BigEndian.Uint16(row[at:])):][:8])
	}
}

// rowsOf returns all rows but those of the root, without what depends on the number of log entries.
func rowsOf(t testing.TB, m *state.Machine) map[string][]byte {
	s, err := m.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	defer s.Release()
	var b bytes.Buffer
	if err := s.Stream(&b); err != nil {
		t.Fatal(err)
	}
	b.Next(9) // its magic
	z, err := zstd.NewReader(&b)
	if err != nil {
		t.Fatal(err)
	}
	defer z.Close()
	in, rows := bufio.NewReader(z), map[string][]byte{}
	read := func(n int) []byte {
		b := make([]byte, n)
		if _, err := io.ReadFull(in, b); err != nil {
			t.Fatal(err)
		}
		return b
	}
	for {
		n := int(binary.BigEndian.Uint16(read(2)))
		if n == 0 {
			return rows
		}
		val := int(binary.BigEndian.Uint32(read(4)))
		key := string(read(n))
		rows[key] = read(val)
		switch {
		case key == "S": // entries, sum of changes, mark
			clear(rows[key][1:9])
			clear(rows[key][25:49])
		case key == string(meta.Inodes.Key(lcfs.RootIno)),
			strings.HasPrefix(key, string(meta.Dentries.Key(lcfs.RootIno))):
			delete(rows, key)
		case key[0] == 'c':
			clearEpochs(rows[key])
		}
	}
}
