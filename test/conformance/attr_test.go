package conformance

import (
	"bytes"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// nobody is a user without rights of its own.
const nobody = 65534

// runAsUser runs a shell command in dir as an ordinary user and tells whether it succeeded.
func runAsUser(t *testing.T, uid uint32, dir, command string) error {
	t.Helper()
	cmd := exec.Command("sh", "-c", command)
	cmd.Dir = dir
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uid, Gid: uid}}
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Logf("%s: %v %s", command, err, out)
	}
	return err
}

func needRoot(t *testing.T) {
	t.Helper()
	if os.Geteuid() != 0 && os.Getenv("CI") == "" {
		t.Skip("needs root, to act as other users or to mount")
	}
}

// wantMode also asks for the mode alone, which the kernel may know while it does not know the size.
func wantMode(t *testing.T, path string, want uint32) {
	t.Helper()
	var alone unix.Statx_t
	must(t, unix.Statx(unix.AT_FDCWD, path, unix.AT_SYMLINK_NOFOLLOW, unix.STATX_MODE, &alone))
	if got := uint32(alone.Mode) & 0o7777; got != want {
		t.Errorf("%s, asked for its mode only, has %o, want %o", filepath.Base(path), got, want)
	}
	if got := mustStat(t, path).Mode & 0o7777; got != want {
		t.Errorf("%s has mode %o, want %o", filepath.Base(path), got, want)
	}
}

// TestPermissions holds who may read, write and remove, and that new files take their mode
// and group as they should.
func TestPermissions(t *testing.T) {
	needRoot(t)
	dir := newCheckDir(t)
	path := func(name string) string { return filepath.Join(dir, name) }
	writeFile(t, path("secret"), "x")
	must(t, os.Chmod(path("secret"), 0o600))
	if runAsUser(t, nobody, dir, "cat secret") == nil {
		t.Error("another user read a file of mode 600")
	}
	if runAsUser(t, nobody, dir, "touch new") == nil {
		t.Error("another user made a file in a directory of mode 755")
	}
	must(t, os.Mkdir(path("sticky"), 0o755))
	must(t, unix.Chmod(path("sticky"), 0o1777))
	writeFile(t, path("sticky/file"), "x")
	if runAsUser(t, nobody, dir, "rm -f sticky/file") == nil {
		t.Error("another user removed a file from a sticky directory")
	}
	must(t, runAsUser(t, nobody, dir, "umask 027; echo x > sticky/own; mkdir sticky/dir"))
	wantMode(t, path("sticky/own"), 0o640)
	wantMode(t, path("sticky/dir"), 0o750)
	if st := mustStat(t, path("sticky/own")); st.Uid != nobody || st.Gid != nobody {
		t.Errorf("a new file belongs to %d:%d", st.Uid, st.Gid)
	}

	must(t, os.Mkdir(path("group"), 0o755))
	must(t, os.Chown(path("group"), 0, 100))
	must(t, unix.Chmod(path("group"), 0o2777))
	must(t, runAsUser(t, nobody, dir, "umask 022; echo x > group/file; mkdir group/dir"))
	if f, d := mustStat(t, path("group/file")), mustStat(t, path("group/dir")); f.Gid != 100 || d.Gid != 100 ||
		d.Mode&0o2000 == 0 {
		t.Errorf("below a setgid directory of group 100: file of group %d, directory of group %d and mode %o", f.Gid,
			d.Gid, d.Mode&0o7777)
	}
}

// TestSetuidClearing holds that a program loses setuid and setgid when somebody else changes it.
func TestSetuidClearing(t *testing.T) {
	needRoot(t)
	dir := newCheckDir(t)
	path := filepath.Join(dir, "program")
	writeFile(t, path, "x")
	for _, change := range []string{"echo y >> program", "echo y > program", "truncate -s 1 program",
		"fallocate -l 9 program",
		"fallocate -p -l 1 program"} {
		must(t, unix.Chmod(path, 0o6777))
		wantMode(t, path, 0o6777)
		must(t, runAsUser(t, nobody, dir, change))
		t.Logf("after %q by another user", change)
		wantMode(t, path, 0o777)
	}
	must(t, unix.Chmod(path, 0o6777))
	must(t, os.Chown(path, nobody, nobody))
	wantMode(t, path, 0o777)
}

