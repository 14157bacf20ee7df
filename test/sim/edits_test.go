package sim

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"lcfs/fs"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/pkg/version"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
)

// editing is a cluster in which one machine changes the files of another.
type editing struct {
	*merging
	m    *mount
	want map[lcfs.Ino][]uint32 // the sorted kinds of each inode's edits
}

// The kinds of wire.Edit.
const (
	editContent = iota + 1
	editPermissions
	editUnlink
	editLink
	editTouch // editContent with only_times
)

// TestSimEdits checks that each kind of change makes its edits, and that upkeep makes none.
// Meanwhile masters lose power, and snapshots come and go.
func TestSimEdits(t *testing.T) {
	seed, disk := harness.Seed(t), newDisk(t)
	harness.RunInVirtualTime(t, func(t *testing.T) {
		c := newCluster(t, disk, seed, 3, 2, 2)
		s := &editing{merging: newMerging(t, c), want: map[lcfs.Ino][]uint32{}}
		s.simulation = newSimulation(c, seed, 0)
		s.mountOtherMachine()
		changes := s.listChanges()
		s.writeChunk("files", len(changes), 10_000)
		s.takeSnapshot()
		s.awaitUpkeep()
		s.checkEdits()
		for _, i := range s.rnd.Perm(len(changes)) {
			name := fmt.Sprint("files/", i)
			_, a, err := s.m.resolvePath(name)
			must(t, errors.Join(err, changes[i].run(name, a)))
			s.want[a.Ino] = changes[i].kinds
			if p := s.masters[s.rnd.IntN(len(s.masters))]; i%4 == 0 {
				p.kill(true, seed)
				p.start()
				p.awaitServing()
			} else if i%4 == 1 {
				s.takeSnapshot()
			}
		}
		s.checkEdits()
		slices.Reverse(s.moments.list)
		s.moments.deleteSnapshots(len(s.moments.list) - 1)
		s.checkEdits()
		s.workers = []*worker{{mount: s.m}}
		s.moments.list = nil
		s.moments.deleteAllSnapshots()
		clear(s.want)
		s.checkEdits()
		must(t, errors.Join(s.m.volume.Close(bg), s.reader.volume.Close(bg)))
		s.stop()
	})
}

func (s *editing) mountOtherMachine() {
	const ip = "10.0.3.2"
	text, err := s.masters[0].master.CreateToken(lcfs.RoleClient, time.Hour)
	must(s.T, err)
	token, err := pki.ParseToken(text)
	must(s.T, err)
	client, _, err := s.net.NewHost(ip).Network().Enrol(bg, token, lcfs.RoleClient, "", "", "")
	must(s.T, err)
	s.m, err = s.mountVolume(&volume{client, s.main.keys}, ip)
	must(s.T, err)
}

func (s *editing) takeSnapshot() {
	m := &moment{name: fmt.Sprint("moment ", len(s.moments.list))}
	s.moments.list = append(s.moments.list, m)
	s.eventually("taken", func() error {
		return s.callAdmin(func(ctx context.Context, c wire.AdminClient) error {
			_, err := c.TakeSnapshot(ctx, &wire.TakeSnapshotRequest{Name: m.name})
			return err
		})
	})
}

// awaitUpkeep has the mount compact a file of the other machine, and renew the key.
func (s *editing) awaitUpkeep() {
	const garbage = 6
	s.writeMixedChunk(garbage)
	before := s.chunksAfter(0)
	creator, err := s.mountAt("10.0.3.9")
	must(s.T, err)
	for i := range garbage {
		must(s.T, creator.Remove(fmt.Sprint("garbage/", i)))
	}
	must(s.T, creator.volume.Close(bg))
	s.eventually("compacted", func() error {
		if slices.Equal(s.chunksAfter(0), before) {
			return fmt.Errorf("the chunks are still %v", before)
		}
		return nil
	})
	must(s.T, s.m.volume.Rotate(bg))
	s.eventually("renewed", func() error {
		if newest, oldest := s.m.volume.Keyring().Epochs(); newest != oldest {
			return fmt.Errorf("epoch %d is in use", oldest)
		}
		return nil
	})
}

type fileChange struct {
	kinds []uint32
	run   func(name string, a fs.Attr) error
}

