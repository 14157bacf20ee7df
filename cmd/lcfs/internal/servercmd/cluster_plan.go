package servercmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"lcfs/chunkserver"
	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/host"
	"lcfs/cmd/lcfs/internal/membership"
	"lcfs/cmd/lcfs/internal/settings"
	"lcfs/cmd/lcfs/internal/systemd"
	"lcfs/embedded"
	"lcfs/master"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/ownaddr"
	"lcfs/pkg/pki"
	"lcfs/pkg/units"
	"lcfs/pkg/wait"
)

var allRoles = []lcfs.Role{lcfs.RoleMaster, lcfs.RoleChunkserver, lcfs.RoleClient}

// machinePlan says what 'lcfs cluster' makes of this machine.
type machinePlan struct {
	newRoot func() *cobra.Command // makes the commands with which lines of /etc/fstab are read
	cmd     *cobra.Command
	given   struct { // flags
		roles, disks, fastDisks  []string
		masterDir, address, zone string
		standby                  bool
	}
	force, keepVolume, asJSON bool

	roles map[lcfs.Role]bool // for this run
	// kept has the roles that a later run without --roles takes; see rolesPath.
	kept    map[lcfs.Role]bool
	resumed bool // an earlier run was interrupted, or has failed
	// The servers as their services will run them, once the settings are in the file.
	master   master.Config
	chunks   chunkserver.Config
	settings []host.Setting // that the file lacks
	stateDir string
	seat     [16]byte // see pki.Token
	// clientIsOut says that the masters refuse this machine's identity for mounts.
	clientIsOut bool
	passphrase  string // that a person has chosen for the creator's key in this run
}

func (p *machinePlan) declareFlags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringSliceVar(&p.given.roles, "roles", nil, "only these of master, chunkserver and client (may mount)")
	f.StringSliceVar(&p.given.disks, "disk", nil,
		"directory for chunks; several for several disks (default /var/lib/lcfs/chunkserver)")
	f.StringSliceVar(&p.given.fastDisks, "fast-disk", nil, fastDiskHelp)
	f.StringVar(&p.given.masterDir, "master-dir", "", "directory for the master's data (default /var/lib/lcfs/master)")
	f.StringVar(&p.given.address, "address", "", "IP address or name under which other machines reach this one")
	f.StringVar(&p.given.zone, "zone", "", "failure domain, such as a rack or site: replicas go to different zones")
	f.BoolVar(&p.given.standby, "standby", false, "this machine's master leads only while no other can; for a second site")
}

// rolesPath names the file with the roles that earlier runs have chosen. So a repetition without
// --roles gives a machine neither a master nor a key that it was not meant to have.
func rolesPath() string { return filepath.Join(settings.ConfigDir(), "roles") }

func readRoles() map[lcfs.Role]bool {
	roles := map[lcfs.Role]bool{}
	text, _ := os.ReadFile(rolesPath()) // missing before the first run
	for name := range strings.FieldsSeq(strings.ToLower(string(text))) {
		if role, err := lcfs.ParseRole(name); err == nil {
			roles[role] = true
		}
	}
	return roles
}

// rememberRoles adds the roles of this run to the roles for later runs.
func (p *machinePlan) rememberRoles() {
	for role, chosen := range p.roles {
		p.kept[role] = p.kept[role] || chosen
	}
}

// readAndLock reads the flags and the settings, and keeps other 'lcfs cluster' commands out until
// unlock.
func (p *machinePlan) readAndLock(cmd *cobra.Command) (unlock func(), err error) {
	p.cmd = cmd
	what := strings.TrimPrefix(cmd.CommandPath(), "lcfs ")
	if err := p.readFlags(); err != nil {
		return nil, err
	}
	if !cli.IsRoot() {
		return nil, cli.Fail(what, errors.New("only root can set up services"), "run 'sudo "+cmd.CommandPath()+"'")
	}
	var units []string
	for _, role := range settings.ServerRoles {
		if p.roles[role] {
			units = append(units, settings.UnitOf(role))
		}
	}
	if len(units) > 0 {
		if err := systemd.CheckServices(cmd.Context(), units...); err != nil {
			return nil, cli.Fail(what, err, "")
		}
	}
	if unlock, err = p.lockAndReadSettings(); err != nil {
		return nil, err
	}
	if host.IsHalfErased(p.master.Dir) || slices.ContainsFunc(p.chunks.Disks, host.IsHalfErased) {
		unlock()
		return nil, cli.Fail(what, errors.New("this machine has begun to leave a cluster"),
			"finish with "+p.quoteLeaveCommand())
	}
	return unlock, nil
}

