package fs

import (
	"bytes"
	"encoding/binary"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/locks"
	"lcfs/pkg/meta"
	"lcfs/test/harness/memnet"
)

// TestPlainMode creates files as a program does that knows os.OpenFile, and sets no logger.
func TestPlainMode(t *testing.T) { memnet.Run(t, testPlainMode) }

func testPlainMode(t *testing.T) {
	cfg := newCluster(t)
	cfg.Log = nil
	must(t, Format(bg, cfg, func(*keys.Identity) error { return nil }))
	v := openVolume(t, cfg)
	files := v.Files()
	_, named, err := files.CreateFile(bg, lcfs.RootIno, "named", 0o644, Caller{}, false)
	must(t, err)
	_, unnamed, err := files.Tmpfile(bg, lcfs.RootIno, 0o644, Caller{}, false)
	must(t, err)
	a, err := files.Create(bg, lcfs.RootIno, "node", 0o644, 0, Caller{})
	must(t, err)
	node, err := files.Open(bg, a.Ino, false)
	must(t, err)
	for _, f := range []File{named, unnamed, node} {
		must(t, files.Write(bg, f, 0, []byte("text")))
		must(t, files.FsyncFile(bg, f))
		if a, err := files.GetAttr(bg, f.Ino); err != nil || a.Mode != meta.TypeFile|0o644 || a.Size != 4 {
			t.Errorf("the file has the mode %o and %d bytes: %v", a.Mode, a.Size, err)
		}
		v.Files().Release(f.Ino)
	}
	must(t, v.Close(bg))
}

func errorOfTwo[T any](_ T, err error) error           { return err }
func errorOfThree[S, T any](_ S, _ T, err error) error { return err }

// TestBadArguments makes calls that the kernel never makes. Each must fail and leave no trace.
func TestBadArguments(t *testing.T) { memnet.Run(t, testBadArguments) }

func testBadArguments(t *testing.T) {
	const root, most = lcfs.RootIno, math.MaxInt64
	cfg := newConfig(t)
	v := openVolume(t, cfg)
	f, text, all := v.Files(), []byte("text"), lcfs.Range{Len: 10}
	file, err := f.Open(bg, storeFile(t, v, "file", "bytes"), false)
	must(t, err)
	a, err := f.Create(bg, root, "fifo", meta.TypeFIFO|0o644, 0, Caller{})
	must(t, err)
	fifo, err := f.Open(bg, a.Ino, false)
	must(t, err)
	must(t, v.Sync(bg))
	takeSnapshot(t, v, "before")
	past, err := v.Snapshot(bg, "before")
	must(t, err)
	source, dir := Source{Ino: file.Ino, FID: file.FID}, f.OpenDir(root)
	for name, err := range map[string]error{
		"unknown type":     errorOfTwo(f.Create(bg, root, "a", 0o030644, 0, Caller{})),
		"os.ModeDir":       errorOfTwo(f.Create(bg, root, "b", uint32(os.ModeDir|0o755), 0, Caller{})),
		"link by Create":   errorOfTwo(f.Create(bg, root, "c", meta.TypeSymlink|0o777, 0, Caller{})),
		"wide umask":       errorOfTwo(f.Create(bg, root, "d", meta.TypeDir|0o777, 0, Caller{Umask: noID})),
		"project's umask":  errorOfTwo(v.CreateProject(bg, root, "e", 0o777, Caller{Umask: noID}, ProjectChange{})),
		"no owner":         errorOfThree(f.CreateFile(bg, root, "f", 0o644, Caller{UID: noID}, false)),
		"open directory":   errorOfThree(f.CreateFile(bg, root, "g", meta.TypeDir|0o755, Caller{}, false)),
		"unnamed FIFO":     errorOfThree(f.Tmpfile(bg, root, meta.TypeFIFO|0o644, Caller{}, false)),
		"no target":        errorOfTwo(f.Symlink(bg, root, "h", "", Caller{})),
		"no name":          errorOfTwo(f.Create(bg, root, "", 0o644, 0, Caller{})),
		"path as name":     errorOfTwo(f.Link(bg, file.Ino, root, "i/j")),
		"inode 0":          errorOfTwo(f.Open(bg, 0, false)),
		"write to FIFO":    f.Write(bg, fifo, 0, text),
		"write to dir":     errorOfTwo(f.WriteSome(bg, dir, 0, text)),
		"write, no FID":    f.Write(bg, File{Ino: file.Ino}, 0, text),
		"write too far":    f.Write(bg, file, most-1, text),
		"read in front":    errorOfTwo(f.Read(bg, file, -1, text)),
		"read in the past": errorOfTwo(past.Read(bg, file, -1, text)),
		"allocate dir":     f.Allocate(bg, root, 0, all),
		"allocate too far": f.Allocate(bg, file.Ino, 0, lcfs.Range{Off: most, Len: most}),
		"copy to FIFO":     errorOfTwo(f.Copy(bg, source, 0, fifo, 0, 5)),
		"copy, no FID":     errorOfTwo(f.Copy(bg, Source{Ino: file.Ino}, 0, file, 10, 5)),
		"fsync, no handle": f.FsyncFile(bg, File{Ino: file.Ino}),
		"list, no cursor":  f.Next(bg, root, nil),
		"lock of no bytes": f.Lock(bg, locks.Lock{Ino: file.Ino, Range: lcfs.Range{Off: 5, Len: -1}}, false),
		"long list":        f.SetXattr(bg, root, "system.posix_acl_access", accessList(lcfs.MaxXattr/4), 0),
		"list's name":      f.SetACL(bg, root, "", accessList(1), false),
		"no identity":      errorOfTwo(Open(bg, Config{Keys: cfg.Keys})),
		"no keys":          Format(bg, Config{Identity: cfg.Identity}, nil),
	} {
		if err == nil {
			t.Errorf("%s: no error", name)
		}
	}
	for range 2 {
		f.Release(file.Ino)
		f.Release(fifo.Ino)
		f.CloseDir(root)
	}
	nobody := uint32(noID)
	must(t, errorOfTwo(f.SetAttr(bg, file.Ino, Change{UID: &nobody, GID: &nobody})))
	if changes, err := v.Diff(bg, "before", "", "/"); err != nil || len(changes) > 0 {
		t.Errorf("the calls have changed %+v: %v", changes, err)
	}
	must(t, f.SetXattr(bg, root, "user.a", text, 0))
	clear(text)
	if got, err := f.GetXattr(bg, root, "user.a"); string(got) != "text" {
		t.Errorf("after the program has reused its buffer, the attribute is %q: %v", got, err)
	}
	must(t, v.Close(bg))
}

