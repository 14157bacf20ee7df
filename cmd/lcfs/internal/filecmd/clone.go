package filecmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/daemon"
	"lcfs/cmd/lcfs/internal/target"
	"lcfs/cmd/lcfs/internal/treecopy"
)

func cloneCommand() *cobra.Command {
	var asJSON bool
	cmd := &cobra.Command{
		Use: "clone DIR NEW", Short: "Copy a directory without copying its bytes",
		Long: `Copies a directory tree to NEW in the same mount. Source and copy share their bytes until one of them
is written to, so only files below 32 KiB may take space of their own. The copy keeps names, hard links, times, modes,
access control lists and other attributes. It keeps owners if you may give files away. 'cp -a' does the same, but
takes longer. DIR can be in a snapshot.

NEW appears only when the copy is complete. Until then the copy is called .NEW.unfinished-…. If the command is killed,
the unfinished copy stays until the next 'lcfs clone' to NEW removes it.`,
		Example: "  lcfs clone /mnt/data/project /mnt/data/try\n  lcfs clone /mnt/data/project/.snapshots/latest /mnt/data/project-before",
		Args:    cli.ExactArgs(2, "a DIR and a NEW place"),
		RunE: func(cmd *cobra.Command, args []string) error {
			return cloneTree(cmd.Context(), cmd.OutOrStdout(), cmd.ErrOrStderr(), args[0], args[1], asJSON)
		},
	}
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}

func cloneTree(ctx context.Context, out, warn io.Writer, src, dst string, asJSON bool) error {
	what := "clone " + src
	from, into, err := resolveClonePaths(src, dst)
	if abs, _ := filepath.Abs(src); errors.Is(err, os.ErrNotExist) && strings.Contains(abs, "/.snapshots/") {
		err = target.ExplainNoSnapshots(ctx, what, src,
			cli.Fail(what, err, "'ls' of .snapshots shows the snapshots; a mount with --snapshots=off has none"))
	} else if errors.Is(err, os.ErrNotExist) && !strings.Contains(src, "/") {
		err = cli.Fail(what, err, "give the path of a directory; a snapshot is DIR/.snapshots/NAME")
	}
	if err != nil {
		return cli.Fail(what, err, "")
	}
	source, err := treecopy.Open(filepath.Dir(from))
	if err != nil {
		return cli.Fail(what, err, "")
	}
	defer source.Close()
	parent, err := treecopy.Open(filepath.Dir(into))
	if err != nil {
		return cli.Fail("make "+dst, cli.WithoutPath(err), "make its parent directory first")
	}
	defer parent.Close()
	name := filepath.Base(into)
	draft, err := parent.Draft(ctx, name, func() {
		fmt.Fprintln(warn, "lcfs: waits for another 'lcfs clone' to "+cli.Escape(dst))
	})
	switch {
	case errors.Is(err, unix.EEXIST):
		return existsError(dst)
	case cli.IsInterrupted(err):
		return cli.Fail(what, errors.New("interrupted"), "")
	case err != nil:
		return cli.Fail("make "+dst, cli.WithoutPath(err), "")
	}
	target.WarnOfLostRule(ctx, warn, filepath.Dir(into))
	c, finish := newCopier(ctx, warn)
	told := c.Failed
	c.Failed = func(err error) { told(errors.New(strings.ReplaceAll(err.Error(), draft.Name, name))) }
	if err = c.Copy(ctx, source, filepath.Base(from), parent, draft.Name); err == nil {
		err = ctx.Err()
	}
	if err == nil {
		err = draft.Publish()
	}
	failed := finish()
	if err != nil {
		return discardClone(draft, warn, c, what, dst, err)
	}
	if failed > 0 {
		return cli.Fail(what, fmt.Errorf("%d files were not copied, or not with all attributes", failed),
			"see above; the other files are in "+dst)
	}
	if asJSON {
		return cli.PrintJSON(out, map[string]any{"files": c.Files.Load(), "bytes": c.Bytes.Load()})
	}
	_, err = fmt.Fprintln(out, describeCopied(c))
	return err
}

func existsError(dst string) error {
	return cli.Fail("make "+dst, errors.New("it is there already"), "choose another name")
}

// discardClone removes the part of the copy that was made before err.
func discardClone(draft *treecopy.Draft, warn io.Writer, c *treecopy.Copier, what, dst string, err error) error {
	if cli.IsInterrupted(err) {
		fmt.Fprintf(warn, "lcfs: interrupted: removes what it has copied, %s\n", describeCopied(c))
	}
	if e := draft.Discard(); e != nil {
		fmt.Fprintf(warn, "lcfs: %s; the next 'lcfs clone' to %s tries it again\n", cli.OneLine(e), cli.Escape(dst))
	}
	switch {
	case cli.IsInterrupted(err):
		return cli.Fail(what, fmt.Errorf("interrupted, and %s was not made", dst), "run it again")
	case errors.Is(err, unix.EEXIST):
		return existsError(dst)
	}
	return cli.Fail(what, err, "")
}

// resolveClonePaths resolves src and dst to real paths. Both must be in one mount, and dst must not
// be inside src.
func resolveClonePaths(src, dst string) (from, into string, err error) {
	if from, err = filepath.EvalSymlinks(src); err == nil {
		from, err = filepath.Abs(from)
	}
	if err != nil {
		return "", "", cli.WithoutPath(err)
	}
	if into, err = filepath.Abs(dst); err != nil {
		return "", "", err
	}
	if dir, e := filepath.EvalSymlinks(filepath.Dir(into)); e == nil {
		into = filepath.Join(dir, filepath.Base(into))
	}
	mount, _, err := daemon.MountOf(from)
	if err != nil {
		return "", "", cli.Fail(src, err, "use 'cp -a' there")
	}
	if other, _, err := daemon.MountOf(into); err != nil || other != mount {
		return "", "", cli.Fail("make "+dst, fmt.Errorf("%s is in the mount %s, and the target is not", src, mount),
			"choose a place there, or use 'cp -a'")
	}
	if strings.HasPrefix(into+"/", from+"/") && into != from {
		return "", "", cli.Fail("make "+dst, fmt.Errorf("the copy would be inside %s", src), "choose a place outside of it")
	}
	return from, into, nil
}

// newCopier returns a Copier that prints its failures, and shows its progress on a terminal. finish
// ends the progress display and returns the number of failed files.
func newCopier(ctx context.Context, warn io.Writer) (c *treecopy.Copier, finish func() int) {
	unix.Umask(0)
	failed := 0
	c = treecopy.NewCopier(func(err error) {
		if failed++; failed <= 20 {
			fmt.Fprintln(warn, "lcfs: "+cli.OneLine(err))
		}
	})
	end := cli.ShowProgress(ctx, warn, func() string { return describeCopied(c) })
	return c, func() int {
		end()
		return failed
	}
}

func describeCopied(c *treecopy.Copier) string {
	return fmt.Sprintf("%d files and directories, %s", c.Files.Load(), cli.Size(uint64(c.Bytes.Load())))
}
