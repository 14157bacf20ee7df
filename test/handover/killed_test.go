package handover

import (
	"errors"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"lcfs/pkg/lcfs"
	"lcfs/test/cluster"
)

// TestKilledHolderWaitsForPage kills both processes of a mount while the holder waits in the kernel
// for a page that a read has locked. Only an abort of the connection ends that wait.
func TestKilledHolderWaitsForPage(t *testing.T) {
	if rerunInChild(t) {
		return
	}
	r := newCluster(t, 2)
	const windows = 1000 // the mount must ask the master for the last one
	f, err := os.Create(r.Mounts[1] + "/file")
	for i := int64(0); i < windows && err == nil; i++ {
		_, err = f.WriteAt([]byte("page"), i*lcfs.WindowSize)
	}
	must(t, errors.Join(err, f.Close()))
	r.lcfs("sync", r.Mounts[1])
	m := r.mount(0)
	fd, err := unix.Open(m.point+"/file", unix.O_RDWR|unix.O_CLOEXEC, 0)
	must(t, err)
	mapped, err := unix.Mmap(fd, 0, 4096, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	must(t, err)
	last, err := unix.Mmap(fd, (windows-1)*lcfs.WindowSize, 4096, unix.PROT_READ, unix.MAP_SHARED)
	must(t, errors.Join(err, unix.Close(fd))) // a child process would hang in closing it
	mapped[0] = 1

	worker := m.worker()
	r.Signal(t, "master-1", unix.SIGSTOP)
	defer r.Signal(t, "master-1", unix.SIGCONT)
	must(t, unix.Madvise(last, unix.MADV_WILLNEED))
	must(t, unix.Kill(m.holder, unix.SIGTERM))
	cluster.Wait(t, "the holder to wait for the page", func() error {
		if calls := blockedSyscalls(m.holder); !strings.Contains(calls, "fuse_reverse_inval_inode") {
			return errors.New("it is in these calls:" + calls)
		}
		return nil
	})
	must(t, errors.Join(unix.Kill(m.holder, unix.SIGKILL), unix.Kill(worker, unix.SIGKILL)))
	r.awaitEnd(worker)

	_ = r.command(r.binary, "umount", m.point).Run() // the mount may have left its mount point
	r.awaitEnd(m.holder)

}
