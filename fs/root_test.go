package fs

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/fstest"
	"time"

	"lcfs/fs/internal/metadata"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
	"lcfs/test/harness/memnet"
)

var _ interface {
	fs.StatFS
	fs.ReadDirFS
	fs.ReadFileFS
	fs.ReadLinkFS
} = rootFS{}

// openRoot opens a volume until the test ends. No handle or lock may be left then.
func openRoot(t *testing.T, cfg Config) *Root {
	v := openVolume(t, cfg)
	t.Cleanup(func() {
		v.calls.running.Wait()
		_ = fs.WalkDir(v.Root(bg).FS(), ".", func(path string, _ fs.DirEntry, _ error) error {
			ino := lcfs.Ino(statOf(t, v.Root(bg), path).Ino)
			return v.db.Peek(bg, func(tx *metadata.Tx) error {
				if tx.Opens(ino) > 0 {
					t.Errorf("%s is still open", path)
				}
				return nil
			})
		})
		if must(t, v.Close(bg)); len(v.calls.locked) > 0 {
			t.Error("inodes are still locked")
		}
	})
	return v.Root(bg)
}

func statOf(t *testing.T, r *Root, path string) *syscall.Stat_t {
	t.Helper()
	info, err := r.Lstat(path)
	must(t, err)
	return info.Sys().(*syscall.Stat_t)
}

func wantError(t *testing.T, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Errorf("got %v, want %v", err, want)
	}
}

func wantContent(t *testing.T, r *Root, path, want string) {
	t.Helper()
	if got, err := r.ReadFile(path); err != nil || string(got) != want {
		t.Errorf("%s has %.40q, %v; want %.40q", path, got, err, want)
	}
}

// newTree returns a new volume with the file d/f and some more.
func newTree(t *testing.T) (*Root, Config) {
	cfg := newConfig(t)
	r := openRoot(t, cfg)
	must(t, errors.Join(r.MkdirAll("d/e/empty", 0o755), r.WriteFile("d/f", []byte("content"), 0o644),
		r.WriteFile("top", nil, 0), r.Symlink("../f", "d/e/link")))
	return r, cfg
}

// wantNoChanges tries each change on the file f in dir.
func wantNoChanges(t *testing.T, r *Root, dir string, want error) {
	t.Helper()
	f, fresh := dir+"/f", dir+"/new"
	for i, err := range []error{r.WriteFile(f, nil, 0), r.WriteFile(fresh, nil, 0), r.Mkdir(fresh, 0), r.Remove(f),
		r.MkdirAll(fresh+"/x", 0), r.RemoveAll(f), r.Rename(f, "moved"), r.Rename("top", f), r.Rename("top", fresh),
		r.Symlink("x", fresh), r.Chmod(f, 0), r.Chtimes(f, time.Now(), time.Now()),
		errorOfTwo(r.OpenFile(f, os.O_TRUNC, 0))} {
		if _, ok := errors.AsType[*fs.PathError](err); !ok || !errors.Is(err, want) {
			t.Errorf("change %d in %s: %v, want %v", i, dir, err, want)
		}
	}
}

func TestRootFS(t *testing.T) { memnet.Run(t, testRootFS) }

func testRootFS(t *testing.T) {
	r, cfg := newTree(t)
	must(t, r.v.Sync(bg))
	must(t, fstest.TestFS(r.FS(), "d/f", "top", "d/e/empty", "d/e/link"))
	must(t, fstest.TestFS(openRoot(t, cfg).FS(), "d/f"))

	must(t, r.Symlink("/d/f", "absolute"))
	for path, want := range map[string]string{"/d/e/link": "206 nte", "/none": "404", "/absolute": "403"} {
		request, answer := httptest.NewRequest(http.MethodGet, path, nil), httptest.NewRecorder()
		request.Header.Set("Range", "bytes=2-4")
		http.FileServerFS(r.FS()).ServeHTTP(answer, request)
		if got := fmt.Sprint(answer.Code, " ", answer.Body); !strings.HasPrefix(got, want) {
			t.Errorf("%s: %s, want %s", path, got, want)
		}
	}
}

