package servercmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"lcfs/chunkserver"
	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/host"
	"lcfs/cmd/lcfs/internal/membership"
	"lcfs/cmd/lcfs/internal/settings"
	"lcfs/cmd/lcfs/internal/systemd"
	"lcfs/cmd/lcfs/internal/target"
	"lcfs/master"
	"lcfs/pkg/client"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/pkg/units"
)

const leastRoom = 512 << 20 // for a master's log, or some chunks

// checkCreate refuses a machine on which no cluster can begin. It changes nothing.
func (p *machinePlan) checkCreate(ctx context.Context) error {
	const what = "create a cluster"
	if err := settings.RefuseUnmountedDisk(p.master.Dir); err != nil {
		return cli.Fail(what, err, "")
	}
	var cid lcfs.ClusterID
	if identity, err := pki.Load(p.master.Dir); err == nil && master.Exists(p.master.Dir) {
		cid = identity.CID
	}
	if err := p.checkOwnVolume(ctx); err != nil {
		return cli.Fail(what, err, "")
	}
	if err := p.refuseOtherCluster(cid); err != nil {
		return err
	}
	p.chooseAddress(nil)
	name, _, _ := net.SplitHostPort(p.portsOf(lcfs.RoleMaster, nil)[0].public)
	if net.ParseIP(name).IsLoopback() && p.given.address == "" {
		return cli.Fail(what, errors.New("this machine has no address that other machines can reach"),
			"connect it to the network, or give --address")
	}
	if p.given.address == "" {
		p.say("Other machines will reach this one at %s. If that is wrong, run this again with --address.", name)
	}
	if state, err := unix.Adjtimex(&unix.Timex{}); err == nil && state == unix.TIME_ERROR {
		p.say("Note: no time service sets this machine's clock, which says %s.", time.Now().Format(time.DateTime+" MST"))
	}
	return p.checkMachine(ctx)
}

// checkOwnVolume refuses a mount's own volume that cannot become the cluster's, or is not meant to.
func (p *machinePlan) checkOwnVolume(ctx context.Context) error {
	data := filepath.Dir(p.master.Dir)
	switch {
	case p.keepVolume && !master.Exists(p.master.Dir):
		return lcfs.WithRemedy(fmt.Errorf("%s has no volume to keep", data),
			"give --master-dir DATA-DIR/master, or leave out --keep-volume")
	case !p.hasOwnVolume():
		return nil
	case !p.keepVolume:
		return lcfs.WithRemedy(fmt.Errorf("this machine has a volume of its own in %s", data),
			"add --keep-volume to make it the cluster's volume, or --master-dir DIR to leave it alone")
	}
	if _, done, err := target.MasterIn(p.cmd, p.master.Dir).DialLocal(); err == nil {
		if done(); !systemd.Running(ctx, settings.UnitOf(lcfs.RoleMaster)) {
			return lcfs.WithRemedy(fmt.Errorf("the volume in %s is mounted", data),
				"unmount it with 'lcfs umount' first")
		}
	}
	for _, line := range settings.ReadFstab() {
		if slices.Contains(settings.DirsOfMount(p.newRoot(), line), data) &&
			(!line.Network() || data != settings.DefaultDataDir()) {
			return lcfs.WithRemedy(fmt.Errorf("the line for %s in /etc/fstab would break the next boot", line.Point),
				"give it the option _netdev and no data-dir, then run this again")
		}
	}
	// Busy: the service of an earlier try runs, so it has made this check.
	if err := master.CheckSyncLog(p.master.Dir); err != nil && lcfs.KindOf(err) != lcfs.Busy {
		return err
	}
	_, err := host.CheckDisk(p.master.Dir)
	return lcfs.WithRemedy(err, "to move a user's volume, see 'From one machine to three' in docs/03-cluster.md")
}

// refuseOtherCluster refuses a machine whose servers belong to a cluster other than cid.
func (p *machinePlan) refuseOtherCluster(cid lcfs.ClusterID) error {
	for _, role := range settings.ServerRoles {
		dir := p.findIdentityDir(role)
		hasServer := master.Exists(dir) || chunkserver.Exists(dir)
		if !p.roles[role] || !hasServer {
			continue
		}
		identity, err := pki.Load(dir)
		switch {
		case role == lcfs.RoleChunkserver && lcfs.KindOf(err) == lcfs.NotFound:
			return chunkserverPreflight(p.chunks).explainFailure(err)
		case err != nil:
			return cli.Fail("read the identity in "+dir, err, "")
		case identity.CID == cid && identity.Role == role:
		case role == lcfs.RoleMaster && p.hasOwnVolume():
			return cli.Fail("join the cluster", fmt.Errorf("this machine has a volume of its own in %s", filepath.Dir(dir)),
				"give the master another place with --master-dir DIR, or join with --roles chunkserver,client")
		case cid == (lcfs.ClusterID{}):
			return cli.Fail("create a cluster", fmt.Errorf("%s of a cluster is in %s, and no master is in %s", identity.ID, dir,
				p.master.Dir), "if the master's disk is missing, mount it; for a token, run 'lcfs token create' on a master; "+
				"to start over, run "+p.quoteLeaveCommand())
		default:
			return cli.Fail("use "+dir, fmt.Errorf("it belongs to %s of another cluster (%s)", identity.ID, identity.CID),
				"run "+p.quoteLeaveCommand()+" first")
		}
	}
	if !p.roles[lcfs.RoleChunkserver] {
		return nil
	}
	return cli.Fail("use the disks", chunkserver.RefuseMixedDisks(p.chunks.Disks),
		"a disk stays with its chunkserver: see 'The system is new' in docs/12-repair.md")
}

