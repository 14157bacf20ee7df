package fusefs

import (
	"sync/atomic"

	"golang.org/x/sys/unix"

	"lcfs/fs/internal/ops"
	"lcfs/pkg/lcfs"
)

// cutOff records whether no master has answered for long. Programs that use files wait then. But
// df, or a listing of the mount point's parent directory, needs only the attributes of the mount
// point. Such requests get the last known attributes.
type cutOff struct {
	now  atomic.Bool
	root atomic.Pointer[ops.Attr] // the root's last attributes; nil: none were read yet
}

// update is called every second; now says whether the mount is cut off.
func (c *cutOff) update(now bool, conn *conn) {
	c.now.Store(now)
	if now {
		conn.cancelBriefCalls()
	}
}

// stat returns the attributes that a request asks for. vol is the tree that has the inode.
func (c *cutOff) stat(r *request, vol tree) (ops.Attr, error) {
	if r.ino() != r.conn.top {
		return vol.GetAttr(r.call, r.ino())
	}
	known := c.root.Load()
	if c.now.Load() && known != nil {
		return *known, nil
	}
	r.brief = true
	a, err := vol.GetAttr(r.call, r.conn.top)
	if err == nil {
		last := a
		last.Trust = 0
		c.root.Store(&last)
	} else if c.now.Load() && known != nil {
		return *known, nil
	}
	return a, c.adjustError(err)
}

// adjustError returns the error of a brief request: EIO if the request was ended because no master
// answers.
func (c *cutOff) adjustError(err error) error {
	if lcfs.KindOf(err) == lcfs.Interrupted && c.now.Load() {
		return unix.EIO
	}
	return err
}
