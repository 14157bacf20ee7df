package ageing

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"lcfs/chunkserver"
	"lcfs/embedded"
	"lcfs/fs"
	"lcfs/master"
	"lcfs/pkg/client"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
	"lcfs/test/harness/memnet"
)

const (
	kib, mib = 1 << 10, 1 << 20

	localVolume = 0 // in place of a number of chunkservers
	masterIP    = "10.0.1.1"
	metricsPort = ":9412"
)

var (
	bg      = context.Background()
	discard = slog.New(slog.DiscardHandler)
)

// cluster is a local volume, or a master with chunkservers that each have a replica of all chunks.
// It has at most one mount.
type cluster struct {
	*testing.T
	dir     string
	servers int // or localVolume
	net     *memnet.Network
	disks   []*disk
	stops   []func() error // of the running servers, in the order of their start

	cfg    fs.Config
	volume *fs.Volume // nil without a mount
	root   *fs.Root
}

// runOn runs a test in virtual time, with a new volume that is mounted. It does without memnet.Run,
// whose limit of real time is too short for TestWeeks.
func runOn(t *testing.T, servers int, test func(*cluster)) {
	harness.RunInVirtualTime(t, func(t *testing.T) {
		sleepUntilMonday()
		c := &cluster{T: t, dir: t.TempDir(), servers: servers, net: memnet.NewSteady()}
		for i := range max(servers, 1) {
			c.disks = append(c.disks, newDisk(filepath.Join(c.dir, fmt.Sprint("chunkserver-", i+1))))
		}
		defer c.stop()
		c.format(c.start())
		c.mount()
		test(c)
	})
}

// sleepUntilMonday sleeps until five past eight, so that the schedule meets each run alike.
func sleepUntilMonday() {
	now := time.Now()
	time.Sleep(time.Until(time.Date(now.Year(), now.Month(), now.Day()+8-int(now.Weekday()), 8, 5, 0, 0, time.Local)))
}

func (c *cluster) must(err error) {
	c.Helper()
	if err != nil {
		c.Fatal(err)
	}
}

func (c *cluster) masterDir() string { return filepath.Join(c.dir, "master") }

func (c *cluster) networkAt(ip string) client.Network { return c.net.NewHost(ip).Network() }

func serverIP(i int) string { return fmt.Sprint("10.0.2.", i+1) }

// start starts the servers, and returns a function that creates a client's token.
func (c *cluster) start() (createToken func() (pki.Token, error)) {
	if c.servers == localVolume {
		e, err := embedded.Start(bg,
			embedded.Config{Dir: c.dir, Replicas: 1, Log: discard, Network: c.networkAt("127.0.0.1")})
		c.must(err)
		c.stops = append(c.stops, e.Stop)
		c.cfg.Masters, c.cfg.Network, c.cfg.SyncLog = []string{e.Addr()}, e.Network(), e.SyncLog()
		return e.ClientToken
	}
	m := c.startMaster()
	for i := range c.servers {
		c.startChunkserver(m, i)
	}
	c.cfg.Masters, c.cfg.Network = []string{m.Addr()}, c.networkAt("10.0.3.1")
	return func() (pki.Token, error) {
		token, err := m.CreateToken(lcfs.RoleClient, time.Minute)
		c.must(err)
		return pki.ParseToken(token)
	}
}

func (c *cluster) startMaster() (m *master.Master) {
	cfg := master.Default()
	cfg.Dir, cfg.Listen, cfg.Gossip, cfg.HTTP = c.masterDir(), masterIP+":9400", "", ""
	cfg.ID, cfg.Replicas, cfg.Log, cfg.Network = "master-1", c.servers, discard, c.networkAt(masterIP)
	if !master.Exists(cfg.Dir) {
		c.must(master.Init(bg, cfg))
	}
	c.startServer(func(ctx context.Context, ready func()) error {
		return master.Run(ctx, cfg, func(running *master.Master) { m = running; ready() })
	})
	return m
}

