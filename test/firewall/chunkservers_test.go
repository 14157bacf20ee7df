package firewall

import (
	"errors"
	"os"
	"strings"
	"testing"

	"lcfs/internal/status"
)

// TestPortsAndCopies closes ports of chunkservers in an idle cluster, and then starts copies of a
// chunkserver and of a master. Status, events and metrics have to name each fault, and the status
// has to recover by itself.
func TestPortsAndCopies(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	spare := c.AddMachine()
	mount := c.Mount(spare)
	closeDataPorts(c, spare, mount)
	startCopies(c, spare)
	must(t, os.WriteFile(mount+"/after", []byte("all is well"), 0o644))
	c.Run(spare, "sync "+mount+"/after")
	waitForEvents(c,
		"chunkserver-3 runs on machine-3 (10.77.1.3:9410), but ",
		"chunkserver-1 runs twice",
		"master-2 runs twice",
		"chunkserver-3 can be reached at 10.77.1.3:9410 again")
	if events := c.Ask(1, "events"); strings.Contains(events, "is dead") {
		t.Errorf("a running server was declared dead:\n%s", events)
	}
}

func closeDataPorts(c *machines, spare int, mount string) {
	c.ClosePort(3, 9410)
	c.ClosePort(3, 9411)
	c.ClosePort(2, 9410, spare)
	c.ClosePort(1, 9410, 2)
	waitForLines(c, "DEGRADED",
		"- chunkserver-3 runs on machine-3 (10.77.1.3:9410), but chunkserver-1, chunkserver-2, "+
			"master-",
		" and the mount machine-4:"+mount+" cannot connect to its port 9410: open TCP port 9410 in the firewall of machine-3",
		"- chunkserver-2 runs on machine-2 (10.77.1.2:9410), but the mount machine-4:"+mount+" cannot connect",
		"- chunkserver-1 runs on machine-1 (10.77.1.1:9410), but chunkserver-2 cannot connect",
		"the gossip port 9411 of chunkserver-3")
	c.WaitUntil(2, "the same as JSON", func(s *status.Cluster) bool {
		u := s.Chunkservers[2].Unreached
		return u != nil && u.Port == 9410 && u.Servers == 3 && u.Mounts == 1
	})
	waitForMetric(c, `lcfs_cluster_server_unreached_by{kind="servers",port="9410",server="chunkserver-3"} 3`)

	c.OpenPort(2, 9410, spare)
	c.OpenPort(1, 9410, 2)
	c.ClosePort(1, 9410)
	c.ClosePort(2, 9410)
	waitForLines(c, "UNAVAILABLE", "- no chunkserver can be reached from other machines")

	for n := 1; n <= 3; n++ {
		c.OpenPort(n, 9410)
	}
	c.OpenPort(3, 9411)
	c.WaitUntil(1, "only the reminder of a backup is left", func(s *status.Cluster) bool {
		return len(s.Reasons) == 1 && strings.Contains(s.Reasons[0].What, "no backup")
	})
}

func startCopies(c *machines, spare int) {
	// files of a running server may vanish while cp reads the directory
	c.Run(spare, "cd "+c.dir+"; until cp -aT chunkserver-1 chunkserver-copy && cp -aT master-2 master-copy; do "+
		"rm -rf ./*-copy; done")
	c.Start(spare, "chunkserver-copy", "chunkserver", "--disk", c.Dir("chunkserver-copy"))
	c.Start(spare, "master-copy", "master", "--data-dir", c.Dir("master-copy"))
	for name, want := range map[string]string{
		"chunkserver-copy": "ready, but not serving: chunkserver-1 runs already on machine-1 (10.77.1.1:9410)\n",
		"master-copy":      "ready, but not serving: master-2 runs already on machine-2 (10.77.1.2:9400)\n",
	} {
		if log := c.Log(name); !strings.Contains(log, want) {
			c.t.Errorf("%s does not say %q:\n%s", name, want, log)
		}
	}
	waitForLines(c, "DEGRADED",
		"- chunkserver-1 runs twice, as its directory was duplicated: it serves on machine-1 (10.77.1.1:9410), "+
			"and is kept out on machine-4 (10.77.1.4:9410): stop the duplicate",
		"- master-2 runs twice, as its directory was duplicated: it serves on machine-2 (10.77.1.2:9400), "+
			"and is kept out on machine-4 (10.77.1.4:9400): stop the duplicate")
	waitForMetric(c, `lcfs_cluster_server_duplicate{role="master",server="master-2"} 1`)
	waitForEvents(c, "chunkserver-1 runs twice", "master-2 runs twice")
	c.Kill("chunkserver-copy", "master-copy")
	c.WaitFor(1, "^HEALTHY")
}

// waitFor waits until the text from get has all parts.
func waitFor(c *machines, what string, get func() string, parts []string) {
	c.t.Helper()
	c.Poll(what, func() error {
		text := get()
		for _, part := range parts {
			if !strings.Contains(text, part) {
				return errors.New(part + " is missing in:\n" + text)
			}
		}
		return nil
	})
}

func waitForLines(c *machines, health string, lines ...string) {
	c.t.Helper()
	waitFor(c, "the status says "+health, func() string { return c.StatusText(1) }, append(lines, health+": "))
}

func waitForEvents(c *machines, events ...string) {
	c.t.Helper()
	waitFor(c, "the events", func() string { return c.Ask(1, "events") }, events)
}

// waitForMetric looks at all masters, since only the leader has the metric.
func waitForMetric(c *machines, line string) {
	c.t.Helper()
	waitFor(c, "the metric", func() (all string) {
		for n := 1; n <= 3; n++ {
			all += c.Run(n, `exec 3<>/dev/tcp/127.0.0.1/9402; printf 'GET /metrics HTTP/1.0\r\n\r\n' >&3; cat <&3`)
		}
		return all
	}, []string{line})
}
