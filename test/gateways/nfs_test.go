package gateways

import (
	"strings"
	"testing"

	"lcfs/test/harness/machine"
)

const (
	nfsPage = "gateways/nfs.md"
	nfsDir  = "/mnt/nfs/shared"
	nfsAtA  = "nfs://10.0.0.1/shared"
	nfsAtB  = "nfs://10.0.0.2/shared"
)

// nfsShell defines shell functions. await repeats a command until it succeeds. serving waits for
// the machine's server, because Ganesha's unit counts as started before Ganesha listens.
const nfsShell = `set -o pipefail
await() { SECONDS=0; until eval "$1" >/dev/null; do [ $SECONDS -lt 120 ] || exit; sleep 0.1; done; }
serving() { await "nfs-ls nfs://$(getent hosts $HOSTNAME | cut -d' ' -f1)/shared"; }
pid() { systemctl show -P MainPID $1; }
`

// nfsLock is a client made of libnfs, whose commands know no locks. It locks the file "locked" at
// the server $1 by version 4, runs the command $2, and unlocks.
const nfsLock = `import ctypes, os, sys
lib, ptr = ctypes.CDLL("libnfs.so.13"), ctypes.c_void_p
lib.nfs_init_context.restype, lib.nfs_get_error.restype = ptr, ctypes.c_char_p
nfs, file, length = ptr(lib.nfs_init_context()), ptr(), ctypes.c_uint64(1)
TRY_LOCK, UNLOCK = 1, 2  # of libnfs
def check(status):
    if status < 0: sys.exit(lib.nfs_get_error(nfs).decode())
lib.nfs_set_version(nfs, 4)
check(lib.nfs_mount(nfs, sys.argv[1].encode(), b"/shared"))
check(lib.nfs_open(nfs, b"/locked", os.O_RDWR, ctypes.byref(file)))
check(lib.nfs_lockf(nfs, file, TRY_LOCK, length))
status = os.system(sys.argv[2])
check(lib.nfs_lockf(nfs, file, UNLOCK, length))
sys.exit(status != 0)
`

// TestNFS follows docs/gateways/nfs.md on two machines, in a further volume, and uses the servers
// with libnfs.
func TestNFS(t *testing.T) {
	machines := startMachines(t, "a", "b")
	a, b := machines[0], machines[1]
	createFurtherVolume(t, "nfs", "/mnt/nfs", a, b)
	followPage(t, a, nfsPage, "Set up a server")
	a.Run(t, nfsShell+"serving; head -c 4M /dev/urandom >big; nfs-cp big "+nfsAtA+"/big; cmp big "+nfsDir+"/big")
	a.Run(t, "findmnt -O dirsync /mnt/nfs") // TestS3 shows its effect

	t.Run("only the listed clients", func(t *testing.T) {
		failsWith(t, a, "nfs-ls nfs://127.0.0.1/shared", "MNT3ERR_ACCES")
	})
	t.Run("another device number", func(t *testing.T) { nfsChangeDevice(t, a) })
	t.Run("takeover", func(t *testing.T) { nfsKillWorker(t, a) })
	t.Run("the mount dies", func(t *testing.T) {
		nfsReadAcross(t, a, `server=$(pid nfs-ganesha); kill -9 $(pid lcfs@mnt-nfs)
			await '[ $(pid nfs-ganesha) != $server ]'; serving`)
	})
	// Clients of version 4 come last: after a restart, the server waits 90 s for them to return.
	t.Run("no snapshots", func(t *testing.T) {
		b.Run(t, "lcfs mount /mnt/nfs; lcfs snapshot create past; ls "+nfsDir+"/.snapshots/past/big")
		failsWith(t, a, "nfs-ls '"+nfsAtA+"/.snapshots/past?version=4'", "NFS4ERR_NOENT")
		b.Run(t, "lcfs umount /mnt/nfs")
	})
	followPage(t, b, nfsPage, "Set up a server")
	b.Reboot(t)
	b.Run(t, nfsShell+"serving")
	t.Run("two servers", func(t *testing.T) { nfsCompareServers(t, a) })
	t.Run("no bare directory", func(t *testing.T) { nfsBreakMount(t, b) })
}

// nfsReadAcross runs a script while a client is in the middle of a file. The client has looked the
// file up before, and asks for the rest by that handle.
func nfsReadAcross(t *testing.T, m *machine.Machine, script string) {
	t.Helper()
	m.Run(t, nfsShell+"nfs-cat "+nfsAtA+"/big | { dd bs=1 count=1 status=none; {\n"+script+
		"\n} >&2 </dev/null; cat; } | cmp - big")
}

