package daemon

import (
	"context"
	"errors"
	"time"

	"golang.org/x/sys/unix"

	"lcfs/pkg/lcfs"
)

// Unmount removes the process's mount at point, and returns when its changes are flushed. If copies
// of the mount remain, it returns them. Kind Busy: a program uses the mount.
//
// While autofs unmounts an idle mount, it lets only the processes that its daemon has started
// through the mount point. The worker would wait there for the end of this very command. So the
// caller unmounts an automount itself, and the worker only flushes.
func (c *Client) Unmount(ctx context.Context, point string) (copies []Copy, err error) {
	q := Request{Mount: point}
	if Automounted(point) {
		if err = unmountIdle(point); errors.Is(err, unix.EBUSY) {
			return nil, lcfs.E("unmount", lcfs.Busy, err)
		}
		q.Again = err == nil // otherwise the worker tries, also with fusermount3
	}
	err = c.call(ctx, "umount", q, &copies)
	if q.Again && errors.Is(err, ErrNoAnswer) { // the process has ended with its last mount
		return nil, nil
	}
	return copies, err
}

// unmountIdle calls umount(2). Files that were closed a moment ago may still count as open.
func unmountIdle(point string) error {
	const tries, pause = 15, 10 * time.Millisecond
	for try := 1; ; try++ {
		if err := unix.Unmount(point, unix.UMOUNT_NOFOLLOW); err != unix.EBUSY || try == tries {
			return err
		}
		time.Sleep(pause)
	}
}
