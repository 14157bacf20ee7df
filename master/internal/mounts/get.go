package mounts

import (
	"cmp"
	"slices"
	"time"

	"lcfs/internal/allowance"
	"lcfs/master/internal/state"
	"lcfs/master/internal/term"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/pki"
	"lcfs/pkg/wire"
)

const (
	// MaxAsked is the most inodes, names, windows or chunks that one Get may name, per kind.
	MaxAsked = 4096
	// MaxExtents is the most extents in one answer; the mount asks again for the rest.
	MaxExtents = 64 << 10

	maxCapabilities = pki.OpRead | pki.OpAppend | pki.OpSync
)

var errLeased = lcfs.Errorf("read for upkeep", lcfs.Busy,
	"another mount has the write lease on the directory, and is silent or slow").WithRemedy("the upkeep goes on later")

// rowCollector collects the rows for a Get, each inode and chunk once.
type rowCollector struct {
	unused []bool // for each inode that the mount opens: no session had it open
	v      *state.View
	rows   wire.Rows
	inodes map[lcfs.Ino]bool
	chunks []state.Chunk // in the order in which they were first named
	named  map[lcfs.ChunkID]bool
	dirs   dirSet        // the directories whose leases cover the rows read
	alone  bool          // no other session has a lease
	leased dirSet        // listed subdirectories that the session's own leases cover
	beside []meta.Dentry // listed names whose inodes are still to be added
}

func newRowCollector(alone bool) *rowCollector {
	return &rowCollector{alone: alone, inodes: map[lcfs.Ino]bool{}, named: map[lcfs.ChunkID]bool{}}
}

// answerGet answers an admitted Get, at once or after other sessions have returned the conflicting
// leases.
func (t *mountStream) answerGet(id uint64, g *wire.Get) {
	if max(len(g.Inodes), len(g.Names), len(g.Windows), len(g.Xattrs), len(g.Chunks), len(g.WindowLists),
		len(g.Unused), len(g.Upgrade)) > MaxAsked {
		t.sendError(id, lcfs.Errorf("get", lcfs.Limit, "at most %d of a kind", MaxAsked))
		t.finishRequest()
		return
	}
	if len(g.Unused)+len(g.Upgrade) > 0 {
		t.answerLeaseWishes(id, g)
		return
	}
	began := time.Now()
	if t.answerAtOnce(id, g) {
		t.all.cfg.Metrics.Got(time.Since(began))
		t.finishRequest()
		return
	}
	var dirs dirSet
	if len(g.Inodes) > 1 {
		t.term.State.PrefetchInodes(inosFromWire(g.Inodes))
	}
	// the remaining inodes are mostly in the same directories
	for _, n := range t.all.pairWithLeaseDirs(g.Inodes[:min(len(g.Inodes), 8)]) {
		dirs.add(n.Dir)
	}
	for _, n := range g.Names {
		dirs.add(lcfs.Ino(n.Parent))
	}
	dirs.add(lcfs.Ino(g.List.GetIno()))
	dirs.add(lcfs.Ino(g.Since.GetDir()))
	finish := func() {
		t.all.cfg.Metrics.Got(time.Since(began))
		t.finishRequest()
	}
	if !asksForTurn(g) && t.tryGet(id, g, &dirs, false) {
		finish()
		return
	}
	n := sizeInMemory(g)
	if t.gets.Add(1) > maxWaiting || !t.delayed.tryReserve(n) {
		t.gets.Add(-1)
		t.finishRequest()
		t.endWithError(tooManyWait)
		return
	}
	t.term.Streams.Go(func() {
		defer t.gets.Add(-1)
		defer t.delayed.release(n)
		t.answerInTurn(id, g, &dirs, finish)
	})
}

// answerAtOnce answers the kinds of Get that wait for no lease, and reports whether g is one.
func (t *mountStream) answerAtOnce(id uint64, g *wire.Get) bool {
	switch {
	case g.Snapshot != 0:
		t.answerSnapshotGet(id, g)
	case g.List.GetTree():
		t.answerTree(id, g.List)
	case g.NoLease:
		t.term.State.PrefetchInodes(inosFromWire(g.Inodes))
		rows, _ := t.readRows(&wire.Get{Inodes: g.Inodes, Names: g.Names, List: g.List, Xattrs: g.Xattrs}, true)
		t.sendAfterKeyring(&wire.Down{Id: id, Body: &wire.Down_Rows{Rows: rows}})
	default:
		return false
	}
	return true
}