// checkMachine checks the ports of the servers that do not run, and the disks that are new.
func (p *machinePlan) checkMachine(ctx context.Context) error {
	if err := p.refuseBareMountPoints(); err != nil {
		return err
	}
	devices := map[uint64]string{}
	for _, role := range settings.ServerRoles {
		if !p.roles[role] {
			continue
		}
		if err := p.checkPorts(ctx, role); err != nil {
			return err
		}
		for _, dir := range p.dirsOf(role) {
			isNew := !master.Exists(dir)
			if role == lcfs.RoleChunkserver {
				isNew = p.isNewDisk(dir)
			}
			if role == lcfs.RoleChunkserver && !isNew && !chunkserver.Exists(dir) {
				p.say("Note: %s has no data, so the chunkserver may wait %s for its disk. To use the directory as it is, "+
					"give it to --disk.", dir, units.RoughDuration(p.chunks.DiskWait))
				continue
			}
			d, err := host.CheckDisk(dir)
			if isNew {
				if err := cmp.Or(settings.RefuseUnmountedDisk(dir), err, p.checkNewDisk(dir, d)); err != nil {
					return cli.Fail("use "+dir, cli.WithoutPath(err), "")
				}
				p.say("Checked: %s has %s free for the %s.", dir, cli.Size(d.Free), role)
			}
			if role != lcfs.RoleChunkserver || err != nil {
				continue
			}
			if other, ok := devices[d.Device]; ok && isNew {
				return cli.Fail("use "+dir, fmt.Errorf("it is on the same disk as %s", other),
					"mount the other disk, or give one directory for each disk")
			}
			devices[d.Device] = dir
		}
	}
	return nil
}

// refuseBareMountPoints refuses as a new disk a directory at which the chunkserver's own disk
// belongs. A new system has no line in /etc/fstab that would say so.
func (p *machinePlan) refuseBareMountPoints() error {
	if !p.roles[lcfs.RoleChunkserver] {
		return nil
	}
	for dir, point := range p.chunks.ListUnmountedDisks() {
		if !slices.Contains(p.chunks.Disks, dir) {
			p.say("Note: the chunkserver also had a disk at %s. If that disk has only moved, give it to --disk.", dir)
		} else if p.isNewDisk(dir) {
			return cli.Fail("use "+dir, fmt.Errorf("the chunkserver had a disk at %s, and none is mounted there", point),
				"mount that disk or an empty one, or choose another directory")
		}
	}
	return nil
}

// checkPorts refuses ports that are taken, unless the server's own service has them.
func (p *machinePlan) checkPorts(ctx context.Context, role lcfs.Role) error {
	if systemd.Running(ctx, settings.UnitOf(role)) {
		return nil
	}
	b := masterPreflight(p.master)
	if b.ports["gossip"] = p.master.Gossip; role == lcfs.RoleChunkserver {
		b = chunkserverPreflight(p.chunks)
		b.ports["gossip"] = p.chunks.Gossip
	}
	b.inFile = true
	if err := b.checkNewServer("start a " + role.String()); err != nil {
		return err
	}
	p.say("Checked: the ports of the %s are free.", role)
	return nil
}

// checkNewDisk refuses a directory in which a new server cannot keep its data.
func (p *machinePlan) checkNewDisk(dir string, d host.Disk) error {
	if d.Free < leastRoom {
		return lcfs.WithRemedy(fmt.Errorf("its disk has only %s free", cli.Size(d.Free)),
			"make room for %s at least", cli.Size(leastRoom))
	}
	if d.InRAM {
		p.say("Note: %s is in memory. A restart of this machine will lose its content.", dir)
	}
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		// After an interrupted run, the server itself tells its own leftovers from other files.
		if !p.resumed && e.Name() != lostFound {
			return lcfs.WithRemedy(fmt.Errorf("it has other files, such as %q", e.Name()),
				"choose an empty directory, such as %s", filepath.Join(dir, "lcfs"))
		}
	}
	return nil
}

