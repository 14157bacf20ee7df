package master

import (
	"slices"
	"testing"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/wire"
)

// TestOlder asks for the inodes that are sealed under old epochs, among more than a
// master looks at for one answer.
func TestOlder(t *testing.T) { inVirtualTime(t, testOlder) }

func testOlder(t *testing.T) {
	m, _ := startNew(t, testConfig(t))
	f := newMount(t, m)
	f.connect(&wire.Hello{})
	f.format()
	root, _ := f.inode(lcfs.RootIno)
	first := lcfs.Ino(f.must(&wire.Command{Body: &wire.Command_NewRange{NewRange: &wire.NewRange{Inodes: 5000}}}).First)
	want := []uint64{uint64(lcfs.RootIno)}
	for page := range lcfs.Ino(10) {
		root.V++
		c := &meta.Commit{Inodes: []meta.Inode{root}}
		for i := range lcfs.Ino(500) {
			n := meta.Inode{Ino: first + 500*page + i, FID: lcfs.NewFID(), Mode: meta.TypeFile, V: 1, E: 2,
				Auth: []byte("auth")}
			if i%100 == 7 {
				n.E = 1
				want = append(want, uint64(n.Ino))
			}
			c.Inodes = append(c.Inodes, n)
			c.Dentries = append(c.Dentries, meta.Dentry{Parent: root.Ino, Name: []byte(n.FID.String()), Ino: n.Ino,
				FID: n.FID, Type: meta.TypeFile >> 12, Tag: []byte("tag")})
		}
		f.must(commit(c))
	}
	for _, limit := range []uint32{0, 1, 7, 1 << 30} {
		var got []uint64
		ask, looked := &wire.Older{Epoch: 2, Limit: limit}, uint32(0)
		for {
			f.say(&wire.Up{Body: &wire.Up_Older{Older: ask}})
			r := f.next().GetOlder()
			if got, looked = append(got, r.Inodes...), looked+r.Looked; r.Next == 0 {
				break
			}
			ask.After = r.Next
		}
		if !slices.Equal(got, want) || looked != 5001 {
			t.Errorf("limit %d: %d inodes of %d, want %d of 5001", limit, len(got), looked, len(want))
		}
	}
}
