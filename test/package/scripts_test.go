package installed

import (
	"strings"
	"testing"
	"unicode"

	"lcfs/test/harness/machine"
)

// TestMaintainerScripts has dpkg run the package's scripts in the less usual ways.
func TestMaintainerScripts(t *testing.T) {
	m := startInstalled(t)
	m.Run(t, "dpkg-query -f '${Depends}' -W lcfs | grep -w passwd")
	t.Run("updatedb", func(t *testing.T) { pruneUpdatedb(t, m) })
	t.Run("override", func(t *testing.T) {
		m.Run(t, `dpkg-statoverride --update --add root lcfs 750 /etc/lcfs; chmod 700 /var/lib/lcfs
sh /var/lib/dpkg/info/lcfs.postinst configure 1
test "$(stat -c %a /etc/lcfs /var/lib/lcfs | xargs)" = '750 755'; dpkg-statoverride --remove /etc/lcfs`)
	})
	t.Run("paths of the gateway", func(t *testing.T) {
		m.Run(t, `printf 'VGW_CERT="/srv/cert"\nVGW_KEY=/etc/lcfs/key\nVGW_ACCESS_LOG=/var/log/s3\n' >/etc/lcfs/s3.env
sh /var/lib/dpkg/info/lcfs.postinst configure 1 | grep 's3.env: VGW_CERT VGW_ACCESS_LOG$'; rm /etc/lcfs/s3.env`)
	})
	t.Run("mount points", func(t *testing.T) { listOddMounts(t, m) })
	t.Run("services", func(t *testing.T) { keepServices(t, m) })
}

// pruneUpdatedb installs a package with updatedb's settings after lcfs, which must have the index
// made again. Then it tries other forms of that file.
func pruneUpdatedb(t *testing.T, m *machine.Machine) {
	m.Run(t, `test ! -e /etc/updatedb.conf; mkdir -p locate/{DEBIAN,etc}; cd locate
printf '[Service]\nExecStart=cp /etc/updatedb.conf /root/used\n' >/run/systemd/system/plocate-updatedb.service
printf 'Package: locate\nVersion: 1\nArchitecture: all\nMaintainer: none\nDescription: none\n' >DEBIAN/control
echo /etc/updatedb.conf >DEBIAN/conffiles; echo 'PRUNEFS="NFS afs"' >etc/updatedb.conf
dpkg-deb --build . ../locate.deb; dpkg -i ../locate.deb; grep -x 'PRUNEFS="fuse.lcfs NFS afs"' /etc/updatedb.conf
timeout 120 sh -c 'until grep -s lcfs /root/used; do sleep 0.1; done'
echo 'PRUNEFS="newer"' >etc/updatedb.conf; dpkg-deb --build . ../locate.deb; dpkg --force-confnew -i ../locate.deb
grep -x 'PRUNEFS="fuse.lcfs newer"' /etc/updatedb.conf`)
	for before, want := range map[string]string{
		`PRUNEFS = "9p fuse.lcfs2"`: `PRUNEFS = "fuse.lcfs 9p fuse.lcfs2"`,
		`PRUNEFS="9p FUSE.lcfs"`:    `PRUNEFS="9p FUSE.lcfs"`,
		`# PRUNEFS="fuse.lcfs"`:     `# PRUNEFS="fuse.lcfs"` + "\n" + `PRUNEFS="fuse.lcfs"`,
	} {
		m.WriteFile(t, "/etc/updatedb.conf", []byte(before))
		got := m.Run(t, "for _ in 1 2; do sh /var/lib/dpkg/info/lcfs.postinst configure 1; done; cat /etc/updatedb.conf")
		if got != want {
			t.Errorf("%q becomes %q, want %q", before, got, want)
		}
	}
}

// listOddMounts types the commands that a removal prints for mount points that users have named.
func listOddMounts(t *testing.T, m *machine.Machine) {
	said := m.Run(t, `mkdir /srv/odd; cd /srv/odd
for name in 'disk 1' "a';id;'" '$(id)' $'\e[7m\'\n\r\t\\040' $'\xc2\x9b\xff'; do
  mkdir "$name"; exec 3<>/dev/fuse
  mount -ci -t fuse.lcfs -o fd=3,rootmode=40000,user_id=5001,group_id=5001 lcfs "$PWD/$name"; exec 3>&-
done
sh /var/lib/dpkg/info/lcfs.prerm remove | grep '^  '`)
	if strings.ContainsFunc(said, func(r rune) bool { return r != '\n' && (r > '~' || unicode.IsControl(r)) }) {
		t.Errorf("the names reach the terminal as they are: %q", said)
	}
	m.Run(t, "umount() { command umount -ci \"$@\"; }\n"+said+"\nrmdir /srv/odd/*")
}

// keepServices: only a purge disables services, and a removal that fails starts them again.
func keepServices(t *testing.T, m *machine.Machine) {
	const units = " lcfs-master lcfs@mnt-a\\\\x2db lcfs-s3"
	m.Run(t, "lcfs master --init --hand-to lcfs; systemctl enable"+units+`; systemctl start lcfs-master
echo 'exit 1' >>/var/lib/dpkg/info/lcfs.prerm; if dpkg --remove lcfs; then exit 1; fi; sed -i '$d' /var/lib/dpkg/info/lcfs.prerm
timeout 120 sh -c 'until systemctl is-active lcfs-master; do sleep 0.1; done'
test "$(systemctl is-active lcfs-chunkserver)" = inactive

dpkg --remove lcfs; dpkg -i lcfs.deb
test "$(systemctl is-enabled`+units+` | xargs)" = 'enabled enabled enabled'
dpkg --purge lcfs; test -z "$(find /etc/systemd /run -maxdepth 3 -name 'lcfs[-@.]*' ! -path '/run/systemd/*')"`)
}
