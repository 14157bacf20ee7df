package installed

import (
	"fmt"
	"strings"
	"testing"

	"lcfs/test/harness/machine"
)

// startInstalled starts a machine with the package.
func startInstalled(t *testing.T) *machine.Machine {
	t.Helper()
	if testing.Short() {
		t.Skip("builds the package and starts a machine")
	}
	t.Parallel()
	m := machine.Start(t, machine.Config{Names: []string{"a"}})[0]
	m.WriteFile(t, "/root/lcfs.deb", debianPackage(t))
	m.Run(t, "apt-get install -qy ./lcfs.deb")
	return m
}

// inSession runs a command in a scope, as a login session does.
const inSession = "systemd-run --scope --quiet "

// startWriter starts a service that writes its name into a file of that name when it stops. order
// continues its section [Unit]. The service stops slowly, so that a wrong order shows.
func startWriter(t *testing.T, m *machine.Machine, name, dir, order string) {
	t.Helper()
	m.WriteFile(t, "/run/systemd/system/"+name+".service", fmt.Appendf(nil, `[Unit]
%s
[Service]
ExecStart=/bin/sleep infinity
ExecStop=/bin/sh -c 'sleep 2; echo %s >"%s/%[2]s"'
`, order, name, dir))
	m.Run(t, "systemctl start "+name)
}

// rebootCleanly fails the test if the shutdown or the boot had an ordering cycle, or ran into a
// timeout.
func rebootCleanly(t *testing.T, m *machine.Machine) {
	t.Helper()
	m.Reboot(t)
	if said := m.Run(t, "journalctl -o cat _PID=1 | grep -iE 'cycle|timed out' || true"); said != "" {
		t.Errorf("systemd says:\n%s", said)
	}
}

func wantFiles(t *testing.T, m *machine.Machine, dir string, names ...string) {
	t.Helper()
	for _, name := range names {
		if got := m.Run(t, fmt.Sprintf("cat '%s/%s' 2>&1 || true", dir, name)); got != name {
			t.Errorf("the volume lacks what was written to %s at shutdown: %s", name, got)
		}
	}
}

// TestShutdownWithServers mounts the volume of the machine's own servers in each way, and shuts the
// machine down while services write there.
func TestShutdownWithServers(t *testing.T) {
	m := startInstalled(t)
	m.Run(t, `lcfs master --init --hand-to lcfs; systemctl enable --now lcfs-master
lcfs token create --role chunkserver | lcfs chunkserver --join - --hand-to lcfs; systemctl enable --now lcfs-chunkserver
lcfs token create --role client | lcfs mount --join - /mnt/boot; lcfs umount /mnt/boot
mkdir /mnt/all /mnt/busy
echo 'a:/ /mnt/boot lcfs _netdev 0 0
a:/ /mnt/all lcfs _netdev 0 0
a:/ /mnt/busy lcfs _netdev,nofail 0 0' >> /etc/fstab
systemctl daemon-reload; systemctl start mnt-boot.mount mnt-busy.mount
`+inSession+`mount -a
`+inSession+`lcfs mount --master a '/mnt/by hand'`)
	startWriter(t, m, "boot", "/mnt/boot", "RequiresMountsFor=/mnt/boot")
	startWriter(t, m, "all", "/mnt/all", "RequiresMountsFor=/mnt/all")
	startWriter(t, m, "hand", "/mnt/by hand", `RequiresMountsFor="/mnt/by hand"`)
	// Like a session, this service is not ordered after a mount with nofail, and keeps it busy.
	startWriter(t, m, "busy", "/mnt/busy", "After=remote-fs.target\n[Service]\nStandardOutput=file:/mnt/busy/log")
	rebootCleanly(t, m)
	wantFiles(t, m, "/mnt/boot", "boot", "all", "hand", "busy")

	said := m.Run(t, "echo 'a:/ /mnt/early lcfs defaults 0 0' >> /etc/fstab; mkdir /mnt/early; mount /mnt/early 2>&1")
	if !strings.Contains(said, "add _netdev") {
		t.Errorf("a line that mounts a cluster before the network is there gets no warning: %q", said)
	}
}

