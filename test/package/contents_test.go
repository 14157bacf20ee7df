package installed

import (
	"bytes"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"lcfs/test/harness/machine"
)

// TestInstalledLinks follows the links in the pages that the package installs.
func TestInstalledLinks(t *testing.T) {
	if testing.Short() || machine.Unavailable() != "" {
		t.Skip("needs the package, which is built for the tests with machines")
	}
	t.Parallel()
	dir := t.TempDir()
	unpack := exec.Command("dpkg-deb", "--extract", "-", dir)
	unpack.Stdin = bytes.NewReader(debianPackage(t))
	if said, err := unpack.CombinedOutput(); err != nil {
		t.Fatalf("dpkg-deb: %v\n%s", err, said)
	}
	relative := regexp.MustCompile(`\]\(([^):#]+)(#[^)]*)?\)`)
	links := 0
	err := filepath.WalkDir(dir, func(page string, _ fs.DirEntry, err error) error {
		if err != nil || filepath.Ext(page) != ".md" {
			return err
		}
		text, err := os.ReadFile(page)
		for _, link := range relative.FindAllStringSubmatch(string(text), -1) {
			links++
			if _, err := os.Stat(filepath.Join(filepath.Dir(page), link[1])); err != nil {
				t.Errorf("%s links to %s, which is not installed", strings.TrimPrefix(page, dir), link[1])
			}
		}
		return err
	})
	if err != nil || links == 0 {
		t.Errorf("found %d links: %v", links, err)
	}
}

// TestInstalledByHand installs the package where a program and units were installed by hand, and
// types the commands that the package prints.
func TestInstalledByHand(t *testing.T) {
	m := startInstalled(t)
	const install = "apt-get install -qy --reinstall ./lcfs.deb | tr -d '\\r' | " +
		"sed -n '/^lcfs: another lcfs/,/daemon-reload/s/^  //p'"
	m.Run(t, `cp /bin/true /usr/local/bin/lcfs; cd /etc/systemd/system
unit() { printf '[Service]\nExecStart=/usr/local/bin/lcfs %s\n' "$2" > $1.service; }
unit lcfs-master 'master --data-dir /var/lib/lcfs/master'
unit lcfs-chunkserver 'chunkserver --disk /srv/lcfs --zone rack-1 --disk=/srv/two'
unit team 'mount -f --master a:9400 /mnt/team'
ln -s /dev/null lcfs@.service`)
	commands := m.Run(t, install)
	if strings.Count(commands, "#") != 1 || !strings.Contains(commands, "lcfs.toml: --zone rack-1\n") {
		t.Errorf("the package does not name just the option that is left to move:\n%s", commands)
	}
	m.Run(t, commands+`
test "$(PATH=/usr/local/bin:$PATH; command -v lcfs)" = /usr/bin/lcfs
for unit in lcfs-master lcfs-chunkserver team; do systemctl show -P ExecStart $unit | grep path=/usr/bin/lcfs; done
grep -x 'lcfs-chunkserver.disk = "/srv/lcfs,/srv/two"' /etc/lcfs/lcfs.toml
test -L /etc/systemd/system/lcfs@.service`)
	if commands := m.Run(t, install); commands != "" {
		t.Errorf("nothing hides the package any more, but it says to type:\n%s", commands)
	}
}
