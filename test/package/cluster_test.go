package installed

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"lcfs/internal/status"
	"lcfs/test/harness/machine"
)

// freshMachines starts clean Debian machines, and installs the package on them.
func freshMachines(t *testing.T, names ...string) []*machine.Machine {
	t.Helper()
	return freshMachinesWith(t, machine.Config{Names: names})
}

func freshMachinesWith(t *testing.T, config machine.Config) []*machine.Machine {
	t.Helper()
	if why := machine.Unavailable(); why != "" || testing.Short() {
		t.Skip("whole machines are slow;", why)
	}
	t.Parallel()
	deb := debianPackage(t)
	machines := machine.Start(t, config)
	for _, m := range machines {
		m.WriteFile(t, "/root/lcfs.deb", deb)
		m.Run(t, "dpkg -i lcfs.deb")
	}
	return machines
}

// failsWith runs a command that must fail, and looks for texts in its messages.
func failsWith(t *testing.T, m *machine.Machine, command string, texts ...string) string {
	t.Helper()
	return succeedsWith(t, m, "if { "+command+"; }; then exit 1; fi", texts...)
}

// succeedsWith runs a command, and looks for texts in its output and its messages.
func succeedsWith(t *testing.T, m *machine.Machine, command string, texts ...string) string {
	t.Helper()
	said := m.Run(t, "{ "+command+"; } 2>&1")
	for _, text := range texts {
		if !strings.Contains(said, text) {
			t.Errorf("%s does not say %q", command, text)
		}
	}
	return said
}

// wantServers checks the health, the names of the servers, and that all masters vote.
func wantServers(t *testing.T, m *machine.Machine, want string) {
	t.Helper()
	var s status.Cluster
	if err := json.Unmarshal([]byte(m.Run(t, "lcfs status --json || true")), &s); err != nil {
		t.Fatal(err)
	}
	got := s.Health
	for _, master := range s.Masters {
		if got += " " + string(master.ID); !master.Votes {
			got += "(no vote)"
		}
	}
	for _, c := range s.Chunkservers {
		if c.State != status.Left {
			got += " " + string(c.ID)
		}
	}
	if got != want {
		t.Errorf("the cluster is %q, want %q: %v", got, want, s.Reasons)
	}
}

// noServerLeft is a script that fails if a file or a service of a server is left.
const noServerLeft = `
if find /var/lib/lcfs/{master,chunkserver}{,-1}/* /etc/lcfs/roles 2>/dev/null | grep .; then exit 1; fi
if systemctl is-enabled lcfs-{master,chunkserver} || systemctl is-active lcfs-{master,chunkserver}; then exit 1; fi
`

const three = "master-1 master-2 master-3 chunkserver-1 chunkserver-2 chunkserver-3"

