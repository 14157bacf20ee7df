package keycmd

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"encoding/hex"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/daemon"
	"lcfs/cmd/lcfs/internal/target"
	"lcfs/fs"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/units"
)

func keyAddCommand() *cobra.Command {
	n := &newMember{}
	cmd := &cobra.Command{
		Use: "add RECIPIENT MEMBERKEY", Short: "Let another machine in by its public key",
		Long: `Lets a machine that has no key for the volume open it. That machine prints the whole command when it
tries to mount. Run the command on the machine that made the volume, with the volume mounted. 'lcfs key
invite' is shorter, if that machine can answer while you wait.

With --projects, the machine may also create, change and delete projects. The same command gives that right to a machine
that can open the volume already, and --projects=false takes it away; 'lcfs key show' on that machine prints the two
arguments. The machine that made the volume always has the right. With --projects=own, the machine may create projects,
and change or delete only those that its key has created.

With --until, the key expires: the masters refuse the machine, and the next mount on this machine removes the key as
'lcfs key remove' does. A day counts to its end, in this machine's time zone. Until then, the same command changes the
time, and --until never lifts it.`,
		Example: "  lcfs key add age1… 5b3f…\n  lcfs key add --read-only --label backup age1… 5b3f…\n" +
			"  lcfs key add --projects age1… 5b3f…\n  lcfs key add --projects=own --label csi age1… 5b3f…\n" +
			"  lcfs key add --until 30d age1… 5b3f…",
		Args: cli.ExactArgs(2, "RECIPIENT and MEMBERKEY ('lcfs key invite' needs neither)"),
		RunE: func(cmd *cobra.Command, args []string) error { return n.addTypedKey(cmd, args[0], args[1]) },
	}
	n.declareFlags(cmd, defaultLabel, "name of the machine in 'lcfs key list'; the masters can read it")
	return cmd
}

const adding = "add the key"

// newMember holds the flags that 'key add' and 'key invite' share.
type newMember struct {
	mount    target.Volume
	label    string
	reads    bool
	projects projectRight
	until    expiry
}

func (n *newMember) declareFlags(cmd *cobra.Command, label, labelUsage string) {
	cmd.Flags().StringVar(&n.label, "label", label, labelUsage)
	cmd.Flags().BoolVar(&n.reads, "read-only", false, "the machine may read everything, and change nothing")
	cmd.Flags().VarPF(&n.projects, "projects", "",
		"the machine may create, change and delete projects; own: only those that it creates").NoOptDefVal = "true"
	cmd.Flags().Var(&n.until, "until", "when the key expires: YYYY-MM-DD, 'YYYY-MM-DD HH:MM', a duration such as 30d, or never")
	n.mount.DeclareFlags(cmd)
}

func (n *newMember) checkFlags(cmd *cobra.Command) (err error) {
	if n.reads && n.projects != "" && n.projects != "false" {
		return &cli.Failure{What: adding, Why: "a machine that may only read cannot manage projects",
			Remedy: "leave out --read-only or --projects", Status: cli.ExitUsage}
	}
	if cmd.Flags().Changed("label") {
		n.label, err = cleanLabel(cmd, n.label)
	}
	return err
}

