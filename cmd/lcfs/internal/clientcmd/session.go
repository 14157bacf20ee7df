package clientcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/membership"
	"lcfs/cmd/lcfs/internal/settings"
	"lcfs/fs"
	"lcfs/internal/status"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/platform"
	"lcfs/pkg/units"
	"lcfs/pkg/wait"
)

const (
	opening = "open the volume"
	// afterInterrupt is the time in which an interrupted command removes its drafts.
	afterInterrupt = 5 * time.Second
)

// Commands returns the commands that need no mount.
func Commands() []*cobra.Command {
	return []*cobra.Command{joinCommand(), lsCommand(), getCommand(), putCommand(), rmCommand(), mvCommand(),
		mkdirCommand(), sftpCommand()}
}

// volumeFlags choose the volume that a command opens.
type volumeFlags struct {
	stateDir, volume, keysFrom string
	masters                    []string
	passphrase                 membership.Passphrase
	timeout                    time.Duration
	maps                       fs.Owners
}

func (f *volumeFlags) declare(cmd *cobra.Command) {
	f.timeout = 2 * time.Minute
	settings.DeclareStateDir(cmd, &f.stateDir)
	settings.DeclareVolume(cmd, &f.volume)
	settings.DeclareMasters(cmd, &f.masters)
	f.passphrase.Declare(cmd)
	membership.DeclareMaps(cmd, &f.maps)
	cmd.Flags().StringVar(&f.keysFrom, "keys-from", "", "use the keys in this directory of 'lcfs key create'")
	cmd.Flags().DurationVar(&f.timeout, "timeout", f.timeout, "give up if the servers do not answer for this long; 0 = never")
}

// A session is an open volume.
type session struct {
	*fs.Volume
	// calls bounds the calls of the volume. It outlives the command's context by afterInterrupt.
	calls  context.Context
	member *membership.Membership
}

// mayHaveLosses reports whether the status is unknown, or allows for chunks without a live replica.
func (s session) mayHaveLosses() bool {
	c, err := s.member.FetchCluster(s.calls, s.Masters())
	return err != nil || c.Health == status.Unavailable
}

// refuseReadOnly fails if the session's key may not write.
func (s session) refuseReadOnly(cmd *cobra.Command) error {
	if !s.OnlyReads() {
		return nil
	}
	return cli.Fail(cmd.Name(), errors.New("this machine's key may only read the volume"),
		"get an invitation without --read-only")
}

// use opens the volume, calls run, and closes the volume. The context of run ends with Ctrl-C, or
// when the servers stay away.
func (f *volumeFlags) use(cmd *cobra.Command, writes bool, run func(context.Context, session) error) error {
	return f.useWatched(cmd, writes, f.watchServers, run)
}

// A watcher returns the reason why a command cannot go on, or nil when ctx ends.
type watcher func(ctx context.Context, cmd *cobra.Command, v *fs.Volume) error

func (f *volumeFlags) useWatched(cmd *cobra.Command, writes bool, watch watcher,
	run func(context.Context, session) error) error {
	signal.Ignore(syscall.SIGPIPE) // other machines would wait for the leases of a killed process
	switch {
	case f.stateDir == "" || f.keysFrom == "" && cmd.Flags().Changed("keys-from"): // an unset variable
		return cli.UsageError(cmd, "--state-dir or --keys-from is empty")
	case f.keysFrom != "" && f.volume != "": // such keys do not know the name of their volume
		return cli.UsageError(cmd, "--keys-from and the setting volume both choose a volume: give one of them")
	}
	m, err := f.findMembership(cmd.Context())
	if err != nil {
		return adviseJoin(err)
	}
	v, err := f.open(cmd, m, writes)
	if err != nil {
		return adviseJoin(err)
	}
	calls, endCalls := context.WithCancelCause(context.WithoutCancel(cmd.Context()))
	defer endCalls(nil)
	ctx, stop := context.WithCancel(cmd.Context())
	defer stop()
	context.AfterFunc(calls, stop)
	context.AfterFunc(ctx, func() { time.AfterFunc(afterInterrupt, func() { endCalls(nil) }) })
	go func() { endCalls(watch(calls, cmd, v)) }()
	err = run(ctx, session{v, calls, m})
	if cause := context.Cause(calls); err != nil && cause != nil && cause != context.Canceled {
		err = cli.Fail(cmd.Name(), cause, "")
	}
	if err != nil { // the rest is not worth a long wait
		stop()
	}
	return cmp.Or(err, cli.Fail("close the volume", v.Close(calls), "run the command again"))
}

