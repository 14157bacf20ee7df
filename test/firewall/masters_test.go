package firewall

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"lcfs/internal/status"
)

// TestMasters takes one cluster through the failures of its masters, the worst last.
func TestMasters(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	mount := c.Mount(1)
	c.Run(1, "echo precious | dd status=none conv=fsync of="+mount+"/file && $lcfs umount "+mount)
	c.Kill("mount-1")
	c.Run(1, "$lcfs backup "+c.Dir("backup")+" --data-dir "+c.Dir("master-1"))
	closeLeadersPort(c)
	loseTwoMachines(c)
	restoreElsewhere(c)
}

// leader waits until a master leads that all can connect to, and returns its machine.
func (c *machines) leader(ask int) int {
	c.t.Helper()
	leads := func(m status.Master) bool { return m.Leader && m.Alive }
	s := c.WaitUntil(ask, "a leader", func(s *status.Cluster) bool { return slices.ContainsFunc(s.Masters, leads) })
	return 1 + slices.IndexFunc(s.Masters, leads)
}

// closeLeadersPort ends with a master behind a closed port that no longer leads, and opens the port
// again.
func closeLeadersPort(c *machines) {
	old := c.leader(1)
	other := old%3 + 1
	c.ClosePort(old, 9400)
	headline := fmt.Sprintf(`^AT RISK: master-%d on machine-%[1]d %%s, but %%s cannot connect to its port 9400\n`, old)
	remedy := fmt.Sprintf(`.*: open TCP port 9400 in the firewall of machine-%d`, old)
	c.WaitFor(other, fmt.Sprintf(headline, "(leads|runs)", ".*")+remedy)
	for n := 1; n <= 3; n++ {
		c.WaitFor(n, fmt.Sprintf(headline, "runs", "the leader")+remedy+`(?s:.*) unreachable `)
	}
	// only two masters hear each other, so a stall of either one costs the lead for a while
	c.Poll("a snapshot through the closed master", func() error {
		create := c.Command(old, c.lcfs, "snapshot", "create", "--data-dir", c.Dir(fmt.Sprint("master-", old)))
		if out, err := create.CombinedOutput(); err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
	// this machine has no master to ask, and the first one in its list is the closed one
	text := c.Run(other, fmt.Sprintf("$lcfs status --state-dir %s --master %s,%s || true", c.Dir("state"),
		machineIP(old), machineIP(other)))
	if !strings.Contains(text, "port 9400") {
		c.t.Errorf("a client gets this status:\n%s", text)
	}
	c.Poll("the event", func() error {
		if events := c.Ask(other, "events"); !strings.Contains(events, "cannot connect to its port 9400: open it") {
			return fmt.Errorf("the events are:\n%s", events)
		}
		return nil
	})
	// the log of the closed master is behind, so no master leads once the leader is away
	leader := c.leader(other)
	c.Unplug(leader)
	for _, n := range []int{old, 6 - old - leader} {
		c.WaitFor(n, fmt.Sprintf(`^UNAVAILABLE: no master leads.*master-%d on machine-%[1]d runs, but .* port 9400`, old))
	}
	c.Plug(leader)
	c.OpenPort(old, 9400)
	c.WaitFor(old, "^HEALTHY")
}

func loseTwoMachines(c *machines) {
	c.Unplug(2)
	c.Unplug(3)
	text := c.WaitFor(1, `^UNAVAILABLE: no master leads; master-2 on machine-2 does not answer at 10.77.1.2:9400; `+
		`master-3 on machine-3 does not answer(?s:.*)is not known: master-1 has had no leader since 2`)
	if strings.Contains(text, "with all 3 replicas") || strings.Count(text, " unknown ") != 3 {
		c.t.Errorf("the status claims to know too much:\n%s", text)
	}
	c.Kill("master-1", "master-2", "master-3")
	c.Plug(2)
	c.Plug(3)
}

// restoreElsewhere takes the steps of docs/12-repair.md for a master with a new address.
func restoreElsewhere(c *machines) {
	n := c.AddMachine()
	dir := c.Dir(fmt.Sprint("master-", n))
	c.Run(n, "$lcfs restore "+c.Dir("backup")+" --state-dir "+c.Dir("state")+" --data-dir "+dir)
	c.Start(n, "restored", "master", "--data-dir", dir)
	if text := c.StatusText(n); strings.HasPrefix(text, "HEALTHY") || strings.Contains(text, "with all 3 replicas") ||
		!strings.Contains(text, `'lcfs-chunkserver.master = "10.77.1.4:9400"'`) {
		c.t.Errorf("before any chunkserver has reported, the status is:\n%s", text)
	}
	must(c.t, os.WriteFile(c.Dir("lcfs.toml"), []byte(`lcfs-chunkserver.master = "10.77.1.4"`), 0o600))
	for n := 1; n <= 3; n++ {
		id := fmt.Sprint("chunkserver-", n)
		c.Kill(id)
		c.Start(n, id, "chunkserver", "--disk", c.Dir(id))
	}
	c.Start(1, "mount-1", "mount", "-f", "--master", machineIP(n), "--state-dir", c.Dir("state"), c.Dir("mount-1"))
	if got := c.Run(1, "cat "+filepath.Join(c.Dir("mount-1"), "file")); got != "precious\n" {
		c.t.Errorf("the file has %q", got)
	}
	c.WaitFor(n, "^HEALTHY: .* with all 3 replicas")
}
