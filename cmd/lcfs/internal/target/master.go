package target

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"lcfs/chunkserver"
	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/membership"
	"lcfs/cmd/lcfs/internal/settings"
	"lcfs/embedded"
	"lcfs/internal/status"
	"lcfs/master"
	"lcfs/pkg/client"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/pkg/wire"
)

// Master connects to a master: through the control socket in the data directory if there is one,
// otherwise over the network.
type Master struct {
	cmd      *cobra.Command // the command that owns these flags
	dataDir  string
	stateDir string
	givenDir string // the state directory before a mount's has replaced it; "" = none has
	volume   string // the further volume as whose member the command asks
	masters  []string
	Mount    string // a path in a mount of the cluster
	notLocal error  // set if the chosen mount's masters are not in dataDir
}

// MasterIn returns the master whose data is in dataDir, for a command that has no flags to choose
// it.
func MasterIn(cmd *cobra.Command, dataDir string) *Master { return &Master{cmd: cmd, dataDir: dataDir} }

// DataDir returns the data directory that the flags have chosen.
func (a *Master) DataDir() string { return a.dataDir }

// MasterOfFlags returns the master that cmd would ask with its present flags. mount, if not empty,
// stands for --mount.
func MasterOfFlags(cmd *cobra.Command, mount string) (*Master, error) {
	flag := func(name string) string {
		value, _ := cmd.Flags().GetString(name) // empty if cmd lacks the flag
		return value
	}
	a := &Master{cmd: cmd, dataDir: cmp.Or(flag("data-dir"), settings.DefaultDataDir()), stateDir: flag("state-dir"),
		volume: settings.VolumeOf(cmd), Mount: cmp.Or(mount, flag("mount"))}
	if cmd.Flags().Changed("master") {
		a.masters, _ = cmd.Flags().GetStringSlice("master")
	}
	return a, a.chooseCluster(cmd)
}

// DeclareFlags adds --data-dir and --mount, and makes cmd choose its cluster before it runs.
func (a *Master) DeclareFlags(cmd *cobra.Command) {
	a.cmd = cmd
	cmd.Flags().StringVar(&a.dataDir, "data-dir", settings.DefaultDataDir(),
		"data directory of a master on this machine, or of a mount with its own cluster")
	cmd.Flags().StringVar(&a.Mount, "mount", "", "mount point of the cluster, if this machine has several")
	cmd.PreRunE = func(cmd *cobra.Command, _ []string) error { return a.chooseCluster(cmd) }
}

// DeclareClientFlags adds the flags of a command that also works on machines without a master.
func (a *Master) DeclareClientFlags(cmd *cobra.Command) {
	a.DeclareFlags(cmd)
	settings.DeclareStateDir(cmd, &a.stateDir)
	settings.DeclareVolume(cmd, &a.volume)
	settings.DeclareMasters(cmd, &a.masters)
}

// listMasterDirs returns the directories in which a master on this machine may have its data:
// --data-dir and, if that has its default value, the directory in the settings of the master's
// service.
func (a *Master) listMasterDirs() []string {
	dirs := []string{a.dataDir, filepath.Join(a.dataDir, "master")}
	if a.dataDir != settings.DefaultDataDir() {
		return dirs
	}
	if dir := settings.ServiceDir(a.cmd); dir != "" {
		dirs = append(dirs, dir)
	}
	return dirs
}

// DialLocal connects to the master whose data directory was given. The error has kind NotFound if
// no master runs there.
func (a *Master) DialLocal() (wire.AdminClient, func(), error) {
	if a.notLocal != nil {
		return nil, nil, a.notLocal
	}
	for _, dir := range a.listMasterDirs() {
		what, socket := "reach the master in "+dir, filepath.Join(dir, client.ControlSocket)
		// a killed master leaves its socket behind
		if probe, err := net.Dial("unix", socket); errors.Is(err, os.ErrPermission) {
			return nil, nil, cli.Fail(what, errors.New("only the user who runs the master may connect to it"),
				cli.PermissionRemedy(&fs.PathError{Path: dir}))
		} else if err != nil {
			continue
		} else {
			probe.Close()
		}
		conn, err := client.DialLocal(socket)
		if err != nil {
			return nil, nil, cli.Fail(what, err, "")
		}
		return client.NewAdmin(conn, "the master in "+dir), func() { conn.Close() }, nil
	}
	return nil, nil, a.noMasterError()
}

