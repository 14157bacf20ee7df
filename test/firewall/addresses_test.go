package firewall

import (
	"crypto/rand"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"lcfs/internal/keydir"
	"lcfs/internal/status"
)

// office is a cluster whose machines get new addresses, and a laptop that uses the cluster.
type office struct {
	*machines
	hosts  map[int]string // the present IP address of each machine with servers
	laptop int
	mounts int      // the number of mounts so far
	files  []string // in the volume; each has the content of Dir("original")
}

func newOffice(c *machines) *office {
	o := &office{machines: c, laptop: c.AddMachine(),
		hosts: map[int]string{1: machineIP(1), 2: machineIP(2), 3: machineIP(3)}}
	content := make([]byte, 1<<20) // too large for the masters to keep
	rand.Read(content)
	must(c.t, os.WriteFile(c.Dir("original"), content, 0o644))
	must(c.t, os.Mkdir(c.Dir("point"), 0o755))
	o.mount("--join", c.token("client"))
	o.writeFile("first")
	return o
}

// TestNewAddresses takes servers that announce IP addresses through all kinds of moves. Only the
// last move needs an operator.
func TestNewAddresses(t *testing.T) {
	t.Parallel()
	o := newOffice(newPrivateCluster(t))

	o.moveWithPowerCut(map[int]string{1: machineIP(2), 2: machineIP(3), 3: machineIP(1)})
	o.awaitWhole("the swapped machines are whole")
	o.writeFile("swapped")

	follower := o.leader(1)%3 + 1
	o.setAddress(follower, "10.77.1.21")
	o.awaitWhole("the running machine is whole at its new address")
	checkGossipPort(o, follower)
	o.writeFile("one-moved")
	o.awaitSavedMasters()

	o.moveWithPowerCut(map[int]string{follower%3 + 1: "10.77.1.22", (follower+1)%3 + 1: "10.77.1.23"})
	o.awaitWhole("two machines are whole at new addresses")
	o.writeFile("two-moved")
	o.awaitSavedMasters()

	// no master is left at an address with which the mount has started
	o.unmount()
	o.mount()
	o.writeFile("mounted-again")
	o.unmount()

	moveAll(o)
	o.mount("--master", o.hosts[1])
	o.checkFiles()
}

// checkGossipPort shows that the leader reaches the gossip of chunkserver-N. A status without the
// hint proves nothing by itself, as the leader judges a port only after a while.
func checkGossipPort(o *office, n int) {
	o.ClosePort(n, 9411)
	o.WaitFor(n, fmt.Sprint("the gossip port 9411 of chunkserver-", n))
	o.OpenPort(n, 9411)
	o.awaitWhole("the hint about the gossip port is gone")
}

func moveAll(o *office) {
	o.moveWithPowerCut(map[int]string{1: "10.77.1.31", 2: "10.77.1.32", 3: "10.77.1.33"})
	const advice = "start one of them with --master"
	o.WaitFor(1, `^UNAVAILABLE: (?s:.*)this master has the new address 10.77.1.31:9400.*`+advice)
	waitFor(o.machines, "the advice in the log", func() string { return o.Log("master-1") }, []string{advice})
	o.Kill("master-1")
	o.startMaster(1, "--master", o.hosts[2]+":9400,"+o.hosts[3]+":9400")
	o.awaitWhole("all machines are whole at new addresses")
}

// TestNames has servers that announce names, on machines whose own name is 127.0.1.1. Then the
// first name server falls silent, so that each lookup takes 5 s.
func TestNames(t *testing.T) {
	t.Parallel()
	c, first := newNamedCluster(t)
	o := newOffice(c)
	o.awaitWhole("the chunkservers announce the addresses of their machines")
	o.unmount()

	for n := 1; n <= 3; n++ {
		id := fmt.Sprint("chunkserver-", n)
		c.Kill(id)
		c.Start(n, id, "chunkserver", "--disk", c.Dir(id), "--advertise", machineName(n)+":9410")
		o.hosts[n] = machineName(n)
	}
	o.awaitWhole("the chunkservers announce names")

	first.isSilent.Store(true)
	o.mount()
	o.checkFiles()
	o.writeFile("slow-lookups")
	o.unmount() // the commands have to make connections of their own
	state := " --state-dir " + c.Dir("state")
	c.Run(o.laptop, "$lcfs get slow-lookups -"+state+" | cmp - "+c.Dir("original"))
	c.WaitFor(1, `^HEALTHY(?s:.*)the lookup of machine-\d.lcfs.test takes .*name servers in /etc/resolv.conf`)
	text := c.Run(o.laptop, "$lcfs status"+state)
	if !strings.Contains(text, "the lookup of machine-") || strings.Contains(text, "in the firewall") {
		t.Errorf("a client gets this status:\n%s", text)
	}
}

