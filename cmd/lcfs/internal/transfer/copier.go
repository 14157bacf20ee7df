package transfer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/text/unicode/norm"

	"lcfs/pkg/platform"
)

const (
	workers   = 16      // files at a time
	maxPath   = 1 << 14 // bytes; it ends the descent into a directory that contains itself
	topSearch = 10_000  // names that are searched for old drafts, where the copy adds only a few
)

// A source is the side that a copy reads. Its paths have slashes.
type source interface {
	// stat follows a link at the end of the path only with follow, and so does open.
	stat(path string, follow bool) (fs.FileInfo, error)
	open(path string, follow bool) (sourceFile, error)
	readLink(path string) (string, error)
	list(dir string) ([]fs.DirEntry, error)
}

// Options say how to copy. The zero value is valid.
type Options struct {
	IgnoreTimes bool   // also copy the files with equal size and time
	System      string // as runtime.GOOS; it decides the rules for local names
	User        string // a copy resumes only the drafts of this user
	// HasLosses reports whether the volume may have chunks that cannot be read. A put then skips
	// only the files that can be read. It may be nil.
	HasLosses func() bool
	// LeaveOut gets each source that is not copied, one call at a time.
	LeaveOut func(path string, why error)
	// KeepDraft gets each draft that stays for the next run, one call at a time. It may be nil.
	KeepDraft func(source, draft string)
	// MayReplace decides about each source whose target is newer, one call at a time. An error
	// leaves the source out. If it is nil, the copy replaces such a target.
	MayReplace func(Conflict) (bool, error)
	// Plan makes the copy a dry run, which changes nothing. It gets each step, one call at a time.
	Plan    func(Step)
	Exclude []Pattern
	Counts  *Counts

	place string // the top of the target, as the user has typed it
}

// Counts is the progress of a copy.
type Counts struct {
	Copied, Unchanged, LeftOut atomic.Int64 // files and links; LeftOut also counts directories
	Bytes                      atomic.Int64 // in the copied files
	Read                       atomic.Int64 // bytes so far
	Begun                      atomic.Int64 // bytes in the files that the copy has opened, less Resumed
	Resumed                    atomic.Int64 // bytes that earlier runs have copied
	Undated                    atomic.Int64 // copies whose time or permissions the disk has refused

	target atomic.Pointer[volumeTarget] // of a put
	sent   atomic.Int64                 // the last result of Sent
}

// Sent returns how many of the bytes read so far have reached the target, at least. One goroutine
// at a time may call it.
func (c *Counts) Sent() int64 {
	sent := c.Read.Load()
	if t := c.target.Load(); t != nil {
		sent = max(sent-t.volume.UnsentBytes(), c.sent.Load())
	}
	c.sent.Store(sent)
	return sent
}

// A directory is a directory of the target.
type directory struct {
	path  string
	isNew bool // this copy has created it
	names nameList
}

// An item is a name of the source, and its place in the target.
type item struct {
	from  string
	typed bool // the user has typed from, so a link there counts as its file
	dir   *directory
	name  string

	tops       []string // the spellings of the typed source at or above from
	below      string   // the rest of from
	isOnlyForm bool     // no other source for dir has this name in another Unicode form

	resumable *oldDraft // or nil
}

func (it item) to() string { return path.Join(it.dir.path, it.name) }

// createdDir is a directory that gets its time and permissions after its content.
type createdDir struct {
	item
	perm     fs.FileMode
	modified time.Time
}

type copier struct {
	Options
	from       source
	to         target
	fromSystem string          // Options.System for a put, else ""
	ctx        context.Context // its cause is the error that has ended the copy
	stop       context.CancelCauseFunc
	queue      chan item
	written    chan draft // nil if the target needs no batches
	drafts     draftNames
	created    []createdDir

	top      string // the copy of the typed directory that the walk is in
	topInode uint64

	hasOneSource bool

	reporting sync.Mutex
}

func newCopier(ctx context.Context, from source, to target, drafts draftNames, o Options) *copier {
	c := &copier{Options: o, from: from, to: to, drafts: drafts, queue: make(chan item, workers)}
	c.Counts = cmp.Or(c.Counts, &Counts{})
	c.ctx, c.stop = context.WithCancelCause(ctx)
	return c
}

