package mountcmd

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/daemon"
	"lcfs/cmd/lcfs/internal/holder"
	"lcfs/cmd/lcfs/internal/membership"
	"lcfs/cmd/lcfs/internal/process"
	"lcfs/cmd/lcfs/internal/settings"
	"lcfs/embedded"
	"lcfs/fs"
	"lcfs/internal/keydir"
	"lcfs/pkg/fault"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/pkg/plainhttp"
	"lcfs/pkg/tally"
	"lcfs/pkg/units"
	"lcfs/pkg/wait"
)

// stoppingStatus is the status line of a mount that was told to stop.
const stoppingStatus = "flushing written data to the servers"

// worker is the process that serves mounts, as the first one of its holder or as a successor.
type worker struct {
	mountSettings
	cmd      *cobra.Command
	link     *holder.Link
	log      *slog.Logger
	faults   *fault.Set
	counters *fs.Metrics
	messages io.Writer      // for the person who has mounted
	fallback fs.Fallback    // nil without --offsite
	copyKey  *keys.Identity // opens a mounted copy
	key      *keys.Identity // of the membership; see loadKey
	openKey  keyOpener
}

// newWorker prepares this process to serve mounts with the settings s.
func newWorker(cmd *cobra.Command, link *holder.Link, s mountSettings) (w *worker, err error) {
	_ = cmd.Flags().Set("verbose", strconv.FormatBool(s.Verbose)) // the value is valid
	w = &worker{mountSettings: s, cmd: cmd, link: link, log: process.NewLog(cmd), counters: fs.NewMetrics(),
		messages: cmd.ErrOrStderr()}
	process.Manager().ReportStopAfter(cmd.Context(), stoppingStatus)
	process.LimitHeap(s.MemoryLimit)
	if os.Getenv("GOMAXPROCS") == "" {
		// a kernel request must get a processor at once, even while other goroutines seal data
		runtime.GOMAXPROCS(runtime.GOMAXPROCS(0) + 2)
	}
	w.faults, err = process.ReadFaults()
	return w, cmp.Or(err, w.openOffsite())
}

func (w *worker) say(format string, args ...any) {
	fmt.Fprintln(w.messages, cli.NameVolume(fmt.Sprintf(format, args...), w.Volume))
}

// serveForStarter is the first worker of a mount in the background. The typed command has made the
// checks, and waits at readyFD for the outcome.
func serveForStarter(cmd *cobra.Command, link *holder.Link, readyFD int) error {
	unix.CloseOnExec(readyFD)
	starter := os.NewFile(uintptr(readyFD), "ready")
	s, err := decodeSettings(cmd.InOrStdin())
	if err == nil {
		err = serveFirstMount(cmd, link, s, askStarter(starter, cmd.InOrStdin()), starter)
	}
	if err != nil {
		fmt.Fprintln(starter, failedMark+cli.NameVolume(cli.OneLine(err), s.Volume))
	}
	return err
}

// serveFirstMount mounts, and returns when the last mount of this process has ended. starter is the
// pipe to the typed command, or nil in the foreground.
func serveFirstMount(cmd *cobra.Command, link *holder.Link, checked mountSettings, openKey keyOpener,
	starter *os.File) error {
	if checked.MemoryLimit == 0 { // only here: the typed command may be in another control group
		checked.MemoryLimit = process.LimitForSmallCgroup(process.CgroupLimit())
	}
	w, err := newWorker(cmd, link, checked)
	if err == nil && w.Pprof != "" {
		err = process.ServeProfiles(w.Pprof, w.log)
	}
	if err != nil {
		return err
	}
	if w.openKey = openKey; starter != nil {
		w.messages = starter
	}
	s, err := w.startOrHold(cmd.Context())
	switch {
	case errors.Is(err, errReleased):
		return nil
	case errors.Is(err, errAttached):
		w.say("mounted at %s by the process that uses %s already", w.point, w.dataDir)
		if starter != nil {
			fmt.Fprintln(starter, readyLine)
		}
		return nil
	case err != nil:
		return err
	}
	if err := s.Resumable(); err != nil {
		w.say("lcfs: this mount would not survive a crash or an upgrade: %v", err)
	}
	w.warnOfRequestTimeout()
	w.serveMetrics()
	if starter != nil {
		if err := detachFromShell(); err != nil {
			w.log.Warn("cannot leave the shell that has started this", "err", err)
		}
		fmt.Fprintln(starter, readyLine)
		starter.Close()
	} else {
		w.say("mounted at %s", w.point)
		process.Manager().ReportReady("mounted at " + w.point)
	}
	return s.Wait(cmd.Context())
}

