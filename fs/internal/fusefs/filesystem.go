package fusefs

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"

	"lcfs/fs/internal/activity"
	"lcfs/fs/internal/ops"
	"lcfs/fs/internal/shares"
	"lcfs/fs/internal/snapshotfs"
	"lcfs/pkg/fault"
	"lcfs/pkg/tally"
)

// filesystem answers the kernel's requests from a volume. It handles requests about names and
// inodes itself. Its embedded parts handle open files, open directories and locks.
type filesystem struct {
	vol *ops.Volume
	trees
	log     *slog.Logger
	debug   bool
	fault   *fault.Set
	latest  latestPins
	cutOff  *cutOff
	monitor *activity.Monitor

	// as in Config
	trust       func() time.Duration
	checkHealth func() error
	flushAll    func(context.Context) error
	putToRest   func(context.Context)
	reporter    Reporter

	dirSync bool // see runDurably

	files
	dirs
	*fileLocks
}

func newFilesystem(t trees, dir, dev string, cfg Config) *filesystem {
	h := newHandles(dev, cfg.Shared)
	l := newFileLocks(t.live, h)
	c := &cutOff{vol: t.live, shared: cfg.Shared, loops: cfg.Loops}
	return &filesystem{vol: t.live, trees: t, log: cfg.Log, debug: cfg.Debug, fault: cfg.Fault, cutOff: c,
		latest: latestPins{shared: cfg.Shared}, dirSync: hasDirSync(cfg.Options), trust: cfg.Trust,
		checkHealth: cfg.CheckHealth, flushAll: cfg.Flush, putToRest: cfg.Rest, reporter: cfg.Reporter,
		files: files{vol: t.live, handles: h, locks: l, syncer: newMappingSyncer(dir, h),
			openRetries: t.live.NewOpenRetries()},
		dirs: dirs{vol: t.live, trees: t, handles: h, places: newDirPlaces(), cutOff: c}, fileLocks: l}
}

// noReply is the status of requests that the kernel does not wait for.
const noReply fuse.Status = -1

// operation is how one kind of request is handled.
type operation struct {
	name string // for logs
	kind tally.Kind
	do   func(*filesystem, *request) error
}

// operations is indexed by the numbers of enum fuse_opcode in include/uapi/linux/fuse.h. Other
// opcodes get ENOSYS, and the kernel does without them.
var operations = [...]operation{
	1:  {"lookup", tally.Stat, (*filesystem).lookup},
	3:  {"getattr", tally.Stat, (*filesystem).getattr},
	4:  {"setattr", tally.Change, (*filesystem).setattr},
	5:  {"readlink", tally.Stat, (*filesystem).readlink},
	6:  {"symlink", tally.Create, (*filesystem).symlink},
	8:  {"mknod", tally.Create, (*filesystem).mknod},
	9:  {"mkdir", tally.Create, (*filesystem).mkdir},
	10: {"unlink", tally.Remove, (*filesystem).unlink},
	11: {"rmdir", tally.Remove, (*filesystem).rmdir},
	12: {"rename", tally.Rename, (*filesystem).rename},
	13: {"link", tally.Create, (*filesystem).link},
	14: {"open", tally.Open, (*filesystem).open},
	15: {"read", tally.Read, (*filesystem).readFile},
	16: {"write", tally.Write, (*filesystem).write},
	17: {"statfs", tally.Stat, (*filesystem).statfs},
	18: {"release", tally.None, (*filesystem).release},
	20: {"fsync", tally.Sync, (*filesystem).fsync},
	21: {"setxattr", tally.Change, (*filesystem).setxattr},
	22: {"getxattr", tally.Stat, (*filesystem).getxattr},
	23: {"listxattr", tally.Stat, (*filesystem).listxattr},
	24: {"removexattr", tally.Change, (*filesystem).removexattr},
	25: {"flush", tally.Close, (*filesystem).flush},
	27: {"opendir", tally.List, (*filesystem).opendir},
	28: {"readdir", tally.List, (*filesystem).readdir},
	29: {"releasedir", tally.None, (*filesystem).releasedir},
	30: {"fsyncdir", tally.Sync, (*filesystem).fsyncdir},
	31: {"getlk", tally.Lock, (*filesystem).getlk},
	32: {"setlk", tally.Lock, (*filesystem).setlk},
	33: {"setlkw", tally.None, (*filesystem).setlkw},
	35: {"create", tally.Create, (*filesystem).create},
	38: {"destroy", tally.None, func(*filesystem, *request) error { return nil }},
	39: {"ioctl", tally.Sync, (*filesystem).ioctl},
	43: {"fallocate", tally.Change, (*filesystem).fallocate},
	44: {"readdirplus", tally.List, (*filesystem).readdirplus},
	45: {"rename", tally.Rename, (*filesystem).rename2},
	46: {"lseek", tally.Stat, (*filesystem).lseek},
	47: {"copy_file_range", tally.Write, (*filesystem).copyRange},
	50: {"syncfs", tally.Sync, (*filesystem).syncfs},
	51: {"tmpfile", tally.Create, (*filesystem).tmpfile},
	52: {"statx", tally.Stat, (*filesystem).statx},
	53: {"copy_file_range", tally.Write, (*filesystem).copyRange},
}