func TestRootConfines(t *testing.T) { memnet.Run(t, testRootConfines) }

func testRootConfines(t *testing.T) {
	r, _ := newTree(t)
	takeSnapshot(t, r.v, "s")
	sub, err := r.OpenRoot("d/e")
	must(t, errors.Join(err, r.Symlink("..", "d/e/up"), r.Symlink("/d", "d/e/abs"), r.Symlink("loop", "d/e/loop")))
	for _, dir := range []string{"..", "/d", "up", "abs", "empty/../..", ".snapshots/s/../../.."} {
		wantError(t, errorOfTwo(sub.ReadFile(dir+"/f")), fs.ErrPermission)
		wantNoChanges(t, sub, dir, fs.ErrPermission)
	}
	wantNoChanges(t, sub, "loop", syscall.ELOOP)
	wantError(t, errorOfTwo(sub.ReadFile(".snapshots/s/link")), fs.ErrNotExist)
	wantError(t, r.RemoveAll("d/e/.."), syscall.EINVAL)
	must(t, r.RemoveAll("d/e"))
	wantContent(t, r, "d/f", "content")
}

func TestRootSnapshots(t *testing.T) { memnet.Run(t, testRootSnapshots) }

func testRootSnapshots(t *testing.T) {
	r, cfg := newTree(t)
	takeSnapshot(t, r.v, "s")
	must(t, r.WriteFile("d/f", []byte("later"), 0))
	for _, path := range []string{".snapshots/s/d/f", "d/.snapshots/s/e/link", "d/.snapshots/latest/f"} {
		wantContent(t, r, path, "content")
	}
	past, err := r.OpenRoot(".snapshots/s")
	must(t, err)
	must(t, fstest.TestFS(past.FS(), "d/f"))
	if all, err := fs.Glob(r.FS(), ".snapshots/*/d/*"); err != nil || len(all) != 4 {
		t.Errorf("s and latest have %q, %v", all, err)
	}
	if listed, err := fs.Glob(r.FS(), ".*"); err != nil || len(listed) > 0 {
		t.Errorf("a walk would enter %q, %v", listed, err)
	}
	wantNoChanges(t, r, "d/.snapshots/s", syscall.EROFS)
	wantError(t, r.RemoveAll(".snapshots"), syscall.EROFS)
	wantError(t, r.Mkdir(".snapshots", 0), fs.ErrExist)
	must(t, r.RemoveAll("d"))
	wantContent(t, past, "d/f", "content")

	cfg.NoSnapshots = true
	r = openRoot(t, cfg)
	wantError(t, errorOfTwo(r.Stat(".snapshots")), fs.ErrNotExist)
	wantError(t, r.Mkdir(".snapshots", 0), syscall.EPERM)
	wantError(t, r.Rename("top", ".snapshots"), syscall.EPERM)
}

// TestRootKeepsLatest takes snapshots while a Root reads through the link, as a backup does.
func TestRootKeepsLatest(t *testing.T) { memnet.Run(t, testRootKeepsLatest) }

func testRootKeepsLatest(t *testing.T) {
	r, _ := newTree(t)
	const path = ".snapshots/latest/d/f"
	take := func(name string) {
		must(t, r.WriteFile("d/f", []byte(name), 0))
		takeSnapshot(t, r.v, name)
	}
	wantLink := func(want string) {
		t.Helper()
		if got, err := r.Readlink(".snapshots/latest"); got != want {
			t.Errorf("latest points to %q, want %q: %v", got, want, err)
		}
	}
	sub, err := r.OpenRoot("d")
	must(t, err)
	take("one")
	wantLink("one") // sshfs only reads the link, and may run for months
	take("two")
	wantContent(t, r, path, "two")
	take("three")
	wantContent(t, r, path, "two")
	wantContent(t, sub, ".snapshots/latest/f", "two")
	wantLink("two")
	wantContent(t, r.v.Root(bg), path, "three")
}

// TestRootKeys reads with a read-only key, also after a rotation.
func TestRootKeys(t *testing.T) { memnet.Run(t, testRootKeys) }

