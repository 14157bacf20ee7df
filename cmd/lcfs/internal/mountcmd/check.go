package mountcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"lcfs/chunkserver"
	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/daemon"
	"lcfs/cmd/lcfs/internal/membership"
	"lcfs/cmd/lcfs/internal/process"
	"lcfs/cmd/lcfs/internal/settings"
	"lcfs/cmd/lcfs/internal/target"
	"lcfs/embedded"
	"lcfs/internal/units"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
)

var errNoMaster = errors.New("this machine knows no master of its cluster")

// checkAndMount reads the configuration, checks the mount, and calls mount once o.mountSettings is
// complete. If mount fails, it removes a mount point that it has created.
func (o *mountOptions) checkAndMount(cmd *cobra.Command, point string, mount func() error) (err error) {
	if err := settings.Configure(cmd); err != nil {
		return err
	}
	if err := o.parseSnapshots(cmd); err != nil {
		return err
	}
	if err := o.parseOffsite(cmd); err != nil {
		return err
	}
	if o.remount {
		return o.remountAt(cmd, point)
	}
	if !o.fake && makeMountPoint(point) {
		defer func() {
			if err != nil {
				_ = os.Remove(point)
			}
		}()
	}
	if o.point, err = resolveMountPoint(cmd.Context(), point); err != nil {
		return err
	}
	if err := o.check(cmd); err != nil || o.fake {
		return err
	}
	if err := o.confirmDoubtfulMount(cmd); err != nil {
		return err
	}
	warnOfHiddenFiles(cmd.ErrOrStderr(), o.point)
	if o.Join != "" {
		if o.Join, err = membership.ReadTokenOrInvitation(cmd.Context(), o.Join); err != nil {
			return err
		}
	}
	if pki.IsInvitation(o.Join) {
		if err := o.acceptInvitation(cmd); err != nil {
			return err
		}
	}
	o.Verbose, _ = cmd.Flags().GetBool("verbose")
	switch {
	case o.offsite.mountsCopy:
		return o.mountCopy(cmd, mount)
	case o.offsite.arg != "":
		return o.mountWithFallback(cmd, mount)
	}
	return mount()
}

// confirmDoubtfulMount asks before a mount that is valid, but seldom meant.
func (o *mountOptions) confirmDoubtfulMount(cmd *cobra.Command) error {
	unattended := o.foreground || o.Show.Source != ""
	switch outer := daemon.MountAround(o.point); {
	case o.offsite.mountsCopy:
	case outer != "" && (o.Volume != "" || o.keysFrom != ""):
		doubt := fmt.Sprintf("%s lies inside the mount %s. While it is unmounted, programs write their files into "+
			"the outer volume, whose members can read them. Mount volumes beside one another.", o.point, outer)
		if !unattended {
			return cli.ConfirmDoubt(cmd, doubt)
		}
		cmd.PrintErrln("lcfs: warning: " + cli.EscapeMessage(doubt))
	case unattended || cmd.Flags().Changed("data-dir"):
	case outer != "":
		return cli.ConfirmDoubt(cmd, fmt.Sprintf("%s is a directory of the mount %s, so you can use it as it is. "+
			"This mounts a whole volume on top of it.", o.point, outer))
	case o.hasOwnCluster() && !embedded.Exists(o.dataDir) && !cli.IsRoot() && settings.HasServices():
		return cli.ConfirmRisk(cmd, "This makes a new, private volume. For the volume of this machine's cluster, use sudo, "+
			"or 'lcfs key invite' and 'lcfs mount --join - DIR'.")
	}
	return nil
}

// parseSnapshots reads --snapshots. restore-files has a flag of the same name, so a setting that is
// neither a switch nor a mistyped "off" names a directory for that command.
func (o *mountOptions) parseSnapshots(cmd *cobra.Command) error {
	switch on, ok := units.ParseSwitch(o.snapshots); {
	case ok:
		o.Show.NoSnapshots = !on
	case settings.OnCommandLine(cmd, "snapshots"), cli.NearestWord(o.snapshots, []string{"off"}) != "":
		return cli.UsageError(cmd, "--snapshots cannot be %q: want on or off", o.snapshots)
	case !strings.HasPrefix(o.snapshots, "."):
		cmd.PrintErrf("lcfs: warning: the setting snapshots is %q, not off, so the mount shows the snapshots\n", o.snapshots)
	}
	return nil
}

