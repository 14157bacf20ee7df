package csi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"lcfs/cmd/lcfs/internal/daemon"
	"lcfs/cmd/lcfs/internal/treecopy"
	"lcfs/fs"
	"lcfs/pkg/lcfs"
)

// order describes an entry to make.
type order struct {
	record
	in   folder
	size sizeRange // of a volume
	job  *job
	// of the source, as far as the masters know
	files int64
}

// buildEntry makes an entry unless its name is taken, and returns when the name is durable.
func (c *controller) buildEntry(ctx context.Context, o order) error {
	in, err := c.store.createFolder(o.in)
	if err != nil {
		return retryableUnlessFinal(err)
	}
	defer in.Close()
	id := idForName(o.Name)
	draft, err := in.Draft(ctx, id, nil)
	if errors.Is(err, unix.EEXIST) {
		return c.syncPublishedName(in, id) // an earlier driver may have died before it
	} else if err != nil {
		return retryableUnlessFinal(err)
	}
	if err = c.reuseEarlierCut(in, &o); err == nil {
		err = c.fillDraft(ctx, in, draft.Name, o)
	}
	if err == nil {
		_ = c.Fault.At("csi.filled")
		err = retryableError(draft.Publish())
	}
	if err != nil {
		keep := c.isTransient(err) && c.store.mayHaveNote(in, id)
		_ = c.discardDraft(context.WithoutCancel(ctx), in, id, draft, keep) // the sweeper tries again
		return err
	}
	_ = c.Fault.At("csi.published")
	c.Log.Info(o.in.noun()+" made", "id", id)
	return c.syncPublishedName(in, id)
}

// syncPublishedName makes the name of an entry durable, and then removes the note of its cut.
func (c *controller) syncPublishedName(in *treecopy.Dir, id string) error {
	err := in.Sync()
	if err == nil && c.store.mayHaveNote(in, id) {
		err = removeNote(in, id)
	}
	return retryableError(err)
}

// reuseEarlierCut replaces the record of an order by the note of an earlier try, if there is one.
func (c *controller) reuseEarlierCut(in *treecopy.Dir, o *order) error {
	noted, err := c.store.loadNote(in, idForName(o.Name))
	switch {
	case isMissing(err) && o.Cut == "":
		return nil
	case err != nil: // the snapshot may have been deleted since the sweeper has read the note
		return retryableError(err)
	}
	o.record = noted.record
	if err = c.store.checkCut(o.record); err == nil {
		o.job.announceCut(o.record)
	}
	return err
}

// isTransient reports whether another try may succeed where a job has failed.
func (c *controller) isTransient(err error) bool {
	return c.life.Err() != nil || statusOf(err).Code() == codes.Unavailable
}

// discardDraft also drops the temporary snapshot that a failed or killed job may have left, unless
// the next try has to keep that cut.
func (c *controller) discardDraft(ctx context.Context, in *treecopy.Dir, id string, draft *treecopy.Draft,
	keep bool) error {
	if p, err := c.store.findProcess(ctx); err == nil && !keep {
		if tag, err := temporarySnapshotTag(in, id); err == nil {
			_ = p.client.DropTemporarySnapshot(ctx, p.request, tag) // there may be none; that of another mount expires
		}
	}
	return draft.Discard()
}

// retryableUnlessFinal is retryableError, but keeps the code of an error that a repetition cannot
// mend.
func retryableUnlessFinal(err error) error {
	if statusOf(err).Code() == codes.Internal {
		return retryableError(err)
	}
	return err
}

// fillDraft makes a complete and durable entry under a hidden name.
func (c *controller) fillDraft(ctx context.Context, in *treecopy.Dir, name string, o order) error {
	p, err := c.store.findProcess(ctx)
	if err != nil {
		return err
	}
	// a sync that ends with its job would fail the other jobs
	sync := c.syncs.beginJob(func(context.Context) error { return p.client.Sync(c.life, p.request) })
	_, sourceID := o.source()
	if sourceID != "" && o.Cut == "" {
		if err := c.checkSource(ctx, p, &o); err != nil {
			return err
		}
	}
	if err := makeDir(in, name); err != nil {
		return err
	}
	d, err := in.Dir(name)
	if err != nil {
		return err
	}
	defer d.Close()
	rules := o.Rules
	rules.Files = nil // the limits come last, as the source may grow beyond them meanwhile
	project, err := p.createProject(ctx, d, rules)
	if err != nil {
		return err
	}
	_ = c.Fault.At("csi.drafted")
	if o.Cut == "" {
		o.Version, o.Driver, o.Created = recordVersion, c.Name, time.Now().UTC()
	}
	if sourceID != "" {
		if p.client.MayLoseRule(ctx, p.request) {
			c.Log.Warn(daemon.LostRuleWarning, "id", idForName(o.Name), "source", sourceID)
		}
		if err := c.copySource(ctx, p, sync, in, d, &o); err != nil {
			return err
		}
	}
	if o.in == volumes {
		quota := o.size.chooseQuota(o.Bytes)
		if err := p.client.SetProject(ctx, p.request, project,
			fs.ProjectChange{Bytes: &quota, Files: o.Rules.Files}); err != nil {
			return err
		}
	}
	o.Cut = ""
	return cmp.Or(writeRecord(d, o.record), sync(ctx))
}

