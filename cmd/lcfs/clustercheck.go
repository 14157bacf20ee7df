package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"lcfs/chunkserver"
	"lcfs/cmd/lcfs/internal/host"
	"lcfs/cmd/lcfs/internal/systemd"
	"lcfs/master"
	"lcfs/pkg/client"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/pkg/wire"
)

const (
	// maxClockGap is more than a clock drifts in a week. Files get their times from the mount's
	// clock, and snapshots from the masters'.
	maxClockGap = time.Minute
	leastRoom   = 512 << 20 // for a master's log, or some chunks
	dialTimeout = 3 * time.Second
)

// checkCreate refuses a machine on which no cluster can begin. It changes nothing.
func (p *machinePlan) checkCreate(ctx context.Context) error {
	const what = "create a cluster"
	var cid lcfs.ClusterID
	if identity, err := pki.Load(p.master.Dir); err == nil && master.Exists(p.master.Dir) {
		cid = identity.CID
	}
	if data := filepath.Dir(p.master.Dir); p.ownVolume() && !p.keepVolume {
		return fail(what, fmt.Errorf("this machine has a volume of its own in %s", data),
			"add --keep-volume to make it the cluster's volume, or --master-dir DIR to leave it alone")
	} else if p.ownVolume() && !systemd.Running(ctx, unitOf(lcfs.RoleMaster)) {
		if _, done, err := (&admin{cmd: p.cmd, dataDir: p.master.Dir}).local(); err == nil {
			done()
			return fail(what, fmt.Errorf("the volume in %s is mounted", data), "unmount it with 'lcfs umount' first")
		}
	} else if p.keepVolume && cid == (lcfs.ClusterID{}) {
		return fail(what, fmt.Errorf("%s has no volume to keep", data),
			"give --master-dir DATA-DIR/master, or leave out --keep-volume")
	}
	if err := p.checkOwners(cid); err != nil {
		return err
	}
	p.chooseAddress(nil)
	name, _, _ := net.SplitHostPort(p.ports(lcfs.RoleMaster, nil)[0].public)
	if net.ParseIP(name).IsLoopback() && p.given.address == "" {
		return fail(what, errors.New("this machine has no address that other machines can reach"),
			"connect it to the network, or give --address")
	}
	if p.given.address == "" {
		p.say("Other machines will reach this one at %s. If that is wrong, run this again with --address.", name)
	}
	if state, err := unix.Adjtimex(&unix.Timex{}); err == nil && state == unix.TIME_ERROR {
		p.say("Note: no time service sets this machine's clock, which says %s.", time.Now().Format(time.DateTime+" MST"))
	}
	return p.checkMachine(ctx, cid)
}

// checkOwners refuses a machine whose servers belong to a cluster other than cid.
func (p *machinePlan) checkOwners(cid lcfs.ClusterID) error {
	for _, role := range serverRoles {
		dir := p.dirs(role)[0]
		if !p.roles[role] || !master.Exists(dir) && !chunkserver.Exists(dir) {
			continue
		}
		identity, err := pki.Load(dir)
		switch {
		case err != nil:
			return fail("read the identity in "+dir, err, "")
		case identity.CID == cid && identity.Role == role:
		case role == lcfs.RoleMaster && p.ownVolume():
			return fail("join the cluster", fmt.Errorf("this machine has a volume of its own in %s", filepath.Dir(dir)),
				"give the master another place with --master-dir DIR, or join with --roles chunkserver,client")
		default:
			return fail("use "+dir, fmt.Errorf("it belongs to %s of another cluster (%s)", identity.ID, identity.CID),
				"to leave that cluster, and lose its files if it has no other machine, run "+
					"'systemctl disable --now lcfs-master lcfs-chunkserver', "+
					"move "+p.master.Dir+" and "+strings.Join(p.chunks.Disks, ", ")+" away, and run this again")
		}
	}
	return nil
}

// checkMachine checks the ports of the servers that do not run, and the disks that are new.
func (p *machinePlan) checkMachine(ctx context.Context, cid lcfs.ClusterID) error {
	devices := map[uint64]string{}
	for _, role := range serverRoles {
		if !p.roles[role] {
			continue
		}
		if err := p.checkPorts(ctx, role); err != nil {
			return err
		}
		for _, dir := range p.dirs(role) {
			if p.has(role, cid) && (role == lcfs.RoleMaster || chunkserver.Exists(dir)) {
				continue
			}
			d, err := checkNewDisk(dir, role)
			if err != nil {
				return fail("use "+dir, withoutPath(err), "")
			}
			p.say("Checked: %s has %s free for the %s.", dir, size(d.Free), role)
			if d.InRAM {
				p.say("Note: %s is in memory. A restart of this machine will lose its content.", dir)
			}
			if role != lcfs.RoleChunkserver {
				continue
			}
			if other, ok := devices[d.Device]; ok {
				return fail("use "+dir, fmt.Errorf("it is on the same disk as %s", other),
					"mount the other disk, or give one directory for each disk")
			}
			devices[d.Device] = dir
		}
	}
	return nil
}

