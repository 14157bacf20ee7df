package fusefs

import (
	"cmp"
	"context"
	"encoding/binary"
	"hash/fnv"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"lcfs/fs/internal/ops"
	"lcfs/internal/handover"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wait"
	"lcfs/pkg/wire"
)

// cutOff keeps the last known state of the top, and answers with it once no master has answered
// for long. Programs that use files wait then. But df, or a listing of the mount point's parent
// directory, asks only about the mount point. While the state is unknown, these programs wait, too.
// cutoff_rights.go keeps an outdated state from granting anything.
type cutOff struct {
	vol    *ops.Volume
	shared *handover.Memory
	loops  *wait.Loops
	now    atomic.Bool   // see isCutOff
	reads  atomic.Uint64 // counts the reads of the top that have begun

	mu     sync.Mutex        // guards the fields below
	top    *topState         // nil: not read yet
	space  *wire.StatFSReply // of the top; nil: not read yet
	record handover.Record   // see recordState
	// the rights that the kernel has got while the mount was cut off, as in topState; 0: the mount
	// has read the top since
	assumed uint64
	recheck *rightsRecheck // nil unless such rights have just proved outdated
}

// topState is the result of one read of the top. It never changes.
type topState struct {
	attr   ops.Attr          // without trust
	xattrs map[string][]byte // all names, and the values for which isKeptXattr is true; nil: damaged
	rights uint64            // a digest of all that the kernel's permission check uses; never 0
	read   uint64            // cutOff.reads when the read began
}

const accessACL = "system.posix_acl_access"

// isKeptXattr is true for the extended attributes that permission checks and ls -l ask for. Each
// user may read them.
func isKeptXattr(name string) bool {
	return name == accessACL || name == "system.posix_acl_default" || strings.HasPrefix(name, "security.")
}

func newTopState(a ops.Attr, xattrs map[string][]byte, read uint64) *topState {
	digest := fnv.New64a()
	_ = binary.Write(digest, binary.BigEndian, []uint32{a.Mode, a.UID, a.GID})
	digest.Write(xattrs[accessACL])
	a.Trust = 0
	return &topState{attr: a, xattrs: xattrs, rights: digest.Sum64() | 1, read: read}
}

// isCutOff reports whether no master has answered for long. A resting mount hardly looks for the
// masters, so it gets a second to do so.
func (c *cutOff) isCutOff() bool { return c.now.Load() && !c.loops.HasRestedWithin(time.Second) }

// update is called every second; now says whether no master has answered for long.
func (c *cutOff) update(now bool, conn *conn) {
	c.now.Store(now)
	if c.isCutOff() {
		conn.cancelBriefCalls()
	} else {
		c.advanceRecheck(conn)
	}
}

// readMissingState reads the parts of the state that no previous process has recorded. After an
// error, the next request about the top tries again.
func (c *cutOff) readMissingState(ctx context.Context, conn *conn) {
	top, space := c.lastState()
	if top == nil {
		_, _ = c.readTop(ctx, conn)
	}
	if space == nil {
		_, _ = c.readSpace(ctx, conn, conn.top)
	}
}

func (c *cutOff) lastState() (*topState, *wire.StatFSReply) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.top, c.space
}

// readTop returns the current attributes of the top, and keeps its state.
func (c *cutOff) readTop(ctx context.Context, conn *conn) (ops.Attr, error) {
	read := c.reads.Add(1)
	a, xattrs, err := c.vol.GetAttrAndXattrs(ctx, conn.top, isKeptXattr)
	if lcfs.KindOf(err) == lcfs.Corrupt { // damaged extended attributes must not block all paths
		xattrs = nil
		a, err = c.vol.GetAttr(ctx, conn.top)
	}
	if err == nil {
		c.keepTop(newTopState(a, xattrs, read), conn)
	}
	return a, err
}

