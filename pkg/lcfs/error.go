package lcfs

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"syscall"
)

// Kind classifies an error for code: errors.Is(err, lcfs.NotFound). The numbers are on the wire:
// append, never reorder.
type Kind uint16

// The kinds. Only fs/internal/fusefs/errno.go maps them to errno values.
const (
	Other        Kind = iota // unclassified: EIO
	NotFound                 // ENOENT
	Exist                    // EEXIST
	NotDir                   // ENOTDIR
	IsDir                    // EISDIR
	NotEmpty                 // ENOTEMPTY
	NotPermitted             // EPERM
	AccessDenied             // EACCES
	Invalid                  // EINVAL
	NameTooLong              // ENAMETOOLONG
	CrossDomain              // EXDEV
	NoSpace                  // ENOSPC: disk, cluster or reservation is full
	Quota                    // EDQUOT
	Stale                    // ESTALE: the inode is gone
	TooLarge                 // EFBIG
	NoAttr                   // ENODATA
	TooManyLinks             // EMLINK
	Interrupted              // EINTR
	Unsupported              // ENOTSUP
	IO                       // EIO: a device failed
	Corrupt                  // EIO: bytes that fail a check; use another replica and report
	// a version named by a command is no longer current; the reply has the records
	Conflict
	ChunkClosed // the chunk is closed; the reply names its length
	Fenced      // the session has ended
	Unavailable // no server can answer now; a retry may help
	// the outcome is not known: repeat the same request with the same number
	Unknown
	Unauthenticated // credentials missing, wrong, expired or of another role
	VersionMismatch // format or protocol newer or older than this binary knows
	Busy            // in use
	Limit           // a limit of geometry.go would be exceeded: use a smaller request
	RangeInvalid    // ERANGE
	Locked          // EAGAIN: another owner holds a conflicting lock
	Deadlock        // EDEADLK: waiting for the lock would never end
	NoLocks         // ENOLCK: too many locks
	kindCount
)

var kindText = [kindCount]string{
	"error", "not found", "already exists", "not a directory", "is a directory", "directory not empty",
	"not permitted", "access denied", "invalid argument", "name too long", "crosses key domains", "no space left",
	"quota exceeded", "stale", "too large", "no such attribute", "too many links", "interrupted", "not supported",
	"I/O error", "corrupt", "version conflict", "chunk closed", "session ended", "unavailable", "outcome unknown",
	"not authenticated", "version mismatch", "busy", "limit exceeded", "out of range",
	"locked", "deadlock", "too many locks",
}

// Error makes a Kind an error of its own, so that errors.Is(err, lcfs.NotFound) works.
func (k Kind) Error() string {
	if int(k) < len(kindText) {
		return kindText[k]
	}
	return fmt.Sprintf("error kind %d", uint16(k))
}

// Error is the only error type that crosses a package's border. Each package wraps once.
type Error struct {
	Op     string // the operation, in one or two words: "append", "lookup"
	Kind   Kind
	Ino    Ino      // 0 if none is concerned
	Chunk  ChunkID  // 0 if none is concerned
	Server ServerID // "" if none is concerned
	Err    error    // cause, may be nil
}

// E wraps err, which may be nil, under an operation and a kind.
func E(op string, k Kind, err error) *Error { return &Error{Op: op, Kind: k, Err: err} }

// Errorf is E with a formatted cause.
func Errorf(op string, k Kind, format string, args ...any) *Error {
	return &Error{Op: op, Kind: k, Err: fmt.Errorf(format, args...)}
}

func (e *Error) Error() string {
	var b strings.Builder
	b.WriteString(e.Op)
	if e.Ino != 0 {
		fmt.Fprintf(&b, " inode %d", e.Ino)
	}
	if e.Chunk != 0 {
		fmt.Fprintf(&b, " chunk %s", e.Chunk)
	}
	if e.Server != "" {
		fmt.Fprintf(&b, " on %s", e.Server)
	}
	if e.Kind != Other || e.Err == nil {
		b.WriteString(": " + e.Kind.Error())
	}
	if e.Err != nil {
		b.WriteString(": " + e.Err.Error())
	}
	return b.String()
}

// Unwrap returns the cause to errors.Is and errors.As.
func (e *Error) Unwrap() error { return e.Err }

// Is lets errors.Is ask for a Kind.
func (e *Error) Is(target error) bool {
	k, ok := target.(Kind)
	return ok && k == e.Kind
}

// KindOf finds the outermost Kind in err's chain. Errors of the operating system and of contexts
// are classified too; nil is Other.
func KindOf(err error) Kind {
	var k Kind
	for cause := err; cause != nil; {
		e, ok := cause.(*Error) // nearly always; errors.As is slow
		if !ok && !errors.As(cause, &e) {
			break
		}
		if e.Kind != Other {
			return e.Kind
		}
		cause = e.Err
	}
	switch {
	case err == nil:
		return Other
	case errors.As(err, &k):
		return k
	case errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT), errors.Is(err, syscall.EFBIG):
		return NoSpace // the server's quota or limit, not the writing program's
	case errors.Is(err, fs.ErrNotExist):
		return NotFound
	case errors.Is(err, fs.ErrExist):
		return Exist
	case errors.Is(err, context.Canceled):
		return Interrupted
	case errors.Is(err, context.DeadlineExceeded):
		return Unavailable
	}
	return Other
}
