package state

import (
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// Command is a pointer to one of the types below. A command carries every random value and time
// that it needs.
type Command interface {
	record
	kind() kind
}

type kind uint8

// The kinds of commands. The log stores their numbers: append, never reorder. A new kind needs a
// new cluster version (version.go).
const (
	kindInit kind = iota + 1
	kindPutSettings
	kindCreateToken
	kindEnrol
	kindPutServer
	kindBeginSession
	kindSessionCommand
	kindEndSession
	kindOpenChunk
	kindCloseChunk
	kindNewRange
	kindPutKeyring
	kindCommit
	kindReportReplica
	kindConfirmErase
	kindAddReplica
	kindMarkStale
	kindEraseReplica
	kindFreeOrphan
	kindCompareChecksum
	kindBeginIncarnation
	kindRaiseClusterVersion
	kindPutSleepNote
	kindLastMount
	kindPutSecrets
	kindTakeSnapshot
	kindDropSnapshot
	kindFreeSnapshot
	kindSetSchedule
	kindSetOption
	kindRecordEvents
	kindSweep
	kindFreeOrphans
	kindPlaceReplica
	kindTrimReplica
	kindAdoptReplica
	kindCreateProject
	kindSetProject
	kindDeleteProject
	kindReserveRoom
	kindExpireReservation
	kindOverdrawRoom
	kindBeginBackup
	kindEndBackup
	kindReleaseChunks
	kindCountMetadata
	kindHoldOffsite
	kindCreateVolume
	kindSetVolume
	kindDestroyVolume
	kindFreeVolume
	kindNameMachine
	kindRequireClusterVersion
	kindTakeRecent
	kindTakeCleanUp
)

// Init creates the cluster. The state refuses every other command before Init. Exist: the cluster
// exists already.
type Init struct{ Cluster }

// PutSettings replaces the settings. Invalid: a value is out of range.
type PutSettings struct{ Settings }

// CreateToken stores a join token, and deletes the expired tokens. NotFound: its volume is
// destroyed.
type CreateToken struct{ Token }

// Enrol consumes a join token. For a master or a chunkserver, it also stores the server's row in
// state ServerEnrolled. Unauthenticated: the token is unknown, used, expired or for another role.
// Exist: a server that has not left has the same id.
type Enrol struct {
	Token  [32]byte // the token's hash
	Server Server   // ID may be empty if Role is client
}

// PutServer replaces the row of an enrolled server (otherwise NotFound). If the server is not
// ServerAlive or its Boot has changed, PutServer closes all open chunks with a replica there.
// ServerLeft also drops the server's replicas.
type PutServer struct{ Server }

// BeginSession starts a session. Exist: the session is live. Fenced: the session has ended.
// Unauthenticated: its volume is destroyed.
type BeginSession struct{ Session }

// EndSession ends a session, closes its chunks and deletes its stored results. It also succeeds if
// the session has ended before. Inside a SessionCommand, SID is ignored.
type EndSession struct{ SID lcfs.SessionID }

// SessionCommand carries one command of a session. The state applies each command once: if the
// mount sends the same Seq again, the mount gets the first result. Fenced: the session has ended,
// or ends now because Seq came with another Hash. Limit: Seq is more than lcfs.MaxOutstanding
// beyond Acked.
type SessionCommand struct {
	SID   lcfs.SessionID
	Seq   uint64
	Acked uint64 // the mount has received the results up to this Seq
	// Hash covers the mount's message without Acked, and without the leader's additions to Body.
	Hash [16]byte
	// Held lists the inodes that a Commit creates or unlinks for the last time, and that the
	// session holds open.
	Held []lcfs.Ino
	Body Command // see SessionCommand.allowed
}

// Commit carries an encoded meta.Commit; package meta has the rules. The leader has checked the
// MACs of its receipts. The state applies a Commit in two steps.
//
// The chunks come first, all or none. Repeating a part that has taken effect is no error.
// ChunkClosed: Result.Chunk is closed at Result.Length (0: its bytes are gone). Limit: there is too
// much redo; sync first. Invalid: a chunk belongs to another session, or its update is malformed.
//
// The rows follow if the chunks took effect, again all or none. The chunks stay changed even if the
// rows are refused. Conflict: Result.Inodes are gone, or have other versions than the commit
// replaces. ChunkClosed with Result.Length 0: an extent refers to bytes of Result.Chunk that are
// gone; write them again elsewhere. Quota: a project has no room. CrossDomain: a name would cross
// the border of a project. A move (meta.Crossing) also gets Busy if only reservations are in its
// way, and TooManyLinks if projects would lie too deep. Other refusals are Exist, NotEmpty and
// Invalid.
//
// From WithOverdrafts on, the rows take effect without the changes of freed inodes, if nothing else
// is in their way (meta.Commit.WithoutFreed). Result.Inodes then lists these inodes.
type Commit struct {
	Rows []byte
	// After, if not 0, is the Seq of a command that must have taken effect. Otherwise the result is
	// Conflict, and nothing changes. It needs WithOverdrafts.
	After uint64
	// FirstWrite, if not 0, is the time of the oldest write in Rows. It needs WithTouches.
	FirstWrite int64

	parsed *meta.Commit // nil if Rows is malformed; set by parseEntry
	err    error
}

// OpenChunk opens a chunk for a session on Servers, which the leader has chosen. Result.Chunk is
// the new id; the chunk's row has the epoch of its replicas. Unavailable: a server is not alive.
type OpenChunk struct {
	D, E    uint32
	Suite   uint8
	Salt    lcfs.Salt
	VID     [16]byte
	Servers []lcfs.ServerID
	// Replicas is the number that the projects of the coming bytes ask for; 0: the setting. It
	// counts only while the chunk has no bytes, and only if there is a project.
	Replicas uint8
	// ForMoves says that the chunk gets only bytes that the mount moves out of other chunks. It
	// needs WithBackupHolds.
	ForMoves bool
}

// CloseChunk closes a chunk at its committed length. It also succeeds if the chunk is closed or
// gone. A session may close only its own chunks.
type CloseChunk struct{ Chunk lcfs.ChunkID }

// NewRange gives the session Result.Count unused inode numbers from Result.First on. The state
// rounds Count up to a multiple of RangeUnit; Count must not exceed MaxRange.
type NewRange struct{ Count uint32 }

// Sessions get inode numbers in multiples of RangeUnit, at most MaxRange at a time.
const (
	RangeUnit = lcfs.InoRange
	MaxRange  = 64 * RangeUnit
)

// PutKeyring replaces the keyring. Conflict: Serial is not one above the current serial (the first
// is 1).
type PutKeyring struct{ Keyring }

// ReportReplica records that a server has a synced replica of a CLOSED chunk, with this length and
// root. The replica becomes GOOD if both match the chunk, and STALE otherwise. Once all live
// replicas are GOOD, the whole chunk counts as synced and the state drops its redo. The command
// also ends a copy. NotFound: the chunk has no such replica. Invalid: the chunk is open.
type ReportReplica struct {
	Chunk  lcfs.ChunkID
	Server lcfs.ServerID
	Epoch  lcfs.Epoch
	Length uint32
	Root   lcfs.Hash
}

// ConfirmErase records that a server has carried out an EraseOrder. It also succeeds if there is no
// such order.
type ConfirmErase struct {
	Chunk  lcfs.ChunkID
	Server lcfs.ServerID
	Epoch  lcfs.Epoch
}

// AddReplica gives a CLOSED chunk a replica in state COPYING, with a new epoch. The new replica
// replaces a STALE one on the same server.
type AddReplica struct {
	Chunk  lcfs.ChunkID
	Server lcfs.ServerID
}

// MarkStale makes a replica of a CLOSED chunk STALE.
type MarkStale struct {
	Chunk  lcfs.ChunkID
	Server lcfs.ServerID
	Epoch  lcfs.Epoch
}

// EraseReplica orders a server to erase a surplus replica. Proven lists other servers whose
// replicas have shown the chunk's root in this term. Invalid: fewer of these replicas than
// Chunk.Wanted are GOOD and on live servers.
type EraseReplica struct {
	Chunk  lcfs.ChunkID
	Server lcfs.ServerID
	Epoch  lcfs.Epoch
	Proven []lcfs.ServerID
}

// FreeOrphan frees an inode without names, at most FreeStep rows at a time; repeat it while
// Result.More is set. It also succeeds if the inode is gone or has a name again. The leader must
// make sure that no mount holds the inode open.
type FreeOrphan struct{ Ino lcfs.Ino }

// FreeStep is the greatest number of rows that one FreeOrphan frees.
const FreeStep = 4000

// FreeOrphans frees many small orphans in one command, because a program that removes millions of
// files leaves millions of orphans. It stops after FreeStep rows; repeat it while Result.More is
// set.
type FreeOrphans struct{ Inos []lcfs.Ino }

// CompareChecksum carries the checksum of a leader of the first release. It changes nothing.
type CompareChecksum struct{ StateChecksum }

// RaiseClusterVersion records that all masters support a cluster version. The version never falls.
type RaiseClusterVersion struct{ To ClusterVersion }

// RequireClusterVersion is RaiseClusterVersion for WithTouches, which changes only the effect of a
// Commit. A master of 0.4 stops at this kind, and so applies no later Commit by its old rules.
type RequireClusterVersion struct{ RaiseClusterVersion }

// PutSleepNote stores the leases, locks and open files of a silent session. The state does not
// interpret Has; nil deletes the note. The command also succeeds if the session has ended.
type PutSleepNote struct {
	SID lcfs.SessionID
	Has []byte
}

// LastMount records where a member of the volume has mounted it last. If At is 0, the command
// deletes the record.
type LastMount struct {
	MemberKey  [32]byte // the member's key in the keyring
	Client     string   // name in the certificate, which gives the volume
	Host       string
	MountPoint string
	At         int64
}

// PutSecrets replaces the masters' sealed secrets, and ends the holds of all backups.
type PutSecrets struct{ Secrets []byte }

// TakeSnapshot takes a snapshot. Exist: the scope's owner has or sees a snapshot of this name.
// Limit: there are too many already. Invalid: Name is not a valid file name. NotFound: the volume
// is destroyed.
type TakeSnapshot struct {
	Name      string
	Scheduled bool
	Scope     Scope // see View.KnowsScopes
}

// TakeRecent is TakeSnapshot for a recent snapshot, which includes all volumes.
type TakeRecent struct{ Name string }

// TakeCleanUp is TakeSnapshot for the snapshot of a clean-up.
type TakeCleanUp struct {
	Name  string
	Scope Scope
}

// DropSnapshot makes a snapshot unreadable; FreeSnapshot then frees it. DropSnapshot also succeeds
// if the snapshot does not exist.
type DropSnapshot struct{ Number uint64 }

// FreeSnapshot frees the rows that only a dropped snapshot needs, in steps; repeat it while
// Result.More is set. It also succeeds if the snapshot is gone. Invalid: the snapshot is not
// dropped.
type FreeSnapshot struct{ Number uint64 }

// SetSchedule replaces the schedule of snapshots.
type SetSchedule struct{ Schedule }

// SetOption changes a cluster setting that is not in Settings, or a record; see options.go. An
// empty Value deletes the option.
type SetOption struct{ Name, Value string }

// RecordEvents numbers and stores events. It also stores the values that the events report
// (Reports), and Sample if Sample.At is set.
type RecordEvents struct {
	Events  []Event
	Reports []LastReport
	Sample  Sample
}

// Sweep does one step of the work that touches too many rows for one command. It builds the indexes
// that the first release did not have, and updates the chunks of a server that has died, come back
// or left. Repeat it while Result.More is set.
type Sweep struct{}

// Result is the answer to one command.
type Result struct {
	Kind   lcfs.Kind // 0: success
	Text   string    // the reason for a refusal
	Index  uint64    // of the log entry that took effect
	Inodes []lcfs.Ino
	Chunk  lcfs.ChunkID
	Length uint32
	First  lcfs.Ino
	Count  uint32
	More   bool

	// Full is the project whose quota has refused a commit. The state does not store it, so a
	// repeated command lacks it. Text names the project that was to grow, and must stay so: masters
	// of all releases store the same Text.
	Full lcfs.ProjectID
}

// Encode returns the log entry for a command. now is the leader's clock in nanoseconds since 1970;
// the state takes all its times from there. Kind Limit: the command is longer than lcfs.MaxCommand.
func Encode(now int64, cmd Command) ([]byte, error) {
	// room for all but a commit's rows, so that the slice grows once
	b := encodeRecord(make([]byte, 0, 256), &entry{Time: now, Cmd: cmd})
	if len(b) > lcfs.MaxCommand+commandSlack {
		return nil, lcfs.Errorf("encode command", lcfs.Limit, "%d bytes, at most %d", len(b), lcfs.MaxCommand)
	}
	return b, nil
}

// commandSlack is the room for the bytes that the leader adds to a mount's command.
const commandSlack = 4 << 10

// Err returns the refusal as an error, or nil.
func (r *Result) Err() error {
	if r.Kind == 0 {
		return nil
	}
	e := &lcfs.Error{Op: "apply", Kind: r.Kind, Chunk: r.Chunk}
	if r.Text != "" {
		e.Err = textError(r.Text)
	}
	return e
}

type textError string

func (t textError) Error() string { return string(t) }

// BeginIncarnation starts a new incarnation after the masters have gone back to an earlier state,
// while mounts and chunkservers may have seen a later one. Chunk ids and inode numbers continue far
// above any that the later state may have used. All sessions end. Exist: Incarnation is not higher
// than the current one.
//
// The chunkservers keep the data that this state does not know: the command deletes all erase
// orders. An OPEN chunk is closed at its committed length, and repair rebuilds its replicas. If no
// extent refers to that chunk, the state forgets it.
type BeginIncarnation struct {
	Incarnation uint16
	Term        uint64  // leaders of the new incarnation have at least this one
	Keyring     Keyring // Serial 0: keep the current keyring
}
