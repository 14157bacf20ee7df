package keycmd

import (
	"errors"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/membership"
	"lcfs/cmd/lcfs/internal/process"
	"lcfs/cmd/lcfs/internal/settings"
	"lcfs/fs"
)

func formatCommand() *cobra.Command {
	var stateDir string
	var masters []string
	cmd := &cobra.Command{
		Use: "format", Short: "Make the volume of a new cluster",
		Long:    "Makes the volume of a cluster that has none: its keys, which stay on this machine, and an empty root directory.\nThe first mount of a cluster does this by itself.",
		Example: "  lcfs format --master host-a:9400", Args: cli.ExactArgs(0, "no arguments"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			ctx, cancel := cli.WithPatience(cmd.Context())
			defer cancel()
			m, err := membership.Find(ctx, stateDir, masters)
			if err != nil {
				return err
			}
			if len(masters) == 0 {
				masters = m.Masters
			}
			cfg := fs.Config{Masters: masters, Identity: m.Identity, Keys: m.Keys,
				LastKeyring: filepath.Join(m.Dir, membership.KeyringFile), Name: "format", Log: process.NewLog(cmd)}
			if err := fs.Format(ctx, cfg, m.SaveKeys); err != nil {
				remedy := ""
				if errors.Is(err, fs.ErrMade) {
					remedy = "mount it: 'lcfs mount --master " + strings.Join(masters, ",") + " MOUNTPOINT'"
				}
				return cli.Fail("format", err, remedy)
			}
			cmd.PrintErrf("The volume's key is in %s: keep it, and a copy elsewhere ('%s')\n", m.Dir,
				cli.NameVolume("lcfs key recovery", m.VolumeName()))
			return nil
		},
	}
	settings.DeclareStateDir(cmd, &stateDir)
	settings.DeclareVolume(cmd, new(string))
	settings.DeclareMasters(cmd, &masters)
	return cmd
}
