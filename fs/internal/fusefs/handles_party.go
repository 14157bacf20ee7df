package fusefs

import (
	"context"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"lcfs/fs/internal/metadata"
	"lcfs/fs/internal/ops"
	"lcfs/fs/internal/shares"
	"lcfs/pkg/lcfs"
)

const (
	// maxHandles limits the open files and directories, and their lock owners. A hello has room
	// for 2^20 open inodes.
	maxHandles = 1<<20 - metadata.MaxKernelHolds
	maxListed  = 1 << 21 // names that open directories keep between two reads
)

// senderCache remembers the users of threads for up to a second, so that a program which opens many
// files pays for one question to the kernel. That is exact enough for shares, but not for rights.
type senderCache [256]atomic.Uint64 // the thread in 22 bits, the second in 10 bits, the user

// findUser returns the user of a request's program.
func (s *senderCache) findUser(r *request) shares.User {
	if uid := r.uidInHeader(); uid != noID || r.thread == 0 {
		return shares.UserOf(uid)
	}
	slot, key := &s[r.thread%uint32(len(s))], uint64(r.thread)<<10|uint64(r.readAt.Unix())%(1<<10)
	if known := slot.Load(); known>>32 == key {
		return shares.User(known)
	}
	uid, _ := r.senderUID()
	slot.Store(key<<32 | uint64(shares.UserOf(uid)))
	return shares.UserOf(uid)
}

// admitOpen sets the party of a request that opens something in a project. It returns ENFILE if
// that party has its share of the handles.
func (h *handles) admitOpen(r *request, project lcfs.ProjectID) error {
	r.party = shares.Party{Project: project, User: h.senders.findUser(r)}
	if !h.pool.Fits(r.party, 1) {
		return unix.ENFILE
	}
	return nil
}

// kernelHoldContext returns the context of ops.ForKernel, with the user who pays for the hold.
func (h *handles) kernelHoldContext(r *request) context.Context {
	r.party.User = h.senders.findUser(r)
	return ops.ForKernel(r.call)
}

// areHandlesScarce reports whether admitOpen may refuse any party.
func (h *handles) areHandlesScarce() bool { return h.pool.Used() >= maxHandles/2 }
