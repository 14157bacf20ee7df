package fusefs

import (
	"log/slog"
	"testing"

	"github.com/hanwen/go-fuse/v2/fuse"

	"lcfs/pkg/lcfs"
)

// TestStatus tells a file that is not there, or that a program may not have, from a chunk of which
// a server says so.
func TestStatus(t *testing.T) {
	fs := &filesystem{log: slog.New(slog.DiscardHandler)}
	for _, c := range []struct {
		kind lcfs.Kind
		file fuse.Status
		part fuse.Status // of what is said of a chunk
	}{
		{lcfs.NotFound, fuse.ENOENT, fuse.EIO},
		{lcfs.Unauthenticated, fuse.EACCES, fuse.EIO},
		{lcfs.NoSpace, fuse.Status(28), fuse.Status(28)},
	} {
		inner := &lcfs.Error{Op: "find chunk", Kind: c.kind, Chunk: 7}
		for err, want := range map[error]fuse.Status{
			&lcfs.Error{Op: "open", Kind: c.kind, Ino: 2}: c.file,
			inner: c.part,
			&lcfs.Error{Op: "read", Kind: c.kind, Ino: 2, Err: inner}: c.part,
		} {
			if got := fs.statusOf("read", err); got != want {
				t.Errorf("%v becomes %v, want %v", err, got, want)
			}
		}
	}
}