// TestThreeCommands follows the README, and then adds a fourth machine.
func TestThreeCommands(t *testing.T) {
	machines := freshMachines(t, "a", "b", "c", "d")
	a, b, c, d := machines[0], machines[1], machines[2], machines[3]
	began := time.Now()
	token := a.Run(t, "lcfs cluster create --uses 3")
	join := "echo " + token + " | lcfs cluster join"
	b.Run(t, join)
	wantServers(t, b, "AT RISK master-1 master-2(no vote) chunkserver-1 chunkserver-2")
	c.Run(t, join)
	a.Run(t, "lcfs mount /mnt/team; echo hello >/mnt/team/hello; sync /mnt/team/hello")
	t.Logf("three machines and a mount took %v", time.Since(began).Round(100*time.Millisecond))
	wantServers(t, c, "HEALTHY "+three)

	// A server has no key until a gives it one.
	add := regexp.MustCompile(`lcfs key add [^']+`)
	a.Run(t, add.FindString(failsWith(t, b, "lcfs mount /mnt/team", "this machine has no key", "then mount again")))
	b.Run(t, "lcfs mount /mnt/team; grep hello /mnt/team/hello; lcfs umount /mnt/team")

	checkRefusals(t, d, token)
	d.WriteFile(t, "/root/token", []byte(token+"\r\n"))
	failsWith(t, d, "lcfs cluster join --standby <token", "three masters already")
	d.Run(t, `chmod 600 token; lcfs cluster join --token-file token --disk /srv/new/lcfs --zone cellar
test -s /srv/new/lcfs/VERSION; test ! -e /var/lib/lcfs/master; systemctl is-enabled lcfs-chunkserver
lcfs status --json | grep '"zone": *"cellar"'`)
	d.Run(t, retryScript("lcfs status")) // the chunks get a replica in the new zone
	wantServers(t, d, "HEALTHY "+three+" chunkserver-4")

	// The commands can be repeated, although the token is used up.
	pids := "systemctl show -p MainPID lcfs-master lcfs-chunkserver"
	for m, command := range map[*machine.Machine]string{a: "lcfs cluster create", b: join, d: join} {
		if before, after := m.Run(t, pids), m.Run(t, command+" >/dev/null; "+pids); before != after {
			t.Errorf("%s: %s has restarted services", m.Name, command)
		}
	}
	if said := succeedsWith(t, a, "lcfs cluster create"); strings.Contains(said, "The next") {
		t.Errorf("a complete cluster promises masters: %s", said)
	}
	failsWith(t, d, "lcfs cluster create", "chunkserver-4 of a cluster is in /srv/new/lcfs")

	// A machine that was taken out joins again, once its old data is gone.
	failsWith(t, d, "lcfs cluster leave", "still counts on chunkserver-4", "'lcfs cluster remove d'")
	for _, command := range []string{"server remove chunkserver-4", "drain chunkserver-4", "cluster remove d"} { // at a terminal
		failsWith(t, a, "echo n | script -qec 'lcfs "+command+"' /dev/null", "Go on?", "nothing has changed")
	}
	succeedsWith(t, a, "lcfs cluster remove d --json", `"action": "drain"`)
	join = "echo " + a.Run(t, "lcfs token create") + " | lcfs cluster join"
	failsWith(t, d, join, "has taken out this machine's chunkserver-4", "lcfs cluster leave")
	// Its disk is away at first, and is not in /etc/fstab.
	failsWith(t, d, "systemctl stop lcfs-chunkserver; mv /srv/new /srv/away; lcfs cluster leave", "mount or repair its disk")
	succeedsWith(t, d, "lcfs cluster leave --force --yes; mv /srv/away /srv/new", "no longer sets")
	const leave = "lcfs cluster leave --disk /srv/new/lcfs"
	failsWith(t, d, join+" --disk /srv/new/lcfs", leave)
	succeedsWith(t, d, "touch /srv/new/lcfs/photo; "+leave, "/srv/new/lcfs/photo")
	d.Run(t, `test "$(ls -A /srv/new/lcfs)" = photo; `+join)
	failsWith(t, d, "lcfs mount /mnt/team", "this machine has no key")

	// The first machine may be away, also for itself.
	a.Run(t, "lcfs umount /mnt/team; systemctl stop lcfs-master")
	for _, m := range []*machine.Machine{a, b} {
		m.Run(t, "lcfs mount --wait 2m /mnt/team; grep hello /mnt/team/hello; lcfs umount /mnt/team")
	}

	// A removal ends the machine's mounts. Its key works again with a new token.
	a.ExpectsLoss = true
	a.Run(t, "lcfs mount /mnt/team")
	succeedsWith(t, b, "lcfs cluster remove a", "The mount a:/mnt/team ends", "the key that made the volume")
	a.Run(t, "lcfs umount /mnt/team")
	failsWith(t, a, "lcfs mount /mnt/team", "taken out")
	a.Run(t, "echo "+b.Run(t, "lcfs token create")+" | lcfs mount --join - /mnt/team; grep hello /mnt/team/hello")
}

