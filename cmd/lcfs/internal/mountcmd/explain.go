package mountcmd

import (
	"context"
	"errors"
	"fmt"
	iofs "io/fs"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/daemon"
	"lcfs/cmd/lcfs/internal/membership"
	"lcfs/fs"
	"lcfs/internal/status"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// explainFailure turns a failure in the process behind mounts into a message with a remedy. The
// message may go to another command, which has asked that process for a further mount.
func (s *mountSettings) explainFailure(ctx context.Context, m *membership.Membership, f daemon.Failure) error {
	const lost = "changes that were not synced may be lost; see the log, and 'lcfs status'"
	switch f.Step {
	case daemon.Listen:
		var at *iofs.PathError
		if errors.Is(f.Err, daemon.ErrRunDir) {
			return cli.Fail("use "+f.At, f.Err, "remove it, or set XDG_RUNTIME_DIR to a directory of yours")
		} else if errors.As(f.Err, &at) && at.Op == "mkdir" {
			return cli.Fail("make control socket", f.Err, "make the directory writable")
		}
		return cli.Fail("make control socket", f.Err, "")
	case daemon.OpenVolume:
		return s.explainOpen(ctx, m, f)
	case daemon.TakePlace:
		return cli.Fail("mount at "+f.At, f.Err, "unmount it first, or choose another directory")
	case daemon.Mount:
		if cli.IsRoot() && errors.Is(f.Err, exec.ErrNotFound) { // root needs fusermount3 only after a refusal
			return cli.Fail("mount at "+f.At, errors.New("the kernel does not let this process mount"),
				"give a container --privileged, or --cap-add sys_admin and no AppArmor rule against mounting")
		}
		if f.Show.Others && !cli.IsRoot() {
			return cli.Fail("mount at "+f.At, f.Err,
				"leave out --allow-other, or as root add the line 'user_allow_other' to /etc/fuse.conf")
		}
		return cli.Fail("mount at "+f.At, f.Err, "see the log")
	case daemon.Flush:
		return cli.Fail("flush "+f.At, f.Err, lost)
	case daemon.EndMounts:
		return cli.Fail("flush the mounts", f.Err, lost)
	case daemon.Hold:
		return cli.Fail("give the mount to its holder", f.Err, "")
	case daemon.TakeOver:
		return cli.Fail("take over "+f.At, f.Err, "")
	case daemon.Serve:
		return cli.Fail("serve "+f.At, f.Err, "mount again, and restart the programs that had files open there")
	case daemon.RunCluster:
		return cli.Fail("run the cluster in "+f.At, f.Err, "check its disk, then mount again")
	}
	return f.Err
}

func (s *mountSettings) explainOpen(ctx context.Context, m *membership.Membership, f daemon.Failure) error {
	const what = "open the volume"
	strange := lcfs.KindOf(f.Err) == lcfs.Unauthenticated
	switch {
	case s.isCopy() && m.IsFurther() && (strange || errors.Is(f.Err, fs.ErrNoSlot)):
		return cli.Fail(what, errors.New("the key does not open this copy of it"),
			"give --volume-key with the recovery copy of its owner, or choose another copy with --from")
	case lcfs.KindOf(f.Err) == lcfs.NotFound && f.Show.ReadOnly && !s.isCopy() && m.Keys.Volume == (lcfs.VolumeID{}):
		return cli.Fail(what, errors.New("it has no key yet, and a read-only mount makes none"),
			"mount it once for writing, without --join")
	case errors.Is(f.Err, fs.ErrMade) && m.IsFurther():
		return cli.Fail(what, errors.New("the masters say that it was never mounted, but this machine has its key"),
			"have the operator restore a later backup; to begin with an empty volume, move "+m.Dir+
				" to a safe place, and join with a new token")
	case errors.Is(f.Err, fs.ErrOldKeyring) && m.IsFurther():
		return cli.Fail(what, fs.ErrOldKeyring, "if the operator has restored the masters, run 'lcfs key publish' on the "+
			"machine that made the volume, then "+cli.QuoteCommand("lcfs mount", f.At)+" here")
	case errors.Is(f.Err, fs.ErrMade):
		return cli.Fail(what, errors.New("the masters say that there is no volume, but this machine has the key of one"),
			"check that the masters have all their data, or restore it with 'lcfs restore'; to begin a new volume, move "+
				m.Dir+" away first")
	case errors.Is(f.Err, fs.ErrOldKeyring):
		return cli.Fail(what, f.Err, "check that the masters have all their data, and see 'The masters have an old keyring' in "+
			"docs/12-repair.md; this machine's keyring is "+filepath.Join(m.Dir, membership.KeyringFile))
	case errors.Is(f.Err, fs.ErrNoSlot):
		again, label := "mount again", ""
		if host := status.ThisHost(); host != "" {
			label = " --label " + strings.ReplaceAll(host, "?", "_")
		}
		if !s.hasOwnCluster() && s.identityDir == "" {
			again = "mount here with " + membership.FormatMountFlags(s.stateDir, s.Volume, f.Masters)
		}
		return cli.Fail(what, errors.New("this machine has no key for it"),
			fmt.Sprintf("get one with 'lcfs key invite', or on the machine that made the volume run 'lcfs key add %s %s%s', or here 'lcfs key restore' "+
				"with a recovery copy; then %s", m.Keys.Recipient(), m.Keys.MemberKey(), label, again))
	case strange && m.Keys.Volume == (lcfs.VolumeID{}):
		return cli.Fail(what,
			errors.New("this machine joined before the cluster had a volume, and cannot tell whether this is the right volume"),
			"remove "+m.Dir+" and join with a new token")
	case strange:
		if m.IsAcceptedBy(ctx, f.Masters) { // the identity is accepted, so the key is wrong
			return cli.Fail(what, f.Err, membership.KeyRemedy)
		}
		if m.IsFurther() && wire.FromMaster(f.Err) { // the volume is destroyed, or the machine is shut out
			why, _ := wire.Explain(f.Err)
			return &cli.Failure{What: what, Why: why, Status: cli.ExitLeft, Cause: f.Err,
				Remedy: "disable this mount's service or its line in /etc/fstab, or join again with a new token or " +
					"invitation: lcfs mount --join - " + cli.QuoteForShell(f.At)}
		}
		return cli.Fail(what, f.Err, "if that is right, join again with an invitation of 'lcfs key invite', or a new token: "+
			"lcfs mount --join - "+cli.QuoteForShell(f.At))
	}
	return cli.Fail(what, f.Err, "")
}

// suggestMove adds a remedy to the failure of a mount that found no master at the addresses that
// this machine has noted: the masters may have been restored elsewhere.
func (s *mountSettings) suggestMove(err error) error {
	f, ok := errors.AsType[*cli.Failure](err)
	if !ok || lcfs.KindOf(err) != lcfs.Unavailable || cli.IsInterrupted(err) || lcfs.RemedyOf(err) != "" {
		return err
	}
	noted := slices.Concat(membership.MastersOfJoinedClusters(s.stateDir)...)
	if slices.ContainsFunc(s.Masters, func(addr string) bool { return slices.Contains(noted, addr) }) {
		f.Remedy += "; if the masters have moved, name a new one with --master HOST"
	}
	return err
}
