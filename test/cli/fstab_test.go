package cli

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"lcfs/test/cluster"
	"lcfs/test/harness"
)

// ownTable shows mount(8) another /etc/fstab, and this program as its helper in /sbin, in a mount
// namespace that lives as long as this script. There all users may use /dev/fuse.
const ownTable = harness.DropOtherMounts + `set -e
mkdir "$1/dev"; mount -t tmpfs none "$1/dev"; mknod -m 666 "$1/dev/fuse" c 10 229; mount --bind "$1/dev/fuse" /dev/fuse
mount -t overlay none -o lowerdir="$1/sbin:/usr/sbin" /usr/sbin; mount --bind "$1/fstab" /etc/fstab
echo ready; cat; umount -l "$1"/* 2>/dev/null || true`

// newTable has an /etc/fstab with these lines for the home, and returns what runs a shell script
// where it is that. The script's output and exit status come back.
func newTable(t *testing.T, h *home, lines ...string) (sh func(script string) *exec.Cmd) {
	t.Helper()
	for i := range lines {
		lines[i] = strings.ReplaceAll(lines[i], "@", h.dir) + "\n"
	}
	h.write(t, "fstab", strings.Join(lines, ""))
	program, err := filepath.Abs("../../bin/lcfs")
	must(t, err)
	must(t, os.Mkdir(h.path("@/sbin"), 0o755))
	for _, name := range []string{"mount.lcfs", "mount.fuse.lcfs", "umount.lcfs", "umount.fuse.lcfs"} {
		must(t, os.Symlink(program, h.path("@/sbin/"+name)))
	}
	holder := exec.Command("unshare", "--mount", "sh", "-c", ownTable, "sh", h.dir)
	in, err := holder.StdinPipe()
	must(t, err)
	out, err := holder.StdoutPipe()
	must(t, err)
	must(t, holder.Start())
	t.Cleanup(func() { must(t, errors.Join(in.Close(), holder.Wait())) })
	if line, err := bufio.NewReader(out).ReadString('\n'); line != "ready\n" {
		t.Fatalf("no namespace with a table of its own: %q, %v", line, err)
	}
	return func(script string) *exec.Cmd {
		cmd := exec.Command("nsenter", fmt.Sprintf("--mount=/proc/%d/ns/mnt", holder.Process.Pid), "sh", "-c",
			"cd \"$1\"; "+script, "sh", h.dir)
		cmd.Env = append(os.Environ(), h.env...)
		return cmd
	}
}

// newMember has a home of a machine that has joined a cluster, with these mount points.
func newMember(t *testing.T, points ...string) *home {
	t.Helper()
	h := newHome(t)
	must(t, os.Chmod(h.dir, 0o755))
	h.serve(t, "master", "master", "--init", "--data-dir", "@/data/master")
	h.serve(t, "chunkserver", "chunkserver", "--disk", "@/disk", "--join",
		h.run(t, "token", "create", "--role", "chunkserver"))
	for _, name := range points {
		must(t, os.Mkdir(h.path("@/"+name), 0o755))
	}
	h.run(t, "mount", "--join", h.run(t, "token", "create", "--role", "client"), h.path("@/"+points[0]))
	h.run(t, "umount", h.path("@/"+points[0]))
	return h
}