// serveAsSuccessor takes over the mounts of the previous worker, and returns when the last one has
// ended.
func serveAsSuccessor(cmd *cobra.Command, link *holder.Link) error {
	s, err := takeOverMounts(cmd, link)
	if err != nil {
		link.Failed(cli.OneLine(err))
		return err
	}
	err = s.Wait(cmd.Context())
	link.End()
	return err
}

// takeOverMounts reads no configuration, asks nothing and never touches a mount point. It goes on
// when it is told to stop, because only a worker that serves can flush and unmount.
func takeOverMounts(cmd *cobra.Command, link *holder.Link) (*daemon.Server, error) {
	const what = "take the mount over"
	var note json.RawMessage
	if err := link.Process().ReadNote(settingsNote, &note); err != nil {
		return nil, cli.Fail(what, err, "")
	}
	kept, err := decodeSettings(bytes.NewReader(note))
	if err != nil {
		return nil, err
	}
	w, err := newWorker(cmd, link, kept)
	if err != nil {
		return nil, err
	}
	w.openKey = w.inheritKey
	m, err := w.loadMembership()
	if err == nil {
		err = w.loadKey(cmd.Context(), m)
	}
	if err != nil {
		return nil, err
	}
	if err := w.faults.At("takeover.start"); err != nil {
		return nil, cli.Fail(what, err, "")
	}
	ctx := cmd.Context()
	var cluster *embedded.Cluster
	if w.hasOwnCluster() {
		cluster, err = embedded.Start(context.WithoutCancel(ctx), embedded.Config{Dir: w.dataDir, Log: w.log,
			Fault: w.faults, Lives: daemon.Lives, Locked: true})
		if err != nil {
			return nil, cli.Fail("start the cluster in "+w.dataDir, err, "")
		}
		m.KeepLocation(w.dataDir) // the previous worker's release may keep no such record
	}
	s, err := daemon.Resume(ctx, w.daemonConfig(cluster, m))
	if err != nil {
		return nil, cli.Fail(what, err, "")
	}
	if w.serveMetrics(); w.Pprof != "" {
		if err := process.ServeProfiles(w.Pprof, w.log); err != nil {
			w.log.Warn("profiles are no longer served", "err", err)
		}
	}
	if ctx.Err() == nil {
		process.Manager().ReportReady("mounted at " + w.point)
	}
	return s, nil
}

// startOrHold calls startWhenMastersAnswer. If another process makes the mount, a service must stay
// alive all the same, because systemd takes the end of the process for the end of the mount. So the
// service holds that mount, and mounts again when the other process stops or dies.
func (w *worker) startOrHold(ctx context.Context) (*daemon.Server, error) {
	s, err := w.startWhenMastersAnswer(ctx)
	for process.Manager() != nil && errors.Is(err, errAttached) {
		w.say("mounted at %s by the process that uses %s already", w.point, w.dataDir)
		process.Manager().ReportReady("mounted at " + w.point + " by another process")
		if err := w.holdMount(ctx); err != nil {
			return nil, err
		}
		w.say("the process that used %s has ended, or has lost this mount: mounting again", w.dataDir)
		daemon.RemoveDead(ctx, w.point)
		if s, err = w.startWhenMastersAnswer(ctx); err != nil && ctx.Err() != nil {
			return nil, errReleased // systemd stops both services
		}
	}
	return s, err
}

// startWhenMastersAnswer calls startServer, and retries for the time of --wait while no master
// answers.
func (w *worker) startWhenMastersAnswer(ctx context.Context) (*daemon.Server, error) {
	const pause = time.Second
	for began, told := time.Now(), false; ; told = true {
		s, err := w.startServer(ctx)
		if err == nil {
			return s, nil
		}
		// no retry with --join: a token works only once
		if lcfs.KindOf(err) != lcfs.Unavailable || len(w.Masters) == 0 || w.Join != "" || time.Since(began) >= w.Wait {
			return nil, w.suggestMove(err)
		}
		if !told {
			w.say("no master answers yet, trying for %s (--wait): %s", units.Duration(w.Wait), cli.Reason(err))
		}
		process.Manager().AskForTime("waiting for a master that answers")
		if wait.Sleep(ctx, pause) != nil {
			return nil, err
		}
	}
}

