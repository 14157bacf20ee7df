package cli

import (
	"os/exec"
	"slices"
	"testing"

	"lcfs/test/harness"
)

// typeAsRoot runs a bash script as root, in the directory and the mount namespace of newUser. The
// script has the functions of checks, and runs a command as the user with 'as_user'.
func (h *home) typeAsRoot(t *testing.T, script string) {
	t.Helper()
	const begin = `cd "$0"; PATH=$0:$PATH
as_user() { setpriv --reuid 65534 --regid 65534 --clear-groups "$@"; }`
	enter := h.as[:slices.Index(h.as, "setpriv")]
	args := slices.Concat(enter, []string{"bash", "-exc", begin + checks + script, h.dir})
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Env = slices.Concat(harness.EnvWithoutSettings(), h.env, []string{"SUDO_USER="})
	out, err := cmd.CombinedOutput()
	if t.Logf("%s", out); err != nil {
		t.Fatal(err)
	}
}

// TestAbsentDisk mounts a local volume without its disk, and with another disk in its place.
func TestAbsentDisk(t *testing.T) {
	newUser(t).typeAsRoot(t, `
mkdir disk other files; truncate -s 2G a b; mkfs.ext4 -q a; mkfs.ext4 -q b
export LCFS_DATA_DIR=$PWD/disk/data
unmount() { lcfs umount files; flock "$LCFS_DATA_DIR" true; }
mount -o loop a disk; lcfs mount files; echo work >files/note; unmount; eventually umount disk

fails "is missing (it was /dev/loop.* on $PWD/disk)" lcfs mount files; none ls disk
mount -o loop b disk; fails 'is missing' lcfs mount files; mount --move disk other

: the disk is back, as another device
mount -o loop a disk; lcfs mount files; grep work files/note; unmount
eventually umount disk; umount other; mount -o loop a disk

: on the same disk, the user has deleted the volume
rm -r disk/data; says 'Another volume' lcfs mount files; unmount; eventually umount disk

: the printed command begins anew
eval "$(lcfs mount files 2>&1 | grep -o "rm [^']*")"; says 'This volume is new' lcfs mount files; unmount

: as in a container, the path is a bind mount with or without its disk
rm -r "$LCFS_STATE_DIR" disk/data; mkdir disk/data bound; export LCFS_DATA_DIR=$PWD/bound
mount -o loop a disk; rm -r disk/data/*; mount --bind disk/data bound; lcfs mount files; unmount
eventually umount bound; umount disk; mount --bind disk/data bound
fails 'is missing' lcfs mount files; none ls bound
`)
}

// TestRootBesideJoinedUser: root gets no new volume unasked on the laptop of a cluster's member.
func TestRootBesideJoinedUser(t *testing.T) {
	newUser(t).typeAsRoot(t, `
printf 'root:x:0:0::/root:/bin/sh\nbob:x:65534:65534::%s:/bin/sh\n' "$PWD" >passwd
mount --bind passwd /etc/passwd; mount -t tmpfs none /var/lib
as_root() { LCFS_STATE_DIR=$PWD/root-keys "$@"; }
refused() { fails 'bob has joined.*key invite' as_root lcfs mount "$@"; none ls /var/lib; }
mkdir boot; as_user mkdir real team bobs
as_user lcfs mount real

: a local volume is no cluster
SUDO_USER=bob as_root lcfs mount --fake bobs
as_user lcfs mount --data-dir office --state-dir office-keys team
as_user lcfs key invite --mount team | as_user lcfs mount --join - bobs; as_user lcfs umount bobs

refused boot
as_user lcfs key invite --mount team | lcfs mount --state-dir invited --join - boot; lcfs umount boot
says "cluster's volume" lcfs mount --state-dir invited boot; lcfs umount boot
as_user lcfs umount real; as_user lcfs umount team
SUDO_USER=bob refused boot
refused bobs
as_root lcfs mount --fake boot

: root asks once
export SUDO_USER=bob
as_root lcfs mount --data-dir /var/lib/lcfs boot; as_root lcfs umount boot
as_root lcfs mount boot; as_root lcfs umount boot
`)
}

// TestLostFolders deletes each folder of a mounted local volume, and takes the steps of the errors.
func TestLostFolders(t *testing.T) {
	h := newUser(t)
	h.expectsLoss = true
	h.typeWithCopies(t, `
data=$PWD/.local/share/lcfs
synced() { echo more | dd of=real/note oflag=append conv=notrunc,fsync status=none; }
refuses_sync() { ! synced; }
lose() { synced; synced; synced; eventually rm -rf "$data/$1"; eventually refuses_sync; lcfs umount real || true; }

lose chunkserver-1
fails "missing from $data/chunkserver-1" lcfs mount real
touch "$(lcfs mount real 2>&1 | grep -o "$data/accept-loss-of-[a-z0-9-]*")"
lcfs mount real; cp numbers real/later; fails Input/output cat real/scratch/numbers
lcfs offsite fetch ./usb || true; whole real
lcfs sync real; lcfs backup file

lose master
fails "missing from $data/master.*lcfs restore" lcfs mount real
lcfs restore file --data-dir "$data/master"; lcfs mount real; whole real; cmp numbers real/later; lcfs umount real
`)
}
