package projectcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/daemon"
	"lcfs/cmd/lcfs/internal/process"
	"lcfs/cmd/lcfs/internal/target"
	"lcfs/cmd/lcfs/internal/treecopy"
	"lcfs/fs"
	"lcfs/pkg/fault"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/units"
)

// conversion makes an existing directory a project. An inode keeps its project for life, so the
// directory is cloned into a hidden project, and the two exchange their names. The old directory is
// never changed, and is removed only if it is empty.
type conversion struct {
	*projectOptions
	what        string
	dir, parent *projectDir
	name        string        // of dir in parent
	in          *treecopy.Dir // parent
	swap        *treecopy.Swap
	fault       *fault.Set // the process can die at convert.created, .filled and .exchanged
}

func (o *projectOptions) convertDir(ctx context.Context, what, path string) (err error) {
	c := &conversion{projectOptions: o, what: what}
	if c.fault, err = process.ReadFaults(); err != nil {
		return err
	}
	if err := c.openDirs(ctx, path); err != nil {
		return err
	}
	defer c.in.Close()
	if _, is := c.dir.projectAtTop(); is && !c.in.Swapping(c.name) {
		return c.refuseProject()
	} else if !is {
		err := cmp.Or(c.parent.checkWritable(), c.refuseInnerProjects(ctx), c.checkMayCompress(ctx, c.dir))
		if err != nil {
			return err
		}
		if !c.turnsCompressionOff() { // a directory that is no project may still have a rule
			target.WarnOfLostRule(ctx, c.warn, c.dir.path)
		}
		if err := c.askToProceed(ctx); err != nil {
			return err
		}
	}
	c.swap, err = c.in.Swap(ctx, c.name, func() {
		fmt.Fprintln(c.warn, "lcfs: waits for another 'lcfs project create' of "+cli.Escape(c.dir.path))
	})
	if err != nil {
		return c.explainFailure(err)
	}
	defer c.swap.End()
	p, err := c.run(ctx)
	if err != nil {
		return err
	}
	return c.printProject(c.parent, p, c.dir.path)
}

// openDirs finds the directory and its parent.
func (c *conversion) openDirs(ctx context.Context, path string) (err error) {
	if c.dir, err = openProjectDir(ctx, c.what, path); err != nil {
		return err
	}
	if c.dir.isRoot() {
		return c.dir.refuseTop()
	}
	if _, is := c.dir.projectAtTop(); is && daemon.Mounted(c.dir.path) {
		return c.refuseProject()
	} else if point := daemon.MountUsing(c.dir.path); point != "" && !is {
		return cli.Fail(c.what, fmt.Errorf("the mount at %s would stay with the old directory", cli.Escape(point)),
			"unmount it first")
	}
	if err := c.refusePerson(); err != nil {
		return err
	}
	if c.parent, err = openProjectDir(ctx, c.what, filepath.Dir(c.dir.path)); err != nil {
		return err
	}
	c.name = filepath.Base(c.dir.path)
	if err := fs.CheckProjectName(lcfs.RootIno, c.name); err != nil && c.parent.isRoot() {
		return cli.Fail(c.what, err, "")
	}
	c.in, err = treecopy.Open(c.parent.path)
	return cli.Fail(c.what, err, "")
}

// refusePerson refuses a person's mount, which hides the owners that the clone must keep.
func (c *conversion) refusePerson() error {
	owners, err := fs.ReadOwners(c.dir.process.IdentityDir)
	if _, isProject := c.dir.projectAtTop(); owners.IsPerson && !isProject {
		err = errors.New("the directory exists, and a person's mount cannot keep the owners of its files")
	}
	return cli.Fail(c.what, err, "run this as root on a server, or choose a new name")
}

func (c *conversion) refuseProject() error {
	return cli.Fail(c.what, errors.New("it is a project already"), "change it with 'lcfs project set'")
}

// refuseInnerProjects refuses a directory with a project in it, whose clone would be no project.
func (c *conversion) refuseInnerProjects(ctx context.Context) error {
	if err := c.dir.readProjects(ctx, true); err != nil {
		return err
	}
	if _, inside := c.dir.projectsAroundAndInside(); len(inside) > 0 {
		return cli.Fail(c.what, fmt.Errorf("the directory contains the project %s", cli.Escape(inside[0].Path)),
			"take that project's rules away with 'lcfs project delete' first, and create it again afterwards")
	}
	return nil
}

