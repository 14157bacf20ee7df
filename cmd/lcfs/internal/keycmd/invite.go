package keycmd

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/daemon"
	"lcfs/cmd/lcfs/internal/membership"
	"lcfs/fs"
	"lcfs/internal/election"
	"lcfs/internal/status"
	"lcfs/pkg/client"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/pkg/units"
	"lcfs/pkg/wait"
	"lcfs/pkg/wire"
)

const inviting = "invite a machine"

// inviter is one run of 'lcfs key invite'. Package master/internal/access describes the exchange.
type inviter struct {
	newMember
	person string // "" for a machine
	ttl    time.Duration
	asJSON bool

	process    *daemon.Client
	request    daemon.Request
	own        *membership.Membership
	proof      []byte // that this machine has its key
	invitation pki.Invitation
}

func keyInviteCommand() *cobra.Command {
	v := &inviter{}
	cmd := &cobra.Command{
		Use: "invite [PERSON]", Short: "Let a person or a machine in: print an invitation, and wait for its use",
		Long: `Prints an invitation, and waits until one machine has used it. On that machine, run
'lcfs mount --join - MOUNTPOINT' and paste the invitation. On Windows, on macOS and without FUSE, run 'lcfs join -'
instead. Run this command on the machine that made the volume, with the volume mounted.

Give PERSON for each machine of a colleague. The key gets the label PERSON@HOST, and PERSON stands for all these keys
in 'lcfs key remove' and in --by. A person's mount shows every file as that user's own, and comes back at each login.
Leave PERSON out for servers, gateways and machines with several users: their mounts obey owners and permissions.

The invitation is a secret while this command waits: its holder gets all files. It holds no key, and is worthless
afterwards. Ctrl-C withdraws it.`,
		Example: "  lcfs key invite bob\n  lcfs key invite eve --until 30d\n  lcfs key invite --label backup --read-only\n" +
			"  lcfs key invite | ssh server lcfs mount --join - /mnt/team",
		Args: checkInviteArgs,
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if len(args) == 1 {
				if v.person, err = cleanPerson(cmd, args[0]); err != nil {
					return err
				}
			}
			return v.inviteGuest(cmd)
		},
	}
	v.declareFlags(cmd, "", "name in 'lcfs key list', instead of the machine's own; the masters can read it")
	cmd.Flags().DurationVar(&v.ttl, "ttl", time.Hour, "how long to wait for the machine")
	cmd.Flags().BoolVar(&v.asJSON, "json", false, "print JSON: a line for the invitation, and one for the machine")
	return cmd
}

// checkInviteArgs takes no PERSON that may be the rest of an option's value, as in "--label Ann
// Smith" or "--projects own". A server would get a person's view, which ignores permissions.
func checkInviteArgs(cmd *cobra.Command, args []string) error {
	if len(args) == 1 {
		_, isSwitch := units.ParseSwitch(args[0])
		isTime := strings.IndexFunc(args[0], unicode.IsDigit) == 0
		switch {
		case cmd.Flags().Changed("label"):
			return cli.ExactArgs(0, "no PERSON beside --label")(cmd, args)
		case isSwitch || isTime || args[0] == "own":
			return cli.ExactArgs(0, "no number or option's value as PERSON")(cmd, args)
		}
	}
	return cli.ArgsBetween(0, 1, "at most one PERSON")(cmd, args)
}

func (v *inviter) inviteGuest(cmd *cobra.Command) error {
	ctx := cmd.Context()
	if err := v.checkFlags(cmd); err != nil {
		return err
	}
	if err := v.openInvitation(ctx); err != nil {
		return err
	}
	defer v.closeInvitation(cmd)
	if err := v.printInvitation(cmd); err != nil {
		return err
	}
	guest, err := v.awaitGuest(cmd)
	if err != nil {
		return err
	}
	return v.admitGuest(cmd, guest)
}

// findMount finds the mount's process, its certificate and its masters. All three may change during
// the wait.
func (v *inviter) findMount(ctx context.Context) error {
	p, q, err := v.mount.FindProcess(ctx)
	switch {
	case err != nil:
		return err
	case p.CheckVersion() != nil:
		return cli.Fail(inviting, p.CheckVersion(), "")
	case v.process != nil && p.Volume != v.process.Volume:
		return cli.Fail(inviting, fmt.Errorf("another volume is at %s now", q.Mount), "run the command again")
	}
	own, err := membership.Load(p.IdentityDir)
	if err != nil {
		return err
	}
	proof, err := proveKey(ctx, p, own)
	if err != nil {
		return cli.Fail(inviting, err, "")
	}
	own.Masters, v.proof = p.Masters, proof
	v.process, v.request, v.own, v.mount.Point = p, q, own, q.Mount
	return nil
}

