package state

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// neighbours drives a machine with the sessions of several volumes. They send numbers of one
// another now and then. Only its own records say to whom a number belongs.
type neighbours struct {
	*tenants
	all       []*neighbour
	destroyed []*neighbour // their rows are being freed
}

type neighbour struct {
	tenant
	Volume
	first    lcfs.Ino // of its range
	chunks   []lcfs.ChunkID
	projects []lcfs.ProjectID
	past     map[uint64]string // by snapshot: its rows when the snapshot was taken
}

func (g *neighbour) owns(ino lcfs.Ino) bool {
	return ino/RangeUnit == g.Number.Root()/RangeUnit || ino/RangeUnit == g.first/RangeUnit
}

func newNeighbours(t *testing.T, seed uint64) *neighbours {
	w := &neighbours{tenants: &tenants{workload: newWorkload(t, seed), begun: 'A', seen: map[string]int{}}}
	t.Cleanup(func() { w.m.Close() })
	w.m.tx.step = 7
	w.mustApply(&RaiseClusterVersion{To: NewestVersion})
	for w.mustApply(&Sweep{}).More {
	}
	w.join(Volume{}, "client-1")
	w.addVolume()
	w.addVolume()
	return w
}

func (w *neighbours) addVolume() *neighbour {
	w.created++
	k := &CreateVolume{Name: fmt.Sprint("volume", len(w.log)), Project: w.created}
	n := lcfs.VolumeNumber(w.mustApply(k).First)
	client := n.ClientPrefix() + "1"
	w.mustApply(&CreateToken{Token{Hash: [32]byte{w.begun}, Expiry: 1 << 60, Volume: n}})
	return w.join(Volume{Number: n, Name: k.Name, Project: k.Project}, client)
}

// join begins a session in a volume, and formats the volume.
func (w *neighbours) join(v Volume, client string) *neighbour {
	w.begun++
	g := &neighbour{Volume: v, tenant: tenant{sid: lcfs.SessionID{w.begun}}, projects: []lcfs.ProjectID{v.Project},
		past: map[uint64]string{}}
	w.all = append(w.all, g)
	w.mustApply(&BeginSession{Session{SID: g.sid, Client: client}})
	w.mustApply(&LastMount{Client: client, At: 1}) // with the same key in all volumes
	w.mustApply(&NameMachine{Client: client})
	w.do(g, &PutKeyring{Keyring{Serial: 1, Data: []byte(v.Name)}})
	g.first = w.do(g, &NewRange{1}).First
	g.next = g.first
	root := inodeOf(v.Number.Root(), meta.TypeDir)
	root.V, root.Parent = 1, root.Ino
	w.commit(g, &meta.Commit{Inodes: []meta.Inode{root}})
	w.openChunk(g)
	return g
}

func (w *neighbours) do(g *neighbour, body Command) *Result {
	g.seq++
	r := w.apply(&SessionCommand{SID: g.sid, Seq: g.seq, Acked: g.seq - 1, Body: body})
	w.now = takeCensus(w.m)
	return r
}

func (w *neighbours) commit(g *neighbour, c *meta.Commit) *Result {
	return w.do(g, &Commit{Rows: c.Append(nil)})
}

func (w *neighbours) openChunk(g *neighbour) {
	id := w.do(g, &OpenChunk{Servers: fourServers[:1], ForMoves: w.rnd.IntN(2) == 0}).Chunk
	g.chunks = append(g.chunks, id)
	w.commit(g, &meta.Commit{Chunks: []meta.ChunkCommit{{Chunk: id, Length: 1000, RedoOff: 64,
		Redo: make([]byte, 936)}}})
}

// mostly returns g, or sometimes any volume.
func (w *neighbours) mostly(g *neighbour) *neighbour {
	if w.rnd.IntN(8) == 0 {
		return oneOf(w.tenants, w.all)
	}
	return g
}

func (w *neighbours) pickOf(g *neighbour, dir bool) lcfs.Ino {
	return w.pickInode(func(n *meta.Inode) bool { return g.owns(n.Ino) && n.IsDir() == dir })
}

