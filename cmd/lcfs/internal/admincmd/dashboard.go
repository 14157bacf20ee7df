package admincmd

import (
	"fmt"
	"net/url"
	"os"
	"time"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/target"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

func dashboardCommand() *cobra.Command {
	a := &target.Master{}
	var asJSON bool
	cmd := &cobra.Command{
		Use: "dashboard", Short: "Print the address of the page that shows the cluster",
		Long: `Every master serves a web page that shows the cluster: health, machines, mounts, keys, settings, and
the history of the last day. Run this on a master; the command prints the page's address.

Only browsers on the master itself can open the page. To see it from another machine, forward the port with ssh and
open the same address:

  ssh -L 9402:127.0.0.1:9402 MASTER

Or start the master with --https :9403. The command then prints a link that works from anywhere for an hour. A browser
that opens the link stays logged in for a week.

For a local volume, the command prints such a link for this machine alone. That page ends with the mount's process.`,
		Example: "  lcfs dashboard\n  lcfs dashboard --data-dir /srv/lcfs/master", Args: cli.ExactArgs(0, "no arguments"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			c, done, err := a.DialLocal()
			if err != nil {
				return err
			}
			defer done()
			ctx, cancel := cli.WithPatience(cmd.Context())
			defer cancel()
			r, err := c.Dashboard(ctx, &wire.DashboardRequest{})
			if err != nil {
				return cli.Fail("find the page", wire.FromStatus(err), "")
			}
			switch {
			case r.Link == "" && r.Here == "":
				return &cli.Failure{What: "find the page", Why: "this master serves no page", Status: cli.ExitFailure,
					Cause: lcfs.NotFound, Remedy: "use 'lcfs status', or start the master with --http 127.0.0.1:9402"}
			case asJSON:
				return cli.PrintJSON(cmd.OutOrStdout(), describeDashboard(r))
			}
			return showDashboard(cmd, r)
		},
	}
	a.DeclareFlags(cmd)
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}

// dashboardJSON is the output of `lcfs dashboard --json`.
type dashboardJSON struct {
	URL         string    `json:"url"`                 // as without --json
	LocalURL    string    `json:"local_url,omitempty"` // needs no login
	Expires     time.Time `json:"expires,omitzero"`
	Certificate string    `json:"certificate_sha256,omitempty"`
}

func describeDashboard(r *wire.DashboardReply) dashboardJSON {
	if r.Link == "" {
		return dashboardJSON{URL: r.Here, LocalURL: r.Here}
	}
	return dashboardJSON{r.Link, r.Here, time.Unix(r.Until, 0), fmt.Sprintf("%X", r.Certificate)}
}

// showDashboard prints only the address to stdout, so that a program can open it.
func showDashboard(cmd *cobra.Command, r *wire.DashboardReply) error {
	d := describeDashboard(r)
	if r.Link != "" {
		fmt.Fprintf(cmd.ErrOrStderr(), "This link works until %s. A browser may not know the certificate; its SHA-256 is\n%s\n",
			d.Expires.Format("15:04"), d.Certificate)
	} else if at, err := url.Parse(r.Here); err == nil {
		host, _ := os.Hostname()
		fmt.Fprintf(cmd.ErrOrStderr(), "This address is for a browser on this machine. On another machine, run this first, and open the same address:\n"+
			"  ssh -L %s:%s %s\n", at.Port(), at.Host, host)
	}
	_, err := fmt.Fprintln(cmd.OutOrStdout(), d.URL)
	return err
}
