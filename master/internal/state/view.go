package state

import (
	"math"
	"slices"
	"time"

	"lcfs/internal/allowance"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// View reads the state at one moment. A View is valid for one goroutine, inside the function that
// received it. No command is applied meanwhile, so read at most about MaxList rows. The caller may
// keep the results, but must not change their byte strings. A missing row gives ok = false or an
// empty result.
type View struct{ r *reader }

// At returns a view of the volume at a snapshot: inodes, names, extents, windows and attributes.
// All other rows are current. ok is false if the snapshot does not exist or is dropped. Call In
// first: a snapshot has no valid rows outside its scope.
func (v *View) At(snapshot uint64) (past *View, ok bool) {
	s, ok := v.r.snapshot(snapshot)
	if !ok || s.Going || v.r.hidesSnapshot(s) {
		return nil, false
	}
	r := v.r.derive()
	r.snapshotNumber = snapshot
	r.omitsProjects = r.m.totals.format >= projectFormat && len(r.keysWithPrefix(idKey(tOmission, snapshot), 1)) > 0
	return &View{r}, true
}

// MaxList is the greatest number of rows that one listing returns. Listings of all servers,
// sessions or tokens have no limit.
const MaxList = 4096

// Cluster returns the cluster's row, which exists after Init.
func (v *View) Cluster() (c Cluster, ok bool) { return v.r.cluster() }

// IncarnationTerm returns the term of the first leader of the current incarnation, or 0 if the
// cluster was never restored.
func (v *View) IncarnationTerm() (term uint64) { return v.r.readNumber(tableKey(tBegan)) }

// AppliedIndex returns the index of the last command in this view.
func (v *View) AppliedIndex() uint64 { return v.r.m.totals.Applied }

// Counters returns the totals.
func (v *View) Counters() Counters { return v.r.m.totals.Counters }

// HasResult reports whether the state holds the result of a session's command.
func (v *View) HasResult(sid lcfs.SessionID, seq uint64) bool {
	return v.r.get(resultKey(sid, seq)) != nil
}

// Inode returns an inode's record.
func (v *View) Inode(ino lcfs.Ino) (meta.Inode, bool) {
	return readRow(v.r, meta.Inodes.Key(ino), meta.ParseInode)
}

// InodesBeforeEpoch returns, in order, at most limit inodes above after whose records are sealed
// with a key epoch older than epoch. It examines at most MaxList records. next is the last inode
// examined, or 0 at the end.
func (v *View) InodesBeforeEpoch(epoch uint32, after lcfs.Ino, limit int) (inos []lcfs.Ino, next lcfs.Ino, looked int) {
	resume := v.r.scanOwnRows(meta.Inodes.All(), meta.Inodes.Key(after+1), 0, func(k, val []byte) bool {
		if looked == MaxList || len(inos) == limit {
			next = after
			return false
		}
		n := mustParse(k, val, meta.ParseInode)
		after = n.Ino
		looked++
		if n.D == 0 && n.E < epoch {
			inos = append(inos, n.Ino)
		}
		return true
	})
	if resume != nil {
		next = inodeOfKey(resume) - 1
	}
	return inos, next, looked
}

// Dentry returns a name in a directory.
func (v *View) Dentry(parent lcfs.Ino, name []byte) (meta.Dentry, bool) {
	return readRow(v.r, meta.DentryKey(parent, name), meta.ParseDentry)
}

// List returns, in order, at most limit names of a directory that are greater than after (nil: from
// the first). If last is not nil, more names may follow it. At a snapshot, List skips only a
// limited number of newer names per call, so it may return fewer names than limit, or none.
func (v *View) List(parent lcfs.Ino, after []byte, limit int) (names []meta.Dentry, last []byte) {
	prefix := meta.Dentries.Key(parent)
	from := prefix
	if len(after) > 0 {
		from = nextKey(meta.DentryKey(parent, after))
	}
	add := func(k, val []byte) bool {
		if len(names) == min(limit, MaxList) {
			last = names[len(names)-1].Name
			return false
		}
		names = append(names, mustParse(k, val, meta.ParseDentry))
		return true
	}
	if v.r.snapshotNumber == 0 {
		v.r.scan(prefix, from, add)
	} else if end := v.r.scanPageAtSnapshot(v.r.snapshotNumber, prefix, from, add); last == nil && end != nil {
		last = end[len(prefix):]
	}
	return names, last
}

// Extents returns the extents of one window of a file in order, from file offset from on. more
// reports that further extents follow the last one.
func (v *View) Extents(ino lcfs.Ino, window uint32, from int64) (extents []meta.Extent, more bool) {
	start := int64(window) * lcfs.WindowSize
	prefix := meta.Extents.Key(ino)
	v.r.scan(prefix, meta.ExtentKey{Ino: ino, Off: max(start, from)}.Key(), func(k, val []byte) bool {
		if int64(idAtEndOfKey(k)) >= start+lcfs.WindowSize {
			return false
		}
		if more = len(extents) == MaxList; !more {
			extents = append(extents, mustParse(k, val, meta.ParseExtent))
		}
		return !more
	})
	return extents, more
}

// EachExtent calls f for at most MaxList extents of all files, starting at from. If more is true,
// continue at next.
func (v *View) EachExtent(from meta.ExtentKey, f func(ino lcfs.Ino, off int64, chunk lcfs.ChunkID)) (
	next meta.ExtentKey, more bool) {
	n := 0
	v.r.scan(meta.Extents.All(), from.Key(), func(k, val []byte) bool {
		next = extentKeyOf(k)
		if more = n == MaxList; !more {
			f(next.Ino, next.Off, mustParse(k, val, meta.ParseExtent).Chunk)
			n++
		}
		return !more
	})
	return next, more
}

// Window returns the record of a file's window. Window 0 has no record.
func (v *View) Window(ino lcfs.Ino, index uint32) (meta.Window, bool) {
	return readRow(v.r, meta.WindowKey(ino, index), meta.ParseWindow)
}

// Windows returns at most MaxList window records of a file in order, from index from on. If version
// is not 0, it returns only the windows that changed after this version of the inode, and may miss
// some (caches.go).
func (v *View) Windows(ino lcfs.Ino, version uint64, from uint32) []meta.Window {
	if version > 0 {
		return v.r.m.recent.readChangedSince(v, ino, version, from)
	}
	windows, _ := readRows(v.r, meta.Windows.Key(ino), meta.WindowKey(ino, from), MaxList, meta.ParseWindow)
	return windows
}

// MaxXattrBytes is far more than the attributes that a mount gives one inode, as package allowance
// counts them.
const MaxXattrBytes = 6 * lcfs.MaxXattrs

// Xattrs returns all extended attributes of an inode, the target of a symbolic link among them. It
// stops after MaxList rows or MaxXattrBytes.
func (v *View) Xattrs(ino lcfs.Ino) (list []meta.Xattr) {
	room := int64(MaxXattrBytes)
	v.r.scan(meta.Xattrs.Key(ino), nil, func(key, val []byte) bool {
		x := mustParse(key, val, meta.ParseXattr)
		list, room = append(list, x), room-allowance.Xattr(len(x.Name), len(x.Value))
		return room >= 0 && len(list) < MaxList
	})
	return list
}

// Chunk returns a chunk's row.
func (v *View) Chunk(id lcfs.ChunkID) (Chunk, bool) { return v.r.chunk(id) }

// Redo returns the part of the sealed bytes [off, off+length) of a chunk that the masters hold. The
// part begins at redoOff, which is not below off, and has no gap. It may be empty.
func (v *View) Redo(id lcfs.ChunkID, off, length uint32) (redoOff uint32, redo []byte) {
	if _, ok := v.Chunk(id); !ok {
		return 0, nil
	}
	end := uint64(off) + uint64(length)
	v.r.scan(idKey(tRedo, uint64(id)), nil, func(k, val []byte) bool {
		at := uint64(be.Uint32(k[len(k)-4:]))
		data := val[1:]
		from, to := max(at, uint64(off)), min(at+uint64(len(data)), end)
		if from < to {
			if redo == nil {
				redoOff = uint32(from)
			}
			redo = append(redo, data[from-at:to-at]...)
		}
		return at < end
	})
	return redoOff, redo
}

// OpenChunks returns OPEN chunks in the order of their sessions and ids, starting behind chunk
// after of session sid.
func (v *View) OpenChunks(sid lcfs.SessionID, after lcfs.ChunkID, limit int) []Chunk {
	return v.chunksFromIndex(tableKey(tOpen), openKey(sid, after+1), limit)
}

// UnfinalizedChunks returns CLOSED chunks above after that have a WRITING replica. The leader
// orders their servers to finalize them.
func (v *View) UnfinalizedChunks(after lcfs.ChunkID, limit int) []Chunk {
	return v.chunksFromIndex(tableKey(tUnfin), idKey(tUnfin, uint64(after)+1), limit)
}

// ChunksOn returns chunks larger than after that have a replica on a server, in any state.
func (v *View) ChunksOn(s lcfs.ServerID, after lcfs.ChunkID, limit int) []Chunk {
	return v.chunksFromIndex(serverPrefix(tHeld, s), serverChunkKey(tHeld, s, after+1), limit)
}

// NextChunk returns an id that is above those of all chunks so far, and above no later one.
func (v *View) NextChunk() lcfs.ChunkID {
	return lcfs.ChunkID(v.r.withIncarnation(v.r.m.totals.NextChunk))
}

// Chunks returns chunks larger than after, in order of their ids.
func (v *View) Chunks(after lcfs.ChunkID, limit int) []Chunk {
	return v.chunksFromIndex(tableKey(tChunk), chunkKey(after+1), limit)
}

func (v *View) chunksFromIndex(prefix, from []byte, limit int) (chunks []Chunk) {
	v.r.scan(prefix, from, func(k, _ []byte) bool {
		if len(chunks) < min(limit, MaxList) {
			c, ok := v.r.chunk(lcfs.ChunkID(idAtEndOfKey(k)))
			if !ok {
				panicCorruptRow(k, lcfs.Errorf("read state", lcfs.Corrupt, "no row for this chunk"))
			}
			chunks = append(chunks, c)
		}
		return len(chunks) < min(limit, MaxList)
	})
	return chunks
}

// EraseOrders returns a server's orders to erase chunks larger than after.
func (v *View) EraseOrders(s lcfs.ServerID, after lcfs.ChunkID, limit int) []EraseOrder {
	e, _ := readRows(v.r, serverPrefix(tErase, s), serverChunkKey(tErase, s, after+1), limit, parseRecord[EraseOrder])
	return e
}

// Orphans returns inodes without names that are larger than after.
func (v *View) Orphans(after lcfs.Ino, limit int) []Orphan {
	o, _ := readRows(v.r, tableKey(tOrphan), tOrphan.Key(after+1), limit, parseRecord[Orphan])
	for i := range o {
		if _, lives := v.Session(o[i].Held); !lives {
			o[i].Held = lcfs.SessionID{}
		}
	}
	return o
}

// Server returns one server.
func (v *View) Server(id lcfs.ServerID) (Server, bool) { return v.r.server(id) }

// Servers returns all servers in the order of their ids. The slice is cached until a server's row
// changes, and all callers share it: do not change it.
func (v *View) Servers() []Server {
	known := &v.r.m.servers
	if known.Load() == nil {
		rows := readAllRows(v.r, tableKey(tServer), parseRecord[Server])
		known.Store(&rows)
	}
	return *known.Load()
}

// Session returns a live session of any volume.
func (v *View) Session(sid lcfs.SessionID) (Session, bool) {
	return readRow(v.r, tableKey(tSession, sid[:]), parseRecord[Session])
}

// Sessions returns all live sessions.
func (v *View) Sessions() []Session {
	return slices.DeleteFunc(readAllRows(v.r, tableKey(tSession), parseRecord[Session]),
		func(s Session) bool { return v.r.hidesVolume(s.Volume()) })
}

// EndedSessions returns the sessions that have ended at since or later.
func (v *View) EndedSessions(since time.Time) (sessions []lcfs.SessionID) {
	v.r.scan(tableKey(tEnded), nil, func(key, val []byte) bool {
		if int64(mustParse(key, val, parseRecord[number])) >= since.UnixNano() {
			sessions = append(sessions, lcfs.SessionID(key[1:]))
		}
		return true
	})
	return sessions
}

// SleepNotes returns the notes of all silent sessions.
func (v *View) SleepNotes() []PutSleepNote {
	return readAllRows(v.r, tableKey(tSleep), parseRecord[PutSleepNote])
}

// LastMounts returns where each member has mounted the volume last.
func (v *View) LastMounts() []LastMount {
	return readAllRows(v.r, lastMountsPrefix(v.r.volume), parseRecord[LastMount])
}

// LastMount returns where a member has mounted the volume last.
func (v *View) LastMount(member [32]byte) (LastMount, bool) {
	return readRow(v.r, append(lastMountsPrefix(v.r.volume), member[:]...), parseRecord[LastMount])
}

// Snapshots returns all snapshots, oldest first, including dropped ones that are not freed yet.
// In a further volume, their names and Bytes are that volume's.
func (v *View) Snapshots() []Snapshot {
	all := slices.DeleteFunc(v.r.snapshots(), v.r.hidesSnapshot)
	if v.r.volume != lcfs.FirstVolume {
		for i := range all {
			all[i].Name, all[i].Bytes = all[i].nameIn(v.r.volume), v.r.portion(all[i].Number, v.r.volume)
		}
	}
	return all
}

// ChangedInodes lists the inodes whose records or other rows differ between two snapshots; to = 0
// means the current state. The list may have duplicates, and inodes that have changed back. One
// call examines at most MaxList changes behind after; continue at next, which is nil at the end. ok
// is false if one of the snapshots does not exist. If one of them lacks a project, the first call
// lists the project's top directory, and no call lists the inodes below it.
func (v *View) ChangedInodes(from, to uint64, after []byte) (inos []lcfs.Ino, next []byte, ok bool) {
	a, ok := v.At(from)
	b := v
	if ok && to != 0 {
		b, ok = v.At(to)
	}
	if !ok {
		return nil, nil, false
	}
	inos, next = v.r.changedInodes(from, to, after)
	if len(after) == 0 {
		inos = slices.Concat(inos, a.omittedProjectDirs(), b.omittedProjectDirs())
	}
	inos = slices.DeleteFunc(inos, func(ino lcfs.Ino) bool {
		return v.r.hidesInode(ino) || a.LacksInode(ino) || b.LacksInode(ino)
	})
	return inos, next, true
}

// Schedule returns the schedule of snapshots.
func (v *View) Schedule() Schedule { return v.r.schedule() }

// Tokens returns the join tokens that are neither used nor dropped; some may have expired.
func (v *View) Tokens() []Token {
	return readAllRows(v.r, tableKey(tToken), parseRecord[Token])
}

// Keyring returns the keyring of the first volume, or of the one that In has chosen. ok is false
// until the volume is formatted.
func (v *View) Keyring() (Keyring, bool) {
	return readRow(v.r, volumeKey(tKeyring, v.r.volume), parseRecord[Keyring])
}

// ChunksInClass returns the chunks of a class above after. The result is complete once IsIndexed is
// true.
func (v *View) ChunksInClass(k Class, after lcfs.ChunkID, limit int) []Chunk {
	return v.chunksFromIndex(tableKey(tClass, []byte{byte(k)}), classKey(k, after+1), limit)
}

// WindowsUsingChunk returns the windows of files that have bytes in a chunk, starting behind after.
// The result is complete once IsIndexed is true.
func (v *View) WindowsUsingChunk(id lcfs.ChunkID, after Window, limit int) (windows []Window) {
	v.r.scan(idKey(tUses, uint64(id)), nextKey(usesKey(id, after.Ino, after.Index)), func(k, _ []byte) bool {
		if len(windows) < min(limit, MaxList) {
			windows = append(windows, windowOfUsesKey(k))
		}
		return len(windows) < min(limit, MaxList)
	})
	return windows
}

// CountExtentsInChunk counts the extents of files in a chunk, for the next MaxList windows behind
// after. If more is true, continue behind last.
func (v *View) CountExtentsInChunk(id lcfs.ChunkID, after Window) (extents int64, last Window, more bool) {
	windows := 0
	v.r.scan(idKey(tUses, uint64(id)), nextKey(usesKey(id, after.Ino, after.Index)), func(k, val []byte) bool {
		extents, last, windows = extents+int64(be.Uint32(val[1:])), windowOfUsesKey(k), windows+1
		return windows < MaxList
	})
	return extents, last, windows == MaxList
}

func windowOfUsesKey(k []byte) Window {
	return Window{lcfs.Ino(idAtEndOfKey(k[:len(k)-4])), be.Uint32(k[len(k)-4:])}
}

// Window is one window of a file.
type Window struct {
	Ino   lcfs.Ino
	Index uint32
}

// HeldRanges returns a server's HeldRange for each range above after in which it has replicas. The
// result is complete once HeldRangesKnown is true.
func (v *View) HeldRanges(s lcfs.ServerID, after uint64, limit int) (ranges []HeldRange) {
	v.r.scan(serverPrefix(tRangeSum, s), nextKey(rangeKey(s, after)), func(k, val []byte) bool {
		if len(ranges) < min(limit, MaxList) {
			h := mustParse(k, val, parseRecord[HeldRange])
			h.Range = idAtEndOfKey(k)
			ranges = append(ranges, h)
		}
		return len(ranges) < min(limit, MaxList)
	})
	return ranges
}

// HeldRangesKnown reports whether HeldRanges and ChunksInClass cover all chunks.
func (v *View) HeldRangesKnown() bool {
	return v.r.m.totals.format >= indexedFormat && v.r.m.totals.Indexed == math.MaxUint64
}

// IsIndexed reports whether all chunks and extents have their rows in the indexes.
func (v *View) IsIndexed() bool { return v.HeldRangesKnown() && v.r.m.totals.UsesTo == allExtents }

// NeedsSweep reports whether Sweep has work to do now. Building indexes pauses while the disk is
// full, because all their rows would have to stay in memory.
func (v *View) NeedsSweep() bool {
	return v.r.m.totals.Transitions > 0 || v.r.hasSweepWork() && !v.r.m.IsFull()
}