func (f *volumeFlags) findMembership(ctx context.Context) (*membership.Membership, error) {
	if f.keysFrom == "" {
		return membership.FindJoined(ctx, f.stateDir, f.volume, f.masters)
	}
	m, err := membership.LoadKeyDir(f.keysFrom, f.volume)
	// The secret of a build job is read-only. Windows lets few users make the link to it.
	if err == nil && platform.System != "windows" && platform.CheckWritable(m.Dir) != nil {
		m, err = membership.AdoptKeyDir(m, filepath.Join(f.stateDir, m.Identity.CID.String()))
	}
	return membership.RefuseExpired(m, cli.Fail("use the keys in "+f.keysFrom, err, "choose another --state-dir"))
}

func (f *volumeFlags) open(cmd *cobra.Command, m *membership.Membership, writes bool) (*fs.Volume, error) {
	if stored, _ := m.ReadOwners(); stored.IsPerson && membership.HasTypedMaps(cmd) { // OpenKeyDir reports an error
		return nil, cli.Fail(opening, membership.ErrMapsOfPerson, "")
	}
	key, err := f.passphrase.OpenKey(cmd.Context(), m.KeyPath())
	if err != nil {
		return nil, err
	}
	ctx := cmd.Context()
	if f.timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, max(f.timeout, cli.Patience))
		defer cancel()
	}
	cfg := fs.Config{Masters: f.masters, Keys: key, Name: "lcfs " + cmd.Name(),
		ReadOnly: !writes, OwnerOfDir: !platform.Native, NoSalvage: true,
		MapUsers: f.maps.MapUsers, MapGroups: f.maps.MapGroups}
	if m.HasJoined() { // also with --master, so that the next command needs none
		cfg.MastersDir = m.Dir
	}
	v, err := fs.OpenKeyDir(ctx, m.Dir, cfg)
	return v, explainOpen(m, err)
}

func explainOpen(m *membership.Membership, err error) error {
	const invite = "get an invitation with 'lcfs key invite' on the machine that made the volume, and run 'lcfs join -'"
	switch kind := lcfs.KindOf(err); {
	case errors.Is(err, fs.ErrNoSlot):
		return cli.Fail(opening, errors.New("this machine has no key for it"),
			fmt.Sprintf("%s; or run there 'lcfs key add %s %s --label %s'", invite, m.Keys.Recipient(),
				m.Keys.MemberKey(), cmp.Or(strings.ReplaceAll(status.ThisHost(), "?", "_"), "NAME")))
	case errors.Is(err, fs.ErrOldKeyring):
		return cli.Fail(opening, err, "see 'The masters have an old keyring' in docs/12-repair.md")
	case kind == lcfs.Unauthenticated:
		return cli.Fail(opening, err, "if this machine was removed, "+invite)
	case kind == lcfs.NotFound:
		return cli.Fail(opening, err, "a volume begins with its first 'lcfs mount', on Linux")
	case kind == lcfs.Unavailable && !m.HasJoined():
		return cli.Fail(opening, err, "a local volume runs only while it is mounted")
	}
	return cli.Fail(opening, err, "")
}

// adviseJoin lets a remedy name the command that needs no mount.
func adviseJoin(err error) error {
	if f, ok := errors.AsType[*cli.Failure](err); ok {
		f.Remedy = membership.AdviseWithoutMount(f.Remedy)
	}
	return err
}

// watchServers is the watcher that gives up after --timeout.
func (f *volumeFlags) watchServers(ctx context.Context, cmd *cobra.Command, v *fs.Volume) error {
	const pause, warnAfter = time.Second, 10 * time.Second
	for stalled := time.Duration(0); wait.Sleep(ctx, pause) == nil; { // the sleep of a laptop does not count
		if err := v.Refusal(); err != nil {
			return err
		}
		why := v.CheckProgress()
		if why == nil {
			stalled = 0
			continue
		}
		switch stalled += pause; {
		case f.timeout > 0 && stalled >= f.timeout:
			return lcfs.WithRemedy(fmt.Errorf("gave up after %s (--timeout): %s", units.Duration(stalled),
				cli.Reason(why)), "then run the command again")
		case stalled == warnAfter:
			cli.NewProgressLine(cmd.ErrOrStderr()).Clear()
			cmd.PrintErrln("lcfs: waiting for the servers: " + cli.EscapeMessage(cli.Reason(why)))
		}
	}
	return nil
}
