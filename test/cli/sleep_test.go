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
func TestBeforeSleep(t *testing.T) {
	h := newHome(t)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	lcfs, err := filepath.Abs(h.command().Path)
	must(t, err)
	cmd := exec.CommandContext(ctx, "sh", "-ec", aroundSleep, "sh", lcfs)
	cmd.Dir, cmd.Env = h.dir, h.command().Env
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWPID | syscall.CLONE_NEWNET,
		Unshareflags: syscall.CLONE_NEWNS}
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v: %s", err, out)
	}
}