func testRootKeys(t *testing.T) {
	r, cfg := newTree(t)
	id, err := keys.NewIdentity()
	must(t, err)
	id.Volume, cfg.Keys = r.v.ID(), id
	must(t, r.v.AddReader(bg, "reader", id.Recipient(), id.MemberKey()))
	reader := openRoot(t, cfg)
	wantNoChanges(t, reader, "d", syscall.EROFS)
	tail, err := reader.Open("d/f")
	must(t, err)
	defer tail.Close()
	must(t, errorOfTwo(io.ReadAll(tail)))
	h, err := r.OpenFile("d/f", os.O_WRONLY|os.O_APPEND, 0)
	must(t, err)
	must(t, errors.Join(r.v.Rotate(bg), errorOfTwo(h.Write([]byte("s"))), h.Close()))
	if more, err := io.ReadAll(tail); err != nil || string(more) != "s" {
		t.Errorf("the open file has grown by %q, %v", more, err)
	}
	wantContent(t, reader, "d/f", "contents")
}

func TestRootQuota(t *testing.T) { memnet.Run(t, testRootQuota) }

func testRootQuota(t *testing.T) {
	r, _ := newTree(t)
	const quota = 3 << 19
	must(t, errorOfTwo(r.v.CreateProject(bg, lcfs.RootIno, "p", 0o755, Caller{},
		ProjectChange{Bytes: new(int64(quota))})))
	h, err := r.Create("p/f")
	must(t, err)
	data := bytes.Repeat([]byte("abc"), quota)
	if n, err := h.Write(data); n != quota || !errors.Is(err, syscall.EDQUOT) {
		t.Errorf("wrote %d bytes, %v", n, err)
	}
	must(t, h.Close())
	wantContent(t, r, "p/f", string(data[:quota]))
	wantError(t, r.Rename("d/f", "p/g"), syscall.EDQUOT)
	wantError(t, r.Rename("d", "p/d"), syscall.EXDEV)
	must(t, errors.Join(r.Remove("p/f"), r.WriteFile("p/g", data[:100], 0o644), r.RemoveAll("p")))
}

// TestRootAllowance: without room for metadata, a program can replace a page, but not fill a hole.
func TestRootAllowance(t *testing.T) { memnet.Run(t, testRootAllowance) }

func testRootAllowance(t *testing.T) {
	r, _ := newTree(t)
	must(t, errorOfTwo(r.v.CreateProject(bg, lcfs.RootIno, "p", 0o755, Caller{},
		ProjectChange{Bytes: new(int64(64 << 10))})))
	h, err := r.Create("p/f")
	must(t, err)
	page := bytes.Repeat([]byte("a"), 4096)
	must(t, errors.Join(errorOfTwo(h.Write(page)), h.Truncate(2*4096), h.Sync()))
	var ballast [10]lcfs.Ino
	for i := range ballast {
		must(t, r.WriteFile(fmt.Sprint("p/", i), nil, 0o644))
		ballast[i] = lcfs.Ino(statOf(t, r, fmt.Sprint("p/", i)).Ino)
	}
	for n, size := 0, lcfs.MaxXattr; size > 0; n++ {
		if err := r.v.Files().SetXattr(bg, ballast[n%10], fmt.Sprint("user.", n), make([]byte, size), 0); err != nil {
			size /= 2
		}
	}
	must(t, errorOfTwo(h.WriteAt(page, 0)))
	wantError(t, errorOfTwo(h.WriteAt(page, 4096)), syscall.EDQUOT)
	must(t, h.Close())
}

// TestWriteAfterMove: an open file that has left a full project is free of its quota, although the
// mount has no current record of the file.
func TestWriteAfterMove(t *testing.T) { memnet.Run(t, testWriteAfterMove) }

func testWriteAfterMove(t *testing.T) {
	r, cfg := newTree(t)
	must(t, errorOfTwo(r.v.CreateProject(bg, lcfs.RootIno, "p", 0o755, Caller{},
		ProjectChange{Bytes: new(int64(64 << 10))})))
	h, err := r.Create("p/f")
	must(t, err)
	content := bytes.Repeat([]byte("a"), 40<<10)
	must(t, errors.Join(errorOfTwo(h.Write(content)), h.Sync()))
	other := openRoot(t, cfg)
	must(t, errors.Join(other.Rename("p/f", "out"), other.WriteFile("p/g", content, 0o644), other.v.Sync(bg)))
	must(t, errors.Join(r.v.Files().Write(bg, h.file, int64(len(content)), content), h.Close()))
}

