package keyfilecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/membership"
	"lcfs/cmd/lcfs/internal/settings"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/platform"
)

const protecting = "change the key's passphrase"

// protector is one run of 'lcfs key protect'.
type protector struct {
	present        membership.Passphrase
	newFile        string
	remove, asJSON bool
}

func keyProtectCommand(stateDir *string) *cobra.Command {
	p := &protector{}
	cmd := &cobra.Command{
		Use: "protect [VOLUME]", Short: "Give this machine's key a passphrase, or change or remove it",
		Long: `Locks this machine's key file with a passphrase, so that a thief of the disk cannot use it. If the key has a
passphrase, the command asks for that one first. Without the passphrase or a recovery copy, the key is lost.

'lcfs mount' then asks for the passphrase: at the terminal, or through systemd for a unit and at boot. It also takes
--passphrase-file. A running mount never asks, not even after a crash or an upgrade. 'lcfs ls', 'get', 'put' and 'sftp' ask
each time. A person's mount at login cannot ask, so this command turns it off.

If this machine has the keys of several volumes, give VOLUME, the beginning of an id in 'lcfs key show'. For a directory
of 'lcfs key create', give it as --state-dir.`,
		Example: "  lcfs key protect\n  lcfs key protect --volume hr --new-passphrase-file /media/usb/words\n" +
			"  lcfs key protect --remove",
		Args: cli.ArgsBetween(0, 1, "at most one VOLUME"),
		RunE: func(cmd *cobra.Command, args []string) error {
			return p.protectKeys(cmd, *stateDir, append(args, "")[0])
		},
	}
	p.present.Declare(cmd)
	cmd.Flags().StringVar(&p.newFile, "new-passphrase-file", "", "file with the new passphrase, instead of asking")
	cmd.Flags().BoolVar(&p.remove, "remove", false, "store the key without a passphrase")
	cmd.Flags().BoolVar(&p.asJSON, "json", false, "print JSON")
	return cmd
}

func (p *protector) protectKeys(cmd *cobra.Command, stateDir, prefix string) error {
	if p.remove && p.newFile != "" {
		return cli.UsageError(cmd, "--remove takes no --new-passphrase-file")
	}
	paths, volume, err := findKeysOfVolume(stateDir, prefix)
	if err == nil && !p.remove {
		err = refuseOlderMounts(cmd.Context(), volume)
	}
	if err != nil {
		return err
	}
	paths, opened, err := p.openKeys(cmd, stateDir, paths)
	if err != nil {
		return err
	}
	if err := p.rewriteKeys(cmd, paths, opened); err != nil {
		return err
	}
	if !p.remove {
		disableLoginMounts(cmd, paths)
	}
	if mentionOtherVolumes(cmd, stateDir); !p.asJSON {
		return nil
	}
	return cli.PrintJSON(cmd.OutOrStdout(), map[string]any{"files": paths, "protected": !p.remove})
}

// findKeysOfVolume returns all key files of the one volume whose id begins with prefix. Restores
// and new invitations leave several, and each one opens files.
func findKeysOfVolume(stateDir, prefix string) (paths []string, volume lcfs.VolumeID, err error) {
	all, byVolume := membership.ListKeyFiles(stateDir), map[string][]string{}
	if len(all) == 0 {
		_, err := listMemberships(stateDir, "") // knows the reason
		return nil, volume, err
	}
	if dirs := settings.ListMembershipDirs(stateDir); prefix == "" && len(dirs) == 1 {
		for path, f := range all { // the key of an earlier volume with this name needs its id
			if filepath.Dir(path) == dirs[0] && f.Volume != (lcfs.VolumeID{}) {
				prefix = f.Volume.String()
			}
		}
	}
	for path, f := range all {
		// a key without a volume is yet to be rewritten, perhaps by a process that cannot ask
		mayChange := f.Volume != (lcfs.VolumeID{}) || f.IsProtected()
		if id := f.Volume.String(); mayChange && strings.HasPrefix(id, strings.ToLower(prefix)) {
			paths, volume = append(byVolume[id[:12]], path), f.Volume
			byVolume[id[:12]] = paths
		}
	}
	switch {
	case len(byVolume) == 0 && prefix == "":
		return nil, volume, cli.Fail(protecting, errors.New("the key has no volume yet"), "mount first")
	case len(byVolume) == 0:
		return nil, volume, cli.Fail(protecting, fmt.Errorf("the id of no volume begins with %q", prefix),
			"'lcfs key show' lists the ids; a name needs --volume")
	case len(byVolume) > 1:
		return nil, volume, cli.Fail(protecting, fmt.Errorf("this machine has the keys of %d volumes", len(byVolume)),
			"add one of their ids: "+strings.Join(slices.Sorted(maps.Keys(byVolume)), ", "))
	}
	slices.Sort(paths)
	for _, path := range paths {
		err = cmp.Or(err, refuseForeignFile(path))
	}
	return paths, volume, err
}