func (c *cluster) startChunkserver(m *master.Master, i int) {
	cfg, ip, dir := chunkserver.Default(), serverIP(i), c.disks[i].dir
	cfg.Disks, cfg.Listen, cfg.Gossip, cfg.HTTP = []string{dir}, ip+":9410", "", ip+metricsPort
	cfg.ID, cfg.Log, cfg.Network = lcfs.ServerID(filepath.Base(dir)), discard, c.networkAt(ip)
	if !chunkserver.Exists(dir) {
		token, err := m.CreateToken(lcfs.RoleChunkserver, time.Minute)
		c.must(err)
		c.must(chunkserver.Join(bg, cfg, token))
	}
	c.startServer(func(ctx context.Context, ready func()) error {
		return chunkserver.Run(ctx, cfg, func(*chunkserver.Server) { ready() })
	})
}

func (c *cluster) startServer(run func(ctx context.Context, ready func()) error) {
	ctx, cancel := context.WithCancel(bg)
	ready, ended := make(chan struct{}), make(chan error, 1)
	go func() { ended <- run(ctx, func() { close(ready) }) }()
	select {
	case <-ready:
		c.stops = append(c.stops, func() error { cancel(); return <-ended })
	case err := <-ended:
		cancel()
		c.Fatalf("a server does not start: %v", err)
	}
}

func (c *cluster) format(createToken func() (pki.Token, error)) {
	token, err := createToken()
	c.must(err)
	c.cfg.Identity, _, err = c.cfg.Network.Enrol(bg, token, lcfs.RoleClient, "", "", "")
	c.must(err)
	c.cfg.Keys, err = keys.NewIdentity()
	c.must(err)
	c.must(fs.Format(bg, c.cfg, func(*keys.Identity) error { return nil }))
}

// stop ends the mount and the servers, if they run.
func (c *cluster) stop() {
	c.unmount()
	for _, stop := range slices.Backward(c.stops) {
		if err := stop(); err != nil && !errors.Is(err, context.Canceled) {
			c.Errorf("a server has failed: %v", err)
		}
	}
	c.stops = nil
}

func (c *cluster) mount() {
	began := time.Now()
	c.cfg.Clock = func() time.Duration { return time.Since(began) }
	v, err := fs.Open(bg, c.cfg)
	c.must(err)
	c.volume, c.root = v, v.Root(bg)
}

func (c *cluster) unmount() {
	if c.volume == nil {
		return
	}
	if err := c.volume.Close(bg); err != nil {
		c.Errorf("the unmount has failed: %v", err)
	}
	c.volume, c.root = nil, nil
	c.noteChunks()
}

// remount closes the mount's chunks, as two quiet minutes do, and empties its caches.
func (c *cluster) remount() {
	c.unmount()
	c.mount()
}

// restartAt stops the mount and the servers, and starts them again at a later time.
func (c *cluster) restartAt(at time.Time) {
	c.stop()
	time.Sleep(time.Until(at))
	c.start()
	c.mount()
}

// callAdmin calls the master with its own identity.
func (c *cluster) callAdmin(call func(wire.AdminClient) error) {
	c.Helper()
	identity, err := pki.Load(c.masterDir())
	c.must(err)
	conn, err := c.networkAt("127.0.0.1").DialMaster(c.cfg.Masters[0], identity)
	c.must(err)
	defer conn.Close()
	c.must(call(wire.NewAdminClient(conn)))
}

func (c *cluster) setSchedule(values map[string]string) {
	c.callAdmin(func(a wire.AdminClient) error {
		_, err := a.ScheduleSnapshots(bg, &wire.ScheduleSnapshotsRequest{Values: values})
		return err
	})
}

func (c *cluster) takeSnapshot(name string) {
	c.callAdmin(func(a wire.AdminClient) error {
		_, err := a.TakeSnapshot(bg, &wire.TakeSnapshotRequest{Name: name})
		return err
	})
}

func (c *cluster) deleteSnapshot(name string) {
	c.callAdmin(func(a wire.AdminClient) error {
		_, err := a.DeleteSnapshot(bg, &wire.DeleteSnapshotRequest{Name: name})
		return err
	})
}

// backUp makes the calls of 'lcfs backup', so the master holds chunks for that backup.
func (c *cluster) backUp() {
	c.callAdmin(func(a wire.AdminClient) error {
		stream, err := a.Backup(bg, &wire.BackupRequest{Confirms: true})
		var number uint64
		for err == nil {
			var part *wire.BackupPart
			part, err = stream.Recv()
			number = max(number, part.GetNumber())
		}
		if !errors.Is(err, io.EOF) {
			return err
		}
		_, err = a.EndBackup(bg, &wire.EndBackupRequest{Number: number, Saved: true})
		return err
	})
}
