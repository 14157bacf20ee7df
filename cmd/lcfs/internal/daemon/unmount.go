package daemon

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"lcfs/fs"
	"lcfs/internal/units"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// Unmounted is the result of an unmount.
type Unmounted struct {
	Copies []Copy `json:"copies,omitempty"` // of the mount, which remain
	// Refusal says why the masters had ended the mount, if they had.
	Refusal string `json:"refusal,omitempty"`
	// Unsent has the paths of the changes that wait on this machine. It comes with an error.
	Unsent []string `json:"unsent,omitempty"`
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
	u, err := s.unmount(ctx, q)
	if !q.WantsRefusal {
		return u.Copies, err
	}
	left, hasLeft := errors.AsType[*fs.UnsentError](err)
	if hasLeft && left.Lost == nil {
		u.Unsent = left.Paths
	}
	if m == nil {
		return u, err
	}
	if refusal := m.volume.Refusal(); refusal != nil {
		var remedy string
		u.Refusal, remedy = wire.Explain(refusal)
		switch {
		case !errors.Is(err, lcfs.Fenced) && !errors.Is(err, lcfs.KindOf(refusal)):
		case hasLeft:
			err = lcfs.E("unmount", lcfs.KindOf(refusal), lcfs.WithRemedy(
				&fs.UnsentError{Paths: left.Paths, Why: refusal, Lost: left.Lost}, "%s", remedy))
		default: // the flush repeats the refusal for each part
			err = lcfs.Errorf("unmount", lcfs.KindOf(refusal), "the last changes are lost: %s", u.Refusal).
				WithRemedy("%s", remedy)
		}
	}
	return u, err
}

// unmount returns when everything is flushed, or when the servers have been unreachable for
// silenceLimit. In that case the process keeps trying.
//
// The kernel releases a filesystem only with its last mount. If copies of the mount remain, unmount
// syncs the volume and returns them. The process goes on serving the copies.
func (s *Server) unmount(ctx context.Context, q Request) (u Unmounted, err error) {
	m, err := s.liveMountAt(q.Mount)
	if q.Again && (err != nil || !m.isAtMountPoint()) { // the previous worker has unmounted, and then died
		m, err = s.newestMountAt(q.Mount)
	}
	if m == nil {
		return u, err
	}
	began := time.Now()
	answered := began
	unmounted, synced := make(chan error, 1), make(chan error, 1)
	if !q.Again || m.isAtMountPoint() {
		if !q.Force {
			if answered, err = m.checkRoom(ctx); err != nil {
				return u, err
			}
		}
		began = time.Now()
		go func() { unmounted <- m.kernel.Unmount() }()
	}
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for {
		select {
		case <-m.gone:
			return Unmounted{}, m.err
		case err := <-unmounted:
			if err != nil {
				return Unmounted{}, err
			}
			synced = nil // no copy is left, so the final flush decides
		case err := <-synced:
			return u, err
		case now := <-tick.C:
			if u.Copies == nil && synced != nil && now.Sub(began) > copyLimit {
				if u.Copies = m.copiesLeft(); u.Copies != nil {
					go func(done chan<- error) { done <- m.volume.Sync(ctx) }(synced)
				}
			}
			if err = m.volume.CutOff(); err == nil {
				answered = now
			} else if now.Sub(answered) > silenceLimit {
				u.Unsent, err = m.explainSilence(ctx, err, began.Add(flushLimit))
				return u, err
			}
		}
	}
}

// checkRoom flushes a mount before its unmount, and fails if changes wait for room. It does not
// wait for servers that are cut off, and returns the time at which they last answered.
func (m *mount) checkRoom(ctx context.Context) (answered time.Time, err error) {
	const patience = 3 * time.Second // a flush on a full cluster makes no progress either
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	checked := make(chan error, 1)
	go func() { checked <- m.volume.CheckRoom(ctx) }()
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for answered = time.Now(); time.Since(answered) < patience; {
		select {
		case err := <-checked:
			return time.Now(), lcfs.WithRemedy(err, "make room and try again, or add --force: "+
				"then this machine keeps them, and the next mount saves them in lost+found")
		case now := <-tick.C:
			if m.volume.CutOff() == nil {
				answered = now
			}
		}
	}
	return answered, nil
}

// explainSilence returns the error of an unmount whose servers do not answer, and the paths of the
// changes that this machine keeps. The process tries to send them until the time end.
func (m *mount) explainSilence(ctx context.Context, cutOff error, end time.Time) (paths []string, err error) {
	tries := fmt.Sprintf("process %d tries until %s", os.Getpid(), end.Format(time.TimeOnly))
	if paths, err = m.volume.KeepUnsent(ctx); err == nil && len(paths) > 0 {
		return paths, lcfs.Errorf("unmount", lcfs.Unavailable, "%w: %s; this machine keeps the changes of %s, and if "+
			"they do not arrive, the next mount saves them in lost+found", errors.Unwrap(cutOff), tries,
			units.Count(len(paths), "file"))
	}
	if err != nil {
		tries = fmt.Sprintf("this machine cannot keep them (%v), so %s", err, tries)
	}
	return nil, lcfs.Errorf("unmount", lcfs.Unavailable, "%w: %s, and then gives these changes up, as it does after "+
		"'kill %d'", errors.Unwrap(cutOff), tries, os.Getpid())
}

// copiesLeft lists the copies of a mount that has left its own mount point, and nil before that.
func (m *mount) copiesLeft() []Copy {
	copies := findCopies(m.kernel.Device())
	if slices.Contains(copies, Copy{Point: m.point}) {
		return nil
	}
	return copies
}

// Unmount removes the process's mount at point, and returns when its changes are flushed.
// Kind Busy: a program uses the mount. Without force, the mount stays while changes wait for room.
//
// While autofs unmounts an idle mount, it lets only the processes that its daemon has started
// through the mount point. The worker would wait there for the end of this very command. So the
// caller unmounts an automount itself, and the worker only flushes.
func (c *Client) Unmount(ctx context.Context, point string, force bool) (u Unmounted, err error) {
	q := Request{Mount: point, WantsRefusal: true, Force: force}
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