// TestCapabilityClearing holds that nobody keeps the rights of a program that he changes.
func TestCapabilityClearing(t *testing.T) {
	needRoot(t)
	path := filepath.Join(newCheckDir(t), "program")
	writeFile(t, path, "x")
	// cap_net_raw, as linux/capability.h has it
	capability := append([]byte{1, 0, 0, 2, 0, 32}, make([]byte, 14)...)
	for _, flags := range [][2]int{{0, 0}, {os.O_APPEND, os.O_APPEND}, {0, os.O_APPEND}, {os.O_APPEND, 0}} {
		must(t, unix.Setxattr(path, "security.capability", capability, 0))
		f, err := os.OpenFile(path, os.O_WRONLY|flags[0], 0)
		must(t, err)
		_, err = unix.FcntlInt(f.Fd(), unix.F_SETFL, flags[1])
		must(t, err)
		_, err = f.WriteString("y")
		must(t, errors.Join(err, f.Close()))
		if _, err := unix.Getxattr(path, "security.capability", nil); err != unix.ENODATA {
			t.Errorf("after a write with flags %#x: %v", flags, err)
		}
	}
}

// TestTimes sets times to the nanosecond, also before 1970, and sees changes move them.
func TestTimes(t *testing.T) {
	dir := newCheckDir(t)
	path := filepath.Join(dir, "file")
	writeFile(t, path, "x")
	set := func(path string, atime, mtime unix.Timespec) {
		t.Helper()
		must(t, unix.UtimesNanoAt(unix.AT_FDCWD, path, []unix.Timespec{atime, mtime}, unix.AT_SYMLINK_NOFOLLOW))
	}
	past, old := unix.Timespec{Sec: 1e9, Nsec: 123456789}, unix.Timespec{Sec: -1e6, Nsec: 987654321}
	set(path, past, old)
	if st := mustStat(t, path); unix.Timespec(st.Atim) != past || unix.Timespec(st.Mtim) != old {
		t.Errorf("times are %v and %v, want %v and %v", st.Atim, st.Mtim, past, old)
	}
	set(path, unix.Timespec{Nsec: unix.UTIME_OMIT}, past)
	if st := mustStat(t, path); unix.Timespec(st.Atim) != past || unix.Timespec(st.Mtim) != past {
		t.Errorf("with UTIME_OMIT times are %v and %v, want both %v", st.Atim, st.Mtim, past)
	}
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	must(t, err)
	writeAt(t, f, 0, "y")
	must(t, f.Close())
	if mustStat(t, path).Mtim.Sec == past.Sec {
		t.Error("a write left the file's time of change")
	}
	var x unix.Statx_t
	must(t, unix.Statx(unix.AT_FDCWD, path, 0, unix.STATX_BTIME|unix.STATX_BASIC_STATS, &x))
	if age := mustStat(t, path).Ctim.Sec - x.Btime.Sec; x.Mask&unix.STATX_BTIME == 0 || age < 0 || age > 60 ||
		x.Size != 1 || x.Mode != unix.S_IFREG|0o644 {
		t.Errorf("statx gives %+v, changed %d s after its birth", x, age)
	}
	for _, c := range []struct {
		what   string
		change func() error
	}{
		{"create", func() error { return os.Mkdir(filepath.Join(dir, "new"), 0o755) }},
		{"rename", func() error { return os.Rename(filepath.Join(dir, "new"), filepath.Join(dir, "moved")) }},
		{"remove", func() error { return os.Remove(path) }},
	} {
		set(dir, past, past)
		must(t, c.change())
		if mustStat(t, dir).Mtim.Sec == past.Sec {
			t.Errorf("%s left the directory's time of change", c.what)
		}
	}
}

