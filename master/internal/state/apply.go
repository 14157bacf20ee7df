package state

import (
	"fmt"
	"slices"

	"lcfs/pkg/lcfs"
)

// tx applies commands, one after another.
type tx struct {
	history
	index   uint64 // of the log entry
	freeing uint64 // the snapshot that the command frees, or that inherits its bytes
	step    int    // freeStep, except in tests
	page    int    // sweepStep, except in tests
}

// apply applies one command.
func (t *tx) apply(index uint64, e entry) *Result {
	t.begin(index, e.Time)
	if k, ok := e.Cmd.(*SessionCommand); ok && t.m.sys.initialized() {
		return t.sessionCommand(k)
	}
	return t.applyOrUndo(func() *Result { return t.command(e.Cmd) })
}

func (t *tx) begin(index uint64, now int64) {
	clear(t.undo) // so that the slice keeps no rows alive
	t.index, t.now, t.undo, t.freeing = index, now, t.undo[:0], 0
}

// applyOrUndo runs f. If f refuses, applyOrUndo undoes its changes; otherwise it saves the chunks
// that f has loaded.
func (t *tx) applyOrUndo(f func() *Result) *Result {
	undo, before := len(t.undo), t.m.sys
	r := f()
	r.Index = t.index
	if r.Kind == 0 {
		t.saveLoaded()
		t.charge(t.m.sys.Kept - before.Kept)
	} else {
		t.revert(undo, before)
	}
	clear(t.loaded)
	clear(t.lives)
	t.fresh = false
	clear(t.users)
	t.cuts = nil
	return r
}

func (t *tx) command(cmd Command) *Result {
	if k, ok := cmd.(*Init); ok {
		return t.init(k)
	}
	if !t.m.sys.initialized() {
		return refuse(lcfs.Unavailable, "there is no cluster yet")
	}
	switch k := cmd.(type) {
	case *PutSettings:
		return t.putSettings(k.Settings)
	case *CreateToken:
		return t.createToken(&k.Token)
	case *Enrol:
		return t.enrol(k)
	case *PutServer:
		return t.putServer(&k.Server)
	case *BeginSession:
		return t.beginSession(&k.Session)
	case *EndSession:
		return t.endSession(k.SID)
	case *CloseChunk:
		return t.closeChunk(k.Chunk)
	case *FreeOrphan:
		return t.freeOrphan(k.Ino)
	case *FreeOrphans:
		return freeOrphans(t, k.Inos)
	case *CompareChecksum:
		return t.compareChecksum(k)
	case *BeginIncarnation:
		return t.beginIncarnation(k)
	case *RaiseClusterVersion:
		return t.raiseClusterVersion(k)
	case *PutSleepNote:
		return t.putSleepNote(k)
	case *LastMount:
		return t.putLastMount(k)
	case *TakeSnapshot:
		return t.takeSnapshot(k)
	case *DropSnapshot:
		return t.dropSnapshot(k)
	case *FreeSnapshot:
		return t.freeSnapshot(k)
	case *SetSchedule:
		t.putRecord(key(tSchedule), &k.Schedule)
		return &Result{}
	case *SetOption:
		return t.setOption(k)
	case *RecordEvents:
		return t.recordEvents(k)
	case *Sweep:
		return sweeper{t}.sweep()
	case *PutSecrets:
		return t.putSecrets(k.Secrets)
	case *ExpireReservation:
		return ledger{&t.history}.expire(k)
	case *CountMetadata:
		return ledger{&t.history}.countMetadata(t.page)
	}
	return t.replicaCommand(cmd)
}

func (t *tx) putSecrets(sealed []byte) *Result {
	c, _ := t.cluster()
	c.Secrets = sealed
	t.putRecord(key(tCluster), &c)
	for _, b := range t.backups() { // the members would refuse a master with the old secrets
		t.lapse(&b)
	}
	return &Result{}
}

