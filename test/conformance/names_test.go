package conformance

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// TestNameBytes uses every byte that a name may have, and the longest names.
func TestNameBytes(t *testing.T) {
	dir := newCheckDir(t)
	var all []byte
	for b := 255; b > 0; b-- {
		if b != '/' {
			all = append(all, byte(b))
		}
	}
	names := []string{string(all), strings.Repeat("\xff", 255), strings.Repeat("n", 254), " ", "...", "-rf", "a\nb",
		"é", "e\u0301"}
	for _, name := range names {
		writeFile(t, filepath.Join(dir, name), name)
	}
	wantErr(t, "a name of 256 bytes", os.WriteFile(filepath.Join(dir, strings.Repeat("x", 256)), nil, 0o644),
		unix.ENAMETOOLONG)
	if got := listDir(t, dir); !slices.Equal(got, sortedNames(names)) {
		t.Errorf("directory lists %q, want %q", got, sortedNames(names))
	}
	for _, name := range names {
		wantContent(t, filepath.Join(dir, name), name)
	}
}

func listDir(t *testing.T, dir string) []string {
	t.Helper()
	f, err := os.Open(dir)
	must(t, err)
	defer f.Close()
	names, err := f.Readdirnames(-1)
	must(t, err)
	slices.Sort(names)
	return names
}

func sortedNames(names []string) []string { return slices.Sorted(slices.Values(names)) }

// TestReaddirUnderChange lists 5,000 names while others come and go: those that stay are listed
// exactly once.
func TestReaddirUnderChange(t *testing.T) {
	dir := newCheckDir(t)
	const stay = 5000
	for i := range stay {
		f, err := os.Create(filepath.Join(dir, fmt.Sprintf("stay%d", i)))
		must(t, err)
		must(t, f.Close())
	}
	for i := range 200 {
		writeFile(t, filepath.Join(dir, fmt.Sprintf("go%d", i)), "")
	}
	d, err := os.Open(dir)
	must(t, err)
	defer d.Close()
	seen := map[string]int{}
	for round := 0; ; round++ {
		names, err := d.Readdirnames(50)
		if len(names) == 0 {
			break
		}
		must(t, err)
		for _, name := range names {
			seen[name]++
		}
		if round < 200 {
			must(t, os.Remove(filepath.Join(dir, fmt.Sprintf("go%d", round))))
			writeFile(t, filepath.Join(dir, fmt.Sprintf("come%d", round)), "")
		}
	}
	for i := range stay {
		if n := seen[fmt.Sprintf("stay%d", i)]; n != 1 {
			t.Fatalf("stay%d was listed %d times", i, n)
		}
	}
	for name, n := range seen {
		if n != 1 {
			t.Errorf("%s was listed %d times", name, n)
		}
	}
}

// TestLinks gives a file more names and takes them away.
func TestLinks(t *testing.T) {
	dir := newCheckDir(t)
	a, b := filepath.Join(dir, "a"), filepath.Join(dir, "sub", "b")
	must(t, os.Mkdir(filepath.Join(dir, "sub"), 0o755))
	writeFile(t, a, "one")
	must(t, os.Link(a, b))
	writeFile(t, b, "changed through b")
	wantContent(t, a, "changed through b")
	if sa, sb := mustStat(t, a), mustStat(t, b); sa.Ino != sb.Ino || sa.Nlink != 2 || sb.Nlink != 2 {
		t.Errorf("two names of a file: inodes %d and %d, %d and %d links", sa.Ino, sb.Ino, sa.Nlink, sb.Nlink)
	}
	must(t, os.Remove(a))
	wantContent(t, b, "changed through b")
	if n := mustStat(t, b).Nlink; n != 1 {
		t.Errorf("%d links after one of two was removed", n)
	}
	wantErr(t, "link to a directory", os.Link(filepath.Join(dir, "sub"), a), unix.EPERM)
	wantErr(t, "link over a file", os.Link(b, b), unix.EEXIST)
}

