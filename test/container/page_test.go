package container

import (
	"bytes"
	"strings"
	"testing"
)

// TestPage makes the cluster of the page, and checks what the page says of it.
func TestPage(t *testing.T) {
	s := startPodman(t)
	for _, heading := range []string{"The image", "Start the servers", "Mount", "Check"} {
		s.run(commandsOfPage(t, heading))
	}
	s.want("hello", commandsOfPage(t, "Files in other containers"))
	s.run(`grep -q 'BEGIN AGE' lcfs-recovery.txt; test -s lcfs.backup
test "$(stat -c %u:%g /proc/$(podman inspect -f {{.State.Pid}} master-1))" = 9400:9400
printf 'before' >/mnt/lcfs/team/mapped`)

	secondMount(s)
	laterTokens(s)
	killWorker(s)
	killContainer(s)
	replaceContainers(s)

	s.run("podman stop mount")
	s.Reboot(t)
	s.want("hello", "until cat /mnt/lcfs/team/hello.txt; do sleep 0.5; done")
	startBrokenMounts(s)
}

// startBrokenMounts starts mounts that cannot work.
func startBrokenMounts(s shell) {
	for options, hint := range map[string]string{
		"--privileged localhost/lcfs mount -f":                "--user 0",
		"--user 0 --privileged localhost/lcfs mount":          "add -f",
		"--user 0 --device /dev/fuse localhost/lcfs mount -f": "--cap-add sys_admin",
	} {
		s.run("podman run --rm --network none " + options + " /mnt 2>log && exit 1; cat log; grep -e '" + hint + "' log")
	}
}

// secondMount runs a mount as process 1, with the fewest rights, and with a token from a secret.
func secondMount(s shell) {
	s.run(`podman exec master-1 lcfs token create --role client | podman secret create token -
podman run --name second --network lcfs \
  --user 0 --device /dev/fuse --cap-add sys_admin --secret token,mode=0400 \
  -v second-keys:/etc/lcfs -v /mnt/lcfs:/mnt:rshared \
  localhost/lcfs mount -f --if-new --join @/run/secrets/token /mnt/second >log 2>&1 && exit 1
cat log
podman exec mount $(grep -o "lcfs key add [^']*" log)
podman start second
until mountpoint -q /mnt/lcfs/second; do sleep 0.5; done`)
	s.want("1 2", `echo 1 >/mnt/lcfs/team/both; echo 2 >>/mnt/lcfs/second/both; echo $(</mnt/lcfs/team/both)`)

	// The holder reaps an orphan, and still notices the end of its worker.
	s.want("hello", `holder=$(podman inspect -f {{.State.Pid}} second)
children() { cat /proc/$holder/task/*/children; }
worker=$(children)
nsenter --target $holder --pid sh -c 'sleep 1000 >/dev/null 2>&1 &'
orphan=$(children | tr ' ' '\n' | grep -vx $worker)
kill $orphan
while [ -e /proc/$orphan ]; do sleep 0.5; done
exec 3</mnt/lcfs/second/hello.txt
kill -KILL $worker
cat /mnt/lcfs/second/both - <&3`)

	// The image has no program sync, with which a mount writes mapped pages back elsewhere.
	s.want("stored 0", `exec 3< <(exec mapper /mnt/lcfs/second/mapped); mapper=$!; read -u 3
podman exec second lcfs sync /mnt/second
stored=$(</mnt/lcfs/team/mapped)
podman stop -t 90 second; kill $mapper
mountpoint -q /mnt/lcfs/second && exit 1
echo $stored $(podman inspect -f {{.State.ExitCode}} second)`)
}

// laterTokens starts a mount that has joined before: with a token's file that is gone, and with the
// token of another cluster, whose files must not land in the first one.
func laterTokens(s shell) {
	s.want("hello", `again() {
  podman run -d --name second --network lcfs --user 0 --privileged -v second-keys:/etc/lcfs \
    -v /mnt/lcfs:/mnt:rshared localhost/lcfs mount -f --if-new --join $1 /mnt/second >&2
  until mountpoint -q /mnt/lcfs/second; do sleep 0.5; done
}
podman rm second; again @/gone; cat /mnt/lcfs/second/hello.txt`)
	s.run(`podman rm -f second; server other master --advertise other:9400 --init
until other=$(podman exec other lcfs token create --role client); do sleep 0.5; done
again $other; test ! -e /mnt/lcfs/second/hello.txt; podman rm -f second other`)
}

func killWorker(s shell) {
	s.want("before after", `exec 3>/mnt/lcfs/team/open; echo before >&3
kill -KILL $(cat /proc/$(podman inspect -f {{.State.Pid}} mount)/task/*/children)
echo after >&3; echo $(</mnt/lcfs/team/open)`)
}

// killContainer leaves a dead mount, which the next start of the container has to remove.
func killContainer(s shell) {
	s.want("hello", `podman run -d --name slave --network none -v /mnt/lcfs:/data:rslave busybox sleep 1000
podman run -d --name part --network none -v /mnt/lcfs/team:/data busybox sleep 1000
podman kill mount; podman wait mount
until { ls /mnt/lcfs/team || true; } 2>&1 | grep 'not connected'; do sleep 0.5; done
podman start mount
until cat /mnt/lcfs/team/hello.txt; do sleep 0.5; done
test $(grep -c ' /mnt/lcfs/team ' /proc/mounts) = 1
{ podman exec part ls /data || true; } 2>&1 | grep 'not connected'
podman exec slave cat /data/team/hello.txt`)
	s.run("podman rm -f -t 0 slave part")
}

// replaceContainers replaces all containers while a program writes. They get new addresses.
func replaceContainers(s shell) {
	const list = `podman ps --sort names -f name='master|chunkserver|mount' -q | xargs podman inspect -f ` +
		`'{{.Name}} {{.NetworkSettings.Networks.lcfs.IPAddress}} {{index .Config.Labels "org.opencontainers.image.version"}}'`
	s.run("podman restart master-1 chunkserver-1; healthy") // with --init, and with a token that is used up
	before := s.run(list)
	s.WriteFile(s.t, "/root/lcfs_1_any.oci.tar", imageArchive(s.t, "two"))
	s.run(commandsOfPage(s.t, "The image"))
	servers, found := strings.CutSuffix(commandsOfPage(s.t, "A new version"), "mounter\n")
	if !found {
		s.t.Fatal("the page does not replace the mount last")
	}
	s.want("unsynced", `exec 3>/mnt/lcfs/team/count
(n=0; until [ -e enough ]; do echo $((++n)) >&3; sync /mnt/lcfs/team/count; sleep 0.2; done; seq $n >count) &
writer=$!
exec 3>&-
`+servers+`touch enough; wait $writer
echo unsynced >/mnt/lcfs/team/last
mounter
cmp count /mnt/lcfs/team/count; cat /mnt/lcfs/team/last`)
	after := strings.Split(s.run("healthy >&2; "+list), "\n")
	for _, line := range after {
		if name, isNew := strings.CutSuffix(line, " two"); !isNew || strings.Contains(before, name+" ") {
			s.t.Errorf("%s has the old image or the old address", line)
		}
	}
	if len(after) != 7 {
		s.t.Errorf("%d containers run, want 7", len(after))
	}
}

// TestSameBytes makes the image twice.
func TestSameBytes(t *testing.T) {
	if testing.Short() {
		t.Skip("needs bin/lcfs")
	}
	t.Parallel()
	if !bytes.Equal(imageArchive(t, "one"), imageArchive(t, "one")) {
		t.Error("the same program gives two different archives")
	}
}
