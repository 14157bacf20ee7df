package disks

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"

	"lcfs/pkg/disktest"
)

const (
	seekTime = 8 * time.Millisecond
	byteTime = 5 * time.Nanosecond // 200 MB/s
	nearby   = 512 << 10           // bytes that the head passes over without a jump
)

// rotatingDisk is a file for a loop device. It counts the requests and delays them as a rotating
// disk does. It has no cache and reorders nothing.
type rotatingDisk struct {
	fs.Inode
	image *os.File

	mu    sync.Mutex
	head  int64
	free  time.Time // when the requests so far are done
	jumps int
	busy  time.Duration
}

// mountRotatingDisk mounts ext4 on a rotatingDisk at dir. Only other processes may use the files
// there: a killed process would wait for its own answer.
func mountRotatingDisk(t *testing.T, dir string) *rotatingDisk {
	image, point := filepath.Join(t.TempDir(), "image"), t.TempDir()
	disktest.Run(t, "truncate", "-s", "20G", image)
	disktest.Run(t, "mkfs.ext4", "-q", "-J", "size=64", "-i", "1048576", "-E", "lazy_itable_init=0,lazy_journal_init=0", image)
	f, err := os.OpenFile(image, os.O_RDWR, 0)
	must(t, err)
	d, root := &rotatingDisk{image: f}, &fs.Inode{}
	server, err := fs.Mount(point, root, &fs.Options{
		MountOptions: fuse.MountOptions{DirectMount: true, MaxWrite: 1 << 20, DisableSplice: true},
		OnAdd: func(ctx context.Context) {
			root.AddChild("disk", root.NewPersistentInode(ctx, d, fs.StableAttr{}), false)
		}})
	must(t, err)
	t.Cleanup(func() {
		must(t, syscall.Unmount(point, syscall.MNT_DETACH))
		server.Wait()
		f.Close()
	})
	out, err := exec.Command("losetup", "-f", "--show", "--direct-io=on", filepath.Join(point, "disk")).Output()
	must(t, err)
	loop := strings.TrimSpace(string(out))
	defer disktest.Run(t, "losetup", "-d", loop) // takes effect with the unmount
	must(t, os.MkdirAll(dir, 0o755))
	disktest.Run(t, "mount", "-o", "noatime", loop, dir)
	t.Cleanup(func() { disktest.Run(t, "umount", dir) })
	return d
}

// measure returns the jumps and the disk's time during work.
func (d *rotatingDisk) measure(work func()) (jumps int, busy time.Duration) {
	d.mu.Lock()
	d.jumps, d.busy = 0, 0
	d.mu.Unlock()
	work()
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.jumps, d.busy
}

// serve moves the head over n bytes at off, and waits as long as that takes.
func (d *rotatingDisk) serve(off int64, n int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	took := time.Duration(n) * byteTime
	if gap := off - d.head; gap < 0 || gap > nearby {
		d.jumps++
		took += seekTime
	} else {
		took += time.Duration(gap) * byteTime
	}
	d.head, d.busy = off+int64(n), d.busy+took
	d.free = time.Now().Add(max(time.Until(d.free), 0) + took)
	if wait := time.Until(d.free); wait > 2*time.Millisecond {
		time.Sleep(wait)
	}
}

func (d *rotatingDisk) Getattr(_ context.Context, _ fs.FileHandle, a *fuse.AttrOut) syscall.Errno {
	a.Mode, a.Size = 0o600, 20<<30
	return 0
}

func (d *rotatingDisk) Open(context.Context, uint32) (fs.FileHandle, uint32, syscall.Errno) {
	return nil, fuse.FOPEN_DIRECT_IO, 0
}

func (d *rotatingDisk) Read(_ context.Context, _ fs.FileHandle, p []byte, off int64) (fuse.ReadResult, syscall.Errno) {
	d.serve(off, len(p))
	n, _ := d.image.ReadAt(p, off)
	return fuse.ReadResultData(p[:n]), 0
}

func (d *rotatingDisk) Write(_ context.Context, _ fs.FileHandle, p []byte, off int64) (uint32, syscall.Errno) {
	d.serve(off, len(p))
	n, err := d.image.WriteAt(p, off)
	return uint32(n), fs.ToErrno(err)
}

func (d *rotatingDisk) Fsync(context.Context, fs.FileHandle, uint32) syscall.Errno { return 0 }
