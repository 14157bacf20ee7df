package installed

import (
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strconv"
	"testing"

	"lcfs/pkg/lcfs"
	"lcfs/test/harness/machine"
)

const (
	// mountDataDisks runs before the first boot, so the two disks outlast a reboot. Each is eight
	// times as large as the system's disk, but takes memory only for its files.
	mountDataDisks = `for disk in /srv/one /srv/two; do
  mkdir $disk; mount -t tmpfs -o mode=755,size=$(($(stat -f -c '8 * %b * %S' /))) tmpfs $disk
done`
	// writeChunks gives each file a chunk of its own, as each mount opens another one.
	writeChunks = `for i in {1..36}; do
  lcfs mount /mnt/team; head -c 1M /dev/urandom | tee /mnt/team/$i >>all; lcfs umount /mnt/team
done 2>/dev/null >&2`
	// readChunks expects status 3 of lcfs verify, because only one chunkserver runs. That one has
	// each chunk. A file may lie in two chunks, so their number varies.
	readChunks = `lcfs mount /mnt/team; cat /mnt/team/{1..36} | cmp - all
lcfs verify /mnt/team >verified 2>/dev/null || [ $? = 3 ]; cat verified
grep -E '^36 files, ([0-9]+) chunks, .*: \1 good, 0 damaged' verified
lcfs umount /mnt/team
`
	// eraseSystem leaves nothing of lcfs but the data disks. Another user gets its uid and gid.
	eraseSystem = `systemctl kill -s KILL lcfs-master lcfs-chunkserver; systemctl stop lcfs-master lcfs-chunkserver
dpkg --purge lcfs; rm -rf /etc/lcfs /var/{lib,log,cache}/lcfs
usermod -l other lcfs; groupmod -n other lcfs`
	joinWithDisks = " | lcfs cluster join --disk /srv/one --disk /srv/two"
	// afterNewSystem names the servers of a healthy cluster in which c has kept its chunkserver.
	afterNewSystem = "HEALTHY master-1 master-2 master-4 chunkserver-1 chunkserver-2 chunkserver-3"
)

// startWithDataDisks starts a cluster with files. The chunkserver of c uses the system's disk, and
// two data disks that it got as docs/08-space.md says.
func startWithDataDisks(t *testing.T) (a, b, c *machine.Machine) {
	t.Helper()
	all := freshMachinesWith(t, machine.Config{Names: []string{"a", "b", "c"}, Prepare: mountDataDisks})
	a, b, c = all[0], all[1], all[2]
	join := "echo " + a.Run(t, "lcfs cluster create") + " | lcfs cluster join"
	b.Run(t, join)
	c.Run(t, join)
	c.Run(t, `sed -i '1i lcfs-chunkserver.disk = ["/var/lib/lcfs/chunkserver", "/srv/one", "/srv/two"]' \
  /etc/lcfs/lcfs.toml
systemctl restart lcfs-chunkserver`)
	a.Run(t, retryScript("lcfs status")+writeChunks)
	a.Run(t, retryScript("lcfs status"))
	return a, b, c
}

// reinstall gives c a new system with the package, and waits until a misses its chunkserver.
func reinstall(t *testing.T, a, c *machine.Machine) {
	t.Helper()
	c.Run(t, eraseSystem)
	c.Reboot(t)
	c.Run(t, `dpkg -i lcfs.deb; test "$(stat -c %U /srv/one/identity.pem)" = other`)
	a.Run(t, retryScript("lcfs status | grep 'chunkserver-3 *dead'"))
}

// sumReplicas returns the bytes of all replicas on the disks, which are words of the shell.
func sumReplicas(t *testing.T, m *machine.Machine, disks string) int64 {
	t.Helper()
	n, err := strconv.ParseInt(m.Run(t, "find "+disks+" -path '*/chunks/*.chunk' -exec cat {} + | wc -c"), 10, 64)
	if err != nil {
		t.Fatal(err)
	}
	return n
}

var fetchedLeaves = regexp.MustCompile(`(?m)^lcfs_chunkserver_fetched_leaves_total (.+)$`)