// checkPorts refuses ports that are taken, unless the server's own service has them.
func (p *machinePlan) checkPorts(ctx context.Context, role lcfs.Role) error {
	if systemd.Running(ctx, unitOf(role)) {
		return nil
	}
	b := beginMaster(p.master)
	if b.ports["gossip"] = p.master.Gossip; role == lcfs.RoleChunkserver {
		b = beginChunkserver(p.chunks)
		b.ports["gossip"] = p.chunks.Gossip
	}
	b.inFile = true
	if err := b.ready("start a " + role.String()); err != nil {
		return err
	}
	p.say("Checked: the ports of the %s are free.", role)
	return nil
}

// checkNewDisk refuses a directory in which a new server cannot keep its data.
func checkNewDisk(dir string, role lcfs.Role) (host.Disk, error) {
	if err := onDisk(dir); err != nil {
		return host.Disk{}, err
	}
	d, err := host.CheckDisk(dir)
	if err != nil {
		return d, err
	}
	if d.Free < leastRoom {
		return d, fmt.Errorf("its disk has only %s free; make room for %s at least", size(d.Free), size(leastRoom))
	}
	// An interrupted enrolment leaves other files only beside the lock or the identity.
	entries, _ := os.ReadDir(dir)
	begun := slices.ContainsFunc(entries, func(e os.DirEntry) bool {
		return strings.HasPrefix(e.Name(), pki.IdentityFile) || role == lcfs.RoleMaster && e.Name() == "lock"
	})
	for _, e := range entries {
		if !begun && e.Name() != lostFound {
			return d, fmt.Errorf("it has other files, such as %q; choose an empty directory, such as %s", e.Name(),
				filepath.Join(dir, "lcfs"))
		}
	}
	return d, nil
}

// checkJoin checks the token, the clocks, this machine, and the network in both directions. It
// changes nothing. It gives the token the present masters, and drops a master that is not needed.
func (p *machinePlan) checkJoin(ctx context.Context, t *pki.Token) error {
	t.Seat = readSeat()
	optional := len(p.given.roles) == 0 && t.Role == lcfs.RoleMachine // the masters decide about a master
	if err := p.checkMembers(ctx, *t); err != nil {
		return err
	}
	needed := p.lacks(lcfs.RoleChunkserver, t.CID) || p.lacks(lcfs.RoleClient, t.CID) ||
		p.lacks(lcfs.RoleMaster, t.CID) && !optional
	r, err := client.Network{}.Precheck(ctx, *t, nil)
	answered := time.Now()
	if err != nil && (needed || interrupted(err)) {
		return unjoinable(*t, err)
	}
	if !r.GetTakesMaster() && p.roles[lcfs.RoleMaster] && !p.hasMasterOf(t.CID) {
		if !optional {
			return fail("join the cluster", errors.New("it has three masters already"),
				"for another one, join with a token from 'lcfs token create --role master'")
		}
		delete(p.roles, lcfs.RoleMaster)
	}
	if err := p.checkOwners(t.CID); err != nil {
		return err
	}
	if r != nil && len(r.Masters) > 0 {
		t.Masters = r.Masters
	}
	p.chooseAddress(t.Masters)
	if err := p.checkMachine(ctx, t.CID); err != nil || !needed && !p.lacks(lcfs.RoleMaster, t.CID) {
		return err
	}
	problems := slices.Concat(p.checkClock(answered, r), p.checkReach(ctx, r))
	unreached, err := p.checkReached(ctx, *t)
	if err != nil {
		return err
	}
	if problems = append(problems, unreached...); len(problems) > 0 && !p.force {
		return &failure{what: "join the cluster", why: strings.Join(problems, ". "), status: exitFailure,
			remedy: "then run this again, or add --force to join anyway"}
	}
	for _, problem := range problems {
		p.say("Note: %s.", problem)
	}
	return nil
}

// checkMembers finds the identities of this machine that the cluster has taken out. A client simply
// joins again, but a server's directory must be emptied by the operator.
func (p *machinePlan) checkMembers(ctx context.Context, t pki.Token) error {
	out := func(dir string) (name string) {
		identity, err := pki.Load(dir)
		if err != nil || identity.CID != t.CID || identity.Usable(time.Now()) != nil || len(t.Masters) == 0 ||
			(&membership{identity: identity}).known(ctx, t.Masters[0]) {
			return ""
		}
		return identity.ID
	}
	var names, dirs []string
	for _, role := range serverRoles {
		if name := out(p.dirs(role)[0]); name != "" && p.roles[role] {
			names, dirs = append(names, name), append(dirs, p.dirs(role)...)
		}
	}
	if len(names) > 0 {
		return fail("join the cluster", fmt.Errorf("the cluster has taken out this machine's %s", strings.Join(names, " and ")),
			"run 'systemctl stop lcfs-master lcfs-chunkserver', empty "+strings.Join(dirs, " and ")+", and run this again")
	}
	p.clientIsOut = out(p.memberDir(t.CID)) != ""
	return nil
}

func (p *machinePlan) hasMasterOf(cid lcfs.ClusterID) bool {
	identity, err := pki.Load(p.master.Dir)
	return err == nil && identity.CID == cid && master.Exists(p.master.Dir)
}