func (c *cutOff) keepTop(top *topState, conn *conn) {
	c.mu.Lock()
	defer c.mu.Unlock()
	before := c.top
	if before != nil && before.read > top.read {
		return
	}
	c.top = top
	if before == nil || before.rights != top.rights || before.attr.Ctime != top.attr.Ctime {
		c.recordState()
	}
	c.checkAssumedRights(conn)
}

// noteChange reads the top after a request has changed its attributes or extended attributes.
func (c *cutOff) noteChange(r *request) {
	_, _ = c.readTop(r.call, r.conn) // the change has succeeded in any case
}

// askOrAssume runs ask, which answers a request about the top from the volume. If the mount is cut
// off, or becomes so meanwhile, it returns the last state instead, provided that the state has the
// answer.
func (c *cutOff) askOrAssume(r *request, hasAnswer func(*topState) bool, ask func() error) (*topState, error) {
	top, _ := c.lastState()
	if top == nil || !hasAnswer(top) {
		return nil, ask()
	}
	if !c.isCutOff() {
		r.brief = true
		if err := ask(); err == nil || !c.isCutOff() {
			return nil, err
		}
	}
	return c.assumeState(), nil
}

// stat returns the attributes that a request asks for. vol is the tree that has the inode.
func (c *cutOff) stat(r *request, vol tree) (a ops.Attr, err error) {
	if r.ino() != r.conn.top {
		return vol.GetAttr(r.call, r.ino())
	}
	last, err := c.askOrAssume(r, func(*topState) bool { return true }, func() error {
		a, err = c.readTop(r.call, r.conn)
		return err
	})
	if last != nil {
		a = last.attr
	}
	if err == nil {
		c.noteCheck(r.thread, last)
	}
	return a, err
}

func hasXattrs(top *topState) bool { return top.xattrs != nil }

// getXattr is like stat, for an extended attribute.
func (c *cutOff) getXattr(r *request, vol tree, name string) (value []byte, err error) {
	if r.ino() != r.conn.top || !isKeptXattr(name) {
		return vol.GetXattr(r.call, r.ino(), name)
	}
	last, err := c.askOrAssume(r, hasXattrs, func() error {
		value, err = vol.GetXattr(r.call, r.ino(), name)
		return err
	})
	if last == nil {
		return value, err
	}
	value, ok := last.xattrs[name]
	if !ok {
		return nil, lcfs.E("get attribute", lcfs.NoAttr, nil)
	}
	return value, nil
}

// listXattr is like stat, for the names of the extended attributes.
func (c *cutOff) listXattr(r *request, vol tree) (list []string, err error) {
	if r.ino() != r.conn.top {
		return vol.ListXattr(r.call, r.ino())
	}
	last, err := c.askOrAssume(r, hasXattrs, func() error {
		list, err = vol.ListXattr(r.call, r.ino())
		return err
	})
	if last != nil {
		list = slices.Collect(maps.Keys(last.xattrs))
	}
	return list, err
}

// statFS returns the figures for df at an inode. While the mount is cut off, the volume may have
// later figures than the top, from the checks that accompany writes. But it may not know the top's
// project then.
func (c *cutOff) statFS(r *request, ino lcfs.Ino) (*wire.StatFSReply, error) {
	top, last := c.lastState()
	r.brief = last != nil
	space, err := c.readSpace(r.call, r.conn, ino)
	if last == nil || !c.isCutOff() {
		return space, err
	}
	if ino == r.conn.top && top != nil && top.attr.Project() != 0 {
		return last, nil
	}
	return cmp.Or(space, last), nil
}

// readSpace returns the figures for df at an inode, and keeps those of the top.
func (c *cutOff) readSpace(ctx context.Context, conn *conn, ino lcfs.Ino) (*wire.StatFSReply, error) {
	space, err := c.vol.StatFSOf(ctx, ino)
	if err == nil && ctx.Err() == nil && ino == conn.top {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.space = space
		c.recordState()
	}
	return space, err
}
