package clientcmd

import (
	"errors"
	"math"
	"syscall"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/transfer"
)

// remover is one run of rm.
type remover struct {
	changeRun
	recursive, emptyDirs, force, asks bool
}

func rmCommand() *cobra.Command {
	r := &remover{}
	cmd := &cobra.Command{
		Use: "rm PATH...", Short: "Remove files of the volume, without a mount",
		Long: `Removes each PATH from the volume. A directory needs -r. A symbolic link goes, and its target stays.
'lcfs get PATH' then names the last snapshot that has it.

` + aboutSureWildcards + `

` + aboutChanges,
		Example: "  lcfs rm plans/draft.txt\n  lcfs rm -r plans/old\n  lcfs rm -f \"builds/*.tmp\"",
		Args: func(cmd *cobra.Command, args []string) error {
			if r.force {
				return nil
			}
			return cli.ArgsBetween(1, math.MaxInt, "a PATH in the volume")(cmd, args)
		},
		RunE: func(_ *cobra.Command, args []string) error { return r.removeAll(args) },
	}
	r.declare(cmd)
	cmd.Flags().BoolVarP(&r.recursive, "recursive", "r", false, "remove directories with their content; also -R")
	cmd.Flags().BoolVarP(&r.recursive, "recursively", "R", false, "the same as -r")
	_ = cmd.Flags().MarkHidden("recursively") // the flag exists
	cmd.Flags().BoolVarP(&r.emptyDirs, "dir", "d", false, "remove empty directories")
	cmd.Flags().BoolVarP(&r.force, "force", "f", false, "take a missing PATH for no failure")
	cmd.Flags().BoolVarP(&r.asks, "interactive", "i", false, "ask once for each PATH")
	return cmd
}

func (r *remover) removeAll(args []string) error {
	if len(args) == 0 {
		return r.printResult("removed")
	}
	if err := r.refuseRelativePaths(args); err != nil {
		return err
	}
	return r.runChanges(args, "removed", func() error {
		paths, _, err := expandVolumePaths(r.root, r.refuseTopPatterns(args), sureWildcards)
		r.changeEach(paths, func(path string) error {
			if err := r.removePath(path); !r.force || !transfer.IsMissing(err) {
				return err
			}
			return nil
		})
		return err
	})
}

func (r *remover) removePath(typed string) error {
	name, info, err := r.inspectName(typed)
	if err != nil {
		return err
	}
	remove, question := r.root.Remove, "Remove "+cli.Escape(name)
	if info.IsDir() && r.recursive {
		remove, question = r.removeTree, question+" and all below it"
	} else if info.IsDir() && !r.emptyDirs {
		return refusePath(name, "it is a directory", "-r removes it with its content")
	}
	if r.asks && !cli.Confirm(r.ctx, r.cmd.ErrOrStderr(), question+"?") {
		return nil
	}
	switch err := remove(name); {
	case errors.Is(err, syscall.ENOTEMPTY):
		return refusePath(name, "the directory is not empty", "run the command again with -r")
	case err != nil:
		return err
	}
	r.changed = append(r.changed, changedPath{Path: name})
	return nil
}

func (r *remover) removeTree(dir string) error {
	defer r.showWork("removing " + dir)()
	return r.root.RemoveAll(dir)
}
