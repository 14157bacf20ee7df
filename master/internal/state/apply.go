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
	client  string // of the session whose command is applied
	freeing uint64 // the snapshot that the command frees
	step    int    // freeStep, except in tests
	page    int    // sweepStep, except in tests
	margin  int64  // metadataMargin, except in tests
}

// applyEntry applies one command.
func (t *tx) applyEntry(index uint64, e entry) *Result {
	t.beginEntry(index, e.Time)
	if k, ok := e.Cmd.(*SessionCommand); ok && t.m.totals.isInitialized() {
		return t.applySessionCommand(k)
	}
	return t.applyOrUndo(func() *Result { return t.applyCommand(e.Cmd) })
}

func (t *tx) beginEntry(index uint64, now int64) {
	clear(t.undo) // so that the slice keeps no rows alive
	t.index, t.now, t.undo, t.freeing = index, now, t.undo[:0], 0
	t.volume, t.lastRange = lcfs.FirstVolume, knownRange{}
}

// applyOrUndo runs f. If f refuses, applyOrUndo undoes its changes; otherwise it saves the chunks
// that f has loaded.
func (t *tx) applyOrUndo(f func() *Result) *Result {
	undo, before := len(t.undo), t.m.totals
	r := f()
	r.Index = t.index
	if r.Kind == 0 {
		t.saveLoaded()
		t.chargeKeptBytes()
	} else {
		t.revert(undo, before)
	}
	clear(t.loaded)
	clear(t.lives)
	clear(t.kept)
	t.fresh = false
	clear(t.users)
	t.cuts = nil
	return r
}

func (t *tx) applyCommand(cmd Command) *Result {
	if k, ok := cmd.(*Init); ok {
		return t.initCluster(k)
	}
	if !t.m.totals.isInitialized() {
		return refuseCommand(lcfs.Unavailable, "there is no cluster yet")
	}
	switch k := cmd.(type) {
	case *PutSettings:
		return t.putSettings(k.Settings)
	case *CreateToken:
		return t.createToken(&k.Token)
	case *Enrol:
		return t.enrolMember(k)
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
	case *RequireClusterVersion:
		return t.raiseClusterVersion(&k.RaiseClusterVersion)
	case *PutSleepNote:
		return t.putSleepNote(k)
	case *LastMount:
		return t.putLastMount(k)
	case *NameMachine:
		return t.nameMachine(k)
	case *TakeSnapshot:
		return t.takeSnapshot(Snapshot{Name: k.Name, Scheduled: k.Scheduled, Scope: k.Scope})
	case *TakeRecent:
		return t.takeSnapshot(Snapshot{Name: k.Name, Recent: true})
	case *TakeCleanUp:
		return t.takeSnapshot(Snapshot{Name: k.Name, CleanUp: true, Scope: k.Scope})
	case *DropSnapshot:
		return t.dropSnapshot(k)
	case *FreeSnapshot:
		return t.freeSnapshot(k)
	case *SetSchedule:
		t.putRecord(tableKey(tSchedule), &k.Schedule)
		return &Result{}
	case *SetOption:
		return t.setOption(k)
	case *RecordEvents:
		return t.recordEvents(k)
	case *Sweep:
		return sweeper{t}.runStep()
	case *PutSecrets:
		return t.putSecrets(k.Secrets)
	case *ExpireReservation:
		return projectLedger{&t.history}.expireReservation(k)
	case *CountMetadata:
		return projectLedger{&t.history}.countMetadata(t.page)
	}
	return t.applyReplicaCommand(cmd)
}

func (t *tx) putSecrets(sealed []byte) *Result {
	c, _ := t.cluster()
	c.Secrets = sealed
	t.putRecord(tableKey(tCluster), &c)
	for _, b := range t.backups() {
		if !b.Offsite { // the members would refuse a master with the old secrets
			t.endBackupHold(&b)
		}
	}
	return &Result{}
}

