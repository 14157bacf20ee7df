package volumecmd

import (
	"time"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/ruleflags"
	"lcfs/cmd/lcfs/internal/target"
	"lcfs/fs"
	"lcfs/pkg/wire"
)

func createCommand() *cobra.Command {
	a := &target.Master{}
	var rules fs.ProjectChange
	var ttl time.Duration
	var asJSON bool
	cmd := &cobra.Command{
		Use: "create NAME", Short: "Make a volume, and a token for its owner",
		Long: `Makes an empty volume, and prints a token. The machine that mounts first with the token makes the volume's
key, and so owns the volume. If the token is lost or has expired, 'lcfs token create --volume NAME' makes another.`,
		Example: "  lcfs volume create hr --quota 500G\n  lcfs volume create ci --quota 2T --files 10M --snapshots off",
		Args:    cli.ExactArgs(1, "one NAME"),
		RunE: func(cmd *cobra.Command, args []string) error {
			reply, err := target.CallOwnMaster(cmd.Context(), a, wire.AdminClient.CreateVolume,
				&wire.CreateVolumeRequest{Name: args[0], Rules: encodeRules(rules), Ttl: int64(ttl)})
			if err != nil {
				return cli.Fail("create the volume", err, "")
			}
			return target.PrintToken(cmd.OutOrStdout(), reply.Token, args[0], 1, asJSON)
		},
	}
	a.DeclareFlags(cmd)
	ruleflags.DeclareForVolume(cmd, &rules)
	cmd.Flags().DurationVar(&ttl, "ttl", time.Hour, "how long the token is valid")
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}