// unjoinable explains why no master has accepted the token.
func unjoinable(t pki.Token, err error) error {
	remedy := ""
	switch lcfs.KindOf(err) {
	case lcfs.Unavailable:
		remedy = "check that a master runs at " + strings.Join(t.Masters, " or ") + ", and that its firewall has that " +
			"port open; if the address is wrong, run 'lcfs cluster create --address ADDRESS' there"
	case lcfs.Unauthenticated:
		if remedy = "make a new token with 'lcfs token create' on a master"; !wire.FromMaster(err) {
			remedy = "check this machine's clock, which says " + time.Now().Format(time.DateTime+" MST") + ", and the token"
		}
	}
	return fail("join the cluster", err, remedy)
}

// checkClock compares this machine's clock with the master's. The answer may have been under way
// for a few seconds.
func (p *machinePlan) checkClock(answered time.Time, r *wire.PrecheckReply) (problems []string) {
	gap, how := answered.Sub(time.Unix(0, r.Now)), "ahead of"
	if gap < 0 {
		gap, how = -gap, "behind"
	}
	if gap > maxClockGap {
		return []string{fmt.Sprintf("this machine's clock is %s %s that of %s: set both, as with 'timedatectl set-ntp true'",
			about(gap), how, plain(r.Master))}
	}
	p.say("Checked: the token is good, and the clocks agree.")
	return nil
}

// checkReach connects to the cluster's servers. A closed gossip port only delays the news of a
// failure, so it gets a note.
func (p *machinePlan) checkReach(ctx context.Context, r *wire.PrecheckReply) (problems []string) {
	serves := p.roles[lcfs.RoleMaster] || p.roles[lcfs.RoleChunkserver]
	closed, noGossip := make([]string, len(r.Servers)), make([]string, len(r.Servers))
	var probes sync.WaitGroup
	probe := func(result *string, id, addr string) {
		probes.Go(func() {
			conn, err := (&net.Dialer{Timeout: dialTimeout}).DialContext(ctx, "tcp", addr)
			if err == nil {
				conn.Close()
				return
			}
			name, port, _ := net.SplitHostPort(addr)
			*result = plain(fmt.Sprintf("this machine cannot connect to %s at %s: open port %s in the firewall of %s",
				id, addr, port, name))
		})
	}
	for i, s := range r.Servers {
		if probe(&closed[i], s.Id, s.Addr); serves && s.Gossip != "" {
			probe(&noGossip[i], "the gossip of "+s.Id, s.Gossip)
		}
	}
	probes.Wait()
	for i := range r.Servers {
		if closed[i] != "" {
			problems = append(problems, closed[i])
		} else if noGossip[i] != "" {
			p.say("Note: %s, for TCP and UDP.", noGossip[i])
		}
	}
	if len(problems) == 0 {
		p.say("Checked: this machine reaches %s.", some(len(r.Servers), "server"))
	}
	return problems
}

// checkReached listens on the ports of the new servers, and has a master connect to them.
func (p *machinePlan) checkReached(ctx context.Context, t pki.Token) (problems []string, err error) {
	var ports []port
	var listeners []*net.TCPListener
	var probe []string
	for _, role := range serverRoles {
		if !p.lacks(role, t.CID) {
			continue
		}
		for _, at := range p.ports(role, t.Masters) {
			l, err := net.Listen("tcp", at.listen)
			if err != nil {
				return nil, fail("listen at "+at.listen, err, "stop the process that has the port")
			}
			defer l.Close()
			ports, probe = append(ports, at), append(probe, at.public)
			listeners = append(listeners, l.(*net.TCPListener))
		}
	}
	if len(probe) == 0 {
		return nil, nil
	}
	r, err := client.Network{}.Precheck(ctx, t, probe)
	if err != nil {
		return nil, unjoinable(t, err)
	}
	for i, at := range ports {
		_, number, _ := net.SplitHostPort(at.public)
		closed := fmt.Sprintf("%s cannot connect to this machine at %s: open port %s in this machine's firewall",
			plain(r.Master), at.public, number)
		switch {
		case slices.Contains(r.Unreachable, at.public) && at.gossip:
			p.say("Note: %s, for TCP and UDP.", closed)
		case slices.Contains(r.Unreachable, at.public):
			problems = append(problems, closed+", or give the right --address")
		case !at.gossip && !accepted(listeners[i]):
			problems = append(problems, fmt.Sprintf("%s reaches another machine at %s: give the right --address",
				plain(r.Master), at.public))
		}
	}
	if len(problems) == 0 {
		name, _, _ := net.SplitHostPort(probe[0])
		p.say("Checked: %s reaches this machine at %s.", plain(r.Master), name)
	}
	return problems, nil
}

// accepted reports whether a connection has arrived at l.
func accepted(l *net.TCPListener) bool {
	_ = l.SetDeadline(time.Now().Add(time.Second)) // fails only on a closed listener
	conn, err := l.Accept()
	if err == nil {
		conn.Close()
	}
	return err == nil
}
