package clientcmd

import (
	"fmt"
	iofs "io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/transfer"
	"lcfs/fs"
)

// driveStart finds the drive of a path on Windows.
var driveStart = regexp.MustCompile(`^[A-Za-z]:/`)

const adviseDrive = "Git Bash puts a drive before a first slash, so write paths of the volume without one"

// refuseMisreadPaths fails for a path in the volume that the user has meant in another way: as a
// local path, or without its line end. Otherwise rm -f, mkdir -p and put would succeed, and do
// something else. A path counts as written if the volume has its doubtful part.
func refuseMisreadPaths(cmd *cobra.Command, root *fs.Root, args ...string) error {
	points := listMountPoints()
	stat := func(path string) (iofs.FileInfo, error) { return root.Lstat(parseVolumePath(root, path)) }
	isMissing := func(path string) bool {
		_, err := stat(path)
		return transfer.IsMissing(err)
	}
	for _, arg := range args {
		if err := refuseLineEnd(cmd, arg, stat); err != nil {
			return err
		}
		if drive := driveStart.FindString(filepath.ToSlash(arg)); drive != "" && isMissing(drive) {
			return cli.Fail(cmd.Name(), fmt.Errorf("%s begins with a drive, but the volume has no drives", arg), adviseDrive)
		}
		if start := points.findEntrance(arg); start != "" && isMissing(start) {
			return cli.Fail(cmd.Name(), fmt.Errorf("%s leads to a mount point, but paths begin at the volume's top", start),
				"leave that part out, or use the shell's own commands there; or create such a directory through the mount")
		}
	}
	return nil
}

// refuseLineEnd fails for a path that ends with a carriage return, unless it exists. The last word
// of each line has one in a script with the line ends of Windows.
func refuseLineEnd(cmd *cobra.Command, path string, stat func(string) (iofs.FileInfo, error)) error {
	if !strings.HasSuffix(path, "\r") {
		return nil
	}
	if _, err := stat(path); !transfer.IsMissing(err) {
		return nil
	}
	return cli.Fail(cmd.Name(), fmt.Errorf("%q ends with a carriage return", path),
		"save the script or the list with the line ends of Unix")
}

// refuseDrivePatterns fails for a pattern such as /build to which Git Bash has added its own
// directory. The copy would exclude nothing. sources are those on this machine.
func refuseDrivePatterns(cmd *cobra.Command, patterns, sources []string) error {
	if len(sources) > 0 && os.Getenv("MSYSTEM") == "" { // other shells leave a path as it is
		return nil
	}
	for _, text := range patterns {
		pattern := strings.ToLower(filepath.ToSlash(text))
		liesInSource := func(source string) bool {
			absolute, _ := filepath.Abs(source) // an error leaves the path empty
			return strings.HasPrefix(pattern, strings.ToLower(filepath.ToSlash(absolute)))
		}
		if driveStart.MatchString(pattern) && !slices.ContainsFunc(sources, liesInSource) {
			return cli.UsageError(cmd, "--exclude %.100q lies in no source; in Git Bash, write ./build for /build", text)
		}
	}
	return nil
}