const (
	opLookup        = 1
	opGetattr       = 3
	opMkdir         = 9
	opRename        = 12
	opOpen          = 14
	opRead          = 15
	opWrite         = 16
	opRelease       = 18
	opFsync         = 20
	opGetxattr      = 22
	opFlush         = 25
	opReleaseDir    = 29
	opFsyncDir      = 30
	opSetlk         = 32
	opSetlkw        = 33
	opCreate        = 35
	opRename2       = 45
	opCopyFileRange = 47
	opSyncfs        = 50
	// Linux 6.18 and later try this opcode first. It must not get ENOSYS: if two copies get that at
	// once, some of these kernels send no copy of either kind again, and read and write all bytes.
	opCopyFileRange64 = 53
)

// Requests that are not operations.
const (
	opForget      = 2
	opInterrupt   = 36
	opNotifyReply = 41
	opBatchForget = 42
)

func isOperation(opcode uint32) bool {
	return int(opcode) < len(operations) && operations[opcode].do != nil
}

// handle runs a request and returns its status.
func (fs *filesystem) handle(r *request) fuse.Status {
	r.n, r.party = 0, shares.Party{}
	h := argsOf[fuse.InHeader](r)
	fs.noteArrival(r)
	switch h.Opcode {
	case opForget, opBatchForget:
		fs.forget(r)
		return noReply
	case opNotifyReply:
		return noReply
	case opInterrupt:
		return r.conn.interrupt(r)
	}
	if !isOperation(h.Opcode) {
		return fuse.ENOSYS
	}
	r.sampled.Store(operations[h.Opcode].kind != tally.None || h.Opcode == opSetlkw)
	fs.awaitMovedEntry(r)
	r.noteChangeCounts()
	op := operations[h.Opcode].name
	r.kind = operations[h.Opcode].kind
	err := r.adjustInterruption(fs.runOperation(r, op))
	hasWaited := r.hasWaited()
	if hasWaited && !r.claimAnswer() {
		fs.discardAnswer(r, err)
		return noReply
	}
	if err == nil {
		fs.places.noteAnswer(r)
	}
	status := fs.statusOf(op, err)
	r.addToTally(status)
	fs.noteActivity(r, hasWaited, status)
	if fs.fault != nil {
		_ = fs.fault.At("fuse.answer." + op)
	}
	if fs.debug {
		fs.log.Info("request", "op", op, "ino", h.NodeId, "status", fmt.Sprint(status))
	}
	return status
}

// runOperation runs the handler of the operation op, unless the kernel has checked outdated rights
// or the program has lost a lock.
func (fs *filesystem) runOperation(r *request, op string) error {
	if err := fs.cutOff.confirmRights(r); err != nil {
		return fs.adjustRefusal(r, err)
	}
	if err := fs.admitRequest(r); err != nil {
		return err
	}
	if r.answered.Load() {
		return errHandleGone
	}
	fs.awaitClosesBeforeChange(r)
	do := fs.handlerFor(r.opcode, r.ino())
	return fs.runWithOpenRetry(r, func() error {
		if fs.dirSync && !snapshotfs.IsNode(r.ino()) {
			return fs.runDurably(r, op, do)
		}
		return do(fs, r)
	})
}

// addToTally adds a request to the tally: the bytes read or written, or a failure with EIO.
func (r *request) addToTally(status fuse.Status) {
	switch read, written := r.countBytes(status); {
	case status == fuse.EIO:
		r.conn.tally.Failed()
	case read > 0:
		r.conn.tally.Read(read)
	case written > 0:
		r.conn.tally.Wrote(written)
	}
}

// countBytes returns the bytes that a request has read or written.
func (r *request) countBytes(status fuse.Status) (read, written int) {
	switch {
	case status != fuse.OK:
	case r.opcode == opRead:
		return r.n, 0
	case r.opcode == opWrite:
		return 0, int(argsOf[fuse.WriteIn](r).Size)
	}
	return 0, 0
}