// checkRefusals tries mistakes on a machine that has not joined. None of them changes the machine.
func checkRefusals(t *testing.T, m *machine.Machine, token string) {
	const files = "find /etc/lcfs /var/lib/lcfs /srv -type f | sort | xargs md5sum"
	m.Run(t, "mkdir /srv/full /srv/closed; touch /srv/full/photo; chmod 700 /srv/closed")
	before, join := m.Run(t, files), "echo "+token+" | lcfs cluster join"
	failsWith(t, m, "lcfs cluster join "+token, "other users can read a token on the command line")
	for _, way := range []string{"--token ", "--token=", "--token-file ", "a "} {
		if said := failsWith(t, m, "lcfs cluster join "+way+token, "paste the token"); strings.Contains(said, token[20:]) {
			t.Errorf("the refusal of %q repeats the token", way)
		}
	}
	failsWith(t, m, "echo "+token[:100]+" | lcfs cluster join", "cut off")
	failsWith(t, m, join+" --roles master", "three masters already")
	failsWith(t, m, join+" --disk /srv/full", `other files, such as "photo"`)
	failsWith(t, m, join+" --disk /srv/closed/lcfs", "chmod a+x /srv/closed")
	failsWith(t, m, join+" --disk /home/lcfs", "may not write below /home")
	failsWith(t, m, join+" --disk /srv/one --disk /srv/two", "on the same disk as /srv/one")
	failsWith(t, m, join+" --address 10.0.0.99", "cannot connect to this machine at 10.0.0.99:9410", "open port 9410")
	failsWith(t, m, join+" --address b", "reaches another machine at b:9410")
	m.Run(t, `systemd-run --unit=other --socket-property=ListenStream=9411 sleep 1`)
	failsWith(t, m, join, "port 9411 is taken", "lcfs-chunkserver.gossip")
	m.Run(t, "systemctl stop other.socket")
	if after := m.Run(t, files); after != before {
		t.Errorf("a refused command has changed files:\n%s\nbefore:\n%s", after, before)
	}
}

// killedAgainAndAgain returns a script that kills a command later and later, until it gets through.
func killedAgainAndAgain(command string) string {
	return fmt.Sprintf(`for ((ms = 10; ; ms += ms / 4)); do
  timeout -s KILL ${ms}e-3 %s && break
  [ $? = 137 ]
done`, command)
}

// TestInterruptedCommands kills each command at many moments. The first machine brings a volume of
// its own into the cluster, and the last one has created a cluster by mistake.
func TestInterruptedCommands(t *testing.T) {
	machines := freshMachines(t, "a", "b", "c")
	a, b, c := machines[0], machines[1], machines[2]
	a.Run(t, "lcfs mount /mnt/data; echo mine >/mnt/data/file")
	succeedsWith(t, a, "lcfs cluster leave --force --yes", "nothing to leave", "local volume in /var/lib/lcfs stays")
	failsWith(t, a, "lcfs cluster create", "--keep-volume")
	failsWith(t, a, "lcfs cluster create --keep-volume", "is mounted")
	a.Run(t, "lcfs umount /mnt/data; echo 'lcfs /mnt/data lcfs noauto 0 0' >>/etc/fstab")
	failsWith(t, a, "lcfs cluster create --keep-volume", "/mnt/data in /etc/fstab", "_netdev")
	a.Run(t, "sed -i s/noauto/noauto,_netdev/ /etc/fstab")
	a.Run(t, killedAgainAndAgain("lcfs cluster create --keep-volume"))
	token := a.Run(t, "lcfs token create --uses 2")
	for _, m := range machines[1:] {
		m.WriteFile(t, "/root/token", []byte(token))
	}
	b.Run(t, killedAgainAndAgain("lcfs cluster join <token"))

	c.Run(t, killedAgainAndAgain("lcfs cluster create --roles master,chunkserver"))
	c.Run(t, "lcfs cluster create; test ! -e /etc/lcfs/keys") // the repetition keeps the roles
	c.Run(t, "lcfs mount /mnt/team; touch /mnt/team/file; lcfs umount /mnt/team")
	wantServers(t, c, "AT RISK master-1 chunkserver-1")
	failsWith(t, c, "lcfs cluster join <token", "master-1 of another cluster", "lcfs cluster leave")
	c.Run(t, killedAgainAndAgain("lcfs cluster leave --force --yes")+noServerLeft+
		"test -s /etc/lcfs/keys/left-*/*/volume.key; lcfs cluster join <token")

	a.Run(t, `lcfs mount /mnt/data; grep mine /mnt/data/file
timeout 120 sh -c 'until lcfs status >/dev/null; do sleep 1; done'`)
	wantServers(t, a, "HEALTHY "+three)
	failsWith(t, c, "lcfs mount /mnt/team", "lcfs key add")
	checkOffsiteTimer(t, a)
	checkNotify(t, a)
	checkOwnRemoval(t, a, b)
	a.Run(t, "test ! -e /etc/lcfs/notify; ! systemctl is-enabled lcfs-notify")
	a.Run(t, "test -s /etc/lcfs/offsite/usb.toml;"+noOffsiteTimer)
}

