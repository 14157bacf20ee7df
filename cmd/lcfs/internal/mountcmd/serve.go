package mountcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/daemon"
	"lcfs/cmd/lcfs/internal/membership"
	"lcfs/cmd/lcfs/internal/process"
	"lcfs/cmd/lcfs/internal/settings"
	"lcfs/embedded"
	"lcfs/fs"
	"lcfs/pkg/fault"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
)

// stoppingStatus is the status line of a mount that was told to stop.
const stoppingStatus = "flushing written data to the servers"

// serve mounts in this process, and returns when the last mount has ended.
func (o *mountOptions) serve(cmd *cobra.Command) error {
	manager := process.Manager()
	say := func(format string, args ...any) { fmt.Fprintf(cmd.ErrOrStderr(), format+"\n", args...) }
	if o.starter != nil {
		say = func(format string, args ...any) { fmt.Fprintf(o.starter, format+"\n", args...) }
	}
	manager.ReportStopAfter(cmd.Context(), stoppingStatus)
	o.tuneRuntime()
	log := process.NewLog(cmd)
	if o.pprof != "" {
		if err := process.ServeProfiles(o.pprof, log); err != nil {
			return err
		}
	}
	o.shown = fs.NewMetrics()
	s, err := o.startOrHold(cmd.Context(), log, manager, say)
	if errors.Is(err, errReleased) {
		return nil
	}
	if errors.Is(err, errAttached) {
		say("mounted at %s by the process that uses %s already", o.point, o.dataDir)
		if o.starter != nil {
			fmt.Fprintln(o.starter, readyLine)
		}
		return nil
	}
	if err != nil {
		return err
	}
	if err := s.Resumable(); err != nil {
		say("lcfs: this mount would not survive a crash or an upgrade: %v", err)
	}
	warnOfRequestTimeout(say)
	o.serveMetrics(log, say)
	if o.starter != nil {
		if err := detachFromShell(); err != nil {
			log.Warn("cannot leave the shell that has started this", "err", err)
		}
		fmt.Fprintln(o.starter, readyLine)
		o.starter.Close()
	} else {
		say("mounted at %s", o.point)
		manager.ReportReady("mounted at " + o.point)
	}
	return s.Wait(cmd.Context())
}

// tuneRuntime sets Go's limits for a worker.
func (o *mountOptions) tuneRuntime() {
	process.LimitHeap(o.limit)
	if os.Getenv("GOMAXPROCS") == "" {
		// a kernel request must get a processor at once, even while other goroutines seal data
		runtime.GOMAXPROCS(runtime.GOMAXPROCS(0) + 2)
	}
}

// detachFromShell detaches this process from its starter. Until the filesystem is mounted, the
// process must stay in the starter's process group: under autofs, the kernel lets no other group
// into the mount point before that.
func detachFromShell() error {
	_, err := syscall.Setsid()
	return errors.Join(err, os.Chdir("/")) // keep no other filesystem busy
}

// startOnceThere calls startServer, and retries for the time of --wait while no master answers.
func (o *mountOptions) startOnceThere(ctx context.Context, log *slog.Logger, manager *process.ServiceManager,
	say func(string, ...any)) (*daemon.Server, error) {
	const pause = time.Second
	for began, told := time.Now(), false; ; told = true {
		s, err := o.startServer(ctx, log, say)
		// no retry with --join: a token works only once
		if lcfs.KindOf(err) != lcfs.Unavailable || len(o.masters) == 0 || o.join != "" || time.Since(began) >= o.wait {
			return s, o.suggestMove(err)
		}
		if !told {
			say("no master answers yet, trying for %v (--wait): %s", o.wait, cli.Reason(err))
		}
		manager.AskForTime("waiting for a master that answers")
		select {
		case <-ctx.Done():
			return nil, err
		case <-time.After(pause):
		}
	}
}

// startServer finds or starts the cluster, and makes the first mount.
func (o *mountOptions) startServer(ctx context.Context, log *slog.Logger, say func(string, ...any)) (*daemon.Server,
	error) {
	points, err := process.ReadFaults()
	if err != nil {
		return nil, err
	}
	var cluster *embedded.Cluster
	var m *membership.Membership
	if o.hasOwnCluster() {
		cluster, m, err = o.startCluster(ctx, log, points, say)
	} else {
		m, err = o.findCluster(ctx)
	}
	if err != nil {
		return nil, err
	}
	cfg := o.config(cluster, m, log, points, say)
	if err := o.keepSettings(ctx, m, log); err != nil {
		if cluster != nil {
			err = errors.Join(err, cluster.Stop())
		}
		return nil, cli.Fail("give the mount to its holder", err, "")
	}
	s, err := daemon.Start(ctx, cfg)
	if err != nil {
		return nil, err
	}
	if err := s.First(ctx, o.point); err != nil {
		s.Stop()
		return nil, cli.Fail("mount at "+o.point, err, "mount again")
	}
	if _, err := os.Stat(filepath.Join(m.Dir, membership.JoinedFile)); err == nil && cluster == nil {
		if err := m.SaveMasters(s.Masters()); err != nil { // for the next start, when the first master may be away
			log.Warn("the masters' addresses are not saved", "err", err)
		}
	}
	if o.join != "" {
		say("This machine has joined the cluster. From now on mount it with:\n  lcfs mount %s %s",
			membership.FormatMountFlags(o.stateDir, m.Masters), cli.QuoteForShell(o.point))
	}
	return s, nil
}

