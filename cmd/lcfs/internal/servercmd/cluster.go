package servercmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/membership"
	"lcfs/cmd/lcfs/internal/settings"
	"lcfs/internal/status"
	"lcfs/master"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/pkg/units"
)

// This file has the commands 'lcfs cluster create' and 'join'. Each reads a plan (cluster_plan.go),
// checks the machine (cluster_check.go), and only then changes it (cluster_steps.go). Each step
// finds out by itself whether it is done, so a command can be run again at any time.

const defaultUses = 10 // machines for one token

func clusterCommand(newRoot func() *cobra.Command) *cobra.Command {
	cmd := cli.NewGroup("cluster", "Create a cluster, and add or remove machines")
	cmd.AddCommand(clusterCreateCommand(newRoot), clusterJoinCommand(), clusterRemoveCommand(),
		clusterLeaveCommand(newRoot))
	return cmd
}

func clusterCreateCommand(newRoot func() *cobra.Command) *cobra.Command {
	p := &machinePlan{newRoot: newRoot}
	var uses uint32
	var ttl time.Duration
	cmd := &cobra.Command{
		Use: "create", Short: "Start a new cluster on this machine, and print a token for the others",
		Long: `Starts a master and a chunkserver as services, makes the volume, and prints a token with which other
machines run 'lcfs cluster join'. The volume's key stays on this machine. With --roles master,chunkserver this machine
gets no key, and the first mount on any machine makes the volume.

At a terminal, the command asks for a passphrase for a new key. That passphrase also locks a recovery copy, which you
must move off this machine. Mounts here then ask for it, also at boot. With an empty answer, without a terminal, or with
--keep-volume, the key gets no passphrase, and the command makes no copy.

Run it as root. It checks the machine first. If it is interrupted, run it again; on a finished cluster it only prints a
new token.`,
		Example: "  lcfs cluster create\n  lcfs cluster create --disk /srv/disk1 --disk /srv/disk2 --address 10.0.0.1",
		Args:    cli.ExactArgs(0, "no arguments"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := pki.CheckTokenLimits(ttl, int(uses)); err != nil {
				return cli.UsageError(cmd, "%s", cli.Reason(err))
			}
			unlock, err := p.readAndLock(cmd)
			if err != nil {
				return err
			}
			defer unlock()
			return suggestResume(p.createCluster(cmd.Context(), ttl, uses))
		},
	}
	p.declareFlags(cmd)
	cmd.Flags().Uint32Var(&uses, "uses", defaultUses, "how many machines can join with the token")
	cmd.Flags().DurationVar(&ttl, "ttl", time.Hour, "how long the token is valid")
	cmd.Flags().BoolVar(&p.asJSON, "json", false, "print JSON")
	cmd.Flags().BoolVar(&p.keepVolume, "keep-volume", false,
		"make the volume that 'lcfs mount' has created on this machine the cluster's volume")
	return cmd
}

func clusterJoinCommand() *cobra.Command {
	p := &machinePlan{}
	var file string
	cmd := &cobra.Command{
		Use: "join", Short: "Add this machine to a cluster; asks for the token",
		Long: `Adds this machine to the cluster that made the token, and starts its services. Every machine gets a
chunkserver, and the first three get a master, too. The machine gets no key of the volume: 'lcfs key invite' gives it
one. 'lcfs cluster create' prints a token, and so does 'lcfs token create' on a master.

Run it as root. It first checks ports, disks, clocks, and that the machines reach one another. If it is interrupted, run
it again. It reads the token from the terminal, a pipe or a file, because every user can read command lines.`,
		Example: `  lcfs cluster join
  lcfs cluster join --disk /srv/lcfs --zone rack-2
  lcfs cluster join --zone home --standby
  lcfs cluster join --roles chunkserver --token-file /root/token`,
		Args: refuseSecretArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			unlock, err := p.readAndLock(cmd)
			if err != nil {
				return err
			}
			defer unlock()
			source := "-"
			if cmd.Flags().Changed("token-file") && file != "-" {
				source = "@" + file
			}
			token, err := membership.AskToken(cmd.Context(), source, "paste it when asked, or give --token-file FILE")
			if err != nil {
				return err
			}
			return suggestResume(p.joinCluster(cmd.Context(), token))
		},
	}
	p.declareFlags(cmd)
	cmd.Flags().StringVar(&file, "token-file", "", "read the token from this file")
	for _, guess := range []string{"token", "join"} { // see refuseSecretArguments
		cmd.Flags().String(guess, "", "")
		cmd.Flag(guess).Hidden = true
	}
	cmd.Flags().BoolVar(&p.force, "force", false, "join although the clocks differ, or a port cannot be reached")
	return cmd
}

