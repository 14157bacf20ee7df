package idle

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"lcfs/chunkserver"
	"lcfs/fs"
	"lcfs/internal/status"
	"lcfs/master"
	"lcfs/pkg/client"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/pkg/wait"
	"lcfs/pkg/wire"
	"lcfs/test/harness/memnet"
)

const (
	masterIP, serverIP, adminIP = "10.0.1.1", "10.0.2.1", "10.0.4.1"
	masterAddr                  = masterIP + ":9400"

	// settleTime is the time after the last call from which the figures of a rest hold.
	settleTime = 2 * time.Minute
)

var (
	bg      = context.Background()
	discard = slog.New(slog.DiscardHandler)
)

// cluster is a master and a chunkserver with a volume.
type cluster struct {
	*testing.T
	dir         string
	net         *memnet.Network
	master      *master.Master
	stopMaster  func()
	stopServer  func()
	keys        *keys.Identity
	mountsBegun int
}

// runCluster runs a test in virtual time, beside a new cluster.
func runCluster(t *testing.T, test func(*cluster)) {
	memnet.Run(t, func(t *testing.T) {
		c := &cluster{T: t, dir: t.TempDir(), net: memnet.Links(t)}
		c.startServers()
		t.Cleanup(func() { c.stopServers() })
		var err error
		c.keys, err = keys.NewIdentity()
		c.must(err)
		c.must(fs.Format(bg, c.enrol(c.net.NewHost(adminIP).Network()), func(*keys.Identity) error { return nil }))
		test(c)
	})
}

func (c *cluster) must(err error) {
	c.Helper()
	if err != nil {
		c.Fatal(err)
	}
}

func (c *cluster) startServers() {
	c.startMaster()
	cfg := chunkserver.Default()
	cfg.Disks, cfg.Listen, cfg.Gossip, cfg.HTTP = []string{filepath.Join(c.dir, "disk")}, serverIP+":9410", "", ""
	cfg.ID, cfg.Log, cfg.Network = "chunkserver-1", discard, c.net.NewHost(serverIP).Network()
	if !chunkserver.Exists(cfg.Disks[0]) {
		token, err := c.master.CreateToken(lcfs.RoleChunkserver, time.Minute)
		c.must(err)
		c.must(chunkserver.Join(bg, cfg, token))
	}
	c.stopServer = c.startServer(func(ctx context.Context, ready func()) error {
		return chunkserver.Run(ctx, cfg, func(*chunkserver.Server) { ready() })
	})
}

func (c *cluster) stopServers() {
	c.stopServer()
	c.stopMaster()
}

func (c *cluster) startMaster() {
	cfg := master.Default()
	cfg.Dir, cfg.Listen, cfg.Gossip, cfg.HTTP = filepath.Join(c.dir, "master"), masterAddr, "", ""
	cfg.ID, cfg.Replicas, cfg.Log, cfg.Network = "master-1", 1, discard, c.net.NewHost(masterIP).Network()
	if !master.Exists(cfg.Dir) {
		c.must(master.Init(bg, cfg))
	}
	c.stopMaster = c.startServer(func(ctx context.Context, ready func()) error {
		return master.Run(ctx, cfg, func(m *master.Master) { c.master = m; ready() })
	})
}

// startServer returns once the server is ready. stop may be called twice.
func (c *cluster) startServer(run func(ctx context.Context, ready func()) error) (stop func()) {
	ctx, cancel := context.WithCancel(bg)
	ready, ended := make(chan struct{}), make(chan error, 1)
	go func() { ended <- run(ctx, func() { close(ready) }) }()
	select {
	case <-ready:
	case err := <-ended:
		c.Fatalf("a server does not start: %v", err)
	}
	return sync.OnceFunc(func() {
		cancel()
		if err := <-ended; err != nil && !errors.Is(err, context.Canceled) {
			c.Errorf("a server has failed: %v", err)
		}
	})
}

// enrol returns the Config of a new machine with the volume's root key.
func (c *cluster) enrol(network client.Network) fs.Config {
	text, err := c.master.CreateToken(lcfs.RoleClient, time.Minute)
	c.must(err)
	token, err := pki.ParseToken(text)
	c.must(err)
	cfg := fs.Config{Masters: []string{masterAddr}, Network: network, Keys: c.keys, Clock: newClock()}
	cfg.Identity, _, err = network.Enrol(bg, token, lcfs.RoleClient, "", "", "")
	c.must(err)
	return cfg
}

