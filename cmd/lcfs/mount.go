package main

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

	"lcfs/cmd/lcfs/internal/daemon"
	"lcfs/cmd/lcfs/internal/holder"
	"lcfs/fs"
	"lcfs/pkg/lcfs"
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
					return misused(cmd, "%s is empty", o.blank)
				}
			}
			return exactly(1, "one MOUNTPOINT")(cmd, args)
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
	err := configure(cmd)
	if err == nil {
		err = o.run(cmd, point)
	}
	if err != nil && o.starter != nil {
		fmt.Fprintln(o.starter, failedMark+oneLine(err))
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
		return misused(cmd, "--memory-limit cannot be %q: want at least 64M, such as 512M or 2G", o.memory)
	}
	if o.limit == 0 {
		o.limit = smallLimit(processLimit())
	}
	if o.replicas < 1 || o.replicas > lcfs.MaxReplicas {
		return misused(cmd, "--replicas cannot be %d: want 1 to %d", o.replicas, lcfs.MaxReplicas)
	}
	if err := unix.Access("/dev/fuse", unix.R_OK|unix.W_OK); err != nil {
		return fail("use /dev/fuse", err,
			"as root run 'modprobe fuse; chmod 666 /dev/fuse'; a container has to be given the device")
	}
	if !isRoot() {
		if _, err := exec.LookPath("fusermount3"); err != nil {
			return fail("mount at "+o.point, errors.New("fusermount3 is missing"),
				"install the package fuse3; in a container, mount as root: --user 0")
		}
		if err := unix.Access(o.point, unix.W_OK); err != nil {
			return fail("mount at "+o.point, err, "choose a directory that is yours")
		}
	}
	if err := absolute(&o.dataDir, &o.stateDir); err != nil {
		return err
	}
	liftLimits(cmd.ErrOrStderr())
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
	if err := storesFiles("mount at " + o.point); err != nil {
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
	for _, masters := range joinedElsewhere(o.stateDir) {
		remedies = append(remedies, quoteCommand("lcfs mount "+formatMountFlags(o.stateDir, masters), o.point))
	}
	_, err := os.Stat(filepath.Join(o.dataDir, "master"))
	if err != nil {
		if err := onDisk(o.dataDir); err != nil {
			return fail("mount at "+o.point, err, "")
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
	own := quoteCommand("lcfs mount", o.point)
	if len(remedies) > 0 {
		own = quoteCommand("lcfs mount --data-dir "+forShell(o.dataDir), o.point)
	}
	return &failure{what: "mount at " + o.point, why: why, status: exitFailure,
		remedy: "type " + strings.Join(append(remedies, own), " or ") + ", which has a volume of its own"}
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
		return fail("use "+dir, withoutPath(err), "choose a directory that you may write to with "+flag)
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
	bad := func(why error, remedy string) (string, error) { return "", fail("mount at "+path, why, remedy) }
	daemon.RemoveDead(ctx, path)
	real, err := filepath.EvalSymlinks(path)
	if errors.Is(err, unix.ENOTCONN) {
		return bad(errors.New("a mount whose process has died is still there"),
			"remove it with "+quoteCommand("umount -l", path)+" as root")
	}
	if err == nil {
		real, err = filepath.Abs(real)
	}
	if errors.Is(err, os.ErrNotExist) {
		return bad(withoutPath(err), "make the directory first: mkdir -p "+forShell(path))
	}
	if err != nil {
		if why := mountErrorAt(ctx, path); why != nil {
			return bad(why, "unmount it, or choose another directory")
		}
		return bad(withoutPath(err), "choose another directory")
	}
	info, err := os.Stat(real)
	if err != nil {
		return bad(withoutPath(err), "choose a directory that can be read")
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
	return p.Call(ctx, "info", q, nil)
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
		return fail("mount at "+point, fmt.Errorf("the data directory %s lies in the same place", data),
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
	if n <<= shift; err == nil && n < leastMemory {
		err = strconv.ErrRange
	}
	return n, err
}

// formatMountFlags returns the flags with which this machine mounts a cluster that it has joined.
func formatMountFlags(stateDir string, masters []string) string {
	flags := "--master " + strings.Join(masters, ",")
	if stateDir != defaultStateDir() {
		flags += " --state-dir " + forShell(stateDir)
	}
	return flags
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
	list := strings.Join(inQuotes(names[:min(len(names), named)]), ", ")
	if len(names) > named {
		list += ", …"
	}
	fmt.Fprintf(w, "lcfs: %s is not empty: until you unmount, the mount hides the files there (%s); "+
		"to have them in the volume, unmount, move them elsewhere, mount, and move them here\n", point, list)
}

func inQuotes(names []string) (all []string) {
	for _, name := range names {
		all = append(all, strconv.Quote(name))
	}
	return all
}
