package state

import (
	"maps"
	"slices"
	"testing"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// backupWorld is a volume in which each file has one extent of 100 bytes.
type backupWorld struct {
	*workload
	versions map[lcfs.Ino]uint64
}

func newBackupWorld(t *testing.T) *backupWorld {
	s := &backupWorld{newWorkload(t, 1), map[lcfs.Ino]uint64{}}
	t.Cleanup(func() {
		checkState(t, s.m)
		s.m.Close()
	})
	for s.mustApply(&Sweep{}).More {
	}
	s.versions[lcfs.RootIno] = s.nodes[lcfs.RootIno].v
	s.send(&meta.Commit{}, lcfs.RootIno)
	s.storeInNewChunk(false, s.newFile()) // this file stays
	return s
}

func (s *backupWorld) send(c *meta.Commit, inos ...lcfs.Ino) {
	s.t.Helper()
	for _, ino := range inos {
		s.versions[ino]++
		row := rootAt(s.versions[ino])
		if ino != lcfs.RootIno {
			row = inodeOf(ino, meta.TypeFile)
			row.V = s.versions[ino]
		}
		c.Inodes = append(c.Inodes, row)
	}
	s.mustApply(s.sessionCommand(&Commit{Rows: c.Append(nil)}))
}

func nameOf(ino lcfs.Ino) []meta.Dentry {
	return []meta.Dentry{dentryOf(lcfs.RootIno, string(rune(ino)), ino, meta.TypeFile)}
}

func (s *backupWorld) newFile() lcfs.Ino {
	s.next++
	s.send(&meta.Commit{Dentries: nameOf(s.next)}, lcfs.RootIno, s.next)
	return s.next
}

func (s *backupWorld) deleteFile(ino lcfs.Ino) {
	s.send(&meta.Commit{Removed: nameOf(ino)}, lcfs.RootIno, ino)
	s.mustApply(&FreeOrphan{ino})
}

// storeInNewChunk puts the bytes of files into a new chunk, which it closes.
func (s *backupWorld) storeInNewChunk(moves bool, inos ...lcfs.Ino) lcfs.ChunkID {
	id := s.mustApply(s.sessionCommand(&OpenChunk{Servers: fourServers[:2], ForMoves: moves})).Chunk
	c := &meta.Commit{Chunks: []meta.ChunkCommit{{Chunk: id, Length: 1000, RedoOff: 64, Redo: make([]byte, 936)}}}
	for _, ino := range inos {
		if s.versions[ino] > 1 {
			c.Cut = append(c.Cut, meta.ExtentKey{Ino: ino})
		}
		c.Extents = append(c.Extents, meta.FileExtent{Ino: ino, Extent: meta.Extent{Len: 100, Chunk: id, Block: 64,
			Sealed: 200}})
	}
	s.send(c, inos...)
	s.mustApply(&CloseChunk{id})
	return id
}

func (s *backupWorld) backUp(master lcfs.ServerID, automatic bool) uint64 {
	number := s.mustApply(&BeginBackup{master, automatic}).Index
	s.mustApply(&EndBackup{number, true})
	return number
}

// wantHeld asks for the release of all held chunks, and compares those that stay.
func (s *backupWorld) wantHeld(why string, want ...lcfs.ChunkID) {
	s.t.Helper()
	list := func() (ids []lcfs.ChunkID) {
		s.m.View(func(v *View) {
			for _, c := range v.ChunksInClass(ClassHeld, 0, MaxList) {
				ids = append(ids, c.ID)
			}
		})
		return ids
	}
	s.mustApply(&ReleaseChunks{list()})
	if got := list(); !slices.Equal(got, want) {
		s.t.Errorf("%s: the chunks %v are held, want %v", why, got, want)
	}
}

// TestHeldChunks: a chunk stays if bytes have moved out of it since a backup that has it.
func TestHeldChunks(t *testing.T) {
	s := newBackupWorld(t)
	var f [7]lcfs.Ino
	for i := range f {
		f[i] = s.newFile()
	}
	early, mixed, kept := s.storeInNewChunk(false, f[0], f[1]), s.storeInNewChunk(false, f[2], f[3]),
		s.storeInNewChunk(false, f[4])
	s.storeInNewChunk(false, f[5])
	s.storeInNewChunk(true, f[0])
	s.backUp("m1", false)
	s.deleteFile(f[1])
	s.wantHeld("moved before the backup, and deleted after it")
	s.storeInNewChunk(false, f[5])
	s.wantHeld("overwritten")
	s.storeInNewChunk(false, f[6])
	s.storeInNewChunk(true, f[6])
	s.wantHeld("newer than the backup")
	s.storeInNewChunk(true, f[2])
	s.deleteFile(f[3])
	s.wantHeld("moved, and emptied by a deletion", mixed)
	s.mustApply(&TakeSnapshot{Name: "s"})
	s.storeInNewChunk(true, f[4])
	s.mustApply(&DropSnapshot{s.m.totals.Latest})
	s.mustApply(&FreeSnapshot{s.m.totals.Snapshots})
	s.wantHeld("moved, and emptied by the end of a snapshot", mixed, kept)
	s.m.View(func(v *View) {
		if c, _ := v.Chunk(early); c.State != ChunkDoomed {
			t.Errorf("%s stays", describeChunk(c))
		}
	})

	for _, r := range fourServers[:2] {
		c := s.chunkRow(kept)
		s.mustApply(&MarkStale{kept, r, c.Replica(r).Epoch})
	}
	s.wantHeld("damaged", mixed, kept)
	for _, ino := range []lcfs.Ino{f[0] - 1, f[0], f[2], f[4], f[5], f[6]} {
		s.deleteFile(ino)
	}
	s.wantHeld("all files are deleted")
}

func (s *backupWorld) chunkRow(id lcfs.ChunkID) (c Chunk) {
	s.m.View(func(v *View) { c, _ = v.Chunk(id) })
	return c
}

// TestHoldsEnd: only a saved backup of the same kind and, if automatic, of the same master replaces
// a backup.
func TestHoldsEnd(t *testing.T) {
	s := newBackupWorld(t)
	ino := s.newFile()
	first := s.storeInNewChunk(false, ino)
	s.backUp("m1", false)
	s.backUp("m1", true)
	second := s.storeInNewChunk(true, ino)
	s.mustApply(&EndBackup{Number: s.mustApply(&BeginBackup{Master: "m1"}).Index})
	s.backUp("m1", true)
	s.wantHeld("a manual backup has failed", first)
	s.backUp("m2", false)
	s.wantHeld("both kinds have newer backups")
	s.storeInNewChunk(true, ino)
	s.backUp("m1", false)
	s.backUp("m2", true)
	s.wantHeld("another master has a newer automatic backup", second)
	s.mustApply(&PutSecrets{})
	s.wantHeld("the authority is replaced")

	writing := s.mustApply(&BeginBackup{Master: "m1"}).Index
	late := s.storeInNewChunk(true, ino) // the backup may have this chunk
	s.mustApply(&EndBackup{writing, true})
	s.storeInNewChunk(true, ino)
	s.wantHeld("chunks from the time of the writing", late-1, late)
	s.mustApply(&EndBackup{Number: writing})
	s.wantHeld("the leader has ended the hold")

	s.backUp("m2", true)
	s.storeInNewChunk(true, ino)
	s.mustApply(&BeginBackup{Master: "m1"})
	s.mustApply(&BeginIncarnation{Incarnation: inc + 1})
	s.wantHeld("the masters are restored")
	s.m.View(func(v *View) {
		if own := v.Backups()[1]; !own.Saved || own.Lapsed || own.Automatic {
			t.Errorf("the restored backup has the row %+v", own)
		}
	})

	for range 2 * maxBackups {
		s.mustApply(&BeginBackup{Master: "m1"})
	}
	s.m.View(func(v *View) {
		if rows := v.Backups(); len(rows) != maxBackups || !rows[0].Saved {
			t.Errorf("%d rows, the first %+v", len(rows), rows[0])
		}
	})
}

// TestFindKeepers finds the snapshots that have a file's old bytes, and no others.
func TestFindKeepers(t *testing.T) {
	s := newBackupWorld(t)
	take := func() uint64 {
		s.mustApply(&TakeSnapshot{Name: string(rune('a' + s.m.totals.Snapshots%26))})
		return s.m.totals.Latest
	}
	take()
	ino := s.newFile()
	s.storeInNewChunk(false, ino)
	take()
	lost := s.storeInNewChunk(false, ino)
	want := map[uint64]bool{take(): true, take(): true}
	s.storeInNewChunk(false, ino)
	take()
	s.deleteFile(ino)
	found := map[uint64]bool{}
	s.m.View(func(v *View) {
		for _, row := range v.Snapshots() {
			v.FindKeepingSnapshots(row.Number, map[lcfs.ChunkID]bool{lost: true}, nil, found)
		}
	})
	if !maps.Equal(found, want) {
		t.Errorf("found %v, want %v", found, want)
	}
}