func (p *machinePlan) lockAndReadSettings() (unlock func(), err error) {
	what := strings.TrimPrefix(p.cmd.CommandPath(), "lcfs ")
	if err := os.MkdirAll(settings.ConfigDir(), 0o755); err != nil {
		return nil, cli.Fail(what, err, "")
	}
	lock, err := os.Open(settings.ConfigDir())
	if err != nil {
		return nil, cli.Fail(what, err, "")
	}
	if !awaitLock(p.cmd.Context(), lock) {
		err = cli.Fail(what, errors.New("another 'lcfs cluster' runs on this machine"), "wait for it, or end it")
	} else {
		p.resumed, err = readSeat() != [16]byte{}, p.readSettings()
	}
	if err != nil {
		lock.Close()
		return nil, err
	}
	return func() { lock.Close() }, nil
}

// awaitLock reports whether it has locked f within some seconds. A command that was killed keeps
// its lock until its last system call has ended.
func awaitLock(ctx context.Context, f *os.File) bool {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	for unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB) != nil {
		if wait.Sleep(ctx, 50*time.Millisecond) != nil {
			return false
		}
	}
	return true
}

var hostName = regexp.MustCompile(`^[a-zA-Z0-9]([a-zA-Z0-9.-]{0,251}[a-zA-Z0-9])?$`)

func (p *machinePlan) readFlags() error {
	cmd, given := p.cmd, &p.given
	for _, name := range []string{"roles", "disk", "fast-disk", "master-dir", "address", "zone"} {
		if f := cmd.Flag(name); f != nil && f.Changed && strings.Trim(f.Value.String(), "[] ") == "" {
			return cli.UsageError(cmd, "--%s is empty", name)
		}
	}
	if cmd.Flag("config").Changed || os.Getenv("LCFS_CONFIG") != "" {
		return cli.UsageError(cmd, "the services read /etc/lcfs/lcfs.toml, so --config and LCFS_CONFIG cannot be used")
	}
	p.roles = map[lcfs.Role]bool{}
	for _, name := range given.roles {
		role, err := lcfs.ParseRole(strings.ToLower(strings.TrimSpace(name)))
		if err != nil {
			return cli.UsageError(cmd, "--roles cannot have %q: want master, chunkserver or client", name)
		}
		p.roles[role] = true
	}
	if p.kept = readRoles(); len(p.roles) == 0 {
		for _, role := range allRoles {
			p.roles[role] = p.kept[role] || len(p.kept) == 0
		}
	}
	given.address = strings.Trim(given.address, "[] ")
	if a := given.address; a != "" && net.ParseIP(a) == nil && !hostName.MatchString(a) {
		return cli.UsageError(cmd, "--address cannot be %q: want an IP address or a name, without a port", a)
	}
	dirs := []*string{&given.masterDir}
	for name, disks := range map[string][]string{"disk": given.disks, "fast-disk": given.fastDisks} {
		for i, dir := range disks {
			if dir == "" {
				return cli.UsageError(cmd, "a --%s is empty", name)
			}
			dirs = append(dirs, &disks[i])
		}
	}
	return settings.MakeAbsolute(dirs...)
}

