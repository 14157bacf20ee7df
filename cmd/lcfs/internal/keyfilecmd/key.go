package keyfilecmd

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/membership"
	"lcfs/cmd/lcfs/internal/settings"
	"lcfs/pkg/disk"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
)

// Command returns 'lcfs key', with the subcommands of this package.
func Command() *cobra.Command {
	cmd := cli.NewGroup("key", "Show, copy and share the keys of the volume")
	var stateDir string
	cmd.AddCommand(keyShowCommand(&stateDir), keyRecoveryCommand(&stateDir), keyRestoreCommand(&stateDir),
		keyProtectCommand(&stateDir))
	for _, c := range cmd.Commands() {
		settings.DeclareStateDir(c, &stateDir)
		settings.DeclareVolume(c, new(string))
	}
	return cmd
}

func keyShowCommand(stateDir *string) *cobra.Command {
	var asJSON bool
	cmd := &cobra.Command{
		Use: "show", Short: "Show this machine's keys, without their secrets",
		Long: `Shows, for each cluster that this machine has joined, where this machine's key is, and the key's
public half. The holder of the volume's root key needs the public half to let this machine in.`,
		Example: "  lcfs key show", Args: cli.ExactArgs(0, "no arguments"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			all, err := listMemberships(*stateDir, "")
			if err != nil {
				return err
			}
			defer mentionOtherVolumes(cmd, *stateDir)
			if asJSON {
				var list []map[string]any
				for _, m := range all {
					list = append(list, map[string]any{"cluster": m.Identity.CID.String(), "volume": m.Keys.Volume.String(),
						"file": filepath.Join(m.Dir, membership.KeyFile), "recipient": m.Keys.Recipient(),
						"member": m.Keys.MemberKey(), "root_key": m.Keys.HasRoot(), "protected": m.Keys.IsProtected()})
				}
				return cli.PrintJSON(cmd.OutOrStdout(), list)
			}
			for i, m := range all {
				root := "no"
				if m.Keys.HasRoot() {
					root = "yes"
				}
				if i > 0 {
					fmt.Fprintln(cmd.OutOrStdout())
				}
				if _, err = fmt.Fprintf(cmd.OutOrStdout(),
					"cluster    %s\nvolume     %s\nfile       %s\nrecipient  %s\nmember     %s\nroot key   %s\nstored     %s\n",
					m.Identity.CID, m.Keys.Volume, filepath.Join(m.Dir, membership.KeyFile), m.Keys.Recipient(),
					m.Keys.MemberKey(), root, m.DescribeStorage()); err != nil {
					return err
				}
				if m.Keys.IsProtected() {
					fmt.Fprintln(cmd.OutOrStdout(), "protected  with a passphrase")
				}
			}
			return nil
		},
	}
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}

// mentionOtherVolumes tells a person that the command has left out the keys of further volumes.
func mentionOtherVolumes(cmd *cobra.Command, stateDir string) {
	if len(settings.ListVolumes(stateDir)) > 0 {
		cmd.PrintErrln("Each further volume has a key of its own: " + settings.SuggestVolume(stateDir))
	}
}

