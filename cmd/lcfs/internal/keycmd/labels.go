package keycmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/target"
	"lcfs/fs"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
)

const defaultLabel = "machine"

func keyRenameCommand() *cobra.Command {
	var mount target.Volume
	cmd := &cobra.Command{
		Use: "rename LABEL NEW", Short: "Change the label of a key",
		Long: `Gives a key another label; the masters can read it. LABEL is a label from 'lcfs key list', or the beginning
of a recipient. Run this on the machine that made the volume, with the volume mounted.`,
		Example: "  lcfs key rename machine laptop\n  lcfs key rename age1l7eyd59z laptop",
		Args:    cli.ExactArgs(2, "the present LABEL and a NEW one"),
		RunE: func(cmd *cobra.Command, args []string) error {
			what := "rename " + args[0]
			label, err := cleanLabel(cmd, args[1])
			if err != nil {
				return err
			}
			p, q, err := mount.FindProcess(cmd.Context())
			if err != nil {
				return err
			}
			slots, err := p.ListKeys(cmd.Context(), q)
			if err != nil {
				return cli.Fail(what, err, "")
			}
			s, err := findSlot(what, slots, args[0])
			if err != nil {
				return err
			}
			if s.Label != label && hasLabel(slots, label) {
				return cli.Fail(what, fmt.Errorf("another key has the label %q", label), "choose another label")
			}
			err = changeKeyring(cmd.Context(), what,
				func(ctx context.Context) error { return p.RenameKey(ctx, q, s.Recipient, label) })
			if err != nil {
				return cli.Fail(what, err, "run this on the machine that made the volume")
			}
			cli.PrintSuccess(cmd, "The key %q has the label %q now", s.Label, label)
			return nil
		},
	}
	mount.DeclareFlags(cmd)
	return cmd
}

// cleanLabel returns a typed label in one line, with single spaces.
func cleanLabel(cmd *cobra.Command, label string) (string, error) {
	label = strings.Join(strings.Fields(label), " ")
	if label == "" || len(label) > lcfs.MaxName {
		return "", cli.UsageError(cmd, "a label has 1 to %d bytes", lcfs.MaxName)
	}
	return label, nil
}

// cleanPerson returns the typed name of a person, with single spaces.
func cleanPerson(cmd *cobra.Command, name string) (string, error) {
	const longest = 64
	switch name = strings.Join(strings.Fields(name), " "); {
	case name == "" || len(name) > longest:
		return "", cli.UsageError(cmd, "the name of a person has 1 to %d bytes", longest)
	case strings.Contains(name, "@") || cli.Escape(name) != name:
		return "", cli.UsageError(cmd, "the name %q must be plain text without '@': the label will be PERSON@HOST", name)
	}
	return name, nil
}

func hasLabel(slots []fs.Slot, label string) bool {
	return slices.ContainsFunc(slots, func(s fs.Slot) bool { return s.Label == label })
}

func findRecipient(slots []fs.Slot, recipient string) (fs.Slot, bool) {
	for _, s := range slots {
		if strings.EqualFold(s.Recipient, strings.TrimSpace(recipient)) {
			return s, true
		}
	}
	return fs.Slot{}, false
}

// findSlots returns all slots of a person, or else the result of findSlot.
func findSlots(what string, slots []fs.Slot, name string) ([]fs.Slot, error) {
	if all := keys.SelectPerson(slots, func(s fs.Slot) string { return s.Label }, name); len(all) > 0 {
		return all, nil
	}
	s, err := findSlot(what, slots, name)
	return []fs.Slot{s}, err
}

// findSlot finds the slot that name identifies, as a label or as the beginning of a recipient.
func findSlot(what string, slots []fs.Slot, name string) (fs.Slot, error) {
	var found []fs.Slot
	for _, s := range slots {
		if s.Label == name || cli.Escape(s.Label) == name ||
			len(name) > len("age1") && strings.HasPrefix(s.Recipient, name) {
			found = append(found, s)
		}
	}
	remedy := "'lcfs key list' shows the members"
	switch {
	case len(found) == 0:
		if meant := guessLabel(slots, name); meant != "" {
			remedy = fmt.Sprintf("did you mean %q? %s", meant, remedy)
		}
		return fs.Slot{}, cli.Fail(what, errors.New("no member of the volume has this label"), remedy)
	case len(found) > 1:
		return fs.Slot{}, cli.Fail(what, fmt.Errorf("%d members have this label", len(found)),
			"give the recipient instead: "+remedy)
	}
	return found[0], nil
}

// guessLabel returns a label that is like name, or that of a key on the machine name, or "".
func guessLabel(slots []fs.Slot, name string) string {
	var labels []string
	isHost := func(p fs.Place) bool { return strings.EqualFold(p.Host, name) }
	for _, s := range slots {
		if strings.EqualFold(s.Label, name) || slices.ContainsFunc(s.Mounts, isHost) ||
			s.Last != nil && isHost(*s.Last) {
			return s.Label
		}
		labels = append(labels, s.Label)
		if person := keys.PersonOf(s.Label); person != "" {
			labels = append(labels, person)
		}
	}
	return cli.NearestWord(name, labels)
}