// TestWriteAfterOwnMove: an open file that this mount has moved into a project follows its quota,
// although a refused rename has dropped the file's record from the cache.
func TestWriteAfterOwnMove(t *testing.T) { memnet.Run(t, testWriteAfterOwnMove) }

func testWriteAfterOwnMove(t *testing.T) {
	r, _ := newTree(t)
	must(t, errorOfTwo(r.v.CreateProject(bg, lcfs.RootIno, "p", 0o755, Caller{},
		ProjectChange{Bytes: new(int64(64 << 10))})))
	tooMuch := bytes.Repeat([]byte("a"), 65<<10)
	must(t, errors.Join(r.WriteFile("moved", nil, 0o644), r.WriteFile("large", tooMuch, 0o644)))
	files := r.v.Files()
	f, err := files.Open(bg, lcfs.Ino(statOf(t, r, "moved").Ino), false)
	must(t, err)
	defer files.Release(f.Ino)
	must(t, r.Rename("moved", "p/moved"))
	wantError(t, r.Rename("large", "p/moved"), syscall.EDQUOT)
	if err := files.Write(bg, f, 0, tooMuch); lcfs.KindOf(err) != lcfs.Quota {
		t.Errorf("a write past the quota: %v", err)
	}
}

// TestRootAttributes covers what the comparison with os.Root does not meet.
func TestRootAttributes(t *testing.T) { memnet.Run(t, testRootAttributes) }

func testRootAttributes(t *testing.T) {
	r, _ := newTree(t)
	files, dir := r.v.Files(), lcfs.Ino(statOf(t, r, "d").Ino)
	must(t, errorOfTwo(files.SetAttr(bg, dir, Change{GID: new(uint32(77)), Mode: new(uint32(0o2777))})))
	must(t, files.SetXattr(bg, dir, "system.posix_acl_default", accessList(1), 0)) // grants nothing
	must(t, r.MkdirAll("d/x/y", 0o777))
	if st := statOf(t, r, "d/x/y"); st.Gid != 77 || st.Mode != syscall.S_IFDIR|syscall.S_ISGID {
		t.Errorf("group %d, mode %o", st.Gid, st.Mode)
	}
	r.keepsSetID = false
	must(t, errors.Join(r.Chmod("top", fs.ModeSetuid|0o755), r.WriteFile("top", []byte("x"), 0),
		r.Chtimes("top", time.Time{}, time.Unix(1<<40, 0))))
	if st := statOf(t, r, "top"); st.Mode&permissions != 0o755 || time.Unix(st.Mtim.Unix()).Year() != 2262 {
		t.Errorf("mode %o, mtime %v", st.Mode, st.Mtim)
	}
	must(t, errorOfTwo(files.Create(bg, dir, "pipe", syscall.S_IFIFO, 0, Caller{})))
	wantError(t, r.WriteFile("d/pipe", nil, 0), syscall.ENXIO)
	wantError(t, r.Mkdir("a\x00b", 0), syscall.EINVAL)
	wantError(t, r.WriteFile("new", nil, fs.ModeDir), syscall.EINVAL)
	h, err := r.Create("new")
	must(t, err)
	wantError(t, errorOfTwo(h.WriteAt([]byte("xy"), math.MaxInt64)), syscall.EFBIG)
	wantError(t, errorOfTwo(h.ReadAt(make([]byte, 2), math.MaxInt64)), io.EOF)
	must(t, h.Close())
}

// TestRootArguments covers the arguments that the comparison with os.Root does not use.
func TestRootArguments(t *testing.T) { memnet.Run(t, testRootArguments) }

