package keycmd

import (
	"encoding/json"
	"fmt"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/settings"
	"lcfs/cmd/lcfs/internal/target"
	"lcfs/fs"
)

func keyListCommand() *cobra.Command {
	var mount target.Volume
	var asJSON bool
	cmd := &cobra.Command{
		Use: "list", Short: "List who can open the volume",
		Long: `Lists the machines that can open the volume, in the order in which they were added, and where each has
mounted the volume or mounted it last. 'lcfs key show' prints the same recipient on the machine itself. The volume has
to be mounted here. "(this machine)" marks the key in --state-dir, or with --mount the key of that mount.`,
		Example: "  lcfs key list\n  lcfs key list --json", Args: cli.ExactArgs(0, "no arguments"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			p, q, err := mount.FindProcess(cmd.Context())
			if err != nil {
				return err
			}
			slots, err := p.ListKeys(cmd.Context(), q)
			if err != nil {
				return cli.Fail("list the keys", err, "")
			}
			if asJSON {
				return json.NewEncoder(cmd.OutOrStdout()).Encode(slots)
			}
			w := tabwriter.NewWriter(cmd.OutOrStdout(), 0, 0, 2, ' ', 0)
			fmt.Fprintln(w, "LABEL\tKIND\tRECIPIENT\tSINCE\tMOUNTED\t")
			for _, s := range slots {
				since, notes := "", []string(nil)
				if s.Since != nil {
					since = s.Since.Format(time.DateOnly)
				}
				if s.Projects {
					notes = append(notes, "(manages projects)")
				} else if s.OwnProjects {
					notes = append(notes, "(manages its own projects)")
				}
				if s.Here {
					notes = append(notes, "(this machine)")
				}
				if s.ReadOnly {
					notes = append(notes, "(may only read)")
				}
				fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\n", cli.Escape(s.Label), s.Kind, s.Recipient, since, describeMountsOf(s),
					strings.TrimSpace(strings.Join(notes, " ")+describeUntil(s.Until)))
			}
			return w.Flush()
		},
	}
	mount.DeclareFlags(cmd)
	settings.DeclareStateDir(cmd, &mount.StateDir)
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}

func describePlace(p fs.Place) string { return cli.Escape(p.Host + ":" + p.Mount) }

// describeMountsOf returns where the holder of a slot has mounted the volume, or mounted it last.
func describeMountsOf(s fs.Slot) string {
	switch {
	case len(s.Mounts) > 1:
		return fmt.Sprintf("%s and %d more", describePlace(s.Mounts[0]), len(s.Mounts)-1)
	case len(s.Mounts) == 1:
		return describePlace(s.Mounts[0])
	case s.Last != nil:
		return "last on " + s.Last.Since.Format(time.DateOnly) + " " + describePlace(*s.Last)
	}
	return ""
}