// TestOwnVolumeAtBoot has two volumes with their own clusters: one in /etc/fstab, with its data on
// a disk that is mounted late, and one that is mounted by hand.
func TestOwnVolumeAtBoot(t *testing.T) {
	m := startInstalled(t)
	m.WriteFile(t, "/etc/systemd/system/check.service", []byte(`[Unit]
Description=Stands for fsck
DefaultDependencies=no
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=/bin/sleep 5
`))
	const byHand = inSession + "lcfs mount --data-dir /srv/hand /mnt/hand"
	m.Run(t, `mkdir /srv/disk /mnt/data
echo '/srv/disk /var/lib/lcfs none bind,x-systemd.requires=check.service 0 0
lcfs /mnt/data lcfs defaults 0 0' >> /etc/fstab
systemctl daemon-reload
`+inSession+"mount -a\n"+byHand)
	startWriter(t, m, "data", "/mnt/data", "") // local mounts outlast all ordinary services
	startWriter(t, m, "hand", "/mnt/hand", "")
	rebootCleanly(t, m)
	m.Run(t, byHand)
	wantFiles(t, m, "/mnt/data", "data")
	wantFiles(t, m, "/mnt/hand", "hand")
	pausedForSleep(t, m, "/mnt/hand")
	m.Run(t, "lcfs umount /mnt/hand; umount /mnt/data")
	passphraseThroughSystemd(t, m)
	twoServices(t, m)
}

// pausedForSleep starts a service in the place of systemd-suspend.service. A program that uses the
// mount at dir is paused while that service runs, and goes on afterwards. A service for which the
// sleep waits can use the mount.
func pausedForSleep(t *testing.T, m *machine.Machine, dir string) {
	m.Run(t, `systemd-run --unit=busy -p Type=exec --working-directory=`+dir+` sh -c 'while echo x >log; do :; done'
state=/proc/$(systemctl show -P MainPID busy)/status
echo '[Unit]
After=lcfs-sleep.service
Before=sleep.target
[Service]
Type=oneshot
TimeoutStartSec=60
WorkingDirectory=`+dir+`
ExecStart=/bin/sh -c "seq 200 | xargs -n1 touch; sync ."' >/run/systemd/system/save.service
systemd-run -p Type=oneshot -p Requires='sleep.target save.service' -p After=sleep.target grep 'tracing stop' $state
timeout 60 sh -c "while grep -q 'tracing stop' $state; do sleep 0.05; done"
systemctl is-active busy; systemctl stop busy; ! systemctl is-failed lcfs-sleep`)
}

// twoServices shows the machine's own volume at two places, each with a service. One process serves
// both mounts.
func twoServices(t *testing.T, m *machine.Machine) {
	const both = `
timeout 60 sh -c 'until test -e /mnt/a/data -a -e /mnt/b/data && systemctl is-active lcfs@mnt-a &&
  systemctl is-active lcfs@mnt-b; do sleep 0.1; done' >/dev/null
`
	m.Run(t, "mkdir /mnt/a /mnt/b; systemctl start lcfs@mnt-a; systemctl start lcfs@mnt-b"+both)
	m.Run(t, `echo kept > /mnt/b/kept; systemctl stop lcfs@mnt-b; test ! -e /mnt/b/data; grep kept /mnt/a/kept
systemctl start lcfs@mnt-b`+both)
	m.Run(t, "systemctl restart lcfs@mnt-a"+both)
	for _, name := range []string{"a", "b"} {
		m.Run(t, `was=$(systemctl show -P MainPID lcfs@mnt-`+name+`); kill -KILL $was
while test -e /proc/$was; do sleep 0.1; done`+both)
	}
	m.Run(t, `umount /mnt/a /mnt/b
timeout 60 sh -c 'while systemctl is-active -q lcfs@mnt-a lcfs@mnt-b; do sleep 0.1; done'
test -z "$(systemctl list-units --no-legend --all --state=failed,activating 'lcfs*')"`)
}