// proveKey signs this machine's name. The mount signs for a protected key, which it has opened.
func proveKey(ctx context.Context, p *daemon.Client, own *membership.Membership) ([]byte, error) {
	if own.Keys.IsProtected() {
		return p.ProveKey(ctx, own.Identity.ID)
	}
	key, err := own.Keys.Open("")
	if err != nil {
		return nil, err
	}
	_, proof := key.Sign(keys.Claim{CID: own.Identity.CID, Machine: own.Identity.ID})
	return proof, nil
}

func (v *inviter) callLeader(ctx context.Context,
	call client.AdminCall[wire.InviterRequest, wire.InviterReply]) (*wire.InviterReply, error) {
	q := &wire.InviterRequest{Ttl: int64(v.ttl), Secret: v.invitation.Token.Secret[:], Proof: v.proof,
		TimeLimit: !v.until.at.IsZero()}
	return membership.CallLeader(ctx, v.own, call, q)
}

// openInvitation checks that this machine will be able to add a key, and makes the invitation.
func (v *inviter) openInvitation(ctx context.Context) error {
	if err := v.findMount(ctx); err != nil {
		return err
	}
	if i := slices.Index(v.process.Mounts, v.request.Mount); i >= 0 && v.own.Keys.HasRoot() &&
		slices.Contains(v.process.ReadOnly, v.process.Devices[i]) {
		return cli.Fail(inviting, errors.New(v.request.Mount+" is read-only"), "choose a mount that writes with --mount")
	}
	ctx, cancel := cli.WithPatience(ctx)
	defer cancel()
	var r *wire.InviterReply
	// An attempt without an answer may leave an invitation, whose token nobody has. It expires.
	err := election.RepeatCall(ctx, func() (err error) {
		r, err = v.callLeader(ctx, wire.AdminClient.OpenInvitation)
		return err
	})
	if err != nil {
		return cli.Fail(inviting, err, "")
	}
	t, err := pki.ParseToken(r.Token)
	// otherwise hostile masters could lead the guest into a volume of theirs
	t.CID, t.VID = v.own.Identity.CID, v.own.Keys.Volume
	v.invitation = pki.Invitation{Token: t, Secret: pki.NewTokenSecret(), IsForPerson: v.person != ""}
	return cli.Fail(inviting, err, "")
}

func (v *inviter) closeInvitation(cmd *cobra.Command) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(cmd.Context()), keyGrace)
	defer cancel()
	if _, err := v.callLeader(ctx, wire.AdminClient.CloseInvitation); err != nil {
		cmd.PrintErrf("lcfs: warning: the invitation opens no files any more, but its token may still be valid; "+
			"run 'lcfs token revoke %s' on a master\n", pki.TokenID(v.invitation.Token.Hash()))
	}
}

func (v *inviter) printInvitation(cmd *cobra.Command) (err error) {
	until := time.Now().Add(v.ttl).Truncate(time.Second)
	if !slices.ContainsFunc(v.invitation.Token.Masters, isBeyondLoopback) {
		cmd.PrintErrln("lcfs: warning: only this machine can reach the volume's servers; for another machine, " +
			"see 'From one machine to three' in docs/03-cluster.md")
	}
	if v.person != "" {
		rights := "read and change"
		if v.reads {
			rights = "read"
		}
		cmd.PrintErrf("%s can %s all files, whatever their permissions.\n", v.person, rights)
	}
	if v.asJSON {
		line := map[string]any{"invitation": v.invitation.String(), "expires": until}
		if v.mount.Name != "" {
			line["volume_name"] = v.mount.Name
		}
		return json.NewEncoder(cmd.OutOrStdout()).Encode(line)
	}
	cmd.PrintErrf("On the other machine, run '%s', or without a mount '%s', and paste this secret line:\n",
		cli.NameVolume("lcfs mount --join - MOUNTPOINT", v.mount.Name), cli.NameVolume("lcfs join -", v.mount.Name))
	_, err = fmt.Fprintln(cmd.OutOrStdout(), v.invitation)
	cmd.PrintErrf("Waiting for that machine until %s. Ctrl-C withdraws the invitation.\n", until.Format("2006-01-02 15:04"))
	return err
}