// nfsChangeDevice gives the mount's device number to another filesystem, as a reboot may do. The
// numbers are the host's, so other tests take and return some meanwhile.
func nfsChangeDevice(t *testing.T, m *machine.Machine) {
	nfsReadAcross(t, m, `old=$(stat -c %d /mnt/nfs)
		while [ $(stat -c %d /mnt/nfs) = $old ]; do
			systemctl stop lcfs@mnt-nfs
			until dir=$(mktemp -d); mount -t tmpfs other $dir; [ $(stat -c %d $dir) -ge $old ]; do :; done
			systemctl start lcfs@mnt-nfs
		done
		serving`)
}

// nfsKillWorker kills the worker while one client reads, and the server waits for the mount on
// behalf of another client, which writes.
func nfsKillWorker(t *testing.T, m *machine.Machine) {
	nfsReadAcross(t, m, `server=$(pid nfs-ganesha); worker=$(pgrep -P $(pid lcfs@mnt-nfs) -x lcfs)
		kill -STOP $worker
		nfs-cp big `+nfsAtA+`/copy &
		await "grep -q 'request_wait_answer\|fuse' /proc/$server/task/*/wchan"
		kill -9 $worker
		wait $!
		cmp big `+nfsDir+`/copy
		[ $(pid nfs-ganesha) = $server ]`)
}

// nfsCompareServers checks that the server on b shows the changes on a at once, although it has
// just answered for the same names, and that a lock at one server holds at the other.
func nfsCompareServers(t *testing.T, a *machine.Machine) {
	a.Run(t, "mkdir "+nfsDir+"/dir; cd "+nfsDir+"/dir; echo 1 >grows; echo old >replaced; touch removed")
	const look = "set -o pipefail; nfs-ls " + nfsAtB + "/dir | awk '{print $6, $5}' | sort; " +
		"nfs-cat " + nfsAtB + "/dir/grows; nfs-cat " + nfsAtB + "/dir/replaced"
	for _, step := range []struct{ change, want string }{
		{"true", "grows 2 removed 0 replaced 4 1 old"},
		{"echo 2 >>grows", "grows 4 removed 0 replaced 4 1 2 old"},
		{"echo newer >new; mv new replaced; rm removed; touch added", "added 0 grows 4 replaced 6 1 2 newer"},
	} {
		// the directory keeps its time, as after rsync: a cache that trusts this time is wrong
		got := a.Run(t, "cd "+nfsDir+"/dir; "+step.change+"; touch -d 2001-01-01 .; "+look)
		if got = strings.Join(strings.Fields(got), " "); got != step.want {
			t.Errorf("after %q on a, the server on b shows %q, want %q", step.change, got, step.want)
		}
	}
	// no lookup comes before this check of permissions, so cached attributes would show
	failsWith(t, a, "chmod 0 "+nfsDir+" && nfs-cat "+nfsAtB+"/big >/dev/null", "NFS3ERR_ACCES")
	a.Run(t, "chmod 755 "+nfsDir)

	a.WriteFile(t, "/root/lock.py", []byte(nfsLock))
	a.Run(t, nfsShell+"install -m 666 /dev/null "+nfsDir+`/locked
		await 'python3 lock.py a true'; await 'python3 lock.py b true'`) // a grace period refuses locks
	failsWith(t, a, "python3 lock.py a 'python3 lock.py b true'", "NFS4ERR_DENIED")
	a.Run(t, "python3 lock.py b true")
}

// nfsBreakMount checks that the server stops with the mount and does not start without it, even if
// the bare directory has the exported path.
func nfsBreakMount(t *testing.T, m *machine.Machine) {
	const isRunning = "pgrep -x ganesha.nfsd" // not the script of nfs-ganesha-config.service
	m.Run(t, isRunning)
	m.Run(t, "systemctl stop lcfs@mnt-nfs; mkdir "+nfsDir)
	failsWith(t, m, isRunning)
	m.Run(t, `printf '[Service]\nExecStartPre=false\nRestart=no\n' >/etc/systemd/system/lcfs@mnt-nfs.service.d/fail.conf
		systemctl daemon-reload`)
	failsWith(t, m, "systemctl start nfs-ganesha", "dependency")
	failsWith(t, m, isRunning)
}
