package keycmd

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/membership"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
)

// A key directory has the files of one membership, for machines that get them from a store of
// secrets. 'lcfs key create' writes the directory; 'lcfs mount --keys-from' only reads it.

func keyCreateCommand() *cobra.Command {
	var asJSON bool
	cmd := &cobra.Command{
		Use: "create DIR", Short: "Make a certificate and a key for machines that cannot join by themselves",
		Long: `Joins the cluster with a token from standard input, and writes a certificate and a new key to DIR. It prints
the two arguments for 'lcfs key add', which lets the key open the volume. Any number of machines or containers can then
mount with 'lcfs mount --keys-from DIR'; they count as one member. The files in DIR are secrets.

If DIR has a key already, the command keeps that key, and replaces the certificate.`,
		Example: "  lcfs token create --role client | lcfs key create nodes | xargs lcfs key add --label nodes",
		Args:    cli.ExactArgs(1, "one DIR"), ValidArgsFunction: cli.CompleteDir,
		RunE: func(cmd *cobra.Command, args []string) error {
			t, err := membership.AskToken(cmd.Context(), "-", "give it the output of 'lcfs token create --role client'")
			if err != nil {
				return err
			}
			m, err := createKeyDir(cmd.Context(), args[0], t)
			if err != nil {
				return err
			}
			if asJSON {
				return cli.PrintJSON(cmd.OutOrStdout(), map[string]any{"recipient": m.Keys.Recipient(), "member": m.Keys.MemberKey()})
			}
			_, err = fmt.Fprintln(cmd.OutOrStdout(), m.Keys.Recipient(), m.Keys.MemberKey())
			return err
		},
	}
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}

func createKeyDir(ctx context.Context, dir string, t pki.Token) (*membership.Membership, error) {
	what := "create a key in " + dir
	if err := membership.CheckClientToken(t); err != nil {
		return nil, err
	}
	if t.VID == (lcfs.VolumeID{}) {
		return nil, cli.Fail(what, errors.New("the token is older than the volume's first mount"),
			"mount the volume once, then make a new token")
	}
	if old, err := keys.ReadFile(filepath.Join(dir, membership.KeyFile)); err == nil && old.Volume != t.VID {
		return nil, cli.Fail(what, errors.New("it has the key of another volume"), "choose another directory")
	}
	return membership.Enrol(ctx, dir, t)
}