// TestTable mounts what /etc/fstab says, as a machine does when it boots: the network comes later,
// mount -a can run again, and other users find the files and may have them made durable.
func TestTable(t *testing.T) {
	h := newMember(t, "team", "look", "none")

	addr := cluster.FreeAddress() // where the master will be reached
	sh := newTable(t, h,
		addr+":/ @/team lcfs _netdev,nofail,x-systemd.automount,memory-limit=256M 0 0",
		addr+":/ @/look fuse.lcfs noauto,ro,noexec 0 0")
	want := func(script, want string) {
		t.Helper()
		out, err := sh(script).CombinedOutput()
		if got := strings.ReplaceAll(string(out), h.dir, "@"); err != nil || got != want {
			t.Errorf("%s: %v\n got %s\nwant %s", script, err, got, want)
		}
	}

	cmd := sh("exec mount -a")
	stderr, err := cmd.StderrPipe()
	must(t, err)
	must(t, cmd.Start())
	said := bufio.NewReader(stderr)
	if line, err := said.ReadString('\n'); !strings.HasPrefix(line, "no master answers yet, trying for 2m") {
		t.Errorf("without a network it says %q, %v", line, err)
	}
	forwardConnections(t, addr, h.master(t))
	rest, err := io.ReadAll(said)
	if err := errors.Join(err, cmd.Wait()); err != nil || len(rest) > 0 {
		t.Fatalf("mount -a: %v\n%s", err, rest)
	}
	want("mount -a; grep -c ' '$PWD/team' fuse.lcfs' /proc/mounts", "1\n")

	// a user who has not mounted it, and so does not reach its process
	program, err := os.ReadFile("../../bin/lcfs")
	must(t, err)
	must(t, os.WriteFile(h.path("@/lcfs"), program, 0o755))
	want(`install -d -m 1777 team/all; setpriv --reuid 65534 --regid 65534 --clear-groups sh -c '
		echo hello >team/all/a && ./lcfs sync team/all 2>/dev/null && cat team/all/a'`, "hello\n")

	want(`setpriv --reuid 65534 --regid 65534 --clear-groups env -u LCFS_DATA_DIR -u LCFS_STATE_DIR HOME=$PWD sh -c '
		./lcfs snapshot diff latest team/all; ./lcfs snapshot list | cat' 2>&1 | sed "s|'ls .*/.snap|'ls MOUNT/.snap|"`,
		"lcfs: compare latest and now: only the user who has mounted @/team may list all changes; "+
			"become that user, or compare what you may read: diff -rq team/all/.snapshots/latest/ team/all\n"+
			"lcfs: list the snapshots: this user can reach no master; 'ls MOUNT/.snapshots' has their names, and root can see what each costs\n")
	want("mount look && cat look/all/a && ! touch look/b", "hello\ntouch: cannot touch 'look/b': Read-only file system\n")
	want("mount -o remount,rw look; echo $?", "lcfs: remount @/look: it was mounted read-only, and cannot begin to write; "+
		"unmount it, then mount it without ro\n32\n")
	want("mount -o remount,ro team && ! touch team/b; mount -o remount,rw team && touch team/b",
		"touch: cannot touch 'team/b': Read-only file system\n")
	want("mount -o remount,memory-limit=300M team",
		"lcfs: remount @/team: done; if you have changed memory-limit, unmount it and mount it again for that\n")
	want("mount -t lcfs -o colour=red lcfs none; echo $?",
		"lcfs: mount: --options cannot be \"rw,colour=red\": there is no option \"colour\"; see 'lcfs mount --help'\n1\n")
	want("touch bound && mount --bind team/all/a bound && umount bound && cat team/all/a", "hello\n")
	want("umount look && umount team && ! grep $PWD/ /proc/mounts | grep fuse", "")

	interrupted := sh("exec /sbin/mount.lcfs 127.0.0.1:1:/ none")
	stderr, err = interrupted.StderrPipe()
	must(t, err)
	must(t, interrupted.Start())
	_, err = bufio.NewReader(stderr).ReadString('\n') // that it waits
	must(t, err)
	must(t, interrupted.Process.Signal(syscall.SIGTERM)) // as systemd does once its time is over
	var exit *exec.ExitError
	if err := interrupted.Wait(); !errors.As(err, &exit) || exit.ExitCode() != 8 {
		t.Errorf("a mount that is interrupted ends with %v, want exit status 8", err)
	}
}

// TestUsersTable has an ordinary user mount what /etc/fstab lets him mount.
func TestUsersTable(t *testing.T) {
	h := newHome(t)
	must(t, os.Chmod(h.dir, 0o755))
	for _, name := range []string{"data", "keys", "own"} {
		must(t, os.Mkdir(h.path("@/"+name), 0o755))
		must(t, os.Chown(h.path("@/"+name), nobody, nobody))
	}
	sh := newTable(t, h, "lcfs @/own lcfs noauto,user,noatime 0 0")
	out, err := sh(`exec setpriv --reuid 65534 --regid 65534 --clear-groups env XDG_STATE_HOME=$PWD/data sh -ec '
		mount own 2>data/said || { cat data/said; exit 1; }
		echo a >own/a; cat own/a; grep -o "^lcfs .*,noatime" /proc/mounts; umount own; ! grep "^lcfs .*own" /proc/mounts'`).CombinedOutput()
	if want := "a\nlcfs " + h.dir + "/own fuse.lcfs rw,nosuid,nodev,noexec,noatime\n"; err != nil || string(out) != want {
		t.Errorf("%v\n got %s\nwant %s", err, out, want)
	}
}

// forwardConnections has connections to one address go to another.
func forwardConnections(t *testing.T, from, to string) {
	t.Helper()
	l, err := net.Listen("tcp", from)
	must(t, err)
	t.Cleanup(func() { l.Close() })
	go func() {
		for {
			a, err := l.Accept()
			if err != nil {
				return
			}
			b, err := net.Dial("tcp", to)
			if err != nil {
				a.Close()
				continue
			}
			for _, way := range [][2]net.Conn{{a, b}, {b, a}} {
				go func() {
					_, _ = io.Copy(way[0], way[1])
					way[0].Close()
				}()
			}
		}
	}()
}

// TestBackupOntoAbsentDisk names the bare mount point of a disk, for a backup and for a restore.
func TestBackupOntoAbsentDisk(t *testing.T) {
	h := newHome(t)
	point := h.mount(t, "mnt")
	sh := newTable(t, h, "/dev/sdz1 @/usb ext4 nofail 0 0")
	h.says(t, sh(`mkdir usb; cp sbin/mount.lcfs lcfs; ./lcfs backup usb/lcfs.backup`), 1, "is not mounted")
	h.says(t, sh(`./lcfs backup lcfs.backup; ./lcfs restore lcfs.backup --data-dir usb/master`), 1, "is not mounted")
	h.run(t, "umount", point)
}
