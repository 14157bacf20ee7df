package client

import (
	"context"
	"maps"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/seal"
	"lcfs/pkg/wire"
)

const (
	maxFiles = 1024
	// fileLife limits how long a descriptor is used: the server may have erased the replica, or the
	// session may have ended.
	fileLife    = 10 * time.Second
	fileTimeout = 500 * time.Millisecond // for one server; the next may have the file, too

	// moment is how long the goroutine that answers the kernel polls for bytes from the disk.
	// Waking another goroutine takes as long.
	moment     = 300 * time.Microsecond
	firstPause = 50 * time.Microsecond // between polls of other goroutines; doubles up to lastPause
	lastPause  = time.Millisecond

	// After regionAfter reads in a region had to wait for the disk, the whole region is prefetched:
	// a MiB takes little longer than a block.
	region      = 1 << 20
	regionAfter = 2
)

// files caches descriptors of replicas on this machine, which are read without their servers. No
// read blocks in a system call: a disk that hangs must not delay a read that another replica can
// answer. files is safe for concurrent use.
type files struct {
	late atomic.Pointer[time.Time] // start of the last read that timed out on a disk

	mu   sync.Mutex
	open map[lcfs.ChunkID]*file // nil: requested, or not on this machine; guarded by mu
}

// file is a replica's file. The replica may be gone by now, or bad.
type file struct {
	*os.File
	raw    syscall.RawConn
	waited [lcfs.MaxChunkSize/region + 1]atomic.Int32 // reads that waited for the disk, by region
}

// ReadNear fills dst with a chunk's bytes from offset off on, and reports whether a replica on this
// machine delivered them at once. The caller must verify the bytes.
func (d *Data) ReadNear(row *wire.ChunkRow, off uint32, dst []byte) bool {
	return d.readFile(row, off, dst, moment)
}

// readFile is ReadNear with a given timeout. It reads only bytes that all replicas have synced:
// later bytes in a file may be left over from a failure.
func (d *Data) readFile(row *wire.ChunkRow, off uint32, dst []byte, patience time.Duration) bool {
	if uint64(off)+uint64(len(dst)) > uint64(row.Synced) {
		return false
	}
	id := lcfs.ChunkID(row.Id)
	d.files.mu.Lock()
	f, asked := d.files.open[id]
	if !asked && len(d.files.open) < maxFiles {
		d.files.open[id] = nil
		time.AfterFunc(fileLife, func() { d.files.forget(id) })
		go d.openFile(id, row)
	}
	d.files.mu.Unlock()
	return f != nil && d.files.read(f, int64(off), dst, patience)
}

func (fs *files) forget(id lcfs.ChunkID) {
	fs.mu.Lock()
	f := fs.open[id]
	delete(fs.open, id)
	fs.mu.Unlock()
	f.closeInBackground()
}

func (fs *files) close() {
	fs.mu.Lock()
	open := maps.Clone(fs.open)
	clear(fs.open)
	fs.mu.Unlock()
	for _, f := range open {
		f.closeInBackground()
	}
}

// closeInBackground closes a file in the background: the process that sent it can make closing
// slow.
func (f *file) closeInBackground() {
	if f != nil {
		go f.Close()
	}
}

// openFile asks for the file of any replica.
func (d *Data) openFile(id lcfs.ChunkID, row *wire.ChunkRow) {
	h, err := seal.ParseHeader(row.GetHeader())
	if err != nil {
		return
	}
	for _, r := range d.rankReplicas(h, row) {
		f := d.shareFile(r)
		if f == nil {
			continue
		}
		raw, err := f.SyscallConn()
		d.files.mu.Lock()
		defer d.files.mu.Unlock()
		came := &file{File: f, raw: raw}
		if old, asked := d.files.open[id]; err != nil || !asked || old != nil { // the descriptor comes too late
			came.closeInBackground()
			return
		}
		d.files.open[id] = came
		return
	}
}

// shareFile asks a server for the file of its replica; nil if it is not on this machine.
func (d *Data) shareFile(r Replica) *os.File {
	ctx, cancel := context.WithTimeout(context.Background(), fileTimeout)
	defer cancel()
	s, err := d.awaitAndLockServer(ctx, r.Server)
	if err != nil {
		return nil
	}
	addr, ticket, secret := s.addr, s.ticket, s.secret
	d.mu.Unlock()
	raw, err := d.cfg.Network.dialLocal(ctx, d.cfg.CID, r.Server, addr)
	if err != nil {
		return nil
	}
	defer context.AfterFunc(ctx, func() { raw.Close() })()
	conn, err := wire.ConnectData(raw, d.cfg.CID, ticket, secret)
	if lcfs.KindOf(err) == lcfs.Unavailable {
		d.deprioritizeServer(r.Server) // the server may hang
	}
	if err != nil {
		return nil
	}
	defer conn.Close()
	ask := wire.Frame{Op: wire.OpFile, Chunk: r.Chunk, Salt: r.Salt}
	if exchangeFrames(conn, ask, r.Capability, fileTimeout) != nil {
		return nil
	}
	f := conn.Descriptor()
	if f != nil {
		if is, err := f.Stat(); err != nil || !is.Mode().IsRegular() { // reads of anything else may wait
			f.Close()
			return nil
		}
	}
	return f
}

// read takes bytes from the page cache, prefetches the missing ones, and polls for them.
func (fs *files) read(f *file, off int64, dst []byte, patience time.Duration) (ok bool) {
	_ = f.raw.Control(func(fd uintptr) {
		var asked time.Time
		for pause := firstPause; len(dst) > 0; {
			n, err := unix.Preadv2(int(fd), [][]byte{dst}, off, unix.RWF_NOWAIT)
			switch {
			case n > 0:
				off, dst = off+int64(n), dst[n:]
				continue
			case err != unix.EAGAIN: // the file was truncated, or this filesystem always blocks
				return
			case !asked.IsZero() && time.Since(asked) > patience:
				if patience > moment {
					fs.late.Store(&asked)
				}
				return
			case asked.IsZero():
				if late := fs.late.Load(); late != nil && time.Since(*late) < suspectFor {
					return // even a prefetch may block if the disk hangs
				}
				asked = time.Now()
				f.prefetch(int(fd), off, int64(len(dst)))
			}
			if patience > moment {
				_ = unix.Nanosleep(&unix.Timespec{Nsec: int64(pause)}, nil)
				pause = min(2*pause, lastPause)
			}
		}
		ok = true
	})
	return ok
}

// prefetch starts a prefetch from the disk, and does not wait for it.
func (f *file) prefetch(fd int, off, size int64) {
	end := off + size
	if f.waited[off/region].Add(1) > regionAfter {
		off = off / region * region
		end = max(end, off+region)
	}
	_ = unix.Fadvise(fd, off, end-off, unix.FADV_WILLNEED)
}