func (c *conversion) askToProceed(ctx context.Context) error {
	if c.yes || isEmptyDir(c.dir.path) {
		return nil
	}
	if !cli.CanReadAnswer() {
		return &cli.Failure{What: c.what, Status: cli.ExitUsage,
			Why:    "the directory has files, and there is no terminal to ask for confirmation",
			Remedy: "stop all programs that use it, on all machines, then run the command with --yes"}
	}
	if err := c.confirmRules(); err != nil {
		return err
	}
	fmt.Fprintf(c.warn, `%s has files. They are cloned into a new project, which then takes this name.
No bytes are copied. The old directory stays beside it until you remove it.
Programs that use the directory must stop first, on all machines: they would go on writing to the old one.
`, cli.Escape(c.dir.path))
	if !cli.Confirm(ctx, c.warn, "Have they stopped?") {
		return &cli.Failure{What: c.what, Why: "nothing was changed", Status: cli.ExitFailure}
	}
	return nil
}

func isEmptyDir(path string) bool {
	f, err := os.Open(path)
	if err != nil {
		return false
	}
	defer f.Close()
	_, err = f.Readdirnames(1)
	return errors.Is(err, io.EOF)
}

// run does the conversion under the lock, or finishes one that was killed after the exchange.
func (c *conversion) run(ctx context.Context) (p fs.Project, err error) {
	if err := c.clearHiddenDir(); err != nil {
		return p, err
	}
	path := c.dir.path // another command may have converted it, while this one waited
	if c.dir, err = openProjectDir(ctx, c.what, path); err != nil {
		return p, err
	} else if c.dir.path != path {
		return p, cli.Fail(c.what, errors.New("a symbolic link has taken its place meanwhile"), "check the path")
	}
	if p, is := c.dir.projectAtTop(); is && c.swap.Resumed {
		return c.applyOptions(ctx, p, path)
	} else if is {
		return p, c.refuseProject()
	}
	_, standsInside := daemon.Below(c.dir.path, daemon.WorkingDir())
	p, old, err := c.prepareClone(ctx)
	if err == nil {
		err = c.swap.Exchange()
	}
	if err != nil {
		if e := c.clearHiddenDir(); e != nil {
			fmt.Fprintln(c.warn, "lcfs: "+cli.OneLine(e))
		}
		return p, c.explainFailure(err)
	}
	_ = c.fault.At("convert.exchanged")
	c.warnOfDifferences(ctx, old)
	if err := c.clearHiddenDir(); err != nil {
		return p, err
	}
	if standsInside {
		fmt.Fprintf(c.warn, "Your shell is still in the old directory; enter the project: cd %s\n", cli.QuoteForShell(c.dir.path))
	}
	return p, c.syncMount(ctx)
}

// prepareClone makes the hidden project, and checks that it equals the directory, which old
// describes.
func (c *conversion) prepareClone(ctx context.Context) (p fs.Project, old *treecopy.Survey, err error) {
	rules := c.change
	rules.Bytes, rules.Files = nil, nil // the content may exceed them
	if p, err = c.parent.createProject(ctx, c.swap.Hidden, 0o700, rules); err != nil {
		return p, nil, err
	}
	_ = c.fault.At("convert.created")
	if old, err = c.surveyTree(ctx, "reads the directory", c.name, nil); err != nil {
		return p, nil, err
	}
	if err := cmp.Or(c.refuseOpenWriters(old), c.refuseInnerProjects(ctx)); err != nil {
		return p, nil, err
	}
	failed := c.cloneContent(ctx, p, old)
	if failed != nil && !errors.Is(failed, unix.ENOENT) { // a missing file has a better explanation below
		return p, nil, failed
	}
	_ = c.fault.At("convert.filled")
	clone, err := c.surveyTree(ctx, "checks the clone", c.swap.Hidden, nil)
	if err != nil {
		return p, nil, err
	}
	now, err := c.surveyTree(ctx, "looks for changes", c.name, old)
	switch {
	case err != nil:
		return p, nil, err
	case now.Changed != "":
		return p, nil, cli.Fail(c.what, fmt.Errorf("a program has changed %s meanwhile", c.pathOf(now.Changed)),
			"the directory is no project yet: stop that program, and run the command again")
	case failed != nil || !clone.Alike(old):
		return p, nil, cmp.Or(failed, errCloneDiffers)
	}
	if p, err = c.applyOptions(ctx, p, filepath.Join(c.parent.path, c.swap.Hidden)); err != nil {
		return p, nil, err
	}
	return p, old, cmp.Or(c.refuseOpenWriters(old), ctx.Err())
}

// applyOptions gives the project at path its quota and all its rules.
func (c *conversion) applyOptions(ctx context.Context, p fs.Project, path string) (fs.Project, error) {
	p, err := c.parent.changeProject(ctx, p.ID, c.change)
	if err != nil {
		return p, err
	}
	return c.compressNewProject(ctx, c.what, p, path)
}

var errCloneDiffers = errors.New("the clone differs from the directory")