func (o *mountOptions) config(cluster *embedded.Cluster, m *membership.Membership, log *slog.Logger, points *fault.Set,
	say func(string, ...any)) daemon.Config {
	host, _ := os.Hostname()
	c := daemon.Config{IdentityDir: m.Dir, SaveKeys: m.SaveKeys, Cluster: cluster, DataDir: o.dataDir,
		Show: o.show, Given: o.given, Holder: o.link, Version: cli.Version(), Probe: o.probeBinary,
		Volume: fs.Config{Masters: o.masters, Identity: m.Identity, Keys: m.Keys,
			LastKeyring: filepath.Join(m.Dir, membership.KeyringFile), Host: host, Zone: o.zone,
			MemoryLimit: o.limit / 2,
			TarRuns:     filepath.Join(m.Dir, "tar-runs"), LookFor: cli.Patience, Metrics: o.shown, Log: log, Fault: points},
		Made: func() {
			say(
				"This volume is new. Its key is in %s\nWithout that file nobody can read the data: keep it, and keep a copy elsewhere,\nwhich 'lcfs key recovery' prints.", m.Dir)
			if cluster != nil && !cli.IsRoot() && settings.HasServices() {
				say("This is your private volume, not that of this machine's cluster: 'sudo lcfs mount' mounts that one.")
			}
			if old := m.FindPredecessor(o.dataDir); cluster != nil && old != "" {
				say("Another volume, with its key in %s, had its data in %s,\nand it is not there any more. If a disk is missing, "+
					"unmount, mount the disk, and mount again.", old, o.dataDir)
			}
		},
		OnlyReads: func() { say("This machine may only read the volume: it is mounted read-only") },
		Explain:   func(ctx context.Context, f daemon.Failure) error { return o.explain(ctx, m, f) }}
	if cluster != nil {
		c.Volume.Masters, c.Volume.Network = []string{cluster.Addr()}, cluster.Network()
	} else if len(o.masters) == 0 {
		c.Volume.Masters = m.Masters
	}
	return c
}

// findCluster joins a cluster with a token, or finds a cluster that this machine has joined.
func (o *mountOptions) findCluster(ctx context.Context) (*membership.Membership, error) {
	if o.memberDir != "" {
		return membership.RefuseExpired(membership.Load(o.memberDir))
	}
	if o.join == "" {
		return membership.Find(ctx, o.stateDir, o.masters)
	}
	text, err := membership.ReadToken(ctx, o.join)
	if err != nil {
		return nil, err
	}
	t, err := pki.ParseToken(text)
	if err != nil {
		return nil, err
	}
	m, err := membership.Join(ctx, o.stateDir, t)
	if err != nil {
		return nil, err
	}
	return m, m.MarkJoined()
}

// errAttached means that another process runs the cluster, and has made this mount, too.
var errAttached = errors.New("mounted by another process")

// startCluster starts the cluster in the data directory. If another process has just started there,
// startCluster asks that process to mount. If another process is ending there, startCluster waits
// for it.
func (o *mountOptions) startCluster(ctx context.Context, log *slog.Logger, points *fault.Set,
	say func(string, ...any)) (*embedded.Cluster, *membership.Membership, error) {
	// how to wait for a process that does not answer yet
	const poll, limit = 200 * time.Millisecond, 30 * time.Second
	var cluster *embedded.Cluster
	var err error
	for waited := time.Duration(0); ; waited += poll {
		cluster, err = embedded.Start(ctx, embedded.Config{Dir: o.dataDir, Replicas: o.replicas, Log: log,
			Fault: points,
			Lives: daemon.Lives})
		if lcfs.KindOf(err) != lcfs.Busy || waited > limit || ctx.Err() != nil {
			break
		}
		if waited == 0 {
			say("waiting for the process that uses %s", o.dataDir)
		}
		time.Sleep(poll)
		if done, err := o.attach(ctx); done {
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
		return nil, nil, cli.Fail("start the cluster in "+o.dataDir, err, remedy)
	}
	m, err := o.joinOwn(ctx, cluster)
	if err != nil {
		if err := cluster.Stop(); err != nil {
			log.Error("the cluster ended badly", "err", err)
		}
		return nil, nil, cli.Fail("join the cluster", err, "")
	}
	return cluster, m, nil
}

// joinOwn returns this machine's membership in the mount's own cluster, and joins first if needed.
func (o *mountOptions) joinOwn(ctx context.Context, cluster *embedded.Cluster) (*membership.Membership, error) {
	dir := filepath.Join(o.stateDir, cluster.CID().String())
	var m *membership.Membership
	var err error
	if _, is := membership.IsEnrolled(dir); is {
		m, err = membership.Load(dir)
	} else if t, e := cluster.ClientToken(); e != nil {
		err = e
	} else {
		m, err = membership.Join(ctx, o.stateDir, t)
	}
	if err == nil {
		m.KeepDataDir(o.dataDir)
	}
	return m, err
}
