package embedded

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"lcfs/chunkserver"
	"lcfs/internal/synclog"
	"lcfs/master"
	"lcfs/pkg/client"
	"lcfs/pkg/disk"
	"lcfs/pkg/fault"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/pkg/wait"

	"golang.org/x/sys/unix"
)

const (
	// loopback lets the kernel choose a port that only this machine can reach.
	loopback = "127.0.0.1:0"
	// quiet is like loopback, but on an address from which no connection starts. So no outgoing
	// connection takes the port while the cluster is stopped.
	quiet = "127.0.0.2:0"

	addressFile = "address"        // HOST:PORT of the master
	patience    = 3 * time.Second  // how long Stop waits for closed chunks to be finalized
	eraseLimit  = 10 * time.Second // how long Stop erases unused chunks
	// The servers rest once no mount is awake, and no call or command has come for this long.
	restAfter = 15 * time.Second
)

// Config configures an embedded cluster.
type Config struct {
	Dir      string // data directory; created if it is missing
	Replicas int    // replicas of each chunk, for a new cluster; 0 = lcfs.DefaultReplicas
	Log      *slog.Logger
	Fault    *fault.Set     // nil except in tests
	Network  client.Network // zero = TCP
	// Lives reports whether the process that owns an earlier session still runs; other processes on
	// this machine may have mounts, too. nil means that none does.
	Lives func(lcfs.SessionID) bool
	// Locked says that the caller keeps Dir locked, with the Cluster.Lock of an earlier process.
	Locked bool
}

func (c *Config) masterDir() string { return filepath.Join(c.Dir, "master") }
func (c *Config) diskDir() string   { return Disk(c.Dir) }

// Disk returns the chunkserver's directory in the data directory dir.
func Disk(dir string) string { return filepath.Join(dir, "chunkserver-1") }

// Release hands the stopped cluster in dir over to servers that run by themselves. It changes none
// of their data; only Exists becomes false.
func Release(dir string) error {
	if err := os.Remove(filepath.Join(dir, addressFile)); err != nil {
		return err
	}
	return disk.SyncDir(dir)
}

// Cluster is a running cluster. Cluster is safe for concurrent use.
type Cluster struct {
	lock    *os.File // holds the lock on the data directory
	master  *master.Master
	server  atomic.Pointer[chunkserver.Server] // nil until it serves
	network client.Network                     // Config.Network, with Handoffs
	cancel  context.CancelCauseFunc
	ctx     context.Context // ends with the cluster; its cause says why
	parts   []chan struct{} // each is closed when its server has ended; in starting order
}

// Exists reports whether dir has an embedded cluster's data.
func Exists(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, addressFile))
	return err == nil
}

// Start starts the cluster in cfg.Dir, creating it if the directory is new, and returns when the
// cluster serves. Kinds: Busy if another process runs the cluster; VersionMismatch; Exist if the
// directory holds other data; NotFound if it has lost its master; NotPermitted if a chunkserver is
// not there.
func Start(ctx context.Context, cfg Config) (*Cluster, error) {
	c := &Cluster{network: cfg.Network}
	c.network.Handoffs = client.NewHandoffs()
	loops := wait.NewLoops(nil)
	c.ctx, c.cancel = context.WithCancelCause(wait.WithLoops(context.Background(), loops))
	err := refuseServerDir(cfg.Dir)
	if err == nil && !cfg.Locked {
		err = c.lockDir(cfg.Dir)
	}
	if err == nil {
		err = refuseIncompleteDir(cfg)
	}
	if err == nil {
		err = c.startMaster(ctx, cfg)
	}
	if err == nil {
		err = c.startChunkserver(ctx, cfg)
	}
	for _, folder := range []string{cfg.masterDir(), cfg.diskDir()} {
		if err == nil {
			err = c.startServer(ctx, func(ready func()) error { return watchFolder(c.ctx, folder, ready) })
		}
	}
	if err != nil {
		return nil, errors.Join(err, c.Stop())
	}
	go loops.RestWhenIdle(c.ctx, restAfter, nil)
	return c, nil
}