// startServer finds or starts the cluster, and makes the first mount.
func (w *worker) startServer(ctx context.Context) (*daemon.Server, error) {
	var cluster *embedded.Cluster
	var m *membership.Membership
	var err error
	if w.hasOwnCluster() {
		cluster, m, err = w.startCluster(ctx)
	} else {
		m, err = w.joinOrFindMembership(ctx)
	}
	if err != nil {
		return nil, err
	}
	var note json.RawMessage
	if err = w.applyOwners(m); err == nil {
		note, err = w.forSuccessors(m).encode()
	}
	if err == nil {
		err = w.link.Process().KeepNote(settingsNote, note)
	}
	if err == nil {
		err = w.loadKey(ctx, m)
	}
	if err != nil {
		if cluster != nil {
			err = errors.Join(err, cluster.Stop())
		}
		return nil, cli.Fail("give the mount to its holder", err, "")
	}
	s, err := daemon.Start(ctx, w.daemonConfig(cluster, m))
	if err != nil {
		return nil, err
	}
	unsent, _ := fs.ListUnsent(filepath.Join(m.Dir, keydir.UnsentDir)) // the volume logs an error
	if err := s.First(ctx, w.point); err != nil {
		s.Stop()
		return nil, cli.Fail("mount at "+w.point, err, "mount again")
	}
	if m.HasJoined() || cluster != nil {
		// for the next start, when the first master may be away, and for Go programs
		if err := m.SaveMasters(s.Masters()); err != nil {
			w.log.Warn("the masters' addresses are not saved", "err", err)
		}
	}
	if len(unsent) > 0 {
		w.say("lcfs: an earlier mount could not send its last changes; a writable mount saves them in lost+found, " +
			"and 'lcfs status' says where")
	}
	if w.Join != "" {
		w.say("This machine has joined the cluster. From now on mount it with:\n  %s %s",
			w.formatNextMount(w.cmd, m), cli.QuoteForShell(w.point))
	}
	return s, nil
}

// joinOrFindMembership joins a cluster with a token, or finds a cluster that this machine has
// joined.
func (w *worker) joinOrFindMembership(ctx context.Context) (*membership.Membership, error) {
	if w.identityDir != "" {
		return membership.RefuseExpired(membership.Load(w.identityDir))
	}
	if w.Join == "" {
		return membership.Find(ctx, w.stateDir, w.Masters)
	}
	t, err := pki.ParseToken(w.Join)
	if err != nil {
		return nil, err
	}
	m, err := membership.Join(ctx, w.stateDir, w.Volume, t)
	if err != nil {
		return nil, err
	}
	m.WarnOfReplaced(w.messages)
	if err := cmp.Or(m.KeepMaps(w.Show.Owners), m.MarkJoined()); err != nil || w.Volume == "" {
		return m, err
	}
	return m, cli.Fail("keep identity", m.ClaimMountPoint(w.point), "")
}

// startCluster starts the cluster in the data directory. If another process has just started there,
// startCluster asks that process to mount. If another process is ending there, startCluster waits
// for it.
func (w *worker) startCluster(ctx context.Context) (*embedded.Cluster, *membership.Membership, error) {
	// how to wait for a process that does not answer yet
	const poll, limit = 200 * time.Millisecond, 30 * time.Second
	var cluster *embedded.Cluster
	var err error
	for waited := time.Duration(0); ; waited += poll {
		cluster, err = embedded.Start(ctx, embedded.Config{Dir: w.dataDir, Replicas: w.Replicas, Log: w.log,
			Fault: w.faults, Lives: daemon.Lives})
		if lcfs.KindOf(err) != lcfs.Busy || waited > limit || ctx.Err() != nil {
			break
		}
		if waited == 0 {
			w.say("waiting for the process that uses %s", w.dataDir)
		}
		time.Sleep(poll)
		if done, err := w.attachToRunning(ctx, w.cmd); done {
			return nil, nil, cmp.Or(err, errAttached)
		}
	}
	if err != nil {
		remedy := ""
		if kind := lcfs.KindOf(err); kind == lcfs.NotFound || kind == lcfs.Exist {
			remedy = "choose an empty --data-dir, or one that lcfs made"
		} else if kind == lcfs.Busy || kind == lcfs.NotPermitted {
			remedy = "if its servers run as services, mount with --master HOST:PORT"
		}
		return nil, nil, cli.Fail("start the cluster in "+w.dataDir, err, remedy)
	}
	m, err := w.joinOwnCluster(ctx, cluster)
	if err != nil {
		if err := cluster.Stop(); err != nil {
			w.log.Error("the cluster ended badly", "err", err)
		}
		return nil, nil, cli.Fail("join the cluster", err, "")
	}
	return cluster, m, nil
}

// joinOwnCluster returns this machine's membership in the mount's own cluster, and joins first if
// needed.
func (w *worker) joinOwnCluster(ctx context.Context, cluster *embedded.Cluster) (*membership.Membership, error) {
	dir := filepath.Join(w.stateDir, cluster.CID().String())
	var m *membership.Membership
	var err error
	if _, is := membership.IsEnrolled(dir); is {
		m, err = membership.Load(dir)
	} else if t, e := w.makeOwnToken(ctx, cluster); e != nil {
		err = e
	} else {
		m, err = membership.Enrol(ctx, dir, t)
	}
	if err == nil {
		m.KeepDataDir(w.dataDir)
		m.KeepLocation(w.dataDir)
		_ = membership.KeepMountPoint(m.Dir, w.point) // a full disk must not prevent the mount
	}
	return m, err
}

