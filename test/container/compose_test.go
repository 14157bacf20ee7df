package container

import (
	"os"
	"testing"
)

// TestCompose runs deploy/compose.yaml with docker-compose, on podman's socket.
func TestCompose(t *testing.T) {
	s := startPodman(t)
	file, err := os.ReadFile("../../deploy/compose.yaml")
	must(t, err)
	s.WriteFile(t, "/root/compose.yaml", file)
	s.run(commandsOfPage(t, "The image"))
	s.run(commandsOfPage(t, "A local volume with Compose"))
	s.run(`grep -q 'BEGIN AGE' lcfs-recovery.txt
ls /etc/lcfs-compose/keys/*/volume.key /var/lib/lcfs-compose/master`)
	s.want("host 90", "podman container inspect lcfs -f '{{.HostConfig.PidMode}} {{.Config.StopTimeout}}'")

	// A new container has the files, although the engine's volumes are gone.
	s.want("hello unsynced", `export DOCKER_HOST=unix:///run/podman/podman.sock
echo unsynced >/mnt/lcfs/data/last
docker-compose down -v
grep /mnt/lcfs/data /proc/mounts && exit 1
docker-compose up -d
until mountpoint -q /mnt/lcfs/data; do sleep 0.5; done
echo $(cat /mnt/lcfs/data/{hello.txt,last})`)

	// The engine starts a killed container again, which replaces the dead mount.
	s.want("synced 1", `echo synced >/mnt/lcfs/data/last; sync /mnt/lcfs/data/last
holder=$(podman container inspect lcfs -f {{.State.Pid}})
kill -KILL $holder $(cat /proc/$holder/task/*/children)
until podman container inspect lcfs -f {{.RestartCount}} | grep -x 1; do sleep 0.5; done
until last=$(cat /mnt/lcfs/data/last); do sleep 0.5; done
echo $last $(grep -c ' /mnt/lcfs/data ' /proc/mounts)`)

	s.Reboot(t)
	s.want("hello", "until cat /mnt/lcfs/data/hello.txt; do sleep 0.5; done")
}