func isBeyondLoopback(addr string) bool {
	a, err := netip.ParseAddrPort(addr)
	return err != nil || !a.Addr().IsLoopback()
}

// awaitGuest returns the first answer with a right proof.
func (v *inviter) awaitGuest(cmd *cobra.Command) (*wire.Guest, error) {
	ctx := cmd.Context()
	until := time.Now().Add(v.ttl).Round(0) // by the wall clock, which goes on while the machine sleeps
	for {
		r, err := v.callLeader(ctx, wire.AdminClient.AwaitGuest)
		if lcfs.KindOf(err) == lcfs.Unavailable {
			err = wait.Sleep(ctx, 500*time.Millisecond)
		}
		if err == nil {
			err = v.findMount(ctx)
		}
		switch g := r.GetGuest(); {
		case ctx.Err() != nil:
			return nil, &cli.Failure{What: inviting, Why: "interrupted, so the invitation is withdrawn", Cause: ctx.Err()}
		case time.Now().After(until):
			return nil, cli.Fail(inviting, errors.New("no machine has used the invitation in time"),
				"run the command again, perhaps with a longer --ttl")
		case err != nil:
			return nil, cli.Fail(inviting, err, "")
		case g != nil && v.invitation.VerifyGuest(g.Recipient, g.Member, g.Host, g.Proof):
			return g, nil
		}
	}
}

// admitGuest adds the guest's key to the keyring, unless it is there.
func (v *inviter) admitGuest(cmd *cobra.Command, g *wire.Guest) error {
	slots, err := v.process.ListKeys(cmd.Context(), v.request)
	if err != nil {
		return cli.Fail(inviting, err, "")
	}
	host := cmp.Or(status.CleanHost(g.Host), defaultLabel)
	wanted := cmp.Or(v.label, host)
	if v.person != "" {
		wanted = v.person + "@" + host
	}
	wanted = chooseFreeLabel(slots, wanted)
	old, is := findRecipient(slots, g.Recipient)
	// The guest has taken the person's view, so 'key remove PERSON' must find its key in any case.
	if is && v.person != "" && keys.PersonOf(old.Label) == "" {
		if err := v.process.RenameKey(cmd.Context(), v.request, g.Recipient, wanted); err != nil {
			return cli.Fail("rename "+old.Label, err,
				"run "+cli.QuoteCommand("lcfs key rename "+cli.QuoteForShell(old.Label), wanted))
		}
		old.Label = wanted
	}
	switch {
	case !is:
		v.label = wanted
		if err := v.addKey(cmd.Context(), v.process, v.request, g.Recipient, g.Member); err != nil {
			return err
		}
		cli.PrintSuccess(cmd, "The machine %s has joined; its key has the label %q%s", host, v.label,
			describeUntil(v.until.at))
	case !v.canKeep(old, g):
		return cli.Fail(inviting, fmt.Errorf("the machine %s has the key %q already, which keeps its rights", host, old.Label),
			"run "+cli.QuoteCommand("lcfs key remove", old.Label)+", and invite the machine again")
	default:
		v.label = old.Label
		if !v.until.given {
			v.until.at = old.Until
		} else if err := v.addKey(cmd.Context(), v.process, v.request, g.Recipient, g.Member); err != nil {
			return err
		}
		cli.PrintSuccess(cmd, "The machine %s has a key already, with the label %q%s", host, v.label,
			describeUntil(v.until.at))
	}
	if !v.asJSON {
		return nil
	}
	line := map[string]any{"label": v.label, "host": host, "recipient": g.Recipient}
	if !v.until.at.IsZero() {
		line["until"] = v.until.at
	}
	return json.NewEncoder(cmd.OutOrStdout()).Encode(line)
}

// canKeep reports whether the key that a guest has already fits this invitation. Another person's
// key does not: its changes would appear under the new name.
func (v *inviter) canKeep(old fs.Slot, g *wire.Guest) bool {
	holder := keys.PersonOf(old.Label)
	isOfOtherPerson := v.person != "" && holder != "" && !strings.EqualFold(holder, v.person)
	hasSameRights := old.ReadOnly == v.reads && v.projects == ""
	return strings.EqualFold(old.Member, g.Member) && hasSameRights && !isOfOtherPerson
}

// chooseFreeLabel returns the first of LABEL, LABEL-2 … that no slot has.
func chooseFreeLabel(slots []fs.Slot, wanted string) string {
	label := wanted
	for n := 2; hasLabel(slots, label); n++ {
		label = fmt.Sprintf("%s-%d", wanted, n)
	}
	return label
}
