package handover

import (
	"errors"
	"fmt"
	"io"
	"os"
	"testing"

	"lcfs/test/cluster"

	"golang.org/x/sys/unix"
)

func expectFile(t *testing.T, path, want string) {
	t.Helper()
	if got := describeFile(path); got != want {
		t.Errorf("%s is %.80q, want %.80q", path, got, want)
	}
}

// TestSessionEnds has a pause so long that the masters end the session, because another mount wants
// a file. Programs must hear of their lost writes, and must not overwrite the other mount's. An
// append that the masters applied just before the pause must not be made again.
func TestSessionEnds(t *testing.T) {
	if rerunInChild(t) {
		return
	}
	r := newCluster(t, 2)
	m, other := r.mount(0), r.Mounts[1]
	must(t, os.Mkdir(m.point+"/work", 0o755))
	var fds []int
	for _, name := range []string{"wanted", "beside"} {
		fd, err := unix.Open(m.point+"/work/"+name, unix.O_RDWR|unix.O_CREAT|unix.O_CLOEXEC, 0o644)
		must(t, err)
		_, err = unix.Write(fd, []byte("synced"))
		must(t, errors.Join(err, unix.Fsync(fd), waitForLock(fd)))
		fds = append(fds, fd)
	}
	must(t, errors.Join(os.Mkdir(other+"/shared", 0o755), os.WriteFile(m.point+"/shared/log", []byte("old"), 0o644),
		syncPaths(m.point+"/shared/log"), os.Mkdir(other+"/shared/against-leases", 0o755)))
	// a read lease of the other mount would have the append refused at first
	must(t, errors.Join(os.Chmod(m.point+"/shared/log", 0o600), syncPaths(m.point+"/shared/log")))
	log, err := unix.Open(m.point+"/shared/log", unix.O_WRONLY|unix.O_APPEND|unix.O_CLOEXEC, 0)
	must(t, err)
	for _, fd := range fds { // the mount would send these bytes after some seconds
		must(t, writeNew(fd))
	}
	r.ExpectLoss(t, "mount-1")
	resume, synced, appended := m.stopHolder(), make(chan error), make(chan error)
	r.Arm(t, "journal.answered")
	go func() { appended <- errors.Join(writeNew(log), unix.Fsync(log), unix.Close(log)) }()
	r.awaitDeath("journal.answered")
	go func() { synced <- unix.Fsync(fds[0]) }()
	must(t, withFile(other+"/work/wanted", unix.O_RDWR, func(fd int) error {
		err := errors.Join(waitForLock(fd), unix.Ftruncate(fd, 0))
		_, writeErr := unix.Write(fd, []byte("from elsewhere"))
		return errors.Join(err, writeErr, unix.Fsync(fd))
	}))
	resume()
	if err := <-synced; !errors.Is(err, unix.EIO) {
		t.Errorf("the fsync that waited in the pause: %v, want EIO", err)
	}
	if err := <-appended; err != nil && !errors.Is(err, unix.EIO) {
		t.Errorf("the append that the masters had applied: %v, want success or EIO", err)
	}
	if err := unix.Close(fds[0]); !errors.Is(err, unix.EIO) { // the fsync has failed for the lost lock
		t.Errorf("the close of the file with the lost write: %v, want EIO", err)
	}
	m.kill() // the next worker must still know of the loss that no program has heard of
	if err := unix.Fsync(fds[1]); !errors.Is(err, unix.EIO) {
		t.Errorf("the fsync after another takeover: %v, want EIO", err)
	}
	must(t, errors.Join(writeNew(fds[1]), unix.Fsync(fds[1]), unix.Close(fds[1])))
	for _, point := range r.Mounts {
		expectFile(t, point+"/shared/log", "oldnew")
		expectFile(t, point+"/work/wanted", "from elsewhere")
		expectFile(t, point+"/work/beside", "synced\x00\x00\x00new")
	}
}

// TestOldSize has another mount change the size of an open file before a takeover. The next worker
// does not know which size the kernel has, and must not leave it there.
func TestOldSize(t *testing.T) {
	if rerunInChild(t) {
		return
	}
	r := newCluster(t, 2)
	m, far := r.mount(0), r.Mounts[1]+"/file"
	must(t, os.WriteFile(far, []byte("old"), 0o644))
	must(t, withFile(m.point+"/file", unix.O_RDONLY, func(fd int) error {
		expect := func(want string) {
			t.Helper()
			end, err := unix.Seek(fd, 0, io.SeekEnd)
			must(t, err)
			b := make([]byte, 100)
			if n, err := unix.Pread(fd, b, 0); err != nil || string(b[:n]) != want || int(end) != len(want) {
				t.Errorf("the file ends at %d and has %q, %v; want %q", end, b[:max(n, 0)], err, want)
			}
		}
		expect("old")
		must(t, withFile(far, unix.O_WRONLY|unix.O_APPEND, writeNew))
		m.kill()
		expect("oldnew")
		must(t, os.Truncate(far, 2))
		m.kill()
		expect("ol")
		return nil
	}))
}

// TestUnmountInPause unmounts while no worker runs. The next worker must still send the changes
// that programs were told are done, and then the holder must end.
func TestUnmountInPause(t *testing.T) {
	if rerunInChild(t) {
		return
	}
	r := newClusterAt(t, cluster.Subdir, 1)
	for i, unmount := range [][]string{{"umount", "--no-canonicalize"}, {r.binary, "umount"}} {
		m, dir := r.mount(0), fmt.Sprint("/", i)
		must(t, errors.Join(os.Mkdir(m.point+dir, 0o755), os.WriteFile(m.point+dir+"/a", []byte("unsynced"), 0o644),
			os.Rename(m.point+dir+"/a", m.point+dir+"/b")))
		resume := m.pause()
		cmd := r.command(append(unmount, m.point)...)
		cmd.Stderr = os.Stderr
		must(t, cmd.Start())
		if i == 0 { // the kernel needs no worker to unmount
			must(t, cmd.Wait())
			resume()
		} else {
			resume()
			must(t, cmd.Wait())
		}
		r.awaitEnd(m.holder)
		r.Up(t)
		expectFile(t, m.point+dir+"/b", "unsynced")
	}
}
