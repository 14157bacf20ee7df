package cli

import (
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"lcfs/test/harness"
)

// checks has the functions with which scripts check a command.
const checks = `
exec 9>&2; BASH_XTRACEFD=9
says() { local want=$1 said; shift; said=$("$@" 2>&1) && grep -e "$want" <<<"$said"; }
fails() { local want=$1 said; shift; ! said=$("$@" 2>&1) && grep -e "$want" <<<"$said"; }
none() { test -z "$("$@")"; }
eventually() { for _ in $(seq 1200); do "$@" && return; sleep 0.1; done; false; }
`

// withCopies begins each script of typeWithCopies. It leaves a mounted local volume, and its first
// copy in the directory usb.
const withCopies = checks + `
mkdir real old new usb tmp
export TMPDIR=$PWD/tmp
seq 1000000 >numbers
lcfs mount real
lcfs project create real/scratch --snapshots off
cp numbers real/scratch; cp numbers real/deleted; echo first >real/note
lcfs snapshot create before; rm real/deleted
cp "$LCFS_STATE_DIR"/*/volume.key key
whole() { cmp numbers "$1"/scratch/numbers; cmp numbers "$1"/.snapshots/before/deleted; }
lcfs offsite run ./usb
`

// typeWithCopies runs a bash script in the home, after withCopies. Each command has to succeed.
func (h *home) typeWithCopies(t *testing.T, script string) {
	t.Helper()
	bin, err := filepath.Abs("../../bin")
	must(t, err)
	args := slices.Concat(h.as, []string{"bash", "-exc", `cd "$0"; PATH=$0:$1:$PATH` + withCopies + script, h.dir, bin})
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Env = append(harness.EnvWithoutSettings(), h.env...)
	out, err := cmd.CombinedOutput()
	if t.Logf("%s", out); err != nil {
		t.Fatal(err)
	}
}

// TestMountCopy mounts offsite copies as a user, beside the real volume.
func TestMountCopy(t *testing.T) {
	newUser(t).typeWithCopies(t, `
echo second >real/note; lcfs offsite run ./usb
echo 'a long passphrase' | lcfs key recovery >copy.txt
echo 'a long passphrase' | says 'copy 2 of' lcfs mount --offsite ./usb --key copy.txt old
grep second old/note
fails Read-only touch old/x
none grep -rls "$(grep ^root key)" tmp .local/state
says scratch lcfs project list --mount old
lcfs key rotate     # of the real volume
says before lcfs snapshot list --mount old
for command in verify 'status --mount' 'offsite add --take-over ./usb --mount' 'offsite fetch ./usb --mount'; do
  fails 'is an offsite copy' lcfs $command old
done

fails 'need --offsite' lcfs mount --key key new
fails 'names a cluster' lcfs mount --offsite ./usb --key key --data-dir data new
fails 'has no volume' lcfs mount --offsite ./usb --data-dir data new

: a takeover needs no key
worker() { pgrep -f "^$PWD/lcfs mount .* $1 .*--holder-fd"; }
rm copy.txt; kill -9 $(worker old); whole old

: the next mount removes the directory of a dead mount, and no other
lcfs mount --offsite ./usb --from 1 new; grep first new/note
both=$(pgrep -f "^$PWD/lcfs mount .* new "); kill -STOP $both; kill -9 $both
unlocked() { for dir in tmp/lcfs-mounted*/data; do flock -n $dir true && return; done; false; }
eventually unlocked
lcfs mount --offsite ./usb new
test $(ls -d tmp/lcfs-mounted* | wc -l) = 2

: damaged and missing objects
for object in $(find usb/objects -size +1M); do dd if=/dev/zero of=$object bs=1M count=30 status=none; done
fails Input/output cmp numbers new/scratch/numbers
find usb/objects -size +1M -delete
fails Input/output cmp numbers new/.snapshots/before/deleted
lcfs umount old; lcfs umount new
find usb/objects usb/spare/objects -type f -delete
fails --from lcfs mount --offsite ./usb new
none find tmp -name 'lcfs-mounted*'
lcfs umount real`)
}