// moveWithPowerCut cuts the power of machines, and starts their servers at new addresses, with no
// option that tells of the move.
func (o *office) moveWithPowerCut(next map[int]string) {
	o.t.Helper()
	moved := slices.Sorted(maps.Keys(next))
	for _, n := range moved {
		o.Unplug(n)
	}
	for _, n := range moved {
		o.Kill(fmt.Sprint("master-", n), fmt.Sprint("chunkserver-", n))
		o.setAddress(n, next[n])
	}
	for _, n := range moved {
		o.Plug(n)
		master, chunkserver := fmt.Sprint("master-", n), fmt.Sprint("chunkserver-", n)
		o.Launch(n, master, "master", "--data-dir", o.Dir(master))
		o.Launch(n, chunkserver, "chunkserver", "--disk", o.Dir(chunkserver))
	}
}

// setAddress replaces the address of machine n. The other machines forget which network card had
// that address, as they do when a DHCP client announces its lease.
func (o *office) setAddress(n int, ip string) {
	o.t.Helper()
	o.hosts[n] = ip
	o.Run(n, "ip -4 address flush dev eth0; ip address add "+ip+"/24 dev eth0")
	for other := 1; other <= o.laptop; other++ {
		o.Run(other, "ip neighbour flush dev eth0")
	}
}

// awaitWhole waits until each master's status has all servers at their present addresses, and no
// finding but the reminder of a backup.
func (o *office) awaitWhole(what string) {
	o.t.Helper()
	o.Poll(what, func() error {
		for n := 1; n <= 3; n++ {
			s, err := o.Status(n)
			if err == nil {
				err = o.checkWhole(s)
			}
			if err != nil {
				return fmt.Errorf("machine-%d: %w", n, err)
			}
		}
		return nil
	})
}

func (o *office) checkWhole(s *status.Cluster) error {
	isFinding := func(r status.Reason) bool { return !strings.Contains(r.What, "no backup") }
	if s.Health != status.Healthy || slices.ContainsFunc(s.Reasons, isFinding) {
		return fmt.Errorf("%s: %+v", s.Health, s.Reasons)
	}
	if len(s.Masters) != 3 || len(s.Chunkservers) != 3 {
		return fmt.Errorf("the servers are %+v and %+v", s.Masters, s.Chunkservers)
	}
	for i, m := range s.Masters {
		if !m.Alive || !m.Votes || m.Addr != o.masterAddr(i+1) {
			return fmt.Errorf("want a live voter at %s: %+v", o.masterAddr(i+1), m)
		}
		if got, want := s.Chunkservers[i], o.hosts[i+1]+":9410"; got.Addr != want {
			return fmt.Errorf("%s announces %s, not %s", got.ID, got.Addr, want)
		}
	}
	return nil
}

func (o *office) masterAddr(n int) string {
	if o.hasNames {
		return machineName(n) + ":9400"
	}
	return o.hosts[n] + ":9400"
}

// awaitSavedMasters waits until the running mount has saved the masters' present addresses.
func (o *office) awaitSavedMasters() {
	o.t.Helper()
	o.Poll("the mount has saved the addresses", func() error {
		saved, err := keydir.ReadMasters(o.keyDir())
		for n := 1; n <= 3; n++ {
			if !slices.Contains(saved, o.masterAddr(n)) {
				return fmt.Errorf("%s is not in %v (%v)", o.masterAddr(n), saved, err)
			}
		}
		return nil
	})
}

func (o *office) keyDir() string {
	o.t.Helper()
	return strings.TrimSpace(o.Run(0, "find "+o.Dir("state")+" -name masters -printf '%h\\n'"))
}

// mount starts the laptop's mount. Each mount has a log of its own, so that the end of the test
// finds a loss in any of them.
func (o *office) mount(options ...string) {
	o.t.Helper()
	o.mounts++
	args := []string{"mount", "-f", "--state-dir", o.Dir("state"), o.Dir("point")}
	o.Start(o.laptop, fmt.Sprint("mount-", o.mounts), append(args, options...)...)
}

func (o *office) unmount() {
	o.t.Helper()
	o.Run(o.laptop, "$lcfs umount "+o.Dir("point"))
	o.Kill(fmt.Sprint("mount-", o.mounts))
}

func (o *office) writeFile(name string) {
	o.t.Helper()
	o.files = append(o.files, name)
	o.Run(o.laptop, "cd "+o.dir+"; timeout 120 dd status=none bs=1M conv=fsync if=original of=point/"+name)
}

func (o *office) checkFiles() {
	o.t.Helper()
	for _, name := range o.files {
		o.Run(o.laptop, "cd "+o.dir+"; timeout 120 cmp original point/"+name)
	}
}