// tryGet answers a Get, unless it has to wait for the lease of another session. dirs are the
// directories whose leases are known to cover the rows. Reading may reveal more such directories;
// tryGet then adds them and reads again. hasWaited says that other sessions have delayed the Get.
func (t *mountStream) tryGet(id uint64, g *wire.Get, dirs *dirSet, hasWaited bool) (isAnswered bool) {
	for {
		access := t.beginGetAccess(g, dirs.list)
		if access == nil {
			if g.IfFree {
				t.sendError(id, errNotFree)
			}
			return g.IfFree
		}
		rows, found := t.readRows(g, access.Alone())
		known := len(dirs.list)
		for _, ino := range found {
			dirs.add(ino)
		}
		if len(dirs.list) > known {
			t.endAccess(access, false)
			continue
		}
		t.endAccess(access, true)
		rows.Contested = hasWaited || access.IsContested()
		t.sendAfterKeyring(&wire.Down{Id: id, Body: &wire.Down_Rows{Rows: rows}})
		return true
	}
}

// readRows reads rows of one moment, and returns them with the directories whose leases cover them.
// alone says that no other session has a lease.
func (t *mountStream) readRows(g *wire.Get, alone bool) (*wire.Rows, []lcfs.Ino) {
	a := newRowCollector(alone)
	if g.Open {
		open := t.all.pairWithLeaseDirs(g.Inodes)
		t.all.mu.Lock()
		known := t.all.table.Settled()
		for _, ino := range g.Inodes {
			a.unused = append(a.unused, known && !t.all.opens.Held(lcfs.Ino(ino)))
		}
		t.noteOpen(open...)
		for _, ino := range g.Inodes {
			if t.all.opens.Freeing(lcfs.Ino(ino)) { // treat the inode as gone
				a.inodes[lcfs.Ino(ino)] = true
			}
		}
		t.all.mu.Unlock()
	}
	if g.List.GetSubdirs() && !alone {
		a.leased = t.offerSubdirs(g.List)
	}
	a.rows.Grants = t.grants.Load()
	t.all.view(func(v *state.View) {
		a.v = v
		a.addRequested(g)
	})
	if len(a.beside) > 0 {
		inos := make([]lcfs.Ino, len(a.beside))
		for i := range a.beside {
			inos[i] = a.beside[i].Ino
		}
		t.term.State.PrefetchInodes(inos)
	}
	for len(a.beside) > 0 {
		t.all.view(a.addListedInodes)
	}
	a.rows.Chunks = t.chunkRows(a.chunks, false)
	return &a.rows, a.dirs.list
}

func (a *rowCollector) addRequested(g *wire.Get) {
	for i, ino := range g.Inodes {
		if n, ok := a.v.Inode(lcfs.Ino(ino)); a.unused != nil && ok && n.Nlink == 0 && a.unused[i] {
			continue // the file is deleted: the mount that removed its last name has dropped the unwritten data
		}
		a.addInode(lcfs.Ino(ino))
	}
	for _, n := range g.Names {
		parent := lcfs.Ino(n.Parent)
		a.addInode(parent)
		if d, ok := a.v.Dentry(parent, n.Name); ok {
			a.rows.Dentries = append(a.rows.Dentries, d.Append(nil))
			a.addInode(d.Ino)
		}
	}
	if g.List != nil {
		a.addListing(g.List)
	}
	if g.Since != nil {
		a.addDelta(g.Since)
	}
	for _, w := range g.Windows {
		a.addWindow(lcfs.Ino(w.Ino), w.Index, w.From)
	}
	for _, w := range g.WindowLists {
		if len(a.rows.Windows) >= state.MaxList { // a mount asks for the windows of one file only
			break
		}
		windows := a.v.Windows(lcfs.Ino(w.Ino), uint64(w.From), w.Index)
		for i := range windows {
			a.rows.Windows = append(a.rows.Windows, windows[i].Append(nil))
		}
	}
	a.addXattrs(g.Xattrs)
	for _, id := range g.Chunks {
		a.addChunk(lcfs.ChunkID(id))
	}
}

