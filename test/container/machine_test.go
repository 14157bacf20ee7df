package container

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"lcfs/test/harness/machine"
)

// TestMain is also the program "mapper FILE": it stores to a file through a mapping, prints a line,
// and keeps the mapping until it is killed.
func TestMain(m *testing.M) {
	if filepath.Base(os.Args[0]) != "mapper" {
		os.Exit(m.Run())
	}
	fd, err := unix.Open(os.Args[1], unix.O_RDWR, 0)
	var memory []byte
	if err == nil {
		memory, err = unix.Mmap(fd, 0, 6, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	}
	if err != nil {
		panic(err)
	}
	copy(memory, "stored")
	fmt.Println("mapped")
	time.Sleep(time.Hour)
}

// preparePodman fits podman to a machine that is itself a container: its root is an overlay, its
// limits cannot be raised (crun always tries), and its control groups may have no controllers. It
// names itself as the name server, as podman would otherwise fill in public ones.
const preparePodman = `mkdir -p /var/lib/containers
mount -t tmpfs -o mode=755 tmpfs /var/lib/containers
rm -f /etc/systemd/system/*.wants/{podman.s*,podman-auto-update*,e2scrub*}
echo nameserver 10.0.0.1 >/etc/resolv.conf
cat >/etc/containers/containers.conf <<END
[containers]
default_ulimits = ["nofile=$(ulimit -Hn):$(ulimit -Hn)", "nproc=4096:4096"]
pids_limit = 0
[engine]
runtime = "runc"
cgroup_manager = "cgroupfs"
[network]
network_backend = "netavark"
END`

// announceAddresses stands in for udev, which gives a bridge a fixed hardware address. Without udev
// the address changes with the containers, and they lose podman's name server for half a minute.
const announceAddresses = "echo 1 >/proc/sys/net/ipv4/conf/all/arp_notify; "

// importBusybox makes the image that the page takes from a registry.
const importBusybox = `mkdir -p busybox/bin; cp /bin/busybox busybox/bin; busybox --install -s busybox/bin
tar -C busybox -c . --transform 's,^/usr/,/,' | podman import -q - docker.io/library/busybox`

// shell is root's shell on a machine. Its functions last from one script to the next.
type shell struct {
	t *testing.T
	*machine.Machine
}

// startPodman starts a machine with podman, the archive of bin/lcfs and the program mapper.
func startPodman(t *testing.T) shell {
	if why := machine.Unavailable(); why != "" || testing.Short() {
		t.Skip("whole machines are slow;", why)
	}
	t.Parallel()
	s := shell{t, machine.Start(t, machine.Config{Names: []string{"a"}, Prepare: preparePodman,
		Packages: []string{"podman", "docker-compose", "runc", "netavark", "aardvark-dns", "iptables",
			"busybox-static"}})[0]}
	s.WriteFile(t, "/root/lcfs_1_any.oci.tar", imageArchive(t, "one"))
	self, err := os.ReadFile("/proc/self/exe")
	must(t, err)
	s.WriteFile(t, "/usr/bin/mapper", self)
	s.Run(t, "chmod 755 /usr/bin/mapper; : >shell; "+announceAddresses+importBusybox)
	return s
}

// runScript runs the file script. The output goes through files, because a script that fails may
// leave programs running, which would keep a pipe open.
const runScript = `timeout 300 bash -eo pipefail script <<<'a long passphrase' >out 2>err || status=$?
cat out; cat err >&2; rm out err
[ -z "$status" ] || for c in $(podman ps -aq); do podman logs --names --tail 20 $c; done
exit ${status:-0}`

// run runs a script, and returns its output. A command that fails ends the test, also inside a
// pipeline. So does a loop that never ends. A command that asks gets a passphrase.
func (s shell) run(script string) string {
	s.t.Helper()
	return s.Run(s.t, "cat >script <<'SCRIPT'\n. ./shell\n"+script+
		"\n{ declare -f; echo token=$token; } >shell\nSCRIPT\n"+runScript)
}

// want runs a script, and checks the last line of its output.
func (s shell) want(line, script string) {
	s.t.Helper()
	if out := s.run(script); !strings.HasSuffix("\n"+out, "\n"+line) {
		s.t.Fatalf("the output does not end with the line %q", line)
	}
}

// commandsOfPage returns the commands below a heading of docs/gateways/containers.md.
func commandsOfPage(t *testing.T, heading string) (script string) {
	t.Helper()
	text, err := os.ReadFile("../../docs/gateways/containers.md")
	must(t, err)
	_, section, _ := strings.Cut(string(text), "\n## "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n## ")
	for _, block := range regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllStringSubmatch(section, -1) {
		script += block[1]
	}
	if script == "" {
		t.Fatalf("the page has no commands below %q", heading)
	}
	return script
}

// imageArchive returns the image of bin/lcfs with a tag.
func imageArchive(t *testing.T, tag string) []byte {
	t.Helper()
	path := filepath.Join(t.TempDir(), "image.tar")
	out, err := exec.Command("../../scripts/image", "--program", "../../bin/lcfs", "--tag", tag, path).CombinedOutput()
	if err != nil || string(out) != "localhost/lcfs:"+tag+"\n" {
		t.Fatalf("scripts/image: %v\n%s", err, out)
	}
	content, err := os.ReadFile(path)
	must(t, err)
	return content
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
