package state

import (
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// Command is one of the types below, always as a pointer. What is random or depends on a clock is
// in it.
type Command interface {
	record
	kind() kind
}

type kind uint8

// The kinds. Their numbers are in the log: append, never reorder.
const (
	kindInit kind = iota + 1
	kindSet
	kindCreateToken
	kindEnrol
	kindPutServer
	kindBeginSession
	kindMount
	kindEndSession
	kindOpenChunk
	kindCloseChunk
	kindNewRange
	kindPutKeyring
	kindCommit
	kindFinalized
	kindErased
	kindPlace
	kindMarkStale
	kindTrim
	kindFreeOrphan
	kindCompare
	kindRestored
	kindUnderstood
	kindSleep
	kindVisit
	kindPutSecrets
	kindTakeSnapshot
	kindDropSnapshot
	kindFreeSnapshot
	kindSetSchedule
	kindSetOption
	kindNote
	kindSweep
	kindFreeOrphans
)

// Newest is the greatest kind of command that this version knows. A master stops when it reads one
// that it does not know, so those behind kindUnderstood are given only when View.Understood says
// that all masters know it.
const Newest = uint8(kindFreeOrphans)

// Init makes the cluster; every other command is refused before it. Exist if there is one.
type Init struct{ Cluster }

// Set replaces the settings. Invalid if they make no sense.
type PutSettings struct{ Settings }

// CreateToken makes a join token valid. Expired ones are dropped on the way.
type CreateToken struct{ Token }

// Enrol uses a token up and, for a master or a chunkserver, puts the server's row in state
// ServerEnrolled. Role must be the token's. Unauthenticated: unknown, used, expired or another
// role. Exist: another server has the id, unless it left.
type Enrol struct {
	Token  [32]byte // its hash
	Server Server   // ID may be empty if Role is client
}

// PutServer replaces the row of an enrolled server (NotFound). A server that is not ServerAlive,
// or alive with another Boot than before, closes all open chunks that have a replica there.
// ServerLeft drops its replicas.
type PutServer struct{ Server }

// BeginSession starts a session. Exist if it lives; Fenced if it has ended.
type BeginSession struct{ Session }

// EndSession ends a session, closes its chunks and forgets its results. Success also if it has
// ended before. In a Mount, SID is not looked at.
type EndSession struct{ SID lcfs.SessionID }

// Mount is a command of a session, which takes effect once: the same Seq again gives the first
// result. Fenced: the session has ended, or it just has because Seq came with another Hash. Limit:
// more than lcfs.MaxOutstanding beyond Acked.
type SessionCommand struct {
	SID   lcfs.SessionID
	Seq   uint64
	Acked uint64 // results up to this one are no longer needed
	// over what the mount sent, without Acked; what the leader adds to Body is not in it
	Hash [16]byte
	// that lose their last name in a Commit, or are made by it, and are held open by the session
	Held []lcfs.Ino
	Body Command // *Commit, *OpenChunk, *CloseChunk, *NewRange, *PutKeyring or *EndSession
}

// Commit is the encoded meta.Commit. The leader has checked the MACs of its receipts. See
// package meta for the rules.
//
// First its chunks, all or none. ChunkClosed: Result.Chunk is closed at Result.Length (0: its bytes
// are gone). Limit: too much redo, sync first. Invalid, Fenced (another session's chunk). A part
// that took effect before is no error.
//
// Then, only if the chunks took effect, the rows, all or none; the chunks' part stands whatever
// becomes of them. Conflict: Result.Inodes have other versions than the commit replaces, or are
// gone. ChunkClosed with Result.Length 0: an extent names bytes of Result.Chunk that are gone;
// write them again elsewhere. Exist, NotEmpty, Invalid.
type Commit struct {
	Rows []byte

	parsed *meta.Commit // nil if Rows makes no sense; set by parseEntry
	err    error
}

// OpenChunk opens a chunk of a session on Servers, which the leader chose. Result.Chunk is its id;
// the epoch of all its replicas is in the row. Unavailable if a server is not alive.
type OpenChunk struct {
	D, E    uint32
	Suite   uint8
	Salt    lcfs.Salt
	VID     [16]byte
	Servers []lcfs.ServerID
}

// CloseChunk closes a chunk at its committed length. Success also if it is closed or gone.
// By a Mount, only its own.
type CloseChunk struct{ Chunk lcfs.ChunkID }

// NewRange gives the session fresh inode numbers from Result.First on: Count rounded up to a
// multiple of RangeUnit, at most MaxRange. Result.Count says how many.
type NewRange struct{ Count uint32 }

// Inode numbers are given out in whole units.
const (
	RangeUnit = 4096
	MaxRange  = 64 * RangeUnit
)

// PutKeyring replaces the keyring. Conflict unless Serial is one above the present one (the first
// is 1).
type PutKeyring struct{ Keyring }

// Finalized says that a server has a replica of a CLOSED chunk, synced, of this length and root. If
// these are the chunk's, the replica is GOOD, else STALE. Once all live replicas are GOOD the whole
// chunk counts as synced and its redo is dropped. It also ends a copy. NotFound: no such placement.
// Invalid: the chunk is open.
type ReportReplica struct {
	Chunk  lcfs.ChunkID
	Server lcfs.ServerID
	Epoch  lcfs.Epoch
	Length uint32
	Root   lcfs.Hash
}

// Erased confirms an erase row. Success also if there is none.
type ConfirmErase struct {
	Chunk  lcfs.ChunkID
	Server lcfs.ServerID
	Epoch  lcfs.Epoch
}

// Place gives a CLOSED chunk a replica in state COPYING, with a new epoch. A STALE one on
// that server is placed anew.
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

// Trim gives a replica that is not needed to be erased. Proven are other replicas that have
// shown the root in this term: Invalid unless as many of them as are wanted, and at least one,
// are GOOD and on live servers.
type EraseReplica struct {
	Chunk  lcfs.ChunkID
	Server lcfs.ServerID
	Epoch  lcfs.Epoch
	Proven []lcfs.ServerID
}

// FreeOrphan frees an inode without names, at most FreeStep rows at a time: Result.More says to
// repeat it. Success also if the inode is gone or has a name again. That nobody holds it open
// is for the leader to know.
type FreeOrphan struct{ Ino lcfs.Ino }

// FreeStep is the greatest number of rows that one FreeOrphan frees.
const FreeStep = 4000

// FreeOrphans is FreeOrphan for many that have next to nothing: a program that removes millions of
// files leaves as many. Result.More says to repeat it: it ends early after FreeStep rows.
type FreeOrphans struct{ Inos []lcfs.Ino }

// Compare is the Mark of a leader of the first release. It changes nothing.
type CompareChecksum struct{ StateChecksum }

// Understood says that all masters know the commands up to a kind, as they do from then on.
type RaiseCommandLevel struct{ Newest uint8 }

// Sleep notes that a session is silent, and what it still has: opaque here, nil if it is back.
// Success also if it has ended.
type PutSleepNote struct {
	SID lcfs.SessionID
	Has []byte
}

// Visit notes where a member of the volume has mounted it last. Without At it deletes the note.
type LastMount struct {
	MemberKey  [32]byte // his key in the keyring
	Client     string   // name in the certificate
	Host       string
	MountPoint string // mount point
	At         int64
}

// PutSecrets replaces what the masters keep sealed.
type PutSecrets struct{ Secrets []byte }

// TakeSnapshot keeps the volume as it is now. Exist: there is one of this name. Limit: there are
// MaxSnapshots. Invalid: the name cannot be one in a directory.
type TakeSnapshot struct {
	Name      string
	Scheduled bool
}

// DropSnapshot ends a snapshot: nobody reads it any more. Success also if it is not there.
type DropSnapshot struct{ Number uint64 }

// FreeSnapshot frees what only a snapshot has that was dropped, in steps: Result.More says to
// repeat it. Success also if it is gone; Invalid if it was not dropped.
type FreeSnapshot struct{ Number uint64 }

// SetSchedule replaces the schedule of snapshots.
type SetSchedule struct{ Schedule }

// SetOption changes a setting of the cluster that Settings does not have. An empty Value makes it
// what it is by default.
type SetOption struct{ Name, Value string }

// Note keeps events, whose numbers it gives them, what people know with them, and a sample if At is
// there.
type RecordEvents struct {
	Events []Event
	Told   []Told
	Sample Sample
}

// Sweep goes on with what concerns too many rows for one command: indexes that an older version did
// not make, and chunks whose server has died, come back or left. Result.More says to repeat it.
type Sweep struct{}

// Result is the answer to one command.
type Result struct {
	Kind   lcfs.Kind // 0: success
	Text   string    // why, if refused
	Index  uint64    // of the log entry that took effect
	Inodes []lcfs.Ino
	Chunk  lcfs.ChunkID
	Length uint32
	First  lcfs.Ino
	Count  uint32
	More   bool
}

// Encode makes the log entry for a command, at a time in nanoseconds since 1970: the leader's
// clock, from which the state takes all its times. Kind Limit if it is longer than lcfs.MaxCommand.
func Encode(now int64, cmd Command) ([]byte, error) {
	// room for all but a commit's rows, so that the slice grows once
	b := encode(make([]byte, 0, 256), &entry{Time: now, Cmd: cmd})
	if len(b) > lcfs.MaxCommand+commandSlack {
		return nil, lcfs.Errorf("encode command", lcfs.Limit, "%d bytes, at most %d", len(b), lcfs.MaxCommand)
	}
	return b, nil
}

// commandSlack is what a command may have beside the mount's own bytes.
const commandSlack = 4 << 10

// Err returns the refusal as an error, or nil.
func (r *Result) Err() error {
	if r.Kind == 0 {
		return nil
	}
	e := &lcfs.Error{Op: "apply", Kind: r.Kind, Chunk: r.Chunk}
	if r.Text != "" {
		e.Err = text(r.Text)
	}
	return e
}

type text string

func (t text) Error() string { return string(t) }

// Restored follows on the return to an earlier state, of which others may have seen more. Numbers
// go on far above those that may have been given since, under a new Incarnation; Exist if it is not
// higher than the old one. All sessions end. Whatever the servers have that this state does not
// know, or knows shorter, is kept: no order to erase survives, a chunk that was OPEN goes on with
// what was committed of it, in replicas that are to be made anew, and without that it is forgotten.
type BeginIncarnation struct {
	Incarnation uint16
	Term        uint64  // leaders of the new incarnation have at least this one
	Keyring     Keyring // Serial 0: it stays
}
