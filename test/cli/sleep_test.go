package cli

import (
	"context"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"lcfs/test/harness"
)

// aroundSleep runs in a pid namespace, so that the command pauses no program of another test. The
// kernel can freeze a thread in the state t, which has left its system call.
const aroundSleep = harness.DropOtherMounts + `
mount -t proc none /proc; ip link set lo up; mkdir mnt
state() { cut -d' ' -f3 /proc/$1/stat; }
asks() { grep -qs 'request_wait\|fuse' /proc/$1/wchan; }
await() { echo "await $1"; until eval "$1"; do sleep 0.02; done; }
"$1" master --init --data-dir master --advertise 127.0.0.1:9400 >log 2>&1 & master=$!
await 'grep -qs ^ready log'
"$1" token create --role client --data-dir master | "$1" mount --join - mnt

(cd mnt; exec 7>lock; flock 7; exec sleep 1000) & idle=$!
await 'grep -q sleep /proc/$idle/comm && [ "$(state $idle)" = S ]'
flock mnt/lock true & waiter=$!
(trap 'exit 0' USR1; cd mnt; while : >file; do :; done; exit 1) & busy=$!
(exec 9</dev/fuse; sh -c 'exec 9<&-; echo $$ >helper; cd mnt; while test ! -e enough; do :; done'; :) & worker=$!
await 'test -e mnt/file && test -s helper && asks $waiter'
"$1" before-sleep >said 2>&1 & hook=$!
await 'test -s said && [ "$(state $waiter)$(state $busy)" = tt ]'
[ "$(state $idle)" = S ]
[ "$(state $(cat helper))" != t ]
kill -USR1 $busy; kill -KILL $hook
wait $busy
: >mnt/enough; wait $worker
kill $idle
wait $waiter

kill -STOP $master
sh -c ': >mnt/new; exec sync mnt' & cutOff=$!
await 'asks $cutOff && sleep 0.2 && asks $cutOff'
"$1" before-sleep >said 2>&1 & hook=$!
await '[ "$(state $cutOff)" = t ]'
kill -CONT $master; kill $hook
wait $hook
wait $cutOff || true
"$1" umount mnt
`

// TestBeforeSleep pauses a busy program and one that waits for a lock. Both go on without an error
// and lose no signal, even if the command is killed. A child of a FUSE filesystem's process is not
// paused. Then the test pauses a program that waits for the masters.
func TestBeforeSleep(t *testing.T) { runAroundSleep(t, aroundSleep) }

// threeOwners prepares a machine with three local volumes: root's, one for another mount namespace,
// and that of a user who needs a further group to reach it.
const threeOwners = harness.DropOtherMounts + `
mount -t proc none /proc; mount -t tmpfs none /run; ip link set lo up; unset LCFS_DATA_DIR
mknod -m 666 /run/fuse c 10 229; mount --bind /run/fuse /dev/fuse
mkdir -p root apart team; chgrp 4343 team; chmod 770 team; chmod 755 .; cp "$1" lcfs
await() { echo "await $1"; until eval "$1"; do sleep 0.02; done; }
asUser="setpriv --reuid 65534 --regid 4242 --groups 4343 env -i PATH=$PATH HOME=$PWD/team TMPDIR=$PWD/team"
$asUser mkdir -p team/user
$asUser ./lcfs mount team/user
./lcfs mount --data-dir root.data root
`

// neverWakes writes to files that stay open, so that their bytes would wait for 5 s. The end of the
// script kills all mounts.
const neverWakes = threeOwners + `
write='exec 3>"$0"; echo words >&3; echo >"$1"; exec sleep 1000'
unshare --mount sh -ec './lcfs mount --data-dir apart.data apart; exec sh -c "$@"' sh "$write" apart/file apart.done &
await 'test -s apart.done'
sh -c "$write" root/file root.done &
$asUser sh -c "$write" team/user/file team/done &
await 'test -s root.done -a -s team/done'
./lcfs before-sleep >said 2>&1 &
await 'grep -qs ready said'
cat said; [ "$(cat said)" = "ready for sleep" ]
`

