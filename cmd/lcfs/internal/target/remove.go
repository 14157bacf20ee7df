package target

import (
	"time"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wait"
	"lcfs/pkg/wire"
)

// RemoveServer makes the call Remove. It repeats the call while a new leader cannot tell yet
// whether chunks depend on the server.
func RemoveServer(cmd *cobra.Command, c wire.AdminClient, q *wire.RemoveRequest) (*wire.RemoveReply, error) {
	const tellAfter, maxTries = 3, 120
	for try := 1; ; try++ {
		ctx, cancel := cli.WithPatience(cmd.Context())
		r, err := c.Remove(ctx, q)
		cancel()
		if lcfs.KindOf(wire.FromStatus(err)) != lcfs.Busy || try == maxTries {
			return r, err
		}
		if try == tellAfter {
			cmd.PrintErrf("Waiting up to a minute, until the new leader knows whether chunks depend on %s.\n", q.Name)
		}
		_ = wait.Sleep(cmd.Context(), time.Second) // the next call reports an interruption
	}
}
