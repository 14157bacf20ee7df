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
	u64(c, &e.Time)
	command(c, &e.Cmd)
}

// command writes or reads a command: its kind and its fields.
func command(c *codec, p *Command) {
	var k kind
	if !c.reading {
		k = (*p).kind()
	}
	u8(c, &k)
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
	kindInit:                empty[Init],
	kindPutSettings:         empty[PutSettings],
	kindCreateToken:         empty[CreateToken],
	kindEnrol:               empty[Enrol],
	kindPutServer:           empty[PutServer],
	kindBeginSession:        empty[BeginSession],
	kindSessionCommand:      empty[SessionCommand],
	kindEndSession:          empty[EndSession],
	kindOpenChunk:           empty[OpenChunk],
	kindCloseChunk:          empty[CloseChunk],
	kindNewRange:            empty[NewRange],
	kindPutKeyring:          empty[PutKeyring],
	kindCommit:              empty[Commit],
	kindReportReplica:       empty[ReportReplica],
	kindConfirmErase:        empty[ConfirmErase],
	kindAddReplica:          empty[AddReplica],
	kindMarkStale:           empty[MarkStale],
	kindEraseReplica:        empty[EraseReplica],
	kindFreeOrphan:          empty[FreeOrphan],
	kindCompareChecksum:     empty[CompareChecksum],
	kindBeginIncarnation:    empty[BeginIncarnation],
	kindRaiseClusterVersion: empty[RaiseClusterVersion],
	kindPutSleepNote:        empty[PutSleepNote],
	kindLastMount:           empty[LastMount],
	kindPutSecrets:          empty[PutSecrets],
	kindTakeSnapshot:        empty[TakeSnapshot],
	kindDropSnapshot:        empty[DropSnapshot],
	kindFreeSnapshot:        empty[FreeSnapshot],
	kindSetSchedule:         empty[SetSchedule],
	kindSetOption:           empty[SetOption],
	kindRecordEvents:        empty[RecordEvents],
	kindSweep:               empty[Sweep],
	kindFreeOrphans:         empty[FreeOrphans],
	kindPlaceReplica:        empty[PlaceReplica],
	kindTrimReplica:         empty[TrimReplica],
	kindAdoptReplica:        empty[AdoptReplica],
	kindCreateProject:       empty[CreateProject],
	kindSetProject:          empty[SetProject],
	kindDeleteProject:       empty[DeleteProject],
	kindReserveRoom:         empty[ReserveRoom],
	kindExpireReservation:   empty[ExpireReservation],
	kindOverdrawRoom:        empty[OverdrawRoom],
	kindBeginBackup:         empty[BeginBackup],
	kindEndBackup:           empty[EndBackup],
	kindReleaseChunks:       empty[ReleaseChunks],
	kindCountMetadata:       empty[CountMetadata],
}