// sendAnything sends a random command, which the state may refuse.
func (w *neighbours) sendAnything(g *neighbour) {
	c, dir, file := &meta.Commit{}, w.pickOf(w.mostly(g), true), w.pickOf(w.mostly(g), false)
	project := oneOf(w.tenants, append([]lcfs.ProjectID{0}, w.mostly(g).projects...))
	owner := w.mostly(g)
	d := oneOf(w.tenants, slices.DeleteFunc(slices.Clone(w.now.names),
		func(d meta.Dentry) bool { return !owner.owns(d.Parent) }))
	switch n := w.rnd.IntN(20); {
	case n < 4:
		w.addName(c, dir, w.addInode(c, &g.tenant, dir, meta.TypeFile, project))
	case n < 6: // without a name, and perhaps without a parent
		w.addInode(c, &g.tenant, oneOf(w.tenants, []lcfs.Ino{dir, dir, g.next, g.next + 1}), meta.TypeFile, project)
	case n < 8:
		w.created++
		g.projects = append(g.projects, w.created)
		w.do(g, &CreateProject{ID: w.created})
		w.addName(c, dir, w.addInode(c, &g.tenant, dir, meta.TypeDir,
			oneOf(w.tenants, []lcfs.ProjectID{w.created, project})))
	case n < 13 && file != 0:
		w.chunk = oneOf(w.tenants, w.mostly(g).chunks)
		w.putExtent(c, file, w.rnd.Int64N(600), w.randomLength(200))
		c.Xattrs = []meta.Xattr{{Ino: file, Name: []byte("a"), Value: fmt.Append(nil, g.seq)}}
	case n < 16 && d.Ino != 0:
		if w.removeName(c, d); n > 13 {
			w.addName(c, dir, d.Ino)
			w.markCrossing(c, d.Ino)
		}
	case n == 16:
		w.do(g, &CloseChunk{oneOf(w.tenants, owner.chunks)})
		w.openChunk(g)
	default:
		room := ReserveRoom{Project: project, Need: amountPair(1), Want: amountPair(1)}
		set := &SetProject{ID: project, Parts: PartSnapshots | PartReplicas, Rules: Rules{1, n%2 == 1}}
		w.do(g, oneOf(w.tenants, []Command{&DeleteProject{project}, &room, &OverdrawRoom{room}, set, set}))
	}
	w.commit(g, c)
}

// doChore applies a command of the leader or of the operator.
func (w *neighbours) doChore() {
	var snapshots []Snapshot
	var orphans []Orphan
	w.m.View(func(v *View) { snapshots, orphans = v.Snapshots(), v.Orphans(0, MaxList) })
	s := oneOf(w.tenants, snapshots)
	switch w.rnd.IntN(10) {
	case 0, 5:
		scope := OnlyVolume(oneOf(w.tenants, w.all).Number)
		scope = oneOf(w.tenants, []Scope{AllVolumes, scope, scope})
		w.mustApply(w.chooseTaking(scope))
		for _, g := range w.all {
			if scope.Includes(g.Number) {
				g.past[w.m.totals.Latest] = w.describeFiles(g, g, w.m.totals.Latest)
			}
		}
	case 1, 6:
		if len(snapshots) > 2 {
			w.mustApply(&DropSnapshot{s.Number})
			for _, g := range w.all {
				delete(g.past, s.Number)
			}
		}
	case 2:
		w.mustApply(&BeginBackup{})
	case 3, 4:
		w.mustApply(&FreeOrphan{oneOf(w.tenants, orphans).Ino})
	default:
		for _, s := range snapshots {
			w.apply(&FreeSnapshot{s.Number})
		}
		w.mustApply(&Sweep{})
	}
	w.now = takeCensus(w.m)
}

// describeFiles lists the rows of g's inodes that the mounts of viewer can read. In a snapshot,
// only inodes with names count.
func (w *neighbours) describeFiles(g, viewer *neighbour, snapshot uint64) string {
	var out strings.Builder
	w.m.View(func(v *View) {
		if v = v.In(viewer.Number); snapshot != 0 {
			v, _ = v.At(snapshot)
		}
		for ino := g.Number.Root(); v != nil && ino < g.next; ino = max(ino+1, g.first) {
			n, ok := v.Inode(ino)
			names, _ := v.List(ino, nil, MaxList)
			extents, _ := v.Extents(ino, 0, 0)
			xattrs := v.Xattrs(ino)
			if (ok || len(names)+len(extents)+len(xattrs) > 0) && (snapshot == 0 || n.Nlink > 0 || g != viewer) {
				fmt.Fprintln(&out, ino, n.V, len(names), extents, xattrs)
			}
		}
	})
	return out.String()
}

