package admincmd

import (
	"errors"
	"fmt"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/membership"
	"lcfs/cmd/lcfs/internal/target"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/pkg/units"
	"lcfs/pkg/wire"
)

func tokenCommand() *cobra.Command {
	cmd := cli.NewGroup("token", "Make, list and revoke the tokens with which machines join")
	cmd.AddCommand(tokenCreateCommand(), tokenListCommand(), tokenRevokeCommand())
	return cmd
}

func tokenCreateCommand() *cobra.Command {
	a := &target.Master{}
	var role, volume string
	var ttl time.Duration
	var uses uint32
	var asJSON bool
	cmd := &cobra.Command{
		Use: "create", Short: "Make a token with which machines can join",
		Long: `Makes a token and prints it. Run this on a master. Without --role, the token is for 'lcfs cluster join': it
admits a chunkserver and mounts, and a master while the cluster has fewer than three. With --role it admits only that.
A token gives no key; for a machine that only mounts, use 'lcfs key invite'. With --volume, the token admits
clients of that further volume, and nothing else.

A token is a secret until it is used up or expires: paste it where a command asks for it, or put it into a file. Every
user of a machine can read the command lines there.`,
		Example: `  lcfs token create --uses 10
  lcfs token create --role chunkserver
  lcfs token create --role client --ttl 10m
  lcfs token create --volume hr`,
		Args: cli.ExactArgs(0, "no arguments"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			r, err := lcfs.RoleMachine, error(nil)
			if cmd.Flags().Changed("volume") {
				r = lcfs.RoleClient
				if volume, err = lcfs.ParseVolumeName(volume); err != nil {
					return cli.Fail("make a token", err, "")
				}
			}
			if cmd.Flags().Changed("role") { // also if it is empty, as with an unset shell variable
				r, err = lcfs.ParseRole(strings.ToLower(role))
			}
			if err != nil {
				return cli.UsageError(cmd, "--role is master, chunkserver or client")
			}
			if volume != "" && r != lcfs.RoleClient {
				return cli.UsageError(cmd, "servers belong to all volumes, so --volume goes only with --role client")
			}
			if uses == 0 {
				return cli.UsageError(cmd, "--uses cannot be 0")
			}
			token, err := a.CreateTokenIn(cmd.Context(), volume, r, ttl, uses)
			if err != nil {
				return err
			}
			return target.PrintToken(cmd.OutOrStdout(), token, volume, uses, asJSON)
		},
	}
	a.DeclareFlags(cmd)
	cmd.Flags().StringVar(&role, "role", "", "admit only this role: master, chunkserver or client")
	cmd.Flags().StringVar(&volume, "volume", "", "admit clients of the further volume with this `NAME`")
	cmd.Flags().DurationVar(&ttl, "ttl", time.Hour, "how long the token is valid")
	cmd.Flags().Uint32Var(&uses, "uses", 1, "how many machines can join with the token")
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}

// listedToken is the JSON form of a token without its secret.
type listedToken struct {
	ID         string    `json:"id"`
	Role       string    `json:"role"`
	UsesLeft   uint32    `json:"uses_left"`
	Expires    time.Time `json:"expires"`
	Invitation bool      `json:"invitation"`
	Volume     string    `json:"volume,omitempty"`
}

func tokenListCommand() *cobra.Command {
	a := &target.Master{}
	var asJSON bool
	cmd := &cobra.Command{
		Use: "list", Short: "List the tokens that can still admit a machine",
		Long: `Lists the tokens and invitations that are neither used up nor expired. Run this on a master. The masters
keep no secret of a token, so the command cannot show a token again: 'lcfs token create' makes a new one.`,
		Example: "  lcfs token list\n  lcfs token list --json", Args: cli.ExactArgs(0, "no arguments"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			reply, err := target.CallOwnMaster(cmd.Context(), a, wire.AdminClient.ListTokens, &wire.ListTokensRequest{})
			if err != nil {
				return cli.Fail("list the tokens", err, "")
			}
			list := []listedToken{}
			for _, t := range reply.Tokens {
				list = append(list, listedToken{t.Id, lcfs.Role(t.Role).String(), t.UsesLeft,
					time.Unix(0, t.Expires).Truncate(time.Second), t.Invitation, t.Volume})
			}
			if asJSON {
				return cli.PrintJSON(cmd.OutOrStdout(), list)
			}
			if len(list) == 0 {
				cmd.PrintErrln("No token is valid; 'lcfs token create' makes one")
				return nil
			}
			w := tabwriter.NewWriter(cmd.OutOrStdout(), 0, 0, 2, ' ', 0)
			fmt.Fprintln(w, "ID\tADMITS\tUSES LEFT\tEXPIRES")
			for _, t := range list {
				if t.Volume != "" {
					t.Role += " of " + cli.Escape(t.Volume)
				}
				if t.Invitation {
					t.Role += " (invitation)"
				}
				fmt.Fprintf(w, "%s\t%s\t%d\t%s\n", cli.Escape(t.ID), t.Role, t.UsesLeft, t.Expires.Format(time.DateTime))
			}
			return w.Flush()
		},
	}
	a.DeclareFlags(cmd)
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}

func tokenRevokeCommand() *cobra.Command {
	a := &target.Master{}
	var asJSON bool
	cmd := &cobra.Command{
		Use: "revoke [ID]", Short: "Make one token invalid, or all",
		Long: `Makes a token invalid, whatever uses and time it has left. ID is from 'lcfs token list', or the token itself.
Without ID, the command revokes all tokens and invitations. Run this on a master, when all machines have joined or a
token has leaked. Machines that have joined stay; 'lcfs cluster remove' takes one out.`,
		Example: "  lcfs token revoke\n  lcfs token revoke 5f0c2a9be1d4", Args: cli.ArgsBetween(0, 1, "at most one ID"),
		RunE: func(cmd *cobra.Command, args []string) error {
			call, q := wire.AdminClient.RevokeTokens, &wire.RevokeTokensRequest{}
			if len(args) > 0 {
				call, q.Id = wire.AdminClient.RevokeToken, strings.ToLower(strings.TrimSpace(args[0]))
				if t, err := membership.TokenIn(args[0]); err == nil {
					q.Id = pki.TokenID(t.Hash())
				}
				if len(q.Id) != len(pki.TokenID([32]byte{})) {
					return cli.UsageError(cmd, "expected an ID from 'lcfs token list', or no argument for all tokens")
				}
			}
			reply, err := target.CallOwnMaster(cmd.Context(), a, call, q)
			switch {
			case err != nil:
				return cli.Fail("revoke the tokens", err, "")
			case q.Id != "" && reply.Revoked == 0:
				return cli.Fail("revoke "+q.Id, errors.New("no valid token has this ID"), "see 'lcfs token list'")
			case asJSON:
				return cli.PrintJSON(cmd.OutOrStdout(), map[string]any{"revoked": reply.Revoked})
			}
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "revoked %s\n", units.Count(int(reply.Revoked), "token"))
			return err
		},
	}
	a.DeclareFlags(cmd)
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}