func empty[T any, P interface {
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

// parseEntry parses a log entry. Byte strings in the result share b's memory. A malformed Commit is
// no error here: it came from a mount, and Apply refuses it.
func parseEntry(b []byte) (e entry, err error) {
	if err := decode(b, &e); err != nil {
		return e, err
	}
	if m, ok := e.Cmd.(*SessionCommand); ok {
		if !m.allowed() {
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

// allowed reports whether a session may send m.Body.
func (m *SessionCommand) allowed() bool {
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

func (k *Enrol) fields(c *codec) {
	c.fixed(k.Token[:])
	k.Server.fields(c)
}

func (k *EndSession) fields(c *codec) { c.fixed(k.SID[:]) }

func (k *SessionCommand) fields(c *codec) {
	c.fixed(k.SID[:])
	u64(c, &k.Seq)
	u64(c, &k.Acked)
	c.fixed(k.Hash[:])
	list(c, &k.Held, func(n *lcfs.Ino) { u64(c, n) })
	if next := c.in.Rest(); len(next) > 0 && kind(next[0]) == kindSessionCommand {
		c.in.Fail() // commands do not nest
		return
	}
	command(c, &k.Body)
}

func (k *Commit) fields(c *codec) {
	if c.bytes(&k.Rows); c.more(k.After != 0) {
		if u64(c, &k.After); k.After == 0 { // a command has one encoding
			c.in.Fail()
		}
	}
}

func (k *OpenChunk) fields(c *codec) {
	u32(c, &k.D)
	u32(c, &k.E)
	u8(c, &k.Suite)
	c.fixed(k.Salt[:])
	c.fixed(k.VID[:])
	list(c, &k.Servers, func(s *lcfs.ServerID) { str(c, s) })
	if !c.more(k.Replicas != 0 || k.ForMoves) {
		return
	}
	u8(c, &k.Replicas)
	flagged := c.more(k.ForMoves)
	if flagged {
		c.flag(&k.ForMoves)
	}
	if !k.ForMoves && (flagged || k.Replicas == 0) { // no writer stores that, and a command has one encoding
		c.in.Fail()
	}
}

func (k *CloseChunk) fields(c *codec) { u64(c, &k.Chunk) }
func (k *NewRange) fields(c *codec)   { u32(c, &k.Count) }

func (k *ReportReplica) fields(c *codec) {
	replicaFields(c, &k.Chunk, &k.Server, &k.Epoch)
	u32(c, &k.Length)
	c.fixed(k.Root[:])
}

func (k *ConfirmErase) fields(c *codec) { replicaFields(c, &k.Chunk, &k.Server, &k.Epoch) }
func (k *MarkStale) fields(c *codec)    { replicaFields(c, &k.Chunk, &k.Server, &k.Epoch) }

func (k *AddReplica) fields(c *codec) {
	u64(c, &k.Chunk)
	str(c, &k.Server)
}

func (k *EraseReplica) fields(c *codec) {
	replicaFields(c, &k.Chunk, &k.Server, &k.Epoch)
	list(c, &k.Proven, func(s *lcfs.ServerID) { str(c, s) })
}

func replicaFields(c *codec, chunk *lcfs.ChunkID, server *lcfs.ServerID, epoch *lcfs.Epoch) {
	u64(c, chunk)
	str(c, server)
	u64(c, epoch)
}

func (k *FreeOrphan) fields(c *codec) { u64(c, &k.Ino) }

func (k *FreeOrphans) fields(c *codec) {
	list(c, &k.Inos, func(n *lcfs.Ino) { u64(c, n) })
}

func (k *BeginIncarnation) fields(c *codec) {
	u16(c, &k.Incarnation)
	u64(c, &k.Term)
	k.Keyring.fields(c)
}

func (k *RaiseClusterVersion) fields(c *codec) { u8(c, &k.To) }

func (k *PutSleepNote) fields(c *codec) {
	c.fixed(k.SID[:])
	c.bytes(&k.Has)
}

func (k *LastMount) fields(c *codec) {
	c.fixed(k.MemberKey[:])
	str(c, &k.Client)
	str(c, &k.Host)
	str(c, &k.MountPoint)
	u64(c, &k.At)
}

func (k *PutSecrets) fields(c *codec) { c.bytes(&k.Secrets) }

func (k *TakeSnapshot) fields(c *codec) {
	str(c, &k.Name)
	c.flag(&k.Scheduled)
}

func (k *DropSnapshot) fields(c *codec) { u64(c, &k.Number) }
func (k *FreeSnapshot) fields(c *codec) { u64(c, &k.Number) }

func (k *Sweep) fields(*codec) {}

func (k *SetOption) fields(c *codec) {
	str(c, &k.Name)
	str(c, &k.Value)
}

func (k *RecordEvents) fields(c *codec) {
	list(c, &k.Events, func(e *Event) { e.fields(c) })
	list(c, &k.Reports, func(t *LastReport) { t.fields(c) })
	k.Sample.fields(c)
}

func (r *Result) fields(c *codec) {
	u16(c, &r.Kind)
	str(c, &r.Text)
	u64(c, &r.Index)
	list(c, &r.Inodes, func(n *lcfs.Ino) { u64(c, n) })
	u64(c, &r.Chunk)
	u32(c, &r.Length)
	u64(c, &r.First)
	u32(c, &r.Count)
	c.flag(&r.More)
}

// String names the command for logs.
func (k kind) String() string { return fmt.Sprintf("%T", newCommand(k)) }
