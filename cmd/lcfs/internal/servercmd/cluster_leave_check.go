package servercmd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/daemon"
	"lcfs/cmd/lcfs/internal/host"
	"lcfs/cmd/lcfs/internal/membership"
	"lcfs/cmd/lcfs/internal/settings"
	"lcfs/cmd/lcfs/internal/systemd"
	"lcfs/cmd/lcfs/internal/target"
	"lcfs/embedded"
	"lcfs/internal/status"
	"lcfs/pkg/client"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/pkg/wire"
)

// refuseUnlessForced returns a refusal. With --force it only records the reason.
func (d *departure) refuseUnlessForced(why, remedy string) error {
	if !d.machine.force {
		return lcfs.WithRemedy(errors.New(why), "%s", remedy)
	}
	d.risks = append(d.risks, why)
	return nil
}

// findServers opens the directories of this machine's servers.
func (d *departure) findServers(ctx context.Context) error {
	for _, role := range settings.ServerRoles {
		for _, path := range d.machine.dirsOf(role) {
			if data := findLocalVolumeAround(path); data != "" {
				d.spared[role] = true
				d.note("The local volume in %s stays.", data)
				break // further disks belong to the same chunkserver
			}
			dir, err := host.OpenServerDir(path)
			if dir != nil {
				d.dirs = append(d.dirs, dir)
			} else if err == nil {
				err = refuseMissingDisk(role, path)
			}
			if err == nil {
				continue
			}
			if err := d.refuseUnlessForced(fmt.Sprintf("%s cannot be read (%s)", path, cli.Reason(err)),
				"mount or repair its disk, or leave that directory as it is with --force"); err != nil {
				return err
			}
		}
		unit := settings.UnitOf(role)
		if cli.IsRoot() && !d.spared[role] && !d.hasServer(role) && systemd.Running(ctx, unit) {
			return lcfs.WithRemedy(fmt.Errorf("the service %s runs, and its data is not in %s", unit, d.machine.dirsOf(role)[0]),
				"name its directory in %s, or run 'systemctl disable --now %s'", settings.FilePath(), unit)
		}
	}
	return nil
}

// refuseMissingDisk refuses a directory without a server's data, if its disk may be away. Not every
// disk is in /etc/fstab. An interrupted run has disabled the service before it has erased anything.
func refuseMissingDisk(role lcfs.Role, path string) error {
	err := settings.RefuseUnmountedDisk(path)
	if unit := settings.UnitOf(role); err == nil && cli.IsRoot() && systemd.Enabled(unit) {
		return fmt.Errorf("the service %s is enabled, and its data is not there", unit)
	}
	return err
}

// findLocalVolumeAround returns the data directory of the local volume to which a server's
// directory belongs, or "".
func findLocalVolumeAround(path string) string {
	real, _ := filepath.EvalSymlinks(path) // "" if it is missing
	for _, path := range []string{filepath.Clean(path), real} {
		data := filepath.Dir(path)
		if embedded.Exists(data) && (filepath.Base(path) == "master" || path == embedded.Disk(data)) {
			return data
		}
	}
	return ""
}

// findKeys finds the membership in the servers' cluster or, without servers, in the only cluster
// that this user has joined.
func (d *departure) findKeys(context.Context) error {
	for _, dir := range settings.ListMembershipDirs(d.machine.stateDir) {
		_, err := os.Stat(filepath.Join(dir, membership.JoinedFile))
		serves := slices.ContainsFunc(d.dirs, func(s *host.ServerDir) bool {
			return d.machine.memberDir(s.Cluster) == dir
		})
		if (serves || len(d.dirs) == 0 && err == nil) && !isKeyOfLocalVolume(dir) {
			d.keyDirs = append(d.keyDirs, dir)
		}
	}
	if len(d.dirs) == 0 && len(d.keyDirs) > 1 {
		return lcfs.WithRemedy(fmt.Errorf("this machine has no server, and has joined %d clusters", len(d.keyDirs)),
			"to forget one, move its directory out of %s; 'lcfs key show' lists them", d.machine.stateDir)
	}
	return nil
}

func isKeyOfLocalVolume(dir string) bool {
	recorded, _ := os.ReadFile(filepath.Join(dir, settings.DataFile)) // missing in a joined cluster
	return slices.ContainsFunc([]string{string(recorded), settings.DefaultDataDir()}, func(data string) bool {
		identity, err := pki.Load(filepath.Join(data, "master"))
		return err == nil && embedded.Exists(data) && identity.CID.String() == filepath.Base(dir)
	})
}

const saveLateChanges = "first copy them out: see 'Save its last changes' in docs/reference/second-site.md; " +
	"afterwards, or to lose them, add --force"

// refuseLateChanges refuses a replaced master that has changes which its successor lacks.
func (d *departure) refuseLateChanges(context.Context) error {
	for _, dir := range d.dirs {
		changes, err := dir.ReadLateChanges()
		if err != nil {
			changes = "may have changes that a successor lacks (" + cli.Reason(err) + ")"
		}
		if changes == "" {
			continue
		}
		if err := d.refuseUnlessForced(dir.Server+" "+changes, saveLateChanges); err != nil {
			return err
		}
	}
	return nil
}

// standing is a master's word on a server. A later value overrules an earlier one.
type standing int

const (
	unanswered standing = iota
	// tolerated comes from a master that does not lead. It may have missed the server's removal.
	tolerated
	takenOut
	// replaced is takenOut by a restore, for a master that has not counted its changes.
	replaced
	// needed comes from a leader. It also overrules the lie of a master that was removed.
	needed
)