// TestSymlinks keeps targets to the byte, up to the longest.
func TestSymlinks(t *testing.T) {
	dir := newCheckDir(t)
	for _, target := range []string{"nowhere", "\xff\xfe", strings.Repeat("d/", 2047) + "x"} {
		path := filepath.Join(dir, fmt.Sprint(len(target)))
		must(t, os.Symlink(target, path))
		got, err := os.Readlink(path)
		must(t, err)
		if got != target || mustStat(t, path).Size != int64(len(target)) {
			t.Errorf("a target of %d bytes reads back as %d, size %d", len(target), len(got), mustStat(t, path).Size)
		}
	}
	writeFile(t, filepath.Join(dir, "file"), "content")
	must(t, os.Symlink("file", filepath.Join(dir, "link")))
	wantContent(t, filepath.Join(dir, "link"), "content")
	_, err := os.OpenFile(filepath.Join(dir, "link"), os.O_RDONLY|unix.O_NOFOLLOW, 0)
	wantErr(t, "open of a link with O_NOFOLLOW", err, unix.ELOOP)
}

// TestRenameOver replaces files and directories, and holds that who had the old one open keeps it.
func TestRenameOver(t *testing.T) {
	dir := newCheckDir(t)
	a, b := filepath.Join(dir, "a"), filepath.Join(dir, "b")
	writeFile(t, a, "new")
	writeFile(t, b, "old")
	old, err := os.Open(b)
	must(t, err)
	defer old.Close()
	ino := mustStat(t, a).Ino
	must(t, os.Rename(a, b))
	wantContent(t, b, "new")
	if mustStat(t, b).Ino != ino {
		t.Error("the inode changed with the name")
	}
	buf := make([]byte, 10)
	if n, err := old.Read(buf); err != nil || string(buf[:n]) != "old" {
		t.Errorf("the replaced file reads %q, %v", buf[:n], err)
	}
	must(t, os.Link(b, a))
	must(t, os.Rename(a, b)) // two names of one file: nothing happens
	wantContent(t, a, "new")

	rename2 := func(flags uint) error { return unix.Renameat2(unix.AT_FDCWD, a, unix.AT_FDCWD, b, flags) }
	wantErr(t, "rename with NOREPLACE", rename2(unix.RENAME_NOREPLACE), unix.EEXIST)
	must(t, os.Remove(a))
	must(t, os.Mkdir(a, 0o755))
	must(t, rename2(unix.RENAME_EXCHANGE))
	wantContent(t, a, "new")
	if mustStat(t, b).Mode&syscall.S_IFMT != syscall.S_IFDIR {
		t.Error("exchange did not put the directory in the file's place")
	}
	must(t, os.Remove(b))
	must(t, rename2(unix.RENAME_WHITEOUT))
	wantContent(t, b, "new")
	if s := mustStat(t, a); s.Mode != syscall.S_IFCHR || s.Rdev != 0 {
		t.Errorf("a whiteout has mode %o and number %d", s.Mode, s.Rdev)
	}
}

// TestOverlay has a directory be the upper layer of an overlayfs, as that of a container is.
func TestOverlay(t *testing.T) {
	needRoot(t)
	upper, lower, merged := newCheckDir(t), t.TempDir(), t.TempDir()
	for _, name := range []string{"moves", "goes"} {
		writeFile(t, filepath.Join(lower, name), name)
	}
	for _, name := range []string{"up", "work"} {
		must(t, os.Mkdir(filepath.Join(upper, name), 0o755))
	}
	must(t, unix.Mount("overlay", merged, "overlay", 0,
		fmt.Sprintf("lowerdir=%s,upperdir=%s/up,workdir=%s/work", lower, upper, upper)))
	defer func() { must(t, unix.Unmount(merged, 0)) }()
	must(t, os.Rename(filepath.Join(merged, "moves"), filepath.Join(merged, "moved")))
	must(t, os.Remove(filepath.Join(merged, "goes")))
	list, err := os.ReadDir(merged)
	if must(t, err); len(list) != 1 {
		t.Errorf("the merged directory has %v", list)
	}
	wantContent(t, filepath.Join(merged, "moved"), "moves")
}

