package fusefs

import (
	"strings"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"lcfs/pkg/lcfs"
)

// The kernel checks permissions with the same requests that stat and ls -l send. So a mount that is
// cut off lets programs pass the top with its last known rights, which another mount may have
// changed. The next request of such a program waits until the mount has read the top again. If the
// rights differ, the request gets ESTALE, and the kernel repeats the call with the current rights.

// recheckSeconds is how long a rightsRecheck lasts while the masters answer.
const recheckSeconds = 10

// rightsRecheck catches the requests that reach the mount after the rights have proved outdated,
// although the kernel has checked them before. A lookup may have waited in the kernel behind
// another one. And without a further check, a second lookup follows a failed one of a cached name,
// and a CREATE follows the lookup of a free name. So the kernel may cache nothing new during a
// recheck: each permission check then reaches the mount, and a thread that has not asked for the
// top's attributes has had none.
type rightsRecheck struct {
	checked map[uint32]bool // the threads that have got the new attributes; hidden ones share 0
	seconds int
}

// assumeState returns the last state for an answer.
func (c *cutOff) assumeState() *topState {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.assumed == 0 {
		c.assumed = c.top.rights
		c.recordAssumedRights()
	}
	return c.top
}

func (c *cutOff) assumedRights() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.assumed
}

// checkAssumedRights is called with mu held after each read of the top.
func (c *cutOff) checkAssumedRights(conn *conn) {
	if c.assumed == 0 {
		return
	}
	if c.assumed != c.top.rights {
		c.assumed, c.recheck = c.top.rights, &rightsRecheck{checked: map[uint32]bool{}}
		conn.uncached.Store(true)
	}
	if !c.isCutOff() { // otherwise the read may be older than the outage
		c.assumed = 0
	}
	c.recordAssumedRights()
}

// noteCheck is called before a thread gets the top's attributes. assumed is nil if they have just
// been read.
func (c *cutOff) noteCheck(thread uint32, assumed *topState) {
	c.mu.Lock()
	defer c.mu.Unlock()
	isCurrent := assumed == nil || assumed.rights == c.top.rights
	if c.recheck != nil && isCurrent {
		c.recheck.checked[thread] = true
	}
}

// advanceRecheck counts a second of the recheck, and ends it after the last one.
func (c *cutOff) advanceRecheck(conn *conn) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.recheck == nil {
		return
	}
	if c.recheck.seconds++; c.recheck.seconds > recheckSeconds {
		c.recheck = nil
		conn.uncached.Store(false)
		c.recordAssumedRights()
	}
}

// confirmRights returns ESTALE if the kernel may have admitted a request with outdated rights of
// the top. It waits for the masters if only they can tell.
func (c *cutOff) confirmRights(r *request) error {
	// a request that may be done has passed this check in the previous process
	if r.mayBeDone || !r.needsRightsOfTop() {
		return nil
	}
	if err := c.compareRights(r, c.assumedRights()); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	isOpening := r.opcode == opLookup || r.opcode == opCreate
	if isOpening && c.recheck != nil && !c.recheck.checked[r.thread] {
		return unix.ESTALE
	}
	return nil
}

// adjustRefusal returns the answer for a request that confirmRights has refused. mkdir, mknod,
// symlink and link do not start over if the lookup of the new name gets ESTALE. So a lookup may
// learn that its name is free; the kernel checks the rights again before these calls create it.
func (fs *filesystem) adjustRefusal(r *request, refusal error) error {
	if r.opcode != opLookup || refusal != unix.ESTALE {
		return refusal
	}
	name := nameAfter[fuse.InHeader](r)
	if _, isHidden := fs.syncer.findHiddenName(r, name); isHidden || fs.snapshots.IsHiddenName(r.call, name) {
		return refusal
	}
	if _, err := fs.vol.Lookup(r.call, r.ino(), name); lcfs.KindOf(err) == lcfs.NotFound {
		return err
	}
	return refusal
}

// compareRights returns ESTALE unless the top still has the assumed rights, or these are 0.
func (c *cutOff) compareRights(r *request, assumed uint64) error {
	if assumed == 0 {
		return nil
	}
	if _, err := c.readTop(r.call, r.conn); err != nil {
		return err
	}
	if top, _ := c.lastState(); top.rights != assumed {
		return unix.ESTALE
	}
	return nil
}

// needsRightsOfTop reports whether the kernel checks the top's rights before it sends the request.
// It leaves out the open of df; see prepareOpen.
func (r *request) needsRightsOfTop() bool {
	if r.ino() != r.conn.top {
		isRename := r.opcode == opRename || r.opcode == opRename2
		return isRename && argsOf[fuse.RenameIn](r).Newdir == fuse.FUSE_ROOT_ID
	}
	switch operations[r.opcode].name {
	case "lookup":
		name := nameAfter[fuse.InHeader](r)
		return name != "." && name != ".." // see lookupByNumber
	case "getxattr":
		return strings.HasPrefix(nameAfter[fuse.GetXAttrIn](r), "user.")
	case "opendir":
		return argsOf[fuse.OpenIn](r).Flags&unix.O_DIRECTORY != 0
	case "setattr", "setxattr", "removexattr", "create", "tmpfile", "mknod", "mkdir", "symlink", "link", "unlink",
		"rmdir", "rename":
		return true
	}
	return false
}

// prepareOpen returns the project of a directory that a request opens. df opens its argument, so
// the open of the top does not wait, unless it has O_DIRECTORY as in opendir(3). prepareOpen then
// also returns the assumed rights, which confirmListing compares.
func (c *cutOff) prepareOpen(r *request) (project lcfs.ProjectID, assumed uint64) {
	if r.ino() == r.conn.top {
		if top, _ := c.lastState(); top != nil {
			return top.attr.Project(), c.assumedRights()
		}
	}
	return c.vol.FindProject(r.call, r.ino()), 0
}

// confirmListing is like confirmRights, for a handle that the kernel may have opened with assumed
// rights. The kernel cannot repeat that open, so the program gets the error. The caller holds h.mu.
func (c *cutOff) confirmListing(r *request, h *dirHandle) error {
	if err := c.compareRights(r, h.assumed); err != nil {
		return err
	}
	h.assumed = 0
	clear(h.record.Body())
	return nil
}