// readSettings takes the servers' configuration from the settings file, and applies the flags.
func (p *machinePlan) readSettings() error {
	m, err1 := settings.OfService(p.cmd, "master")
	c, err2 := settings.OfService(p.cmd, "chunkserver")
	mount, err3 := settings.OfService(p.cmd, "mount")
	if err := cmp.Or(err1, err2, err3); err != nil {
		return err
	}
	p.master, p.chunks, p.stateDir = master.Default(), chunkserver.Default(), mount("state-dir")
	p.master.ID, p.master.Dir, p.master.Advertise = lcfs.ServerID(m("id")), m("data-dir"), m("advertise")
	p.master.Listen, p.master.Gossip, p.master.HTTP = m("listen"), m("gossip"), m("http")
	p.chunks.ID, p.chunks.Disks, p.chunks.Advertise = lcfs.ServerID(c("id")), strings.Split(c("disk"), ","), c("advertise")
	p.chunks.Listen, p.chunks.Gossip, p.chunks.HTTP = c("listen"), c("gossip"), c("http")
	p.chunks.FastDisks = strings.FieldsFunc(c("fast-disk"), func(r rune) bool { return r == ',' })
	p.chunks.Disks = appendMissing(p.chunks.Disks, p.chunks.FastDisks)
	p.stateDir, _ = settings.ExpandHome(p.stateDir)
	for _, dir := range append([]string{p.stateDir, p.master.Dir}, p.chunks.Disks...) {
		if !filepath.IsAbs(dir) { // the services have another home and working directory
			return cli.Fail(settings.FilePath(), fmt.Errorf("%q is not a full path", dir), "correct it")
		}
	}

	if dir := p.given.masterDir; dir != "" && dir != p.master.Dir {
		if master.Exists(p.master.Dir) && !p.hasOwnVolume() {
			return cli.UsageError(p.cmd, "--master-dir is %s, but this machine's master is in %s", dir, p.master.Dir)
		}
		p.master.Dir = dir
		p.addSetting(lcfs.RoleMaster, "data-dir", dir)
	}
	disks := p.given.disks
	if p.keepVolume && p.hasOwnVolume() {
		disks = append([]string{embedded.Disk(filepath.Dir(p.master.Dir))}, disks...)
	} else if p.hasChunkserver() { // further disks: the present ones hold replicas
		disks = append(slices.Clone(p.chunks.Disks), disks...)
	}
	if len(disks) == 0 {
		disks = p.chunks.Disks
	}
	if fast := appendMissing(p.chunks.FastDisks, p.given.fastDisks); len(fast) > len(p.chunks.FastDisks) {
		p.chunks.FastDisks = fast
		p.addSetting(lcfs.RoleChunkserver, "fast-disk", fast)
	}
	if disks = appendMissing(nil, slices.Concat(disks, p.chunks.FastDisks)); !slices.Equal(disks, p.chunks.Disks) {
		p.chunks.Disks = disks
		p.addSetting(lcfs.RoleChunkserver, "disk", disks)
	}
	p.addSiteSettings(m, c)
	return cli.Fail(settings.FilePath(), cmp.Or(p.master.Validate(), p.chunks.Validate()), "correct it")
}

// addSiteSettings applies --zone and --standby, given the present settings of the two services.
func (p *machinePlan) addSiteSettings(ofMaster, ofChunkserver func(key string) string) {
	if zone := p.given.zone; zone != "" && zone != ofChunkserver("zone") {
		p.addSetting(lcfs.RoleChunkserver, "zone", zone)
	}
	if zone := p.given.zone; zone != "" && zone != ofMaster("zone") {
		p.addSetting(lcfs.RoleMaster, "zone", zone)
	}
	isStandby, _ := units.ParseSwitch(ofMaster("standby"))
	if p.cmd.Flags().Changed("standby") && p.given.standby != isStandby {
		p.addSetting(lcfs.RoleMaster, "standby", p.given.standby)
	}
}

// needsMaster reports whether the flags ask for the master among the roles. Otherwise the masters
// decide whether this machine gets one.
func (p *machinePlan) needsMaster() bool { return len(p.given.roles) > 0 || p.given.standby }

func (p *machinePlan) addSetting(role lcfs.Role, key string, value any) {
	p.settings = append(p.settings, host.Setting{Section: settings.UnitOf(role), Key: key, Value: value})
}

// hasOwnVolume reports whether the master's directory belongs to a mount's own cluster.
func (p *machinePlan) hasOwnVolume() bool {
	return filepath.Base(p.master.Dir) == "master" && embedded.Exists(filepath.Dir(p.master.Dir))
}

// chooseRoles limits the roles to those that the token admits.
func (p *machinePlan) chooseRoles(t pki.Token) error {
	if t.Role != lcfs.RoleMachine && len(p.given.roles) == 0 {
		p.roles = map[lcfs.Role]bool{t.Role: true}
	}
	for _, role := range allRoles {
		if p.roles[role] && !pki.Admits(t.Role, role) {
			return cli.Fail("join the cluster", fmt.Errorf("the token is for a %s, not for a %s", t.Role, role),
				"make another with 'lcfs token create' on a master")
		}
	}
	// A client that joins before the volume exists could not recognise the volume later.
	if t.VID == (lcfs.VolumeID{}) && t.Role == lcfs.RoleMachine && len(p.given.roles) == 0 {
		delete(p.roles, lcfs.RoleClient)
	}
	if p.given.standby && !p.roles[lcfs.RoleMaster] {
		return cli.Fail("join the cluster", errors.New("--standby is for a master, and this machine would get none"),
			"name master in --roles, and use a token of 'lcfs token create' that admits one")
	}
	if !p.roles[lcfs.RoleMaster] && t.Role == lcfs.RoleMachine && len(p.given.roles) == 0 {
		p.say("This machine has joined without a master before, and gets none now. '--roles master' adds one.")
	}
	p.rememberRoles()
	return nil
}

