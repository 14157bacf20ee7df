package gateways

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"lcfs/test/harness/machine"
)

// packages are in the image of all tests, so that only one image is built.
var packages = []string{"samba", "samba-vfs-modules", "smbclient", "nfs-ganesha", "nfs-ganesha-vfs", "libnfs-utils",
	"rclone", "restic", "curl", "attr", "acl"}

// disableServers keeps Debian's servers from starting at boot. Each page starts the one it needs.
const disableServers = `rm -f /etc/systemd/system/*.wants/{smbd,nmbd,samba,nfs,rpc,e2scrub}*`

// installScript adds the links and the user that the package of lcfs adds.
const installScript = `chmod 755 /usr/bin/lcfs
mkdir -p /var/lib/lcfs /usr/lib/systemd/system-generators
for link in sbin/{mount.lcfs,mount.fuse.lcfs,umount.fuse.lcfs} lib/systemd/system-generators/lcfs-fstab-generator; do
  ln -s /usr/bin/lcfs /usr/$link
done
sh /tmp/installed configure`

// startMachines makes the test parallel, and starts machines that have bin/lcfs and its units where
// the package puts them. Debian's servers are installed, but neither enabled nor running. The
// machines have the addresses 10.0.0.1, 10.0.0.2 and so on.
func startMachines(t *testing.T, names ...string) []*machine.Machine {
	t.Helper()
	if why := machine.Unavailable(); why != "" || testing.Short() {
		t.Skip("whole machines are slow;", why)
	}
	t.Parallel()
	units, err := filepath.Glob("../../deploy/*.service")
	must(t, err)
	machines := machine.Start(t, machine.Config{Names: names, Packages: packages, Prepare: disableServers})
	for _, m := range machines {
		m.Run(t, "mkdir /etc/lcfs")
		copyFile(t, m, "../../bin/lcfs", "/usr/bin/lcfs")
		copyFile(t, m, "../../deploy/lcfs.toml", "/etc/lcfs/lcfs.toml")
		copyFile(t, m, "../../deploy/installed", "/tmp/installed")
		for _, unit := range units {
			copyFile(t, m, unit, "/usr/lib/systemd/system/"+filepath.Base(unit))
		}
		m.Run(t, installScript)
	}
	return machines
}

// createCluster does what docs/03-cluster.md says before the first mount, with servers on the first
// machine alone. Then 'lcfs mount /mnt/team' works on each machine. Nothing is mounted yet.
func createCluster(t *testing.T, machines ...*machine.Machine) {
	t.Helper()
	first := machines[0]
	token := first.Run(t, "lcfs cluster create")
	first.Run(t, "lcfs set replicas=1; lcfs mount /mnt/team") // only a mount gives out keys
	for _, m := range machines[1:] {
		m.Run(t, "mkdir -p /mnt/team; echo "+token+" | lcfs cluster join --roles client")
		first.Run(t, m.Run(t, `lcfs mount /mnt/team 2>&1 | grep -o "lcfs key add [^']*"`))
	}
	first.Run(t, "lcfs umount /mnt/team")
}

// createFurtherVolume makes a cluster on the owner's machine, and a further volume in it. Both
// machines join that volume at point, and unmount it. The member has no key of the first volume.
func createFurtherVolume(t *testing.T, name, point string, owner, member *machine.Machine) {
	t.Helper()
	join := " | lcfs mount --volume " + name + " --join - " + point
	owner.Run(t, "lcfs cluster create; lcfs set replicas=1; lcfs volume create "+name+join)
	invitation := owner.Run(t, "lcfs key invite --volume "+name+" --label member >invitation 2>/dev/null &\n"+
		untilScript("grep -s . invitation"))
	member.Run(t, "echo "+invitation+join+"; lcfs umount "+point)
	owner.Run(t, "lcfs umount "+point)
}

// copyFile puts a file of the host on the machine.
func copyFile(t *testing.T, m *machine.Machine, from, to string) {
	t.Helper()
	content, err := os.ReadFile(from)
	must(t, err)
	m.WriteFile(t, to, content)
}

// failsWith runs a command that must fail, and looks for texts in its messages.
func failsWith(t *testing.T, m *machine.Machine, command string, texts ...string) string {
	t.Helper()
	said := m.Run(t, "if { "+command+"; } 2>&1; then exit 1; fi")
	for _, text := range texts {
		if !strings.Contains(said, text) {
			t.Errorf("%s does not say %q", command, text)
		}
	}
	return said
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
