package fusefs

import (
	"bytes"
	"context"
	"encoding/gob"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"lcfs/fs/internal/activity"
	"lcfs/fs/internal/caller"
	"lcfs/fs/internal/snapshotfs"
	"lcfs/fs/internal/waits"
	"lcfs/internal/top"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/tally"
)

// The values of these queries are types of package top, in gob. A program in a container gets
// EACCES: it must not learn of the machine's programs, or of other machines.
const (
	querySample = "system.lcfs.top"   // a Ticket; only at the top
	queryReport = querySample + "."   // with the ticket's number: a Report, or EAGAIN if the sample is gone
	queryLocks  = "system.lcfs.locks" // FileLocks

	maxXattr = 64 << 10 // XATTR_SIZE_MAX
)

// Viewer is the user who asks for a report.
type Viewer struct {
	User *snapshotfs.User // nil for root
	// GuessName returns the name under which the kernel knows a directory, or "".
	GuessName func(dir lcfs.Ino) string
}

// Reporter adds the leader's knowledge to the answers. Its methods return within seconds.
type Reporter interface {
	// CompleteReport adds the paths, the contested directories and the rivals.
	CompleteReport(context.Context, *top.Report, Viewer)
	ListLocks(context.Context, lcfs.Ino) *top.FileLocks
	// DirOf returns the directory whose lease covers a cached inode, or 0. It sends no request.
	DirOf(lcfs.Ino) lcfs.Ino
}

func isTopQuery(name string) bool {
	return name == querySample || name == queryLocks || strings.HasPrefix(name, queryReport)
}

func (fs *filesystem) answerTopQuery(r *request, name string) error {
	r.kind = tally.None
	r.sampled.Store(false)
	uid, isKnown := r.knownSenderUID()
	isMisplaced := name != queryLocks && r.ino() != r.conn.top
	if !isKnown || isMisplaced || caller.IsInContainer(r.thread) {
		return unix.EACCES
	}
	var answer any
	switch name {
	case querySample:
		answer = fs.monitor.Request()
	case queryLocks:
		answer = &top.FileLocks{}
		if !snapshotfs.IsNode(r.ino()) {
			answer = fs.reporter.ListLocks(r.call, r.ino())
		}
	default:
		number, _ := strconv.ParseUint(strings.TrimPrefix(name, queryReport), 10, 64)
		sample, err := fs.monitor.Await(r.call, number)
		if err != nil {
			return unix.EAGAIN
		}
		report := sample.Report(uid)
		viewer := Viewer{GuessName: fs.places.nameOf}
		if user := r.storedUser(uid); !report.AllUsers && user.UID != 0 {
			viewer.User = &user
		}
		fs.reporter.CompleteReport(r.call, report, viewer)
		answer = report
	}
	var value bytes.Buffer
	err := gob.NewEncoder(&value).Encode(answer)
	return r.answerXattr(value.Bytes(), err)
}

// noteActivity records the waits of a request that has ended, and counts it in a running sample.
func (fs *filesystem) noteActivity(r *request, hasWaited bool, status fuse.Status) {
	if hasWaited {
		r.conn.tally.AddLeaseWait(r.clock.Read()[waits.Lease])
	}
	if !fs.monitor.IsSampling() || !r.sampled.Swap(false) {
		return
	}
	c := fs.describeCall(r.call)
	if !hasWaited {
		c.Clock = nil
	}
	c.Read, c.Written = r.countBytes(status)
	fs.monitor.Add(c)
}

func (fs *filesystem) describeCall(c *call) activity.Call {
	return activity.Call{Thread: c.thread, UID: c.uid, Dir: fs.reporter.DirOf(c.target), Clock: &c.clock}
}

// listWaitingCalls is the activity.Source of the mount.
func (fs *filesystem) listWaitingCalls(c *conn) (all []activity.Call) {
	for _, w := range c.listWaiting() {
		if w.sampled.Load() && !w.answered.Load() {
			all = append(all, fs.describeCall(w))
		}
	}
	return all
}

// ReadReport waits for a sample of the mount at point, and returns its report. The errors are those
// of the kernel, and that of ctx.
func ReadReport(ctx context.Context, point string) (*top.Report, error) {
	for {
		ticket, err := readValue[top.Ticket](point, querySample)
		if err != nil {
			return nil, os.NewSyscallError("getxattr", err)
		}
		select {
		case <-time.After(ticket.Wait):
		case <-ctx.Done():
			return nil, ctx.Err()
		}
		report, err := readValue[top.Report](point, queryReport+strconv.FormatUint(ticket.Number, 10))
		if err != unix.EAGAIN {
			return report, os.NewSyscallError("getxattr", err)
		}
	}
}

// ReadLocks returns the locks on a file in a mount. It follows no symbolic link at the end of path.
func ReadLocks(path string) (*top.FileLocks, error) {
	locks, err := readValue[top.FileLocks](path, queryLocks)
	return locks, os.NewSyscallError("getxattr", err)
}

func readValue[T any](path, name string) (*T, error) {
	value := make([]byte, maxXattr)
	n, err := getValue(path, name, value)
	if err != nil {
		return nil, err
	}
	answer := new(T)
	return answer, gob.NewDecoder(bytes.NewReader(value[:n])).Decode(answer)
}