// refuseServerDir refuses the data directory of a single server: a cluster inside it would be
// overlooked.
func refuseServerDir(dir string) error {
	if !Exists(dir) && (master.Exists(dir) || chunkserver.Exists(dir)) {
		return lcfs.Errorf("start cluster", lcfs.NotPermitted, "the directory holds the data of a single server")
	}
	return nil
}

// lockDir creates the directory and locks it until Stop or the end of the process. Otherwise two
// simultaneous starts would both create a cluster there. Kind Busy.
func (c *Cluster) lockDir(dir string) error {
	const op = "start cluster"
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return lcfs.E(op, lcfs.KindOf(err), err)
	}
	f, err := os.Open(dir)
	if err != nil {
		return lcfs.E(op, lcfs.KindOf(err), err)
	}
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		f.Close()
		return lcfs.Errorf(op, lcfs.Busy, "another process uses %s", dir)
	}
	c.lock = f
	return nil
}

func (c *Cluster) startMaster(ctx context.Context, cfg Config) error {
	m := master.Default()
	m.Dir, m.Log, m.Fault = cfg.masterDir(), cfg.Log, cfg.Fault
	m.Listen, m.Gossip, m.HTTP = previousAddressIfFree(cfg.Dir), "", ""
	m.Private, m.Lives, m.Network = true, cfg.Lives, cfg.Network
	m.Bare = !chunkserver.Exists(cfg.diskDir())
	check := newChunkserverCheck(cfg.Dir)
	if check != nil {
		m.CheckChunkservers = check.refuseAbsent
	}
	if cfg.Replicas > 0 {
		m.Replicas = cfg.Replicas
	}
	if !master.Exists(m.Dir) {
		if err := master.Init(ctx, m); err != nil {
			return err
		}
	}
	m.ID = ""
	err := c.startServer(ctx, func(ready func()) error {
		return master.Run(c.ctx, m, func(r *master.Master) { c.master = r; ready() })
	})
	if lcfs.KindOf(err) == lcfs.Busy && !Exists(cfg.Dir) { // a service runs the master: waiting is useless
		return lcfs.E("start cluster", lcfs.NotPermitted, err)
	}
	if err == nil {
		err = c.master.CheckPrivate() // now with all changes of the log
	}
	if err == nil {
		err = check.removeLost(ctx, c.master)
	}
	if err == nil && c.Addr() != m.Listen {
		err = disk.Replace(filepath.Join(cfg.Dir, addressFile), []byte(c.Addr()))
	}
	return err
}

// previousAddressIfFree returns the master's previous address if it is free, because other mounts
// on this machine look for the master there. Otherwise it returns an address with port 0.
func previousAddressIfFree(dir string) string {
	last, _ := os.ReadFile(filepath.Join(dir, addressFile)) // missing at the first start
	for _, addr := range []string{string(last), quiet} {
		if !strings.HasPrefix(addr, "127.") {
			continue
		}
		if l, err := net.Listen("tcp", addr); err == nil {
			l.Close()
			return addr
		}
	}
	return loopback
}

func (c *Cluster) startChunkserver(ctx context.Context, cfg Config) error {
	s := chunkserver.Default()
	s.Disks, s.Log, s.Fault = []string{cfg.diskDir()}, cfg.Log, cfg.Fault
	s.Listen, s.Gossip, s.HTTP = loopback, "", ""
	s.Masters, s.Network = []string{c.Addr()}, c.Network()
	if !chunkserver.Exists(s.Disks[0]) || chunkserver.Ended(s.Disks[0]) {
		if err := c.master.Dismiss(""); err != nil { // an earlier start may have been interrupted here
			return err
		}
		token, err := c.master.CreateToken(lcfs.RoleChunkserver, time.Minute)
		if err != nil {
			return err
		}
		if err := chunkserver.Join(ctx, s, token); err != nil {
			return err
		}
	}
	return c.startServer(ctx, func(ready func()) error {
		return chunkserver.Run(c.ctx, s, func(r *chunkserver.Server) { c.server.Store(r); ready() })
	})
}

