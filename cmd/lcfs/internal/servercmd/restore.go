package servercmd

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/destination"
	"lcfs/cmd/lcfs/internal/membership"
	"lcfs/cmd/lcfs/internal/process"
	"lcfs/cmd/lcfs/internal/settings"
	"lcfs/master"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/units"
)

const afterRestore = `The cluster is restored. Start its master:
  lcfs master --data-dir %s      # or, as a service: systemctl enable --now lcfs-master
If no old master had this machine's address, run this on each machine with a chunkserver:
  sed -i '1i lcfs-chunkserver.master = "THIS-MACHINE"' /etc/lcfs/lcfs.toml && systemctl restart lcfs-chunkserver
Delete that line once the chunkserver is alive. Then mount again, with --master THIS-MACHINE.
For a trial of the backup, leave the chunkservers alone. If this master finds that the old masters work, it takes no
chunkserver, even after they have stopped: stop them first.
`

// restoreOptions holds the flags of 'lcfs restore'.
type restoreOptions struct {
	passphrase          membership.Passphrase
	master              master.Config
	stateDir, key, from string
	mastersOnly, asJSON bool

	volumes []restoredVolume // filled by the restore

	isCompressionOff bool // see master.Config.OnCompressionOff
}

type restoreJSON struct {
	MasterDir string           `json:"master_dir"`
	Copy      uint64           `json:"copy,omitempty"`
	Time      time.Time        `json:"time,omitzero"`
	Volumes   []restoredVolume `json:"volumes,omitempty"`

	// Only a new cluster has these.
	Cluster     string `json:"cluster,omitempty"`
	KeyDir      string `json:"key_dir,omitempty"`
	MinReplicas int    `json:"min_replicas,omitempty"` // of the old cluster
}

// printResult prints the text. With --json the text goes to stderr, as it has the next steps.
func (o *restoreOptions) printResult(cmd *cobra.Command, result restoreJSON, text string) error {
	result.Volumes = o.volumes
	text += describeVolumes(o.volumes, result.Cluster != "")
	if o.isCompressionOff {
		text += cli.CompressionIsOff + "\n"
	}
	if o.asJSON {
		cmd.PrintErr(text)
		return cli.PrintJSON(cmd.OutOrStdout(), result)
	}
	_, err := io.WriteString(cmd.OutOrStdout(), text)
	return err
}

func restoreCommand() *cobra.Command {
	o := &restoreOptions{master: master.Default()}
	c := &o.master
	var id string
	cmd := &cobra.Command{
		Use: "restore DEST|FILE", Short: "Restore a cluster from an offsite copy, or its masters from a backup",
		Long: `Makes a first master in an empty data directory. The command needs the key that made the volume.

DEST is a bucket or directory with offsite copies. The command makes a new cluster with the same volume, and prints the
commands that start the cluster and fetch the content. The old cluster may still run. The master's data goes into the
folder 'master' of --data-dir, unless that has this name.

FILE is a backup that 'lcfs backup' wrote, for a cluster that has lost all its masters but has its chunkservers.
None of the old masters may still run, unless a second site takes over (docs/reference/second-site.md).
If the restored master starts at the address of an old master,
chunkservers and mounts reconnect by themselves. Otherwise start them again with its address as --master.
Files are as they were at the time of the backup. Chunkservers move later data into quarantine on their disks, and do
not delete it. An old master stops for good only once it reaches the restored one, and that has a chunkserver.
Until then, both may accept writes. A restored master that has found the old masters at work takes no chunkserver,
until you restore again.`,
		Example: `  lcfs restore s3://s3.example.com/bucket/team --key lcfs-recovery.txt --from yesterday
  lcfs restore /media/usb --key lcfs-recovery.txt
  lcfs restore lcfs.backup --data-dir /var/lib/lcfs/master`,
		Args: func(cmd *cobra.Command, args []string) error {
			if cmd.Flags().Changed("from") && len(args) == 1 && !meansCopies(args[0]) {
				return cli.UsageError(cmd, "--from chooses an offsite copy, and %q has none; your own files come "+
					"back with 'lcfs restore-files PATH --from WHEN'", args[0])
			}
			return cli.ExactArgs(1, "one FILE or DEST")(cmd, args)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			c.Log, c.ID = process.NewLog(cmd), lcfs.ServerID(id)
			c.OnVolume = func(name string, owned bool) { o.volumes = append(o.volumes, restoredVolume{name, owned}) }
			c.OnCompressionOff = func() { o.isCompressionOff = true }
			if !cmd.Flags().Changed("data-dir") {
				c.Dir = cmp.Or(settings.ServiceDir(cmd), c.Dir)
			}
			if meansCopies(args[0]) {
				return o.restoreCopy(cmd, args[0])
			}
			return o.restoreBackup(cmd, args[0])
		},
	}
	settings.DeclareStateDir(cmd, &o.stateDir)
	f := cmd.Flags()
	f.StringVar(&o.key, "key", "",
		"the recovery copy or volume.key to use; empty: the keys in --state-dir")
	o.passphrase.Declare(cmd)
	f.StringVar(&o.from, "from", "", destination.FromUsage)
	f.BoolVar(&o.mastersOnly, "masters-only", false, "use an offsite copy like a FILE, for chunkservers that have survived")
	f.BoolVar(&o.asJSON, "json", false, "print JSON")
	f.StringVar(&id, "id", "master-1", "name of the master")
	f.StringVar(&c.Dir, "data-dir", settings.DefaultDataDir()+"/master", "empty directory for the master; the master's data-dir in the configuration file replaces the default")
	return cmd
}

