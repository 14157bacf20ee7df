package daemon

import (
	"context"
	"crypto/rand"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"lcfs/cmd/lcfs/internal/holder"
	"lcfs/fs"
	"lcfs/internal/handover"
	"lcfs/pkg/wait"
)

// The names under which the holder keeps the items of this package.
const (
	lineageNote = "lineage"  // State.Lineage
	mastersNote = "masters"  // the last known addresses of the masters
	dataLock    = "data-dir" // the lock on the embedded cluster's directory
	mountNote   = "mount"    // a description, on the shelf of each mount
)

const (
	// how often the holder learns of new addresses of the masters
	mastersInterval = 5 * time.Second
	// after so many failed starts, a worker gives up the mounts that it cannot resume, and serves
	// the rest
	abandonAfter = 5
	// how long a worker that has found a mount unmounted stays for the command that has asked for
	// it
	lingerLimit = time.Second
)

// description is what a worker must know to resume a mount. It only gains fields.
type description struct {
	Point  []byte  `json:"point"` // no string: JSON would change a name that is not UTF-8
	Show   Showing `json:"show"`
	Device string  `json:"device,omitempty"` // "" until the kernel shows the mount

	Takeovers int       `json:"takeovers,omitempty"`
	Last      time.Time `json:"last,omitzero"`     // Takeover.At of the last one
	Crashes   []int64   `json:"crashes,omitempty"` // those of the last hour, in Unix seconds
}

// recordTakeover records a takeover, and returns its reason. Several workers may try the same
// takeover.
func (d *description) recordTakeover(t *holder.Takeover) handover.Reason {
	const mostCrashes = 1000
	crash := t.Death != ""
	if !d.Last.Equal(t.At) {
		d.Takeovers, d.Last = d.Takeovers+1, t.At
		d.Crashes = slices.DeleteFunc(d.Crashes, func(at int64) bool { return t.At.Sub(time.Unix(at, 0)) > time.Hour })
		if crash && len(d.Crashes) < mostCrashes {
			d.Crashes = append(d.Crashes, t.At.Unix())
		}
	}
	why := handover.Reason{At: t.At, Count: d.Takeovers, Crash: crash, Crashes: len(d.Crashes), Fault: t.Fault,
		Text: t.Death}
	if r := replacementOf(t); t.Rejection != "" { // the masters get the text, and the rejection may name files
		why.Text = "version " + r.To + " did not start, " + r.From + " goes on"
	} else if !crash {
		why.Text = "version " + r.From + " to " + r.To
	}
	return why
}

// keepProcessNotes gives the holder what the successors of the first worker need beside the mounts.
func (s *Server) keepProcessNotes() error {
	shelf := s.cfg.Holder.Process()
	s.lineage = rand.Text()
	err := errors.Join(shelf.KeepNote(lineageNote, s.lineage), shelf.KeepNote(mastersNote, s.Masters()))
	if s.cfg.Cluster != nil {
		// The directory stays locked during a pause, so that no other command starts the cluster.
		err = errors.Join(err, shelf.Keep(dataLock, int(s.cfg.Cluster.Lock().Fd())))
	}
	return err
}