// refuseForeignFile refuses a link, whose target would stay as it is, and the file of another user,
// who could not read the new one.
func refuseForeignFile(path string) error {
	if target, err := os.Readlink(path); err == nil {
		return cli.Fail(protecting, fmt.Errorf("%s is a link to %s", path, target),
			"give the directory of that file as --state-dir")
	}
	if info, err := os.Stat(path); err == nil {
		if uid, _ := platform.OwnerOf(info); uid != os.Geteuid() {
			return cli.Fail(protecting, errors.New(path+" belongs to another user"), "run this as "+cli.UserName(uid))
		}
	}
	return nil
}

// openKeys opens key files. It leaves out an earlier key that does not open: the machine may have
// got a new one because that passphrase is lost.
func (p *protector) openKeys(cmd *cobra.Command, stateDir string,
	all []string) (paths []string, opened []*keys.Identity, err error) {
	inUse := append(settings.ListMembershipDirs(stateDir), filepath.Clean(stateDir))
	for i, path := range all {
		isEarlier := filepath.Base(path) != membership.KeyFile || !slices.Contains(inUse, filepath.Dir(path))
		hasOthers := len(opened) > 0 || i+1 < len(all)
		switch key, err := p.present.OpenKey(cmd.Context(), path); {
		case err == nil:
			paths, opened = append(paths, path), append(opened, key)
		case isEarlier && hasOthers && cmd.Context().Err() == nil:
			cmd.PrintErrf("lcfs: warning: the earlier key in %s was not opened, and keeps its passphrase\n", path)
		default:
			return nil, nil, err
		}
	}
	return paths, opened, nil
}

// rewriteKeys locks all keys anew, before it replaces the first file.
func (p *protector) rewriteKeys(cmd *cobra.Command, paths []string, opened []*keys.Identity) (err error) {
	passphrase, outcome := "", "no passphrase"
	if !p.remove {
		if passphrase, err = p.readNewPassphrase(cmd.Context()); err != nil {
			return cli.Fail(protecting, err, "run this in a terminal, or give --new-passphrase-file FILE")
		}
		if err := cli.CheckNewPassphrase(cmd, passphrase, "key", p.newFile == ""); err != nil {
			return err
		}
		outcome = "the new passphrase"
	}
	files := make([]*keys.File, len(opened))
	for i, key := range opened {
		if files[i], err = keys.NewFile(key, passphrase); err != nil || cmd.Context().Err() != nil {
			return cli.Fail(protecting, cmp.Or(err, cmd.Context().Err()), "")
		}
	}
	for i, path := range paths {
		if err := files[i].Save(path); err != nil {
			return cli.Fail("write "+path, err, "")
		}
		cli.PrintSuccess(cmd, "The key in %s has %s now", path, outcome)
	}
	return nil
}

func (p *protector) readNewPassphrase(ctx context.Context) (string, error) {
	if p.newFile != "" {
		return cli.ReadPassphraseFile(ctx, p.newFile)
	}
	return cli.AskAtTerminal(ctx, "New passphrase: ", "The same again: ")
}