// startServer starts a server or a watcher, and waits until it is ready. If it ends by itself, the
// whole cluster ends.
func (c *Cluster) startServer(ctx context.Context, part func(ready func()) error) error {
	ready, ended := make(chan struct{}), make(chan struct{})
	c.parts = append(c.parts, ended)
	go func() {
		defer close(ended)
		err := part(func() { close(ready) })
		if err == nil {
			err = context.Canceled
		}
		c.cancel(err)
	}()
	select {
	case <-ready:
		return nil
	case <-ended:
		return context.Cause(c.ctx)
	case <-ctx.Done():
		return lcfs.E("start cluster", lcfs.Unavailable, ctx.Err())
	}
}

// Lock returns the file that locks the data directory, or nil with Config.Locked. A duplicate in
// another process keeps the directory locked after the death of this process, but not after Stop.
func (c *Cluster) Lock() *os.File { return c.lock }

// Addr returns HOST:PORT of the master.
func (c *Cluster) Addr() string { return c.master.Addr() }

// Network returns the network through which mounts in this process reach the cluster.
func (c *Cluster) Network() client.Network {
	n := c.network
	n.Inside = c.master.Network().Inside
	return n
}

// SyncLog returns the value of fs.Config.SyncLog for the mounts in this process.
func (c *Cluster) SyncLog() *synclog.Log { return c.master.SyncLog() }

// CID returns the cluster's id.
func (c *Cluster) CID() lcfs.ClusterID { return c.master.CID() }

// ClientToken creates a token with which a mount can join.
func (c *Cluster) ClientToken() (pki.Token, error) {
	s, err := c.master.CreateToken(lcfs.RoleClient, time.Minute)
	if err != nil {
		return pki.Token{}, err
	}
	return pki.ParseToken(s)
}

// Failed returns a channel that is closed when the cluster has ended, by Stop or by itself. Err
// says why.
func (c *Cluster) Failed() <-chan struct{} { return c.ctx.Done() }

// Err returns the reason why the cluster has ended, or nil after Stop.
func (c *Cluster) Err() error {
	if err := context.Cause(c.ctx); err != nil && !errors.Is(err, context.Canceled) {
		return err
	}
	return nil
}

// Stop stops the master and the chunkserver, and waits for them. First it waits briefly until the
// chunks that mounts have closed are finalized, so that the chunk files are complete, and the last
// changes have their snapshot. If all mounts have ended, it then erases the unused chunks.
func (c *Cluster) Stop() error {
	defer wait.LoopsOf(c.ctx).Hold()()
	if c.master != nil && c.ctx.Err() == nil {
		giveUp := time.AfterFunc(patience, func() { c.cancel(context.Canceled) })
		c.master.TakeLastSnapshot()
		giveUp.Stop()
	}
	for end := time.Now().Add(patience); c.master != nil && c.ctx.Err() == nil && !c.master.Finished() &&
		time.Now().Before(end); {
		time.Sleep(10 * time.Millisecond)
	}
	c.eraseUnused()
	c.cancel(context.Canceled)
	for _, ended := range c.parts {
		<-ended
	}
	if c.lock != nil {
		_ = disk.Unlock(c.lock)
	}
	return c.Err()
}

// eraseUnused frees the space that would otherwise come back only after a minute of the next run.
func (c *Cluster) eraseUnused() {
	server := c.server.Load()
	if server == nil || c.ctx.Err() != nil || !c.master.Finished() {
		return
	}
	ctx, cancel := context.WithTimeout(c.ctx, eraseLimit)
	defer cancel()
	if c.master.EraseUnused(ctx) {
		server.EmptyTrash(ctx)
	}
}