// refuseSecretArguments refuses each way to put a token on the command line, and repeats none of
// it.
func refuseSecretArguments(cmd *cobra.Command, args []string) error {
	const right = "run 'lcfs cluster join' alone and paste the token when asked, or give --token-file FILE"
	refuse := func(why, remedy string) error {
		return &cli.Failure{What: "cluster join", Why: why, Remedy: remedy, Status: cli.ExitUsage}
	}
	texts := slices.Clone(args)
	for _, name := range []string{"token", "join", "token-file"} {
		texts = append(texts, cmd.Flag(name).Value.String())
	}
	for _, text := range texts {
		if pki.IsInvitation(text) {
			return refuse("that is an invitation to mount", "run 'lcfs mount --join - DIR', and paste it when asked")
		}
		if _, err := pki.ParseToken(text); err == nil {
			return refuse("other users can read a token on the command line",
				right+"; 'lcfs token revoke' on a master makes this one invalid")
		}
	}
	if len(args) > 0 || cmd.Flag("token").Changed || cmd.Flag("join").Changed {
		return refuse("the token names the cluster, and does not belong on the command line",
			right+"; 'lcfs token create' on a master prints one")
	}
	return nil
}

// suggestResume adds the remedy to the error of an interrupted command.
func suggestResume(err error) error {
	var f *cli.Failure
	if errors.As(err, &f) && cli.IsInterrupted(f.Cause) {
		f.Remedy = "run the command again: it goes on from here"
	}
	return err
}

// createCluster makes this machine the first of a cluster, and prints a token for the next ones.
func (p *machinePlan) createCluster(ctx context.Context, ttl time.Duration, uses uint32) error {
	if !p.roles[lcfs.RoleMaster] {
		return cli.UsageError(p.cmd, "this machine's roles lack master, and the first machine needs one")
	}
	if master.Exists(p.master.Dir) && !p.keepVolume && settings.HasServices() {
		p.say("This machine has a cluster already, so the command makes no new one, and prints a token as " +
			"'lcfs token create' does. To start over, see 'lcfs cluster leave'.")
	}
	p.rememberRoles()
	if err := p.checkCreate(ctx); err != nil {
		return err
	}
	isNew := !master.Exists(p.master.Dir)
	if isNew {
		if err := p.askNewPassphrase(ctx); err != nil {
			return err
		}
	}
	if err := p.startFirstMaster(ctx); err != nil {
		return err
	}
	own, err := p.makeOwnToken(ctx, isNew)
	if err != nil {
		return err
	}
	if err := p.enrolAndStart(ctx, own, lcfs.RoleChunkserver, lcfs.RoleClient); err != nil {
		return err
	}
	if err := p.makeVolume(ctx, own); err != nil {
		return err
	}
	s, err := p.awaitServers(ctx, own)
	if err != nil {
		return err
	}
	token, err := p.makeToken(ctx, ttl, uses) // only now does it name the volume
	if err != nil {
		return err
	}
	masters := map[int]string{1: " The next two machines become masters.", 2: " The next machine becomes a master."}
	p.say("\nThe cluster runs. On each further machine, run 'sudo lcfs cluster join' and paste this token.\n"+
		"Keep it secret: it admits %s within %s.%s\n",
		units.Count(int(uses), "machine"), units.RoughDuration(ttl), masters[len(s.Masters)])
	if p.asJSON {
		err = cli.PrintJSON(p.cmd.OutOrStdout(), map[string]any{"cluster": token.CID.String(), "token": token.String(),
			"uses": uses, "expires": token.Expiry.UTC()})
	} else {
		_, err = fmt.Fprintln(p.cmd.OutOrStdout(), token)
	}
	if err != nil {
		return cli.Fail("print the token", err, "make another with 'lcfs token create'")
	}
	p.sayHowToMount(own)
	return nil
}

