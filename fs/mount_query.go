//go:build linux

package fs

import (
	"context"

	"lcfs/fs/internal/fusefs"
	"lcfs/pkg/lcfs"
)

// CheckMount returns the reason why the mount that contains path cannot use its servers, or nil. It
// does not wait for them. Kinds: Unavailable, with that reason; Unsupported, the mount runs a
// release that lacks this request. A dead mount gives ENOTCONN or ECONNABORTED.
func CheckMount(path string) error { return fusefs.Query(path, fusefs.QueryHealth) }

// FlushMount returns nil once the mount that contains path has no earlier change only in its
// memory. Unlike SyncAll, it accepts a lost write that the mount has saved in lost+found, and it
// needs no server if no change is pending. The errors are those of CheckMount.
func FlushMount(path string) error { return fusefs.Query(path, fusefs.QueryFlush) }

// RestMount has the mount that contains path return its leases and rest, unless it has locks,
// unsent changes or a file that is open for writing. It waits up to 2 s for the leader. The errors
// are those of CheckMount.
func RestMount(path string) error { return fusefs.Query(path, fusefs.QueryRest) }

// flushAll answers FlushMount. It leaves each loss unreported, for the programs that it concerns.
func (v *Volume) flushAll(ctx context.Context) error {
	err := v.ops.Persist(ctx)
	if err != nil && lcfs.KindOf(err) != lcfs.Interrupted {
		err = v.ops.Persist(ctx) // a refused change fails one call, but bytes that wait for room fail each
	}
	if err != nil {
		return err
	}
	return v.salvager.Save(ctx)
}