// trackMasters keeps the holder's note up to date, until ctx ends: a mount may outlive all masters
// that it has started with.
func (s *Server) trackMasters(ctx context.Context) {
	tick := wait.LoopsOf(ctx).NewTicker(mastersInterval)
	defer tick.Stop()
	var kept []string
	for {
		if now := s.Masters(); !slices.Equal(now, kept) && s.cfg.Holder.Process().KeepNote(mastersNote, now) == nil {
			kept = now
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// Resume is Start and First for a successor: it takes over all mounts that the holder keeps, and
// tells the holder that it serves. It touches no mount point before that. After an error the
// process must exit without stopping anything, so that the next worker finds all as it was.
func Resume(ctx context.Context, cfg Config) (*Server, error) {
	s, shelf := newServer(ctx, cfg), cfg.Holder.Process()
	err := shelf.ReadNote(lineageNote, &s.lineage)
	if err == nil && cfg.Cluster == nil {
		s.cfg.Volume.Masters = nil // the decoder must not write into the caller's slice
		err = shelf.ReadNote(mastersNote, &s.cfg.Volume.Masters)
	}
	if err != nil {
		return nil, err
	}
	mounts, ended, err := s.resumeMounts(ctx)
	if err != nil {
		return nil, err
	}
	cfg.Holder.Serving()
	for shelf, d := range ended {
		shelf.Clear()
		detachHalfMade(d)
	}
	s.admitResumedMounts(mounts)
	if s.control, err = s.listen(ctx); err != nil {
		s.log.Error("commands cannot reach this process; unmount with umount(8)", "err", err)
	}
	s.startBackgroundWork(ctx)
	return s, nil
}

// resumeMounts returns the mounts that go on, and those that need no worker any more.
func (s *Server) resumeMounts(ctx context.Context) (mounts []*mount, ended map[holder.Shelf]description, err error) {
	t := s.cfg.Holder.Greeting.Takeover
	ended, failed := map[holder.Shelf]description{}, map[holder.Shelf]description{}
	for _, shelf := range s.cfg.Holder.Mounts() {
		var d description
		m, e := s.resumeMount(shelf, &d)
		switch {
		case e == nil:
			mounts = append(mounts, m)
		case errors.Is(e, fs.ErrNotMounted):
			ended[shelf] = d
		case errors.Is(e, handover.ErrPartial): // no later try would succeed
			ended[shelf], s.err = d, s.explainFailure(ctx, TakeOver, string(d.Point), e)
			s.log.Error("giving up a mount; programs there get errors", "err", s.err)
		default:
			failed[shelf], err = d, s.explainFailure(ctx, TakeOver, string(d.Point), e)
		}
		if !slices.ContainsFunc(listPlaces("fuse.lcfs"), func(p place) bool { return p.device == d.Device }) {
			s.lingerUntil = time.Now().Add(lingerLimit)
		}
	}
	if err != nil && (len(mounts) == 0 || t.FailedStarts < abandonAfter) {
		return nil, nil, err
	}
	if err != nil {
		s.log.Error("giving up mounts that cannot be taken over; programs there get errors", "mounts", len(failed),
			"err", err)
	}
	maps.Copy(ended, failed)
	return mounts, ended, nil
}

func (s *Server) resumeMount(shelf holder.Shelf, d *description) (*mount, error) {
	if err := shelf.ReadNote(mountNote, d); err != nil {
		return nil, err
	}
	why, point := d.recordTakeover(s.cfg.Holder.Greeting.Takeover), string(d.Point)
	cfg := s.volumeConfig(point, d.Show)
	cfg.Holder = shelf
	volume, kernel, err := fs.Resume(cfg, why)
	if err != nil {
		return nil, err
	}
	m := &mount{point: point, how: d.Show, volume: volume, kernel: kernel, shelf: shelf, gone: make(chan struct{})}
	s.keepMountNotes(m, *d)
	return m, nil
}

// keepMountNotes completes the holder's notes on a mount that the kernel shows. A successor can do
// without them, so a failure does not end the mount.
func (s *Server) keepMountNotes(m *mount, d description) {
	d.Device = m.kernel.Device()
	_, connection, _ := strings.Cut(d.Device, ":")
	if err := errors.Join(m.shelf.KeepNote(mountNote, d),
		m.shelf.KeepAbortFile("/sys/fs/fuse/connections/"+connection+"/abort")); err != nil {
		s.log.Warn("the holder has not taken a note", "mount", m.point, "err", err)
	}
}

// admitResumedMounts enters resumed mounts into life. Without any, the process ends.
func (s *Server) admitResumedMounts(mounts []*mount) {
	s.applyLifeEvent(func(l *life) {
		for _, m := range mounts {
			n, _ := l.acceptMount() // nothing has told life to stop yet
			s.mounts[n] = m
			l.noteShown(n)
			go s.awaitEndAndFlush(n, m)
		}
		if len(mounts) == 0 {
			l.stop()
		}
	})
}

// detachHalfMade removes a mount that the previous worker died in making. Its connection is closed
// by now.
func detachHalfMade(d description) {
	if point := string(d.Point); d.Device == "" && slices.Contains(Places(), point) {
		detachIfDead(point)
	}
}

// detachIfDead removes the mount at point if its connection has ended, and reports whether it did.
// The kernel answers for such a mount at once. Any other mount may hang, as during a takeover.
func detachIfDead(point string) bool {
	late, watch := wait.After(2 * time.Second)
	defer watch.Stop()
	answer := make(chan error, 1)
	go func() { answer <- unix.Statfs(point, &unix.Statfs_t{}) }()
	select {
	case err := <-answer:
		// ECONNABORTED: the connection has ended during the call
		return (errors.Is(err, unix.ENOTCONN) || errors.Is(err, unix.ECONNABORTED)) && fs.Detach(point) == nil
	case <-late:
		return false
	}
}
