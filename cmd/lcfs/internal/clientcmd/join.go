package clientcmd

import (
	"cmp"
	"context"
	"errors"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/membership"
	"lcfs/cmd/lcfs/internal/settings"
	"lcfs/fs"
	"lcfs/pkg/disk"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/pkg/platform"
)

func joinCommand() *cobra.Command {
	f := &volumeFlags{timeout: cli.Patience}
	var asJSON bool
	cmd := &cobra.Command{
		Use: "join [-|FILE]", Short: "Get a key for this machine, without a mount",
		Long: `Accepts an invitation of 'lcfs key invite', and checks that this machine can open the volume. '-' reads the
invitation from standard input, or asks for it at a terminal; FILE or "@FILE" reads it from a file. Afterwards,
'lcfs ls', 'get', 'put' and the other commands without a mount need no option. They also keep the pairs of --map-user
and --map-group, and a person's view of owners.

The key opens all files of its volume, whatever their permissions say. 'lcfs key protect' gives it a passphrase.

The command also takes a token of 'lcfs token create --role client', and then says how the key gets added. A server
joins with 'lcfs cluster join'.`,
		Example: "  lcfs join -\n  lcfs join --volume hr invitation.txt\n  lcfs key invite | ssh builder lcfs join -",
		Args:    cli.ArgsBetween(0, 1, "one invitation: '-' or a FILE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			m, err := f.join(cmd, append(args, "-")[0])
			if err != nil {
				return adviseJoin(err)
			}
			return f.confirmKey(cmd, m, asJSON)
		},
	}
	settings.DeclareStateDir(cmd, &f.stateDir)
	settings.DeclareVolume(cmd, &f.volume)
	f.passphrase.Declare(cmd)
	membership.DeclareMaps(cmd, &f.maps)
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}

func (f *volumeFlags) join(cmd *cobra.Command, arg string) (m *membership.Membership, err error) {
	ctx := cmd.Context()
	if _, err := os.Stat(arg); err == nil && arg != "-" && arg[0] != '@' { // PowerShell has its own use for @
		arg = "@" + arg
	}
	text, err := membership.AskTokenOrInvitation(ctx, arg, "run 'lcfs join -' and paste it, or 'lcfs join FILE'")
	if err != nil {
		return nil, err
	}
	t, _ := membership.TokenIn(text) // it is checked
	if t.Role != lcfs.RoleClient {
		return nil, cli.Fail("join", errors.New("the token is for a server"),
			"run 'lcfs cluster join' with it, or get an invitation with 'lcfs key invite'")
	}
	if err := probeStateDir(f.stateDir); err != nil { // before the invitation is used up
		return nil, cli.Fail("keep a key in "+f.stateDir, cli.WithoutPath(err), "choose another --state-dir")
	}
	if pki.IsInvitation(text) {
		i, _ := pki.ParseInvitation(text) // likewise
		if err := membership.CheckGuest(cmd, i); err != nil {
			return nil, err
		}
		m, err = membership.AcceptInvitation(ctx, f.stateDir, f.volume, i, f.maps,
			func() { cmd.PrintErrln("waiting for 'lcfs key invite' to add this machine's key") })
	} else if m, err = membership.Join(ctx, f.stateDir, f.volume, t); err == nil {
		err = cmp.Or(m.KeepMaps(f.maps), m.MarkJoined())
	}
	if m != nil {
		m.WarnOfReplaced(cmd.ErrOrStderr())
	}
	return m, err
}

// probeStateDir checks that a directory can keep a private file.
func probeStateDir(dir string) error {
	const room = 64 << 10
	undo, err := disk.MkdirUndo(dir)
	defer undo()
	if err != nil {
		return err
	}
	probe := filepath.Join(dir, "probe-"+lcfs.NewFID().String())
	if err := disk.Replace(probe, make([]byte, room)); err != nil {
		return err
	}
	defer os.Remove(probe)
	info, err := os.Stat(probe)
	if err == nil && !platform.IsPrivate(probe, info) {
		err = errors.New("its disk cannot keep other users out")
	}
	return err
}

// confirmKey opens the volume once, and says so.
func (f *volumeFlags) confirmKey(cmd *cobra.Command, m *membership.Membership, asJSON bool) error {
	v, err := f.open(cmd, m, false)
	if errors.Is(err, fs.ErrOldKeyring) { // only a session that may write gives restored masters the later one
		v, err = f.open(cmd, m, true)
	}
	if err != nil {
		return err
	}
	onlyReads := false
	for _, s := range v.Keyring().Slots() {
		onlyReads = onlyReads || s.OnlyReads() && s.Recipient == m.Keys.Recipient()
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), afterInterrupt)
	defer cancel()
	_ = v.Close(ctx) // nothing is written
	if asJSON {
		return cli.PrintJSON(cmd.OutOrStdout(), map[string]any{"cluster": m.Identity.CID.String(),
			"volume": m.Keys.Volume.String(), "file": m.KeyPath(), "read_only": onlyReads})
	}
	rights, masters := "read and write", []string(nil)
	if onlyReads {
		rights = "read"
	}
	if len(settings.ListMembershipDirs(f.stateDir)) > 1 {
		masters = m.Masters
	}
	next := "lcfs ls"
	if flags := membership.FormatMountFlags(f.stateDir, f.volume, masters); flags != "" {
		next += " " + flags
	}
	cli.PrintSuccess(cmd, "This machine can %s the volume, with the key in %s. Try: %s", rights, m.Dir, next)
	return nil
}
