package state

import (
	"math"
	"slices"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/seal"
)

// forgetEnded is how long the state remembers an ended session, in nanoseconds.
const forgetEnded = 24 * 60 * 60 * 1e9

func (t *tx) beginSession(s *Session) *Result {
	if t.get(tableKey(tSession, s.SID[:])) != nil {
		return refuseCommand(lcfs.Exist, "the session lives")
	}
	if t.get(tableKey(tEnded, s.SID[:])) != nil {
		return refuseCommand(lcfs.Fenced, "")
	}
	if !t.hasVolume(s.Volume()) {
		return refuseCommand(lcfs.Unauthenticated, noVolume)
	}
	var old [][]byte
	t.scan(tableKey(tEnded), nil, func(key, val []byte) bool {
		if int64(mustParse(key, val, parseRecord[number])) < t.now-forgetEnded {
			old = append(old, slices.Clone(key))
		}
		return true
	})
	t.delAll(old)
	s.Began, s.Acked = t.now, 0
	t.putRecord(tableKey(tSession, s.SID[:]), s)
	t.counters().Sessions++
	return &Result{}
}

func (t *tx) endSession(sid lcfs.SessionID) *Result {
	if t.get(tableKey(tSession, sid[:])) == nil {
		return &Result{}
	}
	for _, k := range t.keysWithPrefix(tableKey(tOpen, sid[:]), math.MaxInt) {
		t.markClosed(t.loadChunk(lcfs.ChunkID(idAtEndOfKey(k))))
	}
	t.delAll(t.keysWithPrefix(tableKey(tResult, sid[:]), math.MaxInt))
	projectLedger{&t.history}.releaseSessionReservations(sid)
	t.del(tableKey(tSession, sid[:]))
	t.putSleepNote(&PutSleepNote{SID: sid})
	t.putNumber(tableKey(tEnded, sid[:]), uint64(t.now))
	t.counters().Sessions--
	return &Result{}
}

// putSleepNote stores or deletes the note of a silent session.
func (t *tx) putSleepNote(k *PutSleepNote) *Result {
	switch row := tableKey(tSleep, k.SID[:]); {
	case len(k.Has) > 0 && t.get(tableKey(tSession, k.SID[:])) != nil:
		t.putRecord(row, k)
	case len(k.Has) == 0 && t.get(row) != nil:
		t.del(row)
	}
	return &Result{}
}

func (t *tx) putLastMount(k *LastMount) *Result {
	n := lcfs.VolumeOfClient(k.Client)
	switch row := append(lastMountsPrefix(n), k.MemberKey[:]...); {
	case k.At != 0 && t.hasVolume(n):
		t.putRecord(row, k)
	case t.get(row) != nil:
		t.del(row)
	}
	return &Result{}
}

// recordedResult is the result of a session's command, kept until the mount has received it.
type recordedResult struct {
	Hash   [16]byte
	Result Result
}

func (r *recordedResult) fields(c *codec) {
	c.arrayField(r.Hash[:])
	r.Result.fields(c)
}

// applySessionCommand applies a session's command exactly once.
func (t *tx) applySessionCommand(k *SessionCommand) *Result {
	s, ok := readRow(&t.reader, tableKey(tSession, k.SID[:]), parseRecord[Session])
	if !ok {
		return refuseCommand(lcfs.Fenced, "")
	}
	if k.Seq <= s.Acked || k.Acked >= k.Seq {
		return refuseCommand(lcfs.Invalid, "the answer to this command has been acknowledged")
	}
	answer := resultKey(k.SID, k.Seq)
	if old, ok := readRow(&t.reader, answer, parseRecord[recordedResult]); ok {
		if old.Hash == k.Hash {
			return &old.Result
		}
		t.applyOrUndo(func() *Result { return t.endSession(k.SID) })
		return refuseCommand(lcfs.Fenced, "a command came again with other content")
	}
	if k.Seq-max(k.Acked, s.Acked) > lcfs.MaxOutstanding {
		return refuseCommand(lcfs.Limit, "too many unanswered commands")
	}
	if c, ok := k.Body.(*Commit); ok && c.After > max(k.Acked, s.Acked) && !t.tookEffect(k.SID, c.After) {
		// not recorded: if the leader has refused the earlier commit, the mount may send both again
		return refuseCommand(lcfs.Conflict, "an earlier commit was refused")
	}
	if k.Acked > s.Acked {
		t.dropAcknowledgedResults(&s, k.Acked)
	}
	if _, ok := k.Body.(*EndSession); ok {
		return t.applyOrUndo(func() *Result { return t.endSession(k.SID) })
	}
	t.volume, t.client = s.Volume(), s.Client
	var r *Result
	if c, ok := k.Body.(*Commit); ok {
		r = t.commitSkippingFreed(k, c)
	} else {
		r = t.applyOrUndo(func() *Result { return t.applySessionBody(k) })
	}
	t.putRecord(answer, &recordedResult{k.Hash, *r})
	return r
}

// tookEffect reports whether a command of a session has a recorded result that is no refusal.
func (t *tx) tookEffect(sid lcfs.SessionID, seq uint64) bool {
	r, ok := readRow(&t.reader, resultKey(sid, seq), parseRecord[recordedResult])
	return ok && r.Result.Kind == 0
}

