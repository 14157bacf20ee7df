package report

import (
	"cmp"
	"fmt"
	"net"

	"github.com/prometheus/client_golang/prometheus"

	"lcfs/internal/status"
	"lcfs/master/internal/events"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
)

// carryOverClosedPorts keeps a closed port in the status until the leader has judged it again,
// which takes some seconds after a change of leader or a restart of the server.
func (r *Reporter) carryOverClosedPorts(s *status.Cluster) {
	r.Term.View(func(v *state.View) {
		for i := range s.Chunkservers {
			c := &s.Chunkservers[i]
			c.WasUnreached = !c.PortsJudged && events.PortWasClosed(v, c.ID)
		}
	})
}

// checkPorts reports the running chunkservers to which other members cannot connect.
func (d *diagnosis) checkPorts() (out []status.Reason) {
	serving, closed := 0, 0
	for _, c := range d.Chunkservers {
		if c.State != status.Alive && c.State != status.Draining {
			continue
		}
		serving++
		if c.Unreached.Confirmed() {
			closed++
		}
		host, port, _ := net.SplitHostPort(c.Addr)
		if c.WasUnreached {
			out = append(out, newReason(c.ID, status.Degraded,
				fmt.Sprintf("port %s of %s could not be reached at the last check", port, c.ID),
				"wait some seconds for the next check"))
		}
		if u := c.Unreached; u != nil {
			out = append(out, newReason(c.ID, status.Degraded, u.Describe(c.ID, c.Host, c.Addr),
				adviseIfUnreached(c.Addr, fmt.Sprintf("open TCP port %d in the firewall of %s and on the way there; "+
					"if %s is the wrong address, start %s with --advertise", u.Port, cmp.Or(c.Host, host), host, c.ID))))
		}
		if _, port, err := net.SplitHostPort(c.ClosedGossip); err == nil {
			out = append(out, newReason(c.ID, status.Healthy,
				fmt.Sprintf("the leader cannot connect to the gossip port %s of %s, and may notice its death later",
					port, c.ID),
				fmt.Sprintf("open port %s, TCP and UDP, in the firewall of %s", port, cmp.Or(c.Host, host))))
		}
	}
	if closed > 0 && closed == serving {
		out = append(out, newReason("", status.Unavailable,
			"no chunkserver can be reached from other machines, so programs wait when they read or write",
			"open the ports of the chunkservers"))
	}
	return out
}

// checkDuplicates reports the servers whose directory runs on two machines.
func (d *diagnosis) checkDuplicates() (out []status.Reason) {
	const remedy = "stop the duplicate; to add its machine to the cluster, join with a new token and an empty directory"
	add := func(id lcfs.ServerID, host, addr string, other *status.Duplicate, remedy string) {
		if other != nil {
			out = append(out, newReason(id, status.Degraded, other.Describe(id, host, addr), remedy))
		}
	}
	for _, m := range d.Masters {
		add(m.ID, m.Host, m.Addr, m.Duplicate, remedy)
	}
	ofChunkserver := remedy + "; if each machine has some of the server's disks, put all into one"
	if d.Chunks.ByReplicas[0] > 0 { // restored masters may have given the name of an unknown server again
		ofChunkserver = "empty no directory while chunks are missing; stop the one that serves, as the other may have them"
	}
	for _, c := range d.Chunkservers {
		add(c.ID, c.Host, c.Addr, c.Duplicate, ofChunkserver)
	}
	return out
}

func (c *clusterMetrics) describeReachability() {
	c.unreached = c.newGauge("lcfs_cluster_server_unreached_by",
		"Servers and mounts that cannot connect to the data port of a running chunkserver.", "server", "port", "kind")
	c.duplicate = c.newGauge("lcfs_cluster_server_duplicate",
		"1 while a copy of a server's directory runs beside the server.", "server", "role")
}

func (c *clusterMetrics) collectReachability(ch chan<- prometheus.Metric, s *status.Cluster) {
	duplicate := func(id lcfs.ServerID, role string, other *status.Duplicate) {
		runs := 0.0
		if other != nil {
			runs = 1
		}
		c.duplicate(ch, runs, string(id), role)
	}
	for _, m := range s.Masters {
		duplicate(m.ID, "master", m.Duplicate)
	}
	for _, cs := range s.Chunkservers {
		if cs.State == status.Left {
			continue
		}
		duplicate(cs.ID, "chunkserver", cs.Duplicate)
		u := cmp.Or(cs.Unreached, &status.Unreached{})
		_, port, _ := net.SplitHostPort(cs.Addr)
		c.unreached(ch, float64(u.Servers), string(cs.ID), port, "servers")
		c.unreached(ch, float64(u.Mounts), string(cs.ID), port, "mounts")
	}
}
