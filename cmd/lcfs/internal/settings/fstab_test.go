package settings

import (
	"testing"
)

func TestUnmounted(t *testing.T) {
	const fstab = `# /srv/lcfs is no line
/dev/sda1 / ext4 defaults 0 1
/dev/sdb1 /srv/ xfs defaults 0 2
/dev/sdc1 /srv/lcfs/two xfs defaults 0 2
/dev/sde1 /my\040disk xfs
/dev/sdd1 none swap sw 0 0
tmpfs /tmp tmpfs defaults 0 0
`
	mounted := func(point string) bool { return point == "/srv" || point == "/" }
	for dir, want := range map[string]string{"/srv/lcfs": "", "/srv/lcfs/two": "/srv/lcfs/two",
		"/srv/lcfs/two/chunks": "/srv/lcfs/two", "/srv/lcfs/twofold": "", "/var/lib/lcfs": "", "/tmp/lcfs": "",
		"/my disk/lcfs": "/my disk"} {
		if got := findUnmountedDisk(fstab, dir, mounted); got != want {
			t.Errorf("%s: %q, want %q", dir, got, want)
		}
	}
}
