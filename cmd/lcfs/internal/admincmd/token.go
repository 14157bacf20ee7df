package admincmd

import (
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/target"
	"lcfs/internal/units"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

func tokenCommand() *cobra.Command {
	cmd := cli.NewGroup("token", "Make tokens with which machines join")
	cmd.AddCommand(tokenCreateCommand(), tokenRevokeCommand())
	return cmd
}

func tokenCreateCommand() *cobra.Command {
	a := &target.Master{}
	var role string
	var ttl time.Duration
	var uses uint32
	cmd := &cobra.Command{
		Use: "create", Short: "Make a token with which machines can join",
		Long: `Makes a token and prints it. Run this on a master. Without --role, the token is for 'lcfs cluster join': it
admits a chunkserver and mounts, and a master while the cluster has fewer than three. With --role it admits only that.

A token is a secret until it is used up or expires: paste it where a command asks for it, or put it into a file. Every
user of a machine can read the command lines there.`,
		Example: `  lcfs token create --uses 10
  lcfs token create --role chunkserver
  lcfs token create --role client --ttl 10m`,
		Args: cli.ExactArgs(0, "no arguments"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			r, err := lcfs.RoleMachine, error(nil)
			if cmd.Flags().Changed("role") { // also if it is empty, as with an unset shell variable
				r, err = lcfs.ParseRole(strings.ToLower(role))
			}
			if err != nil {
				return cli.UsageError(cmd, "--role is master, chunkserver or client")
			}
			if uses == 0 {
				return cli.UsageError(cmd, "--uses cannot be 0")
			}
			token, err := a.CreateToken(cmd.Context(), r, ttl, uses)
			if err == nil {
				_, err = fmt.Fprintln(cmd.OutOrStdout(), token)
			}
			return err
		},
	}
	a.DeclareFlags(cmd)
	cmd.Flags().StringVar(&role, "role", "", "admit only this role: master, chunkserver or client")
	cmd.Flags().DurationVar(&ttl, "ttl", time.Hour, "how long the token is valid")
	cmd.Flags().Uint32Var(&uses, "uses", 1, "how many machines can join with the token")
	return cmd
}

func tokenRevokeCommand() *cobra.Command {
	a := &target.Master{}
	cmd := &cobra.Command{
		Use: "revoke", Short: "Make all tokens invalid",
		Long: `Makes all tokens of the cluster invalid, whatever uses and time they have left. Run this on a master, when
all machines have joined or a token has leaked. Machines that have joined stay; 'lcfs server remove' takes one out.`,
		Example: "  lcfs token revoke", Args: cli.ExactArgs(0, "no arguments"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			c, done, err := a.DialLocal()
			if err != nil {
				return err
			}
			defer done()
			ctx, cancel := cli.WithPatience(cmd.Context())
			defer cancel()
			reply, err := c.RevokeTokens(ctx, &wire.RevokeTokensRequest{})
			if err != nil {
				return cli.Fail("revoke the tokens", wire.FromStatus(err), "")
			}
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "revoked %s\n", units.Count(int(reply.Revoked), "token"))
			return err
		},
	}
	a.DeclareFlags(cmd)
	return cmd
}
