package daemon

import (
	"cmp"
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"lcfs/cmd/lcfs/internal/holder"
	"lcfs/fs"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/rundir"
	"lcfs/pkg/wait"
	"lcfs/pkg/wire"
)

// mount is one kernel mount of the volume.
type mount struct {
	point  string
	how    Showing
	volume *fs.Volume
	kernel *fs.Mount
	shelf  holder.Shelf
	seized sync.Once
	gone   chan struct{} // closed when the final flush has ended
	err    error         // valid once gone is closed
	// the kernel has ended the mount without an unmount; valid once gone is closed
	aborted bool
}

// explainRemovedTop replaces the error of a call if the directory of --subdir is gone.
func (m *mount) explainRemovedTop(ctx context.Context, err error) error {
	if lcfs.KindOf(err) != lcfs.Stale || m.how.Subdir == "" {
		return err
	}
	if _, e := m.volume.Files().GetAttr(ctx, m.volume.TopIno()); lcfs.KindOf(e) != lcfs.Stale {
		return err
	}
	return lcfs.Errorf("find file", lcfs.Stale, "the mount's directory %q was removed", m.how.Subdir).
		WithRemedy("unmount it, then mount it again")
}

// attachWithOptions calls attach with the options of the request.
func (s *Server) attachWithOptions(ctx context.Context, q Request) (any, error) {
	if q.Show == nil {
		return nil, lcfs.Errorf("mount", lcfs.Invalid, "the request has no mount options")
	}
	return nil, s.attach(ctx, q, *q.Show)
}

// guessOptions returns the options for the call "mount", with which commands up to 0.6 send none.
// Such a command may have --allow-other=false, so the mount admits other users only if both the
// default and the first mount do.
func guessOptions(first Showing) Showing {
	return Showing{MountOptions: fs.MountOptions{Others: first.Others && os.Geteuid() == 0}}
}

// attach adds a mount at the request of another process.
func (s *Server) attach(ctx context.Context, q Request, how Showing) error {
	point := q.Mount
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.told, cancel)()
	s.attaching.Lock()
	defer s.attaching.Unlock()
	if _, err := s.liveMountAt(point); err == nil && q.Again {
		return nil // the previous worker has died before its answer
	}
	if Mounted(point) {
		return lcfs.E("mount", lcfs.Exist, errTaken)
	}
	if Automounted(point) {
		// The kernel admits only processes that the autofs daemon has started. This one would hang.
		return lcfs.Errorf("mount", lcfs.Unsupported,
			"the mount point is an automount (autofs), but another mount of the same cluster runs already")
	}
	return s.mount(ctx, point, how)
}

// mount adds a mount. It fails with kind Busy if the process is ending. The caller holds attaching.
func (s *Server) mount(ctx context.Context, point string, how Showing) error {
	ending := lcfs.Errorf("mount", lcfs.Busy, "the process is ending")
	var n int
	var taken bool
	s.applyLifeEvent(func(l *life) { n, taken = l.acceptMount() })
	if !taken {
		return ending
	}
	shelf := s.cfg.Holder.NewMount()
	m, err := s.openAndMount(ctx, shelf, point, how)
	if err != nil {
		shelf.Clear()
		s.applyLifeEvent(func(l *life) { l.noteFinished(n) })
		if s.told.Err() != nil {
			return ending
		}
		return err
	}
	stays := false
	s.applyLifeEvent(func(l *life) {
		s.mounts[n] = m
		stays = l.noteShown(n)
	})
	go s.awaitEndAndFlush(n, m)
	if !stays {
		s.forceUnmount(m)
		return ending
	}
	return nil
}

// openAndMount opens another instance of the volume and mounts it at point.
func (s *Server) openAndMount(ctx context.Context, shelf holder.Shelf, point string, how Showing) (*mount, error) {
	explain := func(step Step, err error) error {
		return s.cfg.Explain(ctx, Failure{Step: step, At: point, Show: how, Masters: s.Masters(), Err: err})
	}
	d := description{Point: []byte(point), Show: how}
	if err := shelf.KeepNote(mountNote, d); err != nil {
		return nil, explain(Hold, err)
	}
	volume, err := s.openVolume(ctx, shelf, point, how)
	if err != nil {
		return nil, explain(OpenVolume, err)
	}
	if s.cfg.BeforeMount != nil {
		s.cfg.BeforeMount()
	}
	bare, err := lockMountPoint(point)
	if err != nil {
		return nil, explain(TakePlace, errors.Join(err, volume.Close(ctx)))
	}
	restoreMode := bare.allowWriting()
	kernel, err := volume.MountWith(point, how.MountOptions)
	if err := restoreMode(); err != nil {
		s.log.Warn("the mount point will take files while nothing is mounted", "mount", point, "err", err)
	}
	bare.unlock()
	if err != nil {
		return nil, explain(Mount, errors.Join(err, volume.Close(ctx)))
	}
	m := &mount{point: point, how: how, volume: volume, kernel: kernel, shelf: shelf, gone: make(chan struct{})}
	s.keepMountNotes(m, d)
	return m, nil
}