// TestXattrs sets, lists, replaces and removes extended attributes.
func TestXattrs(t *testing.T) {
	dir := newCheckDir(t)
	path := filepath.Join(dir, "file")
	writeFile(t, path, "x")
	for _, path := range []string{path, dir} {
		values := map[string]string{"user.empty": "", "user.bytes": "\x00\xff",
			"user." + strings.Repeat("n", 250): "long name", "user.long": strings.Repeat("v", 1000)}
		for name, value := range values {
			must(t, unix.Setxattr(path, name, []byte(value), unix.XATTR_CREATE))
		}
		for name, want := range values {
			buf := make([]byte, 2000)
			if n, err := unix.Getxattr(path, name, buf); err != nil || string(buf[:n]) != want {
				t.Errorf("%.20s is %.80q, %v; want %.80q", name, buf[:max(n, 0)], err, want)
			}
		}
		_, err := unix.Getxattr(path, "user.long", make([]byte, 10))
		wantErr(t, "getxattr into too little", err, unix.ERANGE)
		wantErr(t, "creating what is there", unix.Setxattr(path, "user.empty", nil, unix.XATTR_CREATE), unix.EEXIST)
		wantErr(t, "replacing what is not", unix.Setxattr(path, "user.none", nil, unix.XATTR_REPLACE), unix.ENODATA)
		must(t, unix.Setxattr(path, "user.empty", []byte("full"), unix.XATTR_REPLACE))
		must(t, unix.Removexattr(path, "user.bytes"))
		wantErr(t, "an attribute without a name", unix.Setxattr(path, "user.", nil, 0), unix.EINVAL)
		_, err = unix.Getxattr(path, "strange.name", nil)
		wantErr(t, "an attribute of no name space", err, unix.EOPNOTSUPP)
		wantErr(t, "removing what is not", unix.Removexattr(path, "user.bytes"), unix.ENODATA)
		buf := make([]byte, 10000)
		n, err := unix.Listxattr(path, buf)
		must(t, err)
		var names []string
		for name := range bytes.SplitSeq(bytes.TrimSuffix(buf[:n], []byte{0}), []byte{0}) {
			if bytes.HasPrefix(name, []byte("user.")) {
				names = append(names, string(name))
			}
		}
		slices.Sort(names)
		if want := []string{"user.empty", "user.long", "user." + strings.Repeat("n", 250)}; !slices.Equal(names, want) {
			t.Errorf("listed %q, want %q", names, want)
		}
	}
}

// TestStatfs holds that df can make sense of the answer.
func TestStatfs(t *testing.T) {
	var st unix.Statfs_t
	must(t, unix.Statfs(newCheckDir(t), &st))
	if st.Bsize <= 0 || st.Blocks == 0 || st.Bfree > st.Blocks || st.Bavail > st.Bfree || st.Namelen != 255 {
		t.Errorf("statfs: %+v", st)
	}
}

// TestFlock holds that a lock of one open file keeps others out until it goes.
func TestFlock(t *testing.T) {
	f := createFile(t, "locked")
	other, err := os.Open(f.Name())
	must(t, err)
	defer other.Close()
	must(t, unix.Flock(int(f.Fd()), unix.LOCK_EX))
	wantErr(t, "a second lock", unix.Flock(int(other.Fd()), unix.LOCK_EX|unix.LOCK_NB), unix.EWOULDBLOCK)
	must(t, f.Close())
	must(t, unix.Flock(int(other.Fd()), unix.LOCK_EX|unix.LOCK_NB))
}

// TestSpecialFiles makes what is neither file nor directory.
func TestSpecialFiles(t *testing.T) {
	dir := newCheckDir(t)
	path := filepath.Join(dir, "fifo")
	must(t, unix.Mkfifo(path, 0o600))
	if mode := mustStat(t, path).Mode; mode != unix.S_IFIFO|0o600 {
		t.Errorf("a fifo has mode %o", mode)
	}
	out, err := exec.Command("sh", "-c", "echo through > '"+path+"' & cat '"+path+"'").Output()
	if must(t, err); string(out) != "through\n" {
		t.Errorf("read %q from a fifo", out)
	}
}