// TestRestoreCopy restores an older copy beside the real volume, and then in its place.
func TestRestoreCopy(t *testing.T) {
	newUser(t).typeWithCopies(t, `
join() { local who=$1; shift; lcfs token create --role client "$@" | lcfs mount --join - --state-dir $who old; }
for who in ann bob; do
  lcfs $(LCFS_MAP_GROUP=$(id -g):7 join $who 2>&1 | grep -o 'key add age[^ ]* [0-9a-f]*') --label $who
done
as() { XDG_DATA_HOME=$PWD/none LCFS_STATE_DIR=$PWD/$1 "${@:2}"; }     # on another machine
as ann lcfs mount old; lcfs umount old
lcfs set min-replicas=2; lcfs offsite run ./usb; lcfs set min-replicas=1
lcfs key remove bob; echo second >real/note; lcfs offsite run ./usb

fails restore-files lcfs restore real/scratch --from before
fails 'already has' lcfs restore ./usb
fails 'belongs to a cluster' as ann lcfs restore ./usb --key key
says 'copy 2 of' as laptop lcfs restore ./usb --key key --from 2 --data-dir trial
as laptop lcfs mount --data-dir trial --offsite ./usb new
whole new; grep first new/note; cp numbers new/more; lcfs sync new
as laptop lcfs mount --master $(cat trial/address) --offsite ./usb old; whole old; lcfs umount old
fails 'first mount' as laptop lcfs mount --data-dir trial --offsite ./usb old
test "$(lcfs key list --mount new | grep -ow 'ann\|bob')" = ann
fails --mount lcfs key rotate
lcfs offsite fetch --data-dir trial ./usb
lcfs umount new; as laptop lcfs mount --data-dir trial new; whole new; lcfs verify new

: a member looks at the trial, and stays in the real cluster
cp -a ann curious; join curious --data-dir trial; lcfs umount old
none find curious -name replaced
grep second real/note; lcfs umount real

: the real cluster is gone
says 'takes its place' join ann --data-dir trial; lcfs umount old
as ann lcfs mount old; cmp numbers old/more; test $(stat -c %g old/more) = 7; lcfs umount old
fails 'no key' join bob --data-dir trial
lcfs umount new

: its chunkserver has survived
rm -r .local/share/lcfs/master; lcfs restore ./usb --masters-only
rm -r .local/share/lcfs/master; says 'lcfs mount --data-dir' lcfs restore ./usb --masters-only --data-dir .local/share/lcfs
lcfs mount real; whole real; lcfs offsite run ./usb; lcfs umount real

: later copies outlast the restore of an earlier one
second=$EPOCHSECONDS; later() { test $EPOCHSECONDS -gt $second; }; eventually later     # a restore's term is its second
rm -r .local/share/lcfs/master; lcfs restore ./usb --masters-only --from 3 --json | grep '"copy": 3,'
lcfs mount real; lcfs offsite run ./usb --keep last=1; lcfs offsite run ./usb; lcfs umount real
lcfs offsite list ./usb >list; grep '^3 .*went back' list; grep '^4 .*went back' list; none grep '^5 ' list`)
}

// TestRestoreCopyAgain makes restores fail. None may block the next one.
func TestRestoreCopyAgain(t *testing.T) {
	newHome(t).typeWithCopies(t, `
echo second >real/note; lcfs offsite run ./usb; lcfs umount real
restore() { lcfs restore ./usb --key key --state-dir small/keys --data-dir small/data "$@"; }
mkdir small; mount -t tmpfs -o size=32k small small
fails 'make room' restore
mount -o remount,size=512m small
(umask 077; grep -v ^root key >member)
fails 'only the key that made' restore --key member
install -m 600 numbers private; install -m 644 key public
for wrong in usb numbers private absent; do fails 'give --key with' restore --key $wrong; done
fails 'chmod 600' restore --key public
fails 'no copy fits' restore --from 3
fails 'no copy fits' restore --from 7d
mv usb/objects aside; mv usb/spare spare; fails --from restore; mv aside usb/objects; mv spare usb
truncate -s -1 usb/{,spare/}copies/$(ls usb/copies | tail -1); fails --from restore
fails 'remove that file' lcfs offsite check ./usb
none ls small
if LCFS_FAULT=state.restore=kill restore --from 1; then false; fi
test -e small/data/master/state.db
says 'keyring of copy 2' restore --from 1
lcfs mount --state-dir small/keys --data-dir small/data --offsite ./usb new; whole new; lcfs umount new`)
}

// TestTrialWithOwnKeys: a trial in the usual state directory leaves a second key and keyring there.
func TestTrialWithOwnKeys(t *testing.T) {
	newUser(t).typeWithCopies(t, `
real=$(basename $(dirname "$LCFS_STATE_DIR"/*/volume.key))
lcfs $(lcfs token create --role client | lcfs mount --join - --state-dir bob old 2>&1 | grep -o 'key add age[^ ]* [0-9a-f]*') --label bob
lcfs backup file; lcfs offsite run ./usb
lcfs restore ./usb --data-dir trial
lcfs mount --data-dir trial new; lcfs umount new; rm -r trial
mv $(dirname "$LCFS_STATE_DIR"/*/volume.key | grep -v $real) "$LCFS_STATE_DIR"/$(printf %032d 0)     # comes first
lcfs key remove bob; lcfs umount real

rm -r .local/share/lcfs/master; lcfs restore file --json >json; grep '"master_dir":' json; none grep Start json
lcfs mount real; lcfs key list >members; lcfs umount real
none grep -w bob members

echo 'a long passphrase' | lcfs key recovery >copy.txt; grep $real copy.txt
rm "$LCFS_STATE_DIR"/$real/volume.key
echo 'a long passphrase' | lcfs key restore copy.txt
lcfs mount real; whole real; lcfs umount real`)
}
