package cli

import (
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"lcfs/test/harness"
)

// TestDiskCache uses the cache's commands, and lets its disk become read-only, full and frozen.
func TestDiskCache(t *testing.T) {
	t.Parallel()
	h := held{home: newHome(t)}
	h.env = append(h.env, "LCFS_CACHE_DIR="+h.path("@/disk/cache"))
	sh := func(script string) { harness.Text(t, exec.Command("sh", "-ec", `cd "$0"; `+script, h.dir)) }
	want := func(got, part string) {
		t.Helper()
		if !strings.Contains(got, part) {
			t.Errorf("got %q, want %q", got, part)
		}
	}
	sh("mkdir disk; truncate -s 32M image; mkfs.ext4 -q -m0 image; mount -o loop image disk")
	harness.RunAtEnd(t, `mountpoint -q "$1" && { fsfreeze -u "$1" 2>/dev/null; umount -l "$1"; }; true`, "thaw", h.path("@/disk"))
	content := strings.Repeat("0123456789", 200_000)

	h.mount(t, "mnt")
	h.write(t, "mnt/a\xff", content)
	want(h.refused(t, 1, "warm", "@/mnt"), "the disk cache is off: a chunkserver runs on this machine; unmount")
	h.run(t, "umount", "@/mnt")
	sh("test ! -e disk/cache")
	want(h.refused(t, 2, "mount", "@/mnt", "--cache-size", "20"), "at least 128M")
	want(h.refused(t, 1, "mount", "@/mnt", "--cache-dir", "@/mnt/c"), "lies in the mount")

	h.mount(t, "mnt", "-o", "cache-size=1G")
	must(t, os.Symlink("a\xff", h.path("@/mnt/link")))
	want(h.run(t, "warm", "--json", "@/mnt/link"), `"fetched": 2001488`)
	want(h.run(t, "warm", "--json", "@/mnt"), `"fetched": 0`)
	want(h.run(t, "cache", "status", "--json", "--cache-dir", "@/disk/cache"), `"stored": 2001488`)
	h.run(t, "cache", "clear", "--cache-dir", "@/disk/cache")

	sh("rmdir disk/cache; ln -s ../mnt disk/cache")
	want(h.refused(t, 1, "warm", "@/mnt"), "on FUSE")
	sh("rm disk/cache; mount -o remount,ro disk")
	want(h.refused(t, 1, "warm", "@/mnt"), "read-only file system")
	sh("mount -o remount,rw disk; fallocate -l $(($(df --output=avail -k disk | tail -1) - 2000))K disk/full")
	want(h.refused(t, 1, "warm", "@/mnt"), "too small")

	sh("rm disk/full; mountpoint -q disk; fsfreeze -f disk")
	h.write(t, "mnt/b", content)
	h.run(t, "sync", "@/mnt")
	_, worker := h.pair(t)
	must(t, syscall.Kill(worker, syscall.SIGKILL))
	must(t, os.Rename(h.path("@/mnt/b"), h.path("@/mnt/c")))
	wantContent(t, h.path("@/mnt/a\xff"), content)
	want(h.run(t, "cache", "status", "--json", "--cache-dir", "@/disk/cache"), `"on": true`)
	h.run(t, "umount", "@/mnt")
	h.mount(t, "mnt", "--cache-size", "1G")
	wantContent(t, h.path("@/mnt/c"), content)
	h.run(t, "umount", "@/mnt")
}
