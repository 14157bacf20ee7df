package handover

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"lcfs/test/cluster"
)

// request is a system call during which the worker dies. It works on paths that begin with p.
type request struct {
	name string
	op   string // as in the fault point fuse.answer.OP
	do   func(p string) error
	// want has the differences from before. "" is a removed name.
	want map[string]string
}

// before is the files of a request at its start, as describe prints them.
var before = map[string]string{"file": "old user.old", "other": "other", "dir": "directory"}

// withFile opens a file for a function.
func withFile(path string, how int, use func(fd int) error) error {
	fd, err := unix.Open(path, how|unix.O_CLOEXEC, 0o644)
	if err != nil {
		return fmt.Errorf("open: %w", err)
	}
	return errors.Join(use(fd), unix.Close(fd))
}

func writeNew(fd int) error {
	_, err := unix.Write(fd, []byte("new"))
	return err
}

func renameStep(from, to string, how uint) func(string) error {
	return func(p string) error { return unix.Renameat2(unix.AT_FDCWD, p+from, unix.AT_FDCWD, p+to, how) }
}

var requests = []request{
	{"create", "create", func(p string) error { return withFile(p+"new", unix.O_WRONLY|unix.O_CREAT|unix.O_EXCL, writeNew) },
		map[string]string{"new": "new"}},
	{"mkdir", "mkdir", func(p string) error { return unix.Mkdir(p+"new", 0o755) }, map[string]string{"new": "directory"}},
	{"mknod", "mknod", func(p string) error { return unix.Mkfifo(p+"new", 0o644) }, map[string]string{"new": "pipe"}},
	{"symlink", "symlink", func(p string) error { return unix.Symlink("x", p+"new") }, map[string]string{"new": "-> x"}},
	{"link", "link", func(p string) error { return unix.Link(p+"other", p+"new") },
		map[string]string{"new": "other with 2 names", "other": "other with 2 names"}},
	{"unlink", "unlink", func(p string) error { return unix.Unlink(p + "file") }, map[string]string{"file": ""}},
	{"rmdir", "rmdir", func(p string) error { return unix.Rmdir(p + "dir") }, map[string]string{"dir": ""}},
	{"rename", "rename", renameStep("other", "new", unix.RENAME_NOREPLACE), map[string]string{"other": "", "new": "other"}},
	{"replace", "rename", renameStep("other", "file", 0), map[string]string{"other": "", "file": "other"}},
	{"exchange", "rename", renameStep("other", "dir", unix.RENAME_EXCHANGE),
		map[string]string{"other": "directory", "dir": "other"}},
	{"setxattr", "setxattr", func(p string) error { return unix.Setxattr(p+"other", "user.new", nil, unix.XATTR_CREATE) },
		map[string]string{"other": "other user.new"}},
	{"removexattr", "removexattr", func(p string) error { return unix.Removexattr(p+"file", "user.old") },
		map[string]string{"file": "old"}},
	{"truncate", "setattr", func(p string) error { return unix.Truncate(p+"other", 2) }, map[string]string{"other": "ot"}},
	{"tmpfile", "tmpfile", func(p string) error {
		return withFile(filepath.Dir(p), unix.O_WRONLY|unix.O_TMPFILE, func(fd int) error {
			return errors.Join(writeNew(fd),
				unix.Linkat(unix.AT_FDCWD, fmt.Sprint("/proc/self/fd/", fd), unix.AT_FDCWD, p+"new", unix.AT_SYMLINK_FOLLOW))
		})
	}, map[string]string{"new": "new"}},
	{"append", "write", func(p string) error { return withFile(p+"other", unix.O_WRONLY|unix.O_APPEND, writeNew) },
		map[string]string{"other": "othernew"}},
	{"open", "open", func(p string) error { return withFile(p+"other", unix.O_RDWR|unix.O_TRUNC, writeNew) },
		map[string]string{"other": "new"}},
	// In these two, the worker dies after the calls, with their work pending.
	{"shorten", "statfs", afterWrite(func(p string) error { return unix.Truncate(p+"new", 2) }),
		map[string]string{"new": "ne"}},
	{"publish", "statfs", afterWrite(func(p string) error { return unix.Link(p+"new", p+"second") }),
		map[string]string{"new": "new with 2 names", "second": "new with 2 names"}},
	{"flock", "setlk", lockTwice, nil},
	{"release", "release", lockTwice, nil},
}

// afterWrite returns a request that writes a new file, calls do, and then calls statfs(2).
func afterWrite(do func(p string) error) func(string) error {
	return func(p string) error {
		return withFile(p+"new", unix.O_WRONLY|unix.O_CREAT|unix.O_EXCL, func(fd int) error {
			return errors.Join(writeNew(fd), do(p), unix.Fstatfs(fd, &unix.Statfs_t{}))
		})
	}
}

// lockTwice takes a lock, which only the release of its descriptor ends, and then takes it again.
func lockTwice(p string) error {
	err := withFile(p+"file", unix.O_RDWR, func(fd int) error { return unix.Flock(fd, unix.LOCK_EX|unix.LOCK_NB) })
	return errors.Join(err, withFile(p+"file", unix.O_RDWR, waitForLock))
}

func waitForLock(fd int) error {
	for {
		if err := unix.Flock(fd, unix.LOCK_EX); !errors.Is(err, unix.EINTR) { // the runtime sends signals
			return err
		}
	}
}

