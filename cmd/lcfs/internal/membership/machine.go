package membership

import (
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"lcfs/chunkserver"
	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/settings"
	"lcfs/embedded"
	"lcfs/master"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
)

// ClusterOfMachine returns the cluster whose volume 'lcfs mount' mounts without options: the
// cluster of this machine's servers, or else the only one that the machine has joined with a token
// for machines, or else with any token. It returns zero if there is none, or if the machine has or
// had a volume of its own in the default place: private files must never land in a shared volume by
// mistake.
func ClusterOfMachine(cmd *cobra.Command, stateDir string) lcfs.ClusterID {
	return findClusterOfMachine(cmd, stateDir, true)
}

func findClusterOfMachine(cmd *cobra.Command, stateDir string, anyToken bool) (cid lcfs.ClusterID) {
	if embedded.Exists(settings.DefaultDataDir()) {
		return cid
	}
	masterDir, diskDir := settings.ServerDirs(cmd)
	var found []lcfs.ClusterID
	for _, dir := range []string{diskDir, masterDir} {
		if identity, err := pki.Load(dir); err == nil && (master.Exists(dir) || chunkserver.Exists(dir)) {
			found = []lcfs.ClusterID{identity.CID}
		}
	}
	serves := len(found) > 0
	var asClient []lcfs.ClusterID
	for _, dir := range settings.ListMembershipDirs(stateDir) {
		identity, err := pki.Load(dir)
		_, uninvited := os.Stat(filepath.Join(dir, invitedFile))
		if err == nil && !serves && uninvited != nil && strings.HasPrefix(identity.ID, pki.MachinePrefix) {
			found = append(found, identity.CID)
		} else if err == nil && joinedWithToken(dir) {
			asClient = append(asClient, identity.CID)
		}
	}
	if anyToken && len(found) == 0 && len(MastersOfJoinedClusters(stateDir)) == 1 {
		found = asClient
	}
	if len(found) != 1 {
		return cid
	}
	// A server in the default place shows that its disk is there. So an earlier volume there is
	// gone for good.
	present := serves && (filepath.Dir(masterDir) == settings.DefaultDataDir() && master.Exists(masterDir) ||
		filepath.Dir(diskDir) == settings.DefaultDataDir() && chunkserver.Exists(diskDir))
	m := &Membership{Dir: filepath.Join(stateDir, found[0].String())}
	if !present && m.FindPredecessor(settings.DefaultDataDir()) != "" {
		return cid
	}
	return found[0]
}

// FormatMountFlags returns the flags with which this machine mounts a cluster that it has joined.
func FormatMountFlags(stateDir, volume string, masters []string) string {
	var flags []string
	if volume != "" {
		flags = []string{"--volume", volume}
		stateDir, _ = settings.SplitVolumeDir(stateDir)
	}
	if len(masters) > 0 {
		flags = append(flags, "--master", strings.Join(masters, ","))
	}
	if stateDir != settings.DefaultStateDir() {
		flags = append(flags, "--state-dir", cli.QuoteForShell(stateDir))
	}
	return strings.Join(flags, " ")
}
