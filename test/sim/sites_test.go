package sim

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"lcfs/master"
	"lcfs/pkg/pki"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
)

// TestSimSites burns the main site of LCFS_TEST_SEEDS clusters. The second site takes over, and the
// main site comes back. The seeds take the kinds of return in turn.
func TestSimSites(t *testing.T) {
	kinds := uint64(len(siteReturns))
	first, count := harness.Seed(t), harness.EnvNumber(t, "LCFS_TEST_SEEDS", 2)
	for seed := first; seed < first+count; seed++ {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Logf("again with: LCFS_TEST_SEEDS=1 scripts/test --seed %d -run=TestSimSites ./test/sim", seed)
			disk := newDisk(t)
			harness.RunInVirtualTime(t, func(t *testing.T) {
				defer time.AfterFunc(longest, func() { panic("it does not come to an end") }).Stop()
				replicas := 2 + rand.New(rand.NewPCG(seed, 0)).IntN(2)
				c := newClusterWith(t, disk, []string{firstDisk}, seed, 3, 3, replicas, "office", "office", "home")
				s := newSites(newSimulation(c, seed, 0))
				switch seed % 5 {
				case 1:
					s.restoreByMistake()
				case 2:
					s.tryBackup()
				}
				s.burnMainSite()
				s.takeOver()
				siteReturns[seed%kinds](s)
				s.restartWithoutLine()
				s.checkSuccessorAndStop()
			})
		})
	}
}

// The machines of the mounts, and of the operator at the main site.
const burntIP, officeIP, homeIP, readerIP, operatorIP = "10.0.3.1", "10.0.3.2", "10.0.3.3", "10.0.3.4", "10.0.3.98"

// sites is a cluster with two masters and two chunkservers at its main site, and one of each at a
// second site.
type sites struct {
	*simulation
	oldMasters, oldServers []*process
	standby, homeServer    *process // the standby becomes the successor

	burnt  *siteWriter // dies in the fire
	office *siteWriter // survives, and reaches only the main site until the last check
	home   *siteWriter // at the second site
	fire   time.Time
}

func newSites(sim *simulation) *sites {
	s := &sites{simulation: sim, oldMasters: sim.masters[:2], oldServers: sim.servers[:2],
		standby: sim.masters[2], homeServer: sim.servers[2]}
	s.awaitVoters()
	s.standby.kill(true, 0)
	s.standby.isStandby = true
	s.standby.start()
	s.standby.awaitServing()
	delay := time.Duration(5+s.rnd.IntN(46)) * time.Millisecond
	s.addToTrace("%d replicas; the line takes %v each way", s.replicas, delay)
	s.net.Delay(s.standby.ip, delay)
	s.net.Delay(s.homeServer.ip, delay)
	s.awaitVoters()
	return s
}

func (s *sites) awaitVoters() {
	s.eventually("three voters", func() error {
		if !(rollbacks{s.simulation}).allMastersVote() {
			return errors.New("a master is missing")
		}
		return nil
	})
}

func (s *sites) listMainSite() []*process { return slices.Concat(s.oldMasters, s.oldServers) }

// callMaster makes one call of the operator to one master.
func (s *sites) callMaster(p *process, call func(context.Context, wire.AdminClient) error) error {
	conn, err := s.net.NewHost(operatorIP).Network().DialMaster(p.addr(), s.identity)
	if err != nil {
		return err
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(bg, 30*time.Second)
	defer cancel()
	return wire.FromStatus(call(ctx, wire.NewAdminClient(conn)))
}

// backUpStandby returns a backup of the standby's state.
func (s *sites) backUpStandby() io.Reader {
	var backup bytes.Buffer
	must(s.T, s.callMaster(s.standby, func(ctx context.Context, a wire.AdminClient) error {
		stream, err := a.Backup(ctx, &wire.BackupRequest{})
		for part := new(wire.BackupPart); err == nil; part, err = stream.Recv() {
			backup.Write(part.Data)
		}
		if errors.Is(err, io.EOF) {
			return nil
		}
		return err
	}))
	return &backup
}

// restoreStandby replaces the standby by a restore of its own backup. It returns the old directory.
func (s *sites) restoreStandby() (old string) {
	backup := s.backUpStandby()
	s.standby.kill(true, 0)
	old = s.standby.dirOnDisk()
	s.standby.lives++ // an empty directory
	must(s.T, master.Restore(s.masterConfig(s.standby), s.first.keys, backup))
	s.standby.start()
	s.standby.awaitServing()
	s.addToTrace("%s is restored", s.standby.name)
	return old
}

// burnMainSite cuts the power of the main site while three mounts write.
func (s *sites) burnMainSite() {
	s.burnt, s.office, s.home = s.startWriter(burntIP), s.startWriter(officeIP), s.startWriter(homeIP)
	time.Sleep(3*time.Second + s.randomDuration(time.Second))
	s.addToTrace("the main site burns")
	s.fire = time.Now()
	s.burnt.kill(true)
	s.killMainSite()
	s.mendLine()
	for _, w := range []*siteWriter{s.burnt, s.office, s.home} {
		w.isSlow.Store(true)
	}
}

func (s *sites) killMainSite() {
	for _, p := range s.listMainSite() {
		p.host.Kill(true)
	}
	for _, p := range s.listMainSite() {
		p.kill(false, s.lossSeed())
	}
}

// takeOver follows docs/reference/second-site.md. Half of the time, the operator keeps the
// chunkservers of the main site.
func (s *sites) takeOver() {
	time.Sleep(2*time.Second + s.randomDuration(3*time.Second))
	s.restoreStandby()
	s.awaitWrite(s.home)
	took := time.Since(s.fire)
	if s.Logf("a synced write %v after the fire", took.Round(time.Second)); took > time.Minute {
		s.Error("the take-over has taken more than a minute")
	}
	if s.rnd.IntN(2) == 0 {
		s.removeOldServers()
	}
	s.checkFiles(time.Now())
}

func (s *sites) removeOldServers() {
	identity, err := pki.Load(s.standby.dir()) // the successor obeys no old master
	must(s.T, err)
	defer func(old *pki.Identity) { s.identity = old }(s.identity)
	s.identity = identity
	for _, p := range s.oldServers {
		p.leaves.Store(true)
		s.eventually("removed: "+p.name, func() error {
			return s.callMaster(s.standby, func(ctx context.Context, a wire.AdminClient) error {
				_, err := a.Remove(ctx, &wire.RemoveRequest{Name: p.name})
				return err
			})
		})
		s.addToTrace("%s is removed", p.name)
	}
}

// checkSuccessorAndStop lets the mount of the main site move to the successor, and checks all files
// there.
func (s *sites) checkSuccessorAndStop() {
	moved := time.Now()
	s.net.EndCuts()
	for _, w := range []*siteWriter{s.office, s.home} {
		s.awaitWrite(w)
		w.kill(false)
	}
	s.checkFiles(moved)
	s.stop()
}
