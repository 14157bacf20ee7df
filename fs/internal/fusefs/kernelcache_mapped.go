package fusefs

import (
	"context"
	"crypto/rand"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"lcfs/fs/internal/caller"
	"lcfs/pkg/lcfs"
)

// syncBatch is how many files one process syncs.
const syncBatch = 1000

// mappingSyncer makes the kernel write back dirty mappings. It starts processes that sync the
// mapped files. These processes find each file in the root directory under a hidden name: prefix
// and the inode number.
type mappingSyncer struct {
	handles *handles
	dir     string // where the volume was mounted
	prefix  string // of the hidden names

	mu sync.Mutex
	// by thread, the files that the processes of syncFiles have synced so far
	synced map[uint32][]lcfs.Ino
}

func newMappingSyncer(dir string, h *handles) *mappingSyncer {
	return &mappingSyncer{handles: h, dir: dir, prefix: ".lcfs-" + rand.Text() + "-", synced: map[uint32][]lcfs.Ino{}}
}

// writeBack waits until the kernel has written back all dirty mappings. The pages arrive as dirty
// data, like any write. writeBack fails only if ctx has ended.
//
// The kernel writes a file back when a program syncs it. But no path may lead to the file, as when
// only a container still has the mount. For each file that is not synced, writeBack makes the
// kernel drop the pages. That is the second choice: the kernel writes one page at a time, and
// programs have to read the file again.
func (s *mappingSyncer) writeBack(ctx context.Context, c *conn) error {
	ctx.Done() // if ctx is a request, another reader must answer the writes
	for batch := range slices.Chunk(s.handles.listMappable(), syncBatch) {
		synced := s.syncFiles(ctx, batch)
		for _, ino := range batch {
			if slices.Contains(synced, ino) {
				continue
			}
			if err := ctx.Err(); err != nil {
				return lcfs.E("write back", lcfs.Interrupted, err)
			}
			c.dropPages(ino, 0, 0)
		}
	}
	return nil
}

// syncFiles has another process sync files, and returns the files that it has synced. This process
// must not wait for the kernel while the kernel waits for its answers, because it could then not be
// killed. The other process is told of no loss, because the loss would then count as reported and
// programs would miss it.
func (s *mappingSyncer) syncFiles(ctx context.Context, files []lcfs.Ino) []lcfs.Ino {
	if deviceAt(s.dir) != s.handles.dev {
		return nil
	}
	var paths []string
	for _, ino := range files {
		paths = append(paths, filepath.Join(s.dir, s.prefix+strconv.FormatUint(uint64(ino), 10)))
	}
	cmd := syncCommand(ctx, paths)
	if cmd.Start() != nil {
		return nil
	}
	_ = cmd.Wait() // only the kernel's requests show which files are synced
	s.mu.Lock()
	defer s.mu.Unlock()
	defer delete(s.synced, uint32(cmd.Process.Pid))
	return s.synced[uint32(cmd.Process.Pid)]
}

// findHiddenName returns the file that a hidden name stands for. The names pass by the permissions
// of directories, so they work only for processes that this one has started.
func (s *mappingSyncer) findHiddenName(r *request, name string) (ino lcfs.Ino, ok bool) {
	number, ok := strings.CutPrefix(name, s.prefix)
	if !ok || r.ino() != r.conn.top || !caller.IsChild(r.thread) {
		return 0, false
	}
	s.mu.Lock()
	if _, known := s.synced[r.thread]; !known {
		s.synced[r.thread] = nil
	}
	s.mu.Unlock()
	n, err := strconv.ParseUint(number, 10, 64)
	return lcfs.Ino(n), err == nil && s.handles.isMappable(lcfs.Ino(n))
}

// noteSync records the file of an FSYNC if a process of syncFiles asks, and reports that.
func (s *mappingSyncer) noteSync(r *request) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	files, ours := s.synced[r.thread]
	if ours {
		s.synced[r.thread] = append(files, r.ino())
	}
	return ours
}

// syncName is the name under which this program does nothing but sync the files in its arguments.
const syncName = "lcfs-sync-mapped-files"

// syncCommand prepares a process that syncs files: sync(1), or this program where that is missing,
// as in a container image with nothing else.
func syncCommand(ctx context.Context, paths []string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "sync", append([]string{"--"}, paths...)...)
	if cmd.Err != nil {
		cmd = exec.CommandContext(ctx, "/proc/self/exe", paths...)
		cmd.Args[0] = syncName
	}
	return cmd
}

// init does the work of a process from syncCommand. Every program that can mount gets it this way,
// and Go runs init on the first thread, whose id syncFiles knows.
func init() {
	if len(os.Args) == 0 || os.Args[0] != syncName {
		return
	}
	for _, path := range os.Args[1:] {
		fd, err := unix.Open(path, unix.O_RDONLY|unix.O_NONBLOCK, 0)
		for err == unix.EINTR {
			fd, err = unix.Open(path, unix.O_RDONLY|unix.O_NONBLOCK, 0)
		}
		if err != nil { // the file was closed meanwhile
			continue
		}
		for unix.Fsync(fd) == unix.EINTR {
		}
		unix.Close(fd)
	}
	os.Exit(0)
}

// mayKeepPages reports whether the kernel may keep its pages of a file that is being opened. If
// not, the kernel first writes them back, so that a program that copies the file finds the bytes
// that mappings have stored in its holes.
func (f *files) mayKeepPages(ctx context.Context, ino lcfs.Ino) bool {
	if !f.handles.isMappable(ino) {
		return true
	}
	holes, err := f.vol.HasHoles(ctx, ino)
	return err == nil && !holes
}

// seek is like ops.Volume.Seek, but never reports a hole in which a mapping has stored bytes.
// Through a handle that may itself have a writable mapping, it reports no holes at all. Nor does it
// on an older kernel, which counts a page as written back before the mount has got the bytes.
func (f *files) seek(r *request, fh uint64, off int64, hole bool) (int64, error) {
	if !f.handles.isMappable(r.ino()) {
		return f.vol.Seek(r.call, r.ino(), off, hole)
	}
	if !f.handles.get(fh).maps && r.conn.isLinux618OrLater() {
		return f.seekMapped(r, off, hole)
	}
	a, err := f.vol.GetAttr(r.call, r.ino())
	switch {
	case err != nil:
		return 0, err
	case off < 0 || off >= a.Size:
		return 0, unix.ENXIO
	case hole:
		return a.Size, nil
	}
	return off, nil
}

// seekMapped makes the kernel write back the pages in a hole before the answer relies on that hole.
// The pages of the file's data stay in the kernel's cache.
func (f *files) seekMapped(r *request, off int64, hole bool) (int64, error) {
	for {
		start, err := f.vol.Seek(r.call, r.ino(), off, true)
		if err != nil || !hole && start > off {
			return off, err
		}
		end, err := f.vol.Seek(r.call, r.ino(), start, false)
		if lcfs.KindOf(err) == lcfs.RangeInvalid {
			end = lcfs.MaxFileSize + 1
		} else if err != nil {
			return 0, err
		}
		r.Done() // another reader must answer the writes
		r.conn.dropPages(r.ino(), start, end-start)
		if found, err := f.vol.Seek(r.call, r.ino(), off, hole); err != nil || !hole || found < end {
			return found, err
		}
	}
}
