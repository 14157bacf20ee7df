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
		Use: "remove PERSON|LABEL...", Short: "Revoke a member's access to the volume, at once",
		Long: `Removes machines or people from the volume. Their mounts end within seconds, and the cluster refuses
the machines of those mounts, unless other members use the machines, too. PERSON stands for all labels PERSON@….
LABEL is a label from 'lcfs key list', or the beginning of a recipient. The command names each remaining key of the same
hosts: a machine is out only when it has none. Each further volume has keys of its own.

A removed member keeps the data that it has read, and the key to data that was sealed earlier. Use this, too, if a
member's key has leaked: 'lcfs key rotate' does not shut that key out.` + rotationText,
		Example: "  lcfs key remove bob\n  lcfs key remove bob@laptop\n  lcfs key remove age1l7eyd59z",
		Args:    cli.ArgsBetween(1, 1000, "a PERSON, or the LABEL of each key as 'lcfs key list' has it"),
		RunE:    r.removeKeys,
	}
	r.declareFlags(cmd)
	return cmd
}

func (r *rotation) removeKeys(cmd *cobra.Command, names []string) error {
	p, q, err := r.mount.FindProcess(cmd.Context())
	if err != nil {
		return err
	}
	slots, err := p.ListKeys(cmd.Context(), q)
	if err != nil {
		return cli.Fail("find the keys", err, "")
	}
	gone, err := chooseSlotsToRemove(slots, names)
	if err != nil {
		return err
	}
	var recipients []string
	for _, s := range gone {
		recipients = append(recipients, s.Recipient)
	}
	if err := changeKey(cmd.Context(), p, q, recipients, "remove "+strings.Join(names, ", ")); err != nil {
		return err
	}
	kept := slices.DeleteFunc(slots, func(s fs.Slot) bool { return slices.Contains(recipients, s.Recipient) })
	remaining := listKeysOnSameHosts(kept, gone...)
	if r.asJSON {
		return json.NewEncoder(cmd.OutOrStdout()).Encode(map[string]any{"removed": gone, "remaining": remaining})
	}
	_, err = fmt.Fprint(cmd.OutOrStdout(), describeRemoval(gone, remaining, r.mount.Name))
	return err
}

// chooseSlotsToRemove returns each slot once, although several names may mean it.
func chooseSlotsToRemove(slots []fs.Slot, names []string) (gone []fs.Slot, err error) {
	for _, name := range names {
		found, err := findSlots("remove "+name, slots, name)
		if err != nil {
			return nil, err
		}
		for _, s := range found {
			switch _, isChosen := findRecipient(gone, s.Recipient); {
			case s.Owner && len(found) > 1:
				return nil, cli.Fail("remove "+name, fmt.Errorf("the key %q made the volume, and cannot be removed", s.Label),
					"give the other labels of 'lcfs key list'")
			case s.Owner:
				return nil, cli.Fail("remove "+name, errors.New("this member made the volume, and could let itself in again"),
					"if its key is lost, copy the files to a new volume")
			case !isChosen:
				gone = append(gone, s)
			}
		}
	}
	return gone, nil
}

// describeRemoval says that a machine is out only if none of the remaining keys is on its host.
func describeRemoval(gone, remaining []fs.Slot, volume string) (text string) {
	for _, s := range gone {
		outcome := "is out of this volume"
		if len(listKeysOnSameHosts(remaining, s)) > 0 {
			outcome = "is removed"
		}
		text += fmt.Sprintf("%s %s%s\n", cli.Escape(s.Label), outcome, describeEndedMounts(s.Mounts))
	}
	for _, s := range remaining {
		remedy := "to shut it out, run " + cli.NameVolume(cli.QuoteCommand("lcfs key remove", s.Label), volume)
		if s.Owner {
			remedy = "that key made the volume, and cannot be removed"
		}
		text += fmt.Sprintf("The same machine still has the key %q; %s\n", s.Label, cli.EscapeMessage(remedy))
	}
	return text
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
