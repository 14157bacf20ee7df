package sim

import (
	"context"
	"fmt"
	"slices"
	"time"
)

// maybeSwapAddresses sometimes restarts two or all of three masters at one another's addresses.
// Their machines are slow meanwhile, so calls for one master arrive at another.
func (s *simulation) maybeSwapAddresses(ctx context.Context) {
	if len(s.masters) < 3 || s.swapRnd.IntN(4) != 0 {
		return
	}
	var movers []*process
	var ips []string
	for _, i := range s.swapRnd.Perm(len(s.masters))[:2+s.swapRnd.IntN(2)] {
		movers, ips = append(movers, s.masters[i]), append(ips, s.masters[i].ip)
		s.net.Delay(s.masters[i].ip, s.drawUpTo(200*time.Millisecond))
	}
	defer s.net.EndDelays()
	if !sleepUnlessDone(ctx, s.drawUpTo(time.Second)) {
		return
	}
	s.swaps++
	for i, p := range movers {
		powerStays, next := s.swapRnd.IntN(2) == 0, ips[(i+1)%len(ips)]
		s.addToTrace("%s is killed, power stays %v, and moves from %s to %s", p.name, powerStays, p.ip, next)
		p.kill(powerStays, s.swapRnd.Uint64())
		p.ip = next
		time.Sleep(s.drawUpTo(100 * time.Millisecond))
	}
	for _, i := range s.swapRnd.Perm(len(movers)) {
		s.addToTrace("%s starts", movers[i].name)
		movers[i].start()
		time.Sleep(s.drawUpTo(300 * time.Millisecond))
	}
	sleepUnlessDone(ctx, s.drawUpTo(4*time.Second)) // the next fault may meet the masters' search
}

func (s *simulation) drawUpTo(most time.Duration) time.Duration {
	return time.Duration(s.swapRnd.Int64N(int64(most)))
}

// checkMasterAddrs returns an error unless the status shows each master at its address.
func (s *simulation) checkMasterAddrs() error {
	r, err := s.status()
	for _, m := range r.Masters {
		if !slices.ContainsFunc(s.masters, func(p *process) bool { return p.name == m.ID && p.addr() == m.Addr }) {
			return fmt.Errorf("the status shows %s at %s", m.ID, m.Addr)
		}
	}
	return err
}

func (s *simulation) reportSwaps() { s.Logf("the masters have swapped addresses %d times", s.swaps) }
