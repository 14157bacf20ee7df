package keycmd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/daemon"
	"lcfs/cmd/lcfs/internal/target"
	"lcfs/fs"
)

// rotation holds the flags of 'key remove' and 'key rotate', which both change the volume's key.
type rotation struct {
	mount  target.Volume
	asJSON bool
}

func (r *rotation) declareFlags(cmd *cobra.Command) {
	r.mount.DeclareFlags(cmd)
	cmd.Flags().Bool("force", false, "has no effect; the pages of 0.6 show it")
	_ = cmd.Flags().MarkHidden("force") // the flag exists
	cmd.Flags().BoolVar(&r.asJSON, "json", false, "print JSON")
}

const rotationText = `

From then on all mounts seal new data with a new key. Existing names and attributes are sealed again in the background;
'lcfs status' shows the progress. The content of a file keeps its old key until it is rewritten. Run this on the machine
that made the volume, with the volume mounted.`

func keyRemoveCommand() *cobra.Command {
	r := &rotation{}
	cmd := &cobra.Command{
		Use: "remove LABEL...", Short: "Revoke a member's access to the volume, at once",
		Long: `Removes machines or people from the volume. Their mounts end within seconds, and the cluster refuses
the machines of those mounts, unless other members use the machines, too. LABEL is a label from 'lcfs key list', or
the beginning of a recipient. A removed member keeps the data that it has read, and the key to data that was sealed
earlier. Use this, too, if a member's key has leaked: 'lcfs key rotate' does not shut that key out.` + rotationText,
		Example: "  lcfs key remove laptop\n  lcfs key remove age1l7eyd59z",
		Args:    cli.ArgsBetween(1, 1000, "the LABEL of each slot, as 'lcfs key list' has it"),
		RunE: func(cmd *cobra.Command, args []string) error {
			p, q, err := r.mount.FindProcess(cmd.Context())
			if err != nil {
				return err
			}
			slots, err := p.ListKeys(cmd.Context(), q)
			if err != nil {
				return cli.Fail("find the keys", err, "")
			}
			var gone []fs.Slot
			var recipients []string
			for _, name := range args {
				s, err := findSlot("remove "+name, slots, name)
				if err != nil {
					return err
				}
				if s.Owner {
					return cli.Fail("remove "+name, errors.New("this member made the volume, and could let itself in again"),
						"if its key is lost, copy the files to a new volume")
				}
				if !slices.Contains(recipients, s.Recipient) {
					// a slot may be named twice, by label and by recipient
					gone, recipients = append(gone, s), append(recipients, s.Recipient)
				}
			}
			if err := changeKey(cmd.Context(), p, q, recipients, "remove "+strings.Join(args, ", ")); err != nil {
				return err
			}
			if r.asJSON {
				return json.NewEncoder(cmd.OutOrStdout()).Encode(map[string]any{"removed": gone})
			}
			for _, s := range gone {
				if _, err := fmt.Fprintf(cmd.OutOrStdout(), "%s is out%s\n", cli.Escape(s.Label),
					describeEndedMounts(s.Mounts)); err != nil {
					return err
				}
			}
			return nil
		},
	}
	r.declareFlags(cmd)
	return cmd
}

func describeEndedMounts(mounts []fs.Place) string {
	if len(mounts) == 0 {
		return ""
	}
	var at []string
	for _, m := range mounts {
		at = append(at, describePlace(m))
	}
	return "; this ends " + strings.Join(at, ", ")
}

func keyRotateCommand() *cobra.Command {
	r := &rotation{}
	cmd := &cobra.Command{
		Use: "rotate", Short: "Change the key of the volume",
		Long: `Changes the key of the volume for all its members; they need not do anything. This shuts out no leaked
key: a copy of a member's key file gets the new key, too. Run 'lcfs key remove' for that member, and invite it again.` +
			rotationText,
		Example: "  lcfs key rotate", Args: cli.ExactArgs(0, "no arguments"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			p, q, err := r.mount.FindProcess(cmd.Context())
			if err != nil {
				return err
			}
			if err := changeKey(cmd.Context(), p, q, nil, "change the key"); err != nil {
				return err
			}
			if r.asJSON {
				return json.NewEncoder(cmd.OutOrStdout()).Encode(map[string]any{"removed": []fs.Slot{}})
			}
			_, err = fmt.Fprintln(cmd.OutOrStdout(), "The volume has a new key")
			return err
		},
	}
	r.declareFlags(cmd)
	return cmd
}

// changeKey asks the process behind a mount to change the key.
func changeKey(ctx context.Context, p *daemon.Client, q daemon.Request, remove []string, what string) error {
	err := changeKeyring(ctx, what, func(ctx context.Context) error { return p.RotateKey(ctx, q, remove) })
	return cli.Fail(what, err, "run this on the machine that made the volume, and see 'lcfs key list'")
}
