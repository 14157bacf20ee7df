package sim

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"lcfs/chunkserver"
	"lcfs/fs"
	"lcfs/master"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/pkg/wire"
	"lcfs/test/harness/lossfs"
	"lcfs/test/harness/memnet"
)

// cluster is a whole cluster in this process.
type cluster struct {
	*testing.T
	disk     *lossfs.Disk
	disks    []string // the directories below process.dir that each chunkserver has
	net      *memnet.Network
	log      *slog.Logger
	replicas int
	rots     bool   // disks may change what was written
	remains  string // if set, a mount reports the death of the mounts before it on its machine
	masters  []*process
	servers  []*process
	leaving  []*process // chunkservers that are being drained, or have been
	mounts   []*mount   // all that there ever were
	// processes that run, and those that have been killed and do not know it yet
	zombies sync.WaitGroup
	// masterAddrs never changes, but the masters swap these addresses (addresses.go).
	masterAddrs []string

	// of a master. Its directory is not looked into later: the kernel would remember that there is
	// none yet for its next life
	identity *pki.Identity
	first    *volume
	main     *volume        // in which the programs work
	cache    fs.CacheConfig // of all mounts
}

var bg = context.Background()

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// newCluster starts a cluster whose chunkservers have one disk each.
func newCluster(t *testing.T, disk *lossfs.Disk, seed uint64, masters, servers, replicas int) *cluster {
	return newClusterWith(t, disk, []string{firstDisk}, seed, masters, servers, replicas)
}

// newClusterWith starts a cluster. Its chunkservers have these disks, and take the zones, if any,
// in turn.
func newClusterWith(t *testing.T, disk *lossfs.Disk, disks []string, seed uint64, masters, servers, replicas int,
	zones ...string) *cluster {
	c := &cluster{T: t, disk: disk, disks: disks, net: memnet.NewRandom(seed), log: slog.New(slog.DiscardHandler),
		replicas: replicas}
	if testing.Verbose() {
		c.log = slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelInfo}))
	}
	c.log = slog.New(witness{c.log.Handler(), c})
	for i := range masters {
		c.masters = append(c.masters, c.newProcess("master", i, 1, runMaster))
		c.masterAddrs = append(c.masterAddrs, c.masters[i].addr())
	}
	for i := range servers {
		c.servers = append(c.servers, c.newProcess("chunkserver", i, 2, runServer))
		if len(zones) > 0 {
			c.servers[i].zone = zones[i%len(zones)]
		}
	}
	t.Cleanup(c.killLeftovers)
	first := c.masters[0]
	must(t, master.Init(bg, c.masterConfig(first)))
	first.start()
	first.awaitServing()
	token := func(r lcfs.Role) string {
		s, err := first.master.CreateToken(r, time.Hour)
		must(t, err)
		return s
	}
	for _, p := range c.masters[1:] {
		must(t, master.Join(bg, c.masterConfig(p), token(lcfs.RoleMaster)))
		p.start()
		p.awaitServing()
	}
	for _, p := range c.servers {
		must(t, chunkserver.Join(bg, c.serverConfig(p), token(lcfs.RoleChunkserver)))
		p.start()
		p.awaitServing()
	}
	var err error
	c.identity, err = pki.Load(first.dir())
	must(t, err)
	c.first = c.formatVolume(token(lcfs.RoleClient))
	c.main = c.first
	return c
}

// witness hears what the processes log. Other replicas mend what a server did not sync, for
// example, so that programs never see it. But where disks do not rot, nobody may find any damage.
// No master may lead without committed changes either, also if nobody misses them.
type witness struct {
	slog.Handler
	c *cluster
}

func (w witness) Enabled(ctx context.Context, l slog.Level) bool {
	return l >= slog.LevelWarn || w.Handler.Enabled(ctx, l)
}

func (w witness) WithAttrs(a []slog.Attr) slog.Handler { return witness{w.Handler.WithAttrs(a), w.c} }

func (w witness) Handle(ctx context.Context, r slog.Record) error {
	var about []string
	r.Attrs(func(a slog.Attr) bool { about = append(about, a.String()); return true })
	switch {
	case r.Message == "damaged replica" && !w.c.rots:
		w.c.Errorf("nothing rots, and there is a damaged replica: %s", strings.Join(about, " "))
	case strings.HasPrefix(r.Message, "the leader lacks changes that this master has"):
		w.c.Errorf("a master leads that lacks committed changes: %s", strings.Join(about, " "))
	}
	return w.Handler.Handle(ctx, r)
}

func (c *cluster) newProcess(role string, i, net int, life func(*process) run) *process {
	name := fmt.Sprintf("%s-%d", role, i+1)
	ip := fmt.Sprintf("10.0.%d.%d", net, i+1)
	return &process{c: c, name: name, ip: ip, life: life, host: c.net.NewHost(ip)}
}

func (c *cluster) volumeConfig(v *volume, h *memnet.Host) fs.Config {
	start := time.Now()
	cfg := fs.Config{Identity: v.client, Keys: v.keys, Name: "/" + h.Name(), Host: h.Name(), Log: c.log.With("at", h.Name()),
		Network: h.Network(), Clock: func() time.Duration { return time.Since(start) }, Cache: c.cache}
	if c.remains != "" {
		cfg.Remains = filepath.Join(c.remains, h.Name())
	}
	cfg.Masters = slices.Clone(c.masterAddrs)
	return cfg
}

// processes are all servers.
func (c *cluster) processes() []*process { return append(slices.Clone(c.masters), c.servers...) }

// stop ends all servers in order.
func (c *cluster) stop() {
	for _, p := range append(c.processes(), c.leaving...) {
		p.cancel()
		p.releaseMove()
	}
	c.zombies.Wait()
}

// killLeftovers ends all that a test that has failed has left.
func (c *cluster) killLeftovers() {
	if !c.Failed() {
		return
	}
	for _, m := range c.mounts {
		if m.ctx.Err() == nil {
			m.kill(false)
		}
	}
	for _, p := range append(c.processes(), c.leaving...) {
		p.host.Kill(false)
	}
	c.stop()
}

// callAdmin asks the masters, as one of them, until one answers.
func (c *cluster) callAdmin(ask func(context.Context, wire.AdminClient) error) error {
	err := errors.New("no master runs")
	for _, addr := range c.masterAddrs {
		conn, dialled := c.net.NewHost("10.0.3.99").Network().DialMaster(addr, c.identity)
		if dialled != nil {
			err = dialled
			continue
		}
		ctx, cancel := context.WithTimeout(bg, 30*time.Second)
		err = wire.FromStatus(ask(ctx, wire.NewAdminClient(conn)))
		cancel()
		conn.Close()
		if kind := lcfs.KindOf(err); err == nil || kind == lcfs.Exist || kind == lcfs.NotFound {
			break
		}
	}
	return err
}
