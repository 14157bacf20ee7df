package mountcmd

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"strconv"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/daemon"
	"lcfs/cmd/lcfs/internal/membership"
	"lcfs/cmd/lcfs/internal/process"
	"lcfs/embedded"
	"lcfs/fs"
	"lcfs/pkg/pki"
)

// settingsNote is the holder's name for the mountSettings.
const settingsNote = "settings"

// mountSettings is what the first worker has made of its command line, its configuration and its
// working directory. Successors use only this, as all those may have changed. Workers of later
// releases read it, so it only gains fields. Paths are bytes, because JSON would change a name that
// is not UTF-8.
type mountSettings struct {
	Point       []byte            `json:"point"` // of the first mount
	IdentityDir []byte            `json:"identity_dir"`
	DataDir     []byte            `json:"data_dir,omitempty"` // only for a cluster of the mount's own
	Masters     []string          `json:"masters,omitempty"`
	Zone        string            `json:"zone,omitempty"`
	MemoryLimit int64             `json:"memory_limit,omitempty"`
	Show        daemon.Showing    `json:"show"`
	Given       map[string]string `json:"given,omitempty"`
	Metrics     string            `json:"metrics,omitempty"`
	Pprof       string            `json:"pprof,omitempty"`
	Verbose     bool              `json:"verbose,omitempty"`
}

// keepSettings gives the holder the settings of the first worker.
func (o *mountOptions) keepSettings(ctx context.Context, m *membership.Membership, log *slog.Logger) error {
	s := mountSettings{Point: []byte(o.point), IdentityDir: []byte(m.Dir), Zone: o.zone, MemoryLimit: o.limit,
		Show: o.show, Given: o.given, Metrics: o.metrics, Pprof: o.pprof, Verbose: log.Enabled(ctx, slog.LevelDebug)}
	if o.hasOwnCluster() {
		s.DataDir = []byte(o.dataDir)
	} else if s.Masters = o.masters; len(s.Masters) == 0 {
		s.Masters = m.Masters
	}
	return o.link.Process().KeepNote(settingsNote, s)
}

// load reads the keys, and checks that the mount's own cluster is still in its place: a successor
// must never create a new one.
func (s *mountSettings) load() (*membership.Membership, error) {
	m, err := membership.Load(string(s.IdentityDir))
	if err != nil || s.DataDir == nil {
		return m, err
	}
	dir := string(s.DataDir)
	master, err := pki.Load(filepath.Join(dir, "master"))
	if err == nil && (master.CID != m.Identity.CID || !embedded.Exists(dir)) {
		err = errors.New("the directory no longer holds the mount's cluster")
	}
	return m, cli.Fail("start the cluster in "+dir, err, "put the directory back")
}

// options returns the options of a first worker with these settings.
func (s *mountSettings) options() mountOptions {
	return mountOptions{point: string(s.Point), dataDir: string(s.DataDir), masters: s.Masters,
		stateDir: filepath.Dir(string(s.IdentityDir)), zone: s.Zone, limit: s.MemoryLimit, show: s.Show, given: s.Given,
		metrics: s.Metrics, pprof: s.Pprof}
}

// resume takes over the mounts of the previous worker. It reads no configuration, asks nothing and
// never touches a mount point. It goes on when it is told to stop, because only a worker that
// serves can flush and unmount.
func (o *mountOptions) resume(cmd *cobra.Command) (*daemon.Server, error) {
	var settings mountSettings
	if err := o.link.Process().ReadNote(settingsNote, &settings); err != nil {
		return nil, cli.Fail("take the mount over", err, "")
	}
	link := o.link
	*o = settings.options()
	o.link, o.shown = link, fs.NewMetrics()
	_ = cmd.Flags().Set("verbose", strconv.FormatBool(settings.Verbose)) // the value is valid
	ctx, log := cmd.Context(), process.NewLog(cmd)
	say := func(format string, args ...any) { fmt.Fprintf(cmd.ErrOrStderr(), format+"\n", args...) }
	process.Manager().ReportStopAfter(ctx, stoppingStatus)
	o.tuneRuntime()
	points, err := process.ReadFaults()
	if err != nil {
		return nil, err
	}
	m, err := settings.load()
	if err != nil {
		return nil, err
	}
	if err := points.At("takeover.start"); err != nil {
		return nil, cli.Fail("take the mount over", err, "")
	}
	var cluster *embedded.Cluster
	if o.hasOwnCluster() {
		cluster, err = embedded.Start(context.WithoutCancel(ctx), embedded.Config{Dir: o.dataDir, Log: log,
			Fault: points, Lives: daemon.Lives, Locked: true})
		if err != nil {
			return nil, cli.Fail("start the cluster in "+o.dataDir, err, "")
		}
	}
	s, err := daemon.Resume(ctx, o.config(cluster, m, log, points, say))
	if err != nil {
		return nil, cli.Fail("take the mount over", err, "")
	}
	if o.serveMetrics(log, say); o.pprof != "" {
		if err := process.ServeProfiles(o.pprof, log); err != nil {
			log.Warn("profiles are no longer served", "err", err)
		}
	}
	if ctx.Err() == nil {
		process.Manager().ReportReady("mounted at " + o.point)
	}
	return s, nil
}
