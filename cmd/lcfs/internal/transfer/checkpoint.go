package transfer

import (
	"cmp"
	"fmt"
	"maps"
	"path"
	"slices"
	"strconv"
	"time"

	"github.com/cespare/xxhash/v2"
)

// draftLife is the time for which other copies leave a draft with a checkpoint alone.
const draftLife = 7 * 24 * time.Hour

// A checkpoint describes the synced start of a draft. It is stored as the name of an empty file:
// the draft's name, and then the fields. These are decimal, so that the name looks like that of a
// draft.
type checkpoint struct {
	user, name uint64 // the hashes of Options.User and of the target's name
	size       int64  // of the start; 0: there is no checkpoint
	content    uint64 // the hash of the start
	extents    uint64 // see draftWriter.hashExtents
}

const (
	checkpointFields = 5
	fieldDigits      = 20
)

func (p checkpoint) String() string {
	return fmt.Sprintf("%020d%020d%020d%020d%020d", p.user, p.name, p.size, p.content, p.extents)
}

// cutCheckpoint splits the name of a checkpoint's file. The name of a draft gives a zero
// checkpoint.
func cutCheckpoint(name string) (draft string, p checkpoint) {
	at := len(name) - checkpointFields*fieldDigits
	if at < 0 || !draftPattern.MatchString(name[:at]) {
		return name, checkpoint{}
	}
	var fields [checkpointFields]uint64
	for i := range fields {
		fields[i], _ = strconv.ParseUint(name[at+i*fieldDigits:][:fieldDigits], 10, 64) // a resume checks them
	}
	if size := int64(fields[2]); size > 0 {
		return name[:at], checkpoint{fields[0], fields[1], size, fields[3], fields[4]}
	}
	return name, checkpoint{}
}

// An oldDraft is a draft of another run.
type oldDraft struct {
	checkpoint
	path     string
	run      int64
	isListed bool // false: only its checkpoint is left
}

func (d *oldDraft) checkpointPath() string { return d.path + d.checkpoint.String() }

// resumable has the user's old drafts of one directory, by the hash of their target's name.
type resumable map[uint64]*oldDraft

// take returns the draft for a target's name, or nil.
func (r resumable) take(name string) *oldDraft {
	key := xxhash.Sum64String(name)
	old := r[key]
	delete(r, key)
	return old
}

// sweepDrafts removes the drafts that ended runs of the same command have left in a directory,
// except those that a copy may resume. It returns the ones that this copy may resume.
func (c *copier) sweepDrafts(dir *directory, most int) resumable {
	if c.Plan != nil || dir.isNew {
		return nil
	}
	own := resumable{}
	for _, old := range c.listOldDrafts(dir.path, most) {
		switch {
		case c.ctx.Err() != nil:
		case !c.isResumable(old):
			c.removeOldDraft(old)
		case old.user != c.hashUser():
		case own[old.name] != nil:
			c.removeOldDraft(old)
		default:
			own[old.name] = old
		}
	}
	return own
}

// limitSearch returns the most names in which a copy of these typed items looks for drafts, or 0
// for all.
func (c *copier) limitSearch(items []item) int {
	isLarge := func(it item) bool {
		info, err := c.from.stat(it.from, true)
		return err == nil && !info.IsDir() && info.Size() >= largeFile
	}
	if slices.ContainsFunc(items, isLarge) {
		return 0
	}
	return topSearch
}

func (c *copier) hashUser() uint64 { return xxhash.Sum64String(c.User) }

// listOldDrafts begins with the largest checkpoint.
func (c *copier) listOldDrafts(dir string, most int) []*oldDraft {
	found, names := map[string]*oldDraft{}, c.to.listNames(dir, most)
	if most > 0 && len(names) == most && slices.ContainsFunc(names, draftPattern.MatchString) {
		names = c.to.listNames(dir, 0) // a draft must not lack its checkpoint
	}
	for _, listed := range names {
		m := draftPattern.FindStringSubmatch(listed)
		if m == nil || m[1] != c.drafts.command || c.drafts.isOwn(listed) {
			continue
		}
		run, err := strconv.ParseInt(m[2], 16, 63)
		if err != nil {
			continue
		}
		name, p := cutCheckpoint(listed)
		if found[name] == nil {
			found[name] = &oldDraft{path: path.Join(dir, name), run: run}
		}
		if name == listed {
			found[name].isListed = true
		} else {
			found[name].checkpoint = p
		}
	}
	return slices.SortedFunc(maps.Values(found), func(a, b *oldDraft) int { return cmp.Compare(b.size, a.size) })
}

func (c *copier) isResumable(old *oldDraft) bool {
	if old.size == 0 || !old.isListed {
		return false
	}
	info, err := c.to.Lstat(old.checkpointPath())
	return err != nil || time.Since(info.ModTime()) < draftLife // a live run has just renamed it
}

// removeOldDraft leaves the draft of a live run. A draft that stays only takes space, so errors do
// not count.
func (c *copier) removeOldDraft(old *oldDraft) {
	if old.isListed && c.to.isAbandoned(old) {
		old.isListed = c.to.Remove(old.path) != nil
	}
	if old.size > 0 && !old.isListed {
		_ = c.to.Remove(old.checkpointPath())
	}
}
