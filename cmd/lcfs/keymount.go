package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/daemon"
	"lcfs/fs"
)

// keyMount holds the flags with which a key command finds a mount to ask.
type keyMount struct {
	point    string
	stateDir string // only 'key list' has this flag
}

func (k *keyMount) flags(cmd *cobra.Command) {
	cmd.Flags().StringVar(&k.point, "mount", "", "mount point of the volume, if several volumes are mounted")
}

// find returns the process behind --mount. Without that flag, the volume is the one in which the
// working directory lies, or the only one that this user has mounted. Several identities may have
// mounted that volume: find prefers the identity in the state directory, then the volume's creator,
// who alone may change keys.
func (k *keyMount) find(ctx context.Context) (*daemon.Client, daemon.Request, error) {
	if k.point != "" {
		return serving(ctx, k.point)
	}
	all, here := daemon.Mounting(ctx), mountAround(workingDir())
	volumes := map[string]bool{}
	for _, p := range all {
		if slices.Contains(p.Mounts, here) {
			volumes = map[string]bool{p.Volume: true}
			break
		}
		volumes[p.Volume] = true
	}
	if len(volumes) == 0 {
		return nil, daemon.Request{}, fail("find the volume",
			errors.New("this user has no volume mounted on this machine"),
			"run the command on the machine that made the volume, as the user who has mounted it there")
	}
	if len(volumes) > 1 {
		return nil, daemon.Request{}, fail("find the volume", fmt.Errorf("%d volumes are mounted here", len(volumes)),
			"choose one with --mount MOUNTPOINT")
	}
	all = slices.DeleteFunc(all, func(p *daemon.Client) bool { return !volumes[p.Volume] })
	i := slices.IndexFunc(all, func(p *daemon.Client) bool { return sameFile(filepath.Dir(p.IdentityDir), k.stateDir) })
	if i < 0 && len(all) > 1 {
		i = slices.IndexFunc(all, func(p *daemon.Client) bool { return isCreator(ctx, p) })
	}
	p := all[max(i, 0)]
	return p, daemon.Request{Mount: p.Mounts[0]}, nil
}

// isCreator reports whether a process has mounted with the identity that made the volume.
func isCreator(ctx context.Context, p *daemon.Client) bool {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	var slots []fs.Slot
	return p.Call(ctx, "key-list", daemon.Request{Mount: p.Mounts[0]}, &slots) == nil &&
		slices.ContainsFunc(slots, func(s fs.Slot) bool { return s.Here && s.Owner })
}

// keyGrace is how long a command still waits for a change of the keyring after an interruption.
const keyGrace = 5 * time.Second

// changeKeyring runs send, which has a mount change the keyring. Once the request has left, an
// interruption cannot take it back. So the command waits a little longer for the result, and says
// so if the result stays unknown.
func changeKeyring(ctx context.Context, what string, send func(context.Context) error) error {
	if ctx.Err() != nil {
		return keysUnchangedError(what)
	}
	longer, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(keyGrace, cancel) })()
	err := send(longer)
	if err != nil && (longer.Err() != nil || errors.Is(err, daemon.ErrNoAnswer)) {
		return &failure{what: what, status: exitFailure, cause: err,
			why:    "the request is sent but not answered, so the change may count already, or later",
			remedy: "'lcfs events' says when the volume's keys have changed; running the command again does no harm"}
	}
	return err
}

// keysUnchangedError returns the error for a command that was interrupted before it sent its
// change.
func keysUnchangedError(what string) error {
	return &failure{what: what, why: "interrupted before the change, so the keys are as they were",
		status: exitFailure, cause: context.Canceled}
}