func (w *worker) daemonConfig(cluster *embedded.Cluster, m *membership.Membership) daemon.Config {
	host, _ := os.Hostname()
	c := daemon.Config{IdentityDir: m.Dir, Cluster: cluster, DataDir: w.dataDir, Point: w.point,
		Show: w.Show, Given: w.Given, Holder: w.link, Version: cli.Version(), Probe: w.probeBinary,
		Common: daemon.CommonOptions{Zone: w.Zone, Metrics: w.Metrics, Verbose: w.Verbose},
		Volume: fs.Config{Masters: w.Masters, Identity: m.Identity, Keys: w.key,
			LastKeyring: filepath.Join(m.Dir, membership.KeyringFile), TarRuns: filepath.Join(m.Dir, "tar-runs"),
			UnsentDir: filepath.Join(m.Dir, keydir.UnsentDir),
			Host:      host, Zone: w.Zone, MemoryLimit: w.MemoryLimit / 2, LookFor: cli.Patience,
			Cache:   fs.CacheConfig{Dir: w.cacheDir, Size: w.CacheSize, Helper: makeCacheHelperCommand},
			Metrics: w.counters, Log: w.log, Fault: w.faults},
		SaveKeys: func(key *keys.Identity) error {
			w.keepKey(key)
			return m.SaveKeys(key)
		},
		Made: func() {
			w.say("This volume is new. Its key is in %s\nWithout that file nobody can read the data: keep it, and keep a copy elsewhere,\nwhich 'lcfs key recovery' prints.", m.Dir)
			if cluster != nil && !cli.IsRoot() && settings.HasServices() {
				w.say("This is your private volume, not that of this machine's cluster: 'sudo lcfs mount' mounts that one.")
			}
			if old := m.FindPredecessor(w.dataDir); cluster != nil && old != "" {
				w.say("Another volume, with its key in %s, had its data in %s,\nand it is not there any more. If a disk is missing, "+
					"unmount, mount the disk, and mount again.", old, w.dataDir)
			}
		},
		BeforeMount: func() { w.prepareMountPoint(m) },
		OnlyReads:   func() { w.say("This machine may only read the volume: it is mounted read-only") },
		Explain:     func(ctx context.Context, f daemon.Failure) error { return w.explainFailure(ctx, m, f) }}
	if cluster != nil {
		c.Volume.Masters, c.Volume.Network = []string{cluster.Addr()}, cluster.Network()
		c.Volume.SyncLog = cluster.SyncLog()
	} else if len(w.Masters) == 0 {
		c.Volume.Masters = m.Masters
	}
	if m.HasJoined() && cluster == nil {
		c.Volume.MastersDir = m.Dir
	}
	w.configureOffsite(&c)
	return c
}

// detachFromShell detaches this process from its starter. Until the filesystem is mounted, the
// process must stay in the starter's process group: under autofs, the kernel lets no other group
// into the mount point before that.
func detachFromShell() error {
	_, err := syscall.Setsid()
	return errors.Join(err, os.Chdir("/")) // keep no other filesystem busy
}

// serveMetrics serves the metrics of all mounts of this process at /metrics, until the process
// ends. An address in use does not stop the mount, because the configuration file may give several
// processes the same address.
func (w *worker) serveMetrics() {
	if w.Metrics == "" {
		return
	}
	l, err := net.Listen("tcp", w.Metrics)
	if err != nil {
		w.say("no metrics of this mount: %s; choose a free HOST:PORT with --metrics", cli.Reason(err))
		return
	}
	r := prometheus.NewRegistry()
	r.MustRegister(w.counters, tally.BuildInfo(cli.Version()), collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	mux := http.NewServeMux()
	mux.Handle("/metrics", promhttp.HandlerFor(r, promhttp.HandlerOpts{}))
	go func() {
		if err := plainhttp.New(l, mux).Serve(); !errors.Is(err, http.ErrServerClosed) {
			w.log.Error("metrics are no longer served", "err", err)
		}
	}()
}

// warnOfRequestTimeout names the setting with which Linux 6.14 and later limits the time of each
// FUSE request. The maximum has precedence over the default.
func (w *worker) warnOfRequestTimeout() {
	for _, name := range []string{"max_request_timeout", "default_request_timeout"} {
		value, _ := os.ReadFile("/proc/sys/fs/fuse/" + name) // an older kernel has no limit
		if seconds := strings.TrimSpace(string(value)); seconds != "" && seconds != "0" {
			w.say("lcfs: fs.fuse.%[1]s is %[2]s, so the kernel ends this mount if one program waits too long for a lock "+
				"or for the servers; run 'sysctl fs.fuse.%[1]s=0', and mount again", name, seconds)
			return
		}
	}
}
