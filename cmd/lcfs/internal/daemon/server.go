package daemon

import (
	"context"
	"log/slog"
	"os"
	"sync"
	"time"

	"lcfs/cmd/lcfs/internal/holder"
	"lcfs/embedded"
	"lcfs/fs"
	"lcfs/pkg/client"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/rundir"
	"lcfs/pkg/wait"
)

const (
	// how long a mount may take to flush pending changes after the unmount
	flushLimit = 5 * time.Minute
	// how long an unmount waits while no server can be reached
	silenceLimit = 20 * time.Second
	// how long an unmount waits for copies of the mount to go, as those of a short command do
	copyLimit = 2500 * time.Millisecond
	// how long an unmount may take to follow the abort of a connection, as it does in 'umount -f'
	abortLimit = time.Second
	// replaces flushLimit once the process is told to stop, because service managers and shutdowns
	// kill slow processes
	stopLimit = 40 * time.Second
	// how long a mount in use may take before that to write back its memory mappings
	seizeLimit = 20 * time.Second
	// how long the process waits beyond these limits for a request that does not end
	graceLimit = 15 * time.Second
)

// Config configures the process.
type Config struct {
	// Volume holds the settings that all mounts share. The process fills in Name, Remains and
	// Holder, and keeps Masters up to date.
	Volume fs.Config
	// IdentityDir holds the machine's identity. A renewed certificate is written there.
	IdentityDir string
	// SaveKeys stores the keys of a new volume, which a mount creates if the cluster has none.
	SaveKeys func(*keys.Identity) error
	// Made is called after a mount has created the volume.
	Made func()
	// OnlyReads is called if a writable mount was requested, but this machine may only read.
	OnlyReads func()
	// BeforeMount, if not nil, is called when the volume is open, and the kernel is about to mount.
	BeforeMount func()

	Cluster *embedded.Cluster // the embedded cluster, which the server stops; nil if there is none
	DataDir string            // Cluster's directory, by which other processes find this one
	// DiscardCopy is set if Cluster only serves a mounted offsite copy. It is called once Cluster
	// has stopped.
	DiscardCopy func()

	Show   Showing           // of the first mount
	Given  map[string]string // the settings among the first mount's -o options, for a remount
	Common CommonOptions

	Point   string       // the mount point that the process was started for
	Holder  *holder.Link // keeps the mounts for this process's successor
	Version string       // of this program
	// Probe checks that a binary could take this process's place, and returns its version.
	// mounts has the options of all mounts.
	Probe func(ctx context.Context, binary *os.File) (version string, err error)

	// Explain turns a failure into the error that a person sees, in this process or in another.
	Explain func(context.Context, Failure) error
}

// Showing holds the options of one mount.
type Showing struct {
	fs.MountOptions
	ReadOnly bool `json:"read_only,omitempty"` // write nothing, not even for maintenance
	// These are as in fs.Config.
	fs.Owners
	NoSnapshots bool   `json:"no_snapshots,omitempty"`
	Subdir      string `json:"subdir,omitempty"`
}

// CommonOptions holds options of the first mount that apply to the whole process. The command of a
// further mount compares them with its own.
type CommonOptions struct {
	Zone    string `json:"zone,omitempty"`
	Metrics string `json:"metrics,omitempty"`
	Verbose bool   `json:"verbose,omitempty"`
}

// Server is the process behind one or more mounts. life.go decides when it accepts mounts and when
// it ends.
type Server struct {
	cfg     Config
	log     *slog.Logger
	told    context.Context // ends when the process is told to stop
	control *control        // nil if a successor cannot listen
	lineage string          // see State
	// Until then the process answers commands, even if it has ended.
	lingerUntil time.Time

	// attaching serialises mounting. Otherwise two mounts could both find a mount point free, or
	// both create the volume. A replacement holds it, too.
	attaching sync.Mutex

	warming sync.Map // the fs.WarmReport of each running request, by Request.ID

	mu     sync.Mutex
	life   life
	mounts map[int]*mount // the mounts that were shown and are not over, by life's number
	ended  chan struct{}  // closed when life has finished
	err    error          // the first error of a mount that ended
	// flushed holds the result of the last final flush at each mount point.
	flushed map[string]error
}

func newServer(ctx context.Context, cfg Config) *Server {
	cfg.Volume.Loops = wait.NewLoops(nil)
	return &Server{cfg: cfg, log: cfg.Volume.Log, told: ctx, mounts: map[int]*mount{}, ended: make(chan struct{}),
		flushed: map[string]error{}}
}