// dropAcknowledgedResults deletes the results that the mount has received.
func (t *tx) dropAcknowledgedResults(s *Session, upTo uint64) {
	for seq := s.Acked + 1; seq <= min(upTo, s.Acked+lcfs.MaxOutstanding); seq++ {
		if r := resultKey(s.SID, seq); t.get(r) != nil {
			t.del(r)
		}
	}
	s.Acked = upTo
	t.putRecord(tableKey(tSession, s.SID[:]), s)
}

func (t *tx) applySessionBody(k *SessionCommand) *Result {
	if r := t.confineProjectCommand(k.Body); r != nil {
		return r
	}
	switch b := k.Body.(type) {
	case *OpenChunk:
		return t.openChunk(k.SID, b)
	case *CloseChunk:
		if c := t.loadChunk(b.Chunk); c != nil && c.Session != k.SID {
			return refuseCommand(lcfs.Invalid, "another session's chunk")
		}
		return t.closeChunk(b.Chunk)
	case *NewRange:
		return t.allocateInodeRange(rangeOwner{Session: k.SID, Volume: t.volume}, b.Count)
	case *PutKeyring:
		return t.putKeyring(&b.Keyring)
	case *CreateProject:
		return projectLedger{&t.history}.createProject(k.SID, b)
	case *SetProject:
		return projectLedger{&t.history}.setProject(b)
	case *DeleteProject:
		return projectLedger{&t.history}.deleteProject(b.ID)
	case *ReserveRoom:
		return projectLedger{&t.history}.reserveRoom(k.SID, b, 0)
	case *OverdrawRoom:
		return projectLedger{&t.history}.reserveRoom(k.SID, &b.ReserveRoom, lcfs.MaxOverdraft)
	}
	panic("state: a mount's command that parseEntry let through")
}

func (t *tx) openChunk(sid lcfs.SessionID, k *OpenChunk) *Result {
	cluster, _ := t.cluster()
	if n := len(k.Servers); n < int(cluster.Settings.MinReplicas) || n > lcfs.MaxReplicas {
		return refuseCommand(lcfs.Unavailable, "too few servers")
	}
	if t.m.totals.NextChunk >= 1<<lcfs.GroupBits {
		return refuseCommand(lcfs.Limit, "there are no numbers for chunks left")
	}
	c := &Chunk{ID: lcfs.ChunkID(t.withIncarnation(t.m.totals.NextChunk)), Session: sid, State: ChunkOpen,
		Changed: t.now, Volume: t.volume}
	if t.m.totals.Projects > 0 {
		c.Asked = min(k.Replicas, lcfs.MaxReplicas)
	}
	c.ForMoves = k.ForMoves && t.raiseFormatForHolds()
	t.m.totals.NextChunk++
	for _, id := range k.Servers {
		if s, _ := t.server(id); s.State != ServerAlive || s.Role != lcfs.RoleChunkserver || c.Replica(id) != nil {
			return refuseCommand(lcfs.Unavailable, "no chunkserver to use: "+string(id))
		}
		c.Replicas = append(c.Replicas,
			Replica{Server: id, Epoch: lcfs.Epoch(t.withIncarnation(t.index)), State: ReplicaWriting})
	}
	h := seal.Header{Chunk: c.ID, D: k.D, E: k.E, Suite: k.Suite, Salt: k.Salt, VID: k.VID}
	h.Append(c.Header[:0])
	t.loaded[c.ID] = c
	return &Result{Chunk: c.ID}
}

func (t *tx) closeChunk(id lcfs.ChunkID) *Result {
	if c := t.loadChunk(id); c != nil {
		t.markClosed(c)
		return &Result{Chunk: id, Length: c.Length}
	}
	return &Result{Chunk: id}
}

func (t *tx) allocateInodeRange(owner rangeOwner, count uint32) *Result {
	units := (uint64(count) + RangeUnit - 1) / RangeUnit
	first := t.m.totals.NextRange
	if units == 0 || units > MaxRange/RangeUnit || (first+units)*RangeUnit > 1<<lcfs.GroupBits {
		return refuseCommand(lcfs.Invalid, "inode numbers out of range")
	}
	if !t.countRanges(int64(units)) {
		return refuseCommand(lcfs.Quota, "the volume uses up inode numbers too fast")
	}
	for u := first; u < first+units; u++ {
		t.putRecord(idKey(tRange, u), &owner)
	}
	t.m.totals.NextRange += units
	return &Result{First: lcfs.Ino(first * RangeUnit), Count: uint32(units * RangeUnit)}
}

func (t *tx) putKeyring(k *Keyring) *Result {
	var serial uint64
	if old, ok := readRow(&t.reader, volumeKey(tKeyring, t.volume), parseRecord[Keyring]); ok {
		serial = old.Serial
	}
	if k.Serial != serial+1 {
		return refuseCommand(lcfs.Conflict, "the keyring has changed")
	}
	t.putRecord(volumeKey(tKeyring, t.volume), k)
	return &Result{}
}
