package fusefs

import (
	"sync"

	"github.com/hanwen/go-fuse/v2/fuse"

	"lcfs/fs/internal/caller"
	"lcfs/fs/internal/snapshotfs"
	"lcfs/pkg/lcfs"
)

// noID stands in a request for a uid or gid that the kernel does not send.
const noID = caller.NoID

// senderUID returns the uid, on this machine, of the program that waits for the request. ok is
// false if the mount cannot tell: the kernel has sent the request by itself, or the program is in a
// pid namespace that this process cannot see.
//
// If the request lacks the uid, senderUID asks the kernel about the thread. That takes
// microseconds, so ask once for a handle or a lock owner, and not for each write. A thread that
// acts for others, such as one of the kernel's NFS server, then counts as root's.
func (r *request) senderUID() (uid uint32, ok bool) {
	switch r.opcode {
	case opRelease, opReleaseDir, opForget, opBatchForget, opInterrupt, opNotifyReply:
		return noID, false
	case opWrite:
		if argsOf[fuse.WriteIn](r).WriteFlags&fuse.WRITE_CACHE != 0 {
			return noID, false
		}
	}
	if uid = r.uidInHeader(); uid == noID && r.thread != 0 {
		uid = caller.UserOf(r.thread)
	}
	return uid, uid != noID
}

// knownSenderUID is like senderUID, but ok is also false if the thread may act for another user.
func (r *request) knownSenderUID() (uid uint32, ok bool) {
	uid, ok = r.senderUID()
	return uid, ok && (r.uidInHeader() != noID || !caller.ActsForOthers(r.thread))
}

// uidInHeader returns the program's uid if the request has it, and noID otherwise.
//
// A connection that allows idmapped mounts gets no program's uid, not even through an ordinary
// mount. Its requests that create an inode have the owner of that inode instead, which any user may
// be in some idmapping. See fuse_fill_creds in the kernel.
func (r *request) uidInHeader() uint32 {
	if r.conn.idmapped {
		return noID
	}
	return argsOf[fuse.InHeader](r).Uid
}

// storedUser returns the user of a request's program, as the checks of stored permissions need it.
// A person owns all files, and so counts as root; the other users of that mount own none.
func (r *request) storedUser(uid uint32) snapshotfs.User {
	switch person := r.conn.owners.Person; {
	case person == nil:
		return snapshotfs.User{UID: r.conn.owners.Users.Stored(uid), Groups: sync.OnceValue(r.storedGroups)}
	case uid == person.UID || uid == 0:
		return snapshotfs.User{}
	}
	return unknownUser
}

// unknownUser owns no file, and is in no group.
var unknownUser = snapshotfs.User{UID: noID, Groups: func() []uint32 { return nil }}

// storedGroups returns the stored ids of the groups of the program that has caused a request, or
// none if they are unknown. It reads /proc.
func (r *request) storedGroups() []uint32 {
	groups := caller.GroupsOf(r.thread)
	for i, gid := range groups {
		groups[i] = r.conn.owners.Groups.Stored(gid)
	}
	return groups
}

// workingDirOf returns the working directory of a request's thread, or 0 if that is not known to
// lie in this mount.
func (fs *filesystem) workingDirOf(r *request) lcfs.Ino {
	return caller.WorkingNode(r.thread, fs.files.handles.dev)
}
