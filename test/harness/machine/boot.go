package machine

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"lcfs/test/harness"
)

// assembleScript turns the namespaces that it runs in into the parts of the machine $2 that outlast
// a reboot: the files of the image $1, the machine's changes of them in memory, and the network. $3
// is the content of /etc/hosts. The script prints a line, and keeps the namespaces until its stdin
// ends. It keeps none of the host's mounts, because other tests want to unmount theirs.
const assembleScript = `set -eu
umask 022
mount --make-rprivate /
hostname "$2"
cd "$1"
mount -t tmpfs -o mode=755 tmpfs /mnt
mkdir /mnt/changed /mnt/work /mnt/root
mount -t overlay -o lowerdir=.,upperdir=/mnt/changed,workdir=/mnt/work overlay /mnt/root ||
  { echo "the filesystem of $1 cannot be below an overlay; set XDG_CACHE_HOME to a directory on another one" >&2; exit 1; }
cd /mnt/root
echo "$2" >etc/hostname
printf %s "$3" >etc/hosts
mount -t proc proc proc
mount -t sysfs -o ro sysfs sys
mount -t tmpfs -o mode=755 tmpfs dev
for device in null zero full random urandom tty; do touch dev/$device; mount --bind /dev/$device dev/$device; done
mknod -m 666 dev/fuse c 10 229 # as on Debian; here it may be for root alone
ln -s /proc/self/fd dev/fd
ln -s pts/ptmx dev/ptmx
pivot_root . mnt
umount -l /mnt /proc
echo
read -r`

// createNamespaces returns a process in the namespaces that each boot of a new machine begins with.
func createNamespaces(t testing.TB, image, name, hosts string) (pid int) {
	t.Helper()
	var said bytes.Buffer
	cmd := exec.Command("bash", "-c", assembleScript, "assemble", image, name, hosts)
	cmd.Stderr = &said
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true,
		Cloneflags: unix.CLONE_NEWNS | unix.CLONE_NEWNET | unix.CLONE_NEWUTS}
	lifeline, err := cmd.StdinPipe()
	must(t, err)
	ready, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	if _, err := ready.Read(make([]byte, 1)); err != nil {
		t.Fatalf("assemble %s: %v\n%s", name, cmd.Wait(), &said)
	}
	t.Cleanup(func() {
		lifeline.Close()
		_ = cmd.Wait() // read fails at the end of its input
	})
	return cmd.Process.Pid
}

// bootScript mounts the filesystems that are new at each boot, and becomes systemd.
const bootScript = `set -eu
umask 022
mount -t proc proc /proc
mount -t cgroup2 cgroup2 /sys/fs/cgroup
mount -t tmpfs -o mode=755 tmpfs /run
mount -t tmpfs tmpfs /tmp
mount --make-rshared /
exec env -i container=lcfs-test PATH=/usr/sbin:/usr/bin /lib/systemd/systemd`

// boot starts the machine's first process. When that process ends, the kernel ends all others.
func (m *Machine) boot(t testing.TB) {
	t.Helper()
	group := newCgroup(t, m.Name)
	var console bytes.Buffer
	cmd := exec.Command("nsenter", "--target", fmt.Sprint(m.frame), "--mount", "--net", "--uts",
		"/usr/bin/unshare", "--mount", "/bin/bash", "-c", "PATH=/usr/sbin:/usr/bin; "+bootScript)
	cmd.Stdout, cmd.Stderr = &console, &console
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Pdeathsig: syscall.SIGKILL,
		UseCgroupFD: true, CgroupFD: int(group.Fd()),
		Cloneflags: unix.CLONE_NEWPID | unix.CLONE_NEWIPC | unix.CLONE_NEWCGROUP}
	must(t, cmd.Start())
	off := make(chan struct{})
	go func() {
		_ = cmd.Wait() // a signal ends the process, also after a poweroff
		close(off)
	}()
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		<-off
		if t.Failed() {
			t.Logf("console of %s:\n%s", m.Name, console.String())
		}
	})
	m.pid, m.off = cmd.Process.Pid, off
	t.Cleanup(func() { m.failOnLoss(t) })
}

// guardScript removes the control group $0 as soon as the processes there have ended.
const guardScript = `for _ in {1..1800}; do
  find "$0" -depth -type d -delete
  [ -d "$0" ] || exit 0
  sleep 0.1
done
echo "processes are left in $0"
exit 1`

// newCgroup makes a control group, as systemd takes over the whole one that it is in. A process of
// its own removes the group, also if the test is killed.
func newCgroup(t testing.TB, name string) *os.File {
	t.Helper()
	mounts, err := os.ReadFile("/proc/self/mounts")
	must(t, err)
	for line := range strings.Lines(string(mounts)) {
		f := strings.Fields(line)
		if f[2] != "cgroup2" {
			continue
		}
		path, err := os.MkdirTemp(f[1], "lcfs-"+name+"-")
		must(t, err)
		harness.RunAtEnd(t, guardScript, path)
		must(t, os.Chmod(path, 0o755))
		group, err := os.Open(path)
		must(t, err)
		t.Cleanup(func() { group.Close() })
		return group
	}
	t.Fatal("no control groups (version 2) are mounted")
	return nil
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