// listChanges returns the changes to try. A change of content puts the old mtime back.
func (s *editing) listChanges() []fileChange {
	files := s.m.files
	setAttr := func(ino lcfs.Ino, c fs.Change) error {
		_, err := files.SetAttr(bg, ino, c)
		return err
	}
	content := func(appends bool, change func(f fs.File) error) fileChange {
		return fileChange{[]uint32{editContent}, func(name string, a fs.Attr) error {
			f, err := s.m.open(name, true, appends)
			must(s.T, err)
			return errors.Join(change(f.(*file).open), setAttr(a.Ino, fs.Change{Mtime: &a.Mtime}), f.Close())
		}}
	}
	return []fileChange{
		content(false, func(f fs.File) error { return files.Write(bg, f, 5, []byte("x")) }),
		content(true, func(f fs.File) error { return files.Write(bg, f, 10_000, []byte("x")) }),
		content(false, func(f fs.File) error { return setAttr(f.Ino, fs.Change{Size: new(int64(0))}) }),
		content(false, func(f fs.File) error {
			return files.Allocate(bg, f.Ino, unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, lcfs.Range{Len: 4096})
		}),
		{[]uint32{editContent}, func(name string, _ fs.Attr) error { return s.m.Copy("own/old", name) }},
		{[]uint32{editPermissions}, func(_ string, a fs.Attr) error {
			return setAttr(a.Ino, fs.Change{Mode: new(uint32(0o600))})
		}},
		{[]uint32{editPermissions}, func(_ string, a fs.Attr) error {
			return files.SetXattr(bg, a.Ino, "user.a", []byte("b"), 0)
		}},
		{[]uint32{editUnlink, editLink}, func(name string, _ fs.Attr) error { return s.m.Rename(name, name+".new") }},
		{[]uint32{editUnlink}, func(name string, _ fs.Attr) error { return s.m.Remove(name) }},
		{[]uint32{editTouch}, func(_ string, a fs.Attr) error {
			return setAttr(a.Ino, fs.Change{Mtime: new(int64(1))})
		}},
		{nil, func(_ string, a fs.Attr) error { return setAttr(a.Ino, fs.Change{Atime: new(int64(1))}) }},
	}
}

// checkEdits first leaves the masters time to free snapshots.
func (s *editing) checkEdits() {
	s.Helper()
	time.Sleep(time.Minute)
	var edits *wire.Edits
	s.eventually("listed", func() (err error) {
		edits, err = s.listEdits(s.masters[s.rnd.IntN(len(s.masters))])
		return err
	})
	got := map[lcfs.Ino][]uint32{}
	for ino := range s.want {
		got[ino] = nil
	}
	for _, row := range edits.Rows {
		for _, e := range row.Edits {
			if e.Kind == editContent && e.OnlyTimes {
				e.Kind = editTouch
			} else if e.Kind > editLink {
				s.Errorf("mounts would skip the edit %v", e)
			}
			kinds := append(got[lcfs.Ino(e.Ino)], e.Kind)
			slices.Sort(kinds)
			got[lcfs.Ino(e.Ino)] = slices.Compact(kinds)
		}
	}
	for ino, kinds := range got {
		if slices.Contains(kinds, editContent) { // a writer has set the mtime back, perhaps in another commit
			got[ino] = slices.DeleteFunc(kinds, func(kind uint32) bool { return kind == editTouch })
		}
	}
	if !maps.EqualFunc(got, s.want, slices.Equal) {
		s.Fatalf("the kinds of edits are %v, want %v", got, s.want)
	}
}

// listEdits asks a master in a session of its own, so that no mount filters the answer.
func (s *editing) listEdits(p *process) (*wire.Edits, error) {
	id, sid := s.main.client, lcfs.NewSessionID()
	conn, err := s.net.NewHost("10.0.3.99").Network().DialMaster(p.addr(), id)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	stream, err := wire.NewSessionClient(conn).Stream(bg)
	ask := func(up *wire.Up) (d *wire.Down) {
		if err == nil {
			err = stream.Send(up)
		}
		for err == nil && d.GetId() != up.Id {
			if d, err = stream.Recv(); d.GetKind() != 0 {
				err = errors.New(d.Error)
			}
		}
		return d
	}
	hello := &wire.Hello{Sid: sid[:], ReadOnly: true, Build: version.Current()}
	hello.Member, hello.Proof = s.main.keys.Sign(keys.Claim{CID: id.CID, Session: sid, Machine: id.ID})
	ask(&wire.Up{Id: 1, Body: &wire.Up_Hello{Hello: hello}})
	d := ask(&wire.Up{Id: 2, Body: &wire.Up_ListEdits{ListEdits: &wire.ListEdits{Touches: true}}})
	if err != nil {
		return nil, err
	}
	ask(&wire.Up{Id: 3, Body: &wire.Up_Command{Command: &wire.Command{Seq: 1,
		Body: &wire.Command_EndSession{EndSession: &wire.EndSession{}}}}})
	return d.GetEdits(), nil
}