// check refuses a mount that cannot work, before anything is started.
func (o *mountOptions) check(cmd *cobra.Command) error {
	if o.memory != "" {
		var ok bool
		o.MemoryLimit, ok = units.ParseSize(o.memory, 1024)
		if !ok || o.MemoryLimit < process.LeastMemory || o.MemoryLimit == math.MaxInt64 {
			return cli.UsageError(cmd, "--memory-limit cannot be %q: want at least 64M, such as 512M or 2G", o.memory)
		}
	}
	if err := o.checkCache(cmd); err != nil {
		return err
	}
	if o.Replicas < 1 || o.Replicas > lcfs.MaxReplicas {
		return cli.UsageError(cmd, "--replicas cannot be %d: want 1 to %d", o.Replicas, lcfs.MaxReplicas)
	}
	if err := unix.Access("/dev/fuse", unix.R_OK|unix.W_OK); err != nil {
		return cli.Fail("use /dev/fuse", err,
			"as root run 'modprobe fuse; chmod 666 /dev/fuse'; a container has to be given the device")
	}
	if !cli.IsRoot() {
		if _, err := exec.LookPath("fusermount3"); err != nil {
			return cli.Fail("mount at "+o.point, errors.New("fusermount3 is missing"),
				"install the package fuse3; in a container, mount as root: --user 0")
		}
		if err := unix.Access(o.point, unix.W_OK); err != nil {
			return cli.Fail("mount at "+o.point, err, "choose a directory that is yours")
		}
	}
	if err := settings.MakeAbsolute(&o.dataDir, &o.stateDir); err != nil {
		return err
	}
	process.LiftLimits(cmd.ErrOrStderr())
	if o.offsite.mountsCopy {
		return process.CheckFileSizeLimit("mount at " + o.point)
	}
	if err := o.chooseVolume(cmd); err != nil {
		return err
	}
	if o.keysFrom != "" {
		return o.useKeyDir()
	}
	if err := o.skipJoin(cmd.Context()); err != nil {
		return err
	}
	if o.Volume != "" {
		return o.useFurtherVolume(cmd)
	}
	if err := o.useMachineCluster(cmd); err != nil {
		return err
	}
	if !o.hasOwnCluster() {
		return nil
	}
	if err := process.CheckFileSizeLimit("mount at " + o.point); err != nil {
		return err
	}
	if err := o.refuseNewVolume(cmd); err != nil {
		return err
	}
	if err := checkWritableDir(o.stateDir, "--state-dir"); err != nil {
		return err
	}
	return errors.Join(checkWritableDir(o.dataDir, "--data-dir"), refuseNestedDirs(o.point, o.dataDir))
}

// useKeyDir makes a mount with --keys-from use the membership in that directory.
func (o *mountOptions) useKeyDir() error {
	what := "use the keys in " + o.keysFrom
	if o.Join != "" {
		return cli.Fail(what, errors.New("--join would make other keys"), "leave out --join or --keys-from")
	}
	if err := settings.MakeAbsolute(&o.keysFrom); err != nil {
		return err
	}
	if _, err := os.Stat(filepath.Join(o.keysFrom, pki.IdentityFile)); err != nil {
		return cli.Fail(what, err, "give a directory that 'lcfs key create' has made")
	}
	given, err := membership.Load(o.keysFrom)
	if err != nil {
		return err
	}
	if given.Keys.Volume == (lcfs.VolumeID{}) { // the mount would make a volume, and keep its root key
		return cli.Fail(what, errors.New("the key names no volume"), "give a directory that 'lcfs key create' has made")
	}
	if o.Volume != "" && !given.IsFurther() {
		return cli.Fail(what, errors.New("they are for the cluster's first volume"), "leave out --volume")
	}
	o.identityDir = filepath.Join(o.stateDir, given.Identity.CID.String())
	if !o.fake {
		if given, err = membership.AdoptKeyDir(given, o.identityDir); err != nil {
			return cli.Fail(what, err, "choose another --state-dir")
		}
	}
	if len(o.Masters) == 0 {
		o.Masters = given.Masters
	}
	if len(o.Masters) == 0 {
		return cli.Fail(what, errors.New("the directory names no master"), "give --master HOST")
	}
	return nil
}

