package fs

import (
	"os/exec"
	"testing"

	"lcfs/pkg/lcfs"
)

// TestReadOnly mounts a volume to read it only: programs get EROFS, and the mount changes nothing
// of its own accord or for the masters either.
func TestReadOnly(t *testing.T) {
	cfg := newConfig(t)
	v := openVolume(t, cfg)
	_, err := v.Files().Create(bg, lcfs.RootIno, "a", 0o100644, 0, Caller{})
	must(t, err)
	must(t, v.Close(bg))

	cfg.ReadOnly = true
	v = openVolume(t, cfg)
	defer func() { must(t, v.Close(bg)) }()
	if _, err := v.Files().Create(bg, lcfs.RootIno, "b", 0o100644, 0, Caller{}); lcfs.KindOf(err) != lcfs.NotPermitted {
		t.Errorf("a new file: %v", err)
	}
	if err := v.Rotate(bg); lcfs.KindOf(err) != lcfs.NotPermitted {
		t.Errorf("a new key: %v", err)
	}

	needFUSE(t)
	dir := t.TempDir()
	m, err := v.MountWith(dir, MountOptions{Source: "host,other:/", Kernel: []string{"noexec", "noatime"}})
	must(t, err)
	defer func() { must(t, m.Unmount()) }()
	out, err := exec.Command("sh", "-c", `cd "$1"; cat a; touch a; touch b; grep " $1 " /proc/mounts`, "sh", dir).CombinedOutput()
	want := "touch: cannot touch 'a': Read-only file system\ntouch: cannot touch 'b': Read-only file system\n" +
		"host,other:/ " + dir + " fuse.lcfs ro,nosuid,nodev,noexec,noatime,"
	if err != nil || len(out) < len(want) || string(out[:len(want)]) != want {
		t.Errorf("%v\n%s\nwant\n%s", err, out, want)
	}
}