// listMemberships lists this machine's memberships whose volume id begins with prefix. It returns
// an error rather than an empty list.
func listMemberships(stateDir, prefix string) ([]*membership.Membership, error) {
	if _, err := os.ReadDir(stateDir); errors.Is(err, os.ErrPermission) {
		return nil, cli.Fail("look for the key in "+stateDir, errors.New("this user may not read it"),
			"run the command as the user that mounts")
	}
	var all []*membership.Membership
	dirs := settings.ListMembershipDirs(stateDir)
	for _, dir := range dirs {
		m, err := membership.Load(dir)
		if err != nil {
			return nil, err
		}
		if strings.HasPrefix(m.Keys.Volume.String(), strings.ToLower(prefix)) {
			all = append(all, m)
		}
	}
	if len(all) == 0 && slices.Contains(settings.ListVolumes(stateDir), prefix) {
		return nil, cli.Fail("find the key", fmt.Errorf("%s is the name of a volume, not its id", prefix), "write --volume "+prefix)
	}
	if len(all) == 0 && len(dirs) > 0 {
		remedy := "to write the copy to a file, type " + cli.QuoteCommand("lcfs key recovery >", prefix)
		if info, err := os.Stat(prefix); err == nil && info.IsDir() {
			remedy = "type 'lcfs key recovery > copy.txt'; 'lcfs key show' lists the ids"
		} else if err == nil && info.Size() > 0 {
			remedy += "; to read a copy, " + cli.QuoteCommand("lcfs key restore", prefix)
		}
		return nil, cli.Fail("find the key", fmt.Errorf("the id of no volume begins with %q", prefix), remedy)
	}
	if len(all) == 0 {
		return nil, &cli.Failure{What: "find the key", Why: "there is no key in " + stateDir, Status: cli.ExitFailure,
			Cause: cli.ErrNothingOfUser, Remedy: cmp.Or(settings.SuggestVolume(stateDir),
				"mount first, or run 'lcfs join -'; or choose the directory with --state-dir")}
	}
	return all, nil
}

// keepOneForEachVolume drops the further memberships that a volume has after the restore of an
// offsite copy. The creator's key goes first, and then a cluster that still exists.
func keepOneForEachVolume(all []*membership.Membership) (kept []*membership.Membership) {
	for _, m := range all {
		i := slices.IndexFunc(kept, func(k *membership.Membership) bool { return k.Keys.Volume == m.Keys.Volume })
		if i < 0 || m.Keys.Volume == (lcfs.VolumeID{}) {
			kept = append(kept, m)
		} else if is, was := m.Keys.HasRoot(), kept[i].Keys.HasRoot(); is && !was || is == was &&
			!kept[i].HasCluster() {
			kept[i] = m
		}
	}
	return kept
}

func keyRecoveryCommand(stateDir *string) *cobra.Command {
	var bare bool
	var passphrase membership.Passphrase
	cmd := &cobra.Command{
		Use: "recovery [VOLUME]", Short: "Print a copy of the key, locked with a passphrase",
		Long: `Prints a copy of this machine's key, to keep on paper or elsewhere. The copy is locked with a
passphrase, which the command asks for or reads from stdin. A note above the copy names the volume, and says how to use
the copy. 'lcfs key restore' reads the copy back. If this machine
has the keys of several volumes, give VOLUME, the beginning of a volume's id; 'lcfs key show' lists the ids.`,
		Example: "  lcfs key recovery > lcfs-recovery.txt", Args: cli.ArgsBetween(0, 1, "at most one VOLUME"),
		RunE: func(cmd *cobra.Command, args []string) error {
			all, err := listMemberships(*stateDir, append(args, "")[0])
			if err != nil {
				return err
			}
			if all = keepOneForEachVolume(all); len(all) > 1 {
				return cli.Fail("make a recovery copy", fmt.Errorf("this machine has the keys of %d volumes", len(all)),
					"choose one: lcfs key recovery "+all[0].Keys.Volume.String()[:12])
			}
			if !all[0].Keys.HasRoot() {
				cmd.PrintErrln("lcfs: warning: this key did not make the volume, so its copy can neither let machines in nor " +
					"restore the masters; run 'lcfs key recovery' on the machine that made the volume")
			}
			key, err := passphrase.OpenKey(cmd.Context(), all[0].KeyPath())
			if err != nil {
				return err
			}
			pass, err := cli.AskPassphrase(cmd.Context(), "Passphrase for the copy: ", "The same again: ")
			if err != nil {
				return err
			}
			if err := cli.CheckNewPassphrase(cmd, pass, "copy", term.IsTerminal(int(os.Stdin.Fd()))); err != nil {
				return err
			}
			text, err := keys.Recovery(key, pass)
			if err != nil {
				return cli.Fail("make a recovery copy", err, "")
			}
			if !bare {
				text = all[0].RecoveryNote(time.Now()) + text
			}
			if _, err = fmt.Fprintln(cmd.OutOrStdout(), strings.TrimSpace(text)); err == nil {
				cli.PrintSuccess(cmd, "The recovery copy is made; keep it away from this machine and this volume")
				mentionOtherVolumes(cmd, *stateDir)
			}
			return err
		},
	}
	passphrase.Declare(cmd)
	cmd.Flags().BoolVar(&bare, "bare", false, "leave out the note, so that 'age -d' reads the copy as it is")
	return cmd
}