// applyReplicaCommand applies the commands that decide which replicas exist.
func (t *tx) applyReplicaCommand(cmd Command) *Result {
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
		return replicaChanger{t}.placeReplica(k)
	case *TrimReplica:
		return replicaChanger{t}.trimReplica(k)
	case *AdoptReplica:
		return replicaChanger{t}.adoptReplica(k)
	case *BeginBackup:
		return t.beginBackup(k)
	case *HoldOffsite:
		return t.holdOffsite(k)
	case *EndBackup:
		return t.endBackup(k)
	case *ReleaseChunks:
		return t.releaseChunks(k)
	}
	return t.applyVolumeCommand(cmd)
}

// refuseCommand returns the result of a command that has no effect.
func refuseCommand(k lcfs.Kind, why string) *Result { return &Result{Kind: k, Text: why} }

func (t *tx) initCluster(k *Init) *Result {
	if t.m.totals.isInitialized() {
		return refuseCommand(lcfs.Exist, "there is a cluster already")
	}
	if !k.Settings.isValid() {
		return refuseCommand(lcfs.Invalid, outOfRange)
	}
	t.m.totals.NextRange, t.m.totals.NextChunk = 1, 1 // the first range would have the root's number
	t.putRecord(tableKey(tCluster), &k.Cluster)
	return &Result{}
}

var outOfRange = fmt.Sprintf("settings out of range: replicas are 1 to %d, and min-replicas at most as many",
	lcfs.MaxReplicas)

func (s *Settings) isValid() bool {
	return s.MinReplicas >= 1 && s.MinReplicas <= s.Replicas && s.Replicas <= lcfs.MaxReplicas && s.EraseAfter >= 0
}

func (t *tx) putSettings(s Settings) *Result {
	if !s.isValid() {
		return refuseCommand(lcfs.Invalid, outOfRange)
	}
	c, _ := t.cluster()
	t.m.raised.noteSettings(c.Settings, s, t.now)
	c.Settings = s
	t.putRecord(tableKey(tCluster), &c)
	return &Result{}
}

func (t *tx) createToken(k *Token) *Result {
	if !t.hasVolume(k.Volume) {
		return refuseCommand(lcfs.NotFound, noVolume)
	}
	var expired [][]byte
	t.scan(tableKey(tToken), nil, func(key, val []byte) bool {
		if old := mustParse(key, val, parseRecord[Token]); old.Expiry < t.now {
			expired = append(expired, slices.Clone(key))
		}
		return true
	})
	t.delAll(expired)
	t.putRecord(tableKey(tToken, k.Hash[:]), k)
	return &Result{}
}

func (t *tx) enrolMember(k *Enrol) *Result {
	token := tableKey(tToken, k.Token[:])
	switch have, ok := readRow(&t.reader, token, parseRecord[Token]); {
	case !ok:
		return refuseCommand(lcfs.Unauthenticated, "the token is unknown or has been used")
	case have.Expiry < t.now:
		return refuseCommand(lcfs.Unauthenticated, "the token has expired")
	case have.Role != k.Server.Role:
		return refuseCommand(lcfs.Unauthenticated, "the token is for a "+have.Role.String())
	}
	t.del(token)
	if k.Server.Role == lcfs.RoleClient {
		return &Result{}
	}
	if !k.Server.ID.Valid() {
		return refuseCommand(lcfs.Invalid, "not a name for a server")
	}
	if old, ok := t.server(k.Server.ID); ok && old.State != ServerLeft {
		return refuseCommand(lcfs.Exist, "another server has this id")
	}
	if t.get(transitionKey(k.Server.ID)) != nil {
		return refuseCommand(lcfs.Busy, "a server of this name has just left; try again in a minute")
	}
	k.Server.State = ServerEnrolled
	t.putRecord(tableKey(tServer, []byte(k.Server.ID)), &k.Server)
	return &Result{}
}

// compareChecksum only logs a difference, because the leader's state may be the wrong one. The
// masters compare their states with Machine.Sum, and the majority decides.
func (t *tx) compareChecksum(k *CompareChecksum) *Result {
	if have := t.m.totals.Mark; have.Index == k.Index && have.Sum != k.Sum {
		t.m.cfg.Log.Error("this master's state differs from the leader's", "entry", k.Index)
	}
	return &Result{}
}