// replicaCommand applies the commands that decide which replicas exist.
func (t *tx) replicaCommand(cmd Command) *Result {
	switch k := cmd.(type) {
	case *ReportReplica:
		return t.reportReplica(k)
	case *ConfirmErase:
		return t.confirmErase(k)
	case *AddReplica:
		return t.addReplica(k)
	case *MarkStale:
		return t.markStale(k)
	case *EraseReplica:
		return t.eraseReplica(k)
	case *PlaceReplica:
		return coder{t}.place(k)
	case *TrimReplica:
		return coder{t}.trim(k)
	case *AdoptReplica:
		return coder{t}.adopt(k)
	case *BeginBackup:
		return t.beginBackup(k)
	case *EndBackup:
		return t.endBackup(k)
	case *ReleaseChunks:
		return t.releaseChunks(k)
	}
	return refuse(lcfs.Invalid, "only a session can do this")
}

// refuse returns the result of a command that has no effect.
func refuse(k lcfs.Kind, why string) *Result { return &Result{Kind: k, Text: why} }

func (t *tx) init(k *Init) *Result {
	if t.m.sys.initialized() {
		return refuse(lcfs.Exist, "there is a cluster already")
	}
	if !k.Settings.valid() {
		return refuse(lcfs.Invalid, outOfRange)
	}
	t.m.sys.NextRange, t.m.sys.NextChunk = 1, 1 // the first range would have the root's number
	t.putRecord(key(tCluster), &k.Cluster)
	return &Result{}
}

var outOfRange = fmt.Sprintf("settings out of range: replicas are 1 to %d, and min-replicas at most as many",
	lcfs.MaxReplicas)

func (s *Settings) valid() bool {
	return s.MinReplicas >= 1 && s.MinReplicas <= s.Replicas && s.Replicas <= lcfs.MaxReplicas && s.EraseAfter >= 0
}

func (t *tx) putSettings(s Settings) *Result {
	if !s.valid() {
		return refuse(lcfs.Invalid, outOfRange)
	}
	c, _ := t.cluster()
	c.Settings = s
	t.putRecord(key(tCluster), &c)
	return &Result{}
}

func (t *tx) createToken(k *Token) *Result {
	var expired [][]byte
	t.scan(key(tToken), nil, func(key, val []byte) bool {
		if old := parsed(key, val, parse[Token]); old.Expiry < t.now {
			expired = append(expired, slices.Clone(key))
		}
		return true
	})
	t.delAll(expired)
	t.putRecord(key(tToken, k.Hash[:]), k)
	return &Result{}
}

func (t *tx) enrol(k *Enrol) *Result {
	token := key(tToken, k.Token[:])
	switch have, ok := row(&t.reader, token, parse[Token]); {
	case !ok:
		return refuse(lcfs.Unauthenticated, "the token is unknown or has been used")
	case have.Expiry < t.now:
		return refuse(lcfs.Unauthenticated, "the token has expired")
	case have.Role != k.Server.Role:
		return refuse(lcfs.Unauthenticated, "the token is for a "+have.Role.String())
	}
	t.del(token)
	if k.Server.Role == lcfs.RoleClient {
		return &Result{}
	}
	if !k.Server.ID.Valid() {
		return refuse(lcfs.Invalid, "not a name for a server")
	}
	if old, ok := t.server(k.Server.ID); ok && old.State != ServerLeft {
		return refuse(lcfs.Exist, "another server has this id")
	}
	if t.get(transitionKey(k.Server.ID)) != nil {
		return refuse(lcfs.Busy, "a server of this name has just left; try again in a minute")
	}
	k.Server.State = ServerEnrolled
	t.putRecord(key(tServer, []byte(k.Server.ID)), &k.Server)
	return &Result{}
}

// compareChecksum only logs a difference, because the leader's state may be the wrong one. The
// masters compare their states with Machine.Sum, and the majority decides.
func (t *tx) compareChecksum(k *CompareChecksum) *Result {
	if have := t.m.sys.Mark; have.Index == k.Index && have.Sum != k.Sum {
		t.m.cfg.Log.Error("this master's state differs from the leader's", "entry", k.Index)
	}
	return &Result{}
}
