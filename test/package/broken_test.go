package installed

import (
	"testing"

	"lcfs/test/harness/machine"
)

// retryScript returns a script that repeats a command until it succeeds.
func retryScript(command string) string {
	return "for ((i = 0; ; i++)); do " + command + " && break; [ $i -lt 120 ]; sleep 1; done\n"
}

// TestBrokenMachines types the commands of docs/12-repair.md. First the machine with the leader and
// the key is lost, and later two machines at once.
func TestBrokenMachines(t *testing.T) {
	machines := freshMachines(t, "a", "b", "c", "d", "e")
	a, b, c, d, e := machines[0], machines[1], machines[2], machines[3], machines[4]
	join := func(token string, machines ...*machine.Machine) {
		for _, m := range machines {
			m.Run(t, "echo "+token+" | lcfs cluster join")
		}
	}
	join(a.Run(t, "lcfs cluster create"), b, c)
	a.Run(t, "lcfs mount /mnt/team; seq 1000000 >/mnt/team/file; lcfs umount /mnt/team")
	b.WriteFile(t, "/root/lcfs-recovery.txt", []byte(a.Run(t, "echo secret | lcfs key recovery")))
	const whole = "seq 1000000 | cmp - /mnt/team/file; lcfs verify /mnt/team"

	a.CutPower(t)
	b.Run(t, retryScript("lcfs status | grep 'lcfs cluster remove a'"))
	failsWith(t, b, "lcfs server remove a", "'lcfs cluster remove a'")
	failsWith(t, b, "lcfs server drain a", "'lcfs cluster remove a'")
	failsWith(t, b, "lcfs cluster remove c --force --yes", "no majority")
	succeedsWith(t, b, "lcfs cluster remove A", "chunkserver-1 is dead", "the key that made the volume", "needs three",
		"new volume")
	succeedsWith(t, b, "lcfs cluster remove a", "out of the cluster already")
	join(b.Run(t, "lcfs token create"), d)
	b.Run(t, "echo secret | lcfs key restore lcfs-recovery.txt; lcfs mount /mnt/team;"+retryScript("lcfs status")+whole)
	wantServers(t, b, "HEALTHY master-2 master-3 master-4 chunkserver-2 chunkserver-3 chunkserver-4")

	b.ExpectsLoss = true // its mount outlives the masters
	c.CutPower(t)
	d.CutPower(t)
	b.Run(t, retryScript("lcfs status | grep ^UNAVAILABLE")+`lcfs backup /root/lcfs.backup || [ $? = 3 ]
systemctl stop lcfs-master; mv /var/lib/lcfs/master /var/lib/lcfs/master.old
echo secret | lcfs restore /root/lcfs.backup --id master-2 --key lcfs-recovery.txt; systemctl start lcfs-master
`+retryScript("lcfs status | grep 'chunkserver-2 *alive'")+"lcfs cluster remove c; lcfs server remove chunkserver-4")
	join(b.Run(t, "lcfs token create --role chunkserver"), e)
	b.Run(t, "lcfs set replicas=2")
	e.Run(t, retryScript("lcfs status")) // with no identity but its chunkserver's
	b.Run(t, retryScript(`lcfs status --json >/root/status && ! grep '"raised"' /root/status`))
	b.Run(t, whole)

	// The cluster is destroyed. Its last machine has no master to ask.
	failsWith(t, b, "lcfs cluster remove b --force --yes", "the only master")
	b.Run(t, "lcfs umount /mnt/team")
	failsWith(t, b, "lcfs cluster leave --force", "destroys all files", "--yes")
	b.Run(t, "lcfs cluster leave --force --yes; test -s /var/lib/lcfs/master.old/id;"+noServerLeft)
	failsWith(t, e, "LCFS_FORCE=true lcfs cluster leave --yes", "no master confirms")
	e.Run(t, "lcfs cluster leave --force --yes;"+noServerLeft)
	succeedsWith(t, e, "lcfs cluster create --json", `"token": "`, "The next two machines", "lcfs key invite")
}
