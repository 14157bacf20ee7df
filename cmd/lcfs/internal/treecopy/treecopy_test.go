package treecopy

import (
	"context"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func TestMain(m *testing.M) {
	unix.Umask(0)
	os.Exit(m.Run())
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func openDir(t *testing.T, path string) *Dir {
	t.Helper()
	d, err := Open(path)
	must(t, err)
	t.Cleanup(d.Close)
	return d
}

// acl is a list by which user 1234 may read, or in a default list what is made there.
const acl = "\x02\x00\x00\x00" + "\x01\x00\x07\x00\xff\xff\xff\xff" + "\x02\x00\x04\x00\xd2\x04\x00\x00" +
	"\x04\x00\x05\x00\xff\xff\xff\xff" + "\x10\x00\x05\x00\xff\xff\xff\xff" + "\x20\x00\x00\x00\xff\xff\xff\xff"

// makeSampleTree makes a tree with one of everything.
func makeSampleTree(t *testing.T, dir string) {
	t.Helper()
	must(t, os.MkdirAll(dir+"/sub/deep", 0o755))
	must(t, os.WriteFile(dir+"/file", []byte("content"), 0o640))
	must(t, os.WriteFile(dir+"/sub/empty", nil, 0o444))
	must(t, os.WriteFile(dir+"/sub/script", []byte("#!"), 0o755))
	must(t, os.Chmod(dir+"/sub/script", 0o755|os.ModeSetgid))
	must(t, os.Link(dir+"/file", dir+"/sub/deep/link"))
	must(t, os.Link(dir+"/file", dir+"/a-link"))
	must(t, os.Symlink("nowhere/at all", dir+"/sub/symlink"))
	must(t, unix.Mkfifo(dir+"/sub/pipe", 0o620))
	sparse, err := os.Create(dir + "/sparse")
	must(t, err)
	_, err = sparse.WriteAt([]byte("far"), 5<<20)
	must(t, err)
	must(t, sparse.Truncate(9<<20))
	must(t, sparse.Close())
	must(t, unix.Setxattr(dir+"/file", "user.colour", []byte("blue"), 0))
	for path, name := range map[string]string{"/sparse": acls[0], "/sub": acls[1]} {
		if err := unix.Setxattr(dir+path, name, []byte(acl), 0); err != nil {
			t.Logf("no access control lists here: %v", err)
		}
	}
	if os.Geteuid() == 0 {
		must(t, os.Lchown(dir+"/sub/symlink", 5, 6))
		must(t, os.Chown(dir+"/sub/empty", 7, 8))
		must(t, unix.Mknod(dir+"/sub/device", unix.S_IFCHR|0o600, int(unix.Mkdev(1, 3))))
	}
	old := unix.NsecToTimespec(time.Date(2001, 2, 3, 4, 5, 6, 789, time.UTC).UnixNano())
	for _, path := range []string{"/sub/symlink", "/file", "/sub/empty", "/sub/deep", "/sub"} {
		must(t, unix.UtimesNanoAt(unix.AT_FDCWD, dir+path, []unix.Timespec{old, old}, unix.AT_SYMLINK_NOFOLLOW))
	}
	must(t, os.Chmod(dir+"/sub", 0o555))
	t.Cleanup(func() { _ = os.Chmod(dir+"/sub", 0o755) })
}

// describeTree describes everything below dir. Files with several names have the first of them.
func describeTree(t *testing.T, dir string) map[string]string {
	t.Helper()
	all, names := map[string]string{}, map[uint64]string{}
	must(t, filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		must(t, err)
		var st unix.Stat_t
		must(t, unix.Lstat(path, &st))
		rel := strings.TrimPrefix(path, dir)
		what := fmt.Sprintf("mode %o, %d:%d, device %d, changed %d", st.Mode, st.Uid, st.Gid, st.Rdev, st.Mtim.Nano())
		if !d.IsDir() {
			if names[st.Ino] == "" {
				names[st.Ino] = rel
			}
			what += fmt.Sprintf(", %d bytes, as %s", st.Size, names[st.Ino])
		}
		if d.Type().IsRegular() {
			b, err := os.ReadFile(path)
			must(t, err)
			what += fmt.Sprintf(", %q", strings.Trim(string(b), "\x00"))
		}
		list, err := readWithGrowingBuffer(func(b []byte) (int, error) { return unix.Llistxattr(path, b) })
		must(t, err)
		attrs := strings.Split(string(list), "\x00")
		slices.Sort(attrs)
		for _, name := range attrs {
			if name != "" {
				value, err := readWithGrowingBuffer(func(b []byte) (int, error) {
					return unix.Lgetxattr(path, name, b)
				})
				must(t, err)
				what += fmt.Sprintf(", %s %x", name, value)
			}
		}
		all[rel] = what
		return nil
	}))
	return all
}