// addXattrs has room for the attributes of one inode. If a mount asks for more, it notices the
// missing ones when it verifies them.
func (a *rowCollector) addXattrs(inos []uint64) {
	room := int64(state.MaxXattrBytes)
	for _, ino := range inos {
		for _, x := range a.v.Xattrs(lcfs.Ino(ino)) {
			if room -= allowance.Xattr(len(x.Name), len(x.Value)); room < 0 {
				return
			}
			a.rows.Xattrs = append(a.rows.Xattrs, x.Append(nil))
		}
	}
}

func (a *rowCollector) addInode(ino lcfs.Ino) {
	if a.inodes[ino] {
		return
	}
	a.inodes[ino] = true
	if n, ok := a.v.Inode(ino); ok {
		a.rows.Inodes = append(a.rows.Inodes, n.Append(nil))
		if !a.alone && !a.leased.has[n.Home()] {
			a.dirs.add(n.Home())
		}
	}
}

func (a *rowCollector) addChunk(id lcfs.ChunkID) {
	if a.named[id] {
		return
	}
	a.named[id] = true
	if c, ok := a.v.Chunk(id); ok {
		a.chunks = append(a.chunks, c)
	}
}

func (a *rowCollector) addListing(l *wire.List) {
	names, last := a.v.List(lcfs.Ino(l.Ino), l.After, listLimit(l))
	a.addNames(l, names, last != nil)
}

func listLimit(l *wire.List) int {
	if l.Limit == 0 {
		return state.MaxList
	}
	return min(int(l.Limit), state.MaxList)
}

// addNames adds a directory and a page of its names. more says that further names follow.
func (a *rowCollector) addNames(l *wire.List, names []meta.Dentry, more bool) {
	a.addInode(lcfs.Ino(l.Ino))
	for i := range names {
		a.rows.Dentries = append(a.rows.Dentries, names[i].Append(nil))
	}
	if l.Inodes {
		a.beside = append(a.beside, names...)
	}
	a.rows.More = more
}

// besideAtOnce is the number of inodes read in one View, which blocks the applying of commands.
const besideAtOnce = 256

// addListedInodes adds the next batch of the inodes from a directory listing. It skips inodes that
// the lease of another session may cover, because the mount may not need them.
// The inodes may be newer than the listing.
func (a *rowCollector) addListedInodes(v *state.View) {
	part := a.beside[:min(len(a.beside), besideAtOnce)]
	a.v, a.beside = v, a.beside[len(part):]
	for i := range part {
		if n, ok := v.Inode(part[i].Ino); ok && (a.alone || n.Home() == part[i].Parent || a.leased.has[n.Home()]) {
			a.addInode(n.Ino)
		}
	}
}

func (a *rowCollector) addWindow(ino lcfs.Ino, index uint32, from int64) {
	if w, ok := a.v.Window(ino, index); ok {
		a.rows.Windows = append(a.rows.Windows, w.Append(nil))
	}
	for more := true; more; {
		if len(a.rows.Extents) >= MaxExtents {
			a.rows.More = true
			return
		}
		var extents []meta.Extent
		extents, more = a.v.Extents(ino, index, from)
		for i := range extents {
			a.rows.Extents = append(a.rows.Extents, &wire.FileRow{Ino: uint64(ino), Row: extents[i].Append(nil)})
			a.addChunk(extents[i].Chunk)
			from = extents[i].Off + 1
		}
	}
}