// noMasterError returns the error for a data directory in which no master runs. The error says
// where to find a master.
func (a *Master) noMasterError() error {
	f := &cli.Failure{What: "find a master", Why: "no master runs on this machine, in " + a.dataDir, Status: cli.ExitFailure,
		Cause: lcfs.NotFound, Remedy: "run this on a master, as root or with its --data-dir"}
	if embedded.Exists(a.dataDir) {
		f.Why, f.Remedy = "the cluster in "+a.dataDir+" does not run", "mount it, or start its master if that is a service"
		return f
	}
	for _, dir := range a.listMasterDirs() {
		if master.Exists(dir) {
			f.Why, f.Remedy = "the master in "+dir+" does not run", "start it, or run this on another master"
			return f
		}
	}
	if !cli.IsRoot() && settings.HasServices() {
		f.Why, f.Remedy = "only root may ask the services of this machine", "run the command with sudo"
		return f
	}
	var hosts []string
	for _, addr := range slices.Concat(membership.MastersOfJoinedClusters(a.identitiesDir())...) {
		host, _, _ := net.SplitHostPort(addr)
		hosts = append(hosts, host)
	}
	if len(hosts) > 0 {
		f.Why, f.Remedy = "no master runs on this machine", "run this on "+strings.Join(hosts, " or ")+", with the --data-dir of its master if it has another"
	} else if add := settings.SuggestVolume(a.identitiesDir()); a.stateDir != "" && add != "" {
		f.Remedy = "run this on a master, or " + add
	} else if a.stateDir != "" { // the command also works as a client
		f.Cause = cli.ErrNothingOfUser
	}
	return f
}

// identitiesDir returns the directory of this machine's identities, also for commands without
// --state-dir.
func (a *Master) identitiesDir() string {
	return cmp.Or(a.stateDir, os.Getenv("LCFS_STATE_DIR"), settings.DefaultStateDir())
}

// ListKeyDirs returns the directories of this machine's memberships, in all clusters and volumes.
func (a *Master) ListKeyDirs() (dirs []string) {
	for _, dir := range []string{a.identitiesDir(), cmp.Or(a.givenDir, a.identitiesDir())} {
		top, _ := settings.SplitVolumeDir(dir)
		dirs = append(dirs, settings.ListAllMembershipDirs(top)...)
		for _, name := range settings.ListVolumes(top) {
			dirs = append(dirs, settings.ListAllMembershipDirs(settings.VolumeDir(top, name))...)
		}
	}
	slices.Sort(dirs)
	return slices.Compact(dirs)
}

// CallAnyMaster calls the master on this machine whose data directory was given. If that master
// does not run, CallAnyMaster calls a master of the cluster that this machine has joined.
func (a *Master) CallAnyMaster(ctx context.Context, call func(context.Context, wire.AdminClient) error) error {
	masters, missing := a.masters, error(nil)
	if len(masters) == 0 {
		c, done, err := a.DialLocal()
		if err == nil {
			defer done()
			return wire.FromStatus(call(ctx, c))
		}
		joined := membership.MastersOfJoinedClusters(a.identitiesDir())
		if !errors.Is(err, lcfs.NotFound) {
			return err
		}
		if len(joined) == 0 {
			return a.callAsChunkserver(ctx, err, call)
		}
		if len(joined) > 1 {
			return cli.Fail("find a master", fmt.Errorf("this machine has joined %d clusters", len(joined)),
				"choose one: --master "+strings.Join(joined[0], ",")+" or --master "+strings.Join(joined[1], ","))
		}
		masters, missing = joined[0], err
	}
	masters = membership.ReachableMasters(ctx, masters)
	m, err := membership.Find(ctx, a.identitiesDir(), masters)
	if errors.Is(err, lcfs.NotFound) {
		return a.callAsChunkserver(ctx, err, call)
	}
	if err != nil {
		return err
	}
	if missing != nil && a.isOtherCluster(m.Identity.CID) {
		return missing
	}
	return m.CallMasters(ctx, masters, call)
}