// points returns the places where the worker may die in a request. A quick run takes the moment
// before the answer, and one more by chance.
func (q request) points(r *rig, leased bool) []string {
	points := []string{"fuse.answer." + q.op}
	if q.want != nil {
		points = append(points, "journal.built", "journal.answered")
	}
	if leased && q.op == "write" { // without a lease, an append passes no buffer
		points = append(points, "filedata.copied")
	} else if leased && q.want != nil {
		points = append(points, "journal.recorded")
	}
	if soakDuration() > 0 || len(points) == 1 {
		return points
	}
	return []string{points[0], points[1+r.IntN(len(points)-1)]}
}

// describeFile returns the kind or the content of a file, and its extended attributes.
func describeFile(path string) string {
	var st unix.Statx_t
	const how = unix.AT_SYMLINK_NOFOLLOW | unix.AT_STATX_FORCE_SYNC
	err := unix.Statx(unix.AT_FDCWD, path, how, unix.STATX_BASIC_STATS, &st)
	switch kind := st.Mode & unix.S_IFMT; {
	case errors.Is(err, unix.ENOENT):
		return ""
	case err != nil:
		return err.Error()
	case kind == unix.S_IFDIR:
		return "directory"
	case kind == unix.S_IFIFO:
		return "pipe"
	case kind == unix.S_IFLNK:
		target, _ := os.Readlink(path)
		return "-> " + target
	}
	content, err := os.ReadFile(path)
	list := make([]byte, 100)
	n, listErr := unix.Listxattr(path, list)
	if err = errors.Join(err, listErr); err != nil {
		return err.Error()
	}
	text := strings.TrimSpace(string(content) + " " + strings.ReplaceAll(string(list[:n]), "\x00", " "))
	if st.Nlink != 1 {
		text += fmt.Sprint(" with ", st.Nlink, " names")
	}
	return text
}

func (q request) expect(t *testing.T, p string) {
	t.Helper()
	for _, name := range []string{"file", "other", "dir", "new", "second"} {
		want, changed := q.want[name]
		if !changed {
			want = before[name]
		}
		if got := describeFile(p + name); got != want {
			t.Errorf("%s is %q, want %q", p+name, got, want)
		}
	}
}

// TestOnceWithLease has a mount that answers before the masters know.
func TestOnceWithLease(t *testing.T) {
	if !rerunInChild(t) {
		dieInRequests(newCluster(t, 1))
	}
}

// TestOnceWithoutLease has a second mount that changes the same directory.
func TestOnceWithoutLease(t *testing.T) {
	if !rerunInChild(t) {
		dieInRequests(newCluster(t, 2))
	}
}

// dieInRequests has the worker of the first mount die in each request. The request must succeed,
// and take effect once.
func dieInRequests(r *rig) {
	t, m, last := r.t, r.mount(0), r.Mounts[len(r.Mounts)-1]
	files := m.holderFiles()
	must(t, os.Mkdir(m.point+"/work", 0o755))
	done := map[string]request{}
	for _, q := range requests {
		for _, point := range q.points(r, last == m.point) {
			prefix := fmt.Sprint("/work/", q.name, "-", point, "-")
			p := m.point + prefix
			must(t, errors.Join(os.WriteFile(p+"file", []byte("old"), 0o644), unix.Setxattr(p+"file", "user.old", nil, 0),
				os.WriteFile(p+"other", []byte("other"), 0o644), syncPaths(p+"file", p+"other"),
				os.Mkdir(last+prefix+"dir", 0o755), syncPaths(last+"/work")))
			r.Arm(t, point)
			if err := q.do(p); err != nil {
				t.Fatalf("%s with a death at %s: %v", q.name, point, err)
			}
			if q.op == "write" {
				must(t, syncPaths(p+"other"))
			}
			r.awaitDeath(point)
			q.expect(t, p)
			done[prefix] = q
		}
	}
	r.lcfs("sync", m.point)
	fresh := r.freshMount()
	for prefix, q := range done {
		q.expect(t, fresh+prefix)
	}
	must(t, os.RemoveAll(m.point+"/work"))
	m.expectNoLeaks(files)
	if left, err := os.ReadDir(fresh); err != nil || len(left) > 0 {
		t.Errorf("the volume has %v, %v", left, err)
	}
}

func syncPaths(paths ...string) (err error) {
	for _, path := range paths {
		err = errors.Join(err, withFile(path, unix.O_RDONLY, unix.Fsync))
	}
	return err
}

func (r *rig) awaitDeath(point string) {
	r.t.Helper()
	cluster.Wait(r.t, "a death at "+point, func() error {
		if !r.Struck(point) {
			return errors.New("no process has passed the point")
		}
		return nil
	})
}

// TestPoison has a lookup at which every worker panics. Only that lookup fails, while a load works
// and one of its workers waits for a lock.
func TestPoison(t *testing.T) {
	if rerunInChild(t) {
		return
	}
	r := newCluster(t, 0)
	r.Mount(t, "fuse.name.poison=panic")
	m := r.mount(0)
	l := r.startLoad(m.point, "work", "-only=names,append,locks")
	for round := 1; round <= 2; round++ {
		if _, err := os.Lstat(m.point + "/poison"); !errors.Is(err, unix.EIO) {
			t.Fatalf("the lookup gives %v, want EIO", err)
		}
		awaitWork(t, l)
		log, err := os.ReadFile(r.Dir + "/log/mount-1.log")
		must(t, err)
		if panics := strings.Count(string(log), "\npanic: "); panics != 2*round {
			t.Errorf("%d lookups have made %d workers panic, want %d", round, panics, 2*round)
		}
	}
	l.finish()
	l.check(r.freshMount())
}
