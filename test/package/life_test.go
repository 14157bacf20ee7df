package installed

import (
	"strings"
	"testing"

	"lcfs/test/harness/machine"
)

// fillNAS makes files with all that a copy can lose, and a directory of the NAS's own snapshots.
const fillNAS = `mkdir -p /mnt/nas/{plans,.snapshots/daily}; cd /mnt/nas
seq 200000 >plans/large; ln plans/large hard; ln -s plans/large soft; truncate -s 1G sparse
echo mine >private; chown 1001:1001 private; chmod 600 private; touch -d 1999-12-31 private
setfacl -m u:1003:rw plans/large; setfacl -d -m g:5000:rwx plans
echo first >changes; touch goes`

// TestLifeOfTeam types the pages' commands for the rare days of a team. The files come from a NAS,
// a person leaves, the files move out, and the key leaves the server.
func TestLifeOfTeam(t *testing.T) {
	all := freshMachinesWith(t, machine.Config{Names: []string{"a", "laptop", "admin"},
		Packages: []string{"acl", "dbus", "fuse3", "git", "libpam-systemd", "login", "rsync", "vim-tiny"}})
	a := all[0]
	p := &typist{t: t, machines: map[string]*machine.Machine{"a": a, "laptop": all[1], "admin": all[2]}}
	a.Run(t, "lcfs cluster create; lcfs set replicas=1; lcfs mount /mnt/team")
	checkMoveIn(t, a)
	checkPersonLeaves(t, p)
	checkMoveOut(t, a)
	checkKeyMoves(t, p)
}

// wantSameTree compares the bytes and all attributes of two directories, except for .snapshots.
func wantSameTree(t *testing.T, m *machine.Machine, from, to string) {
	t.Helper()
	if differences := m.Run(t, "rsync -aHAX --numeric-ids --exclude=.snapshots --checksum --delete --dry-run -i "+
		from+"/ "+to+"/"); differences != "" {
		t.Errorf("%s differs from %s:\n%s", to, from, differences)
	}
}

func checkMoveIn(t *testing.T, a *machine.Machine) {
	a.Run(t, fillNAS+"; echo older >/mnt/team/older")
	for i, c := range readCommands(t, "docs/03-cluster.md", "Migrate from a NAS") {
		a.Run(t, c[2])
		if i == 0 { // the NAS is in use until the second run
			a.Run(t, "cd /mnt/nas; echo second >>changes; rm goes")
		}
	}
	wantSameTree(t, a, "/mnt/nas", "/mnt/team/nas")
	a.Run(t, "grep older /mnt/team/older; test $(stat -c %b /mnt/team/nas/sparse) = 0")
}

func checkMoveOut(t *testing.T, a *machine.Machine) {
	for _, c := range readCommands(t, "docs/03-cluster.md", "Migrate away") {
		a.Run(t, c[2])
	}
	wantSameTree(t, a, "/mnt/team", "/mnt/new")
	a.Run(t, "cd /mnt/new; cmp nas/hard /mnt/nas/hard; test nas/hard -ef nas/plans/large; test ! -e .snapshots")
}

// checkPersonLeaves gives Bob two keys. A second account stands for his other machine, which he
// keeps mounted.
func checkPersonLeaves(t *testing.T, p *typist) {
	a, laptop := p.machines["a"], p.machines["laptop"]
	laptop.ExpectsLoss = true
	for _, account := range []string{"bob", "desktop"} {
		laptop.Run(t, "useradd -m "+account+"; loginctl enable-linger "+account)
		p.typeCommand("a", "", "lcfs key invite bob")
		p.typeCommand("laptop", account, "lcfs mount --join - ~/team")
	}
	p.typeCommand("laptop", "bob", "echo farewell >~/team/farewell")
	for _, c := range readCommands(t, "docs/07-keys.md", "A person leaves") {
		said := p.typeCommand(c[1], "bob", c[2])
		if c[2] == "lcfs key list" && strings.Contains(said, "bob") {
			t.Errorf("a key of Bob is left:\n%s", said)
		}
	}
	a.Run(t, "cd /mnt/team; grep farewell farewell; echo news >news; sync news; test $(stat -c %u nas/private) = 1002")
	p.typeCommand("laptop", "desktop", "! cat ~/team/news")
	p.typeCommand("laptop", "bob", "! lcfs get news -")
}

func checkKeyMoves(t *testing.T, p *typist) {
	a, admin := p.machines["a"], p.machines["admin"]
	admin.WriteFile(t, "/root/lcfs-recovery.txt", []byte(a.Run(t, "echo "+words+" | lcfs key recovery")))
	admin.Run(t, "umask 077; echo "+words+" >words")
	keyDir := a.Run(t, "basename $(dirname /etc/lcfs/keys/*/volume.key)")
	succeedsWith(t, a, "lcfs key show", keyDir+"/volume.key")
	for _, c := range readCommands(t, "docs/14-security.md", "Move the key off the servers") {
		m, command := p.machines[c[1]], strings.Replace(c[2], "CLUSTER", keyDir, 1)
		switch {
		case strings.Contains(command, "token create"):
			p.secret = m.Run(t, command)
		case strings.Contains(c[3], "fails"):
			failsWith(t, m, "echo "+p.secret+" | "+command, "no key")
		case strings.Contains(command, "key protect"):
			m.Run(t, atTerminal(command, words, words))
		case m == admin:
			m.Run(t, atTerminal(command, words))
		default:
			m.Run(t, command)
		}
	}
	a.Run(t, noOpenKey)
	failsWith(t, a, "lcfs mount /mnt/team")
	// The servers need no key for their work, and only a creator can change the keyring.
	a.Run(t, "lcfs backup lcfs.backup; lcfs offsite add /srv/usb; lcfs offsite run; "+retryScript("lcfs status"))
	admin.Run(t, "grep 'has-root true' /etc/lcfs/keys/*/volume.key; grep news /mnt/team/news")
	admin.Run(t, "lcfs key rotate; lcfs umount /mnt/team")
}
