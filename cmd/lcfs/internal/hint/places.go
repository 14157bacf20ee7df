package hint

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/daemon"
	"lcfs/pkg/lcfs"
)

// explainMissingPath adds advice to the failure of a command that has not found a file or a mount.
func explainMissingPath(f *cli.Failure, cmd *cobra.Command) {
	unmounted := errors.Is(f, daemon.ErrNotMounted)
	if !unmounted && lcfs.KindOf(f) != lcfs.NotFound || strings.Contains(f.Remedy, "did you mean") {
		return
	}
	for _, path := range listTypedPaths(cmd) {
		if !strings.Contains(f.What, path) {
			continue
		}
		advice := suggestPath(cmd, path, unmounted)
		switch {
		case advice == "":
			continue
		case f.Remedy == cli.Remedies[lcfs.NotFound]:
			f.Remedy = advice
		default:
			f.Remedy += "; " + advice
		}
		return
	}
}

// listTypedPaths returns the arguments and values of cmd that stand for paths.
func listTypedPaths(cmd *cobra.Command) (paths []string) {
	if slices.ContainsFunc([]string{"PATH", "DIR", "FILE", "MOUNTPOINT", "SOURCE"},
		func(word string) bool { return strings.Contains(cmd.Use, word) }) {
		paths = slices.Clone(cmd.Flags().Args())
	}
	for _, name := range []string{"config", "mount", "key", "keys-from"} {
		if cmd.Flags().Changed(name) {
			paths = append(paths, cmd.Flag(name).Value.String())
		}
	}
	return paths
}

// suggestPath returns the advice for a path that is missing, or that lies in no mount, or "".
func suggestPath(cmd *cobra.Command, path string, unmounted bool) string {
	name, args := cli.NameOf(cmd), cmd.Flags().Args()
	meant := cli.NearestPath(path)
	switch {
	case name == "mount":
		return "" // it says how to make the directory
	case name == "clone" && path == args[0] && meant != filepath.Clean(path) &&
		cli.NearestPath(args[1]) == filepath.Clean(args[1]):
		return "the source comes first: " + cli.QuoteCommand("lcfs clone "+cli.QuoteForShell(args[1]), path)
	case name == "restore-files" && strings.HasPrefix(cmd.Flag("from").Value.String(), "/"):
		return "--from names the snapshot: " +
			cli.QuoteCommand("lcfs restore-files "+cli.QuoteForShell(cmd.Flag("from").Value.String())+" --from", path)
	case meant != "" && meant != filepath.Clean(path) && (!unmounted || isInMount(meant)):
		return "did you mean " + cli.QuoteForShell(meant) + "?"
	case unmounted:
		return suggestPathInMount(name, path)
	case name == "backup" && slices.Contains(args, path):
		return suggestParent(path)
	}
	return ""
}

func isInMount(path string) bool {
	full, err := filepath.Abs(path)
	return err == nil && daemon.MountAround(full) != ""
}

// suggestPathInMount takes path as one from the top of the machine's only mount.
func suggestPathInMount(command, path string) string {
	if points := slices.Collect(maps.Keys(daemon.Points())); len(points) == 1 && command != "umount" {
		inside := filepath.Join(points[0], path)
		if meant := cli.NearestPath(inside); meant != "" {
			return "did you mean " + cli.QuoteForShell(meant) + "?"
		} else if command == "project create" && !filepath.IsAbs(path) {
			return "did you mean " + cli.QuoteForShell(inside) + "?"
		}
	}
	if hasWord("status info verify", command) && !strings.Contains(path, "/") {
		return "'lcfs status' alone shows all machines and servers"
	}
	return ""
}

// suggestParent returns the advice for a new file whose directory is missing, or "".
func suggestParent(path string) string {
	parent := filepath.Dir(filepath.Clean(path))
	mkdir := "make the directory first: mkdir -p " + cli.QuoteForShell(parent)
	switch meant := cli.NearestPath(parent); meant {
	case parent:
		return ""
	case "":
		return mkdir
	default:
		return "did you mean " + cli.QuoteForShell(filepath.Join(meant, filepath.Base(path))) + "? If not, " + mkdir
	}
}

// explainOtherUser replaces the remedy of a command that has found nothing of this user's, if
// another user has mounted a volume.
func explainOtherUser(f *cli.Failure, cmd *cobra.Command) {
	if cmd.Flags().Changed("state-dir") || cmd.Flags().Changed("data-dir") || os.Getenv("LCFS_STATE_DIR") != "" ||
		cmd.Name() == "mount" {
		return
	}
	owners := daemon.Points()
	if len(owners) == 0 || slices.Contains(slices.Collect(maps.Values(owners)), os.Geteuid()) {
		return
	}
	point := slices.Min(slices.Collect(maps.Keys(owners)))
	how := "as that user, without sudo"
	if owners[point] == 0 {
		how = "with sudo"
	}
	f.Remedy = fmt.Sprintf("%s has mounted %s, so run the command %s", cli.UserName(owners[point]), point, how)
}