// judgeAnswer reads a master's answer to a server that asks for the status. A failed handshake is
// no refusal: it has kind Unavailable, or a wrong server has the address.
func judgeAnswer(s *status.Cluster, err error) standing {
	switch {
	case err == nil && s.Leaderless == nil:
		return needed
	case err == nil || lcfs.KindOf(err) == lcfs.AccessDenied:
		return tolerated
	case lcfs.KindOf(err) == lcfs.Unauthenticated && !wire.IsWrongServer(err):
		return takenOut
	}
	return unanswered
}

// refuseMembers refuses unless the masters have taken out each server of this machine.
func (d *departure) refuseMembers(ctx context.Context) (err error) {
	if len(d.dirs) == 0 {
		return nil
	}
	masters := membership.ReachableMasters(ctx, d.listMasters(ctx))
	for i, dir := range d.dirs {
		if slices.ContainsFunc(d.dirs[:i], func(first *host.ServerDir) bool {
			return first.Cluster == dir.Cluster && first.Server == dir.Server
		}) {
			continue
		}
		if d.report.Servers = append(d.report.Servers, dir.Server); dir.Marked {
			continue
		}
		switch word := askForStanding(ctx, dir, masters); {
		case ctx.Err() != nil:
			return ctx.Err()
		case word == needed:
			err = d.refuseUnlessForced("the cluster still counts on "+dir.Server, "first run "+
				cli.QuoteCommand("lcfs cluster remove", status.ThisHost())+
				" on a master; to destroy the cluster and all its files, add --force")
		case word == replaced:
			err = d.refuseUnlessForced(dir.Server+" was replaced by a restore, and may have changes of files that its "+
				"successor lacks", "start it, so that 'lcfs status' here counts them; if there are some, "+saveLateChanges)
		case word != takenOut:
			err = d.refuseUnlessForced("no master confirms that the cluster has taken out "+dir.Server,
				"see 'lcfs status' and 'lcfs cluster remove' on a master; if this machine is out, or to destroy the "+
					"cluster and all its files, add --force")
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// listMasters returns each address of a master that this machine knows.
func (d *departure) listMasters(ctx context.Context) (all []string) {
	dirs := slices.Clone(d.keyDirs)
	for _, dir := range d.dirs {
		dirs = append(dirs, dir.Path)
	}
	for _, dir := range dirs {
		text, _ := os.ReadFile(filepath.Join(dir, "masters")) // a further disk has none
		all = append(all, strings.Fields(string(text))...)
	}
	if c, done, err := target.MasterIn(d.machine.cmd, d.machine.master.Dir).DialLocal(); err == nil {
		defer done()
		if s, err := fetchStatus(ctx, c); err == nil && !d.spared[lcfs.RoleMaster] {
			for _, m := range s.Masters {
				all = append(all, m.Addr)
			}
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// askForStanding asks each master, with the certificate of the server in dir.
func askForStanding(ctx context.Context, dir *host.ServerDir, masters []string) (word standing) {
	identity, err := pki.Load(dir.Path)
	if err != nil || identity.ID != dir.Server || identity.CID != dir.Cluster {
		return unanswered
	}
	for _, addr := range masters {
		if conn, err := (client.Network{}).DialMaster(addr, identity); err == nil {
			word = max(word, askMaster(ctx, wire.NewAdminClient(conn), dir))
			conn.Close()
		}
	}
	return word
}

func askMaster(ctx context.Context, c wire.AdminClient, dir *host.ServerDir) standing {
	word := judgeAnswer(fetchStatus(ctx, c))
	if word != takenOut || dir.Role != lcfs.RoleMaster || dir.HasFoundSuccessor() {
		return word
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	switch lineage, err := c.GetLineage(ctx, &wire.LineageRequest{}); {
	case err != nil:
		return unanswered
	case lineage.ReplacedCaller:
		return replaced
	}
	return takenOut
}

// refuseMounts refuses while this user has the volume mounted, or the next boot would mount it. A
// mount that names no master would then make a local volume, and programs would fill that one.
func (d *departure) refuseMounts(ctx context.Context) error {
	if len(d.keyDirs) == 0 {
		return nil
	}
	for _, p := range daemon.Processes(ctx) {
		switch {
		case p.DataDir != "" || p.IdentityDir != "" && !slices.Contains(d.keyDirs, p.IdentityDir):
		case len(p.Mounts) > 0:
			return lcfs.WithRemedy(fmt.Errorf("the volume is mounted at %s", p.Mounts[0]),
				"run %s first", cli.QuoteCommand("lcfs umount", p.Mounts[0]))
		default:
			if err := d.refuseUnlessForced("the process of an earlier mount may still have data to write",
				"wait until it has ended"); err != nil {
				return err
			}
		}
	}
	if !cli.IsRoot() {
		return nil
	}
	p, masters := &d.machine, d.listMasters(ctx)
	isDefault := slices.Contains(d.keyDirs, p.memberDir(membership.ClusterOfMachine(p.cmd, p.stateDir)))
	for _, line := range settings.ReadFstab() {
		named, _ := settings.MastersOf(line.Source) // a wrong line mounts nothing
		if slices.ContainsFunc(named, func(addr string) bool { return slices.Contains(masters, addr) }) ||
			isDefault && slices.Contains(settings.DirsOfMount(p.newRoot(), line), settings.DefaultDataDir()) {
			return lcfs.WithRemedy(fmt.Errorf("/etc/fstab mounts the volume at %s", line.Point),
				"remove that line first, and run 'systemctl daemon-reload'")
		}
	}
	if units := systemd.ListEnabledMounts(); isDefault && len(units) > 0 {
		return lcfs.WithRemedy(fmt.Errorf("the service %s mounts the volume at boot", units[0]),
			"run %s first", cli.QuoteCommand("systemctl disable --now", units[0]))
	}
	return nil
}