func wantTree(t *testing.T, got, want map[string]string) {
	t.Helper()
	for _, path := range slices.Sorted(maps.Keys(want)) {
		if got[path] != want[path] {
			t.Errorf("%s\n is %s\nnot %s", path, got[path], want[path])
		}
	}
	for path := range got {
		if want[path] == "" {
			t.Errorf("%s is new", path)
		}
	}
}

// TestCopy makes a copy of a tree that has everything, in a directory that would hand on a list of
// its own.
func TestCopy(t *testing.T) {
	dir := t.TempDir()
	makeSampleTree(t, dir+"/src")
	must(t, os.Mkdir(dir+"/in", 0o777|os.ModeSetgid))
	_ = unix.Setxattr(dir+"/in", acls[1], []byte(acl), 0)
	c := NewCopier(func(err error) { t.Error(err) })
	must(t, c.Copy(context.Background(), openDir(t, dir), "src", openDir(t, dir+"/in"), "copy"))
	t.Cleanup(func() { _ = os.Chmod(dir+"/in/copy/sub", 0o755) })
	want := describeTree(t, dir+"/src")
	wantTree(t, describeTree(t, dir+"/in/copy"), want)
	if n := c.Files.Load(); int(n) != len(want) {
		t.Errorf("%d files counted, not %d", n, len(want))
	}
	if err := c.Copy(context.Background(), openDir(t, dir), "src", openDir(t, dir+"/in"), "copy"); !os.IsExist(err) {
		t.Errorf("a copy over another: %v", err)
	}
}

// TestRestore restores a tree in which some files are missing, and some have other content or
// another type. The present files are kept.
func TestRestore(t *testing.T) {
	dir := t.TempDir()
	makeSampleTree(t, dir+"/past")
	want := describeTree(t, dir+"/past")
	c := NewCopier(func(err error) { t.Error(err) })
	must(t, c.Copy(context.Background(), openDir(t, dir), "past", openDir(t, dir), "now"))
	now := dir + "/now"
	must(t, os.Chmod(now+"/sub", 0o755))
	t.Cleanup(func() { _ = os.Chmod(now+"/sub", 0o755) })
	must(t, os.Remove(now+"/sub/symlink"))
	must(t, os.RemoveAll(now+"/sub/deep"))
	must(t, os.Remove(now+"/sub/script"))
	must(t, os.MkdirAll(now+"/sub/script/new", 0o755))
	must(t, os.WriteFile(now+"/sparse", []byte("other content"), 0o600))
	must(t, os.WriteFile(now+"/new", []byte("new"), 0o600))
	before := describeTree(t, now)
	r := newRestorer(t)
	plan := r.Compare(t.Context(), findTargets(dir, "."))
	wantOutcomes(t, plan, now, map[string]Outcome{"sub/symlink": Back, "sub/deep": Back, "sub/script": Replaced,
		"sparse": Replaced, "sub": Permitted})
	wantTree(t, describeTree(t, now), before)
	if !slices.Equal(plan.Newer, []string{now + "/new"}) {
		t.Errorf("the snapshot lacks %q", plan.Newer)
	}
	restoreAndProve(t, r, findTargets(dir, "."))
	after := describeTree(t, now)
	for path, content := range map[string]string{"/sparse" + kept: `"other content"`, "/new": `"new"`,
		"/sub/script" + kept + "/new": "mode 40", "/sub/deep/link": `"content"`} {
		if !strings.Contains(after[path], content) {
			t.Errorf("%s is %q", path, after[path])
		}
	}
	for _, path := range []string{"/sparse", "/sub/script", "/sub/symlink", "/file", "/sub/deep/link"} {
		if after[path] != want[path] {
			t.Errorf("%s\n is %s\nnot %s", path, after[path], want[path])
		}
	}
}

