package target

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/daemon"
	"lcfs/cmd/lcfs/internal/membership"
	"lcfs/cmd/lcfs/internal/settings"
	"lcfs/embedded"
	"lcfs/master"
	"lcfs/pkg/client"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
)

// onlyLook lists the commands that ask a master and change nothing.
var onlyLook = []string{"lcfs status", "lcfs events", "lcfs dashboard", "lcfs snapshot list", "lcfs volume list"}

// fitForCopies lists the commands that may ask the temporary cluster of a mounted offsite copy.
var fitForCopies = []string{"lcfs events", "lcfs snapshot list", "lcfs snapshot diff", "lcfs restore-files"}

// ErrMountedCopy refuses a command that needs a real cluster.
var ErrMountedCopy = lcfs.WithRemedy(errors.New("the mount is an offsite copy, and has no servers"),
	"'lcfs offsite check --all DEST' checks the copy, and 'lcfs restore DEST' makes a cluster of it")

// chooseCluster points a at the cluster of a mount, if the user means that one. The first rule that
// applies decides:
//
//  1. --mount names a mount.
//  2. --volume, --data-dir or --master names a cluster.
//  3. The working directory lies in a mount. If the machine has another usual cluster, a command
//     that changes something refuses to choose.
//  4. The machine has a usual cluster: a master in the default place, or a cluster that it has
//     joined.
//  5. All mounts of this user belong to one cluster. Mounted offsite copies do not count. Unless
//     one of the mounts runs that cluster, they must also show one volume.
func (a *Master) chooseCluster(cmd *cobra.Command) error {
	ctx, looks := cmd.Context(), slices.Contains(onlyLook, cmd.CommandPath())
	if a.Mount != "" {
		for _, name := range []string{"data-dir", "master"} {
			if settings.OnCommandLine(cmd, name) {
				return cli.UsageError(cmd, "the mount and --%s both choose a cluster: give one of them", name)
			}
		}
		p, err := findProcessAround(ctx, a.Mount)
		if err != nil {
			return err
		}
		if err := refuseOtherVolume(cmd, p); err != nil {
			return err
		}
		return a.useMount(p)
	}
	if a.volume != "" {
		return a.useVolume(ctx)
	}
	a.awaitTakeover(ctx)
	if cmd.Flags().Changed("data-dir") || len(a.masters) > 0 {
		return nil
	}
	if here := daemon.MountAround(daemon.WorkingDir()); here != "" {
		if p, _, err := daemon.Serving(ctx, here); err == nil && clusterID(p) != "" {
			return a.useWorkingDir(p, here, looks)
		}
	}
	// the unmounted volume of the default directory is less likely meant than a mounted one
	id, runs := a.localCluster()
	joined := membership.MastersOfJoinedClusters(a.identitiesDir())
	if runs && len(joined) > 0 && embedded.Exists(a.dataDir) {
		cmd.PrintErrf("lcfs: this is about the local volume in %s; for the cluster, add --mount with its mount point\n", a.dataDir)
	}
	if runs || id != "" && !(looks && embedded.Exists(a.dataDir)) || len(joined) > 0 {
		return nil
	}
	return a.useOnlyMount(ctx)
}

// useVolume makes a ask as a member of a further volume, also on a master.
func (a *Master) useVolume(ctx context.Context) error {
	if settings.OnCommandLine(a.cmd, "data-dir") {
		return cli.UsageError(a.cmd, "--data-dir asks as the operator, and --volume as a member: give one of them")
	}
	a.notLocal = cli.Fail("find a master", errors.New("only the cluster's operator may do this"),
		"run this on a master, without --volume")
	if len(settings.ListMembershipDirs(a.stateDir)) == 0 {
		return membership.NotJoinedError(a.stateDir)
	}
	if len(a.masters) > 0 {
		return nil
	}
	m, err := membership.Find(ctx, a.stateDir, nil)
	if err == nil {
		a.masters = m.Masters
	}
	return err
}

// awaitTakeover waits while the mount that runs the cluster in the data directory is between two
// workers. Its master is away during that pause.
func (a *Master) awaitTakeover(ctx context.Context) {
	if len(a.masters) > 0 || !embedded.Exists(a.dataDir) {
		return
	}
	if dir, err := filepath.Abs(a.dataDir); err == nil {
		daemon.Owner(ctx, dir)
	}
}

// useWorkingDir chooses the cluster of the mount at point, in which the working directory lies.
func (a *Master) useWorkingDir(p *daemon.Client, point string, looks bool) error {
	local, runs := a.localCluster()
	joined := len(membership.MastersOfJoinedClusters(a.identitiesDir())) > 0
	switch {
	case local == clusterID(p):
	case !runs && p.DataDir == "" && filepath.Dir(p.IdentityDir) == a.identitiesDir(): // a joined cluster
	case local == "" && !joined:
	case looks:
		a.cmd.PrintErrf("lcfs: asking the cluster of %s, as the working directory lies there\n", point)
	default:
		return cli.Fail("choose a cluster",
			fmt.Errorf("the working directory lies in %s, but this machine has another volume, too", point),
			"add "+cli.QuoteCommand("--mount", point)+" for the cluster of that mount, or leave the mount for the other volume")
	}
	return a.useMount(p)
}

