package baddays

import (
	"bytes"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"lcfs/internal/status"
	"lcfs/test/cluster"
	"lcfs/test/harness"
	"lcfs/test/harness/signals"
	"lcfs/test/heal"
)

const (
	replicas    = 2
	watcherHost = "chunkserver-1"  // is never the part in trouble
	victim      = "chunkserver-3"  // has two disks
	secondDisk  = victim + ".disk" // see scripts/cluster-up
	destination = "offsite"        // the name of a drive
	farZone     = "b"              // has victim and chunkserver-4
)

func TestMain(m *testing.M) {
	signals.Main()
	os.Exit(m.Run())
}

// rig is a cluster on drives, with the programs of a user.
type rig struct {
	*heal.CheckedCluster
	data    string            // has a link to each server's drive
	drives  map[string]*drive // by the name of the directory in data
	servers []string          // that have not left
	zones   map[string]string // of the chunkservers
	joined  map[string]int    // the number of servers so far, by role
	moved   map[string]string // the new addresses of servers

	originals string // has a copy of each file that the programs have written
	programs  *exec.Cmd
	said      bytes.Buffer
	ended     chan error
	signalled *signals.Group

	hungRuns []*exec.Cmd // see freezeDestination
}

// newRig starts a healthy cluster, whose servers run program; "" is bin/lcfs. The spares
// name servers that may join later. Their drives come first, so that they outlast the cluster.
func newRig(t *testing.T, program string, spares ...string) *rig {
	if why := cluster.Unavailable(); why != "" {
		t.Skip(why)
	}
	own := t.TempDir()
	r := &rig{data: filepath.Join(own, "data"), drives: map[string]*drive{}, zones: map[string]string{},
		joined: map[string]int{}, moved: map[string]string{}}
	config := cluster.Config{Masters: 3, Chunkservers: 4, Replicas: replicas, Data: own, Zones: r.zones,
		Set: []string{"cache-size=0"}, Programs: map[string]string{}}
	for _, name := range slices.Concat([]string{secondDisk, destination}, spares) {
		r.addDrive(t, name)
	}
	for range config.Masters {
		r.addDrive(t, r.nameServer("master", ""))
	}
	for _, zone := range []string{"a", "a", farZone, farZone} {
		r.addDrive(t, r.nameServer("chunkserver", zone))
	}
	for _, name := range r.servers {
		if program != "" {
			config.Programs[name] = program
		}
	}
	r.CheckedCluster = heal.NewCheckedCluster(t, config)
	r.MustRun(t, "set", "erase-after=1s", "backup-every=0")
	r.MustRun(t, "snapshot", "schedule", "off")
	r.awaitCalm()
	return r
}

func (r *rig) addDrive(t *testing.T, name string) {
	r.drives[name] = newDrive(t)
	if err := errors.Join(os.MkdirAll(r.data, 0o755), os.Symlink(r.drives[name].dir, r.pathOf(name))); err != nil {
		t.Fatal(err)
	}
}

func (r *rig) pathOf(drive string) string { return filepath.Join(r.data, drive) }

// nameServer records the next server of a role, and returns its name.
func (r *rig) nameServer(role, zone string) string {
	r.joined[role]++
	name := fmt.Sprint(role, "-", r.joined[role])
	r.servers = append(r.servers, name)
	if zone != "" {
		r.zones[name] = zone
	}
	return name
}

// replaceServer prepares a new server in place of one that has left.
func (r *rig) replaceServer(old string) {
	mark := filepath.Join(r.Dir, "run", old)
	r.Must(os.Rename(mark+".joined", mark+".left"))
	r.servers = slices.DeleteFunc(r.servers, func(name string) bool { return name == old })
	role, _, _ := strings.Cut(old, "-")
	r.Must(r.SetZone(r.nameServer(role, r.zones[old]), r.zones[old]))
}

// moveServer gives a server another address for its next start. The ports of a cluster's servers
// span less than 100.
func (r *rig) moveServer(name string) {
	r.Helper()
	s := r.AwaitStatus("the address of "+name, func(s *status.Cluster) bool { return findAddr(s, name) != "" })
	old := netip.MustParseAddrPort(findAddr(&s, name))
	next := netip.AddrPortFrom(old.Addr(), old.Port()+100)
	r.Logf("%s moves from %v to %v", name, old, next)
	r.moved[name] = next.String()
	r.Must(r.SetPort(name, int(next.Port())))
}

// awaitNewAddrs waits until the status shows each server that has moved at its new address.
func (r *rig) awaitNewAddrs() {
	r.Helper()
	for name, addr := range r.moved {
		r.AwaitStatus(name+" at "+addr, func(s *status.Cluster) bool { return findAddr(s, name) == addr })
	}
}

