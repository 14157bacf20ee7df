//go:build !linux || portable

package statuscmd

import (
	"context"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/membership"
	"lcfs/cmd/lcfs/internal/settings"
	"lcfs/internal/status"
)

// joinedCluster is the cluster that this machine has joined.
type joinedCluster struct {
	stateDir, volume string
	masters          []string
}

// Command returns 'lcfs status'.
func Command() *cobra.Command {
	c := &joinedCluster{}
	var asJSON bool
	cmd := &cobra.Command{
		Use: "status", Short: "Show the health of the cluster",
		Long: `Shows masters, chunkservers, chunks and mounts, and a line for each problem with its remedy. Exit status 0: healthy;
3: the cluster has a problem; 4: data is damaged beyond repair. A member of a further volume sees that volume, and the
cluster's health as one word.`,
		Example: "  lcfs status\n  lcfs status --volume hr --json", Args: cli.ExactArgs(0, "no arguments"),
		RunE: func(cmd *cobra.Command, _ []string) error { return showStatus(cmd, c, asJSON) },
	}
	settings.DeclareStateDir(cmd, &c.stateDir)
	settings.DeclareVolume(cmd, &c.volume)
	settings.DeclareMasters(cmd, &c.masters)
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}

func (c *joinedCluster) Status(ctx context.Context) ([]byte, error) {
	m, err := membership.FindJoined(ctx, c.stateDir, c.volume, c.masters)
	if err != nil {
		return nil, err
	}
	return m.AskStatus(ctx, c.masters)
}

// ListKeyDirs lists none: only mounts leave unsent changes there.
func (*joinedCluster) ListKeyDirs() []string { return nil }

// addLocalFacts gives no version of this program: the servers need not follow a laptop.
func (s *statusReport) addLocalFacts(context.Context) {
	s.LostFound = []string{}
	s.PlanUpgrade(status.Installation{})
}
