package servercmd

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/settings"
	"lcfs/pkg/client"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/lookup"
	"lcfs/pkg/pki"
	"lcfs/pkg/units"
	"lcfs/pkg/wire"
)

const (
	// maxClockGap is more than a clock drifts in a week. Files get their times from the mount's
	// clock, and snapshots from the masters'.
	maxClockGap = time.Minute
	dialTimeout = 3 * time.Second
)

// checkClock compares this machine's clock with the master's. The answer may have been under way
// for a few seconds.
func (p *machinePlan) checkClock(answered time.Time, r *wire.PrecheckReply) (problems []string) {
	gap, how := answered.Sub(time.Unix(0, r.Now)), "ahead of"
	if gap < 0 {
		gap, how = -gap, "behind"
	}
	if gap > maxClockGap {
		return []string{fmt.Sprintf("this machine's clock is %s %s that of %s: set both, as with 'timedatectl set-ntp true'",
			units.RoughDuration(gap), how, cli.Escape(r.Master))}
	}
	p.say("Checked: the token is good, and the clocks agree.")
	return nil
}

// checkOutgoing connects to the cluster's servers. A closed gossip port only delays the news of a
// failure, so it gets a note.
func (p *machinePlan) checkOutgoing(ctx context.Context, r *wire.PrecheckReply) (problems []string) {
	serves := p.roles[lcfs.RoleMaster] || p.roles[lcfs.RoleChunkserver]
	closed, noGossip := make([]string, len(r.Servers)), make([]string, len(r.Servers))
	var probes sync.WaitGroup
	probe := func(result *string, id, addr string) {
		probes.Go(func() {
			lookup.Await(ctx, addr)
			conn, err := lookup.Dial(ctx, &net.Dialer{Timeout: dialTimeout}, addr)
			if err == nil {
				conn.Close()
				return
			}
			name, port, _ := net.SplitHostPort(addr)
			*result = cli.Escape(fmt.Sprintf("this machine cannot connect to %s at %s: open port %s in the firewall of %s",
				id, addr, port, name))
		})
	}
	for i, s := range r.Servers {
		if probe(&closed[i], s.Id, s.Addr); serves && s.Gossip != "" {
			probe(&noGossip[i], "the gossip of "+s.Id, s.Gossip)
		}
	}
	probes.Wait()
	for i := range r.Servers {
		if closed[i] != "" {
			problems = append(problems, closed[i])
		} else if noGossip[i] != "" {
			p.say("Note: %s, for TCP and UDP.", noGossip[i])
		}
	}
	if len(problems) == 0 {
		p.say("Checked: this machine reaches %s.", units.Count(len(r.Servers), "server"))
	}
	return problems
}

// checkIncoming listens on the ports of the new servers, and has a master connect to them.
func (p *machinePlan) checkIncoming(ctx context.Context, t pki.Token) (problems []string, err error) {
	var ports []port
	var listeners []*net.TCPListener
	var probe []string
	for _, role := range settings.ServerRoles {
		if !p.mustEnrolAs(role, t.CID) {
			continue
		}
		for _, at := range p.portsOf(role, t.Masters) {
			l, err := net.Listen("tcp", at.listen)
			if err != nil {
				return nil, cli.Fail("listen at "+at.listen, err, "stop the process that has the port")
			}
			defer l.Close()
			ports, probe = append(ports, at), append(probe, at.public)
			listeners = append(listeners, l.(*net.TCPListener))
		}
	}
	if len(probe) == 0 {
		return nil, nil
	}
	r, err := client.Network{}.Precheck(ctx, t, probe)
	if err != nil {
		return nil, explainRefusedToken(t, err)
	}
	for i, at := range ports {
		_, number, _ := net.SplitHostPort(at.public)
		closed := fmt.Sprintf("%s cannot connect to this machine at %s: open port %s in this machine's firewall",
			cli.Escape(r.Master), at.public, number)
		switch {
		case slices.Contains(r.Unreachable, at.public) && at.gossip:
			p.say("Note: %s, for TCP and UDP.", closed)
		case slices.Contains(r.Unreachable, at.public):
			problems = append(problems, closed+", or give the right --address")
		case !at.gossip && !hasAcceptedConnection(listeners[i]):
			problems = append(problems, fmt.Sprintf("%s reaches another machine at %s: give the right --address",
				cli.Escape(r.Master), at.public))
		}
	}
	if len(problems) == 0 {
		name, _, _ := net.SplitHostPort(probe[0])
		p.say("Checked: %s reaches this machine at %s.", cli.Escape(r.Master), name)
	}
	return problems, nil
}

// hasAcceptedConnection reports whether a connection has arrived at l.
func hasAcceptedConnection(l *net.TCPListener) bool {
	_ = l.SetDeadline(time.Now().Add(time.Second)) // fails only on a closed listener
	conn, err := l.Accept()
	if err == nil {
		conn.Close()
	}
	return err == nil
}
