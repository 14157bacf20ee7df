package main

import (
	"context"
	"errors"
	"fmt"
	iofs "io/fs"
	"os/exec"
	"path/filepath"

	"lcfs/cmd/lcfs/internal/daemon"
	"lcfs/fs"
	"lcfs/pkg/lcfs"
)

// explain turns a failure in the process behind mounts into a message with a remedy. The message
// may go to another command, which has asked that process for a further mount.
func (o *mountOptions) explain(ctx context.Context, m *membership, f daemon.Failure) error {
	const lost = "changes that were not synced are lost; see the log"
	switch f.Step {
	case daemon.Listen:
		var at *iofs.PathError
		if errors.Is(f.Err, daemon.ErrRunDir) {
			return fail("use "+f.At, f.Err, "remove it, or set XDG_RUNTIME_DIR to a directory of yours")
		} else if errors.As(f.Err, &at) && at.Op == "mkdir" {
			return fail("make control socket", f.Err, "make the directory writable")
		}
		return fail("make control socket", f.Err, "")
	case daemon.OpenVolume:
		return o.explainOpen(ctx, m, f)
	case daemon.TakePlace:
		return fail("mount at "+f.At, f.Err, "unmount it first, or choose another directory")
	case daemon.Mount:
		if isRoot() && errors.Is(f.Err, exec.ErrNotFound) { // root needs fusermount3 only after a refusal
			return fail("mount at "+f.At, errors.New("the kernel does not let this process mount"),
				"give a container --privileged, or --cap-add sys_admin and no AppArmor rule against mounting")
		}
		if o.show.Others && !isRoot() {
			return fail("mount at "+f.At, f.Err,
				"leave out --allow-other, or as root add the line 'user_allow_other' to /etc/fuse.conf")
		}
		return fail("mount at "+f.At, f.Err, "see the log")
	case daemon.Flush:
		return fail("flush "+f.At, f.Err, lost)
	case daemon.EndMounts:
		return fail("flush the mounts", f.Err, lost)
	case daemon.Hold:
		return fail("give the mount to its holder", f.Err, "")
	case daemon.TakeOver:
		return fail("take over "+f.At, f.Err, "")
	case daemon.Serve:
		return fail("serve "+f.At, f.Err, "mount again, and restart the programs that had files open there")
	case daemon.RunCluster:
		return fail("run the cluster in "+f.At, f.Err, "check its disk, then mount again")
	}
	return f.Err
}

func (o *mountOptions) explainOpen(ctx context.Context, m *membership, f daemon.Failure) error {
	const what = "open the volume"
	strange := lcfs.KindOf(f.Err) == lcfs.Unauthenticated
	switch {
	case errors.Is(f.Err, fs.ErrMade):
		return fail(what, errors.New("the masters say that there is no volume, but this machine has the key of one"),
			"check that the masters have all their data, or restore it with 'lcfs restore'; to begin a new volume, move "+
				m.dir+" away first")
	case errors.Is(f.Err, fs.ErrOldKeyring):
		return fail(what, f.Err, "check that the masters have all their data, and see 'The masters have an old keyring' in "+
			"docs/TROUBLE.md; this machine's keyring is "+filepath.Join(m.dir, keyringFile))
	case errors.Is(f.Err, fs.ErrNoSlot):
		again := "mount again"
		if !o.hasOwnCluster() && o.memberDir == "" {
			again = "mount here with " + formatMountFlags(o.stateDir, f.Masters)
		}
		return fail(what, errors.New("this machine has no key for it"),
			fmt.Sprintf("on the machine that made the volume run 'lcfs key add %s %s', or here 'lcfs key restore' "+
				"with a recovery copy; then %s", m.keys.Recipient(), m.keys.MemberKey(), again))
	case strange && m.keys.Volume == (lcfs.VolumeID{}):
		return fail(what,
			errors.New("this machine joined before the cluster had a volume, and cannot tell whether this is the right volume"),
			"remove "+m.dir+" and join with a new token")
	case strange:
		if m.known(ctx, f.Masters[0]) { // the identity is accepted, so the key is wrong
			return fail(what, f.Err, keyRemedy)
		}
		return fail(what, f.Err, "if that is right, join again with a new token: lcfs mount --join - "+forShell(f.At))
	}
	return fail(what, f.Err, "")
}