// TestRestoreLinks brings back a file with several names, all of which stand for others now.
func TestRestoreLinks(t *testing.T) {
	dir := t.TempDir()
	must(t, os.MkdirAll(dir+"/past/sub", 0o755))
	must(t, os.Mkdir(dir+"/now", 0o755))
	must(t, os.WriteFile(dir+"/past/a", []byte("content"), 0o640))
	names := []string{"/a", "/b", "/c", "/sub/d", "/sub/e"}
	for _, name := range names[1:] {
		must(t, os.Link(dir+"/past/a", dir+"/past"+name))
	}
	for _, name := range []string{"/a", "/b", "/c", "/sub"} {
		must(t, os.WriteFile(dir+"/now"+name, []byte("other content"), 0o640))
	}
	restoreAndProve(t, newRestorer(t), findTargets(dir, "."))
	for _, name := range names {
		var st unix.Stat_t
		must(t, unix.Lstat(dir+"/now"+name, &st))
		if int(st.Nlink) != len(names) {
			t.Errorf("%s is one of %d names of a file, not %d", name, st.Nlink, len(names))
		}
	}
}

// TestRestorePath brings back one file, with the directories above it that are gone.
func TestRestorePath(t *testing.T) {
	dir := t.TempDir()
	must(t, os.MkdirAll(dir+"/past/a/b", 0o750))
	must(t, os.WriteFile(dir+"/past/a/b/file", []byte("content"), 0o640))
	must(t, os.WriteFile(dir+"/past/a/other", nil, 0o640))
	must(t, os.Mkdir(dir+"/now", 0o755))
	must(t, os.WriteFile(dir+"/past/a/b/second", nil, 0o640))
	must(t, os.Chmod(dir+"/past/a", 0o550))
	t.Cleanup(func() { _, _ = os.Chmod(dir+"/past/a", 0o750), os.Chmod(dir+"/now/a", 0o750) })
	plan := restoreAndProve(t, newRestorer(t), findTargets(dir, "a/b/file", "a/b/second"))
	wantOutcomes(t, plan, dir+"/now", map[string]Outcome{"a/b/file": Back, "a/b/second": Back})
	want := describeTree(t, dir+"/past")
	delete(want, "/a/other")
	got := describeTree(t, dir+"/now")
	for path, w := range want { // times of directories are new
		if path != "" && strings.Split(got[path], ", changed")[0] != strings.Split(w, ", changed")[0] {
			t.Errorf("%s\n is %s\nnot %s", path, got[path], w)
		}
	}
	if len(got) != len(want) {
		t.Errorf("%d files, not %d", len(got), len(want))
	}
}

// TestRestoreKilled kills the process that brings back files, again and again, and lets it end in
// the end: nothing is half made, and all is as if it had run once.
func TestRestoreKilled(t *testing.T) {
	const in = "LCFS_TEST_RESTORE"
	if dir := os.Getenv(in); dir != "" {
		r := newRestorer(t)
		r.Now, r.Whole = time.Now(), true
		restoreAndProve(t, r, findTargets(dir, "."))
		return
	}
	const files = 200
	dir, content := t.TempDir(), strings.Repeat("0123456789abcdef", 1<<12)
	for i := range files {
		for _, sub := range []string{"past/gone", "past/changed", "now/changed"} {
			must(t, os.MkdirAll(filepath.Join(dir, sub), 0o755))
			must(t, os.WriteFile(fmt.Sprint(dir, "/", sub, "/", i), []byte(sub+content), 0o644))
		}
	}
	for round := 0; ; round++ {
		cmd := exec.Command(os.Args[0], "-test.run=^TestRestoreKilled$")
		cmd.Env = append(os.Environ(), in+"="+dir)
		must(t, cmd.Start())
		if round == 20 {
			must(t, cmd.Wait())
			break
		}
		// it begins anew each time, so it has to get further
		time.Sleep(time.Duration(round) * 2 * time.Millisecond)
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	}
	got, want := describeTree(t, dir+"/now"), describeTree(t, dir+"/past")
	for path, w := range want {
		if got[path] != w && strings.HasPrefix(w, "mode 100") {
			t.Errorf("%s is not as it was: %.100s", path, got[path])
		}
		if was, _, _ := strings.Cut(w, ","); !strings.HasPrefix(got[path], was) {
			t.Errorf("%s: %.50s, not %s", path, got[path], was)
		}
	}
	if kept := len(got) - len(want); kept != files {
		t.Errorf("%d files were replaced, and %d kept", files, kept)
	}
	for path, is := range got {
		if strings.Contains(path, ".until-") && !strings.Contains(is, `"now/changed0123`) {
			t.Errorf("%s is no file that was replaced: %.100s", path, is)
		}
	}
}
