package clientcmd

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/transfer"
	"lcfs/pkg/platform"
)

func putCommand() *cobra.Command {
	r := &copyRun{}
	cmd := &cobra.Command{
		Use: "put SOURCE... [TARGET]", Short: "Copy files and trees into the volume, without a mount",
		Long: `Copies each SOURCE on this machine to TARGET in the volume, or into its top. The SOURCE '-' is the standard
input. Exit status 0 means that the servers have all copies on their disks. An interrupted command leaves each file as it
was, or complete.

` + aboutPlaces + `

On Linux, new files belong to the user who runs the command. On macOS and Windows, they get the owner and the group of
their directory, and at most its permissions. On macOS, the command leaves out .DS_Store and ._* files, and on Windows
the hidden junctions such as "My Music". A build that gives its files a fixed time needs --ignore-times.`,
		Example: "  lcfs put budget.xlsx plans/\n  lcfs put --update photos plans/photos\n" +
			"  lcfs put --dry-run --exclude \"*.tmp\" --exclude node_modules site site\n  tar c build | lcfs put - builds/app.tar",
		Args: cli.ArgsBetween(1, math.MaxInt, "a SOURCE, and perhaps a TARGET in the volume"),
		RunE: func(cmd *cobra.Command, args []string) error {
			sources, target := splitArgs(args)
			isStream := slices.Contains(sources, "-")
			if (isStream && len(args) != 2) || target == "-" {
				return cli.UsageError(cmd, "'-' must be the only SOURCE, and needs a TARGET in the volume")
			}
			if filepath.VolumeName(target) != "" && filepath.IsAbs(target) {
				return cli.UsageError(cmd, "the last argument is a path in the volume, which has no drives; "+adviseDrive)
			}
			if err := cmp.Or(r.checkFlags(cmd, isStream), refuseDrivePatterns(cmd, r.exclude, sources),
				r.refuseOtherVolume(cmd, target)); err != nil {
				return err
			}
			if looksLikeSource(sources[0], target) && cli.CanAsk() {
				if err := cli.ConfirmRisk(cmd, fmt.Sprintf("The last argument, %s, is a local file, but put takes it as the "+
					"TARGET in the volume.", target)); err != nil {
					return err
				}
			}
			return r.use(cmd, true, func(ctx context.Context, s session) error {
				root := s.Root(s.calls)
				if err := cmp.Or(s.refuseReadOnly(cmd), refuseMisreadPaths(cmd, root, target)); err != nil {
					return err
				}
				target := parseVolumePath(root, target)
				if platform.System == "windows" {
					if err := refusePatternAsTarget(cmd, target, root.Lstat); err != nil {
						return err
					}
				}
				return r.runCopy(ctx, cmd, s, target, func(o transfer.Options) error {
					if isStream {
						return transfer.PutStream(ctx, s.calls, s.Volume, readUntil(ctx, cmd.InOrStdin()), target, o)
					}
					o.HasLosses = sync.OnceValue(s.mayHaveLosses)
					paths, hasWildcard := parseSources(sources)
					if hasWildcard { // also if only one file matches
						return transfer.Put(ctx, s.calls, s.Volume, paths, target+"/", o)
					}
					return transfer.Put(ctx, s.calls, s.Volume, paths, target, o)
				})
			})
		},
	}
	r.declare(cmd)
	return cmd
}

// looksLikeSource reports whether the target of a put may be the last match of a wildcard.
func looksLikeSource(first, target string) bool {
	info, err := os.Stat(target)
	return err == nil && info.Mode().IsRegular() && first != "-" && first != target &&
		filepath.Dir(first) == filepath.Dir(target)
}

// readUntil returns a reader whose waits end with ctx. The read of in ends with the process.
func readUntil(ctx context.Context, in io.Reader) io.Reader {
	r, w := io.Pipe()
	context.AfterFunc(ctx, func() { w.CloseWithError(ctx.Err()) })
	go func() {
		_, err := io.CopyBuffer(w, struct{ io.Reader }{in}, make([]byte, 1<<20))
		w.CloseWithError(err)
	}()
	return r
}
