package offsite

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"lcfs/test/harness"
)

const (
	// storeCopy makes a small volume, and leaves its copy and its recovery copy in $stored.
	storeCopy = `lcfs mount mnt; mkdir "$stored"
echo passphrase | lcfs key recovery --bare >"$stored/recovery.txt"
lcfs project create mnt/scratch --snapshots off --quota 1G
seq 2000 >mnt/scratch/numbers; seq 1000 >mnt/deleted; ln -s scratch/numbers mnt/link
lcfs snapshot create before; lcfs key rotate
rm mnt/deleted; echo after >mnt/new; sync mnt/new
lcfs offsite run "$stored/destination"; lcfs umount mnt`

	restoreStoredCopy = `cp -r "$stored/destination" usb; lcfs offsite check --all ./usb
echo passphrase | lcfs restore ./usb --key "$stored/recovery.txt"
lcfs mount mnt; lcfs offsite fetch ./usb
seq 2000 | cmp - mnt/link; seq 1000 | cmp - mnt/.snapshots/before/deleted; echo after | cmp - mnt/new
test ! -e mnt/deleted; lcfs project list mnt/scratch | grep '1 GiB'; lcfs verify mnt
lcfs offsite run --take-over ./usb; lcfs umount mnt`
)

// TestStoredCopies restores the copies that earlier versions of lcfs have written, which must never
// change. LCFS_TEST_STORE_COPY=NAME adds testdata/stored-NAME. stored-7ae0fbbb has a second copy,
// from the cluster that was restored from the first; its name has an incarnation.
func TestStoredCopies(t *testing.T) {
	if _, err := os.Stat("/dev/fuse"); os.Getenv("CI") != "true" && (err != nil || os.Geteuid() != 0) {
		t.Skip("mounting needs root and /dev/fuse")
	}
	if name := os.Getenv("LCFS_TEST_STORE_COPY"); name != "" {
		runWithStoredCopy(t, "testdata/stored-"+name, storeCopy)
	}
	all, _ := filepath.Glob("testdata/stored-*")
	if len(all) == 0 {
		t.Fatal("no copy is stored")
	}
	for _, stored := range all {
		runWithStoredCopy(t, stored, restoreStoredCopy)
	}
}

// runWithStoredCopy runs a script as on a new machine.
func runWithStoredCopy(t *testing.T, stored, script string) {
	t.Helper()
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
