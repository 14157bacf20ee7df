package mountcmd

import (
	"strings"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/membership"
)

// Commands returns the commands that mount and unmount.
func Commands() []*cobra.Command {
	return []*cobra.Command{mountCommand(), umountCommand(), beforeSleepCommand()}
}

// mountOptions holds the arguments of `lcfs mount`. Only the embedded settings reach a worker.
type mountOptions struct {
	mountSettings

	// The checks turn these into settings.
	ifNew      bool                   // join only if this machine has not joined yet
	isInvited  bool                   // this command has accepted an invitation
	personsKey *membership.Membership // not nil if that invitation was for a person
	keysFrom   string
	offsite    offsiteOptions
	memory     string
	cacheSize  string
	snapshots  string // on or off; see parseSnapshots
	blank      string // "--join" or "--master" if that flag was empty, as with an unset shell variable

	passphrase membership.Passphrase

	// These come from mount(8).
	sloppy  bool // ignore unknown options
	fake    bool // only check that the mount would work
	netdev  bool // -o has _netdev
	remount bool // change the options of an existing mount

	// These choose what the process does.
	foreground bool
	replace    bool // replace the worker of an existing mount
	all        bool // of all mounts
	probe      bool // only check that this program could replace a worker
	readyFD    int  // the pipe to the typed command, in the processes that it has started
	holderFD   int  // a worker's socket to its holder
	workerFD   int  // the socket of a holder that a worker has started
}

const mountHelp = `Mounts the filesystem at MOUNTPOINT and returns when it can be used; -f stays in the foreground. A
missing directory in /mnt, /media or your home directory is created.

To get into a cluster's volume, run 'lcfs key invite' on the machine that made it, and paste the invitation into
'lcfs mount --join - MOUNTPOINT'. Later mounts need no option.

After 'lcfs key invite PERSON', the mount shows every file as yours, and a new file gets the owner and the group of its
directory. Such a join needs an empty directory and no sudo. It also enables a service that mounts at each login.

Without options, the command mounts the first of these: the volume whose invitation was pasted for this MOUNTPOINT, this
machine's local volume, the volume of its cluster, or a new local volume. A local volume needs no servers, and keeps its
data in --data-dir. Give --data-dir to choose a local volume, or --master to choose among several clusters.

With --volume, the command mounts a further volume of a cluster. The first machine joins with the token of
'lcfs volume create', makes the volume's key, and invites the others.

The mount keeps the encrypted data that it reads and writes in a disk cache, also for later mounts. With
--cache-size auto, the cache takes 10 GiB, but at most a tenth of the free space, and is off if a chunkserver runs on this
machine. See 'lcfs warm' and 'lcfs cache'.

With --subdir, the mount shows one directory of the volume, and follows it if it is renamed. This protects nothing: the
machine's key still opens the whole volume.

With --snapshots=off, this mount has no .snapshots, so programs there cannot read deleted or earlier files. The cluster
still takes snapshots, and other mounts show them.

If you have the uid 1000 on other machines and 1001 on this one, join with --map-user 1000:1001. Your files are then
yours everywhere. The mount swaps the two numbers, so the files of the volume's user 1001 appear with 1000. The machine
keeps the pairs of its join for all later commands. Without --join, the pairs hold for one mount.

With --offsite, the mount shows an offsite copy with all its snapshots, read-only, and needs no cluster. It keeps the
copy's metadata in $TMPDIR or /var/tmp until the unmount. Together with --master, --join or --data-dir, the command
mounts that cluster as usual, and reads only missing chunks from the copies, as during 'lcfs offsite fetch'.

A mount is two processes. The worker does the work. Its holder, lcfs-holder, starts the next worker after a crash, and
programs only notice a pause. After an upgrade, --replace makes this program the worker of an existing mount in the same
way, with the settings that the mount has. If the new worker fails, the old program goes on. With --all, a local
volume is only named, as its data cannot go back to an older version.`

func mountCommand() *cobra.Command {
	o := &mountOptions{passphrase: membership.Passphrase{AskElsewhere: askSystemd}}
	cmd := &cobra.Command{
		Use:   "mount MOUNTPOINT",
		Short: "Mount the filesystem",
		Long:  mountHelp,
		Example: `  lcfs mount ~/data
  lcfs mount --data-dir ~/private ~/files
  lcfs mount --join - /mnt/team
  lcfs mount --volume hr --join - /mnt/hr
  lcfs mount --master host-a:9400,host-b:9400 /mnt/team
  lcfs mount --snapshots=off /mnt/export
  lcfs mount --offsite /media/usb --key lcfs-recovery.txt --from yesterday /mnt/old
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
		// only checkAndMount reads the configuration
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
			return o.checkAndMount(cmd, args[0], func() error { return o.mountAndReport(cmd) })
		},
	}
	o.declareFlags(cmd)
	return cmd
}

// runWorker makes this process the first worker of its holder, or a successor.
func (o *mountOptions) runWorker(cmd *cobra.Command, point string) error {
	link, done, err := connectHolder(cmd, o.holderFD)
	if err != nil {
		return err
	}
	defer done()
	switch {
	case link.Greeting.Takeover != nil:
		return serveAsSuccessor(cmd, link)
	case o.readyFD > 0:
		err = serveForStarter(cmd, link, o.readyFD)
	default:
		err = o.checkAndMount(cmd, point, func() error {
			return serveFirstMount(cmd, link, o.mountSettings, o.passphrase.OpenKey, nil)
		})
		err = endHopelessTries(err)
	}
	link.End() // not deferred: after a panic the mount needs a successor
	return err
}
