package distance

import (
	"fmt"
	"strings"
	"time"
)

// system is a filesystem that a site can run.
type system interface {
	startServers() error
	mountCommand(*mount) []string
	// settlingTime is the time from a mount to the beginning of its work.
	settlingTime() time.Duration
	// sync waits until the servers have all changes of a mount.
	sync(*mount) error
}

const chunkservers = 3

// lcfs runs any version of lcfs. The settings of the disk cache are variables of the environment,
// which versions without a cache ignore.
type lcfs struct {
	*Site
	joined bool // a mount has used the token; all mounts share its certificate and key
}

func (l *lcfs) startServers() error {
	if err := l.startServer("master", 9400, "master", "--init", "--replicas=2", "--data-dir", l.path("master")); err != nil {
		return err
	}
	for i := 1; i <= chunkservers; i++ {
		if err := l.createToken("chunkserver"); err != nil {
			return err
		}
		name := fmt.Sprint("chunkserver-", i)
		if err := l.startServer(name, 9400+10*i, "chunkserver", "--join=@"+l.path("token"), "--disk", l.path(name)); err != nil {
			return err
		}
	}
	return l.createToken("client")
}

func (l *lcfs) startServer(name string, port int, args ...string) error {
	for i, flag := range []string{"--listen=" + serverAddress, "--gossip=" + serverAddress, "--http=127.0.0.1"} {
		args = append(args, fmt.Sprint(flag, ":", port+i))
	}
	p, err := l.startProcess(l.servers, name, append([]string{l.config.Program}, args...)...)
	if err != nil {
		return err
	}
	return p.await(func() bool { return strings.Contains("\n"+p.readLog(), "\nready") })
}

func (l *lcfs) createToken(role string) error {
	return l.runScript(l.dir, `umask 077; "$@" --data-dir ~/master >token`,
		l.servers.Command(l.config.Program, "token", "create", "--role", role).Args...)
}

func (l *lcfs) mountCommand(m *mount) []string {
	cluster := "--master=" + serverAddress + ":9400"
	if !l.joined {
		cluster, l.joined = "--join=@"+l.path("token"), true
	}
	cache := "LCFS_CACHE_DIR=" + m.cache
	if m.cache == "" {
		cache = "LCFS_CACHE_SIZE=0"
	}
	return []string{"env", cache, l.config.Program, "mount", "-f", cluster,
		"--state-dir", l.path("state"), m.dir}
}

// A mount gets the volume lease when it has been alone for a second.
func (*lcfs) settlingTime() time.Duration { return 1500 * time.Millisecond }

func (l *lcfs) sync(m *mount) error {
	return l.runScript(l.dir, `"$1" sync "$2"`, l.config.Program, m.dir)
}

// MooseFS is the Config.Program for the MooseFS of this machine.
const MooseFS = "moosefs"

// mooseFS has its default settings, with two copies, but runs at the same priority as lcfs.
type mooseFS struct{ *Site }

const configureMooseFS = `configure() {
  mkdir "$1"
  printf '%s\n' WORKING_USER=root WORKING_GROUP=root NICE_LEVEL=$(nice) "DATA_PATH=$PWD/$1" "${@:2}" >"$1/cfg"
}
configure master "EXPORTS_FILENAME=$PWD/exports" MATO{ML,CS,CL}_LISTEN_HOST=$1
cp /var/lib/mfs/metadata.mfs.empty master/metadata.mfs
echo '* / rw,alldirs,maproot=0' >exports
for i in $(seq $2); do
  configure chunkserver-$i "HDD_CONF_FILENAME=$PWD/disks-$i" {MASTER,CSSERV_LISTEN}_HOST=$1 CSSERV_LISTEN_PORT=943$i
  mkdir disk-$i
  echo "$PWD/disk-$i" >disks-$i
done`

func (f mooseFS) startServers() error {
	if err := f.runScript(f.dir, configureMooseFS, serverAddress, fmt.Sprint(chunkservers)); err != nil {
		return err
	}
	master, err := f.startProcess(f.servers, "master", "mfsmaster", "-f", "-c", f.path("master/cfg"))
	if err == nil {
		err = master.await(func() bool { return strings.Contains(master.readLog(), "initialized properly") })
	}
	for i := 1; i <= chunkservers && err == nil; i++ {
		name := fmt.Sprint("chunkserver-", i)
		_, err = f.startProcess(f.servers, name, "mfschunkserver", "-f", "-c", f.path(name+"/cfg"))
	}
	if err != nil {
		return err
	}
	return master.await(func() bool {
		out, err := f.servers.Command("mfscli", "-H", serverAddress, "-SCS", "-ns:").Output()
		return err == nil && strings.Count(string(out), serverAddress+":943") == chunkservers
	})
}

func (mooseFS) mountCommand(m *mount) []string {
	return []string{"sh", "-c", `exec mfsmount -f -H "$0" -o mfsnice=$(nice) "$1"`, serverAddress, m.dir}
}

func (mooseFS) settlingTime() time.Duration { return 0 }

// Each call, or the close of its file, has waited for the servers.
func (mooseFS) sync(*mount) error { return nil }
