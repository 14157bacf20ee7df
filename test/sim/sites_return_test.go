package sim

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"

	"lcfs/pkg/wire"
)

// siteReturns are the ways in which the main site comes back. Each ends with its masters stopped.
var siteReturns = []func(*sites){
	(*sites).returnWithLine,
	(*sites).returnWithSlowLine,
	(*sites).returnToMountWithoutLine,
	(*sites).returnWithoutLine,
	(*sites).returnToSearchingMount,
	(*sites).returnWithoutSuccessor,
}

const (
	stopsWithin = 10 * time.Second // both old masters, once they can reach the successor
	// meeting is longer than a leader waits before it begins an incarnation for a member.
	meeting = 25 * time.Second
)

func (s *sites) returnWithLine() {
	s.forbidWrites(s.startMainSite)
	s.checkStopped()
}

// returnWithSlowLine lets the old masters elect a leader before the successor's first answer comes.
// They first work without the line, because the election after a start takes too long for that.
func (s *sites) returnWithSlowLine() {
	s.cutLine()
	s.startMainSite()
	s.awaitWrite(s.office)
	s.net.Cut(s.oldMasters[0].ip, s.oldMasters[1].ip)
	time.Sleep(3*time.Second + s.randomDuration(time.Second))
	s.addToTrace("the old masters reach one another again, and the line is slow")
	s.net.Delay(s.standby.ip, 250*time.Millisecond)
	s.forbidWrites(s.mendLine)
	s.checkStopped()
	s.net.EndDelays()
}

func (s *sites) returnToSearchingMount() {
	s.addToTrace("the mount of the second site loses the successor")
	s.net.Cut(homeIP, s.standby.ip)
	time.Sleep(8*time.Second + s.randomDuration(time.Second))
	s.returnWithLine()
}

func (s *sites) returnWithoutLine() {
	s.cutLine()
	s.startMainSite()
	s.awaitWrite(s.office) // so this mount would also show a forbidden write
	time.Sleep(s.randomDuration(2 * time.Second))
	s.mendLine()
	s.awaitStop()
}

// returnToMountWithoutLine carries the mount of the second site to the main site, as a laptop.
func (s *sites) returnToMountWithoutLine() {
	s.addToTrace("the line is down, and the mount of the second site moves to the main site")
	for _, p := range []*process{s.standby, s.homeServer} {
		s.cutFromMainSite(p.ip)
		s.net.Cut(p.ip, homeIP)
	}
	s.startMainSite()
	s.checkRefusal()
	s.mendLine()
	s.awaitStop()
}

// returnWithoutSuccessor lets the successor's chunkserver meet the old masters.
func (s *sites) returnWithoutSuccessor() {
	s.addToTrace("the second site loses its power, and only its chunkserver starts again")
	s.cutFromMainSite(homeIP)
	s.standby.kill(false, s.lossSeed())
	s.homeServer.kill(false, s.lossSeed())
	s.homeServer.told = slices.Clone(s.masterAddrs) // by itself, it remembers only the successor
	s.homeServer.start()
	s.startMainSite()
	s.checkRefusal()
	s.standby.start()
	s.standby.awaitServing()
	s.awaitStop()
}

// restartWithoutLine restarts the stopped site. Its masters must remember their successor.
func (s *sites) restartWithoutLine() {
	s.killMainSite()
	s.cutLine()
	s.forbidWrites(func() {
		s.startMainSite()
		time.Sleep(10 * time.Second) // masters that start wait for a silent one
	})
	s.checkStopped()
}

func (s *sites) startMainSite() { rollbacks{s.simulation}.restart(s.listMainSite()) }

func (s *sites) cutFromMainSite(ip string) {
	for _, p := range s.listMainSite() {
		s.net.Cut(ip, p.ip)
	}
}

func (s *sites) cutLine() {
	s.addToTrace("the line is down")
	for _, ip := range []string{s.standby.ip, s.homeServer.ip, homeIP} {
		s.cutFromMainSite(ip)
	}
}

// mendLine leaves the mount of the main site cut off, so that only old masters can confirm its
// writes.
func (s *sites) mendLine() {
	s.addToTrace("the line works")
	s.net.EndCuts()
	s.net.Cut(officeIP, s.standby.ip, s.homeServer.ip)
}

// forbidWrites fails the test if the main site confirms a write within stopsWithin after start. A
// mount takes a while to find a leader, so the operator keeps asking both masters for a change.
func (s *sites) forbidWrites(start func()) {
	s.Helper()
	began := time.Now()
	start()
	ctx, cancel := context.WithTimeout(bg, stopsWithin)
	defer cancel()
	var asking sync.WaitGroup
	for _, p := range s.oldMasters {
		asking.Go(func() {
			if s.requestChange(ctx, p) == nil {
				s.Errorf("%s is replaced, and has confirmed a change", p.name)
			}
		})
	}
	asking.Wait()
	if files := s.office.listSynced(began); len(files) > 0 {
		s.Errorf("the main site is replaced, and has confirmed %d synced files", len(files))
	}
}

// requestChange asks a master to create a volume, until the master confirms that or ctx ends.
func (s *sites) requestChange(ctx context.Context, p *process) error {
	return s.callMaster(p, func(_ context.Context, a wire.AdminClient) error {
		for sleepUnlessDone(ctx, 50*time.Millisecond) {
			_, err := a.CreateVolume(ctx, &wire.CreateVolumeRequest{Name: p.name}, grpc.WaitForReady(true))
			if err == nil {
				return nil
			}
		}
		return ctx.Err()
	})
}

func (s *sites) awaitStop() {
	s.Helper()
	time.Sleep(stopsWithin)
	s.checkStopped()
	s.forbidWrites(func() {})
}

func (p *process) isKeptOut() bool { return p.keptOut.Load() != nil }

// checkStopped checks that both old masters have stopped, and name their successor.
func (s *sites) checkStopped() {
	s.Helper()
	for _, p := range s.oldMasters {
		if !p.isKeptOut() {
			s.Fatalf("%s is replaced, and has not stopped", p.name)
		}
		if why := *p.keptOut.Load(); !strings.Contains(why.Error(), s.standby.addr()) {
			s.Fatalf("%s does not name its successor: %v", p.name, why)
		}
	}
	s.addToTrace("the old masters have stopped")
}

// checkRefusal checks that the old masters refuse the successor's member that reaches them.
func (s *sites) checkRefusal() {
	s.Helper()
	began := time.Now()
	for time.Sleep(meeting); len(s.home.listSynced(began)) == 0; time.Sleep(5 * time.Second) {
		if slices.ContainsFunc(s.oldMasters, s.reportsRefusal) {
			return
		}
		if time.Since(began) > 2*time.Minute { // a mount seldom tries the addresses of former masters
			s.Fatal("the old masters report no member of their successor")
		}
	}
	s.Fatal("the old masters have confirmed a file of the successor's mount")
}

func (s *sites) reportsRefusal(p *process) bool {
	var r *wire.StatusReply
	err := s.callMaster(p, func(ctx context.Context, a wire.AdminClient) (err error) {
		r, err = a.Status(ctx, &wire.StatusRequest{})
		return err
	})
	return err == nil && strings.Contains(string(r.Json), "have replaced these")
}