// accessList returns an access control list that names so many users.
func accessList(users int) []byte {
	entry := func(tag uint64) []byte { return binary.LittleEndian.AppendUint64(nil, tag) }
	return bytes.Join([][]byte{{2, 0, 0, 0}, entry(1), bytes.Repeat(entry(2), users), entry(4), entry(16), entry(32)},
		nil)
}

// TestInodesWithoutType mounts a volume in which a Go program of the release bc2561e6 has created
// inodes with bad modes. Programs can list and remove them.
func TestInodesWithoutType(t *testing.T) {
	needFUSE(t)
	if os.Geteuid() != 0 && os.Getenv("CI") != "true" {
		t.Skip("the files of that volume belong to root")
	}
	dir, point := t.TempDir(), t.TempDir()
	unpackArchive(t, filepath.Join("testdata", "bad-modes-bc2561e6.tar.zst"), dir)
	cfg := clusterIn(t, filepath.Join(dir, "data"))
	var err error
	cfg.Keys, err = keys.LoadIdentity(filepath.Join(dir, "volume.key"))
	must(t, err)
	v := openVolume(t, cfg)
	m, err := v.Mount(point, false, false)
	must(t, err)
	t.Cleanup(m.Abandon)
	const script = `set -e; cd "$1"
stat -c '%A %n' bad/* .snapshots/with/bad/plain
mv bad/plain bad/moved; chmod 600 bad/moved; rm bad/moved; rm -r bad; ls`
	const want = `lrwxrwxrwx bad/aimless
srw-r--r-- bad/allocated
srwxr-xr-x bad/masked
srw-r--r-- bad/plain
srw-r--r-- bad/unknown
srw-r--r-- .snapshots/with/bad/plain
`
	if out, err := exec.Command("sh", "-c", script, "sh", point).CombinedOutput(); err != nil || string(out) != want {
		t.Errorf("programs fail with %v and print\n%s, want\n%s", err, out, want)
	}
	must(t, m.Unmount())
	must(t, v.Sync(bg))
	if left, _, err := v.Files().List(bg, lcfs.RootIno); err != nil || len(left) > 0 {
		t.Errorf("the volume still has %+v: %v", left, err)
	}
	must(t, v.Close(bg))
}
