package csi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"golang.org/x/sys/unix"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"lcfs/cmd/lcfs/internal/treecopy"
	"lcfs/fs"
	"lcfs/pkg/lcfs"
)

// order describes an entry to make.
type order struct {
	record
	in   folder
	size sizeRange // of a volume
}

// build makes an entry unless its name is taken, and returns when the name is durable.
func (c *controller) build(ctx context.Context, o order) error {
	in, err := c.store.create(o.in)
	if err != nil {
		return askAgainIfUnsure(err)
	}
	defer in.Close()
	id := idOf(o.Name)
	draft, err := in.Draft(ctx, id, nil)
	if errors.Is(err, unix.EEXIST) {
		return askAgain(in.Sync()) // an earlier driver may have died before its sync
	} else if err != nil {
		return askAgainIfUnsure(err)
	}
	if err = c.fillDraft(ctx, in, draft.Name, o); err == nil {
		_ = c.Fault.At("csi.filled")
		err = askAgain(draft.Publish())
	}
	if err != nil {
		_ = c.discardDraft(ctx, in, id, draft) // the sweeper tries again
		return err
	}
	_ = c.Fault.At("csi.published")
	c.Log.Info(o.in.noun()+" made", "id", id)
	return askAgain(in.Sync())
}

// discardDraft also drops the temporary snapshot that a failed or killed job may have left.
func (c *controller) discardDraft(ctx context.Context, in *treecopy.Dir, id string, draft *treecopy.Draft) error {
	if p, err := c.store.findProcess(ctx); err == nil {
		if tag, err := tagOf(in, id); err == nil {
			_ = p.dropTemporary(ctx, tag) // there may be none; that of another mount expires
		}
	}
	return draft.Discard()
}

// askAgainIfUnsure is askAgain, but keeps the code of an error that a repetition cannot mend.
func askAgainIfUnsure(err error) error {
	if statusOf(err).Code() == codes.Internal {
		return askAgain(err)
	}
	return err
}

// fillDraft makes a complete and durable entry under a hidden name.
func (c *controller) fillDraft(ctx context.Context, in *treecopy.Dir, name string, o order) error {
	p, err := c.store.findProcess(ctx)
	if err != nil {
		return err
	}
	sync := c.syncs.begin(p.sync)
	_, sourceID := o.source()
	if sourceID != "" {
		if err := c.checkSource(ctx, p, &o); err != nil {
			return err
		}
	}
	if err := mkdir(in, name); err != nil {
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
	o.Version, o.Driver, o.Created = recordVersion, c.Name, time.Now().UTC()
	if sourceID != "" {
		if err := c.copySource(ctx, p, sync, in, d, &o); err != nil {
			return err
		}
	}
	if o.in == volumes {
		quota := o.size.choose(o.Bytes)
		if err := p.setProject(ctx, project, fs.ProjectChange{Bytes: &quota, Files: o.Rules.Files}); err != nil {
			return err
		}
	}
	return cmp.Or(writeRecord(d, o.record), sync(ctx))
}

// checkSource refuses an order that cannot succeed, and gives a snapshot the replicas of its
// volume: a chunk that both share gets the higher number.
func (c *controller) checkSource(ctx context.Context, p *process, o *order) error {
	in, id := o.source()
	source, err := c.store.load(in, id)
	if err != nil {
		return err
	}
	if o.in == snapshots {
		o.Rules.Replicas = source.Rules.Replicas
	}
	projects, err := p.listProjects(ctx)
	if err != nil {
		return err
	}
	switch project, ok := projects[source.top]; {
	case ok && !project.Snapshots:
		return status.Errorf(codes.FailedPrecondition, "the %s %s cannot be copied, because its snapshots are off; "+
			"turn them on with 'lcfs project set'", in.noun(), id)
	case o.in == volumes && project.Bytes.Used > o.size.choose(project.Bytes.Used):
		return status.Errorf(codes.OutOfRange, "the %s %s holds %d bytes; ask for at least that size", in.noun(), id,
			project.Bytes.Used)
	}
	return nil
}

// tagOf returns the tag of the temporary snapshot for an entry. The lock of the entry's draft
// guards the tag.
func tagOf(in *treecopy.Dir, id string) (string, error) {
	st, err := stat(in)
	return fmt.Sprintf("csi/%d/%s", st.Ino, id), err
}

// copySource fills the data directory in draft, and notes the moment and the size in the order.
func (c *controller) copySource(ctx context.Context, p *process, sync func(context.Context) error,
	in, draft *treecopy.Dir, o *order) error {
	select {
	case c.copies <- struct{}{}:
		defer func() { <-c.copies }()
	case <-ctx.Done():
		return ctx.Err()
	}
	tag, err := tagOf(in, idOf(o.Name))
	if err != nil {
		return err
	}
	past, err := p.takeTemporary(ctx, tag)
	if err != nil {
		return err
	}
	o.Created = time.Now().UTC()
	if err = c.copyFrom(ctx, past, draft, o); err == nil {
		_ = c.Fault.At("csi.copied")
		err = sync(ctx)
	}
	// The copier skips files that vanish, so the copy counts only if the snapshot has lasted. The
	// session has then lasted, too: an 'lcfs sync' may have taken the report of its end.
	if lost := p.dropTemporary(context.WithoutCancel(ctx), tag); lost != nil {
		return askAgain(fmt.Errorf("the temporary snapshot may have ended during the copy: %w", lost))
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

// copyFrom copies the order's source as it is in a snapshot. It stops at the first failure.
func (c *controller) copyFrom(ctx context.Context, past string, draft *treecopy.Dir, o *order) error {
	in, id := o.source()
	folder, err := c.store.open(append(strings.Split(past, "/"), string(in))...)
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