// describeAll is describeFiles for the present, with chunks and projects.
func (w *neighbours) describeAll(g, viewer *neighbour) string {
	out := w.describeFiles(g, viewer, 0)
	w.m.View(func(v *View) {
		v = v.In(viewer.Number)
		for _, id := range g.chunks {
			_, redo := v.Redo(id, 0, 1000)
			if c, ok := v.Chunk(id); ok || redo != nil {
				out += describeChunk(c)
			}
		}
		for _, id := range g.projects {
			if p, ok := v.Project(id); ok {
				out += fmt.Sprint(p)
			}
		}
	})
	return out
}

// checkBorders checks that a volume has its snapshots, refers to no other, and sees none.
func (w *neighbours) checkBorders(g *neighbour) {
	for ino, n := range w.now.inodes {
		chain := append([]Project{{}}, w.now.projectChain(n.Project())...)
		outermost := chain[len(chain)-1]
		if g.owns(ino) && (!g.owns(n.Parent) || !slices.Contains(g.projects, outermost.ID) ||
			g.Project != 0 && (outermost.ID != g.Project || outermost.Deleted || outermost.Own != Rules{})) {
			w.t.Errorf("inode %d of volume %d has the parent %d, in %+v", ino, g.Number, n.Parent, outermost)
		}
	}
	for s, want := range g.past {
		if got := w.describeFiles(g, g, s); got != want {
			w.t.Errorf("snapshot %d of volume %d: %s", s, g.Number, firstDifference(want, got))
		}
	}
	some := oneOf(w.tenants, slices.Sorted(maps.Keys(g.past)))
	for _, other := range w.all {
		if seen := w.describeAll(other, g) + w.describeFiles(other, g, some); other != g && seen != "" {
			w.t.Errorf("volume %d sees %s", g.Number, seen)
		}
	}
	w.m.View(func(v *View) {
		v = v.In(g.Number)
		changed, _, _ := v.ChangedInodes(some, 0, nil)
		older, _, _ := v.InodesBeforeEpoch(1, 0, MaxList)
		isForeign := func(ino lcfs.Ino) bool { return !g.owns(ino) }
		own := slices.DeleteFunc(slices.Sorted(maps.Keys(w.now.inodes)), isForeign)
		if slices.ContainsFunc(changed, isForeign) || !slices.Equal(older, own) {
			w.t.Errorf("volume %d lists the changes %v, and the inodes %v", g.Number, changed, older)
		}
		ring, _ := v.Keyring()
		if last := v.LastMounts(); string(ring.Data) != g.Name || lcfs.VolumeOfClient(last[0].Client) != g.Number {
			w.t.Errorf("volume %d has the keyring %q, and the mounts %v", g.Number, ring.Data, last)
		}
	})
}

// checkSnapshots checks that a volume sees its snapshots alone, that no other volume's snapshot has
// its rows, and that it is charged with its own bytes.
func (w *neighbours) checkSnapshots(g *neighbour) {
	scopes, unpaid := map[uint64]Scope{}, int64(0)
	w.m.View(func(v *View) {
		for _, s := range v.Snapshots() {
			_, want := g.past[s.Number]
			if _, got := v.In(g.Number).At(s.Number); got != want {
				w.t.Errorf("volume %d can read %+v: %v", g.Number, s, got)
			}
			if own := v.r.portion(s.Number, s.Scope.volume); s.Scope.IsFurther() && own != s.Bytes {
				w.t.Errorf("%+v has %d bytes of its own volume", s, own)
			}
			scopes[s.Number] = s.Scope
		}
		for _, s := range v.In(g.Number).Snapshots() {
			if _, want := g.past[s.Number]; !want && !s.Going {
				w.t.Errorf("volume %d lists %+v", g.Number, s)
			}
		}
		for s := range scopes {
			unpaid -= v.r.portion(s, g.Number)
		}
		for _, id := range g.chunks {
			c, _ := v.Chunk(id)
			unpaid += c.snapshotOnlyBytes()
		}
	})
	if g.Number != lcfs.FirstVolume && unpaid != 0 {
		w.t.Errorf("the portions of volume %d lack %d bytes", g.Number, unpaid)
	}
	allRows(w.m, func(key, _ []byte) {
		if table(key[0]) == tOldRow && g.owns(inodeOfKey(key[9:])) && !scopes[be.Uint64(key[1:])].Includes(g.Number) {
			w.t.Errorf("another volume's snapshot has the row %q of volume %d", key, g.Number)
		}
	})
}

