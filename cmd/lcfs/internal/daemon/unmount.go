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
	"lcfs/pkg/lcfs"
	"lcfs/pkg/units"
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

// UnmarshalJSON also reads the bare list of copies that an old process sends. Its mount must be
// unmounted before an upgrade.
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
			refused := *left
			refused.Why = refusal
			err = lcfs.E("unmount", lcfs.KindOf(refusal), lcfs.WithRemedy(&refused, "%s", remedy))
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
		var waiting []string
		waiting, answered = flushFirst(ctx, m.volume)
		if refused, err := m.refuseUnmount(ctx, waiting, q.Force); err != nil {
			return refused, err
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
			} else if now.Sub(answered) > silenceLimit && now.Sub(began) > copyLimit {
				return m.explainSilence(ctx, u, err, began.Add(flushLimit))
			}
		}
	}
}

// flusher is the part of fs.Volume that flushFirst uses.
type flusher interface {
	FlushUnlessFull(context.Context) []string
	CutOff() error
	CheckHealth() error
}

// flushFirst flushes a mount before its unmount, and returns the paths of the changes that wait for
// room, and the time at which the servers last answered. It leaves a slow flush to the unmount.
func flushFirst(ctx context.Context, v flusher) (waiting []string, answered time.Time) {
	const patience = 5 * time.Second // with silent servers; on a full cluster, the flush needs longer
	ctx, cancel := context.WithTimeout(ctx, silenceLimit)
	defer cancel()
	flushed := make(chan []string, 1)
	go func() { flushed <- v.FlushUnlessFull(ctx) }()
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for answered = time.Now(); ctx.Err() == nil && (time.Since(answered) < patience || v.CheckHealth() == nil); {
		select {
		case waiting = <-flushed:
			return waiting, time.Now()
		case now := <-tick.C:
			if v.CutOff() == nil {
				answered = now
			}
		}
	}
	return nil, answered
}

// refuseUnmount returns an error if the mount has to stay: without force for the changes that wait
// for room, and with force for the changes that the local disk cannot take.
func (m *mount) refuseUnmount(ctx context.Context, waiting []string, force bool) (Unmounted, error) {
	if force {
		if paths, err := m.volume.TryKeepUnsent(ctx); err != nil {
			return Unmounted{Unsent: paths}, lcfs.Errorf("unmount", lcfs.NoSpace,
				"the mount stays, because this machine cannot keep the changes of %s (%v)", units.Count(len(paths), "file"),
				err).WithRemedy("make room on that disk, or remove the changed files, and try again")
		}
	} else if len(waiting) > 0 {
		return Unmounted{Unsent: waiting}, lcfs.Errorf("unmount", lcfs.NoSpace, "changes of %s wait in memory for room",
			units.Count(len(waiting), "file")).WithRemedy("make room and try again, or run 'lcfs umount --force': " +
			"then this machine keeps them, and the next mount saves them in lost+found")
	}
	return Unmounted{}, nil
}

// explainSilence returns the result of an unmount whose servers do not answer. Without copies of
// the mount, the process tries to send the changes until the time end.
func (m *mount) explainSilence(ctx context.Context, u Unmounted, cutOff error, end time.Time) (Unmounted, error) {
	tries := fmt.Sprintf("tries until %s", end.Format(time.TimeOnly))
	if u.Copies != nil {
		tries = "goes on trying while it serves the copies of the mount"
	} else if paths, err := m.volume.KeepUnsent(ctx); err != nil {
		tries += fmt.Sprintf(", and then loses these changes unless you make room for them on this machine (%v)", err)
	} else if u.Unsent = paths; len(paths) > 0 {
		tries += fmt.Sprintf("; this machine keeps the changes of %s, and if they do not arrive, "+
			"the next mount saves them in lost+found", units.Count(len(paths), "file"))
	}
	return u, lcfs.Errorf("unmount", lcfs.Unavailable, "%w: process %d %s", errors.Unwrap(cutOff), os.Getpid(), tries)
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
// With force, it stays only if the local disk cannot take them.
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