// TestDirectories follows the links of directories as others come, go and move.
func TestDirectories(t *testing.T) {
	dir := newCheckDir(t)
	path := func(parts ...string) string { return filepath.Join(append([]string{dir}, parts...)...) }
	must(t, os.MkdirAll(path("from", "moved", "deep"), 0o755))
	must(t, os.Mkdir(path("to"), 0o755))
	links := func(want uint64, parts ...string) {
		t.Helper()
		if n := uint64(mustStat(t, path(parts...)).Nlink); n != want {
			t.Errorf("%v has %d links, want %d", parts, n, want)
		}
	}
	links(4)
	links(3, "from")
	links(2, "to")
	must(t, os.Rename(path("from", "moved"), path("to", "moved")))
	links(2, "from")
	links(3, "to")
	if up := mustStat(t, path("to", "moved")+"/.."); up.Ino != mustStat(t, path("to")).Ino {
		t.Error(".. of a moved directory is not its new parent")
	}
	wantErr(t, "rename of a directory into itself", os.Rename(path("to"), path("to", "moved", "x")), unix.EINVAL)
	wantErr(t, "rename over a directory with entries", unix.Rename(path("from"), path("to")), unix.ENOTEMPTY)
	must(t, unix.Rename(path("to"), path("from")))
	if got := listDir(t, path("from", "moved")); !slices.Equal(got, []string{"deep"}) {
		t.Errorf("a directory renamed over an empty one lists %q", got)
	}
	gone, err := os.Open(path("from", "moved", "deep"))
	must(t, err)
	defer gone.Close()
	must(t, os.Remove(path("from", "moved", "deep")))
	_, err = unix.Openat(int(gone.Fd()), "x", unix.O_CREAT|unix.O_WRONLY, 0o644)
	wantErr(t, "create in a removed directory", err, unix.ENOENT)
}

// TestErrors holds the errno of what cannot be done.
func TestErrors(t *testing.T) {
	dir := newCheckDir(t)
	file, sub, full, none := filepath.Join(dir, "file"), filepath.Join(dir, "sub"), filepath.Join(dir, "full"),
		filepath.Join(dir, "none")
	elsewhere := fmt.Sprintf("/dev/shm/lcfs-conformance-%d", os.Getpid()) // never made
	writeFile(t, file, "x")
	must(t, os.Mkdir(sub, 0o755))
	must(t, os.MkdirAll(filepath.Join(full, "x"), 0o755))
	open := func(path string, flags int) error {
		f, err := os.OpenFile(path, flags, 0o644)
		if err == nil {
			f.Close()
		}
		return err
	}
	for _, c := range []struct {
		op   string
		err  error
		want syscall.Errno
	}{
		{"open of nothing", open(none, os.O_RDONLY), unix.ENOENT},
		{"create in nothing", open(filepath.Join(none, "x"), os.O_CREATE|os.O_WRONLY), unix.ENOENT},
		{"create below a file", open(filepath.Join(file, "x"), os.O_CREATE|os.O_WRONLY), unix.ENOTDIR},
		{"exclusive create of what is there", open(file, os.O_CREATE|os.O_EXCL|os.O_WRONLY), unix.EEXIST},
		{"open of a directory for writing", open(sub, os.O_WRONLY), unix.EISDIR},
		{"open of a file as a directory", open(file, unix.O_DIRECTORY), unix.ENOTDIR},
		{"mkdir of what is there", os.Mkdir(file, 0o755), unix.EEXIST},
		{"rmdir of a file", unix.Rmdir(file), unix.ENOTDIR},
		{"rmdir of a full directory", unix.Rmdir(full), unix.ENOTEMPTY},
		{"unlink of a directory", unix.Unlink(sub), unix.EISDIR},
		{"unlink of nothing", unix.Unlink(none), unix.ENOENT},
		{"rename of nothing", unix.Rename(none, file), unix.ENOENT},
		{"rename of a file over a directory", unix.Rename(file, sub), unix.EISDIR},
		{"rename of a directory over a file", unix.Rename(sub, file), unix.ENOTDIR},
		{"rename to another filesystem", unix.Rename(file, elsewhere), unix.EXDEV},
		{"link to another filesystem", unix.Link(file, elsewhere), unix.EXDEV},
		{"truncate of a directory", unix.Truncate(sub, 0), unix.EISDIR},
		{"truncate to less than nothing", unix.Truncate(file, -1), unix.EINVAL},
		{"readlink of a file", func() error { _, err := unix.Readlink(file, make([]byte, 9)); return err }(),
			unix.EINVAL},
	} {
		wantErr(t, c.op, c.err, c.want)
	}
	wantContent(t, file, "x")
}