// skipJoin turns a mount with --join and --if-new into a mount of the cluster, if this machine has
// joined it before. The token says which cluster is meant. Its file may be gone by now; then the
// mount takes the only cluster that the machine has joined.
func (o *mountOptions) skipJoin(ctx context.Context) error {
	if !o.ifNew || o.Join == "" {
		return nil
	}
	var dir string
	text, err := membership.ReadTokenOrInvitation(ctx, o.Join)
	if err == nil {
		t, _ := membership.TokenIn(text) // it is checked
		o.Join, dir = text, filepath.Join(o.stateDir, t.CID.String())
	} else if all := settings.ListMembershipDirs(o.stateDir); len(all) == 1 &&
		len(membership.MastersOfJoinedClusters(o.stateDir)) == 1 && ctx.Err() == nil {
		dir = all[0]
	} else {
		return err
	}
	if _, is := membership.IsEnrolled(dir); !is {
		return err
	}
	m, err := membership.Load(dir)
	if err != nil {
		return err
	}
	if pki.IsInvitation(o.Join) && !m.HasSeenOwnSlot() {
		return nil
	}
	if o.Join, o.identityDir = "", dir; len(o.Masters) == 0 {
		o.Masters = m.Masters
	}
	if len(o.Masters) == 0 {
		return cli.Fail("mount at "+o.point, errNoMaster, "give --master HOST")
	}
	return nil
}

// acceptInvitation gets this machine a key, and turns the mount into one without --join.
func (o *mountOptions) acceptInvitation(cmd *cobra.Command) error {
	i, err := pki.ParseInvitation(o.Join)
	if err == nil {
		err = checkWritableDir(o.stateDir, "--state-dir") // before the invitation is used up
	}
	if err != nil {
		return err
	}
	m, err := membership.AcceptInvitation(cmd.Context(), o.stateDir, o.Volume, i,
		func() { cmd.PrintErrln("waiting for 'lcfs key invite' to add this machine's key") })
	if m != nil {
		m.WarnOfReplaced(cmd.ErrOrStderr())
	}
	if err != nil {
		return err
	}
	if err := m.ClaimMountPoint(o.point); err != nil {
		return cli.Fail("keep identity", err, "")
	}
	if o.Join, o.identityDir = "", m.Dir; len(o.Masters) == 0 {
		o.Masters = m.Masters
	}
	o.isInvited = true
	cmd.PrintErrf("This machine has a key now. From now on, %s mounts this volume.\n",
		cli.QuoteCommand(o.formatNextMount(cmd, m), o.point))
	return nil
}

// useMachineCluster makes a mount without options mount the volume of this machine's cluster. If
// the machine runs a master and has no identity for mounts yet, it gets one from that master.
func (o *mountOptions) useMachineCluster(cmd *cobra.Command) error {
	if !o.hasOwnCluster() || o.blank != "" || cmd.Flags().Changed("data-dir") {
		return nil
	}
	cid := membership.ClusterOfMountPoint(cmd, o.stateDir, o.point)
	services := cli.IsRoot() && settings.HasServices()
	if cid == (lcfs.ClusterID{}) {
		if !services || embedded.Exists(o.dataDir) {
			return nil
		}
		return cli.Fail("mount at "+o.point, errors.New("this machine has services of a cluster, but their data or that of "+
			"its own volume is missing"), "mount the missing disk, or choose a volume with --master HOST or --data-dir DIR")
	}
	dir := filepath.Join(o.stateDir, cid.String())
	masterDir, disk := settings.ServerDirs(cmd)
	m := &membership.Membership{Dir: dir}
	var err error
	if slices.Contains(settings.ListMembershipDirs(o.stateDir), dir) {
		m, err = membership.Load(dir)
	} else if o.fake || !chunkserver.Exists(disk) && !services {
		return nil // the master may be that of a mount's own cluster, in its first start
	} else if m, err = o.joinOwnMaster(cmd, masterDir); errors.Is(err, lcfs.NotFound) {
		err = cli.Fail("mount at "+o.point, errors.New("this machine serves a cluster, but may not mount its volume yet"),
			"run 'lcfs key invite' on the machine that made the volume, and "+cli.QuoteCommand("lcfs mount --join -", o.point)+" here")
	}
	if err != nil {
		return err
	}
	// The chunkserver hears of every change of the masters.
	if identity, err := pki.Load(disk); err == nil && identity.CID == cid {
		o.Masters, _ = chunkserver.KnownMasters(disk)
	}
	for _, addr := range m.Masters {
		if !slices.Contains(o.Masters, addr) {
			o.Masters = append(o.Masters, addr)
		}
	}
	if o.identityDir = dir; len(o.Masters) == 0 {
		return cli.Fail("mount at "+o.point, errNoMaster, "give --master HOST")
	}
	return nil
}

