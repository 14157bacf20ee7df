package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/pkg/wire"
)

func tokenCommand() *cobra.Command {
	cmd := group("token", "Make tokens with which machines join")
	cmd.AddCommand(tokenCreateCommand(), tokenRevokeCommand())
	return cmd
}

func tokenCreateCommand() *cobra.Command {
	a := &admin{}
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
		Args: exactly(0, "no arguments"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			r, err := lcfs.RoleMachine, error(nil)
			if cmd.Flags().Changed("role") { // also if it is empty, as with an unset shell variable
				r, err = lcfs.ParseRole(strings.ToLower(role))
			}
			if err != nil {
				return misused(cmd, "--role is master, chunkserver or client")
			}
			if uses == 0 {
				return misused(cmd, "--uses cannot be 0")
			}
			token, err := a.createToken(cmd.Context(), r, ttl, uses)
			if err == nil {
				_, err = fmt.Fprintln(cmd.OutOrStdout(), token)
			}
			return err
		},
	}
	a.flags(cmd)
	cmd.Flags().StringVar(&role, "role", "", "admit only this role: master, chunkserver or client")
	cmd.Flags().DurationVar(&ttl, "ttl", time.Hour, "how long the token is valid")
	cmd.Flags().Uint32Var(&uses, "uses", 1, "how many machines can join with the token")
	return cmd
}

// createToken gets a token through the control socket of a master on this machine. The error has
// kind NotFound if no master runs here.
func (a *admin) createToken(ctx context.Context, role lcfs.Role, ttl time.Duration, uses uint32) (string, error) {
	const what = "make a token"
	c, done, err := a.local()
	if err != nil {
		return "", err
	}
	defer done()
	ctx, cancel := patient(ctx)
	defer cancel()
	reply, err := c.CreateToken(ctx, &wire.CreateTokenRequest{Role: uint32(role), Ttl: int64(ttl), Uses: uses})
	err = wire.FromStatus(err)
	if role == lcfs.RoleMachine && lcfs.KindOf(err) == lcfs.Invalid && pki.CheckTokenLimits(ttl, int(uses)) == nil ||
		err == nil && uses > max(reply.Uses, 1) {
		return "", fail(what, errors.New("a master is of an older release, whose tokens are for one role and one use"),
			"upgrade the masters, or give --role and no --uses")
	}
	return reply.GetToken(), fail(what, err, "")
}

func tokenRevokeCommand() *cobra.Command {
	a := &admin{}
	cmd := &cobra.Command{
		Use: "revoke", Short: "Make all tokens invalid",
		Long: `Makes all tokens of the cluster invalid, whatever uses and time they have left. Run this on a master, when
all machines have joined or a token has leaked. Machines that have joined stay; 'lcfs server remove' takes one out.`,
		Example: "  lcfs token revoke", Args: exactly(0, "no arguments"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			c, done, err := a.local()
			if err != nil {
				return err
			}
			defer done()
			ctx, cancel := patient(cmd.Context())
			defer cancel()
			reply, err := c.RevokeTokens(ctx, &wire.RevokeTokensRequest{})
			if err != nil {
				return fail("revoke the tokens", wire.FromStatus(err), "")
			}
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "revoked %s\n", some(int(reply.Revoked), "token"))
			return err
		},
	}
	a.flags(cmd)
	return cmd
}