func newClock() func() time.Duration {
	began := time.Now()
	return func() time.Duration { return time.Since(began) }
}

// mount is a volume on a machine of its own.
type mount struct {
	*fs.Root
	volume *fs.Volume
	ip     string
	// dials counts the connections that the machine has begun, and writes the packets that it has
	// sent.
	dials, writes atomic.Int64
}

// mount opens the volume until the test ends, and renews its certificate as 'lcfs mount' does.
func (c *cluster) mount(changes ...func(*fs.Config)) *mount {
	c.mountsBegun++
	m := &mount{ip: fmt.Sprint("10.0.3.", c.mountsBegun)}
	link := c.net.NewHost(m.ip).Network()
	cfg := c.enrol(client.Network{Dialer: func(ctx context.Context, addr string) (net.Conn, error) {
		m.dials.Add(1)
		conn, err := link.Dial(ctx, addr)
		if err != nil {
			return nil, err
		}
		return countedConn{conn, &m.writes}, nil
	}})
	cfg.Host, cfg.Name, cfg.Loops = m.ip, "/mnt", wait.NewLoops(nil)
	for _, change := range changes {
		change(&cfg)
	}
	var err error
	m.volume, err = fs.Open(bg, cfg)
	c.must(err)
	m.Root = m.volume.Root(bg)
	ctx, keyDir := wait.WithLoops(c.Context(), cfg.Loops), c.TempDir()
	go cfg.Loops.RestWhenIdle(ctx, 15*time.Second, nil)
	go cfg.Network.KeepRenewed(ctx, cfg.Identity, keyDir, m.volume.Masters, discard)
	c.Cleanup(func() {
		brief, cancel := context.WithTimeout(bg, time.Second)
		defer cancel()
		_ = m.volume.Close(brief) // the test has checked the results that it needs
	})
	return m
}

type countedConn struct {
	net.Conn
	writes *atomic.Int64
}

func (c countedConn) Write(p []byte) (int, error) {
	c.writes.Add(1)
	return c.Conn.Write(p)
}

// cutOff makes a machine's link drop all packets, as when the machine is switched off.
func (c *cluster) cutOff(m *mount) { c.net.Cut(m.ip, masterIP, serverIP) }

// write saves a file whose content is its name.
func (c *cluster) write(m *mount, name string) {
	c.Helper()
	c.must(m.WriteFile(name, []byte(name), 0o644))
}

// expectFile checks a file of write.
func (c *cluster) expectFile(m *mount, name string) {
	c.Helper()
	if got, err := m.ReadFile(name); err != nil || string(got) != name {
		c.Fatalf("%s has %q, %v", name, got, err)
	}
}

// expectWithin fails if work takes longer than limit.
func (c *cluster) expectWithin(limit time.Duration, what string, work func()) {
	c.Helper()
	began := time.Now()
	work()
	if took := time.Since(began); took > limit {
		c.Fatalf("%s takes %v; want at most %v", what, took, limit)
	}
}

// callAdmin calls the master through its control socket.
func (c *cluster) callAdmin(call func(wire.AdminClient) error) {
	c.Helper()
	conn, err := c.net.NewHost(masterIP).Network().DialControlSocket(filepath.Join(c.dir, "master", client.ControlSocket))
	c.must(err)
	defer conn.Close()
	c.must(call(wire.NewAdminClient(conn)))
}

func (c *cluster) readStatus() (s status.Cluster) {
	c.Helper()
	c.callAdmin(func(a wire.AdminClient) error {
		reply, err := a.Status(bg, &wire.StatusRequest{})
		if err != nil {
			return err
		}
		return json.Unmarshal(reply.Json, &s)
	})
	return s
}

// findMount returns the status of a mount, or the zero Mount if it has no session.
func (c *cluster) findMount(m *mount) status.Mount {
	c.Helper()
	all := c.readStatus().Mounts
	if i := slices.IndexFunc(all, func(s status.Mount) bool { return s.Host == m.ip }); i >= 0 {
		return all[i]
	}
	return status.Mount{}
}

// expectState checks the word that 'lcfs status' prints for a mount.
func (c *cluster) expectState(m *mount, want string) {
	c.Helper()
	s := c.findMount(m)
	if hasLease := s.VolumeLease || s.Leases > 0; s.DescribeState() != want || (s.Resting && hasLease) {
		c.Fatalf("the status of the mount is %+v; want %q", s, want)
	}
}