// joinOwnMaster enrols this machine as a client, through the control socket of its master. The
// error has kind NotFound if no master runs in dir.
func (o *mountOptions) joinOwnMaster(cmd *cobra.Command, dir string) (*membership.Membership, error) {
	text, err := target.MasterIn(cmd, dir).CreateToken(cmd.Context(), lcfs.RoleMachine, time.Minute, 1)
	if err != nil {
		return nil, err
	}
	t, err := pki.ParseToken(text)
	if err != nil {
		return nil, err
	}
	m, err := membership.Join(cmd.Context(), o.stateDir, "", t)
	if err != nil {
		return nil, err
	}
	return m, m.MarkJoined()
}

// refuseNewVolume refuses to create a new volume if the user probably meant to mount the volume of
// a cluster.
func (o *mountOptions) refuseNewVolume(cmd *cobra.Command) error {
	var remedies []string
	for _, masters := range membership.MastersOfJoinedClusters(o.stateDir) {
		flags := membership.FormatMountFlags(o.stateDir, "", masters)
		remedies = append(remedies, cli.QuoteCommand("lcfs mount "+flags, o.point))
	}
	for _, name := range settings.ListVolumes(o.stateDir) {
		flags := membership.FormatMountFlags(settings.VolumeDir(o.stateDir, name), name, nil)
		remedies = append(remedies, cli.QuoteCommand("lcfs mount "+flags, o.point))
	}
	_, err := os.Stat(filepath.Join(o.dataDir, "master"))
	if err != nil {
		if err := settings.RefuseUnmountedDisk(o.dataDir); err != nil {
			return cli.Fail("mount at "+o.point, err, "")
		}
	}
	chosen := err == nil || cmd.Flags().Changed("data-dir")
	if o.blank != "--join" && (chosen || o.blank == "" && len(remedies) == 0) {
		return nil
	}
	why := "this machine has joined a cluster, and without --master this would make a new volume"
	if len(settings.ListVolumes(o.stateDir)) > 0 {
		why = "this machine has joined a further volume, and without --volume this would make a new one"
	}
	if o.blank != "" {
		why = o.blank + " is empty"
	}
	own := cli.QuoteCommand("lcfs mount", o.point)
	if len(remedies) > 0 {
		own = cli.QuoteCommand("lcfs mount --data-dir "+cli.QuoteForShell(o.dataDir), o.point)
	}
	return &cli.Failure{What: "mount at " + o.point, Why: why, Status: cli.ExitFailure,
		Remedy: "type " + strings.Join(append(remedies, own), " or ") + ", which has a volume of its own"}
}

// checkWritableDir refuses a path that is not a writable directory and cannot be created as one.
func checkWritableDir(dir, flag string) error {
	for at := dir; ; at = filepath.Dir(at) {
		info, err := os.Stat(at)
		if errors.Is(err, os.ErrNotExist) && at != filepath.Dir(at) {
			continue
		}
		if err == nil && !info.IsDir() {
			err = unix.ENOTDIR
		}
		if err == nil {
			err = unix.Access(at, unix.W_OK|unix.X_OK)
		}
		return cli.Fail("use "+dir, cli.WithoutPath(err), "choose a directory that you may write to with "+flag)
	}
}

// refuseNestedDirs refuses a mount point inside the data directory, and the reverse: the filesystem
// would contain itself.
func refuseNestedDirs(point, data string) error {
	for dir := data; ; dir = filepath.Dir(dir) { // resolve the links in the part of the path that exists
		if real, err := filepath.EvalSymlinks(dir); err == nil {
			data = filepath.Join(real, strings.TrimPrefix(data, dir))
			break
		}
	}
	inside := func(a, b string) bool { return a == b || strings.HasPrefix(a, strings.TrimSuffix(b, "/")+"/") }
	if inside(point, data) || inside(data, point) {
		return cli.Fail("mount at "+point, fmt.Errorf("the data directory %s lies in the same place", data),
			"choose a mount point and a --data-dir of which neither is in the other")
	}
	return nil
}

