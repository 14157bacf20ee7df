package installed

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"lcfs/internal/status"
	"lcfs/test/harness/machine"
)

// The mounts of TestUpgrade.
const (
	byService = "/mnt/service"
	byFstab   = "/mnt/fstab"
	byUser    = "/mnt/user" // in the background, not by root
	ownVolume = "/mnt/own"  // with its own cluster
)

// earlierVersion is the stamp of the program that TestUpgrade starts with.
const earlierVersion = "0.6.9"

// TestUpgrade upgrades the package, reloads a service and kills the mounts' workers, while programs
// work in the mounts. The programs check every result (test/handover/load).
func TestUpgrade(t *testing.T) {
	m := startEarlier(t)
	mountInEachWay(t, m)
	all := loads{
		startLoad(t, m, "service", byService, "mapping,locks,git,compile,sqlite"),
		startLoad(t, m, "fstab", byFstab, "data,names,mapping,locks"),
		startLoad(t, m, "own", ownVolume, "append,locks"),
	}
	const holder = "systemctl show -P MainPID lcfs@mnt-service"
	before := m.Run(t, holder)

	said := m.Run(t, "apt-get install -qy ./lcfs.deb")
	all.awaitRound(t)
	wantWorker(t, m, byService, "/usr/bin/lcfs")
	wantWorker(t, m, byFstab, "/usr/bin/lcfs")
	wantWorker(t, m, byUser, "/usr/bin/lcfs")
	wantWorker(t, m, ownVolume, "/root/earlier")
	wantTakeover(t, m, byService, 1, "on request", earlierVersion)
	wantTakeover(t, m, byFstab, 1, "on request", earlierVersion)
	if strings.Contains(said, "restart lcfs@") {
		t.Error("the upgrade advises a restart that would cut a mount")
	}

	const command = "lcfs mount --replace " + ownVolume
	if !strings.Contains(said, command) {
		t.Error("the upgrade does not print the command for a mount with its own cluster")
	}
	wantRestarts(t, m, ownVolume, command)
	m.Run(t, command+"; systemctl reload lcfs@mnt-service")
	all.awaitRound(t)
	wantWorker(t, m, ownVolume, "/usr/bin/lcfs")
	wantTakeover(t, m, ownVolume, 1, "on request", earlierVersion)
	wantTakeover(t, m, byService, 2, "on request", "")

	for _, point := range []string{byService, byFstab, ownVolume} {
		m.Run(t, "kill -KILL "+findWorker(point))
	}
	all.awaitRound(t)
	for point, count := range map[string]uint32{byService: 3, byFstab: 2, ownVolume: 2} {
		wantTakeover(t, m, point, count, "after a crash", "SIGKILL")
		wantWorker(t, m, point, "/usr/bin/lcfs")
	}

	failUpgrade(t, m)
	all.awaitRound(t)
	if after := m.Run(t, holder); after != before {
		t.Errorf("systemd has restarted the service: its main process was %s, and is %s", before, after)
	}
	all.stop(t)
	wantRestarts(t, m, ownVolume)
	restarts := []string{"systemctl restart lcfs-chunkserver", "systemctl restart lcfs-master"}
	wantRestarts(t, m, byService, restarts...)
	m.Run(t, strings.Join(restarts, "; "))
	wantRestarts(t, m, byService)
	m.Run(t, `systemctl restart lcfs@mnt-service mnt-fstab.mount
lcfs umount /mnt/own; lcfs mount --data-dir /srv/own /mnt/own`)
	all.check(t)
}

// mountInEachWay makes the mounts, and checks that systemd lets them outlive the OOM killer.
func mountInEachWay(t *testing.T, m *machine.Machine) {
	m.Run(t, `lcfs cluster create >/dev/null; lcfs set replicas=1; mkdir /mnt/service /mnt/fstab
systemctl start lcfs@mnt-service
echo 'a:/ /mnt/fstab lcfs _netdev 0 0' >>/etc/fstab; systemctl daemon-reload; systemctl start mnt-fstab.mount
`+inSession+"lcfs mount --data-dir /srv/own /mnt/own")
	m.Run(t, `useradd --create-home ann; install -d -o ann /mnt/user; install -d -o ann /home/ann/.config/{,lcfs}
cp -r /etc/lcfs/keys /home/ann/.config/lcfs; chown -R ann /home/ann
setpriv --reuid=ann --regid=ann --init-groups --reset-env lcfs mount --master a /mnt/user`)
	const scopes = "$(systemctl list-units --no-legend --plain 'lcfs-mount-*.scope' | cut -d ' ' -f 1)"
	policies := strings.Fields(m.Run(t, "systemctl show -P OOMPolicy lcfs@mnt-service "+scopes))
	if !slices.Equal(policies, []string{"continue", "continue", "continue"}) {
		t.Errorf("systemd would end a mount whose worker runs out of memory: the units have %q", policies)
	}
}

// failUpgrade installs the package while no new worker can start, as the keys are missing. The
// installation succeeds, and a reload fails.
func failUpgrade(t *testing.T, m *machine.Machine) {
	m.Run(t, "mv /etc/lcfs/keys keys")
	if said := m.Run(t, "dpkg -i lcfs.deb"); !strings.Contains(said, "To try again") {
		t.Error("the upgrade does not say that mounts keep the previous version")
	}
	m.Run(t, "if systemctl reload lcfs@mnt-service; then exit 1; fi; mv keys /etc/lcfs/keys")
}

