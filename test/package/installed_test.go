package installed

import (
	"regexp"
	"strings"
	"testing"

	"lcfs/test/harness/machine"
)

// TestPackage installs the package on three machines, follows the README there, and takes it away
// again: nothing is left but data and keys.
func TestPackage(t *testing.T) {
	t.Parallel()
	machines := machine.Start(t, machine.Config{Names: []string{"a", "b", "c"}})
	deb := debianPackage(t)
	a, b := machines[0], machines[1]
	const files = "find / -xdev -path /var/cache -prune -o -path /var/lib/apt -prune -o -path /var/lib/dpkg -prune -o " +
		"-path /var/log -prune -o -print | sort"
	b.Run(t, files+" > /run/before")
	for _, m := range machines {
		m.WriteFile(t, "/root/lcfs.deb", deb)
		m.Run(t, "apt-get install -qy ./lcfs.deb")
	}

	if said := a.Run(t, "systemd-analyze verify --man=no /usr/lib/systemd/system/lcfs*.service 2>&1"); said != "" {
		t.Errorf("systemd has something to say of the units: %s", said)
	}

	a.Run(t, "lcfs master --init --hand-to lcfs; systemctl enable --now lcfs-master")
	for _, m := range machines {
		token := a.Run(t, "lcfs token create --role chunkserver")
		m.Run(t, "echo "+token+" | lcfs chunkserver --join - --hand-to lcfs; systemctl enable --now lcfs-chunkserver")
	}
	token := a.Run(t, "lcfs token create --role client")
	b.Run(t, "echo "+token+" | lcfs mount --join - /mnt/team; echo hello > /mnt/team/hello; lcfs umount /mnt/team")

	a.Run(t, "lcfs server remove chunkserver-3")
	checkServices(t, a, b)
	// This takes half a minute, so it begins here and ends in waiting. No master runs on c.
	a.Run(t, `echo 'master = "c:9400"' >> /etc/lcfs/lcfs.toml; systemctl restart --no-block lcfs-chunkserver`)
	checkFstabMount(t, b)
	checkRemoval(t, b, files)
	checkWaitingServices(t, a, machines[2])
}

// checkRemoval takes the package away from b, where somebody has made a mount by hand. The command
// files lists all that is there.
func checkRemoval(t *testing.T, b *machine.Machine, files string) {
	b.Run(t, "cd /usr/share/doc/lcfs; test -s README.md; test -s CHANGELOG.md; test -s docs/01-start.md")
	b.Run(t, "mkdir '/mnt/by hand'; lcfs mount '/mnt/by hand'")
	const end = "umount '/mnt/by hand'"
	if said := b.Run(t, "apt-get remove -qy lcfs"); !strings.Contains(said, "\n  "+end) {
		t.Error("whoever removes the package is not told of a mount that stays")
	}
	b.Run(t, end+"; rmdir '/mnt/by hand'; test ! -e /usr/bin/lcfs; test -s /var/lib/lcfs/chunkserver/VERSION; apt-get purge -qy lcfs")
	for path := range strings.Lines(b.Run(t, files+" | comm -13 /run/before -")) {
		if !stays.MatchString(strings.TrimSpace(path)) {
			t.Errorf("left behind: %s", path)
		}
	}
}

// stays matches what is left of the package on purpose: data, keys and the user whose they are.
var stays = regexp.MustCompile(`^(/var/lib/lcfs(/chunkserver(/.*)?)?|/etc/lcfs(/keys(/.*)?)?|/etc/(passwd|group|g?shadow|sub.id)-|` +
	`/mnt/team|/root/lcfs.deb)$`)

// checkServices starts, stops and upgrades what runs on a and b.
func checkServices(t *testing.T, a, b *machine.Machine) {
	b.Run(t, `echo 'master = "a:9400"' >> /etc/lcfs/lcfs.toml
systemctl enable --now lcfs@mnt-team && grep hello /mnt/team/hello
systemctl show -p StatusText lcfs@mnt-team lcfs-chunkserver | sort -u`)

	// Files that root has made by hand keep no service from starting.
	a.Run(t, `systemctl stop lcfs-chunkserver
lcfs chunkserver 2>log & until grep ready log; do sleep 0.1; done; kill %1; wait
test -n "$(find /var/lib/lcfs/chunkserver -user root)"
systemctl start lcfs-chunkserver
test -z "$(find /var/lib/lcfs/chunkserver -user root)"`)

	// A second disk needs no more than a line in the settings.
	a.Run(t, `mkdir /srv/two; mount -t tmpfs -o size=1G disk /srv/two
echo 'disk = ["/var/lib/lcfs/chunkserver", "/srv/two"]' >> /etc/lcfs/lcfs.toml
systemctl restart lcfs-chunkserver; test -s /srv/two/VERSION`)

	// An upgrade cuts nothing, and leaves the settings alone.
	pids := "systemctl show -p MainPID lcfs@mnt-team lcfs-chunkserver; "
	running := b.Run(t, pids)
	said := b.Run(t, "apt-get install -qy --reinstall ./lcfs.deb; grep hello /mnt/team/hello; grep ^master /etc/lcfs/lcfs.toml")
	if !strings.Contains(said, "systemctl restart lcfs-chunkserver.service") {
		t.Error("an upgrade does not say what to restart")
	}
	if got := b.Run(t, pids); got != running {
		t.Errorf("an upgrade has restarted services: %s, before %s", got, running)
	}
	b.Run(t, "systemctl restart lcfs-chunkserver lcfs@mnt-team; grep hello /mnt/team/hello")
}

// checkWaitingServices has services that cannot serve, as those of c, whose chunkserver was
// removed: none keeps its machine from going on, and each says what is the matter.
func checkWaitingServices(t *testing.T, a, c *machine.Machine) {
	said := c.Run(t, `! systemctl start lcfs-master; systemctl show -p StatusText lcfs-master; systemctl stop lcfs-master`)
	if !strings.Contains(said, "has no master's data") {
		t.Errorf("a master without data says %s", said)
	}
	said = c.Run(t, `while systemctl is-active -q lcfs-chunkserver; do sleep 0.2; done
systemctl show -p ActiveState -p ExecMainStatus -p StatusText lcfs-chunkserver`)
	for _, want := range []string{"ActiveState=failed", "ExecMainStatus=5", "chunkserver-3 has left the cluster for good"} {
		if !strings.Contains(said, want) {
			t.Errorf("a chunkserver that was removed has %s, not %q", said, want)
		}
	}
	if said := a.Run(t, "systemctl start lcfs-chunkserver; systemctl status lcfs-chunkserver"); !strings.Contains(said, "not serving yet: no master") {
		t.Errorf("a chunkserver without masters says %s", said)
	}
}

// checkFstabMount mounts with a line in /etc/fstab, by hand and as systemd does it.
func checkFstabMount(t *testing.T, b *machine.Machine) {
	b.Run(t, `systemctl disable --now lcfs@mnt-team
echo 'a:/ /mnt/team lcfs _netdev,noatime 0 0' >> /etc/fstab
mount -a; grep hello /mnt/team/hello
mount -a; test "$(grep -c ' /mnt/team ' /proc/mounts)" = 1
umount /mnt/team; test ! -e /mnt/team/hello
systemctl daemon-reload; systemctl start remote-fs.target mnt-team.mount; grep hello /mnt/team/hello
systemctl stop mnt-team.mount; test ! -e /mnt/team/hello`)
}
