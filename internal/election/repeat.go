package election

import (
	"context"
	"slices"
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/wait"
)

const pause = time.Second // between two attempts

// RepeatCall makes a call, and repeats it while it fails with the kind Unavailable, Unknown, or one
// in also. Once ctx has ended, RepeatCall begins no further attempt, and returns the last error.
//
// A second effect of the call must be harmless, because a failed attempt may have taken effect.
// Unknown says just that. Unavailable is no safer: it is also the kind of a timeout, and of a
// connection that broke before the answer. Make any other call only once, or give it an id by which
// the masters recognise it.
func RepeatCall(ctx context.Context, call func() error, also ...lcfs.Kind) error {
	for {
		err := call()
		kind := lcfs.KindOf(err)
		mayPass := kind == lcfs.Unavailable || kind == lcfs.Unknown || slices.Contains(also, kind)
		if err == nil || !mayPass || wait.Sleep(ctx, pause) != nil {
			return err
		}
	}
}
