package mountcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/daemon"
	"lcfs/cmd/lcfs/internal/holder"
	"lcfs/cmd/lcfs/internal/membership"
	"lcfs/cmd/lcfs/internal/process"
	"lcfs/cmd/lcfs/internal/settings"
	"lcfs/fs"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
)

// mountOptions holds the arguments of `lcfs mount`.
type mountOptions struct {
	point      string
	dataDir    string
	stateDir   string
	masters    []string
	join       string
	ifNew      bool // join only if this machine has not joined yet
	keysFrom   string
	zone       string
	memory     string
	limit      int64 // memory, parsed into bytes; 0 = no limit
	replicas   int
	snapshots  string // on or off; see parseSnapshots
	show       daemon.Showing
	wait       time.Duration // how long to wait for masters that do not answer
	pprof      string
	metrics    string
	shown      *fs.Metrics // served at the address in metrics
	foreground bool
	sloppy     bool              // ignore unknown options
	fake       bool              // only check that the mount would work
	netdev     bool              // -o has _netdev
	remount    bool              // change the options of an existing mount
	given      map[string]string // settings that came with -o, as they were written
	replace    bool              // replace the worker of an existing mount
	all        bool              // of all mounts
	probe      bool              // only check that this program could replace a worker
	readyFD    int
	holderFD   int          // a worker's socket to its holder
	workerFD   int          // the socket of a holder that a worker has started
	link       *holder.Link // a worker's connection to its holder
	// blank is "--join" or "--master" if that flag was empty, as with an unset shell variable.
	blank string
	// memberDir is set if the masters are those of this machine's cluster, not of an option.
	memberDir string
	// starter is the pipe to the process that started this one in the background, or nil.
	starter *os.File
}

// hasOwnCluster reports whether the mount runs its own cluster.
func (o *mountOptions) hasOwnCluster() bool { return len(o.masters) == 0 && o.join == "" }

func mountCommand() *cobra.Command {
	o := &mountOptions{}
	cmd := &cobra.Command{
		Use:   "mount MOUNTPOINT",
		Short: "Mount the filesystem",
		Long: `Mounts the filesystem at MOUNTPOINT and returns when it can be used; -f stays in the foreground. A
missing directory in /mnt or /media is created.

On a machine of a cluster ('lcfs cluster'), this mounts the cluster's volume. Elsewhere, or with --data-dir, the mount
starts a cluster of its own, and the next mount finds the same files. With --master, the command mounts an existing
cluster, which this machine must have joined once with --join. On a machine that has joined a cluster, a mount creates a
cluster of its own only if --data-dir is given.

With --snapshots=off, this mount has no .snapshots, so programs there cannot read deleted or earlier files. The cluster
still takes snapshots, and other mounts show them.

If you have the uid 1000 on other machines and 1001 on this one, mount with --map-user 1000:1001. Your files are then
yours everywhere. The mount swaps the two numbers, so the files of the volume's user 1001 appear with 1000.

A mount is two processes. The worker does the work. Its holder, lcfs-holder, starts the next worker after a crash, and
programs only notice a pause. After an upgrade, --replace makes this program the worker of an existing mount in the same
way, with the settings that the mount has. If the new worker fails, the old program goes on. With --all, a mount with a
cluster of its own is only named, as its data cannot go back to an older version.`,
		Example: `  lcfs mount /mnt/data
  lcfs mount --data-dir ~/private ~/files
  lcfs mount --join - /mnt/team
  lcfs mount --master host-a:9400,host-b:9400 /mnt/team
  lcfs mount --snapshots=off /mnt/export
  lcfs mount --replace /mnt/team`,
		Args: func(cmd *cobra.Command, args []string) error {
			if o.replace || o.all {
				return o.checkReplace(cmd, args)
			}
			for _, name := range []string{"join", "master", "data-dir", "state-dir", "keys-from"} {
				if f := cmd.Flags().Lookup(name); !f.Changed || strings.Trim(f.Value.String(), "[]") != "" {
					continue
				}
				if o.blank = "--" + name; name != "join" && name != "master" {
					return cli.UsageError(cmd, "%s is empty", o.blank)
				}
			}
			return cli.ExactArgs(1, "one MOUNTPOINT")(cmd, args)
		},
		// only start reads the configuration
		PersistentPreRunE: func(*cobra.Command, []string) error { return nil },
		RunE: func(cmd *cobra.Command, args []string) error {
			switch {
			case o.all:
				return replaceAllWorkers(cmd)
			case o.replace:
				return replaceWorkerAt(cmd, args[0])
			case o.probe:
				return answerProbe(cmd)
			case o.holderFD > 0:
				return o.runWorker(cmd, args[0])
			case o.foreground && !o.remount && !o.fake:
				return o.runHolder(cmd)
			}
			return o.start(cmd, args[0])
		},
	}
	o.declareFlags(cmd)
	return cmd
}

// start does what the command line and the configuration ask for. It runs in the command that a
// person has typed, and in the first worker.
func (o *mountOptions) start(cmd *cobra.Command, point string) error {
	if o.readyFD > 0 {
		o.starter = os.NewFile(uintptr(o.readyFD), "ready")
		unix.CloseOnExec(o.readyFD)
	}
	err := settings.Configure(cmd)
	if err == nil {
		err = o.run(cmd, point)
	}
	if err != nil && o.starter != nil {
		fmt.Fprintln(o.starter, failedMark+cli.OneLine(err))
	}
	return err
}