func testRootArguments(t *testing.T) {
	r, _ := newTree(t)
	for _, flag := range []int{syscall.O_NOFOLLOW, syscall.O_ACCMODE} {
		wantError(t, errorOfTwo(r.OpenFile("d/f", flag, 0)), syscall.EINVAL)
	}
	for _, flag := range []int{os.O_WRONLY, os.O_TRUNC, os.O_CREATE} {
		wantError(t, errorOfTwo(r.OpenFile("d", flag, 0)), syscall.EISDIR)
	}
	wantError(t, r.RemoveAll("missing/."), syscall.EINVAL)
	wantError(t, r.RemoveAll("missing/.."), syscall.EINVAL)
	must(t, errors.Join(r.Symlink("f/", "d/slash"), r.Symlink("d/", "dir"), r.Symlink("f", "d/plain")))
	wantError(t, errorOfTwo(r.Stat("d/slash")), syscall.ENOTDIR)
	wantError(t, errorOfTwo(r.Stat("d/plain/")), syscall.ENOTDIR)
	wantContent(t, r, "dir/f", "content")

	file, err := r.OpenFile("d/f", os.O_EXCL, 0) // without O_CREATE, the flag means nothing
	must(t, err)
	dir, err := r.Open(".")
	must(t, err)
	for _, err := range []error{errorOfTwo(file.Seek(0, -1)), errorOfTwo(file.Seek(0, io.SeekEnd+1)),
		errorOfTwo(dir.Seek(1, io.SeekStart)), errorOfTwo(dir.Seek(0, io.SeekEnd)), file.Truncate(0)} {
		wantError(t, err, syscall.EINVAL)
	}
	for range 2 {
		var got []string
		for _, n := range []int{2, 2, 2, 0} {
			list, err := dir.ReadDir(n)
			got = append(got, fmt.Sprint(len(list), err))
		}
		if want := []string{"2 <nil>", "1 <nil>", "0 EOF", "0 <nil>"}; !slices.Equal(got, want) {
			t.Errorf("ReadDir gives %q, want %q", got, want)
		}
		must(t, errorOfTwo(dir.Seek(0, io.SeekStart)))
	}
	must(t, errors.Join(file.Close(), dir.Close()))
}

// TestRootSyncFlag shows that only a successful write with O_SYNC leaves no bytes in memory.
func TestRootSyncFlag(t *testing.T) { memnet.Run(t, testRootSyncFlag) }

func testRootSyncFlag(t *testing.T) {
	r, _ := newTree(t)
	write := func(flag int, off int64, wantErr error, wantPending bool) {
		t.Helper()
		h, err := r.OpenFile("d/f", os.O_WRONLY|flag, 0)
		must(t, err)
		t.Cleanup(func() { must(t, h.Close()) })
		wantError(t, errorOfTwo(h.WriteAt([]byte("x"), off)), wantErr)
		if n := r.v.data.PendingBytes(h.node.id); (n > 0) != wantPending {
			t.Errorf("flag %#x at %d: %d bytes are pending", flag, off, n)
		}
	}
	write(0, 0, nil, true)
	write(os.O_SYNC, math.MaxInt64, syscall.EFBIG, true)
	write(os.O_SYNC, 1, nil, false)
}

// TestRootOvertaken lets another program change names after a call has walked its path.
func TestRootOvertaken(t *testing.T) { memnet.Run(t, testRootOvertaken) }

