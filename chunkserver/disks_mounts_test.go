package chunkserver

import (
	"errors"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"lcfs/chunkserver/internal/store"
	"lcfs/test/harness/memnet"
)

// bind shows the folder from at the path to, as a container's engine does, until unbind is called.
func bind(t *testing.T, from, to string) (unbind func()) {
	check(t, errors.Join(os.MkdirAll(from, 0o700), unix.Mount(from, to, "", unix.MS_BIND, "")))
	t.Cleanup(func() { _ = unix.Unmount(to, 0) }) // fails if unbind was called
	return func() { check(t, unix.Unmount(to, 0)) }
}

// TestDiskInContainer shows a server one folder of its host after the other, at the same path.
func TestDiskInContainer(t *testing.T) {
	top := t.TempDir()
	host, first, second := mountEmptyDisk(t, top+"/host"), mountEmptyDisk(t, top+"/1"), mountEmptyDisk(t, top+"/2")
	third, fourth := mountEmptyDisk(t, top+"/3"), mountEmptyDisk(t, top+"/4")
	memnet.Run(t, func(t *testing.T) {
		r := newTwoDisks(t)
		r.cfg.DiskWait = 0
		wantDisk := func(why, from, below string, want bool) {
			t.Helper()
			defer bind(t, from, r.b)()
			hello, _ := r.runOnce(r.a, r.b+below)
			written, _ := os.ReadDir(from)
			sick := hello.Usage.Sick
			isMissing := len(sick) == 1 && sick[0].Missing && strings.Contains(sick[0].Why, "only the folder")
			if isMissing == want || (len(written) > 0) != want {
				t.Errorf("%s: the sick disks are %v, and the folder has %d files", why, sick, len(written))
			}
		}
		wantDisk("the top of a disk", first, "", true)
		wantDisk("a bare mount point", host+"/srv/disk", "", false)
		wantDisk("the same once more", host+"/srv/disk", "", false)
		wantDisk("a folder in a bare mount point", host+"/srv/other", "/lcfs", false)

		wantDisk("a new folder", second+"/lcfs", "", false)
		for _, name := range []string{"/id", "/" + store.VersionFile} { // see docs/reference/servers.md
			b, err := os.ReadFile(r.a + name)
			check(t, errors.Join(err, os.WriteFile(second+"/lcfs"+name, b, 0o600)))
		}
		wantDisk("a folder that the operator has prepared", second+"/lcfs", "", true)
		wantDisk("the folder of a disk that is away", host+"/srv/bay/lcfs", "", false)
		wantDisk("the same folder on a new disk", third+"/lcfs", "", true)

		wantDisk("the top of a disk again", first, "", true)
		wantDisk("the folder of an earlier start", fourth+"/lcfs", "", false)
	})
}