// findAddr returns a server's address in the status, or "".
func findAddr(s *status.Cluster, name string) string {
	for _, m := range s.Masters {
		if string(m.ID) == name {
			return m.Addr
		}
	}
	for _, c := range s.Chunkservers {
		if string(c.ID) == name {
			return c.Addr
		}
	}
	return ""
}

// start starts the servers that do not run, and lets the new ones join.
func (r *rig) start() {
	r.Helper()
	r.Up(r, "--masters", fmt.Sprint(r.joined["master"]), "--chunkservers", fmt.Sprint(r.joined["chunkserver"]))
}

func (r *rig) listZone(zone string) []string {
	return slices.DeleteFunc(slices.Clone(r.servers), func(name string) bool { return r.zones[name] != zone })
}

// listMachines returns the servers of each machine: a chunkserver, and a master while there are
// some.
func (r *rig) listMachines() (all [][]string) {
	masters := r.listZone("")
	for i, name := range slices.Concat(r.listZone("a"), r.listZone(farZone)) {
		all = append(all, append([]string{name}, masters[min(i, len(masters)):min(i+1, len(masters))]...))
	}
	return all
}

// awaitCalm waits until the cluster is HEALTHY, and no reason calls for help.
func (r *rig) awaitCalm() status.Cluster {
	r.Helper()
	return r.AwaitStatus("HEALTHY, without a call for help", func(s *status.Cluster) bool {
		return s.Health == status.Healthy && !slices.ContainsFunc(s.Reasons, status.Reason.CallsForHelp)
	})
}

// workScript saves files in one mount as an editor does, and reads new and old ones in the other.
// Each original that has its final name is durable in the volume.
const workScript = `cd "$0"
for ((n = 1; ; n++)); do
  [ ! -e ../stop ] || exit 0
  head -c $((1 + RANDOM * (n % 3 ? 1 : 30))) /dev/urandom >../next
  dd if=../next of="$1/next" bs=1M conv=fsync status=none
  mv "$1/next" "$1/$n"; sync "$1"; mv ../next $n
  for read in $n $((1 + RANDOM % n)); do cmp $read "$2/$read"; done
  sleep 0.5
done`

func (r *rig) startPrograms() {
	home := filepath.Join(r.Dir, "home")
	r.originals = filepath.Join(home, "files")
	work := []string{filepath.Join(r.Mounts[0], "work"), filepath.Join(r.Mounts[1], "work")}
	for _, dir := range []string{home, r.originals, work[0]} {
		r.Must(errors.Join(os.Mkdir(dir, 0o755), os.Chown(dir, cluster.User, cluster.User)))
	}
	r.programs = cluster.CommandAs(cluster.User, "bash", "-ec", workScript, r.originals, work[0], work[1])
	r.programs.Stdout, r.programs.Stderr, r.programs.SysProcAttr.Pdeathsig = &r.said, &r.said, syscall.SIGKILL
	r.Must(r.programs.Start())
	r.ended = make(chan error, 1)
	go func() { r.ended <- r.programs.Wait() }()
	r.Cleanup(func() { _ = r.programs.Process.Kill() }) // they have mostly ended
	r.signalled = signals.Start(r, "signalled", r.Mounts...)
	r.awaitWork()
}

// awaitWork waits until the programs have saved some more files.
func (r *rig) awaitWork() {
	r.Helper()
	count := func() int {
		files, _ := os.ReadDir(r.originals) // an error makes the wait fail
		return len(files)
	}
	goal := count() + 3
	cluster.Wait(r, "the programs to go on", func() error {
		select {
		case err := <-r.ended:
			r.Fatalf("the programs have ended: %v\n%s", err, &r.said)
		default:
		}
		if n := count(); n < goal {
			return fmt.Errorf("they have saved %d files", n)
		}
		return nil
	})
}

func (r *rig) stopPrograms() {
	r.Helper()
	r.Must(os.WriteFile(filepath.Join(r.originals, "..", "stop"), nil, 0o644))
	if err := <-r.ended; err != nil {
		r.Fatalf("the programs have failed: %v\n%s", err, &r.said)
	}
	r.Log(r.signalled.Stop())
}

// compareFiles reads all files in the second mount.
func (r *rig) compareFiles() {
	r.Helper()
	harness.Output(r, exec.Command("timeout", "180", "diff", "-r", r.originals, filepath.Join(r.Mounts[1], "work")))
}

// startWatcher runs 'lcfs notify' on the machine of watcherHost.
func (r *rig) startWatcher(delay string) *cluster.Receiver {
	receiver := cluster.NewReceiver(r)
	r.NewWatcher(r, watcherHost, receiver, delay).Start(r)
	return receiver
}
