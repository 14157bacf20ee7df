package servercmd

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"time"

	"lcfs/chunkserver"
	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/host"
	"lcfs/cmd/lcfs/internal/membership"
	"lcfs/cmd/lcfs/internal/settings"
	"lcfs/cmd/lcfs/internal/systemd"
	"lcfs/cmd/lcfs/internal/target"
	"lcfs/embedded"
	"lcfs/fs"
	"lcfs/internal/status"
	"lcfs/master"
	"lcfs/pkg/disk"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/pkg/units"
	"lcfs/pkg/wire"
)

// seatPath names the file that holds this machine's seat (pki.Token) while it enrols.
func seatPath() string { return filepath.Join(settings.ConfigDir(), "joining") }

// readSeat returns the seat of an interrupted command, or zero.
func readSeat() (seat [16]byte) {
	b, _ := os.ReadFile(seatPath())
	copy(seat[:], b)
	return seat
}

// savePlan makes the first changes: it saves the seat, the roles and the settings.
func (p *machinePlan) savePlan() error {
	if p.seat = readSeat(); p.seat == [16]byte{} {
		p.seat = pki.NewTokenSecret()
		if err := disk.Replace(seatPath(), p.seat[:]); err != nil {
			return cli.Fail("write "+seatPath(), cli.WithoutPath(err), "")
		}
	}
	var roles []byte
	for _, role := range allRoles {
		if p.kept[role] {
			roles = fmt.Appendln(roles, role)
		}
	}
	if err := disk.Replace(rolesPath(), roles); err != nil {
		return cli.Fail("write "+rolesPath(), cli.WithoutPath(err), "")
	}
	p.settings = slices.DeleteFunc(p.settings, func(s host.Setting) bool {
		return !slices.ContainsFunc(settings.ServerRoles,
			func(r lcfs.Role) bool { return p.roles[r] && settings.UnitOf(r) == s.Section })
	})
	for _, role := range settings.ServerRoles {
		if p.roles[role] {
			if err := (&ownerChange{to: host.User}).createParentDirs(true, p.dirsOf(role)...); err != nil {
				return err
			}
		}
	}
	if len(p.settings) == 0 {
		return nil
	}
	for _, s := range p.settings {
		p.say("Writing to %s: %s", settings.FilePath(), s)
	}
	return cli.Fail("change the settings", host.WriteSettings(settings.FilePath(), p.settings), "")
}

// enrolAndStart enrols this machine in those of the roles that it lacks, and starts their services.
func (p *machinePlan) enrolAndStart(ctx context.Context, t pki.Token, roles ...lcfs.Role) error {
	t.Seat, p.master.Seat, p.chunks.Seat = p.seat, p.seat, p.seat
	for _, role := range roles {
		var err error
		switch {
		case !p.mustEnrolAs(role, t.CID):
		case role == lcfs.RoleMaster:
			err = master.Join(ctx, p.master, t.String())
			if lcfs.KindOf(err) == lcfs.Limit && !p.needsMaster() { // other machines were quicker
				delete(p.roles, role)
				err = nil
			}
		case role == lcfs.RoleChunkserver:
			err = chunkserver.Join(ctx, p.chunks, t.String())
		default:
			var m *membership.Membership
			if m, err = membership.JoinWithPassphrase(ctx, p.stateDir, "", t, p.passphrase); err == nil {
				err = m.MarkJoined()
			}
		}
		if err == nil && role == lcfs.RoleChunkserver && p.roles[role] {
			err = cmp.Or(p.setUpMasters(t.Masters), p.setUpDisks(t.Masters))
		}
		if err != nil {
			return cli.Fail("join as a "+role.String(), err, "")
		}
		if role != lcfs.RoleClient && p.roles[role] {
			if err := p.startServer(ctx, role); err != nil {
				return err
			}
		}
	}
	return cli.Fail("remove "+seatPath(), cli.WithoutPath(os.Remove(seatPath())), "")
}