// checkJoin checks the token, the clocks, this machine, and the network in both directions. It
// changes nothing. It gives the token the present masters, and drops a master that is not needed.
func (p *machinePlan) checkJoin(ctx context.Context, t *pki.Token) error {
	t.Seat = readSeat()
	optional := !p.needsMaster() && t.Role == lcfs.RoleMachine // the masters decide about a master
	r, err := client.Network{}.Precheck(ctx, *t, nil)
	answered := time.Now()
	if err == nil && len(r.Masters) > 0 {
		t.Masters = r.Masters // the master that has answered comes first
		if err := p.checkRemovedIdentities(ctx, *t); err != nil {
			return err
		}
	}
	needed := p.mustEnrolAs(lcfs.RoleChunkserver, t.CID) || p.mustEnrolAs(lcfs.RoleClient, t.CID) ||
		p.mustEnrolAs(lcfs.RoleMaster, t.CID) && !optional
	if err != nil && (needed || cli.IsInterrupted(err)) {
		return explainRefusedToken(*t, err)
	}
	if !r.GetTakesMaster() && p.roles[lcfs.RoleMaster] && !p.hasMasterOf(t.CID) {
		if !optional {
			return cli.Fail("join the cluster", errors.New("it has three masters already"),
				"for another one, join with a token from 'lcfs token create --role master'")
		}
		if delete(p.roles, lcfs.RoleMaster); err == nil {
			p.say("The cluster has three masters, so this machine gets none.")
		}
	}
	if err := p.refuseOtherCluster(t.CID); err != nil {
		return err
	}
	p.chooseAddress(t.Masters)
	if err := p.checkMachine(ctx); err != nil || !needed && !p.mustEnrolAs(lcfs.RoleMaster, t.CID) {
		return err
	}
	problems := slices.Concat(p.checkClock(answered, r), p.checkOutgoing(ctx, r))
	unreached, err := p.checkIncoming(ctx, *t)
	if err != nil {
		return err
	}
	if problems = append(problems, unreached...); len(problems) > 0 && !p.force {
		return &cli.Failure{What: "join the cluster", Why: strings.Join(problems, ". "), Status: cli.ExitFailure,
			Remedy: "then run this again, or add --force to join anyway"}
	}
	for _, problem := range problems {
		p.say("Note: %s.", problem)
	}
	return nil
}

// checkRemovedIdentities finds the identities of this machine that the cluster has taken out. A
// client simply joins again, but a server's directory must be emptied by the operator.
func (p *machinePlan) checkRemovedIdentities(ctx context.Context, t pki.Token) error {
	var names, outDirs []string
	keepsServer := false
	for _, role := range settings.ServerRoles {
		dirs := p.chunks.Disks
		if role == lcfs.RoleMaster {
			dirs = []string{p.master.Dir}
		}
		for _, dir := range dirs {
			name, isOut := checkIdentity(ctx, dir, t)
			keepsServer = keepsServer || (name != "" && !isOut)
			if isOut && p.roles[role] {
				names, outDirs = append(names, name), append(outDirs, dir)
			}
		}
	}
	if len(names) > 0 {
		remedy := "run " + p.quoteLeaveCommand() + ", which deletes the old data, and then this again"
		if keepsServer { // that command would erase this server, too
			remedy = "stop its service, empty only " + strings.Join(outDirs, " and ") + ", and run this again"
		}
		return cli.Fail("join the cluster",
			fmt.Errorf("the cluster has taken out this machine's %s", strings.Join(slices.Compact(names), " and ")), remedy)
	}
	_, isOut := checkIdentity(ctx, p.memberDir(t.CID), t)
	identity, err := pki.Load(p.memberDir(t.CID))
	p.clientIsOut = isOut || (err == nil && pki.Fingerprint(identity.CA) != t.CAFingerprint)
	return nil
}

// checkIdentity returns the name that a directory has in the token's cluster, or "", and whether
// the cluster has taken it out.
func checkIdentity(ctx context.Context, dir string, t pki.Token) (name string, isOut bool) {
	identity, err := pki.Load(dir)
	if err != nil || pki.Fingerprint(identity.CA) != t.CAFingerprint {
		return "", false
	}
	if host.IsReplacedMaster(dir) { // the masters accept its name if its successor has that name, too
		return identity.ID, true
	}
	return identity.ID, identity.Usable(time.Now()) == nil &&
		!(&membership.Membership{Identity: identity}).IsAcceptedBy(ctx, t.Masters)
}

func (p *machinePlan) hasMasterOf(cid lcfs.ClusterID) bool {
	identity, err := pki.Load(p.master.Dir)
	return err == nil && identity.CID == cid && master.Exists(p.master.Dir)
}

// explainRefusedToken explains why no master has accepted the token.
func explainRefusedToken(t pki.Token, err error) error {
	remedy := ""
	switch lcfs.KindOf(err) {
	case lcfs.Unavailable:
		remedy = "check that a master runs at " + strings.Join(t.Masters, " or ") + ", and that its firewall has that " +
			"port open; if the address is wrong, run 'lcfs cluster create --address ADDRESS' there"
	case lcfs.Unauthenticated:
		remedy = "make a new token with 'lcfs token create' on a master"
	}
	return cli.Fail("join the cluster", err, remedy)
}
