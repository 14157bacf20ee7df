package keycmd

import (
	"errors"
	"strings"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/fs"
)

func formatCommand() *cobra.Command {
	var member memberFlags
	cmd := &cobra.Command{
		Use: "format", Short: "Make the volume of a new cluster",
		Long:    "Makes the volume of a cluster that has none: its keys, which stay on this machine, and an empty root directory.\nThe first mount of a cluster does this by itself.",
		Example: "  lcfs format --master host-a:9400", Args: cli.ExactArgs(0, "no arguments"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			m, cfg, err := member.loadConfig(cmd)
			if err != nil {
				return err
			}
			ctx, cancel := cli.WithPatience(cmd.Context())
			defer cancel()
			if err := fs.Format(ctx, cfg, m.SaveKeys); err != nil {
				remedy := ""
				if errors.Is(err, fs.ErrMade) {
					remedy = "mount it: 'lcfs mount --master " + strings.Join(cfg.Masters, ",") + " MOUNTPOINT'"
				}
				return cli.Fail("format", err, remedy)
			}
			cmd.PrintErrf("The volume's key is in %s: keep it, and a copy elsewhere ('%s')\n", m.Dir,
				cli.NameVolume("lcfs key recovery", member.volume))
			return nil
		},
	}
	member.declare(cmd)
	return cmd
}
