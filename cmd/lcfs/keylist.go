package main

import (
	"encoding/json"
	"fmt"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"lcfs/fs"
)

func keyListCommand() *cobra.Command {
	var mount keyMount
	var asJSON bool
	cmd := &cobra.Command{
		Use: "list", Short: "List who can open the volume",
		Long: `Lists the machines that can open the volume, in the order in which they were added, and where each has
mounted the volume or mounted it last. 'lcfs key show' prints the same recipient on the machine itself. The volume has
to be mounted here. "(this machine)" marks the key in --state-dir, or with --mount the key of that mount.`,
		Example: "  lcfs key list\n  lcfs key list --json", Args: exactly(0, "no arguments"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			p, q, err := mount.find(cmd.Context())
			if err != nil {
				return err
			}
			var slots []fs.Slot
			if err := post(cmd.Context(), p, "key-list", q, &slots); err != nil {
				return fail("list the keys", err, "")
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
				fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\n", plain(s.Label), s.Kind, s.Recipient, since, describeMountsOf(s),
					strings.Join(notes, " "))
			}
			return w.Flush()
		},
	}
	mount.flags(cmd)
	stateDirFlag(cmd, &mount.stateDir)
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}

func describePlace(p fs.Place) string { return plain(p.Host + ":" + p.Mount) }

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
