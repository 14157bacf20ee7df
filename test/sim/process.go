package sim

import (
	"context"
	"fmt"
	"path/filepath"
	"sync/atomic"
	"time"

	"lcfs/chunkserver"
	"lcfs/master"
	"lcfs/pkg/fault"
	"lcfs/pkg/lcfs"
	"lcfs/test/harness/memnet"
)

// process is a master or chunkserver on a machine of its own.
type process struct {
	c     *cluster
	name  string
	ip    string
	zone  string
	lives int // how often it has been started
	life  func(*process) run

	master *master.Master // if it is one and serves
	host   *memnet.Host
	cancel context.CancelFunc
	ready  chan struct{}
	ended  chan struct{}
	dead   bool
	lied   bool // its disk has lost what it had called synced: it may refuse to start

	isStandby bool
	told      []string               // the masters in the settings of a chunkserver
	keptOut   *atomic.Pointer[error] // why a master has stopped serving in this life

	faults *fault.Set  // of this life
	leaves atomic.Bool // it is being drained, and may end

	held         *heldMove // nil unless holdMove has been called in this life
	earlierMoves int       // of the lives before this one
}

// run serves until ctx ends.
type run func(ctx context.Context, ready func()) error

func (p *process) addr() string { return p.ip + ":9400" }

// dir is where its data is. Each life has a directory of its own, as the one before may not
// know yet that it is over.
func (p *process) dir() string { return filepath.Join(p.c.disk.Dir, p.dirOnDisk()) }

func (p *process) dirOnDisk() string {
	return fmt.Sprint(p.name, ".", p.lives)
}

// replicaFiles returns the files of a chunkserver's replicas.
func (c *cluster) replicaFiles(p *process) []string {
	files, err := filepath.Glob(filepath.Join(p.dir(), "*", "chunks", "*", "*"))
	must(c.T, err)
	return files
}

// findFiles returns the files of a chunk on a disk, with an extension. Both may be patterns.
func (p *process) findFiles(disk string, id lcfs.ChunkID, ext string) []string {
	files, err := filepath.Glob(filepath.Join(p.dir(), disk, "chunks", fmt.Sprintf("%02x", uint8(id)), id.String()+ext))
	must(p.c.T, err)
	return files
}

// start runs the process on what its directory holds.
func (p *process) start() {
	ctx, cancel := context.WithCancel(context.Background())
	ready, ended := make(chan struct{}), make(chan struct{})
	p.host, p.cancel, p.ready, p.ended, p.dead = p.c.net.NewHost(p.ip), cancel, ready, ended, false
	p.earlierMoves, p.faults = p.countMoves(), new(fault.Set)
	run, host, lied := p.life(p), p.host, p.lied // p may have the next life before this one has begun
	p.c.zombies.Go(func() {
		defer close(ended)
		err := run(ctx, func() { close(ready) })
		expected := p.leaves.Load() || lied && lcfs.KindOf(err) == lcfs.Corrupt
		if err != nil && ctx.Err() == nil && !host.IsKilled() && !expected {
			p.c.Errorf("%s has ended: %v", p.name, err)
		}
	})
}

// awaitServing waits until the process serves.
func (p *process) awaitServing() {
	p.c.Helper()
	select {
	case <-p.ready:
	case <-p.ended:
		p.c.Fatalf("%s has ended", p.name)
	case <-time.After(patience):
		p.c.Fatalf("%s does not serve after %v", p.name, patience)
	}
}

// kill ends the process as kill -9 does if powerStays, and else as a power cut: peers then hear
// nothing, and the disk has lost what the seed says. In truth the process goes on for a moment,
// without network and on a disk that nobody will look at again.
func (p *process) kill(powerStays bool, seed uint64) {
	p.killAndRevertTo(p.dirOnDisk(), powerStays, seed)
}

// killAndRevertTo is kill, after which the process has what the directory from holds.
func (p *process) killAndRevertTo(from string, powerStays bool, seed uint64) {
	p.host.Kill(!powerStays)
	p.lives++
	p.c.disk.Clone(from, p.dirOnDisk(), powerStays, seed)
	p.cancel()
	p.releaseMove()
	p.dead = true
}

func (c *cluster) masterConfig(p *process) master.Config {
	m := master.Default()
	m.ID, m.Dir, m.Listen, m.Gossip, m.HTTP = lcfs.ServerID(p.name), p.dir(), p.addr(), "", ""
	m.Replicas, m.Log, m.Network = c.replicas, c.log.With("at", p.name), p.host.Network()
	// some in each simulation, so that masters lose their logs and catch up without
	m.SnapshotBytes = 100 << 10
	m.Standby = p.isStandby
	m.CodingLeast, m.ShardDelay = codingLeast, shardDelay
	return m
}

func runMaster(p *process) run {
	cfg, keptOut := p.c.masterConfig(p), new(atomic.Pointer[error])
	p.keptOut, cfg.KeptOut = keptOut, func(why error) { keptOut.Store(&why) }
	return func(ctx context.Context, ready func()) error {
		return master.Run(ctx, cfg, func(m *master.Master) { p.master = m; ready() })
	}
}

func (c *cluster) serverConfig(p *process) chunkserver.Config {
	s := chunkserver.Default()
	s.ID, s.Listen, s.Gossip, s.HTTP = lcfs.ServerID(p.name), p.addr(), "", ""
	for _, name := range c.disks {
		dir := filepath.Join(p.dir(), name)
		if s.Disks = append(s.Disks, dir); name == fastDisk {
			s.FastDisks = []string{dir}
		}
	}
	s.Log, s.Network = c.log.With("at", p.name), p.host.Network()
	s.Zone, s.Fault, s.Masters = p.zone, p.faults, p.told
	return s
}

func runServer(p *process) run {
	cfg := p.c.serverConfig(p)
	return func(ctx context.Context, ready func()) error {
		return chunkserver.Run(ctx, cfg, func(*chunkserver.Server) { ready() })
	}
}
