package clientcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"math"
	"os"
	"slices"
	"syscall"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/transfer"
	"lcfs/fs"
	"lcfs/pkg/lcfs"
)

func getCommand() *cobra.Command {
	r := &copyRun{}
	var snapshot string
	cmd := &cobra.Command{
		Use: "get PATH... [TARGET]", Short: "Copy files and trees out of the volume, without a mount",
		Long: `Copies each PATH of the volume to TARGET on this machine, or into the working directory. The TARGET '-' is the
standard output. ` + aboutWildcards + `

` + aboutPlaces + ` That includes a name that this system cannot store, or that its disk takes for another name.`,
		Example: "  lcfs get plans/budget.xlsx\n  lcfs get --update plans/photos photos\n  lcfs get \"plans/*.pdf\" papers\n" +
			"  lcfs get --from 10m plans old-plans\n  lcfs get builds/app.tar - | tar x",
		Args: cli.ArgsBetween(1, math.MaxInt, "a PATH in the volume, and perhaps a TARGET"),
		RunE: func(cmd *cobra.Command, args []string) error {
			sources, target := splitArgs(args)
			if target == "-" && r.asJSON {
				return cli.UsageError(cmd, "--json and the TARGET '-' both need the standard output")
			}
			if err := cmp.Or(r.checkFlags(cmd, target == "-"), refuseDrivePatterns(cmd, r.exclude, nil)); err != nil {
				return err
			}
			return r.use(cmd, false, func(ctx context.Context, s session) error {
				root, err := s.openRoot(cmd, snapshot)
				if err != nil {
					return err
				}
				return r.getPaths(ctx, cmd, s, root, sources, target)
			})
		},
	}
	r.declare(cmd)
	declareFrom(cmd, &snapshot)
	return cmd
}

// getPaths copies the typed sources below root.
func (r *copyRun) getPaths(ctx context.Context, cmd *cobra.Command, s session, root *fs.Root, sources []string,
	target string) error {
	if err := cmp.Or(refuseMisreadPaths(cmd, root, sources...), refuseLineEnd(cmd, target, os.Lstat)); err != nil {
		return err
	}
	paths, hasWildcard, err := expandVolumePaths(root, sources, allWildcards)
	if err != nil {
		return explainPath("get", err)
	}
	advise := func(path string, why error) string {
		isTyped := func(arg string) bool { return parseVolumePath(root, arg) == path }
		if !transfer.IsMissing(why) || !slices.ContainsFunc(sources, isTyped) {
			return ""
		}
		return s.adviseLastSnapshot(ctx, root, path)
	}
	addRemedy := func(err error) error {
		if at, ok := errors.AsType[*iofs.PathError](err); ok {
			if remedy := advise(at.Path, at.Err); remedy != "" {
				at.Err = lcfs.WithRemedy(at.Err, "%s", remedy)
			}
		}
		return err
	}
	if target == "-" {
		return explainPath("get", addRemedy(printFiles(ctx, cmd.OutOrStdout(), root, paths)))
	}
	dest := parseLocalPath(target)
	if _, isSource, _ := expandVolumePaths(root, []string{target}, sureWildcards); isSource || hasWildcard {
		if err := refusePatternAsTarget(cmd, dest, os.Lstat); err != nil {
			return err
		}
	}
	if hasWildcard { // also if only one file matches
		dest = cmp.Or(dest, ".") + "/"
	}
	return r.runCopy(ctx, cmd, s, target, func(o transfer.Options) error {
		leaveOut := o.LeaveOut
		o.LeaveOut = func(path string, why error) {
			leaveOut(path, why)
			if remedy := advise(path, why); remedy != "" {
				cmd.PrintErrln("lcfs: " + cli.EscapeMessage(remedy))
			}
		}
		return addRemedy(transfer.Get(ctx, root, paths, dest, o))
	})
}

// printFiles writes files to w, one after the other.
func printFiles(ctx context.Context, w io.Writer, root *fs.Root, paths []string) error {
	_, err := cli.UntilInterrupted(ctx, func() (string, error) { // a write to a pipe may wait for ever
		for _, path := range paths {
			if err := transfer.GetStream(root, path, w); errors.Is(err, syscall.EISDIR) {
				return "", cli.Fail("get", fmt.Errorf("%s is a directory", path), "give a TARGET other than '-'")
			} else if err != nil {
				return "", err
			}
		}
		return "", nil
	})
	return err
}
