package projectcmd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/ruleflags"
	"lcfs/fs"
	"lcfs/pkg/lcfs"
)

func projectCommand() *cobra.Command {
	cmd := cli.NewGroup("project", "Give directories a quota and rules of their own")
	cmd.Long = `A project is a directory with a quota and rules of its own. A write beyond the quota fails with "Disk
quota exceeded", and 'df DIR' shows the use and the room. Projects can lie inside one another; the outer quota then
includes the inner projects. Hard links cannot cross the border of a project. 'mv' takes files and whole projects
across it, and copies other directories.

Run these commands as the user who has mounted the volume. To change projects, the mount's key needs the right to
manage them. The key that made the volume has it, and 'lcfs key add --projects' gives it.`
	cmd.AddCommand(projectCreateCommand(), projectSetCommand(), projectListCommand(), projectDeleteCommand())
	return cmd
}

// projectOptions holds the options and the outputs of a command that changes a project.
type projectOptions struct {
	cmd         *cobra.Command
	change      fs.ProjectChange
	compress    *fs.Compression
	yes, asJSON bool
	out, warn   io.Writer
}

// completeCommand completes cmd, whose one argument goes to run.
func (o *projectOptions) completeCommand(cmd *cobra.Command, run func(context.Context, string) error) *cobra.Command {
	cmd.Args, cmd.ValidArgsFunction = cli.ExactArgs(1, "one DIR"), cli.CompleteDir
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		o.cmd, o.out, o.warn = cmd, cmd.OutOrStdout(), cmd.ErrOrStderr()
		return run(cmd.Context(), args[0])
	}
	cmd.Flags().BoolVar(&o.asJSON, "json", false, "print the project as JSON")
	cmd.Flags().BoolVarP(&o.yes, "yes", "y", false, "do not ask")
	return cmd
}

func projectCreateCommand() *cobra.Command {
	o := &projectOptions{}
	cmd := o.completeCommand(&cobra.Command{
		Use: "create DIR", Short: "Make a new or an existing directory a project",
		Long: `Makes DIR a project. A new DIR gets its owner and permissions as from 'mkdir'.

An existing directory is cloned into a new project, which then takes its name; no bytes are copied. Programs that use
DIR must stop first, on all machines, so the command asks unless DIR is empty. The old directory stays as DIR.before
until you remove it. If the command is killed, no file is lost: run it again.`,
		Example: `  lcfs project create /mnt/team/films --quota 2T --files 1M
  lcfs project create /mnt/team/scratch --quota 500G --snapshots off --label scratch
  lcfs project create /mnt/team/contracts --replicas 3 --yes`,
	}, o.createProject)
	ruleflags.DeclareForProject(cmd, &o.change)
	ruleflags.DeclareCompression(cmd, &o.compress, "project")
	return cmd
}

func projectSetCommand() *cobra.Command {
	o := &projectOptions{}
	cmd := o.completeCommand(&cobra.Command{
		Use: "set DIR", Short: "Change the quota or the rules of a project",
		Long: `Changes the parts of a project that the options name, while programs go on working. DIR is the project's
top directory. A quota may be lower than the use: the files stay, but the project cannot grow.

With --compress on, mounts compress the project's new bytes; quotas still count plain bytes. The servers then see how
well the bytes shrink. Leave it off where a stranger can put text beside a secret in one file, and can watch the
servers or the network.`,
		Example: `  lcfs project set /mnt/team/films --quota 3T --replicas 3 --snapshots off
  lcfs project set /mnt/team/logs --compress on
  lcfs project set /mnt/team/films --quota none --replicas default`,
	}, o.changeProject)
	cmd.PreRunE = func(cmd *cobra.Command, _ []string) error {
		if o.change == (fs.ProjectChange{}) && o.compress == nil {
			return cli.UsageError(cmd, "expected --quota, --files, --replicas, --snapshots, --compress or --label")
		}
		return nil
	}
	ruleflags.DeclareForProject(cmd, &o.change)
	ruleflags.DeclareCompression(cmd, &o.compress, "project")
	return cmd
}

func projectDeleteCommand() *cobra.Command {
	o := &projectOptions{}
	return o.completeCommand(&cobra.Command{
		Use: "delete DIR", Short: "Remove the quota and the rules of a project; its files stay",
		Long: `Makes a project an ordinary directory. Its files stay, and follow the rules of the project around it, or
of the volume. Projects inside it stay projects. To remove a project with its files, use 'rm -r'.`,
		Example: "  lcfs project delete /mnt/team/films",
	}, o.deleteProject)
}

