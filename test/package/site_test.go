package installed

import (
	"strings"
	"testing"

	"lcfs/test/harness/machine"
)

// followSitePage types the commands below a heading of the page on a second site, each only once.
func (p *typist) followSitePage(heading string) {
	p.t.Helper()
	for _, c := range readCommands(p.t, "docs/reference/second-site.md", heading) {
		command, answer := strings.Replace(c[2], "cluster leave", "cluster leave --force --yes", 1), "passphrase"
		if strings.Contains(command, "cluster join") {
			answer = p.secret
		}
		if strings.Contains(c[3], "status 3") {
			command += " || [ $? = 3 ]"
		}
		out := p.machines[c[1]].Run(p.t, "echo "+answer+" | { "+command+"; }")
		if strings.Contains(command, " create") {
			p.secret = out
		}
	}
}

const lateChanges = "of files that its successor lacks, from 2"

const isReady = "lcfs status >said && grep 'zone home: has all chunks; its master is 0.. s behind' said && " +
	"grep 'zone office: has all chunks; its master leads' said"

// setUpSites makes a cluster with a standby on b, and with one file.
func setUpSites(t *testing.T) (p *typist, a1, a2, b *machine.Machine) {
	all := freshMachines(t, "a1", "a2", "b")
	a1, a2, b = all[0], all[1], all[2]
	a1.ExpectsLoss, b.ExpectsLoss = true, true
	p = &typist{t: t, machines: map[string]*machine.Machine{"a1": a1, "a2": a2, "b": b}}
	p.followSitePage("Set up a standby")
	b.WriteFile(t, "/root/lcfs-recovery.txt", []byte(a1.Run(t, "cat lcfs-recovery.txt")))
	a1.Run(t, "lcfs mount /mnt/team; seq 500000 >/mnt/team/early; sync /mnt/team/early")
	p.typeCommand("a1", "", "lcfs key invite")
	p.typeCommand("b", "", "sudo lcfs mount --join - /mnt/team")
	a1.Run(t, retryScript(isReady))
	return p, a1, a2, b
}

// TestSecondSite types all commands of docs/reference/second-site.md. The main site loses its line,
// writes one more file, and then loses its power.
func TestSecondSite(t *testing.T) {
	p, a1, a2, b := setUpSites(t)
	plugIn := b.CutNetwork(t)
	a1.Run(t, "seq 600000 >/mnt/team/late; sync /mnt/team/late; "+
		retryScript("lcfs status | grep 'zone home has a standby, but lacks'"))
	a1.CutPower(t)
	a2.CutPower(t)
	plugIn()
	p.followSitePage("Take over")
	b.Run(t, "cd /mnt/team; seq 500000 | cmp - early; seq 700000 >after; sync after")

	awaitStop := func() {
		for _, m := range []*machine.Machine{a1, a2} {
			m.Run(t, retryScript("lcfs status | grep 'UNAVAILABLE.*replaced by master-3'"))
		}
	}
	a1.PowerOn(t)
	a2.PowerOn(t)
	awaitStop()
	failsWith(t, a1, "lcfs token create", "replaced by master-3")
	a1.Run(t, "lcfs mount /mnt/team; seq 700000 | cmp - /mnt/team/after; lcfs umount /mnt/team")

	plugIn = b.CutNetwork(t)
	p.followSitePage("Save its last changes")
	a1.Run(t, "tar -xOf changes.tar ./late | cmp - <(seq 600000)")
	plugIn()
	awaitStop()

	failsWith(t, a1, "lcfs cluster leave --yes", lateChanges, "--force")
	p.followSitePage("The way back")
	b.Run(t, retryScript(isReady)+"lcfs verify /mnt/team")
	wantServers(t, b, "HEALTHY master-3 master-4 master-5 chunkserver-3 chunkserver-4 chunkserver-5")
}

// TestPowerReturnsBeforeLink: the main site confirms a file after the failover. Its machines keep
// that file until the operator insists, and the page's steps save it.
func TestPowerReturnsBeforeLink(t *testing.T) {
	p, a1, a2, b := setUpSites(t)
	a1.CutPower(t)
	a2.CutPower(t)
	p.followSitePage("Take over")
	plugIn := b.CutNetwork(t)
	a1.PowerOn(t)
	a2.PowerOn(t)
	a1.Run(t, "lcfs mount --wait 2m /mnt/team; seq 600000 >/mnt/team/late; lcfs umount /mnt/team")
	awaitRefusals := func() {
		for _, m := range []*machine.Machine{a1, a2} {
			m.Run(t, retryScript("lcfs status | grep 'UNAVAILABLE.*"+lateChanges+"'"))
			failsWith(t, m, "lcfs cluster leave --yes", lateChanges, "'Save its last changes'", "--force")
		}
	}
	a2.Run(t, "systemctl stop lcfs-master")
	plugIn()
	a2.Run(t, retryScript("lcfs cluster leave --yes 2>&1 | grep 'master-2 was replaced by a restore, and may have'"))
	a2.Run(t, "systemctl start --no-block lcfs-master")
	awaitRefusals()

	plugIn = b.CutNetwork(t)
	p.followSitePage("Save its last changes")
	a1.Run(t, "tar -xOf changes.tar ./late | cmp - <(seq 600000)")
	plugIn()
	awaitRefusals()
	succeedsWith(t, a1, "lcfs cluster leave --force --yes", lateChanges, "has left the cluster")
}