// chooseAddress gives the servers the address from --address. Without it, a new master takes the
// address from which this machine reaches the masters, as a chunkserver does by itself.
func (p *machinePlan) chooseAddress(masters []string) {
	address := p.given.address
	if address != "" && address != p.chunks.Advertise {
		p.chunks.Advertise = address
		p.addSetting(lcfs.RoleChunkserver, "advertise", address)
	}
	if address == "" && len(masters) > 0 && p.master.Advertise == "" && !master.Exists(p.master.Dir) {
		if toward := ownaddr.Toward(masters); toward != ownaddr.Default() && listensEverywhere(p.master.Listen) {
			address = toward
		}
	}
	if _, port, _ := net.SplitHostPort(p.master.Listen); address != "" {
		if at := net.JoinHostPort(address, port); at != p.master.Advertise {
			p.master.Advertise = at
			p.addSetting(lcfs.RoleMaster, "advertise", at)
		}
	}
}

func listensEverywhere(addr string) bool {
	name, _, _ := net.SplitHostPort(addr)
	return name == "" || net.ParseIP(name).IsUnspecified()
}

// port is an address at which a server of this machine listens.
type port struct {
	listen string
	public string // for other machines
	gossip bool
}

// portsOf returns the ports of a server, its main port first.
func (p *machinePlan) portsOf(role lcfs.Role, masters []string) []port {
	listen, gossip, public, name := p.master.Listen, p.master.Gossip, p.master.Advertise, ownaddr.Default()
	if role == lcfs.RoleChunkserver {
		listen, gossip, public, name = p.chunks.Listen, p.chunks.Gossip, p.chunks.Advertise, ownaddr.Toward(masters)
	}
	own, number, _ := net.SplitHostPort(listen)
	if !listensEverywhere(listen) {
		name = own
	}
	if h, n, err := net.SplitHostPort(public); err == nil {
		name, number = h, n
	} else if public != "" {
		name = public
	}
	all := []port{{listen: listen, public: net.JoinHostPort(name, number)}}
	if _, number, err := net.SplitHostPort(gossip); err == nil {
		all = append(all, port{gossip, net.JoinHostPort(name, number), true})
	}
	return all
}

// dirsOf returns the directories of a server.
func (p *machinePlan) dirsOf(role lcfs.Role) []string {
	if role == lcfs.RoleMaster {
		return []string{p.master.Dir}
	}
	return p.chunks.Disks
}

// findIdentityDir returns the directory that holds a server's identity, if the server exists.
func (p *machinePlan) findIdentityDir(role lcfs.Role) string {
	if role == lcfs.RoleMaster {
		return p.master.Dir
	}
	return chunkserver.FindIdentityDisk(p.chunks.Disks)
}

func (p *machinePlan) hasChunkserver() bool {
	return slices.ContainsFunc(p.chunks.Disks, chunkserver.Exists)
}

func (p *machinePlan) memberDir(cid lcfs.ClusterID) string {
	return filepath.Join(p.stateDir, cid.String())
}

// isEnrolledAs reports whether this machine has enrolled in a role. refuseOtherCluster has made
// sure that a server belongs to the cluster.
func (p *machinePlan) isEnrolledAs(role lcfs.Role, cid lcfs.ClusterID) bool {
	switch role {
	case lcfs.RoleMaster:
		return master.Exists(p.master.Dir)
	case lcfs.RoleChunkserver:
		return hasValidIdentity(p.chunks.Disks)
	}
	_, is := membership.IsEnrolled(p.memberDir(cid))
	return is && !p.clientIsOut
}

// mustEnrolAs reports whether the plan has a role in which this machine has yet to enrol.
func (p *machinePlan) mustEnrolAs(role lcfs.Role, cid lcfs.ClusterID) bool {
	return p.roles[role] && !p.isEnrolledAs(role, cid)
}

// isNewDisk reports whether the chunkserver is to get dir now. Any other empty directory in the
// settings may be the mount point of a missing disk.
func (p *machinePlan) isNewDisk(dir string) bool {
	isNamed := slices.Contains(slices.Concat(p.given.disks, p.given.fastDisks), dir)
	_, noIdentity := os.Stat(filepath.Join(dir, pki.IdentityFile))
	isBegun := p.resumed && noIdentity == nil // Join and Setup save the identity on all disks first
	isWanted := isNamed || isBegun || !p.hasChunkserver()
	return isWanted && !chunkserver.Exists(dir)
}
