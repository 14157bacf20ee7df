//go:build linux && !portable

package settings

import (
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/systemd"
	"lcfs/pkg/lcfs"
)

// ServerRoles lists the roles that run as services, in the order in which they start.
var ServerRoles = []lcfs.Role{lcfs.RoleMaster, lcfs.RoleChunkserver}

// UnitOf returns the name of a server's service, and of its section in the configuration file.
func UnitOf(role lcfs.Role) string { return "lcfs-" + role.String() }

// HasServices reports whether this machine starts a master or a chunkserver at boot.
func HasServices() bool {
	return slices.ContainsFunc(ServerRoles, func(r lcfs.Role) bool { return systemd.Enabled(UnitOf(r)) })
}

// FilePath returns the default path of the configuration file.
func FilePath() string { return filepath.Join(ConfigDir(), "lcfs.toml") }

// OfService returns a function that looks up a setting as the service of a command sees it.
func OfService(cmd *cobra.Command, name string) (func(key string) string, error) {
	service, _, err := cmd.Root().Find([]string{name})
	if err != nil {
		return nil, err
	}
	values, _, err := ReadConfig(service)
	return func(key string) string {
		if value, ok := values[key]; ok {
			return FlagValueOf(value)
		}
		return strings.Trim(service.Flag(key).DefValue, "[]")
	}, err
}

// ServiceDir returns the data directory that the configuration file names for this machine's
// master, or "".
func ServiceDir(cmd *cobra.Command) string {
	service, _, err := cmd.Root().Find([]string{"master"})
	if err != nil {
		return ""
	}
	settings, _, _ := ReadConfig(service) // Configure has already refused a broken file
	dir, _ := settings["data-dir"].(string)
	if dir, _ = ExpandHome(dir); !filepath.IsAbs(dir) { // the master refuses such a setting
		return ""
	}
	return dir
}

// ServerDirs returns the directories of this machine's services.
func ServerDirs(cmd *cobra.Command) (masterDir string, disks []string) {
	m, err1 := OfService(cmd, "master")
	c, err2 := OfService(cmd, "chunkserver")
	if err1 != nil || err2 != nil { // Configure has already refused a broken file
		return "", nil
	}
	return m("data-dir"), strings.FieldsFunc(c("disk")+","+c("fast-disk"), func(r rune) bool { return r == ',' })
}
