package servercmd

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/membership"
	"lcfs/cmd/lcfs/internal/process"
	"lcfs/cmd/lcfs/internal/settings"
	"lcfs/master"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
)

const afterRestore = `The cluster is restored. Start its master:
  lcfs master --data-dir %s      # or, as a service: systemctl enable --now lcfs-master
If no old master had this machine's address, run this on each machine with a chunkserver:
  sed -i '1i lcfs-chunkserver.master = "THIS-MACHINE"' /etc/lcfs/lcfs.toml && systemctl restart lcfs-chunkserver
Delete that line once the chunkserver is alive. Then mount again, with --master THIS-MACHINE.
`

func restoreCommand() *cobra.Command {
	c := master.Default()
	var stateDir, key, id string
	cmd := &cobra.Command{
		Use: "restore FILE", Short: "Restore a cluster that has lost all its masters",
		Long: `Recreates the first master of a cluster in an empty data directory, from a file that 'lcfs backup'
wrote. The command needs the key that made the volume. If the master then starts at the address of an old master,
chunkservers and mounts reconnect by themselves. Otherwise start them again with its address as --master.
Files are as they were at the time of the backup. Chunkservers move later data into quarantine on their disks, and do
not delete it. Make sure that none of the old masters still runs.`,
		Example: "  lcfs restore lcfs.backup --data-dir /var/lib/lcfs/master", Args: cli.ExactArgs(1, "one FILE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			c.Log, c.ID = process.NewLog(cmd), lcfs.ServerID(id)
			if !cmd.Flags().Changed("data-dir") {
				c.Dir = cmp.Or(settings.ServiceDir(cmd), c.Dir)
			}
			what := "restore " + args[0]
			f, err := openBackup(args[0])
			if err != nil {
				return cli.Fail(what, cli.WithoutPath(err),
					"give a file of 'lcfs backup'; your own files come back with 'lcfs restore-files PATH --from WHEN', a key with 'lcfs key restore'")
			}
			defer f.Close()
			owners, seen, err := loadOwnerKeys(cmd.Context(), stateDir, key)
			if err != nil {
				return err
			}
			for i, owner := range owners {
				c.Keyring = seen[i]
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
				cmd.PrintErrln(
					"This machine does not know which members were removed since the backup: check 'lcfs key list' once the volume is mounted")
			}
			_, err = fmt.Fprintf(cmd.OutOrStdout(), afterRestore, cli.QuoteForShell(c.Dir))
			return err
		},
	}
	settings.DeclareStateDir(cmd, &stateDir)
	f := cmd.Flags()
	f.StringVar(&key, "key", "",
		"the recovery copy or volume.key to use; empty: the keys in --state-dir")
	f.StringVar(&id, "id", "master-1", "name of the master")
	f.StringVar(&c.Dir, "data-dir", settings.DefaultDataDir()+"/master", "empty directory for the master; the master's data-dir in the configuration file replaces the default")
	return cmd
}

// openBackup opens a file, unless its first bytes show that it is no backup.
func openBackup(path string) (*os.File, error) {
	const magic = "age-encryption.org/"
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	head, err := io.ReadAll(io.LimitReader(f, int64(len(magic))))
	if err == nil && string(head) != magic {
		err = errors.New("this is no backup of masters, or its beginning is damaged")
	}
	if err != nil {
		f.Close()
		return nil, err
	}
	return f, nil
}

// loadOwnerKey reads a volume.key, or opens a recovery copy.
func loadOwnerKey(ctx context.Context, path string) (*keys.Identity, error) {
	const limit = 1 << 20 // far more than a copy with a letter around it
	if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() && info.Size() < limit {
		// LoadIdentity reports a failed read. A copy in UTF-16 has zeros between its letters.
		text, _ := os.ReadFile(path)
		if bytes.Contains(bytes.ReplaceAll(text, []byte{0}, nil), []byte("ENCRYPTED")) {
			return membership.OpenRecovery(ctx, text)
		}
	}
	return keys.LoadIdentity(path)
}

// loadOwnerKeys reads the keys that may open a backup. For each key it also returns the last
// keyring that this machine saw, or nil.
func loadOwnerKeys(ctx context.Context, stateDir, key string) (all []*keys.Identity, seen []*keys.Keyring, err error) {
	paths := []string{key}
	if key == "" {
		// the pattern is well-formed
		paths, _ = filepath.Glob(filepath.Join(stateDir, "*", membership.KeyFile))
	}
	for _, path := range paths {
		id, err := loadOwnerKey(ctx, path)
		if err != nil {
			return nil, nil, cli.Fail("read the volume's key", err, "")
		}
		last, err := keys.LastSeen(filepath.Join(filepath.Dir(path), membership.KeyringFile), id.Volume)
		if err != nil {
			return nil, nil, cli.Fail("read this machine's copy of the volume's keyring", err,
				"remove the file if it is damaged: then check who can open the volume")
		}
		all, seen = append(all, id), append(seen, last)
	}
	if len(all) == 0 {
		return nil, nil, &cli.Failure{What: "find the volume's key", Why: "there is no key in " + stateDir,
			Status: cli.ExitFailure, Cause: lcfs.NotFound,
			Remedy: "give --key with the recovery copy, or the volume.key of the machine that made the volume"}
	}
	return all, seen, nil
}