const afterRestart = threeOwners + `
./lcfs mount --data-dir apart.data apart
found=$(cat root/file apart/file; $asUser cat team/user/file)
echo found $found; [ "$(echo $found)" = "words words words" ]
`

// TestFlushBeforeSleep finds the last bytes of all mounts, although their machine never wakes up.
func TestFlushBeforeSleep(t *testing.T) { runAroundSleep(t, neverWakes, afterRestart) }

// withoutServers has two mounts with changes whose master stands still, and one whose own process
// does.
const withoutServers = threeOwners + `
./lcfs master --init --data-dir master --advertise 127.0.0.1:9400 >log 2>&1 & master=$!
await 'grep -qs ^ready log'
./lcfs token create --role chunkserver --data-dir master | ./lcfs chunkserver --join - --disk disk >chunks 2>&1 &
await 'grep -qs ^ready chunks'
./lcfs set replicas=1 --data-dir master
./lcfs token create --role client --data-dir master | ./lcfs mount --join - apart
mkdir second; ./lcfs mount --master 127.0.0.1:9400 second
frozen=$(for p in /proc/[0-9]*; do if [ "$(stat -c %u $p)" = 65534 ]; then echo ${p#/proc/}; fi; done)
write='echo early; : 3>"$0"; until [ -e stopped ]; do :; done; echo late; exec sleep 1000'
sh -c "$write" a.done >apart/a &
sh -c "$write" b.done >second/b &
await 'test -e a.done -a -e b.done'
kill -STOP $master $frozen; : >stopped
began=$(date +%s%3N)
./lcfs before-sleep >said 2>&1 & hook=$!
await 'grep -qs ready said'
echo "ready after $(($(date +%s%3N) - began)) ms"; cat said
[ "$(grep -c 'flush the mount at .*/\(apart\|second\|user\): ' said)" = 3 ]
await '! grep -qs "^lcfs-flush" /proc/[0-9]*/cmdline'
kill -CONT $master $frozen; kill $hook
wait $hook
./lcfs sync apart; grep early second/a
`

// TestSleepWithoutServers lets the machine sleep although mounts cannot send their changes.
func TestSleepWithoutServers(t *testing.T) { runAroundSleep(t, withoutServers) }

// restsBeforeSleep has a mount with the volume lease and a change, and later with a lock.
const restsBeforeSleep = threeOwners + `
./lcfs master --init --data-dir master --advertise 127.0.0.1:9400 >log 2>&1 &
await 'grep -qs ^ready log'
./lcfs token create --role client --data-dir master | ./lcfs mount --join - apart
state() { ./lcfs status --data-dir master | sed -n "s|^mount *$PWD/$1 *\([a-z]*\).*|\1|p"; }
pause() { ./lcfs before-sleep >said 2>&1 & hook=$!; await 'grep -qs ready said'; }
mkdir apart/made
pause
[ "$(state apart)" = resting ]
kill $hook; wait $hook; rm said
test -d apart/made
[ "$(state apart)" = live ]
flock apart/lock sh -c 'echo >locked; exec sleep 1000' &
await 'test -s locked'
pause
[ "$(state apart)" = live ]
`

// TestRestBeforeSleep finds a mount at rest, unless a program has a lock in it.
func TestRestBeforeSleep(t *testing.T) { runAroundSleep(t, restsBeforeSleep) }

// runAroundSleep runs scripts in one directory, each in namespaces of its own.
func runAroundSleep(t *testing.T, scripts ...string) {
	h := newHome(t)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	lcfs, err := filepath.Abs(h.command().Path)
	must(t, err)
	for _, script := range scripts {
		cmd := exec.CommandContext(ctx, "sh", "-ec", script, "sh", lcfs)
		cmd.Dir, cmd.Env = h.dir, h.command().Env
		cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWPID | syscall.CLONE_NEWNET,
			Unshareflags: syscall.CLONE_NEWNS}
		out, err := cmd.CombinedOutput()
		if t.Logf("%s", out); err != nil {
			t.Fatal(err)
		}
	}
}