// startEarlier starts a machine with a package of this tree that has a version like the packages of
// 0.3, which only the epoch makes lower. /root has the present package as lcfs.deb, the earlier
// program as earlier, and the load.
func startEarlier(t *testing.T) *machine.Machine {
	if why := machine.Unavailable(); why != "" || testing.Short() {
		t.Skip("whole machines are slow;", why)
	}
	t.Parallel()
	deb, dir := debianPackage(t), t.TempDir()
	build := exec.Command("bash", "-ec", `. scripts/lib.sh
go build -ldflags "-s -w -X main.version=`+earlierVersion+`" -o "$0/earlier" ./cmd/lcfs
go build -o "$0/load" ./test/handover/load`, dir)
	build.Dir = "../.."
	if said, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build the programs: %v\n%s", err, said)
	}
	m := machine.Start(t, machine.Config{Names: []string{"a"},
		Packages: []string{"fuse3", "git", "libc6-dev", "sqlite3", "tcc"}})[0]
	m.WriteFile(t, "/root/lcfs.deb", deb)
	for _, name := range []string{"earlier", "load"} {
		program, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		m.WriteFile(t, "/root/"+name, program)
	}
	m.Run(t, `chmod +x earlier load; dpkg-deb --raw-extract lcfs.deb tree; cp earlier tree/usr/bin/lcfs
sed -i 's/^Version:.*/Version: 0.20261226.120000+bc2561e6/' tree/DEBIAN/control; rm tree/DEBIAN/md5sums
dpkg-deb -Znone --build tree earlier.deb; dpkg -i earlier.deb; rm -r tree earlier.deb`)
	return m
}

// findWorker returns a shell word for the process id of a mount's worker.
func findWorker(point string) string {
	return `$(for pid in $(grep -lszx ` + point + ` /proc/[0-9]*/cmdline | cut -d / -f 3); do
  if grep -qsx lcfs /proc/$pid/comm; then echo $pid; fi
done)`
}

// wantWorker checks which program serves a mount.
func wantWorker(t *testing.T, m *machine.Machine, point, program string) {
	t.Helper()
	m.Run(t, "cmp "+program+" /proc/"+findWorker(point)+"/exe")
}

// wantTakeover waits for the event of a mount's takeover, and checks the status. The takeover's
// reason must contain why.
func wantTakeover(t *testing.T, m *machine.Machine, point string, count uint32, cause, why string) {
	t.Helper()
	m.Run(t, retryScript(fmt.Sprintf("lcfs events --mount %s | grep 'a:%[1]s was replaced %s .*%s.*: takeover %d$'", point,
		cause, why, count)))
	var s status.Cluster
	if err := json.Unmarshal([]byte(m.Run(t, "lcfs status --json "+point+" || true")), &s); err != nil {
		t.Fatal(err)
	}
	i := slices.IndexFunc(s.Mounts, func(m status.Mount) bool { return m.MountPoint == point })
	if i < 0 {
		t.Fatalf("the status lacks %s", point)
	}
	if got := s.Mounts[i].Takeover; got == nil || got.Count != count || !strings.HasPrefix(got.Cause(), cause) {
		t.Errorf("the status of %s has the takeover %+v, want number %d %s", point, got, count, cause)
	}
}

// wantRestarts waits until the status of a mount's cluster is healthy, and advises just these
// commands.
func wantRestarts(t *testing.T, m *machine.Machine, point string, commands ...string) {
	t.Helper()
	m.Run(t, retryScript(fmt.Sprintf(`lcfs status %s >said && [ "$(sed -n 's/^  on a: //p' said | paste -sd ,)" = '%s' ]`,
		point, strings.Join(commands, ","))))
}

// load is a service that runs test/handover/load. Like a container, the service has its own mount
// namespace, and works in a bind mount there.
type load struct {
	m           *machine.Machine
	name, point string
}

// startLoad starts the given groups of workers in a mount.
func startLoad(t *testing.T, m *machine.Machine, name, point, groups string) load {
	t.Helper()
	l := load{m, name, point}
	m.Run(t, fmt.Sprintf(`mkfifo %s.ask; : >%[1]s.said
systemd-run --quiet --unit=load-%[1]s -p WorkingDirectory=/root -p KillMode=mixed -p BindPaths=%s:/srv \
  sh -c 'exec ./load run -ask -idle 1s -only %s /root/%[1]s.state /srv/%[1]s <>%[1]s.ask >>%[1]s.said'`,
		name, point, groups))
	l.awaitLine(t, "")
	return l
}

// awaitLine runs a command, and waits for the load's next line, or its first.
func (l load) awaitLine(t *testing.T, command string) {
	t.Helper()
	lines := "$(wc -l <" + l.name + ".said)"
	before := "0"
	if command != "" {
		before = lines
	}
	l.m.Run(t, fmt.Sprintf(`before=%s; %s
while [ %s = $before ]; do systemctl is-active -q load-%s; [ $SECONDS -lt 300 ]; sleep 0.5; done
tail -n 1 %[4]s.said`, before, command, lines, l.name))
}

type loads []load

// awaitRound waits until the workers have checked their files and locks again.
func (all loads) awaitRound(t *testing.T) {
	t.Helper()
	for _, l := range all {
		l.awaitLine(t, "echo 1<>"+l.name+".ask")
	}
}

// stop ends the loads, which must not have had an error.
func (all loads) stop(t *testing.T) {
	t.Helper()
	for _, l := range all {
		l.awaitLine(t, fmt.Sprintf("systemctl stop load-%s; if systemctl is-failed -q load-%[1]s; then exit 1; fi", l.name))
	}
}

// check compares the files in fresh mounts with the workers' models.
func (all loads) check(t *testing.T) {
	t.Helper()
	for _, l := range all {
		l.m.Run(t, fmt.Sprintf("./load check /root/%s.state %s/%[1]s", l.name, l.point))
	}
}