// sumCopied returns the bytes of the leaves that the chunkservers have copied since their starts.
func sumCopied(t *testing.T, machines ...*machine.Machine) (bytes int64) {
	t.Helper()
	for _, m := range machines {
		client := http.Client{Transport: &http.Transport{DialContext: m.Dial, DisableKeepAlives: true}}
		reply, err := client.Get("http://127.0.0.1:9412/metrics")
		if err != nil {
			t.Fatal(err)
		}
		metrics, err := io.ReadAll(reply.Body)
		reply.Body.Close()
		found := fetchedLeaves.FindSubmatch(metrics)
		if found == nil {
			t.Fatalf("%s counts no fetched leaves: %v", m.Name, err)
		}
		leaves, err := strconv.ParseFloat(string(found[1]), 64)
		if err != nil {
			t.Fatal(err)
		}
		bytes += int64(leaves) * lcfs.LeafSize
	}
	return bytes
}

// TestNewSystem follows "The system is new" in docs/12-repair.md. The cluster copies only the
// replicas that were on the system's disk. Afterwards a new disk gets a folder that does not exist.
func TestNewSystem(t *testing.T) {
	a, b, c := startWithDataDisks(t)
	lost, kept := sumReplicas(t, c, "/var/lib/lcfs/chunkserver"), sumReplicas(t, c, "/srv/{one,two}")
	before := sumCopied(t, a, b)
	reinstall(t, a, c)

	a.Run(t, "lcfs server remove master-3")
	join := "echo " + a.Run(t, "lcfs token create") + joinWithDisks
	c.Run(t, "mkdir /srv/shelf; mount --bind /srv/two /srv/shelf; mount --make-private /srv/shelf; umount /srv/two")
	failsWith(t, c, join, "had a disk at /srv/two", "mount that disk")
	c.Run(t, "mount --bind /srv/shelf /srv/two; umount /srv/shelf")
	c.Run(t, join)
	a.Run(t, retryScript("lcfs status")+"lcfs scrub")
	wantServers(t, c, afterNewSystem)
	copied := sumCopied(t, a, b, c) - before
	figures := fmt.Sprintf("c had %d bytes, %d of them on the system's disk; the cluster has copied %d",
		lost+kept, lost, copied)
	t.Log(figures)
	if lost == 0 || copied < lost || copied >= (lost+kept)/10 {
		t.Error(figures)
	}
	c.Run(t, `if find /srv/{one,two} ! -user lcfs -o -path '*/quarantine/*' | grep .; then exit 1; fi`)
	c.Reboot(t)
	a.Run(t, retryScript("lcfs status"))
	readFromOneServer(t, a, b)

	c.Run(t, `systemctl stop lcfs-chunkserver; umount /srv/two; mount -t tmpfs -o mode=755 tmpfs /srv/two
sed -i 's|"/srv/two"|"/srv/two/lcfs"|' /etc/lcfs/lcfs.toml; systemctl start lcfs-chunkserver
test "$(stat -c %U /srv/two/lcfs/identity.pem)" = lcfs`)
	a.Run(t, retryScript("lcfs status")+"lcfs scrub")
	wantServers(t, a, afterNewSystem)
}

// readFromOneServer reads all files while the chunkservers of a and b are stopped.
func readFromOneServer(t *testing.T, a, b *machine.Machine) {
	t.Helper()
	b.Run(t, "systemctl stop lcfs-chunkserver")
	a.Run(t, "systemctl stop lcfs-chunkserver; "+readChunks+"systemctl start lcfs-chunkserver")
	b.Run(t, "systemctl start lcfs-chunkserver")
}

// TestNewSystemWithoutDisks joins without the data disks first, and then corrects that as
// docs/12-repair.md says.
func TestNewSystemWithoutDisks(t *testing.T) {
	a, b, c := startWithDataDisks(t)
	reinstall(t, a, c)
	a.Run(t, "lcfs server remove master-3")
	join := "echo " + a.Run(t, "lcfs token create")
	succeedsWith(t, c, join+" | lcfs cluster join", "chunkserver-4")
	failsWith(t, c, join+joinWithDisks, "chunkserver-3", "'The system is new'")

	c.Run(t, "systemctl stop lcfs-chunkserver")
	a.Run(t, "lcfs server remove chunkserver-4")
	c.Run(t, "find /var/lib/lcfs/chunkserver -mindepth 1 -delete")
	c.Run(t, "echo "+a.Run(t, "lcfs token create")+joinWithDisks)
	a.Run(t, retryScript("lcfs status")+"lcfs scrub")
	wantServers(t, c, afterNewSystem)
	all, copied := sumReplicas(t, c, "/srv/{one,two}"), sumCopied(t, c)
	t.Logf("c has %d bytes, and has copied %d of them", all, copied)
	if copied >= all/10 {
		t.Error("the chunkserver has not kept its replicas")
	}
	readFromOneServer(t, a, b)
}