// checkGone erases the doomed chunks, and then looks for any row that names something of a volume.
func (w *neighbours) checkGone(g *neighbour) {
	var orders []EraseOrder
	w.m.View(func(v *View) { orders = v.EraseOrders(fourServers[0], 0, MaxList) })
	for _, e := range orders {
		w.mustApply(&ConfirmErase{e.Chunk, e.Server, e.Epoch})
	}
	allRows(w.m, func(key, val []byte) {
		stays := bytes.Contains(val, []byte(g.Number.ClientPrefix()))
		switch t := table(key[0]); {
		case isVolumeKey(key) || t == tOrphan:
			stays = g.owns(inodeOfKey(key))
		case t == tNotes:
			stays = g.owns(inodeOfKey(key[1:]))
		case t == tOldRow || t == tLeftBehind:
			stays = g.owns(inodeOfKey(key[9:]))
		case t == tChunk:
			stays = slices.Contains(g.chunks, lcfs.ChunkID(idAtEndOfKey(key)))
		case t == tProject || t == tOmission:
			stays = slices.Contains(g.projects, lcfs.ProjectID(idAtEndOfKey(key)))
		case t == tRange:
			stays = g.owns(lcfs.Ino(idAtEndOfKey(key) * RangeUnit))
		case t == tKeyring || t == tVolume:
			stays = bytes.Equal(key, volumeKey(t, g.Number))
		case t == tSnapshot:
			s := mustParse(key, val, parseRecord[Snapshot])
			stays = s.Scope.volume == g.Number || s.nameIn(g.Number) != s.Name
		case t == tEdits:
			stays = bytes.HasPrefix(key, volumeKey(t, g.Number))
		case t == tPortion || t == tEditTotals:
			stays = be.Uint32(key[9:]) == uint32(g.Number)
		case t == tToken:
			stays = mustParse(key, val, parseRecord[Token]).Volume == g.Number
		}
		if stays {
			w.t.Errorf("the row %q of the destroyed volume %d stays", key, g.Number)
		}
	})
	w.applyExpecting(lcfs.Unauthenticated, &BeginSession{Session{Client: g.Number.ClientPrefix() + "1"}})
}

// TestVolumesStayApart lets volumes work beside one another, with snapshots and backups, and
// destroys some of them meanwhile.
func TestVolumesStayApart(t *testing.T) {
	for seed := range uint64(3) {
		w := newNeighbours(t, seed)
		w.compressMostExtents()
		for i := 1; (i <= 600 || len(w.destroyed) > 0) && !t.Failed(); i++ {
			g, other := oneOf(w.tenants, w.all), oneOf(w.tenants, w.all)
			before := w.describeAll(other, other)
			w.sendAnything(g)
			for n := 0; n < 3 && len(w.destroyed) > 0; n++ {
				if !w.mustApply(&FreeVolume{w.destroyed[0].Number}).More {
					w.checkGone(w.destroyed[0])
					w.destroyed, other = w.destroyed[1:], g // checkGone erases chunks of all volumes
				}
			}
			if after := w.describeAll(other, other); other != g && after != before {
				t.Fatalf("seed %d: volume %d changes another: %s", seed, g.Number, firstDifference(before, after))
			}
			if i%3 == 0 {
				w.doChore()
			}
			if i%30 == 0 {
				w.checkBorders(g)
				w.checkSnapshots(g)
			}
			if i%300 == 0 {
				w.mustApply(&DestroyVolume{w.all[1].Number})
				w.destroyed = append(w.destroyed, w.all[1])
				w.all = slices.Delete(w.all, 1, 2)
				w.addVolume()
			}
		}
		checkState(t, w.m)
		replayed := openTest(t, t.TempDir())
		replayed.tx.step = w.m.tx.step
		if replayed.Apply(w.log); digestRows(replayed) != digestRows(w.m) {
			t.Errorf("seed %d: a replay comes to another state", seed)
		}
		replayed.Close()
	}
}