// checkSource refuses an order that cannot succeed, and gives a snapshot the replicas of its
// volume: a chunk that both share gets the higher number.
func (c *controller) checkSource(ctx context.Context, p *process, o *order) error {
	in, id := o.source()
	source, err := c.store.loadWith(c.store.loadListed, in, id)
	if err != nil {
		return err
	} else if source.Cut != "" {
		return status.Errorf(codes.Unavailable, "the snapshot %s is not ready to use", id)
	}
	if o.in == snapshots {
		o.Rules.Replicas = source.Rules.Replicas
	}
	projects, err := p.listProjects(ctx)
	if err != nil {
		return err
	}
	project, ok := projects[source.top]
	switch o.files = project.Files.Used; {
	case ok && !project.Snapshots:
		return status.Errorf(o.uncopyableCode(), "the %s %s cannot be copied, because its snapshots are off; "+
			"turn them on with 'lcfs project set'", in.noun(), id)
	case o.in == volumes && project.Bytes.Used > o.size.chooseQuota(project.Bytes.Used):
		return status.Errorf(codes.OutOfRange, "the %s %s holds %d bytes; ask for at least that size", in.noun(), id,
			project.Bytes.Used)
	}
	return nil
}

// uncopyableCode returns the code that the specification wants for a source that cannot be copied.
func (o *order) uncopyableCode() codes.Code {
	if o.in == volumes {
		return codes.InvalidArgument
	}
	return codes.FailedPrecondition
}

// temporarySnapshotTag returns the tag of the temporary snapshot for an entry. The lock of the
// entry's draft guards the tag.
func temporarySnapshotTag(in *treecopy.Dir, id string) (string, error) {
	st, err := stat(in)
	return fmt.Sprintf("csi/%d/%s", st.Ino, id), err
}

// copySource fills the data directory in draft, and notes the moment and the size in the order.
func (c *controller) copySource(ctx context.Context, p *process, sync func(context.Context) error,
	in, draft *treecopy.Dir, o *order) error {
	places := []chan struct{}{c.copies}
	if o.in == volumes {
		places = []chan struct{}{c.clones, c.copies}
	}
	for _, place := range places {
		select {
		case place <- struct{}{}:
			defer func() { <-place }()
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	tag, err := temporarySnapshotTag(in, idForName(o.Name))
	if err != nil {
		return err
	}
	if o.Cut == "" {
		if o.Cut, err = p.client.TakeTemporarySnapshot(ctx, p.request, tag); err != nil {
			return err
		}
		o.Created = time.Now().UTC()
	}
	if err = c.copyAndReportCut(ctx, in, draft, o); err == nil {
		_ = c.Fault.At("csi.copied")
		err = sync(ctx)
	}
	if err != nil && isClosed(o.job.cut) && c.isTransient(err) {
		return err // the next try needs the temporary snapshot
	}
	// The copier skips files that vanish, so the copy counts only if the snapshot has lasted. The
	// session has then lasted, too: an 'lcfs sync' may have taken the report of its end.
	if lost := p.client.DropTemporarySnapshot(context.WithoutCancel(ctx), p.request, tag); lost != nil {
		return retryableError(fmt.Errorf("the temporary snapshot may have ended during the copy: %w", lost))
	} else if err != nil {
		return err
	}
	var top unix.Stat_t
	if err := unix.Fstatat(draft.Fd(), dataName, &top, unix.AT_SYMLINK_NOFOLLOW); err != nil {
		return pathError("stat", draft.Path+"/"+dataName, err)
	}
	projects, err := p.listProjects(ctx)
	o.Bytes = projects[lcfs.Ino(top.Ino)].Bytes.Used
	return err
}

// copyAndReportCut is copyFrom, and reports the cut of a snapshot unless the copy is short.
func (c *controller) copyAndReportCut(ctx context.Context, in, draft *treecopy.Dir, o *order) error {
	switch {
	case o.in == volumes || isClosed(o.job.cut):
	case o.files > fewFiles:
		c.reportCut(in, draft, o)
	default:
		report := sync.OnceFunc(func() { c.reportCut(in, draft, o) })
		late := time.AfterFunc(shortCopy, report)
		defer func() {
			if !late.Stop() {
				report() // waits for the timer's call
			}
		}()
	}
	err := c.copyFrom(ctx, draft, o)
	if errors.Is(err, treecopy.ErrLacking) {
		return status.Error(o.uncopyableCode(), err.Error())
	}
	return err
}

// copyFrom copies the order's source as it is at the cut. It stops at the first failure.
func (c *controller) copyFrom(ctx context.Context, draft *treecopy.Dir, o *order) error {
	in, id := o.source()
	folder, err := c.store.openDir(append(strings.Split(o.Cut, "/"), string(in))...)
	if err != nil {
		return err
	}
	defer folder.Close()
	if _, err := c.store.loadIn(folder, in, id); err != nil { // it may have been deleted meanwhile
		return err
	}
	from, err := folder.Dir(id)
	if err != nil {
		return err
	}
	defer from.Close()
	to, err := draft.Dir(dataName)
	if err != nil {
		return err
	}
	defer to.Close()
	return treecopy.Clone(ctx, from, dataName, to)
}