// chunkRows returns chunks with capabilities for this session, to read or, with write, to append.
// It omits replicas on dead servers that have been replaced. It also omits replicas that are being
// erased, unless the whole chunk is: a mount may need such a chunk for a moment longer
// (Config.EraseGrace). Whole replicas come first and parity shards last, because a mount that knows
// no shards asks the servers in this order.
func (t *mountStream) chunkRows(chunks []state.Chunk, write bool) []*wire.ChunkRow {
	ops := pki.OpRead
	if write {
		ops = maxCapabilities
	}
	now := t.term.Now()
	settings := t.term.Cluster().Settings
	servers := 0
	if len(chunks) > 0 && !write {
		servers = t.all.countChunkservers()
	}
	rows := make([]*wire.ChunkRow, len(chunks))
	for i := range chunks {
		c := &chunks[i]
		wanted := c.Wanted(settings)
		rows[i] = &wire.ChunkRow{Id: uint64(c.ID), Header: c.Header[:], Length: c.Length, Synced: c.Synced,
			Root: c.Root[:],
			Mac:  c.MAC[:], State: uint32(c.State), Wanted: uint32(min(wanted, servers))}
		replaced := t.all.listReplacedServers(c, wanted)
		for _, r := range c.Replicas {
			if r.State == state.ReplicaErasing && c.State != state.ChunkDoomed || slices.Contains(replaced, r.Server) {
				continue
			}
			capability, key := t.term.ServerKey(r.Server, now).Capability(pki.Capability{Server: r.Server,
				Session: t.sid,
				Header:  c.Header,
				Epoch:   r.Epoch, Ops: ops, MaxLen: lcfs.MaxChunkSize,
				Expiry: now.Add(term.CapabilityLife).UnixMilli()})
			replica := &wire.Replica{Server: string(r.Server), Epoch: uint64(r.Epoch), State: uint32(r.State),
				Shard: uint32(r.Shard), Capability: capability}
			if write {
				replica.ReceiptKey = key[:]
			}
			rows[i].Replicas = append(rows[i].Replicas, replica)
		}
		if c.Coded() {
			rows[i].Code = &wire.Code{Data: uint32(c.Code.Data), Parity: uint32(c.Code.Parity)}
			slices.SortStableFunc(rows[i].Replicas, compareByShard)
		}
	}
	return rows
}

func compareByShard(a, b *wire.Replica) int { return cmp.Compare(a.Shard, b.Shard) }

// countChunkservers returns how many replicas a chunk can have in this cluster. Dead servers count.
func (all *Mounts) countChunkservers() (n int) {
	all.view(func(v *state.View) {
		servers := v.Servers()
		for i := 0; i < len(servers) && n < lcfs.MaxReplicas; i++ {
			if s := &servers[i]; s.Role == lcfs.RoleChunkserver && s.State != state.ServerLeft {
				n++
			}
		}
	})
	return n
}

// listReplacedServers returns the dead servers with a replica of a chunk, if the good replicas on
// live servers have the wanted margin.
func (all *Mounts) listReplacedServers(c *state.Chunk, replicas int) (dead []lcfs.ServerID) {
	if len(c.Replicas) <= replicas {
		return nil
	}
	all.view(func(v *state.View) {
		for _, r := range c.Replicas {
			if s, _ := v.Server(r.Server); s.State != state.ServerAlive {
				dead = append(dead, r.Server)
			}
		}
	})
	good := func(r *state.Replica) bool { return r.State == state.ReplicaGood && !slices.Contains(dead, r.Server) }
	if c.Margin(good) < replicas-1 {
		return nil
	}
	return dead
}

// listInodesWithOldKeys lists inodes that are still sealed under old key epochs.
func (all *Mounts) listInodesWithOldKeys(o *wire.Older) *wire.OlderReply {
	r := &wire.OlderReply{}
	defer func() { all.renewal.noteProgress(o, r) }()
	all.view(func(v *state.View) {
		inos, next, looked := v.InodesBeforeEpoch(o.Epoch, lcfs.Ino(o.After), int(max(1, min(o.Limit, state.MaxList))))
		for _, ino := range inos {
			r.Inodes = append(r.Inodes, uint64(ino))
		}
		r.Next, r.Looked = uint64(next), uint32(looked)
	})
	return r
}

// readRedo returns the committed bytes that the masters hold from the requested offset on, without
// a gap. The answer may be empty.
func (t *mountStream) readRedo(g *wire.GetRedo) *wire.Redo {
	var off uint32
	var data []byte
	t.all.view(func(v *state.View) {
		off, data = v.Redo(lcfs.ChunkID(g.Chunk), g.Offset, min(g.Length, lcfs.MaxRedoChunk))
	})
	if off != g.Offset {
		return &wire.Redo{}
	}
	return &wire.Redo{Data: data}
}