// TestListingsSkipOtherVolumes has more ranges of another volume than one call skips. The cursors
// must lead on, and must not contain a name.
func TestListingsSkipOtherVolumes(t *testing.T) {
	w := newNeighbours(t, 1)
	large, small := w.all[1], w.all[2]
	w.mustApply(&TakeSnapshot{Name: "before"})
	create := func(g *neighbour, ranges int) (last lcfs.Ino) {
		c := &meta.Commit{}
		for range ranges {
			g.seq++
			g.next = w.apply(&SessionCommand{SID: g.sid, Seq: g.seq, Acked: g.seq - 1, Body: &NewRange{1}}).First
			last = w.addInode(c, &g.tenant, g.Number.Root(), meta.TypeFile, 0)
			w.addName(c, g.Number.Root(), last)
		}
		if err := w.commit(g, c).Err(); err != nil {
			t.Fatal(err)
		}
		return last
	}
	for range 5 {
		create(large, 1000)
	}
	want := []lcfs.Ino{small.Number.Root(), create(small, 1)}
	w.m.View(func(v *View) {
		v = v.In(small.Number)
		older, after, _ := v.InodesBeforeEpoch(1, 0, MaxList)
		more, end, _ := v.InodesBeforeEpoch(1, after, MaxList)
		if !slices.Equal(append(older, more...), want) || (after+1)%RangeUnit != 0 || end != 0 {
			t.Errorf("the inodes are %v, and %v behind %d", older, more, after)
		}
		changed, cursor, _ := v.ChangedInodes(w.m.totals.Latest, 0, nil)
		more, last, _ := v.ChangedInodes(w.m.totals.Latest, 0, cursor)
		if !slices.Equal(append(changed, more...), want) || len(cursor) >= 8+inodeKeySize || last != nil {
			t.Errorf("the changes are %v, and %v behind %q", changed, more, cursor)
		}
	})
}

// TestVolumeBoundsMetadata has a session ignore the allowance.
func TestVolumeBoundsMetadata(t *testing.T) {
	w := newNeighbours(t, 1)
	w.m.tx.margin = 0
	g := w.all[1]
	root := g.Number.Root()
	change := func(c *meta.Commit) lcfs.Kind {
		w.recordInCommit(c, root)
		return w.commit(g, c).Kind
	}
	grow := func(n int) lcfs.Kind {
		return change(&meta.Commit{Xattrs: []meta.Xattr{{Ino: root, Name: fmt.Append(nil, n),
			Value: make([]byte, 60<<10)}}})
	}
	w.mustApply(&SetVolume{Number: g.Number, Parts: PartBytes, Quota: lcfs.Amount{Bytes: 1 << 20}})
	n := 0
	for ; n < 200 && grow(n) == 0; n++ {
	}
	if got := w.now.projects[g.Project].Metadata; got < 9<<20 || got > 10<<20 || grow(n) != lcfs.Quota {
		t.Fatalf("the volume has %d bytes of metadata, with an allowance of 5 MiB", got)
	}
	if kind := change(&meta.Commit{Unset: []meta.Xattr{{Ino: root, Name: []byte("0")}}}); kind != 0 {
		t.Errorf("a removal gets %v", kind)
	}
	w.mustApply(&SetVolume{Number: g.Number, Parts: PartBytes, Quota: lcfs.Amount{Bytes: 1}})
	if kind := grow(n); kind != 0 {
		t.Errorf("a change that a mount has confirmed before the quota was lowered gets %v", kind)
	}
}

// TestVolumeBoundsFiles commits without a reservation, as a mount does in lost+found.
func TestVolumeBoundsFiles(t *testing.T) {
	w := newNeighbours(t, 1)
	g := w.all[1]
	quota := lcfs.Amount{Bytes: 1 << 30, Files: 10}
	w.mustApply(&SetVolume{Number: g.Number, Parts: PartBytes | PartFiles, Quota: quota})
	w.m.Load(0, func(l *Loader) {
		k := charger{projectLedger: projectLedger{&l.t.history}}
		p, _ := k.project(g.Project)
		if k.takeRoom(p.ID, lcfs.Amount{Bytes: 3 << 30, Files: 100_020}.Sub(p.Used)) != 0 {
			t.Error("the volume has no room up to its ceiling")
		}
		for _, more := range []lcfs.Amount{{Bytes: 1}, {Files: 1}} {
			if k.takeRoom(p.ID, more) != p.ID {
				t.Errorf("the volume takes %+v beyond its ceiling", more)
			}
		}
	})
}

