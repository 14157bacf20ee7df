package offsite

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"lcfs/test/cluster"
	"lcfs/test/harness"
)

const (
	checkStoredCopy = `cp -r "$stored/destination" usb; lcfs offsite check --all ./usb
`

	// loseSparedFiles removes each file that has a spare, but for the ledger, which must notice.
	loseSparedFiles = `test "$(find usb/spare/copies usb/spare/objects -type f | wc -l)" -ge 2
(cd usb/spare; find copies objects -type f) | (cd usb; xargs rm)
if lcfs offsite check ./usb >said 2>&1; then false; fi; cat said; grep 'copies/000001' said
`

	restoreStoredCopy = `echo passphrase | lcfs restore ./usb --key "$stored/recovery.txt"
lcfs mount mnt; lcfs offsite fetch ./usb
seq 2000 | cmp - mnt/link; seq 1000 | cmp - mnt/.snapshots/before/deleted; echo after | cmp - mnt/new
test ! -e mnt/deleted; lcfs project list mnt/scratch | grep '1 GiB'; lcfs verify mnt
lcfs offsite run --take-over ./usb
`

	readCompressedFiles = `log() { seq -f 'line %g of a log that shrinks well' $1; }
log 5000 | cmp - mnt/.snapshots/before/logs/slow; log 5000 | sed 1s/line/LINE/ | cmp - mnt/logs/slow
log 6000 | cmp - mnt/logs/fast
`

	readRecentFiles = `test "$(cat mnt/.snapshots/.recent-*/minute | uniq | xargs)" = "first second"; test ! -e mnt/minute
`
)

// TestStoredCopies restores the copies that earlier versions of lcfs have written, which must never
// change. test/cluster/store-release.sh adds one. stored-7ae0fbbb has a second copy, from the
// cluster that was restored from the first; its name has an incarnation. The later copies have
// compressed files, a ledger and spares, and are also restored from their spares. From 0.6 on,
// they have recent snapshots.
func TestStoredCopies(t *testing.T) {
	const finish = "lcfs offsite check --all ./usb; lcfs umount mnt"
	all, _ := filepath.Glob("testdata/stored-*")
	if len(all) == 0 {
		t.Fatal("no copy is stored")
	}
	for _, stored := range all {
		if stored == "testdata/stored-1" || stored == "testdata/stored-7ae0fbbb" {
			runWithStoredCopy(t, stored, checkStoredCopy+restoreStoredCopy+finish)
			continue
		}
		read := readCompressedFiles
		if stored != "testdata/stored-438f834d" {
			read += readRecentFiles
		}
		for _, damage := range []string{"", loseSparedFiles} {
			runWithStoredCopy(t, stored, checkStoredCopy+damage+restoreStoredCopy+read+finish)
		}
	}
}

// runWithStoredCopy runs a script as on a new machine.
func runWithStoredCopy(t *testing.T, stored, script string) {
	t.Helper()
	if _, err := os.Stat("/dev/fuse"); os.Getenv("CI") != "true" && (err != nil || os.Geteuid() != 0) {
		t.Skip("mounting needs root and /dev/fuse")
	}
	dir, err := os.MkdirTemp("", "lcfs-stored-")
	if err != nil {
		t.Fatal(err)
	}
	harness.RunAtEnd(t, `umount -l "$0/mnt" 2>/dev/null
rm -rf --one-file-system "$0" /var/log/lcfs/mount-*"${0##*/}"-mnt.log`, dir)
	cmd := exec.Command("bash", "-exc", `PATH=$PWD/../../bin:$PATH stored=$PWD/$1; cd "$0"; mkdir mnt; touch lcfs.toml
export LCFS_CONFIG=$0/lcfs.toml LCFS_DATA_DIR=$0/data LCFS_STATE_DIR=$0/keys
`+script, dir, stored)
	cmd.Env = harness.EnvWithoutSettings()
	harness.Output(t, cmd)
}

// TestOldImage goes back to an image of the machine from 0.4, and then to a later one. Each time
// the newer copy stays, and the known ones expire.
func TestOldImage(t *testing.T) {
	t.Parallel()
	runWithStoredCopy(t, "", `old='`+cluster.Release(t, cluster.Release04)+`'
run() { $1 offsite run ./usb --keep "last=$2"; }
goBackAfterCopy() {
	$1 umount mnt; cp -a data keys image; $1 mount mnt; run $1 9; $1 umount mnt
	rm -r data keys; mv image/* .; lcfs mount mnt
}
expectCopies() { test "$(ls usb/copies | cut -c6 | xargs)" = "$1"; }
mkdir image; $old mount mnt; run $old 9; sleep 1 # 0.4 knows its copies by their second
goBackAfterCopy $old; run lcfs 1 2>&1 | grep 'spares 1 copy'; expectCopies "2 3"
goBackAfterCopy lcfs; run lcfs 1; expectCopies "2 4 5"
lcfs offsite list ./usb | grep '^4 .*stays until you delete'
lcfs offsite check --all ./usb
lcfs status | grep "master's own disk"; lcfs status; lcfs umount mnt`)
}