// makeMountPoint creates a missing directory in /mnt, /media or the home directory, and reports
// whether it did. Any other missing path, and a bare word, is more likely a mistake.
func makeMountPoint(path string) bool {
	parent := filepath.Dir(filepath.Clean(path))
	home, _ := os.UserHomeDir()
	parents := []string{"/mnt", "/media", filepath.Clean(home)}
	if caller, err := user.Lookup(os.Getenv("SUDO_USER")); err == nil { // the shell has expanded ~ for that user
		parents = append(parents, filepath.Clean(caller.HomeDir))
	}
	return filepath.IsAbs(path) && slices.Contains(parents, parent) && os.Mkdir(path, 0o755) == nil
}

// resolveMountPoint checks that something can be mounted at path, and returns the path that the
// kernel will show.
func resolveMountPoint(ctx context.Context, path string) (string, error) {
	bad := func(why error, remedy string) (string, error) { return "", cli.Fail("mount at "+path, why, remedy) }
	daemon.RemoveDead(ctx, path)
	real, err := filepath.EvalSymlinks(path)
	if errors.Is(err, unix.ENOTCONN) {
		return bad(errors.New("a mount whose process has died is still there"),
			"remove it with "+cli.QuoteCommand("umount -l", path)+" as root")
	}
	if err == nil {
		real, err = filepath.Abs(real)
	}
	if errors.Is(err, os.ErrNotExist) {
		if !cli.IsRoot() && checkWritableDir(path, "") != nil {
			return bad(cli.WithoutPath(err), adviseOwnDir(path))
		}
		return bad(cli.WithoutPath(err), "make the directory first: mkdir -p "+cli.QuoteForShell(path))
	}
	if err != nil {
		if why := mountErrorAt(ctx, path); why != nil {
			return bad(why, "unmount it, or choose another directory")
		}
		return bad(cli.WithoutPath(err), "choose another directory")
	}
	info, err := os.Stat(real)
	if err != nil {
		return bad(cli.WithoutPath(err), "choose a directory that can be read")
	}
	if !info.IsDir() {
		return bad(errors.New("not a directory"), "choose a directory")
	}
	if !utf8.ValidString(real) { // the masters and the control socket carry it as text
		return bad(errors.New("the path is no text in UTF-8"), "choose another directory")
	}
	if slices.Contains(daemon.Places(), real) {
		return bad(errors.New("something is mounted there already"),
			"it is a volume of lcfs, so use it as it is, or unmount it first")
	}
	if daemon.Mounted(real) {
		return bad(errors.New("something is mounted there already"), "unmount it first, or choose another directory")
	}
	return real, nil
}

// adviseOwnDir says how a user other than root gets a mount point at path.
func adviseOwnDir(path string) string {
	return "choose a directory that is yours, such as ~/data, or make this one with " +
		cli.QuoteCommand(fmt.Sprintf("sudo install -d -o %d", os.Geteuid()), path)
}

// mountErrorAt returns the error with which an lcfs mount at path refuses requests. It returns nil
// if there is no such mount, or the mount works.
func mountErrorAt(ctx context.Context, path string) error {
	p, q, err := daemon.Serving(ctx, path)
	if err != nil {
		return nil
	}
	_, err = p.Info(ctx, q)
	return err
}

// warnOfHiddenFiles warns that a mount at point will hide the files in that directory.
func warnOfHiddenFiles(w io.Writer, point string) {
	const named = 3
	if daemon.Automounted(point) { // reading the directory would trigger the mount
		return
	}
	dir, err := os.Open(point)
	if err != nil {
		return // the user could not see these files anyway
	}
	defer dir.Close()
	names, _ := dir.Readdirnames(1000)
	if len(names) == 0 {
		return
	}
	slices.Sort(names)
	list := strings.Join(cli.QuoteAll(names[:min(len(names), named)]), ", ")
	if len(names) > named {
		list += ", …"
	}
	fmt.Fprintf(w, "lcfs: %s is not empty: until you unmount, the mount hides the files there (%s); "+
		"to have them in the volume, unmount, move them elsewhere, mount, and move them here\n", point, list)
}