// TestCommitsOfChangedPrograms has commits that would get past the counts of a volume.
func TestCommitsOfChangedPrograms(t *testing.T) {
	w := newNeighbours(t, 1)
	g := w.all[1]
	create := func(change func(*meta.Commit)) lcfs.Kind {
		c := &meta.Commit{}
		g.next = g.first
		w.addName(c, g.Number.Root(), w.addInode(c, &g.tenant, g.Number.Root(), meta.TypeFile, 0))
		change(c)
		return w.commit(g, c).Kind
	}
	long := make([]byte, 1000)
	for row, change := range map[string]func(*meta.Commit){
		"inode":  func(c *meta.Commit) { c.Inodes[0].Auth = long },
		"name":   func(c *meta.Commit) { c.Dentries[0].Tag = long },
		"window": func(c *meta.Commit) { c.Windows = []meta.Window{{Ino: g.first, Index: 1, Auth: long}} },
	} {
		if kind := create(change); kind != lcfs.Invalid {
			t.Fatalf("a long authenticator in a new %s gets %v", row, kind)
		}
	}
	create(func(*meta.Commit) {})
	w.mustApply(&TakeSnapshot{Name: "with the file"})
	c := &meta.Commit{}
	w.removeName(c, w.now.names[0])
	w.commit(g, c)
	w.mustApply(&FreeOrphan{g.first})
	if kind := create(func(*meta.Commit) {}); kind != lcfs.Invalid {
		t.Errorf("a new file with the number of one in a snapshot gets %v", kind)
	}
}

func TestVolumesAfterTwoRestores(t *testing.T) {
	var numbers [2]lcfs.VolumeNumber
	for i := range numbers {
		w := newNeighbours(t, 1)
		w.m.Load(int64(i)*1e9, func(l *Loader) { l.Do(&BeginIncarnation{Incarnation: inc + 1}) })
		numbers[i] = w.addVolume().Number
	}
	if numbers[0] == numbers[1] {
		t.Errorf("both new volumes have the number %d", numbers[0])
	}
}

func TestVolumeEarnsInodeNumbers(t *testing.T) {
	w := newNeighbours(t, 1)
	g := w.all[1]
	w.m.Load(0, func(l *Loader) {
		g.Ranges, g.Created = rangesAtFirst, -int64(2*rangeEvery)
		l.t.putVolume(&g.Volume)
	})
	for i, want := range []lcfs.Kind{0, 0, lcfs.Quota} {
		if got := w.do(g, &NewRange{1}).Kind; got != want {
			t.Errorf("range %d gets %v", i, got)
		}
	}
}

// volumeRecords returns one of each row and command of further volumes.
func volumeRecords() []record {
	return []record{
		&Volume{Number: 1, Name: "a", Project: 2, Created: 3, Ranges: 6, Tolerated: 4, Destroyed: true,
			stage: 5, resume: "n"},
		&rangeOwner{Session: lcfs.SessionID{1}},
		&rangeOwner{Session: lcfs.SessionID{1}, Volume: 2},
		&Token{Expiry: 1, Volume: 2},
		&Chunk{ID: 1, Volume: 2},
		&entry{Time: 1, Cmd: &CreateVolume{Name: "a", Project: 2, Quota: amountPair(3), Rules: Rules{5, true}}},
		&entry{Time: 1, Cmd: &SetVolume{Number: 2, Parts: PartFiles, Quota: amountPair(3), Rules: Rules{5, true}}},
		&entry{Time: 1, Cmd: &DestroyVolume{2}},
		&entry{Time: 1, Cmd: &FreeVolume{2}},
		&Snapshot{Number: 1, Name: "a", Scope: OnlyVolume(2)},
		&Snapshot{Number: 1, Name: "a", aliases: []alias{{2, "b"}}},
		&entry{Time: 1, Cmd: &TakeSnapshot{Name: "a", Scope: OnlyVolume(lcfs.FirstVolume)}},
	}
}