// setUpMasters gives the chunkserver the token's masters. Old disks know only former addresses, and
// a chunkserver follows a restored master at no other.
func (p *machinePlan) setUpMasters(masters []string) error {
	isChanged, err := chunkserver.AddMasters(p.chunks.Disks, masters)
	if isChanged {
		p.addSetting(lcfs.RoleChunkserver, "disk", p.chunks.Disks) // restarts the service
	}
	return err
}

// setUpDisks gives the chunkserver the disks that it does not have yet.
func (p *machinePlan) setUpDisks(masters []string) error {
	c := p.chunks
	c.FastDisks = nil // Setup formats all disks alike, and would miss the old fast ones in Disks
	c.Disks = slices.DeleteFunc(slices.Clone(c.Disks), func(dir string) bool { return !p.isNewDisk(dir) })
	if len(c.Disks) == 0 {
		return nil
	}
	identity, err := pki.Load(p.findIdentityDir(lcfs.RoleChunkserver))
	if err != nil {
		return err
	}
	p.addSetting(lcfs.RoleChunkserver, "disk", p.chunks.Disks) // restarts the service
	return chunkserver.Setup(c, identity, masters)
}

// startServer enables and starts a server's service. The unit gives the data to its user.
func (p *machinePlan) startServer(ctx context.Context, role lcfs.Role) error {
	unit := settings.UnitOf(role)
	identity, err := pki.Load(p.findIdentityDir(role))
	if err != nil {
		return cli.Fail("start "+unit, err, "")
	}
	changed := slices.ContainsFunc(p.settings, func(s host.Setting) bool { return s.Section == unit })
	// The interrupted run may have written the settings, and not have restarted the service.
	hasSettings := slices.ContainsFunc([]string{"address", "zone", "standby", "disk", "fast-disk"}, p.cmd.Flags().Changed)
	changed = changed || (p.resumed && hasSettings)
	if changed || !systemd.Running(ctx, unit) {
		p.say("Starting %s as the service %s.", identity.ID, unit)
	} else {
		p.say("The service of %s has been started already.", identity.ID)
	}
	return cli.Fail("start "+unit, systemd.Start(ctx, unit, changed), "")
}

// makeToken gets a token for machines from this machine's master, which may just have started.
func (p *machinePlan) makeToken(ctx context.Context, ttl time.Duration, uses uint32) (pki.Token, error) {
	text, err := target.MasterIn(p.cmd, p.master.Dir).CreateToken(ctx, lcfs.RoleMachine, ttl, uses)
	if err != nil {
		return pki.Token{}, err
	}
	return pki.ParseToken(text)
}

