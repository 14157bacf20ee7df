package projectcmd

import (
	"cmp"
	"context"
	"errors"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/treecopy"
	"lcfs/fs"
	"lcfs/pkg/lcfs"
)

// setCompression gives the directory a rule. It takes the directory from the user's path, and not
// from the masters' list of projects.
func (d *projectDir) setCompression(ctx context.Context, rule fs.Compression) error {
	if err := d.fault.At("project.rule"); err != nil {
		return d.explainRefusal(err)
	}
	return d.explainRefusal(d.process.SetCompression(ctx, d.request, d.ino(), rule))
}

// hasRootKey reports whether the mount has the key that made the volume.
func (d *projectDir) hasRootKey(ctx context.Context) (bool, error) {
	slots, err := d.process.ListKeys(ctx, d.request)
	return slices.ContainsFunc(slots, func(s fs.Slot) bool { return s.Here && s.Owner }), d.explainRefusal(err)
}

// setsRule reports whether a new project gets a rule of its own.
func (o *projectOptions) setsRule() bool {
	return o.compress != nil && *o.compress != fs.CompressionDefault
}

func (o *projectOptions) turnsCompressionOff() bool {
	return o.compress != nil && *o.compress == fs.CompressionOff
}

// checkMayCompress refuses --compress before a project is created, if the mount lacks the key for
// it.
func (o *projectOptions) checkMayCompress(ctx context.Context, d *projectDir) error {
	if !o.setsRule() {
		return nil
	}
	may, err := d.hasRootKey(ctx)
	if err == nil && !may {
		return cli.Fail(d.what, errors.New("only the key that made the volume can change a rule for compression"),
			"run the command on the machine that made the volume, or leave --compress out")
	}
	return err
}

// compressNewProject gives the new project at path the rule of --compress, and returns the project
// as it is then.
func (o *projectOptions) compressNewProject(ctx context.Context, what string, p fs.Project,
	path string) (fs.Project, error) {
	if o.compress == nil {
		return p, nil
	}
	d, err := openProjectDir(ctx, what, path)
	if err == nil {
		err = d.setCompression(ctx, *o.compress)
	}
	if err != nil {
		return p, err
	}
	return d.findProject(ctx, p.ID)
}

// createWithRule makes a new directory a project under the hidden name of a conversion, so that no
// program finds it without its rule.
func (o *projectOptions) createWithRule(ctx context.Context, in *projectDir, name string) (p fs.Project, err error) {
	c := &conversion{projectOptions: o, what: in.what, parent: in}
	if err := fs.CheckProjectName(lcfs.RootIno, name); err != nil && in.isRoot() {
		return p, cli.Fail(c.what, err, "")
	}
	if err := cmp.Or(o.checkMayCompress(ctx, in), in.checkWritable()); err != nil {
		return p, err
	}
	if c.in, err = treecopy.Open(in.path); err != nil {
		return p, cli.Fail(c.what, err, "")
	}
	defer c.in.Close()
	if c.swap, err = c.in.Swap(ctx, name, func() {}); err != nil {
		return p, cli.Fail(c.what, err, "")
	}
	defer c.swap.End()
	if err = c.clearHiddenDir(); err == nil {
		p, err = in.createProject(ctx, c.swap.Hidden, 0o777, o.change)
	}
	if err == nil {
		p, err = o.compressNewProject(ctx, c.what, p, filepath.Join(in.path, c.swap.Hidden))
	}
	if fd := c.in.Fd(); err == nil {
		err = cli.Fail(c.what, unix.Renameat2(fd, c.swap.Hidden, fd, name, unix.RENAME_NOREPLACE), "")
	}
	if err != nil {
		_ = c.clearHiddenDir() // or the next run does
		return p, err
	}
	return p, cli.Fail(c.what, c.in.Sync(), "")
}

// deleteWithRule deletes a project, and then its rule: a project that stays keeps its rule.
func (d *projectDir) deleteWithRule(ctx context.Context, id lcfs.ProjectID) error {
	dropRule := func() error { return d.setCompression(ctx, fs.CompressionDefault) }
	may, err := d.hasRootKey(ctx)
	if err == nil && !may {
		err = dropRule() // changes nothing, and fails if there is a rule
	}
	if err == nil {
		err = d.deleteProject(ctx, id)
	}
	if err != nil || !may {
		return err
	}
	if err := dropRule(); err != nil {
		return &cli.Failure{What: d.what, Status: cli.ExitFailure, Cause: err,
			Why:    "the project is deleted, but its directory may keep a rule for compression (" + cli.Reason(err) + ")",
			Remedy: "to remove such a rule, create the project again, and delete it"}
	}
	return nil
}