func (o *mountOptions) run(cmd *cobra.Command, point string) (err error) {
	if err := o.parseSnapshots(cmd); err != nil {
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
	if o.starter == nil {
		warnOfHiddenFiles(cmd.ErrOrStderr(), o.point)
	}
	if o.foreground {
		return o.serve(cmd)
	}
	return o.background(cmd)
}

// check refuses a mount that cannot work, before anything is started.
func (o *mountOptions) check(cmd *cobra.Command) (err error) {
	if o.limit, err = memoryLimit(o.memory); err != nil {
		return cli.UsageError(cmd, "--memory-limit cannot be %q: want at least 64M, such as 512M or 2G", o.memory)
	}
	if o.limit == 0 {
		o.limit = process.LimitForSmallCgroup(process.CgroupLimit())
	}
	if o.replicas < 1 || o.replicas > lcfs.MaxReplicas {
		return cli.UsageError(cmd, "--replicas cannot be %d: want 1 to %d", o.replicas, lcfs.MaxReplicas)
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
	if o.keysFrom != "" {
		return o.useKeyDir()
	}
	if err := o.skipJoin(cmd.Context()); err != nil {
		return err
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

// refuseNewVolume refuses to create a new volume if the user probably meant to mount the volume of
// a cluster.
func (o *mountOptions) refuseNewVolume(cmd *cobra.Command) error {
	var remedies []string
	for _, masters := range membership.MastersOfJoinedClusters(o.stateDir) {
		remedies = append(remedies, cli.QuoteCommand("lcfs mount "+membership.FormatMountFlags(o.stateDir, masters), o.point))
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
		if errors.Is(err, os.ErrNotExist) && at != "/" {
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

// makeMountPoint creates a missing directory in /mnt or /media, which hold only mount points. It
// reports whether it created one.
func makeMountPoint(path string) bool {
	parent := filepath.Dir(filepath.Clean(path))
	return (parent == "/mnt" || parent == "/media") && os.Mkdir(path, 0o755) == nil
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
	if daemon.Mounted(real) {
		return bad(errors.New("something is mounted there already"), "unmount it first, or choose another directory")
	}
	return real, nil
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

// memoryLimit parses 512M, 2G or a number of bytes.
func memoryLimit(s string) (int64, error) {
	if s == "" {
		return 0, nil
	}
	number := strings.TrimSuffix(strings.TrimSuffix(strings.ToUpper(s), "B"), "I")
	shift := map[string]uint{"K": 10, "M": 20, "G": 30}[number[max(0, len(number)-1):]]
	if shift > 0 {
		number = number[:len(number)-1]
	}
	n, err := strconv.ParseInt(number, 10, 32)
	if shift == 0 {
		n, err = strconv.ParseInt(number, 10, 64)
	}
	if n <<= shift; err == nil && n < process.LeastMemory {
		err = strconv.ErrRange
	}
	return n, err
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

// Commands returns the commands that mount and unmount.
func Commands() []*cobra.Command {
	return []*cobra.Command{mountCommand(), umountCommand(), beforeSleepCommand()}
}

// skipJoin turns a mount with --join and --if-new into a mount of the cluster, if this machine has
// joined it before. The token says which cluster is meant. Its file may be gone by now; then the
// mount takes the only cluster that the machine has joined.
func (o *mountOptions) skipJoin(ctx context.Context) error {
	if !o.ifNew || o.join == "" {
		return nil
	}
	var dir string
	text, err := membership.ReadToken(ctx, o.join)
	if err == nil {
		t, _ := pki.ParseToken(text) // readToken has checked it
		o.join, dir = text, filepath.Join(o.stateDir, t.CID.String())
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
	if o.join, o.memberDir = "", dir; len(o.masters) == 0 {
		o.masters = m.Masters
	}
	if len(o.masters) == 0 {
		return cli.Fail("mount at "+o.point, errors.New("this machine knows no master of its cluster"), "give --master HOST")
	}
	return nil
}

// useKeyDir makes a mount with --keys-from use the membership in that directory.
func (o *mountOptions) useKeyDir() error {
	what := "use the keys in " + o.keysFrom
	if o.join != "" {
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
	o.memberDir = filepath.Join(o.stateDir, given.Identity.CID.String())
	if !o.fake {
		if given, err = membership.AdoptKeyDir(given, o.memberDir); err != nil {
			return cli.Fail(what, err, "choose another --state-dir")
		}
	}
	if len(o.masters) == 0 {
		o.masters = given.Masters
	}
	if len(o.masters) == 0 {
		return cli.Fail(what, errors.New("the directory names no master"), "give --master HOST")
	}
	return nil
}

// warnOfRequestTimeout names the setting with which Linux 6.14 and later limits the time of each
// FUSE request. The maximum has precedence over the default.
func warnOfRequestTimeout(say func(string, ...any)) {
	for _, name := range []string{"max_request_timeout", "default_request_timeout"} {
		value, _ := os.ReadFile("/proc/sys/fs/fuse/" + name) // an older kernel has no limit
		if seconds := strings.TrimSpace(string(value)); seconds != "" && seconds != "0" {
			say("lcfs: fs.fuse.%[1]s is %[2]s, so the kernel ends this mount if one program waits too long for a lock "+
				"or for the servers; run 'sysctl fs.fuse.%[1]s=0', and mount again", name, seconds)
			return
		}
	}
}
