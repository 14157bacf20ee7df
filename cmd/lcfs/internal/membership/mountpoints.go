package membership

import (
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/settings"
	"lcfs/embedded"
	"lcfs/pkg/disk"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
)

const (
	mountPointsFile = "mount-points" // paths, separated by NUL
	maxMountPoints  = 256
)

func readMountPoints(dir string) []string {
	kept, _ := os.ReadFile(filepath.Join(dir, mountPointsFile))
	return strings.FieldsFunc(string(kept), func(r rune) bool { return r == 0 })
}

// KeepMountPoint records that the volume of the membership in dir belongs at point.
func KeepMountPoint(dir, point string) error {
	points := readMountPoints(dir)
	if slices.Contains(points, point) {
		return nil
	}
	points = append(points[:min(len(points), maxMountPoints-1)], point) // the oldest are the usual ones
	return disk.Replace(filepath.Join(dir, mountPointsFile), []byte(strings.Join(points, "\x00")))
}

// ClaimMountPoint makes a mount at point without options mount m's volume. It does nothing if
// another volume belongs there, because a script may expect that one.
func (m *Membership) ClaimMountPoint(point string) error {
	if len(listMembershipsAt(filepath.Dir(m.Dir), point)) > 0 {
		return nil
	}
	return KeepMountPoint(m.Dir, point)
}

// listMembershipsAt lists the memberships whose volumes belong at point. A local volume that only
// lcfs 0.3 or older has mounted may belong anywhere.
func listMembershipsAt(stateDir, point string) (dirs []string) {
	for _, dir := range settings.ListMembershipDirs(stateDir) {
		points := readMountPoints(dir)
		data, err := os.ReadFile(filepath.Join(dir, settings.DataFile))
		if err != nil { // not all versions write the file
			data = []byte(settings.DefaultDataDir())
		}
		if slices.Contains(points, point) ||
			len(points) == 0 && !joinedWithToken(dir) && embedded.Exists(string(data)) {
			dirs = append(dirs, dir)
		}
	}
	return dirs
}

// ClusterOfMountPoint is ClusterOfMachine, unless a volume belongs at point.
func ClusterOfMountPoint(cmd *cobra.Command, stateDir, point string) lcfs.ClusterID {
	dirs := listMembershipsAt(stateDir, point)
	if len(dirs) == 1 && joinedWithToken(dirs[0]) {
		if identity, err := pki.Load(dirs[0]); err == nil {
			return identity.CID
		}
	}
	return findClusterOfMachine(cmd, stateDir, len(dirs) == 0)
}