// copyAll copies the sources that the user has typed into the top of the target.
func (c *copier) copyAll(top *directory, items []item) error {
	defer c.stop(nil)
	var working, publishing sync.WaitGroup
	if c.written != nil {
		publishing.Go(c.publishBatches)
	}
	for range workers {
		working.Go(c.copyQueued)
	}
	var drafts resumable
	if items[0].name != "." { // otherwise copyDir does that
		drafts = c.sweepDrafts(top, c.limitSearch(items))
	}
	c.walkTyped(items, drafts)
	close(c.queue)
	working.Wait()
	if c.written != nil {
		close(c.written)
	}
	publishing.Wait()
	for _, d := range slices.Backward(c.created) {
		c.report(d.item, c.finishDir(d))
	}
	return context.Cause(c.ctx)
}

func (c *copier) walkTyped(items []item, drafts resumable) {
	taken, excluded := map[string]bool{}, 0
	c.markOnlyForms(items)
	c.hasOneSource = len(items) == 1
	for _, it := range items {
		it.name, it.tops = c.composeName(it, nil), c.listSpellings(it.from)
		switch info, err := c.from.stat(it.from, true); {
		case err != nil:
			c.report(it, err)
		case c.isExcluded(it, info.IsDir()):
			excluded++
		case it.name == "." && len(items) > 1: // its names might meet those of the others
			c.report(it, errors.New("the content of a directory must be the only source"))
		case taken[it.name]:
			c.report(it, errors.New("an earlier source has the same name"))
		default:
			taken[it.name], it.resumable = true, drafts.take(it.name)
			c.walk(it, info.IsDir())
		}
	}
	if excluded == len(items) {
		c.stop(errAllExcluded)
	}
}

func (c *copier) walk(it item, isDir bool) {
	err := c.to.checkName(it.name)
	if name := path.Base(it.from); err == nil && c.fromSystem == "windows" && name != ".." && name != "/" {
		err = checkLocalName(c.fromSystem, name) // WSL makes such names, and an open would get another file
	}
	switch {
	case c.ctx.Err() != nil:
	case err != nil:
		c.report(it, err)
	case len(it.to()) > maxPath:
		c.report(it, syscall.ENAMETOOLONG)
	case isDir:
		c.report(it, c.copyDir(it))
	default:
		c.queue <- it
	}
}

func (c *copier) copyDir(it item) error {
	info, err := c.from.stat(it.from, it.typed)
	if err != nil {
		return err
	}
	if !it.typed && c.isTarget(it.from, info) {
		return errors.New("it is the target of this copy")
	}
	dir, err := c.enterDir(it, info)
	if err != nil {
		return err
	}
	if it.typed && c.Plan == nil {
		top, _ := c.to.Lstat(dir.path) // without it, maxPath ends the descent
		c.top, c.topInode = dir.path, inodeOf(top)
	}
	drafts := c.sweepDrafts(dir, 0)
	entries, err := c.from.list(it.from) // after an error, some may be there
	taken := map[string]bool{}
	for _, e := range entries {
		if c.fromSystem == "darwin" {
			taken[e.Name()] = true
		}
	}
	forms := countForms(entries)
	for _, e := range entries {
		below := item{from: joinTyped(it.from, e.Name()), dir: dir, name: e.Name(), tops: it.tops,
			below: it.below + "/" + e.Name(), isOnlyForm: forms.isOnly(e.Name())}
		if !c.isClutter(e) && !c.isExcluded(below, e.IsDir()) {
			below.name = c.composeName(below, taken)
			below.resumable = drafts.take(below.name)
			c.walk(below, e.IsDir())
		}
	}
	if err != nil {
		return err
	}
	for _, old := range drafts { // their sources are gone, or excluded
		c.removeOldDraft(old)
	}
	return nil
}

// isClutter reports whether lcfs or the source's system has made an entry for its own use.
func (c *copier) isClutter(e fs.DirEntry) bool {
	switch {
	case draftPattern.MatchString(e.Name()):
		return true
	case c.fromSystem == "darwin":
		return isFinderFile(e.Name())
	}
	return c.fromSystem == "windows" && platform.IsSystemJunction(e)
}

