package daemon

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"time"

	"golang.org/x/sys/unix"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// Unmounted is the result of an unmount.
type Unmounted struct {
	Copies []Copy `json:"copies,omitempty"` // of the mount, which remain
	// Refusal says why the masters had ended the mount, if they had.
	Refusal string `json:"refusal,omitempty"`
}

// UnmarshalJSON also reads the bare list of copies that older processes send.
func (u *Unmounted) UnmarshalJSON(data []byte) error {
	if bytes.HasPrefix(data, []byte("[")) {
		return json.Unmarshal(data, &u.Copies)
	}
	type fields Unmounted
	return json.Unmarshal(data, (*fields)(u))
}

// answerUnmount serves Client.Unmount. A mount may learn of its refusal only in its final flush.
func (s *Server) answerUnmount(ctx context.Context, q Request) (any, error) {
	m, _ := s.liveMountAt(q.Mount) // unmount reports a missing mount
	copies, err := s.unmount(ctx, q)
	if !q.WantsRefusal {
		return copies, err
	}
	u := Unmounted{Copies: copies}
	if m == nil {
		return u, err
	}
	if refusal := m.volume.Refusal(); refusal != nil {
		var remedy string
		u.Refusal, remedy = wire.Explain(refusal)
		if errors.Is(err, lcfs.Fenced) || errors.Is(err, lcfs.KindOf(refusal)) { // the flush repeats it for each part
			err = lcfs.Errorf("unmount", lcfs.KindOf(refusal), "the last changes are lost: %s", u.Refusal).
				WithRemedy("%s", remedy)
		}
	}
	return u, err
}

// Unmount removes the process's mount at point, and returns when its changes are flushed.
// Kind Busy: a program uses the mount.
//
// While autofs unmounts an idle mount, it lets only the processes that its daemon has started
// through the mount point. The worker would wait there for the end of this very command. So the
// caller unmounts an automount itself, and the worker only flushes.
func (c *Client) Unmount(ctx context.Context, point string) (u Unmounted, err error) {
	q := Request{Mount: point, WantsRefusal: true}
	if Automounted(point) {
		if err = unmountIdle(point); errors.Is(err, unix.EBUSY) {
			return u, lcfs.E("unmount", lcfs.Busy, err)
		}
		q.Again = err == nil // otherwise the worker tries, also with fusermount3
	}
	err = c.call(ctx, "umount", q, &u)
	if q.Again && errors.Is(err, ErrNoAnswer) { // the process has ended with its last mount
		return u, nil
	}
	return u, err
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
