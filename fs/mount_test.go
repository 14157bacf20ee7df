package fs

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"lcfs/pkg/lcfs"
	"lcfs/test/harness"
)

// mapped is the variable that makes TestMount call storeMapped.
const mapped = "LCFS_TEST_MAPPED"

// TestMount has programs use a mounted volume: names, attributes, contents, listings and locks. One
// stores through a mapping, which the volume knows of after WriteBack.
func TestMount(t *testing.T) {
	if path := os.Getenv(mapped); path != "" {
		storeMapped(t, path)
		return
	}
	needFUSE(t)
	cfg, dir := newConfig(t), t.TempDir()
	cfg.Metrics = NewMetrics()
	v := openVolume(t, cfg)
	m, err := v.Mount(dir, false, false)
	must(t, err)
	t.Cleanup(m.Abandon)
	ahead := "/sys/class/bdi/" + m.Device() + "/read_ahead_kb"
	if got, err := os.ReadFile(ahead); unix.Access(ahead, unix.W_OK) == nil && string(got) != "1024\n" {
		t.Errorf("the kernel reads %q KiB ahead (%v), want 1024", got, err)
	}
	const script = `set -e
cd "$1"
mkdir d && printf one >d/a && printf two >>d/a && mv d/a d/b && ln -s b d/c && ln d/b e
cat d/c && truncate -s 2 e && cat d/b && echo
chmod 640 e && stat -c '%a %s %h' d/b && ls -a d | tr '\n' ' ' && ls -l d | wc -l
exec 3<>e && flock 3 && ! flock -n d/b true && flock -u 3 && flock -n d/b true
rm d/c && ! rmdir d 2>/dev/null && rm d/b e && rmdir d && ls`
	// Not with Dir: until a new process has its program, this one may stand still, and not answer
	// it.
	cmd := exec.Command("sh", "-c", script, "sh", dir)
	out, err := cmd.CombinedOutput()
	if want := "onetwoon\n640 2 2\n. .. b c 3\n"; err != nil || string(out) != want {
		t.Errorf("programs fail with %v and print\n%s, want\n%s", err, out, want)
	}
	wantCounted(t, v)

	cmd, in := startMapping(t, filepath.Join(dir, "mapped"))
	must(t, m.srv.WriteBack(bg))
	a, err := v.ops.Lookup(bg, lcfs.RootIno, "mapped")
	must(t, err)
	f, err := v.ops.Open(bg, a.Ino, false)
	must(t, err)
	got := make([]byte, 6)
	if _, err := v.ops.Read(bg, f, 0, got); err != nil || string(got) != "stored" {
		t.Errorf("after WriteBack the file holds %q, %v", got, err)
	}
	v.ops.Release(a.Ino)
	if err := m.Unmount(); err == nil || !strings.Contains(err.Error(), "busy") {
		t.Errorf("while a program uses it, Unmount returns %v", err)
	}
	must(t, in.Close())
	must(t, cmd.Wait())
	must(t, m.Unmount())
	m.Wait()
	must(t, v.Close(bg))
}

// TestSeizeInHaste leaves no time to write a mapping back. The mount names the file.
func TestSeizeInHaste(t *testing.T) {
	needFUSE(t)
	v, dir := openVolume(t, newConfig(t)), t.TempDir()
	m, err := v.Mount(dir, false, false)
	must(t, err)
	t.Cleanup(m.Abandon)
	cmd, _ := startMapping(t, filepath.Join(dir, "mapped"))
	if used := m.Seize(0); !used || !strings.HasSuffix(fmt.Sprint(m.LostStores()), "mappings of mapped") {
		t.Errorf("the mount was in use: %v; it reports %v", used, m.LostStores())
	}
	must(t, cmd.Process.Kill())
	_ = cmd.Wait()
	must(t, v.Close(bg))
}

// TestSeizeBesideWaitingRead has a read wait for the chunkserver, and so keep a page locked. The
// dirty page of a mapping lies behind that page. No path leads to the file, as in a container.
func TestSeizeBesideWaitingRead(t *testing.T) {
	needFUSE(t)
	const size = 16 << 20
	cfg, dir := newConfig(t), t.TempDir()
	v := openVolume(t, cfg)
	f, err := v.Root(bg).Create("mapped")
	must(t, err)
	_, err = f.Write(make([]byte, 1<<20))
	must(t, errors.Join(err, f.Truncate(size), f.Close(), v.Close(bg)))

	dial, back := cfg.Network.Dial, make(chan struct{})
	cfg.Network.Dialer = func(ctx context.Context, addr string) (net.Conn, error) {
		if addr != cfg.Masters[0] {
			<-back
		}
		return dial(ctx, addr)
	}
	v = openVolume(t, cfg)
	m, err := v.Mount(dir, false, false)
	must(t, err)
	t.Cleanup(m.Abandon)
	cmd, in := startMapping(t, filepath.Join(dir, "mapped"))
	harness.Await(t, "the end of all requests", func() bool { return m.srv.WaitingBytes() == 0 })
	must(t, in.Close())
	harness.Await(t, "the read", func() bool { return m.srv.WaitingBytes() > 0 })
	m.Abandon()
	if m.Seize(20 * time.Second); m.LostStores() != nil {
		t.Error(m.LostStores())
	}
	_ = cmd.Wait() // the program has got errors
	close(back)
	if got, err := v.Root(bg).ReadFile("mapped"); !bytes.HasSuffix(got, []byte("stored")) {
		t.Errorf("the file lacks the store (%v)", err)
	}
	must(t, v.Close(bg))
}

// startMapping runs storeMapped in another process, and returns after the store.
func startMapping(t *testing.T, path string) (cmd *exec.Cmd, in io.Closer) {
	cmd = exec.Command(os.Args[0], "-test.run=^TestMount$")
	cmd.Env = append(os.Environ(), mapped+"="+path)
	in, err := cmd.StdinPipe()
	must(t, err)
	ready, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	_, err = ready.Read(make([]byte, 1))
	must(t, err)
	return cmd, in
}

// storeMapped stores to the end of a file through a mapping, and says so. When standard input ends,
// it reads the first byte, and then removes the mapping.
func storeMapped(t *testing.T, path string) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o644)
	must(t, err)
	info, err := f.Stat()
	must(t, err)
	size := max(info.Size(), 6)
	must(t, f.Truncate(size))
	mem, err := unix.Mmap(int(f.Fd()), 0, int(size), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	must(t, err)
	copy(mem[size-6:], "stored")
	fmt.Println()
	_, _ = io.Copy(io.Discard, os.Stdin)
	_, err = f.Read(make([]byte, 1))
	must(t, errors.Join(err, unix.Munmap(mem)))
	must(t, f.Close())
}

// needFUSE skips the test if this user cannot mount.
func needFUSE(t *testing.T) {
	t.Helper()
	err := unix.Access("/dev/fuse", unix.R_OK|unix.W_OK)
	if err == nil && os.Geteuid() != 0 {
		_, err = exec.LookPath("fusermount3")
	}
	if err != nil {
		t.Skip("nothing can be mounted with /dev/fuse: ", err)
	}
}