const noOffsiteTimer = `test "$(systemctl is-enabled lcfs-offsite.timer) $(systemctl is-active lcfs-offsite.timer)" = "disabled inactive"`

// checkOffsiteTimer leaves a schedule that has made its first copy.
func checkOffsiteTimer(t *testing.T, m *machine.Machine) {
	failsWith(t, m, "echo n | script -qec 'lcfs offsite add /srv/usb' /dev/null", "lcfs key recovery", "nothing has changed")
	m.Run(t, "lcfs offsite add /srv/usb; lcfs offsite remove usb;"+noOffsiteTimer)
	m.Run(t, `lcfs offsite add /srv/usb; systemctl is-enabled lcfs-offsite.timer; systemctl is-active lcfs-offsite.timer
systemctl start lcfs-offsite; timeout 120 sh -c 'while systemctl -q is-active lcfs-offsite; do sleep 0.1; done'
lcfs offsite check usb`)
}

// checkNotify leaves a watcher. Its command needs the rights that sendmail needs.
func checkNotify(t *testing.T, m *machine.Machine) {
	failsWith(t, m, `lcfs notify set --command 'echo no mail here; false'; lcfs notify test`, "no mail here")
	m.Run(t, `lcfs notify set --command 'cat - /proc/self/cgroup /proc/self/status >/var/mail/root'; lcfs notify test
grep 'this is a test' /var/mail/root; grep lcfs-notify.service /var/mail/root; grep 'NoNewPrivs:.0' /var/mail/root
systemctl is-enabled lcfs-notify; test "$(stat -c %a /etc/lcfs/notify/settings.toml)" = 600`)
}

// checkOwnRemoval lets the first of three machines take itself out. It has the key and a mount, and
// usually leads.
func checkOwnRemoval(t *testing.T, a, b *machine.Machine) {
	failsWith(t, a, "lcfs cluster remove a", "only 2 of their 3 replicas", "--yes")
	failsWith(t, a, "lcfs cluster leave --force --yes", "lcfs umount /mnt/data")
	a.Run(t, "lcfs umount /mnt/data; lcfs cluster remove a --yes")
	wantServers(t, b, "AT RISK master-2 master-3 chunkserver-2 chunkserver-3")
	failsWith(t, a, "lcfs cluster leave", "/etc/fstab mounts the volume at /mnt/data")
	succeedsWith(t, a, "sed -i /lcfs/d /etc/fstab; lcfs cluster leave", "--state-dir /etc/lcfs/keys/left-1")
	a.Run(t, noServerLeft+"echo secret | lcfs key recovery --state-dir /etc/lcfs/keys/left-1 >copy")
	a.Run(t, "mv /etc/lcfs/keys/left-1/* /etc/lcfs/keys; echo "+b.Run(t, "lcfs token create")+
		" | lcfs cluster join --roles chunkserver,client; lcfs mount /mnt/data; grep mine /mnt/data/file")
}
