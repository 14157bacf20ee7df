package keycmd

import (
	"context"
	"errors"
	"time"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/daemon"
)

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
		return &cli.Failure{What: what, Status: cli.ExitFailure, Cause: err,
			Why:    "the request is sent but not answered, so the change may count already, or later",
			Remedy: "'lcfs events' says when the volume's keys have changed; running the command again does no harm"}
	}
	return err
}

// keysUnchangedError returns the error for a command that was interrupted before it sent its
// change.
func keysUnchangedError(what string) error {
	return &cli.Failure{What: what, Why: "interrupted before the change, so the keys are as they were",
		Status: cli.ExitFailure, Cause: context.Canceled}
}