func testRootOvertaken(t *testing.T) {
	r, _ := newTree(t)
	v, dir := r.v, lcfs.Ino(statOf(t, r, "d").Ino)
	overtake := func(call func() error, change func() error) error {
		result := make(chan error)
		must(t, v.calls.withLocks(bg, func() error {
			go func() { result <- call() }()
			time.Sleep(time.Second)
			return change()
		}, dir))
		return <-result
	}
	create := func(name string, kind uint32) func() error {
		return func() error { return errorOfTwo(v.ops.Create(bg, dir, name, kind|0o700, 0, r.who)) }
	}
	open := func(name string, flag int) func() error {
		return func() error {
			h, err := r.OpenFile(name, os.O_CREATE|flag, 0)
			if err != nil {
				return err
			}
			return h.Close()
		}
	}
	wantError(t, overtake(open("d/shared", 0), create("shared", syscall.S_IFREG)), nil)
	wantError(t, overtake(open("d/own", os.O_EXCL), create("own", syscall.S_IFREG)), syscall.EEXIST)
	wantError(t, overtake(func() error { return r.Remove("d/f") }, func() error {
		return errors.Join(v.ops.Unlink(bg, dir, "f"), create("f", syscall.S_IFDIR)())
	}), nil)
	must(t, r.Mkdir("d/g", 0o700))
	wantError(t, overtake(func() error { return r.Remove("d/g") }, func() error {
		return errors.Join(v.ops.Rmdir(bg, dir, "g"), create("g", syscall.S_IFREG)())
	}), nil)

	must(t, r.RemoveAll("d/e"))
	must(t, r.WriteFile("d/f", nil, 0))
	tree, err := r.walkPath(bg, "d", walkRules{})
	must(t, err)
	file, err := r.walkPath(bg, "d/f", walkRules{})
	must(t, err)
	wantError(t, overtake(func() error { return r.removeTree(bg, tree, 0) }, func() (err error) {
		for _, name := range []string{"shared", "own", "f"} {
			err = errors.Join(err, v.ops.Unlink(bg, dir, name))
		}
		return err
	}), nil)
	wantError(t, (&Handle{root: r, flag: os.O_TRUNC}).openInode(bg, file), lcfs.Stale)
}

// TestRootKeepsErrors shows that the end of a context replaces only the error of an interruption.
func TestRootKeepsErrors(t *testing.T) {
	ended, cancel := context.WithCancel(bg)
	cancel()
	for _, c := range []struct {
		root, volume context.Context
		want         error
	}{{ended, bg, context.Canceled}, {bg, ended, fs.ErrClosed}, {bg, bg, syscall.EINTR}} {
		r := &Root{ctx: c.root, v: &Volume{calls: &rootCalls{open: c.volume}}}
		wantError(t, r.translateError(lcfs.Interrupted), c.want)
		wantError(t, r.translateError(lcfs.NotFound), syscall.ENOENT)
	}
}

// TestRootConcurrent lets goroutines create, append to and replace the same files: in one session,
// and then in two.
func TestRootConcurrent(t *testing.T) { memnet.Run(t, testRootConcurrent) }