// volumeConfig returns the settings of the volume behind one mount.
func (s *Server) volumeConfig(point string, how Showing) fs.Config {
	cfg := s.cfg.Volume
	cfg.Masters, cfg.Name, cfg.ReadOnly, cfg.NoSnapshots = s.Masters(), point, how.ReadOnly, how.NoSnapshots
	cfg.IsPerson, cfg.MapUsers, cfg.MapGroups, cfg.Subdir = how.IsPerson, how.MapUsers, how.MapGroups, how.Subdir
	cfg.Remains = filepath.Join(rundir.Sessions(), cfg.Identity.CID.String())
	return cfg
}

// openVolume opens the volume, and creates it first if the cluster is new.
func (s *Server) openVolume(ctx context.Context, shelf holder.Shelf, point string, how Showing) (*fs.Volume, error) {
	const limit = time.Minute // the other mounts may have died together with all masters
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	cfg := s.volumeConfig(point, how)
	held := cfg
	held.Holder = shelf
	volume, err := fs.Open(ctx, held)
	if err == nil && volume.OnlyReads() && !how.ReadOnly {
		s.cfg.OnlyReads()
	}
	if lcfs.KindOf(err) != lcfs.NotFound || how.ReadOnly {
		return volume, err
	}
	if err := fs.Format(ctx, cfg, s.cfg.SaveKeys); err != nil {
		return nil, err
	}
	s.cfg.Made()
	return fs.Open(ctx, held)
}

// awaitEndAndFlush waits until the kernel has ended a mount, for any reason, and flushes its
// pending changes.
func (s *Server) awaitEndAndFlush(n int, m *mount) {
	m.kernel.Wait()
	s.applyLifeEvent(func(l *life) { l.noteReleased(n) })
	var abort error
	if m.aborted = m.removeAborted(); m.aborted {
		abort = s.explainFailure(context.Background(), Serve, m.point, errAborted)
		s.log.Error("the kernel has aborted the mount's connection; programs there get errors", "mount", m.point)
	}
	ctx, cancel := s.limitLastFlush()
	defer cancel()
	m.err = addLostStores(m.volume.Close(ctx), m.kernel.LostStores())
	m.shelf.Clear()
	err := s.explainFailure(ctx, Flush, m.point, m.err)
	s.applyLifeEvent(func(l *life) {
		delete(s.mounts, n)
		s.flushed[m.point] = m.err
		s.err = cmp.Or(s.err, err, abort)
		l.noteFinished(n)
	})
	close(m.gone)
}

// addLostStores returns one error for a final flush and the write-back of mappings before it. Each
// may be nil. The news that changes are kept must not hide the lost stores.
func addLostStores(flush, stores error) error {
	if flush == nil || stores == nil {
		return cmp.Or(flush, stores)
	}
	lost, _ := wire.Explain(stores)
	why, remedy := wire.Explain(flush)
	return lcfs.Errorf("flush", lcfs.KindOf(flush), "%s, and these stores are lost; besides, %s", lost, why).
		WithRemedy("%s", cmp.Or(remedy, "see the log"))
}

// limitLastFlush returns a context at whose end a mount gives up its pending changes.
func (s *Server) limitLastFlush() (context.Context, context.CancelFunc) {
	ctx, cancel := wait.WithTimeout(context.Background(), flushLimit)
	go func() {
		select {
		case <-s.told.Done():
			defer wait.AfterFunc(stopLimit, cancel).Stop()
			<-ctx.Done()
		case <-ctx.Done():
		}
	}()
	return ctx, cancel
}

// removeAborted removes a mount that has stayed at its mount point after the end of its connection,
// and reports whether there was one. The connection itself does not tell an abort from an unmount.
func (m *mount) removeAborted() bool {
	const poll = 10 * time.Millisecond
	for end := time.Now().Add(abortLimit); m.isAtMountPoint(); time.Sleep(poll) {
		if time.Now().After(end) {
			return detachIfDead(m.point) // the next mount there may have got the same device number
		}
	}
	return false
}

// forceUnmount takes a mount away from the programs that use it.
func (s *Server) forceUnmount(m *mount) {
	m.seized.Do(func() {
		// the write-back of mappings may wait for the servers until the process is killed
		defer wait.AfterFunc(fs.KeepUnsentAfter, func() { _, _ = m.volume.KeepUnsent(context.Background()) }).Stop()
		if m.kernel.Seize(seizeLimit) {
			s.log.Warn("programs still used the mount; they get errors from now on", "mount", m.point)
		}
	})
}

// liveMountAt returns the newest mount at point. Programs may still use older, detached mounts
// there.
func (s *Server) liveMountAt(point string) (*mount, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for n := s.life.last; n > 0; n-- {
		if m := s.mounts[n]; m != nil && m.point == point && s.life.mounts[n] == shown {
			return m, nil
		}
	}
	return nil, lcfs.Errorf("find mount", lcfs.NotFound, "nothing mounted at %s", point)
}

// newestMountAt returns the newest mount at point in any phase, or else the result of its final
// flush.
func (s *Server) newestMountAt(point string) (*mount, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for n := s.life.last; n > 0; n-- {
		if m := s.mounts[n]; m != nil && m.point == point {
			return m, nil
		}
	}
	return nil, s.flushed[point]
}

// isAtMountPoint reports whether the mount is at its mount point.
func (m *mount) isAtMountPoint() bool {
	return slices.ContainsFunc(listPlaces("fuse.lcfs"),
		func(p place) bool { return p.point == m.point && p.device == m.kernel.Device() })
}
