package transfer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"path"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"lcfs/pkg/platform"
)

// A batch ends at the first of these limits.
const (
	batchFiles = 2048
	batchBytes = 256 << 20 // a draft and the file that it replaces both take room
	batchTime  = 2 * time.Second
)

var errNotResumable = errors.New("the old draft cannot be resumed")

// commonRoot has the methods of os.Root that a copy uses on both sides.
type commonRoot interface {
	Lstat(path string) (fs.FileInfo, error)
	Readlink(path string) (string, error)
	Symlink(link, path string) error
	Chmod(path string, mode fs.FileMode) error
	Chtimes(path string, accessed, modified time.Time) error
	Remove(path string) error
	Rename(from, to string) error
	WriteFile(path string, content []byte, perm fs.FileMode) error
}

// A target is the side that a copy writes. Its paths have slashes, and begin at the directory that
// the user has chosen.
type target interface {
	commonRoot

	// Lchtimes is Chtimes for a draft that is a link.
	Lchtimes(path string, accessed, modified time.Time) error
	checkName(name string) error
	// inspect describes the file that has exactly the item's name, or returns nil.
	inspect(item) (fs.FileInfo, error)
	// isReadable reports whether the bytes of the item's file are still there.
	isReadable(item) bool
	makeDir(it item, perm fs.FileMode) error
	// createDraft uses perm unless the draft replaces a regular file.
	createDraft(d draft, perm fs.FileMode) (draftFile, error)
	// adoptDraft is createDraft for a draft that begins with the start of old. It fails if old has
	// another owner or other permissions than a new draft. No other process writes to the result.
	adoptDraft(d draft, perm fs.FileMode, old *oldDraft) (draftFile, error)
	// sync makes all closed drafts durable.
	sync() error
	// checkRun fails if this run has lost its drafts, as after a long sleep.
	checkRun() error
	// rename gives a draft the access rights of the file that has its name now, and that name.
	// It may return an overtakenError.
	rename(draft) error

	// listNames returns the names in a directory: all, or with most > 0 that many.
	listNames(dir string, most int) []string
	// isAbandoned reports whether the process behind a draft has ended.
	isAbandoned(*oldDraft) bool
}

// A draftFile is an open draft.
type draftFile interface {
	io.ReaderAt
	io.WriterAt
	io.Closer
	Stat() (fs.FileInfo, error)
	Sync() error
	Truncate(size int64) error
}

// A draft is a file or link under its hidden name.
type draft struct {
	item
	path     string
	old      fs.FileInfo // the file that it replaces, or nil
	isLink   bool
	size     int64
	modified time.Time // of the source; zero for a stream

	checkpointPath string // "" without a checkpoint
}

func (d draft) replacesFile() bool { return d.old != nil && d.old.Mode().IsRegular() }

var draftPattern = regexp.MustCompile(`^(\.lcfs-(?:get|put)-)([0-9a-f]{16})-[0-9]+$`)

// draftNames names the drafts of one run: the command, a random number of the run, and a count.
type draftNames struct {
	command string
	run     int64
	count   *atomic.Int64
}

func newDraftNames(command string) draftNames {
	return draftNames{".lcfs-" + command + "-", rand.Int64N(1 << 62), &atomic.Int64{}}
}

func (n draftNames) next() string { return n.prefix() + strconv.FormatInt(n.count.Add(1), 10) }

func (n draftNames) prefix() string { return fmt.Sprintf("%s%016x-", n.command, n.run) }

func (n draftNames) isOwn(name string) bool {
	return strings.HasPrefix(name, n.command) && strings.HasPrefix(name, n.prefix())
}

// handOver gives a complete draft its name, at once or with the next batch.
func (c *copier) handOver(d draft) {
	if c.written != nil {
		c.written <- d
	} else {
		c.publish(d)
	}
}

// publishBatches syncs and renames the written drafts, until there are no more.
func (c *copier) publishBatches() {
	var failed error // the drafts that were open during a failed sync may have lost bytes, too
	for first := range c.written {
		batch := c.gatherBatch(first)
		if failed == nil {
			failed = c.to.sync()
		}
		if failed != nil {
			c.stop(failed)
		}
		for _, d := range batch {
			if failed != nil {
				c.giveUpDraft(d, failed)
			} else {
				c.publish(d)
			}
		}
	}
}

func (c *copier) gatherBatch(first draft) []draft {
	batch, size, late := []draft{first}, first.size, time.After(batchTime)
	for len(batch) < batchFiles && size < batchBytes {
		select {
		case d, more := <-c.written:
			if !more {
				return batch
			}
			batch, size = append(batch, d), size+d.size
		case <-late:
			return batch
		}
	}
	return batch
}

func (c *copier) publish(d draft) {
	isDeclined, err := c.renameDraft(d)
	switch {
	case isDeclined && c.ctx.Err() == nil:
		c.removeDraft(d)
	case isDeclined || err != nil:
		c.giveUpDraft(d, err)
	default:
		c.removeCheckpoint(d)
		c.Counts.Copied.Add(1)
		c.Counts.Bytes.Add(d.size)
	}
	c.report(d.item, err)
}

// giveUpDraft removes the draft of a failed copy, unless the next run may resume it.
func (c *copier) giveUpDraft(d draft, why error) {
	needsSpace := isTargetFull(why) || isTargetFull(context.Cause(c.ctx))
	cannotSucceed := why == errChanged || why == errNotResumable || platform.IsErrno(why, syscall.EFBIG)
	if d.checkpointPath == "" || needsSpace || cannotSucceed {
		c.removeDraft(d)
		return
	}
	c.reporting.Lock()
	defer c.reporting.Unlock()
	if c.KeepDraft != nil {
		c.KeepDraft(d.from, path.Join(c.place, d.path))
	}
}

// removeDraft leaves the draft to the next copy after an error, and so does removeCheckpoint.
func (c *copier) removeDraft(d draft) {
	_ = c.to.Remove(d.path)
	c.removeCheckpoint(d)
}

func (c *copier) removeCheckpoint(d draft) {
	if d.checkpointPath != "" {
		_ = c.to.Remove(d.checkpointPath)
	}
}