// markOnlyForms compares the typed names with one another, and with their neighbours in the source.
func (c *copier) markOnlyForms(items []item) {
	typed, neighbours := formCounts{}, map[string]formCounts{}
	for _, it := range items {
		typed.add(it.name)
	}
	for i, it := range items {
		if c.fromSystem != "" || !hasForms(it.name) {
			continue
		}
		dir := path.Dir(strings.TrimRight(it.from, "/"))
		if neighbours[dir] == nil {
			entries, err := c.from.list(dir)
			if err != nil {
				continue
			}
			neighbours[dir] = countForms(entries)
		}
		items[i].isOnlyForm = typed.isOnly(it.name) && neighbours[dir].isOnly(it.name)
	}
}

// isTarget reports whether a directory of the source is the top of its own copy, as one side is a
// mount of the other. Two disks may have the same number, so a draft decides.
func (c *copier) isTarget(dir string, info fs.FileInfo) bool {
	if c.topInode == 0 || inodeOf(info) != c.topInode {
		return false
	}
	name := c.drafts.next()
	if c.to.Symlink("probe", path.Join(c.top, name)) != nil {
		return false
	}
	_, err := c.from.stat(joinTyped(dir, name), false)
	_ = c.to.Remove(path.Join(c.top, name)) // otherwise the next copy does
	return err == nil
}

// composeName returns the name under which a file of a Mac goes into the volume: the composed one,
// which people type on other systems. A name stays as it is if the target has it already, or if
// another file takes the composed one.
func (c *copier) composeName(it item, taken map[string]bool) string {
	if c.fromSystem != "darwin" {
		return it.name
	}
	composed := norm.NFC.String(it.name)
	if composed == it.name || taken[composed] {
		return it.name
	}
	if old, err := c.to.inspect(it); old != nil || err != nil {
		return it.name
	}
	if taken != nil {
		taken[composed] = true
	}
	return composed
}

// enterDir finds or creates the directory for a directory of the source.
func (c *copier) enterDir(it item, info fs.FileInfo) (*directory, error) {
	old, err := c.to.inspect(it)
	if err == nil && old == nil {
		if c.Plan != nil {
			c.planStep(it, NewDir, 0)
			return &directory{path: it.to(), isNew: true}, nil
		}
		if err = c.to.makeDir(it, info.Mode().Perm()|0o700); err == nil {
			c.created = append(c.created, createdDir{it, info.Mode().Perm(), info.ModTime()})
			return &directory{path: it.to(), isNew: true}, nil
		}
		if errors.Is(err, fs.ErrExist) { // another program was faster, or the name means another one
			it.dir = &directory{path: it.dir.path}
			old, err = c.to.inspect(it)
		}
	}
	if err != nil {
		return nil, err
	}
	if old == nil || !old.IsDir() {
		return nil, errors.New("the target has a file or a link with this name")
	}
	isLocal := c.fromSystem == "" && c.System != "windows"
	needsRight := isLocal && (old.Mode()|info.Mode())&0o200 == 0
	if needsRight && c.Plan == nil && c.to.Chmod(it.to(), old.Mode()|0o700) == nil {
		c.created = append(c.created, createdDir{item: it, perm: old.Mode().Perm()}) // read-only, as its source
	}
	return &directory{path: it.to()}, nil
}

func (c *copier) finishDir(d createdDir) error {
	err := c.skipRefusal(c.to.Chtimes(d.to(), time.Time{}, d.modified))
	if added := 0o700 &^ d.perm; err == nil && added != 0 && c.System != "windows" {
		var is fs.FileInfo
		if is, err = c.to.Lstat(d.to()); err == nil {
			err = c.skipRefusal(c.to.Chmod(d.to(), is.Mode()&^added))
		}
	}
	return err
}

// report leaves an item out for an error, or ends the copy if all other items would fail, too.
func (c *copier) report(it item, err error) {
	switch {
	case err == nil, c.ctx.Err() != nil:
	case isTargetFull(err), platform.IsErrno(err, syscall.EROFS):
		c.stop(fmt.Errorf("%s: %w", it.from, withoutPath(err)))
	default:
		c.reporting.Lock()
		defer c.reporting.Unlock()
		if c.Counts.LeftOut.Add(1); c.LeaveOut != nil {
			c.LeaveOut(it.from, withoutPath(err))
		}
	}
}

func isTargetFull(err error) bool {
	return platform.IsErrno(err, syscall.ENOSPC) || platform.IsErrno(err, syscall.EDQUOT)
}