// makeVolume makes the volume, or finishes it, unless the cluster has one.
func (p *machinePlan) makeVolume(ctx context.Context, t pki.Token) error {
	if !p.roles[lcfs.RoleClient] {
		return nil
	}
	m, err := membership.Load(p.memberDir(t.CID))
	if err != nil || m.Keys.Volume != (lcfs.VolumeID{}) || t.VID != (lcfs.VolumeID{}) && !m.Keys.HasRoot() {
		return err
	}
	key, err := p.openUnfinishedKey(ctx, m)
	if err != nil {
		return cli.Fail("make the volume", err, "")
	}
	p.say("Making the volume. Its key is in %s.", m.Dir)
	patience := cli.Patience
	if m.Keys.IsProtected() {
		patience += time.Minute // a slow machine takes seconds each time that it locks the key
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	return cli.Fail("make the volume", fs.Format(ctx, fs.Config{Masters: t.Masters, Identity: m.Identity, Keys: key,
		LastKeyring: filepath.Join(m.Dir, membership.KeyringFile), Name: "format", Log: slog.New(slog.DiscardHandler)},
		m.SaveKeys), "")
}

// adoptVolume turns a mount's own cluster into this machine's servers. It rewrites no data.
func (p *machinePlan) adoptVolume() error {
	if !p.hasOwnVolume() {
		return nil
	}
	data, masters := filepath.Dir(p.master.Dir), []string{p.portsOf(lcfs.RoleMaster, nil)[0].public}
	p.say("The volume in %s becomes the cluster's volume.", data)
	identity, err := pki.Load(p.findIdentityDir(lcfs.RoleChunkserver))
	if err == nil {
		err = chunkserver.Setup(p.chunks, identity, masters)
	}
	if err == nil && p.isEnrolledAs(lcfs.RoleClient, identity.CID) {
		m := &membership.Membership{Dir: p.memberDir(identity.CID)}
		err = errors.Join(m.SaveMasters(masters), m.MarkJoined())
	}
	if err == nil {
		err = embedded.Release(data)
	}
	return cli.Fail("keep the volume in "+data, err, "")
}

// awaitServers waits until the cluster counts on this machine's servers, and returns its status.
func (p *machinePlan) awaitServers(ctx context.Context, t pki.Token) (*status.Cluster, error) {
	const limit, poll = 3 * time.Minute, 200 * time.Millisecond // a chunkserver may wait for a disk first
	var own []lcfs.ServerID
	ofClient, _ := pki.Load(p.memberDir(t.CID))
	m := &membership.Membership{Identity: ofClient} // any identity may ask for the status
	for _, role := range settings.ServerRoles {
		if identity, err := pki.Load(p.findIdentityDir(role)); err == nil && p.roles[role] {
			m.Identity, own = identity, append(own, lcfs.ServerID(identity.ID))
		}
	}
	if m.Identity == nil {
		return nil, cli.Fail("read this machine's identity", lcfs.NotFound, "run this again")
	}
	said := ""
	for began := time.Now(); ; time.Sleep(poll) {
		var s status.Cluster
		err := m.CallMasters(ctx, t.Masters, func(ctx context.Context, c wire.AdminClient) error {
			b, err := membership.FetchStatus(ctx, c, false)
			if err != nil {
				return err
			}
			return json.Unmarshal(b, &s)
		})
		awaited := "the masters answer"
		if err == nil {
			awaited = describeUnreadyServer(&s, own)
			if awaited == "" {
				return &s, refuseDuplicate(&s, own)
			}
		} else if lcfs.KindOf(err) == lcfs.AccessDenied && ofClient != nil && m.Identity != ofClient {
			m.Identity = ofClient // the chunkserver has joined with an earlier client, which is shut out
		} else if lcfs.KindOf(err) != lcfs.Unavailable || ctx.Err() != nil {
			return nil, cli.Fail("ask for the status", errors.Join(ctx.Err(), err), "")
		}
		if time.Since(began) > limit {
			return nil, cli.Fail("wait until "+awaited, fmt.Errorf("%s have passed", units.RoughDuration(limit)),
				"see 'lcfs status' and \"journalctl -u 'lcfs-*'\"; the services keep trying")
		}
		if awaited != said && time.Since(began) > time.Second {
			p.say("Waiting until %s.", awaited)
			said = awaited
		}
	}
}

// refuseDuplicate fails if the chunkserver that serves under this machine's identity runs
// elsewhere.
func refuseDuplicate(s *status.Cluster, own []lcfs.ServerID) error {
	for _, c := range s.Chunkservers {
		isKeptOut := c.Duplicate != nil && c.Duplicate.Host == status.ThisHost() && c.Host != c.Duplicate.Host
		if isKeptOut && slices.Contains(own, c.ID) {
			return cli.Fail("start "+string(c.ID), fmt.Errorf("the disks belong to a chunkserver that serves on %s",
				status.Where(c.Host, c.Addr)), "see 'A server runs twice' in docs/reference/repair.md")
		}
	}
	return nil
}

// describeUnreadyServer says what one of the servers has yet to do, or returns "" if the cluster
// counts on all.
func describeUnreadyServer(s *status.Cluster, servers []lcfs.ServerID) string {
	for _, c := range s.Chunkservers {
		if slices.Contains(servers, c.ID) && c.State != status.Alive && c.State != status.Draining {
			return string(c.ID) + " serves"
		}
	}
	for _, m := range s.Masters {
		if slices.Contains(servers, m.ID) && !m.Votes && !(m.AwaitsThird && m.Alive) {
			return string(m.ID) + " votes, which takes about 10 s"
		}
	}
	return ""
}