func (o *projectOptions) createProject(ctx context.Context, path string) error {
	what := "make " + cli.Escape(path) + " a project"
	parent, name := filepath.Split(strings.TrimRight(path, "/"))
	if _, err := os.Lstat(parent + name); err == nil || name == "" {
		return o.convertDir(ctx, what, path)
	} else if errors.Is(err, unix.ENAMETOOLONG) {
		return cli.Fail(what, cli.WithoutPath(err), "choose a shorter name")
	} else if !errors.Is(err, unix.ENOENT) {
		return cli.Fail(what, err, "")
	}
	if _, err := os.Stat(parent + "."); err != nil {
		return cli.Fail(what, cli.WithoutPath(err), "make its parent directory first")
	}
	in, err := openProjectDir(ctx, what, parent+".")
	if err != nil {
		return err
	}
	var p fs.Project
	if o.setsRule() {
		p, err = o.createWithRule(ctx, in, name)
	} else {
		p, err = in.createProject(ctx, name, 0o777, o.change)
	}
	if err != nil {
		return err
	}
	return o.printProject(in, p, filepath.Join(in.path, name))
}

func (o *projectOptions) changeProject(ctx context.Context, path string) error {
	dir, p, err := openProject(ctx, "change the project "+cli.Escape(path), path)
	if err == nil {
		err = o.confirmChange(dir, p, o.change)
	}
	if err == nil && o.compress != nil {
		err = dir.setCompression(ctx, *o.compress)
	}
	if err == nil {
		p, err = dir.changeProject(ctx, p.ID, o.change)
	}
	if err != nil {
		return err
	}
	return o.printProject(dir, p, dir.path)
}

func (o *projectOptions) deleteProject(ctx context.Context, path string) error {
	dir, p, err := openProject(ctx, "delete the project "+cli.Escape(path), path)
	if err == nil {
		err = o.confirmChange(dir, p, fs.ProjectChange{Replicas: new(int)})
	}
	if err == nil {
		err = dir.deleteWithRule(ctx, p.ID)
	}
	if err != nil {
		return err
	}
	if o.asJSON {
		return json.NewEncoder(o.out).Encode(listedProject{Project: p, Path: dir.path})
	}
	_, err = fmt.Fprintf(o.out, "%s is no project any more; its files stay\n", cli.Escape(dir.path))
	return err
}

// printProject prints a project that has been created or changed, and warns of options that lack
// the effect which the user may expect.
func (o *projectOptions) printProject(dir *projectDir, p fs.Project, path string) error {
	c := o.change
	warn := func(format string, args ...any) { fmt.Fprintf(o.warn, "lcfs: warning: "+format+"\n", args...) }
	const full = "the files stay, but the project cannot grow until you remove some or raise "
	if c.Bytes != nil && p.Bytes.Limit > 0 && p.Bytes.Used > p.Bytes.Limit {
		warn("the project holds %s, more than its quota; "+full+"--quota", cli.Size(uint64(p.Bytes.Used)))
	}
	if c.Files != nil && p.Files.Limit > 0 && p.Files.Used > p.Files.Limit {
		warn("the project holds %d files and directories, more than its limit; "+full+"--files", p.Files.Used)
	}
	if (c.Bytes != nil || c.Files != nil) && p.Metadata.Limit > 0 && p.Metadata.Used > p.Metadata.Limit {
		warn("the project holds %s of metadata, more than its quota allows; "+full+"--quota or --files",
			cli.Size(uint64(p.Metadata.Used)))
	}
	if c.Replicas != nil && *c.Replicas > dir.list.Chunkservers {
		warn("%d replicas need as many chunkservers, and the cluster has %d; add chunkservers, or lower --replicas",
			*c.Replicas, dir.list.Chunkservers)
	}
	if c.Replicas != nil && *c.Replicas > 0 && p.Replicas > *c.Replicas {
		warn("the project gets %d replicas, as that is the cluster's min-replicas; see 'lcfs set'", p.Replicas)
	} else if c.Replicas != nil && *c.Replicas == 1 && dir.list.Chunkservers > 1 {
		warn("with 1 replica, one failed disk loses files of the project")
	}
	if c.Snapshots != nil && *c.Snapshots && !p.Snapshots {
		warn("snapshots stay off, because they are off in a project around this one, or in the volume; turn them on there")
	}
	if o.asJSON {
		return json.NewEncoder(o.out).Encode(listedProject{Project: p, Path: path})
	}
	return printProjects(o.out, []listedProject{{Project: p, Path: path}})
}

// projectRemedies explains the masters' refusals.
var projectRemedies = map[lcfs.Kind]string{
	lcfs.NotPermitted: "use the machine that made the volume, or give this one the right there: 'lcfs key add --projects'",
	lcfs.NotFound:     "'lcfs project list' shows the projects",
	lcfs.Quota:        "remove files in the projects around it, or raise their limits with 'lcfs project set'",
	lcfs.Limit: fmt.Sprintf("projects can lie %d deep, and a volume can have %d: choose another place, or delete one",
		lcfs.MaxProjectDepth, lcfs.MaxProjects),
	lcfs.Fenced: "run the command again",
}
