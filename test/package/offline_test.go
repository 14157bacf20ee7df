package installed

import (
	"fmt"
	"strings"
	"testing"

	"lcfs/test/harness/machine"
)

// secret is in the name and in each line of the files that TestShutdownOffline saves.
const secret = "PlainSecret"

// saveScript defines the ways to save, and calls its arguments. Each mount has a directory with its
// own name, and there a file for each way and moment. /run/written lists the files whose program
// has written all bytes; vim then waits for its fsync.
const saveScript = `set -e
mounts='fstab service hand'
old() { yes "old $f" | head -n 1000; }
new() { yes "new $f" | head -n 3000; }
written() { echo "$f" >>/run/written; }

save_redirect() { new >$f; written; }
save_cp() { new >/run/${f/\//-}; cp /run/${f/\//-} $f; written; }
save_vim() { { new; written; sync $f; } >$f; }
save_vimbackup() { mv $f $f~; save_vim; rm $f~; }
save_created() { save_redirect; }

each() {
  for mount in $mounts; do
    cd /mnt/$mount; mkdir -p $mount
    for way in redirect cp vim vimbackup created; do f=$mount/` + secret + `-$way-$2; $1; done
  done
}
prepare() { [ $way = created ] || { old >$f; sync $f; }; }
save() { save_$way; }
begin() { save_$way >/dev/null 2>&1 & }
has() { $1 | cmp -s - $2; }
check() {
  if has new $f; then echo "$f is in place"; return; fi
  for copy in lost+found/*/$f; do
    if has new $copy; then echo "$f is in lost+found"; return; fi
  done
  if ! grep -qx $f /run/written && { [ $way = created ] || has old $f; }; then echo "$f was not saved"; return; fi
  echo "$f is LOST:" $(ls -l $f* lost+found/*/$f* 2>&1)
}
"$@"`

// TestShutdownOffline saves files just before and just after a machine loses its network, in a
// mount of each kind, and shuts the machine down. Its state directory has a disk of its own, which
// systemd may unmount at once.
func TestShutdownOffline(t *testing.T) {
	machines := freshMachines(t, "server", "laptop")
	server, m := machines[0], machines[1]
	m.ExpectsLoss = true
	// on a nearly full disk, close would wait for the servers
	server.Run(t, "mount -t tmpfs -o size=100G,mode=755 disk /var/lib/lcfs; lcfs cluster create --roles master,chunkserver")
	m.Run(t, `mkdir /srv/{disk,state} /mnt/{fstab,service,hand}
printf '%s\n' 'state-dir = "/srv/state/keys"' 'master = "server:9400"' 'cache-size = "128M"' >>/etc/lcfs/lcfs.toml
echo '/srv/disk /srv/state none bind,nofail 0 0
server:/ /mnt/fstab lcfs _netdev,noauto 0 0' >>/etc/fstab
systemctl daemon-reload; systemctl start srv-state.mount`)
	m.Run(t, "echo "+server.Run(t, "lcfs token create --role client")+" | "+inSession+"lcfs mount --join - /mnt/hand")
	m.Run(t, "systemctl start mnt-fstab.mount lcfs@mnt-service")
	wantStopBefore(t, m, "srv-state.mount")

	m.WriteFile(t, "/run/saves", []byte(saveScript))
	m.Run(t, "bash /run/saves each prepare before; bash /run/saves each prepare after; bash /run/saves each save before")
	join := m.CutNetwork(t)
	// A mount that has noticed the cut lets programs wait, so some files may stay unwritten.
	written := m.Run(t, inSession+`-p After=systemd-user-sessions.service bash /run/saves each begin after
timeout 20 sh -c 'until [ $(wc -l </run/written) = 30 ]; do sleep 0.2; done' || true; cat /run/written`)
	rebootCleanly(t, m)
	failsWith(t, m, "systemctl start srv-state.mount; lcfs status", "unsent  /srv/state/keys/")
	wantNoPlainText(t, m)

	join()
	m.WriteFile(t, "/run/saves", []byte(saveScript))
	m.WriteFile(t, "/run/written", []byte(written+"\n"))
	said := m.Run(t, `systemctl start mnt-fstab.mount lcfs@mnt-service; lcfs mount /mnt/hand
timeout 180 sh -c 'while lcfs status | grep -q ^unsent; do sleep 0.5; done'
bash /run/saves each check before; bash /run/saves each check after`)
	if strings.Contains(said, "LOST") {
		t.Error("saved files are neither in place nor in lost+found")
	}
	wantNoPlainText(t, m)
}

// wantStopBefore checks that systemd stops the processes of all three mounts before a unit.
func wantStopBefore(t *testing.T, m *machine.Machine, unit string) {
	t.Helper()
	before := m.Run(t, "systemctl show -P Before "+unit)
	if strings.Count(before, "lcfs-mount-") != 2 || !strings.Contains(before, "lcfs@mnt-service.service") {
		t.Errorf("only these units stop before %s: %s", unit, before)
	}
}

// wantNoPlainText looks for secret in the names and the content of the machine's own files. The
// journal compresses long messages.
func wantNoPlainText(t *testing.T, m *machine.Machine) {
	t.Helper()
	if found := m.Run(t, fmt.Sprintf(`dirs='/etc /home /root /srv /var'
find $dirs -name '*%[1]s*'; grep -rlF %[1]s $dirs || true; journalctl -o export | grep -aF %[1]s || true`, secret)); found != "" {
		t.Errorf("the disk has plain text:\n%s", found)
	}
}