// startFirstMaster saves the plan, and starts the master of a new or an adopted cluster.
func (p *machinePlan) startFirstMaster(ctx context.Context) error {
	if err := p.savePlan(); err != nil {
		return err
	}
	if !master.Exists(p.master.Dir) {
		first := p.master
		first.ID = cmp.Or(first.ID, "master-1")
		if err := master.Init(ctx, first); err != nil {
			return cli.Fail("make a cluster in "+first.Dir, err, "choose an empty directory with --master-dir")
		}
	}
	if err := p.adoptVolume(); err != nil {
		return err
	}
	return p.startServer(ctx, lcfs.RoleMaster)
}

// joinCluster adds this machine to the token's cluster.
func (p *machinePlan) joinCluster(ctx context.Context, token pki.Token) error {
	if err := p.chooseRoles(token); err != nil {
		return err
	}
	if err := p.checkJoin(ctx, &token); err != nil {
		return err
	}
	if err := p.savePlan(); err != nil {
		return err
	}
	if err := p.enrolAndStart(ctx, token, lcfs.RoleMaster, lcfs.RoleChunkserver, lcfs.RoleClient); err != nil {
		return err
	}
	s, err := p.awaitServers(ctx, token)
	if err != nil {
		return err
	}
	if len(s.Masters) == 2 && slices.ContainsFunc(s.Masters, func(m status.Master) bool { return m.AwaitsThird }) {
		p.say("\nThis machine has joined. Join a third one: only then does the cluster survive the loss of a machine.")
	} else {
		p.say("\nThis machine has joined. The cluster is %s.", cli.Escape(s.Health))
		for _, r := range s.Reasons {
			p.say("- %s: %s", cli.Escape(r.What), cli.Escape(r.Remedy))
		}
	}
	p.sayHowToMount(token)
	return nil
}

// sayHowToMount says how this machine mounts the volume, if it can.
func (p *machinePlan) sayHowToMount(t pki.Token) {
	m, err := membership.Load(p.memberDir(t.CID))
	if err != nil {
		return
	}
	if !m.HasSeenOwnSlot() && !m.Keys.HasRoot() && t.VID != (lcfs.VolumeID{}) {
		p.say("\nTo use the files here, run 'sudo lcfs key invite' on the machine that made the volume,\n" +
			"and here: sudo lcfs mount --join - /mnt/team")
		return
	}
	mount := "sudo lcfs mount /mnt/team"
	setting, _ := settings.OfService(p.cmd, "mount") // readAndLock has read the file
	if membership.ClusterOfMachine(p.cmd, p.stateDir) != t.CID || setting("data-dir") != settings.DefaultDataDir() {
		mount = "sudo lcfs mount " + membership.FormatMountFlags(p.stateDir, "", m.Masters) + " /mnt/team"
	}
	p.say("\nTo use the files here: %s", mount)
	if m.Keys.HasRoot() {
		p.say("Then, to let another machine use them: sudo lcfs key invite")
		p.adviseOnRecovery(m)
	}
}

// say prints a line of progress. Standard output has only the token.
func (p *machinePlan) say(format string, args ...any) { fmt.Fprintf(os.Stderr, format+"\n", args...) }