func testRootConcurrent(t *testing.T) {
	const workers, rounds = 6, 15
	cfg := newConfig(t)
	var roots []*Root
	for range 2 {
		roots = append(roots, openRoot(t, cfg))
		inAll := func(work func(r *Root, own string)) {
			var running sync.WaitGroup
			for i := range workers {
				running.Go(func() { work(roots[i%len(roots)], fmt.Sprint("a/", i)) })
			}
			running.Wait()
		}
		inAll(func(r *Root, own string) {
			for range rounds {
				wantError(t, r.MkdirAll("a/b/c", 0o755), nil)
				h, err := r.OpenFile("a/b/c/log", os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
				if err == nil {
					err = errors.Join(errorOfTwo(h.Write([]byte("line"))), h.Close())
				}
				wantError(t, errors.Join(err, r.WriteFile(own, []byte("whole"), 0o644), r.Rename(own, "a/f")), nil)
				wantContent(t, r, "a/f", "whole")
			}
		})
		wantContent(t, roots[0], "a/b/c/log", strings.Repeat("line", workers*rounds))
		inAll(func(r *Root, _ string) { wantError(t, r.RemoveAll("a"), nil) })
	}
}

// TestRootEnds ends a Root's context, and then closes the volume under a program that writes. No
// accepted byte may be lost.
func TestRootEnds(t *testing.T) { memnet.Run(t, testRootEnds) }

func testRootEnds(t *testing.T) {
	other, cfg := newTree(t)
	v := openVolume(t, cfg)
	ctx, cancel := context.WithCancel(bg)
	h, err := v.Root(ctx).Create("cancelled")
	must(t, err)
	must(t, errorOfTwo(h.Write([]byte("kept"))))
	cancel()
	wantNoChanges(t, v.Root(ctx), "d", context.Canceled)
	wantError(t, h.Close(), context.Canceled)
	wantError(t, h.Close(), fs.ErrClosed)

	h, err = v.Root(bg).Create("open")
	must(t, err)
	var closing sync.WaitGroup
	written := 0
	for n := 0; err == nil; written += n {
		if n, err = h.Write([]byte("x")); written == 100 {
			closing.Go(func() { wantError(t, v.Close(bg), nil) })
		}
	}
	closing.Wait()
	wantError(t, err, fs.ErrClosed)
	wantError(t, h.Close(), fs.ErrClosed)
	wantNoChanges(t, v.Root(bg), "d", fs.ErrClosed)
	wantContent(t, other, "cancelled", "kept")
	wantContent(t, other, "open", strings.Repeat("x", written))
}

// TestRootDeadline lets calls wait for a silent master. Their bytes arrive when it answers again.
func TestRootDeadline(t *testing.T) { memnet.Run(t, testRootDeadline) }

func testRootDeadline(t *testing.T) {
	data := t.TempDir()
	cfg := clusterIn(t, data)
	must(t, Format(bg, cfg, func(*keys.Identity) error { return nil }))
	var silent atomic.Bool
	answers := make(chan struct{})
	r := openRoot(t, startHostileProxy(t, cfg, data, func(*wire.Up) {
		if silent.Load() {
			<-answers
		}
	}, nil))
	h, err := r.v.Root(bg).Create("f")
	must(t, err)
	silent.Store(true)
	ctx, cancel := context.WithTimeout(bg, 100*time.Millisecond)
	defer cancel()
	h.root.ctx = ctx
	n, _ := h.Write([]byte("late")) // may have to wait, too
	wantError(t, h.Sync(), context.DeadlineExceeded)
	wantError(t, h.Close(), context.DeadlineExceeded)
	close(answers)
	must(t, r.v.Sync(bg))
	wantContent(t, r, "f", "late"[:n])
}

func TestOwnerOfDir(t *testing.T) { memnet.Run(t, testOwnerOfDir) }

func testOwnerOfDir(t *testing.T) {
	cfg := newConfig(t)
	cfg.OwnerOfDir = true
	r := openRoot(t, cfg)
	for mode, want := range map[uint32]uint32{0o750: 0o640, 0o2770: 0o660, 0o1777: 0o644} {
		dir := fmt.Sprint(mode)
		must(t, errorOfTwo(r.v.Files().Create(bg, lcfs.RootIno, dir, syscall.S_IFDIR|mode, 0, Caller{UID: 7, GID: 8})))
		must(t, r.WriteFile(dir+"/f", nil, 0o666))
		if st := statOf(t, r, dir+"/f"); st.Uid != 7 || st.Gid != 8 || st.Mode&0o7777 != want {
			t.Errorf("a file in a directory with mode %o has %d:%d %o", mode, st.Uid, st.Gid, st.Mode)
		}
	}
}

func TestCopyAccess(t *testing.T) { memnet.Run(t, testCopyAccess) }

// testCopyAccess replaces files in a directory whose default list admits further users.
func testCopyAccess(t *testing.T) {
	const access = "system.posix_acl_access"
	r, _ := newTree(t)
	files, ino := r.v.Files(), func(path string) lcfs.Ino { return lcfs.Ino(statOf(t, r, path).Ino) }
	must(t, errors.Join(files.SetXattr(bg, ino("d"), "system.posix_acl_default", accessList(1), 0),
		r.WriteFile("d/listed", nil, 0o666), r.WriteFile("d/new", nil, 0o666), r.CopyAccess("d/f", "d/new")))
	if _, err := files.GetXattr(bg, ino("d/new"), access); lcfs.KindOf(err) != lcfs.NoAttr {
		t.Errorf("the inherited list has stayed: %v", err)
	}
	must(t, r.CopyAccess("d/listed", "top"))
	want, _ := files.GetXattr(bg, ino("d/listed"), access)
	if got, err := files.GetXattr(bg, ino("top"), access); err != nil || !bytes.Equal(got, want) {
		t.Errorf("got the list %x, %v; want %x", got, err, want)
	}
	wantError(t, r.CopyAccess("d", "top"), syscall.EINVAL)
	wantError(t, r.RenameNoReplace("top", "d/f"), syscall.EEXIST)
}
