package state

import (
	"errors"
	"fmt"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// entry is an entry of the log: a command and the leader's time.
type entry struct {
	Time int64
	Cmd  Command
}

func (e *entry) fields(c *codec) {
	u64Field(c, &e.Time)
	commandField(c, &e.Cmd)
}

// commandField writes or reads a command: its kind and its fields.
func commandField(c *codec, p *Command) {
	var k kind
	if !c.reading {
		k = (*p).kind()
	}
	u8Field(c, &k)
	if c.reading && !c.in.Failed() {
		if *p = newCommand(k); *p == nil {
			c.in.Fail()
			return
		}
	}
	if !c.in.Failed() {
		(*p).fields(c)
	}
}

// commands makes an empty command of each kind.
var commands = [...]func() Command{
	kindInit:                emptyCommand[Init],
	kindPutSettings:         emptyCommand[PutSettings],
	kindCreateToken:         emptyCommand[CreateToken],
	kindEnrol:               emptyCommand[Enrol],
	kindPutServer:           emptyCommand[PutServer],
	kindBeginSession:        emptyCommand[BeginSession],
	kindSessionCommand:      emptyCommand[SessionCommand],
	kindEndSession:          emptyCommand[EndSession],
	kindOpenChunk:           emptyCommand[OpenChunk],
	kindCloseChunk:          emptyCommand[CloseChunk],
	kindNewRange:            emptyCommand[NewRange],
	kindPutKeyring:          emptyCommand[PutKeyring],
	kindCommit:              emptyCommand[Commit],
	kindReportReplica:       emptyCommand[ReportReplica],
	kindConfirmErase:        emptyCommand[ConfirmErase],
	kindAddReplica:          emptyCommand[AddReplica],
	kindMarkStale:           emptyCommand[MarkStale],
	kindEraseReplica:        emptyCommand[EraseReplica],
	kindFreeOrphan:          emptyCommand[FreeOrphan],
	kindCompareChecksum:     emptyCommand[CompareChecksum],
	kindBeginIncarnation:    emptyCommand[BeginIncarnation],
	kindRaiseClusterVersion: emptyCommand[RaiseClusterVersion],
	kindPutSleepNote:        emptyCommand[PutSleepNote],
	kindLastMount:           emptyCommand[LastMount],
	kindPutSecrets:          emptyCommand[PutSecrets],
	kindTakeSnapshot:        emptyCommand[TakeSnapshot],
	kindDropSnapshot:        emptyCommand[DropSnapshot],
	kindFreeSnapshot:        emptyCommand[FreeSnapshot],
	kindSetSchedule:         emptyCommand[SetSchedule],
	kindSetOption:           emptyCommand[SetOption],
	kindRecordEvents:        emptyCommand[RecordEvents],
	kindSweep:               emptyCommand[Sweep],
	kindFreeOrphans:         emptyCommand[FreeOrphans],
	kindPlaceReplica:        emptyCommand[PlaceReplica],
	kindTrimReplica:         emptyCommand[TrimReplica],
	kindAdoptReplica:        emptyCommand[AdoptReplica],
	kindCreateProject:       emptyCommand[CreateProject],
	kindSetProject:          emptyCommand[SetProject],
	kindDeleteProject:       emptyCommand[DeleteProject],
	kindReserveRoom:         emptyCommand[ReserveRoom],
	kindExpireReservation:   emptyCommand[ExpireReservation],
	kindOverdrawRoom:        emptyCommand[OverdrawRoom],
	kindBeginBackup:         emptyCommand[BeginBackup],
	kindEndBackup:           emptyCommand[EndBackup],
	kindReleaseChunks:       emptyCommand[ReleaseChunks],
	kindCountMetadata:       emptyCommand[CountMetadata],
	kindHoldOffsite:         emptyCommand[HoldOffsite],
	kindCreateVolume:        emptyCommand[CreateVolume],
	kindSetVolume:           emptyCommand[SetVolume],
	kindDestroyVolume:       emptyCommand[DestroyVolume],
	kindFreeVolume:          emptyCommand[FreeVolume],
	kindNameMachine:         emptyCommand[NameMachine],

	kindRequireClusterVersion: emptyCommand[RequireClusterVersion],
	kindTakeRecent:            emptyCommand[TakeRecent],
	kindTakeCleanUp:           emptyCommand[TakeCleanUp],
}

func emptyCommand[T any, P interface {
	*T
	Command
}]() Command {
	return P(new(T))
}

// newCommand returns an empty command to read into, nil for a kind that this version does not know.
func newCommand(k kind) Command {
	if int(k) >= len(commands) || commands[k] == nil {
		return nil
	}
	return commands[k]()
}

// EntryTime returns the leader's time in a log entry, or 0 if the entry is too short.
func EntryTime(b []byte) int64 {
	if len(b) < 9 {
		return 0
	}
	return int64(be.Uint64(b[1:]))
}

// IsCommit reports whether a log entry has a commit of a mount.
func IsCommit(b []byte) bool {
	var e entry
	if decodeRecord(b, &e) != nil {
		return false
	}
	k, ok := e.Cmd.(*SessionCommand)
	return ok && k.Body != nil && k.Body.kind() == kindCommit
}

// parseEntry parses a log entry. Byte strings in the result share b's memory. A malformed Commit is
// no error here: it came from a mount, and Apply refuses it.
func parseEntry(b []byte) (e entry, err error) {
	if err := decodeRecord(b, &e); err != nil {
		return e, err
	}
	if m, ok := e.Cmd.(*SessionCommand); ok {
		if !m.hasAllowedBody() {
			return e, lcfs.Errorf("read command", lcfs.Corrupt, "a mount sent %T", m.Body)
		}
		if k, ok := m.Body.(*Commit); ok {
			if k.parsed, k.err = meta.ParseCommit(k.Rows); errors.Is(k.err, lcfs.VersionMismatch) {
				return e, k.err
			}
		}
	}
	return e, nil
}

// hasAllowedBody reports whether a session may send m.Body.
func (m *SessionCommand) hasAllowedBody() bool {
	switch m.Body.(type) {
	case *Commit, *OpenChunk, *CloseChunk, *NewRange, *PutKeyring, *EndSession, *CreateProject, *SetProject,
		*DeleteProject, *ReserveRoom, *OverdrawRoom:
		return true
	}
	return false
}

func (*Init) kind() kind                { return kindInit }
func (*PutSettings) kind() kind         { return kindPutSettings }
func (*CreateToken) kind() kind         { return kindCreateToken }
func (*Enrol) kind() kind               { return kindEnrol }
func (*PutServer) kind() kind           { return kindPutServer }
func (*BeginSession) kind() kind        { return kindBeginSession }
func (*SessionCommand) kind() kind      { return kindSessionCommand }
func (*EndSession) kind() kind          { return kindEndSession }
func (*OpenChunk) kind() kind           { return kindOpenChunk }
func (*CloseChunk) kind() kind          { return kindCloseChunk }
func (*NewRange) kind() kind            { return kindNewRange }
func (*PutKeyring) kind() kind          { return kindPutKeyring }
func (*Commit) kind() kind              { return kindCommit }
func (*ReportReplica) kind() kind       { return kindReportReplica }
func (*ConfirmErase) kind() kind        { return kindConfirmErase }
func (*AddReplica) kind() kind          { return kindAddReplica }
func (*MarkStale) kind() kind           { return kindMarkStale }
func (*EraseReplica) kind() kind        { return kindEraseReplica }
func (*FreeOrphan) kind() kind          { return kindFreeOrphan }
func (*CompareChecksum) kind() kind     { return kindCompareChecksum }
func (*BeginIncarnation) kind() kind    { return kindBeginIncarnation }
func (*RaiseClusterVersion) kind() kind { return kindRaiseClusterVersion }
func (*PutSleepNote) kind() kind        { return kindPutSleepNote }
func (*LastMount) kind() kind           { return kindLastMount }
func (*PutSecrets) kind() kind          { return kindPutSecrets }
func (*TakeSnapshot) kind() kind        { return kindTakeSnapshot }
func (*DropSnapshot) kind() kind        { return kindDropSnapshot }
func (*FreeSnapshot) kind() kind        { return kindFreeSnapshot }
func (*SetSchedule) kind() kind         { return kindSetSchedule }
func (*SetOption) kind() kind           { return kindSetOption }
func (*RecordEvents) kind() kind        { return kindRecordEvents }
func (*Sweep) kind() kind               { return kindSweep }
func (*FreeOrphans) kind() kind         { return kindFreeOrphans }

func (*RequireClusterVersion) kind() kind { return kindRequireClusterVersion }
func (*TakeRecent) kind() kind            { return kindTakeRecent }
func (*TakeCleanUp) kind() kind           { return kindTakeCleanUp }

func (k *Enrol) fields(c *codec) {
	c.arrayField(k.Token[:])
	k.Server.fields(c)
}

func (k *EndSession) fields(c *codec) { c.arrayField(k.SID[:]) }

func (k *SessionCommand) fields(c *codec) {
	c.arrayField(k.SID[:])
	u64Field(c, &k.Seq)
	u64Field(c, &k.Acked)
	c.arrayField(k.Hash[:])
	listField(c, &k.Held, func(n *lcfs.Ino) { u64Field(c, n) })
	if next := c.in.Rest(); len(next) > 0 && kind(next[0]) == kindSessionCommand {
		c.in.Fail() // commands do not nest
		return
	}
	commandField(c, &k.Body)
}

func (k *Commit) fields(c *codec) {
	if c.bytesField(&k.Rows); !c.hasOptionalField(k.After != 0 || k.FirstWrite != 0) {
		return
	}
	u64Field(c, &k.After)
	dated := c.hasOptionalField(k.FirstWrite != 0)
	if dated {
		u64Field(c, &k.FirstWrite)
	}
	if k.FirstWrite == 0 && (dated || k.After == 0) { // a command has one encoding
		c.in.Fail()
	}
}

func (k *OpenChunk) fields(c *codec) {
	u32Field(c, &k.D)
	u32Field(c, &k.E)
	u8Field(c, &k.Suite)
	c.arrayField(k.Salt[:])
	c.arrayField(k.VID[:])
	listField(c, &k.Servers, func(s *lcfs.ServerID) { stringField(c, s) })
	if !c.hasOptionalField(k.Replicas != 0 || k.ForMoves) {
		return
	}
	u8Field(c, &k.Replicas)
	flagged := c.hasOptionalField(k.ForMoves)
	if flagged {
		c.boolField(&k.ForMoves)
	}
	if !k.ForMoves && (flagged || k.Replicas == 0) { // no writer stores that, and a command has one encoding
		c.in.Fail()
	}
}

func (k *CloseChunk) fields(c *codec) { u64Field(c, &k.Chunk) }
func (k *NewRange) fields(c *codec)   { u32Field(c, &k.Count) }

func (k *ReportReplica) fields(c *codec) {
	replicaFields(c, &k.Chunk, &k.Server, &k.Epoch)
	u32Field(c, &k.Length)
	c.arrayField(k.Root[:])
}

func (k *ConfirmErase) fields(c *codec) { replicaFields(c, &k.Chunk, &k.Server, &k.Epoch) }
func (k *MarkStale) fields(c *codec)    { replicaFields(c, &k.Chunk, &k.Server, &k.Epoch) }

func (k *AddReplica) fields(c *codec) {
	u64Field(c, &k.Chunk)
	stringField(c, &k.Server)
}

func (k *EraseReplica) fields(c *codec) {
	replicaFields(c, &k.Chunk, &k.Server, &k.Epoch)
	listField(c, &k.Proven, func(s *lcfs.ServerID) { stringField(c, s) })
}

func replicaFields(c *codec, chunk *lcfs.ChunkID, server *lcfs.ServerID, epoch *lcfs.Epoch) {
	u64Field(c, chunk)
	stringField(c, server)
	u64Field(c, epoch)
}

func (k *FreeOrphan) fields(c *codec) { u64Field(c, &k.Ino) }

func (k *FreeOrphans) fields(c *codec) {
	listField(c, &k.Inos, func(n *lcfs.Ino) { u64Field(c, n) })
}

func (k *BeginIncarnation) fields(c *codec) {
	u16Field(c, &k.Incarnation)
	u64Field(c, &k.Term)
	k.Keyring.fields(c)
}

func (k *RaiseClusterVersion) fields(c *codec) { u8Field(c, &k.To) }

func (k *PutSleepNote) fields(c *codec) {
	c.arrayField(k.SID[:])
	c.bytesField(&k.Has)
}

func (k *LastMount) fields(c *codec) {
	c.arrayField(k.MemberKey[:])
	stringField(c, &k.Client)
	stringField(c, &k.Host)
	stringField(c, &k.MountPoint)
	u64Field(c, &k.At)
}

func (k *PutSecrets) fields(c *codec) { c.bytesField(&k.Secrets) }

func (k *TakeSnapshot) fields(c *codec) {
	stringField(c, &k.Name)
	c.boolField(&k.Scheduled)
	scopeField(c, &k.Scope)
}

func (k *TakeRecent) fields(c *codec) { stringField(c, &k.Name) }

func (k *TakeCleanUp) fields(c *codec) {
	stringField(c, &k.Name)
	scopeField(c, &k.Scope)
}

func (k *DropSnapshot) fields(c *codec) { u64Field(c, &k.Number) }
func (k *FreeSnapshot) fields(c *codec) { u64Field(c, &k.Number) }

func (k *Sweep) fields(*codec) {}

func (k *SetOption) fields(c *codec) {
	stringField(c, &k.Name)
	stringField(c, &k.Value)
}

func (k *RecordEvents) fields(c *codec) {
	listField(c, &k.Events, func(e *Event) { e.fields(c) })
	listField(c, &k.Reports, func(t *LastReport) { t.fields(c) })
	k.Sample.fields(c)
}

func (r *Result) fields(c *codec) {
	u16Field(c, &r.Kind)
	stringField(c, &r.Text)
	u64Field(c, &r.Index)
	listField(c, &r.Inodes, func(n *lcfs.Ino) { u64Field(c, n) })
	u64Field(c, &r.Chunk)
	u32Field(c, &r.Length)
	u64Field(c, &r.First)
	u32Field(c, &r.Count)
	c.boolField(&r.More)
}

// String names the command for logs.
func (k kind) String() string { return fmt.Sprintf("%T", newCommand(k)) }