// Start creates the control socket. Other processes can request mounts from now on, but their
// requests wait for First. The end of ctx tells the process to stop. Start takes over cfg.Cluster,
// and stops the cluster if Start fails. A caller that does not reach Wait must call Stop.
func Start(ctx context.Context, cfg Config) (*Server, error) {
	s := newServer(ctx, cfg)
	s.attaching.Lock() // until First
	err := s.explainFailure(ctx, Hold, "", s.keepProcessNotes())
	if err == nil {
		s.control, err = s.listen(ctx)
	}
	if err != nil {
		s.stopCluster()
		return nil, err
	}
	s.startBackgroundWork(ctx)
	return s, nil
}

// restAfter is the time for which the background work goes on after all mounts have begun to rest.
const restAfter = 15 * time.Second

// startBackgroundWork starts the work in the background, which lasts until ctx ends.
func (s *Server) startBackgroundWork(ctx context.Context) {
	ctx = wait.WithLoops(ctx, s.cfg.Volume.Loops)
	go s.cfg.Volume.Loops.RestWhenIdle(ctx, restAfter, nil)
	go client.Network{}.KeepRenewed(ctx, s.cfg.Volume.Identity, s.cfg.IdentityDir, s.Masters, s.log)
	if s.cfg.Cluster == nil {
		go s.trackMasters(ctx)
	}
}

// First makes the mount that the process was started for. Requests for other mounts wait until
// First returns. If First fails, the requesting commands must start a process of their own.
func (s *Server) First(ctx context.Context, point string) error {
	defer s.attaching.Unlock()
	err := s.mount(ctx, point, s.cfg.Show)
	if err == nil {
		s.cfg.Holder.Serving()
	}
	return err
}

// Wait returns when the last mount has ended. If ctx ends first, Wait removes and flushes all
// mounts.
func (s *Server) Wait(ctx context.Context) error {
	var failed <-chan struct{}
	if s.cfg.Cluster != nil {
		failed = s.cfg.Cluster.Failed()
	}
	select {
	case <-s.ended:
	case <-ctx.Done():
		if err := s.endMounts(); err != nil {
			return err
		}
	case <-failed:
		// Leave the mounts in place, returning errors. Otherwise programs would carry on in the
		// bare directories. No successor tries again: a server ends by itself only if it cannot
		// trust its disk.
		return s.explainFailure(ctx, RunCluster, s.cfg.DataDir, s.cfg.Cluster.Err())
	}
	s.Stop()
	return s.err
}

// endMounts removes all mounts, even those in use. It returns when they are flushed, or after a
// timeout.
func (s *Server) endMounts() error {
	var away []*mount
	s.applyLifeEvent(func(l *life) {
		for _, n := range l.stop() {
			away = append(away, s.mounts[n])
		}
	})
	for _, m := range away {
		go s.forceUnmount(m)
	}
	late, watch := wait.After(seizeLimit + stopLimit + graceLimit)
	defer watch.Stop()
	select {
	case <-s.ended:
		return nil
	case <-late:
		return s.explainFailure(context.Background(), EndMounts, "", errRequest)
	}
}

// Stop stops the cluster and closes the control socket. It leaves mounts alone.
func (s *Server) Stop() {
	s.stopCluster()
	time.Sleep(time.Until(s.lingerUntil))
	if s.control != nil {
		s.control.close()
	}
}

func (s *Server) stopCluster() {
	if s.cfg.Cluster == nil {
		return
	}
	if err := s.cfg.Cluster.Stop(); err != nil {
		s.log.Error("the cluster ended badly", "err", err)
	}
	if s.cfg.DiscardCopy != nil {
		s.cfg.DiscardCopy()
	}
	s.cfg.Holder.Process().Drop(dataLock)
}

// applyLifeEvent applies an event to life, and ends the process if life has finished.
func (s *Server) applyLifeEvent(event func(*life)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	before := s.life.canEnd()
	if event(&s.life); !before && s.life.canEnd() {
		close(s.ended)
	}
}

// Masters returns the last known addresses of the masters.
func (s *Server) Masters() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, m := range s.mounts {
		return m.volume.Masters()
	}
	return s.cfg.Volume.Masters
}

// Lives reports whether the process that owns a session still runs. That may be another process on
// this machine.
func Lives(sid lcfs.SessionID) bool { return fs.Lives(rundir.Sessions(), sid) }