func (n *newMember) addTypedKey(cmd *cobra.Command, recipient, member string) error {
	ctx := cmd.Context()
	if err := n.checkFlags(cmd); err != nil {
		return err
	}
	if strings.HasPrefix(member, "age1") {
		recipient, member = member, recipient
	}
	member = strings.TrimSpace(member)
	if key, err := hex.DecodeString(member); err != nil || len(key) != ed25519.PublicKeySize {
		return cli.Fail(adding, fmt.Errorf("member key %q: want 64 hex digits", member), copyWholeLine)
	}
	p, q, err := n.mount.FindProcess(ctx)
	if err != nil {
		return err
	}
	slots, err := p.ListKeys(ctx, q)
	if err != nil {
		return cli.Fail(adding, err, "")
	}
	old, known := findRecipient(slots, recipient)
	mistyped := known && !strings.EqualFold(old.Member, member)
	if known && (!mistyped || !cmd.Flags().Changed("label")) {
		n.label = old.Label
	}
	if mistyped && !n.until.given {
		n.until = expiry{given: !old.Until.IsZero(), at: old.Until}
	}
	if known && !mistyped && n.until.given && n.changesRightsOf(old) {
		return cli.Fail(adding, fmt.Errorf("%q has other rights, and --until changes only its time", old.Label),
			"leave out --read-only and --projects, or --until")
	}
	if mistyped {
		n.reads = n.reads || old.ReadOnly && n.projects == "" && !cmd.Flags().Changed("read-only")
		if err := removeMistypedKey(ctx, p, q, old); err != nil {
			return err
		}
	}
	if err := n.addKey(ctx, p, q, recipient, member); err != nil {
		return err
	}
	switch until := describeUntil(n.until.at); {
	case !known || mistyped:
		cli.PrintSuccess(cmd, "The key %q opens the volume now%s; mount on that machine", n.label, until)
	case n.until.given:
		cli.PrintSuccess(cmd, "The key %q opens the volume%s", n.label, cmp.Or(until, " without a time limit"))
	default:
		cli.PrintSuccess(cmd, "The key %q has the right --projects=%s now", n.label, n.projects)
	}
	return nil
}

// changesRightsOf reports whether the flags ask for other rights than a slot has.
func (n *newMember) changesRightsOf(s fs.Slot) bool {
	return n.reads && !s.ReadOnly ||
		n.projects != "" && (s.Projects != (n.projects == "true") || s.OwnProjects != (n.projects == "own"))
}

const copyWholeLine = "copy the whole line that the other machine has printed"

// removeMistypedKey removes a slot whose member key was mistyped; only the recipient has a
// checksum. Mounts accept no keyring that drops a member key without a new key for the volume. If
// the slot has ever mounted, its member key is the right one, and stays.
func removeMistypedKey(ctx context.Context, p *daemon.Client, q daemon.Request, s fs.Slot) error {
	if s.Owner || len(s.Mounts) > 0 || s.Last != nil {
		return cli.Fail(adding, fmt.Errorf("%q works with another MEMBERKEY, so this one is mistyped", s.Label), copyWholeLine)
	}
	return changeKey(ctx, p, q, []string{s.Recipient}, adding)
}

func (n *newMember) addKey(ctx context.Context, p *daemon.Client, q daemon.Request, recipient, member string) error {
	right := cmp.Or(projectRights[n.projects], daemon.ReadsAndWrites)
	if n.reads {
		right = daemon.OnlyReads
	}
	err := changeKeyring(ctx, adding, func(ctx context.Context) error {
		if n.until.given {
			return p.AddKeyUntil(ctx, q, n.until.at, right, n.label, recipient, member)
		}
		return p.AddKey(ctx, q, right, n.label, recipient, member)
	})
	switch kind := lcfs.KindOf(err); {
	case kind == lcfs.Invalid:
		return cli.Fail(adding, err, copyWholeLine)
	case kind == lcfs.Exist:
		return cli.Fail(adding, err, "it is added already: mount on that machine")
	case kind == lcfs.Unsupported && n.projects != "":
		return cli.Fail(adding, err, "choose another machine: 'lcfs key list' shows the rights of all")
	case kind == lcfs.NotPermitted:
		return cli.Fail(adding, err, "run this on the machine that made the volume")
	}
	return cli.Fail(adding, err, "")
}

// projectRight is the value of --projects: "true", "false", "own", or "" without the flag.
type projectRight string

var projectRights = map[projectRight]daemon.KeyRight{"true": daemon.ManagesProjects,
	"false": daemon.ManagesNoProjects, "own": daemon.ManagesOwnProjects}

func (r *projectRight) String() string { return string(*r) }
func (r *projectRight) Type() string   { return "right" }

func (r *projectRight) Set(s string) error {
	if all, ok := units.ParseSwitch(s); ok {
		s = strconv.FormatBool(all)
	} else if s != "own" {
		return errors.New("want true, false or own")
	}
	*r = projectRight(s)
	return nil
}