// meansCopies reports whether arg is a destination. With a directory that has no copies, the user
// may mean 'lcfs restore-files'.
func meansCopies(arg string) bool {
	_, missing := os.Stat(arg)
	_, err := os.Stat(filepath.Join(arg, "copies"))
	return destination.IsDestination(arg) && (missing != nil || !errors.Is(err, os.ErrNotExist))
}

// restoreBackup makes a master from a file of 'lcfs backup'.
func (o *restoreOptions) restoreBackup(cmd *cobra.Command, path string) error {
	what, c := "restore "+path, o.master
	f, err := openBackup(path)
	if err != nil {
		return cli.Fail(what, cli.WithoutPath(err),
			"give a file of 'lcfs backup', or an offsite destination; your own files come back with 'lcfs restore-files PATH --from WHEN', a key with 'lcfs key restore'")
	}
	defer f.Close()
	if err := settings.RefuseUnmountedDisk(c.Dir); err != nil {
		return cli.Fail(what, err, "")
	}
	owners, seen, err := o.passphrase.LoadOwnerKeys(cmd.Context(), o.stateDir, o.key)
	if err != nil {
		return err
	}
	var age string
	c.OnLastRecord = func(at time.Time) {
		age = fmt.Sprintf("The backup's last record is of %s, %s ago. Later changes may be missing.\n",
			at.Format(time.DateTime+" MST"), units.RoughDuration(max(time.Since(at), time.Second)))
	}
	for i, owner := range owners {
		c.KeyringOf = func(cid lcfs.ClusterID) *keys.Keyring {
			c.Keyring = o.findSeenKeyring(cid, owner.Volume, seen[i])
			return c.Keyring
		}
		if _, err = f.Seek(0, io.SeekStart); err == nil {
			err = master.Restore(c, owner, f)
		}
		if kind := lcfs.KindOf(err); kind != lcfs.Unauthenticated && kind != lcfs.NotPermitted {
			break
		}
	}
	switch lcfs.KindOf(err) {
	case lcfs.Exist:
		return cli.Fail(what, err, "choose an empty --data-dir")
	case lcfs.Unauthenticated, lcfs.NotPermitted:
		return cli.Fail(what, errors.New("no key on this machine opens the backup"),
			"give --key with the recovery copy, or the volume.key of the machine that made the volume")
	}
	if err != nil {
		return cli.Fail(what, err, "")
	}
	if c.Keyring == nil {
		cmd.PrintErrln("This machine does not know which members were removed since the backup: check 'lcfs key list' " +
			"once the volume is mounted.")
	}
	return o.printResult(cmd, restoreJSON{MasterDir: c.Dir}, age+fmt.Sprintf(afterRestore, cli.QuoteForShell(c.Dir)))
}

// findSeenKeyring returns the last keyring that this machine saw in a cluster, or nil. The keyring
// beside the key does not count if it lies in the directory of another cluster, such as a trial.
func (o *restoreOptions) findSeenKeyring(cid lcfs.ClusterID, volume lcfs.VolumeID, beside *keys.Keyring) *keys.Keyring {
	stateDir := o.stateDir
	if o.key != "" {
		dir := filepath.Dir(o.key)
		if _, err := lcfs.ParseClusterID(filepath.Base(dir)); err != nil {
			return beside
		}
		stateDir = filepath.Dir(dir)
	}
	k, _ := keys.LastSeen(filepath.Join(stateDir, cid.String(), membership.KeyringFile), volume) // nil gives a warning
	return k
}

// openBackup opens a file, unless its first bytes show that it is no backup.
func openBackup(path string) (*os.File, error) {
	const magic = "age-encryption.org/"
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	head, err := io.ReadAll(io.LimitReader(f, int64(len(magic))))
	if errors.Is(err, syscall.EISDIR) {
		err = errors.New("it is a directory without offsite copies")
	}
	if err == nil && string(head) != magic {
		err = errors.New("this is no backup of masters, or its beginning is damaged")
	}
	if err != nil {
		f.Close()
		return nil, err
	}
	return f, nil
}