// useOnlyMount chooses the cluster of this user's mounts, if there are any.
func (a *Master) useOnlyMount(ctx context.Context) error {
	all := slices.DeleteFunc(daemon.Mounting(ctx), func(p *daemon.Client) bool { return p.IsCopy || clusterID(p) == "" })
	clusters := map[string]*daemon.Client{}
	for _, p := range all {
		// the process that runs a cluster offers all commands
		if id := clusterID(p); clusters[id] == nil || p.DataDir != "" {
			clusters[id] = p
		}
	}
	var choices []string
	for _, p := range clusters {
		if len(clusters) == 1 {
			if err := a.refuseSeveralVolumes(all); err != nil && p.DataDir == "" {
				return err
			}
			return a.useMount(p)
		}
		choices = append(choices, cli.QuoteCommand("--mount", p.Mounts[0]))
	}
	if len(choices) == 0 {
		return nil
	}
	slices.Sort(choices)
	return cli.Fail("choose a cluster", fmt.Errorf("this user has mounts of %d clusters", len(choices)),
		"add "+strings.Join(choices, " or "))
}

// refuseSeveralVolumes fails if the mounts show several volumes. A command that asks as a member
// must not guess: "snapshot create" would take a snapshot of the wrong volume.
func (a *Master) refuseSeveralVolumes(all []*daemon.Client) error {
	choices := map[string]string{}
	for _, p := range all {
		choices[p.Volume] = cli.QuoteCommand("--mount", p.Mounts[0])
	}
	if len(choices) == 1 || a.stateDir == "" { // a command without --state-dir never asks as a member
		return nil
	}
	return cli.Fail("choose a volume", fmt.Errorf("this user has mounts of %d volumes", len(choices)),
		"add "+strings.Join(slices.Sorted(maps.Values(choices)), " or "))
}

// useMount points a at the cluster of a mount's process.
func (a *Master) useMount(p *daemon.Client) error {
	local, runs := a.localCluster()
	switch {
	case p.IsCopy && !slices.Contains(fitForCopies, a.cmd.CommandPath()):
		return cli.Fail("choose a cluster", ErrMountedCopy, "")
	case p.DataDir != "":
		a.dataDir, a.masters = p.DataDir, nil
	case p.CheckVersion() != nil:
		return cli.Fail("ask the process behind the mount", p.CheckVersion(), "")
	case runs && local == clusterID(p) && a.volume == "":
		a.masters = nil
	default:
		a.givenDir = a.identitiesDir()
		a.stateDir, a.masters = filepath.Dir(p.IdentityDir), p.Masters
		a.notLocal = cli.Fail("find a master", errors.New("no master of "+p.Mounts[0]+" runs in "+a.dataDir),
			"run this on a master ("+strings.Join(p.Masters, ", ")+"), with its --data-dir if it has another")
	}
	return nil
}

// localCluster returns the id of the cluster whose master has its data in one of a's places, or "".
// A master that runs goes first.
func (a *Master) localCluster() (id string, runs bool) {
	for _, dir := range a.listMasterDirs() {
		identity, err := pki.Load(dir)
		if err != nil || !master.Exists(dir) {
			continue
		}
		if conn, err := net.Dial("unix", filepath.Join(dir, client.ControlSocket)); err == nil {
			conn.Close()
			return identity.CID.String(), true
		}
		id = cmp.Or(id, identity.CID.String())
	}
	return id, false
}

// clusterID returns the id of the cluster of a mount's process.
func clusterID(p *daemon.Client) string { return filepath.Base(p.IdentityDir) }

// findProcessAround returns the process behind the mount that contains path. It does not enter that
// mount, unless path is a link.
func findProcessAround(ctx context.Context, path string) (*daemon.Client, error) {
	full := filepath.Clean(path)
	if !filepath.IsAbs(full) {
		full = filepath.Join(daemon.WorkingDir(), path)
	}
	p, _, err := FindProcess(ctx, cmp.Or(daemon.MountAround(full), path))
	return p, err
}

// OwnMountAround returns the mount point around a path if the mount may belong to a's cluster, or
// "". Another user's mount does not tell its cluster.
func (a *Master) OwnMountAround(ctx context.Context, path string) string {
	path, err := filepath.EvalSymlinks(path)
	if err != nil { // a pipe, or an error that the writing reports
		return ""
	}
	if !filepath.IsAbs(path) {
		path = filepath.Join(daemon.WorkingDir(), path)
	}
	point := daemon.MountAround(path)
	if point == "" {
		return ""
	}
	if p, _, err := daemon.Serving(ctx, point); err == nil && clusterID(p) != "" {
		if own, _ := a.localCluster(); own != clusterID(p) {
			return ""
		}
	}
	return point
}