func keyRestoreCommand(stateDir *string) *cobra.Command {
	return &cobra.Command{
		Use: "restore FILE", Short: "Put a key back from its recovery copy",
		Long: `Reads a recovery copy and installs its key for the cluster that this machine has joined. A new machine
has to join with a token first. If a key is there already, the command keeps it under another name.`,
		Example: "  lcfs key restore lcfs-recovery.txt", Args: cli.ExactArgs(1, "one FILE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			text, err := cli.UntilInterrupted(cmd.Context(), func() (string, error) { // it may be a pipe
				text, err := disk.ReadSmall(args[0])
				return string(text), err
			})
			if errors.Is(err, disk.ErrTooLarge) || err == nil && !membership.IsRecoveryCopy([]byte(text)) {
				err = errors.New("it is no recovery copy")
			}
			if err != nil {
				return cli.Fail("read "+args[0], cli.WithoutPath(err), "give the file with the recovery copy")
			}
			var passphrase membership.Passphrase
			id, err := passphrase.OpenRecovery(cmd.Context(), []byte(text))
			if err != nil {
				return err
			}
			paths, err := findKeyFiles(*stateDir, id)
			if err != nil {
				return err
			}
			key, err := passphrase.MakeKeyFile(*stateDir, id)
			if err != nil {
				return cli.Fail("save the key", err, "")
			}
			for _, path := range paths {
				aside, err := membership.ReplaceKey(path, key)
				if aside != "" {
					cmd.PrintErrln("The key that was there is now in " + aside)
				}
				if err != nil {
					return cli.Fail("save the key", err, "")
				}
				cli.PrintSuccess(cmd, "The key is back in %s", path)
			}
			if key.IsProtected() {
				cmd.PrintErrln("The key has the passphrase of the copy now; 'lcfs key protect' changes it.")
			}
			if hasMounts(cmd.Context()) {
				cmd.PrintErrln("A mount that runs keeps its old key: unmount, and mount again.")
			}
			return nil
		},
	}
}

// findKeyFiles finds the files in which the key id belongs: that of each cluster with id's
// volume or, failing that, of the cluster whose volume is unknown because its key is lost.
func findKeyFiles(stateDir string, id *keys.Identity) ([]string, error) {
	var same, unknown []string
	dirs := settings.ListMembershipDirs(stateDir)
	for _, dir := range dirs {
		path := filepath.Join(dir, membership.KeyFile)
		old, err := keys.ReadFile(path)
		seen, _ := keys.LastSeen(filepath.Join(dir, membership.KeyringFile), id.Volume)
		switch isLost := err != nil || old.Volume == (lcfs.VolumeID{}); {
		case isLost && seen == nil:
			unknown = append(unknown, path)
		case isLost || old.Volume == id.Volume:
			same = append(same, path)
		}
	}
	if len(same) == 0 && len(unknown) == 1 {
		same = unknown
	}
	if _, name := settings.SplitVolumeDir(stateDir); name != "" && len(dirs) > 0 && len(same)+len(unknown) == 0 {
		return nil, cli.Fail("restore the key", errors.New("the copy is not of this machine's volume "+name),
			"check the file and the name; a new volume that has taken an old name needs a new copy")
	}
	if len(same) == 0 {
		return nil, cli.Fail("find the cluster of volume "+id.Volume.String()[:12],
			errors.New("this machine has not joined it for mounts"),
			cmp.Or(settings.SuggestVolume(stateDir),
				"join with a token first ('lcfs mount --join - MOUNTPOINT'), or mount the data directory"))
	}
	return same, nil
}