func (c *conversion) pathOf(below string) string { return cli.Escape(filepath.Join(c.dir.path, below)) }

// syncMount makes the mount's changes durable, including those through mappings.
func (c *conversion) syncMount(ctx context.Context) error {
	return cli.Fail(c.what, c.parent.process.Sync(ctx, c.parent.request), "")
}

// surveyTree flushes the mount, so that no pending write changes a time later, and walks a tree.
func (c *conversion) surveyTree(ctx context.Context, doing, name string,
	earlier *treecopy.Survey) (*treecopy.Survey, error) {
	if err := c.syncMount(ctx); err != nil {
		return nil, err
	}
	var count atomic.Int64
	defer cli.ShowProgress(ctx, c.warn, func() string {
		return fmt.Sprintf("%s: %d files and directories", doing, count.Load())
	})()
	return c.in.Survey(ctx, name, earlier, &count)
}

func (c *conversion) refuseOpenWriters(old *treecopy.Survey) error {
	if w, found := old.FindWriter(); found {
		return cli.Fail(c.what, fmt.Errorf("%s (process %d) has %s open for writing", cli.Escape(w.Program), w.PID, cli.Escape(w.Path)),
			"stop that program, and run the command again")
	}
	return nil
}

// cloneContent clones the directory's content into the project, and stops at the first failure.
func (c *conversion) cloneContent(ctx context.Context, p fs.Project, old *treecopy.Survey) error {
	unix.Umask(0)
	copying, stop := context.WithCancel(ctx)
	defer stop()
	var first error
	copier := treecopy.NewCopier(func(err error) {
		first = cmp.Or(first, err)
		stop()
	})
	copier.Exact = true
	defer cli.ShowProgress(ctx, c.warn, func() string {
		return fmt.Sprintf("clones: %d of %d files and directories, %s", copier.Files.Load(), old.Names,
			cli.Size(uint64(copier.Bytes.Load())))
	})()
	err := c.swap.Fill(copying, copier, uint64(p.Inode))
	return cmp.Or(ctx.Err(), first, err)
}

// warnOfDifferences says how the project differs from the old directory, after the exchange.
func (c *conversion) warnOfDifferences(ctx context.Context, old *treecopy.Survey) {
	if linked := old.LinkedOutside(); len(linked) > 0 {
		fmt.Fprintf(c.warn, "lcfs: warning: hard links cannot cross the border of a project, so names outside "+
			"no longer show changes of %s, such as %s\n", units.Count(len(linked), "file"), c.pathOf(linked[0]))
	}
	const compare = "compare the old directory with the project before you remove it"
	if now, err := c.surveyTree(ctx, "looks for late changes", c.swap.Hidden, old); err != nil {
		fmt.Fprintf(c.warn, "lcfs: warning: the last look for changes has failed: %s; %s\n",
			cli.EscapeMessage(cli.Reason(err)), compare)
	} else if now.Changed != "" {
		fmt.Fprintf(c.warn, "lcfs: warning: a program has changed %s at the last moment, and the project lacks "+
			"that change; %s\n", c.pathOf(now.Changed), compare)
	}
}

// clearHiddenDir removes the clone, or gives the old directory its lasting name.
func (c *conversion) clearHiddenDir() error {
	kept, err := c.swap.Clear()
	if kept != "" {
		fmt.Fprintf(c.warn, "The old directory stays, and shares its bytes with the project. "+
			"Remove it once all is well: rm -rf %s\n", cli.QuoteForShell(filepath.Join(c.parent.path, kept)))
	}
	return cli.Fail(c.what, err, "no file is lost: run the command again")
}

// explainFailure words an error that has left the directory as it was.
func (c *conversion) explainFailure(err error) error {
	if cli.IsInterrupted(err) {
		return cli.Fail(c.what, errors.New("interrupted, and the directory is as it was"), "run the command again")
	}
	if at := (*os.PathError)(nil); errors.As(err, &at) && c.swap != nil { // name the user's file, not its clone
		if below, ok := daemon.Below(filepath.Join(c.parent.path, c.swap.Hidden), at.Path); ok {
			at.Op, at.Path = "clone", filepath.Join(c.dir.path, below)
		}
		at.Path = cli.Escape(at.Path)
	}
	remedy := "the directory is as it was: run the command again"
	switch {
	case errors.Is(err, unix.EDQUOT):
		remedy = "the project around it needs room for the directory twice, until you remove the old one: " +
			"raise its limits with 'lcfs project set'"
	case errors.Is(err, os.ErrPermission), errors.Is(err, errCloneDiffers) && !cli.IsRoot():
		remedy = "the command must read all files and keep their owners: run it as root, in a mount of root"
	}
	return cli.Fail(c.what, err, remedy)
}
