package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/daemon"
	"lcfs/fs"
)

func keyList() *cobra.Command {
	var mountPoint string
	var asJSON bool
	cmd := &cobra.Command{
		Use: "list", Short: "List who can open the volume",
		Long: `Lists the machines that can open the volume, in the order in which they were added, and where each has
mounted the volume or mounted it last. 'lcfs key show' prints the same recipient on the machine itself. The volume has
to be mounted here.`,
		Example: "  lcfs key list\n  lcfs key list --json", Args: exactly(0, "no arguments"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			p, q, err := keyed(cmd.Context(), mountPoint)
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
				if s.Here {
					notes = append(notes, "(this machine)")
				}
				if s.ReadOnly {
					notes = append(notes, "(may only read)")
				}
				fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\n", plain(s.Label), s.Kind, s.Recipient, since, whereabouts(s),
					strings.Join(notes, " "))
			}
			return w.Flush()
		},
	}
	mountPointFlag(cmd, &mountPoint)
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}

// plain escapes untrusted text, so that the text stays on one line and cannot control the terminal.
func plain(s string) string {
	s = strconv.Quote(s)
	return strings.ReplaceAll(s[1:len(s)-1], `\"`, `"`)
}

func where(p fs.Place) string { return plain(p.Host + ":" + p.Mount) }

// whereabouts returns where the holder of a slot has mounted the volume, or mounted it last.
func whereabouts(s fs.Slot) string {
	switch {
	case len(s.Mounts) > 1:
		return fmt.Sprintf("%s and %d more", where(s.Mounts[0]), len(s.Mounts)-1)
	case len(s.Mounts) == 1:
		return where(s.Mounts[0])
	case s.Last != nil:
		return "last on " + s.Last.Since.Format(time.DateOnly) + " " + where(*s.Last)
	}
	return ""
}

func mountPointFlag(cmd *cobra.Command, point *string) {
	cmd.Flags().StringVar(point, "mount", "", "mount point of the volume, if several volumes are mounted")
}

// keyed finds the process behind mountPoint. If mountPoint is empty, it finds the process behind
// the only volume that is mounted here.
func keyed(ctx context.Context, mountPoint string) (*daemon.Client, daemon.Request, error) {
	volumes := map[string]string{} // one mount point for each volume
	for _, p := range daemon.Processes(ctx) {
		for _, m := range p.Mounts {
			volumes[p.Volume] = m
		}
	}
	if mountPoint == "" && len(volumes) == 0 {
		return nil, daemon.Request{}, fail("find the volume", errors.New("this user has no volume mounted on this machine"), "mount it, or run the command as the user who mounted it")
	}
	if mountPoint == "" && len(volumes) > 1 {
		return nil, daemon.Request{}, fail("find the volume", fmt.Errorf("%d volumes are mounted here", len(volumes)),
			"choose one with --mount MOUNTPOINT")
	}
	for _, m := range volumes {
		mountPoint = cmp.Or(mountPoint, m)
	}
	return serving(ctx, mountPoint)
}