// callAsChunkserver calls the masters with the identity of this machine's chunkserver, on a machine
// that has no identity for mounts. It returns otherwise if there is no chunkserver, or if the
// machine has a stopped master and no other answers.
func (a *Master) callAsChunkserver(ctx context.Context, otherwise error,
	call func(context.Context, wire.AdminClient) error) error {
	masterDir, disks := settings.ServerDirs(a.cmd)
	disk := chunkserver.FindIdentityDisk(disks)
	identity, err := pki.Load(disk)
	if err != nil || a.dataDir != settings.DefaultDataDir() || a.Mount != "" || a.notLocal != nil {
		return otherwise
	}
	masters := a.masters
	if len(masters) == 0 {
		masters, _ = chunkserver.KnownMasters(disk)
	}
	err = (&membership.Membership{Identity: identity}).CallMasters(ctx, membership.ReachableMasters(ctx, masters), call)
	if len(masters) == 0 || lcfs.KindOf(err) == lcfs.Unavailable && master.Exists(masterDir) {
		return otherwise
	}
	return err
}

// isOtherCluster reports whether the given data directory belongs to a cluster other than joined.
func (a *Master) isOtherCluster(joined lcfs.ClusterID) bool {
	if a.dataDir == settings.DefaultDataDir() {
		return false
	}
	for _, dir := range a.listMasterDirs() {
		if identity, err := pki.Load(dir); err == nil && master.Exists(dir) {
			return identity.CID != joined
		}
	}
	return false
}

// askStatus returns the status, as JSON, from the first master that answers.
func (a *Master) askStatus(ctx context.Context) ([]byte, error) {
	return membership.AskStatus(ctx, a.CallAnyMaster)
}

// FetchCluster returns the decoded status.
func (a *Master) FetchCluster(ctx context.Context) (s status.Cluster, err error) {
	ctx, cancel := cli.WithPatience(ctx)
	defer cancel()
	b, err := a.Status(ctx)
	if err == nil {
		err = json.Unmarshal(b, &s)
	}
	return s, err
}

// ListSnapshotNames returns the names of the snapshots, in the order of 'lcfs snapshot list'.
func (a *Master) ListSnapshotNames(ctx context.Context) (names []string, err error) {
	ctx, cancel := cli.WithPatience(ctx)
	defer cancel()
	var r *wire.ListSnapshotsReply
	err = a.CallPreferringOwnMaster(ctx, func(ctx context.Context, c wire.AdminClient) (err error) {
		r, err = c.ListSnapshots(ctx, &wire.ListSnapshotsRequest{})
		return err
	})
	all := r.GetSnapshots()
	for _, s := range slices.Concat(all.GetSnapshots(), all.GetCleanUps(), all.GetTemporary(), all.GetFurther(),
		all.GetRecent()) {
		names = append(names, s.Name)
	}
	return names, err
}

// HasLeader reports whether the master knows of a leader.
func (a *Master) HasLeader(ctx context.Context) bool {
	s, err := a.FetchCluster(ctx)
	return err == nil && s.Leader() != ""
}

// CallOwnMaster makes one call through the control socket of the master on this machine.
func CallOwnMaster[Q, R any](ctx context.Context, a *Master, call client.AdminCall[Q, R], q *Q) (*R, error) {
	c, done, err := a.DialLocal()
	if err != nil {
		return nil, err
	}
	defer done()
	ctx, cancel := cli.WithPatience(ctx)
	defer cancel()
	r, err := call(c, ctx, q)
	return r, wire.FromStatus(err)
}
