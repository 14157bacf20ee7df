package main

import (
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"lcfs/chunkserver"
	"lcfs/cmd/lcfs/internal/systemd"
	"lcfs/embedded"
	"lcfs/master"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
)

// serverDirs returns the directories that hold the identities of this machine's services.
func serverDirs(cmd *cobra.Command) (masterDir, firstDisk string) {
	m, err1 := serviceSettings(cmd, "master")
	c, err2 := serviceSettings(cmd, "chunkserver")
	if err1 != nil || err2 != nil { // configure has already refused a broken file
		return "", ""
	}
	firstDisk, _, _ = strings.Cut(c("disk"), ",")
	return m("data-dir"), firstDisk
}

// hasServices reports whether this machine starts a master or a chunkserver at boot.
func hasServices() bool {
	return slices.ContainsFunc(serverRoles, func(r lcfs.Role) bool { return systemd.Enabled(unitOf(r)) })
}

// clusterOfMachine returns the cluster whose volume 'lcfs mount' mounts without options: the
// cluster of this machine's servers, or else the only one that the machine has joined with a token
// for machines. It returns zero if there is none, or if the machine has or had a volume of its own
// in the default place: private files must never land in a shared volume by mistake.
func clusterOfMachine(cmd *cobra.Command, stateDir string) (cid lcfs.ClusterID) {
	if embedded.Exists(defaultDataDir()) {
		return cid
	}
	masterDir, disk := serverDirs(cmd)
	var found []lcfs.ClusterID
	for _, dir := range []string{disk, masterDir} {
		if identity, err := pki.Load(dir); err == nil && (master.Exists(dir) || chunkserver.Exists(dir)) {
			found = []lcfs.ClusterID{identity.CID}
		}
	}
	serves := len(found) > 0
	for _, dir := range members(stateDir) {
		identity, err := pki.Load(dir)
		if err == nil && !serves && strings.HasPrefix(identity.ID, pki.MachinePrefix) {
			found = append(found, identity.CID)
		}
	}
	if len(found) != 1 {
		return cid
	}
	// A server in the default place shows that its disk is there, and an earlier volume gone for
	// good.
	present := serves && (filepath.Dir(masterDir) == defaultDataDir() && master.Exists(masterDir) ||
		filepath.Dir(disk) == defaultDataDir() && chunkserver.Exists(disk))
	m := &membership{dir: filepath.Join(stateDir, found[0].String())}
	if !present && m.predecessor(defaultDataDir()) != "" {
		return cid
	}
	return found[0]
}

// useMachineCluster makes a mount without options mount the volume of this machine's cluster. If
// the machine runs a master and has no identity for mounts yet, it gets one from that master.
func (o *mountOptions) useMachineCluster(cmd *cobra.Command) error {
	if !o.hasOwnCluster() || o.blank != "" || cmd.Flags().Changed("data-dir") {
		return nil
	}
	cid := clusterOfMachine(cmd, o.stateDir)
	services := isRoot() && hasServices()
	if cid == (lcfs.ClusterID{}) {
		if !services || embedded.Exists(o.dataDir) {
			return nil
		}
		return fail("mount at "+o.point, errors.New("this machine has services of a cluster, but their data or that of "+
			"its own volume is missing"), "mount the missing disk, or choose a volume with --master HOST or --data-dir DIR")
	}
	dir := filepath.Join(o.stateDir, cid.String())
	masterDir, disk := serverDirs(cmd)
	m := &membership{dir: dir}
	var err error
	if slices.Contains(members(o.stateDir), dir) {
		m, err = loadMember(dir)
	} else if o.fake || !chunkserver.Exists(disk) && !services {
		return nil // the master may be that of a mount's own cluster, in its first start
	} else if m, err = o.joinOwnMaster(cmd, masterDir); errors.Is(err, lcfs.NotFound) {
		err = fail("mount at "+o.point, errors.New("this machine serves a cluster, but may not mount its volume yet"),
			"run 'lcfs token create --role client' on a master, and "+quoteCommand("lcfs mount --join -", o.point)+" here")
	}
	if err != nil {
		return err
	}
	// The chunkserver hears of every change of the masters.
	if identity, err := pki.Load(disk); err == nil && identity.CID == cid {
		o.masters, _ = chunkserver.KnownMasters(disk)
	}
	for _, addr := range m.masters {
		if !slices.Contains(o.masters, addr) {
			o.masters = append(o.masters, addr)
		}
	}
	if o.memberDir = dir; len(o.masters) == 0 {
		return fail("mount at "+o.point, errors.New("this machine knows no master of its cluster"), "give --master HOST")
	}
	return nil
}

// joinOwnMaster enrols this machine as a client, through the control socket of its master. The
// error has kind NotFound if no master runs in dir.
func (o *mountOptions) joinOwnMaster(cmd *cobra.Command, dir string) (*membership, error) {
	text, err := masterIn(cmd, dir).createToken(cmd.Context(), lcfs.RoleMachine, time.Minute, 1)
	if err != nil {
		return nil, err
	}
	t, err := pki.ParseToken(text)
	if err != nil {
		return nil, err
	}
	m, err := joinCluster(cmd.Context(), o.stateDir, t)
	if err != nil {
		return nil, err
	}
	return m, m.markJoined()
}
